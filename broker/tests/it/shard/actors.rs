//! Actors of nodes and sessions: what they keep, when they come and go, and what a panic costs.

use std::time::Duration;

use super::fanout::{News, items_in};
use super::*;
use heronry_broker::shard::{Config, Event};

const SECOND: Duration = Duration::from_secs(1);

/// Subscribers in slices of four.
fn news(devices: usize, configure: impl FnOnce(&mut Config)) -> News {
    News::new(devices, "", |config| {
        config.limits.pubsub.follower_rows = 4;
        configure(config);
    })
}

/// The devices that get the next item, each as often as it does.
fn reached(news: &mut News, item: usize) -> Vec<usize> {
    news.publishes(item..item + 1);
    let devices = 0..news.devices.len();
    devices
        .flat_map(|device| vec![device; news.heard(device).len()])
        .collect()
}

/// Another node, to which the first device is subscribed.
fn create(news: &mut News, node: &str) {
    news.ask(news.juliet, &format!("<create node='{node}'/>"));
    news.ask(
        news.devices[0],
        &format!("<subscribe node='{node}' jid='device-0@example.org'/>"),
    );
}

fn publish_to(news: &mut News, node: &str, item: usize) {
    let item = format!("<item id='item-{item}'><e xmlns='urn:e'/></item>");
    news.ask(news.juliet, &format!("<publish node='{node}'>{item}</publish>"));
}

fn busy(news: &News) -> Vec<String> {
    let busiest = news.broker.shard().busiest_entities().into_iter();
    let mut names = Vec::from_iter(busiest.map(|busy| busy.name.replace("pubsub.example.org/", "")));
    names.sort();
    names
}

/// Has messages stored for the first device, and logs it in again without presence.
fn store(news: &mut News, count: usize) -> Conn {
    news.broker.say(news.devices[0], "</stream:stream>");
    for n in 0..count {
        let message = format!("<message to='device-0@example.org'><body>{n}</body></message>");
        news.broker.say(news.juliet, &message);
    }
    session(&mut news.broker, &plain("device-0", "secret")).0
}

fn bodies(heard: &str) -> Vec<usize> {
    let bodies = heard.split("<body>").skip(1);
    bodies
        .map(|rest| rest.split_once('<').unwrap().0.parse().unwrap())
        .collect()
}

#[test]
fn subscribers_are_read_once_and_a_change_reads_its_slice() {
    let mut news = news(12, |_| {});
    assert_eq!(reached(&mut news, 0), Vec::from_iter(0..12));
    let read = news.broker.actors.rows_read;
    assert!(read >= 12);
    assert_eq!(reached(&mut news, 1), Vec::from_iter(0..12));
    assert_eq!(news.broker.actors.rows_read, read);

    news.ask(news.devices[5], "<unsubscribe node='news' jid='device-5@example.org'/>");
    assert_eq!(reached(&mut news, 2), [0, 1, 2, 3, 4, 6, 7, 8, 9, 10, 11]);
    assert_eq!(news.broker.actors.rows_read, read + 4);
    news.ask(news.devices[5], "<subscribe node='news' jid='device-5@example.org'/>");
    assert_eq!(reached(&mut news, 3), Vec::from_iter(0..12));
}

#[test]
fn what_is_taken_away_is_gone_with_the_answer_although_the_actor_knows_the_session() {
    let mut news = news(4, |_| {});
    for item in 0..2 {
        assert_eq!(reached(&mut news, item), [0, 1, 2, 3]);
    }
    let outcast =
        "<affiliations node='news'><affiliation jid='device-0@example.org' affiliation='outcast'/></affiliations>";
    let owner = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub#owner'>{outcast}</pubsub>");
    news.broker.say(
        news.juliet,
        &format!("<iq id='q' type='set' to='pubsub.example.org'>{owner}</iq>"),
    );
    assert_eq!(reached(&mut news, 2), [1, 2, 3]);

    let block = "<block xmlns='urn:xmpp:blocking'><item jid='pubsub.example.org'/></block>";
    news.broker
        .say(news.devices[1], &format!("<iq id='b' type='set'>{block}</iq>"));
    assert_eq!(reached(&mut news, 3), [2, 3]);
    news.broker
        .say(news.devices[2], "<presence><priority>-1</priority></presence>");
    assert_eq!(reached(&mut news, 4), [3]);
}

#[test]
fn a_second_session_and_a_new_one_get_what_their_account_is_subscribed_to() {
    let mut news = news(2, |_| {});
    for item in 0..2 {
        assert_eq!(reached(&mut news, item), [0, 1]);
    }
    // The new session of another account takes the slot of the one that has ended.
    news.broker.say(news.devices[1], "</stream:stream>");
    let [stranger, second, next] = ["juliet", "device-0", "device-1"].map(|name| {
        let (conn, _) = session(&mut news.broker, &plain(name, "secret"));
        news.broker.say(conn, "<presence/>");
        conn
    });
    news.publishes(2..4);
    let heard = [news.devices[0], second, next, stranger].map(|conn| items_in(&news.broker.heard(conn)));
    assert_eq!(heard, [vec![2, 3], vec![2, 3], vec![2, 3], vec![]]);
}

#[test]
fn a_node_whose_actor_keeps_panicking_holds_up_no_other_and_misses_nothing() {
    let mut news = news(9, |_| {});
    create(&mut news, "other");
    news.broker.actors.panics = 2;
    news.publishes(0..3);
    assert_eq!(news.heard(0), [0; 0], "it is started again after a pause");
    publish_to(&mut news, "other", 7);
    assert_eq!(news.heard(0), [7]);
    assert_eq!(news.broker.shard().stats().actor_requests, 1);

    news.broker.pass(SECOND);
    for device in 0..9 {
        assert_eq!(news.heard(device), [0, 1, 2]);
    }
    assert_eq!(news.broker.shard().stats().actor_requests, 0);
    assert!(!news.broker.counted.contains(&Event::StartedOver));
}

#[test]
fn a_backlog_comes_whole_and_in_order_through_panics() {
    for panics in 0..4 {
        let mut news = news(1, |config| config.limits.drain_rows = 4);
        let conn = store(&mut news, 30);
        news.broker.actors.panics = panics;
        let mut heard = news.broker.say(conn, "<presence/>");
        for _ in 0..2 {
            news.broker.pass(SECOND);
            heard += &news.broker.heard(conn);
        }
        assert_eq!(bodies(&heard), Vec::from_iter(0..30), "{panics} panics");
        assert_eq!(news.broker.actors.panics, 0);
    }
}

#[test]
fn a_request_that_crosses_the_report_of_a_panic_is_answered_once() {
    let mut news = news(9, |config| config.limits.drain_rows = 4);
    news.broker.actors.late_panics = 1;
    news.publishes(0..3);
    for device in 0..9 {
        assert_eq!(news.heard(device), [0, 1, 2]);
    }
    assert_eq!((news.broker.actors.late_panics, news.broker.actors.count()), (0, 1));

    let conn = store(&mut news, 30);
    news.broker.actors.late_panics = 1;
    let mut heard = news.broker.say(conn, "<presence/>");
    news.broker.pass(SECOND);
    heard += &news.broker.heard(conn);
    assert_eq!(bodies(&heard), Vec::from_iter(0..30));
    assert_eq!(news.broker.shard().stats().actor_requests, 0);
}

#[test]
fn an_idle_actor_is_passivated_and_a_busy_one_shows_its_rate() {
    let mut news = news(9, |_| {});
    news.broker.pass(SECOND);
    assert_eq!(news.broker.actors.count(), 0);
    news.publishes(0..2);
    news.broker.pass(SECOND);
    let [busy] = &news.broker.shard().busiest_entities()[..] else {
        panic!()
    };
    assert_eq!(
        (busy.kind, &*busy.name, busy.rate),
        ("node", "pubsub.example.org/news", 18)
    );
    assert_eq!(news.broker.shard().stats().actor_bytes, busy.bytes);

    news.broker.pass(2 * SECOND);
    assert_eq!(
        (news.broker.actors.count(), news.broker.shard().stats().actor_bytes),
        (0, 0)
    );
    assert!(news.broker.counted.contains(&Event::Passivated("idle")));
}

#[test]
fn the_longest_idle_actor_gives_way_and_busy_ones_are_waited_for() {
    let mut news = news(1, |config| config.limits.entities_active_max = 2);
    for node in ["a", "b", "c"] {
        create(&mut news, node);
    }
    for (item, node) in ["a", "b", "a", "c"].into_iter().enumerate() {
        publish_to(&mut news, node, item);
        news.broker.pass(SECOND / 4);
    }
    assert_eq!(busy(&news), ["a", "c"]);

    news.broker.hold_reads(true);
    for (item, node) in (4..).zip(["a", "c", "b"]) {
        publish_to(&mut news, node, item);
    }
    assert!(news.broker.counted.contains(&Event::Deferred));
    news.broker.hold_reads(false);
    assert_eq!((news.heard(0), news.broker.actors.count()), (Vec::from_iter(0..7), 2));
}

#[test]
fn actors_stay_within_their_memory() {
    let mut news = news(40, |config| config.limits.entities_bytes_max = 4096);
    for item in 0..3 {
        assert_eq!(reached(&mut news, item), Vec::from_iter(0..40));
        assert!(news.broker.shard().stats().actor_bytes <= 4096);
    }
    assert!(news.broker.counted.contains(&Event::Passivated("bytes")));
}
