//! Presence (RFC 6121 §4). This file reads a resource's priority.

pub(crate) mod broadcast;
pub(crate) mod directed;
pub(crate) mod unavailable;

use std::sync::Arc;

use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xml::{CLIENT, Element};

/// RFC 6121 §4.7.2.3: the priority, 0 when it is not given.
pub(crate) fn priority(presence: &Stanza) -> i8 {
    given(presence).unwrap_or_default()
}

/// The presence as others get it. An invalid priority counts as absent and is removed, so that recipients see the
/// priority by which messages are delivered.
pub(crate) fn shown(presence: &Arc<Stanza>) -> Arc<Stanza> {
    match given(presence) {
        Some(_) => Arc::clone(presence),
        None => Arc::new(presence.without(is_priority)),
    }
}

/// The priority; `None` if it is not a signed byte, or if there are several.
fn given(presence: &Stanza) -> Option<i8> {
    // Most presences have none: they are not parsed.
    if !presence.mentions("priority") {
        return Some(0);
    }
    let root = presence.root_element().ok()?;
    let mut priorities = root.children().filter(|child| is_priority(child));
    match (priorities.next(), priorities.next()) {
        (None, _) => Some(0),
        (Some(priority), None) => priority.text().trim().parse().ok(),
        (Some(_), Some(_)) => None,
    }
}

fn is_priority(child: &Element) -> bool {
    child.is("priority", CLIENT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::testing::{stanza, written};

    #[test]
    fn others_see_the_priority_that_counts() {
        let table = [
            ("", 0, ""),
            ("<priority>-128</priority>", -128, "<priority>-128</priority>"),
            ("<priority> 5 </priority>", 5, "<priority> 5 </priority>"),
            ("<show>xa</show><priority>128</priority>", 0, "<show>xa</show>"),
            ("<priority/>", 0, ""),
            ("<priority>1</priority><priority>2</priority>", 0, ""),
            ("<x xmlns='urn:priority'/>", 0, "<x xmlns='urn:priority'/>"),
        ];
        for (said, priority_of, shown_as) in table {
            let said = Arc::new(stanza(&format!("<presence>{said}</presence>")));
            let shown = shown(&said);
            assert_eq!(priority(&said), priority_of, "{said:?}");
            assert_eq!(priority(&shown), priority_of, "{said:?}");
            assert_eq!(written(&shown), format!("<presence>{shown_as}</presence>"));
        }
    }
}
