//! A connection and the negotiation on it: the sans-io [`Initiator`] is given frames and a socket here.
//!
//! [`OpenSession`] is a negotiated session without the [`Client`](crate::Client) around it, for programs that hold very
//! many and read them in their own way.

use std::{fmt, io};

use bytes::{Buf, Bytes, BytesMut};
use futures_core::future::BoxFuture;
use heronry_xmpp::{
    jid::FullJid,
    sasl::{ChannelBindings, ClientKeys, Mechanism},
    stream::{BegunWith, Initiator, InitiatorConfig, InitiatorOutput, TlsDemand},
    xep::{
        csi,
        sm::{Counter, Enable, Resume},
    },
    xml::{Element, Framer, Limits, StreamPrefixes},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf},
    time::timeout,
};
use tracing::debug;

pub use crate::transport::Transport;
use crate::{
    connecting::{Candidate, Encryption, HostPort, Plan},
    direct::Ends,
    error::ConnectError,
    login::{Identity, Learned},
    options::Options,
};

const READ_BYTES: usize = 4 * 1024;
/// What comes between bind and the end of the negotiation may take the bytes of this many stanzas of the largest size.
/// More: the server is broken.
const EARLY_LARGEST_MAX: usize = 64;
/// The least that such a stanza counts, since keeping it takes memory too.
const EARLY_BYTES_MIN: usize = 128;

/// A session just begun, to be read and written by the caller, who also counts its stanzas if there is stream
/// management.
#[derive(Debug)]
pub struct OpenSession {
    /// The socket.
    pub transport: Transport,
    /// Cuts what comes into frames; it is inside the stream.
    pub framer: Framer,
    /// What was read and not yet given to the framer.
    pub unread: Bytes,
    /// The session's address.
    pub jid: FullJid,
    /// Keys made of the password, when the mechanism has such: [`Secret::with_keys`](crate::Secret::with_keys) saves
    /// the next session their derivation.
    pub keys: Option<ClientKeys>,
    /// How it authenticated.
    pub mechanism: Option<Mechanism>,
    /// The name of the session for [`resume`](Self::resume), when the server would go on with it (XEP-0198 §3).
    pub resumable: Option<Box<str>>,
}

/// The result of [`OpenSession::resume_or_open`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Opened {
    /// The session.
    pub session: OpenSession,
    /// How many of our stanzas the server has, if the earlier session goes on.
    pub handled: Option<u32>,
    /// Stanzas that came between the bind and `<enabled/>`, oldest first. They are not counted (XEP-0198 §4), and the
    /// server does not send them again.
    pub early: Vec<Bytes>,
    /// Whether the server counts the stanzas after them.
    pub(crate) is_counted: bool,
}

impl OpenSession {
    /// Connects, authenticates and binds a resource, without stream management.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn open(options: &Options) -> Result<Self, ConnectError> {
        let opened = Self::begin(options, None, false).await?;
        Ok(opened.with_early_unread(options).await)
    }

    /// The same with stream management, if the server has it and the options want it: what the session is called is in
    /// [`resumable`](Self::resumable).
    ///
    /// [Early stanzas](Opened::early) are in [`unread`](Self::unread), and count like all others. That takes a second,
    /// short session of the account. If the server refuses that, the stream ends after them and cannot be resumed.
    /// Prefer [`Self::resume_or_open`], which needs no second session.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn open_resumable(options: &Options) -> Result<Self, ConnectError> {
        let opened = Self::resume_or_open(options, None, 0).await?;
        Ok(opened.with_early_unread(options).await)
    }

    /// Goes on with the session of this address and name, in which `received` of the server's stanzas had come
    /// (XEP-0198 §5). Gives how many of ours the server has; `None` when it has forgotten the session, and this is a
    /// new one, as that of [`Self::open_resumable`].
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn resume(
        options: &Options,
        (jid, previd): (FullJid, Box<str>),
        received: u32,
    ) -> Result<(Self, Option<u32>), ConnectError> {
        let opened = Self::resume_or_open(options, Some((jid, previd)), received).await?;
        let handled = opened.handled;
        Ok((opened.with_early_unread(options).await, handled))
    }

    /// As [`Self::resume`] with an `earlier` session and as [`Self::open_resumable`] without. It gives early stanzas
    /// apart from those that count.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn resume_or_open(
        options: &Options,
        earlier: Option<(FullJid, Box<str>)>,
        received: u32,
    ) -> Result<Opened, ConnectError> {
        let h = Counter(received);
        let earlier = earlier.map(|(jid, previd)| (jid, Resume { previd, h }));
        Self::begin(options, earlier, options.stream_management).await
    }

    async fn begin(
        options: &Options,
        earlier: Option<(FullJid, Resume)>,
        management: bool,
    ) -> Result<Opened, ConnectError> {
        let mut identity = Identity::of(options);
        let wanted = Wanted {
            identity: identity.clone(),
            earlier: earlier.as_ref().map(|(_, resume)| resume.clone()),
            management,
        };
        let negotiated = negotiate(options, wanted, None).await?;
        let (keys, mechanism) = (negotiated.learned.keys.clone(), negotiated.learned.by);
        identity.learn(negotiated.learned, options);
        let is_counted = !matches!(&negotiated.begun, Begun::Bound { session, .. } if session.management.is_none());
        let (jid, resumable, handled) = match (negotiated.begun, earlier) {
            (Begun::Resumed { h }, Some((jid, resume))) => (jid, Some(resume.previd), Some(h.0)),
            (Begun::Resumed { .. }, None) => {
                return Err(ConnectError::Protocol("a session was resumed that was never there"));
            }
            (Begun::Bound { session, .. }, _) => (session.jid, session.management.and_then(|it| it.id), None),
        };
        let session = Self {
            transport: negotiated.transport,
            framer: negotiated.framer,
            unread: negotiated.input.freeze(),
            jid,
            keys,
            mechanism,
            resumable,
        };
        Ok(Opened {
            session,
            handled,
            early: negotiated.early,
            is_counted,
        })
    }
}

/// What a stream runs on: a [`Transport`], or either end of TLS with a peer.
pub(crate) trait Io: AsyncRead + AsyncWrite + fmt::Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + fmt::Debug + Send + Sync + Unpin> Io for T {}

/// A connection on which a session goes on.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) reader: ReadHalf<Box<dyn Io>>,
    pub(crate) writer: WriteHalf<Box<dyn Io>>,
    pub(crate) framer: Framer,
    pub(crate) limits: Limits,
    pub(crate) prefixes: StreamPrefixes,
    /// What was read and not yet given to the framer.
    pub(crate) input: BytesMut,
    /// Stanzas that came before counting began, oldest first.
    pub(crate) early: Vec<Bytes>,
    pub(crate) encryption: Encryption,
    /// What the options want of the session and it has already.
    pub(crate) begun_with: BegunWith,
}

/// What a new session is.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) jid: FullJid,
    /// Present when stanzas are counted.
    pub(crate) management: Option<Management>,
    /// The server knows versions of the roster (RFC 6121 §2.6.1).
    pub(crate) roster_versions: bool,
    /// The server listens when we say whether somebody looks at the device (XEP-0352).
    pub(crate) client_state: bool,
    /// The largest stanza that the server says it takes (XEP-0478), or `usize::MAX`.
    pub(crate) stanza_bytes_max: usize,
    /// Present when the other end is a peer and no server.
    pub(crate) ends: Option<Box<Ends>>,
}

/// Stream management of a session (XEP-0198).
#[derive(Debug, Default)]
pub(crate) struct Management {
    /// The SM-ID, when the session can be resumed.
    pub(crate) id: Option<Box<str>>,
    /// Where the server wants it to be resumed (§5), and how it is spoken to.
    pub(crate) location: Option<Box<(HostPort, Encryption)>>,
}

/// What a negotiation came to.
#[derive(Debug)]
pub(crate) enum Begun {
    /// The earlier session goes on; the server has this many of our stanzas.
    Resumed { h: Counter },
    /// A new session. `h_of_old` when the server still knew how many stanzas of the earlier one it had.
    Bound {
        session: Session,
        h_of_old: Option<Counter>,
    },
}

/// Connects and begins a session, or goes on with `earlier`, at `preferred` or where the options say. `identity` learns
/// what makes the next time cheap.
pub(crate) async fn begin(
    options: &Options,
    identity: &mut Identity,
    earlier: Option<Resume>,
    preferred: Option<&(HostPort, Encryption)>,
) -> Result<(Connection, Begun), ConnectError> {
    let wanted = Wanted {
        identity: identity.clone(),
        earlier,
        management: options.stream_management,
    };
    let negotiated = negotiate(options, wanted, preferred).await?;
    identity.learn(negotiated.learned, options);
    let (reader, writer) = tokio::io::split::<Box<dyn Io>>(Box::new(negotiated.transport));
    let connection = Connection {
        reader,
        writer,
        framer: negotiated.framer,
        limits: limits(options),
        prefixes: negotiated.prefixes,
        input: negotiated.input,
        early: negotiated.early,
        encryption: negotiated.encryption,
        begun_with: negotiated.begun_with,
    };
    Ok((connection, negotiated.begun))
}

/// What a negotiation is to come to.
#[derive(Clone)]
struct Wanted {
    identity: Identity,
    /// The session to go on with.
    earlier: Option<Resume>,
    /// Stream management for a new one.
    management: bool,
}

struct Negotiated {
    transport: Transport,
    framer: Framer,
    input: BytesMut,
    prefixes: StreamPrefixes,
    early: Vec<Bytes>,
    learned: Learned,
    encryption: Encryption,
    begun_with: BegunWith,
    begun: Begun,
}

/// Negotiates with the first server that takes us. When none does, the error is one that may pass, if there was one.
#[inline(never)]
fn negotiate<'a>(
    options: &'a Options,
    wanted: Wanted,
    preferred: Option<&'a (HostPort, Encryption)>,
) -> BoxFuture<'a, Result<Negotiated, ConnectError>> {
    Box::pin(async move {
        let mut plan = Plan::new(options, preferred);
        let mut failure: Option<ConnectError> = None;
        while let Some(candidate) = timeout(options.connect_timeout, plan.next())
            .await
            .unwrap_or(Some(Err(ConnectError::Timeout)))
        {
            let error = match candidate {
                Err(error) => error,
                Ok(candidate) => {
                    let attempt = negotiate_at(options, wanted.clone(), candidate);
                    let attempt = timeout(options.connect_timeout, attempt).await;
                    match attempt.unwrap_or(Err(ConnectError::Timeout)) {
                        Ok(negotiated) => return Ok(negotiated),
                        Err(error) => {
                            debug!(address = %candidate.address, %error, "not connected");
                            if let Some(place) = error.other_host()
                                && plan.redirect(place, candidate.encryption)
                            {
                                continue;
                            }
                            error
                        }
                    }
                }
            };
            if !error.is_of_this_server() {
                return Err(error);
            }
            if failure.as_ref().is_none_or(|earlier| !says_more(earlier, &error)) {
                failure = Some(error);
            }
        }
        Err(failure.unwrap_or_else(|| ConnectError::Unreachable(io::ErrorKind::NotFound.into())))
    })
}

/// Whether `earlier` tells more than `later` about when a session may be had: in so many seconds, soon, or not at all.
fn says_more(earlier: &ConnectError, later: &ConnectError) -> bool {
    match (earlier.retry_after(), later.retry_after()) {
        (Some(earlier), Some(later)) => earlier <= later,
        (Some(_), None) => true,
        (None, Some(_)) => false,
        (None, None) => earlier.is_transient() && !later.is_transient(),
    }
}

async fn negotiate_at(options: &Options, wanted: Wanted, place: Candidate) -> Result<Negotiated, ConnectError> {
    let domain = options.account.domain();
    let encryption = place.encryption;
    let trust = || {
        let trust = options.tls.trust();
        trust.ok_or(ConnectError::Protocol("TLS begins where none is wanted"))
    };
    let mut transport = Transport::connect(place.address, options.source, options.connect_timeout / 3).await?;
    say(&mut transport, &options.preamble)
        .await
        .map_err(ConnectError::Lost)?;
    if encryption == Encryption::Direct {
        transport = transport.encrypt(trust()?, domain, true).await?;
    }
    let bindings = transport.is_encrypted().then(|| channel_bindings(options, &transport));
    let mut negotiation = Negotiation::new(options, wanted, encryption, bindings);
    let mut framer = Framer::new();
    let mut input = BytesMut::with_capacity(READ_BYTES);
    // A server that has no time for us says so and closes, perhaps before we have said a word: it is heard all the
    // same.
    let mut not_said: Option<io::Error> = None;
    let mut outputs = vec![InitiatorOutput::Send(negotiation.initiator.start())];
    loop {
        for output in outputs {
            match output {
                InitiatorOutput::Send(bytes) => not_said = say(&mut transport, &bytes).await.err().or(not_said),
                InitiatorOutput::Restart => framer.restart(),
                InitiatorOutput::StartTls => {
                    // RFC 6120 §5.4.3.3: what came in the clear is forgotten.
                    input.clear();
                    framer.restart();
                    transport = transport.encrypt(trust()?, domain, false).await?;
                    let bindings = channel_bindings(options, &transport);
                    for output in negotiation.initiator.tls_established(bindings) {
                        if let InitiatorOutput::Send(bytes) = output {
                            say(&mut transport, &bytes).await.map_err(ConnectError::Lost)?;
                        }
                    }
                }
                InitiatorOutput::Established { prefixes } => {
                    let begun = negotiation.begun()?;
                    let begun_with = negotiation.initiator.begun_with();
                    let Negotiation { early, learned, .. } = negotiation;
                    return Ok(Negotiated {
                        transport,
                        framer,
                        input,
                        prefixes,
                        early,
                        learned,
                        encryption,
                        begun_with,
                        begun,
                    });
                }
                InitiatorOutput::Failed(error) => return Err(error.into()),
                other => negotiation.note(other)?,
            }
        }
        outputs = loop {
            let mut rest = &input[..];
            let frame = framer.next(&mut rest, &limits(options));
            let left = rest.len();
            input.advance(input.len() - left);
            match frame {
                Ok(Some(frame)) => break negotiation.initiator.frame(frame, &mut random),
                Err(error) => break negotiation.initiator.broken(error),
                Ok(None) => {}
            }
            let end = match transport.read_buf(&mut input).await {
                Ok(1..) => continue,
                Ok(0) => io::ErrorKind::UnexpectedEof.into(),
                Err(error) => error,
            };
            return Err(ConnectError::Lost(not_said.unwrap_or(end)));
        };
    }
}

pub(crate) async fn say(transport: &mut impl Io, bytes: &[u8]) -> io::Result<()> {
    transport.write_all(bytes).await?;
    transport.flush().await
}

fn channel_bindings(options: &Options, transport: &Transport) -> ChannelBindings {
    match options.channel_binding {
        true => transport.channel_bindings(),
        false => ChannelBindings::none(),
    }
}

/// The initiator, and what it has told so far.
struct Negotiation {
    initiator: Initiator,
    encryption: Encryption,
    learned: Learned,
    jid: Option<FullJid>,
    stanza_bytes_max: usize,
    roster_versions: bool,
    client_state: bool,
    management: Option<Management>,
    resumed: Option<Counter>,
    h_of_old: Option<Counter>,
    early: Vec<Bytes>,
    early_bytes_left: usize,
}

impl Negotiation {
    fn new(options: &Options, wanted: Wanted, encryption: Encryption, tls: Option<ChannelBindings>) -> Self {
        let at_once = wanted.identity.at_once(options);
        let mut config = InitiatorConfig::new(options.account.clone(), wanted.identity.secret);
        config.at_once = at_once;
        config.resource = options.resource.clone();
        config.tls = match encryption {
            Encryption::None => TlsDemand::Never,
            Encryption::StartTls | Encryption::Direct => TlsDemand::Required,
        };
        if let Some(mechanisms) = &options.mechanisms {
            config.mechanisms.clone_from(mechanisms);
        }
        config.management = wanted.management.then_some(Enable {
            resume: true,
            max_seconds: None,
        });
        config.resume = wanted.earlier;
        Self {
            initiator: Initiator::new(config, tls),
            encryption,
            learned: Learned::default(),
            jid: None,
            stanza_bytes_max: usize::MAX,
            roster_versions: false,
            client_state: false,
            management: None,
            resumed: None,
            h_of_old: None,
            early: Vec::new(),
            early_bytes_left: early_bytes_max(options),
        }
    }

    fn note(&mut self, output: InitiatorOutput) -> Result<(), ConnectError> {
        match output {
            InitiatorOutput::Authenticated { mechanism, keys } => {
                self.learned.by = Some(mechanism);
                self.learned.keys = keys;
            }
            InitiatorOutput::Token(token) => self.learned.token = Some(token),
            InitiatorOutput::Features(features) => {
                let element = features.element.as_deref();
                let has = |name, ns| element.is_some_and(|element: &Element| element.child(name, ns).is_some());
                self.roster_versions = has("ver", "urn:xmpp:features:rosterver");
                self.stanza_bytes_max = element
                    .and_then(heronry_xmpp::xep::stream_limits::bytes_max)
                    .unwrap_or(usize::MAX);
                self.client_state = has("csi", csi::NS);
            }
            InitiatorOutput::Bound(jid) => self.jid = Some(jid),
            InitiatorOutput::Enabled(enabled) => {
                self.management = Some(Management {
                    id: enabled.id.filter(|_| enabled.resume),
                    location: enabled
                        .location
                        .and_then(|location| HostPort::parse(&location))
                        .map(|location| Box::new((location, self.encryption))),
                });
            }
            InitiatorOutput::Resumed(resumed) => self.resumed = Some(resumed.h),
            InitiatorOutput::NotResumed(failed) => self.h_of_old = failed.h,
            InitiatorOutput::Stanza(bytes) => {
                let Some(left) = self.early_bytes_left.checked_sub(bytes.len().max(EARLY_BYTES_MIN)) else {
                    return Err(ConnectError::Protocol("a flood of stanzas while the session begins"));
                };
                self.early_bytes_left = left;
                self.early.push(bytes);
            }
            _ => {}
        }
        Ok(())
    }

    fn begun(&mut self) -> Result<Begun, ConnectError> {
        if let Some(h) = self.resumed {
            return Ok(Begun::Resumed { h });
        }
        let jid = self
            .jid
            .take()
            .ok_or(ConnectError::Protocol("a session without address"))?;
        let session = Session {
            jid,
            management: self.management.take(),
            stanza_bytes_max: self.stanza_bytes_max,
            roster_versions: self.roster_versions,
            client_state: self.client_state,
            ends: None,
        };
        Ok(Begun::Bound {
            session,
            h_of_old: self.h_of_old,
        })
    }
}

pub(crate) fn limits(options: &Options) -> Limits {
    Limits {
        stanza_bytes_max: options.limits.stanza_bytes_max.max(10_000),
        ..Limits::after_auth()
    }
}

/// The most that is kept of what comes before the caller reads.
pub(crate) fn early_bytes_max(options: &Options) -> usize {
    limits(options).stanza_bytes_max.saturating_mul(EARLY_LARGEST_MAX)
}

/// The operating system's randomness. Where that fails nothing can be kept secret, and nothing is begun.
pub(crate) fn random(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the operating system has randomness");
}
