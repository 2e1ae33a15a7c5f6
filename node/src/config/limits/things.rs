//! `[limits.things]`: the things service.

use std::time::Duration;

use heronry_broker::things;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{count, number};

/// `[limits.things]`: what the things service keeps and does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ThingLimits {
    /// Bytes of a request. Beyond: `policy-violation`. Sensor data and answers of things may be as large as any stanza.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub request_bytes_max: usize,
    /// Bytes of one stored object, such as all rules of a thing or the twin of a node. Beyond: `resource-constraint`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub row_bytes_max: usize,
    /// Registered nodes, twins and data sheets of one account, each. Beyond: `resource-constraint`.
    pub nodes_max: u32,
    /// Nodes in one query, and in one read or update of a twin. Beyond: `policy-violation`.
    pub nodes_per_request_max: u32,
    /// Tags of a thing, and conditions of a search. Beyond: `policy-violation`.
    pub tags_max: u32,
    /// Results in one page. Beyond: the page says that there are more.
    pub page_max: u32,
    /// Rows that one search examines in one shard. Beyond: `resource-constraint`.
    pub search_rows_max: u32,
    /// Searches and claims under way from the sessions of one shard, and distributed searches of one sender. Beyond: `resource-constraint`.
    pub searches_max: u32,
    /// Rules of one thing. Beyond: `resource-constraint`.
    pub rules_max: u32,
    /// Open questions about one thing. Beyond: callers are denied without a question.
    pub questions_max: u32,
    /// Tokens of one account, and in one request. Beyond: `resource-constraint` and `policy-violation`.
    pub tokens_max: u32,
    /// Bridged reads, subscriptions and waiting control requests of one thing, each. Beyond: `resource-constraint`.
    pub calls_max: u32,
    /// Fields in the twin of one node. Beyond: the one that was reported longest ago is dropped.
    pub twin_fields_max: u32,
    /// How long the service waits for the answer of a thing, and for the proof of a token.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub answer_timeout: Duration,
    /// How long a bridged read waits for its next part. Then the reader gets a failure.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub readout_timeout: Duration,
    /// The longest life of waiting control, of subscriptions to twins and to areas, and of positions. Longer ones are shortened.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub lifetime_max: Duration,
    /// Software packages of one service, and subscriptions of one account to them. Beyond: `resource-constraint`.
    pub packages_max: u32,
    /// Subscribers that hear of one software package in a second; the others hear later.
    pub package_notifications_per_second: u32,
    /// Positions, subscriptions to areas and undelivered changes of one account, each. Beyond: `resource-constraint`.
    pub geo_items_max: u32,
}

impl ThingLimits {
    pub(super) fn limits(&self) -> things::Limits {
        things::Limits {
            request_bytes_max: self.request_bytes_max,
            row_bytes_max: self.row_bytes_max,
            nodes_max: count(self.nodes_max),
            nodes_per_request_max: count(self.nodes_per_request_max),
            tags_max: count(self.tags_max),
            page_max: count(self.page_max),
            search_rows_max: count(self.search_rows_max),
            searches_max: count(self.searches_max),
            rules_max: count(self.rules_max),
            questions_max: count(self.questions_max),
            tokens_max: count(self.tokens_max),
            calls_max: count(self.calls_max),
            twin_fields_max: count(self.twin_fields_max),
            answer_timeout: self.answer_timeout,
            readout_timeout: self.readout_timeout,
            lifetime_max: self.lifetime_max,
            packages_max: count(self.packages_max),
            package_notifications_per_second: count(self.package_notifications_per_second),
            geo_items_max: count(self.geo_items_max),
        }
    }
}

impl Default for ThingLimits {
    fn default() -> Self {
        let limits = things::Limits::default();
        Self {
            request_bytes_max: limits.request_bytes_max,
            row_bytes_max: limits.row_bytes_max,
            nodes_max: number(limits.nodes_max),
            nodes_per_request_max: number(limits.nodes_per_request_max),
            tags_max: number(limits.tags_max),
            page_max: number(limits.page_max),
            search_rows_max: number(limits.search_rows_max),
            searches_max: number(limits.searches_max),
            rules_max: number(limits.rules_max),
            questions_max: number(limits.questions_max),
            tokens_max: number(limits.tokens_max),
            calls_max: number(limits.calls_max),
            twin_fields_max: number(limits.twin_fields_max),
            answer_timeout: limits.answer_timeout,
            readout_timeout: limits.readout_timeout,
            lifetime_max: limits.lifetime_max,
            packages_max: number(limits.packages_max),
            package_notifications_per_second: number(limits.package_notifications_per_second),
            geo_items_max: number(limits.geo_items_max),
        }
    }
}
