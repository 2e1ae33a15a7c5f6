//! UDP listeners: one task for each client address, with or without DTLS.

use std::{
    collections::HashMap,
    mem,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use heronry_gateway::{ErrorKind, Protocol, StartError};
use tokio::{sync::mpsc, task::JoinSet, time::sleep_until};

use super::{
    dtls::{self, Dtls, Event},
    reliability::Reliability,
    socket::{Ends, Socket},
};
use crate::{
    Server,
    peer::{Connection, PeerHandle},
};

/// Datagrams of one client that wait for its task. More are dropped, as by a full socket buffer.
const DATAGRAMS_MAX: usize = 128;
/// How long a full listener that could evict hardly anybody waits before it searches again.
const EVICTION_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn listen(
    server: &Arc<Server>,
    key: &'static str,
    addresses: &[SocketAddr],
    dtls: Option<Arc<dimpl::Config>>,
) -> Result<(), StartError> {
    for &address in addresses {
        let socket = Socket::bind(address)
            .await
            .map_err(|error| StartError::Listen { key, address, error })?;
        let listener = Listener {
            server: server.clone(),
            socket: Arc::new(socket),
            dtls: dtls.clone(),
            clients: HashMap::new(),
            tasks: JoinSet::new(),
            next_eviction: Instant::now(),
        };
        server.gateway.spawn(listener.run());
    }
    Ok(())
}

struct Listener {
    server: Arc<Server>,
    socket: Arc<Socket>,
    dtls: Option<Arc<dimpl::Config>>,
    clients: HashMap<Ends, Route>,
    tasks: JoinSet<Ends>,
    next_eviction: Instant,
}

/// The way to a client's task, which ends when this is dropped.
struct Route {
    datagrams: mpsc::Sender<Box<[u8]>>,
    last_seen: Instant,
    /// See [`PeerHandle::is_stateful`].
    stateful: Arc<AtomicBool>,
}

impl Listener {
    async fn run(mut self) {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            tokio::select! {
                received = self.socket.receive(&mut buffer) => match received {
                    Ok((length, ends)) => self.route(ends, &buffer[..length]),
                    Err(error) => tracing::debug!(%error, "cannot receive a CoAP datagram"),
                },
                Some(Ok(ends)) = self.tasks.join_next() => {
                    if !self.knows(ends) {
                        self.clients.remove(&ends);
                    }
                }
            }
        }
    }

    fn knows(&self, ends: Ends) -> bool {
        self.clients
            .get(&ends)
            .is_some_and(|client| !client.datagrams.is_closed())
    }

    fn route(&mut self, ends: Ends, datagram: &[u8]) {
        if !self.knows(ends) && self.is_opening(datagram) {
            self.admit(ends);
        }
        if let Some(client) = self.clients.get_mut(&ends) {
            client.last_seen = Instant::now();
            let _ = client.datagrams.try_send(datagram.into());
        }
    }

    /// Whether a new client may begin with this datagram. Others allocate nothing.
    fn is_opening(&self, datagram: &[u8]) -> bool {
        match self.dtls {
            Some(_) => dtls::client_random(datagram).is_some(),
            None => matches!(datagram, [0x40..0x60, _, _, _, ..]),
        }
    }

    /// When the listener is full, evicts the older half of the clients that have no state. So neither forged source
    /// addresses nor many devices that each send one value keep others out.
    fn make_room(&mut self) -> bool {
        let (clients_max, now) = (self.server.gateway.limits().connections_max, Instant::now());
        if self.clients.len() >= clients_max && now >= self.next_eviction {
            let stateless = self
                .clients
                .iter()
                .filter(|(_, route)| !route.stateful.load(Ordering::Relaxed));
            let mut stateless: Vec<_> = stateless.map(|(ends, route)| (route.last_seen, *ends)).collect();
            stateless.sort_unstable();
            for (_, ends) in &stateless[..stateless.len().div_ceil(2)] {
                self.clients.remove(ends);
            }
            if stateless.len() <= clients_max / 100 {
                self.next_eviction = now + EVICTION_PAUSE;
            }
        }
        self.clients.len() < clients_max
    }

    fn admit(&mut self, ends: Ends) {
        if !self.make_room() {
            return self.server.gateway.count(Protocol::Coap, Err(ErrorKind::Busy));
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
            ends,
            dtls: self.dtls.clone().map(Dtls::new),
            reliability: Reliability::new(),
            peer: PeerHandle::spawn(&self.server, ends.client.ip(), connection),
        };
        let stateful = Arc::<AtomicBool>::default();
        self.clients.insert(
            ends,
            Route {
                datagrams: sender,
                last_seen: Instant::now(),
                stateful: stateful.clone(),
            },
        );
        self.tasks.spawn(client.run(datagrams, stateful));
    }
}

struct Client {
    server: Arc<Server>,
    socket: Arc<Socket>,
    ends: Ends,
    dtls: Option<Dtls>,
    reliability: Reliability,
    peer: PeerHandle,
}

impl Client {
    async fn run(mut self, mut datagrams: mpsc::Receiver<Box<[u8]>>, stateful: Arc<AtomicBool>) -> Ends {
        let mut deadline: Option<Instant> = None;
        loop {
            tokio::select! {
                datagram = datagrams.recv() => match datagram {
                    Some(datagram) => self.receive(&datagram).await,
                    None => break,
                },
                outbound = self.peer.outbound() => match outbound {
                    Some(outbound) => self.reliability.send(outbound, Instant::now()),
                    None => break,
                },
                () = sleep_until(deadline.unwrap_or_else(Instant::now).into()), if deadline.is_some() => {}
            }
            stateful.store(self.peer.is_stateful(), Ordering::Relaxed);
            deadline = self.flush().await;
            if self.dtls.as_ref().is_some_and(Dtls::is_closed) {
                break;
            }
        }
        if let Some(dtls) = &mut self.dtls {
            dtls.close();
            self.flush().await;
        }
        self.ends
    }

    async fn receive(&mut self, datagram: &[u8]) {
        let Some(dtls) = &mut self.dtls else {
            return self.receive_plain(datagram);
        };
        dtls.look_up_key(datagram, self.ends.client.ip(), &self.server.gateway)
            .await;
        for event in dtls.receive(datagram) {
            match event {
                Event::Data(datagram) => self.receive_plain(&datagram),
                // RFC 7252 §9.1.1: nothing carries over from an earlier DTLS session.
                Event::Connected(credentials) => {
                    self.reliability = Reliability::new();
                    self.peer = PeerHandle::spawn(&self.server, self.ends.client.ip(), Connection::Dtls(credentials));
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
            if let Err(error) = self.socket.send(&datagram, self.ends).await {
                tracing::debug!(%error, address = %self.ends.client, "cannot send a CoAP datagram");
            }
        }
        deadline
    }
}
