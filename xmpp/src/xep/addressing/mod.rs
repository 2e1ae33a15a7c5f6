//! XEP-0033: Extended Stanza Addressing: the `<addresses/>` header, as a multicast service reads and rewrites it.

use crate::jid::Jid;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// The namespace of XEP-0033.
pub const NS: &str = "http://jabber.org/protocol/address";

/// A valid header.
#[derive(Debug)]
pub struct Addresses {
    /// Each `<address/>`, with its JID if a copy goes there.
    entries: Vec<(Element, Option<Jid>)>,
}

impl Addresses {
    /// Reads the header of a stanza.
    ///
    /// # Errors
    /// §9: `not-acceptable` for more than `max` addresses, `jid-malformed` for a recipient that is a URI or no JID;
    /// `bad-request` for what §4 forbids.
    pub fn parse(stanza: &Element, max: usize) -> Result<Self, StanzaError> {
        let header = stanza.child("addresses", NS).ok_or_else(StanzaError::bad_request)?;
        let addresses = || header.children().filter(|child| child.is("address", NS));
        if addresses().count() > max {
            return Err(StanzaError::not_acceptable().with_text(format!("a stanza has at most {max} addresses")));
        }
        let entries = addresses().map(|address| Ok((address.clone(), recipient(address)?)));
        Ok(Self {
            entries: entries.collect::<Result<_, StanzaError>>()?,
        })
    }

    /// The recipients that have no copy yet, each once.
    pub fn recipients(&self) -> Vec<&Jid> {
        let mut recipients: Vec<&Jid> = self.entries.iter().filter_map(|(_, jid)| jid.as_ref()).collect();
        recipients.sort_unstable_by_key(|jid| jid.as_str());
        recipients.dedup();
        recipients
    }

    /// The header of one recipient's copy (§6): addresses are marked as delivered, and blind copies of others are left
    /// out.
    pub fn header_for(&self, recipient: &Jid) -> Element {
        let shown = self
            .entries
            .iter()
            .filter_map(|(address, jid)| match (address.attr("type"), jid) {
                (Some("bcc"), _) => (jid.as_ref() == Some(recipient)).then(|| address.clone()),
                (_, Some(_)) => Some(address.clone().with_attr("delivered", "true")),
                (_, None) => Some(address.clone()),
            });
        Element::new("addresses", NS).with_children(shown)
    }
}

fn recipient(address: &Element) -> Result<Option<Jid>, StanzaError> {
    match (address.attr("type"), address.attr("jid"), address.attr("uri")) {
        (Some("noreply"), ..) => Ok(None),
        (_, Some(_), Some(_)) | (_, None, None) => {
            Err(StanzaError::bad_request().with_text("an address has either a jid or a uri"))
        }
        (Some("replyto" | "replyroom" | "ofrom"), ..) => Ok(None),
        (Some("to" | "cc" | "bcc"), ..) if address.attr("delivered") == Some("true") => Ok(None),
        (Some("to" | "cc" | "bcc"), jid, _) => jid
            .and_then(|jid| Jid::parse(jid).ok())
            .map(Some)
            .ok_or_else(StanzaError::jid_malformed),
        _ => Err(StanzaError::bad_request().with_text("an address has an unknown type")),
    }
}
