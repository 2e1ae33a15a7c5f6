//! Settings in which MQTT listeners differ: who gets in without an account, whether a certificate alone decides, and
//! which account a user name means.

use std::sync::Arc;

use heronry_xmpp::jid::{BareJid, account_of, local_account};
use heronry_xmpp::stream::ResponderConfig;

use super::{Client, Phase};
use crate::{Connection, State};

/// The settings of a connection's listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listener {
    /// Which clients are anonymous.
    pub anonymous: Anonymous,
    /// Whether the user name and the password in CONNECT are ignored, and the client's certificate is its login.
    pub is_by_certificate: bool,
    /// Whether an `@` in a user name is a part of the name.
    pub has_local_names: bool,
    /// The domain of user names that have none; `None`: the first that is served.
    pub domain: Option<Arc<str>>,
}

/// Which clients get the [account of anonymous clients](heronry_broker_engine::link::mqtt::ANONYMOUS).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    /// None.
    #[default]
    Refused,
    /// Those without a user name, a password and a certificate that names an account.
    WithoutCredentials,
    /// Also those whose user name is that of no account, unless tokens or the hook could know them.
    UnknownUsers,
}

impl Listener {
    /// The account that a user name means, if it is of a served domain.
    pub(super) fn account(&self, name: &str, responder: &ResponderConfig) -> Option<BareJid> {
        let domain = self
            .domain
            .as_deref()
            .or_else(|| responder.domains.first().map(BareJid::domain))?;
        let account = if self.has_local_names {
            local_account(name, domain)
        } else {
            account_of(name, domain)
        };
        account
            .ok()
            .filter(|account| responder.served(account.domain()).is_some())
    }
}

impl Connection {
    /// Gives a new MQTT connection the settings of its listener.
    #[must_use]
    pub fn at_listener(mut self, listener: Listener) -> Self {
        if let State::Mqtt(client) = &mut self.state
            && let Client {
                phase: Phase::Login(login),
                ..
            } = &mut **client
        {
            login.listener = listener;
        }
        self
    }
}
