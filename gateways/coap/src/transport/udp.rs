//! UDP listeners: one task for each client address, with or without DTLS.

use std::{collections::HashMap, mem, net::SocketAddr, sync::Arc, time::Instant};

use heronry_gateway::{ErrorKind, Protocol, StartError};
use tokio::{net::UdpSocket, sync::mpsc, task::JoinSet, time::sleep_until};

use super::{
    dtls::{self, Dtls, Event},
    reliability::Reliability,
};
use crate::{
    Server,
    peer::{Connection, PeerHandle},
};

/// Datagrams of one client that wait for its task. More are dropped, as by a full socket buffer.
const DATAGRAMS_MAX: usize = 128;

pub(super) async fn listen(
    server: &Arc<Server>,
    key: &'static str,
    addresses: &[SocketAddr],
    dtls: Option<Arc<dimpl::Config>>,
) -> Result<(), StartError> {
    for &address in addresses {
        let socket = UdpSocket::bind(address)
            .await
            .map_err(|error| StartError::Listen { key, address, error })?;
        let listener = Listener {
            server: server.clone(),
            socket: Arc::new(socket),
            dtls: dtls.clone(),
            clients: HashMap::new(),
            tasks: JoinSet::new(),
        };
        server.gateway.spawn(listener.run());
    }
    Ok(())
}

struct Listener {
    server: Arc<Server>,
    socket: Arc<UdpSocket>,
    dtls: Option<Arc<dimpl::Config>>,
    clients: HashMap<SocketAddr, mpsc::Sender<Box<[u8]>>>,
    tasks: JoinSet<SocketAddr>,
}

impl Listener {
    async fn run(mut self) {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            tokio::select! {
                received = self.socket.recv_from(&mut buffer) => match received {
                    Ok((length, address)) => self.route(address, &buffer[..length]),
                    Err(error) => tracing::debug!(%error, "cannot receive a CoAP datagram"),
                },
                Some(Ok(address)) = self.tasks.join_next() => {
                    if !self.knows(address) {
                        self.clients.remove(&address);
                    }
                }
            }
        }
    }

    fn knows(&self, address: SocketAddr) -> bool {
        self.clients.get(&address).is_some_and(|client| !client.is_closed())
    }

    fn route(&mut self, address: SocketAddr, datagram: &[u8]) {
        if !self.knows(address) && self.is_opening(datagram) {
            self.admit(address);
        }
        if let Some(client) = self.clients.get(&address) {
            let _ = client.try_send(datagram.into());
        }
    }

    /// Whether a new client may begin with this datagram. Others allocate nothing.
    fn is_opening(&self, datagram: &[u8]) -> bool {
        match self.dtls {
            Some(_) => dtls::client_random(datagram).is_some(),
            None => matches!(datagram, [0x40..0x60, _, _, _, ..]),
        }
    }

    fn admit(&mut self, address: SocketAddr) {
        let gateway = &self.server.gateway;
        if self.tasks.len() >= gateway.limits().connections_max {
            return gateway.count(Protocol::Coap, Err(ErrorKind::Busy));
        }
        let (sender, datagrams) = mpsc::channel(DATAGRAMS_MAX);
        let connection = if self.dtls.is_some() {
            Connection::Handshake
        } else {
            Connection::Udp
        };
        let client = Client {
            server: self.server.clone(),
            socket: self.socket.clone(),
            address,
            dtls: self.dtls.clone().map(Dtls::new),
            reliability: Reliability::new(),
            peer: PeerHandle::spawn(&self.server, address.ip(), connection),
        };
        self.clients.insert(address, sender);
        self.tasks.spawn(client.run(datagrams));
    }
}

struct Client {
    server: Arc<Server>,
    socket: Arc<UdpSocket>,
    address: SocketAddr,
    dtls: Option<Dtls>,
    reliability: Reliability,
    peer: PeerHandle,
}

impl Client {
    async fn run(mut self, mut datagrams: mpsc::Receiver<Box<[u8]>>) -> SocketAddr {
        let mut deadline: Option<Instant> = None;
        loop {
            tokio::select! {
                Some(datagram) = datagrams.recv() => self.receive(&datagram),
                outbound = self.peer.outbound() => match outbound {
                    Some(outbound) => self.reliability.send(outbound, Instant::now()),
                    None => break,
                },
                () = sleep_until(deadline.unwrap_or_else(Instant::now).into()), if deadline.is_some() => {}
            }
            deadline = self.flush().await;
            if self.dtls.as_ref().is_some_and(Dtls::is_closed) {
                break;
            }
        }
        if let Some(dtls) = &mut self.dtls {
            dtls.close();
            self.flush().await;
        }
        self.address
    }

    fn receive(&mut self, datagram: &[u8]) {
        let Some(dtls) = &mut self.dtls else {
            return self.receive_plain(datagram);
        };
        for event in dtls.receive(datagram) {
            match event {
                Event::Data(datagram) => self.receive_plain(&datagram),
                // RFC 7252 §9.1.1: nothing carries over from an earlier DTLS session.
                Event::Connected(credentials) => {
                    self.reliability = Reliability::new();
                    self.peer = PeerHandle::spawn(&self.server, self.address.ip(), Connection::Dtls(credentials));
                }
            }
        }
    }

    fn receive_plain(&mut self, datagram: &[u8]) {
        self.reliability
            .receive(datagram, Instant::now(), |packet| self.peer.deliver(packet));
    }

    /// Sends what is due, and returns when more will be.
    async fn flush(&mut self) -> Option<Instant> {
        let mut deadline = self.reliability.poll(Instant::now());
        let mut datagrams = mem::take(&mut self.reliability.output);
        if let Some(dtls) = &mut self.dtls {
            datagrams = dtls.send(&datagrams);
            deadline = deadline.into_iter().chain(dtls.deadline()).min();
        }
        for datagram in datagrams {
            if let Err(error) = self.socket.send_to(&datagram, self.address).await {
                tracing::debug!(%error, address = %self.address, "cannot send a CoAP datagram");
            }
        }
        deadline
    }
}
