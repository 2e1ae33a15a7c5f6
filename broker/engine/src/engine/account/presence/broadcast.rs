//! Presence broadcasts and probes (RFC 6121 §4).
//!
//! Presence is ephemeral: a resource sends it once to its shard, which passes it to every shard with a recipient
//! ([`PresenceBroadcast`]). A session's last presence is kept by its edge, so a new leader takes it over without a
//! broadcast (`engine::attach`).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::component::privilege::PresenceAccess;
use crate::engine::account::roster::row::{ContactRow, contacts, state_of};
use crate::engine::account::{delivery, last_activity, presence};
use crate::engine::foreign::Outgoing;
use crate::engine::hooks::{ClientIndex, Nodes};
use crate::engine::session::Session;
use crate::engine::terms::waiting::Work;
use crate::engine::{
    Awake, Departure, Effect, Engine, Hooks, Io, PendingBroadcast, Router, Service, SessionIndex, Transaction,
};
use crate::feature::Audience;
use crate::link::{Origin, PresenceBroadcast, ShardId, ToPeer};
use heronry_rows::RowsError;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::delay::delayed;

impl<H: Hooks> Router<'_, H> {
    /// Presence without a `to` (§4.2, §4.4, §4.5): the resource becomes available, changes, or becomes unavailable.
    pub(crate) fn own_presence(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        kind: PresenceType,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        match kind {
            PresenceType::Available => self.becomes_available(index, frame, repeat, &presence::shown(stanza), io),
            PresenceType::Unavailable => {
                let Some(session) = self.engine.sessions.get(index) else {
                    return;
                };
                let (id, account) = (session.id, session.account());
                let before = self.engine.most_available(&account).filter(|_| !repeat);
                let mut transaction = Transaction::of(&account);
                let pending = PendingBroadcast::Frame(id, frame);
                if repeat {
                    // The session was attached without the presence that this one ends, and the former leader may not
                    // have broadcast the change.
                    if let Some(session) = self.engine.sessions.get_mut(index) {
                        session.presence.get_or_insert_with(|| Arc::clone(stanza));
                    }
                }

                if !self
                    .engine
                    .becomes_unavailable(&mut transaction, index, Some(stanza), Some(&pending), io)
                {
                    transaction.cause(Effect::Done(id, frame));
                }
                self.engine
                    .hand_over_unconfirmed(&mut transaction, &account, before, io);
                self.finish(transaction, io);
            }
            // §3: subscription stanzas need a `to`.
            _ => self.engine.bounce(index, frame, stanza, StanzaError::bad_request(), io),
        }
    }

    fn becomes_available(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(account) = self.engine.sessions.get(index).map(|session| session.account()) else {
            return;
        };
        let before = self.engine.most_available(&account).filter(|_| !repeat);
        let Some(session) = self.engine.sessions.get_mut(index) else {
            return;
        };
        let was_taking = session.takes_bare();
        // A repeated frame may be new to this leader.
        let initial = session.priority.is_none() || repeat;
        session.priority = Some(presence::priority(stanza));
        let former = session.presence.replace(Arc::clone(stanza)).filter(|_| !initial);
        let (id, takes) = (session.id, session.takes_bare());
        let mut transaction = Transaction::of(&account);
        let contacts = self.engine.contacts_of(&account, io);
        let pending = PendingBroadcast::Frame(id, frame);
        if !self.broadcast(&mut transaction, index, stanza, &contacts, initial, &pending, io) {
            transaction.cause(Effect::Done(id, frame));
        }
        if initial {
            self.show_other_resources(&mut transaction, &account, index, io);
            self.deliver_requests(&mut transaction, &account, index, &contacts, io);
            self.nodes().session_available(&mut transaction, index, io);
            self.administration().greet(&mut transaction, index, io);
        }
        self.capabilities_announced(&mut transaction, index, former.as_deref(), repeat, io);
        let reads_store = self
            .engine
            .hand_over_unconfirmed(&mut transaction, &account, before, io);
        self.finish(transaction, io);
        if takes && (!was_taking || repeat) && reads_store != Some(index) {
            self.engine.drain_stored(&account, index, io);
        }
        if initial {
            self.services().account_wakes(&account, io);
        }
    }

    /// §4.2.2, §4.4.2: sends presence to the account's subscribers and its own resources. Initial presence also probes
    /// the contacts to which the account is subscribed (§4.3.1). Returns whether `pending` has to wait for any shard.
    #[expect(clippy::too_many_arguments, reason = "who says what to whom, and who waits for it")]
    fn broadcast(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: &Arc<Stanza>,
        contacts: &[(Jid, ContactRow)],
        initial: bool,
        pending: &PendingBroadcast,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(account) = self.engine.sessions.get(index).map(|session| session.account()) else {
            return false;
        };
        let to = self.engine.presence_subscribers(&account, contacts, io);
        let probes = contacts
            .iter()
            .filter(|(_, row)| initial && row.state().receives())
            .filter(|(contact, _)| !self.engine.blocks(&account, contact, io))
            .map(|(contact, _)| contact.to_bare());
        let probes = probes.collect();
        self.engine
            .to_own_resources(transaction, &account, stanza, Some(index), io);
        self.engine
            .send_presence(transaction, Arc::clone(stanza), to, probes, Some(pending), io)
    }

    /// Sends a new resource the presence of the account's other ones.
    fn show_other_resources(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        index: SessionIndex,
        io: &mut Io<'_>,
    ) {
        for presence in self.available_clients(account.as_str(), io) {
            self.engine.show(transaction, index, None, &presence, io);
        }
        for (other, presence) in self.engine.shown_by(account) {
            if other != index {
                self.engine.show(transaction, index, None, &presence, io);
            }
        }
    }

    /// §3.1.3, rule 4: pending subscription requests are delivered to every resource that becomes available. Those from
    /// an address that has been blocked since stay pending (XEP-0191 §3.3).
    fn deliver_requests(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        index: SessionIndex,
        contacts: &[(Jid, ContactRow)],
        io: &mut Io<'_>,
    ) {
        let requests = contacts
            .iter()
            .filter_map(|(contact, row)| Some((contact, row.request.clone()?)));
        for (contact, request) in requests {
            if let Ok(request) = Stanza::decode(request)
                && !self.engine.blocks(account, contact, io)
            {
                self.engine
                    .enqueue(transaction, index, Origin::None, Arc::new(request), None, io);
            }
        }
    }

    /// Takes a broadcast from a shard, which may be this one. Then `pending` may wait for it.
    pub(crate) fn broadcast_arrives(
        &mut self,
        from: ShardId,
        broadcast: PresenceBroadcast,
        pending: Option<PendingBroadcast>,
        io: &mut Io<'_>,
    ) {
        let Some(all) = self.engine.taken_over() else {
            return self.admit_from_shard(from, Work::presence(from, broadcast, pending), io);
        };
        let to = broadcast.to.into_iter().map(|to| all.of(to));
        let probes = broadcast.probes.into_iter().map(|account| all.of(account));
        self.deliver_broadcast(&broadcast.presence, to, probes, io);
        self.acknowledge_broadcast((from, broadcast.number), pending, io);
    }

    /// Delivers a presence to its recipients in this shard, and answers its probes.
    pub(crate) fn deliver_broadcast(
        &mut self,
        presence: &Arc<Stanza>,
        to: impl IntoIterator<Item = Awake<Jid>>,
        probes: impl IntoIterator<Item = Awake<BareJid>>,
        io: &mut Io<'_>,
    ) {
        let Some(sender) = presence.from.clone() else { return };
        for to in to {
            if self.engine.config.is_foreign(&to) {
                self.engine
                    .send_foreign_now(Outgoing::ephemeral(Stanza::clone(presence).with_to(&to)), io);
                continue;
            }
            let account = to.to_bare();
            self.engine.copy_contact_presence(&account, presence, io);
            if presence.kind == Kind::Presence(PresenceType::Unavailable) {
                if self.nodes().knows_device(&account, &sender) {
                    let mut transaction = Transaction::of(&account);
                    self.nodes()
                        .presence_arrives(&mut transaction, &account, &sender, PresenceType::Unavailable, io);
                    self.finish(transaction, io);
                }
                self.engine.forget_directed_to(&to, &sender, io);
            }
            let indexes = self.engine.shown_to(&to);
            // Most recipients are offline, and no row is read for them.
            if indexes.is_empty() || self.engine.blocks(&account, &sender, io) {
                continue;
            }
            let mut transaction = Transaction::of(&account);
            for index in indexes {
                self.engine.show(&mut transaction, index, Some(&to), presence, io);
            }
            self.finish(transaction, io);
        }
        for account in probes {
            if !self.engine.config.serves(account.domain()) {
                // §4.3.1: from bare JID to bare JID.
                let probe = Stanza::presence(PresenceType::Probe, []).with_from(sender.to_bare());
                self.engine
                    .send_foreign_now(Outgoing::ephemeral(probe.with_to(&account)), io);
                continue;
            }
            let mut transaction = Transaction::of(&account);
            self.probed(&mut transaction, &account, &sender, io);
            self.finish(transaction, io);
        }
    }

    /// All recipients in this shard have the broadcast with that number.
    pub(crate) fn acknowledge_broadcast(
        &mut self,
        (from, number): (ShardId, u64),
        pending: Option<PendingBroadcast>,
        io: &mut Io<'_>,
    ) {
        if let Some(pending) = pending {
            self.engine.broadcast_done(pending, io);
        }
        if from != self.engine.id {
            let message = ToPeer::Acknowledged { number };
            match self.engine.answers_wait_for_copy() {
                true => self.engine.hold_for_copy(Effect::Peer(from, message), io),
                false => self.to_peer(from, message, io),
            }
        }
    }

    /// §4.3.2: answers a probe that a server sends for a presumed subscriber. An account without an available resource
    /// sends nothing, since the prober already takes it to be unavailable.
    fn probed(&mut self, transaction: &mut Transaction, account: &Awake<BareJid>, prober: &Jid, io: &mut Io<'_>) {
        if self.engine.blocks(account, prober, io) {
            return;
        }
        match self.engine.state_between(account, prober, io) {
            Ok(state) if state.discloses() => {
                self.show_clients(transaction, account, PresenceType::Available, prober, io);
                for (_, presence) in self.engine.shown_by(account) {
                    self.engine
                        .send_presence(transaction, presence, vec![prober.clone()], Vec::new(), None, io);
                }
            }
            Ok(_) => {
                // The two rosters disagree, so the prober's is corrected.
                let unsubscribed = Stanza::presence(PresenceType::Unsubscribed, [])
                    .with_from(account)
                    .with_to(prober.to_bare());
                self.engine.durably(transaction, Arc::new(unsubscribed), io);
            }
            Err(error) => tracing::error!(%error, "a probe cannot be answered"),
        }
    }

    /// §4.3.2, §4.6.6: the answers to a probe that a device sends itself.
    pub(crate) fn probe(&self, to: &Awake<Jid>, probe: &Stanza, io: &Io<'_>) -> Vec<Arc<Stanza>> {
        let (account, Some(prober)) = (to.to_bare(), probe.from.as_ref()) else {
            return Vec::new();
        };
        let own = prober.bare_str() == account.as_str();
        let state = || self.engine.state_between(&account, prober, io);
        let sees = own || state().is_ok_and(|state| state.discloses());
        let asked = |session: &&Session| to.resource().is_none_or(|resource| session.full.resource() == resource);
        let indexes = match self.engine.blocks(&account, prober, io) {
            true => &[][..],
            false => self.engine.sessions.of_account(&account),
        };
        let sessions = indexes.iter().filter_map(|index| self.engine.sessions.get(*index));
        let mut answers: Vec<Stanza> = if sees && to.resource().is_none() {
            sessions
                .filter_map(|session| session.presence.as_deref().cloned())
                .collect()
        } else {
            // Only the availability of the addressed resource is revealed.
            let shown = sessions
                .filter(asked)
                .filter(|session| (sees && session.presence.is_some()) || session.shows_itself_to(prober));
            shown
                .map(|session| Stanza::presence(PresenceType::Available, []).with_from(&session.full))
                .collect()
        };
        if sees && !self.engine.blocks(&account, prober, io) {
            let clients = self.available_clients(to.as_str(), io);
            answers.extend(clients.into_iter().map(Arc::unwrap_or_clone));
        }
        let answers = if !answers.is_empty() {
            answers
        } else if sees {
            let unavailable = echo(probe, PresenceType::Unavailable, to);
            // Rule 3: add the time of the last logout, if the account has no session at all.
            let left = match indexes {
                [] => last_activity::left_at(&self.engine.overlay.over(io.rows), &account),
                _ => None,
            };
            vec![match left {
                Some(left) => delayed(unavailable, left.0, account.domain()),
                None => unavailable,
            }]
        } else {
            vec![echo(probe, PresenceType::Unsubscribed, &Jid::from(&account))]
        };
        answers
            .into_iter()
            .map(|answer| Arc::new(answer.with_to(prober.clone())))
            .collect()
    }
}

impl Engine {
    /// Makes a resource unavailable, because it has sent `stanza` or its session ends (§4.5.2). Returns whether
    /// `pending` has to wait for any shard.
    pub(super) fn becomes_unavailable(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: Option<&Arc<Stanza>>,
        pending: Option<&PendingBroadcast>,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(index) else {
            return false;
        };
        let was_available = session.presence.take().is_some();
        session.priority = None;
        let account = session.account();
        let (id, full) = (session.id, session.full.clone());
        let frame = match pending {
            Some(PendingBroadcast::Frame(_, frame)) => Some(*frame),
            _ => None,
        };
        let is_last = self.sessions.is(index, |session| {
            self.sessions_of_account(&session.awake())
                .all(|other| other.priority.is_none())
        });
        transaction.departures.push(Departure {
            session: id,
            full,
            frame,
            is_last,
        });
        let Some(session) = self.sessions.get(index) else {
            return false;
        };
        let flags = session.flags.as_ref();
        let directed = flags.map_or_else(Vec::new, |flags| flags.directed.clone());
        if !was_available && directed.is_empty() {
            return false;
        }
        self.remember(transaction, index, |flags| {
            flags.directed.clear();
            flags.interests = None;
        });
        let Some(unavailable) = stanza.cloned().or_else(|| self.unavailable(index)) else {
            return false;
        };
        let to = self.unavailable_recipients(&account, was_available, directed, io);
        self.to_own_resources(transaction, &account, &unavailable, stanza.map(|_| index), io);
        self.send_presence(transaction, unavailable, to, Vec::new(), pending, io)
    }

    /// The recipients of a resource's unavailable presence: the subscribers, if it was available, and the recipients of
    /// its directed presence.
    pub(super) fn unavailable_recipients(
        &self,
        account: &BareJid,
        was_available: bool,
        directed: Vec<Jid>,
        io: &Io<'_>,
    ) -> Vec<Jid> {
        if !was_available {
            return directed;
        }
        let contacts = self.contacts_of(account, io);
        let mut to = self.presence_subscribers(account, &contacts, io);
        let subscribers = || contacts.iter().filter(|(_, row)| row.state().discloses());
        let is_subscriber = |jid: &Jid| subscribers().any(|(contact, _)| contact.as_str() == jid.bare_str());
        to.extend(directed.into_iter().filter(|jid| !is_subscriber(jid)));
        to
    }

    /// The contacts with a subscription to the account, and the components that need none (XEP-0356 §7.1).
    fn presence_subscribers(&self, account: &BareJid, contacts: &[(Jid, ContactRow)], io: &Io<'_>) -> Vec<Jid> {
        let sees = contacts
            .iter()
            .filter(|(_, row)| row.state().discloses())
            .filter(|(contact, _)| !self.blocks(account, contact, io));
        let mut to: Vec<Jid> = sees.map(|(contact, _)| contact.clone()).collect();
        let mut watchers = self.config.presence_watchers(account, PresenceAccess::ManagedEntity);
        watchers.retain(|watcher| !to.contains(watcher));
        to.extend(watchers);
        to
    }

    /// Sends presence to the account's available resources (§4.2.2); `also` gets it whether it is available or not.
    fn to_own_resources(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        stanza: &Arc<Stanza>,
        also: Option<SessionIndex>,
        io: &mut Io<'_>,
    ) {
        let mut indexes = self.audience(account, Audience::Available);
        indexes.extend(also.filter(|index| !indexes.contains(index)));
        for index in indexes {
            self.show(transaction, index, None, stanza, io);
        }
    }

    /// Gives a presence to a session, for `to` or for its full JID.
    fn show(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        to: Option<&Jid>,
        presence: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(full) = self.sessions.get(index).map(|session| Jid::from(&session.full)) else {
            return;
        };
        let presence = presence.clone().with_to(to.cloned().unwrap_or(full));
        self.enqueue(transaction, index, Origin::None, Arc::new(presence), None, io);
    }

    /// Sends a presence to these addresses, and probes to these accounts. Returns whether any is routable; then
    /// `pending` waits until their shards have acknowledged.
    pub(crate) fn send_presence(
        &mut self,
        transaction: &mut Transaction,
        presence: Arc<Stanza>,
        to: Vec<Jid>,
        probes: Vec<BareJid>,
        pending: Option<&PendingBroadcast>,
        io: &mut Io<'_>,
    ) -> bool {
        let mut by_shard: BTreeMap<ShardId, (Vec<Jid>, Vec<BareJid>)> = BTreeMap::new();
        let is_routable = |jid: &Jid| self.config.is_account(jid) || self.reaches(jid);
        for jid in to.into_iter().filter(is_routable) {
            by_shard.entry(self.config.shard_of_jid(&jid)).or_default().0.push(jid);
        }
        for account in probes.into_iter().filter(|account| is_routable(&Jid::from(account))) {
            let shard = self.config.shard_of_jid(&Jid::from(&account));
            by_shard.entry(shard).or_default().1.push(account);
        }
        let shards = by_shard.len();
        if let Some(pending) = pending.filter(|_| shards > 0) {
            *self.pending_broadcasts.entry(pending.clone()).or_default() += shards;
        }
        for (shard, (to, probes)) in by_shard {
            let broadcast = PresenceBroadcast {
                number: self.stamp(io).0,
                presence: Arc::clone(&presence),
                to,
                probes,
            };
            transaction.cause(Effect::PresenceBroadcast(shard, broadcast, pending.cloned()));
        }
        shards > 0
    }

    /// §8.5.2.1.2, §8.5.3: every available resource of a bare JID; the resource of a full JID.
    pub fn shown_to(&self, to: &Awake<Jid>) -> Vec<SessionIndex> {
        match to.resource() {
            Some(resource) => self.sessions.of_resource(to, resource).into_iter().collect(),
            None => delivery::presence(&self.resources(to)),
        }
    }

    /// The state of the presence subscriptions between an account of this shard and another address.
    pub fn state_between(
        &self,
        account: &BareJid,
        other: &Jid,
        io: &Io<'_>,
    ) -> Result<crate::engine::account::subscription::states::State, RowsError> {
        state_of(&self.overlay.over(io.rows), account, other.bare_str())
    }

    pub(crate) fn contacts_of(&self, account: &BareJid, io: &Io<'_>) -> Vec<(Jid, ContactRow)> {
        let limits = &self.config.limits;
        let max = limits.roster_items_max + limits.subscription_requests_max;
        contacts(&self.overlay.over(io.rows), account, max).unwrap_or_else(|error| {
            tracing::error!(%error, "a roster cannot be read");
            Vec::new()
        })
    }
}

/// An answer that is not a device's own stanza, and therefore carries the id of the probe (§4.3.2.1).
fn echo(probe: &Stanza, kind: PresenceType, from: &Jid) -> Stanza {
    let mut answer = Stanza::presence(kind, []).with_from(from.clone());
    answer.id.clone_from(&probe.id);
    answer
}

impl<H: Hooks> Router<'_, H> {
    /// The presence of the connected clients at a bare or full JID.
    pub(crate) fn available_clients(&self, address: &str, io: &Io<'_>) -> Vec<Arc<Stanza>> {
        self.hooks
            .client_index()
            .presences(self.engine, address, PresenceType::Available, io)
    }

    /// Sends `to` a presence of this type from each connected client of an account.
    pub(crate) fn show_clients(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        type_: PresenceType,
        to: &Jid,
        io: &mut Io<'_>,
    ) {
        for presence in self
            .hooks
            .client_index()
            .presences(self.engine, account.as_str(), type_, io)
        {
            self.engine
                .send_presence(transaction, presence, vec![to.clone()], Vec::new(), None, io);
        }
    }
}
