//! Resources, independent of the standard that shows them.

use std::time::SystemTime;

use heronry_gateway::{Payload, Value};
use serde::{Deserialize, Serialize};

use super::Rule;
use crate::Standard;

const NAME_BYTES_MAX: usize = 128;
/// Names of virtual resources.
const RESERVED: [&str; 5] = ["la", "ol", "latest", "oldest", "fopt"];
/// The property of a payload that holds a label.
pub(crate) const LABEL: &str = "lbl";

/// Resource types, with oneM2M's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Policy = 1,
    Application = 2,
    Container = 3,
    Instance = 4,
    Base = 5,
    Group = 9,
    Subscription = 23,
}

impl Kind {
    pub(crate) fn of(number: u32) -> Option<Self> {
        let all = [
            Self::Policy,
            Self::Application,
            Self::Container,
            Self::Instance,
            Self::Base,
            Self::Group,
            Self::Subscription,
        ];
        all.into_iter().find(|kind| *kind as u32 == number)
    }

    pub(crate) fn may_contain(self, child: Self) -> bool {
        match child {
            Self::Base => false,
            Self::Application => self == Self::Base,
            Self::Policy | Self::Group => matches!(self, Self::Base | Self::Application),
            Self::Container => matches!(self, Self::Base | Self::Application | Self::Container),
            Self::Instance => self == Self::Container,
            Self::Subscription => !matches!(self, Self::Instance | Self::Subscription),
        }
    }
}

/// What a subscription reports, with oneM2M's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Event {
    Updated = 1,
    Deleted = 2,
    ChildCreated = 3,
    ChildDeleted = 4,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Resource {
    pub(crate) kind: Kind,
    /// Names from the base down, joined by `/`. For a container it is the name of the topic.
    pub(crate) path: String,
    /// Bare JID; empty for the base, for instances, and for levels of topic names.
    pub(crate) owner: String,
    pub(crate) created: SystemTime,
    pub(crate) modified: SystemTime,
    pub(crate) attributes: Attributes,
    /// Where it is in the catalog, if it is.
    #[serde(skip)]
    pub(super) stored: Option<Stored>,
    /// Of a container that has a topic: its number of items.
    #[serde(skip)]
    pub(crate) instances: Option<u64>,
    /// Of an instance.
    #[serde(skip)]
    pub(crate) value: Option<Value>,
}

#[derive(Clone)]
pub(super) struct Stored {
    pub(super) id: String,
    pub(super) version: u64,
}

/// What clients set. References to other resources are paths.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attributes {
    pub(crate) labels: Vec<String>,
    pub(crate) expires: Option<SystemTime>,
    pub(crate) policies: Vec<String>,
    /// An application's points of access, or a subscription's targets.
    pub(crate) urls: Vec<String>,
    /// An application's AE-ID.
    pub(crate) originator: Option<String>,
    /// The most instances of a container, or members of a group.
    pub(crate) count_max: Option<u32>,
    /// How long a container keeps an instance.
    pub(crate) age_seconds_max: Option<u32>,
    /// The only type that a group contains, or that a subscription reports as a child.
    pub(crate) only: Option<Kind>,
    pub(crate) members: Vec<String>,
    pub(crate) rules: Vec<Rule>,
    /// Rules for the policy itself.
    pub(crate) self_rules: Vec<Rule>,
    pub(crate) events: Vec<Event>,
    /// The form of notifications.
    pub(crate) standard: Standard,
    /// Notifications carry only the address (oneM2M) or only the content (ETSI).
    pub(crate) brief: bool,
    /// The least time between notifications of instances.
    pub(crate) interval_millis: Option<u32>,
    /// oneM2M attributes that describe the resource and have no effect.
    pub(crate) descriptive: serde_json::Map<String, serde_json::Value>,
}

impl Resource {
    pub(super) fn new(kind: Kind, path: &str) -> Self {
        Self {
            kind,
            path: path.to_owned(),
            owner: String::new(),
            created: SystemTime::UNIX_EPOCH,
            modified: SystemTime::UNIX_EPOCH,
            attributes: Attributes::default(),
            stored: None,
            instances: None,
            value: None,
        }
    }

    pub(super) fn instance(value: Value) -> Self {
        let mut instance = Self::new(Kind::Instance, &join(&value.topic, &value.id));
        instance.created = value.time.unwrap_or(instance.created);
        instance.modified = instance.created;
        let labels = value.payload.properties.iter().filter(|(name, _)| name == LABEL);
        instance.attributes.labels = labels.map(|(_, label)| label.clone()).collect();
        instance.value = Some(value);
        instance
    }

    pub(crate) fn name(&self) -> &str {
        self.value
            .as_ref()
            .map_or_else(|| split(&self.path).1, |value| &value.id)
    }

    pub(crate) fn parent(&self) -> &str {
        self.value
            .as_ref()
            .map_or_else(|| split(&self.path).0, |value| &value.topic)
    }

    pub(crate) fn payload(&self) -> Option<&Payload> {
        Some(&self.value.as_ref()?.payload)
    }

    /// Bytes of content.
    pub(crate) fn size(&self) -> usize {
        self.payload().map_or(0, |payload| payload.bytes.len())
    }
}

/// Whether a client may give a new resource this name.
pub(crate) fn is_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
        && !RESERVED.contains(&name)
}

pub(crate) fn join(parent: &str, rest: &str) -> String {
    let separator = if parent.is_empty() || rest.is_empty() { "" } else { "/" };
    [parent, separator, rest].concat()
}

/// The parent's path and the last name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// What the paths of all descendants begin with.
pub(super) fn prefix(path: &str) -> String {
    if path.is_empty() {
        String::new()
    } else {
        format!("{path}/")
    }
}
