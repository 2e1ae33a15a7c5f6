//! Gateways, by other projects' clients. The scripts are in `node/tests/interop/gateways`.

mod amqp;
mod coap;
mod devices;
mod http;
mod m2m;
mod migration;
pub(crate) mod mqtt;
mod omi;
mod smallest;
mod wildcards;

use std::{path::Path, process::Command};

use crate::{
    interop::python,
    process::{ended, own_address},
};

/// Runs the functions `check_…` of a script, which starts its brokers with `bench.py`, and counts those that hold.
fn checks(script: &str, expected: usize) {
    let interop = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop");
    let output = Command::new(python())
        .arg("-B")
        .arg(interop.join("gateways").join(script))
        .args([
            "--heronry",
            env!("CARGO_BIN_EXE_heronry"),
            "--host",
            &own_address().to_string(),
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
fn one_value_is_the_same_over_all_six_protocols() {
    checks("one_value.py", 3);
}

#[test]
fn things_of_every_protocol_have_owners_of_every_protocol() {
    checks("every_thing.py", 5);
}

#[test]
fn devices_of_every_protocol_answer_commands() {
    checks("commands.py", 6);
}

#[test]
fn back_ends_and_rollouts_send_commands() {
    checks("http_commands.py", 2);
}

#[test]
fn access_rules_hold_in_all_gateways() {
    checks("rules.py", 3);
}

#[test]
fn payloads_of_cbor2_protoc_and_pysparkplug_are_checked_and_decoded() {
    checks("formats.py", 6);
}

#[test]
fn security_labels_hold_for_slixmpp_mosquitto_and_curl() {
    checks("labels.py", 3);
}

#[test]
fn a_message_stays_stored_until_it_is_accepted() {
    checks("inboxes.py", 5);
}

#[test]
fn slixmpp_and_rhea_consume_queues() {
    checks("queues.py", 1);
}

#[test]
fn tokens_and_the_hook_log_in_over_every_protocol() {
    checks("logins.py", 3);
}

#[test]
fn names_roles_and_hashes_of_a_fleet_come_along() {
    checks("accounts.py", 2);
}

#[test]
fn certificates_of_openssl_log_in_at_listeners_of_each_kind() {
    checks("certificates.py", 6);
}

#[test]
fn operators_see_clients_of_mqtt_and_of_gateways() {
    checks("operators.py", 6);
}

#[test]
fn operators_find_devices_by_conditions() {
    checks("finding.py", 2);
}
