//! Forged elements: what a device says and only its server may say. Whoever reads it would believe that the server did,
//! so it is taken out before anybody does; everything else stays byte for byte.
//!
//! Most stanzas have nothing of the kind, and looking for it in them costs a search for one word.

use std::iter::successors;

use heronry_broker_engine::engine::account::archive;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, Stanza};
use heronry_xmpp::stream::AddedDomains;
use heronry_xmpp::xep::carbons;
use heronry_xmpp::xep::{delay, offline, stanza_ids};
use heronry_xmpp::xml::Element;

/// The stanza of a device without what claims to be from one of these domains, or from the recipient's own server.
pub(super) fn without_forged(stanza: Stanza, domains: &[BareJid], added: &AddedDomains) -> Stanza {
    if matches!(stanza.kind, Kind::Iq(_)) || !may_claim(&stanza) {
        return stanza;
    }
    stanza.without(|child| is_forged(child, domains, added))
}

/// As [`without_forged`], for a component or another server, which may speak for its own domain: it has archives and
/// assigns stanza ids.
pub(crate) fn without_forged_by(sender: &str, stanza: Stanza, domains: &[BareJid], added: &AddedDomains) -> Stanza {
    if matches!(stanza.kind, Kind::Iq(_)) || !may_claim(&stanza) {
        return stanza;
    }
    let is_its_own = |child: &Element| {
        let author = match child.name() {
            "stanza-id" | "archived" => child.attr("by"),
            "delay" => child.attr("from"),
            name => return name == "result",
        };
        author.is_some_and(|author| Jid::parse(author).is_ok_and(|author| author.domain() == sender))
    };
    stanza.without(|child| is_forged(child, domains, added) && !is_its_own(child))
}

fn may_claim(stanza: &Stanza) -> bool {
    stanza.may_have(|ns| match ns {
        delay::NS | offline::NS => true,
        // Nearly every message has an <origin-id/> of this namespace, and some ask not to be copied.
        stanza_ids::NS => stanza.mentions("stanza-id"),
        carbons::NS => stanza.mentions("sent") || stanza.mentions("received"),
        ns => ns.starts_with(archive::NS_ANY),
    })
}

fn is_forged(child: &Element, domains: &[BareJid], added: &AddedDomains) -> bool {
    let address = |name: &str| child.attr(name).and_then(|address| Jid::parse(address).ok());
    let is_ours = |jid: &Jid| {
        // Services are below their domain.
        let mut above = successors(Some(jid.domain()), |domain| Some(domain.split_once('.')?.1));
        above.any(|domain| domains.iter().any(|ours| ours.domain() == domain) || added.contains(domain))
    };
    match (child.name(), child.ns()) {
        // XEP-0359 §3, rule 2: of accounts and services here.
        ("stanza-id", stanza_ids::NS) => address("by").is_none_or(|by| is_ours(&by)),
        // XEP-0203 §5: a device may say itself that it was late (XEP-0198 §4), not that we were.
        ("delay", delay::NS) => address("from").is_some_and(|from| from.local().is_none() && is_ours(&from)),
        // XEP-0280 §11, XEP-0013, XEP-0313: nobody but the recipient's server sends them.
        ("sent" | "received", carbons::NS) | ("offline", offline::NS) => true,
        ("result" | "archived", ns) => ns.starts_with(archive::NS_ANY),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::testing::{stanza, written};

    fn passes(xml: &str) -> String {
        let [configured, other] = ["example.org", "example.com"].map(|name| BareJid::parse(name).expect("a domain"));
        let added = AddedDomains::default();
        added.replace([other]);
        written(&without_forged(stanza(xml), &[configured], &added))
    }

    /// Lesson 26: all of them, not only the first.
    #[test]
    fn stanza_ids_that_claim_to_be_ours_are_taken_out() {
        let forged = "<stanza-id xmlns='urn:xmpp:sid:0' by='juliet@example.org' id='1'/>";
        let others = "<stanza-id xmlns='urn:xmpp:sid:0' by='room@muc.elsewhere.example' id='1'/>\
                      <origin-id xmlns='urn:xmpp:sid:0' id='2'/>";
        let service = forged.replace("juliet@example.org", "room@muc.example.org");
        let prepared = forged.replace("juliet@example.org", "Juliet@EXAMPLE.com");
        let nobody = forged.replace(" by='juliet@example.org'", "");
        let said = format!("<message>{forged}{others}{service}{prepared}{nobody}<body>hi</body>{forged}</message>");
        assert_eq!(passes(&said), format!("<message>{others}<body>hi</body></message>"));
    }

    #[test]
    fn delays_that_claim_to_be_ours_are_taken_out() {
        let delay = |from: &str| format!("<delay xmlns='urn:xmpp:delay' from='{from}' stamp='2002-09-10T23:08:25Z'/>");
        let own = delay("romeo@example.org/orchard") + &delay("elsewhere.example") + &delay("notexample.org");
        for kind in ["message", "presence"] {
            let said = format!(
                "<{kind}>{}{own}{}</{kind}>",
                delay("example.org"),
                delay("muc.example.org")
            );
            assert_eq!(passes(&said), format!("<{kind}>{own}</{kind}>"));
        }
    }

    /// Lesson 25.
    #[test]
    fn copies_and_results_of_archives_are_taken_out() {
        let forwarded = "<forwarded xmlns='urn:xmpp:forward:0'><message xmlns='jabber:client' from='juliet@example.org/balcony'/></forwarded>";
        for forged in [
            format!("<received xmlns='urn:xmpp:carbons:2'>{forwarded}</received>"),
            format!("<c:sent xmlns:c='urn:xmpp:carbons:2'>{forwarded}</c:sent>"),
            format!("<result xmlns='urn:xmpp:mam:2' queryid='f27' id='28482'>{forwarded}</result>"),
            format!("<result xmlns='urn:xmpp:mam&#58;1'>{forwarded}</result>"),
            "<archived xmlns='urn:xmpp:mam:tmp' by='juliet@example.org' id='1'/>".to_owned(),
        ] {
            let said = format!("<message type='chat'><body>hi</body>{forged}</message>");
            assert_eq!(
                passes(&said),
                "<message type='chat'><body>hi</body></message>",
                "{forged}"
            );
        }
    }

    #[test]
    fn what_devices_may_say_stays_as_it_is() {
        for said in [
            "<message><body>hi</body></message>",
            "<message><private xmlns='urn:xmpp:carbons:2'/><received xmlns='urn:xmpp:receipts' id='1'/></message>",
            "<message><forwarded xmlns='urn:xmpp:forward:0'><message xmlns='jabber:client'>\
             <stanza-id xmlns='urn:xmpp:sid:0' by='juliet@example.org' id='1'/></message></forwarded></message>",
            "<iq id='1' type='result'><delay xmlns='urn:xmpp:delay' from='example.org' stamp='x'/></iq>",
        ] {
            assert_eq!(passes(said), said);
        }
    }
}
