//! Avatar hashes in presence (XEP-0398 §4). The hash is stored in the account's row.

use std::sync::Arc;

use prost::Message as _;

use super::management::{self, AccountRow};
use crate::engine::{Engine, Io, Transaction};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza};
use heronry_xmpp::xml::Element;

/// The namespace of the hash in presence.
const UPDATE: &str = "vcard-temp:x:update";

/// An avatar.
#[derive(Clone, Debug)]
pub struct Image {
    /// Such as `image/png`.
    pub media_type: String,
    /// The image file.
    pub bytes: Vec<u8>,
}

/// §4: the presence with the hash, unless the client has put in a `<photo/>` of its own.
pub(crate) fn with_hash(presence: Arc<Stanza>, hash: &str) -> Arc<Stanza> {
    let has_photo = |root: Element| {
        root.child("x", UPDATE)
            .is_some_and(|x| x.child("photo", UPDATE).is_some())
    };
    if presence.root_element().is_ok_and(has_photo) {
        return presence;
    }
    let update = Element::new("x", UPDATE).with_child(Element::new("photo", UPDATE).with_text(hash));
    Arc::new(presence.without(|child| child.is("x", UPDATE)).with_appended(&update))
}

impl Engine {
    /// Adds the hash of its sender's avatar to available presence.
    pub(crate) fn with_avatar(&self, stanza: Arc<Stanza>, io: &Io<'_>) -> Arc<Stanza> {
        let (Kind::Presence(PresenceType::Available), Some(from)) = (stanza.kind, &stanza.from) else {
            return stanza;
        };
        let row = self.account(&from.to_bare(), io).ok().flatten();
        match row.and_then(|row| row.avatar) {
            Some(hash) => with_hash(stanza, &hash),
            None => stanza,
        }
    }

    /// Keeps the hash in the account's row.
    pub fn note_avatar(&self, transaction: &mut Transaction, account: &BareJid, hash: Option<String>, io: &Io<'_>) {
        let key = management::key(account);
        let row = self.row_after(transaction, &key, io);
        let row = row.and_then(|row| AccountRow::decode(row).ok());
        if let Some(mut row) = row.filter(|row| row.avatar != hash) {
            row.avatar = hash;
            transaction.put(key, &row);
        }
    }
}
