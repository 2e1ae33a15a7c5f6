//! Admin port metrics. What operators see of the admin port: one function for each event.

use std::time::Duration;

use axum::http::StatusCode;
use heronry_proto::admin::UserImportReply;
use heronry_storage::Metric;
use metrics::{counter, histogram};

/// The metrics of the admin port.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_admin_requests_refused_total",
        "Requests refused before anything looked at them",
    )
    .with(&[(
        "reason",
        "`no_host`, `foreign_host`, `foreign_origin`, `token`, `role`, `csrf`, `guesses`, `no_tls`",
    )])
    .each(&[&[
        "no_host",
        "foreign_host",
        "foreign_origin",
        "token",
        "role",
        "csrf",
        "guesses",
        "no_tls",
    ]]),
    Metric::histogram(
        "heronry_admin_api_request_seconds",
        "Time until a request of the admin API is answered, or its stream begins",
    )
    .with(&[
        ("operation", "its `operationId` in `/api/v1/openapi.json`"),
        ("outcome", "`done`, `refused` (4xx), `failed` (5xx)"),
    ]),
    Metric::counter(
        "heronry_admin_accounts_imported_total",
        "Accounts of imports by what became of them",
    )
    .with(&[("outcome", "`created`, `replaced`, `kept`, `refused`")])
    .each(&[&["created", "replaced", "kept", "refused"]]),
    Metric::counter(
        "heronry_admin_incidents_forgotten_total",
        "Devices whose [incidents](../operate/why-not.md) were forgotten to make room (`limits.incident_bytes_max`)",
    ),
    Metric::counter(
        "heronry_admin_backup_bytes_total",
        "Bytes of rows that were given to backups",
    ),
    Metric::counter(
        "heronry_admin_restored_rows_total",
        "Rows of backups that were restored, repetitions included",
    ),
];

/// A request of the admin API has been answered.
pub(super) fn answered(operation: &'static str, status: StatusCode, time: Duration) {
    let outcome = match status.as_u16() {
        ..400 => "done",
        400..500 => "refused",
        _ => "failed",
    };
    histogram!("heronry_admin_api_request_seconds", "operation" => operation, "outcome" => outcome).record(time);
}

/// A part of a backup has been read.
pub(super) fn backed_up(bytes: usize) {
    counter!("heronry_admin_backup_bytes_total").increment(bytes as u64);
}

/// Rows of a backup are committed.
pub(super) fn restored(rows: usize) {
    counter!("heronry_admin_restored_rows_total").increment(rows as u64);
}

/// Accounts of an import have been answered.
pub(super) fn imported(reply: &UserImportReply) {
    let outcomes = [
        ("created", reply.created),
        ("replaced", reply.replaced),
        ("kept", reply.kept),
        ("refused", reply.refusals.len() as u64),
    ];
    for (outcome, accounts) in outcomes.into_iter().filter(|(_, accounts)| *accounts > 0) {
        counter!("heronry_admin_accounts_imported_total", "outcome" => outcome).increment(accounts);
    }
}

/// A request was refused before anything looked at it.
pub(super) fn refused(reason: &'static str) {
    counter!("heronry_admin_requests_refused_total", "reason" => reason).increment(1);
}
