//! Routes: the servers of a scenario with their names resolved and their certificates read, and why a device does not
//! get through.

use std::{
    cell::{Cell, RefCell},
    fs, io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    time::Duration,
};

use heronry_client::{ClientKeys, ConnectError, Mechanism, Tls, Trust};
use heronry_xmpp::stream::InitiatorError;
use rustix::io::Errno;

use super::{
    Failure,
    outcome::ServerUsed,
    plan::host,
    scenario::{Encryption, Protocol, Server},
};
use crate::pubsub::Service;

/// One way into the broker.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) name: String,
    pub(super) used: ServerUsed,
    addresses: Vec<SocketAddr>,
    sources: Vec<IpAddr>,
    pub(super) tls: Tls,
    /// The name in the certificate.
    pub(super) domain: String,
    pub(super) mechanism: Option<Mechanism>,
    pub(super) service: Service,
    /// The password of the latest XMPP login and its keys. They save the next login with the same password and salt
    /// their derivation, which would be the generator's largest cost.
    pub(super) keys: RefCell<Option<(String, ClientKeys)>>,
    /// A device has logged in.
    pub(super) is_proven: Cell<bool>,
}

/// Why an attempt failed or a connection ended.
#[derive(Clone, Debug)]
pub(super) struct Setback {
    pub(super) cause: Cause,
    pub(super) text: String,
    /// Whether the server has closed or reset the socket.
    pub(super) is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Nothing listens at the address.
    Unreachable,
    /// The connection ended, or carried something else than the protocol.
    Broken,
    /// The server has said that it cannot now, and perhaps for how long.
    Busy(Option<Duration>),
    /// The server has said no, and would again.
    Refused,
    /// This process has no file or port left.
    Starved,
}

impl Route {
    /// A host stands for all its addresses: those of IPv4 if it has any.
    pub(super) fn new(name: &str, server: &Server) -> Result<Self, Failure> {
        let is_xmpp = server.protocol == Protocol::Xmpp;
        let port = match (is_xmpp, server.tls) {
            (false, Encryption::None) => 1883,
            (false, _) => 8883,
            (true, Encryption::Direct) => 5223,
            (true, _) => 5222,
        };
        let mut written = server.addresses.clone();
        if written.is_empty() {
            written.push(format!("127.0.0.1:{port}"));
        }
        let mut addresses = Vec::new();
        for address in &written {
            let found = address.to_socket_addrs();
            let found = found.map_err(|error| Failure::Server(format!("{address} has no address: {error}")))?;
            let (old, new): (Vec<_>, Vec<_>) = found.partition(SocketAddr::is_ipv4);
            addresses.extend(if old.is_empty() { new } else { old });
        }
        if addresses.is_empty() {
            return Err(Failure::Server(format!("{} has no address", written[0])));
        }
        let first_host = host(&written[0]).filter(|_| !is_xmpp).unwrap_or("localhost");
        let domain = server.domain.as_deref().unwrap_or(first_host).to_owned();
        Ok(Self {
            name: name.to_owned(),
            used: ServerUsed {
                protocol: server.protocol,
                tls: server.tls,
                addresses: addresses.iter().map(SocketAddr::to_string).collect(),
            },
            addresses,
            sources: server.sources.clone(),
            tls: match server.tls {
                Encryption::None => Tls::None,
                Encryption::Direct => Tls::Direct(trust(name, server)?),
                Encryption::Starttls => Tls::StartTls(trust(name, server)?),
            },
            mechanism: server.mechanism.as_deref().and_then(Mechanism::from_name),
            service: Service {
                address: server.pubsub.clone().unwrap_or_else(|| format!("pubsub.{domain}")),
            },
            domain,
            keys: RefCell::default(),
            is_proven: Cell::default(),
        })
    }

    /// The remote and the local address of a turn. Successive turns use every pair of them.
    pub(super) fn ends(&self, turn: u32) -> (SocketAddr, Option<IpAddr>) {
        let (round, remote) = (
            turn as usize / self.addresses.len(),
            turn as usize % self.addresses.len(),
        );
        let source = round.checked_rem(self.sources.len()).map(|local| self.sources[local]);
        (self.addresses[remote], source)
    }
}

fn trust(name: &str, server: &Server) -> Result<Trust, Failure> {
    let trust = match &server.ca {
        _ if server.verify == Some(false) => Trust::dangerous_accept_any(),
        None => Trust::web_pki(),
        Some(path) => {
            let unusable =
                |problem: String| Failure::Usage(format!("servers.{name}.ca: {}: {problem}", path.display()));
            let pem = fs::read(path).map_err(|error| unusable(error.to_string()))?;
            Trust::certificates(&pem).map_err(|error| unusable(error.to_string()))?
        }
    };
    // Devices do not share their memory of TLS sessions.
    Ok(trust.without_resumption())
}

impl Setback {
    pub(super) fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self {
            cause,
            text: text.into(),
            is_closed: false,
        }
    }
}

impl From<io::Error> for Setback {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        let text = match error.kind() {
            UnexpectedEof => "the server closed the connection".to_owned(),
            _ => format!("the connection was lost: {error}"),
        };
        Self {
            is_closed: matches!(error.kind(), UnexpectedEof | ConnectionReset),
            ..Self::new(Cause::Broken, text)
        }
    }
}

impl From<ConnectError> for Setback {
    fn from(error: ConnectError) -> Self {
        let (cause, advice) = match &error {
            ConnectError::Unreachable(cause) => match Errno::from_io_error(cause) {
                Some(Errno::MFILE | Errno::NFILE) => {
                    return Self::new(Cause::Starved, "this process may open no more files: use --part");
                }
                Some(Errno::ADDRNOTAVAIL | Errno::ADDRINUSE) => {
                    let text = "no local port is free, or a source is no address of this machine: see `sources`";
                    return Self::new(Cause::Starved, text);
                }
                Some(_) => (Cause::Unreachable, ""),
                None => (Cause::Broken, ""),
            },
            ConnectError::Untrusted(_) => (Cause::Refused, "; set `ca` and `domain`, or `verify = false`"),
            ConnectError::Negotiation(InitiatorError::TlsRequired) => (Cause::Refused, "; set `tls = \"starttls\"`"),
            ConnectError::Lost(_) | ConnectError::Tls(_) | ConnectError::Timeout => (Cause::Broken, ""),
            error if error.is_transient() => (Cause::Busy(error.retry_after()), ""),
            _ => (Cause::Refused, ""),
        };
        Self::new(cause, format!("{error}{advice}"))
    }
}
