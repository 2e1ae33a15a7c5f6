//! Online accounts: counts or lists those with a session for an administrator (XEP-0133 §4.15 to §4.17, §4.20 to §4.22), a slice of the
//! XMPP sessions and then of the index at a time. Of a fleet it reads one slice at most.

use std::collections::HashSet;
use std::sync::Arc;

use super::layout::{Kind, name_in};
use crate::engine::account::commands::administration::{Outcome, Users};
use crate::engine::operations::scans::Subject;
use crate::engine::session::Receipt;
use crate::engine::{AllAwake, Config, Engine, Io, Migration};
use crate::link::mqtt::peer::account_of;
use crate::link::{Forward, ShardId};
use crate::rows::unreadable;
use heronry_rows::Rows;
use heronry_xmpp::stanza::StanzaError;

/// Entries of each kind that a slice reads.
const SLICE: usize = 256;

/// XMPP sessions that one step looks at.
const SESSIONS: u32 = 1024;

/// A count or a list, and its progress.
#[derive(Debug)]
pub(crate) struct OnlineAccounts {
    users: Users,
    /// The length of a list; `None` for a count.
    max: Option<usize>,
    /// The domain to which it is limited.
    only: Option<String>,
    config: Arc<Config>,
    shard: ShardId,
    /// Those found. A count leaves out the accounts that it cannot meet again.
    accounts: HashSet<String>,
    /// The number of those left out.
    further: usize,
    /// The number of the next XMPP session, while any is left.
    sessions: Option<(AllAwake, u32)>,
    /// The kind that is being read, and the name from which on.
    next: Option<(Kind, String)>,
}

impl OnlineAccounts {
    /// One that has found nothing yet.
    pub(crate) fn new(engine: &Engine, awake: AllAwake, users: Users, max: Option<usize>, only: Option<&str>) -> Self {
        Self {
            users,
            max,
            only: only.map(str::to_owned),
            config: Arc::clone(&engine.config),
            shard: engine.id,
            accounts: HashSet::new(),
            further: 0,
            sessions: Some((awake, 0)),
            next: Some((Kind::ConnectedMember, String::new())),
        }
    }

    /// Notes the next accounts that are of the class by their XMPP sessions. Returns whether they were the last.
    fn walk_sessions(&mut self, engine: &Engine) -> bool {
        let Some((awake, from)) = self.sessions else {
            return true;
        };
        let to = from.saturating_add(SESSIONS);
        for session in engine.sessions.numbered(awake, from..to) {
            let is_active = || {
                engine
                    .sessions_of_account(&session.awake())
                    .any(|it| it.presence.is_some())
            };
            let is_of_class = match self.users {
                Users::Active => is_active(),
                Users::Idle => !is_active(),
                _ => true,
            };
            if is_of_class
                && !session.is_domain()
                && self.only.as_deref().is_none_or(|only| session.full.domain() == only)
            {
                self.accounts.insert(session.full.bare_str().to_owned());
            }
        }
        self.sessions = engine.sessions.is_beyond(to).then_some((awake, to));
        self.sessions.is_none()
    }

    /// Reads what this step may, and returns whether that was all. An index that is not migrated is in memory.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read_at_once(&mut self, engine: &Engine, io: &Io<'_>) -> Result<bool, StanzaError> {
        if !self.walk_sessions(engine) {
            return Ok(false);
        }
        let index = engine.mqtt_index(io.rows);
        while !self.read_slice(index.rows())? {
            if engine.is_migrated(Migration::Sessions) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Notes an account with a connected client, which makes it active.
    fn note(&mut self, kind: Kind, account: &str) {
        let is_wanted = (self.only.as_deref()).is_none_or(|only| account.rsplit('@').next() == Some(only));
        if !is_wanted || self.config.shard_of(account) != self.shard {
            return;
        }
        if self.users == Users::Idle {
            self.accounts.remove(account);
        } else if kind == Kind::Connected && self.max.is_none() {
            self.further += usize::from(!self.accounts.contains(account));
        } else {
            self.accounts.insert(account.to_owned());
        }
    }

    fn is_enough(&self) -> bool {
        match self.users {
            Users::Idle => self.accounts.is_empty(),
            _ => self.max.is_some_and(|max| self.accounts.len() >= max),
        }
    }

    /// The count or the list.
    pub(crate) fn outcome(self) -> Outcome {
        let (mut outcome, (number, addresses)) = (Outcome::default(), self.users.fields());
        if let Some(max) = self.max {
            let listed = self.accounts.into_iter().take(max).collect();
            outcome.fields.insert(addresses.to_owned(), listed);
        } else {
            outcome.add_field(number, (self.accounts.len() + self.further).to_string());
        }
        outcome
    }
}

impl Subject for OnlineAccounts {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        if self.sessions.is_some() {
            // Only the shard has the sessions: see `end`.
            return Ok(true);
        }
        let own = self.config.map.own_slot(self.shard);
        while let Some((kind, from)) = self.next.take().filter(|_| !self.is_enough()) {
            let page = rows.scan(&kind.prefix(own, &[]), &kind.prefix(own, &[from.as_bytes()]), SLICE);
            let page = page.map_err(unreadable)?;
            let mut accounts = Vec::from_iter(page.iter().filter_map(|(key, _)| name_in(key, 0)).map(account_of));
            accounts.dedup();
            accounts.iter().for_each(|account| self.note(kind, account));
            if let Some(last) = accounts.last().filter(|_| page.len() == SLICE) {
                // `0` follows the slash in the names of its clients.
                self.next = Some((kind, format!("{last}0")));
                return Ok(false);
            }
            self.next = (kind == Kind::ConnectedMember).then(|| (Kind::Connected, String::new()));
        }
        Ok(true)
    }

    fn end(mut self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        let reply = match self.read_at_once(engine, io) {
            Ok(false) => return engine.scan(receipt, request, self, io),
            Ok(true) => Some(request.stanza.result(Some(&self.outcome().to_element()))),
            Err(error) => request.stanza.error(&error),
        };
        engine.reply(receipt, reply, io);
    }
}
