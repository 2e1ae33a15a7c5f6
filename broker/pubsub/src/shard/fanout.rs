//! Fan-out to a slice of subscribers: one message for each edge, with the notification once and a list of its recipients
//! there.
//!
//! That message has the sessions that can take the notification at once. For other subscribers it is treated as any
//! message: it waits in rows, is stored, or is reported to its node.

use std::sync::Arc;

use super::replay::Replay;
use crate::{PubsubService, office};
use heronry_broker_engine::actors::rendering::Rendering;
use heronry_broker_engine::actors::subscriber::Subscriber;
use heronry_broker_engine::engine::account::delivery::Disposition;
use heronry_broker_engine::engine::account::stored::is_storable;
use heronry_broker_engine::engine::foreign::Outgoing;
use heronry_broker_engine::engine::rights::notifications::{is_governed, topic_of, topics_in};
use heronry_broker_engine::engine::rights::{Asking, Revealed, SessionPermit};
use heronry_broker_engine::engine::session::{Item, Session};
use heronry_broker_engine::engine::{Awake, Config, Effect, Io, SessionIndex, Transaction};
use heronry_broker_engine::link::pubsub::Notify;
use heronry_broker_engine::link::pubsub::options::Options;
use heronry_broker_engine::link::{Addressee, EdgeId, Fanout, Origin, Recipient, Serial, ToEdge};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, Stanza};
use heronry_xmpp::xml::{CLIENT, Element};

/// The namespace of XEP-0131.
const NS_SHIM: &str = "http://jabber.org/protocol/shim";

/// A notification for one page of its recipients.
pub(super) struct Page<'a> {
    pub(super) notify: &'a Notify,
    rendering: &'a Rendering,
    stamp: u64,
    serial: Option<Serial>,
    /// The stamps from `PubsubService::perhaps_delivered_after`. A session that has had one of them does not get this
    /// notification.
    pub(super) later: Vec<u64>,
    /// The immediate recipients, by edge: numbered, and not sent yet.
    recipients: Vec<(EdgeId, Vec<Recipient>)>,
    /// Foreign subscribers that get it as it is.
    foreign: Vec<Jid>,
    /// The writes to digests.
    digests: Transaction,
    /// What its readers need the right to.
    pub(super) revealed: Revealed<'a>,
}

impl<'a> Page<'a> {
    fn new(notify: &'a Notify, rendering: &'a Rendering, stamp: u64, later: Vec<u64>, config: &Config) -> Self {
        Self {
            notify,
            rendering,
            stamp,
            serial: notify.serial(),
            later,
            recipients: Vec::new(),
            foreign: Vec::new(),
            digests: Transaction::of_shard(),
            revealed: revealed_by(notify, config),
        }
    }

    /// The notification for these subscriptions of one address, if it differs from the shared one.
    fn own(&self, wanting: &[&Subscriber], several: bool) -> Option<Stanza> {
        let wants_body = wanting.iter().any(|subscriber| subscriber.options().include_body);
        let with_body = wants_body.then(|| self.rendering.with_body()).flatten();
        if several && self.rendering.is_about_items() {
            return Some(
                with_body
                    .unwrap_or(&self.notify.stanza)
                    .with_appended(&headers(wanting)),
            );
        }
        with_body.cloned()
    }

    /// The stamp of the message to that address. A session may be notified at its bare and at its full JID: those are
    /// two messages.
    fn stamp_for(&self, jid: &Jid) -> u64 {
        if jid.is_bare() { self.stamp } else { self.stamp + 1 }
    }

    /// Numbers the shared notification for a session that can take it, and adds that to the message for its edge.
    pub(super) fn share(&mut self, permit: &SessionPermit<'_>, session: &mut Session, to: Addressee) {
        if session.is_repeat(Origin::of_shared(self.stamp, self.serial, to == Addressee::Resource)) {
            return;
        }
        let seq = session
            .outbound
            .push_shared(permit, &self.notify.stanza, self.stamp, self.serial, to);
        let conn = session.conn;
        // An audience is grouped by edge, so it is mostly the last.
        match self.recipients.iter_mut().rfind(|(edge, _)| *edge == session.edge) {
            Some((_, recipients)) => recipients.push(Recipient { conn, seq, to }),
            None => self.recipients.push((session.edge, vec![Recipient { conn, seq, to }])),
        }
    }
}

impl PubsubService<'_> {
    /// Notifies a few subscribers, for which the node needs no actor: each address with its subscriptions.
    pub(super) fn notify_these<'s>(
        &mut self,
        notify: &Notify,
        stamp: u64,
        subscribers: impl Iterator<Item = (Awake<&'s Jid>, &'s [Subscriber])> + Clone,
        io: &mut Io<'_>,
    ) {
        let rendering = Rendering::new(Arc::clone(&notify.stanza));
        let mut page = self.begin_page(notify, &rendering, stamp);
        for (jid, subscriptions) in subscribers.clone() {
            self.notify_subscriber(&mut page, &jid.cloned(), subscriptions, io);
        }
        self.end_page(page, subscribers.flat_map(|(_, all)| all), io);
    }

    /// A page for subscribers, to whom the access rules apply as they are now.
    pub(super) fn begin_page<'p>(&self, notify: &'p Notify, rendering: &'p Rendering, stamp: u64) -> Page<'p> {
        let later = self.perhaps_delivered_after(notify, stamp);
        Page::new(notify, rendering, stamp, later, self.engine.config())
    }

    /// Sends what a page has collected. Its subscriptions end if the node has.
    pub(super) fn end_page<'s>(
        &mut self,
        mut page: Page<'_>,
        subscribers: impl IntoIterator<Item = &'s Subscriber>,
        io: &mut Io<'_>,
    ) {
        let (notify, stamp) = (page.notify, page.stamp);
        self.send_page(&mut page);
        self.notify_foreign(notify, stamp, page.foreign, io);
        if !page.digests.writes.is_empty() {
            self.engine.finish(page.digests, io);
        }
        if notify.ends {
            let mut transaction = Transaction::of_shard();
            for subscriber in subscribers {
                let (jid, subid) = (&subscriber.jid, &subscriber.subid);
                if subscriber.options().digest {
                    self.end_digest(&subscriber.key, io);
                    self.forget_digest(&mut transaction, &subscriber.key, io);
                }
                self.delete_subscriber(&mut transaction, &notify.address, notify.incarnation, jid, subid);
            }
            self.engine.finish(transaction, io);
        }
    }

    /// Gives a notification to one subscriber, once for all its subscriptions that want it (XEP-0060 §6.1.6).
    pub(super) fn notify_subscriber(
        &mut self,
        page: &mut Page<'_>,
        jid: &Awake<Jid>,
        subscriptions: &[Subscriber],
        io: &mut Io<'_>,
    ) {
        if page.notify.silent {
            return;
        }
        // A subscription that depends on presence is notified at its matching sessions; any other is routed as a
        // message.
        let notify = page.notify;
        let (mut wanting, mut digesting) = (Vec::new(), Vec::new());
        let mut indexes = Vec::new();
        let mut anyway = false;
        // The presence of a foreign subscriber is not known here: its own server chooses the resources.
        let is_foreign = self.engine.config().is_foreign(jid);
        let mut has_lost_office = false;
        for subscriber in subscriptions {
            let options = subscriber.options();
            let counts = office::counts(self.engine.config(), &notify.address.service, jid, &subscriber.row);
            if notify.ends {
                anyway = true;
                has_lost_office |= !counts;
            } else if !counts || subscriber.row.since >= notify.number || !options.wants(&notify.way) {
                continue;
            } else if options.digest {
                digesting.push(subscriber);
                continue;
            } else if !is_foreign && (notify.only_available || options.asks_for_presence()) {
                let shown = self.shown_as(jid, &options);
                if shown.is_empty() {
                    continue;
                }
                indexes.extend(shown);
            } else {
                anyway = true;
            }
            wanting.push(subscriber);
        }
        if (wanting.is_empty() && digesting.is_empty()) || self.is_notified_elsewhere(notify, jid, io) {
            return;
        }
        if (is_foreign || wanting.is_empty()) && self.engine.may_deliver_to(jid, &page.revealed, io).is_err() {
            return;
        }
        // A subscriber that is notified now does not get the notification again in a digest.
        let waits = digesting.first().copied().filter(|_| wanting.is_empty());
        wanting.extend(digesting);
        let mut own = page.own(&wanting, subscriptions.len() > 1);
        if let Some(subscriber) = waits {
            let stanza = own.as_ref().unwrap_or(&notify.stanza);
            return self.add_to_digest(&mut page.digests, notify, page.stamp, subscriber, stanza, io);
        }
        let account = jid.to_bare();
        let mut transaction = Transaction::of(&account);
        if notify.ends {
            let digest = self.last_of_digest(&mut transaction, subscriptions, &notify.stanza, io);
            own = digest.filter(|_| !has_lost_office).filter(|digest| {
                self.engine
                    .may_deliver_to(jid, &Revealed::by(digest, self.engine.config()), io)
                    .is_ok()
            });
        }
        if is_foreign {
            match own {
                Some(own) => {
                    let own = Outgoing::replayed(own.with_to(jid), page.stamp);
                    self.engine.send_foreign(&mut transaction, own, io);
                }
                None => page.foreign.push(jid.into()),
            }
        } else if anyway {
            self.bring(&mut transaction, page, (jid, &account), own.as_ref(), io);
        } else {
            indexes.sort_unstable();
            indexes.dedup();
            for index in indexes {
                self.notify_session(&mut transaction, page, index, jid, own.as_ref(), io);
            }
        }
        self.finish_within(page, transaction, io);
    }

    /// Finishes the transaction for one recipient. If it has effects, the page is sent first, so that a session gets
    /// its deliveries in order.
    pub(super) fn finish_within(&mut self, page: &mut Page<'_>, transaction: Transaction, io: &mut Io<'_>) {
        if !transaction.effects.is_empty() {
            self.send_page(page);
        }
        if !transaction.effects.is_empty() || !transaction.writes.is_empty() {
            self.engine.finish(transaction, io);
        }
    }

    /// Sends the numbered deliveries: one message to each edge, after those that were numbered earlier and are about to
    /// leave. An edge that has received a later delivery takes earlier ones for repeats.
    pub(super) fn send_page(&mut self, page: &mut Page<'_>) {
        for (to, recipients) in page.recipients.drain(..) {
            let message = ToEdge::Fanout(Box::new(Fanout {
                stamp: page.stamp,
                serial: page.serial,
                stanza: Arc::clone(&page.notify.stanza),
                recipients,
            }));
            self.engine.defer(Effect::Edge(to, message));
        }
    }

    /// The available resources of a subscriber whose `<show/>` matches the subscription's options.
    pub(super) fn shown_as(&self, jid: &Awake<Jid>, options: &Options) -> Vec<SessionIndex> {
        let wanted = |index: &SessionIndex| {
            let session = self.engine.session(*index);
            let presence = session.and_then(|session| session.presence.as_ref());
            presence.is_some_and(|presence| options.takes(show_of(presence).as_deref()))
        };
        self.engine.shown_to(jid).into_iter().filter(wanted).collect()
    }

    /// RFC 6121 §8.5 for a notification: it is delivered, stored, dropped, or reported to its node.
    fn bring(
        &mut self,
        transaction: &mut Transaction,
        page: &mut Page<'_>,
        (jid, account): (&Awake<Jid>, &BareJid),
        own: Option<&Stanza>,
        io: &mut Io<'_>,
    ) {
        let stanza = own.unwrap_or(&page.notify.stanza);
        let (Kind::Message(kind), Some(service)) = (stanza.kind, &stanza.from) else {
            return;
        };
        let at = Timestamp(page.stamp_for(jid));
        if self.engine.blocks(account, service, io) {
            return self.undeliverable(transaction, jid, stanza, at, io);
        }
        match self.engine.dispose(kind, jid.by_ref(), io) {
            Disposition::Deliver(indexes) => {
                for index in indexes {
                    self.notify_session(transaction, page, index, jid, own, io);
                }
            }
            Disposition::Store
                if is_storable(stanza) && self.engine.may_deliver_to(jid, &page.revealed, io).is_ok() =>
            {
                self.store_notification(transaction, jid, stanza, at, io);
            }
            Disposition::Store | Disposition::Ignore => {}
            Disposition::Bounce(_) => self.undeliverable(transaction, jid, stanza, at, io),
        }
    }

    /// Gives a session a notification; `own` is its form for this subscriber, if that differs from the shared one.
    pub(super) fn notify_session(
        &mut self,
        transaction: &mut Transaction,
        page: &mut Page<'_>,
        index: SessionIndex,
        jid: &Jid,
        own: Option<&Stanza>,
        io: &mut Io<'_>,
    ) {
        let Ok(permit) = self.engine.may_deliver(index, &page.revealed, Asking::First, io) else {
            return;
        };
        let origin = Origin::of_shared(page.stamp, page.serial, !jid.is_bare());
        let replay = self.replay_to(transaction, index, page.notify, origin, &page.later, io);
        if replay == Replay::Skip || own.is_none() && self.shares(page, &permit, jid) {
            return;
        }
        let stanza = Arc::new(own.unwrap_or(&page.notify.stanza).clone().with_to(jid.clone()));
        if replay == Replay::BeforeQueue {
            let at = Timestamp(page.stamp_for(jid));
            let item = Item { origin, at, stanza };
            return self.engine.wait_in_row(transaction, &permit, &item, None, io);
        }
        self.enqueue_notification(transaction, &permit, page.notify, origin, stanza, io);
    }

    /// Adds a session to the page's message to its edge, and returns whether that was possible.
    fn shares(&mut self, page: &mut Page<'_>, permit: &SessionPermit<'_>, jid: &Jid) -> bool {
        let index = permit.account();
        let Some(to) = self.engine.can_share(index, jid) else {
            return false;
        };
        let Some(session) = self.engine.session_mut(index) else {
            return false;
        };
        page.share(permit, session, to);
        true
    }
}

/// Each address with its subscriptions, which must be adjacent.
pub(super) fn by_address(subscribers: &[Subscriber]) -> impl Iterator<Item = (&Jid, &[Subscriber])> + Clone {
    let addresses = subscribers.chunk_by(|one, other| one.jid == other.jid);
    addresses.filter_map(|subscriptions| Some((&subscriptions.first()?.jid, subscriptions)))
}

/// What a notification reveals. Only one that has come through a collection has to be parsed for its topics.
fn revealed_by<'a>(notify: &'a Notify, config: &Config) -> Revealed<'a> {
    let topics = match notify.way.depth {
        _ if notify.ends || !is_governed(config, notify.address.service.as_str()) => Vec::new(),
        0 => vec![topic_of(&notify.address).into_owned()],
        _ => topics_in(&notify.stanza, config),
    };
    Revealed::of(topics, &notify.stanza, notify.address.entity(), config)
}

/// XEP-0060 §7.1.2.4: the headers with the SubIDs that a notification is for.
fn headers(wanting: &[&Subscriber]) -> Element {
    let header = |subscriber: &&Subscriber| {
        Element::new("header", NS_SHIM)
            .with_attr("name", "SubID")
            .with_text(subscriber.subid.clone())
    };
    Element::new("headers", NS_SHIM).with_children(wanting.iter().map(header))
}

/// RFC 6121 §4.7.2.1.
fn show_of(presence: &Stanza) -> Option<String> {
    let root = presence.root_element().ok()?;
    let show = root.child("show", CLIENT)?.text();
    Some(show.trim().to_owned())
}
