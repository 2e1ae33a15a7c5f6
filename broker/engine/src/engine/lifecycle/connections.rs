//! Connection events: streams record that a device connects and disconnects, in the batch of its session's row
//! (`docs/data/connection-events.md`).
//!
//! A connected device has a row that names the streams which have its `connected`, and exactly those get its
//! `disconnected`. So the two alternate in every stream, however often a step is repeated. Each event also goes to the
//! device's topic, as its state. When the streams of a domain change, a *review* visits all connected devices.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use crate::devices::Cause;
use crate::devices::events::{Arrival, ConnectionEvent, is_event_topic, protocol_of, topic_of};
use crate::engine::hooks::ClientIndex;
use crate::engine::session::Session;
use crate::engine::streams::{self, Claim, Entry};
use crate::engine::{AllAwake, Engine, Io, SessionIndex, Transaction};
use crate::identity::SessionIdentity;
use crate::link::mqtt::{DeviceState, Message, client_id};
use crate::policy::Subject;
use crate::rows::damaged_row;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError, Value};
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;

/// Sessions that a review looks at in one tick, and the rows that it writes, one device more or less.
const REVIEWED: u32 = 1024;
const WRITTEN: usize = 512;

/// MQTT clients that a review looks at in one tick. They may have to be read from their rows.
const REVIEWED_CLIENTS: usize = 512;

/// What the engine knows of connection events in one term.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// The domains that have had a stream of events or a row in this term. Devices of the others cost nothing.
    domains: BTreeSet<Box<str>>,
    review: Option<Review>,
    /// See [`Engine::states_to_sweep`].
    states_to_sweep: BTreeMap<String, Key>,
}

/// Where a review goes on.
#[derive(Debug)]
enum Review {
    /// At the XMPP session with this index.
    Sessions(u32),
    /// At the connected MQTT client with this full JID, or the next.
    Clients(String),
}

/// An XMPP session or an MQTT client of this shard.
pub struct Device<'a> {
    /// Its full JID.
    pub jid: &'a str,
    /// Otherwise it is an XMPP session.
    pub is_mqtt: bool,
    /// Its account's name, roles and attributes.
    pub identity: &'a SessionIdentity,
}

/// A connected device that some stream asks for.
#[derive(Clone, PartialEq, prost::Message)]
struct ConnectionRow {
    /// Its `connected`, as JSON.
    #[prost(bytes = "bytes", tag = "1")]
    event: Bytes,
    /// The ids of the streams that have it.
    #[prost(uint64, repeated, tag = "2")]
    streams: Vec<u64>,
}

impl Device<'_> {
    fn domain(&self) -> &str {
        Subject::at(self.jid, None).domain()
    }

    fn key(&self, slot: OwnSlot) -> Key {
        let parts = [self.domain().as_bytes(), &[0, self.is_mqtt.into()], self.jid.as_bytes()];
        shard_key(Table::Connection, slot, &parts.concat())
    }

    /// Its `connected`, unless no stream asks for that.
    fn arrival(&self, engine: &mut Engine, arrival: Arrival, io: &Io<'_>) -> Option<ConnectionEvent> {
        let subject = Subject::at(self.jid, self.identity.as_deref());
        let (account, resource) = (subject.name(), subject.client?);
        let (protocol, client) = match self.is_mqtt {
            // The HTTP gateway follows wildcards by MQTT.
            true if resource.starts_with("gateway-wildcards-") => ("gateway", Cow::Borrowed(resource)),
            true => ("mqtt", client_id(resource)),
            false => (protocol_of(resource), Cow::Borrowed(resource)),
        };
        let is_recorded = !engine
            .streams_recording(self.domain(), &topic_of(protocol, account, &client))
            .is_empty();
        is_recorded.then(|| ConnectionEvent::connected(account, &client, protocol, arrival, engine.stamp(io).0))
    }
}

impl Engine {
    /// Whether the session at a full JID may have events. Components, other servers and the gateways' own account are no
    /// devices.
    #[inline]
    pub fn has_connection_events(&self, jid: &str) -> bool {
        let domains = &self.connections.domains;
        let parts = || Subject::at(jid, None).account.split_once('@');
        !domains.is_empty()
            && parts().is_some_and(|(local, domain)| local != SERVICE_ACCOUNT && domains.contains(domain))
    }

    /// The ids of the streams of a domain that record a topic.
    pub fn streams_recording(&self, domain: &str, topic: &str) -> Vec<u64> {
        let recording = self.catalogs().recording(domain, topic);
        recording.map(|stream| stream.id).collect()
    }

    /// A device has a connection from this transaction on. Nothing is written if that is known.
    pub fn device_connected(
        &mut self,
        transaction: &mut Transaction,
        device: &Device<'_>,
        arrival: Arrival,
        io: &mut Io<'_>,
    ) {
        if self.has_connection_events(device.jid) {
            self.announce_connection(transaction, device, Some(arrival), io);
        }
    }

    /// The connection of a device ends with this transaction.
    pub fn device_disconnected(
        &mut self,
        transaction: &mut Transaction,
        device: &Device<'_>,
        cause: Cause,
        io: &mut Io<'_>,
    ) {
        if self.has_connection_events(device.jid) {
            self.end_connection(transaction, device, (Some(Arrival::AlreadyConnected), cause), io);
        }
    }

    /// As [`Engine::device_connected`], for an XMPP session.
    pub(crate) fn session_connected(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        arrival: Arrival,
        io: &mut Io<'_>,
    ) {
        self.with_watched_session(index, |engine, device, _| {
            engine.announce_connection(transaction, device, Some(arrival), io);
        });
    }

    /// As [`Engine::device_disconnected`], for an XMPP session that may have lost its connection before.
    pub(crate) fn session_disconnected(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        cause: Cause,
        io: &mut Io<'_>,
    ) {
        if let Some(session) = self.sessions.get(index).filter(|session| session.is_attached()) {
            self.note_last_contact(transaction, session.full.bare_str(), io);
        }
        self.with_watched_session(index, |engine, device, is_attached| {
            let arrival = is_attached.then_some(Arrival::AlreadyConnected);
            engine.end_connection(transaction, device, (arrival, cause), io);
        });
    }

    /// Finds the domains that have rows, at the start of a term.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub(crate) fn load_connections(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let prefix = shard_key(Table::Connection, self.own_slot(), &[]);
        let mut from = prefix.clone();
        while let Some((key, _)) = io.rows.scan(&prefix, &from, 1)?.pop() {
            let domain = streams::rows::domain_in(&key).ok_or_else(|| damaged_row(&key))?;
            from = [&prefix[..], domain.as_bytes(), &[1]].concat().into();
            self.connections.begin_review(domain);
        }
        Ok(())
    }

    /// The domains whose topics may have states that no stream asks for, each with the key at which the search goes on.
    pub fn states_to_sweep(&mut self) -> &mut BTreeMap<String, Key> {
        &mut self.connections.states_to_sweep
    }

    /// A stream of a domain has been made, changed, removed or loaded.
    pub(crate) fn streams_changed(&mut self, domain: &str) {
        let asks_for_events = |it: &streams::Definition| it.stream.topics.iter().any(|filter| is_event_topic(filter));
        if self.connections.domains.contains(domain) || self.catalogs().of(domain).any(asks_for_events) {
            self.connections.begin_review(domain);
        }
    }

    /// Does the next slice of a review, if there is one.
    pub(crate) fn review_connections(&mut self, all: AllAwake, clients: &impl ClientIndex, io: &mut Io<'_>) {
        let Some(review) = self.connections.review.take() else {
            return;
        };
        let mut connected = Vec::new();
        if let Review::Clients(from) = &review {
            let names = self.mqtt_index(io.rows).connections("", from).take(REVIEWED_CLIENTS);
            connected.extend(names.map(|(name, _)| {
                let identity = clients.identity_of(self, &name, io).unwrap_or_default();
                (name, identity)
            }));
        }
        let mut transaction = Transaction::of_shard();
        // Returns whether the slice is full.
        let mut visit = |engine: &mut Self, jid: &str, is_mqtt: bool, identity: &SessionIdentity| {
            let device = Device { jid, is_mqtt, identity };
            engine.device_connected(&mut transaction, &device, Arrival::AlreadyConnected, io);
            transaction.writes.len() >= WRITTEN
        };
        self.connections.review = match review {
            Review::Sessions(first) if self.sessions.is_beyond(first) => {
                let last = (first..first + REVIEWED).find(|number| {
                    let session = self
                        .sessions
                        .numbered(all, *number..number + 1)
                        .find(|it| it.is_attached());
                    let found = session.map(|session| (session.full.clone(), session.identity.clone()));
                    found.is_some_and(|(full, identity)| visit(self, full.as_str(), false, &identity))
                });
                Some(Review::Sessions(last.map_or(first + REVIEWED, |last| last + 1)))
            }
            Review::Sessions(_) => Some(Review::Clients(String::new())),
            Review::Clients(_) => {
                let mut last = None;
                for (jid, identity) in connected {
                    let is_full = visit(self, &jid, true, &identity);
                    last = Some(jid);
                    if is_full {
                        break;
                    }
                }
                last.map(|last| Review::Clients(last + "\u{1}"))
            }
        };
        self.finish(transaction, io);
    }

    /// Ends the connection in a row of a backup. The device's topic does the same with its state. `None`: the row is
    /// damaged.
    pub(crate) fn restore_connection(
        &mut self,
        transaction: &mut Transaction,
        (key, value): (&Key, &Value),
        io: &mut Io<'_>,
    ) -> Option<()> {
        let row = ConnectionRow::decode(value.clone()).ok()?;
        let (jid, _) = device_in(key.get(3..)?)?;
        let message = ConnectionEvent::read(&row.event)?.restored(io.now.0).message();
        // The copies for many streams would not fit into the batch of the chunk.
        let ((first, further), mut own) = (row.streams.split_at(row.streams.len().min(1)), Transaction::of_shard());
        self.record_connection_event(transaction, jid, &message, (first, Claim::Restored), io);
        self.record_connection_event(&mut own, jid, &message, (further, Claim::Restored), io);
        self.finish(own, io);
        Some(())
    }
}

/// The full JID in the key of a row after its table, and whether that is an MQTT client's.
pub(crate) fn device_in(rest: &[u8]) -> Option<(&str, bool)> {
    let (is_mqtt, jid) = rest.splitn(2, |byte| *byte == 0).nth(1)?.split_first()?;
    Some((std::str::from_utf8(jid).ok()?, *is_mqtt != 0))
}

impl Connections {
    fn begin_review(&mut self, domain: &str) {
        self.domains.insert(domain.into());
        self.states_to_sweep.insert(domain.to_owned(), Key::new());
        self.review = Some(Review::Sessions(0));
    }
}

impl Engine {
    /// Calls `act` with a session that may have events, and with whether it is attached.
    fn with_watched_session(&mut self, index: SessionIndex, act: impl FnOnce(&mut Self, &Device<'_>, bool)) {
        let is_wanted = |session: &&Session| self.has_connection_events(session.full.as_str());
        if let Some(session) = self.sessions.get(index).filter(is_wanted) {
            let (full, identity, is_attached) = (session.full.clone(), session.identity.clone(), session.is_attached());
            let device = Device {
                jid: full.as_str(),
                is_mqtt: false,
                identity: &identity,
            };
            act(self, &device, is_attached);
        }
    }

    /// Gives the `connected` of a device to the streams that ask for it and lack it. A device without a row has arrived in
    /// this way, or else is not connected. Returns the event and the streams that have it, if any asks for it.
    fn announce_connection(
        &mut self,
        transaction: &mut Transaction,
        device: &Device<'_>,
        arrival: Option<Arrival>,
        io: &mut Io<'_>,
    ) -> Option<(ConnectionEvent, Vec<u64>)> {
        let key = device.key(self.own_slot());
        let former = self.row_after(transaction, &key, io);
        let former = former.and_then(|row| ConnectionRow::decode(row).ok());
        let event = match &former {
            Some(row) => ConnectionEvent::read(&row.event)?,
            None => device.arrival(self, arrival?, io)?,
        };
        let message = event.message();
        let asking = self.streams_recording(device.domain(), &message.topic);
        if asking.is_empty() {
            transaction.delete(key);
            let number = self.stamp(io).0;
            self.send_device_state(transaction, device, (&message.topic, number), None, io);
            return None;
        }
        let has_it = |id: &u64| former.as_ref().is_some_and(|row| row.streams.contains(id));
        let (mut streams, lacking): (Vec<u64>, Vec<u64>) = asking.into_iter().partition(has_it);
        streams.extend(self.record_connection_event(
            transaction,
            device.jid,
            &message,
            (&lacking, Claim::Unrefusable),
            io,
        ));
        streams.sort_unstable();
        let row = ConnectionRow {
            event: message.payload.clone(),
            streams,
        };
        if former.as_ref() != Some(&row) {
            transaction.put(key, &row);
        }
        if former.is_none() {
            self.send_device_state(transaction, device, (&message.topic, event.number), Some(&message), io);
        }
        Some((event, row.streams))
    }

    /// Ends a connection. One that a review has not reached yet is announced first.
    fn end_connection(
        &mut self,
        transaction: &mut Transaction,
        device: &Device<'_>,
        (arrival, cause): (Option<Arrival>, Cause),
        io: &mut Io<'_>,
    ) {
        let Some((event, streams)) = self.announce_connection(transaction, device, arrival, io) else {
            return;
        };
        let number = self.stamp(io).0;
        let message = event.ended(cause, number).message();
        // A stream that has taken the one takes the other, however full it is.
        self.record_connection_event(transaction, device.jid, &message, (&streams, Claim::Admitted), io);
        transaction.delete(device.key(self.own_slot()));
        self.send_device_state(transaction, device, (&message.topic, number), Some(&message), io);
    }

    /// Appends an event of the device at a full JID to the streams with these ids, and returns those that have taken it.
    fn record_connection_event(
        &self,
        transaction: &mut Transaction,
        jid: &str,
        message: &Message,
        (ids, claim): (&[u64], Claim),
        io: &mut Io<'_>,
    ) -> Vec<u64> {
        let domain = Subject::at(jid, None).domain();
        let message = self.config.with_default_label(domain, message.clone());
        let entry = Entry {
            is_relayed: false,
            domain,
            publisher: jid,
            message: &message,
            is_closed: true,
            is_private: false,
            claim,
            packet_id: 0,
            home: None,
            may_repeat: false,
        };
        let takes = |id: &u64| {
            self.append_record_where(transaction, &entry, |stream| stream.id == *id, io)
                .is_recorded
        };
        ids.iter().copied().filter(takes).collect()
    }

    /// Has the shard of a topic take the event with a number as the device's state, or delete that.
    fn send_device_state(
        &mut self,
        transaction: &mut Transaction,
        device: &Device<'_>,
        (topic, number): (&str, u64),
        message: Option<&Message>,
        io: &mut Io<'_>,
    ) {
        if let Some(service) = self.config.pubsub_service_of(device.domain()) {
            let (topic, message) = (format!("{service}/{topic}"), message.cloned());
            let to = self.config.shard_of(&topic);
            self.enqueue_effect(transaction, to, DeviceState { topic, number, message }.into(), io);
        }
    }
}
