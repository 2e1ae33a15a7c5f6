//! Notification of the subscribers in this shard, a slice at a time.
//!
//! A notification is a row from the batch that notes it until a while after its last slice; the next leader delivers it
//! again. Its stamp is the key of stored messages. Edges drop repeats by that stamp, or by the serial if it has one.
//! [`super::turns`] schedules the nodes, and the [actor](heronry_broker_engine::actors::node_actor) of each cuts its slices.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::fanout::by_address;
use super::service::PubsubTask;
use super::shortcuts::subscribers_in;
use super::turns::{Turn, Turns};
use crate::{Pubsub, PubsubService, notifying_key, notifyings_prefix, subscribers_prefix};
use heronry_broker_engine::actors::node_actor::{Notification, SliceAnswer, SliceRequest};
use heronry_broker_engine::actors::subscriber::Subscriber;
use heronry_broker_engine::actors::{Entity, Request};
use heronry_broker_engine::engine::{Awake, Event, Io, Output, Transaction};
use heronry_broker_engine::link::Serial;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::{Notify, PubsubEffect};
use heronry_broker_engine::rows::for_each_row;
use heronry_rows::{Key, Rows as _, Value};
use heronry_xmpp::jid::Jid;

/// How long a notification is kept after its last slice. A link that loses a delivery is known to have done so by then,
/// and that begins another round of the term.
const KEEP: Duration = Duration::from_secs(10);

/// Notifications whose few subscribers are read on the shard's own thread, before it yields to other work.
const AT_ONCE_MAX: usize = 64;

/// Nodes whose actors prepare a slice at the same time. One that waits for the disk then holds up no other, and an urgent
/// slice waits for few.
const ASKED_MAX: usize = 4;

/// Rows that are removed in one tick.
const REMOVED: usize = 1024;

/// How many later notifications of the same node are looked for in a session's past deliveries, before it gets one that
/// a former leader may have delivered.
const LATER_MAX: usize = 256;

/// The notifications of a shard.
#[derive(Debug, Default)]
pub(super) struct Notifying {
    pub(super) turns: Turns,
    /// Nodes with a notification that is logged and not scheduled yet, and the stamp of the newest.
    pub(super) committing: HashMap<NodeAddress, u64>,
    /// Notifications up to this stamp existed when the term began: a former leader may have delivered them.
    inherited: u64,
    /// The nodes whose actors have been asked for a slice, with its notification.
    asked: Vec<(Turn, Arc<PubsubEffect>)>,
    /// The turns that wait for the accounts of subscribers to wake.
    waiting: HashMap<NodeAddress, Turn>,
    /// The notification that was read last, with its stamp. The others are rows only.
    current: Option<(u64, Arc<PubsubEffect>)>,
    /// Notifications that are delivered, oldest first.
    done: VecDeque<Delivered>,
    /// Series and stamp of those that have a serial and still have their row.
    by_series: BTreeSet<(u64, u64)>,
    /// Bytes of notifications to few subscribers that have left since an edge last reported progress.
    pub(super) burst: usize,
}

/// A notification whose row is kept for the next leader.
#[derive(Debug)]
struct Delivered {
    stamp: u64,
    series: Option<u64>,
    since: Duration,
}

impl Pubsub {
    /// The notifications that wait to be delivered.
    pub fn notifications(&self) -> usize {
        self.notifying.turns.len()
    }
}

impl Notifying {
    fn note_delivered(&mut self, stamp: u64, serial: Option<Serial>, since: Duration) {
        let series = serial.map(|serial| serial.series);
        self.by_series.extend(series.map(|series| (series, stamp)));
        self.done.push_back(Delivered { stamp, series, since });
    }
}

impl PubsubService<'_> {
    /// Takes a stamp for a notification, and reserves the next one for it too.
    pub(super) fn stamp_of_notification(&mut self, io: &Io<'_>) -> u64 {
        let stamp = self.engine.stamp(io).0;
        self.engine.advance_clock(stamp + 1);
        stamp
    }

    /// Logs a notification until it is delivered, and returns its stamp.
    pub(super) fn log_notification(
        &mut self,
        transaction: &mut Transaction,
        notification: &PubsubEffect,
        io: &Io<'_>,
    ) -> u64 {
        let stamp = self.stamp_of_notification(io);
        let committing = &mut self.pubsub.notifying.committing;
        committing.insert(notification.address().clone(), stamp);
        transaction.put_bytes(notifying_key(self.engine.own_slot(), stamp), notification.encode());
        stamp
    }

    /// Keeps a notification that was delivered at once, so that the next leader delivers it again.
    pub(crate) fn log_delivered(
        &mut self,
        transaction: &mut Transaction,
        stamp: u64,
        notification: &PubsubEffect,
        io: &Io<'_>,
    ) {
        transaction.put_bytes(notifying_key(self.engine.own_slot(), stamp), notification.encode());
        let notifying = &mut self.pubsub.notifying;
        notifying.note_delivered(stamp, notification.serial(), io.elapsed);
    }

    /// Deletes the rows of a node's earlier notifications once every subscriber has a later one that has no row.
    /// Replayed without it, they would show a newer session a gap in the node's sequence.
    pub(crate) fn forget_earlier(&mut self, notification: &PubsubEffect, io: &mut Io<'_>) {
        let Some(Serial { series, .. }) = notification.serial() else {
            return;
        };
        let by_series = &mut self.pubsub.notifying.by_series;
        let earlier: Vec<_> = by_series
            .extract_if((series, 0)..=(series, u64::MAX), |_| true)
            .collect();
        for part in earlier.chunks(REMOVED) {
            let mut transaction = Transaction::of_shard();
            for (_, stamp) in part {
                transaction.delete(notifying_key(self.engine.own_slot(), *stamp));
            }
            self.engine.finish(transaction, io);
        }
    }

    /// Schedules a committed notification for delivery.
    pub(crate) fn begin_notifying(&mut self, stamp: u64, notification: Arc<PubsubEffect>, io: &mut Io<'_>) {
        let notifying = &mut self.pubsub.notifying;
        let (address, deadline) = (notification.address().clone(), notification.terms().deadline());
        if notifying.committing.get(&address) == Some(&stamp) {
            notifying.committing.remove(&address);
        }
        if notifying.turns.len() == 0 {
            notifying.current = Some((stamp, notification));
        }
        notifying.turns.add(address, stamp, deadline, io.now.0);
        self.continue_notifying(io);
    }

    /// Loads pubsub's state at the start of a term, and delivers again the notifications that a former leader has
    /// logged.
    pub(crate) fn resume_notifying(&mut self, io: &mut Io<'_>) {
        self.load_closing(io);
        self.load_rooted(io);
        self.load_directed_presence(io);
        let prefix = notifyings_prefix(self.engine.own_slot());
        let Notifying { turns, inherited, .. } = &mut self.pubsub.notifying;
        let read = for_each_row(io.rows, &prefix, |key, row| {
            let stamp = key.last_chunk::<8>().map_or(0, |stamp| u64::from_be_bytes(*stamp));
            *inherited = stamp;
            match PubsubEffect::decode(row.clone()) {
                Some(effect) => turns.add(effect.address().clone(), stamp, effect.terms().deadline(), io.now.0),
                None => tracing::error!(stamp, "a notification cannot be read"),
            }
            Some(())
        });
        if let Err(error) = read {
            return tracing::error!(%error, "notifications cannot be read");
        }
        if self.is_replaying() {
            self.engine.pause_queues();
        }
        self.continue_notifying(io);
    }

    /// Later notifications of the same node that a former leader may have delivered. A session that has had one of them
    /// and not this one was absent for it, and does not get it now: a node's notifications have one order.
    pub(super) fn perhaps_delivered_after(&self, notify: &Notify, stamp: u64) -> Vec<u64> {
        let Notifying { turns, inherited, .. } = &self.pubsub.notifying;
        turns.later(&notify.address, stamp, *inherited, LATER_MAX)
    }

    /// Gives turns to the nodes that are scheduled next. Those with more than a few subscribers ask their actors.
    fn continue_notifying(&mut self, io: &mut Io<'_>) {
        let mut at_once = 0;
        while self.pubsub.notifying.asked.len() < ASKED_MAX
            && let Some(turn) = self.pubsub.notifying.turns.next()
        {
            let stamp = turn.stamp;
            let notification = self.notification(stamp, io);
            let notify = match notification.as_deref() {
                Some(PubsubEffect::Notify(notify)) => notify,
                Some(PubsubEffect::NotifyContacts {
                    notify,
                    contacts,
                    has_followers,
                }) => {
                    // The contacts are in the row, so no subscribers are read.
                    let contacts = contacts.iter().map(|contact| (contact, ()));
                    let Some((turn, contacts)) = self.unless_asleep(turn, contacts, io) else {
                        continue;
                    };
                    self.notify_contacts(notify, contacts.map(|(contact, ())| contact), *has_followers, stamp, io);
                    self.delivered(notify, stamp, io);
                    self.end_turn(turn, None, io);
                    continue;
                }
                _ => {
                    tracing::error!(stamp, "a notification cannot be read");
                    self.end_turn(turn, None, io);
                    continue;
                }
            };
            let prefix = subscribers_prefix(self.engine.own_slot(), &notify.address, notify.incarnation);
            if turn.from.is_none()
                && at_once < AT_ONCE_MAX
                && self.may_burst()
                && let Some(few) = self.few_subscribers(&prefix, io)
            {
                at_once += 1;
                let few = Subscriber::read_all(few, prefix.len());
                let Some((turn, few)) = self.unless_asleep(turn, by_address(&few), io) else {
                    continue;
                };
                self.pubsub.notifying.burst += notify.stanza.size();
                self.notify_these(notify, stamp, few, io);
                self.delivered(notify, stamp, io);
                self.end_turn(turn, None, io);
                continue;
            }
            let request = SliceRequest {
                from: turn.from.clone().unwrap_or_else(|| prefix.clone()),
                rows: Some(prefix),
                limit: self.engine.config().limits.pubsub.follower_rows.max(1),
                stamp,
                notification: Notification::Stanza(Arc::clone(&notify.stanza)),
            };
            let node = Entity::Node(turn.address.clone());
            self.engine.actors().ask(node, Request::Slice(request), io);
            self.pubsub.notifying.asked.extend(Some(turn).zip(notification));
        }
    }

    /// Whether another notification may leave for few subscribers before an edge reports progress.
    pub(super) fn may_burst(&self) -> bool {
        self.pubsub.notifying.burst < self.engine.config().limits.session_credit_bytes / 2
    }

    /// The subscribers of a node, if they are so few that reading them here costs less than asking an actor.
    pub(super) fn few_subscribers(&mut self, prefix: &Key, io: &Io<'_>) -> Option<Vec<(Key, Value)>> {
        let limits = &self.engine.config().limits.pubsub;
        let max = limits.followers_at_once.min(limits.follower_rows.saturating_sub(1));
        if max == 0 {
            return None;
        }
        self.engine.few_rows(prefix, max, io)
    }

    /// The notification with that stamp. Only one of the waiting notifications is in memory.
    fn notification(&mut self, stamp: u64, io: &Io<'_>) -> Option<Arc<PubsubEffect>> {
        if let Some((current, notification)) = &self.pubsub.notifying.current
            && *current == stamp
        {
            return Some(Arc::clone(notification));
        }
        let row = self.engine.rows(io).row(&notifying_key(self.engine.own_slot(), stamp));
        let row = row.ok().flatten()?;
        let notification = Arc::new(PubsubEffect::decode(row)?);
        self.pubsub.notifying.current = Some((stamp, Arc::clone(&notification)));
        Some(notification)
    }

    /// Notifies the slice of subscribers that a node's actor has cut.
    pub(super) fn slice_arrives(&mut self, address: &NodeAddress, answer: SliceAnswer, io: &mut Io<'_>) {
        let asked = &mut self.pubsub.notifying.asked;
        let Some((turn, notification)) = asked.extract_if(.., |(turn, _)| turn.address == *address).next() else {
            return;
        };
        let subscribers = answer.slice.iter().flat_map(|slice| subscribers_in(slice));
        let Some((turn, subscribers)) = self.unless_asleep(turn, subscribers, io) else {
            return self.continue_notifying(io);
        };
        let mut next = None;
        if let (PubsubEffect::Notify(notify), Ok(members), Some(rendering)) =
            (&*notification, &answer.slice, answer.rendering)
        {
            self.notify_slice(notify, &rendering, turn.stamp, (members, subscribers), io);
            next.clone_from(&members.next);
            if next.is_none() {
                self.delivered(notify, turn.stamp, io);
            }
        }
        self.end_turn(turn, next, io);
        self.continue_notifying(io);
    }

    /// Wakes the accounts of a turn together. Returns the turn unless it has to wait for one of them.
    fn unless_asleep<'j, T, I: Iterator<Item = (&'j Jid, T)> + Clone>(
        &mut self,
        turn: Turn,
        to: I,
        io: &Io<'_>,
    ) -> Option<(Turn, impl Iterator<Item = (Awake<&'j Jid>, T)> + Clone + use<'j, T, I>)> {
        let asleep = match self.engine.woken_all(to, io) {
            Ok(woken) => return Some((turn, woken)),
            Err(asleep) => asleep,
        };
        self.engine
            .when_awake(asleep.bare_str(), PubsubTask::Awake(turn.address.clone()));
        self.pubsub.notifying.waiting.insert(turn.address.clone(), turn);
        None
    }

    /// Gives a node the turn again that has waited for an account.
    pub(super) fn continue_turn(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        let notifying = &mut self.pubsub.notifying;
        if let Some(turn) = notifying.waiting.remove(address) {
            notifying.turns.again(turn, io.now.0);
            self.continue_notifying(io);
        }
    }

    /// Notes that all subscribers in this shard have the notification.
    fn delivered(&mut self, notify: &Notify, stamp: u64, io: &mut Io<'_>) {
        count_notified(notify, stamp, io);
        self.pubsub.notifying.note_delivered(stamp, notify.serial(), io.elapsed);
    }

    /// Ends a turn. The notification continues at `next` when it is scheduled again, or is done.
    fn end_turn(&mut self, turn: Turn, next: Option<Key>, io: &mut Io<'_>) {
        let was_replaying = self.is_replaying();
        self.pubsub.notifying.turns.over(turn, next, io.now.0);
        if was_replaying && !self.is_replaying() {
            self.engine.end_replay(io);
        }
    }

    /// Whether notifications of a former leader are left.
    pub(super) fn is_replaying(&self) -> bool {
        let Notifying { turns, inherited, .. } = &self.pubsub.notifying;
        turns.oldest().is_some_and(|oldest| oldest <= *inherited)
    }

    /// Removes the rows of notifications that can no longer have been lost.
    pub(super) fn forget_delivered(&mut self, transaction: &mut Transaction, io: &Io<'_>) {
        let alone = self.engine.is_alone();
        let over = |delivered: &mut Delivered| alone || io.elapsed.saturating_sub(delivered.since) > KEEP;
        let Notifying { done, by_series, .. } = &mut self.pubsub.notifying;
        for Delivered { stamp, series, .. } in std::iter::from_fn(|| done.pop_front_if(over)).take(REMOVED) {
            if series.is_none_or(|series| by_series.remove(&(series, stamp))) {
                transaction.delete(notifying_key(self.engine.own_slot(), stamp));
            }
        }
    }
}

/// Records the time from the publish until all subscribers had the notification.
pub(super) fn count_notified(notify: &Notify, stamp: u64, io: &mut Io<'_>) {
    let published = if notify.terms.at > 0 { notify.terms.at } else { stamp };
    let lag = Duration::from_micros(io.now.0.saturating_sub(published));
    io.out.push(Output::Count(Event::Notified(lag)));
}
