//! Durable effects, and their bytes in an outbox row.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::engine::account::registration::keys::RegistrationEffect;
use crate::engine::rights::{Delegation, Exclusion};
use crate::link::mqtt::peer::MqttEffect;
use crate::link::pubsub::PubsubEffect;
use crate::link::retained::RetainedEffect;
use crate::link::rollouts::RolloutEffect;
use crate::link::rooms::{Dispatch, Inbound};
use crate::link::streams::StreamsEffect;
use crate::link::trust::TrustEffect;
use crate::policy::OwnersEffect;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// An effect that one shard has another perform exactly once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Durable {
    /// This stanza is routed to its `to`.
    Stanza(Arc<Stanza>),
    /// A part of a registration with a key. Not below feature level 8.
    Registration(Arc<RegistrationEffect>),
    /// Pubsub nodes and the shards of their subscribers. Not below feature level 2.
    Pubsub(Arc<PubsubEffect>),
    /// A room's steps for the clients of a shard. Not below feature level 8.
    RoomDispatch(Arc<Dispatch>),
    /// A stanza for a room. Not below feature level 8.
    RoomInbound(Arc<Inbound>),
    /// Routes and messages of MQTT. Not below feature level 8.
    Mqtt(Box<MqttEffect>),
    /// An account is removed: a new account with its address must inherit no rights. Not below feature level 3.
    Gone(BareJid),
    /// Owners of things, for the access rules. Not below feature level 16.
    Owners(Arc<OwnersEffect>),
    /// A step of a rollout. Not below feature level 16.
    Rollout(Box<RolloutEffect>),
    /// Retained values for the twin of a new thing. Not below feature level 29.
    Retained(Box<RetainedEffect>),
    /// Streams and their consumers. Not below feature level 14.
    Streams(Box<StreamsEffect>),
    /// Rights and uses of contracts. Not below feature level 17.
    Trust(Box<TrustEffect>),
    /// Readers of a node have lost their right to what waits for them. Not below feature level 21.
    Exclusion(Box<Exclusion>),
    /// The roles of an account as which an aggregator reads. Not below feature level 21.
    Delegation(Box<Delegation>),
}

/// First bytes of [`Durable::encode`] for effects other than stanzas, which begin with their version, 1.
const PUBSUB: u8 = 2;
const GONE: u8 = 3;
const ROOM_DISPATCH: u8 = 10;
pub(crate) const ROOM_INBOUND: u8 = 11;
/// In outboxes only: a reference to the row of a dispatch.
pub const ROOM_DISPATCH_ROW: u8 = 12;
const REGISTRATION: u8 = 25;
const MQTT: u8 = 80;
const TRUST: u8 = 96;
const OWNERS: u8 = 102;
const ROLLOUT: u8 = 105;
const RETAINED: u8 = 106;
const EXCLUSION: u8 = 109;
const DELEGATION: u8 = 126;
const STREAMS: u8 = 250;

impl Durable {
    /// As bytes for rows and links.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Stanza(stanza) => stanza.encode(),
            Self::Registration(effect) => with_kind(REGISTRATION, &**effect),
            Self::Pubsub(effect) => Self::pubsub_bytes(&effect.encode()),
            Self::RoomDispatch(dispatch) => with_kind(ROOM_DISPATCH, &**dispatch),
            Self::RoomInbound(inbound) => with_kind(ROOM_INBOUND, &**inbound),
            Self::Mqtt(effect) => with_kind(MQTT, &**effect),
            Self::Owners(effect) => with_kind(OWNERS, &**effect),
            Self::Rollout(effect) => with_kind(ROLLOUT, &**effect),
            Self::Retained(effect) => with_kind(RETAINED, &**effect),
            Self::Streams(effect) => with_kind(STREAMS, &**effect),
            Self::Trust(effect) => with_kind(TRUST, &**effect),
            Self::Delegation(effect) => with_kind(DELEGATION, &**effect),
            Self::Exclusion(effect) => with_kind(EXCLUSION, &**effect),
            Self::Gone(account) => [&[GONE], account.as_str().as_bytes()].concat().into(),
        }
    }

    /// The bytes of an effect of pubsub that is encoded already.
    pub fn pubsub_bytes(effect: &[u8]) -> Bytes {
        [&[PUBSUB], effect].concat().into()
    }

    /// The encoded effect of pubsub in these bytes, if it is one.
    pub fn pubsub_in(bytes: &Bytes) -> Option<Bytes> {
        (bytes.first() == Some(&PUBSUB)).then(|| bytes.slice(1..))
    }

    /// The effect of MQTT in these bytes, if it is one.
    pub fn mqtt_in(bytes: &Bytes) -> Option<MqttEffect> {
        bytes.first().filter(|kind| **kind == MQTT)?;
        Message::decode(bytes.slice(1..)).ok()
    }

    /// Reads what [`Self::encode`] wrote; `None` when it is something else.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        if let Some((&REGISTRATION, effect)) = bytes.split_first() {
            return prost::Message::decode(effect)
                .ok()
                .map(Arc::new)
                .map(Self::Registration);
        }
        if let Some((&GONE, account)) = bytes.split_first() {
            return BareJid::parse(std::str::from_utf8(account).ok()?).ok().map(Self::Gone);
        }
        match bytes.first() {
            Some(&ROOM_DISPATCH) => {
                return Some(Self::RoomDispatch(Arc::new(Dispatch::decode(bytes.slice(1..)).ok()?)));
            }
            Some(&MQTT) => return Self::mqtt_in(&bytes).map(Box::new).map(Self::Mqtt),
            Some(&OWNERS) => return Some(Self::Owners(Arc::new(OwnersEffect::decode(bytes.slice(1..)).ok()?))),
            Some(&ROLLOUT) => return Some(Self::Rollout(Box::new(RolloutEffect::decode(bytes.slice(1..)).ok()?))),
            Some(&RETAINED) => return Some(Self::Retained(Box::new(Message::decode(bytes.slice(1..)).ok()?))),
            Some(&STREAMS) => return Some(Self::Streams(Box::new(StreamsEffect::decode(bytes.slice(1..)).ok()?))),
            Some(&TRUST) => return Some(Self::Trust(Box::new(TrustEffect::decode(bytes.slice(1..)).ok()?))),
            Some(&DELEGATION) => return Some(Self::Delegation(Box::new(Delegation::decode(&bytes[1..]).ok()?))),
            Some(&EXCLUSION) => return Some(Self::Exclusion(Box::new(Exclusion::decode(&bytes[1..]).ok()?))),
            Some(&ROOM_INBOUND) => return Some(Self::RoomInbound(Arc::new(Inbound::decode(bytes.slice(1..)).ok()?))),
            _ => {}
        }
        match Self::pubsub_in(&bytes) {
            Some(effect) => PubsubEffect::decode(effect).map(Arc::new).map(Self::Pubsub),
            None => Stanza::decode(bytes).ok().map(Arc::new).map(Self::Stanza),
        }
    }
}

/// Whether a row of an outbox is from or for a room. Such rows are about sessions, so a restore leaves them out.
pub fn is_room_effect(row: &[u8]) -> bool {
    matches!(row.first(), Some(&(ROOM_DISPATCH_ROW | ROOM_INBOUND)))
}

impl Durable {
    /// Whether it reports a changed roster relation to a pubsub node, or the changed readers of one.
    pub fn changes_rights(&self) -> bool {
        match self {
            Self::Pubsub(effect) => matches!(**effect, PubsubEffect::RelationChanged { .. }),
            Self::Exclusion(_) => true,
            _ => false,
        }
    }
}

/// An encoded message after the byte that names its kind.
fn with_kind(kind: u8, message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.push(kind);
    message.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}
