//! The peer of an HTTP connection, the client behind each of its requests, and the admission of their streams.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use heronry_node_config::{Begins, Site};
use heronry_xmpp::{sasl::ChannelBindings, stream::TlsPolicy};
use hyper::{HeaderMap, StatusCode};

use super::{Http, response::HttpError};
use crate::edge::{
    Edge,
    admission::{ConnectionPermit, Refusal, UnauthenticatedPermit},
    connection::Task,
    proxied::is_proxy,
    socket::Socket,
};

/// The other end of an HTTP connection: a client, or a reverse proxy with the requests of many.
pub(super) struct Peer {
    pub(super) edge: Arc<Edge>,
    pub(super) http: Arc<Http>,
    /// From the PROXY protocol, or else of the socket.
    address: IpAddr,
    /// The listener has TLS.
    tls: bool,
    /// The socket comes from this machine or from a configured proxy: where the listener has no TLS, it has ended
    /// there.
    trusted: bool,
    /// It has shown a client certificate.
    pub(super) has_certificate: bool,
    permits: Mutex<Permits>,
}

/// What a connection counts for.
#[derive(Default)]
pub(super) struct Permits {
    _connection: Option<ConnectionPermit>,
    unauthenticated: Option<UnauthenticatedPermit>,
    /// The WebSocket that it has become.
    pub(super) upgraded: Option<Admitted>,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    /// What bans and limits are about.
    pub(super) address: IpAddr,
    /// It is known to have used an `https` or `wss` URL.
    pub(super) https: bool,
    /// Its stream counts as encrypted.
    pub(super) secure: bool,
}

/// A stream that may begin.
pub(super) struct Admitted {
    pub(super) client: Client,
    site: Site,
    connection: ConnectionPermit,
    unauthenticated: UnauthenticatedPermit,
}

impl Peer {
    /// Admits a connection of `address` whose socket comes from `source`. Limits for each address do not apply to a
    /// reverse proxy.
    ///
    /// # Errors
    /// The ban or the limit that keeps it out.
    pub(super) fn admit(
        edge: &Arc<Edge>,
        http: &Arc<Http>,
        address: IpAddr,
        source: IpAddr,
        tls: bool,
    ) -> Result<Self, Refusal> {
        let now = edge.clock.elapsed();
        if tls && edge.admission.is_busy() && !edge.deferrals.may_handshake(now) {
            return Err(Refusal::Busy);
        }
        let is_reverse_proxy = is_proxy(&http.config.proxies, address);
        let (connection, unauthenticated) = if is_reverse_proxy {
            (edge.admission.place().ok_or(Refusal::Full)?, None)
        } else {
            let (connection, unauthenticated) = edge.admission.admit_http(address, now)?;
            (connection, Some(unauthenticated))
        };
        Ok(Self {
            edge: Arc::clone(edge),
            http: Arc::clone(http),
            address,
            tls,
            trusted: is_reverse_proxy || source.to_canonical().is_loopback() || is_proxy(edge.proxies(), source),
            has_certificate: false,
            permits: Mutex::new(Permits {
                _connection: Some(connection),
                unauthenticated,
                upgraded: None,
            }),
        })
    }

    /// The sender of a request with these headers.
    pub(super) fn client(&self, headers: &HeaderMap) -> Client {
        let mut address = self.address;
        // Each proxy appends its own peer. Entries before the first that is no proxy may be invented.
        let mut hops = list(headers, "x-forwarded-for").rev().map_while(ip_address);
        while let Some(hop) = hops.next().filter(|_| is_proxy(&self.http.config.proxies, address)) {
            address = hop;
        }
        // Taken from every peer: a client that invents it exposes no password but its own.
        let scheme = list(headers, "x-forwarded-proto").next();
        let https = scheme.map(|scheme| scheme.eq_ignore_ascii_case(b"https") || scheme.eq_ignore_ascii_case(b"wss"));
        Client {
            address,
            https: https.unwrap_or(self.tls),
            secure: https.unwrap_or(self.tls || self.trusted),
        }
    }

    /// Admits a new stream by the rules for a TCP connection.
    ///
    /// # Errors
    /// The edge is being drained, TLS is required, or a limit is reached.
    pub(super) fn admit_stream(&self, site: Site, client: Client) -> Result<Admitted, HttpError> {
        let edge = &self.edge;
        if edge.is_leaving() {
            return Err(HttpError(StatusCode::SERVICE_UNAVAILABLE, "this edge is being drained"));
        }
        if site == Site::Xmpp && !client.secure && edge.config.responder.tls == TlsPolicy::Required {
            let sentence = "TLS is required: use edge.https, or a proxy that sends X-Forwarded-Proto: https";
            return Err(HttpError(StatusCode::FORBIDDEN, sentence));
        }
        let admitted = edge.admission.admit(client.address, edge.clock.elapsed());
        let (connection, unauthenticated) =
            admitted.inspect_err(|refusal| edge.not_admitted(client.address, "", *refusal))?;
        Ok(Admitted {
            client,
            site,
            connection,
            unauthenticated,
        })
    }

    /// Stops counting the connection against the limits before login: it carries a stream that is counted itself.
    pub(super) fn exempt(&self) {
        if let Some(permit) = self.permits().unauthenticated.take() {
            permit.refund();
        }
    }

    pub(super) fn permits(&self) -> MutexGuard<'_, Permits> {
        self.permits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Admitted {
    /// Starts the stream's connection task. `unread` has been read from `socket` already.
    pub(super) fn start(self, edge: &Arc<Edge>, socket: Socket, unread: &[u8]) {
        // Browsers have no access to channel bindings, and a proxy would break them.
        let tls = self.client.secure.then(ChannelBindings::none);
        let begins = Begins::Http {
            site: self.site,
            tls: tls.is_some(),
        };
        let task = Task::new(
            Arc::clone(edge),
            self.connection,
            self.unauthenticated,
            socket,
            tls,
            begins,
        );
        task.with_unread(unread).start();
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Banned => Self(StatusCode::FORBIDDEN, "this address is banned"),
            Refusal::Address | Refusal::Rate => {
                Self(StatusCode::TOO_MANY_REQUESTS, "too many connections from this address")
            }
            Refusal::FailedLogins => Self(
                StatusCode::TOO_MANY_REQUESTS,
                "too many failed logins from this address",
            ),
            Refusal::Full | Refusal::UnauthenticatedCounts | Refusal::Busy => {
                Self(StatusCode::SERVICE_UNAVAILABLE, "this edge is busy")
            }
        }
    }
}

/// The entries of a header that is a comma-separated list (RFC 9110 §5.6.1).
pub(super) fn list<'a>(headers: &'a HeaderMap, name: &'static str) -> impl DoubleEndedIterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter();
    lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii))
}

/// An address, with or without a port.
fn ip_address(entry: &[u8]) -> Option<IpAddr> {
    let entry = std::str::from_utf8(entry).ok()?;
    entry
        .parse()
        .or_else(|_| entry.parse().map(|address: SocketAddr| address.ip()))
        .ok()
}
