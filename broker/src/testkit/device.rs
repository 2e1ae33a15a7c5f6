//! A device: logs in, does what its script says, manages its stream, comes back when its socket is cut.

use std::collections::{BTreeSet, VecDeque};
use std::sync::OnceLock;

use super::conversation::How;
use super::counter;
use heronry_broker_engine::testkit::Seed;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::sasl::{ChannelBindings, ClientKeys, Mechanism, Password, ScramHash, Secret};
use heronry_xmpp::stanza::{IqType, Kind, MessageType, Parsed, PresenceType, Stanza};
use heronry_xmpp::stream::{AtOnce, Initiator, InitiatorConfig, InitiatorOutput, TlsDemand};
use heronry_xmpp::xep::bind2::Bind;
use heronry_xmpp::xep::sasl2::UserAgent;
use heronry_xmpp::xep::sm::{self, Nonza};
use heronry_xmpp::xep::{component, csi};
use heronry_xmpp::xml::{CLIENT, Element, Frame, Framer, Limits, STREAM, StreamPrefixes, open};

/// What a device does.
#[derive(Clone, Debug)]
pub enum Act {
    /// Sends a chat message; its id says which it is.
    Message {
        /// To whom.
        to: Jid,
    },
    /// Sends a request that writes to its own account, or to the one it is sent to.
    Count {
        /// To whom; `None` is its own account.
        to: Option<Jid>,
    },
    /// Sends a message that says no more than that its sender types.
    ChatState {
        /// To whom.
        to: Jid,
    },
    /// Says that nobody looks at it (XEP-0352), or that somebody does again.
    Active(bool),
    /// Pings somebody.
    Ping {
        /// Whom.
        to: Jid,
    },
    /// Says `<presence type='unavailable'/>`, or that it is available again.
    Available(bool),
    /// Loses its socket.
    Cut,
}

/// What a device has done and seen.
#[derive(Debug, Default)]
pub struct Log {
    /// Stanzas with an id that were sent, in order, in which of its sessions.
    pub(super) sent: Vec<Sent>,
    /// Messages that came, in order.
    pub(super) received: Vec<Received>,
    /// Ids for which an answer came: a result, or an error.
    pub(super) answered: Vec<(String, bool)>,
    /// The sockets without XEP-0198 that it lost by a fault, each with what its edge wrote there afterwards.
    unread: Vec<(u32, Vec<u8>)>,
    /// Sessions that were resumed.
    pub resumed: u32,
    /// Sessions that were bound anew after one was lost.
    pub rebound: u32,
    /// Tokens it was given.
    pub tokens: u32,
    /// How often a token let it in.
    pub by_token: u32,
}

impl Log {
    /// Whether a lost socket has taken this message. Without XEP-0198 that counts as its delivery
    /// (`docs/promises/acknowledged.md`).
    pub(super) fn was_written_in_vain(&self, id: &str) -> bool {
        let mut texts = self.unread.iter().map(|(_, bytes)| String::from_utf8_lossy(bytes));
        texts.any(|text| text.contains(&format!(" id='{id}'")))
    }

    /// How many messages have come.
    pub fn messages(&self) -> usize {
        self.received.len()
    }

    /// The ids of those messages, in order.
    pub fn message_ids(&self) -> impl Iterator<Item = &str> {
        self.received.iter().map(|received| received.id.as_str())
    }
}

#[derive(Debug)]
pub(super) struct Received {
    pub(super) id: String,
    /// It had been stored (XEP-0203).
    pub(super) delayed: bool,
    /// The socket on which it came.
    socket: u32,
    /// That socket was lost before `<enabled/>`, so the device can never confirm the message.
    pub(super) is_orphaned: bool,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) id: String,
    pub(super) act: Act,
    pub(super) session: u32,
    /// The server has said that it handled it.
    pub(super) accepted: bool,
}

enum Phase {
    Offline,
    Negotiating(Box<Initiator>),
    /// Of a component (XEP-0114).
    Handshaking,
    Online(StreamPrefixes),
}

/// A device.
pub struct Device {
    /// Its account, or the domain of a component.
    pub account: BareJid,
    resource: String,
    phase: Phase,
    framer: Framer,
    /// Which socket it is on, from 1.
    pub socket: u32,
    /// How often it has come to prefer another edge.
    pub roams: usize,
    /// What it has yet to do.
    pub script: VecDeque<Act>,
    /// What it has done and seen.
    pub log: Log,
    /// Which session it is in, from 1.
    session: u32,
    management: Option<Management>,
    /// What was sent after `<enable/>` and before `<enabled/>`: it counts.
    early: VecDeque<(Option<usize>, Vec<u8>)>,
    /// The session has just been bound.
    fresh: bool,
    /// Whether it asks for XEP-0198 at all.
    manages: bool,
    /// What it asks for together with its authentication, over TLS (XEP-0388).
    at_once: Option<AtOnce>,
    /// Of one that does as it is told and nothing else.
    told: Option<ScriptedDevice>,
}

/// A device of a conversation.
#[derive(Debug, Default)]
struct ScriptedDevice {
    /// It is to be connected.
    comes: bool,
    /// What it has heard and nobody has taken.
    heard: VecDeque<Element>,
    /// The id of each iq that it has sent, with the address that an error for it must be from.
    asked: BTreeSet<(String, Jid)>,
}

/// XEP-0198 as a client keeps it.
struct Management {
    id: Option<Box<str>>,
    handled: sm::Counter,
    acknowledged: sm::Counter,
    /// What was sent and not acknowledged: the index in the log, if it is there, and the bytes.
    unacknowledged: VecDeque<(Option<usize>, Vec<u8>)>,
}

/// What a device wants done.
pub(super) enum Wish {
    Send(Vec<u8>),
    /// Its socket is to be closed.
    HangUp,
}

/// The keys of everybody's password, derived once.
pub fn keys() -> &'static ClientKeys {
    static KEYS: OnceLock<ClientKeys> = OnceLock::new();
    KEYS.get_or_init(|| {
        ClientKeys::derive(ScramHash::Sha1, &password(), b"salt of everybody", 4096).expect("proper keys")
    })
}

fn password() -> Password {
    Password::new("wherefore").expect("a proper password")
}

impl Device {
    /// A device at a full JID that follows a script, and `manages` its stream (XEP-0198) or not.
    pub fn new(jid: &str, manages: bool, script: Vec<Act>) -> Self {
        let jid = Jid::parse(jid).expect("a proper address");
        Self {
            account: jid.to_bare(),
            resource: jid.resource().expect("a device has a resource").to_owned(),
            phase: Phase::Offline,
            framer: Framer::new(),
            socket: 0,
            roams: 0,
            script: script.into(),
            log: Log::default(),
            session: 0,
            management: None,
            early: VecDeque::new(),
            fresh: false,
            manages,
            at_once: None,
            told: None,
        }
    }

    /// A device that logs in by XEP-0388, with everything in one request. The server makes its resource, of the one in
    /// `jid`.
    pub fn at_once(jid: &str, script: Vec<Act>) -> Self {
        let mut device = Self::new(jid, true, script);
        let agent = device.full().as_str().to_owned();
        let bind = Bind {
            tag: Some(device.resource.clone()),
            ..Bind::default()
        };
        let address = bind.address(&device.account, UserAgent::new(&agent), &mut Seed::new(0));
        address
            .expect("a proper resource")
            .resource()
            .clone_into(&mut device.resource);
        device.at_once = Some(AtOnce {
            agent: Some(agent),
            tag: bind.tag,
            // From the second time on it needs no password (XEP-0484).
            wants_token: true,
            ..AtOnce::default()
        });
        device
    }

    /// The TLS channel that it begins with.
    pub(super) fn channel(&self) -> Option<ChannelBindings> {
        let channel = || ChannelBindings::none().with_exporter([7; 32]);
        self.at_once.as_ref().map(|_| channel())
    }

    /// A device that does as it is told.
    pub fn told(jid: &FullJid) -> Self {
        Self {
            told: Some(ScriptedDevice::default()),
            ..Self::new(jid.as_str(), false, Vec::new())
        }
    }

    /// Its power fails: when it is told to connect it knows nothing but its password, and has another resource.
    pub(super) fn restarts_as(&mut self, resource: &str) {
        self.cut();
        self.management = None;
        resource.clone_into(&mut self.resource);
    }

    pub(super) fn is_component(&self) -> bool {
        self.account.local().is_none()
    }

    pub(super) fn resource(&self) -> &str {
        &self.resource
    }

    /// Its address.
    pub fn full(&self) -> FullJid {
        self.account.with_resource(&self.resource).expect("a proper resource")
    }

    /// It is told to connect.
    pub fn comes(&mut self, how: How) {
        self.manages = how != How::Unmanaged;
        if how != How::Resuming {
            self.management = None;
        }
        self.told.get_or_insert_default().comes = true;
    }

    /// Whether it wants a socket.
    pub(super) fn wants_socket(&self) -> bool {
        self.is_offline() && self.told.as_ref().is_none_or(|told| told.comes)
    }

    /// It is told to say this.
    pub(super) fn say(&mut self, element: &Element, wishes: &mut Vec<Wish>) {
        let mut text = String::new();
        element.write_str(&mut text, CLIENT);
        if let Some(id) = element.attr("id").filter(|_| element.name() == "iq") {
            // RFC 6120 §8.3.1, §10.3.3: the address itself, the server for what is none, the account for no address.
            let to = match element.attr("to").map(Jid::parse) {
                Some(Ok(to)) => to,
                Some(Err(_)) => self.account.to_domain().into(),
                None => self.account.clone().into(),
            };
            self.told.get_or_insert_default().asked.insert((id.to_owned(), to));
        }
        if element.ns() == CLIENT {
            self.send_bytes(text.into_bytes(), None, wishes);
        } else {
            wishes.push(Wish::Send(text.into_bytes()));
        }
    }

    /// What it has heard and nobody has taken.
    pub fn heard(&mut self) -> &mut VecDeque<Element> {
        &mut self.told.get_or_insert_default().heard
    }

    /// Whether it has heard something that nobody has taken.
    pub fn note_shown(&self) -> bool {
        self.told.as_ref().is_some_and(|told| !told.heard.is_empty())
    }

    pub(super) fn is_offline(&self) -> bool {
        matches!(self.phase, Phase::Offline)
    }

    /// Whether it has a stream that is negotiated.
    pub fn is_online(&self) -> bool {
        matches!(self.phase, Phase::Online(_))
    }

    /// Whether everything it sent is known to be handled.
    pub(super) fn is_settled(&self) -> bool {
        self.management
            .as_ref()
            .is_none_or(|management| management.unacknowledged.is_empty())
    }

    /// Opens a new socket.
    pub(super) fn connect(&mut self) -> Vec<u8> {
        self.socket += 1;
        if let Some(told) = &mut self.told {
            told.comes = false;
        }
        self.framer = Framer::new();
        self.early.clear();
        if self.is_component() {
            self.phase = Phase::Handshaking;
            let (ns, name) = (component::NS, &self.account);
            return format!("<stream:stream xmlns='{ns}' xmlns:stream='{STREAM}' to='{name}'>").into_bytes();
        }
        let mut config = InitiatorConfig::new(self.account.clone(), Secret::new(password()).with_keys(keys().clone()));
        config.resource = Some(self.resource.clone());
        config.tls = TlsDemand::Never;
        config.mechanisms = vec![Mechanism::scram(ScramHash::Sha1)];
        config.management = self.manages.then_some(sm::Enable {
            resume: true,
            max_seconds: None,
        });
        config.resume = self.management.as_ref().and_then(|management| {
            let previd = management.id.clone()?;
            Some(sm::Resume {
                previd,
                h: management.handled,
            })
        });
        if self.at_once.is_some() {
            config.mechanisms = vec![Mechanism::scram_plus(ScramHash::Sha1)];
            config.resource = None;
            config.at_once.clone_from(&self.at_once);
        }
        let initiator = Initiator::new(config, self.channel());
        let opening = initiator.start();
        self.phase = Phase::Negotiating(Box::new(initiator));
        opening
    }

    /// Its socket is gone.
    pub(super) fn cut(&mut self) {
        if self.management.is_none() {
            let last = self.log.received.iter_mut().rev();
            last.take_while(|it| it.socket == self.socket)
                .for_each(|it| it.is_orphaned = true);
        }
        self.phase = Phase::Offline;
    }

    /// Its socket is gone by a fault, and its edge may go on writing there.
    pub(super) fn lose_socket(&mut self) {
        self.log
            .unread
            .extend((!self.manages).then(|| (self.socket, Vec::new())));
        self.cut();
    }

    /// Its edge has written into a socket that it no longer has.
    pub(super) fn miss(&mut self, socket: u32, bytes: &[u8]) {
        if let Some((_, unread)) = self.log.unread.iter_mut().find(|(lost, _)| *lost == socket) {
            unread.extend(bytes);
        }
    }

    /// Bytes come from its edge.
    pub(super) fn receive(&mut self, bytes: &[u8], seed: &mut Seed) -> Vec<Wish> {
        let mut wishes = Vec::new();
        let mut input = bytes;
        while !input.is_empty() {
            match self.framer.next(&mut input, &Limits::trusted()) {
                Ok(Some(frame)) => self.frame(frame, seed, &mut wishes),
                Ok(None) => {}
                Err(error) => panic!("the broker sent what is not XML: {error}"),
            }
        }
        wishes
    }

    fn frame(&mut self, frame: Frame, seed: &mut Seed, wishes: &mut Vec<Wish>) {
        match &mut self.phase {
            Phase::Offline => {}
            Phase::Handshaking => match frame {
                Frame::Open(header) => {
                    let id = open::parse(&header, &Limits::trusted())
                        .ok()
                        .and_then(|header| header.id);
                    let proof = component::handshake(&id.expect("a stream id"), super::components::SECRET);
                    wishes.push(Wish::Send(format!("<handshake>{proof}</handshake>").into_bytes()));
                }
                Frame::Element(answer) if answer == "<handshake/>" => {
                    self.phase = Phase::Online(StreamPrefixes::client());
                }
                Frame::Element(_) | Frame::Close => self.cut(),
            },
            Phase::Negotiating(initiator) => {
                for output in initiator.frame(frame, seed) {
                    self.negotiated(output, wishes);
                }
            }
            Phase::Online(prefixes) => match frame {
                Frame::Element(bytes) => {
                    let parsed = Stanza::parse(bytes, &Limits::trusted(), prefixes).expect("the broker sends stanzas");
                    self.element(parsed, wishes);
                }
                Frame::Close | Frame::Open(_) => {
                    self.cut();
                    wishes.push(Wish::HangUp);
                }
            },
        }
    }

    fn negotiated(&mut self, output: InitiatorOutput, wishes: &mut Vec<Wish>) {
        match output {
            InitiatorOutput::Send(bytes) => wishes.push(Wish::Send(bytes)),
            InitiatorOutput::Restart => self.framer.restart(),
            InitiatorOutput::Token(token) => {
                self.log.tokens += 1;
                if let Some(at_once) = &mut self.at_once {
                    at_once.token = Some(token);
                }
            }
            InitiatorOutput::Authenticated { mechanism, .. } => {
                self.log.by_token += u32::from(matches!(mechanism, Mechanism::Token { .. }));
            }
            InitiatorOutput::Resumed(resumed) => {
                self.log.resumed += 1;
                self.fresh = false;
                self.acknowledged(resumed.h);
            }
            InitiatorOutput::NotResumed(_) => {
                self.log.rebound += 1;
                self.management = None;
            }
            InitiatorOutput::Bound(_) => {
                self.session += 1;
                self.fresh = true;
            }
            InitiatorOutput::Enabled(enabled) => {
                self.management = Some(Management {
                    id: enabled.id,
                    handled: sm::Counter::ZERO,
                    acknowledged: sm::Counter::ZERO,
                    unacknowledged: std::mem::take(&mut self.early),
                });
            }
            InitiatorOutput::Stanza(bytes) => {
                let parsed = Stanza::parse(bytes, &Limits::trusted(), &StreamPrefixes::client());
                self.uncounted(parsed.expect("the broker sends stanzas"), wishes);
            }
            InitiatorOutput::Established { prefixes } => {
                self.phase = Phase::Online(prefixes);
                self.begin(wishes);
            }
            InitiatorOutput::Failed(_) => {
                self.cut();
                wishes.push(Wish::HangUp);
            }
            InitiatorOutput::StartTls => panic!("nobody wants TLS here"),
            InitiatorOutput::Features(_) | InitiatorOutput::NotEnabled(_) => {}
        }
    }

    /// A session begins, or goes on: what was not acknowledged is sent again, a new one says that it is available.
    fn begin(&mut self, wishes: &mut Vec<Wish>) {
        let again = self
            .management
            .as_ref()
            .map(|management| management.unacknowledged.clone())
            .unwrap_or_default();
        if !self.fresh {
            wishes.extend(again.into_iter().map(|(_, bytes)| Wish::Send(bytes)));
            self.ask(wishes);
            return;
        }
        if self.told.is_some() {
            return;
        }
        self.send(&Stanza::new(Kind::Presence(PresenceType::Available), []), None, wishes);
    }

    fn element(&mut self, parsed: Parsed, wishes: &mut Vec<Wish>) {
        if let Parsed::Stanza(_) = &parsed
            && let Some(management) = &mut self.management
        {
            management.handled = management.handled.plus(1);
        }
        self.uncounted(parsed, wishes);
    }

    /// An error for an iq is from the address that was asked: libraries drop any other.
    fn check_sender(&self, error: &Stanza) {
        let (Some(told), Some(id)) = (self.told.as_ref().filter(|_| !self.is_component()), &error.id) else {
            return;
        };
        let is_asked = |from: &Jid| told.asked.contains(&(id.to_string(), from.clone()));
        assert!(
            error.from.as_ref().is_some_and(is_asked),
            "an error is from another address: {error:?}"
        );
    }

    fn uncounted(&mut self, parsed: Parsed, wishes: &mut Vec<Wish>) {
        if let Parsed::Stanza(stanza) = &parsed
            && stanza.kind == Kind::Iq(IqType::Error)
        {
            self.check_sender(stanza);
        }
        match parsed {
            Parsed::Stanza(stanza) | Parsed::Refused { head: stanza, .. } if self.told.is_some() => {
                let element = stanza.root_element().expect("the broker sends stanzas");
                self.heard().push_back(element);
            }
            Parsed::Stanza(stanza) => self.stanza(&stanza, wishes),
            Parsed::Other(element) => match Nonza::parse(&element) {
                Some(Ok(Nonza::Request)) => {
                    let h = self
                        .management
                        .as_ref()
                        .map_or(sm::Counter::ZERO, |management| management.handled);
                    wishes.push(Wish::Send(Nonza::Ack(sm::Ack { h }).to_bytes()));
                }
                Some(Ok(Nonza::Ack(ack))) => self.acknowledged(ack.h),
                _ if element.name() == "error" => {
                    if self.told.is_some() {
                        self.heard().push_back(element);
                    }
                }
                other => panic!("the broker sent {other:?}"),
            },
            Parsed::Refused { error, .. } => panic!("the broker sent a stanza that is refused: {error:?}"),
        }
    }

    fn stanza(&mut self, stanza: &Stanza, wishes: &mut Vec<Wish>) {
        let id = stanza.id.as_deref().unwrap_or_default().to_owned();
        match stanza.kind {
            Kind::Message(MessageType::Error) | Kind::Iq(IqType::Error) => self.log.answered.push((id, false)),
            Kind::Iq(IqType::Result) => self.log.answered.push((id, true)),
            Kind::Message(_) => {
                let root = stanza.root_element().expect("the broker sends stanzas");
                let delayed = root.child("delay", "urn:xmpp:delay").is_some();
                self.log.received.push(Received {
                    id,
                    delayed,
                    socket: self.socket,
                    is_orphaned: false,
                });
            }
            Kind::Iq(_) => self.send(&stanza.result(None), None, wishes),
            Kind::Presence(_) => {}
        }
    }

    /// The server has handled so many of what this session sent.
    fn acknowledged(&mut self, h: sm::Counter) {
        let Some(management) = &mut self.management else { return };
        for _ in 0..h.since(management.acknowledged) {
            let (index, _) = management
                .unacknowledged
                .pop_front()
                .expect("the broker counts what was sent and no more");
            if let Some(sent) = index.and_then(|index| self.log.sent.get_mut(index)) {
                sent.accepted = true;
            }
        }
        management.acknowledged = h;
    }

    /// Does the next thing of the script.
    pub(super) fn act(&mut self, wishes: &mut Vec<Wish>) {
        let Some(act) = self.script.pop_front() else { return };
        let id = format!("{}-{}", self.account.local().unwrap_or_default(), self.log.sent.len());
        let stanza = match &act {
            Act::Message { to } => {
                let body = Element::new("body", CLIENT).with_text(id.clone());
                Stanza::new(Kind::Message(MessageType::Chat), [&body])
                    .with_to(to.clone())
                    .with_id(id.clone())
            }
            Act::ChatState { to } => {
                let state = Element::new("composing", "http://jabber.org/protocol/chatstates");
                Stanza::new(Kind::Message(MessageType::Chat), [&state])
                    .with_to(to.clone())
                    .with_id(id.clone())
            }
            Act::Active(active) => {
                let name = if *active { "active" } else { "inactive" };
                wishes.push(Wish::Send(Element::new(name, csi::NS).to_bytes().to_vec()));
                return;
            }
            Act::Count { to } => {
                let count = Element::new("count", counter::NS);
                let mut stanza = Stanza::iq(IqType::Set, id.clone(), Some(&count));
                stanza.to.clone_from(to);
                stanza
            }
            Act::Ping { to } => {
                let ping = Element::new("ping", heronry_broker_engine::engine::account::ping::NS);
                Stanza::iq(IqType::Get, id.clone(), Some(&ping)).with_to(to.clone())
            }
            Act::Available(available) => {
                let kind = if *available {
                    PresenceType::Available
                } else {
                    PresenceType::Unavailable
                };
                Stanza::new(Kind::Presence(kind), [])
            }
            Act::Cut => {
                self.cut();
                wishes.push(Wish::HangUp);
                return;
            }
        };
        self.log.sent.push(Sent {
            id,
            act,
            session: self.session,
            accepted: false,
        });
        let index = self.log.sent.len() - 1;
        self.send(&stanza, Some(index), wishes);
    }

    fn send(&mut self, stanza: &Stanza, index: Option<usize>, wishes: &mut Vec<Wish>) {
        let mut bytes = Vec::new();
        stanza.write(&mut bytes);
        self.send_bytes(bytes, index, wishes);
    }

    fn send_bytes(&mut self, bytes: Vec<u8>, index: Option<usize>, wishes: &mut Vec<Wish>) {
        match &mut self.management {
            Some(management) => management.unacknowledged.push_back((index, bytes.clone())),
            None if self.manages => self.early.push_back((index, bytes.clone())),
            None => {}
        }
        wishes.push(Wish::Send(bytes));
        self.ask(wishes);
    }

    fn ask(&self, wishes: &mut Vec<Wish>) {
        if self.management.is_some() {
            wishes.push(Wish::Send(Nonza::Request.to_bytes()));
        }
    }
}

impl Device {
    /// The session it is in now.
    pub(super) fn last_session(&self) -> u32 {
        self.session
    }
}
