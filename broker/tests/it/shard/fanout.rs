//! One notification for many: who gets it when somebody is slow, and when publishers have to wait.

use std::time::Duration;

use super::*;
use heronry_broker::shard::{Account, Config, Event};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

const CONFIG: &str = "http://jabber.org/protocol/pubsub#node_config";
const ENABLE: &str = "<enable xmlns='urn:xmpp:sm:3' resume='true'/>";

/// Bytes of a payload; eight notifications exhaust the credit of a session.
const BYTES: usize = 8 << 10;

/// A node of juliet's, with these fields, and devices that are subscribed.
pub(super) struct News {
    pub(super) broker: Lone,
    pub(super) juliet: Conn,
    pub(super) devices: Vec<Conn>,
    pub(super) addresses: Vec<String>,
}

impl News {
    pub(super) fn new(devices: usize, fields: &str, configure: impl FnOnce(&mut Config)) -> Self {
        let mut broker = Lone::new(|_, shard, _| {
            // As if there were many more devices.
            shard.limits.pubsub.followers_at_once = 0;
            configure(shard);
        });
        let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("secret").unwrap(), b"salt", 4096).unwrap();
        let mut come = |name: &str| {
            let jid = BareJid::parse(&format!("{name}@example.org")).unwrap();
            let keys = vec![keys.clone()];
            broker.add(Account { jid, keys });
            let (conn, address) = session(&mut broker, &plain(name, "secret"));
            broker.say(conn, "<presence/>");
            (conn, address)
        };
        let (juliet, _) = come("juliet");
        let (devices, addresses) = (0..devices).map(|n| come(&format!("device-{n}"))).unzip();
        let mut news = Self {
            broker,
            juliet,
            devices,
            addresses,
        };
        let form = format!(
            "<x xmlns='jabber:x:data' type='submit'><field var='FORM_TYPE'><value>{CONFIG}</value></field>{fields}</x>"
        );
        let heard = news.ask(juliet, &format!("<create node='news'/><configure>{form}</configure>"));
        assert!(heard.contains("type='result'"), "{heard}");
        for n in 0..news.devices.len() {
            let subscribe = format!("<subscribe node='news' jid='device-{n}@example.org'/>");
            let heard = news.ask(news.devices[n], &subscribe);
            assert!(heard.contains("subscribed"), "{heard}");
        }
        news
    }

    pub(super) fn ask(&mut self, conn: Conn, request: &str) -> String {
        let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>");
        self.broker.say(
            conn,
            &format!("<iq id='q' type='set' to='pubsub.example.org'>{pubsub}</iq>"),
        )
    }

    fn publish(&mut self, id: usize) -> String {
        let payload = "x".repeat(BYTES);
        let item = format!("<item id='item-{id}'><e xmlns='urn:e'>{payload}</e></item>");
        self.ask(self.juliet, &format!("<publish node='news'>{item}</publish>"))
    }

    pub(super) fn publishes(&mut self, ids: std::ops::Range<usize>) {
        for id in ids {
            let heard = self.publish(id);
            assert!(heard.contains("type='result'"), "{id}: {heard}");
        }
    }

    /// The items that a device has heard of since, in order.
    pub(super) fn heard(&mut self, device: usize) -> Vec<usize> {
        items_in(&self.broker.heard(self.devices[device]))
    }

    /// A device acknowledges (XEP-0198) what it has been sent, until there is nothing more; returns what it heard of
    /// meanwhile.
    fn acknowledges(&mut self, device: usize, mut handled: usize) -> Vec<usize> {
        let mut all = Vec::new();
        loop {
            let ack = format!("<a xmlns='urn:xmpp:sm:3' h='{handled}'/>");
            let heard = items_in(&self.broker.say(self.devices[device], &ack));
            if heard.is_empty() {
                return all;
            }
            handled += heard.len();
            all.extend(heard);
        }
    }
}

pub(super) fn items_in(heard: &str) -> Vec<usize> {
    let ids = heard.split("<item id='item-").skip(1);
    ids.map(|rest| rest.split_once('\'').unwrap().0.parse().unwrap())
        .collect()
}

fn field(var: &str, value: &str) -> String {
    format!("<field var='{var}'><value>{value}</value></field>")
}

#[test]
fn each_subscriber_gets_a_notification_with_its_own_address() {
    let mut news = News::new(3, "", |_| {});
    // A session may be subscribed as itself, too: that is another message.
    let (conn, full) = (news.devices[1], news.addresses[1].clone());
    let heard = news.ask(conn, &format!("<subscribe node='news' jid='{full}'/>"));
    assert!(heard.contains("subscribed"), "{heard}");
    news.publishes(0..1);
    let to = |heard: &str| -> Vec<String> {
        let messages = heard.split("<message ").skip(1);
        messages
            .map(|rest| {
                rest.split("to='")
                    .nth(1)
                    .unwrap()
                    .split('\'')
                    .next()
                    .unwrap()
                    .to_owned()
            })
            .collect()
    };
    for (device, expected) in [
        (0, vec!["device-0@example.org"]),
        (1, vec!["device-1@example.org", &full]),
        (2, vec!["device-2@example.org"]),
    ] {
        assert_eq!(to(&news.broker.heard(news.devices[device])), expected);
    }
}

#[test]
fn a_slow_subscriber_holds_up_nobody_and_misses_nothing() {
    let mut news = News::new(4, "", |_| {});
    news.broker.say(news.devices[2], ENABLE);
    news.publishes(0..20);
    let all: Vec<usize> = (0..20).collect();
    for device in [0, 1, 3] {
        assert_eq!(news.heard(device), all);
    }
    // It has not acknowledged anything: credit is all it gets.
    let first = news.heard(2);
    assert!(first.len() < 10, "{first:?}");
    let slow = news.broker.shard().slow_subscribers();
    assert!(
        slow.len() == 1 && slow[0].device.bare_str() == "device-2@example.org",
        "{slow:?}"
    );
    let rest = news.acknowledges(2, first.len());
    assert_eq!([first, rest].concat(), all);
}

#[test]
fn a_device_that_does_not_read_is_disconnected_and_holds_up_nobody() {
    let mut news = News::new(3, "", |_| {});
    news.broker.stall(news.devices[1], true);
    news.publishes(0..100);
    assert_eq!(news.heard(0).len(), 100);
    assert_eq!(news.heard(2).len(), 100);
    assert!(news.broker.counted.contains(&Event::SessionEnded("too-slow")));
}

/// Also without XEP-0198: more may come at once than a device can have read.
#[test]
fn a_device_that_pauses_gets_everything_when_it_reads_again() {
    let mut news = News::new(2, "", |_| {});
    news.broker.stall(news.devices[1], true);
    news.publishes(0..30);
    news.broker.stall(news.devices[1], false);
    news.broker.pass(Duration::from_secs(1));
    let all: Vec<usize> = (0..30).collect();
    assert_eq!(news.heard(1), all);
}

#[test]
fn of_what_a_slow_subscriber_could_not_take_it_gets_the_newest_if_its_node_says_so() {
    for manages in [true, false] {
        let mut news = News::new(2, &field("heronry#slow_subscribers", "newest"), |_| {});
        if manages {
            news.broker.say(news.devices[0], ENABLE);
        } else {
            news.broker.stall(news.devices[0], true);
        }
        news.publishes(0..30);
        assert_eq!(news.heard(1).len(), 30);
        let heard = if manages {
            let first = news.heard(0);
            [first.clone(), news.acknowledges(0, first.len())].concat()
        } else {
            news.broker.stall(news.devices[0], false);
            news.broker.pass(Duration::from_secs(1));
            news.heard(0)
        };
        assert!(heard.len() < 12, "{heard:?}");
        assert!(heard.is_sorted() && heard.last() == Some(&29), "{heard:?}");
    }
}

#[test]
fn a_slow_subscriber_is_disconnected_if_its_node_says_so() {
    let mut news = News::new(2, &field("heronry#slow_subscribers", "disconnect"), |_| {});
    news.broker.say(news.devices[0], ENABLE);
    news.publishes(0..20);
    assert_eq!(news.heard(1).len(), 20);
    assert!(news.broker.heard(news.devices[0]).contains("<resource-constraint"));
    assert!(!news.broker.is_open(news.devices[0]));
}

#[test]
fn a_node_takes_nothing_while_its_subscribers_cannot_be_notified_in_time() {
    let mut news = News::new(1, &field("heronry#delivery_deadline", "500"), |_| {});
    news.broker.hold_reads(true);
    news.publishes(0..1);
    news.broker.pass(Duration::from_secs(1));
    // That shows how far behind the subscribers' shard is.
    news.publishes(1..2);
    let heard = news.publish(2);
    assert!(
        heard.contains("<resource-constraint") && heard.contains("type='wait'"),
        "{heard}"
    );
    assert!(news.broker.counted.contains(&Event::Refused("delivery-deadline")));
    news.broker.hold_reads(false);
    news.broker.pass(Duration::from_secs(2));
    news.publishes(3..4);
    assert_eq!(news.heard(0), [0, 1, 3], "what was accepted is delivered");
}

#[test]
fn a_node_takes_nothing_while_too_many_notifications_wait() {
    let mut news = News::new(1, "", |config| {
        config.limits.pubsub.notifications_max = 2;
        config.limits.pubsub.outbox_max = 4;
        config.limits.durables_under_way_max = 2;
    });
    news.broker.hold_reads(true);
    let accepted = (0..20)
        .take_while(|id| news.publish(*id).contains("type='result'"))
        .count();
    assert!((4..10).contains(&accepted), "{accepted}");
    assert!(news.broker.counted.contains(&Event::Refused("outbox-full")));
    news.broker.hold_reads(false);
    news.broker.pass(Duration::from_secs(1));
    news.publishes(accepted..accepted + 20);
    let all: Vec<usize> = (0..accepted + 20).collect();
    assert_eq!(news.heard(0), all);
}

#[test]
fn what_waits_is_delivered_by_the_next_leader() {
    let mut news = News::new(2, "", |config| {
        config.limits.pubsub.notifications_max = 2;
        config.limits.durables_under_way_max = 2;
    });
    news.broker.hold_reads(true);
    news.publishes(0..7);
    news.broker.fail_over(true);
    news.broker.hold_reads(false);
    news.broker.pass(Duration::from_secs(1));
    let all: Vec<usize> = (0..7).collect();
    assert_eq!(news.heard(0), all);
    assert_eq!(news.heard(1), all);
}

/// The notification that ends the session is one batch, and what the end means for nodes is the next.
#[test]
fn a_temporary_subscription_ends_with_a_slow_session_wherever_the_process_is_killed() {
    let fields = field("pubsub#tempsub", "1") + &field("heronry#slow_subscribers", "disconnect");
    for batches in 0..8 {
        let mut news = News::new(1, &fields, |_| {});
        news.broker.stall(news.devices[0], true);
        news.broker.hold_commits();
        let mut ids = 0..100;
        while !news.broker.counted.contains(&Event::SessionEnded("too-slow")) {
            if news.broker.commit(1) == 0 && !news.broker.counted.contains(&Event::SessionEnded("too-slow")) {
                news.publish(ids.next().expect("the session ends"));
            }
        }
        news.broker.commit(batches);
        news.broker.kill(false);
        news.broker.pass(Duration::from_secs(30));
        let (juliet, _) = session(&mut news.broker, &plain("juliet", "secret"));
        let owner = "<pubsub xmlns='http://jabber.org/protocol/pubsub#owner'><subscriptions node='news'/></pubsub>";
        let heard = news.broker.say(
            juliet,
            &format!("<iq id='q' type='get' to='pubsub.example.org'>{owner}</iq>"),
        );
        assert!(
            heard.contains("type='result'") && !heard.contains("device-0"),
            "{batches}: {heard}"
        );
    }
}
