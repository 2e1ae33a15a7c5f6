//! Chat states (XEP-0085): recognizes messages that carry nothing else. They are worthless when they arrive late.

use heronry_xmpp::stanza::{Kind, MessageType, Stanza};
use heronry_xmpp::xep::carbons;
use heronry_xmpp::xml::{CLIENT, Element};

/// XEP-0085.
const NS: &str = "http://jabber.org/protocol/chatstates";

/// Namespaces of elements that only accompany other content: XEP-0334, XEP-0203, XEP-0359.
const NS_COMPANIONS: [&str; 3] = ["urn:xmpp:hints", "urn:xmpp:delay", "urn:xmpp:sid:0"];

/// Whether a message carries only a chat state, or is the carbon copy of such a message (XEP-0280).
pub fn is_all(stanza: &Stanza) -> bool {
    match stanza.kind {
        Kind::Message(MessageType::Error) => false,
        Kind::Message(_) => stanza.root_element().is_ok_and(|message| is_all_or_copied(&message)),
        Kind::Presence(_) | Kind::Iq(_) => false,
    }
}

fn is_all_or_copied(message: &Element) -> bool {
    let copied = message
        .children()
        .find(|child| child.ns() == carbons::NS && matches!(child.name(), "sent" | "received"));
    let Some(copied) = copied else {
        return has_only_states(message);
    };
    let original = copied.child("forwarded", carbons::NS_FORWARD);
    let original = original.and_then(|forwarded| forwarded.child("message", CLIENT));
    // One level is enough: copies are never copied.
    original.is_some_and(has_only_states)
}

fn has_only_states(message: &Element) -> bool {
    let state = |child: &Element| child.ns() == NS;
    let companion = |child: &Element| child.is("thread", CLIENT) || NS_COMPANIONS.contains(&child.ns());
    message.children().any(state) && message.children().all(|child| state(child) || companion(child))
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::Parsed;
    use heronry_xmpp::xml::{Limits, StreamPrefixes};

    fn stanza(xml: &str) -> Stanza {
        let bytes = bytes::Bytes::copy_from_slice(xml.as_bytes());
        match Stanza::parse(bytes, &Limits::after_auth(), &StreamPrefixes::client()) {
            Ok(Parsed::Stanza(stanza)) => stanza,
            other => panic!("{xml}: {other:?}"),
        }
    }

    #[test]
    fn messages_that_say_nothing_else() {
        const COMPOSING: &str = "<composing xmlns='http://jabber.org/protocol/chatstates'/>";
        let copy = |content: &str| {
            format!(
                "<message><sent xmlns='urn:xmpp:carbons:2'><forwarded xmlns='urn:xmpp:forward:0'>\
                 <message xmlns='jabber:client' type='chat'>{content}</message></forwarded></sent></message>"
            )
        };
        let message = |attributes: &str, content: &str| format!("<message{attributes}>{COMPOSING}{content}</message>");
        let table = [
            (message(" type='chat'", ""), true),
            (
                message(" type='chat'", "<thread>1</thread><no-store xmlns='urn:xmpp:hints'/>"),
                true,
            ),
            (message(" type='groupchat'", ""), true),
            (message(" type='error'", ""), false),
            (message(" type='chat'", "<body>hi</body>"), false),
            (
                message(" type='chat'", "<received xmlns='urn:xmpp:receipts' id='1'/>"),
                false,
            ),
            ("<message type='chat'><thread>1</thread></message>".to_owned(), false),
            ("<message/>".to_owned(), false),
            (copy(COMPOSING), true),
            (copy("<body>hi</body>"), false),
            (format!("<presence>{COMPOSING}</presence>"), false),
        ];
        for (xml, expected) in table {
            assert_eq!(is_all(&stanza(&xml)), expected, "{xml}");
        }
    }
}
