//! Heirs of the rows that rooms have in a shard's own slot (`docs/decisions/0043-split.md`).

use heronry_xmpp::jid;

use super::dispatch::Client;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::split::Heirs;
use heronry_broker_engine::tables::Table;

/// The heirs of a row, as `broker/src/services/heirs.rs` defines them.
pub fn heirs(config: &Config, table: Table, rest: &[u8]) -> Heirs {
    let last = std::str::from_utf8(rest).ok().and_then(|rest| rest.split_once('\0'));
    let last = last.map(|(_, last)| last);
    let slot = match table {
        // Of the rows of progress only those of sweeps name a room.
        Table::RoomDirectory | Table::RoomProgress => last.map(jid::slot),
        // The kind of tie precedes the room.
        Table::RoomOfUser => last.and_then(|last| last.get(1..)).map(jid::slot),
        Table::RoomListener => last.map(|client| Client::routed(client).slot(config)),
        // No durable effect is under way at the cut.
        Table::RoomOutgoing => return Heirs::None,
        // Each successor replays the incoming dispatches to its own clients.
        _ => None,
    };
    slot.map_or(Heirs::All, Heirs::OfSlot)
}
