//! Rooms in a shard. A message goes:
//!
//! ```text
//! sender's shard     mod         Forward to the shard of the room
//! room's shard       evaluating  one batch: rows, archive, the dispatch
//!                    outgoing    in that batch, a durable effect for each shard with occupants
//! occupants' shards  incoming    the dispatch is a row, and waits behind earlier ones
//!                    delivering  one Fanout for each edge, to the room's listeners here
//! ```
//!
//! [`replay`] and [`unread`] are how a new leader continues, [`service`] what the service itself answers, [`lifecycle`] restore and
//! account removal, and [`browsing`] what operators ask.

mod browsing;
mod delivering;
mod evaluating;
mod incoming;
mod lifecycle;
mod listeners;
mod outgoing;
mod replay;
mod service;
mod unread;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::routing::refusal;
use heronry_broker_archive::AccountArchives;
use heronry_broker_engine::actors::{Answer, Entity};
use heronry_broker_engine::browse::Browse;
use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{
    Config, Departure, Effect, Engine, Io, Log, Next, NotRestored, RefusalReason, SessionIndex, Transaction,
};
use heronry_broker_engine::engine::{Service, ServiceTask};
use heronry_broker_engine::link::rooms::Client;
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, MessageType, PresenceType, Stanza, StanzaError};

/// A shard's state of rooms in memory: nothing for a room that is empty.
#[derive(Debug, Default)]
pub struct Rooms {
    listeners: listeners::Listeners,
    incoming: incoming::Incoming,
    outgoing: VecDeque<outgoing::Kept>,
    replay: replay::Replay,
    unread: unread::Unread,
    /// Rooms of this shard with an unfinished sweep.
    sweeping: BTreeSet<BareJid>,
}

/// Work of rooms that follows a commit.
#[derive(Debug)]
pub enum RoomTask {
    /// A slice of retired dispatches is committed.
    Retire,
    /// Deliver the incoming dispatches up to this stamp.
    Deliver(u64),
    /// Go on with the delivery: the account of a listener is awake.
    Awake,
    /// Do the next slice of this room's sweep.
    Sweep(BareJid),
    /// Send this room the exit of a client whose session has ended.
    Exit(BareJid, Box<Client>),
}

/// Incoming and outgoing dispatches that are retired in one slice, each.
const RETIRED: usize = 512;

impl RoomService<'_> {
    /// Checks the feature level and the session's number of rooms, in the sender's shard.
    fn admit_to_rooms(&mut self, sender: SessionIndex, to: &Jid, stanza: &Stanza, io: &mut Io<'_>) -> super::Result {
        match self.engine.feature_level() {
            // A node that has just started does not know yet.
            0 => return Err(StanzaError::resource_constraint()),
            1..heronry_broker_engine::levels::ROOMS => {
                return Err(StanzaError::service_unavailable().with_text("rooms need a higher feature level"));
            }
            _ => {}
        }
        let max = self.engine.config().limits.muc.rooms_per_session_max;
        if stanza.kind == Kind::Presence(PresenceType::Available)
            && let Some(session) = self.engine.session(sender)
            && !self.rooms.listeners.expect(session.id, to.bare_str(), max)
        {
            io.count_refusal(RefusalReason::RoomsPerSession);
            return Err(StanzaError::policy_violation().with_text(format!(
                "a session is in at most {max} rooms (limits.muc.rooms_per_session_max)"
            )));
        }
        Ok(())
    }

    /// Removes a slice of the dispatches that are done with; the next follows its commit.
    fn retire_dispatches(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.retire_incoming(&mut transaction, io) | self.retire_outgoing(&mut transaction) {
            transaction.cause(RoomTask::Retire);
        }
        if !transaction.writes.is_empty() {
            self.engine.finish(transaction, io);
        }
    }
}

/// The rooms of a shard, during one of its steps.
pub struct RoomService<'a> {
    engine: &'a mut Engine,
    rooms: &'a mut Rooms,
}

impl<'a> RoomService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, rooms: &'a mut Rooms) -> Self {
        Self { engine, rooms }
    }
}

impl Service for RoomService<'_> {
    type Task = RoomTask;
    type Collector = Box<service::Search>;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Rooms);

    fn begin_term(&mut self, io: &mut Io<'_>) {
        self.resume_rooms(io);
    }

    fn session_taken_up(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        self.rewind_session(index, io);
    }

    fn tick(&mut self, io: &mut Io<'_>) {
        self.retire_dispatches(io);
        self.tick_incoming();
        self.tick_unread(io);
    }

    /// A sweep goes on with each commit, and sends dispatches. Successors replay the incoming ones.
    fn drain(&mut self, _: &mut Io<'_>) -> u64 {
        self.rooms.sweeping.len() as u64
    }

    fn perform(&mut self, task: RoomTask, io: &mut Io<'_>) {
        match task {
            RoomTask::Deliver(committed) => self.deliver_dispatches(committed, io),
            RoomTask::Exit(room, client) => self.exit_room(&room, *client, io),
            RoomTask::Awake => self.resume_delivery(),
            RoomTask::Retire => self.retire_dispatches(io),
            RoomTask::Sweep(room) => self.sweep_room(&room, io),
        }
    }

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        match effect {
            Durable::RoomDispatch(dispatch) => self.dispatch_arrives(transaction, dispatch, io),
            Durable::RoomInbound(inbound) => self.room_inbound(transaction, &inbound, io),
            other => return Some(other),
        }
        None
    }

    fn browse(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        self.browse_rooms(ticket, request, io)
    }

    fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure, io: &mut Io<'_>) {
        self.exit_rooms(transaction, departure, io);
    }

    fn account_removed(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool {
        let Ok(rooms) = self.forget_in_rooms(account, *budget, io) else {
            return false;
        };
        *budget -= rooms;
        *budget > 0
    }

    fn domain_removed(
        &mut self,
        domain: &str,
        slot: u16,
        budget: &mut usize,
        io: &mut Io<'_>,
    ) -> Result<bool, heronry_rows::RowsError> {
        *budget -= self.destroy_rooms_of(domain, slot, *budget, io)?;
        Ok(*budget > 0)
    }

    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        for (key, value) in rows.extract_if(.., |(key, _)| lifecycle::is_of_room(key)) {
            self.restore_room_row(transaction, key, value, io)
                .ok_or(NotRestored::Damaged)?;
        }
        Ok(())
    }

    fn specs() -> impl Iterator<Item = &'static Spec> {
        super::SPECS.iter()
    }

    /// A room removes an occupant whose address returns an error. An account's own bounce is no such news.
    fn route_durable(config: &Config, feature_level: u32, stanza: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
        let from = stanza.from.as_ref().filter(|_| stanza.kind.is_error())?;
        let to = stanza.to.as_ref()?;
        let is_news = stanza.kind.is_iq() || !config.is_account(from);
        let is_room =
            feature_level >= heronry_broker_engine::levels::ROOMS && to.local().is_some() && Self::has(config, to);
        (is_news && is_room).then(|| outgoing::to_room(config, Client::routed(from.as_str()), stanza))?
    }

    fn collect(&mut self, search: Self::Collector, replies: Vec<Arc<Stanza>>, is_last: bool, _: &mut Io<'_>) -> Next {
        search.collect(replies, is_last)
    }

    fn effect_in_row(&mut self, row: &Value, io: &Io<'_>) -> Option<Durable> {
        self.dispatch_in_row(row, io)
    }

    fn log(&self) -> Option<Log> {
        let waiting = &self.rooms.incoming.waiting;
        Some(Log {
            oldest: waiting.front().map(|(stamp, _)| *stamp),
            is_full: waiting.len() >= incoming::WAITING_MAX,
        })
    }

    fn actor_answers(&mut self, entity: &Entity, answer: Answer, _: &mut Io<'_>) -> Option<Answer> {
        match (entity, answer) {
            (Entity::Dispatches, Answer::Page(page)) => self.dispatches_read(page),
            (Entity::Room(_), Answer::Slice(answer)) => self.slice_arrives(answer),
            (_, answer) => return Some(answer),
        }
        None
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        let Some(to) = &stanza.to else { return };
        if let Err(error) = self.admit_to_rooms(sender, to, &stanza, io) {
            return self.engine.settle(sender, frame, refusal(&stanza, &error), io);
        }
        if to.local().is_none() {
            return self.room_service_request(sender, frame, &stanza, io);
        }
        if stanza.kind.is_message() && stanza.kind != Kind::Message(MessageType::Groupchat) {
            // With carbons and the sender's archive.
            return self
                .engine
                .send::<AccountArchives>(sender, frame, repeat, &to.to_bare(), stanza, io);
        }
        self.engine.forward_to_address(sender, frame, repeat, stanza, io);
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        match forward.stanza.to.as_ref().map(Jid::to_bare) {
            Some(room) if room.local().is_some() => self.room_forwarded(&room, receipt, &forward, io),
            Some(service) => self.list_rooms(&service, receipt, forward, io),
            None => {}
        }
    }
}

impl From<RoomTask> for Effect {
    fn from(task: RoomTask) -> Self {
        Self::Service(ServiceTask::of::<RoomService>(task))
    }
}
