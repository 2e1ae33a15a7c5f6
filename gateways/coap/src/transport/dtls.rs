//! DTLS 1.2 with pre-shared keys (RFC 7252 §9.1.3.1), by dimpl.

use std::{cell::Cell, mem, net::IpAddr, panic::AssertUnwindSafe, sync::Arc, time::Instant};

use dimpl::{Output, PskResolver};
use heronry_gateway::{Credentials, Gateway, Psk, RefusedLogin, StartError};

const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;
const CLIENT_HELLO: u8 = 1;
const CLIENT_KEY_EXCHANGE: u8 = 16;
/// Room for a block of 1024 bytes and its options in one record.
const MTU: usize = 1400;

thread_local! {
    /// The identity and key of the association that is being driven: dimpl's resolver is shared, and cannot wait.
    static OFFERED: Cell<Option<(Vec<u8>, Psk)>> = const { Cell::new(None) };
    /// Whose key dimpl has just asked for. It does not tell the identity of a client in any other way.
    static CLAIMED: Cell<Option<Credentials>> = const { Cell::new(None) };
}

struct Keys(AssertUnwindSafe<Gateway>);

impl PskResolver for Keys {
    fn resolve(&self, identity: &[u8]) -> Option<Vec<u8>> {
        let psk = match OFFERED.take() {
            Some((offered, psk)) if offered == identity => psk,
            _ => self.0.derive_psk(str::from_utf8(identity).ok()?)?,
        };
        CLAIMED.set(Some(psk.credentials));
        Some(psk.key)
    }
}

pub(super) fn config(gateway: &Gateway) -> Result<Arc<dimpl::Config>, StartError> {
    let keys = Arc::new(Keys(AssertUnwindSafe(gateway.clone())));
    let config = dimpl::Config::builder().mtu(MTU).with_psk_server(None, keys).build();
    config
        .map(Arc::new)
        .map_err(|error| StartError::Config(format!("cannot set up DTLS: {error}")))
}

pub(super) enum Event {
    /// A handshake has proved these credentials.
    Connected(Credentials),
    Data(Vec<u8>),
}

/// DTLS with one client address.
pub(super) struct Dtls {
    config: Arc<dimpl::Config>,
    established: Option<Box<Association>>,
    /// Replaces `established` only once it is complete, because anyone can forge a ClientHello (RFC 6347 §4.2.8).
    handshake: Option<Box<Association>>,
    pending: Pending,
}

#[derive(Default)]
struct Pending {
    datagrams: Vec<Vec<u8>>,
    events: Vec<Event>,
}

struct Association {
    engine: dimpl::Dtls,
    client_random: [u8; 32],
    /// Whether the key of its identity was looked up. That is done once.
    is_looked_up: bool,
    offered: Option<(Vec<u8>, Psk)>,
    /// Not proved until the handshake is complete.
    claimed: Option<Credentials>,
    /// What is logged if it ends before the client has proved the key of its identity.
    unproved: Option<Box<RefusedLogin>>,
    connected: bool,
    deadline: Instant,
}

impl Dtls {
    pub(super) fn new(config: Arc<dimpl::Config>) -> Self {
        Self {
            config,
            established: None,
            handshake: None,
            pending: Pending::default(),
        }
    }

    /// Asks the broker for the key, if the datagram names the identity of a handshake. To be called before
    /// [`Self::receive`].
    pub(super) async fn look_up_key(&mut self, datagram: &[u8], from: IpAddr, gateway: &Gateway) {
        if let Some(handshake) = self.handshake.as_mut().filter(|handshake| !handshake.is_looked_up)
            && let Some(identity) = psk_identity(datagram)
        {
            handshake.is_looked_up = true;
            let psk = Box::pin(gateway.psk(identity)).await;
            handshake.offered = psk.ok().map(|psk| (identity.into(), psk));
            // Not the reason of wrong credentials, which leads to bans: the address of a datagram may be forged.
            let mut login = RefusedLogin::of(from, "gateway", "psk");
            login.client = identity.into();
            match handshake.offered {
                Some(_) => handshake.unproved = Some(Box::new(login)),
                None => login.log(),
            }
        }
    }

    pub(super) fn receive(&mut self, datagram: &[u8]) -> Vec<Event> {
        if let Some(random) = client_random(datagram)
            && self.associations().all(|known| known.client_random != random)
        {
            self.handshake = Some(Association::new(self.config.clone(), random));
        }
        let for_handshake = self.handshake.is_some() && datagram.first() != Some(&APPLICATION_DATA);
        let association = if for_handshake {
            &mut self.handshake
        } else {
            &mut self.established
        };
        self.pending
            .drive(association, |engine| engine.handle_timeout(Instant::now()));
        self.pending.drive(association, |engine| engine.handle_packet(datagram));
        if let Some(complete) = self.handshake.take_if(|handshake| handshake.connected) {
            self.established = Some(complete);
        }
        mem::take(&mut self.pending.events)
    }

    /// Encrypts the messages. Returns them together with the handshake's datagrams that are due.
    pub(super) fn send(&mut self, messages: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let now = Instant::now();
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            for association in [&mut self.established, &mut self.handshake] {
                self.pending.drive(association, |engine| engine.handle_timeout(now));
            }
        }
        for message in messages {
            self.pending.drive(&mut self.established, |engine| {
                engine.send_application_data(message).map(drop)
            });
        }
        mem::take(&mut self.pending.datagrams)
    }

    pub(super) fn close(&mut self) {
        self.pending.drive(&mut self.established, dimpl::Dtls::close);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.associations().next().is_none()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.associations().map(|association| association.deadline).min()
    }

    fn associations(&self) -> impl Iterator<Item = &Association> {
        self.established.as_deref().into_iter().chain(self.handshake.as_deref())
    }
}

impl Association {
    fn new(config: Arc<dimpl::Config>, client_random: [u8; 32]) -> Box<Self> {
        let now = Instant::now();
        let engine = dimpl::Dtls::new_12_psk(config, now);
        Box::new(Self {
            engine,
            client_random,
            is_looked_up: false,
            offered: None,
            claimed: None,
            unproved: None,
            connected: false,
            deadline: now,
        })
    }
}

impl Drop for Association {
    fn drop(&mut self) {
        if let Some(login) = &self.unproved {
            login.log();
        }
    }
}

impl Pending {
    /// Runs one step of the engine and collects its output. Removes an association that failed or was closed.
    fn drive(
        &mut self,
        slot: &mut Option<Box<Association>>,
        step: impl FnOnce(&mut dimpl::Dtls) -> Result<(), dimpl::Error>,
    ) {
        let Some(association) = slot else { return };
        CLAIMED.set(None);
        OFFERED.set(association.offered.take());
        let result = step(&mut association.engine);
        association.offered = OFFERED.take();
        if let Some(credentials) = CLAIMED.take() {
            association.claimed = Some(credentials);
        }
        match &result {
            Ok(()) => self.collect(association),
            Err(error) => tracing::debug!(%error, "a DTLS session failed"),
        }
        if result.is_err() || association.engine.is_closed() {
            *slot = None;
        }
    }

    fn collect(&mut self, association: &mut Association) {
        let mut buffer = vec![0; MTU];
        association.deadline = loop {
            match association.engine.poll_output(&mut buffer) {
                Output::Packet(datagram) => self.datagrams.push(datagram.to_vec()),
                Output::ApplicationData(data) if association.connected => self.events.push(Event::Data(data.to_vec())),
                Output::BufferTooSmall { needed } => buffer.resize(needed, 0),
                Output::Connected => {
                    if let Some(credentials) = association.claimed.take() {
                        (association.connected, association.unproved) = (true, None);
                        self.events.push(Event::Connected(credentials));
                    }
                }
                Output::Timeout(deadline) => break deadline,
                _ => {}
            }
        };
    }
}

/// The random of a ClientHello, which identifies its handshake (RFC 6347 §4.1, §4.2.2).
pub(super) fn client_random(datagram: &[u8]) -> Option<[u8; 32]> {
    let (record, rest) = datagram.split_first_chunk::<13>()?;
    let (message, hello) = rest.split_first_chunk::<12>()?;
    let (epoch, fragment_offset) = (&record[3..5], &message[6..9]);
    let is_hello = record[0] == HANDSHAKE && epoch == [0; 2] && message[0] == CLIENT_HELLO && fragment_offset == [0; 3];
    hello.get(2..)?.first_chunk().copied().filter(|_| is_hello)
}

/// The identity in a ClientKeyExchange among the records of a datagram (RFC 4279 §2), unless that is fragmented.
pub(super) fn psk_identity(mut datagram: &[u8]) -> Option<&str> {
    loop {
        let (record, rest) = datagram.split_first_chunk::<13>()?;
        let (content, rest) = rest.split_at_checked(u16::from_be_bytes([record[11], record[12]]).into())?;
        if record[0] == HANDSHAKE && record[3..5] == [0; 2] && content.first() == Some(&CLIENT_KEY_EXCHANGE) {
            let (length, identity) = content.get(12..)?.split_first_chunk()?;
            return str::from_utf8(identity.get(..u16::from_be_bytes(*length).into())?).ok();
        }
        datagram = rest;
    }
}
