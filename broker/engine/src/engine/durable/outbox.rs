//! Outbox of durable effects: the effects that this shard sends, kept until they are acknowledged.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::super::{BatchNo, Effect, Io, Lane, Transaction};
use super::{LastRow, last_number};
use crate::component::relay;
use crate::engine::hooks::Clients;
use crate::engine::shards::peers::Peers;
use crate::engine::{Engine, Hooks, Pressure, Router, Service};
use crate::levels;
use crate::link::mqtt::peer::EffectBody;
use crate::link::{Durable, ShardId, Term, ToPeer};
use crate::tables::{OwnSlot, Table, key, shard_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// Rows of the outbox that are read at once.
const OUTBOX_ROWS: usize = 256;

/// Rows of each outbox that one request searches for revocations.
const SEARCHED_ROWS: u64 = 64;

/// Rows that are read at once to be sent.
const RESENT_ROWS: usize = 16;

/// Bytes of effects that are sent from their rows at once; the last effect may exceed it. The next ones follow when
/// these are done, so that large payloads do not fill a link.
const RESENT_BYTES: usize = 2 << 20;

/// Rows of each outbox that are removed in one tick.
const REMOVED: u64 = 1024;

/// The rows of MQTT deliveries that are done are removed in the batch of a later one: when its outbox has so many, or
/// this time after the last removal.
const RIDING: (u64, Duration) = (64, Duration::from_millis(250));

/// How long they wait for that. Then they get a batch of their own, which costs a quiet shard a log entry.
const RIDE_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the effects for one target shard, which may be this one.
#[derive(Debug, Default)]
pub(in super::super) struct Outbox {
    /// The number of the last effect, once read.
    last: Option<u64>,
    /// Effects up to this number have been sent.
    sent: u64,
    /// Whether later effects wait to be sent from their rows when the window has room.
    unsent: bool,
    /// Nothing more is sent from rows until the effects up to this number are done.
    awaited: u64,
    /// Effects up to this number are done.
    done: u64,
    /// Since when effects have been outstanding without progress.
    stuck_since: Option<Duration>,
    /// The delay of the target's oldest notification, and the time of that report.
    behind: (Duration, Duration),
    /// Rows up to this number are removed.
    removed: u64,
    /// The last batch in which a delivery has removed as many as a tick would. No further removal rides before its commit.
    full_ride: BatchNo,
    /// All effects from this number on are deliveries of MQTT.
    deliveries_from: Option<u64>,
    /// The target's term to which effects are sent.
    sent_in: Term,
    /// Effects up to this number may have reached a former leader of the target, in that term at the earliest.
    repeats: (u64, Term),
}

impl Outbox {
    /// How well the target keeps up with this outbox.
    pub(in super::super) fn pressure(&self, elapsed: Duration) -> Pressure {
        let (behind, reported_at) = self.behind;
        // The target has made progress since its report.
        let behind = behind.saturating_sub(elapsed.saturating_sub(reported_at));
        let stuck = self
            .stuck_since
            .map_or(Duration::ZERO, |since| elapsed.saturating_sub(since));
        Pressure {
            owed: self.last.unwrap_or(self.done).saturating_sub(self.done),
            delay: behind.max(stuck),
        }
    }
}

impl Engine {
    /// Routes a stanza to its `to` exactly once, across failures.
    pub fn durably(&mut self, transaction: &mut Transaction, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        if self.pushes().route_push_answer(transaction, &stanza, io) {
            return;
        }
        let stanza = relay::resolve(&self.config, &stanza).unwrap_or(stanza);
        // A service may wait for the stanza in a shard other than that of its address.
        if let Some((to, effect)) = (self.services.route_durable)(&self.config, self.feature_level, &stanza) {
            return self.enqueue_effect(transaction, to, effect, io);
        }
        let is_for_errand = |to: &Jid| stanza.kind.is_iq() && self.config.is_operator(to);
        let is_routable = |to: &&Jid| self.config.is_account(to) || self.reaches(to) || is_for_errand(to);
        let Some(to) = stanza.to.as_ref().filter(is_routable) else {
            return;
        };
        let to = self.config.shard_of_jid(to);
        let row = stanza.encode();
        self.enqueue_durable(transaction, to, Durable::Stanza(stanza), row, io);
    }

    /// As [`Self::enqueue_durable`], with the effect itself as its row.
    pub fn enqueue_effect(&mut self, transaction: &mut Transaction, to: ShardId, effect: Durable, io: &mut Io<'_>) {
        let row = effect.encode();
        self.enqueue_durable(transaction, to, effect, row, io);
    }

    /// Queues an effect that a shard carries out exactly once, in order. `row` is its form in the outbox.
    pub fn enqueue_durable(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        effect: Durable,
        row: Bytes,
        io: &mut Io<'_>,
    ) {
        let number = self.last_durable(to, io) + 1;
        if effect.changes_rights() {
            self.note_revocation(transaction, to, number);
        }
        let is_delivery = matches!(&effect, Durable::Mqtt(effect) if effect.delivery().is_some());
        let outbox = &mut self.peers.entry(to).outbox;
        outbox.last = Some(number);
        outbox.deliveries_from = is_delivery.then(|| outbox.deliveries_from.unwrap_or(number));
        let has_many = outbox.done >= outbox.removed + RIDING.0;
        if is_delivery
            && (has_many || io.elapsed >= self.peers.removed_at + RIDING.1)
            && self.pipeline.is_committed(self.peers.entry(to).outbox.full_ride)
        {
            let outbox = &mut self.peers.entry(to).outbox;
            if outbox.done >= outbox.removed + REMOVED {
                outbox.full_ride = self.pipeline.upcoming();
            }
            let own = self.own_slot();
            self.peers.remove_done(transaction, own, self.feature_level, io.elapsed);
        }
        if self.feature_level < levels::UNNOTED_ENDS {
            transaction.put(outbox_last_key(self.own_slot(), to), &LastRow { number });
        }
        transaction.put_bytes(outbox_key(self.own_slot(), to, number), row);
        transaction.cause(Effect::Durable { to, number, effect });
    }

    /// The number of the last effect for that shard, in flight or not.
    pub fn last_durable(&self, to: ShardId, io: &Io<'_>) -> u64 {
        let known = self.peers.known.get(&to).and_then(|peer| peer.outbox.last);
        known.unwrap_or_else(|| self.last_in_outbox(to, io))
    }

    /// The lane of the outbox for that shard. An effect counts as done when its row is removed.
    pub(in super::super) fn outbox_lane(&self, to: ShardId, io: &Io<'_>) -> Lane {
        Lane {
            done: self.last_removed(to),
            last: self.last_durable(to, io),
        }
    }

    /// Whether the row of that effect has not been removed.
    pub fn is_in_outbox(&self, to: ShardId, number: u64) -> bool {
        self.last_removed(to) < number
    }

    /// The number up to which the rows of the effects for that shard are removed.
    fn last_removed(&self, to: ShardId) -> u64 {
        self.peers.known.get(&to).map_or(0, |peer| peer.outbox.removed)
    }

    /// Whether that shard has acknowledged the effects up to `number`.
    pub fn has_done(&self, to: ShardId, number: u64) -> bool {
        self.peers.known.get(&to).map_or(0, |peer| peer.outbox.done) >= number
    }

    /// Searches a page of the effects for a shard that are not done, from `last` backwards, for one about rights. Breaks with
    /// its number, or continues with the last number that it has not searched.
    pub(in super::super) fn search_revocation(
        &self,
        to: ShardId,
        last: u64,
        io: &Io<'_>,
    ) -> ControlFlow<Option<u64>, u64> {
        let done = self.peers.known.get(&to).map_or(0, |peer| peer.outbox.done);
        let (count, slot) = (last.saturating_sub(done).min(SEARCHED_ROWS), self.own_slot());
        if count == 0 {
            return ControlFlow::Break(None);
        }
        let from = outbox_key(slot, to, last - count + 1);
        let rows = self.scan_or_log(&outbox_prefix(slot, to), &from, count as usize, io);
        let is_about_rights = |row: &Bytes| Durable::decode(row.clone()).is_some_and(|it| it.changes_rights());
        match rows.iter().rfind(|(_, row)| is_about_rights(row)) {
            None if last - count > done => ControlFlow::Continue(last - count),
            found => ControlFlow::Break(found.map(|(key, _)| number_of(key))),
        }
    }

    /// The number of the last effect for that shard: that of the newest row, or the noted number if the row is removed.
    fn last_in_outbox(&self, to: ShardId, io: &Io<'_>) -> u64 {
        let (prefix, end) = (
            outbox_prefix(self.own_slot(), to),
            outbox_key(self.own_slot(), to, u64::MAX),
        );
        let newest = self.overlay.over(io.rows).scan_back(&prefix, &end, 1);
        let newest = newest.ok().and_then(|rows| rows.first().map(|(key, _)| number_of(key)));
        newest
            .unwrap_or_default()
            .max(self.last_number(&outbox_last_key(self.own_slot(), to), io))
    }

    /// Removes the rows of durable effects that are done.
    pub(in super::super) fn forget_done_effects(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let own = self.own_slot();
        self.peers
            .remove_done(&mut transaction, own, self.feature_level, io.elapsed);
        if !transaction.writes.is_empty() {
            self.finish(transaction, io);
        }
    }

    /// The first rows of each shard's outbox, and whether there may be more; `None` when they cannot be read.
    pub fn outbox_pages(&self, io: &Io<'_>) -> Option<Vec<(Vec<Bytes>, bool)>> {
        let page = |shard: u16| {
            let prefix = outbox_prefix(self.own_slot(), ShardId(shard));
            // A scan from the prefix would step over the tombstones of all removed rows.
            let from = outbox_key(self.own_slot(), ShardId(shard), self.last_removed(ShardId(shard)) + 1);
            let rows = self.overlay.over(io.rows).scan(&prefix, &from, OUTBOX_ROWS).ok()?;
            let full = rows.len() == OUTBOX_ROWS;
            Some((rows.into_iter().map(|(_, row)| row).collect(), full))
        };
        (0..self.config.map.shards()).map(page).collect()
    }

    /// Reads the end of each outbox, so that [`Peers::backlog`] counts the effects of former terms, too.
    pub(in super::super) fn read_outbox_ends(&mut self, io: &Io<'_>) {
        for to in (0..self.config.map.shards()).map(ShardId) {
            let last = self.last_durable(to, io);
            self.peers.entry(to).outbox.last = Some(last);
        }
    }
}

impl Peers {
    /// The durable effects to and from this shard that are not done, or not acknowledged.
    pub(in super::super) fn backlog(&self) -> u64 {
        let of_peers = self.known.values().map(|peer| {
            let waiting = peer.inbox.unconfirmed.len() + peer.inbox.postponed.len();
            peer.outbox.pressure(Duration::ZERO).owed + waiting as u64
        });
        of_peers.sum::<u64>() + self.unreported.len() as u64
    }

    /// A number that grows with each durable effect of this shard.
    pub(in super::super) fn effects_sent(&self) -> u64 {
        self.known.values().filter_map(|peer| peer.outbox.last).sum()
    }

    /// Whether rows of effects that are done should be removed now, in a batch of their own.
    pub(in super::super) fn should_remove_done(&self, elapsed: Duration) -> bool {
        let may_ride = |outbox: &Outbox| outbox.deliveries_from.is_some_and(|first| first <= outbox.removed + 1);
        let outboxes = self.known.values().map(|peer| &peer.outbox);
        let mut with_done_rows = outboxes.filter(|outbox| outbox.done > outbox.removed);
        with_done_rows.any(|outbox| !may_ride(outbox) || elapsed >= self.removed_at + RIDE_TIMEOUT)
    }

    /// Removes the rows of the durable effects that are done, from the outboxes in the slot `from`.
    fn remove_done(&mut self, transaction: &mut Transaction, from: OwnSlot, feature_level: u32, elapsed: Duration) {
        self.removed_at = elapsed;
        let outboxes = self.known.iter_mut().map(|(to, peer)| (*to, &mut peer.outbox));
        let mut outboxes: Vec<_> = outboxes.filter(|(_, outbox)| outbox.done > outbox.removed).collect();
        outboxes.sort_unstable_by_key(|(to, _)| *to);
        for (to, outbox) in outboxes {
            let through = outbox.done.min(outbox.removed + REMOVED);
            (outbox.removed + 1..=through).for_each(|number| transaction.delete(outbox_key(from, to, number)));
            outbox.removed = through;
            if feature_level >= levels::UNNOTED_ENDS {
                // The newest of them may have been the last one.
                transaction.put(outbox_last_key(from, to), &LastRow { number: through });
            }
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Sends a committed effect at once if it is the next and the target's window has room. Otherwise it is sent later
    /// from its row.
    pub(in super::super) fn send_durable(&mut self, to: ShardId, number: u64, effect: Durable, io: &mut Io<'_>) {
        let window = self.window();
        let here = to == self.engine.id;
        let peer = self.engine.peers.entry(to);
        let (leads, outbox) = (peer.leads, &mut peer.outbox);
        if number <= outbox.sent {
            // The effect was already sent from its row.
            return;
        }
        outbox.stuck_since.get_or_insert(io.elapsed);
        if (leads || here) && number == outbox.sent + 1 && number <= outbox.done + window {
            outbox.sent = number;
            self.hand_over(to, number, effect, io);
        } else {
            outbox.unsent = true;
        }
    }

    /// How many durable effects may be under way to one shard.
    fn window(&self) -> u64 {
        self.engine.config.limits.durables_under_way_max.max(1)
    }

    fn hand_over(&mut self, to: ShardId, number: u64, effect: Durable, io: &mut Io<'_>) {
        let done = self.engine.peers.known.get(&to).map_or(0, |peer| peer.outbox.done);
        if to == self.engine.id {
            self.peer_message(to, ToPeer::Durable { number, done, effect }, io);
        } else {
            self.to_peer(to, ToPeer::Durable { number, done, effect }, io);
        }
    }

    /// Takes a shard's acknowledgement of the effects up to `number`. `behind` is the delay of its oldest notification.
    pub(in super::super) fn durables_done(&mut self, peer: ShardId, number: u64, behind: Duration, io: &mut Io<'_>) {
        let window = self.window();
        let known = &mut self.engine.peers.entry(peer).outbox;
        known.behind = (behind, io.elapsed);
        if number <= known.done {
            return;
        }
        known.done = number;
        known.sent = known.sent.max(number);
        let waits = known.unsent || known.sent > known.done;
        known.stuck_since = waits.then_some(io.elapsed);
        if known.unsent && known.done + window / 2 >= known.sent {
            self.send_rest(peer, io);
        }
        self.release_answers(io);
        self.clients().effects_done();
    }

    /// A term begins: sends every durable effect that is not done, to every shard that leads.
    pub(in super::super) fn send_outboxes(&mut self, io: &mut Io<'_>) {
        for shard in (0..self.engine.config.map.shards()).map(ShardId) {
            let prefix = outbox_prefix(self.engine.own_slot(), shard);
            let first = io.rows.scan(&prefix, &prefix, 1).unwrap_or_default().pop();
            let done = match first {
                Some((key, _)) => number_of(&key).saturating_sub(1),
                None => last_number(io.rows, &outbox_last_key(self.engine.own_slot(), shard)),
            };
            let last = self.engine.last_durable(shard, io);
            if done < last {
                self.engine.revocations.inherit(shard, last);
            }
            let peer = self.engine.peers.entry(shard);
            (peer.outbox.done, peer.outbox.removed) = (done, done);
            peer.outbox.repeats = (last, Term::default());
            if peer.leads || shard == self.engine.id {
                self.send_outbox(shard, io);
            }
        }
    }

    /// Sends all unacknowledged effects for a shard again.
    pub(in super::super) fn send_outbox(&mut self, to: ShardId, io: &mut Io<'_>) {
        let term = self.engine.peers.term(to);
        let outbox = &mut self.engine.peers.entry(to).outbox;
        let ((through, earlier), former) = (outbox.repeats, std::mem::replace(&mut outbox.sent_in, term));
        outbox.repeats = (
            through.max(outbox.sent),
            if outbox.done < through { earlier } else { former },
        );
        (outbox.sent, outbox.awaited) = (outbox.done, 0);
        self.send_rest(to, io);
    }

    /// Sends durable effects from their rows, as many as the window allows. It reads only applied rows: an uncommitted
    /// effect is sent when it is committed.
    fn send_rest(&mut self, to: ShardId, io: &mut Io<'_>) {
        let (window, slot) = (self.window(), self.engine.own_slot());
        let (prefix, mut bytes) = (outbox_prefix(slot, to), 0);
        loop {
            let outbox = &mut self.engine.peers.entry(to).outbox;
            let room = (outbox.done + window).saturating_sub(outbox.sent);
            let limit = usize::try_from(room).map_or(RESENT_ROWS, |room| room.min(RESENT_ROWS));
            if limit == 0 || outbox.done < outbox.awaited {
                return;
            }
            outbox.unsent = false;
            let from = outbox_key(slot, to, outbox.sent + 1);
            let page = match io.rows.scan(&prefix, &from, limit) {
                Ok(page) => page,
                Err(error) => return tracing::error!(%error, "durable effects cannot be read"),
            };
            for (key, value) in &page {
                let outbox = &mut self.engine.peers.entry(to).outbox;
                if bytes >= RESENT_BYTES {
                    (outbox.unsent, outbox.awaited) = (true, outbox.sent);
                    return;
                }
                outbox.sent = number_of(key);
                outbox.stuck_since.get_or_insert(io.elapsed);
                bytes += self.send_outbox_row(to, key, value, io);
            }
            if page.len() < limit {
                return;
            }
            // There may be more.
            self.engine.peers.entry(to).outbox.unsent = true;
        }
    }

    /// Sends the effect of a row, and returns the bytes that go to another shard. The row may hold only a reference to
    /// them.
    fn send_outbox_row(&mut self, to: ShardId, key: &Key, value: &Bytes, io: &mut Io<'_>) -> usize {
        let number = number_of(key);
        let effect = self.services().effect_in_row(value, io);
        let Some(mut effect) = effect.or_else(|| Durable::decode(value.clone())) else {
            tracing::error!(number, "a durable effect cannot be read");
            return 0;
        };
        if let Durable::Mqtt(effect) = &mut effect
            && let Some(EffectBody::Deliver(deliver)) = &mut effect.body
        {
            let (through, term) = self.engine.peers.entry(to).outbox.repeats;
            deliver.first_sent_in = (number <= through).then(|| term.ordinal());
        }
        let bytes = if to == self.engine.id { 0 } else { effect.encode().len() };
        self.hand_over(to, number, effect, io);
        bytes
    }
}

/// The number of a durable effect, from the key of its row.
fn number_of(key: &Key) -> u64 {
    key.last_chunk::<8>().map_or(0, |number| u64::from_be_bytes(*number))
}

fn outbox_last_key(from: OwnSlot, to: ShardId) -> Key {
    shard_key(Table::OutboxLast, from, &to.0.to_be_bytes())
}

fn outbox_prefix(from: OwnSlot, to: ShardId) -> Key {
    shard_key(Table::Outbox, from, &to.0.to_be_bytes())
}

fn outbox_key(from: OwnSlot, to: ShardId, number: u64) -> Key {
    let parts = [&to.0.to_be_bytes()[..], &number.to_be_bytes()];
    key(from.number(), Table::Outbox, &parts)
}
