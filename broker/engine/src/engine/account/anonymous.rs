//! Restrictions on anonymous accounts (XEP-0175 §3): they may exchange stanzas, but leave no data behind.
//!
//! A temporary account has no row but that of its session, which ends with the socket and cannot be resumed. Nothing is
//! stored for it, it stores nothing, and it is in no roster.

use crate::engine::Config;
use crate::engine::account::session_establishment;
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::sasl::{NO_CREDENTIALS, is_anonymous, is_reserved};
use heronry_xmpp::stanza::{IqType, Kind, PresenceType, Stanza, StanzaError};

/// Whether the account is a temporary one and the client that binds it has authenticated without credentials.
pub fn is_admitted(account: &BareJid, version: u64) -> bool {
    is_anonymous(account) && version == NO_CREDENTIALS
}

/// Whether a localpart is that of an account which ends with its socket. That of anonymous MQTT clients stays, so it
/// can own topics.
pub fn is_temporary(local: &str) -> bool {
    is_reserved(local) && local != crate::link::mqtt::ANONYMOUS
}

/// The error for a stanza that an anonymous session may not send; `None` if the session is not anonymous or may send
/// it.
pub(crate) fn refusal(config: &Config, from: &FullJid, stanza: &Stanza) -> Option<StanzaError> {
    if !from.local().is_some_and(is_reserved) {
        return None;
    }
    let to = stanza.to.as_ref();
    let own = to.is_none_or(|to| to.local().is_none() || to.as_str() == from.bare_str());
    let refused = match stanza.kind {
        // Other servers could not hold any user responsible for it.
        _ if to.is_some_and(|to| config.is_remote(to) && config.reaches(to)) => true,
        // Requests that change an account or the broker.
        Kind::Iq(IqType::Set) => own && !stanza.is_payload("session", session_establishment::NS),
        Kind::Presence(kind) => !matches!(
            kind,
            PresenceType::Available | PresenceType::Unavailable | PresenceType::Error
        ),
        _ => false,
    };
    refused.then(|| StanzaError::forbidden().with_text("not for anonymous accounts"))
}
