//! Inbox of durable effects: carries out and acknowledges the effects from other shards and from this one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::super::{Effect, Io, Transaction};
use super::LastRow;
use super::unconfirmed::Unconfirmed;
use crate::engine::account::delivery::Disposition;
use crate::engine::account::stored::is_storable;
use crate::engine::account::subscription::states::Verb;
use crate::engine::foreign::Outgoing;
use crate::engine::hooks::{Archives, AtOnce, ClientIndex, Clients, Nodes};
use crate::engine::rights::{Asking, Permit, Revealed};
use crate::engine::{Awake, Engine, Hooks, Router, Service};
use crate::link::{Durable, ShardId, ToPeer};
use crate::tables::{Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza};

/// The state of the effects from one sending shard, which may be this one.
#[derive(Debug, Default)]
pub(in super::super) struct Inbox {
    /// The number of the last effect that is done, postponed or being committed, once read.
    pub(super) last: Option<u64>,
    /// On a single node: effects that were done without a row and that their shard may resend, each with the count
    /// of [`Engine::done_at_once`] that it made. Kept when this shard starts over.
    at_once: VecDeque<(u64, u64)>,
    /// Effects without a row that edges or clients have yet to confirm, in order. At most the window of their shard.
    pub(super) unconfirmed: VecDeque<Unconfirmed>,
    /// The effects that a service keeps until their turn, in order. They follow the unconfirmed ones.
    pub(super) postponed: VecDeque<u64>,
    /// The clients that have confirmed the first of those before its last slice.
    pub(super) confirmed_early: usize,
    /// The last effect that MQTT clients have confirmed, while no row says that it is done.
    pub(super) unnoted: Option<u64>,
    /// When they have last confirmed one.
    pub(super) confirmed_at: Duration,
}

impl Inbox {
    /// Takes the state that survives when this shard starts over.
    pub(in super::super) fn over_again(&mut self) -> Self {
        Self {
            at_once: std::mem::take(&mut self.at_once),
            ..Self::default()
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes a durable effect from a shard, which may be this one. The sender knows that the effects up to `done` are
    /// done.
    pub(in super::super) fn durable_arrives(
        &mut self,
        from: ShardId,
        number: u64,
        done: u64,
        effect: Durable,
        io: &mut Io<'_>,
    ) {
        let known = self.engine.peers.known.get(&from).and_then(|peer| peer.inbox.last);
        let last = known
            .unwrap_or_else(|| self.engine.last_number(&self.engine.inbox_last_key(from), io))
            .max(done);
        if number > last + 1 {
            // An earlier effect was lost with a connection; all will be sent again.
            return;
        }
        let inbox = &mut self.engine.peers.known.entry(from).or_default().inbox;
        while inbox.at_once.pop_front_if(|(number, _)| *number <= done).is_some() {}
        if number == last + 1 {
            inbox.last = Some(number);
            if !inbox.at_once.iter().any(|(known, _)| *known == number) {
                self.do_next((from, number), effect, false, io);
            }
        }
        if self.first_unconfirmed(from).is_none_or(|first| number < first) {
            self.engine.done_through(from, number, io);
        }
    }

    /// Does the next effect of a shard, and notes that in the same batch, if it needs one.
    pub(super) fn do_next(
        &mut self,
        (from, number): (ShardId, u64),
        effect: Durable,
        has_waited: bool,
        io: &mut Io<'_>,
    ) {
        let at_once = self.clients().deliver_at_once((from, number), &effect, has_waited, io);
        match at_once {
            AtOnce::Delivered(clients) => return self.await_clients(from, number, clients, io),
            AtOnce::Later => return self.engine.peers.entry(from).inbox.postponed.push_back(number),
            AtOnce::No => {}
        }
        let notified = self.nodes().deliver_at_once(&effect, io);
        if let Some(notified) = notified {
            if !self.engine.alone {
                return self.await_edges(from, number, effect, notified, io);
            }
            self.engine.peers.done_at_once += 1;
            let count = self.engine.peers.done_at_once;
            return self.engine.peers.entry(from).inbox.at_once.push_back((number, count));
        }
        // The note of this effect implies that all earlier ones are done.
        self.commit_unconfirmed(from, io);
        let mut transaction = match &effect {
            Durable::Stanza(stanza) => stanza.to.as_ref().map_or_else(Transaction::of_shard, |to| {
                Transaction::of(&self.engine.config.entity_of(to))
            }),
            Durable::Registration(effect) => effect.transaction(),
            Durable::Pubsub(effect) => Transaction::of_node(effect.address()),
            Durable::RoomDispatch(_) | Durable::RoomInbound(_) => Transaction::of_shard(),
            Durable::Mqtt(effect) => effect.transaction(),
            Durable::Delegation(effect) => effect.transaction(),
            Durable::Exclusion(_) | Durable::Rollout(_) | Durable::Trust(_) => Transaction::of_shard(),
            Durable::Gone(_) | Durable::Owners(_) | Durable::Streams(_) | Durable::Retained(_) => {
                Transaction::of_shard()
            }
        };
        transaction.put(self.engine.inbox_last_key(from), &LastRow { number });
        match effect {
            Durable::Stanza(stanza) => self.route_durable(&mut transaction, stanza, io),
            Durable::Registration(effect) => self.registrar().registration_arrives(&mut transaction, &effect, io),

            Durable::Owners(effect) => self.engine.owners_arrive(&mut transaction, from, &effect, io),
            Durable::Exclusion(exclusion) => self.engine.exclusion_arrives(&mut transaction, *exclusion, io),
            Durable::Delegation(effect) => self.engine.delegation_arrives(&mut transaction, *effect, io),
            Durable::Gone(account) => {
                self.engine.end_delegation(&mut transaction, &account, io);
                self.engine.forget_owner(&mut transaction, &account, io);
                self.engine.dismiss_admin(&mut transaction, &account, io);
                self.dismiss_domain_admin(&mut transaction, &account);
                self.engine.departs(&mut transaction, account);
            }
            effect => {
                self.services()
                    .durable_arrives(&mut transaction, (from, number), effect, io);
            }
        }
        self.engine.peers.entry(from).inbox.unnoted = None;
        self.finish(transaction, io);
    }

    /// Routes a durable stanza, such as a subscription stanza, the error for a returned message or request, or a
    /// message of a pubsub node.
    pub(crate) fn route_durable(&mut self, transaction: &mut Transaction, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        // An error goes back to its sender, and a cancelled subscription still ends.
        if self.engine.config.isolation_stops(&stanza) && !stanza.kind.is_error() && Verb::of(stanza.kind).is_none() {
            return;
        }
        if self.take_push(transaction, &stanza, io) {
            return;
        }

        if self.engine.take_from_component(transaction, &stanza) {
            return;
        }
        let Some(to) = stanza.to.clone() else { return };
        // The stanza has waited for its account. If not, it now does so as an effect of this shard.
        let Some(to) = &self.engine.if_awake(to, io) else {
            return self.engine.durably(transaction, stanza, io);
        };
        if self.engine.config.is_foreign(to) {
            if self
                .engine
                .may_deliver_to(to, &Revealed::by(&stanza, &self.engine.config), io)
                .is_ok()
            {
                self.engine.send_foreign(transaction, Outgoing::durable(stanza), io);
            }
            return;
        }
        self.engine.count_returned(&stanza, io);
        let account = to.to_bare();
        if let Some(verb) = Verb::of(stanza.kind) {
            return self.subscription_arrives(transaction, &account, verb, &stanza, io);
        }
        if self.services().take_stanza(transaction, to, &stanza, io) {
            return;
        }
        let is_of_node = |from: &Jid| {
            // A bare account address sends only messages of its nodes and errors for stanzas to its former resources.
            let of_account = from.is_bare() && self.engine.config.is_account(from);
            self.engine.config.is_service(from) || (of_account && !stanza.kind.is_error() && !stanza.kind.is_iq())
        };
        if stanza.from.as_ref().is_some_and(is_of_node) {
            if !self
                .engine
                .deliver_from_service::<H::Archives>(transaction, to, &stanza, io)
            {
                self.nodes().not_delivered(transaction, to, &stanza, io);
            }
            return;
        }
        if stanza.kind.is_presence() && stanza.kind.is_error() {
            // RFC 6121 §3.1.2: a subscription request comes back to the bare JID.
            for index in self.engine.shown_to(to) {
                self.engine.enqueue_durably(transaction, index, Arc::clone(&stanza), io);
            }
            return;
        }
        let index = match stanza.kind {
            Kind::Message(kind) => match self.engine.dispose(kind, to.by_ref(), io) {
                Disposition::Deliver(indexes) => indexes.first().copied(),
                _ => None,
            },
            Kind::Iq(_) | Kind::Presence(_) => self.engine.sessions.addressed(to.by_ref()),
        };
        if let Some(index) = index {
            self.engine.enqueue_durably(transaction, index, stanza, io);
        }
    }

    /// Acknowledges completed effects to their shards, unless a service's log is full.
    pub(in super::super) fn report_done(&mut self, io: &mut Io<'_>) {
        if self.engine.peers.unreported.is_empty() || self.hooks.logs(self.engine).any(|log| log.is_full) {
            return;
        }
        let behind = self.nodes().log().map_or(Duration::ZERO, |log| log.delay(io.now));
        for (to, number) in std::mem::take(&mut self.engine.peers.unreported) {
            if self.hooks.client_index().is_revoking_for(to) {
                self.engine.note_done(to, number);
            } else if to == self.engine.id {
                self.durables_done(to, number, behind, io);
            } else {
                self.to_peer(to, ToPeer::Done { number, behind }, io);
            }
        }
    }
}

impl Engine {
    /// How many effects a single node has done without a row.
    #[inline]
    pub fn done_at_once(&self) -> u64 {
        self.peers.done_at_once
    }

    /// Has the next round do those after the first `count` again, since their outputs were dropped.
    pub fn void_at_once(&mut self, count: u64) {
        for peer in self.peers.known.values_mut() {
            peer.inbox.at_once.retain(|(_, made)| *made <= count);
        }
    }

    /// Acknowledges effects once all pending batches are committed, including the notes of these effects.
    pub(super) fn done_through(&mut self, from: ShardId, number: u64, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::ReportDone(from, number));
        self.finish(transaction, io);
    }

    /// Gives an account a message of a service, committed with the transaction. Returns `false` if the account does not
    /// exist or blocks the sender.
    pub fn deliver_from_service<A: Archives>(
        &mut self,
        transaction: &mut Transaction,
        to: &Awake<Jid>,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> bool {
        let Kind::Message(kind) = stanza.kind else { return true };
        let account = to.to_bare();
        let blocked = stanza.from.as_ref().is_some_and(|from| self.blocks(&account, from, io));
        if blocked {
            return false;
        }
        let mut disposition = self.dispose(kind, to.by_ref(), io);
        let (revealed, mut permits) = (Revealed::by(stanza, &self.config), Vec::new());
        let has_reader = match &mut disposition {
            Disposition::Deliver(indexes) => {
                let permit = |index: &_| self.may_deliver(*index, &revealed, Asking::First, io).ok();
                permits.extend(indexes.iter().filter_map(permit));
                *indexes = permits.iter().map(Permit::account).collect();
                !permits.is_empty()
            }
            Disposition::Store => self.may_deliver_to(to, &revealed, io).is_ok(),
            Disposition::Bounce(_) | Disposition::Ignore => true,
        };
        if !has_reader {
            return true;
        }
        let archived = self.archive_and_wake::<A>(transaction, &account, &disposition, stanza, None, io);
        let stanza = archived.as_ref().unwrap_or(stanza);
        match disposition {
            Disposition::Deliver(_) => {
                for permit in &permits {
                    self.enqueue_permitted_durably(transaction, permit, Arc::clone(stanza), io);
                }
            }
            Disposition::Store if is_storable(stanza) => {
                let at = self.stamp(io);
                if !self.store(transaction, &account, stanza, at, io) {
                    self.count_lost_stanza(&account, stanza, io);
                }
                self.pushes().wake_for_stored(transaction, &account, stanza, io);
            }
            Disposition::Store | Disposition::Ignore => {}
            Disposition::Bounce(_) if kind == MessageType::Error => {}
            Disposition::Bounce(_) => return false,
        }
        true
    }

    /// Notes that a shard's effects up to `number` are committed. The next `flush`
    /// acknowledges them unless a service's log is full; until then the sender stays within its window.
    pub(in super::super) fn note_done(&mut self, to: ShardId, number: u64) {
        let unreported = self.peers.unreported.entry(to).or_default();
        *unreported = number.max(*unreported);
    }

    pub(super) fn inbox_last_key(&self, from: ShardId) -> Key {
        shard_key(Table::InboxLast, self.own_slot(), &from.0.to_be_bytes())
    }
}
