//! Outgoing durable effects of rooms. A dispatch is one row, however many shards it is for; their outboxes refer to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::RoomService;
use heronry_broker_engine::engine::{Config, Io, Transaction};
use heronry_broker_engine::link::rooms::{Client, Dispatch, Inbound};
use heronry_broker_engine::link::{Durable, ROOM_DISPATCH_ROW, ShardId};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::stanza::Stanza;

/// [`Table::RoomOutgoing`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct OutgoingRow {
    #[prost(message, required, tag = "1")]
    pub(super) kept: Kept,
    /// A [`Dispatch`].
    #[prost(bytes = "bytes", tag = "2")]
    dispatch: Bytes,
}

/// A dispatch whose row is needed as long as one of these effects is in its outbox.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Kept {
    #[prost(uint64, tag = "1")]
    stamp: u64,
    #[prost(uint32, repeated, tag = "2")]
    shards: Vec<u32>,
    /// The number of the effect for each of the shards.
    #[prost(uint64, repeated, tag = "3")]
    numbers: Vec<u64>,
}

impl RoomService<'_> {
    pub(super) fn send_dispatch(
        &mut self,
        transaction: &mut Transaction,
        dispatch: &Dispatch,
        shards: &BTreeSet<ShardId>,
        io: &mut Io<'_>,
    ) {
        if shards.is_empty() {
            return;
        }
        let mut kept = Kept {
            stamp: self.engine.stamp(io).0,
            ..Kept::default()
        };
        for &shard in shards {
            let part = Durable::RoomDispatch(Arc::new(dispatch.part_for(shard, self.engine.config())));
            let reference = [
                &[ROOM_DISPATCH_ROW][..],
                &kept.stamp.to_be_bytes(),
                &shard.0.to_be_bytes(),
            ]
            .concat();
            self.engine
                .enqueue_durable(transaction, shard, part, reference.into(), io);
            kept.shards.push(shard.0.into());
            kept.numbers.push(self.engine.last_durable(shard, io));
        }
        let row = OutgoingRow {
            kept,
            dispatch: dispatch.encode_to_vec().into(),
        };
        transaction.put(self.outgoing_key(row.kept.stamp), &row);
        self.rooms.outgoing.push_back(row.kept);
    }

    /// The part of a dispatch that a row of an outbox refers to, if it is such a row.
    pub(crate) fn dispatch_in_row(&self, row: &[u8], io: &Io<'_>) -> Option<Durable> {
        let (stamp, shard) = row.strip_prefix(&[ROOM_DISPATCH_ROW])?.split_first_chunk()?;
        let shard = ShardId(u16::from_be_bytes(shard.try_into().ok()?));
        let row = io.rows.row(&self.outgoing_key(u64::from_be_bytes(*stamp))).ok()??;
        let dispatch = Dispatch::decode(OutgoingRow::decode(row).ok()?.dispatch).ok()?;
        Some(Durable::RoomDispatch(Arc::new(
            dispatch.part_for(shard, self.engine.config()),
        )))
    }

    /// Has a room evaluate a stanza exactly once.
    pub(super) fn send_to_room(
        &mut self,
        transaction: &mut Transaction,
        sender: Client,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        if let Some((shard, effect)) = to_room(self.engine.config(), sender, stanza) {
            self.engine.enqueue_effect(transaction, shard, effect, io);
        }
    }

    /// Gives a room an error or a result that no session has sent.
    pub(crate) fn respond_to_room(&mut self, transaction: &mut Transaction, response: &Stanza, io: &mut Io<'_>) {
        if let Some(from) = &response.from {
            self.send_to_room(transaction, Client::routed(from.as_str()), response, io);
        }
    }

    /// Removes dispatches that no outbox refers to. One for a shard without a leader holds up no other.
    /// Returns whether there may be more.
    pub(super) fn retire_outgoing(&mut self, transaction: &mut Transaction) -> bool {
        let before = self.rooms.outgoing.len();
        for _ in 0..before.min(super::RETIRED) {
            let Some(kept) = self.rooms.outgoing.pop_front() else {
                break;
            };
            let mut effects = kept.shards.iter().zip(&kept.numbers);
            // The shards were `ShardId`s.
            if effects.any(|(shard, number)| self.engine.is_in_outbox(ShardId(*shard as u16), *number)) {
                self.rooms.outgoing.push_back(kept);
            } else {
                transaction.delete(self.outgoing_key(kept.stamp));
            }
        }
        before > super::RETIRED && self.rooms.outgoing.len() < before
    }

    fn outgoing_key(&self, stamp: u64) -> Key {
        shard_key(Table::RoomOutgoing, self.engine.own_slot(), &stamp.to_be_bytes())
    }
}

/// The shard of a stanza's room, and the effect that brings the stanza there.
pub(super) fn to_room(config: &Config, sender: Client, stanza: &Stanza) -> Option<(ShardId, Durable)> {
    let shard = config.shard_of(stanza.to.as_ref()?.bare_str());
    let stanza = stanza.encode();
    Some((shard, Durable::RoomInbound(Arc::new(Inbound { sender, stanza }))))
}
