//! A notification that all its few subscribers can take now needs no row in their shard: it is given to their sessions as it comes, as
//! messages are. The outbox of the node's shard keeps it until it hears that it is done.
//!
//! On a lone node that is at once, for publisher and subscribers share the process' fate. In a cluster it is when the edges have confirmed
//! it (`shard/durable/unconfirmed.rs`), and they recognize a repeat by its [`Serial`](crate::link::Serial).

use super::fanout::Subscriber;
use super::notifying::count_notified;
use crate::engine::account::delivery::Disposition;
use crate::engine::account::stored::is_storable;
use crate::engine::hooks::Notified;
use crate::engine::{Io, SessionIndex};
use crate::levels;
use crate::pubsub::effect::{Notify, PubsubEffect};
use crate::pubsub::{PubsubService, subscribers_prefix};
use heronry_xmpp::stanza::Kind;

impl PubsubService<'_> {
    /// Gives a notification of a node in this shard its serial. One that may be stored gets none: a stored message has a stamp of its
    /// account's shard as its key, which only a row there keeps the same under the next leader.
    pub(super) fn assign_serial(&mut self, notify: &mut Notify, io: &Io<'_>) {
        if !self.engine.is_alone() && self.engine.feature_level() >= levels::SERIALS && !is_storable(&notify.stanza) {
            notify.terms.serial = self.engine.stamp(io).0;
        }
    }

    /// Notifies everybody in this shard at once, if nobody has to wait.
    pub(crate) fn notify_at_once(&mut self, effect: &PubsubEffect, io: &mut Io<'_>) -> Option<Notified> {
        let PubsubEffect::Notify(notify) = effect else {
            return None;
        };
        let is_repeatable = self.engine.is_alone() || notify.terms.serial > 0;
        let is_plain = !notify.ends && !notify.silent && !notify.only_available && notify.way.told.is_empty();
        if !is_repeatable || self.engine.feature_level() < levels::UNNOTED_ENDS || !is_plain || !self.is_next(notify) {
            return None;
        }
        let prefix = subscribers_prefix(self.engine.id(), &notify.address, notify.incarnation);
        let few = self.few_subscribers(&prefix, io)?;
        let followers = Subscriber::read_all(few, prefix.len());
        let one_each = followers
            .windows(2)
            .all(|pair| matches!(pair, [one, other] if one.jid != other.jid));
        if !one_each {
            return None;
        }
        let mut sessions = Vec::new();
        for follower in &followers {
            sessions.extend(self.takers(notify, follower, io)?);
        }
        let stamp = self.stamp_of_notification(io);
        self.pubsub.notifying.burst += notify.stanza.size();
        self.notify_these(notify, stamp, &followers, io);
        count_notified(notify, stamp, io);
        Some(Notified { stamp, sessions })
    }

    /// Whether a notification may leave now: nothing of its node is before it, neither others nor subscriptions that are being committed.
    fn is_next(&self, notify: &Notify) -> bool {
        let notifying = &self.pubsub.notifying;
        self.engine.is_settled(notify.address.evaluator())
            && !notifying.committing.contains_key(&notify.address)
            && !notifying.turns.has(&notify.address)
    }

    /// Whether another notification at once does not make a session look slow before its edge has had a turn.
    fn keeps_up(&self, place: SessionIndex) -> bool {
        let bytes_max = self.engine.config().limits.session_credit_bytes / 4 * 3;
        self.may_burst()
            || self
                .engine
                .session(place)
                .is_some_and(|session| session.outbound.bytes() < bytes_max)
    }

    /// The sessions of a subscriber that are to get a notification, if all of them can take it now.
    fn takers(&self, notify: &Notify, follower: &Subscriber, io: &Io<'_>) -> Option<Vec<SessionIndex>> {
        let (jid, options) = (&follower.jid, follower.options());
        if follower.row.since >= notify.number || !options.deliver {
            return Some(Vec::new());
        }
        let account = jid.to_bare();
        let (Kind::Message(kind), Some(service)) = (notify.stanza.kind, &notify.stanza.from) else {
            return None;
        };
        if !options.is_plain() || self.engine.config().is_foreign(jid) || self.engine.blocks(&account, service, io) {
            return None;
        }
        let can_take = |place: &SessionIndex| self.engine.can_share(*place, jid).is_some() && self.keeps_up(*place);
        match self.engine.dispose(kind, jid, &account, io) {
            Disposition::Deliver(places) if places.iter().all(can_take) => Some(places),
            _ => None,
        }
    }
}
