//! Changes of a shard's leadership, and the connections that are told of each.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use heronry_broker::link::{Call, Lazy, NodeId, ShardId, Term};

use super::{ConnectionRegistry, ShardLeadership, lock};
use crate::edge::{
    attaching::{Answer, Attaching},
    mailbox::{ConnectionMailbox, ToConnection},
    metrics,
};

impl ConnectionRegistry {
    /// A shard begins a new term on that node, under a map of so many shards as its `Lead` says. The connections
    /// in its slots attach in their turn, except the idle ones of a `lazy` protocol.
    pub(crate) fn lead(self: &Arc<Self>, shard: ShardId, node: NodeId, term: Term, shards: u16, lazy: Lazy) {
        let Some(known) = self.known(shard) else { return };
        self.grow(shards);
        let is_failover;
        let (slots, known, mut held) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            let is_own_round = term == state.leadership.term && state.leadership.elsewhere && state.node == node;
            if shards != map.after_split() || (term <= state.leadership.term && !is_own_round) {
                return metrics::fenced();
            }
            let has_resigned = state.is_reached && !state.leadership.leads;
            is_failover = state.leadership.term != Term::default() && state.node != node && !has_resigned;
            let (leads, elsewhere) = (false, node != self.id.node);
            (state.node, state.is_reached, state.messages, state.bytes) = (node, false, 0, 0);
            let epoch = self.epochs.fetch_add(1, Ordering::Relaxed) + 1;
            state.leadership = ShardLeadership {
                term,
                epoch,
                lazy,
                leads,
                elsewhere,
            };
            (state.is_attaching, state.is_interrupted) = (true, false);
            known.elsewhere.store(elsewhere, Ordering::Release);
            (map.slots_of(shard), state.leadership, std::mem::take(&mut state.held))
        };
        if is_failover {
            self.credit.fails_over();
        }
        self.has_room(&mut held);
        let answer = if known.is_lazy() {
            Answer::To(Call::Lead)
        } else {
            Answer::Last
        };
        let attaching = Attaching::new(self, (shard, slots), known, answer);
        let tell =
            |mailbox: &ConnectionMailbox| mailbox.lead(&attaching, lazy, || self.connections.list(mailbox.conn()));
        match lazy {
            Lazy::ALL => self.connections.for_each_listed_in(attaching.slots(), tell),
            _ => self.connections.for_each_in(attaching.slots(), tell),
        }
    }

    /// A shard has caught up in its term. The connections that have attached hear of it in their turn.
    pub(crate) fn leading(self: &Arc<Self>, shard: ShardId, term: Term) {
        let Some(known) = self.known(shard) else { return };
        let (slots, known) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            if state.leadership.term != term {
                return metrics::fenced();
            }
            (state.leadership.leads, state.is_reached) = (true, true);
            (map.slots_of(shard), state.leadership)
        };
        let answer = if known.is_lazy() {
            Answer::To(Call::Leading)
        } else {
            Answer::Nothing
        };
        let call = Attaching::new(self, (shard, slots), known, answer);
        self.connections.for_each_listed_in(call.slots(), |mailbox| {
            mailbox.send_if_in(call.slots(), || ToConnection::Leading(Arc::clone(&call)));
        });
    }

    /// A shard makes progress in its term. The next tick notes the time.
    pub(crate) fn progresses(&self, shard: ShardId, term: Term) {
        if let Some(known) = self.known(shard) {
            let mut state = lock(&known.state);
            state.has_progressed |= state.leadership.term == term;
        }
    }

    /// When that shard has last reported progress, or with `None` any shard.
    pub(in crate::edge) fn progressed_at(&self, shard: Option<ShardId>) -> Option<Duration> {
        match shard {
            Some(shard) => self.known(shard)?.progressed_at.get(),
            None => self.progressed_at.get(),
        }
    }

    /// Who led a shard in this term does so no more, or pauses for a split. Connections keep what they read until a
    /// higher term leads.
    pub(crate) fn resigned(&self, shard: ShardId, term: Term) {
        let Some(known) = self.known(shard) else { return };
        let (slots, mut held) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            if state.leadership.term != term || !std::mem::take(&mut state.leadership.leads) {
                return;
            }
            (map.slots_of(shard), std::mem::take(&mut state.held))
        };
        self.connections.for_each_listed_in(&slots, |mailbox| {
            mailbox.leave_if_in(&slots, ToConnection::Resigned(shard, term));
        });
        self.has_room(&mut held);
    }

    /// The link to that node is broken and may be resumed, or has been. Connections go on sending meanwhile.
    pub(crate) fn set_interrupted(&self, node: NodeId, is_interrupted: bool) {
        for known in self.shards.values() {
            let mut state = lock(&known.state);
            if state.node == node {
                state.is_interrupted = is_interrupted;
            }
        }
    }

    /// There is no link to that node any more: nobody is known to lead what it led.
    pub(crate) fn unreachable(&self, node: NodeId) {
        let mut held = Vec::new();
        for known in self.shards.values() {
            let mut state = lock(&known.state);
            if state.node == node {
                (state.leadership.leads, state.is_reached) = (false, false);
                held.append(&mut state.held);
            }
        }
        // What they read they keep, within their own bounds.
        self.has_room(&mut held);
    }

    /// Tells connections of shards that have had no leader for `timeout`, and again whenever that has passed: their
    /// devices may be better off at another edge. A leader that is taking over counts while it reports progress.
    pub(in crate::edge) fn tell_orphans(&self, elapsed: Duration, timeout: Duration) {
        let map = self.map();
        for shard in (0..map.shards()).map(ShardId) {
            let Some(known) = self.known(shard) else { continue };
            let time = {
                let mut state = lock(&known.state);
                let has_progressed = std::mem::take(&mut state.has_progressed);
                if has_progressed {
                    known.progressed_at.set(elapsed);
                    self.progressed_at.set(elapsed);
                }
                if state.is_served() || has_progressed {
                    state.leaderless = None;
                    continue;
                }
                let since = *state.leaderless.get_or_insert(elapsed);
                if elapsed.saturating_sub(since.max(state.told_orphans)) < timeout {
                    continue;
                }
                state.told_orphans = elapsed;
                elapsed.saturating_sub(since)
            };
            let slots = map.slots_of(shard);
            self.connections.for_each_in(&slots, |mailbox| {
                mailbox.send_if_in(&slots, || ToConnection::Orphaned(time));
            });
        }
    }
}
