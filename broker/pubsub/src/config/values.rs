//! Configuration values: the kinds of value that a field may hold, and their conversion to and from forms.

use crate::aggregator::Function;
use crate::node_search::area::GeoPoint;
use heronry_broker_engine::config::pubsub::Limits;
pub(crate) use heronry_broker_engine::engine::rights::{AccessModel, PublishModel};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xep::data_forms::{FieldType, boolean};

/// The maximum length of a text in a configuration, in bytes.
const TEXT_BYTES_MAX: usize = 1023;

/// The maximum number of entries of a list in a configuration.
const ENTRIES_MAX: usize = 64;

/// A hundred years, so that the duration in microseconds can be added to a timestamp.
const SECONDS_MAX: u64 = 100 * 365 * 86_400;

/// A kind of value.
pub(super) trait Value {
    /// The type in rows.
    type Stored;
    /// The field type in forms.
    const TYPE: FieldType;
    /// The options that a form offers.
    const WORDS: &'static [&'static str] = &[];
    /// Whether other values than the offered options are allowed.
    const IS_OPEN: bool = false;

    /// The values that a form shows.
    fn shown(stored: &Self::Stored) -> Vec<String>;

    /// Parses submitted values; `None` when they are invalid.
    fn read(values: &[String], limits: &Limits) -> Option<Self::Stored>;
}

/// Defines an enumeration whose values are words in forms and numbers in rows.
macro_rules! choices {
    ($(#[$doc:meta])* $name:ident { $($(#[$of:meta])* $variant:ident = $number:literal $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
        #[repr(i32)]
        pub(crate) enum $name { $($(#[$of])* $variant = $number,)* }

        words!($name { $($variant $word,)* });
    };
}

/// Gives the values of an enumeration their words in forms.
macro_rules! words {
    ($name:ident { $($variant:ident $word:literal,)* }) => {
        impl Value for $name {
            type Stored = i32;
            const TYPE: FieldType = FieldType::ListSingle;
            const WORDS: &'static [&'static str] = &[$($word,)*];

            fn shown(stored: &i32) -> Vec<String> {
                let word = match Self::try_from(*stored).unwrap_or_default() { $(Self::$variant => $word,)* };
                vec![word.to_owned()]
            }

            fn read(values: &[String], _: &Limits) -> Option<i32> {
                match single(values)? { $($word => Some(Self::$variant as i32),)* _ => None }
            }
        }
    };
}

words!(AccessModel { Open "open", Presence "presence", Roster "roster", Authorize "authorize", Whitelist "whitelist", });
words!(PublishModel { Publishers "publishers", Subscribers "subscribers", Open "open", });

choices! {
    /// The effect of a publish to a full node (§7.1.2.5).
    WhenFull {
        /// The oldest item is removed, and subscribers are notified.
        RetractOldest = 0 "retract-oldest",
        /// The oldest item is removed silently.
        DiscardOldest = 1 "discard-oldest",
        /// The new item is refused.
        Reject = 2 "reject",
    }
}

choices! {
    /// When the last published item is sent (§6.1.7).
    SendLast {
        /// Never.
        Never = 0 "never",
        /// On subscription.
        OnSub = 1 "on_sub",
        /// Also when a subscriber's resource becomes available.
        OnSubAndPresence = 2 "on_sub_and_presence",
    }
}

choices! {
    /// The type of the messages that notify.
    NotificationType {
        /// A notification that no resource takes is dropped.
        Headline = 0 "headline",
        /// A notification that no resource takes is stored.
        Normal = 1 "normal",
    }
}

choices! {
    /// Whether items name their publisher (§12.17).
    ItemReply {
        /// They do not.
        None = 0 "none",
        /// They do.
        Publisher = 1 "publisher",
    }
}

choices! {
    /// The policy for a notification that a subscriber's device cannot take now, because it reads too slowly or has
    /// lost its connection and may resume it.
    SlowSubscribers {
        /// The notification is treated like any message.
        Keep = 0 "keep",
        /// The notification replaces the node's waiting one, so the device gets only the newest.
        Newest = 1 "newest",
        /// The session of a device that reads too slowly ends.
        Disconnect = 2 "disconnect",
    }
}

choices! {
    /// The payload of an aggregator's items.
    AggregateFormat {
        /// An element with attributes.
        Xml = 0 "xml",
        /// An object with members of the same names.
        Json = 1 "json",
    }
}

choices! {
    /// The type of a node (XEP-0248 §3).
    NodeType {
        /// A node with items.
        Leaf = 0 "leaf",
        /// A node with other nodes.
        Collection = 1 "collection",
    }
}

choices! {
    /// The entities that may put nodes into a collection (XEP-0248 §7.2.1).
    AssociationPolicy {
        /// Its owners.
        Owners = 0 "owners",
        /// Those on its whitelist, too.
        Whitelist = 1 "whitelist",
        /// All entities.
        All = 2 "all",
    }
}

/// Defines a kind of value: its field type in forms, its type in rows, how it is shown and how it is parsed. Unlike the
/// lists of enumerations, a list defined here is open.
macro_rules! values {
    ($($(#[$doc:meta])* $name:ident $type_:ident $stored:ty { $shown:expr; $read:expr })*) => {$(
        $(#[$doc])*
        pub(super) struct $name;

        impl Value for $name {
            type Stored = $stored;
            const TYPE: FieldType = FieldType::$type_;
            const IS_OPEN: bool = matches!(FieldType::$type_, FieldType::ListSingle | FieldType::ListMulti);

            fn shown(stored: &$stored) -> Vec<String> {
                let shown: fn(&$stored) -> Vec<String> = $shown;
                shown(stored)
            }

            fn read(values: &[String], limits: &Limits) -> Option<$stored> {
                let read: fn(&[String], &Limits) -> Option<$stored> = $read;
                read(values, limits)
            }
        }
    )*};
}

values! {
    /// A line.
    Text TextSingle String {
        |text| vec![text.clone()];
        |values, _| single(values).filter(|text| text.len() <= TEXT_BYTES_MAX).map(str::to_owned)
    }

    /// The name of a language (RFC 5646).
    Language ListSingle String {
        |text| vec![text.clone()];
        |values, _| single(values).filter(|text| text.len() <= TEXT_BYTES_MAX).map(str::to_owned)
    }

    /// Yes or no.
    Flag Boolean bool {
        |flag| vec![u8::from(*flag).to_string()];
        |values, _| boolean(single(values)?)
    }

    /// Addresses.
    Addresses JidMulti Vec<String> {
        Clone::clone;
        |values, _| entries(values)?.iter().map(|jid| Some(Jid::parse(jid).ok()?.to_string())).collect()
    }

    /// Lines.
    Lines TextMulti Vec<String> {
        Clone::clone;
        |values, _| entries(values)
    }

    /// A place on the earth, as a `geo` URI (RFC 5870).
    Location TextSingle String {
        |uri| vec![uri.clone()];
        |values, _| single(values).filter(|uri| uri.is_empty() || GeoPoint::parse(uri).is_some()).map(str::to_owned)
    }

    /// Names of roster groups.
    Groups ListMulti Vec<String> {
        Clone::clone;
        |values, _| entries(values)
    }

    /// How many items; 0 is `max`, as many as the service allows.
    Items TextSingle u64 {
        |items| vec![number_or_max(*items)];
        |values, limits| parse_number_or_max(values).filter(|items| *items <= u64::from(limits.items_per_node_max))
    }

    /// How many nodes; 0 is `max`, as many as the service allows.
    Nodes TextSingle u64 {
        |nodes| vec![number_or_max(*nodes)];
        |values, limits| parse_number_or_max(values).filter(|nodes| *nodes <= limits.children_per_node_max)
    }

    /// A time in seconds; 0 is `max`, for ever.
    Seconds TextSingle u64 {
        |seconds| vec![number_or_max(*seconds)];
        |values, _| parse_number_or_max(values).filter(|seconds| *seconds <= SECONDS_MAX)
    }

    /// Functions of an aggregator.
    Functions TextMulti Vec<String> {
        Clone::clone;
        |values, _| entries(values).filter(|names| names.iter().all(|name| Function::named(name).is_some()))
    }

    /// The length of an aggregator's windows, in seconds.
    Window TextSingle u32 {
        |seconds| vec![seconds.to_string()];
        |values, _| single(values)?.parse().ok()
    }

    /// A time in milliseconds.
    Milliseconds TextSingle u32 {
        |milliseconds| vec![milliseconds.to_string()];
        |values, _| single(values)?.parse().ok()
    }

    /// The size of a payload in bytes, capped at the service's limit.
    PayloadBytes TextSingle u64 {
        |bytes| vec![bytes.to_string()];
        |values, limits| Some(single(values)?.parse::<u64>().ok()?.min(limits.payload_bytes_max as u64))
    }
}

/// The only value; none at all is an empty one (XEP-0004 §3.6).
fn single(values: &[String]) -> Option<&str> {
    match values {
        [] => Some(""),
        [value] => Some(value),
        _ => None,
    }
}

fn entries(values: &[String]) -> Option<Vec<String>> {
    let fit = values.len() <= ENTRIES_MAX && values.iter().all(|value| value.len() <= TEXT_BYTES_MAX);
    let non_empty = values.iter().filter(|value| !value.is_empty());
    fit.then(|| non_empty.cloned().collect())
}

fn number_or_max(number: u64) -> String {
    match number {
        0 => "max".to_owned(),
        number => number.to_string(),
    }
}

fn parse_number_or_max(values: &[String]) -> Option<u64> {
    match single(values)? {
        "max" => Some(0),
        text => text.parse().ok().filter(|number| *number > 0),
    }
}
