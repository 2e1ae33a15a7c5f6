//! Server-to-server stream at an edge (RFC 6120), from its first byte to its last.
//!
//! Sans-io. The caller feeds frames, the messages of the remote domain's shard and the results of checks, and performs
//! the [`Output`]s.
//!
//! `initiating` and `responding` negotiate the two roles, and `dialback` serves requests in both. Then `exchange` moves
//! stanzas: `outbound` from the pair's queue, `inbound` into a session of the remote domain. `closing` ends the stream.

mod closing;
mod dialback;
mod exchange;
mod inbound;
mod initiating;
mod outbound;
mod responding;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::EdgeLimits;
use heronry_broker_engine::federation::{Failure, Pair, Policy, Proof, Step};
use heronry_broker_engine::link::{Conn, ToShard};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{Parsed, Stanza};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::dialback::{Dialback, NS as DIALBACK, Secret};
use heronry_xmpp::xep::sm;
use heronry_xmpp::xml::{Element, Frame, Limits, SERVER, STREAM, StreamPrefixes, escape_attr, open};
use inbound::Inbound;
use outbound::Outbound;

/// What the server-to-server streams of an edge share.
#[derive(Clone)]
pub struct Settings {
    /// The domains of this cluster, with those of its services and components.
    pub domains: Vec<BareJid>,
    /// The same for the domains that have been added while it runs.
    pub added_domains: heronry_xmpp::stream::AddedDomains,
    /// The cluster's secret for dialback keys.
    pub secret: Secret,
    /// Whether streams without TLS are refused.
    pub tls_required: bool,
    /// Whether XEP-0288 is offered and requested.
    pub bidirectional: bool,
    /// Bounds on XML before authentication.
    pub xml_before_auth: Limits,
    /// Bounds on XML afterwards.
    pub xml: Limits,
    /// Bounds on frames that the shard has not accepted, as for devices.
    pub edge: EdgeLimits,
    /// Pairs on one stream. Full: the dialback error `resource-constraint`.
    pub pairs_max: usize,
    /// How long a stream may take until it is authenticated. Then: `connection-timeout`.
    pub negotiation_timeout: Duration,
    /// How long the remote server may take to acknowledge a stanza. Then: `connection-timeout`.
    pub acknowledge_timeout: Duration,
    /// How long a stream may carry no stanza. Then it is closed.
    pub idle_timeout: Duration,
}

impl Settings {
    /// Whether this cluster speaks for a domain.
    pub fn serves(&self, domain: &BareJid) -> bool {
        self.domains.contains(domain) || self.added_domains.contains(domain.as_str())
    }
}

/// What a step of a stream may use, and where its outputs go.
pub struct Io<'a> {
    /// The current policy.
    pub policy: &'a Policy,
    /// The cluster's feature level.
    pub feature_level: u32,
    /// A clock that never jumps.
    pub elapsed: Duration,
    /// As [`crate::Shards::any_progressed_at`].
    pub any_progressed_at: Option<Duration>,
    /// For stream ids.
    pub random: &'a mut dyn Random,
    /// Bytes for the socket, after those that it has not taken yet.
    pub bytes: &'a mut Vec<u8>,
    /// How many bytes it has taken.
    pub taken: u64,
    /// What else is to be done, in order.
    pub out: &'a mut Vec<Output>,
}

/// What a stream wants done. At most one check is under way.
#[derive(Debug)]
pub enum Output {
    /// Send this to the shard of the remote domain, if that has a leader.
    Shard(ToShard),
    /// Write all bytes, discard unread input, do the handshake for this local domain, and call
    /// [`ServerStream::tls_established`].
    StartTls(BareJid),
    /// Restart the framer: a stream header comes next.
    Restart,
    /// Check the peer's certificate for this domain, and call [`ServerStream::certificate_checked`].
    CheckCertificate(BareJid),
    /// Open another stream with [`Purpose::Verify`] of this request, and call [`ServerStream::key_checked`].
    CheckKey(Dialback),
    /// A pair is authenticated, by [`Step::Sasl`] or [`Step::Dialback`]. The first one names the stream's shard.
    Authenticated(Pair, Proof, Step),
    /// The peer has claimed a domain and was refused.
    Refused(BareJid, Failure),
}

/// Why this side opens a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To carry the queue of the pair.
    Send,
    /// To ask the authoritative server this `<db:verify/>` (XEP-0220 §2.1.2).
    Verify(Dialback),
    /// To see whether authentication succeeds.
    Test,
}

/// The proven identity of a remote server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// How it was proved.
    pub proof: Proof,
    /// When the certificate expires, by the clock of [`Io::elapsed`]; `None` when that does not matter.
    pub expires: Option<Duration>,
}

impl Identity {
    const DIALBACK: Self = Self {
        proof: Proof::Dialback,
        expires: None,
    };
}

/// What a stream waits for.
#[derive(Debug, PartialEq, Eq)]
enum Phase {
    Header,
    Features,
    /// The answer to `<starttls/>`.
    Proceed,
    Handshake,
    /// The result of [`Output::CheckCertificate`] for the domain of the header.
    Certificate,
    /// The peer's next element of SASL.
    Sasl,
    /// The answer to this request of ours.
    Dialback(Dialback),
    /// The answer to `<enable/>`.
    Enabling,
    /// Whatever the peer sends.
    Open,
    /// The shard's acceptance of what was received; then this ends the stream.
    Draining(Option<StreamError>),
    /// The peer's closing tag.
    Closing,
    /// The end of the session.
    Closed,
}

/// One server-to-server stream.
pub struct ServerStream {
    conn: Conn,
    address: SocketAddr,
    settings: Arc<Settings>,
    /// `None` when the peer has initiated.
    purpose: Option<Purpose>,
    phase: Phase,
    /// When the negotiation, or the current phase of closing, is given up.
    phase_deadline: Duration,
    /// The domains of the stream headers.
    local: Option<BareJid>,
    remote: Option<BareJid>,
    id: Box<str>,
    prefixes: StreamPrefixes,
    lang: Option<Box<str>>,
    /// The peer's last stream features.
    features: Element,
    tls: bool,
    bidirectional: bool,
    /// What the certificate proves about `remote`.
    identity: Option<Identity>,
    /// The authenticated pairs. Only the first is sent on.
    pairs: Vec<(Pair, Identity)>,
    /// Dialback requests of the peer, checked one at a time.
    claims: VecDeque<Dialback>,
    /// Failed attempts of the peer to authenticate.
    refusals: u8,
    inbound: Inbound,
    outbound: Outbound,
    /// When the last stanza passed.
    active: Duration,
    peer_closed: bool,
    /// The stream has served its purpose, or begun to.
    established: bool,
    failure: Option<Failure>,
}

impl ServerStream {
    /// A stream on a new connection to or from `address`. It responds, unless [`Self::initiate`] is called.
    pub fn new(conn: Conn, address: SocketAddr, tls: bool, settings: Arc<Settings>, now: Duration) -> Self {
        Self {
            conn,
            address,
            purpose: None,
            phase: Phase::Header,
            // Twice as long: the peer's negotiation may include one of ours, to check its key.
            phase_deadline: now + settings.negotiation_timeout * 2,
            settings,
            local: None,
            remote: None,
            id: "".into(),
            prefixes: StreamPrefixes::default(),
            lang: None,
            features: Element::new("features", STREAM),
            tls,
            bidirectional: false,
            identity: None,
            pairs: Vec::new(),
            claims: VecDeque::new(),
            refusals: 0,
            inbound: Inbound::new(conn),
            outbound: Outbound::default(),
            active: now,
            peer_closed: false,
            established: false,
            failure: None,
        }
    }

    /// The limits for the next frame.
    pub fn limits(&self) -> Limits {
        if self.pairs.is_empty() {
            self.settings.xml_before_auth
        } else {
            self.settings.xml
        }
    }

    /// Whether the next frame may be fed. If not, the socket is not to be read.
    pub fn wants_frames(&self) -> bool {
        let waits = matches!(self.phase, Phase::Handshake | Phase::Certificate | Phase::Closed);
        !waits && !self.peer_closed && self.inbound.has_room(&self.settings.edge)
    }

    /// Takes a frame of the peer.
    pub fn frame(&mut self, frame: Frame, io: &mut Io<'_>) {
        let taken = match frame {
            Frame::Open(header) => self.header(&header, io),
            Frame::Element(element) => self.element(element, io),
            Frame::Close => return self.closed_by_peer(None, io),
        };
        if let Err(error) = taken {
            self.fail(error, io);
        }
    }

    /// The TLS handshake is done. What was learned before it is forgotten (RFC 6120 §5.4.3.3).
    pub fn tls_established(&mut self, io: &mut Io<'_>) {
        (self.tls, self.bidirectional) = (true, false);
        self.restart(io);
    }

    /// Answers [`Output::CheckCertificate`]. A permanent failure rules out dialback as well.
    pub fn certificate_checked(&mut self, result: Result<Identity, Failure>, io: &mut Io<'_>) {
        match self.phase {
            Phase::Certificate if self.purpose.is_some() => self.responder_checked(result, io),
            Phase::Certificate => self.initiator_checked(result, io),
            _ => self.claim_checked(result, io),
        }
    }

    fn header(&mut self, header: &[u8], io: &mut Io<'_>) -> Result<(), StreamError> {
        let header = open::parse(header, &self.settings.xml_before_auth)?;
        if self.phase != Phase::Header {
            return Err(StreamError::invalid_xml());
        }
        if !matches!(header.default_ns(), SERVER | STREAM) {
            return Err(StreamError::invalid_namespace().with_text("the content namespace is not jabber:server"));
        }
        if header.version()?.0 == 0 {
            return Err(StreamError::unsupported_version());
        }
        self.prefixes = StreamPrefixes::declared(&header, SERVER);
        self.lang.clone_from(&header.lang);
        if self.purpose.is_none() {
            return self.respond(&header, io);
        }
        (self.id, self.phase) = (header.id.unwrap_or_default(), Phase::Features);
        Ok(())
    }

    fn element(&mut self, bytes: Bytes, io: &mut Io<'_>) -> Result<(), StreamError> {
        let (limits, size) = (self.limits(), bytes.len());
        let former = self.settings.edge.former_stanza_bytes_max;
        let bound = heronry_broker_engine::sizes::Bound::stanza(limits.stanza_bytes_max, former, io.feature_level);
        let element = match bound.applied_to(Stanza::parse(bytes, &limits, &self.prefixes)?, size) {
            Parsed::Stanza(stanza) => return self.receive(stanza, None, io),
            Parsed::Refused { head, error } => return self.receive(head, Some(error), io),
            Parsed::Other(element) => element,
        };
        if let Some(error) = StreamError::parse(&element) {
            self.closed_by_peer(Some(&error), io);
            return Ok(());
        }
        match element.ns() {
            sm::NS => self.stream_management(&element, io),
            _ if self.is_ending() => Ok(()),
            DIALBACK => self.dialback(Dialback::parse(&element)?, io),
            _ if self.purpose.is_some() => self.initiator_element(element, io),
            _ => self.responder_element(&element, io),
        }
    }

    /// Begins a new stream on the connection (RFC 6120 §4.3.3).
    fn restart(&mut self, io: &mut Io<'_>) {
        self.phase = Phase::Header;
        io.out.push(Output::Restart);
        if self.purpose.is_some() {
            self.write_header(io);
        }
    }

    /// RFC 6120 §4.7. A response gets a new id.
    fn write_header(&mut self, io: &mut Io<'_>) {
        let responds = self.purpose.is_none();
        if responds {
            self.id = heronry_xmpp::random::token(io.random).into();
        }
        let mut header = format!(
            "<?xml version='1.0'?><stream:stream xmlns='{SERVER}' xmlns:stream='{STREAM}' xmlns:db='{DIALBACK}' version='1.0'"
        );
        let [from, to] = [&self.local, &self.remote].map(|domain| domain.as_ref().map(BareJid::as_str));
        for (attribute, value) in [
            (" from='", from),
            (" to='", to),
            (" id='", responds.then_some(&*self.id)),
        ] {
            let Some(value) = value else { continue };
            header.push_str(attribute);
            escape_attr(value, &mut header);
            header.push('\'');
        }
        header.push('>');
        io.bytes.extend_from_slice(header.as_bytes());
    }

    /// The pair that the stream headers name.
    fn header_pair(&self) -> Option<Pair> {
        let (remote, local) = self.remote.clone().zip(self.local.clone())?;
        Some(Pair { remote, local })
    }

    /// Has the peer's certificate checked for a domain.
    fn check_certificate(&mut self, domain: BareJid, io: &mut Io<'_>) {
        if self.tls {
            io.out.push(Output::CheckCertificate(domain));
        } else {
            self.certificate_checked(Err(Failure::temporary(Step::Tls, "the stream is not encrypted")), io);
        }
    }

    /// Whether the peer may try to prove that it serves a domain.
    fn admits(&self, remote: &BareJid, io: &Io<'_>) -> Result<(), Failure> {
        if self.settings.serves(remote) {
            return Err(Failure::permanent(Step::Policy, "the domain is served by this cluster"));
        }
        io.policy.required(remote).map(drop)
    }

    /// Notes an authenticated pair. Every way to authenticate ends here, under the policy of this moment.
    fn authenticated(&mut self, pair: Pair, identity: Identity, by: Step, io: &mut Io<'_>) -> Result<(), StreamError> {
        if !io.policy.accepts(&pair.remote, identity.proof) {
            return Err(not_allowed());
        }
        if self.pairs.iter().all(|(known, _)| *known != pair) {
            io.out.push(Output::Authenticated(pair.clone(), identity.proof, by));
            self.pairs.push((pair, identity));
        }
        Ok(())
    }
}

fn not_allowed() -> StreamError {
    StreamError::policy_violation().with_text("federation with this domain is not allowed")
}
