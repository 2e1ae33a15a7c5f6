//! The listeners: addresses in, connections out.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use heronry_gateway::RefusedLogin;
use heronry_node_config::Begins;
use heronry_node_tls::{Accept, Accepted};
use heronry_xmpp::sasl::Relayed;
use rustix::net::{SocketFlags, acceptfrom_with, sockopt};
use rustls::ServerConfig;
use socket2::SockRef;
use tokio::io::{Interest, unix::AsyncFd};
use tokio::net::{TcpSocket, TcpStream};

use super::{
    Edge, EdgeLimits,
    admission::{ConnectionPermit, UnauthenticatedPermit},
    connection::Task,
    http,
    metrics::{self, Phase},
    proxied,
    socket::Socket,
    tcp::Tcp,
};

/// Connections that wait for us to accept them.
const BACKLOG: u32 = 4096;

/// Connections that are accepted at a time; then those that are there have their turns.
const ACCEPTED_AT_ONCE: u32 = 8;

/// How long no connection is accepted after the operating system gave none.
const BACK_OFF: Duration = Duration::from_millis(100);

/// An address that is taken for a listener: no other process gets it, and whoever connects is refused until it is
/// opened.
#[derive(Debug)]
pub struct Reserved(TcpSocket);

impl Reserved {
    /// Takes an address.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn take(address: SocketAddr) -> io::Result<Self> {
        // With SO_REUSEADDR two processes can have an address as long as neither listens. Without it, connections of a
        // process before this one may be in the way.
        match bound(address, false) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => bound(address, true),
            taken => taken,
        }
        .map(Self)
    }

    /// Opens the listener with the options of its connections, which inherit them.
    pub(super) fn open_for(self, edge: &Edge) -> io::Result<Listener> {
        prepare(&self.0, &edge.limits)?;
        self.open()
    }

    /// Opens the listener; nothing is accepted yet.
    pub(super) fn open(self) -> io::Result<Listener> {
        // Its connections have it too, and so are in nobody's way later.
        self.0.set_reuseaddr(true)?;
        let listener = self.0.listen(BACKLOG)?.into_std()?;
        #[expect(
            deprecated,
            reason = "sound for a socket that is never replaced; its successor is an unsafe function"
        )]
        AsyncFd::with_interest(listener, Interest::READABLE).map(Listener)
    }
}

/// An open listener. Unlike tokio's it does not register connections with the runtime, for most go to a worker at once.
pub(super) struct Listener(AsyncFd<std::net::TcpListener>);

impl Listener {
    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().local_addr()
    }

    async fn accept(&self) -> io::Result<(std::net::TcpStream, SocketAddr)> {
        let accept = |listener: &_| Ok(acceptfrom_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC)?);
        let (socket, peer) = self.0.async_io(Interest::READABLE, accept).await?;
        Ok((socket.into(), peer.ok_or(io::ErrorKind::ConnectionAborted)?.try_into()?))
    }
}

fn bound(address: SocketAddr, reuse: bool) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(reuse)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Accepts connections until the task is aborted. While the edge is to hold none there is no listener: whoever connects
/// hears so at once.
pub(super) async fn accept(edge: Arc<Edge>, listener: Listener, address: SocketAddr, begins: Begins) {
    let mut listener = Some(listener);
    let mut leaving = edge.others.subscribe();
    loop {
        if let Some(listener) = listener.take() {
            tokio::select! {
                () = take_all(&edge, &listener, begins) => {}
                _ = leaving.wait_for(Option::is_some) => {}
            }
        }
        if leaving.wait_for(Option::is_none).await.is_err() {
            return;
        }
        match Reserved::take(address).and_then(|reserved| reserved.open_for(&edge)) {
            Ok(bound) => listener = Some(bound),
            Err(error) => {
                tracing::warn!(%address, %error, "connections cannot be accepted again");
                tokio::time::sleep(BACK_OFF).await;
            }
        }
    }
}

async fn take_all(edge: &Arc<Edge>, listener: &Listener, begins: Begins) {
    let mut accepted = 0;
    loop {
        accepted = (accepted + 1) % ACCEPTED_AT_ONCE;
        if accepted == 0 {
            tokio::task::yield_now().await;
        }
        match listener.accept().await {
            Ok((stream, peer)) => begin(edge, stream.into(), peer, begins),
            Err(error) if is_of_the_connection(&error) => {}
            Err(error) => {
                // Most likely no file descriptor is left; asking again at once would not help.
                metrics::accept_failed();
                tracing::warn!(%error, "no connection can be accepted");
                tokio::time::sleep(BACK_OFF).await;
            }
        }
    }
}

/// Takes a connection, after the preamble of a gateway or a proxy if it has one.
fn begin(edge: &Arc<Edge>, stream: Tcp, peer: SocketAddr, begins: Begins) {
    if begins == Begins::Gateway {
        let Some(stream) = stream.into_tokio() else { return };
        tokio::spawn(super::gateways::introduced(Arc::clone(edge), stream, peer));
    } else if proxied::is_proxy(edge.proxies(), peer.ip()) {
        let Some(stream) = stream.into_tokio() else { return };
        tokio::spawn(introduced(Arc::clone(edge), stream, peer, begins));
    } else {
        take(edge, stream, peer, begins);
    }
}

/// Whether it failed before we had it.
fn is_of_the_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted
    )
}

/// A proxy says whose connection it is. Until then it counts as one, and as nobody's.
async fn introduced(edge: Arc<Edge>, mut stream: TcpStream, proxy: SocketAddr, begins: Begins) {
    let Some(place) = edge.admission.place() else {
        return metrics::refused("full");
    };
    let said = tokio::time::timeout(edge.limits.tls_timeout, proxied::client(&mut stream)).await;
    drop(place);
    match said {
        Ok(Ok(client)) => take(&edge, stream.into(), client.unwrap_or(proxy), begins),
        Ok(Err(error)) => {
            metrics::refused("proxy");
            tracing::debug!(%proxy, %error, "a proxy does not say whose connection it passes on (PROXY protocol)");
        }
        Err(_) => metrics::refused("proxy"),
    }
}

pub(super) fn take(edge: &Arc<Edge>, stream: Tcp, peer: SocketAddr, begins: Begins) {
    take_relayed(edge, stream, peer, begins, None);
}

/// As [`take`], with the login that a gateway brings and the protocol of its client.
pub(super) fn take_relayed(
    edge: &Arc<Edge>,
    stream: Tcp,
    peer: SocketAddr,
    begins: Begins,
    relayed: Option<Box<(Relayed, &'static str)>>,
) {
    if let Begins::Server { tls } = begins {
        let Some(stream) = stream.into_tokio() else { return };
        return super::federation::accept(edge, stream, peer, tls);
    }
    if let Begins::Http { site, tls } = begins {
        let Some(stream) = stream.into_tokio() else { return };
        return http::accept(edge, stream, peer.ip(), site, tls);
    }
    let (place, stranger) = match edge.admission.admit(peer.ip(), edge.clock.elapsed()) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            edge.not_admitted(peer.ip(), begins.protocol(), refusal);
            RefusedLogin::of(peer.ip(), begins.protocol(), refusal.name()).log();
            if let Some(after) = refusal.over_after(edge.admission.behind())
                && edge.mqtt_at(begins).is_none()
                && let Some(place) = edge.admission.place()
                && let Some(stream) = stream.into_tokio()
            {
                let tls = begins.is_direct_tls().then(|| Arc::clone(&edge.tls.current().direct));
                edge.deferrals.tell(stream, place, tls, after, edge.clock.elapsed());
            }
            return;
        }
    };
    let edge = Arc::clone(edge);
    if begins.is_direct_tls() {
        let Some(stream) = stream.into_tokio() else { return };
        tokio::spawn(begin_tls(edge, place, stranger, stream, begins, relayed));
    } else {
        Task::new(edge, place, stranger, Socket::Plain(stream), None, begins).start();
    }
}

/// Tells the operating system what matters to a connection.
pub(super) fn prepare(stream: &impl AsFd, limits: &EdgeLimits) -> io::Result<()> {
    // Stanzas are small and must not wait for each other's acknowledgement.
    sockopt::set_tcp_nodelay(stream, true)?;
    if limits.unsent_bytes_max > 0 {
        let bytes = u32::try_from(limits.unsent_bytes_max).unwrap_or(u32::MAX);
        SockRef::from(stream).set_tcp_notsent_lowat(bytes)?;
    }
    // RFC 9293 §3.8.3, R2. There is no keep-alive beside it: Linux would give up at the first probe that is lost, for
    // it counts this time from what was received last. The stream carries something now and then instead
    // (`EdgeLimits::probe_after` of `heronry_broker::edge`).
    let lost_after = u32::try_from(limits.lost_after.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(stream, lost_after)?)
}

/// Takes a connection of a network that is simulated, without TLS.
#[cfg(feature = "simulation")]
pub(super) fn take_simulated(edge: &Arc<Edge>, stream: Box<dyn super::Simulated>, peer: IpAddr, begins: Begins) {
    let Ok((place, stranger)) = edge.admission.admit(peer, edge.clock.elapsed()) else {
        return;
    };
    let socket = Socket::Simulated(stream);
    Task::new(Arc::clone(edge), place, stranger, socket, None, begins).start();
}

/// The handshake comes first; its memory is given back when the connection begins.
async fn begin_tls(
    edge: Arc<Edge>,
    place: ConnectionPermit,
    stranger: UnauthenticatedPermit,
    stream: TcpStream,
    begins: Begins,
    relayed: Option<Box<(Relayed, &'static str)>>,
) {
    let tls = edge.tls.current();
    let config = edge.mqtt_at(begins).map_or(&tls.direct, |_| &tls.mqtt);
    let config = tls.with_mode(config, tls.identities.mode_at(|| stream.local_addr().ok()));
    let Some(accepted) = handshake(&edge, config, stream, stranger.address(), begins).await else {
        return;
    };
    let shown = tls.shown(accepted.server_name.as_deref());
    let bindings = accepted.bindings.with_server_end_point(shown.server_end_point());
    let socket = Socket::Tls(accepted.stream);
    Task::new(edge, place, stranger, socket, Some(bindings), begins)
        .with_relayed(relayed)
        .start();
}

/// The TLS handshake with which a connection begins. `None`: it has failed or taken too long.
pub(super) async fn handshake(
    edge: &Edge,
    config: Arc<ServerConfig>,
    stream: TcpStream,
    address: IpAddr,
    begins: Begins,
) -> Option<Accepted<Tcp>> {
    let began = edge.clock.elapsed();
    let accept = Box::new(Accept::new(config, Tcp::from(stream)).resuming_by(&edge.tls.current()));
    edge.phases.enter(Phase::Handshake);
    let handshake = tokio::time::timeout(edge.limits.tls_timeout, accept).await;
    edge.phases.leave(Phase::Handshake);
    let accepted = match handshake {
        Ok(Ok(done)) => done,
        Ok(Err(error)) => {
            edge.handshake_failed(address, begins, &error);
            return None;
        }
        Err(_) => {
            metrics::timed_out("tls");
            return None;
        }
    };
    let took = edge.clock.elapsed().saturating_sub(began);
    metrics::handshake_done(Some(accepted.stream.version()), took);
    Some(accepted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_inherit_the_options_of_their_listener() {
        let reserved = Reserved::take("127.0.0.1:0".parse().unwrap()).unwrap();
        let limits = EdgeLimits::new(&heronry_node_config::Limits::default(), 1);
        prepare(&reserved.0, &limits).unwrap();
        let listener = reserved.open().unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let socket = SockRef::from(&stream);
        assert!(stream.nodelay().unwrap());
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(limits.lost_after));
        assert_eq!(socket.tcp_notsent_lowat().unwrap() as usize, limits.unsent_bytes_max);
    }

    #[tokio::test]
    async fn an_address_that_is_reserved_is_nobody_elses_and_refuses_connections_until_it_is_opened() {
        let first = Reserved::take("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = first.0.local_addr().unwrap();
        assert_eq!(Reserved::take(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let listener = first.open().unwrap();
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        // The side that ends first keeps the address for a while, and a process that is started again gets it all the
        // same.
        drop(accepted.unwrap());
        drop((client.unwrap(), listener));
        Reserved::take(address).unwrap().open().unwrap();
    }
}
