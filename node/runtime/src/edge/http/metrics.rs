//! Metrics of the HTTP listeners.

use heronry_storage::Metric;
use hyper::StatusCode;
use metrics::{Gauge, counter, gauge};

/// The metrics of the HTTP listeners.
pub const METRICS: &[Metric] = &[
    Metric::counter("heronry_http_requests_total", "HTTP requests that were answered")
        .with(&[
            ("route", "`websocket`, `bosh`, `host-meta`, `upload`, `other`"),
            ("result", "`done`, `refused` (status 4xx), `failed` (status 5xx)"),
        ])
        .each(&[&["websocket", "bosh", "host-meta", "upload", "other"], &["done", "refused", "failed"]]),
    Metric::gauge("heronry_http_streams", "Open streams of web clients").with(&[("binding", "`websocket`, `bosh`")]),
    Metric::counter("heronry_http_bosh_refused_total", "BOSH requests that no session took")
        .with(&[(
            "condition",
            "`item-not-found` (outside of the window, or of a session that this edge does not have), `bad-request`, `improper-addressing`, `policy-violation`",
        )])
        .each(&[&["item-not-found", "bad-request", "improper-addressing", "policy-violation"]]),
];

/// Makes the gauges visible before the first stream.
pub(super) fn register() {
    for binding in ["websocket", "bosh"] {
        streams(binding).increment(0);
    }
}

/// A request has been answered.
pub(super) fn answered(route: &'static str, status: StatusCode) {
    let result = match status.as_u16() {
        ..400 => "done",
        400..500 => "refused",
        _ => "failed",
    };
    counter!("heronry_http_requests_total", "route" => route, "result" => result).increment(1);
}

/// The open streams of a binding.
pub(super) fn streams(binding: &'static str) -> Gauge {
    gauge!("heronry_http_streams", "binding" => binding)
}

/// No session has taken a BOSH request.
pub(super) fn bosh_refused(condition: &'static str) {
    counter!("heronry_http_bosh_refused_total", "condition" => condition).increment(1);
}
