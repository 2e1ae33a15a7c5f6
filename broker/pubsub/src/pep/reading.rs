//! Items of an account's nodes, read for the other extensions of that account.

use std::collections::HashMap;

use crate::node_key;
use crate::{Evaluation, Node};
use heronry_broker_engine::feature::Context;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::{Element, Limits};

/// The address of an account's node with a well-known id.
pub(crate) fn address(account: &BareJid, node: &'static str) -> NodeAddress {
    NodeAddress::new(account.clone(), NodeId::new(node).expect("a well-known id is valid"))
}

/// Whether the account has this node.
///
/// # Errors
/// When the store cannot be read.
pub fn has_node(context: &Context<'_>, node: &'static str) -> Result<bool, StanzaError> {
    Ok(context.row(&node_key(&address(context.account, node)))?.is_some())
}

/// The payload of the item `id`, or of the newest one, if the requester may retrieve it.
pub fn payload(context: &Context<'_>, node: &'static str, id: Option<&str>) -> Option<Element> {
    let (address, relations) = (address(context.account, node), HashMap::new());
    let rows = context.rows.view();
    let evaluation = Evaluation::new(context.origin, &address, context.now, context.config, &relations, &rows);
    let node = evaluation.node().ok()?;
    drop(evaluation.may_retrieve_at_all(&node).ok()?);
    evaluation.parsed_payload(&node, id)
}

impl Evaluation<'_> {
    /// The payload of the item `id`, or of the newest one. Its other forms have no security label, so it has none
    /// above the lowest.
    pub(crate) fn parsed_payload(&self, node: &Node, id: Option<&str>) -> Option<Element> {
        let item = match id {
            Some(id) => self.item(node, id).ok()??,
            None => self.newest_item(node).ok()??.1,
        };
        let payload = Element::parse(&item.payload, &Limits::trusted()).ok();
        payload.filter(|_| !self.is_restricted(&item))
    }
}
