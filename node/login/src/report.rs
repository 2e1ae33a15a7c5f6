//! Metrics and log lines of outside logins.

use std::{net::IpAddr, time::Duration};

use heronry_broker::{edge::Judged, link::admission::Refusal as NotAdmitted};
use heronry_gateway::RefusedLogin;
use heronry_storage::Metric;
use heronry_xmpp::sasl::OutsideMethod;
use metrics::{counter, histogram};

use super::{Attempt, Refusal};

/// The metrics of outside logins.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_login_outside_total",
        "Logins and renewals that a token, the hook or a certificate has decided",
    )
    .with(&[
        ("method", "`jwt`, `hook`, `certificate`"),
        (
            "outcome",
            "`admitted`, `unavailable` (the client is to try again), or a reason of [logins.md](../access/logins.md#why-a-login-is-refused)",
        ),
    ])
    .each(&[&["jwt", "hook", "certificate"], &["admitted", "unavailable"]]),
    Metric::counter("heronry_login_key_loads_total", "Times the keys of `[auth.jwt]` were loaded")
        .with(&[("result", "`done`, `failed`")])
        .each(&[&["done", "failed"]]),
    Metric::counter("heronry_login_hook_requests_total", "Requests to the hook of `[auth.http]`")
        .with(&[("result", "`done`, `failed` (no answer, or none that is understood)")])
        .each(&[&["done", "failed"]]),
    Metric::histogram("heronry_login_hook_seconds", "Time of those requests"),
];

/// Counts and logs a login that is not verified.
pub(super) fn refused(attempt: &Attempt, refusal: &Refusal) {
    let request = &attempt.login.request;
    count(request.method, refusal.outcome);
    let login = RefusedLogin {
        account: request.presented.username.clone(),
        client: attempt.login.client.clone(),
        ..RefusedLogin::of(attempt.address, attempt.protocol, refusal.outcome)
    };
    login.explain(name(request.method), &refusal.why);
}

/// Counts a verified login, and logs it if its account does not admit it.
pub fn judged(judged: &Judged, address: IpAddr, protocol: &'static str) {
    let Some(refusal) = judged.refusal else {
        return count(judged.method, "admitted");
    };
    count(judged.method, refusal.name());
    let is_certificate = judged.method == OutsideMethod::Certificate;
    let why = match refusal {
        NotAdmitted::UnknownAccount if is_certificate => "there is no such account (tls.client_create_accounts)",
        NotAdmitted::Administrator if is_certificate => "the account is an administrator's (tls.client_admins)",
        NotAdmitted::Unavailable => "the cluster cannot admit it now, or its feature level is below 12",
        NotAdmitted::UnknownAccount => "there is no such account (create_accounts)",
        NotAdmitted::Disabled => "the account is disabled",
        NotAdmitted::Administrator => "the account is an administrator's (allow_admins)",
        NotAdmitted::HasPassword => "the account has a password (allow_password_accounts)",
        NotAdmitted::Reserved => "the name is reserved, or its domain is not served",
        NotAdmitted::OtherAccount => "the client names another account than the token does",
    };
    let login = RefusedLogin {
        account: judged.account.as_str().into(),
        ..RefusedLogin::of(address, protocol, refusal.name())
    };
    login.explain(name(judged.method), why);
}

/// Counts a load of keys. The log says when loads begin and cease to fail.
pub(super) fn keys_loaded(failure: Option<&str>, had_failed: bool) {
    counter!("heronry_login_key_loads_total", "result" => result(failure)).increment(1);
    match (failure, had_failed) {
        (Some(error), false) => tracing::warn!(error, "the keys of [auth.jwt] cannot be loaded"),
        (None, true) => tracing::info!("the keys of [auth.jwt] are loaded again"),
        _ => {}
    }
}

/// Counts a request to the hook. The log says when it `has_turned` from answering to failing, or back.
pub(super) fn hook_asked(failure: Option<&str>, has_turned: bool, time: Duration) {
    counter!("heronry_login_hook_requests_total", "result" => result(failure)).increment(1);
    histogram!("heronry_login_hook_seconds").record(time);
    match (failure, has_turned) {
        (Some(error), true) => tracing::warn!(error, "the hook of [auth.http] keeps failing, and is asked less often"),
        (None, true) => tracing::info!("the hook of [auth.http] answers again"),
        _ => {}
    }
}

fn count(method: OutsideMethod, outcome: &'static str) {
    counter!("heronry_login_outside_total", "method" => name(method), "outcome" => outcome).increment(1);
}

const fn result(failure: Option<&str>) -> &'static str {
    if failure.is_some() { "failed" } else { "done" }
}

const fn name(method: OutsideMethod) -> &'static str {
    match method {
        OutsideMethod::Token => "jwt",
        OutsideMethod::Password => "hook",
        OutsideMethod::Certificate => "certificate",
    }
}
