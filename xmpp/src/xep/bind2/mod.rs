//! XEP-0386: Bind 2. A resource, stream management, carbons and the client's state are asked for together with the
//! authentication, and are there together. The elements are here; the shard does what they ask for in one step.
//!
//! §3.2 has the server forget what it stored for the account, since clients fetch that from an archive. There is no
//! archive here, so it is kept and delivered as to every other client.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};

use super::csi::{self, ClientState};
use super::sasl2::UserAgent;
use super::sm;
use crate::jid::{BareJid, FullJid};
use crate::random::{Random, token};
use crate::spec::Spec;
use crate::stanza::Condition;
use crate::xep::carbons::NS as CARBONS;
use crate::xml::Element;

/// The namespace of every element here, and of the inline feature.
pub const NS: &str = "urn:xmpp:bind:0";

/// Stream-level: offered within the feature of XEP-0388, not in disco.
pub static SPEC: Spec = Spec {
    document: "XEP-0386",
    title: "Bind 2",
    version: "1.1.0",
    host_features: &[],
    account_features: &[],
};

/// Random or hashed bytes in a resource.
const NAME_BYTES: usize = 12;

/// `<bind/>` as a client sends it (§3.2).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bind {
    /// What the software calls itself: everybody who sees the resource sees it.
    pub tag: Option<String>,
    /// Stream management is to begin with the session.
    pub enable: Option<Result<sm::Enable, Condition>>,
    /// Carbons are wanted from the beginning (XEP-0280).
    pub carbons: bool,
    /// Nobody looks at the device (XEP-0352).
    pub inactive: bool,
}

impl Bind {
    /// Reads the `<bind/>` in an `<authenticate/>`. What is asked for and not known here is not done, as nobody is told
    /// that it is.
    pub(crate) fn of(authenticate: &Element) -> Option<Self> {
        let bind = authenticate.child("bind", NS)?;
        let enable = bind
            .child("enable", sm::NS)
            .map(|enable| match sm::Nonza::parse(enable) {
                Some(Ok(sm::Nonza::Enable(enable))) => Ok(enable),
                _ => Err(Condition::BadRequest),
            });
        Some(Self {
            tag: bind.child("tag", NS).map(Element::text).filter(|tag| !tag.is_empty()),
            enable,
            carbons: bind.child("enable", CARBONS).is_some(),
            inactive: bind.children().filter_map(ClientState::parse).next_back() == Some(ClientState::Inactive),
        })
    }

    /// The element that a client sends.
    pub(crate) fn to_element(&self) -> Element {
        let enable = self.enable.as_ref().and_then(|enable| enable.as_ref().ok());
        Element::new("bind", NS)
            .with_children(self.tag.as_deref().map(|tag| Element::new("tag", NS).with_text(tag)))
            .with_children(enable.map(|enable| sm::Nonza::Enable(*enable).to_element()))
            .with_children(self.carbons.then(|| Element::new("enable", CARBONS)))
            .with_children(self.inactive.then(|| Element::new("inactive", csi::NS)))
    }

    /// The address of the session (§3.2.1): the tag, and a name that is the same each time this client asks for it. So
    /// a client that comes again takes the place of the session it had. One that does not say which it is gets a name
    /// that nobody has.
    ///
    /// `None` when the tag cannot be a part of an address.
    pub fn address(&self, account: &BareJid, agent: Option<UserAgent>, random: &mut dyn Random) -> Option<FullJid> {
        let tag = self.tag.as_deref().unwrap_or_default();
        let name = match agent {
            Some(UserAgent(agent)) => {
                // What is hashed can be told from the parts: the first has a fixed length, an address has no zero byte.
                let parts = [&agent, account.as_str().as_bytes(), &[0], tag.as_bytes()].concat();
                URL_SAFE_NO_PAD.encode(&Sha256::digest(parts)[..NAME_BYTES])
            }
            None => token(random),
        };
        let resource = if tag.is_empty() { name } else { format!("{tag}/{name}") };
        account.with_resource(&resource).ok()
    }
}

/// The inline feature (§3.1), with what may be asked for in it.
pub(crate) fn feature(management: bool) -> Element {
    let feature = |name: &'static str| Element::new("feature", NS).with_attr("var", name);
    let features = [CARBONS, csi::NS].into_iter().chain(management.then_some(sm::NS));
    Element::new("bind", NS).with_child(Element::new("inline", NS).with_children(features.map(feature)))
}

/// The names of what may be asked for in it.
pub(crate) fn features(bind: &Element) -> Vec<String> {
    let inline = bind.child("inline", NS).into_iter().flat_map(Element::children);
    let names = inline.filter_map(|feature| feature.attr("var").map(str::to_owned));
    names.collect()
}

/// `<bound/>`, with what became of stream management.
pub(crate) fn bound(management: Option<&sm::Nonza>) -> Element {
    Element::new("bound", NS).with_children(management.map(sm::Nonza::to_element))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::testing::Seeded;
    use crate::xml::Limits;

    fn read(bind: &str) -> Bind {
        let xml = format!("<authenticate xmlns='urn:xmpp:sasl:2'>{bind}</authenticate>");
        Bind::of(&Element::parse(xml, &Limits::after_auth()).unwrap()).unwrap()
    }

    /// §3.2, example 3
    #[test]
    fn a_request_is_read() {
        assert_eq!(
            read(
                "<bind xmlns='urn:xmpp:bind:0'><tag>AwesomeXMPP</tag><enable xmlns='urn:xmpp:carbons:2'/>\
                 <enable xmlns='urn:xmpp:sm:3' resume='true'/><inactive xmlns='urn:xmpp:csi:0'/><x xmlns='urn:y'/></bind>"
            ),
            Bind {
                tag: Some("AwesomeXMPP".to_owned()),
                enable: Some(Ok(sm::Enable {
                    resume: true,
                    max_seconds: None
                })),
                carbons: true,
                inactive: true,
            }
        );
        assert_eq!(read("<bind xmlns='urn:xmpp:bind:0'/>"), Bind::default());
        let malformed = read("<bind xmlns='urn:xmpp:bind:0'><enable xmlns='urn:xmpp:sm:3' max='-1'/></bind>");
        assert_eq!(malformed.enable, Some(Err(Condition::BadRequest)));
    }

    #[test]
    fn a_client_gets_its_own_resource_again() {
        let random = &mut Seeded(1);
        let mut address = |account: &str, tag: &str, agent: Option<&str>| {
            let bind = Bind {
                tag: (!tag.is_empty()).then(|| tag.to_owned()),
                ..Bind::default()
            };
            let account = BareJid::parse(account).unwrap();
            let address = bind.address(&account, agent.and_then(UserAgent::new), random)?;
            Some(address.resource().to_owned())
        };
        let phone = address("juliet@example.org", "Awesome", Some("phone")).unwrap();
        assert!(phone.starts_with("Awesome/") && phone.len() == 24, "{phone}");
        assert_eq!(
            address("juliet@example.org", "Awesome", Some("phone")),
            Some(phone.clone())
        );
        for other in [
            address("juliet@example.org", "Awesome", Some("laptop")),
            address("juliet@example.org", "Other", Some("phone")),
            address("romeo@example.org", "Awesome", Some("phone")),
            address("juliet@example.org", "Awesome", None),
            address("juliet@example.org", "Awesome", None),
            address("juliet@example.org", "", Some("phone")),
        ] {
            assert_ne!(other.unwrap(), phone);
        }
        assert_eq!(address("juliet@example.org", "a\u{7}", Some("phone")), None);
        assert_eq!(address("juliet@example.org", &"x".repeat(1020), None), None);
    }
}
