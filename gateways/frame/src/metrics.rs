//! Metrics: names and label values. The process that runs the gateways describes and exports them.

use crate::ErrorKind;

/// Counter of requests, by `protocol` and `result`.
pub const REQUESTS: &str = "heronry_gateway_requests_total";
/// Counter of outgoing HTTP requests, by `result`.
pub const CALLBACKS: &str = "heronry_gateway_callbacks_total";
/// Counter of what a limit has refused or ended, by `limit`.
pub const LIMITED: &str = "heronry_gateway_limited_total";
/// Gauge of TCP connections.
pub const CONNECTIONS: &str = "heronry_gateway_connections";
/// Gauge of sessions.
pub const SESSIONS: &str = "heronry_gateway_sessions";
/// Gauge of the jobs that this process runs.
pub const JOBS: &str = "heronry_gateway_jobs";

/// The label `protocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The HTTP API.
    Http,
    /// CoAP.
    Coap,
    /// O-MI.
    Omi,
    /// oneM2M and ETSI M2M.
    OneM2m,
    /// AMQP 1.0.
    Amqp,
    /// A gateway from elsewhere.
    Other,
}

impl Protocol {
    /// The label's values, in the order of the variants.
    pub const NAMES: &[&str] = &["http", "coap", "omi", "onem2m", "amqp", "other"];
}

pub(crate) fn request(protocol: Protocol, result: Result<(), ErrorKind>) {
    let result = match result {
        Ok(()) => "ok",
        Err(ErrorKind::Unauthorized | ErrorKind::Forbidden) => "denied",
        Err(ErrorKind::Busy | ErrorKind::Unavailable | ErrorKind::Timeout) => "unavailable",
        Err(_) => "invalid",
    };
    metrics::counter!(REQUESTS, "protocol" => Protocol::NAMES[protocol as usize], "result" => result).increment(1);
}

pub(crate) fn callback(result: &'static str) {
    metrics::counter!(CALLBACKS, "result" => result).increment(1);
}

pub(crate) fn limited(limit: &'static str) {
    metrics::counter!(LIMITED, "limit" => limit).increment(1);
}

/// Adds one to a gauge until it is dropped.
pub(crate) struct Counted(metrics::Gauge);

impl Counted {
    pub(crate) fn new(name: &'static str) -> Self {
        let gauge = metrics::gauge!(name);
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
