//! Losses and refusals: acknowledged values that a gateway does not deliver, and requests that it does not carry out.
//! The broker records them with its own (`docs/promises/acknowledged.md`, `docs/operate/why-not.md`).

use std::sync::Arc;

use heronry_client::jid::BareJid;

use crate::{Error, ErrorKind, Gateway, Session};

/// Reports of refusals in flight, of a process and of one account's connection. Full: a refusal is only counted.
pub(crate) const REPORTS_MAX: usize = 64;
pub(crate) const REPORTS_OF_ACCOUNT_MAX: usize = 4;

/// Characters of a request, and of its error, that a report repeats.
const REQUEST_CHARS_MAX: usize = 96;
const ERROR_CHARS_MAX: usize = 256;

const NAMESPACE: &str = "heronry-lost";

/// Why values are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A webhook or another callback was given up.
    Callback,
    /// A topic had evicted them before they were read.
    ItemsEvicted,
}

impl Gateway {
    /// Tells the broker that so many values have not reached an account.
    pub async fn report_loss(&self, account: &BareJid, loss: Loss, values: u64) {
        let cause = match loss {
            Loss::Callback => "callback",
            Loss::ItemsEvicted => "items-evicted",
        };
        let values = u32::try_from(values).unwrap_or(u32::MAX);
        if let Err(error) = self.store(NAMESPACE).of(account).put(cause, &values).await {
            tracing::debug!(%error, cause, "a loss cannot be reported");
        }
    }
}

impl Session {
    /// Tells the broker in the background that a request has failed, so that `heronry why-not` shows it. `request` names the
    /// protocol and what was asked for, and must have no secret. Errors that clients get in their ordinary course are left out.
    pub fn report_refusal(&self, request: &str, error: &Error) {
        let key = match error.kind {
            ErrorKind::NotFound | ErrorKind::Conflict => return,
            ErrorKind::TooLarge => "refused-too-large",
            ErrorKind::Busy => "refused-quota",
            _ => "refused-error",
        };
        let room = [&self.link.reports, &self.gateway.0.reports].map(|it| Arc::clone(it).try_acquire_owned());
        if room.iter().any(Result::is_err) {
            return;
        }
        let text = format!("{request:.REQUEST_CHARS_MAX$}: {:.ERROR_CHARS_MAX$}", error.text);
        let store = self.gateway.store(NAMESPACE).of(self.account());
        self.gateway.spawn(async move {
            if let Err(error) = store.write(key, None, text.into_bytes()).await {
                tracing::debug!(%error, "a refusal cannot be reported");
            }
            drop(room);
        });
    }
}
