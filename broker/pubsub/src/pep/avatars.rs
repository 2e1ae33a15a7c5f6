//! The nodes of an avatar (XEP-0084), which get the photo of a vCard and give presence its hash (XEP-0398).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::config::OPTIONS_FORM_TYPE;
use crate::payload::NewItem;
use crate::{AccessModel, Evaluation, PubsubService, pep};
use heronry_broker_engine::engine::account::avatars::{DATA, METADATA, stored_info};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{self, Field, Form};
use heronry_xmpp::xml::{Element, Verbatim};

pub use heronry_broker_engine::engine::account::avatars::{Image, SPEC, SPEC_PEP, SPEC_VCARD};

impl Evaluation<'_> {
    /// Whether this evaluation has written to the metadata node of an account.
    pub(crate) fn changes_avatar(&self) -> bool {
        self.address.node.as_str() == METADATA
            && self.address.is_of_account()
            && !self.rows.writes().is_empty()
            && self.feature_level >= heronry_broker_engine::levels::AVATARS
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
