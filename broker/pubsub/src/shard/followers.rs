//! Subscribers of a shard: the rows of their subscriptions, and the effects of their presence.

use prost::Message;

use crate::offline::PUBLISHER;
use crate::since::away_since;
use crate::{PubsubService, office, subscriber_key};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::engine::{Io, SessionIndex, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::notice::Way;
use heronry_broker_engine::link::pubsub::{Finding, Notify, PubsubEffect, SubscriberRow};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};

/// Presence-dependent subscriptions of one account that are examined when its presence changes.
const FOLLOWED_MAX: usize = 1024;

/// Subscriptions of one address to one node that are examined.
const SUBSCRIPTIONS_MAX: usize = 8;

impl PubsubService<'_> {
    /// Writes the rows by which a subscription is notified.
    pub(super) fn put_subscriber(
        &self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        incarnation: u64,
        jid: &Jid,
        subid: &str,
        row: &SubscriberRow,
    ) {
        transaction.put(
            subscriber_key(self.engine.own_slot(), address, incarnation, jid, subid),
            row,
        );
        let followed = self.followed_key(address, incarnation, jid, subid);
        if row.last_on_presence || row.options.unwrap_or_default().temporary {
            transaction.put(followed, row);
        } else {
            transaction.delete(followed);
        }
    }

    /// Deletes the rows of a subscription.
    pub(super) fn delete_subscriber(
        &self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        incarnation: u64,
        jid: &Jid,
        subid: &str,
    ) {
        transaction.delete(subscriber_key(self.engine.own_slot(), address, incarnation, jid, subid));
        transaction.delete(self.followed_key(address, incarnation, jid, subid));
    }

    /// Tells the engine on what an address's right to a node's notifications depends, by the best of its subscriptions. The
    /// transaction gives the one with this SubID that row, or ends it.
    pub(super) fn note_grounds(
        &mut self,
        transaction: &mut Transaction,
        (address, incarnation): (&NodeAddress, u64),
        (jid, subid, row): (&Jid, &str, Option<SubscriberRow>),
        io: &Io<'_>,
    ) {
        let marks = |row: SubscriberRow| (row.is_by_office, row.is_by_rules);
        let is_marked = row.is_some_and(|row| row.is_by_office || row.is_by_rules);
        if subid == PUBLISHER || !(is_marked || self.engine.has_exclusion_since(0)) {
            return;
        }
        if row.is_some() && !is_marked {
            // No other subscription could be better.
            return self
                .engine
                .note_subscription(transaction, (address.entity(), jid), Accounts::default(), io);
        }
        let [all, left_out @ ..] = ["", subid, PUBLISHER]
            .map(|subid| subscriber_key(self.engine.own_slot(), address, incarnation, jid, subid));
        let rows = self.engine.rows(io).scan(&all, &all, SUBSCRIPTIONS_MAX);
        let others = rows.into_iter().flatten().filter(|(key, _)| !left_out.contains(key));
        let others = others.filter_map(|(_, row)| SubscriberRow::decode(row).ok());
        let readers = match others.chain(row).map(marks).min() {
            None => {
                return self
                    .engine
                    .note_unsubscription(transaction, (address.entity(), jid), io);
            }
            Some((true, _)) => Accounts::administrators(),
            Some((_, true)) => Accounts::by_rules(),
            Some(_) => Accounts::default(),
        };
        self.engine
            .note_subscription(transaction, (address.entity(), jid), readers, io);
    }

    /// Whether a subscriber of a collection has the notification already, from a node earlier on its path.
    pub(super) fn is_notified_elsewhere(&self, notify: &Notify, jid: &Jid, io: &Io<'_>) -> bool {
        notify.way.told.iter().any(|notified| {
            let address = NodeAddress::new(notify.address.service.clone(), notified.node.node.clone());
            let key = subscriber_key(self.engine.own_slot(), &address, notified.node.incarnation, jid, "");
            let rows = self.engine.rows(io).scan(&key, &key, SUBSCRIPTIONS_MAX);
            let way = Way {
                depth: notified.depth,
                of_nodes: notify.way.of_nodes,
                told: Vec::new(),
            };
            let has_it = |(_, row): (Key, heronry_rows::Value)| {
                let row = SubscriberRow::decode(row).ok();
                let was_there = |row: &SubscriberRow| notified.number == 0 || row.since < notified.number;
                row.filter(was_there)
                    .filter(|row| office::counts(self.engine.config(), &address.service, jid, row))
                    .is_some_and(|row| row.options.unwrap_or_default().wants(&way))
            };
            rows.unwrap_or_default().into_iter().any(has_it)
        })
    }

    fn followed_prefix(&self, account: &str) -> Key {
        let rest = [account.as_bytes(), &[0]].concat();
        shard_key(Table::PubsubFollowed, self.engine.own_slot(), &rest)
    }

    fn followed_key(&self, address: &NodeAddress, incarnation: u64, jid: &Jid, subid: &str) -> Key {
        let (prefix, incarnation) = (self.followed_prefix(jid.bare_str()), incarnation.to_be_bytes());
        let (entity, jid) = (address.entity().as_bytes(), jid.as_str().as_bytes());
        let parts: [&[u8]; 7] = [&prefix, entity, &[0], &incarnation, jid, &[0], subid.as_bytes()];
        parts.concat().into()
    }

    /// The presence-dependent subscriptions of an account.
    fn followed(&self, account: &BareJid, io: &Io<'_>) -> Vec<(NodeAddress, u64, Jid, String, SubscriberRow)> {
        let prefix = self.followed_prefix(account.as_str());
        let rows = self.engine.rows(io).scan(&prefix, &prefix, FOLLOWED_MAX);
        let rows = rows.unwrap_or_else(|error| {
            tracing::error!(%error, "what an account is subscribed to cannot be read");
            Vec::new()
        });
        let read = |(key, row): (Key, heronry_rows::Value)| {
            let (address, incarnation, jid, subid) = split_followed_key(key.get(prefix.len()..)?)?;
            let row = SubscriberRow::decode(row).ok()?;
            Some((address, incarnation, jid, subid, row))
        };
        rows.into_iter().filter_map(read).collect()
    }

    /// Reports a newly available resource to the nodes that send it their last item (XEP-0060 §12.2).
    pub(crate) fn subscriber_available(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        let Some(full) = self.engine.session(index).map(|session| session.full.clone()) else {
            return;
        };
        let resource = Jid::from(&full);
        let presence = self.engine.session(index).and_then(|session| session.presence.clone());
        let since = presence.and_then(|presence| away_since(&presence, io.now));
        let available = Finding::Available {
            since: since.map_or(0, |since| since.0),
        };
        let mut reported: Vec<NodeAddress> = Vec::new();
        for (address, incarnation, jid, _, row) in self.followed(&full.bare(), io) {
            let is_its = jid.is_bare() || jid == resource;
            if row.last_on_presence && is_its && !reported.contains(&address) {
                reported.push(address.clone());
                self.report(transaction, address, incarnation, resource.clone(), "", available, io);
            }
        }
    }

    /// Ends the temporary subscriptions of a resource, and those of its bare JID if it `is_last`.
    pub(super) fn end_temporary(
        &mut self,
        transaction: &mut Transaction,
        resource: &Jid,
        is_last: bool,
        io: &mut Io<'_>,
    ) {
        for (address, incarnation, jid, subid, row) in self.followed(&resource.to_bare(), io) {
            let is_its = jid == *resource || (is_last && jid.is_bare());
            if row.options.unwrap_or_default().temporary && is_its {
                self.report(transaction, address, incarnation, jid, &subid, Finding::Unavailable, io);
            }
        }
    }

    /// Reports a finding about a subscriber to its node.
    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(super) fn report(
        &mut self,
        transaction: &mut Transaction,
        address: NodeAddress,
        incarnation: u64,
        jid: Jid,
        subid: &str,
        finding: Finding,
        io: &mut Io<'_>,
    ) {
        let effect = PubsubEffect::Report {
            address,
            incarnation,
            jid,
            subid: subid.to_owned(),
            finding,
        };
        self.enqueue_for_node(transaction, effect, io);
    }
}

/// Parses the name of a subscription in a key: the node, its incarnation, the subscribed address and the SubID.
pub(crate) fn split_followed_key(name: &[u8]) -> Option<(NodeAddress, u64, Jid, String)> {
    let zero = name.iter().position(|byte| *byte == 0)?;
    let address = NodeAddress::of_entity(std::str::from_utf8(name.get(..zero)?).ok()?)?;
    let (incarnation, rest) = name.get(zero + 1..)?.split_first_chunk::<8>()?;
    let (jid, subid) = subscriber_of(rest)?;
    Some((address, u64::from_be_bytes(*incarnation), jid, subid))
}
