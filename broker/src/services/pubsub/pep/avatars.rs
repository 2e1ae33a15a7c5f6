//! Avatars: conversion between PEP (XEP-0084) and vCards (XEP-0153), as XEP-0398 has it.
//!
//! The PEP nodes are the source. A vCard gets its photo from them when it is read (§5.2), and publishes its photo there
//! when it is set (§3.2). The account's row has the hash, which presence carries (§4).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use sha1::{Digest as _, Sha1};

use crate::engine::{Io, Transaction};
use crate::feature::{Consequence, Context};
use crate::pubsub::config::OPTIONS_FORM_TYPE;
use crate::pubsub::payload::NewItem;
use crate::pubsub::pep::vcard_temp::NS as NS_VCARD;
use crate::pubsub::{AccessModel, Evaluation, PubsubService, node_key, pep};
use heronry_xmpp::hex;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{self, Field, Form};
use heronry_xmpp::xml::{Element, Verbatim};

pub use crate::engine::account::avatar::Image;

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
const DATA: &str = "urn:xmpp:avatar:data";

/// Namespace and node of its description.
const METADATA: &str = "urn:xmpp:avatar:metadata";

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
        let metadata = pep::payload(context, METADATA, None)?;
        let (hash, media_type) = stored_info(&metadata)?;
        let image = Self::decode(media_type.to_owned(), &pep::payload(context, DATA, Some(hash))?)?;
        image.hash().eq_ignore_ascii_case(hash).then_some(image)
    }

    fn hash(&self) -> String {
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
    if context
        .row(&node_key(&pep::address(context.account, METADATA)))?
        .is_none()
    {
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
fn stored_info(metadata: &Element) -> Option<(&str, &str)> {
    let info = metadata
        .children()
        .find(|info| info.is("info", METADATA) && info.attr("url").is_none())?;
    let hash = info
        .attr("id")
        .filter(|id| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    hash.zip(info.attr("type"))
}

impl Evaluation<'_> {
    /// Whether this evaluation has written to the metadata node of an account.
    pub(crate) fn changes_avatar(&self) -> bool {
        self.address.node.as_str() == METADATA
            && self.address.is_of_account()
            && !self.rows.writes().is_empty()
            && self.feature_level >= crate::levels::AVATARS
    }

    /// The hash for presence. An avatar that not all contacts may read has none.
    pub(crate) fn avatar_hash(&self) -> Option<String> {
        let node = self
            .node()
            .ok()
            .filter(|node| matches!(node.config.access_model(), AccessModel::Open | AccessModel::Presence))?;
        stored_info(&self.parsed_payload(&node, None)?).map(|(hash, _)| hash.to_owned())
    }
}

impl PubsubService<'_> {
    /// §3.2: first the data, then the metadata. Without an image, empty metadata (XEP-0084 §3.5).
    ///
    /// # Errors
    /// The refusal of one of the two nodes.
    pub(crate) fn publish_avatar(
        &mut self,
        account: &BareJid,
        image: Option<&Image>,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let mut metadata = Element::new("metadata", METADATA);
        if let Some(image) = image {
            let data = Element::new("data", DATA).with_text(STANDARD.encode(&image.bytes));
            self.publish_avatar_item(account, DATA, Some(image.hash()), &data, io)?;
            metadata.push_child(
                Element::new("info", METADATA)
                    .with_attr("id", image.hash())
                    .with_attr("type", &image.media_type)
                    .with_attr("bytes", image.bytes.len().to_string()),
            );
        }
        self.publish_avatar_item(account, METADATA, image.map(Image::hash), &metadata, io)
    }

    /// Publishes one item. A node that this creates is as public as the vCard; an existing one keeps its access model.
    fn publish_avatar_item(
        &mut self,
        account: &BareJid,
        node: &'static str,
        id: Option<String>,
        payload: &Element,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let address = pep::address(account, node);
        let mut xml = String::new();
        payload.write_str(&mut xml, "");
        let item = NewItem {
            id,
            payload: Some(Verbatim::known(&xml)),
        };
        let open =
            Form::new(data_forms::Kind::Submit, OPTIONS_FORM_TYPE).with(Field::new("pubsub#access_model", "open"));
        let mut transaction = Transaction::of(account);
        let published = self.at_node(&mut transaction, &address, &account.into(), io, |evaluation| {
            let is_new = evaluation.node_if_any()?.is_none();
            evaluation.publish(&[item], is_new.then_some(&open))
        });
        self.engine.finish(transaction, io);
        published
            .map(drop)
            .map_err(|_| StanzaError::not_acceptable().with_text(format!("the node {node} does not take the photo")))
    }
}
