//! Message bodies of notifications (XEP-0060 §12.8): a payload as text, for users whose clients do not know its format.
//! Only known formats have a body, and the option is offered only at nodes of those types.

use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xml::{CLIENT, Element};

/// The namespace of RFC 4287.
pub const ATOM: &str = "http://www.w3.org/2005/Atom";

/// The `<body/>` for a notification, a line for each of its items that has a text.
pub fn of_notification(notification: &Stanza) -> Option<Element> {
    let event = notification.payload_element().ok()?;
    let items = event.child("items", NS_EVENT)?;
    let entries = items.children().flat_map(Element::children);
    let lines: Vec<String> = entries.filter_map(text_of).collect();
    (!lines.is_empty()).then(|| Element::new("body", CLIENT).with_text(lines.join("\n")))
}

/// XEP-0472 §4.6.2: the title of an entry, which RFC 4287 demands; its summary where that has markup.
pub(crate) fn text_of(entry: &Element) -> Option<String> {
    if !entry.is("entry", ATOM) {
        return None;
    }
    let is_plain = |element: &&Element| matches!(element.attr("type"), None | Some("text"));
    let of = |name: &str| {
        let children = entry.children().filter(|child| child.is(name, ATOM));
        let mut texts = children.filter(is_plain).map(|child| child.text().trim().to_owned());
        texts.find(|text| !text.is_empty())
    };
    of("title").or_else(|| of("summary"))
}

/// The notification with a human-readable body, if the format of its payload is known (§12.8).
pub fn with_body(notification: &Stanza) -> Option<Stanza> {
    of_notification(notification).map(|body| notification.with_appended(&body))
}

/// Whether notifications differ by subscription (§12.16): not those about the node as a whole.
pub fn is_about_items(notification: &Stanza) -> bool {
    notification
        .payload_element()
        .is_ok_and(|event| event.children().any(|child| child.name() == "items"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::testing::stanza;

    fn body(items: &str) -> Option<String> {
        let event = format!("<event xmlns='{NS_EVENT}'><items node='n'>{items}</items></event>");
        let notification = stanza(&format!("<message type='headline'>{event}</message>"));
        of_notification(&notification).map(|body| body.text().to_string())
    }

    #[test]
    fn body_of_an_entry_is_its_title_or_else_its_summary() {
        let entry = |content: &str| format!("<item id='1'><entry xmlns='{ATOM}'>{content}</entry></item>");
        let both = entry("<title>Soliloquy</title><summary>To be</summary>");
        let marked_up = entry("<title type='html'>&lt;b&gt;S&lt;/b&gt;</title><summary>To be</summary>");
        assert_eq!(body(&both).as_deref(), Some("Soliloquy"));
        assert_eq!(body(&marked_up).as_deref(), Some("To be"));
        assert_eq!(body(&(both + &marked_up)).as_deref(), Some("Soliloquy\nTo be"));
    }

    #[test]
    fn unknown_payloads_have_no_body() {
        for items in [
            "<item id='1'><e xmlns='urn:e'>1</e></item>",
            "<retract id='1'/>",
            "<item id='1'/>",
        ] {
            assert_eq!(body(items), None, "{items}");
        }
    }
}
