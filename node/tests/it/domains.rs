//! `heronry domain` against running brokers: logins, restarts, backups, removal and feature levels.

use std::process::Command;

use heronry_client::{Client, Event, Events, Options, Server, Tls, Trust};
use heronry_xmpp::{jid::BareJid, sasl::Password};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    gateways,
    process::{Ended, PATIENCE, Place, ended},
};

const ACCOUNT: &str = "ann@acme.example";
const PASSWORD: &str = "wherefore";
const ONLY_LOCALHOST: &str = "localhost  configured  0 connections, 0 messages/s, 0 topics, 0 B stored\n";

fn run(place: &Place, line: &str) -> Ended {
    place.run(&line.split(' ').collect::<Vec<_>>())
}

fn add_account(place: &Place) {
    run(place, &format!("user add {ACCOUNT} --password {PASSWORD}")).ok();
}

fn shown(place: &Place) -> Value {
    serde_json::from_str(&run(place, "domain show acme.example --json").ok().stdout).unwrap()
}

async fn log_in(place: &Place) -> Option<(Client, Events)> {
    let options = Options::new(BareJid::parse(ACCOUNT).unwrap(), Password::new(PASSWORD).unwrap())
        .servers([Server::Address((place.ip, 5222).into())])
        .tls(Tls::Any(Trust::dangerous_accept_any()));
    Client::connect(options).await.ok()
}

fn with_all_protocols() -> Place {
    let place = gateways::mqtt::place();
    let http = format!("--set=gateway.http.listen={}:8080", place.ip);
    place.with(&[&http])
}

fn publish_over_mqtt(place: &Place) -> Ended {
    let mut command = Command::new("mosquitto_pub");
    command.args(["-h", &place.ip.to_string(), "-u", ACCOUNT, "-P", PASSWORD]);
    ended(command.args("-q 1 -r -t plant -m 21".split(' ')).output().unwrap())
}

fn read_over_http(place: &Place) -> Ended {
    let url = format!("http://{}:8080/v1/topics/plant", place.ip);
    let mut command = Command::new("curl");
    command.args(["-sf", "--noproxy", "*", "-u", &format!("{ACCOUNT}:{PASSWORD}"), &url]);
    ended(command.output().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_domain_is_served_in_every_protocol_over_a_restart_and_a_restore_until_it_is_removed() {
    let place = with_all_protocols();
    let broker = place.start();
    run(&place, "domain add ACME.example. --admin ann --isolated").ok();
    add_account(&place);
    publish_over_mqtt(&place).ok();
    assert_eq!(read_over_http(&place).ok().stdout, "21");
    std::fs::write(place.directory.path().join("policy.toml"), "# of acme\n").unwrap();
    run(&place, "policy apply policy.toml --domain acme.example").ok();
    broker.end_with("TERM", PATIENCE);

    let _broker = place.start();
    let (_client, mut events) = log_in(&place).await.unwrap();
    let backup = place.directory.path().join("backup");
    place.run(&["backup", backup.to_str().unwrap()]).ok();
    let other = with_all_protocols().with(&["--set=limits.group.shards=3"]);
    let _restored = other.start();
    other.run(&["restore", backup.to_str().unwrap()]).ok();
    assert_eq!(read_over_http(&other).ok().stdout, "21");
    let domain = shown(&other);
    assert_eq!(
        [&domain["admins"], &domain["isolated"]],
        [&json!([ACCOUNT]), &json!(true)]
    );

    for (line, code, problem) in [
        ("domain remove acme.example", 2, "confirm that with --yes"),
        ("domain remove localhost --yes", 12, "of the configuration"),
        ("domain add pubsub.localhost", 12, "a service or a component"),
        ("domain add a_b", 12, "is not a domain"),
        ("domain set other.example --isolated", 12, "there is no domain"),
    ] {
        let refused = run(&place, line);
        assert!(
            refused.code == Some(code) && refused.stderr.contains(problem),
            "{refused:?}"
        );
    }
    let removed = run(&place, "domain remove acme.example --yes").ok().stdout;
    assert_eq!(removed, "acme.example removed, with 1 account\n");
    let ending = async { while !matches!(events.next().await, Some(Event::Disconnected(_)) | None) {} };
    timeout(PATIENCE, ending).await.unwrap();
    assert_ne!(publish_over_mqtt(&place).code, Some(0));
    run(&place, "domain remove acme.example --yes").ok();
    assert_eq!(run(&place, "domain list").ok().stdout, ONLY_LOCALHOST);

    run(&place, "domain add acme.example").ok();
    assert_eq!(shown(&place)["admins"], json!([]));
    let policy = run(&place, "policy show --domain acme.example").ok().stdout;
    assert_eq!(policy, "# acme.example has no policy\n");
    add_account(&place);
    assert_eq!(run(&place, "pubsub list --service pubsub.acme.example").ok().stdout, "");
}

#[test]
fn a_domain_is_refused_below_its_feature_level() {
    let mut place = Place::new();
    place.through = ["env", "NEXT_HERONRY_FEATURE_LEVEL=11"].map(str::to_owned).into();
    let _broker = place.start();
    let refused = run(&place, "domain add acme.example");
    assert!(refused.stderr.contains("needs feature level 12"), "{refused:?}");
    assert_eq!(run(&place, "domain list").ok().stdout, ONLY_LOCALHOST);
}
