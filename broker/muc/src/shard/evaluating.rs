//! Evaluation of a room in its shard: a stanza, or a slice of a sweep, becomes one transaction.

use std::sync::Arc;

use super::{RoomService, RoomTask};
use crate::Result;
use crate::room::Room;
use crate::routing::refusal;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Event, Io, Output, RefusalReason, Transaction};
use heronry_broker_engine::link::rooms::{Client, Inbound};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};

/// What becomes of an evaluation whose dispatch is for a shard that is too far behind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Refuses,
    /// For exits and the requests of admins, which make the backlog shrink.
    Ignored,
}

impl RoomService<'_> {
    /// A stanza for a room of this shard.
    pub(super) fn room_forwarded(&mut self, address: &BareJid, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(address);
        let (session, frame) = (forward.session, forward.frame);
        let executed = forward
            .repeat
            .then(|| self.engine.executed(address, session, frame, io));
        let replies = executed.flatten().unwrap_or_else(|| {
            self.evaluate_frame(&mut transaction, address, forward, io)
                .unwrap_or_else(|error| {
                    io.out.push(Output::Count(Event::Room("refused")));
                    refusal(&forward.stanza, &error).map(Arc::new).into_iter().collect()
                })
        });
        if !transaction.writes.is_empty() {
            self.engine
                .note_executed(&mut transaction, address, forward.id(), &replies, io);
        }
        transaction.answer(receipt, replies);
        self.engine.finish(transaction, io);
    }

    fn evaluate_frame(
        &mut self,
        transaction: &mut Transaction,
        address: &BareJid,
        forward: &Forward,
        io: &mut Io<'_>,
    ) -> Result<Vec<Arc<Stanza>>> {
        let stanza = &forward.stanza;
        let from = stanza.from.as_ref().ok_or_else(StanzaError::bad_request)?;
        if self.engine.is_departing(from.bare_str()) {
            return Err(StanzaError::resource_constraint().with_text("a former account of this name is being removed"));
        }
        let client = match self.engine.config().is_account(from) {
            true => Client::of_session(from, forward.session, forward.frame),
            false => Client::routed(from.as_str()),
        };
        let backlog = match stanza.kind {
            Kind::Presence(PresenceType::Unavailable) => Backlog::Ignored,
            Kind::Iq(_) if stanza.to.as_ref().is_some_and(Jid::is_bare) => Backlog::Ignored,
            _ => Backlog::Refuses,
        };
        self.in_room(transaction, address, backlog, io, |room| room.receive(client, stanza))
    }

    /// A stanza that a shard sends for a client, as part of the transaction that notes the durable effect.
    pub(crate) fn room_inbound(&mut self, transaction: &mut Transaction, inbound: &Inbound, io: &mut Io<'_>) {
        match Stanza::decode(inbound.stanza.clone()) {
            Ok(stanza) => self.evaluate_unanswered(transaction, inbound.sender.clone(), &stanza, io),
            Err(error) => tracing::error!(%error, "a stanza for a room cannot be read"),
        }
    }

    fn evaluate_unanswered(&mut self, transaction: &mut Transaction, sender: Client, stanza: &Stanza, io: &mut Io<'_>) {
        let Some(address) = stanza.to.as_ref().map(Jid::to_bare) else {
            return;
        };
        // The transaction is the shard's, and writes its note of the effect.
        self.engine.will_write(address.as_str());
        if let Err(error) = self.in_room(transaction, &address, Backlog::Ignored, io, |room| {
            room.receive(sender, stanza)
        }) {
            tracing::warn!(%error, "a room has refused a stanza of a shard");
        }
    }

    /// Does the next slice of a sweep, and asks for the one after it.
    pub(super) fn sweep_room(&mut self, address: &BareJid, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(address);
        match self.in_room(&mut transaction, address, Backlog::Ignored, io, |_| Ok(())) {
            Ok(()) if self.rooms.sweeping.contains(address) => {
                transaction.cause(RoomTask::Sweep(address.clone()));
            }
            Ok(()) => {}
            Err(error) => tracing::error!(%error, "a room cannot apply a change to its occupants"),
        }
        self.engine.finish(transaction, io);
    }

    /// Runs a use case on a room. Unless it fails, its writes and its dispatch become part of the transaction.
    pub(super) fn in_room<T>(
        &mut self,
        transaction: &mut Transaction,
        address: &BareJid,
        backlog: Backlog,
        io: &mut Io<'_>,
        use_case: impl FnOnce(&mut Room<'_>) -> Result<T>,
    ) -> Result<T> {
        let now = self.engine.stamp(io);
        let rows = self.engine.rows(io);
        let mut room = Room::load(address, self.engine.config(), &rows, now, io.random)?;
        room.recount_clients()?;
        room.expel_dismissed()?;
        let result = use_case(&mut room)?;
        let outcome = room.finish()?;
        let max = self.engine.config().limits.muc.backlog_max as u64;
        let is_behind = |shard: &ShardId| self.engine.peers().pressure(*shard, io.elapsed).owed >= max;
        if backlog == Backlog::Refuses && outcome.shards.iter().any(is_behind) {
            io.count_refusal(RefusalReason::RoomBacklog);
            return Err(StanzaError::resource_constraint().with_text("delivery to the occupants is behind"));
        }
        let archives = outcome
            .events
            .contains(&heronry_broker_engine::engine::Event::Archive("archived", 1));
        if backlog == Backlog::Refuses
            && archives
            && self.engine.meter().is_full(self.engine.config(), address.as_str())
        {
            return Err(io.refuse_for(heronry_broker_engine::quotas::Quota::StoredBytes));
        }
        io.out.extend(outcome.events.into_iter().map(Output::Count));
        transaction.writes.extend(outcome.writes);
        self.send_dispatch(transaction, &outcome.dispatch, &outcome.shards, io);
        if outcome.sweeps && self.rooms.sweeping.insert(address.clone()) {
            transaction.put(sweep_key(self.engine.own_slot(), address.as_str()), &());
            transaction.cause(RoomTask::Sweep(address.clone()));
        } else if !outcome.sweeps && self.rooms.sweeping.remove(address) {
            transaction.delete(sweep_key(self.engine.own_slot(), address.as_str()));
        }
        Ok(result)
    }
}

/// The key of the row that marks a room with an unfinished sweep.
pub(super) fn sweep_key(slot: OwnSlot, room: &str) -> Key {
    shard_key(Table::RoomProgress, slot, &[b"sweep\0", room.as_bytes()].concat())
}
