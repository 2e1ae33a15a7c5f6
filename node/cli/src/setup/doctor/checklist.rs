//! The checklist for production: a function from facts to a finding for each point, without I/O.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use heronry_broker::policy::{PartyKind, PartyRow, RuleRow};
use heronry_node_admin::backup::continuous::BackupRole;
use heronry_node_config::{Mechanism, Role, gateway};
use heronry_proto::admin::Health;

use super::{
    facts::{Answer, Domain, Facts},
    finding::{Finding, Verdict, fail, listed, ok, unchecked, warn},
};
use crate::{backups::standby, output::counted};

type Check = fn(&Facts) -> Answer<Finding>;

/// The points, in the order of `docs/operate/production.md`. Scripts read the names.
const POINTS: &[(&str, Check)] = &[
    ("health", health),
    ("restart", restart),
    ("domain", domain),
    ("cores", cores),
    ("shards", shards),
    ("peer-tls", peer_tls),
    ("open-files", open_files),
    ("certificate", certificate),
    ("passwords", passwords),
    ("rules", rules),
    ("admin-port", admin_port),
    ("api-keys", api_keys),
    ("secrets", secrets),
    ("federation", federation),
    ("history", history),
    ("streams", streams),
    ("wills", wills),
    ("backup", backup),
    ("accounts", accounts),
    ("addresses", addresses),
    ("machines", |_| {
        unchecked("disks and time servers are not visible", "use SSDs and NTP")
    }),
    ("alerts", |_| {
        unchecked(
            "monitoring is not visible",
            "send the alerts to a person who has the runbook",
        )
    }),
    ("restore", |_| {
        unchecked(
            "other clusters are not visible",
            "try `heronry restore --rehearsal` with your saved secrets",
        )
    }),
    ("failover", |_| {
        unchecked(
            "only your devices can show it",
            "kill a core and drain an edge while they are connected",
        )
    }),
];

/// A certificate with less time left is overdue for renewal, as a node's log says too.
const RENEW_WITHIN_DAYS: u64 = 14;

/// A limit of open files up to this is the kernel's default, which has not been raised.
const DEFAULT_FILES_MAX: u64 = 4096;

/// Hardly a device is back sooner after a restart.
const WILL_GRACE_MIN: Duration = Duration::from_secs(5);

/// A finding for each point. A point fails if the broker should have told its facts and has not.
pub(super) fn findings(facts: &Facts) -> Vec<(&'static str, Finding)> {
    let unanswered = |reason| Finding {
        verdict: Verdict::Fail,
        fact: format!("the broker gave no answer ({reason})"),
        advice: Some("check again when it is healthy"),
    };
    Vec::from_iter(
        POINTS
            .iter()
            .map(|(name, check)| (*name, check(facts).unwrap_or_else(unanswered))),
    )
}

fn health(facts: &Facts) -> Answer<Finding> {
    if facts.status.health() != Health::Healthy {
        return fail(facts.status.problems.join("; "), "see `heronry status` and the runbook");
    }
    let dead = facts.members.as_ref()?.iter().filter(|member| !member.alive);
    match listed(dead.map(|member| &member.address)) {
        Some(dead) => fail(
            format!("no answer comes from {dead}"),
            "start the node, or use `heronry cluster evict`",
        ),
        None => ok("this node is healthy, and all members answer"),
    }
}

fn restart(facts: &Facts) -> Answer<Finding> {
    match &facts.files {
        Some(Ok(())) => ok("the certificates and key files that a start reads are usable"),
        Some(Err(problem)) => fail(problem, "mend that before the next start"),
        None => unchecked(
            "this command has another configuration than the running node",
            "run `heronry config check` on the node's file",
        ),
    }
}

fn domain(facts: &Facts) -> Answer<Finding> {
    match domains_where(facts, |domain| domain.name != "localhost")? {
        Some(domains) => ok(format!("the cluster serves {domains}")),
        None => warn(
            "the only domain is localhost",
            "set `domains` before you add accounts, which cannot be renamed",
        ),
    }
}

fn cores(facts: &Facts) -> Answer<Finding> {
    let members = facts.members.as_ref()?.iter();
    let cores = Vec::from_iter(members.filter(|member| member.roles.iter().any(|role| role == Role::Core.name())));
    let has = format!("the cluster has {}", counted(cores.len(), "core"));
    if cores.len() < 3 {
        return warn(has, "run three to survive the loss of one");
    }
    if !facts.status.warnings.is_empty() {
        return warn(
            facts.status.warnings.join("; "),
            "see the machines in `heronry cluster status`",
        );
    }
    if cores.iter().any(|core| core.address.parse().is_ok_and(is_loopback)) {
        return warn(
            format!("{has} at loopback addresses, so on one machine"),
            "give each its own",
        );
    }
    let zones = BTreeSet::from_iter(cores.iter().map(|core| &core.zone).filter(|zone| !zone.is_empty()));
    match listed(&zones) {
        Some(names) if zones.len() >= 3 => ok(format!("{has} in the zones {names}")),
        _ => warn(
            format!("{has} in fewer than three zones"),
            "spread them, and set `peer.zone`",
        ),
    }
}

fn shards(facts: &Facts) -> Answer<Finding> {
    let sharding = facts
        .status
        .sharding
        .as_ref()
        .ok_or("this node belongs to no cluster")?;
    match sharding.advice.as_str() {
        "" => ok(format!(
            "the cores need no more than the present {}",
            counted(sharding.shards, "shard")
        )),
        advice => warn(advice, "see `heronry cluster split --help`"),
    }
}

fn peer_tls(facts: &Facts) -> Answer<Finding> {
    match facts.config.peer.listen {
        Some(_) if facts.is_set("peer.certificate") => expiry(facts, "peer.certificate", "link"),
        Some(address) if !is_loopback(address) => fail(
            format!("any machine that reaches {address} can join"),
            "set `peer.certificate`, `peer.key` and `peer.ca`",
        ),
        _ => ok("no other machine can connect as a node"),
    }
}

fn open_files(facts: &Facts) -> Answer<Finding> {
    let resources = facts.status.resources.unwrap_or_default();
    let (open, max) = (resources.files_open, resources.files_max);
    let fact = format!("{open} of at most {max} files and connections are open");
    // When one of three edges dies, each of the others gets half as many connections again.
    match max <= DEFAULT_FILES_MAX || open + open / 2 > max {
        true => warn(fact, "raise LimitNOFILE or `ulimit -n`"),
        false => ok(fact),
    }
}

fn certificate(facts: &Facts) -> Answer<Finding> {
    if !is_edge(facts) {
        return ask_an_edge();
    }
    if !facts.is_set("tls.certificate") {
        return fail(
            "devices see a self-signed certificate",
            "set `tls.certificate` and `tls.key`",
        );
    }
    match domains_where(facts, |domain| !domain.has_certificate)? {
        Some(domains) if facts.config.needs_certificates_for_domains() => fail(
            format!("no certificate is for {domains}"),
            "add one to `tls.further_certificates`",
        ),
        _ => expiry(facts, "tls.certificate", "tls"),
    }
}

fn passwords(facts: &Facts) -> Answer<Finding> {
    if !is_edge(facts) {
        return ask_an_edge();
    }
    let config = &facts.config;
    let reachable = config
        .listeners()
        .into_iter()
        .filter(|(_, address)| !is_loopback(*address));
    let keys = BTreeSet::from_iter(reachable.map(|(key, _)| key));
    if keys.contains("edge.c2s") && !config.tls.required {
        return fail("XMPP clients may log in without TLS", "set `tls.required = true`");
    }
    let is_clear = |key: &&str| {
        let is_of_gateway = key.starts_with("gateway.") && key.contains(".listen") && !key.ends_with("_tls");
        is_of_gateway || matches!(*key, "edge.http" | "component.listen")
    };
    let has_proxy = |key: &&str| {
        let is_http = matches!(*key, "edge.http" | "gateway.mqtt.listen_websocket");
        !config.edge.proxies.is_empty() || (is_http && !config.edge.http_proxies.is_empty())
    };
    let (proxied, direct): (Vec<_>, Vec<_>) = keys.into_iter().filter(is_clear).partition(has_proxy);
    match (listed(direct), listed(proxied)) {
        (Some(keys), _) => fail(
            format!("there is no TLS at {keys}"),
            "use the key for TLS instead, such as `listen_tls`",
        ),
        (_, Some(keys)) => warn(
            format!("there is no TLS at {keys}"),
            "admit only a proxy that ends TLS there",
        ),
        (None, None) => ok("logins from other machines need TLS"),
    }
}

fn rules(facts: &Facts) -> Answer<Finding> {
    if facts.is_standby() {
        return ask_the_original();
    }
    if let Some(domains) = domains_where(facts, |domain| domain.policy.rules.is_empty())? {
        return fail(
            format!("no access rule protects the topics of {domains}"),
            "add rules with `heronry apply`",
        );
    }
    if let Some(domains) = domains_where(facts, |domain| domain.shards_behind > 0)? {
        return fail(
            format!("some shards have an earlier policy of {domains}"),
            "apply it again",
        );
    }
    let is_anybody = |who: &PartyRow| matches!(who.kind(), PartyKind::Everybody | PartyKind::Anonymous);
    // A client chooses its own identifier, so that placeholder confines nobody.
    let is_shared = |filter: &String| {
        let filter = filter.replace("${client}", "+");
        filter.contains(['+', '#']) && !filter.contains("${")
    };
    let is_wide = |rule: &RuleRow| !rule.denies && rule.who.iter().any(is_anybody) && rule.topics.iter().any(is_shared);
    match domains_where(facts, |domain| domain.policy.rules.iter().any(is_wide))? {
        Some(domains) => warn(
            format!("a rule of {domains} opens the same range of topics to every client"),
            "narrow it with ${account} or a role, unless all may use each other's",
        ),
        None => ok("each domain has access rules"),
    }
}

fn admin_port(facts: &Facts) -> Answer<Finding> {
    let address = facts.config.admin.listen;
    let is_private = match address.ip().to_canonical() {
        IpAddr::V4(ip) => ip.is_private(),
        IpAddr::V6(ip) => ip.is_unique_local(),
    };
    match (facts.config.admin.tls, is_private) {
        _ if is_loopback(address) => ok(format!("only this machine reaches {address}")),
        (false, _) => fail(format!("{address} takes tokens without TLS"), "set `admin.tls = true`"),
        (true, false) => warn(
            format!("{address} may be public, and /metrics needs no token"),
            "use a private address or a firewall",
        ),
        (true, true) => ok(format!("{address} is private and has TLS")),
    }
}

fn api_keys(facts: &Facts) -> Answer<Finding> {
    match facts.api_keys.clone()? {
        _ if facts.is_set("admin.oidc.issuer") => ok("people log in with OpenID Connect"),
        None => unchecked("your role may not list API keys", "run this as an administrator"),
        Some(0) => warn(
            "all operators share the admin token",
            "give each a key with `heronry api-key add`",
        ),
        Some(count) => ok(format!("the cluster has {}", counted(count, "API key"))),
    }
}

fn secrets(facts: &Facts) -> Answer<Finding> {
    if facts.config.trust.enabled && !facts.is_set("trust.secret_file") {
        return warn(
            "a restore would lose the trust provider's signing key",
            "set `trust.secret_file`",
        );
    }
    match gateway::list::enabled(&facts.config.gateway).next() {
        _ if facts.has_gateway_secret => ok("this node has a `gateway.secret`, which is not compared with others'"),
        None => ok("this node runs no gateway that needs `gateway.secret`"),
        Some(_) => unchecked(
            "the admin port does not show `gateway.secret`",
            "set it before you hand out tokens",
        ),
    }
}

fn federation(facts: &Facts) -> Answer<Finding> {
    let federation = &facts.config.federation;
    if !federation.enabled {
        return ok("federation is off");
    }
    if !federation.allow.iter().any(|domain| domain == "*") {
        return ok("`federation.allow` names the partners");
    }
    if federation
        .blocked_networks
        .iter()
        .any(|network| network == "not-public")
    {
        return ok("federation reaches only public networks");
    }
    let advice = "name partners in `federation.allow`, or add `not-public` to `federation.blocked_networks`";
    match facts.is_set("federation.blocked_networks") {
        true => warn(
            "strangers can make an edge connect to each network that you have not blocked",
            advice,
        ),
        false => fail("strangers can make an edge connect to private networks", advice),
    }
}

fn history(facts: &Facts) -> Answer<Finding> {
    if facts.is_standby() {
        return ask_the_original();
    }
    let is_bounded = |domain: &Domain| {
        let topics = &domain.policy.topics;
        let mut expiries = topics.iter().filter_map(|topic| topic.expire_after_seconds);
        topics.iter().any(|topic| topic.keep == Some(0)) && expiries.any(|seconds| seconds > 0)
    };
    match domains_where(facts, |domain| !is_bounded(domain))? {
        Some(domains) => warn(
            format!("all topics of {domains} keep history, or none expires"),
            "give telemetry `keep = 0` and an `expire_after` in the policy",
        ),
        None => ok("each domain has topics without history, and topics that expire"),
    }
}

fn streams(facts: &Facts) -> Answer<Finding> {
    if facts.is_standby() {
        return ask_the_original();
    }
    let streams = facts.streams.as_ref()?.iter();
    let unbounded = streams.filter(|stream| stream.max_age == "forever" && stream.max_bytes == "unlimited");
    match listed(unbounded.map(|stream| format!("{}/{}", stream.domain, stream.name))) {
        Some(names) => fail(
            format!("{names} can fill the disk"),
            "set --max-age or --max-bytes with `heronry stream change`",
        ),
        None => ok("no stream grows without a limit"),
    }
}

fn wills(facts: &Facts) -> Answer<Finding> {
    let mqtt = &facts.config.gateway.mqtt;
    if !facts.config.roles.contains(&Role::Core) {
        return unchecked("this node is no core", "run this at a core");
    }
    if mqtt.will_grace >= WILL_GRACE_MIN {
        return ok(format!(
            "wills wait {} for devices that lose their node",
            heronry_node_config::duration_text(mqtt.will_grace)
        ));
    }
    if mqtt.listeners().next().is_none() && facts.members.as_ref()?.len() == 1 {
        return ok("MQTT is off");
    }
    warn(
        "a restart publishes the wills of a node's MQTT clients",
        "set `gateway.mqtt.will_grace` to the time that devices need to come back",
    )
}

fn backup(facts: &Facts) -> Answer<Finding> {
    let backup = facts.backup.as_ref()?;
    match backup.role {
        BackupRole::Off => {
            return fail(
                "there is no continuous backup",
                "set `backup.to` and `backup.key_file` at all nodes",
            );
        }
        BackupRole::Unknown => return Err("the state of the backup is not known yet".to_owned()),
        _ => {}
    }
    let (state, advice) = (standby::described(backup), "see `heronry status` and the runbook");
    if let Some(problem) = &backup.problem {
        return fail(problem, advice);
    }
    if !standby::is_current(backup) {
        return fail(state, advice);
    }
    if !backup.warnings.is_empty() {
        return warn(backup.warnings.join("; "), advice);
    }
    if facts.is_set("backup.to") && !facts.is_set("backup.key_file") {
        return warn(
            "the backup is not encrypted",
            "set `backup.key_file`, and a new path in `backup.to`",
        );
    }
    match backup.url.as_deref().filter(|url| !url.starts_with("s3://")) {
        Some(path) => warn(
            format!("the backup is in the directory {path}"),
            "make sure that it outlives this machine",
        ),
        None => ok(state),
    }
}

fn accounts(facts: &Facts) -> Answer<Finding> {
    let (config, advice) = (&facts.config, "give each device its own account");
    let open = [
        ("gateway.mqtt.anonymous", config.gateway.mqtt.anonymous),
        (
            "auth.mechanisms",
            config.auth.mechanisms.contains(&Mechanism::Anonymous),
        ),
        ("auth.registration", config.auth.registration),
    ];
    match listed(open.iter().filter(|(_, is_open)| *is_open).map(|(key, _)| key)) {
        Some(keys) => warn(format!("strangers can log in because of {keys}"), advice),
        None => unchecked("shared passwords are not visible", advice),
    }
}

fn addresses(facts: &Facts) -> Answer<Finding> {
    if !is_edge(facts) {
        return ask_an_edge();
    }
    if !facts.config.limits.rate.enabled {
        return warn(
            "no rate limit stops the guessing of passwords",
            "set `limits.rate.enabled = true`",
        );
    }
    let refused = |reason| {
        facts.metric(&format!(
            "heronry_edge_connections_refused_total{{reason=\"{reason}\"}}"
        ))
    };
    let advice = "set `edge.proxies` behind a load balancer, and size `limits.rate` for a NAT";
    match (refused("address")? + refused("rate")? + refused("failed-logins")?) as u64 {
        0 => unchecked("no address has met its limits yet", advice),
        count => warn(
            format!("the limits of an address have refused {}", counted(count, "connection")),
            advice,
        ),
    }
}

/// The finding about the certificate in `key`, whose metric is of `area`.
fn expiry(facts: &Facts, key: &str, area: &str) -> Answer<Finding> {
    let seconds = facts.metric(&format!("heronry_{area}_certificate_expires_in_seconds"))?;
    let days = seconds as u64 / (24 * 3600);
    let fact = format!("`{key}` expires in {}", counted(days, "day"));
    match days {
        _ if seconds <= 0.0 => fail(format!("`{key}` has expired"), "renew it"),
        ..RENEW_WITHIN_DAYS => warn(fact, "renew it"),
        _ => ok(fact),
    }
}

fn is_edge(facts: &Facts) -> bool {
    facts.config.roles.contains(&Role::Edge)
}

fn ask_an_edge() -> Answer<Finding> {
    unchecked("this node is no edge", "run this at an edge")
}

fn ask_the_original() -> Answer<Finding> {
    unchecked("a standby has the settings of its original", "run this there")
}

fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

fn domains_where(facts: &Facts, holds: impl Fn(&Domain) -> bool) -> Answer<Option<String>> {
    let domains = facts.domains.as_ref()?.iter();
    Ok(listed(
        domains.filter(|domain| holds(domain)).map(|domain| &domain.name),
    ))
}
