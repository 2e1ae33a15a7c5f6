//! Bans as rows of the metadata group, whose keys begin with the group's slot and `b`.
//!
//! | then | value |
//! |---|---|
//! | `n`, network | `Ban` |
//! | `e`, end u64, network | nothing: a ban that ends then |
//! | `c`, number u64 | `BanChanges`: what has changed, and how many bans there are since |
//!
//! Numbers are big endian; values are messages of `proto/heronry/v1/map.proto`.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use heronry_proto::map as proto;
use heronry_storage::{Key, Rows, RowsError, Write};
use prost::Message;

use super::{BANS_MAX, Change, Full, Network, PART_MAX, Part, Until, Wanted, form};
use crate::map::SLOT;

/// What the keys begin with, after the slot.
pub(crate) const TABLE: u8 = b'b';

const NETWORK: u8 = b'n';
const END: u8 = b'e';
const CHANGE: u8 = b'c';

/// Changes that are kept for those who have missed them. Together with their networks these are some 2 MB at most.
const CHANGES_KEPT: u64 = 1 << 16;

/// Rows of changes that are forgotten with one that is added: more than one, so that they become fewer when there are
/// too many.
const FORGOTTEN: usize = 4;

/// Rows of changes that are read at a time.
const ROWS: usize = 64;

/// The last change.
fn last(rows: &impl Rows) -> Result<(u64, proto::BanChanges), RowsError> {
    let (prefix, end) = (key(CHANGE, &[]), change_key(u64::MAX));
    match rows.scan_back(&prefix, &end, 1)?.pop() {
        Some((key, row)) => Ok((number(&key), decode(row)?)),
        None => Ok(Default::default()),
    }
}

/// The number of the last change; 0: there was none.
pub(crate) fn last_change(rows: &impl Rows) -> Result<u64, RowsError> {
    let (prefix, end) = (key(CHANGE, &[]), change_key(u64::MAX));
    let last = rows.scan_back(&prefix, &end, 1)?;
    Ok(last.first().map_or(0, |(key, _)| number(key)))
}

/// The writes that make these changes; none when nothing changes. Of one network the last counts.
///
/// # Errors
/// When rows cannot be read; inside, when there would be too many bans.
pub(crate) fn evaluate(changes: &[Change], rows: &impl Rows) -> Result<Result<Vec<Write>, Full>, RowsError> {
    let (last_number, last) = last(rows)?;
    let wanted: BTreeMap<Network, Option<Until>> =
        changes.iter().map(|change| (change.network, change.banned)).collect();
    let (mut writes, mut made, mut bans) = (Vec::new(), Vec::new(), last.bans);
    for (network, banned) in wanted {
        let before = ban(rows, network)?;
        if before == banned {
            continue;
        }
        if let Some(end) = before.filter(|until| *until != Until::EVER) {
            writes.push(Write::Delete(end_key(end, network)));
        }
        match banned {
            Some(until) => {
                let row = proto::Ban {
                    until: form::until(until),
                };
                writes.push(Write::Put(network_key(network), row.encode_to_vec().into()));
                if until != Until::EVER {
                    writes.push(Write::Put(end_key(until, network), Bytes::new()));
                }
            }
            None => writes.push(Write::Delete(network_key(network))),
        }
        bans = bans + u64::from(banned.is_some()) - u64::from(before.is_some()).min(bans);
        made.push(form::change(&Change { network, banned }));
    }
    if bans > BANS_MAX && bans > last.bans {
        return Ok(Err(Full));
    }
    if made.is_empty() {
        return Ok(Ok(writes));
    }
    let total = last.total + made.len() as u64;
    let prefix = key(CHANGE, &[]);
    for (key, row) in rows.scan(&prefix, &prefix, FORGOTTEN)? {
        let row: proto::BanChanges = decode(row)?;
        if total - row.total.min(total) >= CHANGES_KEPT {
            writes.push(Write::Delete(key));
        }
    }
    let row = proto::BanChanges {
        changes: made,
        total,
        bans,
    };
    writes.push(Write::Put(change_key(last_number + 1), row.encode_to_vec().into()));
    Ok(Ok(writes))
}

/// Bans that have ended by then, as changes that lift them; at most `max`.
pub(crate) fn due(rows: &impl Rows, now: u64, max: usize) -> Result<Vec<Change>, RowsError> {
    let prefix = key(END, &[]);
    let mut lifted = Vec::new();
    for (key, _) in rows.scan(&prefix, &prefix, max)? {
        let (end, network) = key[prefix.len()..].split_first_chunk::<8>().ok_or_else(malformed)?;
        if u64::from_be_bytes(*end) > now {
            break;
        }
        let network = Network::from_bytes(network).ok_or_else(malformed)?;
        lifted.push(Change { network, banned: None });
    }
    Ok(lifted)
}

/// A part of what is wanted.
pub fn read(rows: &impl Rows, wanted: Wanted) -> Result<Part, RowsError> {
    match wanted {
        Wanted::Since(number) => changes_since(rows, number),
        Wanted::List(after) => list(rows, after),
    }
}

fn changes_since(rows: &impl Rows, known: u64) -> Result<Part, RowsError> {
    let newest = last_change(rows)?;
    let mut part = Part {
        number: newest,
        ..Part::default()
    };
    if known == newest {
        return Ok(part);
    }
    let next = known.saturating_add(1);
    let found = rows.scan(&key(CHANGE, &[]), &change_key(next), ROWS)?;
    if found.first().is_none_or(|(key, _)| number(key) != next) {
        part.forgotten = true;
        return Ok(part);
    }
    for (key, row) in found {
        part.number = number(&key);
        for change in decode::<proto::BanChanges>(row)?.changes {
            part.changes.push(form::read_change(&change).ok_or_else(malformed)?);
        }
        if part.changes.len() >= PART_MAX {
            break;
        }
    }
    part.more = part.number < newest;
    Ok(part)
}

fn list(rows: &impl Rows, after: Option<Network>) -> Result<Part, RowsError> {
    // First: what changes while the rows are read is told again.
    let number = last_change(rows)?;
    let prefix = key(NETWORK, &[]);
    let from = match after {
        Some(after) => [&network_key(after)[..], &[0]].concat().into(),
        None => prefix.clone(),
    };
    let found = rows.scan(&prefix, &from, PART_MAX)?;
    let more = found.len() == PART_MAX;
    let mut changes = Vec::with_capacity(found.len());
    for (key, row) in found {
        let network = Network::from_bytes(&key[prefix.len()..]).ok_or_else(malformed)?;
        let until = form::read_until(decode::<proto::Ban>(row)?.until);
        changes.push(Change {
            network,
            banned: Some(until),
        });
    }
    Ok(Part {
        number,
        changes,
        more,
        forgotten: false,
    })
}

fn ban(rows: &impl Rows, network: Network) -> Result<Option<Until>, RowsError> {
    let Some(row) = rows.row(&network_key(network))? else {
        return Ok(None);
    };
    Ok(Some(form::read_until(decode::<proto::Ban>(row)?.until)))
}

fn decode<M: Message + Default>(row: Bytes) -> Result<M, RowsError> {
    M::decode(row).map_err(|_| malformed())
}

fn malformed() -> RowsError {
    RowsError("a ban is malformed".to_owned())
}

fn network_key(network: Network) -> Key {
    key(NETWORK, &network.to_bytes())
}

fn end_key(Until(end): Until, network: Network) -> Key {
    key(END, &[&end.to_be_bytes()[..], &network.to_bytes()].concat())
}

fn change_key(number: u64) -> Key {
    key(CHANGE, &number.to_be_bytes())
}

/// Of a change, from its key.
fn number(key: &Key) -> u64 {
    key.last_chunk().map_or(0, |number| u64::from_be_bytes(*number))
}

fn key(kind: u8, rest: &[u8]) -> Key {
    let mut key = BytesMut::with_capacity(4 + rest.len());
    key.put_u16(SLOT);
    key.put_u8(TABLE);
    key.put_u8(kind);
    key.put_slice(rest);
    key.freeze()
}
