//! Immediate notifications. A notification whose few subscribers can all take it now needs no row in their shard: it
//! goes to their sessions on arrival, as messages do. The outbox of the node's shard keeps it until it is reported as
//! done.
//!
//! On a single cluster node that is immediately, because publisher and subscribers share the fate of the process. In a
//! cluster it is when the edges have confirmed it (`engine/durable/unconfirmed.rs`), and they recognize a repeat by its
//! [`Serial`](heronry_broker_engine::link::Serial).

use super::fanout::by_address;
use super::notifying::count_notified;
use crate::{PubsubService, subscribers_prefix};
use heronry_broker_engine::actors::subscriber::Subscriber;
use heronry_broker_engine::engine::account::delivery::Disposition;
use heronry_broker_engine::engine::account::stored::is_storable;
use heronry_broker_engine::engine::hooks::Notified;
use heronry_broker_engine::engine::{Awake, Io, SessionIndex};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::pubsub::{Notify, PubsubEffect};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Kind;

impl PubsubService<'_> {
    /// Gives a notification of a node in this shard its serial. One that may be stored gets none: a stored message has
    /// a stamp of its account's shard as its key, which only a row there keeps the same under the next leader.
    pub(super) fn assign_serial(&mut self, notify: &mut Notify, io: &Io<'_>) {
        if !self.engine.is_alone() && self.engine.feature_level() >= levels::SERIALS && !is_storable(&notify.stanza) {
            notify.terms.serial = self.engine.stamp(io).0;
        }
    }

    /// Notifies all subscribers in this shard at once, if none of them has to wait.
    pub(crate) fn notify_at_once(&mut self, effect: &PubsubEffect, io: &mut Io<'_>) -> Option<Notified> {
        let PubsubEffect::Notify(notify) = effect else {
            return None;
        };
        let is_repeatable = self.engine.is_alone() || notify.terms.serial > 0;
        let is_plain = !notify.ends && !notify.silent && !notify.only_available && notify.way.told.is_empty();
        if !is_repeatable || self.engine.feature_level() < levels::UNNOTED_ENDS || !is_plain || !self.is_next(notify) {
            return None;
        }
        let prefix = subscribers_prefix(self.engine.own_slot(), &notify.address, notify.incarnation);
        let few = self.few_subscribers(&prefix, io)?;
        let subscribers = Subscriber::read_all(few, prefix.len());
        let woken = self.engine.woken_all(by_address(&subscribers), io).ok()?;
        let mut sessions = Vec::new();
        for (jid, subscriptions) in woken.clone() {
            let [subscriber] = subscriptions else { return None };
            sessions.extend(self.takers(notify, jid, subscriber, io)?);
        }
        let stamp = self.stamp_of_notification(io);
        self.pubsub.notifying.burst += notify.stanza.size();
        self.notify_these(notify, stamp, woken, io);
        count_notified(notify, stamp, io);
        Some(Notified { stamp, sessions })
    }

    /// Whether a notification may leave now: neither an earlier notification of its node nor an uncommitted
    /// subscription precedes it.
    fn is_next(&self, notify: &Notify) -> bool {
        let notifying = &self.pubsub.notifying;
        self.engine.is_settled(notify.address.evaluator())
            && !notifying.committing.contains_key(&notify.address)
            && !notifying.turns.has(&notify.address)
    }

    /// Whether a session can take another immediate notification without looking slow before its edge has had time to
    /// run.
    fn keeps_up(&self, index: SessionIndex) -> bool {
        let bytes_max = self.engine.config().limits.session_credit_bytes / 4 * 3;
        self.may_burst()
            || self
                .engine
                .session(index)
                .is_some_and(|session| session.outbound.bytes() < bytes_max)
    }

    /// The sessions of a subscriber that are to get a notification, if all of them can take it now.
    fn takers(
        &self,
        notify: &Notify,
        to: Awake<&Jid>,
        subscriber: &Subscriber,
        io: &Io<'_>,
    ) -> Option<Vec<SessionIndex>> {
        let (jid, options) = (&subscriber.jid, subscriber.options());
        if subscriber.row.since >= notify.number || !options.deliver {
            return Some(Vec::new());
        }
        let account = jid.to_bare();
        let (Kind::Message(kind), Some(service)) = (notify.stanza.kind, &notify.stanza.from) else {
            return None;
        };
        if !options.is_plain()
            || subscriber.row.is_by_office
            || !crate::office::counts(self.engine.config(), &notify.address.service, jid, &subscriber.row)
            || self.engine.config().is_foreign(jid)
            || self.engine.blocks(&account, service, io)
        {
            return None;
        }
        let can_take = |index: &SessionIndex| self.engine.can_share(*index, jid).is_some() && self.keeps_up(*index);
        match self.engine.dispose(kind, to, io) {
            Disposition::Deliver(indexes) if indexes.iter().all(can_take) => Some(indexes),
            _ => None,
        }
    }
}
