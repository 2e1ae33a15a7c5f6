//! Commands in a shard: the one function that moves a device's line, the requests of operators, and what MQTT asks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::errands::WAIT;
use super::housekeeping::log_unsent;
use super::profiles::look_at_home;
use crate::commands::line::{self, LineRow};
use crate::commands::{self, CommandRow, answers, delivery, redelivery};
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::route::service_of;
use crate::row::home_of;
use crate::{Result, ThingsService};

use heronry_broker_engine::browse::{Browse, Browsed, Browsing, Search};
use heronry_broker_engine::commands::{Request, What};
use heronry_broker_engine::engine::owners::Waiter;
use heronry_broker_engine::engine::{Administer, Engine, Inspect, Io, Transaction};
use heronry_broker_engine::link::mqtt::peer::{Publish, account_of};
use heronry_broker_engine::link::mqtt::things::{Attempt, CommandReceipt, Outcome};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::{Table, account_key, key};
use heronry_rows::Rows as _;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// The requests of the admin port that wait for the end of a command, by device and ticket: its id, and since when. None
/// stays longer than [`WAIT`].
pub(super) type Awaited = BTreeMap<(BareJid, u64), (String, Duration)>;

/// How often a line moves in one step. The rest follows when that is committed.
const MOVES_MAX: usize = 8;

/// The lines that one step looks for.
const LINES_MAX: usize = 128;

impl ThingsService<'_> {
    /// Sends a device all that has its turn, each in a batch of its own. `returned` is as in [`line::offer`].
    pub(super) fn advance(&mut self, device: &BareJid, returned: Option<&str>, io: &mut Io<'_>) {
        if !self.engine.config().things.enabled || self.engine.is_departing(device.as_str()) {
            return;
        }
        let (since, mut offered) = (self.engine.stamp(io).0, BTreeSet::new());
        for moves in 0.. {
            let turns = self.transact_at_home(device, io, |cx| {
                redelivery::release_line(cx)?;
                line::turns(cx, returned.is_some())
            });
            let mut turns = turns.unwrap_or_default();
            turns.retain(|place| offered.insert(place.id.clone()));
            if turns.is_empty() || moves == MOVES_MAX {
                let end = |cx: &mut Evaluation<'_>| {
                    if turns.is_empty() {
                        line::rest(cx, since)
                    } else {
                        line::stir(cx)
                    }
                };
                self.transact_at_home(device, io, end).unwrap_or_else(log_unsent);
                break;
            }
            for place in turns {
                self.transact_at_home(device, io, |cx| line::offer(cx, &place, returned))
                    .unwrap_or_else(log_unsent);
            }
        }
        let awaited = self
            .things
            .awaited
            .extract_if((device.clone(), 0)..=(device.clone(), u64::MAX), |_, _| true);
        for (request, waiting) in Vec::from_iter(awaited) {
            self.await_command(request, waiting, io);
        }
    }

    /// Takes a publish that may answer a command.
    pub(super) fn hear_answer(&mut self, publish: &Publish, is_labelled: bool, io: &mut Io<'_>) {
        if let Ok(device) = BareJid::parse(account_of(&publish.publisher))
            && let Err(error) =
                self.transact_at_home(&device, io, |cx| answers::at_answer_topic(cx, publish, is_labelled))
        {
            tracing::error!(%error, "the answer to a command cannot be stored");
        }
    }

    pub(super) fn take_receipt(&mut self, transaction: &mut Transaction, receipt: &CommandReceipt, io: &mut Io<'_>) {
        if let Ok(device) = BareJid::parse(account_of(&receipt.client))
            && !self.engine.is_departing(device.as_str())
            && let Err(error) = self.at_home(transaction, &device, io, |cx| redelivery::take_receipt(cx, receipt))
        {
            tracing::error!(%error, "the receipt for a command cannot be stored");
        }
    }

    /// A term begins: MQTT clients ask about commands only in a shard that has some.
    pub(super) fn find_commands(&self, io: &Io<'_>) {
        let prefix = IndexTerm::new(By::Line).prefix(self.engine.own_slot());
        if !io.rows.scan(&prefix, &prefix, 1).is_ok_and(|lines| lines.is_empty()) {
            self.listeners.commands_change(None);
        }
    }

    pub(super) fn answer_about_commands(&mut self, ticket: u64, request: &Request, io: &mut Io<'_>) {
        let found = match (&request.what, BareJid::parse(&request.device)) {
            _ if !self.engine.config().things.enabled => {
                Err(StanzaError::service_unavailable().with_text("commands need [things] enabled"))
            }
            (Some(What::All(search)), _) => return self.list_all_commands(ticket, search, io),
            (Some(What::Await(id)), Ok(device)) => {
                return self.await_command((device, ticket), (id.clone(), io.elapsed), io);
            }
            (Some(what @ What::Send(_)), Ok(device)) => self.about_commands(&device, what, io).and_then(|mut found| {
                self.advance(&device, None, io);
                self.about_commands(&device, &What::Show(found.commands.pop().unwrap_or_default().id), io)
            }),
            (Some(what), Ok(device)) => self.about_commands(&device, what, io),
            (Some(what @ (What::Pause(search) | What::Resume(search))), Err(_)) => self.for_lines(what, search, io),
            (Some(_), Err(_)) => Err(StanzaError::item_not_found()),
            (None, _) => Err(StanzaError::feature_not_implemented()),
        };
        if found.as_ref().is_err_and(|error| self.engine.has_to_wait(error, io)) {
            let what = Some(Browse::Commands(request.clone()));
            let again = Box::new(Administer::Inspect(Inspect::Browse(Browsing { what })));
            return self.engine.wait_for_copies(Waiter::Operator(ticket, again), io);
        }
        self.engine.answer_browse(Transaction::of_shard(), ticket, found, io);
    }

    /// Tells those that have waited long enough how their commands stand.
    pub(super) fn tick_awaited(&mut self, io: &mut Io<'_>) {
        let now = io.elapsed;
        let late = self.things.awaited.extract_if(.., |_, (_, since)| *since + WAIT <= now);
        for (request, waiting) in Vec::from_iter(late) {
            self.await_command(request, waiting, io);
        }
    }

    /// Answers a request if its command has ended or its time is over, and keeps it otherwise.
    fn await_command(&mut self, (device, ticket): (BareJid, u64), (id, since): (String, Duration), io: &mut Io<'_>) {
        match self.about_commands(&device, &What::Show(id.clone()), io) {
            Ok(found) if found.commands.iter().any(|command| command.ended == 0) && io.elapsed < since + WAIT => {
                self.things.awaited.insert((device, ticket), (id, since));
            }
            found => self.engine.answer_browse(Transaction::of_shard(), ticket, found, io),
        }
    }

    fn about_commands(&mut self, device: &BareJid, what: &What, io: &mut Io<'_>) -> Result<Browsed> {
        let found = self.transact_at_home(device, io, |cx| commands::answer(cx, what, None))?;
        if matches!(what, What::Resume(_)) && !found.outcomes.is_empty() {
            // The device may have returned during the pause, and was then not sent what it has not answered.
            for place in self.transact_at_home(device, io, |cx| line::of(cx))? {
                self.transact_at_home(device, io, |cx| line::offer_again(cx, &place))
                    .unwrap_or_else(log_unsent);
            }
        }
        Ok(found)
    }

    /// Has the next few devices that may have open commands take a request.
    fn for_lines(&mut self, what: &What, search: &Search, io: &mut Io<'_>) -> Result<Browsed> {
        let slots = self.engine.config().map.slots_of(self.engine.id());
        let tables = [Table::ThingCall, Table::CommandLine, Table::ThingJob];
        let prefixes = slots.flat_map(|slot| tables.map(|table| key(slot, table, &[])));
        let (mut found, mut scans) = (Browsed::default(), 0);
        for prefix in prefixes.filter(|prefix| *prefix >= search.from || search.from.starts_with(prefix)) {
            let mut from = prefix.clone().max(search.from.clone());
            loop {
                scans += 1;
                if scans > LINES_MAX {
                    found.next = Some(from);
                    return Ok(found);
                }
                let first = self.engine.rows(io).scan(&prefix, &from, 1).map_err(unreadable)?.pop();
                let Some((first, _)) = first else { break };
                let device = home_of(&first)?;
                from = [&prefix[..], device.as_str().as_bytes(), &[1]].concat().into();
                if search.domain.as_deref().is_none_or(|domain| domain == device.domain()) {
                    found.outcomes.extend(self.about_commands(&device, what, io)?.outcomes);
                }
            }
        }
        Ok(found)
    }

    fn list_all_commands(&mut self, ticket: u64, search: &Search, io: &mut Io<'_>) {
        let wanted = search.clone();
        self.engine
            .browse_table(ticket, Table::DeviceCommand, search, io, move |_, _, value, found| {
                let (bytes, command) = (value.len(), decode::<CommandRow>(value)?.command);
                let is_wanted = commands::is_wanted(&wanted, &command);
                found.commands.extend(is_wanted.then_some(command));
                Ok(is_wanted.then_some(bytes))
            });
    }
}

/// The filters at which the open messages of an account of this shard await answers; `None` if it has no open message.
pub fn answer_filters(engine: &Engine, account: &str, io: &Io<'_>) -> Option<Vec<String>> {
    let line = engine.row_or_log(&account_key(Table::CommandLine, account, &[]), io);
    line.map(LineRow::into_filters)
}

/// The messages that a client of this shard has yet to acknowledge.
pub fn attempts_awaited(engine: &Engine, client: &str, io: &Io<'_>) -> Vec<Attempt> {
    let line = engine.row_or_log::<LineRow>(&account_key(Table::CommandLine, account_of(client), &[]), io);
    line.map_or_else(Vec::new, |line| line.into_attempts(client))
}

/// Why a message in the queue of a client of this shard must not be sent now, if there is a reason. It
/// `may_wait` if it is left from an earlier connection, and a new message could replace it.
pub fn why_withheld(engine: &Engine, client: &str, attempt: &Attempt, may_wait: bool, io: &Io<'_>) -> Option<Outcome> {
    let Ok(device) = BareJid::parse(account_of(client)) else {
        return Some(Outcome::Outdated);
    };
    look_at_home(engine, device, io, |cx| {
        redelivery::why_withheld(cx, client, attempt, may_wait)
    })
    .unwrap_or(Some(Outcome::Denied))
}

/// Whether a stanza that has waited for an XMPP session is the iq of a message that must no longer be sent.
pub fn is_withdrawn(engine: &Engine, stanza: &Stanza, io: &Io<'_>) -> bool {
    let id = stanza.id.as_deref().and_then(|id| id.strip_prefix(delivery::IQ_ID));
    let (Some(id), Some(from), Some(to)) = (id, &stanza.from, &stanza.to) else {
        return false;
    };
    let device = to.to_bare();
    stanza.kind.is_request()
        && service_of(&device).is_some_and(|service| service.as_str() == from.as_str())
        && look_at_home(engine, device, io, |cx| redelivery::is_withdrawn(cx, id)).unwrap_or(true)
}
