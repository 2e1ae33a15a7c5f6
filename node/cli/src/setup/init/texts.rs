//! Texts of the files: a node's configuration, the apply file, and the drop-in for systemd.

use std::net::{Ipv4Addr, SocketAddr};

use toml::Value;

use super::plan::{Backup, Certificate, Host, Node, Plan};

/// The port at which nodes reach each other, as in the manual and the chart.
pub(super) const PEER_PORT: u16 = 5269;

/// `heronry.toml`. Each text of the operator goes through [`Value`], which quotes it.
pub(super) fn configuration(plan: &Plan, node: &Node, gateway_secret: &str) -> String {
    let [domain, data] = [&plan.domain, &node.data].map(|text| Value::from(text.as_str()));
    let [certificate, key] = match &plan.certificate {
        Certificate::InPlace { chain, key } => [chain, key].map(|path| Value::from(path.as_str())),
        _ => ["server.pem"; 2].map(|name| file(node, name)),
    };
    let ip = node.listens_at();
    let [mqtt, c2s, c2s_tls] = [8883, 5222, 5223].map(|port| SocketAddr::new(ip, port));
    let admin = SocketAddr::new(
        if ip.is_loopback() {
            ip
        } else {
            Ipv4Addr::LOCALHOST.into()
        },
        5280,
    );
    let (backup, peer) = (backup(plan, node), peer(plan, node).unwrap_or_default());
    format!(
        r#"# The configuration of one node. It has a secret, so keep it out of version control.
# `heronry config show` explains every key. A change needs a restart.

# Accounts belong to their domain, and are not renamed with it.
domains = [{domain}]

[storage]
data = {data}

# The caches follow a container's limit of memory, unless this is set.
# [memory]
# budget = "2GiB"

[tls]
# The node notices a renewal without a restart.
certificate = {certificate}
key = {key}

[gateway]
# The same on all nodes. A change voids the tokens and webhooks of the gateways.
secret = "{gateway_secret}"

[gateway.mqtt]
listen_tls = ["{mqtt}"]
# A device that loses its node causes no will if it is back within this time.
will_grace = "60s"

[edge]
# XMPP with STARTTLS, and with direct TLS. An empty list opens no port.
c2s = ["{c2s}"]
c2s_tls = ["{c2s_tls}"]
# Load balancers, which have to send the PROXY protocol.
# proxies = ["10.0.1.0/24"]

[admin]
# Commands, the console, /readyz and /metrics. For Prometheus or a load balancer, use a private address and TLS.
listen = "{admin}"
# tls = true
{backup}{peer}"#
    )
}

/// `cluster.toml`, for `heronry apply`.
pub(super) fn apply_file(plan: &Plan) -> String {
    include_str!("cluster.toml").replace("\"DOMAIN\"", &Value::from(plan.domain.as_str()).to_string())
}

/// `service.conf`: what the node needs beyond the package's unit.
pub(super) fn drop_in(plan: &Plan, node: &Node) -> String {
    let mut text = "# The service can write only /var/lib/heronry and its ReadWritePaths.\n[Service]\n".to_owned();
    for path in plan.further_directories(node) {
        let path = path.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
        text += &format!("ReadWritePaths=\"{path}\"\n");
    }
    if matches!(plan.backup, Backup::S3(_)) {
        text += &format!("EnvironmentFile={}/backup.env\n", node.read_from);
    }
    text
}

fn backup(plan: &Plan, node: &Node) -> String {
    let mut target = match plan.backup.target() {
        Some(target) => format!("to = {}", Value::from(target)),
        None => "# to = \"s3://BUCKET/PATH\"".to_owned(),
    };
    if let Some(endpoint) = &plan.s3_endpoint {
        target += &format!("\ns3_endpoint = {}", Value::from(endpoint.trim()));
    }
    let key = file(node, "backup.key");
    format!(
        r#"
[backup]
# A bucket, or a directory that all nodes share. It needs room for a copy of the data for each day, and all changes.
{target}
keep = "7d"
# Nothing can be restored without this file: keep a copy elsewhere.
key_file = {key}
"#
    )
}

/// `None` for a single node.
fn peer(plan: &Plan, node: &Node) -> Option<String> {
    let host = node.host.as_ref().filter(|_| plan.nodes.len() > 1)?;
    let own = host.with_port(PEER_PORT);
    let listen = match host {
        Host::Address(_) => format!("listen = \"{own}\""),
        Host::Name(_) => format!("listen = \"0.0.0.0:{PEER_PORT}\"\nadvertise = \"{own}\""),
    };
    let seeds = Value::from(Vec::from_iter(plan.hosts().map(|host| host.with_port(PEER_PORT))));
    // All nodes of one machine have the same zone.
    let zone = match node.listens_at().is_loopback() {
        true => String::new(),
        false => host.to_string(),
    };
    let [pem, ca] = ["peer.pem", "peer-ca.pem"].map(|name| file(node, name));
    Some(format!(
        r#"
[peer]
{listen}
# These nodes found the cluster once all three run with empty data directories.
seeds = {seeds}
bootstrap = 3
# Replicas go to different zones. Name this machine's rack or availability zone.
zone = "{zone}"
# The machine is detected. Name it if virtual machines share a host, and give all of its nodes the same zone.
# machine = "host-1"
# Every holder of a certificate of this authority can join as a node.
ca = {ca}
certificate = {pem}
key = {pem}
"#
    ))
}

fn file(node: &Node, name: &str) -> Value {
    format!("{}/{name}", node.read_from).into()
}
