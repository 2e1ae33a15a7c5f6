//! Edge metrics. What operators see of edges: one function for each event.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use heronry_broker::devices::Cause;
use heronry_gateway::handshake_failure;
use heronry_node_telemetry::metrics::{KINDS, kind_index};
use heronry_storage::Metric;
use heronry_xmpp::stanza::Kind;
use metrics::{Counter, counter, gauge, histogram};
use rustls::ProtocolVersion;

const KIND: (&str, &str) = ("kind", "`message`, `presence`, `iq`");

const WORK: (&str, &str) = ("work", "`turn` (of a busy connection), `login`");

/// How an attempt to authenticate can end, and with which mechanism.
const AUTHENTICATIONS: &[&[&str]] = &[
    &["done", "ANONYMOUS"],
    &["done", "EXTERNAL"],
    &["done", "PLAIN"],
    &["done", "SCRAM-SHA-1"],
    &["done", "SCRAM-SHA-1-PLUS"],
    &["done", "SCRAM-SHA-256"],
    &["done", "SCRAM-SHA-256-PLUS"],
    &["done", "SCRAM-SHA-512"],
    &["done", "SCRAM-SHA-512-PLUS"],
    &["done", "HT-SHA-256-NONE"],
    &["done", "HT-SHA-256-UNIQ"],
    &["done", "HT-SHA-256-ENDP"],
    &["done", "HT-SHA-256-EXPR"],
    &["aborted", ""],
    &["account-disabled", ""],
    &["credentials-expired", ""],
    &["encryption-required", ""],
    &["incorrect-encoding", ""],
    &["invalid-authzid", ""],
    &["invalid-mechanism", ""],
    &["malformed-request", ""],
    &["mechanism-too-weak", ""],
    &["not-authorized", ""],
    &["temporary-auth-failure", ""],
];

/// Stream errors that are the device's fault.
const FAULTS: &[&str] = &[
    "bad-format",
    "bad-namespace-prefix",
    "improper-addressing",
    "invalid-from",
    "invalid-namespace",
    "invalid-xml",
    "not-well-formed",
    "policy-violation",
    "resource-constraint",
    "restricted-xml",
    "unsupported-encoding",
    "unsupported-stanza-type",
];

/// Why connections with a session end. `error` stands for all other causes.
const CLOSES: &[&str] = &[
    Cause::Closed.name(),
    Cause::SocketClosed.name(),
    Cause::KeepAlive.name(),
    Cause::TakenOver.name(),
    Cause::EdgeLost.name(),
    Cause::Unavailable.name(),
    Cause::Shutdown.name(),
    Cause::Operator.name(),
    Cause::NotAuthorized.name(),
    Cause::LoginExpired.name(),
    Cause::Banned.name(),
    Cause::RateLimit.name(),
    Cause::Quota.name(),
    Cause::TooLarge.name(),
    Cause::ProtocolError.name(),
    Cause::Error.name(),
];

/// The metrics of an edge.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_edge_connections_opened_total",
        "Connections of devices that were accepted",
    ),
    Metric::counter("heronry_edge_connections_closed_total", "Connections with a session that have ended")
        .with(&[
            ("protocol", "`xmpp`, `mqtt`, `component`, `gateway`"),
            (
                "cause",
                "the broker's failures `edge-lost` (a shard took this edge for dead) and `unavailable` (no leader or no answer); \
                 `shutdown`, `closed` (a goodbye), `socket-closed`, `keep-alive`, `taken-over`, `operator` (also a new password), \
                 `not-authorized`, `login-expired`, `banned`, `rate-limit`, `quota`, `too-large`, `protocol-error`, `error` (any other)",
            ),
        ])
        .each(&[&["xmpp", "mqtt", "component", "gateway"], CLOSES]),
    Metric::gauge("heronry_edge_connections", "Connections of devices").with(&[(
        "phase",
        "`handshake` (TLS), `negotiating` (login), `bound` (has a session), `closing`",
    )]),
    Metric::gauge("heronry_edge_connections_max", "Connections that the process can have"),
    Metric::gauge("heronry_edge_bans", "Networks from which no connection is taken"),
    Metric::counter("heronry_edge_connections_refused_total", "Connections closed at once").with(&[(
        "reason",
        "one for each bound of `limits.edge` and `limits.before_auth`, such as `full`, `address`; `busy` (the edge is behind), `banned`, `proxy` (one of `edge.proxies` has not said whose connection it is)",
    )])
    .each(&[&["full", "strangers", "address", "rate", "failed-logins", "busy", "banned", "proxy"]]),
    Metric::counter(
        "heronry_edge_connections_deferred_total",
        "Of these, those that were told when to come again",
    ),
    Metric::gauge(
        "heronry_edge_scheduling_delay_seconds",
        "How long a connection that has something to do waits for its turn",
    ),
    Metric::counter(
        "heronry_edge_reads_delayed_total",
        "Times a connection was not read for a moment because it, or others like it, said more than `limits.rate` or the quota of its domain allows",
    )
    .with(&[("whose", "`connection`, `account`, `address`, `all`, `domain`")])
    .each(&[&["connection", "account", "address", "all", "domain"]]),
    Metric::counter(
        "heronry_edge_streams_over_rate_total",
        "Streams ended because they had said too much for too long",
    ),
    Metric::counter(
        "heronry_edge_accept_failures_total",
        "Times the operating system gave no connection, most likely for lack of files",
    ),
    Metric::counter("heronry_edge_tls_handshakes_total", "TLS handshakes that ended").with(&[
        ("result", "`done`, `failed`"),
        ("version", "`1.2`, `1.3`, `none` (failed)"),
    ])
    .these(&[&["done", "1.2"], &["done", "1.3"], &["failed", "none"]]),
    Metric::counter("heronry_edge_tls_handshake_failures_total", "TLS handshakes that failed")
        .with(&[(
            "reason",
            "`version`, `extended-master-secret`, `algorithms` (no common cipher, group or kind of key), \
             `client-certificate`, `alert` (of the client, most often about our certificate), `closed`, `protocol`",
        )])
        .each(&[handshake_failure::REASONS]),
    Metric::histogram("heronry_edge_tls_handshake_seconds", "Time of TLS handshakes that succeeded"),
    Metric::counter(
        "heronry_edge_negotiation_timeouts_total",
        "Connections that took too long to log in",
    )
    .with(&[(
        "phase",
        "where: a phase with a bound in `limits.before_auth`, or `all` (the whole negotiation)",
    )])
    .each(&[&["header", "tls", "auth", "auth-step", "bind", "ours", "all"]]),
    Metric::counter(
        "heronry_edge_negotiations_too_long_total",
        "Connections that had said too much before they had a session",
    ),
    Metric::gauge("heronry_edge_connections_unauthenticated", "Connections that have not logged in"),
    Metric::counter("heronry_edge_authentications_total", "Attempts to authenticate that ended").with(&[
        (
            "result",
            "`done`, or a condition of RFC 6120 §6.5 such as `not-authorized`",
        ),
        ("mechanism", "a SASL mechanism; absent when it failed"),
    ])
    .these(AUTHENTICATIONS),
    Metric::counter(
        "heronry_edge_failed_logins_over_rate_total",
        "Connections closed because too many logins of their address had failed",
    ),
    Metric::counter(
        "heronry_edge_registrations_refused_total",
        "Accounts that were not made (XEP-0077) because too many are",
    )
    .with(&[("quota", "which quota of `limits` was used up")])
    .each(&[&["address", "all"]]),
    Metric::counter(
        "heronry_edge_sessions_established_total",
        "Connections that got a session, bound or resumed",
    ),
    Metric::histogram(
        "heronry_edge_login_seconds",
        "Time from a connection's begin until it has a session",
    ),
    Metric::histogram(
        "heronry_edge_shard_delay_seconds",
        "Time until a shard has evaluated what the edge has read, for samples (`limits.edge.shard_delay_target`)",
    ),
    Metric::counter("heronry_edge_credit_waits_total", "Times a connection had to wait because shards were behind")
        .with(&[WORK])
        .each(&[&["turn", "login"]]),
    Metric::gauge("heronry_edge_credit_waiting", "Connections that wait because shards are behind").with(&[WORK]),
    Metric::counter(
        "heronry_edge_reads_held_total",
        "Times a connection was not read because its shard had enough to do",
    ),
    Metric::counter(
        "heronry_edge_streams_at_fault_total",
        "Streams of sessions that were ended because of what the device did",
    )
    .with(&[("condition", "the stream error, such as `policy-violation`")])
    .each(&[FAULTS]),
    Metric::counter(
        "heronry_edge_reads_slowed_total",
        "Times a connection was not read for two seconds because its device does not read what it is sent",
    ),
    Metric::counter(
        "heronry_edge_messages_fenced_total",
        "Messages of shards that were refused because they were of a former term",
    ),
    Metric::counter(
        "heronry_edge_passwords_refused_total",
        "Passwords that were not verified because too many waited (`limits.edge.passwords_waiting_max`)",
    ),
    Metric::counter("heronry_edge_passwords_dropped_total", "Passwords that were not verified because their clients had given up waiting"),
    Metric::gauge("heronry_edge_passwords_waiting", "Passwords that wait to be verified"),
    Metric::counter(
        "heronry_edge_streams_handed_over_total",
        "Streams ended because the edge is being drained",
    )
    .with(&[(
        "told",
        "`see-other-host`, or `system-shutdown` (no other edge has said how it is reached)",
    )])
    .each(&[&["see-other-host", "system-shutdown"]]),
    Metric::counter(
        "heronry_edge_streams_banned_total",
        "Streams ended because their address had been banned",
    ),
    Metric::counter(
        "heronry_edge_streams_silent_total",
        "Streams ended because their device did not answer a ping",
    ),
    Metric::counter("heronry_edge_stanzas_read_total", "Stanzas that devices have sent")
        .with(&[KIND, ("outcome", "`submitted`, `malformed` (answered with an error)")])
    .each(&[&KINDS, &["submitted", "malformed"]]),
    Metric::counter("heronry_edge_stanzas_written_total", "Stanzas on their way to devices").with(&[KIND])
    .each(&[&KINDS]),
    Metric::counter("heronry_edge_read_bytes_total", "Bytes read from devices, inside TLS"),
    Metric::counter("heronry_edge_written_bytes_total", "Bytes written to devices, inside TLS"),
];

/// A device has been told to go to another edge.
pub(super) fn handed_over(told: &'static str) {
    counter!("heronry_edge_streams_handed_over_total", "told" => told).increment(1);
}

/// A stream ends because its address has been banned.
pub(super) fn banned() {
    counter!("heronry_edge_streams_banned_total").increment(1);
}

/// A stream ends because nobody answers.
pub(super) fn silent() {
    counter!("heronry_edge_streams_silent_total").increment(1);
}

/// A connection has been accepted.
pub(super) fn opened() {
    counter!("heronry_edge_connections_opened_total").increment(1);
}

/// A connection with a session ends.
pub(super) fn closed(protocol: &'static str, cause: Cause) {
    let cause = if CLOSES.contains(&cause.name()) {
        cause
    } else {
        Cause::Error
    };
    counter!("heronry_edge_connections_closed_total", "protocol" => protocol, "cause" => cause.name()).increment(1);
}

/// What a connection is at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Phase {
    /// TLS begins.
    Handshake,
    /// It logs in.
    Negotiating,
    /// It has a session.
    Bound,
    /// Its stream is over.
    Closing,
}

/// How many connections are in each phase. They are counted here, and told when somebody wants to know: a login moves
/// through several phases.
#[derive(Debug, Default)]
pub(super) struct Phases([AtomicI64; 4]);

impl Phases {
    const NAMES: [&str; 4] = ["handshake", "negotiating", "bound", "closing"];

    /// A connection begins in this phase.
    pub(super) fn enter(&self, phase: Phase) {
        self.0[phase as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// A connection that was in this phase is in it no more.
    pub(super) fn leave(&self, phase: Phase) {
        self.0[phase as usize].fetch_sub(1, Ordering::Relaxed);
    }

    /// Tells how many there are.
    pub(super) fn tell(&self) {
        for (name, count) in Self::NAMES.into_iter().zip(&self.0) {
            gauge!("heronry_edge_connections", "phase" => name).set(count.load(Ordering::Relaxed) as f64);
        }
    }
}

/// So many connections are possible.
pub(super) fn connections_max(connections: usize) {
    gauge!("heronry_edge_connections_max").set(connections as f64);
}

/// So many networks are banned.
pub(super) fn bans(networks: usize) {
    gauge!("heronry_edge_bans").set(networks as f64);
}

/// A connection was not taken.
pub(super) fn refused(reason: &'static str) {
    counter!("heronry_edge_connections_refused_total", "reason" => reason).increment(1);
}

/// A connection that was not taken has been told when to come again.
pub(super) fn defer() {
    counter!("heronry_edge_connections_deferred_total").increment(1);
}

/// A probe has come back from a shard.
pub(super) fn probed(took: Duration) {
    histogram!("heronry_edge_shard_delay_seconds").record(took.as_secs_f64());
}

/// A connection begins to wait for credit.
pub(super) fn credit_awaited(work: &'static str) {
    counter!("heronry_edge_credit_waits_total", "work" => work).increment(1);
}

/// So many connections wait for credit.
pub(super) fn credit_waiting(work: &'static str, connections: usize) {
    gauge!("heronry_edge_credit_waiting", "work" => work).set(connections as f64);
}

/// How long connections wait for their turns.
pub(super) fn behind(by: Duration) {
    gauge!("heronry_edge_scheduling_delay_seconds").set(by.as_secs_f64());
}

/// A connection is not read for a moment because this bucket is empty.
pub(super) fn delayed(whose: &'static str) {
    counter!("heronry_edge_reads_delayed_total", "whose" => whose).increment(1);
}

/// A stream has said too much for too long.
pub(super) fn pressed_too_long() {
    counter!("heronry_edge_streams_over_rate_total").increment(1);
}

/// The operating system gave no connection.
pub(super) fn accept_failed() {
    counter!("heronry_edge_accept_failures_total").increment(1);
}

/// A TLS handshake is done.
pub(super) fn handshake_done(version: Option<ProtocolVersion>, took: Duration) {
    let version = match version {
        Some(ProtocolVersion::TLSv1_2) => "1.2",
        _ => "1.3",
    };
    counter!("heronry_edge_tls_handshakes_total", "result" => "done", "version" => version).increment(1);
    histogram!("heronry_edge_tls_handshake_seconds").record(took.as_secs_f64());
}

/// A TLS handshake has failed: it is counted and logged.
pub(super) fn handshake_failed(address: std::net::IpAddr, begins: super::Begins, error: &std::io::Error) {
    // The address of a gateway's connection is that of its client, which has no part in the handshake.
    if begins != super::Begins::Gateway {
        handshake_failure::log(address, begins.protocol(), error);
    }
    tracing::debug!(%error, "a TLS handshake failed");
    counter!("heronry_edge_tls_handshake_failures_total", "reason" => handshake_failure::reason(error)).increment(1);
    counter!("heronry_edge_tls_handshakes_total", "result" => "failed", "version" => "none").increment(1);
}

/// A negotiation took too long, there or all in all.
pub(super) fn timed_out(phase: &'static str) {
    counter!("heronry_edge_negotiation_timeouts_total", "phase" => phase).increment(1);
}

/// A negotiation was too long, in bytes.
pub(super) fn negotiation_too_long() {
    counter!("heronry_edge_negotiations_too_long_total").increment(1);
}

/// Connections that have not logged in.
pub(super) fn strangers(change: f64) {
    gauge!("heronry_edge_connections_unauthenticated").increment(change);
}

/// Somebody has authenticated.
pub(super) fn authenticated(mechanism: &'static str) {
    counter!("heronry_edge_authentications_total", "result" => "done", "mechanism" => mechanism).increment(1);
}

/// Somebody has not.
pub(super) fn not_authenticated(condition: &'static str) {
    counter!("heronry_edge_authentications_total", "result" => condition, "mechanism" => "").increment(1);
}

/// Too many logins of one address have failed.
pub(super) fn failed_too_often() {
    counter!("heronry_edge_failed_logins_over_rate_total").increment(1);
}

/// An account was not made because too many are.
pub(super) fn registration_refused(quota: &'static str) {
    counter!("heronry_edge_registrations_refused_total", "quota" => quota).increment(1);
}

/// A session has been bound or resumed, so long after the connection began.
pub(super) fn established(took: Duration) {
    counter!("heronry_edge_sessions_established_total").increment(1);
    histogram!("heronry_edge_login_seconds").record(took.as_secs_f64());
}

/// A connection is not read because its shard has enough to do.
pub(super) fn held() {
    counter!("heronry_edge_reads_held_total").increment(1);
}

/// A session's stream ends because of what its device has done.
pub(super) fn at_fault(condition: &'static str) {
    counter!("heronry_edge_streams_at_fault_total", "condition" => condition).increment(1);
}

/// A connection is read slowly because its device does not read.
pub(super) fn slowed() {
    counter!("heronry_edge_reads_slowed_total").increment(1);
}

/// A message of a former term was refused.
pub(super) fn fenced() {
    counter!("heronry_edge_messages_fenced_total").increment(1);
}

/// A password could not be verified because too many are.
pub(super) fn passwords_refused() {
    counter!("heronry_edge_passwords_refused_total").increment(1);
}

pub(super) fn passwords_dropped() {
    counter!("heronry_edge_passwords_dropped_total").increment(1);
}

/// Passwords that wait.
pub(super) fn passwords_waiting(change: f64) {
    gauge!("heronry_edge_passwords_waiting").increment(change);
}

/// Counters that are used too often to be looked up by name.
pub(super) struct Stanzas {
    submitted: [Counter; 3],
    malformed: [Counter; 3],
    written: [Counter; 3],
    read_bytes: Counter,
    written_bytes: Counter,
}

impl Stanzas {
    pub(super) fn new() -> Self {
        let read = |outcome| {
            KINDS.map(|kind| counter!("heronry_edge_stanzas_read_total", "kind" => kind, "outcome" => outcome))
        };
        Self {
            submitted: read("submitted"),
            malformed: read("malformed"),
            written: KINDS.map(|kind| counter!("heronry_edge_stanzas_written_total", "kind" => kind)),
            read_bytes: counter!("heronry_edge_read_bytes_total"),
            written_bytes: counter!("heronry_edge_written_bytes_total"),
        }
    }

    /// A device has sent a stanza.
    pub(super) fn read(&self, kind: Kind, malformed: bool) {
        let counters = if malformed { &self.malformed } else { &self.submitted };
        counters[kind_index(kind)].increment(1);
    }

    /// A stanza is on its way to a device.
    pub(super) fn written(&self, kind: Kind) {
        self.written[kind_index(kind)].increment(1);
    }

    /// So many bytes have come from a device.
    pub(super) fn bytes_read(&self, bytes: usize) {
        self.read_bytes.increment(bytes as u64);
    }

    /// So many bytes have gone to a device.
    pub(super) fn bytes_written(&self, bytes: usize) {
        self.written_bytes.increment(bytes as u64);
    }
}
