//! WebSocket, BOSH, host-meta, uploads and the console, by the clients in `node/tests/interop/web`.

use std::{path::Path, process::Command};

use crate::{
    interop::python,
    process::{ended, own_address},
};

/// Runs a script, which starts its own brokers, and counts the checks that hold.
pub(crate) fn checks(script: &str, expected: usize) {
    checks_of(script, "", expected);
}

/// The same for the checks whose names have this part.
fn checks_of(script: &str, only: &str, expected: usize) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/web");
    let output = Command::new(python())
        .arg("-B")
        .arg(folder.join(script))
        .env("PYTHONPATH", folder)
        .args([
            "--heronry",
            env!("CARGO_BIN_EXE_heronry"),
            "--host",
            &own_address().to_string(),
            "--only",
            only,
        ])
        .output();
    let stdout = ended(output.unwrap()).ok().stdout;
    assert_eq!(
        stdout.lines().filter(|line| line.starts_with("ok ")).count(),
        expected,
        "{stdout}"
    );
}

#[test]
fn websocket_bosh_and_host_meta_follow_their_documents() {
    checks("bindings.py", 8);
}

#[test]
fn origins_bans_and_limits_hold_at_the_http_listeners() {
    checks("admission.py", 8);
}

#[test]
fn files_are_uploaded_served_safely_and_expire() {
    checks("uploads.py", 11);
}

#[test]
fn files_and_web_sessions_outlive_their_nodes() {
    checks("clustered.py", 4);
}

#[test]
fn strophe_xmpp_js_and_stanza_work_in_chromium() {
    checks("browser.py", 14);
}

#[test]
fn console_pages_show_a_fleet_and_pass_axe() {
    checks_of("console.py", "pages", 8);
}

#[test]
fn console_actions_take_effect() {
    checks_of("console.py", "actions", 14);
}

#[test]
fn console_handles_streams_consumers_and_sinks() {
    checks_of("console.py", "streams", 5);
}

#[test]
fn console_finds_charts_commands_and_erases_devices() {
    checks_of("console.py", "devices", 7);
}

#[test]
fn console_claims_reads_and_controls_things() {
    checks_of("console.py", "things", 7);
}

#[test]
fn console_approves_signs_and_ends_contracts() {
    checks_of("console.py", "trust", 5);
}

#[test]
fn console_logins_and_roles_hold() {
    checks_of("console.py", "logins", 7);
}

#[test]
fn console_shows_a_core_dying() {
    checks_of("console.py", "cluster", 4);
}
