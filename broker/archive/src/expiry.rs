//! Expiry of archives. [`Table::ArchiveExpiry`] orders the series of a shard by class, domain and the time of their
//! oldest message, so the first row of a domain shows whether any series is due, under whatever retention is
//! configured.

use std::time::Duration;

use super::rows::ArchiveRow;
use super::{Archive, ArchiveService, Class, micros};
use heronry_broker_engine::engine::{Event, Io, Output, Transaction};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// How long after one sweep of the table the next begins.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Rows of the table that one tick looks at.
const ROWS_PER_TICK: usize = 32;

/// Expired rows wait for an eighth of their retention and no longer than this, so that one range deletion takes many.
const DELAY_MAX: Duration = Duration::from_hours(24);

/// How far the sweep of a shard is.
#[derive(Debug, Default)]
pub struct Expiry {
    /// When the next sweep begins, by [`Io::elapsed`].
    next: Duration,
    /// The key at which it goes on.
    from: Key,
}

/// The parts of a key of the table.
struct Oldest<'a> {
    class: Class,
    /// The key up to the end of the domain.
    group: &'a [u8],
    at: u64,
    owner: BareJid,
}

impl ArchiveService<'_> {
    /// Cuts the next series that are due.
    pub(crate) fn expire_archives(&mut self, io: &mut Io<'_>) {
        if io.elapsed < self.expiry.next || self.engine.restores_any() {
            return;
        }
        let mut transaction = Transaction::of_shard();
        *self.expiry = match self.sweep(&mut transaction.writes, io) {
            Ok(Some(from)) => Expiry { next: io.elapsed, from },
            Ok(None) | Err(_) => Expiry {
                next: io.elapsed + SWEEP_INTERVAL,
                from: Key::new(),
            },
        };
        self.engine.finish(transaction, io);
    }

    /// A slice of the sweep. Returns where the next one begins, unless this was the last.
    fn sweep(&self, writes: &mut Vec<Write>, io: &mut Io<'_>) -> Result<Option<Key>, StanzaError> {
        let rows = self.engine.rows(io);
        let prefix = shard_key(Table::ArchiveExpiry, self.engine.own_slot(), &[]);
        let mut from = self.expiry.from.clone().max(prefix.clone());
        for _ in 0..ROWS_PER_TICK {
            let Some((key, _)) = rows.scan(&prefix, &from, 1).map_err(unreadable)?.pop() else {
                return Ok(None);
            };
            from = [&key[..], &[0]].concat().into();
            let Some(oldest) = Oldest::of(&key, prefix.len()) else {
                continue;
            };
            let archive = Archive::new(&oldest.owner, &rows, self.engine.config(), io.now);
            let delay = micros(DELAY_MAX.min(archive.retention(oldest.class) / 8));
            if oldest.at.saturating_add(delay) >= archive.horizon(oldest.class) {
                from = [oldest.group, &[1]].concat().into();
            } else if let Ok(messages) = archive.expire(writes, oldest.class) {
                io.out.push(Output::Count(Event::Archive("expired", messages)));
            }
        }
        Ok(Some(from))
    }

    /// Enters the series of a restored archive into the table. `None`: `row` is not of [`Table::Archive`].
    pub(crate) fn restore_archive(
        &self,
        transaction: &mut Transaction,
        owner: &BareJid,
        row: &Value,
        io: &Io<'_>,
    ) -> Option<()> {
        let archive = Archive::new(owner, io.rows, self.engine.config(), io.now);
        for (class, series) in decode::<ArchiveRow>(row.clone()).ok()?.by_class() {
            transaction.put_bytes(archive.expiry_key(class, series.first.at), Value::new());
        }
        transaction.put_bytes(archive.key(), row.clone());
        Some(())
    }
}

/// The account or room that a key of the table names after its prefix.
pub fn owner_of_expiry(rest: &[u8]) -> Option<BareJid> {
    Oldest::of(rest, 0).map(|oldest| oldest.owner)
}

impl<'a> Oldest<'a> {
    fn of(key: &'a [u8], prefix_bytes: usize) -> Option<Self> {
        let (class, rest) = key.get(prefix_bytes..)?.split_first()?;
        let domain_bytes = rest.iter().position(|byte| *byte == 0)?;
        let (at, owner) = rest.get(domain_bytes + 1..)?.split_first_chunk()?;
        Some(Self {
            class: Class::of_number((*class).into())?,
            group: key.get(..prefix_bytes + 1 + domain_bytes)?,
            at: u64::from_be_bytes(*at),
            owner: BareJid::parse(std::str::from_utf8(owner).ok()?).ok()?,
        })
    }
}
