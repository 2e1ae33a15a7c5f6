//! XEP-0160: messages stored while no resource could take them, as rows of the account.

use std::sync::Arc;

use bytes::Bytes;

use super::chat_state;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza};
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::hints::{self, Hints};
use heronry_xmpp::xep::stanza_ids::identified;
use heronry_xmpp::xep::{mam, offline};

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0160",
    title: "Best Practices for Handling Offline Messages",
    version: "1.0.1",
    host_features: &["msgoffline"],
    account_features: &[],
};

/// A stored message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredRow {
    /// [`Stanza::encode`].
    #[prost(bytes = "bytes", tag = "1")]
    pub stanza: Bytes,
    /// When it was accepted first, in the shard's microseconds.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// Its stanza id in the account (XEP-0359): random, and as stable as the row. Empty in rows of older programs.
    #[prost(string, tag = "3")]
    pub id: String,
}

impl StoredRow {
    /// The bytes that it counts against the account's limit.
    pub(crate) fn size(&self) -> u64 {
        prost::Message::encoded_len(self) as u64
    }

    /// The message as a device gets it: with its id, and the time at which it was accepted.
    pub(crate) fn delivered(self, account: &BareJid) -> Option<Arc<Stanza>> {
        let stanza = identified(Stanza::decode(self.stanza).ok()?, account, &self.id);
        Some(Arc::new(delayed(stanza, self.at, account.domain())))
    }
}

/// How much an account has stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct StoredCountRow {
    /// The number of stored messages.
    #[prost(uint32, tag = "1")]
    pub messages: u32,
    /// Bytes of their rows, without those that older programs wrote.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
}

/// The key of a stored message; stamps grow, so messages are read in the order they were stored.
pub fn stored_key(account: &BareJid, stamp: Timestamp) -> Key {
    account_key(Table::Stored, account.as_str(), &stamp.0.to_be_bytes())
}

/// The last eight bytes of the key of a stored or queued stanza: its order.
pub(crate) fn stamp_of(key: &Key) -> u64 {
    key.last_chunk::<8>().map_or(0, |order| u64::from_be_bytes(*order))
}

/// The prefix of the keys of an account's stored messages.
pub(crate) fn stored_prefix(account: &BareJid) -> Key {
    account_key(Table::Stored, account.as_str(), &[])
}

/// The key of the count.
pub fn stored_count_key(account: &BareJid) -> Key {
    account_key(Table::StoredCount, account.as_str(), &[])
}

/// What becomes of a stanza that finds no resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lateness {
    /// It is still useful later, so it is stored.
    Kept,
    /// It is worthless later, so it is dropped silently.
    Pointless,
    /// It must not be stored, and its sender may want to know that it was not delivered.
    Unwanted,
}

/// Applies XEP-0160 §3 and the sender's hints (XEP-0334). A body is not required: things send messages without one.
pub(crate) fn lateness(stanza: &Stanza) -> Lateness {
    let Kind::Message(type_) = stanza.kind else {
        return Lateness::Unwanted;
    };
    if is_result(stanza) {
        return Lateness::Pointless;
    }
    let hints = if stanza.may_have(|ns| ns == hints::NS) {
        stanza.root_element().map(|message| Hints::of(&message))
    } else {
        Ok(Hints::default())
    };
    let hints = hints.unwrap_or_default();
    match type_ {
        MessageType::Error | MessageType::Groupchat => Lateness::Unwanted,
        _ if hints.store && !hints.no_store => Lateness::Kept,
        MessageType::Headline => Lateness::Pointless,
        _ if chat_state::is_all(stanza) => Lateness::Pointless,
        _ if hints.no_store => Lateness::Unwanted,
        MessageType::Normal | MessageType::Chat => Lateness::Kept,
    }
}

/// Whether a stanza is the copy of an archived or stored message that a session has asked for.
pub(crate) fn is_result(stanza: &Stanza) -> bool {
    stanza.kind.is_message() && (mam::is_result(stanza) || offline::is_retrieved(stanza))
}

/// Whether a stanza that finds no resource is stored for the account.
pub fn is_storable(stanza: &Stanza) -> bool {
    lateness(stanza) == Lateness::Kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use Lateness::{Kept, Pointless, Unwanted};
    use heronry_xmpp::stanza::testing::stanza;

    /// XEP-0160 §3, XEP-0334 §4: the content of a message, and the outcome for the types normal, chat, headline,
    /// groupchat and error.
    #[test]
    fn which_messages_are_kept() {
        const STORE: &str = "<store xmlns='urn:xmpp:hints'/>";
        const NO_STORE: &str = "<no-store xmlns='urn:xmpp:hints'/>";
        const BODY: &str = "<body>21.5</body>";
        const READING: &str = "<sensor-data xmlns='urn:nf:iot:sensordata:1.0'/>";
        const TYPING: &str = "<composing xmlns='http://jabber.org/protocol/chatstates'/>";
        let table = [
            ([BODY, ""], [Kept, Kept, Pointless, Unwanted, Unwanted]),
            ([READING, ""], [Kept, Kept, Pointless, Unwanted, Unwanted]),
            ([READING, STORE], [Kept, Kept, Kept, Unwanted, Unwanted]),
            ([BODY, NO_STORE], [Unwanted, Unwanted, Pointless, Unwanted, Unwanted]),
            (
                [BODY, "<no-permanent-store xmlns='urn:xmpp:hints'/>"],
                [Kept, Kept, Pointless, Unwanted, Unwanted],
            ),
            ([STORE, NO_STORE], [Unwanted, Unwanted, Pointless, Unwanted, Unwanted]),
            ([TYPING, ""], [Pointless, Pointless, Pointless, Unwanted, Unwanted]),
            (
                [TYPING, NO_STORE],
                [Pointless, Pointless, Pointless, Unwanted, Unwanted],
            ),
            ([TYPING, STORE], [Kept, Kept, Kept, Unwanted, Unwanted]),
            (
                ["<received xmlns='urn:xmpp:receipts' id='1'/>", ""],
                [Kept, Kept, Pointless, Unwanted, Unwanted],
            ),
            (
                ["<displayed xmlns='urn:xmpp:chat-markers:0' id='1'/>", ""],
                [Kept, Kept, Pointless, Unwanted, Unwanted],
            ),
        ];
        for (content, expected) in table {
            let types = ["normal", "chat", "headline", "groupchat", "error"];
            for (type_, expected) in types.into_iter().zip(expected) {
                let xml = format!("<message type='{type_}'>{}</message>", content.concat());
                assert_eq!(lateness(&stanza(&xml)), expected, "{xml}");
            }
        }
        assert_eq!(lateness(&stanza("<presence/>")), Unwanted);
    }
}
