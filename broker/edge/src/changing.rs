//! A password that is set in a session (XEP-0077 §3.3, XEP-0133 §4.1 and §4.7): the edge makes keys of it, and gives
//! the shard those.

use std::collections::BTreeSet;

use heronry_broker_engine::engine::account::commands::administration::keys;
use heronry_broker_engine::engine::account::registration;
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::random::Random;
use heronry_xmpp::sasl::{DeriveKeys, ScramHash};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::stream::ResponderConfig;
use heronry_xmpp::xep::registration as payload;
use heronry_xmpp::xml::Element;

/// What is to be made of a stanza that sets a password.
pub(super) struct Change {
    /// The stanza, without what it asks for.
    pub(super) stanza: Stanza,
    /// The keys to be made, or what is wrong with it; none when the shard says that.
    pub(super) keys: Option<Result<DeriveKeys, StanzaError>>,
}

/// Whether a stanza of `full` sets a password, and what is to be done then.
pub(super) fn change(
    full: &FullJid,
    stanza: &Stanza,
    config: &ResponderConfig,
    random: &mut dyn Random,
) -> Option<Change> {
    if stanza.kind != Kind::Iq(IqType::Set) {
        return None;
    }
    if let Some((stanza, password)) = keys::taken_out(stanza) {
        let hashes: BTreeSet<ScramHash> = config.hashes().collect();
        let hashes: Vec<ScramHash> = hashes.into_iter().collect();
        let keys = password.map(|password| Ok(DeriveKeys::new(password, &hashes, random)));
        return Some(Change { stanza, keys });
    }
    let own = config.registration.as_deref()?;
    own_password(full, stanza, own, random)
}

/// `hashes` are those that accounts have keys for.
fn own_password(full: &FullJid, stanza: &Stanza, hashes: &[ScramHash], random: &mut dyn Random) -> Option<Change> {
    let asks = registration::is_request(stanza)
        && registration::is_for_server_of(&full.bare(), stanza)
        && !registration::asks_for_removal(stanza);
    if !asks {
        return None;
    }
    let keys = stanza
        .payload_element()
        .map_err(|_| StanzaError::bad_request())
        .and_then(|query| payload::new_password(&query, &full.bare()))
        .map(|password| DeriveKeys::new(password, hashes, random));
    let silent = stanza.with_payload(&Element::new("query", payload::NS));
    Some(Change {
        stanza: silent,
        keys: Some(keys),
    })
}
