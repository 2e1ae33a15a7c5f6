//! The table of configuration fields. A new one is one entry here; `pubsub#` names are those of XEP-0060 §16.4.4.

use super::values::{
    AccessModel, Addresses, AggregateFormat, AssociationPolicy, Flag, Functions, Groups, ItemReply, Items, Language,
    Lines, Location, Milliseconds, NodeType, Nodes, NotificationType, PayloadBytes, PublishModel, Seconds, SendLast,
    SlowSubscribers, Text, Value, WhenFull, Window,
};
use heronry_broker_engine::config::pubsub::Limits;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Kind};

/// A configuration field as it appears in forms.
pub(super) struct ConfigField {
    pub(super) var: &'static str,
    label: &'static str,
    type_: FieldType,
    options: &'static [&'static str],
    is_open: bool,
    /// Whether the field is part of the public metadata (§5.4).
    pub(super) is_metadata: bool,
    shown: fn(&Config) -> Vec<String>,
    /// Sets the field from submitted values; `None` when they are invalid.
    pub(super) set: fn(&mut Config, &[String], &Limits) -> Option<()>,
}

impl ConfigField {
    /// `Form` has labels and choices, other kinds have values alone.
    pub(super) fn shown(&self, config: &Config, kind: Kind) -> Field {
        let values = (self.shown)(config);
        let field = Field::of(self.type_, self.var, values);
        if kind != Kind::Form {
            return Field { type_: None, ..field };
        }
        Field {
            label: Some(self.label),
            options: self.options.iter().map(|word| (*word).to_owned()).collect(),
            is_open: self.is_open,
            ..field
        }
    }
}

/// A default, which may depend on the service's limits.
fn within<T>(limits: &Limits, default: fn(&Limits) -> T) -> T {
    default(limits)
}

/// An entry consists of the row's field, the kind of its value (`values.rs`), its name and label in forms, `metadata`
/// if it is public (§5.4), and its default for new nodes, unless that is empty, false or the first choice.
///
/// In existing nodes a new field is empty, false or the first choice, so that value must mean the behaviour without the
/// field.
macro_rules! fields {
    ($(
        $(#[$attribute:meta])*
        $member:ident: $type_:ty as $value:ident($var:literal, $label:literal $(, $metadata:ident)?) $(= $default:expr)?;
    )*) => {
        /// The configuration of a node. Rows hold every field, so a new default changes no existing node.
        #[derive(Clone, PartialEq, prost::Message)]
        pub(crate) struct Config {
            $($(#[$attribute])* pub(crate) $member: $type_,)*
        }

        impl Config {
            /// The default configuration of a service's node.
            pub(crate) fn of_service(limits: &Limits) -> Self {
                let mut config = Self::default();
                $($(config.$member = within(limits, $default);)?)*
                config
            }
        }

        pub(super) static FIELDS: &[ConfigField] = &[$(ConfigField {
            var: $var,
            label: $label,
            type_: <$value as Value>::TYPE,
            options: <$value as Value>::WORDS,
            is_open: <$value as Value>::IS_OPEN,
            is_metadata: $(stringify!($metadata).len() > 0 ||)? false,
            shown: |config| <$value as Value>::shown(&config.$member),
            set: |config, values, limits| {
                config.$member = <$value as Value>::read(values, limits)?;
                Some(())
            },
        },)*];
    };
}

fields! {
    #[prost(string, tag = "1")]
    title: String as Text("pubsub#title", "A friendly name for the node", metadata);

    #[prost(string, tag = "2")]
    description: String as Text("pubsub#description", "A description of the node", metadata);

    #[prost(string, tag = "3")]
    language: String as Language("pubsub#language", "The default language of the node", metadata);

    #[prost(string, tag = "4")]
    type_: String as Text("pubsub#type", "The namespace of payloads; empty: any", metadata);

    #[prost(string, repeated, tag = "5")]
    contacts: Vec<String> as Addresses("pubsub#contact", "Whom to contact with questions", metadata);

    #[prost(bool, tag = "6")]
    deliver_notifications: bool as Flag("pubsub#deliver_notifications", "Whether to deliver event notifications")
        = |_| true;

    #[prost(bool, tag = "7")]
    deliver_payloads: bool as Flag("pubsub#deliver_payloads", "Whether to deliver payloads with event notifications")
        = |_| true;

    #[prost(bool, tag = "8")]
    notify_config: bool as Flag("pubsub#notify_config", "Notify subscribers when the node configuration changes");

    #[prost(bool, tag = "9")]
    notify_delete: bool as Flag("pubsub#notify_delete", "Notify subscribers when the node is deleted") = |_| true;

    #[prost(bool, tag = "10")]
    notify_retract: bool as Flag("pubsub#notify_retract", "Notify subscribers when items are removed from the node");

    #[prost(bool, tag = "11")]
    notify_sub: bool as Flag("pubsub#notify_sub", "Notify owners about new subscribers and unsubscribes");

    #[prost(bool, tag = "12")]
    persist_items: bool as Flag("pubsub#persist_items", "Whether to keep items") = |_| true;

    #[prost(uint64, tag = "13")]
    max_items: u64 as Items(
        "pubsub#max_items", "How many items to keep; `max` for as many as the service allows", metadata
    ) = |limits| u64::from(limits.default_items.min(limits.items_per_node_max));

    #[prost(uint64, tag = "14")]
    item_expire: u64 as Seconds("pubsub#item_expire", "Seconds after which items are removed; `max` for never");

    #[prost(bool, tag = "15")]
    subscribe: bool as Flag("pubsub#subscribe", "Whether to allow subscriptions") = |_| true;

    #[prost(enumeration = "AccessModel", tag = "16")]
    access_model: i32 as AccessModel("pubsub#access_model", "Who may subscribe and retrieve items", metadata);

    #[prost(string, repeated, tag = "17")]
    roster_groups_allowed: Vec<String> as Groups("pubsub#roster_groups_allowed", "Roster groups allowed to subscribe");

    #[prost(enumeration = "PublishModel", tag = "18")]
    publish_model: i32 as PublishModel("pubsub#publish_model", "Who may publish", metadata);

    #[prost(enumeration = "WhenFull", tag = "19")]
    publish_node_full: i32 as WhenFull("pubsub#publish_node_full", "What publishing to a full node does");

    #[prost(uint64, tag = "20")]
    max_payload_size: u64 as PayloadBytes("pubsub#max_payload_size", "Largest payload in bytes")
        = |limits| limits.payload_bytes_max as u64;

    #[prost(enumeration = "SendLast", tag = "21")]
    send_last_published_item: i32 as SendLast(
        "pubsub#send_last_published_item", "When to send the last published item"
    );

    #[prost(bool, tag = "22")]
    presence_based_delivery: bool as Flag(
        "pubsub#presence_based_delivery", "Deliver event notifications only to available users"
    );

    #[prost(enumeration = "NotificationType", tag = "23")]
    notification_type: i32 as NotificationType("pubsub#notification_type", "The type of the messages that notify");

    #[prost(enumeration = "ItemReply", tag = "24")]
    itemreply: i32 as ItemReply("pubsub#itemreply", "Whether items say who published them");

    #[prost(bool, tag = "25")]
    tempsub: bool as Flag("pubsub#tempsub", "Whether all subscriptions end with the subscriber's presence");

    #[prost(bool, tag = "26")]
    purge_offline: bool as Flag(
        "pubsub#purge_offline", "Whether to purge the node when a resource that has published to it goes offline"
    );

    #[prost(enumeration = "NodeType", tag = "27")]
    node_type: i32 as NodeType("pubsub#node_type", "Whether the node has items or other nodes");

    #[prost(enumeration = "AssociationPolicy", tag = "28")]
    children_association_policy: i32 as AssociationPolicy(
        "pubsub#children_association_policy", "Who may put nodes into the collection"
    );

    #[prost(string, repeated, tag = "29")]
    children_association_whitelist: Vec<String> as Addresses(
        "pubsub#children_association_whitelist", "Addresses that may put nodes into the collection"
    );

    #[prost(uint64, tag = "30")]
    children_max: u64 as Nodes(
        "pubsub#children_max", "How many nodes may be in the collection; `max` for as many as the service allows"
    );

    #[prost(string, repeated, tag = "31")]
    tags: Vec<String> as Lines("heronry#tags", "Words by which the node is found", metadata);

    #[prost(string, repeated, tag = "32")]
    features: Vec<String> as Lines("heronry#features", "What the thing behind the node can do, as namespaces", metadata);

    #[prost(string, tag = "33")]
    location: String as Location("heronry#location", "Where the node is, such as geo:48.2010,16.3695", metadata);

    #[prost(string, tag = "34")]
    body_xslt: String as Text(
        "pubsub#body_xslt", "The URL of an XSL transformation that makes a text for people of payloads", metadata
    );

    #[prost(string, tag = "35")]
    dataform_xslt: String as Text(
        "pubsub#dataform_xslt", "The URL of an XSL transformation that makes a data form of payloads", metadata
    );

    #[prost(uint32, tag = "40")]
    delivery_deadline: u32 as Milliseconds(
        "heronry#delivery_deadline",
        "Milliseconds in which all subscribers shall have a notification; 0 for whenever that is possible"
    );

    #[prost(enumeration = "SlowSubscribers", tag = "41")]
    slow_subscribers: i32 as SlowSubscribers(
        "heronry#slow_subscribers", "What becomes of notifications that a subscriber cannot take now"
    );

    #[prost(bool, tag = "42")]
    item_values: bool as Flag(
        "heronry#item_values", "Whether retrieved items come with what tells their versions apart (XEP-0395)"
    );

    #[prost(string, repeated, tag = "45")]
    aggregate: Vec<String> as Functions(
        "heronry#aggregate", "Functions that make the node an aggregator: min, max, mean, sum, count, last, p95 and the like", metadata
    );

    #[prost(string, tag = "46")]
    aggregate_field: String as Text("heronry#aggregate_field", "The field of the sources' items that is aggregated", metadata);

    #[prost(uint32, tag = "47")]
    aggregate_window: u32 as Window("heronry#aggregate_window", "Seconds that one aggregate covers; 0 for a running total");

    #[prost(string, tag = "48")]
    aggregate_by: String as Text(
        "heronry#aggregate_by", "The key of the sources' tags key=value by which they are grouped, or #node", metadata
    );

    #[prost(enumeration = "AggregateFormat", tag = "50")]
    aggregate_format: i32 as AggregateFormat("heronry#aggregate_format", "The format of the aggregator's items");

    #[prost(bool, tag = "80")]
    topic: bool as Flag("heronry#topic", "Whether `open` means the accounts of the service's own domain");

    #[prost(string, tag = "200")]
    clearance: String as Text("sec-label#clearance", "The highest security label that may be published; empty: any");

    #[prost(string, tag = "201")]
    default_label: String as Text("sec-label#default-label", "The security label of items that come without one");
}
