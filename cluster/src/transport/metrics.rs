//! Link metrics. What operators see of links: one function for each event.

use std::time::Duration;

use heronry_storage::{Metric, often};
use metrics::{counter, gauge};

use super::{CallError, RefusalReason, connection::Broken, lane::Kind};

/// Why connections end.
const BREAKS: &[&str] = &[
    "gone",
    "garbled",
    "out_of_order",
    "oversized",
    "full",
    "displaced",
    "unwanted",
    "done",
    "silent",
    "crowded",
];

/// Why connections are refused.
const REFUSALS: &[&str] = &[
    "protocol",
    "cluster_name",
    "cluster_id",
    "no_member",
    "own_id",
    "other_node",
    "unknown_node",
    "older_process",
    "clock_skew",
    "feature_level",
    "certificate",
    "busy",
    "garbled",
    "silent",
    "other",
];

/// Why requests have no answer.
const FAILURES: &[&str] = &[
    "not_connected",
    "broken",
    "timed_out",
    "busy",
    "too_large",
    "failed",
    "unreachable",
    "refused",
    "closed",
];

/// The metrics of links.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_link_connections", "Connections with other nodes that work").with(&[LANE]),
    Metric::counter("heronry_link_connected_total", "Times such a connection began to work").with(&[LANE])
    .each(&[LANES]),
    Metric::counter("heronry_link_broken_total", "Times such a connection ended").with(&[
        LANE,
        (
            "reason",
            "`gone` (the peer or the network), `garbled`, `out_of_order`, `oversized` (what the peer sent), `full` (it does not \
             read), `displaced` (it has connected again), `unwanted`, `done`, `silent`, `crowded`",
        ),
    ])
    .each(&[LANES, BREAKS]),
    Metric::counter(
        "heronry_link_dials_failed_total",
        "Times another node could not be reached, or did not answer",
    ),
    Metric::counter("heronry_link_refusals_total", "Connections that one side refused").with(&[
        ("by", "`us`, `peer`"),
        (
            "reason",
            "`protocol`, `cluster_name`, `cluster_id`, `no_member`, `own_id`, `other_node`, `unknown_node`, `older_process`, \
             `clock_skew`, `feature_level`, `certificate`, `busy`, `garbled`, `silent`, `other`",
        ),
    ])
    .each(&[&["us", "peer"], REFUSALS]),
    Metric::gauge("heronry_link_connections_unauthenticated", "Connections that have not yet said who they are"),
    Metric::gauge("heronry_link_connections_relayed", "Connections that this node relays between two others whose link is cut"),
    Metric::counter("heronry_link_frames_sent_total", "Frames written: each is what was pending at once"),
    Metric::counter("heronry_link_frames_received_total", "Frames read"),
    Metric::counter("heronry_link_messages_sent_total", "Messages that were written to other nodes"),
    Metric::counter("heronry_link_messages_received_total", "Messages of other nodes"),
    Metric::counter("heronry_link_messages_lost_total", "Messages that other nodes were not sent").with(&[(
        "reason",
        "`not_connected`, `full` (this one did not fit; the link breaks), `broken` (it waited when the link broke), `too_large`",
    )])
    .each(&[&["not_connected", "full", "broken", "too_large"]]),
    Metric::histogram("heronry_link_call_seconds", "Time from a request to another node until its answer"),
    Metric::counter("heronry_link_calls_failed_total", "Requests to other nodes without an answer").with(&[(
        "reason",
        "`not_connected`, `broken`, `timed_out`, `busy`, `too_large`, `failed`, `unreachable`, `refused`, `closed`",
    )])
    .each(&[FAILURES]),
    Metric::counter("heronry_link_calls_received_total", "Requests of other nodes"),
    Metric::counter(
        "heronry_link_calls_refused_total",
        "Requests of other nodes that were not looked at, because too many are under way",
    ),
    Metric::counter("heronry_link_transfers_total", "Transfers, by us and to us").with(&[
        ("direction", "`out`, `in`"),
        ("result", "`done`, `failed`"),
    ])
    .each(&[&["out", "in"], &["done", "failed"]]),
    Metric::counter("heronry_link_transfer_bytes_total", "Bytes of their chunks").with(&[("direction", "`out`, `in`")])
    .each(&[&["out", "in"]]),
    Metric::gauge(
        "heronry_link_certificate_expires_in_seconds",
        "How long the certificate that other nodes are shown is still good, as of the last look at its file",
    ),
    Metric::counter(
        "heronry_link_certificate_reloads_total",
        "Times changed certificates or keys were read again",
    )
    .with(&[("result", "`done`, `failed` (the former ones are used)")])
    .each(&[&["done", "failed"]]),
];

const LANE: (&str, &str) = ("lane", "`control`, `messages`, `bulk`, `ask`, `pings`");
const LANES: &[&str] = &["control", "messages", "bulk", "ask", "pings"];

/// A connection works.
pub(super) fn connected(lane: Kind) {
    gauge!("heronry_link_connections", "lane" => lane.name()).increment(1.0);
    counter!("heronry_link_connected_total", "lane" => lane.name()).increment(1);
}

/// A connection that worked has ended.
pub(super) fn broken(lane: Kind, why: Broken) {
    gauge!("heronry_link_connections", "lane" => lane.name()).decrement(1.0);
    counter!("heronry_link_broken_total", "lane" => lane.name(), "reason" => why.name()).increment(1);
}

/// This node relays so many connections more, or fewer.
pub(super) fn relaying(more: f64) {
    gauge!("heronry_link_connections_relayed").increment(more);
}

/// Another node was not reached.
pub(super) fn dial_failed() {
    counter!("heronry_link_dials_failed_total").increment(1);
}

/// A connection was refused.
pub(super) fn refused(by_us: bool, reason: RefusalReason) {
    let by = if by_us { "us" } else { "peer" };
    counter!("heronry_link_refusals_total", "by" => by, "reason" => reason.name()).increment(1);
}

/// How many strangers there are.
pub(super) fn strangers(count: usize) {
    gauge!("heronry_link_connections_unauthenticated").set(count as f64);
}

/// A frame was written.
pub(super) fn frame_sent(messages: usize) {
    often!(counter "heronry_link_frames_sent_total", 1);
    if messages > 0 {
        often!(counter "heronry_link_messages_sent_total", messages);
    }
}

/// A frame was read.
pub(super) fn frame_received() {
    often!(counter "heronry_link_frames_received_total", 1);
}

/// Messages have come.
pub(super) fn messages_received(count: usize) {
    often!(counter "heronry_link_messages_received_total", count);
}

/// Messages will not be sent.
pub(super) fn messages_lost(count: usize, reason: &'static str) {
    counter!("heronry_link_messages_lost_total", "reason" => reason).increment(count as u64);
}

/// A request was answered, or not.
pub(super) fn called<T>(result: &Result<T, CallError>, took: Duration) {
    match result {
        Ok(_) => often!(histogram "heronry_link_call_seconds", took),
        Err(error) => counter!("heronry_link_calls_failed_total", "reason" => error.name()).increment(1),
    }
}

/// A peer asks.
pub(super) fn call_received() {
    often!(counter "heronry_link_calls_received_total", 1);
}

/// A peer asks, and is not heard.
pub(super) fn call_refused() {
    counter!("heronry_link_calls_refused_total").increment(1);
}

/// A transfer has ended.
pub(super) fn transferred(direction: &'static str, done: bool) {
    let result = if done { "done" } else { "failed" };
    counter!("heronry_link_transfers_total", "direction" => direction, "result" => result).increment(1);
}

/// A chunk was sent, or has come.
pub(super) fn chunk(direction: &'static str, bytes: usize) {
    counter!("heronry_link_transfer_bytes_total", "direction" => direction).increment(bytes as u64);
}

/// Changed certificates were read.
pub(super) fn certificates_reloaded(done: bool) {
    let result = if done { "done" } else { "failed" };
    counter!("heronry_link_certificate_reloads_total", "result" => result).increment(1);
}

/// The certificate that other nodes are shown is good for so many seconds more.
pub(super) fn certificate_expires_in(seconds: f64) {
    gauge!("heronry_link_certificate_expires_in_seconds").set(seconds);
}
