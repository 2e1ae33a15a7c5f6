//! Browsing in a shard: how services answer an operator's [`Browse`](crate::browse::Browse), at once or by a scan.

use std::collections::VecDeque;
use std::fmt;

use crate::browse::{Browsed, Search};
use crate::engine::{Administered, Effect, Engine, Findings, Io, Transaction};
use crate::quotas::Quota;
use crate::rows::unreadable;
use crate::tables::{Table, key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::stanza::{Condition, ErrorType, StanzaError};

/// Rows that a search reads at once, and how often in one slice.
const ROWS: usize = 16;
const READS: usize = 64;

/// Rows after which a page of a search ends with its slot, however few of them it has.
const LOOKED_AT_MAX: usize = 4096;

/// Bytes after which a page ends.
pub const PAGE_BYTES: usize = 1 << 20;

type Result<T> = std::result::Result<T, StanzaError>;

/// Reads the next slice of committed rows into an answer, beside the shard's thread. Returns whether it was the last.
type Slice = dyn FnMut(&dyn Rows, &mut Browsed) -> Result<bool> + Send + Sync;

/// An answer that a scan completes.
pub(crate) struct Reading {
    pub(crate) found: Browsed,
    slice: Box<Slice>,
}

impl Reading {
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool> {
        (self.slice)(rows, &mut self.found)
    }
}

impl fmt::Debug for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reading").finish_non_exhaustive()
    }
}

impl Engine {
    /// Ends a transaction with the answer for an operator.
    pub fn answer_browse(
        &mut self,
        mut transaction: Transaction,
        ticket: u64,
        found: Result<Browsed>,
        io: &mut Io<'_>,
    ) {
        transaction.cause(Effect::Administered(ticket, administered(found)));
        self.finish(transaction, io);
    }

    /// As [`Self::answer_browse`], once all shards have done this one's durable effects.
    pub fn answer_browse_when_known(
        &mut self,
        mut transaction: Transaction,
        ticket: u64,
        found: Browsed,
        io: &mut Io<'_>,
    ) {
        let [answer, late] =
            [administered(Ok(found)), Administered::Unavailable].map(|it| Effect::Administered(ticket, it));
        self.answer_after_all_effects(&mut transaction, answer, late, io);
        self.finish(transaction, io);
    }

    /// Answers with what `slice` adds to `found`, in as many slices as it needs.
    pub fn browse_in_slices(
        &mut self,
        ticket: u64,
        found: Browsed,
        io: &mut Io<'_>,
        slice: impl FnMut(&dyn Rows, &mut Browsed) -> Result<bool> + Send + Sync + 'static,
    ) {
        let slice = Box::new(slice);
        self.scan_for_operator(ticket, Reading { found, slice }, io);
    }

    /// Answers with a page of the rows that a table has in the shard's slots. `take` adds a row to the answer if it is
    /// wanted, and returns the bytes that it has added.
    ///
    /// The next page begins after a wanted row or with a slot, so the cursor names nothing of another domain.
    pub fn browse_table(
        &mut self,
        ticket: u64,
        table: Table,
        search: &Search,
        io: &mut Io<'_>,
        take: impl Fn(&dyn Rows, &Key, Value, &mut Browsed) -> Result<Option<usize>> + Send + Sync + 'static,
    ) {
        let (mut from, mut wanted) = (search.from.clone(), search.limit);
        let first = from.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot));
        let slots = self.config().map.slots_of(self.id());
        let mut slots: VecDeque<u16> = slots.filter(|slot| *slot >= first).collect();
        let (mut looked_at, mut bytes) = (0, 0);
        self.browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
            for _ in 0..READS {
                let Some(slot) = slots.front() else { return Ok(true) };
                let prefix = key(*slot, table, &[]);
                if looked_at >= LOOKED_AT_MAX && from < prefix {
                    found.next = Some(prefix);
                    return Ok(true);
                }
                let read = rows.scan(&prefix, (&from).max(&prefix), ROWS).map_err(unreadable)?;
                if read.len() < ROWS {
                    slots.pop_front();
                }
                for (key, value) in read {
                    (from, looked_at) = (Key::from([&key[..], &[0]].concat()), looked_at + 1);
                    if let Some(added) = take(rows, &key, value, found)? {
                        (wanted, bytes) = (wanted.saturating_sub(1), bytes + added);
                        if wanted == 0 || bytes >= PAGE_BYTES {
                            found.next = Some(from.clone());
                            return Ok(true);
                        }
                    }
                }
            }
            Ok(false)
        });
    }
}

/// The result for what was found, or for the error of a service.
pub(crate) fn administered(found: Result<Browsed>) -> Administered {
    let browsed = match found {
        Ok(found) => found,
        Err(error) if matches!(error.condition, Condition::ItemNotFound | Condition::Gone) => {
            return Administered::Unknown;
        }
        Err(error) if error.type_ == ErrorType::Wait && Quota::of_error(&error).is_none() => {
            return Administered::Unavailable;
        }
        Err(error) => Browsed {
            refusal: Some(error.text.as_deref().map_or_else(|| error.to_string(), str::to_owned)),
            ..Browsed::default()
        },
    };
    Administered::Findings(Box::new(Findings {
        browsed: Some(browsed),
        ..Findings::default()
    }))
}
