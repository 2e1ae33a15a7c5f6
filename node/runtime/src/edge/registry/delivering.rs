//! What shards send to connections: each message goes into a mailbox, whose connection is then woken.

use std::sync::Arc;

use heronry_broker::link::{Conn, ShardId, Term, ToEdge};

use super::{ConnectionRegistry, ShardLeadership, lock};
use crate::edge::{
    federation,
    mailbox::{ConnectionMailbox, ToConnection},
    metrics,
};

/// The most recipients of one message that are woken like any other connection.
const FEW_RECIPIENTS: usize = 16;

impl ConnectionRegistry {
    /// A shard says something to a connection. What is not of its highest term is refused (docs/reference/design.md §4.6).
    /// Connections that are to wake for it are added to `woken`, for [`Self::wake`].
    pub(crate) fn take_from(
        self: &Arc<Self>,
        shard: ShardId,
        term: Term,
        message: ToEdge,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let known = self.leadership(shard);
        if known.term != term {
            return metrics::fenced();
        }
        let conn = match &message {
            ToEdge::Accepted(accepted) => {
                for (conn, up_to) in accepted {
                    woken.extend(
                        self.connections
                            .mailbox(*conn)
                            .filter(|mailbox| mailbox.accepted(*up_to)),
                    );
                }
                return;
            }
            ToEdge::Fanout(fanout) => {
                let messages = fanout
                    .deliveries()
                    .map(|(conn, delivery)| (conn, ToEdge::Deliver { conn, delivery }));
                return self.fan_out((shard, known), messages, woken);
            }
            ToEdge::MqttFanout(fanout) => {
                let messages = fanout
                    .notices()
                    .map(|(conn, notice)| (conn, ToEdge::Mqtt { conn, notice }));
                return self.fan_out((shard, known), messages, woken);
            }
            ToEdge::Credentials { conn, .. }
            | ToEdge::Registered { conn, .. }
            | ToEdge::Redeemed { conn, .. }
            | ToEdge::Admitted { conn, .. }
            | ToEdge::Token { conn, .. }
            | ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Remember { conn, .. }
            | ToEdge::Voided { conn, .. }
            | ToEdge::Deliver { conn, .. }
            | ToEdge::Mqtt { conn, .. }
            | ToEdge::Detached { conn }
            | ToEdge::Declined { conn }
            | ToEdge::Close { conn, .. } => *conn,
            ToEdge::Dial(pair) => return federation::dial(self, shard, term, (**pair).clone()),
            ToEdge::Progressing => return self.progresses(shard, term),
            ToEdge::Pull(conns) => return self.wake_many(self.pull(shard, known, conns), woken),
            ToEdge::RollCall { credit } => return self.wake_many(self.roll_call(shard, known, *credit), woken),
            // These are announced.
            ToEdge::Lead { .. } | ToEdge::Leading => return,
        };
        match self.connections.mailbox(conn) {
            Some(mailbox) => woken.extend(
                self.put(shard, &mailbox, ToConnection::Shard(message))
                    .then_some(mailbox),
            ),
            None if message.needs_connection() => self.say_gone(shard, known, vec![conn]),
            None => {}
        }
    }

    /// Leaves a message of a shard, behind the news that an idle connection has missed. Says whether it is to wake.
    pub(in crate::edge) fn put(&self, shard: ShardId, mailbox: &ConnectionMailbox, message: ToConnection) -> bool {
        mailbox.put_listed(message, || {
            self.connections.list(mailbox.conn());
            ToConnection::Standing(shard, self.leadership(shard))
        })
    }

    /// Leaves a message for each of these connections.
    fn fan_out(
        &self,
        (shard, known): (ShardId, ShardLeadership),
        messages: impl Iterator<Item = (Conn, ToEdge)>,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let mut gone = Vec::new();
        let recipients = messages.filter_map(|(conn, message)| {
            let mailbox = self.connections.mailbox(conn);
            gone.extend(mailbox.is_none().then_some(conn));
            mailbox.filter(|mailbox| self.put(shard, mailbox, ToConnection::Shard(message)))
        });
        self.wake_many(recipients, woken);
        self.say_gone(shard, known, gone);
    }

    /// A few connections are added to `woken`, and many are woken in bulk.
    fn wake_many(
        &self,
        mailboxes: impl IntoIterator<Item = Arc<ConnectionMailbox>>,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let before = woken.len();
        woken.extend(mailboxes);
        if woken.len() - before > FEW_RECIPIENTS {
            lock(&self.woken_in_bulk).extend(woken.drain(before..));
            self.wake.notify_one();
        }
    }

    /// Wakes these connections, from one of the edge's own threads: other threads would have to rouse them for each of
    /// them.
    pub fn wake(&self, mailboxes: &mut Vec<Arc<ConnectionMailbox>>) {
        if mailboxes.is_empty() {
            return;
        }
        lock(&self.woken).append(mailboxes);
        self.wake.notify_one();
    }

    /// Wakes connections for other threads, for ever.
    pub(in crate::edge) async fn carry(&self) {
        loop {
            self.wake.notified().await;
            let woken = std::mem::take(&mut *lock(&self.woken));
            woken.iter().for_each(|mailbox| mailbox.wake());
            let woken = std::mem::take(&mut *lock(&self.woken_in_bulk));
            crate::edge::workers::wake_in_bulk(|| woken.iter().for_each(|mailbox| mailbox.wake()));
        }
    }
}
