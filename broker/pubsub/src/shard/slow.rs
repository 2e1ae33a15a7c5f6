//! Slow subscribers: the policies for notifications that a session cannot take in time, and a list of the slowest
//! devices.

use std::sync::Arc;
use std::time::Duration;

use crate::config::SlowSubscribers;
use crate::{Pubsub, PubsubService};
use heronry_broker_engine::engine::rights::SessionPermit;
use heronry_broker_engine::engine::{Event, Io, Output, Transaction};
use heronry_broker_engine::link::Origin;
use heronry_broker_engine::link::pubsub::Notify;
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::stanza::Stanza;

/// How many devices are known as the slowest. Full: a new one takes the place of the least slow, and its count, which
/// is then too high rather than too low.
const SLOWEST_MAX: usize = 8;

/// A device is forgotten after this time without another notification that had to wait.
const FORGET: Duration = Duration::from_secs(60);

/// The slowest devices of a shard.
#[derive(Debug, Default)]
pub(super) struct Slowest(Vec<(SlowSubscriber, Duration)>);

/// A device that did not take notifications when they came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowSubscriber {
    /// Its address.
    pub device: FullJid,
    /// The approximate number of such notifications.
    pub notifications: u64,
}

impl Slowest {
    fn note(&mut self, device: &FullJid, elapsed: Duration) {
        if let Some((slow, last)) = self.0.iter_mut().find(|(slow, _)| slow.device == *device) {
            (slow.notifications, *last) = (slow.notifications + 1, elapsed);
            return;
        }
        let mut notifications = 1;
        if self.0.len() >= SLOWEST_MAX {
            let count = |position: &usize| self.0[*position].0.notifications;
            if let Some(position) = (0..self.0.len()).min_by_key(count) {
                notifications += self.0.swap_remove(position).0.notifications;
            }
        }
        let device = device.clone();
        self.0.push((SlowSubscriber { device, notifications }, elapsed));
    }

    /// Forgets the devices that are no longer slow.
    pub(super) fn forget(&mut self, elapsed: Duration) {
        self.0.retain(|(_, last)| elapsed.saturating_sub(*last) <= FORGET);
    }
}

impl PubsubService<'_> {
    /// Gives a session a notification. If the session cannot take it now, the node's policy for slow subscribers
    /// applies.
    pub(super) fn enqueue_notification(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        notify: &Notify,
        origin: Origin,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let (index, credit) = (permit.account(), self.engine.config().limits.session_credit_bytes);
        let Some(session) = self.engine.session(index) else {
            return;
        };
        let is_slow = session.is_attached() && session.outbound.bytes() >= credit;
        let policy = SlowSubscribers::try_from(notify.terms.slow).unwrap_or(SlowSubscribers::Keep);
        if is_slow {
            self.pubsub.slowest.note(&session.full, io.elapsed);
            io.out.push(Output::Count(Event::SlowSubscriber(name(policy))));
        }
        match policy {
            SlowSubscribers::Disconnect if is_slow => self.engine.overwhelmed(transaction, index, &stanza, None, io),
            SlowSubscribers::Newest => {
                self.engine
                    .enqueue_newest(transaction, permit, &notify.address, origin, stanza, io);
            }
            SlowSubscribers::Keep | SlowSubscribers::Disconnect => {
                self.engine
                    .enqueue_permitted(transaction, permit, origin, stanza, None, io);
            }
        }
    }
}

/// The policy, for metrics.
const fn name(policy: SlowSubscribers) -> &'static str {
    match policy {
        SlowSubscribers::Keep => "keep",
        SlowSubscribers::Newest => "newest",
        SlowSubscribers::Disconnect => "disconnect",
    }
}

impl Pubsub {
    /// The devices that were slow lately, the slowest first.
    pub fn slow_subscribers(&self) -> Vec<SlowSubscriber> {
        let mut slowest: Vec<SlowSubscriber> = self.slowest.0.iter().map(|(slow, _)| slow.clone()).collect();
        slowest.sort_unstable_by_key(|slow| std::cmp::Reverse(slow.notifications));
        slowest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_are_known_and_there_is_a_bound_to_them() {
        let device = |name: &str| FullJid::parse(&format!("{name}@example.org/x")).expect("an address");
        let mut slowest = Slowest::default();
        for second in 0..100 {
            slowest.note(&device("slow"), Duration::from_secs(second));
            slowest.note(&device(&format!("other-{second}")), Duration::from_secs(second));
        }
        assert_eq!(slowest.0.len(), SLOWEST_MAX);
        let worst = slowest.0.iter().max_by_key(|(slow, _)| slow.notifications);
        assert_eq!(
            worst.map(|(slow, _)| (&slow.device, slow.notifications)),
            Some((&device("slow"), 100))
        );
        slowest.forget(Duration::from_secs(200));
        assert!(slowest.0.is_empty());
    }
}
