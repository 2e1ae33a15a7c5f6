//! Metrics of federation. No label names a domain: `heronry federation status` does.

use std::time::Duration;

use heronry_broker::federation::{Proof, Step};
use heronry_storage::Metric;
use metrics::{Counter, Gauge, counter, gauge, histogram};

const INITIATOR: (&str, &str) = ("direction", "`in` (the other server has connected), `out`");
const DIRECTIONS: &[&str] = &["in", "out"];

/// The metrics of federation.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_federation_streams", "Authenticated streams with other servers").with(&[INITIATOR]),
    Metric::counter(
        "heronry_federation_authentications_total",
        "Domain pairs that were authenticated",
    )
    .with(&[
        INITIATOR,
        (
            "proof",
            "of the other server: `dialback`, `certificate`, `posh`, `dane`",
        ),
    ])
    .each(&[DIRECTIONS, &["dialback", "certificate", "posh", "dane"]]),
    Metric::counter(
        "heronry_federation_failures_total",
        "Attempts that gave no authenticated stream",
    )
    .with(&[
        INITIATOR,
        (
            "step",
            "`policy`, `edge`, `dns`, `tcp`, `stream`, `tls`, `certificate`, `sasl`, `dialback`",
        ),
    ])
    .each(&[
        DIRECTIONS,
        &[
            "policy",
            "edge",
            "dns",
            "tcp",
            "stream",
            "tls",
            "certificate",
            "sasl",
            "dialback",
        ],
    ]),
    Metric::histogram(
        "heronry_federation_connect_seconds",
        "From the first DNS query to an authenticated outgoing stream",
    ),
    Metric::counter("heronry_federation_stanzas_total", "Stanzas from and to other servers")
        .with(&[("direction", "`in`, `out`")])
        .each(&[DIRECTIONS]),
    Metric::counter(
        "heronry_federation_bounces_total",
        "Stanzas for other servers that were given up",
    )
    .with(&[(
        "condition",
        "`remote-server-not-found`, `remote-server-timeout`, `resource-constraint`",
    )])
    .each(&[&[
        "remote-server-not-found",
        "remote-server-timeout",
        "resource-constraint",
    ]]),
    Metric::counter(
        "heronry_federation_throttled_total",
        "Times a stream was paused because its domain exceeded its rate",
    ),
];

/// An authenticated stream; it counts until this is dropped.
pub(super) struct OpenStream {
    streams: Gauge,
    pub(super) sent: Counter,
    pub(super) received: Counter,
}

impl OpenStream {
    pub(super) fn new(direction: &'static str) -> Self {
        let streams = gauge!("heronry_federation_streams", "direction" => direction);
        streams.increment(1);
        Self {
            streams,
            sent: counter!("heronry_federation_stanzas_total", "direction" => "out"),
            received: counter!("heronry_federation_stanzas_total", "direction" => "in"),
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.streams.decrement(1);
    }
}

/// Has the gauge and the histogram begin at zero, as counters do.
pub(crate) fn begin() {
    for direction in DIRECTIONS {
        gauge!("heronry_federation_streams", "direction" => *direction).increment(0);
    }
    let _ = histogram!("heronry_federation_connect_seconds");
}

pub(super) fn authenticated(direction: &'static str, proof: Proof) {
    counter!("heronry_federation_authentications_total", "direction" => direction, "proof" => proof.name())
        .increment(1);
}

pub(super) fn failed(direction: &'static str, step: Step) {
    counter!("heronry_federation_failures_total", "direction" => direction, "step" => step.name()).increment(1);
}

pub(super) fn connected(took: Duration) {
    histogram!("heronry_federation_connect_seconds").record(took.as_secs_f64());
}

pub(super) fn throttled() {
    counter!("heronry_federation_throttled_total").increment(1);
}

/// A queue has given a stanza up with this error condition.
pub(crate) fn bounced(condition: &'static str) {
    counter!("heronry_federation_bounces_total", "condition" => condition).increment(1);
}
