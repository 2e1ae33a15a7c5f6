//! Avatars: conversion between PEP (XEP-0084) and vCards (XEP-0153), as XEP-0398 has it.
//!
//! The PEP nodes are the source. A vCard gets its photo from them when it is read (§5.2), and publishes its photo there
//! when it is set (§3.2). The account's row has the hash, which presence carries (§4).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest as _, Sha1};

use super::vcard_temp::NS as NS_VCARD;
use crate::feature::{Consequence, Context};
use heronry_xmpp::hex;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::Element;

pub use super::avatar::Image;

/// XEP-0398.
pub static SPEC: Spec = Spec {
    document: "XEP-0398",
    title: "User Avatar to vCard-Based Avatars Conversion",
    version: "1.0.0",
    host_features: &[],
    account_features: &["urn:xmpp:pep-vcard-conversion:0"],
};

/// XEP-0084.
pub static SPEC_PEP: Spec = Spec {
    document: "XEP-0084",
    title: "User Avatar",
    version: "1.1.4",
    host_features: &[],
    account_features: &[],
};

/// XEP-0153.
pub static SPEC_VCARD: Spec = Spec {
    document: "XEP-0153",
    title: "vCard-Based Avatars",
    version: "1.1.1",
    host_features: &[],
    account_features: &[],
};

/// Namespace and node of the image.
pub const DATA: &str = "urn:xmpp:avatar:data";

/// Namespace and node of its description.
pub const METADATA: &str = "urn:xmpp:avatar:metadata";

impl Image {
    fn decode(media_type: String, base64: &Element) -> Option<Self> {
        let bytes = STANDARD
            .decode(base64.text().split_whitespace().collect::<String>())
            .ok()?;
        (!bytes.is_empty()).then_some(Self { media_type, bytes })
    }

    fn of_photo(photo: &Element) -> Option<Self> {
        let media_type = photo
            .child("TYPE", NS_VCARD)
            .map_or_else(|| "image/png".to_owned(), Element::text);
        Self::decode(media_type, photo.child("BINVAL", NS_VCARD)?)
    }

    /// The avatar in the account's nodes, if the requester may read both (§7) and it has the hash that it claims
    /// (§3.1).
    fn published(context: &Context<'_>) -> Option<Self> {
        let metadata = (context.services.node_payload)(context, METADATA, None)?;
        let (hash, media_type) = stored_info(&metadata)?;
        let image = Self::decode(
            media_type.to_owned(),
            &(context.services.node_payload)(context, DATA, Some(hash))?,
        )?;
        image.hash().eq_ignore_ascii_case(hash).then_some(image)
    }

    /// Its SHA-1 hash in hexadecimal digits.
    pub fn hash(&self) -> String {
        hex::encode(&Sha1::digest(&self.bytes))
    }

    fn to_photo(&self) -> Element {
        Element::new("PHOTO", NS_VCARD)
            .with_child(Element::new("TYPE", NS_VCARD).with_text(&self.media_type))
            .with_child(Element::new("BINVAL", NS_VCARD).with_text(STANDARD.encode(&self.bytes)))
    }
}

/// The stored vCard with the published avatar as its photo. It is unchanged for an account that has never published
/// one.
pub(super) fn with_photo(context: &Context<'_>, vcard: Option<Element>) -> Result<Option<Element>, StanzaError> {
    if !(context.services.has_node)(context, METADATA)? {
        return Ok(vcard);
    }
    let image = Image::published(context);
    if vcard.as_ref().and_then(photo_of).map(|own| own.bytes).as_ref() == image.as_ref().map(|image| &image.bytes) {
        return Ok(vcard);
    }
    let others = vcard
        .into_iter()
        .flat_map(Element::into_children)
        .filter(|child| !child.is("PHOTO", NS_VCARD));
    Ok(Some(
        Element::new("vCard", NS_VCARD)
            .with_children(others)
            .with_children(image.map(|image| image.to_photo())),
    ))
}

/// §3.2: requests that the photo of a new vCard be published, unless it is published already.
pub(super) fn publish_photo(context: &mut Context<'_>, vcard: &Element) {
    let image = photo_of(vcard);
    if image.as_ref().map(Image::hash) != Image::published(context).as_ref().map(Image::hash) {
        context.consequences.push(Consequence::PublishAvatar(image));
    }
}

fn photo_of(vcard: &Element) -> Option<Image> {
    Image::of_photo(vcard.child("PHOTO", NS_VCARD)?)
}

/// §3.1: hash and media type of the image that is in the data node, not at a URL.
pub fn stored_info(metadata: &Element) -> Option<(&str, &str)> {
    let info = metadata
        .children()
        .find(|info| info.is("info", METADATA) && info.attr("url").is_none())?;
    let hash = info
        .attr("id")
        .filter(|id| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    hash.zip(info.attr("type"))
}
