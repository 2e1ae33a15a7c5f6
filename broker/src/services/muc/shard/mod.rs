//! Rooms in a shard. A message goes:
//!
//! ```text
//! sender's shard     mod         Forward to the shard of the room
//! room's shard       evaluating  one batch: rows, archive, the dispatch, a durable effect for each shard with occupants (outgoing)
//! occupants' shards  incoming    the dispatch is a row, and waits for its turn
//!                    delivering  one Fanout for each edge, to the room's listeners here
//! ```
//!
//! [`replay`] is how a new leader continues, [`service`] what the service itself answers, [`lifecycle`] restore and account removal.

mod delivering;
mod evaluating;
mod incoming;
mod lifecycle;
mod listeners;
mod outgoing;
mod replay;
mod service;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

pub(crate) use lifecycle::is_of_room;
pub(crate) use outgoing::is_room_effect;

use super::dispatch::Client;
use super::routing::refusal;
use crate::engine::session::Receipt;
use crate::engine::{Config, Effect, Io, RefusalReason, SessionIndex, Shard, Transaction};
use crate::link::{Forward, SessionId};
use crate::services::Service;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, MessageType, PresenceType, Stanza, StanzaError};

/// What a shard has in memory for rooms: nothing for a room that is empty.
#[derive(Debug, Default)]
pub(crate) struct Rooms {
    listeners: listeners::Listeners,
    incoming: incoming::Incoming,
    outgoing: VecDeque<outgoing::Kept>,
    replay: replay::Replay,
    /// Rooms of this shard with an unfinished sweep.
    sweeping: BTreeSet<BareJid>,
    /// Queries of the directory, by the frame that asks.
    searches: HashMap<(SessionId, u64), service::Search>,
}

/// What rooms do after a commit.
#[derive(Debug)]
pub(crate) enum RoomTask {
    /// A slice of retired dispatches is committed.
    Retire,
    /// Deliver the incoming dispatches up to this stamp.
    Deliver(u64),
    /// Do the next slice of this room's sweep.
    Sweep(BareJid),
    /// Tell this room that a client's session has ended.
    Exit(BareJid, Box<Client>),
}

/// Incoming and outgoing dispatches that are retired in one slice, each.
const RETIRED: usize = 512;

/// The room service of each domain.
pub(crate) struct RoomService;

impl Service for RoomService {
    fn domains(&self, config: &Config) -> Vec<Box<str>> {
        config.muc.services.clone()
    }

    fn has(&self, config: &Config, to: &Jid) -> bool {
        config.muc.services.iter().any(|service| **service == *to.domain())
    }

    fn sent(
        &self,
        shard: &mut Shard,
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(to) = &stanza.to else { return };
        if let Err(error) = shard.admit_to_rooms(sender, to, &stanza, io) {
            return shard.settle(sender, frame, refusal(&stanza, &error), io);
        }
        if to.local().is_none() {
            return shard.room_service_request(sender, frame, &stanza, io);
        }
        if stanza.kind.is_message() && stanza.kind != Kind::Message(MessageType::Groupchat) {
            // With carbons and the sender's archive.
            return shard.send(sender, frame, repeat, &to.to_bare(), stanza, io);
        }
        shard.forward_to_address(sender, frame, repeat, stanza, io);
    }

    fn forwarded(&self, shard: &mut Shard, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        match forward.stanza.to.as_ref().map(Jid::to_bare) {
            Some(room) if room.local().is_some() => shard.room_forwarded(&room, receipt, &forward, io),
            Some(service) => shard.list_rooms(&service, receipt, forward, io),
            None => {}
        }
    }
}

impl Shard {
    /// What the sender's shard checks.
    fn admit_to_rooms(&mut self, sender: SessionIndex, to: &Jid, stanza: &Stanza, io: &mut Io<'_>) -> super::Result {
        match self.feature_level {
            // A node that has just started does not know yet.
            0 => return Err(StanzaError::resource_constraint()),
            1..crate::levels::ROOMS => {
                return Err(StanzaError::service_unavailable().with_text("rooms need a higher feature level"));
            }
            _ => {}
        }
        let max = self.config.limits.muc.rooms_per_session_max;
        if stanza.kind == Kind::Presence(PresenceType::Available)
            && let Some(session) = self.sessions.get(sender)
            && !self.rooms.listeners.expect(session.id, to.bare_str(), max)
        {
            io.count_refusal(RefusalReason::RoomsPerSession);
            return Err(StanzaError::policy_violation().with_text(format!(
                "a session is in at most {max} rooms (limits.muc.rooms_per_session_max)"
            )));
        }
        Ok(())
    }

    pub(crate) fn perform_room_task(&mut self, task: RoomTask, io: &mut Io<'_>) {
        match task {
            RoomTask::Deliver(committed) => self.deliver_dispatches(committed, io),
            RoomTask::Exit(room, client) => self.exit_room(&room, *client, io),
            RoomTask::Retire => self.retire_dispatches(io),
            RoomTask::Sweep(room) => self.sweep_room(&room, io),
        }
    }

    pub(crate) fn tick_rooms(&mut self, io: &mut Io<'_>) {
        self.retire_dispatches(io);
        self.tick_incoming(io);
    }

    /// Removes a slice of the dispatches that are done with; the next follows its commit.
    fn retire_dispatches(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.retire_incoming(&mut transaction, io) | self.retire_outgoing(&mut transaction) {
            transaction.effects.push(Effect::Room(RoomTask::Retire));
        }
        if !transaction.writes.is_empty() {
            self.finish(transaction, io);
        }
    }
}
