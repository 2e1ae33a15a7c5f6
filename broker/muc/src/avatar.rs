//! XEP-0486: the avatar of a room, in its vCard.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use sha1::{Digest, Sha1};

use super::Result;
use super::room::{Room, check_size, require};
use super::routing::Sender;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::Table;
use heronry_xmpp::hex;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::muc::{Affiliation, Status};
use heronry_xmpp::xml::{Element, Limits};

/// The namespace of XEP-0054.
pub(super) const NS: &str = "vcard-temp";

/// Formats of one avatar (§5.1). Beyond: `not-acceptable`.
const PHOTOS_MAX: usize = 8;

impl Room<'_> {
    /// §3.4.
    pub(super) fn vcard(&self) -> Result<Element> {
        match self.rows.read::<Bytes>(&self.key(Table::RoomVcard, &[]))? {
            Some(xml) => Element::parse(xml, &Limits::trusted()).map_err(unreadable),
            None => Ok(Element::new("vCard", NS)),
        }
    }

    /// §3.2.
    pub(super) fn set_vcard(&mut self, sender: &Sender, vcard: &Element) -> Result {
        require(sender.rank == Affiliation::Owner)?;
        let mut xml = Vec::new();
        vcard.write(&mut xml, "");
        check_size("vCard", xml.len(), self.broker.limits.vcard_bytes_max)?;
        let photos = vcard.children().filter(|child| child.is("PHOTO", NS));
        self.row.avatar_hashes = photos
            .filter_map(|photo| photo.child("BINVAL", NS))
            .map(hash)
            .collect::<Result<_>>()?;
        if self.row.avatar_hashes.len() > PHOTOS_MAX {
            return Err(StanzaError::not_acceptable().with_text(format!("more than {PHOTOS_MAX} photos")));
        }
        self.rows.put(self.key(Table::RoomVcard, &[]), &xml);
        self.broadcast_statuses(&[Status::Reconfigured]);
        Ok(())
    }
}

/// XEP-0153 §3.1.
fn hash(binval: &Element) -> Result<String> {
    let text: String = binval.text().split_whitespace().collect();
    let image = STANDARD
        .decode(text)
        .map_err(|_| StanzaError::bad_request().with_text("BINVAL is not base64"))?;
    Ok(hex::encode(&Sha1::digest(image)))
}
