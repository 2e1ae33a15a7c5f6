//! Execution of orders (XEP-0133): the administrator's shard sends an order to the shards that it concerns and merges
//! their answers.
//!
//! A part that changes something is recorded with its answer, and a repeat gets that answer. If a failover has lost the
//! record, the part is executed again: changes that were already made stay and count as done.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use prost::Message;

use super::Administration;
use crate::engine::account::commands::administration::last_login::{self, LastLoginRow};
use crate::engine::account::commands::administration::{Notice, Order, Outcome, Task, Users};
use crate::engine::account::commands::{self, Gather};
use crate::engine::account::management::{Account, AccountListing, Administer, Administered};
use crate::engine::account::notices::headline;
use crate::engine::account::roster::long::RosterListing;
use crate::engine::account::roster::row::{RosterRow, roster_key};
use crate::engine::hooks::{Cause, ClientIndex, Clients};
use crate::engine::lifecycle::endings::Ending;
use crate::engine::mqtt_index::OnlineAccounts;
use crate::engine::operations::scans::Subject;
use crate::engine::session::Receipt;
use crate::engine::shards::revocations::fleet_timed_out;
use crate::engine::stanzas::frames::revocation_timed_out;
use crate::engine::{
    Act, AllAwake, Audit, Awake, Collector, Effect, Gathering, Hooks, Io, Next, Output, RefusalReason, SessionIndex,
    Transaction,
};
use crate::link::{Forward, Origin, SessionId, ShardId};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Condition, IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::commands::{Status, answer};
use heronry_xmpp::xep::date_time::date_time;

/// Commands that wait for other shards. Beyond: `resource-constraint`.
const GATHERINGS_MAX: usize = 64;

/// Announcements under way. Beyond: the next fails.
const ANNOUNCEMENTS_MAX: usize = 4;

/// Sessions that get an announcement in one tick.
const ANNOUNCED: u32 = 2048;

/// The announcements that are being delivered.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    announcements: VecDeque<Announcement>,
}

impl Commands {
    /// How many announcements have not reached all sessions.
    pub(crate) fn announcements(&self) -> usize {
        self.announcements.len()
    }

    /// A session has become available, so the message of the day comes with its greeting.
    pub(crate) fn note_greeted(&mut self, session: SessionId) {
        for announcement in self.announcements.iter_mut().filter(|it| it.since > 0) {
            announcement.greeted.insert(session);
        }
    }
}

/// A message that is being delivered to all available sessions.
#[derive(Debug)]
struct Announcement {
    message: Stanza,
    /// For a message of the day, the time when it was set. Otherwise 0.
    since: u64,
    /// The domain to which it is limited.
    only: Option<String>,
    /// The number of the next session.
    next: (AllAwake, u32),
    /// The sessions that have become available since a message of the day was set.
    greeted: HashSet<SessionId>,
}

/// The result of evaluating an order in one shard.
enum Part {
    /// The shard has done its part.
    Done(Outcome),
    /// The answer needs a scan of many rows.
    ToRead(Box<dyn Subject>),
    /// These accounts have many MQTT clients, which end first.
    AfterClients(Vec<Jid>, Cause),
}

/// The answers of shards that have been collected for one order.
#[derive(Debug)]
pub struct Answers {
    gather: Gather,
    request: Arc<Stanza>,
    parts: Vec<Outcome>,
    /// Why a shard has done nothing (XEP-0133 §5).
    conflict: Option<StanzaError>,
}

impl<H: Hooks> Administration<'_, H> {
    /// Gives an order to the shards that it concerns.
    pub(crate) fn order(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        gather: Gather,
        request: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, account) = (session.frame_id(frame), session.full.bare());
        if !gather.order.is_for(&Jid::from(&account), &self.engine.config) {
            let refusal = commands::refusal(request, &commands::forbidden());
            return self.engine.settle(index, frame, refusal, io);
        }
        let (config, subjects) = (&self.engine.config, &gather.order.subjects);
        let mut shards: Vec<ShardId> = match subjects.is_empty() {
            true => (0..config.map.shards()).map(ShardId).collect(),
            false => subjects.iter().map(|jid| config.shard_of(jid.bare_str())).collect(),
        };
        shards.sort_unstable();
        shards.dedup();
        let is_full = self.engine.gatherings_of("command") >= GATHERINGS_MAX
            || self.engine.peers.forwards() + shards.len() > config.limits.forwards_max;
        if is_full {
            io.count_refusal(RefusalReason::CommandsFull);
            let error = StanzaError::resource_constraint();
            return self.engine.bounce(index, frame, request, error, io);
        }
        // The order is addressed to the domain, so that the shards do not take it for a stanza to an account.
        let Ok(domain) = BareJid::new(None, account.domain()) else {
            return;
        };
        let forward = id.forward(repeat, Arc::new(request.clone().with_to(domain)));
        let answers = Answers {
            gather,
            request: Arc::new(request.clone()),
            parts: Vec::new(),
            conflict: None,
        };
        let gathering = Gathering {
            kind: "command",
            account,
            collector: Collector::Order(Box::new(answers)),
        };
        let requests = shards.into_iter().map(|shard| (shard, forward.clone()));
        self.engine.gather(gathering, requests.collect(), io);
    }

    /// Takes the answer of a shard, and completes the command after the last one.
    pub(crate) fn take_answer(
        &mut self,
        mut answers: Box<Answers>,
        (session, frame): (SessionId, u64),
        replies: &[Arc<Stanza>],
        is_last: bool,
        io: &mut Io<'_>,
    ) -> Next {
        for reply in replies {
            let error = reply.stanza_error();
            match error.filter(|error| error.condition == Condition::Conflict) {
                Some(error) => answers.conflict = Some(error),
                None => answers.parts.push(part_of(reply)),
            }
        }
        if !is_last {
            return Next::Wait(Collector::Order(answers));
        }
        if let Some(index) = self.engine.sessions.find(session) {
            self.complete(index, frame, *answers, io);
        }
        Next::Done
    }

    fn complete(&mut self, index: SessionIndex, frame: u64, answers: Answers, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, account) = (session.frame_id(frame), session.full.bare());
        let (gather, request) = (answers.gather, answers.request);
        if let Some(conflict) = answers.conflict {
            let refusal = commands::refusal(&request, &conflict);
            return self.engine.settle(index, frame, refusal, io);
        }
        self.audit(&gather.order, &session.full.clone().into(), io);
        let outcome = Outcome::of_all(&gather.order, answers.parts);
        if let Task::Stop(stop) = gather.order.task
            && outcome.problems.is_empty()
        {
            io.out.push(Output::Stop(stop, gather.order.delay));
        }
        let command = answer(&gather.node, &gather.session, Status::Completed);
        let reply = Arc::new(request.result(Some(&outcome.add_to(command))));
        let mut transaction = Transaction::of(&account);
        if let Some(row) = gather.row {
            transaction.delete(row);
            let replies = std::slice::from_ref(&reply);
            self.engine.note_executed(&mut transaction, &account, id, replies, io);
        }
        self.engine.answer_to(&mut transaction, index, frame, reply, io);
        transaction.cause(Effect::Done(id.session, frame));
        self.router().finish(transaction, io);
    }

    /// Writes the order and its actor to the audit log.
    fn audit(&self, order: &Order, actor: &Jid, io: &mut Io<'_>) {
        let all_accounts = order.subjects.is_empty().then_some("*");
        for subject in order.subjects.iter().map(Jid::as_str).chain(all_accounts) {
            io.out.push(Output::Audit(Box::new(Audit {
                actor: actor.clone(),
                act: act(order.task),
                subject: subject.into(),
            })));
        }
    }

    /// Does this shard's part of an order.
    pub(crate) fn ordered(&mut self, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) {
        // The order's changes are in separate batches of the accounts that it concerns.
        let mut transaction = Transaction::of_shard();
        let task = task_of(&forward.stanza);
        let ends_fleet = task.is_some_and(|task| self.ends_fleet(task, &forward.stanza));
        let replies = match self.engine.executed_part(forward, io) {
            Some(replies) => replies,
            None => match self.outcome(task, forward, io) {
                Ok(Part::ToRead(subject)) => return self.engine.scan(receipt, forward.clone(), subject, io),
                Ok(Part::AfterClients(accounts, cause)) => {
                    // The order has begun, so it continues as a repeat: an account without sessions is then no failure.
                    let order = Box::new(Forward {
                        repeat: true,
                        ..forward.clone()
                    });
                    let accounts: Vec<&str> = accounts.iter().map(Jid::as_str).collect();
                    let ending = Ending::Order(receipt, order);
                    return self.router().end_clients_first(ending, &accounts, cause, io);
                }
                Ok(Part::Done(outcome)) => {
                    let replies = vec![Arc::new(forward.stanza.result(Some(&outcome.to_element())))];
                    if !matches!(task.map(act), Some(Act::ReadAccount | Act::ListAccounts)) {
                        self.engine.note_executed_part(&mut transaction, forward, &replies, io);
                    }
                    replies
                }
                Err(error) => forward.stanza.error(&error).map(Arc::new).into_iter().collect(),
            },
        };
        if ends_fleet {
            let late = fleet_timed_out(receipt, &forward.stanza);
            self.engine
                .answer_after_all_effects(&mut transaction, Effect::Answer(receipt, replies), late, io);
        } else if task == Some(Task::DeleteUser) {
            // The answer waits until no pubsub node grants access through the account's roster any more.
            let late = revocation_timed_out(receipt, &forward.stanza);
            self.engine
                .answer_after_all_effects(&mut transaction, Effect::Answer(receipt, replies), late, io);
        } else {
            transaction.answer(receipt, replies);
        }
        self.router().finish(transaction, io);
    }

    /// Whether an order ends clients that an account of this shard has in other shards.
    fn ends_fleet(&self, task: Task, stanza: &Stanza) -> bool {
        let config = &self.engine.config;
        let command = ends_clients(task).and_then(|_| stanza.payload_element().ok());
        let order = command.and_then(|command| Order::parse(task, &command, config).ok());
        let mut accounts = order.iter().flat_map(|order| &order.subjects).map(Jid::bare_str);
        accounts
            .any(|account| config.shard_of(account) == self.engine.id && self.hooks.client_index().is_fleet(account))
    }

    fn outcome(&mut self, task: Option<Task>, forward: &Forward, io: &mut Io<'_>) -> Result<Part, StanzaError> {
        let stanza = &forward.stanza;
        let config = Arc::clone(&self.engine.config);
        let from = stanza.from.as_ref().filter(|from| config.administers_own(from));
        let from = from.ok_or_else(StanzaError::forbidden)?;
        // The domain to which counts, lists and announcements are limited.
        let only = Some(from.domain()).filter(|_| !config.is_admin(from));
        let command = stanza.payload_element().map_err(|_| StanzaError::bad_request())?;
        let task = task
            .filter(|_| commands::is_command(stanza))
            .ok_or_else(StanzaError::item_not_found)?;
        let order = Order::parse(task, &command, &self.engine.config)
            .map_err(|text| StanzaError::bad_request().with_text(text))?;
        if !order.is_for(from, &config) {
            return Err(StanzaError::forbidden());
        }
        // An order has waited for the pass of a new term.
        let awake = self.engine.all_awake().ok_or_else(StanzaError::resource_constraint)?;
        let mut outcome = Outcome::default();
        match task {
            Task::Count(users) => match AccountListing::count(users, self.slots()) {
                Some(listing) => return Ok(Part::ToRead(Box::new(listing.of_domain(only)))),
                None => return self.present(awake, users, None, only, io),
            },
            Task::List(users) => match AccountListing::list(users, self.slots(), order.max) {
                Some(listing) => return Ok(Part::ToRead(Box::new(listing.of_domain(only)))),
                None => return self.present(awake, users, Some(order.max), only, io),
            },
            Task::Stop(_) if !self.engine.alone => {
                outcome.conflict = Some("the nodes of a cluster are drained and stopped one at a time".to_owned());
            }
            Task::Stop(_) if order.text.is_empty() => {}
            Task::Announce | Task::Stop(_) => {
                if !self.announce(awake, stanza.to.as_ref(), &order.text, 0, only) {
                    outcome.fails("too many announcements are under way");
                }
            }
            Task::Edit(list) => self.engine.edit_access_list(list, order.entries, io),
            Task::Delete(notice) => self.delete_notice(notice, io),
            // It was carried out before.
            Task::Set(notice) if forward.repeat && self.is_notice(notice, &order.text) => {}
            Task::Set(Notice::Welcome) => {
                self.set_notice(Notice::Welcome, &order.text, false, io);
            }
            Task::Set(Notice::OfTheDay) | Task::EditOfTheDay => {
                let corrected = task == Task::EditOfTheDay;
                let (since, is_new) = self.set_notice(Notice::OfTheDay, &order.text, corrected, io);
                if is_new && !self.announce(awake, stanza.to.as_ref(), &order.text, since, None) {
                    outcome.fails("too many announcements are under way: whoever is there hears of it later");
                }
            }
            _ => {
                let here = |jid: &&Jid| self.engine.config.shard_of(jid.bare_str()) == self.engine.id;
                let subjects: Vec<Jid> = order.subjects.iter().filter(here).cloned().collect();
                if task == Task::GetUserRoster {
                    let accounts = subjects.iter().map(Jid::to_bare).collect();
                    let listing = RosterListing::new(accounts, self.engine.config.limits.roster_items_max);
                    return Ok(Part::ToRead(Box::new(listing)));
                }
                if let Some(cause) = ends_clients(task) {
                    let is_crowded =
                        |jid: &&Jid| jid.is_bare() && self.router().clients().are_many(jid.as_str(), cause, io);
                    let crowded: Vec<Jid> = subjects.iter().filter(is_crowded).cloned().collect();
                    if !crowded.is_empty() {
                        return Ok(Part::AfterClients(crowded, cause));
                    }
                }
                for subject in subjects {
                    self.apply_to_account(&order, &awake.of(subject), forward.repeat, &mut outcome, io);
                }
            }
        }
        match outcome.conflict.take() {
            Some(conflict) => Err(StanzaError::conflict().with_text(conflict)),
            None => Ok(Part::Done(outcome)),
        }
    }

    /// Applies the order to one account.
    fn apply_to_account(
        &mut self,
        order: &Order,
        subject: &Awake<Jid>,
        repeat: bool,
        outcome: &mut Outcome,
        io: &mut Io<'_>,
    ) {
        let account = subject.to_bare();
        let with_keys = || Account {
            jid: BareJid::clone(&account),
            keys: order.keys.clone(),
        };
        let request = match order.task {
            Task::AddUser => Administer::Add(with_keys()),
            Task::ChangeUserPassword => Administer::SetKeys(with_keys()),
            Task::DeleteUser => Administer::Delete(BareJid::clone(&account)),
            Task::DisableUser => Administer::Disable(BareJid::clone(&account)),
            Task::ReenableUser => Administer::Enable(BareJid::clone(&account)),
            Task::EndUserSession => return self.end_sessions(subject, repeat, outcome, io),
            Task::GetLastLogin => return self.show_last_login(&account, outcome, io),
            Task::GetStatistics => return self.show_statistics(&account, outcome, io),
            Task::GetUserRoster
            | Task::Edit(_)
            | Task::Stop(_)
            | Task::Count(_)
            | Task::List(_)
            | Task::Announce
            | Task::Set(_)
            | Task::EditOfTheDay
            | Task::Delete(_) => return,
        };
        let mut transaction = Transaction::of(&account);
        let done = self.router().administer_account(&mut transaction, request, io);
        self.router().finish(transaction, io);
        match done {
            Administered::Done => {}
            // The first execution has deleted the account.
            Administered::Unknown if repeat && order.task == Task::DeleteUser => {}
            Administered::Exists => outcome.conflict = Some(format!("{account} exists")),
            Administered::Unknown => outcome.fails(format!("{account} does not exist")),
            _ => outcome.fails(format!("{account} cannot be changed now")),
        }
    }

    /// §4.5: ends all sessions of a bare JID, or the one session of a full JID.
    fn end_sessions(&mut self, subject: &Awake<Jid>, repeat: bool, outcome: &mut Outcome, io: &mut Io<'_>) {
        let account = subject.to_bare();
        let sessions = &self.engine.sessions;
        let indexes = match subject.resource() {
            Some(resource) => sessions.of_resource(subject, resource).into_iter().collect(),
            None => sessions.of_account(subject).to_vec(),
        };
        let has_clients = self.router().clients().end(subject, "ended-by-admin", io);
        if indexes.is_empty() {
            if repeat || has_clients {
                return;
            }
            return outcome.fails(format!("{subject} has no session"));
        }
        let mut transaction = Transaction::of(&account);
        for index in indexes {
            self.engine
                .expel(&mut transaction, index, StreamError::reset(), "ended-by-admin", io);
        }
        self.router().finish(transaction, io);
    }

    /// §4.9.
    fn show_last_login(&self, account: &BareJid, outcome: &mut Outcome, io: &Io<'_>) {
        if !self.engine.account_exists(account, io) {
            return outcome.fails(format!("{account} does not exist"));
        }
        let row = self.engine.overlay.over(io.rows).row(&last_login::key(account));
        match row.map(|row| row.and_then(|row| LastLoginRow::decode(row).ok())) {
            Ok(Some(row)) => {
                outcome.add_field("accountjids", account.as_str());
                outcome.add_field("lastlogin", date_time(row.at));
            }
            Ok(None) => outcome.fails(format!("{account} has never logged in")),
            Err(error) => {
                tracing::error!(%error, "a last login cannot be read");
                outcome.fails(format!("the last login of {account} cannot be read"));
            }
        }
    }

    /// §4.10: reports those of the listed statistics that the account's shard knows.
    fn show_statistics(&self, account: &Awake<BareJid>, outcome: &mut Outcome, io: &Io<'_>) {
        if !self.engine.account_exists(account, io) {
            return outcome.fails(format!("{account} does not exist"));
        }
        let row = self.engine.overlay.over(io.rows).row(&roster_key(account));
        let Ok(row) = row.inspect_err(|error| tracing::error!(%error, "a roster cannot be read")) else {
            return outcome.fails(format!("the roster of {account} cannot be read"));
        };
        let roster = row.and_then(|row| RosterRow::decode(row).ok()).unwrap_or_default();
        outcome.add_field("accountjids", account.as_str());
        outcome.add_field("rostersize", roster.items.to_string());
        for session in self.engine.sessions_of_account(account) {
            outcome.add_field("onlineresources", session.full.resource());
        }
    }

    fn slots(&self) -> Vec<u16> {
        self.engine.config.map.slots_of(self.engine.id).collect()
    }

    /// Counts the accounts that are online, active or idle, or lists up to `max`: of one domain, or of all.
    fn present(
        &self,
        awake: AllAwake,
        users: Users,
        max: Option<usize>,
        only: Option<&str>,
        io: &Io<'_>,
    ) -> Result<Part, StanzaError> {
        let mut accounts = OnlineAccounts::new(self.engine, awake, users, max, only);
        Ok(match accounts.read_at_once(self.engine, io)? {
            true => Part::Done(accounts.outcome()),
            false => Part::ToRead(Box::new(accounts)),
        })
    }

    /// §4.23: queues an announcement for the available resources of one domain or of all, and returns whether there was
    /// room. `since` is the time when a message of the day was set, and 0 for other announcements.
    fn announce(&mut self, awake: AllAwake, from: Option<&Jid>, text: &str, since: u64, only: Option<&str>) -> bool {
        if self.engine.commands.announcements.len() >= ANNOUNCEMENTS_MAX {
            return false;
        }
        let mut message = headline(text);
        message.from = from.cloned();
        let announcement = Announcement {
            message,
            since,
            only: only.map(str::to_owned),
            next: (awake, 0),
            greeted: HashSet::new(),
        };
        self.engine.commands.announcements.push_back(announcement);
        true
    }

    /// Delivers the oldest announcement to some more sessions. A change of leader ends an unfinished announcement.
    pub(crate) fn tick_commands(&mut self, io: &mut Io<'_>) {
        let Some(mut announcement) = self.engine.commands.announcements.pop_front() else {
            return;
        };
        let (awake, from) = announcement.next;
        let (to, only) = (from.saturating_add(ANNOUNCED), announcement.only.as_deref());
        let sessions = self.engine.sessions.numbered(awake, from..to);
        let available = sessions.filter(|it| it.presence.is_some() && only.is_none_or(|only| it.full.domain() == only));
        let ids = available
            .map(|it| it.id)
            .filter(|id| !announcement.greeted.contains(id));
        for id in Vec::from_iter(ids) {
            let Some(index) = self.engine.sessions.find(id) else {
                continue;
            };
            let Some(full) = self.engine.sessions.get(index).map(|session| session.full.clone()) else {
                continue;
            };
            let mut transaction = Transaction::of(&full.bare());
            if announcement.since > 0 {
                self.note_shown(&mut transaction, &full.bare(), announcement.since, io);
            }
            let message = Arc::new(announcement.message.clone().with_to(full));
            self.engine
                .enqueue(&mut transaction, index, Origin::None, message, None, io);
            self.router().finish(transaction, io);
        }
        if self.engine.sessions.is_beyond(to) {
            announcement.next = (awake, to);
            self.engine.commands.announcements.push_front(announcement);
        }
    }
}

/// The task that an order names.
fn task_of(order: &Stanza) -> Option<Task> {
    let command = order.payload_element().ok()?;
    Task::all().find(|task| command.attr("node") == Some(&task.node()))
}

/// Why a task ends the MQTT clients of its accounts, if it does.
fn ends_clients(task: Task) -> Option<Cause> {
    match task {
        Task::DeleteUser => Some(Cause::Removed),
        Task::DisableUser => Some(Cause::Expelled("account-disabled")),
        Task::ChangeUserPassword => Some(Cause::Expelled("password-changed")),
        Task::EndUserSession => Some(Cause::Ended("ended-by-admin")),
        _ => None,
    }
}

fn part_of(reply: &Stanza) -> Outcome {
    if reply.kind == Kind::Iq(IqType::Result)
        && let Ok(part) = reply.payload_element()
    {
        return Outcome::parse(&part);
    }
    let mut outcome = Outcome::default();
    let error = reply.stanza_error().unwrap_or_else(StanzaError::undefined_condition);
    let condition = error.condition.name();
    outcome.fails(format!("a part of the server says {condition}: try again"));
    outcome
}

fn act(task: Task) -> Act {
    match task {
        Task::AddUser => Act::AddAccount,
        Task::DeleteUser => Act::DeleteAccount,
        Task::DisableUser => Act::DisableAccount,
        Task::ReenableUser => Act::EnableAccount,
        Task::EndUserSession => Act::EndSessions,
        Task::ChangeUserPassword => Act::SetPassword,
        Task::GetUserRoster => Act::ReadRoster,
        Task::Edit(_) => Act::EditList,
        Task::Stop(_) => Act::Stop,
        Task::GetLastLogin | Task::GetStatistics => Act::ReadAccount,
        Task::Announce | Task::Set(_) | Task::EditOfTheDay | Task::Delete(_) => Act::Announce,
        Task::Count(_) | Task::List(_) => Act::ListAccounts,
    }
}
