//! Sessions under a [split](heronry_broker_engine::split). They stay in their slots, so what changes is the name of their shard.
//!
//! A route from before the cut leads to all successors of its shard. Each shard announces the routes of its own
//! subscriptions anew and then says so to all shards, which drop the former routes when they have heard that from all.

use heronry_rows::RowsError;
use prost::Message;

use super::routing::TICK_EFFECTS;
use super::subscribing::Scope;
use crate::MqttService;
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::EffectBody;
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_pubsub::topic::rows::SplitRow;

/// A leader's state of the splits that its shard has come from. It is empty in a cluster that has had none.
#[derive(Debug, Default)]
pub(super) struct Splits {
    /// The stamp of each cut with the number of shards before it, oldest first.
    cuts: Vec<(u64, u16)>,
    /// The filter from which routes are still to be announced. A next leader begins with the first again.
    unannounced: Option<String>,
    /// After the last filter: the number of the last effect for each shard.
    announced: Vec<(ShardId, u64)>,
}

impl Splits {
    /// The shard in which a connection began, unless that is `here`. Other shards know the frames of the connection by
    /// that shard, so a repeat after a cut has to name it.
    pub(super) fn first_shard(&self, connection: u64, here: ShardId) -> Option<ShardId> {
        let (_, then) = self.cuts.iter().find(|(cut, _)| connection < *cut)?;
        Some(ShardId(here.0.checked_rem(*then)?)).filter(|first| *first != here)
    }
}

/// Notes the time of a cut for all successors of this shard under the new map.
pub(crate) fn note_cut(engine: &mut Engine, transaction: &mut Transaction, map: &ShardMap, io: &Io<'_>) {
    let (stamp, then) = (engine.stamp(io).0, engine.config().map.shards());
    for successor in map.successors(engine.id(), then) {
        transaction.put(SplitRow::Cut.key(map.own_slot(successor), Some(then)), &stamp);
    }
}

impl MqttService<'_> {
    /// Reads the cuts at the start of a term, after the announcements of routes.
    pub(crate) fn load_splits(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        if self.engine.config().map.after_split() == 0 {
            return Ok(());
        }
        let splits = &mut self.mqtt.sessions.splits;
        let prefix = SplitRow::Cut.key(self.engine.own_slot(), None);
        for_each_row(io.rows, &prefix, |key, value| {
            let (stamp, then) = (u64::decode(&value[..]).ok()?, u16::from_be_bytes(*key.last_chunk()?));
            self.engine.advance_clock(stamp);
            splits.cuts.push((stamp, then));
            Some(())
        })?;
        splits.unannounced = (!self.pubsub.topics.routes.has_heard(self.engine.id())).then(String::new);
        Ok(())
    }

    /// Announces the routes of the next filters, as far as the outboxes have room that publishes do not need.
    pub(crate) fn announce_routes(&mut self, io: &mut Io<'_>) {
        let mut announced = 0;
        // Without the counts of patterns, each filter would get a route of its own.
        while announced < self.engine.paced(TICK_EFFECTS)
            && self.mqtt.sessions.routing.uncounted_from().is_none()
            && let Some(from) = self.mqtt.sessions.splits.unannounced.clone()
        {
            let Some(filter) = self.first_filter_from(&from, io) else {
                return self.end_announcing(io);
            };
            let scope = Scope::of_qualified(self.engine.config(), filter, None);
            if self.is_behind(scope.shards(), io) {
                return;
            }
            let mut transaction = Transaction::of_shard();
            if self.needs_route(&mut transaction, &scope.filter, io) {
                self.give_route(&mut transaction, "", &scope, io);
            }
            announced += transaction.effects.len().max(1);
            self.engine.finish(transaction, io);
            // The keys of a filter go on with a zero byte.
            self.mqtt.sessions.splits.unannounced = Some(scope.filter + "\u{1}");
        }
    }

    /// Tells all shards that no further route is missing, once all have arrived. A route in one shard may replace one in another.
    fn end_announcing(&mut self, io: &mut Io<'_>) {
        let splits = &mut self.mqtt.sessions.splits;
        if splits.announced.is_empty() {
            let shards = (0..self.engine.config().map.shards()).map(ShardId);
            splits.announced = shards.map(|to| (to, self.engine.last_durable(to, io))).collect();
        }
        if !splits
            .announced
            .iter()
            .all(|(to, last)| self.engine.has_done(*to, *last))
        {
            return;
        }
        (splits.unannounced, splits.announced) = (None, Vec::new());
        let mut transaction = Transaction::of_shard();
        for to in (0..self.engine.config().map.shards()).map(ShardId) {
            let effect = EffectBody::Announced(()).into();
            self.engine.enqueue_effect(&mut transaction, to, effect, io);
        }
        self.engine.finish(transaction, io);
    }

    /// The work that the shard finishes before it is sealed. Edges would repeat most of it, but not QoS 0.
    pub(crate) fn unfinished(&self) -> usize {
        let sessions = &self.mqtt.sessions;
        self.mqtt.sequencer.calls_under_way() + sessions.lines.unfinished() + sessions.delayed
    }
}
