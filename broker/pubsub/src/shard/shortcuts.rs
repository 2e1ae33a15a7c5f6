//! Delivery of a slice of a node's audience. Most subscribers have one session, which takes every notification as it
//! is. The node's actor remembers that session as a shortcut, so the shard only checks and numbers it. All other
//! subscribers take the way of [`super::fanout`].

use super::fanout::Page;
use crate::PubsubService;
use heronry_broker_engine::actors::Entity;
use heronry_broker_engine::actors::audience::{Member, Shortcut, Slice, Update};
use heronry_broker_engine::actors::rendering::Rendering;
use heronry_broker_engine::actors::subscriber::Subscriber;
use heronry_broker_engine::engine::rights::Asking;
use heronry_broker_engine::engine::{Awake, Io};
use heronry_broker_engine::link::Addressee;
use heronry_broker_engine::link::pubsub::Notify;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Kind, MessageType};

impl PubsubService<'_> {
    /// Notifies the subscribers in a slice, and tells the node's actor which shortcuts have changed.
    pub(super) fn notify_slice<'s>(
        &mut self,
        notify: &Notify,
        rendering: &Rendering,
        stamp: u64,
        (slice, subscribers): (&Slice, impl Iterator<Item = (Awake<&'s Jid>, Listed<'s>)>),
        io: &mut Io<'_>,
    ) {
        let mut page = self.begin_page(notify, rendering, stamp);
        let (is_plain, mut changed) = (self.is_plain(&page), Vec::new());
        for (jid, (position, subscriptions, known)) in subscribers {
            let shortcut = known.filter(|known| self.still_leads(known));
            let shortcut = shortcut.or_else(|| self.shortcut_to(jid, subscriptions));
            if shortcut != known {
                changed.push((position, shortcut));
            }
            if !(is_plain && shortcut.is_some_and(|shortcut| self.notify_by(&mut page, shortcut, io))) {
                self.notify_subscriber(&mut page, &jid.cloned(), subscriptions, io);
            }
        }
        self.end_page(page, subscribers_in(slice).flat_map(|(_, (_, all, _))| all), io);
        if !changed.is_empty() {
            let update = Update::Shortcuts(slice.from.clone(), changed);
            self.engine.actors().tell(&Entity::Node(notify.address.clone()), update);
        }
    }

    /// Whether nothing about a notification asks for a look at each subscription.
    fn is_plain(&self, page: &Page<'_>) -> bool {
        let (notify, config) = (page.notify, self.engine.config());
        let is_for_all = !notify.ends && !notify.silent && !notify.only_available;
        let is_direct = notify.way.depth == 0 && notify.way.told.is_empty() && page.later.is_empty();
        let is_routed = matches!(
            notify.stanza.kind,
            Kind::Message(MessageType::Headline | MessageType::Normal | MessageType::Chat)
        );
        let is_free = !config.tenants.isolates_any();
        let is_admitted = notify.stanza.from.as_ref().is_some_and(|from| !config.is_barred(from));
        is_for_all && is_direct && is_routed && is_free && is_admitted
    }

    /// Whether a shortcut's session is where it was, and still the only one that gets what is sent to the subscriber.
    fn still_leads(&self, shortcut: &Shortcut) -> bool {
        self.engine.session(shortcut.index).is_some_and(|session| {
            let is_only = || session.takes_bare() && self.engine.sessions().of_account(&session.awake()).len() == 1;
            session.id == shortcut.session
                && session.edge == shortcut.edge
                && (shortcut.to == Addressee::Resource || is_only())
        })
    }

    /// The shortcut for the subscriptions of an address, if it can have one.
    fn shortcut_to(&self, jid: Awake<&Jid>, subscriptions: &[Subscriber]) -> Option<Shortcut> {
        let [subscriber] = subscriptions else { return None };
        let (options, sessions) = (subscriber.options(), self.engine.sessions());
        if !options.deliver
            || !options.is_plain()
            || subscriber.row.is_by_office
            || subscriber.row.is_by_rules
            || self.engine.config().is_foreign(&jid)
        {
            return None;
        }
        let (index, to) = match jid.resource() {
            Some(resource) => (sessions.of_resource(&jid, resource)?, Addressee::Resource),
            None => (*sessions.of_account(&jid).first()?, Addressee::Account),
        };
        let session = sessions.get(index)?;
        let shortcut = Shortcut {
            edge: session.edge,
            index,
            session: session.id,
            to,
            since: subscriber.row.since,
        };
        self.still_leads(&shortcut).then_some(shortcut)
    }

    /// Settles a plain notification for one subscriber, unless its session blocks addresses or cannot take it now.
    /// Returns whether it did.
    fn notify_by(&mut self, page: &mut Page<'_>, shortcut: Shortcut, io: &mut Io<'_>) -> bool {
        let session = self.engine.session(shortcut.index);
        if !session.is_some_and(|session| !session.blocks && self.engine.takes_shared(session)) {
            return false;
        }
        if shortcut.since < page.notify.number
            && let Ok(permit) = self
                .engine
                .may_deliver(shortcut.index, &page.revealed, Asking::First, io)
            && let Some(session) = self.engine.session_mut(shortcut.index)
        {
            page.share(&permit, session, shortcut.to);
        }
        true
    }
}

/// The position of a subscriber in a slice, its subscriptions and its shortcut.
pub(super) type Listed<'s> = (usize, &'s [Subscriber], Option<Shortcut>);

/// The subscribers of a slice, each with its address.
pub(super) fn subscribers_in(slice: &Slice) -> impl Iterator<Item = (&Jid, Listed<'_>)> + Clone {
    let members = slice.members.iter().enumerate();
    members.filter_map(|(position, member)| match member {
        Member::Subscriber(subscriptions, shortcut) => {
            Some((&subscriptions.first()?.jid, (position, &subscriptions[..], *shortcut)))
        }
        Member::Listener(_) | Member::Client(..) => None,
    })
}
