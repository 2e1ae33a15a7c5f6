//! A notification that all its few subscribers can take now needs no row, if there is no other cluster node: it is given to their sessions as
//! it comes, as messages are.
//!
//! Who publishes and who is notified share the process' fate then. What the process leaves behind is in the outbox of the node's shard, which
//! forgets a notification after it has heard that it is done. A shard that starts over meanwhile hears of it again, and knows by its number
//! that everybody has it.

use super::fanout::Subscriber;
use super::notifying::count_notified;
use crate::account::delivery::Disposition;
use crate::link::Durable;
use crate::pubsub::effect::{Notify, PubsubEffect};
use crate::pubsub::subscribers_prefix;
use crate::shard::durable::UNNOTED_LEVEL;
use crate::shard::{Io, SessionIndex, Shard};
use heronry_xmpp::stanza::Kind;

impl Shard {
    /// Notifies everybody in this shard at once, if nobody has to wait; says whether it did.
    pub(crate) fn notifies_at_once(&mut self, effect: &Durable, io: &mut Io<'_>) -> bool {
        let Durable::Pubsub(effect) = effect else { return false };
        let PubsubEffect::Notify(notify) = &**effect else {
            return false;
        };
        let is_plain = !notify.ends && !notify.silent && !notify.only_available && notify.way.told.is_empty();
        if !self.alone || self.feature_level < UNNOTED_LEVEL || !is_plain || !self.is_next(notify) {
            return false;
        }
        let prefix = subscribers_prefix(self.id, &notify.address, notify.incarnation);
        let Some(few) = self.few_followers(&prefix, io) else {
            return false;
        };
        let followers = Subscriber::read_all(few, prefix.len());
        let one_each = followers
            .windows(2)
            .all(|pair| matches!(pair, [one, other] if one.jid != other.jid));
        if !one_each
            || !followers
                .iter()
                .all(|follower| self.takes_at_once(notify, follower, io))
        {
            return false;
        }
        let stamp = self.stamp_of_notification(io);
        self.pubsub.notifying.burst += notify.stanza.size();
        self.notify_these(notify, stamp, &followers, io);
        count_notified(notify, stamp, io);
        true
    }

    /// Whether a notification may leave now: nothing of its node is before it, neither others nor subscriptions that are being committed.
    fn is_next(&self, notify: &Notify) -> bool {
        let in_flight = self.pipeline.waits_for(Some(notify.address.evaluator()));
        let notifying = &self.pubsub.notifying;
        self.pipeline.is_committed(in_flight) && !notifying.turns.has(&notify.address)
    }

    /// Whether another notification at once does not make a session look slow before its edge has had a turn.
    fn keeps_up(&self, place: SessionIndex) -> bool {
        let bytes_max = self.config.limits.session_credit_bytes / 4 * 3;
        self.may_burst()
            || self
                .sessions
                .get(place)
                .is_some_and(|session| session.outbound.bytes() < bytes_max)
    }

    /// Whether a subscriber either has nothing to get, or sessions that can take it now.
    fn takes_at_once(&self, notify: &Notify, follower: &Subscriber, io: &Io<'_>) -> bool {
        let (jid, options) = (&follower.jid, follower.options());
        if follower.row.since >= notify.number || !options.deliver {
            return true;
        }
        let account = jid.to_bare();
        let (Kind::Message(kind), Some(service)) = (notify.stanza.kind, &notify.stanza.from) else {
            return false;
        };
        if !options.is_plain() || self.blocks(&account, service, io) {
            return false;
        }
        match self.dispose(kind, jid, &account, io) {
            Disposition::Deliver(places) => places
                .iter()
                .all(|place| self.can_share(*place, jid).is_some() && self.keeps_up(*place)),
            _ => false,
        }
    }
}
