//! Wills (§3.1.2.5). A will is published before anything that its client sends later, and not at all if the broker has
//! ended the connection and the client is back within the grace period.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use std::sync::Arc;

use prost::Message as _;

use super::TICK_MAX;
use super::profiles::copy_to_twin;
use super::sequencer::{Call, Target, refuse_target, target_of};
use crate::rows::WillRow;
use crate::{MqttService, Task};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::endings::{Ending, Subject};
use heronry_broker_engine::engine::{Effect, Io, ServiceTask, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Publish, Reply, Returned};
use heronry_broker_engine::link::mqtt::{Message, SECOND};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::tables::mqtt::{SessionRow, will_digest as digest};
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_broker_pubsub::topic::recording;
use heronry_rows::{Key, RowsError};

/// How much later than a client the shard may learn that its connection has ended, in microseconds.
const NOTICE_DELAY: u64 = 30 * SECOND;

/// Waits for one will that are remembered. A connection begins a second one if it repeats its CONNECT.
const WAITS_MAX: usize = 4;

/// Wills of one digest that one step has recalled.
const RECALLED: usize = 64;

/// A leader's state of wills besides their rows. All of it is empty a while after the last connect and the last will.
#[derive(Debug, Default)]
pub(super) struct Wills {
    /// When the term began, in the shard's microseconds.
    pub(super) term_began: u64,
    /// Each client's will that has not returned from its topic, with the calls of the connections that wait for it.
    returning: BTreeMap<Box<str>, (WillRow, Vec<u64>)>,
    /// Below feature level 11, each client's will that its topic may not have taken yet: the shard and the number of
    /// its durable effect.
    under_way: BTreeMap<Box<str>, (ShardId, u64)>,
    /// The keys of `under_way`, in the order in which ticks look at them.
    to_look_at: VecDeque<Box<str>>,
    /// Likewise, the last durable effects of former leaders, some of which may be wills. They count for
    /// `forward_timeout`.
    inherited: Vec<(ShardId, u64)>,
    /// When a connection last began with the will of this digest, in two generations. A client that returns under
    /// another identifier is recognized by it. The index has the connections that last.
    arrivals: [BTreeMap<u64, u64>; 2],
    /// When the first generation began.
    generation_began: u64,
    /// The digests whose wills are being recalled in slices.
    recalling: BTreeSet<u64>,
}

impl Wills {
    /// Notes that a connection with the will of this digest began at that time.
    pub(super) fn arrive(&mut self, digest: u64, at: u64) {
        let arrival = self.arrivals[0].entry(digest).or_default();
        *arrival = at.max(*arrival);
    }

    /// Whether this is a client's latest will.
    fn is_last(&self, name: &str, will: WillRow) -> bool {
        self.returning.get(name).is_some_and(|(last, _)| *last == will)
    }
}

fn will_key(slot: OwnSlot, client: &str) -> Key {
    shard_key(Table::MqttWill, slot, client.as_bytes())
}

/// A task about a client, to be queued among the endings.
pub(super) fn ending_of(name: &str, task: impl FnOnce(Arc<str>) -> Task) -> (Subject, Ending) {
    let name = Arc::<str>::from(name);
    (
        Subject::Client(Arc::clone(&name)),
        Ending::Service(ServiceTask::of::<MqttService>(task(name))),
    )
}

fn micros(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl MqttService<'_> {
    /// The grace period in seconds.
    pub(super) fn will_grace(&self) -> u32 {
        u32::try_from(self.engine.config().will_grace.as_millis().div_ceil(1000)).unwrap_or(u32::MAX)
    }

    pub(super) fn begin_term_of_wills(&mut self, io: &Io<'_>) {
        let shards = (0..self.engine.config().map.shards()).map(ShardId);
        let shards = shards.filter(|_| self.engine.feature_level() < levels::SEQUENCER);
        let inherited = shards.map(|to| (to, self.engine.last_durable(to, io))).collect();
        let wills = &mut self.mqtt.sessions.wills;
        (wills.term_began, wills.generation_began, wills.inherited) = (io.now.0, io.now.0, inherited);
    }

    /// Notes the will of a connection that begins, and returns its digest.
    pub(crate) fn note_arrival(&mut self, name: &str, row: &SessionRow) -> Option<u64> {
        let will = row
            .will
            .as_ref()
            .filter(|_| row.left_at == 0 && self.will_grace() > 0)?;
        let digest = digest(name, will);
        self.mqtt.sessions.wills.arrive(digest, row.connection);
        Some(digest)
    }

    /// When a connection last began with the will of this digest, as far as that is known.
    pub(super) fn last_arrival(&self, digest: u64, io: &Io<'_>) -> Option<u64> {
        let recent = self
            .mqtt
            .sessions
            .wills
            .arrivals
            .iter()
            .filter_map(|it| it.get(&digest).copied());
        recent.chain(self.engine.mqtt_index(io.rows).last_arrival(digest)).max()
    }

    /// Lets a will wait that is not due, unless its client is back.
    pub(super) fn postpone_will(&self, name: &str, row: &mut SessionRow, io: &Io<'_>) {
        if row
            .will
            .as_ref()
            .is_some_and(|will| self.has_returned(name, row, will, io))
        {
            row.will = None;
        }
    }

    /// A client has arrived with the will of this digest: the same wills in their grace periods are taken out of their
    /// rows, in slices. The next leader would not know of a client that has left again.
    pub(super) fn recall_wills(&mut self, digest: u64, io: &Io<'_>) {
        if !self.mqtt.sessions.wills.recalling.contains(&digest) {
            self.recall_slice(digest, "", io);
        }
    }

    /// Goes on with that from a name on.
    pub(crate) fn recall_slice(&mut self, digest: u64, from: &str, io: &Io<'_>) {
        let names = self.engine.mqtt_index(io.rows).in_grace(digest, from);
        let mut names = Vec::from_iter(names.take(RECALLED + 1));
        let next = (names.len() > RECALLED).then(|| names.pop()).flatten();
        self.engine
            .queue_endings(names.iter().map(|name| ending_of(name, Task::Settle)));
        self.mqtt.sessions.wills.recalling.remove(&digest);
        if let Some(next) = next {
            self.mqtt.sessions.wills.recalling.insert(digest);
            let task = ServiceTask::of::<MqttService>(Task::Recall(digest, next));
            self.engine.queue_endings([(Subject::Term, Ending::Service(task))]);
        }
    }

    /// A new leader finds a will with a grace period. Its client may be back, which only the shard of a fleet's account knows.
    pub(super) fn inherit_grace(&mut self, digest: u64, name: &str, io: &Io<'_>) {
        if self.last_arrival(digest, io).is_some() {
            self.engine.queue_endings([ending_of(name, Task::Settle)]);
        } else if self.home_of(name).is_some() {
            self.engine.queue_endings([ending_of(name, Task::Report)]);
        }
    }

    /// A grace period that began before this term counts from the term's beginning: without a leader no client could return.
    pub(super) fn take_up_grace(&self, row: &mut SessionRow) {
        let before = self.mqtt.sessions.wills.term_began.saturating_sub(row.left_at) / SECOND;
        if row.will_grace > 0 && before > 0 {
            row.will_grace = u32::try_from(before).map_or(u32::MAX, |before| before.saturating_add(self.will_grace()));
        }
    }

    /// Whether the account has connected with the same will since the broker ended this connection.
    fn has_returned(&self, name: &str, row: &SessionRow, will: &Message, io: &Io<'_>) -> bool {
        let since = row.connection.max(row.left_at.saturating_sub(NOTICE_DELAY));
        row.will_grace > 0 && self.last_arrival(digest(name, will), io) > Some(since)
    }

    /// Takes the will out of a row, and publishes it with the rights that its account has now.
    pub(super) fn publish_will(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        row: &mut SessionRow,
        io: &mut Io<'_>,
    ) {
        let Some(message) = row.will.take().filter(|will| !self.has_returned(name, row, will, io)) else {
            return;
        };
        self.engine.trace_client("will published", name, Some(&message), io.now);
        match target_of(self.engine, name, &message) {
            Ok(Target::Topic(topic)) => {
                let Ok(permit) = self.may_publish(name, &topic, &message, io) else {
                    return;
                };
                if self.engine.refuses_payload(name, &topic, &message, io) {
                    return;
                }
                self.mqtt.sessions.report_to_twin(self.engine, &permit, io);
                let to = self.engine.config().shard_of(&topic);
                let number = self.engine.last_durable(to, io) + 1;
                let is_sequenced = self.engine.feature_level() >= levels::SEQUENCER;
                let publish = Publish {
                    topic,
                    publisher: name.to_owned(),
                    message,
                    frame: if is_sequenced { number } else { 0 },
                    is_sequenced,
                    ..Publish::default()
                };
                self.engine
                    .enqueue_effect(transaction, to, EffectBody::Publish(publish).into(), io);
                let wills = &mut self.mqtt.sessions.wills;
                if is_sequenced {
                    let row = WillRow {
                        shard: to.0.into(),
                        number,
                    };
                    transaction.put(will_key(self.engine.own_slot(), name), &row);
                    wills.returning.entry(name.into()).or_default().0 = row;
                } else if wills.under_way.insert(name.into(), (to, number)).is_none() {
                    wills.to_look_at.push_back(name.into());
                }
            }
            Ok(Target::Jid(to)) => match self.message_to_jid(name, to, &message, io) {
                Ok((shard, forward)) => transaction.cause(Effect::Forward(shard, forward)),
                Err(reason) => io.report(Incident::of_reason_code(&message.topic, reason, None).of(name)),
            },
            Err(reason) => refuse_target(self.engine, name, &message, reason, io),
        }
    }

    /// Has the requests of a connection wait until its client's last will is published, for `forward_timeout` at most.
    pub(super) fn await_will(&mut self, name: &str, io: &mut Io<'_>) {
        let sessions = &self.mqtt.sessions;
        let wills = &sessions.wills;
        // An older connection has done its waiting under a former leader.
        let recent = wills
            .term_began
            .saturating_sub(micros(self.engine.config().limits.asking_timeout));
        let is_recent = !wills.inherited.is_empty() && self.client_is(name, io, |client| client.connection > recent);
        let inherited = wills.inherited.iter().filter(|_| is_recent);
        let effects = inherited.chain(wills.under_way.get(name));
        let shards = effects.filter(|(to, number)| !self.engine.has_done(*to, *number));
        let shards: Vec<ShardId> = shards.map(|(to, _)| *to).collect();
        let is_returning = wills.returning.contains_key(name);
        let Some(frame_ref) = self.hold_frames(name, shards.len() + usize::from(is_returning)) else {
            return;
        };
        for to in shards {
            self.call_topic_after_routes(Call::new(to, None, frame_ref.clone(), 0), io);
        }
        if let Some((_, calls)) = self.mqtt.sessions.wills.returning.get_mut(name) {
            calls.push(
                self.mqtt
                    .sequencer
                    .hold_call(Call::new(self.engine.id(), None, frame_ref, 0), io),
            );
            // Those of earlier connections only time out.
            calls.drain(..calls.len().saturating_sub(WAITS_MAX));
        }
    }

    /// Sends a will on that its topic has taken, behind all that its client has published.
    pub(crate) fn will_returns(
        &mut self,
        transaction: &mut Transaction,
        Returned { mut will, routing, .. }: Returned,
        io: &mut Io<'_>,
    ) {
        will.message.label_by_default(routing.default_label.as_deref());
        let (name, shard) = (
            will.publisher.clone(),
            self.engine.config().shard_of(&will.topic).0.into(),
        );
        let row = WillRow {
            shard,
            number: will.frame,
        };
        // The topic has refused a will that has no stamp.
        if routing.at != 0 {
            if self.mqtt.sessions.reports_after_topic(self.engine, &name, io) {
                copy_to_twin(self.engine, &name, &will.message);
            }
            recording::record(self.engine, transaction, (&will, &routing), (0, false), io);
        }
        self.topics().send_routed(transaction, will, routing, io);
        if self.mqtt.sessions.wills.is_last(&name, row) {
            transaction.delete(will_key(self.engine.own_slot(), &name));
        }
        transaction.cause(Task::WillReturned(name, row));
    }

    /// Lets the requests begin that have waited for a will.
    pub(crate) fn will_is_published(&mut self, name: &str, will: WillRow, io: &mut Io<'_>) {
        let wills = &mut self.mqtt.sessions.wills;
        if wills.is_last(name, will)
            && let Some((_, calls)) = wills.returning.remove(name)
        {
            for call in calls {
                self.call_answered(call, Reply::default(), io);
            }
        }
    }

    /// Reads the wills that have not returned and the sockets that may outlive theirs, at the start of a term.
    pub(crate) fn load_wills(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.load_closing(io)?;
        let prefix = will_key(self.engine.own_slot(), "");
        for_each_row(io.rows, &prefix, |key, value| {
            let (name, row) = (
                std::str::from_utf8(key.get(prefix.len()..)?).ok()?,
                WillRow::decode(&value[..]).ok()?,
            );
            self.mqtt
                .sessions
                .wills
                .returning
                .insert(name.into(), (row, Vec::new()));
            Some(())
        })
        .map(drop)
    }

    /// Whether a message of this client could reach that shard before its will. That is so only when the wait for the
    /// will has timed out.
    pub(super) fn would_overtake_will(&self, name: &str, shard: ShardId) -> bool {
        let Wills {
            returning, under_way, ..
        } = &self.mqtt.sessions.wills;
        let is_before = |(to, number): &(ShardId, u64)| *to == shard && !self.engine.has_done(*to, *number);
        returning
            .get(name)
            .is_some_and(|(will, _)| will.shard == u32::from(shard.0))
            || under_way.get(name).is_some_and(is_before)
    }

    /// Drops the entries that no will needs any more.
    pub(super) fn tick_wills(&mut self, io: &Io<'_>) {
        let generation = u64::from(self.will_grace()) * SECOND + NOTICE_DELAY;
        let mut wills = std::mem::take(&mut self.mqtt.sessions.wills);
        for _ in 0..wills.to_look_at.len().min(16 * TICK_MAX) {
            let Some(name) = wills.to_look_at.pop_front() else {
                break;
            };
            match wills.under_way.get(&name) {
                Some((to, number)) if !self.engine.has_done(*to, *number) => wills.to_look_at.push_back(name),
                _ => {
                    wills.under_way.remove(&name);
                }
            }
        }
        if wills.to_look_at.is_empty() {
            wills.to_look_at = VecDeque::new();
        }
        if io.now.0.saturating_sub(wills.term_began) > micros(self.engine.forward_timeout()) {
            wills.inherited = Vec::new();
        }
        if io.now.0.saturating_sub(wills.generation_began) > generation {
            wills.arrivals = [BTreeMap::new(), std::mem::take(&mut wills.arrivals[0])];
            wills.generation_began = io.now.0;
        }
        self.mqtt.sessions.wills = wills;
    }
}
