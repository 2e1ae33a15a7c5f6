//! XEP-0115 and XEP-0390: Entity Capabilities, the hash that a device's presence has of its disco#info.
//!
//! A server asks a device for what it does not know yet, and knows it then of everybody who says the same; it says its
//! own capabilities in the stream features. All that is read of a device's is which notifications it is interested in
//! (XEP-0060 §9.2).

mod hash;

use crate::spec::Spec;
use crate::stanza::Stanza;
use crate::xep::disco;
use crate::xml::Element;

/// The namespace of XEP-0115.
pub const NS: &str = "http://jabber.org/protocol/caps";

/// The namespace of XEP-0390.
pub const NS_2: &str = "urn:xmpp:caps";

/// The namespace of XEP-0300.
const NS_HASHES: &str = "urn:xmpp:hashes:2";

/// What a feature ends with that says that notifications of a node are wanted; the node's id is before it (XEP-0060
/// §9.2).
const NOTIFY: &str = "+notify";

/// XEP-0115.
pub static SPEC: Spec = Spec {
    document: "XEP-0115",
    title: "Entity Capabilities",
    version: "1.6.0",
    host_features: &[NS],
    account_features: &[],
};

/// XEP-0390.
pub static SPEC_2: Spec = Spec {
    document: "XEP-0390",
    title: "Entity Capabilities 2.0",
    version: "0.3.2",
    host_features: &[NS_2],
    account_features: &[],
};

/// What a presence says about the capabilities of its resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caps {
    /// Which node of the resource to ask for them.
    pub node: Box<str>,
    /// What proves the answer. Without it, it is the resource's alone (XEP-0115 §5.4, rule 2).
    pub proof: Option<Proof>,
}

/// The hash of a disco#info. Whoever has one has the same interests, because those are read from what is hashed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proof {
    format: Format,
    algorithm: Algorithm,
    /// Base64.
    hash: Box<str>,
}

/// How a disco#info becomes what is hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Format {
    /// XEP-0115 §5.1.
    Ver,
    /// XEP-0390 §4.1.
    Separated,
}

/// The hash functions that are known, by their names (XEP-0300 §7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Algorithm {
    Sha1,
    Sha256,
    Sha512,
}

/// The `<c/>` with which presence or stream features say what `info`, the answer to a disco#info request, says
/// (XEP-0115 §4). `node` names the software. `None` when `info` is ill-formed, such as with one feature twice (§5.4).
pub fn element(node: &str, info: &Element) -> Option<Element> {
    let hashed = hash::input(Format::Ver, info)?;
    let c = Element::new("c", NS)
        .with_attr("hash", Algorithm::Sha1.name())
        .with_attr("node", node)
        .with_attr("ver", hash::digest(Algorithm::Sha1, &hashed));
    Some(c)
}

/// The `<c/>` with which stream features or presence say the same by XEP-0390 (§4.3). `None` as with [`element`].
pub fn element_2(info: &Element) -> Option<Element> {
    let hashed = hash::input(Format::Separated, info)?;
    let hash = Element::new("hash", NS_HASHES)
        .with_attr("algo", Algorithm::Sha256.name())
        .with_text(hash::digest(Algorithm::Sha256, &hashed));
    Some(Element::new("c", NS_2).with_child(hash))
}

/// The nodes at which whoever says [`element`] and [`element_2`] of `info` is asked for it (XEP-0115 §6.2, XEP-0390
/// §5.5).
pub fn nodes(node: &str, info: &Element) -> Vec<String> {
    let of = |format, algorithm, prefix: &str| {
        let hashed = hash::input(format, info)?;
        Some(format!("{prefix}{}", hash::digest(algorithm, &hashed)))
    };
    let ver = of(Format::Ver, Algorithm::Sha1, &format!("{node}#"));
    let newer = of(Format::Separated, Algorithm::Sha256, &format!("{NS_2}#sha-256."));
    ver.into_iter().chain(newer).collect()
}

impl Algorithm {
    fn of(name: &str) -> Option<Self> {
        match name {
            "sha-1" => Some(Self::Sha1),
            "sha-256" => Some(Self::Sha256),
            "sha-512" => Some(Self::Sha512),
            _ => None,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "sha-1",
            Self::Sha256 => "sha-256",
            Self::Sha512 => "sha-512",
        }
    }
}

impl Caps {
    /// Reads a presence; `None` when it says nothing about capabilities.
    pub fn of(presence: &Stanza) -> Option<Self> {
        // Most presences have no children: they are not parsed.
        presence.payload()?;
        let root = presence.root_element().ok()?;
        let newer = root.child("c", NS_2).and_then(Self::of_hashes);
        newer.or_else(|| root.child("c", NS).and_then(Self::of_ver))
    }

    /// XEP-0390 §5.4: the first hash that we can check.
    fn of_hashes(c: &Element) -> Option<Self> {
        let known = |hash: &Element| Some((Algorithm::of(hash.attr("algo")?)?, hash.text().trim().to_owned()));
        let mut hashes = c.children().filter(|child| child.is("hash", NS_HASHES));
        let (algorithm, hash) = hashes.find_map(known)?;
        Some(Self {
            node: format!("{NS_2}#{}.{hash}", algorithm.name()).into(),
            proof: Some(Proof {
                format: Format::Separated,
                algorithm,
                hash: hash.into(),
            }),
        })
    }

    /// XEP-0115 §6.2; §13 is what has no `hash`.
    fn of_ver(c: &Element) -> Option<Self> {
        let (node, ver) = (c.attr("node")?, c.attr("ver")?);
        let algorithm = c.attr("hash").and_then(Algorithm::of);
        Some(Self {
            node: format!("{node}#{ver}").into(),
            proof: algorithm.map(|algorithm| Proof {
                format: Format::Ver,
                algorithm,
                hash: ver.into(),
            }),
        })
    }

    /// The question (XEP-0115 §6.2).
    pub fn question(&self) -> Element {
        Element::new("query", disco::NS_INFO).with_attr("node", &*self.node)
    }

    /// Reads the answer: what its sender wants to be notified of, and whether everybody with the same proof does.
    pub fn answered(&self, query: &Element) -> (Vec<Box<str>>, bool) {
        let format = self.proof.as_ref().map_or(Format::Ver, |proof| proof.format);
        let Some(hashed) = hash::input(format, query) else {
            // Ill-formed (§5.4, rules 3 to 5): what it says is said for its sender alone.
            let features = query.children().filter(|child| child.is("feature", disco::NS_INFO));
            return (interests(features.filter_map(|feature| feature.attr("var"))), false);
        };
        let proven = self.proof.as_ref().is_some_and(|proof| proof.is_of(&hashed));
        // Two answers with one hash can differ in what is a feature and what is in a form (XEP-0390 §1), but not in
        // these words.
        (interests(hashed.split(format.separators())), proven)
    }
}

impl Proof {
    fn is_of(&self, hashed: &str) -> bool {
        hash::digest(self.algorithm, hashed) == *self.hash
    }
}

/// The ids of nodes in features that say that notifications of them are wanted, each once.
fn interests<'a>(features: impl Iterator<Item = &'a str>) -> Vec<Box<str>> {
    let nodes = features.filter_map(|feature| feature.strip_suffix(NOTIFY));
    let mut nodes: Vec<Box<str>> = nodes.filter(|node| !node.is_empty()).map(Box::from).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stanza::PresenceType;
    use crate::xml::Limits;

    fn element(xml: &str) -> Element {
        Element::parse(xml, &Limits::after_auth()).expect("well-formed")
    }

    fn caps(c: &str) -> Option<Caps> {
        Caps::of(&Stanza::presence(PresenceType::Available, [&element(c)]))
    }

    fn ver(ver: &str) -> Caps {
        caps(&format!(
            "<c xmlns='http://jabber.org/protocol/caps' hash='sha-1' node='urn:a' ver='{ver}'/>"
        ))
        .expect("capabilities")
    }

    #[test]
    fn the_node_to_ask_is_said() {
        assert_eq!(
            &*ver("QgayPKawpkPSDYmwT/WM94uAlu0=").node,
            "urn:a#QgayPKawpkPSDYmwT/WM94uAlu0="
        );
        let both = caps(
            "<c xmlns='urn:xmpp:caps'><hash xmlns='urn:xmpp:hashes:2' algo='whirlpool'>a</hash>\
             <hash xmlns='urn:xmpp:hashes:2' algo='sha-256'>kzBZ=</hash></c>",
        );
        assert_eq!(both.map(|caps| caps.node), Some("urn:xmpp:caps#sha-256.kzBZ=".into()));
        let legacy = caps("<c xmlns='http://jabber.org/protocol/caps' node='urn:a' ver='1.0' ext='x'/>");
        assert_eq!(legacy.expect("capabilities").proof, None);
        assert_eq!(caps("<priority xmlns='jabber:client'>1</priority>"), None);
    }

    #[test]
    fn interests_are_those_of_the_hash() {
        let query = "<query xmlns='http://jabber.org/protocol/disco#info'><identity category='client' type='pc'/>\
            <feature var='urn:b+notify'/><feature var='urn:a+notify'/><feature var='urn:a'/></query>";
        let hashed = hash::input(Format::Ver, &element(query)).expect("well-formed");
        let honest = ver(&hash::digest(Algorithm::Sha1, &hashed));
        let all: Vec<Box<str>> = vec!["urn:a".into(), "urn:b".into()];
        assert_eq!(honest.answered(&element(query)), (all.clone(), true));
        // The same hash, with a feature that pretends to be a form: nobody loses an interest by that.
        let forged = "<query xmlns='http://jabber.org/protocol/disco#info'><identity category='client' type='pc'/>\
            <feature var='urn:a'/><feature var='urn:a+notify'/><x xmlns='jabber:x:data' type='result'>\
            <field var='FORM_TYPE' type='hidden'><value>urn:b+notify</value></field></x></query>";
        assert_eq!(honest.answered(&element(forged)), (all, true));
        // Another hash is nobody's but the sender's.
        let other = "<query xmlns='http://jabber.org/protocol/disco#info'><feature var='urn:c+notify'/></query>";
        assert_eq!(honest.answered(&element(other)), (vec!["urn:c".into()], false));
    }
}
