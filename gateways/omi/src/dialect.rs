//! Dialects: the names that QLM, O-MI 1.0 and O-MI 2.0 use for the same things.

use heronry_xmpp::xml::Element;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// How a peer spells its messages. A response uses the dialect of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dialect {
    pub(crate) envelope: &'static str,
    pub(crate) ns: &'static str,
    pub(crate) odf_ns: &'static str,
    pub(crate) version: &'static str,
    pub(crate) request_id: &'static str,
    /// The `msgformat` of O-DF.
    pub(crate) format: &'static str,
}

impl Dialect {
    pub(crate) const V2: Self = Self {
        envelope: "omiEnvelope",
        ns: "http://www.opengroup.org/xsd/omi/2.0/",
        odf_ns: "http://www.opengroup.org/xsd/odf/2.0/",
        version: "2.0",
        request_id: "requestID",
        format: "odf",
    };

    pub(crate) const V1: Self = Self {
        ns: "http://www.opengroup.org/xsd/omi/1.0/",
        odf_ns: "http://www.opengroup.org/xsd/odf/1.0/",
        version: "1.0",
        ..Self::V2
    };

    /// O-MI 1.0 as first published.
    pub(crate) const EARLY: Self = Self {
        ns: "omi.xsd",
        odf_ns: "odf.xsd",
        request_id: "requestId",
        ..Self::V1
    };

    pub(crate) const QLM: Self = Self {
        envelope: "qlmEnvelope",
        ns: "QLMmi.xsd",
        odf_ns: "QLMdf.xsd",
        format: "QLMdf",
        ..Self::EARLY
    };

    pub(crate) const ALL: [Self; 4] = [Self::V2, Self::V1, Self::EARLY, Self::QLM];

    /// The dialect of an envelope; `None` for any other element.
    pub(crate) fn of(root: &Element) -> Option<Self> {
        let envelope = Self::ALL.iter().find(|known| known.envelope == root.name())?.envelope;
        let by_namespace = Self::ALL.into_iter().find(|known| known.ns == root.ns());
        let mut dialect = by_namespace.unwrap_or_else(|| match root.attr("version") {
            _ if envelope == Self::QLM.envelope => Self::QLM,
            Some("2.0") => Self::V2,
            _ => Self::V1,
        });
        if root.ns().is_empty() {
            (dialect.ns, dialect.odf_ns) = ("", "");
        }
        if root
            .children()
            .flat_map(Element::children)
            .any(|child| child.name() == Self::V2.request_id)
        {
            dialect.request_id = Self::V2.request_id;
        }
        Some(Self { envelope, ..dialect })
    }

    pub(crate) fn is_v2(self) -> bool {
        self.version == Self::V2.version
    }
}

/// It is stored as the names that [`Dialect::of`] looks at.
impl Serialize for Dialect {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        [self.envelope, self.ns, self.version, self.request_id].serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Dialect {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let [envelope, ns, version, request_id] = <[String; 4]>::deserialize(deserializer)?;
        let poll = Element::new("read", "").with_child(Element::new(request_id, ""));
        let root = Element::new(envelope, ns)
            .with_attr("version", version)
            .with_child(poll);
        Self::of(&root).ok_or_else(|| D::Error::custom("unknown dialect"))
    }
}

/// Whether a `msgformat` is one of the spellings of O-DF.
pub(crate) fn is_odf(format: &str) -> bool {
    let format = format.to_ascii_lowercase().replace(['-', '_'], "");
    matches!(format.trim_end_matches(".xsd"), "odf" | "omi" | "qlmdf" | "qlmmf")
}
