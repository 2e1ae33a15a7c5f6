//! Wanting: a request whose decision lacks a copy of an owner waits until the thing's shard has sent one.
//!
//! The question and the answer are durable effects. The answer therefore arrives in order with the thing's changes, which
//! all shards hear of, so it needs no lease.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use heronry_rows::Rows;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

use super::owners::{LentOwners, SharingTask};
use super::widening::effect_at;
use crate::engine::rights::DeviceRequest;
use crate::engine::session::Receipt;
use crate::engine::{
    Administer, Administered, Effect, Engine, Hooks, Io, RefusalReason, Router, Service as _, Transaction,
};
use crate::link::{Forward, SessionId, ShardId};
use crate::policy::{Kept, Need, Needs, OwnersEffect, WideRow, WideningStep};
use crate::rows::read_row;

/// Requests that wait in one shard, and needs that it has asked for. Beyond either, a request is refused with `wait`.
const WAITING_MAX: usize = 4096;

/// Things that a shard remembers to have no owner. When there are more, it forgets all.
const VOID_MAX: usize = 4096;

/// A leader's open needs.
#[derive(Debug, Default)]
pub(super) struct Wanting {
    noted: Needs,
    asked: BTreeSet<Need>,
    /// The needs for which no copy exists. Those about accounts last only until the waiting requests are evaluated.
    void: BTreeSet<Need>,
    /// The loans that have arrived, until the waiting requests are evaluated.
    pub(super) lent: BTreeMap<Need, LentOwners>,
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    needs: BTreeSet<Need>,
    since: Duration,
    waiter: Waiter,
}

/// What waits for copies.
#[derive(Debug)]
pub enum Waiter {
    /// A request for a service, or a gateway's question about a device. It is evaluated again.
    Request(Box<(Receipt, Forward)>),
    /// An operator's request, with its ticket. It is evaluated again.
    Operator(u64, Box<Administer>),
    /// An effect, and the one that takes its place if the copies do not come in time.
    Effect(Box<(Effect, Effect)>),
}

impl Waiter {
    /// A request that has been forwarded to this shard.
    pub fn request(receipt: Receipt, forward: Forward) -> Self {
        Self::Request(Box::new((receipt, forward)))
    }

    fn session(&self) -> Option<SessionId> {
        match self {
            Self::Request(request) => Some(request.1.session),
            _ => None,
        }
    }
}

impl Wanting {
    /// Notes that a need is met or has ended. With `is_void`, no copy meets it.
    pub(super) fn settle(&mut self, need: Need, is_void: bool) {
        self.asked.remove(&need);
        if !is_void {
            self.void.remove(&need);
        } else if !self.waiting.is_empty() {
            self.void.insert(need);
        }
    }

    /// Notes that no loan of an account's things will come.
    pub(super) fn forget_loans(&mut self, account: &str) {
        self.asked
            .retain(|need| !matches!(need, Need::Loan(of, _) if of == account));
    }

    /// Notes that a loan has arrived.
    pub(super) fn take_loan(&mut self, transaction: &mut Transaction, need: Need, lent: LentOwners) {
        if self.asked.remove(&need) && !self.waiting.is_empty() {
            self.lent.insert(need, lent);
            self.wake(transaction);
        }
    }

    /// Has the waiting requests evaluated again once the transaction is committed.
    pub(super) fn wake(&self, transaction: &mut Transaction) {
        if !self.waiting.is_empty() {
            transaction.cause(SharingTask::Replay);
        }
    }
}

/// The error for a request whose decision lacks copies.
pub fn not_known_yet() -> StanzaError {
    StanzaError::recipient_unavailable().with_text("the owners of things are not known here yet")
}

impl Engine {
    /// Whether an evaluation has ended with [`not_known_yet`], and so has to [wait](Self::wait_for_copies).
    pub fn has_to_wait(&self, error: &StanzaError, io: &Io<'_>) -> bool {
        self.lacks_copies(&self.rows(io)) && error.text == not_known_yet().text
    }

    /// Where decisions note the things that they find no copy of.
    pub fn needs(&self) -> &Needs {
        &self.sharing.wanting.noted
    }

    /// Notes a need if this shard's rows do not meet it, and returns whether it did.
    pub fn lacks(&self, need: Need, rows: &dyn Rows) -> bool {
        let is_open = self.is_open(&need, rows);
        if is_open {
            self.needs().note(need);
        }
        is_open
    }

    /// Whether decisions have noted a need that is open. Their request then has to [wait](Self::wait_for_copies).
    #[inline]
    pub fn lacks_copies(&self, rows: &dyn Rows) -> bool {
        self.needs().retain(|need| self.is_open(need, rows))
    }

    /// Whether a request of this session waits, which its later requests must not overtake (RFC 6120 §10.1).
    #[inline]
    pub fn awaits_copies_for(&self, session: SessionId) -> bool {
        let mut waiting = self.sharing.wanting.waiting.iter();
        waiting.any(|it| it.waiter.session() == Some(session))
    }

    /// Asks for the needs that are noted, and keeps something until they are met.
    pub fn wait_for_copies(&mut self, waiter: Waiter, io: &mut Io<'_>) {
        let (wanting, since) = (&self.sharing.wanting, io.elapsed);
        let needs = wanting.noted.take();
        if wanting.waiting.len().max(wanting.asked.len()) >= WAITING_MAX {
            io.count_refusal(RefusalReason::ForwardsFull);
            return self.refuse_waiter(waiter, io);
        }
        self.ask_for(&needs, io);
        self.sharing.wanting.waiting.push_back(Waiting { needs, since, waiter });
    }

    /// Refuses what has waited too long, and asks for the needs that no request waits for.
    pub(super) fn tick_wanting(&mut self, io: &mut Io<'_>) {
        // The sender must hear of it before its own time-out, after which nothing may be done.
        let oldest = io.elapsed.saturating_sub(self.forward_timeout() / 2);
        let mut has_refused = false;
        while let Some(late) = self.sharing.wanting.waiting.pop_front_if(|it| it.since < oldest) {
            self.refuse_waiter(late.waiter, io);
            has_refused = true;
        }
        if has_refused {
            self.defer(SharingTask::Replay);
        }
        let needs = self.needs().take();
        if self.sharing.wanting.asked.len() < WAITING_MAX {
            self.ask_for(&needs, io);
        }
    }

    /// Sends a shard the things of this one that it has asked for.
    pub(super) fn answer_wanted(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        things: &[String],
        io: &mut Io<'_>,
    ) {
        let effect = OwnersEffect {
            things: things.iter().map(|thing| self.announced(thing, io)).collect(),
            is_answer: true,
            ..OwnersEffect::default()
        };
        self.enqueue_effect(transaction, to, effect.into(), io);
    }

    /// A row that cannot be read leaves no need open: the decision then gives no right.
    fn is_open(&self, need: &Need, rows: &dyn Rows) -> bool {
        let (Need::Thing(address)
        | Need::Account(address)
        | Need::ThingsOf(address)
        | Need::Followed(address)
        | Need::Loan(address, _)) = need;
        if !self.may_lack_copies() || !self.has_own_shard(address) || self.sharing.wanting.void.contains(need) {
            return false;
        }
        let is_home = self.config.shard_of(address) == self.id;
        let is_narrow = || {
            let row = read_row::<WideRow>(rows, &Kept::Wide.key(self.own_slot(), address));
            let is_enough = |row: WideRow| row.is_complete || (row.is_followed && !matches!(need, Need::Account(_)));
            row.is_ok_and(|row| !row.is_some_and(is_enough))
        };
        let exists = || BareJid::parse(address).is_ok_and(|it| matches!(Self::account_in(rows, &it), Ok(Some(_))));
        match need {
            Need::Thing(_) => !is_home && matches!(rows.row(&Kept::Copy.key(self.own_slot(), address)), Ok(None)),
            Need::Account(_) => is_narrow() && (!is_home || exists()),
            Need::ThingsOf(_) | Need::Followed(_) => !is_home && is_narrow(),
            Need::Loan(..) => !is_home && is_narrow() && !self.sharing.wanting.lent.contains_key(need),
        }
    }

    fn ask_for(&mut self, needs: &BTreeSet<Need>, io: &mut Io<'_>) {
        let (mut transaction, mut things) = (Transaction::of_shard(), BTreeMap::<_, Vec<_>>::new());
        let mut followed = Vec::new();
        for need in needs {
            if !self.is_open(need, &self.rows(io)) || !self.sharing.wanting.asked.insert(need.clone()) {
                continue;
            }
            match need {
                Need::Thing(thing) => things
                    .entry(self.config.shard_of(thing))
                    .or_default()
                    .push(thing.clone()),
                Need::Account(account) => self.tell_home(&mut transaction, account, WideningStep::Want, io),
                Need::ThingsOf(account) => self.tell_home(&mut transaction, account, WideningStep::WantIfNamed, io),
                Need::Followed(account) => followed.push(account),
                Need::Loan(account, ticket) => {
                    let (home, effect) = (
                        self.config.shard_of(account),
                        effect_at(account, WideningStep::Lend, ticket.clone()),
                    );
                    self.enqueue_effect(&mut transaction, home, effect.into(), io);
                }
            }
        }
        // One thing for each shard fits into a batch.
        let most = usize::from(self.config.map.shards());
        for (home, things) in things {
            for wanted in things.chunks(most).map(<[_]>::to_vec) {
                let effect = OwnersEffect {
                    wanted,
                    ..OwnersEffect::default()
                };
                self.enqueue_effect(&mut transaction, home, effect.into(), io);
            }
        }
        if !transaction.writes.is_empty() {
            self.finish(transaction, io);
        }
        for account in followed {
            self.begin_following(account, io);
        }
    }

    fn refuse_waiter(&mut self, waiter: Waiter, io: &mut Io<'_>) {
        match waiter {
            Waiter::Request(request) => self.reply(request.0, request.1.stanza.error(&not_known_yet()), io),
            Waiter::Operator(ticket, _) => self.defer(Effect::Administered(ticket, Administered::Unavailable)),
            Waiter::Effect(effects) => self.defer(effects.1),
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Evaluates the waiting requests whose needs are met, in their order.
    pub(super) fn replay_waiting(&mut self, io: &mut Io<'_>) {
        let mut held = BTreeSet::new();
        for mut waiting in std::mem::take(&mut self.engine.sharing.wanting.waiting) {
            let (engine, session) = (&mut *self.engine, waiting.waiter.session());
            waiting.needs.retain(|need| engine.is_open(need, &engine.rows(io)));
            if !waiting.needs.is_empty() || session.is_some_and(|session| held.contains(&session)) {
                held.extend(session);
                engine.ask_for(&waiting.needs, io);
                engine.sharing.wanting.waiting.push_back(waiting);
                continue;
            }
            match waiting.waiter {
                Waiter::Request(request) if DeviceRequest::is_asked_by(&request.1.stanza, &engine.config) => {
                    self.answer_about_request(request.0, request.1, io);
                }
                Waiter::Request(request) => self.services().forwarded(request.0, request.1, io),
                Waiter::Operator(ticket, request) => self.administer(ticket, *request, io),
                Waiter::Effect(effects) => engine.defer(effects.0),
            }
        }
        self.engine.sharing.wanting.lent.clear();
        let void = &mut self.engine.sharing.wanting.void;
        let is_full = void.len() > VOID_MAX;
        void.retain(|need| !is_full && matches!(need, Need::Thing(_)));
    }
}
