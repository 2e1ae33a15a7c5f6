//! Federation with Prosody, ejabberd and other brokers, each test in a network of its own:
//! `tests/interop/federation/checks.py`.

use std::process::Command;

use crate::confined::namespaces;

fn check(arguments: &str) {
    run("python3", "checks.py", arguments);
}

fn run(python: &str, script: &str, arguments: &str) {
    if namespaces().is_none() {
        return eprintln!("SKIPPED: namespaces for networks and mounts are not allowed here");
    }
    let script = format!("{}/tests/interop/federation/{script}", env!("CARGO_MANIFEST_DIR"));
    let mut python = Command::new(python);
    python
        .args(["-B", &script, env!("CARGO_BIN_EXE_heronry")])
        .args(arguments.split_whitespace());
    assert!(python.status().unwrap().success(), "see above");
}

#[test]
fn prosody_federates_by_dialback() {
    check("interoperates prosody dialback");
}

#[test]
fn prosody_federates_by_certificate_on_one_acknowledged_stream() {
    check("interoperates prosody certificate");
}

#[test]
fn ejabberd_federates_by_dialback() {
    check("interoperates ejabberd dialback");
}

#[test]
fn ejabberd_federates_by_certificate() {
    check("interoperates ejabberd certificate");
}

#[test]
fn servers_are_found_by_dns_and_blocked_networks_are_not_dialed() {
    check("dialing");
}

#[test]
fn no_server_passes_for_another_by_certificate_or_dialback() {
    check("certificates");
}

#[test]
fn a_contact_at_prosody_shares_presence_pep_and_a_room() {
    check("contacts");
}

#[test]
fn a_node_of_a_partner_is_found_chained_and_subscribed_to() {
    check("partners");
}

#[test]
fn signed_tlsa_records_prove_a_domain() {
    check("dane");
}

#[test]
fn multicast_crosses_domains_and_relays_for_no_other_server() {
    check("multicast");
}

#[test]
fn a_web_site_proves_its_domain() {
    check("posh");
}

#[test]
fn a_domain_taken_off_allow_is_silent_and_an_idle_one_is_forgotten() {
    check("policy");
}

#[test]
fn a_user_of_another_server_visits_a_room() {
    check("rooms");
}

#[test]
fn the_streams_of_a_domain_share_its_limits() {
    check("limits");
}

#[test]
fn messages_between_clusters_arrive_once_and_in_order_while_cores_are_killed() {
    check("failover 3000");
}

#[test]
fn things_are_found_claimed_and_controlled_across_domains() {
    check("things");
}

#[test]
fn an_office_of_another_broker_reads_by_contract_as_the_guide_says() {
    run(&crate::interop::python(), "contracts.py", "");
}
