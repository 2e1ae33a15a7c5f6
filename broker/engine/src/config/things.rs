//! Settings and limits of the things service.

use std::time::Duration;

use heronry_units as units;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::Generation;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the service offers.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether each domain has the service.
    pub enabled: bool,
    /// The generations of namespaces that it answers in.
    pub generations: Vec<Generation>,
    /// The profiles that things may choose.
    pub profiles: Vec<crate::profiles::Profile>,
    /// The registries of other brokers that take part in distributed searches.
    pub peers: Vec<BareJid>,
    /// The levels before a thing's name in the MQTT topics of its shadows; empty for no shadows.
    pub shadow_prefix: Box<str>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            enabled: true,
            generations: vec![Generation::Xep],
            profiles: Vec::new(),
            peers: Vec::new(),
            shadow_prefix: "$aws/things".into(),
        }
    }
}

/// `[limits.things]`: what the things service keeps and does.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "ThingLimits")]
pub struct Limits {
    /// Bytes of a request, of a document in JSON, or of a command's payload. Beyond: `policy-violation`. Sensor data and answers in XMPP may be as large as any stanza.
    #[serde(with = "units::Bytes")]
    pub request_bytes_max: usize,
    /// Bytes of one stored object, such as all rules of a thing, and of a payload that a profile reads. Beyond: `resource-constraint`.
    #[serde(with = "units::Bytes")]
    pub row_bytes_max: usize,
    /// Registered nodes, twins, descriptions and data sheets of one account, each. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub nodes_max: usize,
    /// Nodes in one query, and in one read or update of a twin. Beyond: `policy-violation`.
    #[serde(with = "units::U32")]
    pub nodes_per_request_max: usize,
    /// Tags of a thing, and conditions of a search. Beyond: `policy-violation`.
    #[serde(with = "units::U32")]
    pub tags_max: usize,
    /// Results in one page. Beyond: the page says that there are more.
    #[serde(with = "units::U32")]
    pub page_max: usize,
    /// Rows that one search examines in one shard. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub search_rows_max: usize,
    /// Searches and claims under way from the sessions of one shard, and distributed searches of one sender. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub searches_max: usize,
    /// Rules of one thing. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub rules_max: usize,
    /// Open questions about one thing. Beyond: callers are denied without a question.
    #[serde(with = "units::U32")]
    pub questions_max: usize,
    /// Tokens of one account, and in one request. Beyond: `resource-constraint` and `policy-violation`.
    #[serde(with = "units::U32")]
    pub tokens_max: usize,
    /// Bridged reads, subscriptions and waiting control requests of one thing, each. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub calls_max: usize,
    /// Open commands of one account, or of all operators, for one device. Accounts together have four times as many. Beyond: a new one is refused.
    #[serde(with = "units::U32")]
    pub commands_max: usize,
    /// Ended commands of one device, which are kept for `lifetime_max`. Beyond: the oldest is deleted, and its key is free again.
    #[serde(with = "units::U32")]
    pub commands_kept_max: usize,
    /// Fields in the twin of one node, and desired values. Beyond: the one that was reported longest ago is dropped; an update of the state,
    /// or a report in JSON with more, is refused.
    #[serde(with = "units::U32")]
    pub twin_fields_max: usize,
    /// Bytes of the twin of one node, in which a field takes about 170 and twice its name; and of the twins in one read. A Sparkplug birth or a
    /// discovery message is kept in a third of it. Beyond: as with `twin_fields_max`.
    #[serde(with = "units::Bytes")]
    pub twin_bytes_max: usize,
    /// How long the service waits for the answer of a thing, and for the proof of a token.
    #[serde(with = "units::Time")]
    pub answer_timeout: Duration,
    /// How long a bridged read waits for its next part. Then the reader gets a failure.
    #[serde(with = "units::Time")]
    pub readout_timeout: Duration,
    /// The longest life of waiting control, of subscriptions to twins and to areas, and of positions. Longer ones are shortened.
    #[serde(with = "units::Time")]
    pub lifetime_max: Duration,
    /// Software packages of one service, and subscriptions of one account to them. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub packages_max: usize,
    /// Subscribers that hear of one software package in a second; the others hear later.
    #[serde(with = "units::U32")]
    pub package_notifications_per_second: usize,
    /// Rollouts of one domain, with those that have ended. Beyond: one has to be deleted first.
    #[serde(with = "units::U32")]
    pub rollouts_max: usize,
    /// Bytes of the document of a rollout. Beyond: the rollout is refused.
    #[serde(with = "units::Bytes")]
    pub job_bytes_max: usize,
    /// Positions, subscriptions to areas and undelivered changes of one account, each. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub geo_items_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: 32 << 10,
            row_bytes_max: 64 << 10,
            nodes_max: 10_000,
            nodes_per_request_max: 64,
            tags_max: 32,
            page_max: 100,
            search_rows_max: 250_000,
            searches_max: 1024,
            rules_max: 128,
            questions_max: 32,
            tokens_max: 16,
            calls_max: 32,
            commands_max: 100,
            commands_kept_max: 250,
            twin_fields_max: 2500,
            twin_bytes_max: 560 << 10,
            answer_timeout: Duration::from_secs(30),
            readout_timeout: Duration::from_secs(300),
            lifetime_max: Duration::from_secs(7 * 24 * 3600),
            packages_max: 100,
            package_notifications_per_second: 100,
            rollouts_max: 100,
            job_bytes_max: 16 << 10,
            geo_items_max: 1000,
        }
    }
}
