//! The trust providers in a shard: a stanza goes to the shard of its provider, and its evaluation becomes a transaction.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use super::evaluation::{Evaluation, Kind, deadline_key, key};
use super::route::{self, Reply};
use super::waiting::{self, Findings};
use super::{Result, contracts, identities, uses};
use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::engine::Service;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{
    Awake, Config, Departure, Effect, Engine, Io, NotRestored, Output, RefusalReason, SessionIndex, Transaction, owners,
};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::trust::{CheckRoles, Checked, Step, TrustEffect};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_broker_engine::rows::Deadlines;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows as _, RowsError, Value, Write};
use heronry_xmpp::jid::{self, BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::trust::{Time, provider_of};

/// Writes after which a step meets no further deadline, and forgets no more of an account.
const WRITES: usize = 128;

/// Bytes of a reply that is noted with its frame. A longer one is a durable stanza.
const NOTED_BYTES_MAX: usize = 8 << 10;

/// The service's state in a shard's memory: nothing for each identity or contract.
#[derive(Debug, Default)]
pub struct Providers {
    /// When the rows of each provider in this shard are due; `None` until they are first needed.
    deadlines: Option<BTreeMap<BareJid, Deadlines>>,
}

/// The providers of a shard, during one of its steps.
pub struct TrustService<'a> {
    engine: &'a mut Engine,
    providers: &'a mut Providers,
}

impl<'a> TrustService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, providers: &'a mut Providers) -> Self {
        Self { engine, providers }
    }

    /// The providers of this shard. One whose domain is added later joins them when it writes a deadline.
    fn deadlines(&mut self) -> &mut BTreeMap<BareJid, Deadlines> {
        let (config, shard) = (self.engine.config(), self.engine.id());
        self.providers.deadlines.get_or_insert_with(|| {
            let here = config
                .served_domains()
                .filter_map(provider_of)
                .filter(|it| config.shard_of(it.as_str()) == shard);
            here.map(|provider| (provider, Deadlines::default())).collect()
        })
    }

    /// Evaluates something, and adds what it causes to a transaction.
    fn at_provider<T>(
        &mut self,
        transaction: &mut Transaction,
        provider: &BareJid,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T>,
    ) -> Result<T> {
        let stamp = self.engine.stamp(io).0;
        let rows = self.engine.rows(io);
        let mut cx = Evaluation::new(self.engine, &rows, provider, stamp, &mut *io.random);
        let result = evaluate(&mut cx)?;
        let (writes, caused) = (cx.rows.into_last_writes(), cx.caused);
        transaction.writes.extend(writes);
        if let Some(earliest) = caused.earliest {
            self.deadlines().entry(provider.clone()).or_default().note(earliest);
        }
        for (to, step) in caused.steps {
            self.send_step(transaction, to, provider.to_string(), step, io);
        }
        for stanza in caused.stanzas {
            self.engine.durably(transaction, Arc::new(stanza), io);
        }
        for result in caused.held {
            self.engine.send_result_when_known(transaction, &result, io);
        }
        io.out.extend(caused.events.into_iter().map(Output::Count));
        Ok(result)
    }

    fn send_step(&mut self, transaction: &mut Transaction, to: ShardId, provider: String, step: Step, io: &mut Io<'_>) {
        let effect = TrustEffect {
            provider,
            step: Some(step),
        };
        self.engine
            .enqueue_effect(transaction, to, Durable::Trust(Box::new(effect)), io);
    }

    fn evaluate_stanza(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> Result<Reply> {
        match self.engine.feature_level() {
            // A node that has just started does not know yet.
            0 => return Err(StanzaError::resource_constraint()),
            1..levels::TRUST => {
                return Err(StanzaError::service_unavailable().with_text("the trust provider needs feature level 17"));
            }
            _ => {}
        }
        let provider = stanza.to.as_ref().filter(|to| to.as_str() == to.domain());
        let provider = provider.ok_or_else(StanzaError::service_unavailable)?.to_bare();
        self.at_provider(transaction, &provider, io, |cx| {
            route::evaluate(cx, stanza, Findings::default())
        })
    }

    fn check_roles(&mut self, transaction: &mut Transaction, provider: String, check: &CheckRoles, io: &mut Io<'_>) {
        let (account, waiting) = (BareJid::parse(&check.account).ok(), check.waiting);
        let mut checked = Checked {
            waiting,
            ..Checked::default()
        };
        if check.roles.is_empty() {
            let exists = account.is_some_and(|account| self.engine.account_exists(&account, io));
            checked.missing = (!exists).then(|| check.account.clone());
        } else {
            let row = account.and_then(|account| self.engine.account(&account, io).ok()?);
            let roles = row.and_then(|row| row.identity).unwrap_or_default().roles;
            let has_one = roles.iter().any(|role| check.roles.contains(role));
            checked.objection = (!has_one).then(|| "it has no such role".to_owned());
        }
        let to = self.engine.config().shard_of(&provider);
        self.send_step(transaction, to, provider, Step::Checked(checked), io);
    }

    /// Evaluates something for as long as it finds work and the step has room; returns whether no work is left.
    fn repeat(
        &mut self,
        provider: &BareJid,
        written: &mut usize,
        io: &mut Io<'_>,
        work: impl Fn(&mut Evaluation<'_>) -> Result<bool>,
    ) -> bool {
        while *written < WRITES {
            let mut transaction = Transaction::of(provider);
            // An error is logged.
            if !self.at_provider(&mut transaction, provider, io, &work).unwrap_or(false) {
                return true;
            }
            *written += transaction.writes.len();
            self.engine.finish(transaction, io);
        }
        false
    }

    /// Meets the next deadline of a provider, and returns its writes; `None` if none has come.
    fn meet_next(&mut self, provider: &BareJid, io: &mut Io<'_>) -> Option<usize> {
        let (prefix, now) = (
            key(provider.as_str(), Kind::Deadline, &[]),
            io.now.0.max(self.engine.clock()),
        );
        let deadlines = self.providers.deadlines.as_mut()?.get_mut(provider)?;
        let due = deadlines.due(&prefix, &self.engine.rows(io), now, 1).pop()?;
        let mut transaction = Transaction::of(provider);
        let met = self.at_provider(&mut transaction, provider, io, |cx| {
            // No row has this deadline, so none deletes it.
            if due.name.first() == Some(&(Kind::Restored as u8)) {
                cx.rows.delete(due.key.clone());
            }
            route::meet(cx, &due.name)
        });
        if let Err(error) = &met {
            tracing::error!(%error, key = %due.key.escape_ascii(), "a deadline of the trust provider cannot be met");
        }
        if transaction.writes.is_empty() {
            // It would hold up all behind it.
            transaction.delete(due.key);
        }
        let writes = transaction.writes.len();
        self.engine.finish(transaction, io);
        Some(writes)
    }
}

impl Service for TrustService<'_> {
    type Task = Infallible;
    type Collector = Infallible;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Trust);

    fn begin_term(&mut self, _: &mut Io<'_>) {}

    fn tick(&mut self, io: &mut Io<'_>) {
        if !self.engine.config().trust.enabled || self.engine.restores_any() {
            return;
        }
        let (now, mut written) = (io.now.0.max(self.engine.clock()), 0);
        let due = self
            .deadlines()
            .iter()
            .filter(|(_, deadlines)| deadlines.may_be_due(now));
        for provider in Vec::from_iter(due.map(|(provider, _)| provider.clone()).take(WRITES)) {
            while written < WRITES
                && let Some(writes) = self.meet_next(&provider, io)
            {
                written += writes;
            }
        }
    }

    fn perform(&mut self, _: Infallible, _: &mut Io<'_>) {}

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        let Durable::Trust(effect) = effect else {
            return Some(effect);
        };
        let provider = BareJid::parse(&effect.provider).ok()?;
        let done = match effect.step? {
            Step::Use(use_) => self.at_provider(transaction, &provider, io, |cx| {
                uses::count(cx, use_);
                Ok(())
            }),
            Step::Checked(checked) => self.at_provider(transaction, &provider, io, |cx| waiting::checked(cx, checked)),
            Step::CheckRoles(check) => {
                self.check_roles(transaction, effect.provider, &check, io);
                Ok(())
            }
            Step::Topics(change) => {
                self.engine.grants_arrive(transaction, &change, io);
                Ok(())
            }
            // The things service has taken them.
            Step::CheckThings(_) | Step::Things(_) | Step::Counted(_) => Ok(()),
        };
        done.unwrap_or_else(|error| tracing::error!(%error, "a step of a contract has failed at its provider"));
        None
    }

    fn session_ended(&mut self, _: &mut Transaction, _: &Departure, _: &mut Io<'_>) {}

    /// Also while the providers are off: a later account with the address must find nothing when they are on again.
    fn account_removed(&mut self, account: &BareJid, _: &mut usize, io: &mut Io<'_>) -> bool {
        let forget =
            |cx: &mut Evaluation<'_>| Ok(contracts::forget_one(cx, account)? || identities::forget_one(cx, account)?);
        let (providers, mut written) = (Vec::from_iter(self.deadlines().keys().cloned()), 0);
        providers
            .iter()
            .all(|provider| self.repeat(provider, &mut written, io, forget))
    }

    fn domain_removed(
        &mut self,
        domain: &str,
        slot: u16,
        _: &mut usize,
        io: &mut Io<'_>,
    ) -> std::result::Result<bool, RowsError> {
        let Some(provider) = provider_of(domain).filter(|provider| jid::slot(provider.as_str()) == slot) else {
            return Ok(true);
        };
        // Their rights are in the rows of all shards.
        if !self.repeat(&provider, &mut 0, io, contracts::end_any) {
            return Ok(false);
        }
        let first = account_key(Table::Trust, provider.as_str(), &[]);
        if !self.engine.rows(io).scan(&first, &first, 1)?.is_empty() {
            let mut transaction = Transaction::of(&provider);
            transaction.writes.push(Write::DeleteRange(
                first,
                account_key(Table::Trust, provider.as_str(), &[0xff]),
            ));
            self.engine.finish(transaction, io);
        }
        self.deadlines().remove(&provider);
        Ok(true)
    }

    /// Each contract gets a deadline, at which it gives its rights again.
    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        _: &mut Io<'_>,
    ) -> std::result::Result<(), NotRestored> {
        for (key, value) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::Trust)) {
            transaction.put_bytes(key.clone(), value.clone());
            let mut parts = key[3..].splitn(2, |byte| *byte == 0);
            let provider = parts
                .next()
                .and_then(|name| BareJid::parse(std::str::from_utf8(name).ok()?).ok());
            let (provider, (kind, name)) = provider
                .zip(parts.next().and_then(<[u8]>::split_first))
                .ok_or(NotRestored::Damaged)?;
            if *kind == Kind::Contract as u8 {
                transaction.put_bytes(
                    deadline_key(provider.as_str(), Time(0), Kind::Restored, name),
                    Value::new(),
                );
            }
            self.deadlines().entry(provider).or_default().note(0);
        }
        Ok(())
    }

    fn route_durable(config: &Config, _: u32, stanza: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
        let to = stanza.to.as_ref().filter(|to| Self::has(config, to))?;
        Some((config.shard_of(to.domain()), Durable::Stanza(Arc::clone(stanza))))
    }

    /// That is a late answer of a provider. One for a provider is from another of this broker, or an error for what could
    /// not reach a partner.
    fn take_stanza(
        &mut self,
        transaction: &mut Transaction,
        to: &Awake<Jid>,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> bool {
        let is_provider =
            |address: &Option<Jid>| address.as_ref().is_some_and(|it| Self::has(self.engine.config(), it));
        if !is_provider(&stanza.to) {
            if !(stanza.kind.is_iq() && is_provider(&stanza.from)) {
                return false;
            }
            if let Some(session) = self.engine.sessions().addressed(to.by_ref()) {
                self.engine
                    .enqueue_durably(transaction, session, Arc::clone(stanza), io);
            }
            return true;
        }
        let reply = match self.evaluate_stanza(transaction, stanza, io) {
            Ok(Reply::Now(result) | Reply::WhenKnown(result)) => Some(result),
            Ok(Reply::Later) => None,
            Err(error) => stanza.error(&error),
        };
        if let Some(reply) = reply {
            self.engine.durably(transaction, Arc::new(reply), io);
        }
        true
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        let session = self.engine.session(sender).filter(|_| !stanza.kind.is_presence());
        let Some((session, to)) = session.zip(stanza.to.as_ref()) else {
            return self.engine.settle(sender, frame, None, io);
        };
        let (mut transaction, shard) = (
            Transaction::of(&session.full.bare()),
            self.engine.config().shard_of(to.domain()),
        );
        let forward = session.frame_id(frame).forward(repeat, Arc::clone(&stanza));
        if self.engine.peers().forwards() >= self.engine.config().limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            return self
                .engine
                .bounce(sender, frame, &stanza, StanzaError::resource_constraint(), io);
        }
        transaction.cause(Effect::Forward(shard, forward));
        self.engine.finish(transaction, io);
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let request = &forward.stanza;
        let Some(provider) = request.to.as_ref().map(|to| to.to_bare().to_domain()) else {
            return self.engine.reply(receipt, None, io);
        };
        let mut transaction = Transaction::of(&provider);
        if forward.repeat
            && let Some(replies) = self.engine.executed(&provider, forward.session, forward.frame, io)
        {
            transaction.answer(receipt, replies);
            return self.engine.finish(transaction, io);
        }
        let reply = match self.evaluate_stanza(&mut transaction, request, io) {
            Err(error) if self.engine.has_to_wait(&error, io) => {
                return self
                    .engine
                    .wait_for_copies(owners::Waiter::request(receipt, forward), io);
            }
            Ok(Reply::WhenKnown(result)) => {
                let late = Effect::Answer(
                    receipt,
                    Vec::from_iter(request.error(&owners::unconfirmed()).map(Arc::new)),
                );
                self.engine.answer_after_all_effects(
                    &mut transaction,
                    Effect::Answer(receipt, vec![Arc::new(result)]),
                    late,
                    io,
                );
                return self.engine.finish(transaction, io);
            }
            Ok(Reply::Now(result)) if result.size() > NOTED_BYTES_MAX && !transaction.writes.is_empty() => {
                self.engine.durably(&mut transaction, Arc::new(result), io);
                None
            }
            Ok(Reply::Now(result)) => Some(result),
            Ok(Reply::Later) => None,
            Err(error) => request.error(&error),
        };
        let replies = Vec::from_iter(reply.map(Arc::new));
        if !transaction.writes.is_empty() {
            self.engine
                .note_executed(&mut transaction, &provider, forward.id(), &replies, io);
        }
        transaction.answer(receipt, replies);
        self.engine.finish(transaction, io);
    }
}
