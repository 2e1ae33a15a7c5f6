//! Loading: a shard reads its rows into memory before it leads (`docs/decisions/0059-waking.md`).
//!
//! The tables that grow with the devices are read in slices. A follower that is about to be elected loads *ahead*, from the
//! rows as the entries in its log will leave them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use prost::Message;

use crate::engine::account::avatar;
use crate::engine::account::stored::{StoredCountRow, stored_count_key};
use crate::engine::account::uses::Uses;
use crate::engine::hooks::{Clients, TablesAhead};
use crate::engine::session::{Session, SessionRow};
use crate::engine::{Engine, Hooks, Io, Overload, Role, Router};
use crate::identity::SessionIdentity;
use crate::link::{Conn, EdgeId, NodeId, SessionId, Term};
use crate::rows::{Counted, Overlay, ReadAhead, damaged_row};
use crate::tables::Table;
use heronry_rows::{Batch, Key, RowsError, Value};
use heronry_xmpp::jid::{BareJid, FullJid};

/// Rows read in one slice, one page more or less.
const SLICE: usize = 2048;

/// The rows of one scan.
const PAGE: usize = 256;

/// How far a shard has come.
#[derive(Debug)]
pub(crate) struct Loading {
    /// The writes that were not applied when it began to load ahead.
    expected: Overlay,
    /// The tables to read before the next slot, the last one first, each with the key at which it goes on.
    tables: Vec<(Table, Vec<u8>)>,
    /// The tables that are read in each slot, in this order.
    of_slots: Vec<Table>,
    slots: Range<u16>,
    loaded: Loaded,
}

/// What the rows say about sessions of XMPP.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) rows: BTreeMap<SessionId, Box<Found>>,
    /// The edges that held them.
    pub(crate) edges: BTreeSet<EdgeId>,
    /// Ended sessions whose unavailable presence may not have reached all recipients.
    pub(crate) unavailables: Vec<(BareJid, SessionId)>,
}

/// A session that waits for its attachment.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) full: FullJid,
    pub(crate) row: SessionRow,
    pub(crate) account: FromAccount,
    pub(crate) has_queue: bool,
    /// Whether its account has stored messages.
    pub(crate) has_stored: bool,
}

/// What a session keeps of its account's row.
#[derive(Debug)]
pub(crate) struct FromAccount {
    blocks: bool,
    uses: Uses,
    identity: SessionIdentity,
    avatar: Option<String>,
}

impl Found {
    pub(crate) fn edge(&self) -> EdgeId {
        EdgeId {
            node: NodeId(self.row.edge_node),
            start: self.row.edge_start,
        }
    }

    pub(crate) fn conn(&self) -> Conn {
        Conn(self.row.conn)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.row.managed.as_ref().is_some_and(|managed| managed.lost)
    }
}

impl FromAccount {
    pub(crate) fn apply_to(self, session: &mut Session) {
        (session.blocks, session.uses, session.identity) = (self.blocks, self.uses, self.identity);
        // An edge attaches the presence as the device wrote it.
        if let Some(hash) = &self.avatar {
            session.presence = session
                .presence
                .take()
                .map(|presence| avatar::with_hash(presence, hash));
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Starts over in `term`, with what has been loaded ahead.
    pub(crate) fn begin(&mut self, term: Term, io: &mut Io<'_>) -> Result<(), RowsError> {
        if !(self.engine.is_following() && self.engine.is_loading()) {
            self.begin_loading(&[], io)?;
        }
        if let Some(successor) = self.engine.carried_over.successor_after(self.engine.term) {
            self.engine.outdate_sessions(successor);
        }
        if self.engine.split.is_sealed() {
            self.engine.stay_sealed(term, io);
            return Ok(());
        }
        (self.engine.term, self.engine.role) = (term, Role::Loading);
        self.engine.patience.said_at = io.elapsed;
        // A slice that was asked for as a follower may wait long for its turn.
        self.engine.is_recovering = false;
        self.load(io)?;
        if self.engine.is_loading() {
            // On a full core the next ticks come late.
            self.ask_for_patience(io);
        }
        Ok(())
    }

    /// See `Shard::load_ahead`.
    pub fn load_ahead(&mut self, unapplied: &[Batch], io: &mut Io<'_>) -> Result<(), RowsError> {
        if self.engine.is_following() {
            self.begin_loading(unapplied, io)?;
        }
        self.load(io)
    }

    /// Reads the next slice, if the shard is loading.
    pub(crate) fn load(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        let Some(mut loading) = self.engine.loading.take() else {
            return Ok(());
        };
        let is_done = self.load_slice(&mut loading, io).inspect_err(|_| self.forget())?;
        if is_done && !self.engine.is_following() {
            self.engine.overload = Overload::after_failover(io.elapsed);
            self.await_attachments(loading.loaded, io);
        } else {
            if !is_done {
                self.engine.recover_later(io);
            }
            self.engine.loading = Some(loading);
        }
        Ok(())
    }

    /// Forgets all, and reads what belongs to the shard as a whole. A sealed shard needs no more than a part of that.
    fn begin_loading(&mut self, unapplied: &[Batch], io: &mut Io<'_>) -> Result<(), RowsError> {
        self.forget();
        let mut expected = Overlay::default();
        for write in unapplied.iter().flat_map(|batch| &batch.writes) {
            expected.write(0, write);
        }
        let rows = expected.over(io.rows);
        let io = &io.reading(&rows);
        self.engine.load_split(io)?;
        self.engine.load_migrations(io)?;
        self.engine.load_holder(io)?;
        self.read_domains(io)?;
        self.read_policies(io)?;
        self.engine.load_owners(io)?;
        self.engine.load_things(io)?;
        self.engine.load_grants(io)?;
        self.engine.load_exclusions(io)?;
        self.engine.load_streams(io)?;
        self.engine.load_connections(io)?;
        self.load_restore(io)?;
        if !self.engine.split.is_sealed() {
            self.engine.read_federation_queues(io)?;
            self.clients().load(io)?;
            let TablesAhead { own, mut of_slots } = self.clients().tables_ahead();
            of_slots.extend([Table::Session, Table::Queue, Table::Unavailable]);
            let own_slot = self.engine.own_slot().number();
            self.engine.loading = Some(Box::new(Loading {
                expected,
                tables: own.into_iter().rev().map(|table| start_of(own_slot, table)).collect(),
                of_slots,
                slots: self.engine.config.map.slots_of(self.engine.id),
                loaded: Loaded::default(),
            }));
        }
        Ok(())
    }

    /// Returns whether everything is loaded.
    fn load_slice(&mut self, loading: &mut Loading, io: &mut Io<'_>) -> Result<bool, RowsError> {
        let view = loading.expected.over(io.rows);
        let rows = Counted::new(&view);
        // Sessions and their accounts are in the same order.
        let ahead = ReadAhead::new(&rows);
        let (io, mut slots) = (&io.reading(&ahead), 0);
        // The look at a slot does not count, so that a shard with few rows needs one step.
        while rows.read() - slots < SLICE {
            let Some((table, from)) = loading.tables.pop() else {
                let Some(slot) = loading.slots.next() else {
                    return Ok(true);
                };
                slots += 1;
                if !io.rows.scan(&slot.to_be_bytes(), &slot.to_be_bytes(), 1)?.is_empty() {
                    loading
                        .tables
                        .extend(loading.of_slots.iter().rev().map(|table| start_of(slot, *table)));
                } else {
                    self.engine.migrations.empty_slots += 1;
                }
                continue;
            };
            // Of a queue only the first row is read.
            let limit = if matches!(table, Table::Queue | Table::MqttQueue) {
                1
            } else {
                PAGE
            };
            let (page, mut next) = (io.rows.scan(&from[..PREFIX_BYTES], &from, limit)?, None);
            for (key, value) in &page {
                next = match table {
                    Table::Session | Table::Queue | Table::Unavailable => {
                        let taken = loading.loaded.take(table, (key, value), io);
                        taken.ok_or_else(|| damaged_row(key))?
                    }
                    _ => self.clients().load_row(table, (key, value), io)?,
                };
            }
            if let Some((last, _)) = page.get(limit - 1) {
                let next = next.map_or_else(|| [last, &[0][..]].concat(), Vec::from);
                loading.tables.push((table, next));
            }
        }
        Ok(false)
    }
}

impl Loaded {
    /// As [`Clients::load_row`]; `None` if the row is damaged.
    fn take(&mut self, table: Table, (key, value): (&Key, &Value), io: &Io<'_>) -> Option<Option<Key>> {
        if table == Table::Queue {
            let (queue, _order) = key.split_last_chunk::<8>()?;
            if let Some(found) = self.rows.get_mut(&split_session_key(queue)?.1) {
                found.has_queue = true;
            }
            return Some(Some([queue, &[0xff; 9]].concat().into()));
        }
        let (account, session) = split_session_key(key)?;
        let account = BareJid::parse(account).ok()?;
        if table == Table::Unavailable {
            self.unavailables.push((account, session));
            return Some(None);
        }
        let row = SessionRow::decode(&value[..]).ok()?;
        let known = Engine::account_in(io.rows, &account).ok().flatten().unwrap_or_default();
        let stored = io.rows.row(&stored_count_key(&account)).ok()?.unwrap_or_default();
        let found = Found {
            full: account.with_resource(&row.resource).ok()?,
            account: FromAccount {
                blocks: known.blocks,
                uses: known.uses.unwrap_or_default(),
                identity: SessionIdentity::of(known.identity).with(row.grant.as_deref()),
                avatar: known.avatar,
            },
            has_queue: false,
            has_stored: StoredCountRow::decode(stored).is_ok_and(|count| count.messages > 0),
            row,
        };
        self.edges.extend((found.row.detached_until == 0).then(|| found.edge()));
        self.rows.insert(session, Box::new(found));
        Some(None)
    }
}

impl Engine {
    /// Whether it has loaded rows, or is at it, and has not asked the edges to attach.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.loading.is_some()
    }
}

fn start_of(slot: u16, table: Table) -> (Table, Vec<u8>) {
    (table, table_prefix(slot, table).into())
}

/// The length of a [`table_prefix`].
const PREFIX_BYTES: usize = 3;

/// The prefix of the keys that a table has in a slot.
pub(crate) fn table_prefix(slot: u16, table: Table) -> [u8; PREFIX_BYTES] {
    let [high, low] = slot.to_be_bytes();
    [high, low, table as u8]
}

fn split_session_key(key: &[u8]) -> Option<(&str, SessionId)> {
    let rest = key.get(PREFIX_BYTES..)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let account = std::str::from_utf8(rest.get(..end)?).ok()?;
    Some((account, SessionId::from_bytes(rest.get(end + 1..)?)?))
}
