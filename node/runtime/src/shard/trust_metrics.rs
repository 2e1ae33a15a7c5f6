//! Metrics of the trust provider.

use heronry_storage::Metric;
use metrics::counter;

/// The metrics of the trust provider.
pub const METRICS: &[Metric] = &[
    Metric::counter("heronry_trust_identities_total", "Identities that have got a status")
        .with(&[(
            "status",
            "`applied`, `approved`, `rejected`, `expired`, `obsolete`, `compromised`, `removed`",
        )])
        .each(&[&[
            "applied",
            "approved",
            "rejected",
            "expired",
            "obsolete",
            "compromised",
            "removed",
        ]]),
    Metric::counter("heronry_trust_contracts_total", "Contracts that have got a status")
        .with(&[(
            "status",
            "`proposed`, `signed` before its time, `active`, `expired`, `exhausted`, `ended`",
        )])
        .each(&[&["proposed", "signed", "active", "expired", "exhausted", "ended"]]),
    Metric::counter("heronry_trust_uses_total", "Uses of contracts")
        .with(&[("result", "`counted`, or `refused` because of a limit or an end")])
        .each(&[&["counted", "refused"]]),
];

pub(super) fn count_identity(status: &'static str) {
    counter!("heronry_trust_identities_total", "status" => status).increment(1);
}

pub(super) fn count_contract(status: &'static str) {
    counter!("heronry_trust_contracts_total", "status" => status).increment(1);
}

pub(super) fn count_use(result: &'static str) {
    counter!("heronry_trust_uses_total", "result" => result).increment(1);
}
