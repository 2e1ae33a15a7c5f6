//! Waking of XMPP accounts (`docs/decisions/0059-waking.md`).
//!
//! A new leader has no sessions in memory, and every account *sleeps*. A step that names an account reads its session rows.
//! If there are any, the account *waits* until the state of each session is known, from [its edge](super::attach) or from
//! [another replica](super::former_leader). The router then [takes it up](super::taking_over), and evaluates the
//! [work](super::waiting) that has waited for it. A background pass wakes all other accounts. No account goes back to sleep,
//! so the [`Takeover`] is dropped after the pass.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;

use super::former_leader::FormerLeaders;
use super::loading::{PREFIX_BYTES, table_prefix};
use super::waiting::Work;
use crate::engine::session::{SessionRow, session_key};
use crate::engine::{BatchNo, Effect, Engine, Io};
use crate::identity::LoginGrant;
use crate::link::{Attachment, Conn, EdgeId, NodeId, SessionId, ShardId};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{self, BareJid, FullJid};

/// Rows that one slice of the pass reads.
const PASS_ROWS: usize = 256;

/// Slots that one slice of the pass looks at.
const PASS_SLOTS: usize = 1024;

/// The pass pauses while so many accounts wait.
const WAITING_MAX: usize = 512;

/// The state of a term until all its accounts are awake.
#[derive(Debug)]
pub(crate) struct Takeover {
    pub(super) began: Duration,
    /// The accounts that wait, or whose work has not all been evaluated.
    pub(super) accounts: HashMap<Arc<str>, Waiting>,
    /// The account of each of their sessions.
    pub(super) by_session: HashMap<SessionId, Arc<str>>,
    /// How many of those accounts have a session whose state is unknown.
    pub(super) incomplete: usize,
    /// The accounts that can be taken up, and that a step has named.
    pub(super) urgent: VecDeque<Arc<str>>,
    /// The others that can be taken up.
    pub(super) idle: VecDeque<Arc<str>>,
    /// The account whose work is being evaluated.
    pub(super) current: Option<Arc<str>>,
    /// For each shard, a durable effect that waits for an account, and the later work from that shard.
    pub(super) lanes: BTreeMap<ShardId, VecDeque<Work>>,
    /// The work that needs all accounts.
    pub(super) after_pass: VecDeque<Work>,
    /// The number of works in the queues of accounts and in the lanes.
    pub(super) works: usize,
    /// The last tick at which there was none.
    pub(super) without_work_at: Duration,
    pub(super) replicas: FormerLeaders,
    /// The last batch of the last background slice.
    pub(super) batch: BatchNo,
    /// The pass begins with the first tick, after the work that has waited for a leader.
    pub(super) has_ticked: bool,
    /// The slots that the pass has not finished.
    slots: Range<u16>,
    /// The table and the key at which the pass goes on in the first of them.
    cursor: Option<(Table, Key)>,
    /// Sessions that have ended in this term. An open transaction may not have deleted their rows yet.
    pub(super) ended: HashSet<SessionId>,
}

/// An account that has been named and is not awake yet.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) account: BareJid,
    /// Oldest first. Empty once they are taken up.
    pub(super) sessions: Vec<Found>,
    /// The ids of those sessions, also afterwards.
    pub(super) ids: Vec<SessionId>,
    pub(super) work: VecDeque<Work>,
    pub(super) is_urgent: bool,
    /// Whether a service has taken its devices for absent meanwhile.
    pub(super) was_missed: bool,
}

/// A session of a former term.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) id: SessionId,
    pub(super) full: FullJid,
    pub(super) row: SessionRow,
    pub(super) state: State,
}

/// What is known of a session besides its row.
#[derive(Debug)]
pub(super) enum State {
    /// Its edge has not answered.
    Pulled,
    /// Its edge does not have it, and the other replicas have not answered.
    Missing,
    /// It is detached, so its row says all.
    Detached,
    /// Its connection will repeat the request to bind or resume it.
    Asking,
    /// Its edge holds it.
    Attached(Box<Attachment>),
    /// Its edge has attached it, and has died since.
    Orphaned(Box<Attachment>),
    /// A replica knows it in place of its edge.
    Known(Box<Attachment>),
    /// Its device has seen nothing since a resumption or a save has written its row.
    AsInRow,
    /// Its counters are lost.
    Unknown,
}

impl Found {
    pub(super) fn edge(&self) -> EdgeId {
        EdgeId {
            node: NodeId(self.row.edge_node),
            start: self.row.edge_start,
        }
    }

    pub(super) fn conn(&self) -> Conn {
        Conn(self.row.conn)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.row.managed.as_ref().is_some_and(|managed| managed.lost)
    }

    pub(super) fn is_resumable(&self) -> bool {
        self.row.managed.as_ref().is_some_and(|managed| managed.resumable)
    }

    /// Whether its edge may still hold it.
    pub(super) fn may_attach(&self) -> bool {
        self.row.detached_until == 0 || self.is_lost()
    }
}

impl Waiting {
    /// Whether the state of all its sessions is known.
    pub(super) fn is_complete(&self) -> bool {
        let is_open = |found: &Found| matches!(found.state, State::Pulled | State::Missing);
        !self.sessions.iter().any(is_open)
    }
}

impl Takeover {
    pub(super) fn new(slots: Range<u16>, elapsed: Duration) -> Self {
        Self {
            began: elapsed,
            accounts: HashMap::new(),
            by_session: HashMap::new(),
            incomplete: 0,
            urgent: VecDeque::new(),
            idle: VecDeque::new(),
            current: None,
            lanes: BTreeMap::new(),
            after_pass: VecDeque::new(),
            works: 0,
            without_work_at: elapsed,
            replicas: FormerLeaders::at(elapsed),
            batch: BatchNo::default(),
            slots,
            has_ticked: false,
            cursor: None,
            ended: HashSet::new(),
        }
    }

    /// A session that is not taken up yet.
    pub(super) fn found(&self, session: SessionId) -> Option<&Found> {
        let waiting = self.accounts.get(self.by_session.get(&session)?)?;
        waiting.sessions.iter().find(|found| found.id == session)
    }

    /// Changes the state of such a session, and queues its account once that is complete.
    pub(super) fn settle(&mut self, session: SessionId, state: State) {
        let Some(name) = self.by_session.get(&session) else {
            return;
        };
        let Some(waiting) = self.accounts.get_mut(name) else {
            return;
        };
        let was_complete = waiting.is_complete();
        if let Some(found) = waiting.sessions.iter_mut().find(|found| found.id == session) {
            found.state = state;
        }
        if !was_complete && waiting.is_complete() {
            self.incomplete -= 1;
            match waiting.is_urgent {
                true => self.urgent.push_back(Arc::clone(name)),
                false => self.idle.push_back(Arc::clone(name)),
            }
        }
    }

    /// Has a waiting account taken up before those that only the pass has found.
    pub(super) fn hurry(&mut self, account: &str) {
        if let Some(waiting) = self.accounts.get_mut(account)
            && !std::mem::replace(&mut waiting.is_urgent, true)
            && waiting.is_complete()
        {
            self.urgent.push_back(account.into());
        }
    }

    /// Whether the pass has read all rows.
    pub(super) fn has_read_all(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether all accounts are awake.
    pub(super) fn is_through(&self) -> bool {
        self.has_read_all() && self.accounts.is_empty()
    }
}

impl Engine {
    /// Whether the XMPP sessions of all accounts are in memory.
    #[inline]
    pub fn are_all_awake(&self) -> bool {
        self.takeover.as_ref().is_none_or(|takeover| takeover.is_through())
    }

    /// Begins to wake an account, and returns whether its XMPP sessions may be looked up now. If not, the caller
    /// [waits](Self::when_awake). An address of another shard counts as awake.
    #[inline]
    #[must_use]
    pub fn wake_account(&mut self, account: &str, io: &Io<'_>) -> bool {
        self.takeover.is_none() || self.wake_urgently(account, io)
    }

    /// As [`Self::wake_account`] for all of these. Returns the last one that is not awake.
    #[inline]
    pub fn wake_accounts<'a>(&mut self, accounts: impl Iterator<Item = &'a str>, io: &Io<'_>) -> Option<&'a str> {
        self.takeover.as_ref()?;
        accounts.fold(None, |last, account| match self.wake_urgently(account, io) {
            true => last,
            false => Some(account),
        })
    }

    /// Performs an effect once an account is awake, behind all that already waits for it.
    pub fn when_awake(&mut self, account: &str, effect: impl Into<Effect>) {
        if let Some(Work::Effect(effect)) = self.queue_work(account, Work::Effect(effect.into())) {
            self.defer(effect);
        }
    }

    /// A service that could not wait has looked for an account's sessions. If the account has not been awake, the service
    /// gets [`account_wakes`](crate::engine::Service::account_wakes) later.
    pub fn catch_up_later(&mut self, account: &str, io: &Io<'_>) {
        if !self.wake_account(account, io)
            && let Some(waiting) = self.takeover.as_mut().and_then(|it| it.accounts.get_mut(account))
        {
            waiting.was_missed |= !waiting.sessions.is_empty();
        }
    }

    /// Whether a session of an account exists, even if the account is not awake.
    pub fn has_session(&self, account: &BareJid, session: SessionId, io: &Io<'_>) -> bool {
        let has_row = || matches!(self.rows(io).row(&session_key(account, session)), Ok(Some(_)));
        self.sessions.find(session).is_some() || (self.may_sleep(session) && has_row())
    }

    /// Whether a session may be one that this term has not taken up yet.
    pub(super) fn may_sleep(&self, session: SessionId) -> bool {
        (self.takeover.as_ref()).is_some_and(|it| !it.ended.contains(&session) && self.sessions.find(session).is_none())
    }

    /// The address and the grant of each session of an account that has been named and is not taken up.
    pub(crate) fn waiting_logins(&self, account: &str) -> impl Iterator<Item = (&FullJid, Option<&LoginGrant>)> {
        let waiting = self.takeover.as_ref().and_then(|it| it.accounts.get(account));
        let sessions = waiting.into_iter().flat_map(|waiting| &waiting.sessions);
        sessions.map(|found| (&found.full, found.row.grant.as_deref()))
    }

    /// A session has left the table for good.
    pub(crate) fn note_ended(&mut self, session: SessionId) {
        if let Some(takeover) = &mut self.takeover {
            takeover.ended.insert(session);
        }
    }

    #[cold]
    fn wake_urgently(&mut self, account: &str, io: &Io<'_>) -> bool {
        let is_awake = self.read_account(account, io);
        if let Some(takeover) = self.takeover.as_mut().filter(|_| !is_awake) {
            takeover.hurry(account);
        }
        is_awake
    }

    /// Reads the session rows of a sleeping account, and pulls their attachments. Returns whether the account is awake.
    pub(super) fn read_account(&mut self, account: &str, io: &Io<'_>) -> bool {
        let Some(takeover) = &self.takeover else { return true };
        if takeover.accounts.contains_key(account) {
            return takeover.current.as_deref() == Some(account);
        }
        let (mut sessions, name) = (self.sleeping_sessions(account, io), Arc::<str>::from(account));
        let (Some(first), Some(takeover)) = (sessions.first(), &mut self.takeover) else {
            return true;
        };
        let account = first.full.bare();
        for found in sessions.iter_mut().filter(|found| found.may_attach()) {
            found.state = self.edges.pull(found, io.elapsed, &self.config.limits);
            if matches!(found.state, State::Missing) {
                takeover.replicas.lacks(found.edge(), found.id);
            }
        }
        let waiting = Waiting {
            account,
            ids: sessions.iter().map(|found| found.id).collect(),
            sessions,
            work: VecDeque::new(),
            is_urgent: false,
            was_missed: false,
        };
        let ids = waiting.ids.iter().map(|id| (*id, Arc::clone(&name)));
        takeover.by_session.extend(ids);
        match waiting.is_complete() {
            true => takeover.idle.push_back(Arc::clone(&name)),
            false => takeover.incomplete += 1,
        }
        takeover.accounts.insert(name, waiting);
        false
    }

    /// Whether an account has sessions that are not in memory.
    #[cold]
    pub(super) fn has_sleeping_sessions(&self, account: &str, io: &Io<'_>) -> bool {
        self.waiting_logins(account).next().is_some() || !self.sleeping_sessions(account, io).is_empty()
    }

    /// The sessions that an account has in its rows and not in memory.
    fn sleeping_sessions(&self, account: &str, io: &Io<'_>) -> Vec<Found> {
        let may_sleep = |it: &&Takeover| {
            self.sessions.of_account_if_awake(account).is_empty() && it.slots.contains(&jid::slot(account))
        };
        let Some(takeover) = self.takeover.as_deref().filter(may_sleep) else {
            return Vec::new();
        };
        let prefix = account_key(Table::Session, account, &[]);
        let rows = self.scan_or_log(&prefix, &prefix, usize::from(u16::MAX), io);
        let read = |key: &Key, value: &[u8]| {
            let (row, (account, id)) = (SessionRow::decode(value).ok()?, split_session_key(key)?);
            let full = BareJid::parse(account).ok()?.with_resource(&row.resource).ok()?;
            let state = State::Detached;
            Some(Found { id, full, row, state })
        };
        let found = rows.iter().filter_map(|(key, value)| {
            let found = read(key, value);
            if found.is_none() {
                tracing::error!(key = %key.escape_ascii(), "the row of a session cannot be read");
            }
            found
        });
        found.filter(|found| !takeover.ended.contains(&found.id)).collect()
    }

    /// Whether the pass can read its next slice. A shard that leads only when it knows all sessions does not pause.
    pub(super) fn may_read_on(&self) -> bool {
        let Some(takeover) = self.takeover.as_ref().filter(|it| !it.has_read_all()) else {
            return false;
        };
        !self.edges.lazy.xmpp
            || (takeover.has_ticked
                && takeover.accounts.len() < self.paced(WAITING_MAX)
                && !self.overload.is_in_lull
                && !self.is_pass_held)
    }

    /// Reads the next slice of the pass: the session rows, and the unavailable presence that a former term has left.
    pub(super) fn read_on(&mut self, io: &Io<'_>) {
        let mut rows = self.paced(self.config.recovery_slice.min(PASS_ROWS));
        let mut slots = PASS_SLOTS;
        while rows > 0 && slots > 0 {
            let Some(takeover) = self.takeover.as_mut().filter(|it| !it.has_read_all()) else {
                return;
            };
            let (slot, cursor) = (takeover.slots.start, takeover.cursor.take());
            let start_of = |table| Some((table, Key::copy_from_slice(&table_prefix(slot, table))));
            let next = match cursor {
                None => {
                    slots -= 1;
                    let all = Key::copy_from_slice(&slot.to_be_bytes());
                    start_of(Table::Session).filter(|_| !self.scan_or_log(&all, &all, 1, io).is_empty())
                }
                Some((table, from)) => {
                    let page = self.scan_or_log(&from.slice(..PREFIX_BYTES), &from, rows, io);
                    for (account, session) in page.iter().filter_map(|(key, _)| split_session_key(key)) {
                        if table == Table::Session {
                            self.read_account(account, io);
                        } else if let (Ok(account), Some(takeover)) = (BareJid::parse(account), &mut self.takeover) {
                            takeover.after_pass.push_back(Work::Unavailable(account, session));
                        }
                    }
                    rows -= page.len().min(rows);
                    match page.last().filter(|_| rows == 0) {
                        Some((last, _)) => Some((table, [last, &[0][..]].concat().into())),
                        None => start_of(Table::Unavailable).filter(|_| table == Table::Session),
                    }
                }
            };
            if let Some(takeover) = &mut self.takeover {
                takeover.slots.start += u16::from(next.is_none());
                takeover.cursor = next;
            }
        }
    }
}

fn split_session_key(key: &[u8]) -> Option<(&str, SessionId)> {
    let rest = key.get(PREFIX_BYTES..)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let account = std::str::from_utf8(rest.get(..end)?).ok()?;
    Some((account, SessionId::from_bytes(rest.get(end + 1..)?)?))
}
