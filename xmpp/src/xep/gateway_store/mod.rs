//! The gateways' store, Heronry's own: records in accounts that only the gateways' service account reads and writes.
//!
//! ```xml
//! <store xmlns='urn:heronry:gateway:0' op='put' key='YQ==' version='0'>MQ==</store>
//! <records xmlns='urn:heronry:gateway:0'><record key='YQ==' version='1'/></records>
//! ```
//!
//! Keys and values are bytes in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::xml::Element;

/// The namespace.
pub const NS: &str = "urn:heronry:gateway:0";

/// The localpart of the service account, which is in the broker's first domain. Clients cannot register it.
pub const SERVICE_ACCOUNT: &str = "heronry-gateway";

/// The longest key.
pub const KEY_BYTES_MAX: usize = 3 << 10;

/// The longest value.
pub const VALUE_BYTES_MAX: usize = 32 << 10;

/// The version of a record that does not exist.
pub const ABSENT: u64 = 0;

/// A request; its answer is a [`Page`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Gives the record, if it exists.
    Get {
        /// Its key.
        key: Vec<u8>,
    },
    /// Gives records in the order of their keys.
    List {
        /// What the keys begin with.
        prefix: Vec<u8>,
        /// The last key of the page before, or empty.
        after: Vec<u8>,
    },
    /// Gives the new version.
    Put {
        /// The record's key.
        key: Vec<u8>,
        /// The version that it must have; otherwise `conflict`.
        version: Option<u64>,
        /// Its new value.
        value: Vec<u8>,
    },
    /// Gives the last version, if the record existed.
    Delete {
        /// Its key.
        key: Vec<u8>,
        /// The version that it must have; otherwise `conflict`.
        version: Option<u64>,
    },
}

/// An answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The records.
    pub entries: Vec<Entry>,
    /// Whether a list goes on.
    pub more: bool,
}

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its key.
    pub key: Vec<u8>,
    /// Greater with every write in the account.
    pub version: u64,
    /// Empty in the answer to a write.
    pub value: Vec<u8>,
}

impl Operation {
    /// The `<store/>`.
    pub fn to_element(&self) -> Element {
        let store = |op, key, version, text| write("store", key, version, text).with_attr("op", op);
        match self {
            Self::Get { key } => store("get", key, None, &[][..]),
            Self::List { prefix, after } => store("list", prefix, None, after),
            Self::Put { key, version, value } => store("put", key, *version, value),
            Self::Delete { key, version } => store("delete", key, *version, &[]),
        }
    }

    /// Reads a `<store/>`; `None` if it is malformed or beyond the limits.
    pub fn parse(store: &Element) -> Option<Self> {
        let (key, version, text) = read(store)?;
        match store.attr("op")? {
            "get" => Some(Self::Get { key }),
            "list" => Some(Self::List {
                prefix: key,
                after: text,
            }),
            "put" => Some(Self::Put {
                key,
                version,
                value: text,
            }),
            "delete" => Some(Self::Delete { key, version }),
            _ => None,
        }
    }
}

impl Page {
    /// The `<records/>`.
    pub fn to_element(&self) -> Element {
        let record = |entry: &Entry| write("record", &entry.key, Some(entry.version), &entry.value);
        let mut records = Element::new("records", NS).with_children(self.entries.iter().map(record));
        if self.more {
            records.set_attr("more", "true");
        }
        records
    }

    /// Reads a `<records/>`.
    pub fn parse(records: &Element) -> Option<Self> {
        let entries = records.children().map(|record| {
            let (key, version, value) = read(record)?;
            Some(Entry {
                key,
                version: version?,
                value,
            })
        });
        Some(Self {
            entries: entries.collect::<Option<_>>()?,
            more: records.attr("more").is_some(),
        })
    }
}

fn write(name: &'static str, key: &[u8], version: Option<u64>, text: &[u8]) -> Element {
    let mut element = Element::new(name, NS).with_attr("key", STANDARD.encode(key));
    if let Some(version) = version {
        element.set_attr("version", version.to_string());
    }
    element.with_text(STANDARD.encode(text))
}

fn read(element: &Element) -> Option<(Vec<u8>, Option<u64>, Vec<u8>)> {
    let key = STANDARD.decode(element.attr("key")?).ok()?;
    let version = element.attr("version").map(str::parse).transpose().ok()?;
    let text = STANDARD.decode(element.text()).ok()?;
    ((1..=KEY_BYTES_MAX).contains(&key.len()) && text.len() <= VALUE_BYTES_MAX).then_some((key, version, text))
}
