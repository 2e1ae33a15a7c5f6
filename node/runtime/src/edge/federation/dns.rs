//! DNS for federation: service records (RFC 2782, XEP-0368), addresses and TLSA records (RFC 7673).
//!
//! The system's name servers are asked, and caching and DNSSEC validation are left to them. Their verdict is the AD bit
//! of an answer (RFC 6840 §5.7).

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures::StreamExt as _;
use heronry_broker::federation::{Failure, Step};
use heronry_cluster::bans::Network;
use heronry_node_clock::SystemRandom;
use heronry_node_config::{self as config, StartError};
use heronry_xmpp::random::Random as _;
use hickory_resolver::config::{NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::{DnsError, DnsHandle as _, NetError, runtime::TokioRuntimeProvider};
use hickory_resolver::proto::op::{DnsRequest, DnsRequestOptions, Query, ResponseCode};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use hickory_resolver::{Hosts, NameServerPool, PoolContext, TlsConfig, system_conf};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::certificate::Tlsa;

/// The port of a domain without service records (RFC 6120 §3.2.2).
const PORT: u16 = 5269;

/// Targets of a domain that are tried, and addresses of each family of a target.
const TARGETS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 4;

/// A stub resolver.
pub(super) struct Resolver {
    servers: Vec<NameServerConfig>,
    context: Arc<PoolContext>,
    hosts: Hosts,
    /// Whether the AD bit is believed.
    validates: bool,
    blocked: Vec<Network>,
    /// Queries have a thread of their own: the attempts for many dead domains must not wait in line with stanzas.
    thread: Handle,
    /// The thread ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

/// A server of a domain.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) priority: u16,
    /// In A-labels, without the final dot.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) direct_tls: bool,
    /// The service record is signed, so the host may stand for the domain (RFC 7673 §4.1).
    pub(super) secure: bool,
    /// The query for service records was not answered: the domain may have other servers.
    is_guess: bool,
}

/// An address of a server, with the TLSA records that its certificate has to match.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub(super) target: Target,
    pub(super) address: SocketAddr,
    pub(super) tlsa: Vec<Tlsa>,
}

#[derive(Default)]
struct Answer {
    records: Vec<RData>,
    secure: bool,
}

impl Resolver {
    /// Reads `/etc/resolv.conf` and `/etc/hosts`.
    pub(super) fn of_system(config: &config::Federation) -> Result<Self, StartError> {
        let failed = |error| StartError::Failed(format!("the resolver cannot be set up: {error}"));
        let (system, options) = system_conf::read_system_conf().unwrap_or_else(|error| {
            // As resolv.conf(5) has it.
            tracing::warn!(%error, "/etc/resolv.conf gives no name server: federation asks this machine");
            let local = NameServerConfig::udp_and_tcp(Ipv4Addr::LOCALHOST.into());
            (ResolverConfig::from_name_servers(vec![local]), ResolverOpts::default())
        });
        let is_local = system.name_servers.iter().all(|server| server.ip.is_loopback());
        let (thread, stop) = start_thread().map_err(NetError::from).map_err(failed)?;
        Ok(Self {
            thread,
            _stop: stop,
            servers: system.name_servers,
            context: Arc::new(PoolContext::new(options, TlsConfig::new().map_err(failed)?)),
            hosts: Hosts::from_system().unwrap_or_default(),
            validates: config.dnssec.unwrap_or(is_local),
            blocked: config.blocked_networks(),
        })
    }

    /// The servers of a domain, given in A-labels, in the order in which they are tried.
    pub(super) async fn targets(&self, domain: &str) -> Result<Vec<Target>, Failure> {
        let mut fallback = Target {
            priority: 0,
            host: domain.to_owned(),
            port: PORT,
            direct_tls: false,
            secure: false,
            is_guess: false,
        };
        if domain.parse::<IpAddr>().is_ok() {
            return Ok(vec![fallback]);
        }
        let service = async |name| self.query(&format!("_{name}._tcp.{domain}"), RecordType::SRV).await;
        let (direct, starttls) = tokio::join!(service("xmpps-server"), service("xmpp-server"));
        let (mut targets, mut is_refused) = (Vec::new(), false);
        for (direct_tls, answer) in [(true, direct), (false, starttls)] {
            // RFC 7673 §3.1: this is how a forged answer shows.
            if self.validates
                && matches!(
                    answer,
                    Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::ServFail)))
                )
            {
                return Err(Failure::temporary(
                    Step::Dns,
                    "the name server fails for the SRV records",
                ));
            }
            fallback.is_guess |= answer.is_err();
            let Answer { records, secure } = answer.unwrap_or_default();
            for record in records {
                let RData::SRV(srv) = record else { continue };
                if srv.target.is_root() {
                    is_refused |= !direct_tls;
                    continue;
                }
                let host = srv.target.to_ascii().trim_end_matches('.').to_owned();
                let target = Target {
                    priority: srv.priority,
                    host,
                    port: srv.port,
                    direct_tls,
                    secure,
                    is_guess: false,
                };
                targets.push((target, lot(srv.weight)));
            }
        }
        targets.sort_by(|(a, a_lot), (b, b_lot)| a.priority.cmp(&b.priority).then(a_lot.total_cmp(b_lot)));
        match (targets.is_empty(), is_refused) {
            (false, _) => Ok(targets
                .into_iter()
                .take(TARGETS_MAX)
                .map(|(target, _)| target)
                .collect()),
            (true, true) => Err(Failure::permanent(
                Step::Dns,
                "the SRV record says that the domain does not federate",
            )),
            (true, false) => Ok(vec![fallback]),
        }
    }

    /// The endpoints of a server; at least one.
    pub(super) async fn endpoints(&self, target: &Target) -> Result<Vec<Endpoint>, Failure> {
        let (addresses, secure) = self.addresses(&target.host).await.map_err(|failure| Failure {
            permanent: failure.permanent && !target.is_guess,
            ..failure
        })?;
        // RFC 7673 §3.2.
        let tlsa = if target.secure && secure {
            self.tlsa(target).await?
        } else {
            Vec::new()
        };
        let endpoint = |ip| Endpoint {
            target: target.clone(),
            address: SocketAddr::new(ip, target.port),
            tlsa: tlsa.clone(),
        };
        Ok(addresses.into_iter().map(endpoint).collect())
    }

    /// The addresses of a host that may be connected to, and whether they are signed.
    pub(super) async fn addresses(&self, host: &str) -> Result<(Vec<IpAddr>, bool), Failure> {
        let (mut addresses, secure) = match self.without_dns(host) {
            known if known.is_empty() => self.query_addresses(host).await?,
            known => (known, false),
        };
        let contains =
            |network: &Network, ip: IpAddr| Network::new(ip.to_canonical(), network.prefix()) == Some(*network);
        // Behind NAT64, a network that is larger than the prefix says nothing about the host.
        let blocks = |network: &Network, ip: IpAddr| match heronry_gateway::behind_nat64(ip) {
            Some(host) => contains(network, host.into()) || (network.prefix() >= 96 && contains(network, ip)),
            None => contains(network, ip),
        };
        addresses.retain(|ip| !self.blocked.iter().any(|network| blocks(network, *ip)));
        if addresses.is_empty() {
            return Err(Failure::permanent(
                Step::Dns,
                format_args!("{host} is in federation.blocked_networks"),
            ));
        }
        Ok((addresses, secure))
    }

    /// The signed and usable TLSA records of a server (RFC 7673 §3.3).
    pub(super) async fn tlsa(&self, target: &Target) -> Result<Vec<Tlsa>, Failure> {
        let name = format!("_{}._tcp.{}", target.port, target.host);
        let answer = self.query(&name, RecordType::TLSA).await;
        let Answer { records, secure } = answer.map_err(|error| unanswered(&name, &error))?;
        let usable = |record| match record {
            RData::TLSA(tlsa) if secure => Tlsa::new(
                tlsa.cert_usage.into(),
                tlsa.selector.into(),
                tlsa.matching.into(),
                tlsa.cert_data,
            ),
            _ => None,
        };
        Ok(records.into_iter().filter_map(usable).collect())
    }

    /// Whether answers can be known to be signed.
    pub(super) fn validates(&self) -> bool {
        self.validates
    }

    /// The address that a host is, or those that `/etc/hosts` has for it.
    fn without_dns(&self, host: &str) -> Vec<IpAddr> {
        let listed = |type_| self.hosts.lookup_static_host(&question(host, type_)?);
        let listed: Vec<_> = [RecordType::AAAA, RecordType::A]
            .into_iter()
            .filter_map(listed)
            .collect();
        let records = listed.iter().flat_map(|lookup| lookup.answers());
        records
            .filter_map(|record| record.data.ip_addr())
            .chain(host.parse().ok())
            .collect()
    }

    /// IPv6 first, then the families in turn (RFC 8305 §4).
    async fn query_addresses(&self, host: &str) -> Result<(Vec<IpAddr>, bool), Failure> {
        let (v6, v4) = tokio::join!(self.query(host, RecordType::AAAA), self.query(host, RecordType::A));
        let answers = || v6.iter().chain(&v4);
        let nth =
            |index| answers().filter_map(move |answer| answer.records.iter().filter_map(RData::ip_addr).nth(index));
        let addresses: Vec<_> = (0..ADDRESSES_MAX).flat_map(nth).collect();
        match v4.as_ref().and(v6.as_ref()) {
            _ if !addresses.is_empty() => Ok((addresses, answers().any(|answer| answer.secure))),
            Ok(_) => Err(Failure::permanent(Step::Dns, format_args!("{host} has no address"))),
            Err(error) => Err(unanswered(host, error)),
        }
    }

    async fn query(&self, name: &str, type_: RecordType) -> Result<Answer, NetError> {
        let Some(question) = question(name, type_) else {
            return Ok(Answer::default());
        };
        let mut request = DnsRequest::from_query(question, DnsRequestOptions::default());
        request.metadata.authentic_data = true;
        // A pool for each query: those for dead domains do not queue in front of others.
        let pool = NameServerPool::from_config(
            self.servers.clone(),
            Arc::clone(&self.context),
            TokioRuntimeProvider::default(),
        );
        let response = self.thread.spawn(async move { pool.send(request).next().await }).await;
        match response.ok().flatten().unwrap_or(Err(NetError::Timeout)) {
            Ok(response) => Ok(Answer {
                secure: self.validates && response.metadata.authentic_data,
                records: response
                    .into_message()
                    .answers
                    .into_iter()
                    .map(|record| record.data)
                    .collect(),
            }),
            // Name servers of closed networks refuse what they do not have.
            Err(NetError::Dns(DnsError::NoRecordsFound(_) | DnsError::ResponseCode(ResponseCode::Refused))) => {
                Ok(Answer::default())
            }
            Err(error) => Err(error),
        }
    }
}

/// A runtime on a new thread, which ends with the sender.
fn start_thread() -> std::io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::Builder::new()
        .name("dns".to_owned())
        .spawn(move || runtime.block_on(stopped))?;
    Ok((handle, stop))
}

/// A question for the fully qualified name; `None` when DNS cannot have it.
fn question(name: &str, type_: RecordType) -> Option<Query> {
    Some(Query::query(Name::from_ascii(format!("{name}.")).ok()?, type_))
}

fn unanswered(name: &str, error: &NetError) -> Failure {
    Failure::temporary(Step::Dns, format_args!("{name} cannot be looked up: {error}"))
}

/// A random number that is the lowest of several in proportion to its weight: exponential, with the weight as its rate.
/// Weight 0 has a very small chance (RFC 2782).
fn lot(weight: u16) -> f64 {
    let mut bytes = [0; 4];
    SystemRandom.fill(&mut bytes);
    let uniform = f64::from(u32::from_be_bytes(bytes)) / f64::from(u32::MAX);
    -uniform.ln() / f64::from(weight).max(0.01)
}
