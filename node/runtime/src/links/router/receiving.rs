//! What comes over links, and where it is left.

use std::sync::Arc;

use bytes::Bytes;
use heronry_broker::link::{EdgeId, ToEdge, ToReplica, ToShard};
use heronry_node_tls::RevokedIds;

use super::Router;
use crate::edge::ConnectionMailbox;
use crate::links::outboxes::Arrival;
use crate::links::{flush_now, metrics};
use crate::shard::{Control, Traffic, tell_now};
use crate::wire::{self, Item};

impl Router {
    /// A frame has come from that process. One that makes no sense breaks the link.
    pub fn message(&self, from: EdgeId, frame: Bytes) {
        let bytes = frame.len();
        let (to, items, position) = match wire::read_all(frame) {
            Ok(read) => read,
            Err(error) => {
                metrics::refused("malformed");
                tracing::warn!(node = %from.node, %error, "what came over a link makes no sense: it is broken");
                if let Some(links) = self.outboxes.links() {
                    links.break_link(from.node);
                }
                return;
            }
        };
        let Some(outbox) = self.outboxes.of(from).filter(|_| to == self.own().start) else {
            return metrics::refused("not-for-us");
        };
        match outbox.arrives(position.as_ref(), bytes) {
            Arrival::InTurn => {}
            Arrival::Late => return metrics::refused("not-for-us"),
            Arrival::Resumed => self.registry.set_interrupted(from.node, false),
            Arrival::Gap { is_dead } => {
                let greeting = position.as_ref().and_then(|it| it.greeting.as_ref());
                self.close_gap(from, &outbox, greeting.filter(|_| is_dead));
            }
        }
        metrics::received(items.len());
        let mut woken = Vec::new();
        for item in items {
            self.item(from, item, &mut woken);
        }
        self.registry.wake(&mut woken);
        tell_now();
        flush_now();
    }

    /// From now on, no client of another node gets a session here with one of these certificates. An edge that was away
    /// during a revocation reaches the shards again before it has read the list; then it ends such a connection.
    pub fn refuse(&self, revoked: RevokedIds) {
        self.revoked.get_or_init(|| revoked);
    }

    #[inline]
    fn shows_revoked(&self, message: &mut ToShard) -> bool {
        let certificate = message.remote_mut().and_then(|it| it.as_ref()?.certificate.as_ref());
        let id = certificate.and_then(|it| it.id.first_chunk());
        id.is_some_and(|id| self.revoked.get().is_some_and(|revoked| revoked.contains_id(id)))
    }

    fn item(&self, from: EdgeId, item: Item, woken: &mut Vec<Arc<ConnectionMailbox>>) {
        match item {
            Item::ToShard { to, term, mut message } => {
                let inbox = self.inboxes.of(to);
                if self.shows_revoked(&mut message) {
                    metrics::revoked();
                    inbox.into_iter().for_each(|inbox| inbox.drop_far(from, &message));
                } else if !inbox.is_some_and(|inbox| inbox.take_far(from, term, message)) {
                    metrics::misdirected();
                }
            }
            Item::ToEdge {
                from: shard,
                term,
                message: ToEdge::Lead { shards, lazy },
            } => self.registry.lead(shard, from.node, term, shards, lazy),
            Item::ToEdge {
                from: shard,
                term,
                message: ToEdge::Leading,
            } => self.registry.leading(shard, term),
            Item::ToEdge {
                from: shard,
                term,
                message,
            } => self.registry.take_from(shard, term, message, woken),
            Item::ToPeer {
                from: shard,
                term,
                to,
                known,
                message,
            } => {
                let traffic = Traffic::Peer {
                    from: shard,
                    term,
                    known,
                    message,
                };
                if !self.inboxes.of(to).is_some_and(|inbox| inbox.traffic_of_link(traffic)) {
                    metrics::misdirected();
                }
            }
            Item::Taken {
                shard,
                term,
                messages,
                bytes,
            } => self.registry.taken(shard, term, messages, bytes),
            // A leader that took these behind its traffic would give up a holder that is not slow at all.
            Item::ToReplica {
                shard,
                term,
                message: message @ ToReplica::Copies { .. },
            } => {
                self.control(shard, Control::Copies { from, term, message });
            }
            Item::ToReplica { shard, term, message } => {
                let replica = Traffic::Replica { from, term, message };
                // To all nodes: most have none.
                if let Some(inbox) = self.inboxes.of(shard) {
                    inbox.traffic_of_link(replica);
                }
            }
            Item::Leads { shard, term } => {
                self.peer_leads(shard, term, from.node);
                self.to_all_here(shard, term);
            }
            Item::Resigned { shard, term } => self.registry.resigned(shard, term),
            Item::Mark(number) => self
                .outboxes
                .links()
                .into_iter()
                .for_each(|links| links.pass_mark(number)),
            Item::Probe { shard, number } => {
                if let Some(inbox) = self.inboxes.of(shard) {
                    inbox.traffic_of_link(Traffic::Probe { edge: from, number });
                }
            }
            Item::Probed { shard, number } => self.registry.credit.answered(from.node, shard, number),
            Item::Figures(report) => self.registry.ledger().report_arrives(from, report),
        }
    }
}
