//! Account listings: counts or lists the accounts of a shard for an administrator (XEP-0133 §4.13, §4.14, §4.18,
//! §4.19), a slice of rows at a time.

use crate::engine::account::commands::administration::{Outcome, Users};
use crate::engine::operations::scans::Subject;
use crate::engine::session::Receipt;
use crate::engine::{Engine, Io};
use crate::link::Forward;
use crate::rows::unreadable;
use crate::tables::Table;
use heronry_rows::{Key, Rows};
use heronry_xmpp::stanza::StanzaError;

/// Rows and empty slots that are looked at in one slice.
const SLICE: usize = 256;

/// Accounts of a shard that are counted exactly. A larger number is estimated from the slots read so far, since
/// addresses are spread evenly.
const COUNTED: usize = 2000;

/// A count or listing of accounts, and its progress.
#[derive(Debug)]
pub(crate) struct AccountListing {
    users: Users,
    table: Table,
    wanted: Wanted,
    /// How the keys of the accounts end that count.
    suffix: String,
    slots: Vec<u16>,
    /// Slots that have been looked at.
    done: usize,
    /// The last row that was read in the current slot.
    last: Option<Key>,
}

#[derive(Debug)]
enum Wanted {
    /// How many there are.
    Number(usize),
    /// Their addresses, up to so many.
    Addresses(Vec<String>, usize),
}

impl AccountListing {
    /// Counts accounts in these slots. `None` for classes that depend on sessions instead of rows.
    pub(crate) fn count(users: Users, slots: Vec<u16>) -> Option<Self> {
        Self::of(users, slots, Wanted::Number(0))
    }

    /// Lists up to `max` accounts. `None` for classes that depend on sessions instead of rows.
    pub(crate) fn list(users: Users, slots: Vec<u16>, max: usize) -> Option<Self> {
        Self::of(users, slots, Wanted::Addresses(Vec::new(), max))
    }

    /// Limits it to the accounts of a domain, if there is one.
    pub(crate) fn of_domain(mut self, domain: Option<&str>) -> Self {
        self.suffix = domain.map(|domain| format!("@{domain}\0")).unwrap_or_default();
        self
    }

    fn of(users: Users, slots: Vec<u16>, wanted: Wanted) -> Option<Self> {
        let table = match users {
            Users::Registered => Table::Account,
            Users::Disabled => Table::Disabled,
            Users::Online | Users::Active | Users::Idle => return None,
        };
        Some(Self {
            users,
            table,
            wanted,
            suffix: String::new(),
            slots,
            done: 0,
            last: None,
        })
    }

    /// Reads the next slice of rows, and returns whether it was the last.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        let mut left = SLICE;
        while let Some(slot) = self.slots.get(self.done).filter(|_| !self.is_enough()) {
            if left == 0 {
                return Ok(false);
            }
            let prefix = [&slot.to_be_bytes()[..], &[self.table as u8]].concat();
            let last = self.last.as_ref();
            let from = last.map_or_else(|| prefix.clone(), |last| [&last[..], &[0]].concat());
            let page = rows.scan(&prefix, &from, left).map_err(unreadable)?;
            let is_last = page.len() < left;
            left = left.saturating_sub(page.len().max(1));
            for (key, _) in page {
                match &mut self.wanted {
                    _ if !key.ends_with(self.suffix.as_bytes()) => {}
                    Wanted::Number(number) => *number += 1,
                    Wanted::Addresses(addresses, max) if addresses.len() < *max => addresses.extend(address(&key)),
                    Wanted::Addresses(..) => {}
                }
                self.last = Some(key);
            }
            if is_last {
                self.done += 1;
                self.last = None;
            }
        }
        Ok(true)
    }

    fn is_enough(&self) -> bool {
        match &self.wanted {
            // A slot is counted to its end, because the estimate needs whole slots.
            Wanted::Number(number) => *number >= COUNTED && self.last.is_none(),
            Wanted::Addresses(addresses, max) => addresses.len() >= *max,
        }
    }

    /// The count or the list.
    pub(crate) fn outcome(self) -> Outcome {
        let mut outcome = Outcome::default();
        let (number, addresses) = self.users.fields();
        match self.wanted {
            Wanted::Number(counted) => {
                let all = counted * self.slots.len() / self.done.max(1);
                outcome.add_field(number, all.to_string());
            }
            Wanted::Addresses(listed, _) => {
                outcome.fields.insert(addresses.to_owned(), listed);
            }
        }
        outcome
    }
}

/// The address in the key of an account's row, which ends with a zero byte.
fn address(key: &Key) -> Option<String> {
    let address = key.get(3..key.len().checked_sub(1)?)?;
    String::from_utf8(address.to_vec()).ok()
}

impl Subject for AccountListing {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        self.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        let result = request.stanza.result(Some(&self.outcome().to_element()));
        engine.reply(receipt, Some(result), io);
    }
}
