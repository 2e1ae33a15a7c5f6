//! Bans as writes: rows of the last slot, with the network as text in the key and the end in seconds as the value.

use heronry_cluster::{
    Key, Write,
    bans::{CHANGES_MAX, Change, Until, Wanted},
    member::Member,
};

use crate::{Error, Result, error::unavailable};

const SLOT: [u8; 2] = [u8::MAX; 2];

/// Whether a write is about bans.
pub(crate) fn is_ban(write: &Write) -> bool {
    write.key().starts_with(&SLOT)
}

/// The write that lifts all bans.
pub(crate) fn lifting() -> Write {
    Write::DeleteRange(Key::from_static(&SLOT), Key::from_static(&[u8::MAX; 3]))
}

pub(crate) fn write_of(change: &Change) -> Write {
    let key = [&SLOT[..], change.network.to_string().as_bytes()].concat().into();
    match change.banned {
        Some(until) => Write::Put(key, until.0.to_be_bytes().to_vec().into()),
        None => Write::Delete(key),
    }
}

/// All bans, and the number of a change that they include.
pub(crate) async fn all(member: &Member) -> Result<(Vec<Change>, u64)> {
    let (mut all, mut number) = (Vec::<Change>::new(), None);
    loop {
        let part = member.bans(Wanted::List(all.last().map(|ban| ban.network))).await;
        let part = part.map_err(unavailable)?;
        let number = *number.get_or_insert(part.number);
        all.extend(part.changes);
        if !part.more {
            return Ok((all, number));
        }
    }
}

/// The next changes after the one with this number, and the number of the last of them.
pub(crate) async fn since(member: &Member, known: u64) -> Result<(Vec<Write>, u64)> {
    let part = member.bans(Wanted::Since(known)).await.map_err(unavailable)?;
    let (changes, number) = if part.forgotten {
        all(member).await?
    } else {
        (part.changes, part.number)
    };
    let writes = part
        .forgotten
        .then(lifting)
        .into_iter()
        .chain(changes.iter().map(write_of));
    Ok((writes.collect(), number))
}

/// Changes the bans of a cluster as the writes say.
pub(crate) async fn apply(member: &Member, writes: Vec<Write>) -> Result<()> {
    let mut changes = Vec::new();
    for write in writes {
        if matches!(write, Write::DeleteRange(..)) {
            changes = all(member).await?.0;
            changes.iter_mut().for_each(|change| change.banned = None);
        } else {
            changes.push(change_of(&write).ok_or_else(|| Error::Damaged("a ban cannot be read".to_owned()))?);
        }
    }
    for changes in changes.chunks(CHANGES_MAX) {
        member.change_bans(changes).await.map_err(unavailable)?;
    }
    Ok(())
}

fn change_of(write: &Write) -> Option<Change> {
    let network = std::str::from_utf8(&write.key()[SLOT.len()..]).ok()?.parse().ok()?;
    let banned = match write {
        Write::Put(_, until) => Some(Until(u64::from_be_bytes(*until.first_chunk()?))),
        _ => None,
    };
    Some(Change { network, banned })
}
