//! Peers: the requests of one client, authenticated and answered in order.

use std::{
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use coap_lite::{CoapOption, Packet, RequestType, ResponseType};
use heronry_gateway::{Credentials, ErrorKind, Protocol, Session};
use heronry_xmpp::jid::Jid;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    Server,
    blocks::{Downloads, Uploads},
    link::{Intake, Link, Outbound},
    lock,
    lwm2m::{self, Registration},
    message::{Failure, PacketExt, response},
    observe::{Observations, Reply, Source},
    request::Request,
    things, topics,
    transport::{EXCHANGE_LIFETIME, MAX_TRANSMIT_WAIT},
};

/// Requests of one client that wait for their turn.
pub(crate) const REQUESTS_MAX: usize = 128;
/// How long a client that has not authenticated is remembered.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How a client is connected.
pub(crate) enum Connection {
    /// The source address proves nothing, so every request needs credentials.
    Udp,
    /// DTLS before the handshake is complete.
    Handshake,
    Dtls(Credentials),
    /// TCP or TLS. The credentials of a request also apply to later ones.
    Stream(Option<Credentials>),
}

/// The transport's end of a peer. Dropping it ends the peer's observations and registration.
pub(crate) struct PeerHandle {
    link: Link,
    requests: mpsc::Sender<Box<Packet>>,
    outbound: mpsc::Receiver<Box<Outbound>>,
    task: AbortOnDropHandle<()>,
    stateful: Arc<AtomicBool>,
}

impl PeerHandle {
    pub(crate) fn spawn(server: &Arc<Server>, ip: IpAddr, connection: Connection) -> Self {
        let (link, outbound) = Link::new(matches!(connection, Connection::Stream(_)));
        let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
        let downloads = Arc::new(Mutex::new(Downloads::new()));
        let peer = Peer {
            server: server.clone(),
            link: link.clone(),
            ip,
            authenticated: false,
            connection,
            session: None,
            uploads: Uploads::new(),
            observations: Observations::new(link.clone(), downloads.clone()),
            downloads,
            registration: None,
            stateful: Arc::default(),
        };
        let stateful = peer.stateful.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(peer.run(receiver)));
        Self {
            link,
            requests,
            outbound,
            task,
            stateful,
        }
    }

    /// Whether its last request left the client with a connection, an observation or a registration.
    pub(crate) fn is_stateful(&self) -> bool {
        self.stateful.load(Ordering::Relaxed)
    }

    /// Takes a request or a response from the client.
    pub(crate) fn deliver(&self, packet: Packet) -> Intake {
        match packet.class() {
            0 => self
                .requests
                .try_send(Box::new(packet))
                .map_or(Intake::Busy, |()| Intake::Accepted),
            _ => self.link.deliver(packet),
        }
    }

    /// The next thing to send; `None`, once, when the peer has ended. Cancel safe.
    pub(crate) async fn outbound(&mut self) -> Option<Outbound> {
        tokio::select! {
            biased;
            Some(outbound) = self.outbound.recv() => Some(*outbound),
            _ = &mut self.task => None,
        }
    }
}

struct Peer {
    server: Arc<Server>,
    link: Link,
    ip: IpAddr,
    connection: Connection,
    authenticated: bool,
    /// Holding the session keeps the account available while the client is connected.
    session: Option<Session>,
    uploads: Uploads,
    downloads: Arc<Mutex<Downloads>>,
    observations: Observations,
    registration: Option<Registration>,
    stateful: Arc<AtomicBool>,
}

impl Peer {
    async fn run(mut self, mut requests: mpsc::Receiver<Box<Packet>>) {
        if let Connection::Dtls(credentials) = &self.connection {
            // If this fails, the first request tries again and is told why.
            self.session = Box::pin(self.server.gateway.login_by(Protocol::Coap, credentials, Some(self.ip)))
                .await
                .ok();
            self.authenticated = self.session.is_some();
        }
        let mut login_timeout = std::pin::pin!(sleep(LOGIN_TIMEOUT));
        loop {
            let request = tokio::select! {
                Some(request) = requests.recv() => request,
                () = &mut login_timeout, if !self.authenticated => return,
                () = self.gone(), if self.authenticated => return,
            };
            // Boxed, so that an idle peer does not hold the memory of a request.
            Box::pin(self.serve(*request)).await;
        }
    }

    /// Completes when the client, if it sends no request meanwhile, counts as gone.
    async fn gone(&mut self) {
        if let Some(registration) = &self.registration {
            registration.ended().await;
            (self.registration, self.session) = (None, None);
        }
        loop {
            let stateless = matches!(self.connection, Connection::Udp) && self.observations.count() == 0;
            sleep(if stateless {
                EXCHANGE_LIFETIME
            } else {
                self.server.config.idle_timeout
            })
            .await;
            if self.observations.count() == 0 || timeout(MAX_TRANSMIT_WAIT, self.link.ping()).await != Ok(true) {
                return;
            }
        }
    }

    async fn serve(&mut self, packet: Packet) {
        let (id, token) = (packet.header.message_id, packet.get_token().to_vec());
        let unwanted_classes = packet.uint(CoapOption::NoResponse).unwrap_or(0);
        // RFC 7641 §3.6, §4.1: both deregistering and registering again end the observation with this token.
        if packet.uint(CoapOption::Observe).is_some() {
            self.observations.cancel(&token);
        }
        let mut logged_in = None;
        let result = self.answer(packet, &mut logged_in).await;
        if let (Err(failure), Some((session, path))) = (&result, logged_in) {
            // The location of a registration is a secret.
            let path = if path.starts_with("rd/") { "rd" } else { path.as_str() };
            session.report_refusal(&format!("CoAP /{path}"), &failure.error);
        }
        let outcome = result.as_ref().map(drop).map_err(|failure| failure.error.kind);
        self.server.gateway.count(Protocol::Coap, outcome);
        let response = result.unwrap_or_else(Failure::into_response).with_token(&token);
        let wanted = unwanted_classes & 1 << (response.class() - 1) == 0;
        let stateful = self.session.is_some() || self.registration.is_some() || self.observations.count() > 0;
        self.stateful.store(stateful, Ordering::Relaxed);
        self.link.respond(id, wanted.then_some(response)).await;
        self.observations.responded();
        if let Some(registration) = &mut self.registration {
            registration.responded();
        }
    }

    /// `logged_in` gets the session and the path of a request that has logged in.
    async fn answer(&mut self, packet: Packet, logged_in: &mut Option<(Session, String)>) -> Result<Packet, Failure> {
        let mut request = Request::parse(packet)?;
        let session = self.authenticate(&request).await?;
        *logged_in = session.clone().map(|session| (session, request.path.clone()));
        if let Some(block) = lock(&self.downloads).resume(&request) {
            return block;
        }
        let bytes_max = self.server.gateway.limits().payload_bytes_max;
        let reply = match &session {
            None if request.path == topics::DISCOVERY => topics::discover(None, &request).await?.into(),
            None => return Err(Failure::of(ErrorKind::Unauthorized, "add ?token= or ?user=&password=")),
            Some(session) => match self.uploads.assemble(&mut request, bytes_max)? {
                true => self.route(session, &request).await?,
                false => response(ResponseType::Continue).into(),
            },
        };
        let mut response = request.accept(reply.response)?;
        if let Some(block) = request.block1 {
            response = response.with_uint(CoapOption::Block1, block.value());
        }
        match reply.source.zip(session) {
            Some((source, session)) if self.observations.count() < self.server.config.observations_max => {
                self.observations.add(request, response, source, session)
            }
            _ => lock(&self.downloads).begin(&request, response, None),
        }
    }

    async fn authenticate(&mut self, request: &Request) -> Result<Option<Session>, Failure> {
        if request.path.starts_with("rd/") {
            return Ok(Some(self.registration_at(&request.path)?.session().clone()));
        }
        let credentials = match &self.connection {
            Connection::Dtls(credentials) => Some(credentials.clone()),
            Connection::Stream(earlier) => request.credentials().or_else(|| earlier.clone()),
            Connection::Udp | Connection::Handshake => request.credentials(),
        };
        let Some(credentials) = credentials else {
            return Ok(None);
        };
        let session = self
            .server
            .gateway
            .login_by(Protocol::Coap, &credentials, Some(self.ip))
            .await?;
        self.authenticated = true;
        if !matches!(self.connection, Connection::Udp) {
            self.session = Some(session.clone());
        }
        if let Connection::Stream(earlier) = &mut self.connection {
            *earlier = Some(credentials);
        }
        Ok(Some(session))
    }

    /// The location of a registration is random, and stands for the credentials that it was made with.
    fn registration_at(&self, path: &str) -> Result<&Registration, Failure> {
        let registration = self.registration.as_ref().filter(|known| known.is_at(path));
        registration.ok_or_else(|| Failure::of(ErrorKind::NotFound, "no such registration; register again"))
    }

    async fn route(&mut self, session: &Session, request: &Request) -> Result<Reply, Failure> {
        let path = request.path.as_str();
        match path.split_once('/').unwrap_or((path, "")) {
            ("ps", "") | (".well-known", "core") => Ok(topics::discover(Some(session), request).await?.into()),
            ("ps", name) => topics::serve(session, name, request).await,
            ("msg", "") => inbox(session, request).await,
            ("msg", to) => Ok(send(session, to, request).await?.into()),
            ("things" | "questions", _) => things::serve(session, request).await,
            ("rd", "") => {
                let registration = Registration::new(&self.server, &self.link, session, request).await?;
                Ok(self.registration.insert(registration).created().into())
            }
            ("rd", _) => Ok(self.registration_at(path)?.update(request)?.into()),
            _ if path == "dp" || lwm2m::Path::parse(path).is_some() => {
                topics::serve(session, &lwm2m::topic(session, path), request).await
            }
            _ => Err(Failure::of(
                ErrorKind::NotFound,
                "no such resource; topics are below /ps/",
            )),
        }
    }
}

async fn inbox(session: &Session, request: &Request) -> Result<Reply, Failure> {
    if request.method != RequestType::Get {
        return Err(Failure::method("GET with Observe, or POST /msg/JID"));
    }
    let source = if request.observes() {
        Some(Source::Messages(Box::new(session.messages().await?)))
    } else {
        None
    };
    Ok(Reply {
        response: response(ResponseType::Content),
        source,
    })
}

async fn send(session: &Session, to: &str, request: &Request) -> Result<Packet, Failure> {
    if request.method != RequestType::Post {
        return Err(Failure::method("POST"));
    }
    let to = Jid::parse(to).map_err(|error| Failure::of(ErrorKind::BadRequest, format!("not a JID: {error}")))?;
    session
        .send_expiring(to, &request.packet.to_payload(), request.expiry()?)
        .await?;
    Ok(response(ResponseType::Changed))
}
