//! Configuration checks. What types cannot say: keys that must fit each other, and keys that ask for what this version
//! cannot do.

use heronry_xmpp::jid::BareJid;

use super::{
    Config, Limits, Mechanism, Role, Telemetry, Tls,
    problem::{Problem, require, require_each},
};

/// Puts addresses into the form in which they are compared (RFC 7622).
pub(super) fn prepare(config: &mut Config) -> Result<(), Problem> {
    for domain in &mut config.domains {
        let prepared = BareJid::new(None, domain)
            .map_err(|error| ("domains", format!("names `{domain}`, which is not a domain: {error}")))?;
        prepared.domain().clone_into(domain);
    }
    if let Some(domain) = &mut config.auth.anonymous_domain {
        let prepared = BareJid::new(None, domain).ok();
        let served = prepared.filter(|prepared| config.domains.iter().any(|served| served == prepared.domain()));
        let Some(served) = served else {
            let problem = format!("names `{domain}`, which is not in `domains`");
            return Err(("auth.anonymous_domain", problem));
        };
        served.domain().clone_into(domain);
    }
    config.auth.prepare_outside()?;
    config.service_problem().map_or(Ok(()), Err)?;
    for admin in &mut config.auth.admins {
        let problem = match BareJid::parse(admin) {
            Ok(prepared) if prepared.local().is_some() => {
                prepared.as_str().clone_into(admin);
                continue;
            }
            Ok(_) => format!("names `{admin}`, which is a domain and not an account"),
            Err(error) => format!("names `{admin}`, which is not the address of an account: {error}"),
        };
        return Err(("auth.admins", problem));
    }
    Ok(())
}

/// Refuses values that do not make sense alone or together.
pub(super) fn values(config: &Config) -> Result<(), Problem> {
    let domains = &config.domains;
    require(!domains.is_empty(), "domains", "is empty: name at least one domain")?;
    for (index, domain) in domains.iter().enumerate() {
        if domains[..index].contains(domain) {
            return Err(("domains", format!("names `{domain}` twice")));
        }
    }
    let policies = config.archive.policies(domains);
    policies.map_err(|problem| ("archive.domains", problem))?;
    config.push.settings().map_err(|problem| ("push.services", problem))?;
    config.stated_data_policy()?;
    config.checked_components()?;
    let partners = config.pubsub.partners.as_deref().unwrap_or_default();
    let is_domain = |partner: &str| BareJid::new(None, partner).is_ok();
    require_each("pubsub.partners", partners, is_domain, "not a domain")?;
    let problem = "is empty: a cluster node is `edge`, `core` or both";
    require(!config.roles.is_empty(), "roles", problem)?;
    super::federation::check(config)?;
    let problem = "is empty: nobody could log in";
    require(!config.auth.mechanisms.is_empty(), "auth.mechanisms", problem)?;
    config.memory.check()?;
    config.admin.check()?;
    config.auth.jwt.check()?;
    config.auth.http.check()?;
    super::gateway::check(config)?;
    certificates(&config.tls)?;
    super::listeners::check_settings(config)?;
    config.check_http()?;
    config.check_upload()?;
    config.backup.check()?;
    for (key, networks) in [
        ("edge.banned", &config.edge.banned),
        ("edge.proxies", &config.edge.proxies),
        ("edge.http_proxies", &config.edge.http_proxies),
    ] {
        for network in networks {
            if let Err(problem) = network.parse::<heronry_cluster::bans::Network>() {
                return Err((key, format!("makes no sense: {problem}")));
            }
        }
    }
    config.registration.problem().map_or(Ok(()), Err)?;
    config.external_services.problem().map_or(Ok(()), Err)?;
    if let Some((key, address)) = config.contact.problem() {
        let problem = format!("names `{address}`, which is no URI such as `mailto:{address}`");
        return Err((key, problem));
    }
    telemetry(&config.telemetry)?;
    let is_record = (512..=16 << 10).contains(&config.tls.record_bytes_max);
    require(
        is_record,
        "tls.record_bytes_max",
        "must be between 512 bytes and 16 KiB",
    )?;
    sizes(&config.limits)?;
    counts(&config.limits)?;
    for (key, name) in [("peer.zone", &config.peer.zone), ("peer.machine", &config.peer.machine)] {
        let fits = name.len() <= heronry_cluster::map::TEXT_BYTES_MAX;
        require(fits, key, "must have at most 255 bytes")?;
    }
    let machine = &config.peer.machine;
    require(
        machine.trim() == machine && !machine.contains(char::is_control),
        "peer.machine",
        "must have no control character, and no space at either end",
    )?;
    for assignment in &config.peer.settings {
        if let Err(error) = heronry_cluster::map::Command::assignment(assignment) {
            return Err(("peer.settings", format!("cannot be used: {error}")));
        }
    }
    for (key, place) in [
        ("peer.advertise", &config.peer.advertise),
        ("edge.advertise", &config.edge.advertise),
        ("edge.advertise_tls", &config.edge.advertise_tls),
    ] {
        let problem = "must be a name or an IP address (IPv6 in brackets), a colon and a port";
        require(place.as_deref().is_none_or(is_place), key, problem)?;
    }
    let is_prompt = config.limits.shutdown_timeout <= std::time::Duration::from_secs(10);
    require(is_prompt, "limits.shutdown_timeout", "must be at most 10s")
}

/// Each file of `[tls]` has the others that it needs.
fn certificates(tls: &Tls) -> Result<(), Problem> {
    let (has_certificate, has_key) = (tls.certificate.is_some(), tls.key.is_some());
    let problem = "has no key: set `tls.key` too, to the same file if the key is in it";
    require(has_key || !has_certificate, "tls.certificate", problem)?;
    let problem = "has no certificate: set `tls.certificate` too";
    require(has_certificate || !has_key, "tls.key", problem)?;
    let has_further = !tls.further_certificates.is_empty();
    let problem = "adds to a certificate that is not there: set `tls.certificate` and `tls.key` first";
    require(has_certificate || !has_further, "tls.further_certificates", problem)?;
    let problem = "revokes certificates that nobody vouches for: set `tls.client_ca` too";
    require(
        tls.client_ca.is_some() || tls.client_crl.is_none(),
        "tls.client_crl",
        problem,
    )
}

/// The ratio is one, and the endpoint is a URL that fits the authority.
fn telemetry(telemetry: &Telemetry) -> Result<(), Problem> {
    let is_ratio = (0.0..=1.0).contains(&telemetry.sampling_ratio);
    require(is_ratio, "telemetry.sampling_ratio", "must be between 0 and 1")?;
    let endpoint = telemetry.otlp_endpoint.as_deref();
    let is_tls = endpoint.is_some_and(|endpoint| endpoint.starts_with("https://"));
    if let Some(endpoint) = endpoint.filter(|endpoint| !is_tls && !endpoint.starts_with("http://")) {
        let problem = format!("must be a URL such as `http://127.0.0.1:4317`, not `{endpoint}`");
        return Err(("telemetry.otlp_endpoint", problem));
    }
    let problem = "vouches for an endpoint without TLS: let `telemetry.otlp_endpoint` begin with `https://`";
    require(is_tls || telemetry.ca.is_none(), "telemetry.ca", problem)
}

/// Each size fits into those that carry it.
fn sizes(limits: &Limits) -> Result<(), Problem> {
    let is_payload = super::limits::PAYLOAD_BYTES.contains(&limits.payload_bytes_max);
    require(
        is_payload,
        "limits.payload_bytes_max",
        "must be between 1 KiB and 8 MiB",
    )?;
    let Limits {
        before_auth,
        edge,
        link,
        shard,
        ..
    } = limits;
    let early = ("limits.before_auth.stanza_bytes_max", before_auth.stanza_bytes_max);
    let stanza = ("limits.stanza_bytes_max", limits.stanza_bytes_max);
    let frame = ("limits.frame_bytes_max", limits.frame_bytes_max);
    let entry = ("limits.entry_bytes_max", limits.entry_bytes_max);
    let call = ("limits.link.call_bytes_max", link.call_bytes_max);
    let held = ("limits.edge.held_bytes_max", edge.held_bytes_max);
    for ((small, small_bytes), (large, large_bytes)) in [
        (early, stanza),
        (stanza, frame),
        (frame, entry),
        (frame, ("limits.link.queue_bytes_max", link.queue_bytes_max)),
        (entry, call),
        (call, ("limits.link.call_queue_bytes_max", link.call_queue_bytes_max)),
        (held, ("limits.shard.session_credit_bytes", shard.session_credit_bytes)),
    ] {
        if small_bytes >= large_bytes {
            let problem = format!("must be smaller than `{large}` ({small_bytes} bytes against {large_bytes})");
            return Err((small, problem));
        }
    }
    // Keys count a little more as a row than as keys, and the last account of a batch is beyond its bound.
    let fits = (1..=limits.entry_bytes_max / 2).contains(&limits.import_batch_bytes);
    let problem = "must be between 1 byte and half of `limits.entry_bytes_max`";
    require(fits, "limits.import_batch_bytes", problem)
}

/// Each number with a fixed range is within it.
fn counts(limits: &Limits) -> Result<(), Problem> {
    let (before_auth, problem) = (&limits.before_auth, "must be at least 1");
    require(limits.backup_shards_max > 0, "limits.backup_shards_max", problem)?;
    require(limits.import_batches_max > 0, "limits.import_batches_max", problem)?;
    let (shards, shards_max) = (limits.group.shards, heronry_cluster::map::SHARDS_MAX);
    if !(1..=shards_max).contains(&shards) {
        let problem = format!("must be 1 to {shards_max}, not {shards}");
        return Err(("limits.group.shards", problem));
    }
    // RFC 6120 §13.12: "the server MUST NOT enforce a limit smaller than 10,000 bytes".
    let is_enough = before_auth.stanza_bytes_max >= 10_000;
    let problem = "must be at least 10000 bytes (RFC 6120 §13.12)";
    require(is_enough, "limits.before_auth.stanza_bytes_max", problem)?;
    let within = |key: &'static str, value, (min, max), reason: &str| {
        let problem = format!("must be {min} to {max} ({reason}), not {value}");
        require((min..=max).contains(&value), key, &problem)
    };
    let (sasl, bind) = (before_auth.sasl_retries_max.into(), before_auth.bind_retries_max.into());
    within("limits.before_auth.sasl_retries_max", sasl, (2, 5), "RFC 6120 §6.4.5")?;
    within("limits.before_auth.bind_retries_max", bind, (5, 10), "RFC 6120 §7.7.3")?;
    let reason = "a stream has at most 32 frames under way";
    within("limits.edge.frames_max", limits.edge.frames_max, (1, 32), reason)
}

/// Whether others can be told to connect there (RFC 6120 §4.9.3.19).
fn is_place(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let is_host = match host.strip_prefix('[') {
        Some(rest) => rest
            .strip_suffix(']')
            .is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok()),
        None => !host.is_empty() && host.len() <= 253 && !host.contains([':', '/', '@', ' ']),
    };
    is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Refuses what is written correctly and asks for something that does not exist yet: ignoring it would be worse.
pub(super) fn runnable(config: &Config) -> Result<(), Problem> {
    let profiles = config.things.read_profiles();
    profiles.map_err(|problem| ("things.profiles", problem))?;
    let peer = &config.peer;
    let files = [&peer.certificate, &peer.key, &peer.ca];
    let has_tls = files.iter().all(|file| file.is_some());
    let reachable = peer
        .listen
        .is_some_and(|listen| !listen.ip().to_canonical().is_loopback());
    let asked = [
        (
            !config.roles.contains(&Role::Core) && peer.seeds.is_empty(),
            "roles",
            "has no `core`, and there is no other node to hold shards: name one in `peer.seeds`",
        ),
        (
            !peer.seeds.is_empty() && peer.listen.is_none(),
            "peer.seeds",
            "needs an address where the others reach this node: set `peer.listen`",
        ),
        (
            config.edge.location && config.edge.advertise.is_none() && config.edge.advertise_tls.is_none(),
            "edge.location",
            "needs an address that devices can be told: set `edge.advertise` or `edge.advertise_tls`",
        ),
        (
            peer.bootstrap.is_some() && peer.seeds.is_empty(),
            "peer.bootstrap",
            "needs the nodes that found the cluster together: name them in `peer.seeds`",
        ),
        (
            peer.listen.is_some_and(|listen| listen.ip().is_unspecified()) && peer.advertise.is_none(),
            "peer.listen",
            "is not an address that others can connect to: set `peer.advertise` to one",
        ),
        (
            files.iter().any(|file| file.is_some()) && !has_tls,
            "peer.certificate",
            "needs all three: `peer.certificate`, `peer.key` and `peer.ca`",
        ),
        (
            reachable && !has_tls && !peer.insecure,
            "peer.listen",
            "can be reached by other machines, and anybody could be a node: set `peer.certificate`, `peer.key` and `peer.ca`, or `peer.insecure = true`",
        ),
        (
            config.auth.mechanisms == [Mechanism::Plain] && !config.tls.required,
            "auth.mechanisms",
            "offers PLAIN alone, which is never offered without TLS: set `tls.required = true` or add a SCRAM mechanism",
        ),
    ];
    asked
        .into_iter()
        .try_for_each(|(asked, key, problem)| require(!asked, key, problem))
}
