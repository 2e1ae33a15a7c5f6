//! Concentrators (XEP-0326): requests and results, translated from one generation to another.

use super::{Generation, Interface, NodeRef, renamed, rewritten};
use crate::xml::Element;

/// The operations that browse a concentrator, and the name of their result in the newer generations. In the XEP it is
/// the operation's with `Response`.
const BROWSING: [(&str, &str); 12] = [
    ("getCapabilities", "strings"),
    ("getAllDataSources", "dataSources"),
    ("getRootDataSources", "dataSources"),
    ("getChildDataSources", "dataSources"),
    ("containsNode", "bool"),
    ("containsNodes", "bools"),
    ("getNode", "nodeInfo"),
    ("getNodes", "nodeInfos"),
    ("getAllNodes", "nodeInfos"),
    ("getRootNodes", "nodeInfos"),
    ("getChildNodes", "nodeInfos"),
    ("getAncestors", "nodeInfos"),
];

/// The operations whose result is followed by messages.
const STREAMING: [&str; 5] = [
    "subscribe",
    "registerSniffer",
    "executeNodeQuery",
    "executeCommonNodeQuery",
    "startDatabaseReadout",
];

/// A request in another generation. `None` for an operation that answers in messages and, between the XEP and a newer
/// generation, for one that does more than browse.
pub fn request(request: &Element, to: Generation) -> Option<Element> {
    let operation = request.name();
    let is_known = !changes_names(request, to) || BROWSING.iter().any(|(name, _)| *name == operation);
    (is_known && !STREAMING.contains(&operation)).then(|| translated(request, to, &[("node", "nd")]))
}

/// The result of an operation in another generation.
pub fn result(operation: &str, result: &Element, to: Generation) -> Element {
    let long = format!("{operation}Response");
    let short = BROWSING
        .iter()
        .find(|(name, _)| *name == operation)
        .map_or(&*long, |(_, short)| short);
    let item = if short == "bools" {
        ("value", "bool")
    } else {
        ("node", "nodeInfo")
    };
    translated(result, to, &[(&long, short), item])
}

fn changes_names(element: &Element, to: Generation) -> bool {
    (Generation::used_by(element) == Generation::Xep) != (to == Generation::Xep)
}

/// `names` are long and short names of elements.
fn translated(root: &Element, to: Generation, names: &[(&str, &str)]) -> Element {
    rewritten(root, &|element| {
        let (from, interface) = Generation::of(element.ns())?;
        if interface != Interface::Concentrator {
            return None;
        }
        if !changes_names(element, to) {
            return Some(renamed(element, element.name(), to.ns(interface)));
        }
        let mut names = names.iter().map(|&(long, short)| {
            if to == Generation::Xep {
                (short, long)
            } else {
                (long, short)
            }
        });
        let name = names
            .find(|(old, _)| *old == element.name())
            .map_or_else(|| element.name(), |(_, new)| new);
        let mut copy = renamed(element, name, to.ns(interface));
        // The `id` of a parameter is no node's.
        if element.attr("value").is_some() {
            return Some(copy);
        }
        NodeRef::attributes(from)
            .into_iter()
            .for_each(|name| copy.remove_attr(name));
        Some(NodeRef::of(element).onto(copy))
    })
}
