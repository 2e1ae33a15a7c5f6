//! TCP listeners, with one bound on the connections of all of them.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::{Gateway, StartError, lock, metrics};

const BACKLOG: u32 = 1024;

/// The pause after `accept` has failed, usually for want of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// After this much silence a peer is probed; one that takes no data for twice as long is disconnected.
const KEEPALIVE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Listeners {
    bound: Mutex<Vec<(&'static str, SocketAddr)>>,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// A connection's share of the limits.
struct Slot {
    gateway: Gateway,
    address: IpAddr,
    _counted: metrics::Counted,
}

impl Gateway {
    /// Listens at the addresses of a configuration key, and runs `serve` as a task for each connection within the
    /// limits.
    ///
    /// # Errors
    /// An address cannot be bound.
    pub fn accept<F, T>(&self, key: &'static str, addresses: &[SocketAddr], serve: F) -> Result<(), StartError>
    where
        F: Fn(TcpStream, SocketAddr) -> T + Send + Sync + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        let serve = Arc::new(serve);
        for &address in addresses {
            let listener = bind(address).map_err(|error| StartError::Listen { key, address, error })?;
            lock(&self.0.listeners.bound).push((key, listener.local_addr().unwrap_or(address)));
            let (gateway, serve) = (self.clone(), Arc::clone(&serve));
            self.spawn(async move {
                loop {
                    let (stream, peer, slot) = gateway.next_connection(&listener).await;
                    let connection = serve(stream, peer);
                    gateway.spawn(async move {
                        connection.await;
                        drop(slot);
                    });
                }
            });
        }
        Ok(())
    }

    /// The TCP listeners, each with its configuration key.
    pub fn listening(&self) -> Vec<(&'static str, SocketAddr)> {
        lock(&self.0.listeners.bound).clone()
    }

    pub(crate) fn is_proxy(&self, address: IpAddr) -> bool {
        self.0.config.proxies.iter().any(|network| network.contains(address))
    }

    async fn next_connection(&self, listener: &TcpListener) -> (TcpStream, SocketAddr, Slot) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => match self.admit(peer.ip()) {
                    Some(slot) => return (stream, peer, slot),
                    None => metrics::limited("connections"),
                },
                Err(error) => {
                    tracing::warn!(%error, "a gateway cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn admit(&self, peer: IpAddr) -> Option<Slot> {
        // As at the edge, a /56 of IPv6 is one address.
        let address = match peer.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from(address.to_bits() & (u128::MAX << 72)).into(),
            address => address,
        };
        let (limits, mut open) = (self.limits(), lock(&self.0.listeners.open));
        let count = open.by_address.get(&address).copied().unwrap_or_default();
        if open.total >= limits.connections_max || (count >= limits.connections_per_address_max && !self.is_proxy(peer))
        {
            return None;
        }
        open.total += 1;
        open.by_address.insert(address, count + 1);
        Some(Slot {
            gateway: self.clone(),
            address,
            _counted: metrics::Counted::new(metrics::CONNECTIONS),
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = lock(&self.gateway.0.listeners.open);
        open.total -= 1;
        if let Some(count @ 2..) = open.by_address.remove(&self.address) {
            open.by_address.insert(self.address, count - 1);
        }
    }
}

/// Accepted connections inherit the options.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?;
    SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 4))?;
    SockRef::from(&socket).set_tcp_user_timeout(Some(2 * KEEPALIVE))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}
