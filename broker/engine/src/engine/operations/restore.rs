//! Restore of a backup into a new cluster, in steps that may be repeated.
//!
//! [`Table::on_restore`] decides how the rows of each table are treated. The sessions of a backup count as ended: no
//! device is connected, and their queues go to the account's store. The numbers of durable effects between shards begin
//! anew, so effects that were not done are sent again: subscriptions, whose states converge (RFC 6121 appendix A), and
//! updates for pubsub nodes. While a shard restores, it refuses logins and new accounts.
//!
//! All shards restore in the same order: the rows that accounts own, then the accounts, then effects and other pending
//! work. So no account exists before its data, and every effect finds its account.
//!
//! One domain takes the same steps in a running cluster. Its streams come last in their phase, as mere rows, and the shard
//! then starts over to load them.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use prost::Message;

use self::NotRestored::Damaged;
use crate::engine::account::management::AccountRow;
use crate::engine::account::stored::{StoredCountRow, StoredRow, is_storable, stored_count_key, stored_key};
use crate::engine::federation::queued_stanza;
use crate::engine::session::QueueRow;
use crate::engine::terms::loading::table_prefix;
use crate::engine::{Administered, Effect, Hooks, Io, Router, Service, Transaction};
use crate::link::Durable;
use crate::tables::RestorePlace;
use crate::tables::{Afterwards, OnRestore, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};
use heronry_xmpp::jid::{self, BareJid};
use heronry_xmpp::random;

/// The rows of unfinished work on pubsub nodes that are searched for a domain.
const LEFTOVERS: usize = 256;

/// A step of a restore, of one shard.
#[derive(Clone, PartialEq, Eq)]
pub enum Restore {
    /// Reports the phase, or whether a restore could begin: as [`Restore::Begin`], without beginning.
    Look {
        /// Names the backup.
        backup: u128,
    },
    /// Begins the restore, or reports its phase. Refused when there are accounts, or when another backup is being
    /// restored.
    Begin {
        /// Names the backup.
        backup: u128,
        /// The shard's clock advances to at least this time.
        at: Timestamp,
    },
    /// Restores rows. Rows that exist already, and rows of a finished phase, change nothing.
    Rows {
        /// Names the backup.
        backup: u128,
        /// The phase of the rows.
        phase: Phase,
        /// Rows that `place_of` assigns to this shard and phase. Together they must fit into an entry.
        rows: Arc<[(Key, Value)]>,
    },
    /// Begins a phase: all shards have all rows of the earlier ones.
    Advance {
        /// Names the backup.
        backup: u128,
        /// The phase that begins.
        to: Phase,
    },
    /// As [`Restore::Begin`] for one domain, and [`Administered::Exists`] if the shard has that. Not below feature level 25.
    BeginDomain {
        /// Names the backup.
        backup: u128,
        /// Without a time nothing begins, and the answer is [`Administered::Done`] if it could.
        at: Option<Timestamp>,
        /// The domain.
        domain: String,
    },
    /// A step of a standby. `Shard::administer` gives it to [`Router::administer_standby`].
    Standby(Box<crate::standby::Request>),
}

impl std::fmt::Debug for Restore {
    /// Rows hold keys and messages: they are counted, not shown.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Look { backup } => write!(f, "Look({backup:032x})"),
            Self::Begin { backup, at } => write!(f, "Begin({backup:032x}, {at:?})"),
            Self::Rows { backup, phase, rows } => write!(f, "Rows({backup:032x}, {phase:?}, {} rows)", rows.len()),
            Self::Advance { backup, to } => write!(f, "Advance({backup:032x}, {to:?})"),
            Self::BeginDomain { backup, at, domain } => write!(f, "BeginDomain({backup:032x}, {at:?}, {domain})"),
            Self::Standby(request) => write!(f, "Standby({})", request.turn),
        }
    }
}

/// The phase of a restore. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Phase {
    /// The rows that accounts own are restored.
    Belongings = 0,
    /// The accounts are restored.
    Accounts = 1,
    /// Effects that were not done are sent again, and the remaining state of shards is restored.
    Effects = 2,
    /// The restore is complete: devices may log in.
    Done = 3,
}

impl Phase {
    /// The phase of that number.
    pub const fn from_number(number: u32) -> Option<Self> {
        Some(match number {
            0 => Self::Belongings,
            1 => Self::Accounts,
            2 => Self::Effects,
            3 => Self::Done,
            _ => return None,
        })
    }

    /// The next phase; `Done` stays.
    #[must_use]
    pub const fn next(self) -> Self {
        match self {
            Self::Belongings => Self::Accounts,
            Self::Accounts => Self::Effects,
            Self::Effects | Self::Done => Self::Done,
        }
    }
}

/// Which backup a shard restores, or has restored.
#[derive(Clone, PartialEq, prost::Message)]
struct RestoredRow {
    #[prost(bytes = "vec", tag = "1")]
    backup: Vec<u8>,
    /// [`Phase`].
    #[prost(uint32, tag = "2")]
    phase: u32,
    /// The key of the last effect that has been sent again. Effects come in the order of their keys.
    #[prost(bytes = "bytes", tag = "60")]
    last_effect: Key,
    /// The domain, if only that is restored.
    #[prost(string, optional, tag = "61")]
    domain: Option<String>,
    /// Its streams that have rows here and may be in no catalog yet, during the first phase.
    #[prost(uint64, repeated, tag = "62")]
    streams: Vec<u64>,
}

impl<H: Hooks> Router<'_, H> {
    /// Carries out a step.
    pub(crate) fn restore(&mut self, ticket: u64, step: Restore, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let loads_streams = self.engine.restores_domain()
            && matches!(
                step,
                Restore::Advance {
                    to: Phase::Accounts,
                    ..
                }
            );
        let result = match step {
            Restore::Look { backup } => self.look_at_restore(backup, io),
            Restore::Begin { backup, at } => self.begin_restore(&mut transaction, backup, at, io),
            Restore::Rows { backup, phase, rows } => self.restore_rows(&mut transaction, backup, phase, &rows, io),
            Restore::Advance { backup, to } => self.advance_restore(&mut transaction, backup, to, io),
            Restore::BeginDomain { backup, at, domain } => self.begin_domain(&mut transaction, backup, at, domain, io),
            Restore::Standby(_) => Ok(Administered::Unavailable),
        };
        let result = result.unwrap_or_else(|error| {
            tracing::error!(%error, "a backup cannot be restored");
            transaction.writes.clear();
            transaction.effects.clear();
            Administered::Unavailable
        });
        transaction.cause(Effect::Administered(ticket, result));
        if loads_streams && !transaction.writes.is_empty() {
            transaction.cause(Effect::StartOver);
        }
        self.finish(transaction, io);
    }

    fn begin_restore(
        &mut self,
        transaction: &mut Transaction,
        backup: u128,
        at: Timestamp,
        io: &mut Io<'_>,
    ) -> Result<Administered, RowsError> {
        let looked = self.look_at_restore(backup, io)?;
        if looked == Administered::Restoring(Phase::Belongings) {
            if let Some(gateways) = self.engine.config.gateway_account() {
                let Some(gateways) = self.engine.if_awake(gateways, io) else {
                    return Ok(Administered::Unavailable);
                };
                self.end_gateway_sessions(transaction, &gateways, io);
            }
            self.engine.clock = self.engine.clock.max(at.0);
            self.note_restore(transaction, backup, Phase::Belongings);
        }
        Ok(looked)
    }

    fn begin_domain(
        &mut self,
        transaction: &mut Transaction,
        backup: u128,
        at: Option<Timestamp>,
        domain: String,
        io: &Io<'_>,
    ) -> Result<Administered, RowsError> {
        let config = &self.engine.config;
        let exists = config.tenants.of(&domain).is_some()
            || config.policies.version_of(&domain) > 0
            || self.engine.catalogs().of(&domain).next().is_some();
        Ok(match (self.restored(io)?, at) {
            (Some((known, phase)), _) if known == backup => Administered::Restoring(phase),
            _ if self.engine.restores_any() => Administered::OtherRestore,
            _ if exists => Administered::Exists,
            _ if self.still_deletes(&domain, io)? => Administered::Unavailable,
            (_, None) => Administered::Done,
            (_, Some(at)) => {
                self.engine.advance_clock(at.0);
                Arc::make_mut(&mut self.engine.config).tenants.restored = Some(domain);
                self.note_restore(transaction, backup, Phase::Belongings);
                Administered::Restoring(Phase::Belongings)
            }
        })
    }

    /// Whether the work that a domain's removal has left might delete rows that come back.
    fn still_deletes(&self, domain: &str, io: &Io<'_>) -> Result<bool, RowsError> {
        let prefix = shard_key(Table::PubsubLeftover, self.engine.own_slot(), &[]);
        let leftovers = self.engine.rows(io).scan(&prefix, &prefix, LEFTOVERS)?;
        let names_it = |row: &Value| row.windows(domain.len().max(1)).any(|it| it == domain.as_bytes());
        Ok(leftovers.len() == LEFTOVERS
            || leftovers.iter().any(|(_, row)| names_it(row))
            || self.engine.departing.iter().any(|account| account.domain() == domain))
    }

    /// A domain is removed: its restore is given up, and the same backup may bring it again. Returns whether the shard
    /// has to start over first.
    pub(crate) fn forget_restore_of(&mut self, domain: &str, io: &mut Io<'_>) -> Result<bool, RowsError> {
        let Some(row) = self
            .restored_row(io)?
            .filter(|row| row.domain.as_deref() == Some(domain))
        else {
            return Ok(false);
        };
        let (mut transaction, is_open) = (Transaction::of_shard(), self.engine.restores_domain());
        if is_open {
            // The first shard may lack streams that this one has, and would not remove them.
            self.engine.discard_streams(&mut transaction, domain, row.streams);
            transaction.cause(Effect::StartOver);
        }
        self.follow_restore(None);
        self.note_restore(&mut transaction, u128::MAX, Phase::Done);
        self.finish(transaction, io);
        Ok(is_open)
    }

    fn look_at_restore(&self, backup: u128, io: &Io<'_>) -> Result<Administered, RowsError> {
        Ok(match self.restored(io)? {
            Some((known, phase)) if known == backup => Administered::Restoring(phase),
            Some((_, phase)) if phase != Phase::Done => Administered::OtherRestore,
            _ if self.has_accounts(io)? => Administered::HasAccounts,
            _ => Administered::Restoring(Phase::Belongings),
        })
    }

    fn advance_restore(
        &mut self,
        transaction: &mut Transaction,
        backup: u128,
        to: Phase,
        io: &Io<'_>,
    ) -> Result<Administered, RowsError> {
        match self.restored(io)? {
            Some((known, phase)) if known == backup => {
                if phase == Phase::Belongings && to > phase && !self.engine.restores_domain() {
                    self.engine.load_parts(io)?;
                }
                if phase < to && to == Phase::Done {
                    self.engine.share_owners_anew(transaction);
                }
                if phase < to {
                    self.note_restore(transaction, backup, to);
                }
                Ok(Administered::Restoring(phase.max(to)))
            }
            _ => Ok(Administered::OtherRestore),
        }
    }

    fn note_restore(&mut self, transaction: &mut Transaction, backup: u128, phase: Phase) {
        let row = RestoredRow {
            backup: backup.to_be_bytes().to_vec(),
            phase: phase as u32,
            last_effect: Key::new(),
            domain: self.engine.config.tenants.restored.clone(),
            streams: Vec::new(),
        };
        transaction.put(self.restored_key(), &row);
        self.follow_restore(Some(row));
    }

    fn follow_restore(&mut self, row: Option<RestoredRow>) {
        let engine = &mut *self.engine;
        let is_open = |row: &RestoredRow| row.phase != Phase::Done as u32;
        engine.is_restored = row.as_ref().is_some_and(|row| row.domain.is_some() || !is_open(row));
        engine.restoring = engine.is_dormant() || (row.is_some() && !engine.is_restored);
        let domain = row.filter(is_open).and_then(|row| row.domain);
        if engine.config.tenants.restored != domain {
            Arc::make_mut(&mut engine.config).tenants.restored = domain;
        }
    }

    fn restore_rows(
        &mut self,
        transaction: &mut Transaction,
        backup: u128,
        phase: Phase,
        rows: &[(Key, Value)],
        io: &mut Io<'_>,
    ) -> Result<Administered, RowsError> {
        match self.restored(io)? {
            Some((known, now)) if known == backup && now == phase => {}
            Some((known, now)) if known == backup && now > phase => return Ok(Administered::Restoring(now)),
            _ => return Ok(Administered::OtherRestore),
        }
        match self.restore_chunk(transaction, phase, rows, io) {
            Ok(()) => Ok(Administered::Restoring(phase)),
            Err(NotRestored::Unreadable(error)) => Err(error),
            Err(Damaged) => {
                transaction.take_back(&self.restored_key());
                Ok(Administered::NotRows)
            }
        }
    }

    /// The services take their rows, and the rest is the engine's.
    fn restore_chunk(
        &mut self,
        transaction: &mut Transaction,
        phase: Phase,
        rows: &[(Key, Value)],
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        let is_ours =
            |place: RestorePlace| place.phase == phase && place.shard.is_none_or(|shard| shard == self.engine.id);
        if !rows.iter().all(
            |(key, value)| matches!((self.engine.services.place_of)(key, value, &self.engine.config.map), Ok(Some(place)) if is_ours(place)),
        ) {
            return Err(Damaged);
        }
        let sent_through = self.note_effects(transaction, rows, io)?;
        // A chunk may come twice, and an effect is sent once.
        let mut rows = rows
            .iter()
            .filter(|(key, _)| !is_effect(key) || *key > sent_through)
            .collect();
        self.services().restore(transaction, &mut rows, io)?;
        let (mut seen, mut stored) = (HashSet::new(), BTreeMap::new());
        for (key, value) in rows {
            match phase {
                Phase::Belongings if is_queued_for_component(key) => {}
                Phase::Belongings => self.restore_belonging(transaction, &mut stored, &mut seen, key, value, io)?,
                Phase::Accounts => self.restore_account(transaction, key, value, io)?,
                Phase::Effects => self.restore_afterwards(transaction, key, value, io).ok_or(Damaged)?,
                Phase::Done => return Err(Damaged),
            }
        }
        for (account, more) in stored {
            let key = stored_count_key(&account);
            let row = self.engine.overlay.over(io.rows).row(&key)?;
            let row = row.and_then(|row| StoredCountRow::decode(row).ok()).unwrap_or_default();
            let messages = row.messages.saturating_add(more.messages);
            let bytes = row.bytes.saturating_add(more.bytes);
            transaction.put(key, &StoredCountRow { messages, bytes });
        }
        Ok(())
    }

    /// Notes the effects among these rows as sent, so that a step that is repeated sends no message twice, and the streams of a
    /// domain. Returns the key of the last effect of the steps before.
    fn note_effects(
        &self,
        transaction: &mut Transaction,
        rows: &[(Key, Value)],
        io: &Io<'_>,
    ) -> Result<Key, RowsError> {
        let mut row = self.restored_row(io)?.unwrap_or_default();
        let before = row.last_effect.clone();
        let is_of_part = |key: &&Key| Table::of_key(key).is_some_and(|table| table.on_restore() == OnRestore::WithPart);
        for part in rows
            .iter()
            .map(|(key, _)| key)
            .filter(is_of_part)
            .filter_map(|key| crate::engine::streams::rows::part_in(key))
        {
            if row.domain.is_some() && !row.streams.contains(&part.stream) {
                row.streams.push(part.stream);
                transaction.replace(self.restored_key(), &row);
            }
        }
        let effects = rows.iter().map(|(key, _)| key).filter(|key| is_effect(key));
        if let Some(last) = effects.max().filter(|last| **last > before) {
            row.last_effect = last.clone();
            transaction.put(self.restored_key(), &row);
        }
        Ok(before)
    }

    /// Restores a row that an account owns. A queued message goes to the account's store.
    fn restore_belonging(
        &mut self,
        transaction: &mut Transaction,
        stored: &mut BTreeMap<BareJid, StoredCountRow>,
        seen: &mut HashSet<Key>,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        let account = restored_account(key).ok_or(Damaged)?;
        let (key, row) = match Table::of_key(key) {
            Some(Table::Queue) => {
                let row = QueueRow::decode(value.clone()).map_err(|_| Damaged)?;
                let stanza = row.stanza().ok_or(Damaged)?;
                if !is_storable(&stanza) {
                    // The sender's session has ended too, so no error is returned.
                    return Ok(());
                }
                let (stanza, at, id) = (stanza.encode(), row.at, random::token(io.random));
                (stored_key(&account, Timestamp(at)), StoredRow { stanza, at, id })
            }
            Some(Table::ThingAccess) => return self.engine.restore_owner(value, io).ok_or(Damaged),
            Some(Table::Stored) => (key.clone(), StoredRow::decode(value.clone()).map_err(|_| Damaged)?),
            _ => {
                transaction.put_bytes(key.clone(), value.clone());
                return Ok(());
            }
        };
        // Later messages are stored behind this one.
        self.engine.clock = self.engine.clock.max(row.at);
        if seen.insert(key.clone()) && self.engine.overlay.over(io.rows).row(&key)?.is_none() {
            let count = stored.entry(account).or_default();
            count.messages += 1;
            count.bytes += row.size();
            transaction.put(key, &row);
        }
        Ok(())
    }

    fn restore_account(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        let account = restored_account(key).ok_or(Damaged)?;
        let mut row = AccountRow::decode(value.clone()).map_err(|_| Damaged)?;
        if self
            .engine
            .account(&account, io)?
            .is_none_or(|held| held.is_placeholder() && held.created() == row.created())
        {
            self.engine.share_restored_roles(&account, &mut row, io);
            self.engine.clock = self.engine.clock.max(row.version);
            self.engine.pipeline.will_write(account.as_str());
            transaction.put(key.clone(), &row);
            let holders = Vec::from_iter(row.shared_roles.as_deref().cloned());
            self.engine.announce_roles(transaction, holders, io);
            if row.is_delegated {
                self.engine
                    .report_identity(transaction, &account, row.identity.as_ref(), io);
            }
        }
        Ok(())
    }

    /// Returns `None` if the row is not valid in this phase.
    fn restore_afterwards(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) -> Option<()> {
        match Table::of_key(key)? {
            Table::Outbox => match Durable::decode(value.clone())? {
                Durable::Stanza(stanza) => self.engine.durably(transaction, stanza, io),

                Durable::Gone(account) => {
                    self.engine.dismiss_admin(transaction, &account, io);
                    self.dismiss_domain_admin(transaction, &account);
                    self.engine.departs(transaction, account);
                }
                _ => return None,
            },
            Table::FederationQueue => self.engine.durably(transaction, Arc::new(queued_stanza(value)?), io),

            Table::Connection => self.engine.restore_connection(transaction, (key, value), io)?,
            Table::AccessList => self.engine.restore_access_list(transaction, key, value)?,
            Table::ApiKey | Table::Audit | Table::RevokedCertificate => {
                self.restore_access(transaction, key, value, io);
            }
            Table::Exclusion => self.engine.restore_exclusion(transaction, key, value, io)?,
            Table::Domain => self.restore_domain(transaction, key, value)?,
            Table::Policy => self.restore_policy(transaction, key, value, io)?,
            Table::Notice => self.administration().restore_notice(transaction, key, value)?,

            Table::PubsubDeparting => self.engine.restore_departing(transaction, key)?,

            _ => return None,
        }
        Some(())
    }

    /// Reads whether a restore is unfinished, during which logins are refused.
    pub(crate) fn load_restore(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.restored_row(io).map(|row| self.follow_restore(row))
    }

    fn restored_row(&self, io: &Io<'_>) -> Result<Option<RestoredRow>, RowsError> {
        let row = self.engine.overlay.over(io.rows).row(&self.restored_key())?;
        row.map(RestoredRow::decode).transpose().map_err(|_| unreadable())
    }

    fn restored(&self, io: &Io<'_>) -> Result<Option<(u128, Phase)>, RowsError> {
        let read = |row: RestoredRow| {
            let backup = u128::from_be_bytes(row.backup.try_into().ok()?);
            Some((backup, Phase::from_number(row.phase)?))
        };
        self.restored_row(io)?
            .map(|row| read(row).ok_or_else(unreadable))
            .transpose()
    }

    pub(crate) fn has_accounts(&self, io: &Io<'_>) -> Result<bool, RowsError> {
        let view = self.engine.overlay.over(io.rows);
        for slot in self.engine.config.map.slots_of(self.engine.id) {
            let prefix = table_prefix(slot, Table::Account);
            // Gateways create their account by themselves.
            let is_gateway = |key: &[u8]| {
                restored_account(key).is_some_and(|account| self.engine.config.is_gateway(&account.into()))
            };
            if view.scan(&prefix, &prefix, 2)?.iter().any(|(key, _)| !is_gateway(key)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn restored_key(&self) -> Key {
        shard_key(Table::Restored, self.engine.own_slot(), &[])
    }
}

fn unreadable() -> RowsError {
    RowsError("what is restored cannot be read".to_owned())
}

/// Whether a row is sent again as an effect instead of being written.
fn is_effect(key: &[u8]) -> bool {
    Table::of_key(key).is_some_and(|table| table.on_restore() == OnRestore::Afterwards(Afterwards::Effects))
}

/// The account that owns a row.
pub fn restored_account(key: &[u8]) -> Option<BareJid> {
    row_owner(key).filter(|owner| owner.local().is_some())
}

/// Whether a row waits for a connection of a component. It is left out: nothing is stored for a component that is away.
fn is_queued_for_component(key: &[u8]) -> bool {
    Table::of_key(key) == Some(Table::Queue) && row_owner(key).is_some_and(|owner| owner.local().is_none())
}

/// The account or domain that a key begins with, if the key is in its slot.
fn row_owner(key: &[u8]) -> Option<BareJid> {
    let rest = key.get(3..)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let account = BareJid::parse(std::str::from_utf8(rest.get(..end)?).ok()?).ok()?;
    let slot = key.first_chunk::<2>()?;
    (jid::slot(account.as_str()).to_be_bytes() == *slot).then_some(account)
}

/// Why rows of a backup were not restored.
#[derive(Debug)]
pub enum NotRestored {
    /// A row is not what its table holds.
    Damaged,
    /// The store cannot be read.
    Unreadable(RowsError),
}

impl From<RowsError> for NotRestored {
    fn from(error: RowsError) -> Self {
        Self::Unreadable(error)
    }
}
