//! A pubsub node whose items expire, and that devices are subscribed to for a while, as one of them sees it: nothing
//! ends before its time, and what has ended does not come back, whoever leads. In the end, when all is well, everything
//! has ended.
//!
//! Times are those of leaders' clocks on the wall. When one of them was wrong, only what has ended is judged.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use heronry_xmpp::{
    jid::BareJid,
    stanza::{IqType, Stanza},
    xml::Element,
};

use super::{
    board::{NS, SERVICE, form},
    host::BEGUN,
};

const NODE: &str = "fleeting";

/// Seconds after which an item ends.
const ITEM_EXPIRE: u64 = 2;

/// Milliseconds by which things may end late where there is a leader that nothing is wrong with: it looks four times a
/// second.
const SLACK: u64 = 1_000;

/// What a device has to do with the node.
pub(super) struct Ending {
    account: BareJid,
    exists: bool,
    /// Without an answer, by the id of their stanza, and since when.
    asked: BTreeMap<String, (Request, u64)>,
    /// What it has published, by id.
    items: BTreeMap<String, Item>,
    lease: Option<Lease>,
    /// In the end it has seen that nobody is subscribed any more.
    has_seen_leases: bool,
    /// It has seen that everything has ended.
    pub(super) has_read: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Create,
    Publish,
    Subscribe,
    Items,
    Subscriptions,
}

/// An item. Times are milliseconds of the simulation.
struct Item {
    published: u64,
    confirmed: bool,
    /// Since when it is known to have ended.
    gone: Option<u64>,
}

/// A subscription for a while.
struct Lease {
    until: u64,
    /// There is one: the service has said so.
    confirmed: bool,
    gone: Option<u64>,
}

impl Ending {
    pub(super) fn new(account: BareJid) -> Self {
        Self {
            account,
            exists: false,
            asked: BTreeMap::new(),
            items: BTreeMap::new(),
            lease: None,
            has_seen_leases: false,
            has_read: false,
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.asked.is_empty()
    }

    /// Its session is over: what was not answered may have been done, or may be yet.
    pub(super) fn ends(&mut self) {
        self.asked.clear();
    }

    /// The next request, which has this id.
    pub(super) fn ask(&mut self, id: &str, now: u64, is_over: bool, random: &mut fastrand::Rng) -> Option<Stanza> {
        if !self.asked.is_empty() || self.has_read {
            return None;
        }
        let request = match random.u8(..4) {
            _ if is_over && now <= self.end() + SLACK => return None,
            _ if is_over && !self.has_seen_leases => Request::Subscriptions,
            _ if is_over => Request::Items,
            _ if !self.exists => Request::Create,
            0 => Request::Publish,
            // What was not answered may still be done.
            1 if self.lease.as_ref().is_none_or(|lease| lease.is_over(now)) => Request::Subscribe,
            2 => Request::Subscriptions,
            _ => Request::Items,
        };
        let named = |name| Element::new(name, NS).with_attr("node", NODE);
        let (kind, verbs) = match request {
            Request::Create => {
                let fields = [
                    ("pubsub#publish_model", "open"),
                    ("pubsub#item_expire", &*ITEM_EXPIRE.to_string()),
                ];
                let configure = Element::new("configure", NS).with_child(form("node_config", &fields));
                (IqType::Set, vec![named("create"), configure])
            }
            Request::Publish => {
                let item = Item {
                    published: now,
                    confirmed: false,
                    gone: None,
                };
                self.items.insert(id.to_owned(), item);
                let news = Element::new("news", "urn:heronry:simulation");
                let item = Element::new("item", NS).with_attr("id", id).with_child(news);
                (IqType::Set, vec![named("publish").with_child(item)])
            }
            Request::Subscribe => {
                // Whole seconds, as the service is told.
                let until = (now / 1000 + random.u64(2..8)) * 1000;
                self.lease = Some(Lease {
                    until,
                    confirmed: false,
                    gone: None,
                });
                let end = UNIX_EPOCH + Duration::from_micros(BEGUN) + Duration::from_millis(until);
                let end = humantime::format_rfc3339_seconds(end).to_string();
                let options =
                    Element::new("options", NS).with_child(form("subscribe_options", &[("pubsub#expire", &end)]));
                let subscribe = named("subscribe").with_attr("jid", self.account.as_str());
                (IqType::Set, vec![subscribe, options])
            }
            Request::Items => (IqType::Get, vec![named("items")]),
            Request::Subscriptions => (IqType::Get, vec![named("subscriptions")]),
        };
        self.asked.insert(id.to_owned(), (request, now));
        let pubsub = Element::new("pubsub", NS).with_children(verbs);
        let service = BareJid::parse(SERVICE).expect("an address");
        Some(Stanza::iq(kind, id, Some(&pubsub)).with_to(service))
    }

    /// When the last of all ends that it knows of.
    fn end(&self) -> u64 {
        let items = self.items.values().map(|item| item.published + ITEM_EXPIRE * 1000);
        items
            .chain(self.lease.iter().map(|lease| lease.until))
            .max()
            .unwrap_or(0)
    }

    /// The service has answered; says whether that was to one of these requests. `timely`: no wrong clock was believed.
    pub(super) fn answered(&mut self, answer: &Stanza, now: u64, is_over: bool, timely: bool) -> bool {
        let id = answer.id.as_deref().unwrap_or_default();
        let Some((request, asked)) = self.asked.remove(id) else {
            return false;
        };
        if let Some(error) = answer.stanza_error() {
            // Somebody else has made it.
            self.exists |= request == Request::Create && error.condition.name() == "conflict";
            // Nobody has made it.
            self.has_read |= is_over && error.condition.name() == "item-not-found";
            return true;
        }
        match request {
            Request::Create => self.exists = true,
            Request::Publish => self.items.get_mut(id).expect("an item").confirmed = true,
            Request::Subscribe => self.lease.iter_mut().for_each(|lease| lease.confirmed = true),
            Request::Items => {
                let items = listed(answer, "items", "id");
                for (id, item) in &mut self.items {
                    let end = item.published + ITEM_EXPIRE * 1000;
                    let is_there = items.contains(id);
                    if item.confirmed {
                        judge(id, is_there, (asked, now), end, &mut item.gone, timely);
                    }
                }
                assert!(
                    !(is_over && timely) || items.is_empty(),
                    "these items do not end: {items:?}"
                );
                self.has_read = is_over;
            }
            Request::Subscriptions => {
                let is_there = !listed(answer, "subscriptions", "subid").is_empty();
                assert!(!(is_over && timely && is_there), "a lease does not end");
                self.has_seen_leases = is_over;
                if let Some(lease) = self.lease.as_mut().filter(|lease| lease.confirmed) {
                    judge("a lease", is_there, (asked, now), lease.until, &mut lease.gone, timely);
                }
            }
        }
        true
    }
}

impl Lease {
    /// Whether there may be another: this one has been seen to have ended, or was never heard of.
    fn is_over(&self, now: u64) -> bool {
        self.gone.is_some() || (!self.confirmed && now > self.until + 20_000)
    }
}

/// Something is there or not, as was asked and answered at these times. It must not be there again, nor be gone before
/// its end.
fn judge(what: &str, is_there: bool, (asked, now): (u64, u64), end: u64, gone: &mut Option<u64>, timely: bool) {
    if !is_there {
        assert!(!timely || now >= end, "{what} has ended at {now}, before {end}");
        gone.get_or_insert(now);
    } else if let Some(gone) = gone {
        assert!(asked < *gone, "{what} had ended at {gone}, and is there again at {now}");
    }
}

/// What is in a list that the service has answered with.
fn listed(answer: &Stanza, name: &str, attribute: &str) -> Vec<String> {
    let pubsub = answer.payload_element().expect("an answer");
    let list = pubsub.child(name, NS).expect("a list");
    let entries = list.children().filter_map(|entry| entry.attr(attribute));
    entries.map(str::to_owned).collect()
}
