//! Answers to requests that every device gets: ping (XEP-0199), disco#info (XEP-0030), version (XEP-0092).

use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};

use crate::disco::{DISCO_INFO, DeviceInfo, PING, VERSION};

/// The answer to an iq of type get or set that the client gives by itself; none to others. `receipts` says whether we
/// give any (XEP-0184 §4).
pub(crate) fn answer(request: &Stanza, asked: IqType, info: &DeviceInfo, receipts: bool) -> Option<Stanza> {
    let payload = request.payload().map(|payload| (payload.name, payload.ns));
    match (asked, payload) {
        (IqType::Get, Some(("ping", PING))) => Some(request.result(None)),
        (IqType::Get, Some(("query", VERSION))) => Some(request.result(Some(&info.version()))),
        (IqType::Get, Some(("query", DISCO_INFO))) => match node(request) {
            Some(node) if !info.is_caps_node(&node, receipts) => None,
            _ => Some(request.result(Some(&info.query(receipts)))),
        },
        _ => None,
    }
}

/// Why a request is refused that nobody answers.
pub(crate) fn refusal(request: &Stanza) -> StanzaError {
    match request.payload().map(|payload| (payload.name, payload.ns)) {
        // XEP-0030 §3.2: there is no such node.
        Some(("query", DISCO_INFO)) => StanzaError::item_not_found(),
        // RFC 6120 §8.4.
        _ => StanzaError::service_unavailable(),
    }
}

fn node(request: &Stanza) -> Option<String> {
    request.payload_element().ok()?.attr("node").map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use heronry_xmpp::{
        stanza::Parsed,
        xep::caps,
        xml::{Limits, StreamPrefixes},
    };

    use super::*;

    fn request(payload: &str) -> Stanza {
        let request =
            format!("<iq type='get' id='1' from='capulet.example' to='juliet@capulet.example/b'>{payload}</iq>");
        let parsed = Stanza::parse(request.into(), &Limits::after_auth(), &StreamPrefixes::client());
        match parsed {
            Ok(Parsed::Stanza(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    fn check(payload: &str, expected: &str) {
        let mut written = Vec::new();
        answer(&request(payload), IqType::Get, &DeviceInfo::default(), true)
            .expect("an answer")
            .write(&mut written);
        let written = String::from_utf8(written).expect("UTF-8").replace('"', "'");
        assert!(
            written.contains("to='capulet.example'") && written.contains("id='1'"),
            "{written}"
        );
        assert!(written.contains(expected), "{written} should contain {expected}");
    }

    #[test]
    fn a_ping_is_answered() {
        check("<ping xmlns='urn:xmpp:ping'/>", "type='result'");
    }

    #[test]
    fn disco_tells_what_is_answered_and_has_no_nodes() {
        check(
            "<query xmlns='http://jabber.org/protocol/disco#info'/>",
            "<feature var='urn:xmpp:ping'/>",
        );
        check(
            "<query xmlns='http://jabber.org/protocol/disco#info'/>",
            "<feature var='urn:xmpp:receipts'/>",
        );
        let of_node = request("<query xmlns='http://jabber.org/protocol/disco#info' node='x'/>");
        assert_eq!(answer(&of_node, IqType::Get, &DeviceInfo::default(), true), None);
        assert_eq!(refusal(&of_node), StanzaError::item_not_found());
    }

    #[test]
    fn the_version_is_that_of_the_crate() {
        check(
            "<query xmlns='jabber:iq:version'/>",
            concat!("<version>", env!("CARGO_PKG_VERSION"), "</version>"),
        );
    }

    #[test]
    fn everything_else_is_for_the_application_or_unavailable() {
        let roster = request("<query xmlns='jabber:iq:roster'/>");
        assert_eq!(answer(&roster, IqType::Get, &DeviceInfo::default(), true), None);
        assert_eq!(refusal(&roster), StanzaError::service_unavailable());
    }

    #[test]
    fn the_node_that_presence_names_tells_what_the_device_does() {
        let info = DeviceInfo {
            has_caps: true,
            features: vec!["urn:xmpp:iot:sensordata".to_owned()],
            ..DeviceInfo::default()
        };
        let caps = info.caps(true).expect("capabilities");
        let node = format!(
            "{}#{}",
            caps.attr("node").expect("node"),
            caps.attr("ver").expect("ver")
        );
        let asked = request(&format!("<query xmlns='{DISCO_INFO}' node='{node}'/>"));
        let told = answer(&asked, IqType::Get, &info, true).expect("an answer");
        let told = told.payload_element().expect("a payload");
        assert!(
            told.children()
                .any(|feature| feature.attr("var") == Some("urn:xmpp:iot:sensordata"))
        );
        assert_eq!(
            caps::element("x", &told).and_then(|c| Some(c.attr("ver")?.to_owned())),
            caps.attr("ver").map(str::to_owned)
        );
    }
}
