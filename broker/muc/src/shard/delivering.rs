//! Delivery of one step of a dispatch: one message to each edge for the sessions that can take it now; queues for the
//! other sessions; ordinary routing for accounts and other domains.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::RoomTask;
use super::listeners::key_of;
use crate::RoomService;
use crate::presence::occupant_id;
use crate::routing::refusal;
use heronry_broker_archive::AccountArchives;
use heronry_broker_engine::actors::audience::{Gap, Listener, Member, Slice, Update};
use heronry_broker_engine::actors::node_actor::{Notification, SliceAnswer, SliceRequest, unaddressed};
use heronry_broker_engine::actors::{Entity, Request};
use heronry_broker_engine::engine::account::stored::is_storable;
use heronry_broker_engine::engine::foreign::Outgoing;
use heronry_broker_engine::engine::rights::{Asking, Revealed};
use heronry_broker_engine::engine::{Awake, Effect, Io, Transaction};
use heronry_broker_engine::feature::Target;
use heronry_broker_engine::link::rooms::{Action, Broadcast, Close, Seat, Step};
use heronry_broker_engine::link::{EdgeId, Fanout, Origin, Recipient, SessionId, ToEdge};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::muc::NS_USER;

/// A client's address, with its session unless stanzas are routed to it.
type Destination<A = Awake<Jid>> = (A, Option<SessionId>);

impl RoomService<'_> {
    /// Does a step for the listeners from a key on. Returns the key at which it continues, unless it is done.
    pub(super) fn deliver_step(
        &mut self,
        room: &BareJid,
        stamp: u64,
        step: &Step,
        from: Key,
        io: &mut Io<'_>,
    ) -> Option<Key> {
        let config = self.engine.config();
        // A dispatch from before a split names the clients of all successors.
        let is_shared = self.rooms.replay.is_under_way() && config.map.after_split() > 0;
        let own = step
            .clients
            .iter()
            .filter(|client| !is_shared || client.shard(config) == self.engine.id());
        let own = Vec::from_iter(own);
        let clients = own
            .iter()
            .filter_map(|client| Some((Jid::parse(&client.jid).ok()?, client.session())))
            .collect();
        let Some(mut clients) = self.woken(clients, io) else {
            return Some(from);
        };
        match step.action.as_ref()? {
            Action::Listen(seat) => own.iter().for_each(|client| self.listen(room, client, seat, io)),
            Action::Unlisten(()) => clients.iter().for_each(|(jid, _)| self.unlisten(room, jid, io)),
            Action::Send(stanza) => {
                clients.sort_unstable_by(|one, other| (&*one.0, one.1).cmp(&(&*other.0, other.1)));
                self.fan_out(stamp, &unaddressed(stanza.clone())?, clients, io);
            }
            Action::Broadcast(broadcast) => return self.broadcast((room, stamp), broadcast, &clients, from, io),
            Action::Close(close) => return self.close_next(room, stamp, close, io).map(|jid| key_of(&jid)),
        }
        None
    }

    /// Delivers one slice of a broadcast, or asks for it. A room with no more listeners than one slice needs no actor.
    fn broadcast(
        &mut self,
        (room, stamp): (&BareJid, u64),
        broadcast: &Broadcast,
        except: &[Destination],
        from: Key,
        io: &mut Io<'_>,
    ) -> Option<Key> {
        let destination = |jid: &Jid, session: Option<SessionId>, seat: &Seat| {
            let is_for_it = broadcast.audience().includes(seat) && except.iter().all(|(other, _)| **other != *jid);
            is_for_it.then(|| (jid.clone(), session))
        };
        let limit = self.engine.config().limits.pubsub.follower_rows.max(1);
        if self.rooms.listeners.count(room) <= limit {
            let listeners = self.rooms.listeners.starting_at(room, &from);
            let audience = Vec::from_iter(listeners.filter_map(|(jid, it)| destination(jid, it.session, &it.seat)));
            let Some(audience) = self.woken(audience, io) else {
                return Some(from);
            };
            if !audience.is_empty() {
                self.fan_out(stamp, &unaddressed(broadcast.stanza.clone())?, audience, io);
            }
            return None;
        }
        let Some(SliceAnswer { slice, rendering }) = self.rooms.incoming.slice.take() else {
            let request = SliceRequest {
                rows: None,
                from: from.clone(),
                limit,
                stamp,
                notification: Notification::Encoded(broadcast.stanza.clone()),
            };
            self.engine
                .actors()
                .ask(Entity::Room(room.clone()), Request::Slice(request), io);
            self.rooms.incoming.is_paused = true;
            return Some(from);
        };
        let slice = slice.unwrap_or_else(|gap| self.fill(room, gap, limit));
        let audience = slice.members.iter().filter_map(|member| match member {
            Member::Listener(listener) => destination(&listener.jid, listener.session, &listener.seat),
            Member::Subscriber(..) | Member::Client(..) => None,
        });
        let audience = Vec::from_iter(audience);
        let Some(audience) = self.woken(audience, io) else {
            return Some(from);
        };
        self.fan_out(stamp, &rendering?.stanza, audience, io);
        slice.next.clone()
    }

    /// Wakes the accounts of these clients together. Unless all are awake, the delivery pauses until then.
    fn woken(&mut self, clients: Vec<Destination<Jid>>, io: &Io<'_>) -> Option<Vec<Destination>> {
        let asleep = match self.engine.woken_all(clients.into_iter(), io) {
            Ok(woken) => return Some(woken.collect()),
            Err(asleep) => asleep,
        };
        self.engine.when_awake(asleep.bare_str(), RoomTask::Awake);
        self.rooms.incoming.is_paused = true;
        None
    }

    /// The slice of listeners that a room's actor lacks, which it is told.
    fn fill(&mut self, room: &BareJid, gap: Gap, limit: usize) -> Arc<Slice> {
        let sessions = self.engine.sessions();
        let mut listeners = self.rooms.listeners.starting_at(room, &gap.from);
        let members = listeners.by_ref().take(limit).map(|(jid, listener)| {
            let session = listener.session.and_then(|id| sessions.get(sessions.find(id)?));
            let member = Listener {
                jid: jid.clone(),
                session: listener.session,
                edge: session.map(|session| session.edge),
                seat: listener.seat.clone(),
            };
            (key_of(jid), Member::Listener(member))
        });
        let (members, next) = (members.collect(), listeners.next().map(|(jid, _)| key_of(jid)));
        drop(listeners);
        let slice = gap.fill(members, next);
        self.engine
            .actors()
            .tell(&Entity::Room(room.clone()), Update::Slice(slice.clone()));
        Arc::new(slice)
    }

    /// Gives the next listener of a destroyed room its last presence, and returns it.
    fn close_next(&mut self, room: &BareJid, stamp: u64, close: &Close, io: &mut Io<'_>) -> Option<Jid> {
        let (jid, listener) = self.rooms.listeners.starting_at(room, &[]).next()?;
        let (jid, session, from) = (jid.clone(), listener.session, room.with_resource(&listener.seat.nick));
        let Some(client) = self.woken(vec![(jid.clone(), session)], io) else {
            return Some(jid);
        };
        if let (Ok(from), Some(presence)) = (from, unaddressed(close.presence.clone())) {
            let presence = presence
                .with_appended(&occupant_id(&close.secret, jid.bare_str()))
                .with_from(from);
            self.fan_out(stamp, &Arc::new(presence), client, io);
        }
        self.unlisten(room, &jid, io);
        Some(jid)
    }

    /// The stanza has no `to`. The clients without a session are in the order of their addresses.
    fn fan_out(&mut self, stamp: u64, stanza: &Arc<Stanza>, mut clients: Vec<Destination>, io: &mut Io<'_>) {
        self.rooms.incoming.deliveries += clients.len();
        // A fan-out addresses resources under the stamp after its own.
        let shared_stamp = stamp - 1;
        let mut by_edge: BTreeMap<EdgeId, Vec<Recipient>> = BTreeMap::new();
        let revealed = Revealed::by(stanza, self.engine.config()).blockable();
        clients.retain(|(jid, id)| {
            let Some(id) = *id else { return true };
            let index = self.engine.sessions().find(id);
            let Some(index) = index.filter(|_| !self.rooms.replay.has_had(id, stamp)) else {
                return false;
            };
            let Ok(permit) = self.engine.may_deliver(index, &revealed, Asking::First, io) else {
                return false;
            };
            let Some((to, session)) = self.engine.can_share(index, jid).zip(self.engine.session_mut(index)) else {
                return true;
            };
            let seq = session.outbound.push_shared(&permit, stanza, shared_stamp, None, to);
            by_edge.entry(session.edge).or_default().push(Recipient {
                conn: session.conn,
                seq,
                to,
            });
            false
        });
        // Fan-outs are queued first: the deliveries below may cause more deliveries to these sessions, with later
        // numbers.
        for (edge, recipients) in by_edge {
            let fanout = Fanout {
                stamp: shared_stamp,
                serial: None,
                stanza: Arc::clone(stanza),
                recipients,
            };
            self.engine.defer(Effect::Edge(edge, ToEdge::Fanout(Box::new(fanout))));
        }
        for (jid, id) in clients {
            let stanza = Arc::new(Stanza::clone(stanza).with_to(&jid));
            let mut transaction = Transaction::of(&self.engine.config().entity_of(&jid));
            if let Some(index) = id.and_then(|id| self.engine.sessions().find(id)) {
                self.engine
                    .enqueue(&mut transaction, index, Origin::Stored { stamp }, stanza, None, io);
            } else if id.is_none() && self.note_routed(&mut transaction, stamp, &jid) {
                self.route_from_room(&mut transaction, &jid, stanza, io);
            }
            self.engine.finish(transaction, io);
        }
    }

    fn route_from_room(
        &mut self,
        transaction: &mut Transaction,
        to: &Awake<Jid>,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        if self.engine.config().is_foreign(to) {
            return self.engine.send_foreign(transaction, Outgoing::durable(stanza), io);
        }
        let account = to.to_bare();
        let exists = !self.engine.sessions().of_account(to).is_empty() || self.engine.account_exists(&account, io);
        // XEP-0191 §3.3: an account that blocks looks like none.
        let is_reachable = exists && !self.blocks_sender(to, &stanza, io);
        match &stanza.from {
            Some(from) if stanza.kind.is_request() => {
                let response = match is_reachable {
                    true => Some(self.engine.evaluate(from, &account, Target::Other, &stanza, io).0),
                    false => stanza.error(&StanzaError::service_unavailable()),
                };
                response.inspect(|response| self.respond_to_room(transaction, response, io));
            }
            Some(from) if is_reachable && !from.is_bare() && self.has_no_session(to) && is_storable(&stanza) => {
                self.keep_private_message(transaction, &account, &stanza, io);
            }
            _ => {
                let inviter = inviter_of(&stanza);
                if is_reachable
                    && inviter
                        .as_ref()
                        .is_none_or(|inviter| !self.engine.blocks(&account, inviter, io))
                {
                    self.engine
                        .deliver_from_service::<AccountArchives>(transaction, to, &stanza, io);
                } else if let Some(error) = inviter.and_then(|inviter| unknown_invitee(&stanza, inviter)) {
                    self.engine.durably(transaction, Arc::new(error), io);
                }
            }
        }
    }

    /// Gives the account a private message for an occupant whose session has just ended. The room has accepted it, so
    /// it is stored even beyond the account's quota; no more follow once the room has received the exit.
    fn keep_private_message(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        message: &Stanza,
        io: &mut Io<'_>,
    ) {
        let message = Arc::new(message.clone().with_to(account));
        self.engine
            .deliver_from_service::<AccountArchives>(transaction, &account.to_jid(), &message, io);
        let mut tables = transaction.writes.iter().map(|write| Table::of_key(write.key()));
        if !tables.any(|table| matches!(table, Some(Table::Queue | Table::Stored))) {
            let at = self.engine.stamp(io);
            self.engine.store_again(transaction, account, &message, at, io);
        }
    }

    fn has_no_session(&self, client: &Awake<Jid>) -> bool {
        !client.is_bare() && self.engine.sessions().addressed(client.by_ref()).is_none()
    }

    fn blocks_sender(&self, recipient: &Jid, stanza: &Stanza, io: &Io<'_>) -> bool {
        matches!(&stanza.from, Some(from) if self.engine.blocks(&recipient.to_bare(), from, io))
    }
}

/// The inviter, if the stanza is an invitation.
fn inviter_of(stanza: &Stanza) -> Option<Jid> {
    let x = stanza
        .is_payload("x", NS_USER)
        .then(|| stanza.payload_element())?
        .ok()?;
    Jid::parse(x.child("invite", NS_USER)?.attr("from")?).ok()
}

/// XEP-0045 §7.8.2: the room's error for an invitation to an account that does not exist.
fn unknown_invitee(invitation: &Stanza, inviter: Jid) -> Option<Stanza> {
    let error = StanzaError::item_not_found().with_text(format!("there is no {}", invitation.to.as_ref()?));
    let original = invitation.clone().with_to(invitation.from.clone()?).with_from(inviter);
    refusal(&original, &error)
}
