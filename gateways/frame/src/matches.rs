//! Matches: the values that [`Wildcards`] get.

use std::{
    collections::VecDeque,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::FutureExt as _;
use heronry_mqtt::{
    Ack, Packet, Property, Publish, QoS, RetainHandling, SubAck, Subscribe, SubscriptionOptions, Text, Unsubscribe,
    gateway::{DELIVERY, WINDOW},
};
use tokio::task::unconstrained;

use crate::{
    Error, ErrorKind, Payload, Session, Value, Wildcards, clock,
    mqtt::{Connection, refusal},
    random_id,
    subscription::RIGHT_HOLDS,
};

/// Values that are kept while a request waits for its answer. Full: those with QoS 0 are dropped; the broker's window
/// bounds the others.
const EARLY_MAX: usize = 1024;

/// The values of some filters, each once however many of them match. One that is not [accepted](Self::accept) comes
/// again when they are [resumed](Wildcards::resume), unless it was published with MQTT's QoS 0.
pub struct Matches {
    wildcards: Wildcards,
    connection: Connection,
    early: VecDeque<Publish>,
    /// Repeats up to this stamp are left out.
    after: u64,
    /// When nothing waited to be read, which is how old a value without a stamp is at most.
    idle_at: SystemTime,
    window: usize,
    is_resumed: bool,
    refusal: Option<Error>,
}

/// A value of a topic that a filter matches.
#[derive(Debug)]
#[non_exhaustive]
pub struct Match {
    /// Its id is not that of an item, and is the same when it comes again. It has no publisher and no position.
    pub value: Value,
    /// When it expires.
    pub expires: Option<SystemTime>,
    /// It ascends among the values of a reader; `None` for one that cannot come again.
    pub stamp: Option<u64>,
    packet_id: u16,
    since: SystemTime,
    session: Session,
}

impl Matches {
    pub(crate) async fn open(wildcards: Wildcards, clean_start: bool, after: u64) -> Result<Self, Error> {
        let (session, client_id) = (&wildcards.session, &wildcards.client_id);
        let (connection, ack) = Connection::open(session, client_id, clean_start, wildcards.lifetime).await?;
        let window = ack.properties.iter().find_map(|property| match property {
            Property::User(name, window) if name.as_str() == WINDOW => window.as_str().parse().ok(),
            _ => None,
        });
        let options = SubscriptionOptions {
            qos: QoS::AtLeastOnce,
            retain_handling: RetainHandling::Never,
            ..SubscriptionOptions::default()
        };
        let filters = wildcards.filters.iter();
        let subscribe = Packet::Subscribe(Subscribe {
            id: 1,
            filters: filters.map(|filter| (filter.as_str().into(), options)).collect(),
            ..Subscribe::default()
        });
        let mut matches = Self {
            wildcards,
            connection,
            early: VecDeque::new(),
            after,
            idle_at: clock::now(),
            window: window.unwrap_or(0),
            is_resumed: ack.session_present,
            refusal: None,
        };
        let granted = matches.request(&subscribe).await?;
        let mut answers = granted.reasons.into_iter().zip(&matches.wildcards.filters);
        let refused = answers.find(|(reason, _)| reason.is_error());
        match refused.map(|(reason, filter)| refusal(reason, &format!("`{filter}`"))) {
            Some(error) if error.kind == ErrorKind::Unavailable => Err(error),
            refusal => Ok(Self { refusal, ..matches }),
        }
    }

    /// How many values may be taken and not accepted before no further one comes. Large ones are fewer.
    pub const fn window(&self) -> usize {
        self.window
    }

    /// Whether the broker still had the reader's filters, and so has kept their values.
    pub const fn is_resumed(&self) -> bool {
        self.is_resumed
    }

    /// Why the first of the filters that the broker has refused gets nothing.
    pub const fn refusal(&self) -> Option<&Error> {
        self.refusal.as_ref()
    }

    /// The next value; `None` when the connection or the session has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Match> {
        let session = self.wildcards.session.clone();
        loop {
            let publish = session.while_open(self.next_publish()).await??;
            let (is_repeat, found) = (publish.dup, self.read(publish));
            let is_seen = is_repeat && found.stamp.is_some_and(|stamp| stamp <= self.after);
            if !is_seen && self.wildcards.wants(&found.value.topic) {
                return Some(found);
            }
            self.accept(&found);
        }
    }

    /// Says that a value is dealt with. The broker hears of it when [`next`](Self::next) reads again.
    pub fn accept(&mut self, found: &Match) {
        // A closed session cannot ask for the right to a value, so the broker has to keep that for the next connection.
        if found.packet_id != 0 && !self.wildcards.session.is_closed() {
            self.connection.send(&Packet::PubAck(Ack::new(found.packet_id)));
        }
    }

    /// Unsubscribes from some filters, and ends the connection.
    pub(crate) async fn leave(mut self, filters: Vec<Text>) -> Result<(), Error> {
        if !filters.is_empty() {
            let unsubscribe = Packet::Unsubscribe(Unsubscribe {
                id: 2,
                filters,
                ..Unsubscribe::default()
            });
            self.request(&unsubscribe).await?;
        }
        self.connection.close().await;
        Ok(())
    }

    async fn request(&mut self, packet: &Packet) -> Result<SubAck, Error> {
        self.connection.send(packet);
        loop {
            match self.connection.next().await? {
                Packet::SubAck(answer) | Packet::UnsubAck(answer) => return Ok(answer),
                Packet::Publish(publish) if publish.id != 0 || self.early.len() < EARLY_MAX => {
                    self.early.push_back(publish);
                }
                _ => {}
            }
        }
    }

    /// Cancel safe.
    async fn next_publish(&mut self) -> Option<Publish> {
        if let Some(publish) = self.early.pop_front() {
            return Some(publish);
        }
        loop {
            let ready = unconstrained(self.connection.next()).now_or_never();
            let packet = if let Some(packet) = ready {
                packet
            } else {
                let packet = self.connection.next().await;
                self.idle_at = clock::now();
                packet
            };
            if let Packet::Publish(publish) = packet.ok()? {
                return Some(publish);
            }
        }
    }

    fn read(&self, publish: Publish) -> Match {
        let (session, now) = (&self.wildcards.session, clock::now());
        let (mut payload, mut expires) = (Payload::new(publish.payload, None), None);
        for property in publish.properties.iter() {
            match property {
                Property::ContentType(name) => payload.content_type = Some(name.as_str().to_owned()),
                Property::MessageExpiry(seconds) => expires = Some(now + Duration::from_secs(seconds.max(1).into())),
                Property::User(name, text) => payload.properties.push((name.as_str().into(), text.as_str().into())),
                _ => {}
            }
        }
        let (_, mark) = payload.properties.pop_if(|last| last.0 == DELIVERY).unwrap_or_default();
        let (stamp, origin) = mark.split_once(' ').unwrap_or_default();
        let stamp = stamp.parse::<u64>().ok().filter(|stamp| *stamp > 0);
        let topic = publish.topic.as_str();
        let id = stamp.map_or_else(random_id, |_| {
            // Origins begin anew after a restore, so the content is a part of the id.
            let [client, origin, topic] = [self.wildcards.client_id.as_str(), origin, topic].map(str::as_bytes);
            let parts = [client, origin, topic, &payload.bytes[..]];
            session.gateway.secret().sign("match", &parts)
        });
        Match {
            value: Value {
                topic: topic.to_owned(),
                id,
                payload,
                publisher: None,
                time: Some(now),
                position: None,
            },
            expires,
            stamp,
            packet_id: publish.id,
            since: stamp.map_or(self.idle_at, |stamp| UNIX_EPOCH + Duration::from_micros(stamp)),
            session: session.clone(),
        }
    }
}

impl Match {
    /// Whether it may be passed on now: it has not expired, and the account has not lost the right to read its topic
    /// or its security label while it waited.
    pub async fn is_readable(&self) -> bool {
        if self.expires.is_some_and(|expires| expires <= clock::now()) {
            return false;
        }
        let has_waited = self.since.elapsed().is_ok_and(|waited| waited > RIGHT_HOLDS);
        let Some(Ok(topic)) = has_waited.then(|| self.session.topic(&self.value.topic)) else {
            return true;
        };
        !Box::pin(topic.is_withheld(&self.value.payload.labels())).await
    }
}

impl std::fmt::Debug for Matches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Matches").field(&self.wildcards).finish()
    }
}
