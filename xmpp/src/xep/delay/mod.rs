//! XEP-0203: Delayed Delivery. Who keeps a stanza says since when.

use crate::spec::Spec;
use crate::stanza::Stanza;
use crate::xep::date_time::date_time;
use crate::xml::Element;

/// The namespace of XEP-0203.
pub const NS: &str = "urn:xmpp:delay";

/// The document. That a server follows it is said by XEP-0160's feature.
pub static SPEC: Spec = Spec {
    document: "XEP-0203",
    title: "Delayed Delivery",
    version: "2.0",
    host_features: &[NS],
    account_features: &[],
};

/// The stanza with the time since which `domain` has kept it (§2), in microseconds since the Unix epoch. It says that
/// once: what was kept before has it already.
pub fn delayed(stanza: Stanza, since: u64, domain: &str) -> Stanza {
    let is_ours = |child: &Element| child.is("delay", NS) && child.attr("from") == Some(domain);
    if stanza.may_have(|ns| ns == NS) && stanza.root_element().is_ok_and(|root| root.children().any(is_ours)) {
        return stanza;
    }
    let delay = Element::new("delay", NS)
        .with_attr("from", domain)
        .with_attr("stamp", date_time(since));
    stanza.with_appended(&delay)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stanza::testing::{stanza, written};

    #[test]
    fn who_delays_a_stanza_says_so_once() {
        let others = "<message><delay xmlns='urn:xmpp:delay' from='a@b/c' stamp='2002-09-10T23:08:25Z'/></message>";
        let once = delayed(stanza(others), 0, "b");
        assert_eq!(
            written(&once),
            others.replace(
                "</message>",
                "<delay xmlns='urn:xmpp:delay' from='b' stamp='1970-01-01T00:00:00Z'/></message>"
            )
        );
        assert_eq!(delayed(once.clone(), 1_000_000, "b"), once);
    }
}
