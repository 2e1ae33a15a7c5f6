//! Sessions whose process was killed while their devices were connected.

use std::time::Duration;

use super::management::{managed, resume};
use super::pubsub::{create, done, publish};
use super::*;
use heronry_broker::testkit::probe;

const ENDS: &str = "type='unavailable'";

/// Juliet has a node and sees Romeo; Romeo is subscribed to the node, and could resume his session.
fn broker() -> (Lone, Conn, String) {
    let mut broker = Lone::new(|_, _, _| ());
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    let juliet = comes(&mut broker, "juliet");
    create(&mut broker, juliet, &[]);
    let (romeo, id) = managed(&mut broker, "romeo");
    broker.say(romeo, "<presence/>");
    broker.say(juliet, "<presence to='romeo@example.org' type='subscribe'/>");
    broker.say(romeo, "<presence to='juliet@example.org' type='subscribed'/>");
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    broker.forget_heard();
    (broker, romeo, id)
}

/// Somebody binds a session and is available.
fn comes(broker: &mut Lone, name: &str) -> Conn {
    let (conn, _) = session(broker, &plain(name, name));
    broker.say(conn, "<presence/>");
    conn
}

/// How often items are in what somebody has heard.
fn times<const N: usize>(heard: &str, items: [&str; N]) -> [usize; N] {
    items.map(|id| heard.matches(&format!("<item id='{id}'")).count())
}

#[test]
fn whoever_comes_back_begins_anew_and_has_missed_no_message() {
    let (mut broker, _, id) = broker();
    broker.kill(true);
    let juliet = comes(&mut broker, "juliet");
    assert!(!broker.heard(juliet).contains(ENDS));
    publish(&mut broker, juliet, "one");
    let chat = "<message to='romeo@example.org' type='chat'><body>wherefore</body></message>";
    broker.say(juliet, chat);
    publish(&mut broker, juliet, "two");
    // Nobody knows how many stanzas of his had been handled.
    let (romeo, heard) = resume(&mut broker, "romeo", &id, 3);
    assert!(
        heard.contains("<failed xmlns='urn:xmpp:sm:3'><item-not-found "),
        "{heard}"
    );
    broker.say(romeo, BIND);
    let heard = broker.say(romeo, "<presence/>");
    // Notifications would come after those of items that were published since.
    assert_eq!(times(&heard, ["one", "two"]), [0, 0], "{heard}");
    assert_eq!(heard.matches("wherefore").count(), 1, "{heard}");
    assert_eq!(broker.shard().stats().detached, 0);
}

/// When the time in which it could have been resumed is over, a lost session ends as others do.
#[test]
fn whoever_does_not_come_back_is_waited_for_as_long_as_agreed() {
    let (mut broker, _, id) = broker();
    broker.kill(true);
    let juliet = comes(&mut broker, "juliet");
    broker.pass(Duration::from_secs(9));
    // Another leader knows no more than that.
    broker.fail_over(true);
    assert!(!broker.heard(juliet).contains(ENDS));
    publish(&mut broker, juliet, "one");
    broker.pass(Duration::from_secs(2));
    assert!(broker.heard(juliet).contains(ENDS));
    let (romeo, heard) = resume(&mut broker, "romeo", &id, 3);
    assert!(heard.contains("<item-not-found "), "{heard}");
    broker.say(romeo, BIND);
    assert_eq!(times(&broker.say(romeo, "<presence/>"), ["one"]), [0]);
}

/// A session that was detached before is resumed as if nothing had happened.
#[test]
fn who_had_lost_its_connection_before_resumes() {
    let (mut broker, romeo, id) = broker();
    broker.cut(romeo);
    broker.kill(true);
    let juliet = comes(&mut broker, "juliet");
    publish(&mut broker, juliet, "one");
    let (_, heard) = resume(&mut broker, "romeo", &id, 0);
    assert!(heard.contains("<resumed "), "{heard}");
    assert_eq!(times(&heard, ["one"]), [1], "{heard}");
}

/// Its edge says what a session's presence is.
#[test]
fn a_refused_presence_is_not_attached_to_the_next_leader() {
    let mut broker = Lone::new(|_, _, _| {});
    broker.add(super::pubsub::account("juliet"));
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    for refused in ["<presence to='a b@example.org'/>", "<presence type='asleep'/>"] {
        assert!(broker.say(juliet, refused).contains("type='error'"));
        broker.fail_over(true);
        assert_eq!(probe::priorities(broker.shard()), [None]);
    }
}
