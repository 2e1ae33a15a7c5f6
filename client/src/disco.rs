//! Service discovery of the device: what it says it is and can do (XEP-0030, XEP-0092, XEP-0115).

use heronry_xmpp::{xep::caps, xml::Element};

use crate::delivery::receipt::RECEIPTS;

pub(crate) const DISCO_INFO: &str = "http://jabber.org/protocol/disco#info";
pub(crate) const PING: &str = "urn:xmpp:ping";
pub(crate) const VERSION: &str = "jabber:iq:version";

/// Identity, software and features of a device.
#[derive(Clone, Debug)]
pub(crate) struct DeviceInfo {
    /// XEP-0030 §3.1: category and type of the registry, and a name for people.
    pub(crate) identity: (String, String, String),
    /// Name and version of the application.
    pub(crate) software: (String, String),
    /// Namespaces that the application answers, beside those that the client answers itself.
    pub(crate) features: Vec<String>,
    /// Whether presence carries the hash of all this, so that others need not ask (XEP-0115).
    pub(crate) has_caps: bool,
}

impl Default for DeviceInfo {
    fn default() -> Self {
        let name = env!("CARGO_PKG_NAME").to_owned();
        Self {
            identity: ("client".to_owned(), "bot".to_owned(), name.clone()),
            software: (name, env!("CARGO_PKG_VERSION").to_owned()),
            features: Vec::new(),
            has_caps: false,
        }
    }
}

impl DeviceInfo {
    /// The `<query/>` that answers disco#info. `receipts` says whether we give any (XEP-0184 §4).
    pub(crate) fn query(&self, receipts: bool) -> Element {
        let (category, type_, name) = &self.identity;
        let identity = Element::new("identity", DISCO_INFO)
            .with_attr("category", &**category)
            .with_attr("type", &**type_)
            .with_attr("name", &**name);
        let mut features = vec![DISCO_INFO, VERSION, PING];
        features.extend(self.has_caps.then_some(caps::NS));
        features.extend(receipts.then_some(RECEIPTS));
        features.extend(self.features.iter().map(|feature| &**feature));
        // XEP-0115 §5.4: who is told one feature twice believes none of them.
        features.sort_unstable();
        features.dedup();
        let features = features.into_iter();
        Element::new("query", DISCO_INFO)
            .with_child(identity)
            .with_children(features.map(|var| Element::new("feature", DISCO_INFO).with_attr("var", var)))
    }

    /// The `<query/>` that answers a version request (XEP-0092).
    pub(crate) fn version(&self) -> Element {
        let (name, version) = &self.software;
        Element::new("query", VERSION)
            .with_child(Element::new("name", VERSION).with_text(&**name))
            .with_child(Element::new("version", VERSION).with_text(&**version))
    }

    /// What presence says of it.
    pub(crate) fn caps(&self, receipts: bool) -> Option<Element> {
        self.has_caps
            .then(|| caps::element(&self.software_uri(), &self.query(receipts)))
            .flatten()
    }

    /// Whether a node of ours is the one that our presence names, whose disco#info is that of the device (XEP-0115
    /// §6.2).
    pub(crate) fn is_caps_node(&self, node: &str, receipts: bool) -> bool {
        let caps = self.caps(receipts);
        let named = caps.as_ref().and_then(|c| Some((c.attr("node")?, c.attr("ver")?)));
        named.is_some_and(|(software, ver)| node.strip_prefix(software) == Some(&*format!("#{ver}")))
    }

    /// Names the software to whoever keeps capabilities (XEP-0115 §4).
    fn software_uri(&self) -> String {
        format!("urn:heronry:client:{}", self.software.0)
    }
}
