//! What connections send to shards: their requests within the room of each shard, and their attachments.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use heronry_broker::link::{Call, Conn, NodeId, ShardId, Term, ToShard};
use tokio::time::Instant;

use super::{ConnectionRegistry, Known, State, lock};
use crate::{
    edge::{mailbox::ToConnection, metrics},
    shard::{Traffic, bytes_of},
    wire::Item,
};

/// How often at most a leader is told that its attachments are still to come.
const ATTACHING_EVERY: Duration = Duration::from_secs(1);

impl ConnectionRegistry {
    /// Takes what a connection has for a shard, and empties `messages`. Says whether there is room for more; if not,
    /// the connection reads no further until it is told that there is.
    pub(crate) fn submit(&self, shard: ShardId, conn: Conn, messages: &mut Vec<(Term, ToShard)>) -> bool {
        let known = self.known(shard);
        if known.is_some_and(|known| known.attachments.is_pending()) {
            self.send_part(shard);
        }
        let room = match known {
            Some(known) if known.elsewhere.load(Ordering::Acquire) => self.submit_far(known, shard, conn, messages),
            _ => self
                .inboxes
                .of(shard)
                .is_none_or(|inbox| inbox.take_from(self.id, conn, messages)),
        };
        messages.clear();
        room
    }

    /// As [`Self::submit`], to a shard on another node: what that has not taken is bounded like what waits in an inbox
    /// here.
    fn submit_far(&self, known: &Known, shard: ShardId, conn: Conn, messages: &mut Vec<(Term, ToShard)>) -> bool {
        let (messages_max, bytes_max) = self.inboxes.bounds();
        // Held meanwhile: once the link is said to have broken, nothing more of this term is sent.
        let mut state = lock(&known.state);
        let (term, node) = (state.leadership.term, state.node);
        for (of, message) in messages.drain(..) {
            if of != term || !state.is_reached {
                // It is said again when somebody leads.
                continue;
            }
            state.messages += 1;
            state.bytes += bytes_of(&message) as u64;
            let item = Item::ToShard {
                to: shard,
                term,
                message,
            };
            self.outboxes.send(node, &item);
        }
        let room = state.messages < messages_max as u64 && state.bytes < bytes_max as u64;
        if !room {
            state.held.push(conn);
        }
        room
    }

    /// The leader on another node has taken so much.
    pub(crate) fn taken(&self, shard: ShardId, term: Term, messages: u64, bytes: u64) {
        let Some(known) = self.known(shard) else { return };
        let (messages_max, bytes_max) = self.inboxes.bounds();
        let mut held = {
            let mut state = lock(&known.state);
            if state.leadership.term != term {
                return metrics::fenced();
            }
            state.messages = state.messages.saturating_sub(messages);
            state.bytes = state.bytes.saturating_sub(bytes);
            if state.messages >= messages_max as u64 || state.bytes >= bytes_max as u64 {
                return;
            }
            std::mem::take(&mut state.held)
        };
        self.has_room(&mut held);
    }

    /// Has a part of what this edge holds of a shard sent to whoever leads it.
    pub(in crate::edge) fn attach(&self, shard: ShardId, epoch: u32, message: ToShard) {
        let Some(known) = self.known(shard) else { return };
        let mut state = lock(&known.state);
        if state.leadership.epoch != epoch {
            return;
        }
        state.is_attaching &= !matches!(
            message,
            ToShard::Attach { last: true, .. } | ToShard::Answered(Call::Lead)
        );
        self.send_attachments(shard, state, message);
        self.say_attaching();
    }

    /// Sends an empty part to the leaders whose connections still wait for their turn behind those of other shards. A
    /// leader waits for an edge as long as parts come.
    fn say_attaching(&self) {
        let now = Instant::now();
        let mut told = lock(&self.told_attaching);
        if now < *told.get_or_insert(now) + ATTACHING_EVERY {
            return;
        }
        *told = Some(now);
        drop(told);
        for (shard, known) in self.shards.iter() {
            let state = lock(&known.state);
            if state.is_attaching {
                let (sessions, asking, last) = (Vec::new(), Vec::new(), false);
                self.send_attachments(shard, state, ToShard::Attach { sessions, asking, last });
            }
        }
    }

    fn send_attachments(&self, shard: ShardId, state: MutexGuard<'_, State>, message: ToShard) {
        let term = state.leadership.term;
        if state.leadership.elsewhere {
            let item = Item::ToShard {
                to: shard,
                term,
                message,
            };
            self.outboxes.send(state.node, &item);
        } else {
            drop(state);
            self.inboxes.take_one(shard, self.id, term, message);
        }
    }

    /// Sends a probe after what a shard on that node has been sent.
    pub(in crate::edge) fn probe(&self, node: NodeId, shard: ShardId, number: u64) {
        if node != self.id.node {
            self.outboxes.send(node, &Item::Probe { shard, number });
        } else if let Some(inbox) = self.inboxes.of(shard) {
            inbox.traffic(Traffic::Probe { edge: self.id, number });
        }
    }

    /// There is room in a shard's inbox: these connections may send again.
    pub(crate) fn has_room(&self, held: &mut Vec<Conn>) {
        for mailbox in held.drain(..).filter_map(|conn| self.connections.mailbox(conn)) {
            mailbox.send(ToConnection::HasRoom);
        }
    }
}
