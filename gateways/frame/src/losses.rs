//! Losses: acknowledged values that a gateway does not deliver. The broker counts and logs them with its own
//! (`docs/promises/acknowledged.md`).

use heronry_client::jid::BareJid;

use crate::Gateway;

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
        if let Err(error) = self.store("heronry-lost").of(account).put(cause, &values).await {
            tracing::debug!(%error, cause, "a loss cannot be reported");
        }
    }
}
