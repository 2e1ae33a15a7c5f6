//! The link to the other broker: the login in the newest dialect that it speaks, and packets in both directions.

use std::{collections::BTreeMap, io, time::Duration};

use bytes::{Buf as _, Bytes, BytesMut};
use heronry_mqtt::{ConnAck, Connect, Frame, Framer, Packet, Properties, Property, QoS, Reason, Version, Will, relay};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf},
    time::Instant,
};

use crate::{
    Context, Problem,
    network::{self, Socket},
};

/// Messages with QoS 1 that may be unacknowledged, in each direction.
pub(super) const WINDOW: u16 = 1024;

/// The largest packet in either direction, in bytes.
const PACKET_BYTES_MAX: u32 = 16 << 20;
const READ_BYTES: usize = 64 << 10;
const KEEP_ALIVE_SECONDS: u16 = 60;

/// By so much a timer may be late without lowering the rate.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// How long the other broker keeps messages for a bridge that is away: a week.
const SESSION_SECONDS: u32 = 7 * 24 * 3600;

/// The dialects in the order in which they are tried: a version, and whether its level has mosquitto's bit for bridges,
/// which stands for No Local and Retain As Published.
const DIALECTS: [(Version, bool); 3] = [(Version::V5, false), (Version::V3_1_1, true), (Version::V3_1_1, false)];

/// A connection that has logged in. Its methods are cancel safe.
pub(super) struct Link {
    pub(super) version: Version,
    pub(super) limits: Limits,
    /// The own bound on unanswered publishes. After a failure it begins at 1, and grows with each answer.
    pub(super) window: usize,
    /// The other broker has ended it, perhaps because of a publish.
    pub(super) has_hung_up: bool,
    /// The other broker has had its session.
    pub(super) is_resumed: bool,
    /// The last records that have crossed in that session, by the stream, the generation and the part in their hops.
    pub(super) crossed: BTreeMap<(u64, u64, u32), u64>,
    /// When the rate allows the next publish, and the time between two.
    pace: Option<(Instant, Duration)>,
    /// That time, if a publish waits for it.
    pub(super) paced_until: Option<Instant>,
    reader: ReadHalf<Box<dyn Socket>>,
    writer: WriteHalf<Box<dyn Socket>>,
    framer: Framer,
    unread: BytesMut,
    unsent: BytesMut,
    needs_flush: bool,
}

/// What the other broker takes (§3.2.2.3).
pub(super) struct Limits {
    pub(super) window: usize,
    pub(super) packet_bytes_max: usize,
    pub(super) qos_max: QoS,
    pub(super) has_retain: bool,
    pub(super) keep_alive: Duration,
    /// It is a Heronry that recognizes this bridge's repeats.
    pub(super) is_trusting: bool,
}

/// What a session that outlives the connection is wanted for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Session {
    None,
    /// Another Heronry notes in it what has crossed, which needs MQTT 5.
    ForRepeats,
    ForSubscriptions,
}

enum Login {
    Accepted,
    /// The other broker may speak another dialect.
    Unspoken(Problem),
}

impl Link {
    /// Connects and logs in.
    pub(super) async fn open(context: &Context, client_id: &str, session: Session) -> Result<Self, Problem> {
        let url = network::parse(&context.settings.to).map_err(Problem)?;
        let (user, password) = network::login(&url, context)?;
        if password.as_ref().is_some_and(|text| text.len() > u16::MAX.into()) {
            return Err(Problem("the password is longer than MQTT allows".to_owned()));
        }
        let expiry = (session != Session::None).then_some(Property::SessionExpiry(SESSION_SECONDS));
        let limits = [
            Property::ReceiveMaximum(WINDOW),
            Property::MaximumPacketSize(PACKET_BYTES_MAX),
        ];
        let connect = Connect {
            client_id: client_id.into(),
            keep_alive: KEEP_ALIVE_SECONDS,
            username: user.map(Into::into),
            password: password.map(Bytes::from),
            properties: expiry.into_iter().chain(limits).collect(),
            will: context.settings.state_topic.as_deref().map(|topic| Will {
                topic: topic.into(),
                payload: "0".into(),
                qos: QoS::AtLeastOnce,
                retain: true,
                properties: Properties::default(),
            }),
            ..Connect::default()
        };
        let negotiate = || async {
            let mut why = String::new();
            for (version, is_bridge) in DIALECTS {
                let socket = dial(context).await?;
                let mut link = Self::new(socket, version);
                if context.cluster.has_failed() {
                    link.window = 1;
                }
                link.pace = context
                    .settings
                    .rate
                    .map(|rate| (Instant::now(), Duration::from_secs(1) / rate.get()));
                let clean_start =
                    session == Session::None || (session == Session::ForRepeats && version != Version::V5);
                let connect = Connect {
                    clean_start,
                    ..connect.clone()
                };
                match context.within(link.log_in(connect, is_bridge)).await?? {
                    Login::Accepted => return Ok(link),
                    Login::Unspoken(Problem(sentence)) => why = sentence,
                }
            }
            Err(Problem(format!("{why}; check the port, and whether it wants TLS")))
        };
        // A broker that has hung up may only have been starting. MQTT 3.1.1 loses the marks against loops, so it is kept
        // only if MQTT 5 fails once more.
        let link = negotiate().await?;
        if link.version == Version::V5 {
            return Ok(link);
        }
        let is_resumed = link.is_resumed;
        drop(link);
        Ok(Self {
            is_resumed,
            ..negotiate().await?
        })
    }

    /// Whether the rate allows a publish now, which is then counted.
    pub(super) fn takes_turn(&mut self) -> bool {
        let Some((next, between)) = &mut self.pace else {
            return true;
        };
        let now = Instant::now();
        let is_due = *next <= now;
        if is_due {
            *next = (*next).max(now - TIMER_SLACK) + *between;
        }
        self.paced_until = (!is_due).then_some(*next);
        is_due
    }

    /// Queues a packet.
    pub(super) fn send(&mut self, packet: &Packet) {
        let mut bytes = Vec::new();
        packet.encode(self.version, &mut bytes);
        self.unsent.extend_from_slice(&bytes);
        self.needs_flush = true;
    }

    /// The bytes that are queued.
    pub(super) fn backlog(&self) -> usize {
        self.unsent.len()
    }

    /// Waits until all that is queued has been written, or, if `may_read`, until something has been read.
    pub(super) async fn exchange(&mut self, may_read: bool) -> Result<(), Problem> {
        if self.backlog() > 2 * PACKET_BYTES_MAX as usize {
            return Err(Problem("the other broker reads no acknowledgements".to_owned()));
        }
        self.unread.reserve(READ_BYTES);
        let (writer, unsent) = (&mut self.writer, &mut self.unsent);
        let write = async {
            writer.write_all_buf(unsent).await?;
            writer.flush().await
        };
        let exchanged = tokio::select! {
            written = write, if self.needs_flush => written.map(|()| self.needs_flush = false),
            read = self.reader.read_buf(&mut self.unread), if may_read => match read {
                Ok(0) => Err(io::Error::other("it has hung up")),
                other => other.map(drop),
            },
            else => std::future::pending().await,
        };
        self.has_hung_up = exchanged.is_err();
        exchanged.map_err(|error| Problem(format!("the connection to the other broker is lost: {error}")))
    }

    /// The next packet that has been read.
    pub(super) fn received(&mut self) -> Result<Option<Packet>, Problem> {
        let packet = self.frame()?.map(|frame| Packet::decode(frame, self.version));
        packet.transpose().map_err(unreadable)
    }

    fn new(socket: Box<dyn Socket>, version: Version) -> Self {
        let (reader, writer) = tokio::io::split(socket);
        Self {
            version,
            limits: Limits::of(&Properties::default()),
            window: WINDOW.into(),
            has_hung_up: false,
            is_resumed: false,
            crossed: BTreeMap::new(),
            pace: None,
            paced_until: None,
            reader,
            writer,
            framer: Framer::default(),
            unread: BytesMut::new(),
            unsent: BytesMut::new(),
            needs_flush: false,
        }
    }

    async fn log_in(&mut self, connect: Connect, is_bridge: bool) -> Result<Login, Problem> {
        let version = self.version;
        self.send(&Packet::Connect(Box::new(Connect { version, ..connect })));
        if is_bridge && let Some(name) = self.unsent.windows(4).position(|bytes| bytes == b"MQTT") {
            self.unsent[name + 4] |= 0x80;
        }
        let frame = loop {
            match (self.exchange(true).await, self.frame()?) {
                (_, Some(frame)) => break frame,
                (Ok(()), None) => {}
                (Err(problem), None) => return Ok(Login::Unspoken(problem)),
            }
        };
        // A broker without MQTT 5 refuses it in its own version.
        let spoken = if frame.body.len() == 2 {
            Version::V3_1_1
        } else {
            version
        };
        let Packet::ConnAck(ConnAck {
            reason,
            properties,
            session_present,
        }) = Packet::decode(frame, spoken).map_err(unreadable)?
        else {
            return Err(Problem("the other broker does not answer the login".to_owned()));
        };
        (self.limits, self.is_resumed) = (Limits::of(&properties), session_present);
        for it in relay::Crossed::all_in(&properties) {
            let key = |part| (it.stream, it.generation, part);
            self.crossed.extend(it.last.iter().map(|(part, at)| (key(*part), *at)));
        }
        let refused = refusal("refuses the login", reason, &properties);
        match reason {
            Reason::SUCCESS if spoken == version => Ok(Login::Accepted),
            Reason::SUCCESS | Reason::UNSUPPORTED_PROTOCOL_VERSION => Ok(Login::Unspoken(refused)),
            _ => Err(refused),
        }
    }

    fn frame(&mut self) -> Result<Option<Frame>, Problem> {
        let mut rest = &self.unread[..];
        let frame = self.framer.next(&mut rest, PACKET_BYTES_MAX as usize);
        let taken = self.unread.len() - rest.len();
        self.unread.advance(taken);
        frame.map_err(unreadable)
    }
}

impl Limits {
    fn of(properties: &Properties) -> Self {
        let mut limits = Self {
            window: WINDOW.into(),
            packet_bytes_max: PACKET_BYTES_MAX as usize,
            qos_max: QoS::AtLeastOnce,
            has_retain: true,
            keep_alive: Duration::from_secs(KEEP_ALIVE_SECONDS.into()),
            is_trusting: relay::values(properties, relay::TRUSTED).next().is_some(),
        };
        for property in properties.iter() {
            match property {
                Property::ReceiveMaximum(count) => limits.window = count.min(WINDOW).into(),
                Property::MaximumPacketSize(bytes) => limits.packet_bytes_max = bytes.min(PACKET_BYTES_MAX) as usize,
                Property::MaximumQoS(0) => limits.qos_max = QoS::AtMostOnce,
                Property::RetainAvailable(has) => limits.has_retain = has,
                Property::ServerKeepAlive(seconds @ 1..) => limits.keep_alive = Duration::from_secs(seconds.into()),
                _ => {}
            }
        }
        limits
    }
}

/// A socket to the other broker, after the handshake of TLS.
pub(super) async fn dial(context: &Context) -> Result<Box<dyn Socket>, Problem> {
    let url = network::parse(&context.settings.to).map_err(Problem)?;
    let is_secure = url.scheme() == "mqtts";
    let port = url.port().unwrap_or(if is_secure { 8883 } else { 1883 });
    network::connect(context, network::host(&url), port, is_secure).await
}

/// The sentence for what the other broker does with a reason code.
pub(super) fn refusal(act: &str, reason: Reason, properties: &Properties) -> Problem {
    let said = properties.iter().find_map(|property| match property {
        Property::ReasonString(text) => Some(network::quoted(text.as_str())),
        _ => None,
    });
    let meaning = said.as_deref().unwrap_or(match reason {
        Reason::BAD_USER_NAME_OR_PASSWORD => "wrong user or password",
        Reason::NOT_AUTHORIZED => "not authorized",
        Reason::CLIENT_IDENTIFIER_NOT_VALID => "it does not take the `client_id`",
        Reason::SESSION_TAKEN_OVER => "another client has the same `client_id`",
        Reason::SERVER_UNAVAILABLE | Reason::SERVER_BUSY | Reason::SERVER_SHUTTING_DOWN => "it is not available",
        Reason::PACKET_TOO_LARGE => "the message is too large",
        Reason::QUOTA_EXCEEDED => "a quota is used up",
        _ => "it gives no explanation",
    });
    Problem(format!(
        "the other broker {act}: {meaning} (reason code {:#04x})",
        reason.0
    ))
}

fn unreadable(error: heronry_mqtt::Error) -> Problem {
    Problem(format!(
        "the other broker's answer cannot be read as MQTT: {}",
        error.text
    ))
}
