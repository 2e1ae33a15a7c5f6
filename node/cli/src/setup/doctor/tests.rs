//! Tests of the checklist: a cluster that meets it, and each change that gives another finding.

use expect_test::expect;
use heronry_node_admin::{
    backup::continuous::{BackupGap, BackupRole, ContinuousBackup},
    policy_file,
};
use heronry_node_config::{Loaded, Sources, without_secrets};
use heronry_proto::admin::{ClusterNode, Health, Resources, Sharding, StatusReply};
use serde_json::json;

use super::{
    Report,
    facts::{self, Domain, Facts, Stream},
};

const KEYS: &str = "tls.certificate=/a@b.pem tls.key=/key.pem peer.listen=10.0.0.1:7000 peer.certificate=/peer.pem \
    gateway.mqtt.listen_tls=0.0.0.0:8883 gateway.mqtt.will_grace=1m backup.to=s3://backups backup.key_file=/backup.key";

const POLICY: &str = "rule = [{ who = ['*'], allow = ['publish'], topics = ['a/${account}'] }]
topics = [{ filter = '#', keep = 0, expire_after = '1d' }]";

const METRICS: &str = r#"heronry_tls_certificate_expires_in_seconds 1209600
heronry_link_certificate_expires_in_seconds 8640000
heronry_edge_connections_refused_total{reason="address"} 0
heronry_edge_connections_refused_total{reason="rate"} 0
heronry_edge_connections_refused_total{reason="failed-logins"} 0"#;

/// Three nodes that meet the checklist, with further keys at the first.
fn cluster(set: &str) -> Facts {
    let set = KEYS
        .split(' ')
        .chain(set.split_whitespace())
        .map(str::to_owned)
        .collect();
    let keys = without_secrets(
        &Loaded::load(&Sources {
            set,
            ..Sources::default()
        })
        .unwrap()
        .config,
    );
    let member = |node_id| ClusterNode {
        node_id,
        roles: vec!["core".into()],
        zone: format!("z{node_id}"),
        address: format!("10.0.0.{node_id}:5269"),
        alive: true,
        ..ClusterNode::default()
    };
    let backup = json!({
        "role": "shipping", "url": "s3://backups", "reaches": "2030-01-31T12:00:00Z", "stuck": false, "warnings": [],
    });
    Facts {
        status: StatusReply {
            node_id: 1,
            health: Health::Healthy.into(),
            resources: Some(Resources {
                files_open: 100,
                files_max: 30_000,
                ..Resources::default()
            }),
            sharding: Some(Sharding {
                shards: 16,
                ..Sharding::default()
            }),
            ..StatusReply::default()
        },
        config: facts::configuration(&keys).unwrap(),
        keys,
        has_gateway_secret: false,
        files: Some(Ok(())),
        metrics: Ok(METRICS.into()),
        members: Ok((1..=3).map(member).collect()),
        domains: Ok(vec![Domain {
            name: "a.example".into(),
            has_certificate: true,
            policy: policy_file::parse(POLICY, 100).unwrap(),
            shards_behind: 0,
        }]),
        streams: Ok(vec![stream("7d", "unlimited"), stream("forever", "1GiB")]),
        api_keys: Ok(Some(2)),
        backup: Ok(serde_json::from_value(backup).unwrap()),
    }
}

fn stream(max_age: &str, max_bytes: &str) -> Stream {
    Stream {
        domain: "a.example".into(),
        name: "s".into(),
        max_age: max_age.into(),
        max_bytes: max_bytes.into(),
    }
}

fn members(facts: &mut Facts) -> &mut Vec<ClusterNode> {
    facts.members.as_mut().unwrap()
}

fn domain(facts: &mut Facts) -> &mut Domain {
    &mut facts.domains.as_mut().unwrap()[0]
}

fn backup(facts: &mut Facts) -> &mut ContinuousBackup {
    facts.backup.as_mut().unwrap()
}

fn policy(facts: &mut Facts, from: &str, to: &str) {
    domain(facts).policy = policy_file::parse(&POLICY.replace(from, to), 100).unwrap();
}

/// Asserts which verdicts differ from those of the unchanged cluster, and that only a failure fails the whole.
#[track_caller]
fn check(set: &str, change: impl FnOnce(&mut Facts), expected: &str) {
    let mut facts = cluster(set);
    change(&mut facts);
    let (before, after) = (Report::of(&cluster("")), Report::of(&facts));
    let changed = after
        .points
        .iter()
        .zip(before.points)
        .filter(|(new, old)| new.1.verdict != old.1.verdict);
    let changed = Vec::from_iter(changed.map(|((name, finding), _)| format!("{} {name}", finding.verdict.word())));
    assert_eq!(changed.join(", "), expected, "{set}\n{}", after.as_text());
    assert_eq!(after.passes(), !expected.contains("fail"));
}

#[test]
fn a_cluster_that_meets_the_checklist_is_told_what_was_not_checked() {
    expect![[r#"
        ok         health       this node is healthy, and all members answer
        ok         restart      the certificates and key files that a start reads are usable
        ok         domain       the cluster serves a.example
        ok         cores        the cluster has 3 cores in the zones z1, z2, z3
        ok         shards       the cores need no more than the present 16 shards
        ok         peer-tls     `peer.certificate` expires in 100 days
        ok         open-files   100 of at most 30000 files and connections are open
        ok         certificate  `tls.certificate` expires in 14 days
        ok         passwords    logins from other machines need TLS
        ok         rules        each domain has access rules
        ok         admin-port   only this machine reaches 127.0.0.1:5280
        ok         api-keys     the cluster has 2 API keys
        ok         secrets      this node runs no gateway that needs `gateway.secret`
        ok         federation   federation is off
        ok         history      each domain has topics without history, and topics that expire
        ok         streams      no stream grows without a limit
        ok         wills        wills wait 1m for devices that lose their node
        ok         backup       a restore from s3://backups reaches 2030-01-31T12:00:00.000Z
        unchecked  accounts     shared passwords are not visible: give each device its own account
        unchecked  addresses    no address has met its limits yet: set `edge.proxies` behind a load balancer, and size `limits.rate` for a NAT
        unchecked  machines     disks and time servers are not visible: use SSDs and NTP
        unchecked  alerts       monitoring is not visible: send the alerts to a person who has the runbook
        unchecked  restore      other clusters are not visible: try `heronry restore --rehearsal` with your saved secrets
        unchecked  failover     only your devices can show it: kill a core and drain an edge while they are connected

        node 0000000000000001: 0 fail, 0 warn, 6 unchecked, 18 ok
        the configuration of 10.0.0.2:5269, 10.0.0.3:5269 was not checked: run `heronry doctor` there too"#]].assert_eq(&Report::of(&cluster("")).as_text());
}

#[test]
fn the_manual_lists_the_same_points() {
    let page = include_str!("../../../../../docs/operate/production.md");
    let listed = page
        .lines()
        .filter_map(|line| Some(line.strip_prefix("- **")?.split_once("**")?.0));
    let checked = Report::of(&cluster("")).points.into_iter().map(|(name, _)| name);
    assert_eq!(Vec::from_iter(listed), Vec::from_iter(checked));
}

#[test]
#[rustfmt::skip]
fn risky_keys_are_found() {
    for (set, expected) in [
        ("tls.required=false", "fail passwords"),
        ("tls.required=false edge.c2s=127.0.0.1:5222 gateway.mqtt.listen=[::1]:1883", ""),
        ("gateway.mqtt.listen=0.0.0.0:1883", "fail passwords"),
        ("gateway.mqtt.listen=0.0.0.0:1883 edge.http_proxies=10.0.0.9", "fail passwords"),
        ("gateway.mqtt.listen=0.0.0.0:1883 edge.proxies=10.0.0.9", "warn passwords"),
        ("gateway.mqtt.listen_websocket=0.0.0.0:8083", "fail passwords"),
        ("edge.http=0.0.0.0:80 edge.http_proxies=10.0.0.9", "warn passwords"),
        ("gateway.amqp.listen=0.0.0.0:5672", "fail passwords, unchecked secrets"),
        ("admin.listen=10.0.0.1:5280", "fail admin-port"),
        ("admin.listen=0.0.0.0:5280 admin.tls=true", "warn admin-port"),
        ("admin.listen=10.0.0.1:5280 admin.tls=true", ""),
        ("trust.enabled=true", "warn secrets"),
        ("trust.enabled=true trust.secret_file=/secret", ""),
        ("federation.enabled=true", "fail federation"),
        ("federation.enabled=true federation.blocked_networks=10.0.0.0/8", "warn federation"),
        ("federation.enabled=true federation.blocked_networks=not-public", ""),
        ("federation.enabled=true federation.allow=b.example", ""),
        ("gateway.mqtt.will_grace=0s", "warn wills"),
        ("gateway.mqtt.will_grace=1ms", "warn wills"),
        ("gateway.mqtt.anonymous=true", "warn accounts"),
        ("auth.mechanisms=SCRAM-SHA-256,ANONYMOUS", "warn accounts"),
        ("auth.registration=true", "warn accounts"),
        ("limits.rate.enabled=false", "warn addresses"),
        ("roles=core", "unchecked certificate, unchecked passwords"),
        ("roles=edge", "unchecked wills"),
    ] {
        check(set, |_| (), expected);
    }
    check("gateway.http.listen_tls=0.0.0.0:443", |it| it.has_gateway_secret = true, "");
    check("gateway.mqtt.will_grace=0s gateway.mqtt.listen_tls=", |it| members(it).truncate(1), "warn cores");
}

#[test]
#[rustfmt::skip]
fn weaknesses_of_the_cluster_are_found() {
    check("", |it| it.status.set_health(Health::Degraded), "fail health");
    check("", |it| members(it)[2].alive = false, "fail health");
    check("", |it| domain(it).name = "localhost".into(), "warn domain");
    check("", |it| members(it)[2].roles = vec!["edge".into()], "warn cores");
    check("", |it| it.status.warnings = vec!["one machine has a majority".into()], "warn cores");
    check("", |it| members(it)[2].zone = "z1".into(), "warn cores");
    check("", |it| members(it)[2].address = "127.0.1.3:5269".into(), "warn cores");
    check("", |it| it.status.sharding.as_mut().unwrap().advice = "split".into(), "warn shards");
    check("", |it| it.status.resources.as_mut().unwrap().files_max = 4096, "warn open-files");
    check("", |it| it.status.resources.as_mut().unwrap().files_open = 20_001, "warn open-files");
    check("", |it| it.metrics = Ok(METRICS.replace("rate\"} 0", "rate\"} 3")), "warn addresses");
    check("", |it| it.api_keys = Ok(Some(0)), "warn api-keys");
    check("", |it| it.api_keys = Ok(None), "unchecked api-keys");
    check("", |it| it.streams = Ok(vec![stream("forever", "unlimited")]), "fail streams");
}

#[test]
#[rustfmt::skip]
fn missing_and_expiring_certificates_are_found() {
    check("", |it| it.files = Some(Err("backup.key is gone".into())), "fail restart");
    check("", |it| it.files = None, "unchecked restart");
    check("", |it| drop(it.keys.remove("tls.certificate")), "fail certificate");
    check("", |it| drop(it.keys.remove("peer.certificate")), "fail peer-tls");
    check("", |it| domain(it).has_certificate = false, "fail certificate");
    check("edge.c2s= edge.c2s_tls=", |it| domain(it).has_certificate = false, "");
    check("", |it| it.metrics = Ok(METRICS.replace("1209600", "1209599")), "warn certificate");
    check("", |it| it.metrics = Ok(METRICS.replace("8640000", "-1")), "fail peer-tls");
}

#[test]
fn open_and_unbounded_policies_are_found() {
    check("", |it| domain(it).policy.rules.clear(), "fail rules");
    check(
        "",
        |it| {
            policy(
                it,
                "['*'], allow = ['publish'], topics = ['a/${account}']",
                "['role:a'], allow = ['read'], things = ['*']",
            );
        },
        "fail rules",
    );
    check("", |it| domain(it).shards_behind = 1, "fail rules");
    for filter in ["#", "a/#", "a/+/do", "a/${client}"] {
        check("", |it| policy(it, "a/${account}", filter), "warn rules");
    }
    check("", |it| policy(it, "a/${account}", "+/${account}/#"), "");
    check("", |it| policy(it, "keep = 0", "keep = 9"), "warn history");
    check("", |it| policy(it, "1d", "never"), "warn history");
}

#[test]
fn a_backup_that_would_not_help_is_found() {
    for role in [BackupRole::Off, BackupRole::Unknown, BackupRole::Fenced] {
        check("", |it| backup(it).role = role, "fail backup");
    }
    check("", |it| backup(it).reaches = None, "fail backup");
    check("", |it| backup(it).problem = Some("down".into()), "fail backup");
    let open_gap = |from| BackupGap { from, until: None };
    check(
        "",
        |it| backup(it).gap = backup(it).reaches.map(open_gap),
        "fail backup",
    );
    check("", |it| backup(it).warnings.push("odd".into()), "warn backup");
    check("", |it| backup(it).url = Some("/backups".into()), "warn backup");
    check("", |it| drop(it.keys.remove("backup.key_file")), "warn backup");
}

#[test]
fn a_standby_leaves_policies_and_streams_to_its_original() {
    let follow = |facts: &mut Facts| {
        backup(facts).role = BackupRole::Standby;
        domain(facts).policy = Default::default();
        facts.streams = Err("this cluster is a standby".into());
    };
    check("", follow, "unchecked rules, unchecked history, unchecked streams");
}

#[test]
fn a_point_without_its_facts_does_not_pass() {
    check(
        "",
        |it| it.domains = Err("no leader".into()),
        "fail domain, fail certificate, fail rules, fail history",
    );
    check(
        "",
        |it| it.metrics = Ok(String::new()),
        "fail peer-tls, fail certificate, fail addresses",
    );
}

#[test]
fn keys_of_a_later_version_are_passed_over() {
    let keys = [("admin.later", "1"), ("admin.tls", "true")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert!(facts::configuration(&keys.into()).unwrap().admin.tls);
}
