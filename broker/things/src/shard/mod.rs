//! The things service in a shard: a request goes to the shard of its home, and its evaluation becomes a transaction.

mod bookmarks;
pub(super) mod commands;
mod contracts;
mod errands;
mod explaining;
mod housekeeping;
mod importing;
pub(super) mod profiles;
mod roles;
mod rollouts;
pub(super) mod sharing;
mod tour;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::bridge::json;
use super::evaluation::{Evaluation, Reply};
use super::index::{IndexTerm, deadline_of};
use super::provisioning::contracts::counting;
use super::route::{Finder, Handler, LABEL, Request, Route, Sweeper};
use super::row::{home_of, is_row};
use super::{Listing, Result};
use bookmarks::Bookmarks;
pub(super) use errands::is_of_errand;
use heronry_broker_engine::browse::Browse;
use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::devices::{Cause, Incident};
use heronry_broker_engine::engine::Service;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::owners::Waiter;
use heronry_broker_engine::engine::rights::{Denial, DeviceRequest, Explained};
use heronry_broker_engine::engine::scans::Subject;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{
    Activity, Awake, Departure, Effect, Engine, Event, Io, Next, NotRestored, Output, RefusalReason, SessionIndex,
    Transaction,
};
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Publish};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_broker_engine::rows::{Deadlines, unreadable};
use heronry_broker_pubsub::topic::things::Listeners;
use heronry_rows::{Key, Rows, Value, Write};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::search::CURSOR;
use heronry_xmpp::xml::Element;
use tour::Tour;

/// Rows with the same term that a look-up tries in one shard.
const NAMESAKES: usize = 8;

/// Rows of a sweep that one step changes.
const SWEPT: usize = 32;

/// Bytes of the rows and stanzas of one evaluation, which must fit into an entry of the log.
const BATCH_BYTES_MAX: usize = 768 << 10;

/// The service's state in a shard's memory: nothing for each thing.
#[derive(Debug, Default)]
pub struct Things {
    bookmarks: Bookmarks,
    errands: errands::Errands,
    awaited: commands::Awaited,
    /// When rows expire.
    deadlines: Deadlines,
    /// Whether the shard has an index, once that is read.
    in_use: Option<bool>,
    /// During a step of an import: the owners that it announces together.
    imported: Option<Vec<heronry_broker_engine::policy::ThingAccess>>,
}

/// Work that MQTT leaves to the service, or the service to itself.
#[derive(Debug)]
pub enum Task {
    /// A message goes into the twin of its account.
    Profile(profiles::ProfilePublish),
    /// A request goes on: the account of its thing is awake.
    Request(Receipt, Box<Forward>),
    /// This account gets the commands whose turn it is.
    Advance(BareJid),
    /// A publish may answer a command; the flag says that it has a security label above the lowest.
    Answer(Box<Publish>, bool),
}

impl From<Task> for Effect {
    fn from(task: Task) -> Self {
        Self::Service(ServiceTask::of::<ThingsService>(task))
    }
}

impl ThingsService<'_> {
    fn send_to_things(&mut self, account: BareJid, mut forward: Forward, io: &mut Io<'_>) -> Result<()> {
        match self.engine.feature_level() {
            // A node that has just started does not know yet.
            0 => return Err(StanzaError::resource_constraint()),
            1..heronry_broker_engine::levels::THINGS => {
                return Err(StanzaError::service_unavailable().with_text("things need feature level 8"));
            }
            _ => {}
        }
        if self.engine.peers().forwards() >= self.engine.config().limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            return Err(StanzaError::resource_constraint());
        }
        let request = Request::read(Arc::clone(&forward.stanza), None)?;
        request.check_size(self.engine.config())?;
        if json::is_publish(&request) {
            // Only the shard of an MQTT client makes one, after the access rules.
            return Err(StanzaError::service_unavailable());
        }
        match request.route(self.engine.config())? {
            Route::Home(home, _) => {
                forward.query = Some(request.payload);
                let mut transaction = Transaction::of(&account);
                transaction.cause(Effect::Forward(self.engine.config().shard_of(home.as_str()), forward));
                self.engine.finish(transaction, io);
                Ok(())
            }
            route => self.begin_tour(Tour::new(account, forward, request, route, self.engine.config())?, io),
        }
    }

    fn things_forwarded(&mut self, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) -> Result<()> {
        let request = Request::read(Arc::clone(&forward.stanza), forward.query.clone())?;
        if self.engine.is_departing(request.sender.as_str()) {
            // Rows still take it for the removed account that had its address.
            return Err(StanzaError::recipient_unavailable());
        }
        if json::is_claim(&request) {
            self.run_claim(receipt, request, io);
            return Ok(());
        }
        let route = request.route(self.engine.config())?;
        if let Some(home) = self.sleeping_home(&request, &route, io)? {
            let task = Task::Request(receipt, Box::new(forward.clone()));
            self.engine.when_awake(&home, task);
            return Ok(());
        }
        // The rows that the request reads may be in a batch of any home.
        let mut transaction = Transaction::of_shard();
        let part = match route {
            Route::Home(home, handler) | Route::After(_, home, handler) => {
                self.answer_at_home(receipt, forward, &home, &request, handler, io);
                return Ok(());
            }
            Route::List(lister) => {
                let listing = Listing::new(
                    request,
                    lister,
                    self.engine.own_slot(),
                    Arc::clone(self.engine.config()),
                );
                self.engine.scan(receipt, forward.clone(), Box::new(listing), io);
                return Ok(());
            }
            Route::LookUp(terms, finder) => match self.look_up_thing(&request, &terms, finder, io)? {
                None => {
                    self.engine.reply(receipt, Some(request.stanza.result(None)), io);
                    return Ok(());
                }
                found => found,
            },
            Route::Sweep(..) if self.engine.executed_part(forward, io).is_some() => None,
            Route::Sweep(term, change) => {
                let before = self.engine.pipeline().waits_for(None);
                let next = self.sweep_things((&request, forward), &term, change, io)?;
                if next.is_none() && self.engine.pipeline().waits_for(None) != before {
                    self.engine.note_executed_part(&mut transaction, forward, &[], io);
                }
                next
            }
        };
        let replies = vec![Arc::new(request.stanza.result(part.as_ref()))];
        self.answer_when_known(&mut transaction, receipt, &request, replies, io);
        self.engine.finish(transaction, io);
        Ok(())
    }

    /// Wakes the accounts of the things that a request concerns. Returns one that is not awake.
    fn sleeping_home(&mut self, request: &Request, route: &Route, io: &Io<'_>) -> Result<Option<String>> {
        let homes_of = |entries: Vec<(Key, Value)>| entries.into_iter().filter_map(|(_, key)| home_of(&key).ok());
        let mut homes = Vec::new();
        match route {
            _ if self.engine.are_all_awake() => {}
            Route::Home(home, _) | Route::After(_, home, _) => homes.push(home.clone()),
            Route::LookUp(terms, _) => {
                for term in terms {
                    homes.extend(homes_of(self.namesakes(term, io)?));
                }
            }
            Route::Sweep(term, _) => homes.extend(homes_of(self.next_to_sweep(request, term, io)?)),
            Route::List(_) => {}
        }
        let homes = homes.iter().map(BareJid::as_str);
        Ok(self.engine.wake_accounts(homes, io).map(str::to_owned))
    }

    /// The entries of the index that a look-up tries.
    fn namesakes(&self, term: &IndexTerm, io: &Io<'_>) -> Result<Vec<(Key, Value)>> {
        let prefix = term.prefix(self.engine.own_slot());
        let entries = self.engine.rows(io).scan(&prefix, &prefix, NAMESAKES);
        entries.map_err(unreadable)
    }

    /// The entries of a sweep's slice, and the first one of the next.
    fn next_to_sweep(&self, request: &Request, term: &IndexTerm, io: &Io<'_>) -> Result<Vec<(Key, Value)>> {
        let prefix = term.prefix(self.engine.own_slot());
        let cursor = request
            .payload
            .attr(CURSOR)
            .and_then(|cursor| BASE64.decode(cursor).ok());
        let from = [&prefix[..], &cursor.unwrap_or_default()].concat();
        self.engine.rows(io).scan(&prefix, &from, SWEPT + 1).map_err(unreadable)
    }

    fn answer_at_home(
        &mut self,
        receipt: Receipt,
        forward: &Forward,
        home: &BareJid,
        request: &Request,
        handler: Handler,
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of(home);
        let (session, frame) = (forward.session, forward.frame);
        if forward.repeat
            && let Some(replies) = self.engine.executed(home, session, frame, io)
        {
            self.answer_when_known(&mut transaction, receipt, request, replies, io);
            return self.engine.finish(transaction, io);
        }
        let reply = self
            .at_home(&mut transaction, home, io, |cx| {
                if errands::of_session(session).is_none() {
                    let granted = forward
                        .identity
                        .as_deref()
                        .filter(|_| forward.identity.grant().is_some());
                    super::provisioning::standing::note_session(cx, &request.sender, granted)?;
                }
                cx.identity = forward.identity.clone();
                counting(cx, request, handler)
            })
            .unwrap_or_else(Reply::Refused);
        if let Reply::Refused(error) = &reply {
            if self.engine.has_to_wait(error, io) && transaction.writes.is_empty() {
                return self
                    .engine
                    .wait_for_copies(Waiter::request(receipt, forward.clone()), io);
            }
            count_refusal(&request.stanza, error, io);
            if error.text == super::provisioning::denied().text {
                let why = (Cause::DeniedByOwner, "");
                self.engine.report_undelivered(&request.stanza, &home.into(), why, io);
            }
        }
        // A lone node has no failover that the connection of an MQTT client survives.
        let is_once = json::is_publish(request) && (self.engine.is_alone() || json::is_volatile(request));
        let is_noted =
            !transaction.writes.is_empty() && !is_once && !matches!(reply, Reply::Decision(_) | Reply::Followed(..));
        let replies: Vec<_> = reply.into_stanzas(&request.stanza).into_iter().map(Arc::new).collect();
        if is_noted {
            self.engine
                .note_executed(&mut transaction, home, forward.id(), &replies, io);
        }
        self.answer_when_known(&mut transaction, receipt, request, replies, io);
        self.engine.finish(transaction, io);
        if is_noted && home.local().is_none() {
            // Subscribers need not wait for the next tick.
            self.tick_things(io);
        }
    }

    /// Finders give the same result when they are repeated, so nothing is noted.
    fn look_up_thing(
        &mut self,
        request: &Request,
        terms: &[IndexTerm],
        finder: Finder,
        io: &mut Io<'_>,
    ) -> Result<Option<Element>> {
        for term in terms {
            for (_, key) in self.namesakes(term, io)? {
                let home = home_of(&key)?;
                if let Some(found) = self.transact_at_home(&home, io, |cx| finder(cx, request, &key))? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Changes a slice of the rows with a term; returns where the next begins.
    fn sweep_things(
        &mut self,
        (request, forward): (&Request, &Forward),
        term: &IndexTerm,
        change: Sweeper,
        io: &mut Io<'_>,
    ) -> Result<Option<Element>> {
        let entries = self.next_to_sweep(request, term, io)?;
        // A former leader may have committed only some of the batches.
        let (done, prefix) = (
            self.engine.progress_of_part(forward, io),
            term.prefix(self.engine.own_slot()),
        );
        for (entry, key) in entries.iter().take(SWEPT) {
            let (home, position) = (home_of(key)?, entry.slice(prefix.len()..));
            if done.as_ref().is_some_and(|done| position <= *done) {
                continue;
            }
            let mut transaction = Transaction::of(&home);
            let result = self.at_home(&mut transaction, &home, io, |cx| change(cx, request, key));
            if !transaction.writes.is_empty() {
                self.engine
                    .note_progress_of_part(&mut transaction, forward, position, io);
            }
            self.engine.finish(transaction, io);
            result?;
        }
        Ok(entries
            .get(SWEPT)
            .map(|(_, next)| request.element("next").with_text(BASE64.encode(next))))
    }

    /// Evaluates something in a transaction of its own.
    fn transact_at_home<T>(
        &mut self,
        home: &BareJid,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut transaction = Transaction::of(home);
        let result = self.at_home(&mut transaction, home, io, evaluate);
        self.engine.finish(transaction, io);
        result
    }

    /// Evaluates something, and adds what it causes to a transaction.
    fn at_home<T>(
        &mut self,
        transaction: &mut Transaction,
        home: &BareJid,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T>,
    ) -> Result<T> {
        let now = self.engine.stamp(io).0;
        let rows = self.engine.rows(io);
        let mut cx = Evaluation::new(self.engine, &rows, home.clone(), now, &mut *io.random);
        cx.listeners = Some(self.listeners);
        let result = evaluate(&mut cx)?;
        super::rollouts::jobs::follow(&mut cx)?;
        let announcement = sharing::follow(&mut cx)?;
        let has_sought_sessions = cx.has_sought_sessions.get();
        let (writes, caused) = (cx.rows.into_last_writes(), cx.caused);
        if has_sought_sessions {
            self.engine.catch_up_later(home.as_str(), io);
        }
        let sizes = writes
            .iter()
            .map(Write::size)
            .chain(caused.told.iter().map(|(_, told)| prost::Message::encoded_len(told)))
            .chain(caused.rollouts.iter().map(prost::Message::encoded_len))
            .chain(caused.stanzas.iter().map(Stanza::size));
        if sizes.sum::<usize>() > BATCH_BYTES_MAX {
            return Err(StanzaError::resource_constraint().with_text("too much at once; send it in parts"));
        }
        for write in writes {
            if let (Write::Put(..), Some(deadline)) = (&write, deadline_of(write.key())) {
                self.things.deadlines.note(deadline);
            }
            self.things.in_use = Some(true);
            transaction.writes.push(write);
        }
        crate::bridge::reports::append(self.engine, transaction, home, &caused.reports, io);
        self.send_caused(transaction, announcement, caused.stanzas, io);
        for effect in caused.rollouts {
            let to = self.engine.config().map.shard_of(effect.slot());
            self.engine
                .enqueue_effect(transaction, to, Durable::Rollout(Box::new(effect)), io);
        }
        if !caused.retained.is_empty() {
            self.ask_for_retained(transaction, home, &caused.retained, io);
        }
        for step in caused.for_provider {
            self.tell_provider(transaction, home, step, io);
        }
        if let Some(account) = caused.delegates {
            self.engine.request_delegation(transaction, &account, io);
        }
        for activity in caused.counted {
            count(activity, io);
        }
        for (to, told) in caused.told {
            let effect = match told.is_command() {
                true => EffectBody::Deliver(told),
                false => EffectBody::Told(told),
            };
            self.engine.enqueue_effect(transaction, to, effect.into(), io);
        }
        caused.incidents.into_iter().for_each(|incident| io.report(incident));
        if caused.stirs {
            transaction.cause(Task::Advance(home.clone()));
        }
        Ok(result)
    }

    /// A durable stanza has arrived. Returns whether it was the service's: one for a resource, or a notification that
    /// has come back.
    pub(crate) fn route_of_things(
        &mut self,
        transaction: &mut Transaction,
        to: &Awake<Jid>,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(from) = &stanza.from else {
            return false;
        };
        if ThingsService::has(self.engine.config(), to) {
            if let Some((request, home, handler)) = self.returned(stanza)
                && self.engine.config().shard_of(home.as_str()) == self.engine.id()
            {
                // An error is never answered.
                let _ = self.at_home(transaction, &home, io, |cx| handler(cx, &request));
            }
            return true;
        }
        let Some(resource) = to
            .resource()
            .filter(|_| ThingsService::has(self.engine.config(), from) && self.engine.config().is_account(to))
        else {
            return false;
        };
        let index = self.engine.sessions().of_resource(to, resource);
        if let Some(index) = index.filter(|_| !self.engine.blocks(&to.to_bare(), from, io)) {
            self.engine.enqueue_durably(transaction, index, Arc::clone(stanza), io);
        } else if let Some(error) = stanza.error(&StanzaError::service_unavailable()).map(Arc::new)
            && let Some((_, home, _)) = self.returned(&error)
        {
            let (shard, row) = (self.engine.config().shard_of(home.as_str()), error.encode());
            self.engine
                .enqueue_durable(transaction, shard, Durable::Stanza(error), row, io);
        }
        true
    }

    /// Where the error for a notification ends its subscription, and that for a request its call.
    fn returned(&self, error: &Arc<Stanza>) -> Option<(Request, BareJid, Handler)> {
        // That for an iq is from a partner that cannot be reached.
        let is_from_afar = error.from.as_ref().is_some_and(|from| from.local().is_none());
        if error.kind != Kind::Message(MessageType::Error)
            && !(error.kind.is_error() && error.kind.is_iq() && is_from_afar)
        {
            return None;
        }
        let request = Request::read(Arc::clone(error), None).ok()?;
        match request.route(self.engine.config()) {
            Ok(Route::Home(home, handler)) => Some((request, home, handler)),
            _ => None,
        }
    }
}

/// Counts a refused request, whose error its edge records. That of an MQTT publish may reach no edge, so it is reported here.
fn count_refusal(stanza: &Stanza, error: &StanzaError, io: &mut Io<'_>) {
    if stanza.kind.is_request() {
        count(Activity::Refused(error.condition.name()), io);
    } else if let (Some(from), Ok(payload)) = (&stanza.from, stanza.payload_element())
        && let Some(incident) = Incident::of_service_error(payload.attr("topic").unwrap_or_default(), error)
    {
        io.report(incident.of(from.as_str()));
    }
}

/// Counts an activity in the metrics.
fn count(activity: Activity, io: &mut Io<'_>) {
    io.out.push(Output::Count(Event::Things(activity)));
}

/// The things of a shard, during one of its steps.
pub struct ThingsService<'a> {
    engine: &'a mut Engine,
    things: &'a mut Things,
    listeners: &'a dyn Listeners,
}

impl<'a> ThingsService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, things: &'a mut Things, listeners: &'a dyn Listeners) -> Self {
        Self {
            engine,
            things,
            listeners,
        }
    }
}

impl Service for ThingsService<'_> {
    type Task = Task;
    type Collector = Box<Tour>;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Things);

    fn begin_term(&mut self, io: &mut Io<'_>) {
        self.find_commands(io);
    }

    fn tick(&mut self, io: &mut Io<'_>) {
        self.tick_errands(io);
        self.tick_awaited(io);
        self.tick_things(io);
        self.share_former_things(io);
    }

    fn perform(&mut self, task: Task, io: &mut Io<'_>) {
        match task {
            Task::Profile(publish) => self.profile_publishes(&publish, io),
            Task::Request(receipt, forward) => self.forwarded(receipt, *forward, io),
            Task::Advance(device) if !self.engine.wake_account(device.as_str(), io) => {
                self.engine.when_awake(device.as_str(), Task::Advance(device.clone()));
            }
            Task::Advance(device) => self.advance(&device, None, io),
            Task::Answer(publish, is_labelled) => self.hear_answer(&publish, is_labelled, io),
        }
    }

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        if let Durable::Mqtt(of_mqtt) = &effect
            && let Some(EffectBody::Subscribed(subscribed)) = &of_mqtt.body
        {
            self.thing_subscribes(subscribed, io);
            return None;
        }
        if let Durable::Mqtt(of_mqtt) = &effect
            && let Some(EffectBody::Receipt(receipt)) = &of_mqtt.body
        {
            self.take_receipt(transaction, receipt, io);
            return None;
        }
        if matches!(&effect, Durable::Trust(effect) if self.contract_proceeds(transaction, effect, io)) {
            return None;
        }
        if let Durable::Rollout(effect) = &effect {
            self.rollout_proceeds(transaction, effect, io);
            return None;
        }
        Some(effect)
    }

    fn browse(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        if let Browse::Errand(errand) = request {
            self.run_errand(ticket, errand, io);
            return true;
        }
        if let Browse::Commands(request) = request {
            self.answer_about_commands(ticket, request, io);
            return true;
        }
        if let Browse::Register(request) = request {
            self.import(ticket, request, io);
            return true;
        }
        if let Browse::ShareRoles(request) = request {
            self.share_roles(ticket, request, io);
            return true;
        }
        if let Browse::Rollouts(request) = request {
            self.answer_about_rollouts(ticket, request, io);
            return true;
        }
        super::browsing::browse(self.engine, self.listeners, ticket, request, io)
    }

    fn session_ended(&mut self, _: &mut Transaction, _: &Departure, _: &mut Io<'_>) {}

    fn account_removed(&mut self, account: &BareJid, _: &mut usize, io: &mut Io<'_>) -> bool {
        self.forget_account(account, io)
    }

    fn domain_removed(
        &mut self,
        domain: &str,
        slot: u16,
        _: &mut usize,
        io: &mut Io<'_>,
    ) -> std::result::Result<bool, heronry_rows::RowsError> {
        let service = BareJid::new(None, &format!("{LABEL}{domain}")).ok();
        let here = service.filter(|service| heronry_xmpp::jid::slot(service.as_str()) == slot);
        Ok(here.is_none_or(|service| self.forget_account(&service, io)))
    }

    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> std::result::Result<(), NotRestored> {
        self.restore_roles(transaction, rows);
        for (key, value) in rows.extract_if(.., |(key, _)| is_row(key)) {
            let value = super::rollouts::restored(key, value);
            self.restore_thing(key, &value, io).ok_or(NotRestored::Damaged)?;
        }
        Ok(())
    }

    fn specs() -> impl Iterator<Item = &'static Spec> {
        super::SPECS.iter()
    }

    fn collect(&mut self, tour: Box<Tour>, replies: Vec<Arc<Stanza>>, _: bool, io: &mut Io<'_>) -> Next {
        match (errands::of_session(tour.session()), self.toured(tour, replies, io)) {
            (Some(errand), Next::Reply(replies)) => {
                self.errand_toured(errand, replies, io);
                Next::Done
            }
            (_, next) => next,
        }
    }

    fn take_stanza(
        &mut self,
        transaction: &mut Transaction,
        to: &Awake<Jid>,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> bool {
        self.errand_takes(stanza, io) || self.route_of_things(transaction, to, stanza, io)
    }

    fn check_request(&mut self, request: &DeviceRequest, io: &mut Io<'_>) -> std::result::Result<(), Denial> {
        if !self.engine.config().things.enabled {
            return Ok(());
        }
        match self.transact_at_home(&request.device, io, |cx| super::provisioning::allows_whole(cx, request)) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Denial::Owner),
            Err(_) => Err(Denial::Unreadable),
        }
    }

    fn explain(&mut self, attempt: &mut Explained<'_>, io: &Io<'_>) -> std::result::Result<(), Denial> {
        self.explain_by_owner(attempt, io)?;
        self.explain_command(attempt, io)
    }

    fn account_wakes(&mut self, account: &BareJid, io: &mut Io<'_>) {
        self.thing_wakes(account, io);
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        let Some(session) = self.engine.session(sender).filter(|_| !stanza.kind.is_presence()) else {
            return self.engine.settle(sender, frame, None, io);
        };
        let account = session.full.bare();
        let mut forward = session.frame_id(frame).forward(repeat, Arc::clone(&stanza));
        forward.identity = session.identity.clone();
        if let Err(error) = self.send_to_things(account, forward, io) {
            count_refusal(&stanza, &error, io);
            self.engine.bounce(sender, frame, &stanza, error, io);
        }
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        if let Err(error) = self.things_forwarded(receipt, &forward, io) {
            count_refusal(&forward.stanza, &error, io);
            self.engine.reply(receipt, forward.stanza.error(&error), io);
        }
    }
}

impl Subject for Listing {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool> {
        self.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        count(Activity::Searched(self.examined), io);
        engine.reply(receipt, Some(request.stanza.result(self.into_part().as_ref())), io);
    }
}
