//! Stream features (RFC 6120 §4.3.2): written by the receiving entity, read by the initiating one.

use super::{BIND, SASL, SASL_CB, SESSION, TLS};
use crate::sasl::{BindingType, Mechanism, ScramHash};
use crate::stream::{NS_PRE_APPROVAL, NS_VERSIONING};
use crate::xep::registration;
use crate::xep::{bind2, csi, fast, invitations, sasl_upgrade, sasl2, sm};
use crate::xml::{Element, STREAM};

/// What a server offers at one stage of a negotiation.
#[derive(Default)]
pub(super) struct Offer<'a> {
    /// STARTTLS, and whether nothing goes without.
    pub(super) starttls: Option<bool>,
    /// In our order of preference.
    pub(super) mechanisms: &'a [Mechanism],
    /// They can be used as XEP-0388 has it, too, and this can be asked for at the same time.
    pub(super) extensible: Option<Inline>,
    /// Of the `-PLUS` mechanisms among them (XEP-0440).
    pub(super) bindings: &'a [BindingType],
    /// In-band registration (XEP-0077).
    pub(super) registration: bool,
    /// Registration with an invitation (XEP-0445).
    pub(super) invitations: bool,
    /// The limits of the stream (XEP-0478).
    pub(super) limits: Option<Element>,
    /// Resource binding, and the session that nobody needs any more.
    pub(super) bind: bool,
    /// What is only said and not negotiated: roster versioning, subscription pre-approval (RFC 6121 §2.6.1, §3.4) and
    /// client state (XEP-0352).
    pub(super) said: bool,
    /// Stream management (XEP-0198).
    pub(super) management: bool,
    /// The server's capabilities (XEP-0115 §6.3), as XML.
    pub(super) capabilities: &'a str,
}

/// What a client may ask for together with its authentication.
pub(super) struct Inline {
    /// In our order of preference.
    pub(super) mechanisms: Vec<Mechanism>,
    /// Stream management and the resumption of a session (XEP-0198 §9).
    pub(super) management: bool,
    /// A token, or to be let in with one, by these mechanisms (XEP-0484).
    pub(super) tokens: Vec<Mechanism>,
    /// Hash functions for which the account that the client names has no keys yet (XEP-0480).
    pub(super) upgrades: Vec<ScramHash>,
}

impl Inline {
    /// `<authentication/>` (XEP-0388 §2.1).
    fn feature(&self) -> Element {
        let mechanism = |mechanism: &Mechanism| Element::new("mechanism", sasl2::NS).with_text(mechanism.name());
        let management = self.management.then(|| Element::new("sm", sm::NS));
        let tokens = (!self.tokens.is_empty()).then(|| fast::feature(self.tokens.iter().copied()));
        let inline = Element::new("inline", sasl2::NS)
            .with_children(management)
            .with_child(bind2::feature(self.management))
            .with_children(tokens);
        Element::new("authentication", sasl2::NS)
            .with_children(self.mechanisms.iter().map(mechanism))
            .with_child(inline)
            .with_children(self.upgrades.iter().copied().map(sasl_upgrade::upgrade))
    }
}

impl Offer<'_> {
    pub(super) fn write(&self, out: &mut String) {
        out.push_str("<stream:features>");
        if let Some(required) = self.starttls {
            let required = required.then(|| Element::new("required", TLS));
            Element::new("starttls", TLS).with_children(required).write_str(out, "");
        }
        if !self.mechanisms.is_empty() {
            let mechanism = |mechanism: &Mechanism| Element::new("mechanism", SASL).with_text(mechanism.name());
            Element::new("mechanisms", SASL)
                .with_children(self.mechanisms.iter().map(mechanism))
                .write_str(out, "");
        }
        if let Some(inline) = &self.extensible {
            inline.feature().write_str(out, "");
        }
        if !self.bindings.is_empty() {
            let binding = |kind: &BindingType| Element::new("channel-binding", SASL_CB).with_attr("type", kind.name());
            Element::new("sasl-channel-binding", SASL_CB)
                .with_children(self.bindings.iter().map(binding))
                .write_str(out, "");
        }
        if self.registration {
            Element::new("register", registration::NS_FEATURE).write_str(out, "");
        }
        if self.invitations {
            Element::new("register", invitations::NS_FEATURE).write_str(out, "");
            Element::new("register", invitations::NS_LEGACY_FEATURE).write_str(out, "");
        }
        if self.bind {
            Element::new("bind", BIND).write_str(out, "");
            // RFC 6121 dropped it, but clients written before look for it, and skip it when it says that they may.
            Element::new("session", SESSION)
                .with_child(Element::new("optional", SESSION))
                .write_str(out, "");
        }
        if self.said {
            Element::new("ver", NS_VERSIONING).write_str(out, "");
            Element::new("sub", NS_PRE_APPROVAL).write_str(out, "");
            Element::new("csi", csi::NS).write_str(out, "");
        }
        if self.management {
            Element::new("sm", sm::NS).write_str(out, "");
        }
        if let Some(limits) = &self.limits {
            limits.write_str(out, "");
        }
        out.push_str(self.capabilities);
        out.push_str("</stream:features>");
    }
}

/// What a server offered, as far as a client of ours understands it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    /// STARTTLS, and whether it is required.
    pub starttls: Option<bool>,
    /// The names of the mechanisms, in the server's order.
    pub mechanisms: Vec<String>,
    /// The channel binding types, when the server says which (XEP-0440).
    pub bindings: Option<Vec<String>>,
    /// What can be asked for together with an authentication (XEP-0388).
    pub extensible: Option<Extensible>,
    /// Resource binding.
    pub bind: bool,
    /// The session of RFC 3921, and whether it is required.
    pub session: Option<bool>,
    /// Stream management (XEP-0198).
    pub management: bool,
    /// The whole element, for what else may be in it.
    pub element: Option<Box<Element>>,
}

/// `<authentication/>`, as far as a client of ours understands it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensible {
    /// The names of the mechanisms, in the server's order.
    pub mechanisms: Vec<String>,
    /// An earlier session can be resumed with it (XEP-0198 §9.2).
    pub resume: bool,
    /// A resource can be bound with it (XEP-0386), and this then be asked for: the names of features.
    pub bind: Option<Vec<String>>,
    /// The names of the mechanisms that take a token (XEP-0484).
    pub tokens: Vec<String>,
}

impl Extensible {
    fn read(element: &Element) -> Self {
        let mechanisms = element.children().filter(|child| child.is("mechanism", sasl2::NS));
        let inline = element.child("inline", sasl2::NS);
        let bind = inline.and_then(|inline| inline.child("bind", bind2::NS));
        Self {
            mechanisms: mechanisms.map(Element::text).collect(),
            resume: inline.is_some_and(|inline| inline.child("sm", sm::NS).is_some()),
            bind: bind.map(bind2::features),
            tokens: inline
                .and_then(|inline| inline.child("fast", fast::NS))
                .map(fast::mechanisms)
                .unwrap_or_default(),
        }
    }
}

impl Features {
    /// Reads `<stream:features/>`; `None` when it is something else.
    pub fn parse(element: &Element) -> Option<Self> {
        if !element.is("features", STREAM) {
            return None;
        }
        let texts = |parent: &Element, name: &str| {
            parent
                .children()
                .filter(|child| child.is(name, SASL))
                .map(Element::text)
                .collect::<Vec<_>>()
        };
        let types = |parent: &Element| {
            let children = parent.children().filter(|child| child.is("channel-binding", SASL_CB));
            children
                .filter_map(|child| child.attr("type").map(str::to_owned))
                .collect::<Vec<_>>()
        };
        Some(Self {
            starttls: element
                .child("starttls", TLS)
                .map(|starttls| starttls.child("required", TLS).is_some()),
            mechanisms: element
                .child("mechanisms", SASL)
                .map(|parent| texts(parent, "mechanism"))
                .unwrap_or_default(),
            bindings: element.child("sasl-channel-binding", SASL_CB).map(types),
            extensible: element.child("authentication", sasl2::NS).map(Extensible::read),
            bind: element.child("bind", BIND).is_some(),
            session: element
                .child("session", SESSION)
                .map(|session| session.child("optional", SESSION).is_none()),
            management: element.child("sm", sm::NS).is_some(),
            element: Some(Box::new(element.clone())),
        })
    }
}
