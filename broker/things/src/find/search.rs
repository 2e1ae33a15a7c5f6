//! Search for devices, one slice of a shard's committed rows at a time.
//!
//! There is no index, so that a login or a report pays nothing for it. Each slot is read in the order of its keys:
//! accounts, XMPP sessions, MQTT sessions, members of fleets.

use heronry_broker_engine::devices::conditions::{Conditions, Field, Invalid, Verdict};
use heronry_broker_engine::devices::{Found, FoundDevice, NamePart, Search};
use heronry_broker_engine::rows::{ReadAhead, unreadable};
use heronry_broker_engine::tables::{SHARD_SLOTS, Table, key};
use heronry_rows::{Rows, Value};
use heronry_xmpp::jid;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;
use heronry_xmpp::xep::iot::malformed;

use super::SESSIONS_MAX;
use super::device::{Device, names_in, session_prefixes};
use crate::Result;
use crate::index::after;

/// The tables of a slot that have devices, in the order of their numbers.
const TABLES: [Table; 4] = [Table::Account, Table::Session, Table::MqttSession, Table::MqttMember];

/// The [cost](ReadAhead::cost) after which a slice ends. Between two tables it ends after half of that.
const SLICE: usize = 2048;

/// Rows of one table that are read ahead at most.
const PAGE: usize = 48;

/// A slice while it is read.
struct Slice<'a> {
    search: &'a Search,
    part: NamePart,
    conditions: Conditions,
    fields: Vec<Field>,
    /// Whether the sessions of a fleet are found in the directory of their account's shard, and not where they are.
    needs_accounts: bool,
    rows: ReadAhead<'a>,
    devices: Vec<FoundDevice>,
    incomparable: u64,
}

/// Reads one slice. It may have to wait for the disk.
///
/// # Errors
/// `bad-request` for a condition or a field that is none, and `internal-server-error` if a row cannot be read.
pub fn search_devices(search: &Search, rows: &dyn Rows) -> Result<Found> {
    let refused = |Invalid(sentence)| malformed(sentence);
    let conditions = Conditions::parse(&search.conditions).map_err(refused)?;
    let fields: Vec<Field> = search
        .fields
        .iter()
        .map(|name| name.parse().map_err(refused))
        .collect::<Result<_>>()?;
    let needs_accounts = conditions.fields().chain(&fields).any(Field::is_of_account);
    let mut slice = Slice {
        search,
        part: NamePart::new(&search.part),
        conditions,
        fields,
        needs_accounts,
        rows: ReadAhead::with_pages_of(PAGE, rows),
        devices: Vec::new(),
        incomparable: 0,
    };
    let until = u16::try_from(search.until).map_or(SHARD_SLOTS, |until| until.min(SHARD_SLOTS));
    let tables = &TABLES[usize::from(search.is_online == Some(true))..TABLES.len() - usize::from(!needs_accounts)];
    let slots = Search::slot_of(&search.from).unwrap_or(until)..until;
    let prefixes = slots.flat_map(|slot| tables.iter().map(move |table| key(slot, *table, &[])));
    let mut next = None;
    for prefix in prefixes.filter(|prefix| search.from.starts_with(prefix) || search.from[..] < prefix[..]) {
        next = slice.read_table(&prefix)?;
        if next.is_some() {
            break;
        }
    }
    Ok(Found {
        devices: slice.devices,
        incomparable: slice.incomparable,
        next: next.unwrap_or_else(|| until.to_be_bytes().to_vec()),
    })
}

impl Slice<'_> {
    /// Reads one table of one slot. Returns the next key if the slice ends before the table does.
    fn read_table(&mut self, prefix: &[u8]) -> Result<Option<Vec<u8>>> {
        let mut from = prefix.max(&self.search.from[..]).to_vec();
        if self.rows.cost() >= SLICE / 2 {
            return Ok(Some(from));
        }
        while self.rows.cost() < SLICE && self.devices.len() < self.search.limit.max(1) as usize {
            let Some((key, row)) = self.rows.first(&from, |_| true).map_err(unreadable)? else {
                return Ok(None);
            };
            match self.device(&key, &row)? {
                Some((device, is_incomparable)) if is_incomparable == self.search.finds_incomparable => {
                    self.devices.push(device);
                }
                Some((_, is_incomparable)) => self.incomparable += u64::from(is_incomparable),
                None => {}
            }
            key[..].clone_into(&mut from);
            from.push(0);
        }
        Ok(Some(from))
    }

    /// The device of a row unless it fails the search, and whether its version cannot be compared.
    fn device(&self, key: &[u8], row: &Value) -> Result<Option<(FoundDevice, bool)>> {
        let (search, (account, resource)) = (self.search, names_in(key));
        let is_served = |(local, domain): (&str, &str)| {
            local != SERVICE_ACCOUNT && (search.domain.is_empty() || domain == search.domain)
        };
        let is_candidate = match Table::of_key(key) {
            _ if !account.split_once('@').is_some_and(is_served) => false,
            // Its resource is in the row.
            Some(Table::Session) => true,
            _ if !self.part.is_in(account, resource) => false,
            Some(Table::Account) => !self.has_sessions(account)?,
            _ => !self.needs_accounts || is_with_account(key),
        };
        if is_candidate
            && let Some(mut device) = Device::of_row(&self.rows, key, row, search.now)?
            && device.is_named(&self.part)
            && search.is_online.is_none_or(|wanted| wanted == device.is_online())
            && let verdict @ (Verdict::Met | Verdict::Incomparable(..)) =
                device.judge(&self.conditions, search.tests_secret_tags)?
            && !self.leaves_out(key, &device)?
        {
            return Ok(Some((device.found(&self.fields)?, verdict != Verdict::Met)));
        }
        Ok(None)
    }

    /// Whether sessions stand for an account.
    fn has_sessions(&self, account: &str) -> Result<bool> {
        for prefix in session_prefixes(account) {
            let (mut from, mut passed) = (prefix.clone(), 0);
            while passed < SESSIONS_MAX
                && let Some((key, row)) = self
                    .rows
                    .first(&from, |key| key.starts_with(&prefix))
                    .map_err(unreadable)?
            {
                match Device::of_row(&self.rows, &key, &row, self.search.now)? {
                    Some(session) if self.leaves_out(&key, &session)? => (from, passed) = (after(&key), passed + 1),
                    _ => return Ok(true),
                }
            }
        }
        Ok(false)
    }

    /// Only a search by name finds a session that a thing has left behind in its own shard.
    fn leaves_out(&self, key: &[u8], session: &Device<'_>) -> Result<bool> {
        Ok(self.search.part.is_empty() && is_with_account(key) && session.is_left_behind()?)
    }
}

/// Whether a row is in the slot of its account.
fn is_with_account(key: &[u8]) -> bool {
    Search::slot_of(key) == Some(jid::slot(names_in(key).0))
}
