//! Effects that were delivered without a row: notifications in a cluster, until their edges confirm them
//! (docs/decisions/0030-stanza-path.md), and MQTT messages, until their clients do.
//!
//! Until then they are not acknowledged to the sending shard, which would resend them to the next leader. When waiting
//! would hold up other effects, they get their rows after all.

use std::time::Duration;

use super::super::{Io, Transaction};
use super::LastRow;
use super::postponed::Progress;
use crate::engine::hooks::{Clients, Nodes, Notified};
use crate::engine::session::Receipt;
use crate::engine::{Engine, Hooks, Router};
use crate::link::{Durable, SessionId, ShardId};
use heronry_rows::Timestamp;

/// The sender in a receipt for a notification. No session has this id; the receipt's frame is the number of the effect.
pub(in super::super) const SESSION: SessionId = SessionId {
    term: 0,
    counter: 1,
    shard: u16::MAX,
};

/// How long an edge may take to confirm. The next tick after that writes the rows.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(100);

/// How long an MQTT message may wait while its clients keep confirming earlier ones. Rows would only slow them down.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// An effect that is on its way to edges or clients.
#[derive(Debug)]
pub(super) struct Unconfirmed {
    number: u64,
    delivered: Delivered,
    /// Sessions that have not confirmed it.
    sessions: usize,
    since: Duration,
}

#[derive(Debug)]
enum Delivered {
    /// A notification of XMPP sessions, under this stamp.
    Notification(u64, Durable),
    /// A message for these MQTT clients.
    Message(Vec<Box<str>>),
}

impl<H: Hooks> Router<'_, H> {
    /// The effect `number` of a shard is done when each notified session has it at its edge or in a row, or has ended.
    pub(super) fn await_edges(
        &mut self,
        from: ShardId,
        number: u64,
        notification: Durable,
        notified: Notified,
        io: &mut Io<'_>,
    ) {
        let receipt = Receipt {
            shard: from,
            session: SESSION,
            frame: number,
        };
        let Notified { stamp, mut sessions } = notified;
        sessions.retain(|index| {
            let session = self.engine.sessions.get_mut(*index);
            session.is_some_and(|session| session.outbound.add_receipt_to_last(Timestamp(stamp), receipt))
        });
        let inbox = &mut self.engine.peers.known.entry(from).or_default().inbox;
        inbox.unconfirmed.push_back(Unconfirmed {
            number,
            delivered: Delivered::Notification(stamp, notification),
            sessions: sessions.len(),
            since: io.elapsed,
        });
        self.retire_confirmed(from, io);
    }

    /// The effect `number` of a shard is done when each of these clients has acknowledged it, or has it in a row.
    pub(super) fn await_clients(&mut self, from: ShardId, number: u64, clients: Vec<Box<str>>, io: &mut Io<'_>) {
        let inbox = &mut self.engine.peers.known.entry(from).or_default().inbox;
        let unconfirmed = &mut inbox.unconfirmed;
        unconfirmed.push_back(Unconfirmed {
            number,
            sessions: clients.len() - std::mem::take(&mut inbox.confirmed_early),
            delivered: Delivered::Message(clients),
            since: io.elapsed,
        });
        // A slow client must not shut that shard's window.
        if unconfirmed.len() as u64 > self.engine.config.limits.durables_under_way_max / 8 * 7 {
            self.commit_unconfirmed(from, io);
        }
        self.retire_confirmed(from, io);
    }

    /// The number of the oldest effect of a shard that waits for an edge, a client or its turn.
    pub(super) fn first_unconfirmed(&self, from: ShardId) -> Option<u64> {
        let inbox = &self.engine.peers.known.get(&from)?.inbox;
        let first = inbox.unconfirmed.front().map(|waiting| waiting.number);
        first.or_else(|| inbox.postponed.front().copied())
    }

    /// The effect `number` of a shard is safe with one more session.
    pub(in super::super) fn confirmed(&mut self, from: ShardId, number: u64, io: &mut Io<'_>) {
        let inbox = &mut self.engine.peers.known.entry(from).or_default().inbox;
        let unconfirmed = &mut inbox.unconfirmed;
        let Ok(position) = unconfirmed.binary_search_by_key(&number, |waiting| waiting.number) else {
            inbox.confirmed_early += usize::from(inbox.postponed.front() == Some(&number));
            return;
        };
        unconfirmed[position].sessions -= 1;
        self.retire_confirmed(from, io);
    }

    /// Completes notifications in order, so that the redelivery by a next leader has no gap.
    fn retire_confirmed(&mut self, from: ShardId, io: &mut Io<'_>) {
        let unconfirmed = &mut self.engine.peers.known.entry(from).or_default().inbox.unconfirmed;
        let count = unconfirmed.iter().take_while(|waiting| waiting.sessions == 0).count();
        for confirmed in unconfirmed.drain(..count).collect::<Vec<_>>() {
            match confirmed.delivered {
                Delivered::Notification(_, notification) => self.nodes().confirmed(&notification, io),
                Delivered::Message(_) => {
                    let inbox = &mut self.engine.peers.entry(from).inbox;
                    (inbox.unnoted, inbox.confirmed_at) = (Some(confirmed.number), io.elapsed);
                }
            }
        }
        if count > 0 {
            self.done_up_to_unconfirmed(from, io);
        }
    }

    /// Writes the rows of a shard's unconfirmed notifications, and stops waiting for their edges.
    pub(super) fn commit_unconfirmed(&mut self, from: ShardId, io: &mut Io<'_>) {
        let mut unconfirmed = std::mem::take(&mut self.engine.peers.entry(from).inbox.unconfirmed);
        while let Some(waiting) = unconfirmed.pop_front() {
            let mut transaction = Transaction::of_shard();
            match waiting.delivered {
                Delivered::Notification(stamp, notification) => {
                    self.nodes()
                        .keep_unconfirmed(&mut transaction, stamp, &notification, io);
                }
                Delivered::Message(_) if waiting.sessions == 0 => {}
                Delivered::Message(clients) => self.clients().keep_unconfirmed(&clients, io),
            }
            if !transaction.writes.is_empty() || !transaction.effects.is_empty() || unconfirmed.is_empty() {
                transaction.put(self.engine.inbox_last_key(from), &LastRow { number: waiting.number });
                self.engine.peers.entry(from).inbox.unnoted = None;
                self.engine.finish(transaction, io);
            }
        }
    }

    /// An edge that hangs must not keep another shard's window shut. The edges of a shard that drains confirm nothing.
    pub(in super::super) fn commit_overdue_notifications(&mut self, io: &mut Io<'_>) {
        let overdue = self.engine.peers.known.iter().filter_map(|(from, peer)| {
            let first = peer.inbox.unconfirmed.front()?;
            let deadline = match first.delivered {
                Delivered::Notification(..) => first.since + CONFIRM_TIMEOUT,
                Delivered::Message(_) => {
                    (first.since.max(peer.inbox.confirmed_at) + CONFIRM_TIMEOUT).min(first.since + BUSY_TIMEOUT)
                }
            };
            (deadline < io.elapsed || self.engine.split.is_draining()).then_some(*from)
        });
        for from in overdue.collect::<Vec<_>>() {
            self.commit_unconfirmed(from, io);
            self.done_up_to_unconfirmed(from, io);
        }
    }

    pub(super) fn done_up_to_unconfirmed(&mut self, from: ShardId, io: &mut Io<'_>) {
        let last = self.engine.peers.known.get(&from).and_then(|peer| peer.inbox.last);
        if let Some(number) = self.first_unconfirmed(from).map(|first| first - 1).or(last) {
            self.engine.done_through(from, number, io);
        }
    }
}

impl Engine {
    /// Has rows written where a client may have had an effect while an earlier one is open. A next leader would do the
    /// earlier one again, also for a subscription that is made now.
    pub fn settle_unconfirmed(&mut self) {
        let peers = self.peers.known.iter();
        let open = peers.filter(|(_, peer)| peer.inbox.unconfirmed.len() > 1);
        self.ready.extend(open.map(|(from, _)| Progress::NeedsRows.of(*from)));
    }

    /// Notes the effects that MQTT clients have confirmed, in a transaction that changes who would get them. If both
    /// shards lose their leaders, effects without a note are done again.
    pub fn note_confirmed(&mut self, transaction: &mut Transaction) {
        let peers = self.peers.known.iter_mut();
        let unnoted: Vec<_> = peers
            .filter_map(|(from, peer)| Some((*from, peer.inbox.unnoted.take()?)))
            .collect();
        for (from, number) in unnoted {
            transaction.put(self.inbox_last_key(from), &LastRow { number });
        }
    }
}
