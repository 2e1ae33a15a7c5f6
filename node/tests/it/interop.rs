//! A stranger's client against a real broker.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::process::{Place, ended};

/// The interpreter that has slixmpp; installed when it is absent, which wants the network once.
pub(crate) fn python() -> String {
    let venv = Command::new(root().join("tools/venv.sh")).output().unwrap();
    ended(venv).ok().stdout.trim().to_owned()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The directory that has xmpp.js; installed when it is absent.
pub(crate) fn modules() -> String {
    let modules = Command::new(root().join("tools/npm.sh")).output().unwrap();
    ended(modules).ok().stdout.trim().to_owned()
}

/// Runs a script of checks against a broker with juliet, romeo and who administers it, and counts those that hold.
fn checks(interpreter: &str, script: &str, arguments: &[&str], expected: usize) {
    let place = Place::new();
    let components = format!("--set=component.listen={}:5347", place.ip);
    let place = place.with(&[
        &components,
        "--set=component.secrets=push.localhost=wherefore",
        "--set=auth.registration=true",
        "--set=things.generations=xep,nfi",
        "--set=auth.admins=admin@localhost",
        "--set=contact.abuse=mailto:abuse@localhost,xmpp:juliet@localhost",
        "--set=registration.invitations=everybody",
        "--set=external_services.uris=stun:relay.example,turn:relay.example?transport=tcp",
        "--set=external_services.turn_secret_file=turn.secret",
    ]);
    std::fs::write(place.directory.path().join("turn.secret"), "north\n").unwrap();
    let _broker = place.start();
    for jid in ["juliet@localhost", "romeo@localhost", "admin@localhost"] {
        place.run(&["user", "add", jid, "--password", "wherefore"]).ok();
    }
    let outcome = Command::new(interpreter)
        .arg(root().join("node/tests/interop").join(script))
        .args([
            "--host",
            &place.ip.to_string(),
            "--c2s",
            "5222",
            "--c2s-tls",
            "5223",
            "--ca",
        ])
        .arg(place.data().join("tls/self-signed.pem"))
        .args(arguments)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("NODE_EXTRA_CA_CERTS", place.data().join("tls/self-signed.pem"))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let outcome = ended(outcome).ok();
    let held = outcome.stdout.lines().filter(|line| line.starts_with("ok ")).count();
    assert_eq!(held, expected, "{}", outcome.stdout);
}

#[test]
fn slixmpp_logs_in_talks_loses_its_connection_and_goes_on() {
    checks(&python(), "session.py", &[], 9);
}

#[test]
fn slixmpp_devices_make_friends_talk_block_and_part() {
    checks(&python(), "friends.py", &[], 9);
}

#[test]
fn slixmpp_devices_publish_and_subscribe() {
    checks(&python(), "pubsub.py", &[], 7);
}

#[test]
fn slixmpp_reads_and_controls_things_of_another_generation() {
    checks(&python(), "things.py", &[], 2);
}

#[test]
fn slixmpp_and_profanity_meet_in_rooms() {
    checks(&python(), "rooms.py", &[], 4);
}

#[test]
fn slixmpp_devices_share_what_they_do() {
    checks(&python(), "pep.py", &[], 4);
}

#[test]
fn slixmpp_uses_the_services_of_the_domain() {
    checks(&python(), "domain.py", &[], 6);
}

#[test]
fn slixmpp_reads_archives_and_is_woken_by_an_app_server() {
    checks(&python(), "archive.py", &[], 7);
}

#[test]
fn slixmpp_finds_what_clients_look_for() {
    checks(&python(), "services.py", &[], 7);
}

#[test]
fn xmpp_js_devices_make_friends_talk_block_and_part() {
    checks("node", "friends.mjs", &["--modules", &modules()], 9);
}

#[test]
fn xmpp_js_devices_publish_and_subscribe() {
    checks("node", "pubsub.mjs", &["--modules", &modules()], 4);
}

#[test]
fn xmpp_js_is_let_in_with_one_request() {
    checks("node", "login.mjs", &["--modules", &modules()], 4);
}
