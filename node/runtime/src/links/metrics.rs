//! Link metrics. What operators see of what goes between nodes: one function for each event.

use heronry_storage::{Metric, often};
use metrics::counter;

/// The metrics of links.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_route_frames_sent_total",
        "Frames given to links to other nodes",
    ),
    Metric::counter(
        "heronry_route_frames_received_total",
        "Frames that came from other nodes",
    ),
    Metric::counter("heronry_route_items_received_total", "Messages in them"),
    Metric::counter(
        "heronry_route_items_lost_total",
        "Messages for other nodes that were not sent: what they mean is said again",
    )
    .with(&[(
        "reason",
        "`no-link`, `muted` (of a term before the link broke), `no-leader` (nobody is known to lead that shard)",
    )])
    .each(&[&["no-link", "muted", "no-leader"]]),
    Metric::counter("heronry_route_links_returned_total", "Links that came back between the same two processes")
        .with(&[(
            "outcome",
            "`resumed` (nothing was lost), `own-round` (the other process had been taken for dead, and only its edge attached again), \
             `started-over` (the shards that this node leads began another round)",
        )])
        .each(&[&["resumed", "own-round", "started-over"]]),
    Metric::counter(
        "heronry_route_frames_resumed_total",
        "Frames that were sent when their link had come back",
    ),
    Metric::counter(
        "heronry_route_frames_refused_total",
        "Frames that were refused; the link breaks when they make no sense",
    )
    .with(&[(
        "reason",
        "`malformed`, `not-for-us` (for a former process of this node)",
    )])
    .each(&[&["malformed", "not-for-us"]]),
    Metric::counter(
        "heronry_route_items_misdirected_total",
        "Messages for a shard that this node has no replica of",
    ),
    Metric::counter(
        "heronry_route_revoked_logins_total",
        "Logins with a revoked certificate that were dropped here, because their edge did not know of the revocation yet",
    ),
];

/// A frame has been given to a link.
pub(super) fn sent() {
    often!(counter "heronry_route_frames_sent_total", 1);
}

/// A frame of so many messages has come.
pub(super) fn received(items: usize) {
    often!(counter "heronry_route_frames_received_total", 1);
    often!(counter "heronry_route_items_received_total", items);
}

/// A message was not sent.
pub(super) fn lost(reason: &'static str) {
    counter!("heronry_route_items_lost_total", "reason" => reason).increment(1);
}

/// A link has come back.
pub(super) fn returned(outcome: &'static str) {
    counter!("heronry_route_links_returned_total", "outcome" => outcome).increment(1);
}

/// A link goes on with so many frames that were kept.
pub(super) fn resumed(frames: usize) {
    returned("resumed");
    counter!("heronry_route_frames_resumed_total").increment(frames as u64);
}

/// A frame was refused.
pub(super) fn refused(reason: &'static str) {
    counter!("heronry_route_frames_refused_total", "reason" => reason).increment(1);
}

/// A message was for a shard that is not here.
pub(super) fn misdirected() {
    counter!("heronry_route_items_misdirected_total").increment(1);
}

/// Another node's edge has asked for a session with a revoked certificate.
pub(super) fn revoked() {
    counter!("heronry_route_revoked_logins_total").increment(1);
}
