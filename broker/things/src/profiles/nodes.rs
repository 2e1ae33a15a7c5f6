//! Nodes of a thing with a profile: the service is the concentrator (XEP-0326) of the devices behind its connection.

use crate::bridge::twin::TwinRow;
use crate::evaluation::{Evaluation, Reply};
use crate::route::Request;
use crate::{Result, provisioning};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{Generation, Interface, NodeRef, Selection, concentrator};
use heronry_xmpp::xml::Element;

/// The nodes have one data source and no hierarchy.
const OPERATIONS: [&str; 5] = [
    "getCapabilities",
    "containsNode",
    "getNode",
    "getAllNodes",
    "getRootNodes",
];

/// Nodes in a list, which has no pages (§3.3.7).
const LISTED_MAX: usize = 1000;

/// Answers an operation about the nodes that the caller may read.
pub(crate) fn browse(cx: &Evaluation<'_>, request: &Request) -> Result<Reply> {
    let query = Query {
        action: Action::Read,
        caller: request.sender.clone(),
        selection: Selection::default(),
    };
    let may_read = |node: &NodeRef| provisioning::rights_at(cx, &query, node).map(|rights| rights.is_some());
    let (operation, named) = (request.payload.name(), NodeRef::of(&request.payload));
    let is_list = matches!(operation, "getAllNodes" | "getRootNodes");
    let mut nodes = match is_list {
        true => all(cx)?,
        false => Vec::from_iter(exists(cx, &named)?.then(|| named.clone())),
    };
    let is_complete = nodes.len() <= LISTED_MAX;
    nodes.retain(|node| may_read(node).unwrap_or_default() && exists(cx, node).unwrap_or_default());
    if nodes.is_empty() && !may_read(&named)? {
        return Err(provisioning::denied());
    }
    let ns = Generation::Xep.ns(Interface::Concentrator);
    let result = Element::new(format!("{operation}Response"), ns).with_attr("result", "OK");
    let result = match operation {
        "getCapabilities" => result.with_children(OPERATIONS.map(|name| Element::new("value", ns).with_text(name))),
        "containsNode" => result.with_text((!nodes.is_empty()).to_string()),
        "getNode" => described(nodes.first().ok_or_else(StanzaError::item_not_found)?, result),
        _ if !is_complete => {
            return Err(
                StanzaError::resource_constraint().with_text(format!("no more than {LISTED_MAX} nodes are listed"))
            );
        }
        _ if is_list => result.with_children(nodes.iter().map(|node| described(node, Element::new("node", ns)))),
        _ => {
            return Err(
                StanzaError::feature_not_implemented().with_text("a thing with a profile has no such operation")
            );
        }
    };
    Ok(Reply::With(concentrator::result(
        operation,
        &result,
        request.generation,
    )))
}

/// Whether a node has reported something since the thing has last changed hands.
pub(super) fn exists(cx: &Evaluation<'_>, node: &NodeRef) -> Result<bool> {
    Ok(!node.is_device() && TwinRow::of(cx, node)?.is_some_and(|twin| twin.has_values()))
}

/// One more than [`LISTED_MAX`] at most, in the order of their ids.
fn all(cx: &Evaluation<'_>) -> Result<Vec<NodeRef>> {
    // The key of the device itself goes on with a zero byte.
    let (prefix, first) = (cx.key::<TwinRow>(""), cx.key::<TwinRow>([1]));
    let rows = cx.scan(&prefix, &first, LISTED_MAX + 1)?.into_iter();
    let ids = rows.filter_map(|(key, _)| {
        let id = std::str::from_utf8(key.get(prefix.len()..)?).ok()?;
        id.strip_suffix("\0\0\0").map(NodeRef::new)
    });
    Ok(ids.collect())
}

fn described(node: &NodeRef, element: Element) -> Element {
    node.onto(element)
        .with_attr("state", "None")
        .with_attr("hasChildren", "false")
        .with_attr("isReadable", "true")
}
