//! Publishing of push notifications (XEP-0357 §7), their results and retries.
//!
//! A notification is a durable effect in the batch of the stanza that causes it, so it is sent once despite failures. A
//! registration has at most one in flight; messages that arrive meanwhile share the next. It is from the domain, and
//! its random id names only the shard, so the push service learns no address.

use std::sync::Arc;
use std::time::Duration;

use super::Pushes;
use super::reason::Reason;
use super::rows::{PendingRow, RegistrationRow};
use crate::engine::hooks::Nodes;
use crate::engine::rights::{Party, Target};
use crate::engine::{Config, Event, Hooks, Io, Output, Router, Transaction};
use crate::link::address::{NodeAddress, NodeId};
use crate::link::{Durable, ShardId};
use crate::policy::Action;
use crate::tables::{Table, shard_key};
use heronry_rows::Value;
use heronry_xmpp::backoff::Backoff;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random;
use heronry_xmpp::stanza::{Condition, ErrorType, IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::push::{self, Detail, Summary};

/// The prefix of notification ids. The label of the shard and a dot follow.
const ID_PREFIX: &str = "wake.";

/// Deadlines that one tick looks at.
const DEADLINES_PER_TICK: usize = 128;

/// How an attempt has ended.
#[derive(Clone, Copy)]
enum Outcome {
    Accepted,
    /// The push service does not want notifications for this registration.
    Refused,
    /// The deadline has passed without an answer, or after a temporary error.
    Late,
}

impl Pushes<'_> {
    /// Notifies a registration of these stanzas, oldest first.
    pub(super) fn notify_registration(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        registration: &mut RegistrationRow,
        reasons: &[&Reason],
        io: &mut Io<'_>,
    ) {
        let mut messages = reasons.iter().filter(|reason| reason.body.is_some());
        let count = messages.clone().count().max(1);
        let is_first = registration.notification.is_empty();
        let Some(last) = messages.next_back().or_else(|| reasons.last().filter(|_| is_first)) else {
            return;
        };
        registration.count = registration.count.saturating_add(count as u32);
        registration.notified_at = self.engine.stamp(io).0;

        let (settings, body_max) = (&self.engine.config.push, self.engine.config.limits.push.body_bytes_max);
        let sender = settings
            .includes(registration, Detail::Sender)
            .then(|| last.sender.clone());
        let body = match last.body.as_deref() {
            Some(body) if !body.is_empty() && settings.includes(registration, Detail::Body) => {
                Some(body[..body.floor_char_boundary(body_max)].to_owned())
            }
            Some(_) if settings.includes(registration, Detail::Count) => settings.placeholder.clone(),
            _ => None,
        };
        let known = self.pending_push(transaction, &registration.notification, io);
        let is_pending = known.is_some();
        let mut pending = known.unwrap_or_default();
        (pending.sender, pending.body) = (sender, body);
        match is_pending {
            true => transaction.replace(self.pending_push_key(&registration.notification), &pending),
            false => self.publish_push(transaction, account, registration, pending, io),
        }
    }

    /// Routes the answer to a notification to the shard that waits for it. Returns whether the stanza is such an
    /// answer.
    pub(crate) fn route_push_answer(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(shards) = self.shards_of_push_answer(stanza) else {
            return false;
        };
        let (effect, row) = (Durable::Stanza(Arc::new(stanza.clone())), stanza.encode());
        for shard in shards {
            self.engine
                .enqueue_durable(transaction, shard, effect.clone(), row.clone(), io);
        }
        true
    }

    /// Repeats or gives up the notifications whose deadline has come.
    pub(crate) fn tick_push(&mut self, io: &mut Io<'_>) {
        let prefix = shard_key(Table::PushDeadline, self.engine.own_slot(), &[]);
        let (rows, deadlines) = (self.engine.overlay.over(io.rows), &mut self.engine.push_deadlines);
        for due in deadlines.due(&prefix, &rows, io.now.0, DEADLINES_PER_TICK) {
            let mut transaction = Transaction::of_shard();
            self.end_push_attempt(&mut transaction, &String::from_utf8_lossy(&due.name), Outcome::Late, io);
            if transaction.writes.is_empty() {
                // A deadline without a notification would be due for ever.
                transaction.delete(due.key);
            }
            self.engine.finish(transaction, io);
        }
    }

    /// The shard that has sent the notification or, after a split, its successors. One of them waits for the answer.
    fn shards_of_push_answer(&self, stanza: &Stanza) -> Option<impl Iterator<Item = ShardId> + use<>> {
        let (shard, _) = stanza.id.as_deref()?.strip_prefix(ID_PREFIX)?.split_once('.')?;
        let is_answer = matches!(stanza.kind, Kind::Iq(IqType::Result | IqType::Error))
            && self.engine.config.serves(stanza.to.as_ref()?.as_str());
        self.engine.config.map.labelled(shard).filter(|_| is_answer)
    }

    /// Makes the next attempt of a notification. All its attempts have one id.
    fn publish_push(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        registration: &mut RegistrationRow,
        mut pending: PendingRow,
        io: &mut Io<'_>,
    ) {
        let service = Jid::parse(&registration.service).ok();
        let Some(service) = service.filter(|service| self.engine.config.push.allows(service.domain())) else {
            return;
        };
        if pending.attempts == 0 {
            let shard = self.engine.config.map.label(self.engine.id);
            registration.notification = format!("{ID_PREFIX}{shard}.{}", random::token(io.random));
            (pending.account, pending.count) = (account.as_str().to_owned(), registration.count);
        }
        count(if pending.attempts == 0 { "sent" } else { "repeated" }, io);
        let wait =
            Backoff::new(self.engine.config.limits.push.retry_after, Duration::MAX).delay_after(pending.attempts);
        let wait_micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
        pending.deadline = io.now.0.saturating_add(wait_micros);
        pending.attempts += 1;
        let id = &*registration.notification;
        transaction.put(self.pending_push_key(id), &pending);
        transaction.put_bytes(self.push_deadline_key(pending.deadline, id), Value::new());
        self.engine.push_deadlines.note(pending.deadline);

        let has_count = self.engine.config.push.includes(registration, Detail::Count);
        let summary = Summary {
            count: has_count.then_some(registration.count),
            sender: pending.sender.as_deref(),
            body: pending.body.as_deref(),
        };
        let publish = push::publish(registration.node.as_deref(), registration.options.as_deref(), &summary);
        let iq = Stanza::iq(IqType::Set, id, Some(&publish)).with_to(service.clone());
        match self.engine.config.own_node(&service, registration.node.as_deref()) {
            // It counts as an attempt without an answer.
            Some(node) if !self.may_publish(account, &node, io) => {}
            Some(node) => self.push_to_node(transaction, &node, iq.with_from(account), io),
            None => self
                .engine
                .durably(transaction, Arc::new(iq.with_from(account.to_domain())), io),
        }
    }

    /// Whether access rules let an account publish to a node. The node's shard would not know the account's roles.
    fn may_publish(&mut self, account: &BareJid, node: &NodeAddress, io: &mut Io<'_>) -> bool {
        if !self.engine.config.policies.have_rules() {
            return true;
        }
        // A session may have further roles, so an account that sleeps publishes with its next attempt.
        let awake = self.engine.woken(Jid::from(account), io);
        let identity = awake.and_then(|account| self.engine.identity_at(&account, io).ok());
        identity.is_some_and(|identity| {
            let (writer, topic) = (Party::named(account.as_str(), identity.as_deref()), node.entity());
            self.engine
                .may_write(&writer, node, (topic, &Target::Action(Action::Publish, topic)), io)
                .is_ok()
        })
    }

    /// Has a node evaluate a notification exactly once, with the rights of the account that it is from.
    fn push_to_node(&mut self, transaction: &mut Transaction, node: &NodeAddress, publish: Stanza, io: &mut Io<'_>) {
        let (shard, row) = (self.engine.config.map.shard_of(node.slot()), publish.encode());
        self.engine
            .enqueue_durable(transaction, shard, Durable::Stanza(Arc::new(publish)), row, io);
    }

    fn end_push_attempt(&mut self, transaction: &mut Transaction, id: &str, outcome: Outcome, io: &mut Io<'_>) {
        let Some(pending) = self.pending_push(transaction, id, io) else {
            return;
        };
        transaction.delete(self.pending_push_key(id));
        transaction.delete(self.push_deadline_key(pending.deadline, id));
        let Ok(account) = BareJid::parse(&pending.account) else {
            return;
        };
        self.change_registrations(transaction, &account, io, |pushes, transaction, registrations, io| {
            let is_notified = |registration: &RegistrationRow| registration.notification == id;
            let Some(index) = registrations.iter().position(is_notified) else {
                return;
            };
            let (registration, limits) = (&mut registrations[index], &pushes.engine.config.limits.push);
            match outcome {
                Outcome::Accepted => {
                    count("accepted", io);
                    registration.failures = 0;
                    if registration.count > pending.count {
                        let next = PendingRow { attempts: 0, ..pending };
                        pushes.publish_push(transaction, &account, registration, next, io);
                    }
                }
                Outcome::Late if pending.attempts < limits.attempts_max => {
                    pushes.publish_push(transaction, &account, registration, pending, io);
                }
                Outcome::Late if registration.failures + 1 < limits.failures_max => {
                    count("failed", io);
                    registration.failures += 1;
                    registration.notification.clear();
                }
                Outcome::Late | Outcome::Refused => {
                    count("disabled", io);
                    registrations.remove(index);
                }
            }
        });
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes a notification for a pubsub node of this shard, or the answer to a notification of this shard. Returns
    /// whether the stanza is either.
    pub(crate) fn take_push(&mut self, transaction: &mut Transaction, stanza: &Stanza, io: &mut Io<'_>) -> bool {
        let is_notification =
            stanza.kind.is_request() && stanza.id.as_ref().is_some_and(|id| id.starts_with(ID_PREFIX));
        let answer = is_notification.then(|| self.nodes().publish_push(transaction, stanza, io));
        if let Some(mut answer) = answer.flatten() {
            answer.to = answer.to.map(|account| account.to_bare().to_domain().into());
            return self.engine.pushes().route_push_answer(transaction, &answer, io);
        }
        let mut pushes = self.engine.pushes();
        let Some((_, id)) = pushes.shards_of_push_answer(stanza).zip(stanza.id.as_deref()) else {
            return false;
        };
        match stanza.stanza_error() {
            None => pushes.end_push_attempt(transaction, id, Outcome::Accepted, io),
            Some(error) if may_pass(&error) => {}
            Some(_) => pushes.end_push_attempt(transaction, id, Outcome::Refused, io),
        }
        true
    }
}

/// §7.1: whether an error is a temporary failure of the push service, and not a refusal of the registration.
fn may_pass(error: &StanzaError) -> bool {
    use Condition::{InternalServerError, RemoteServerNotFound, RemoteServerTimeout, ServiceUnavailable};
    error.type_ == ErrorType::Wait
        || matches!(
            error.condition,
            InternalServerError | RemoteServerNotFound | RemoteServerTimeout | ServiceUnavailable
        )
}

fn count(event: &'static str, io: &mut Io<'_>) {
    io.out.push(Output::Count(Event::Push(event)));
}

impl Config {
    /// The address of a node, if `service` is a pubsub service of this cluster.
    pub fn own_node(&self, service: &Jid, node: Option<&str>) -> Option<NodeAddress> {
        let node = node.filter(|_| self.is_pubsub_service(service.as_str()))?;
        Some(NodeAddress::new(service.to_bare(), NodeId::new(node)?))
    }
}
