//! What keeps a busy shard cheap: routine steps, logouts that share a commit, and load shedding.

use std::time::Duration;

use super::pubsub::{ask, broker, broker_with, create, publish};
use super::strangers::add;
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const PUBLISH: &str = "<publish node='n'><item><e xmlns='urn:example'/></item></publish>";

fn chat(to: &str) -> String {
    format!("<message to='{to}' type='chat'><body>hello</body></message>")
}

/// [`Lone`] checks in all tests that a routine step reads no row.
#[test]
fn only_messages_that_need_no_row_are_routine() {
    let (mut broker, juliet, romeo) = broker();
    add(&mut broker, &["away"]);
    let is_routine = |broker: &mut Lone, to: &str| {
        let before = broker.routine_steps;
        broker.say(juliet, &chat(to));
        broker.routine_steps > before
    };
    assert!(is_routine(&mut broker, "romeo@example.org"));
    for to in [
        "away@example.org",
        "romeo@example.org/gone",
        "example.org",
        "romeo@example.net",
    ] {
        assert!(!is_routine(&mut broker, to), "{to}");
    }
    let block = "<block xmlns='urn:xmpp:blocking'><item jid='away@example.org'/></block>";
    broker.say(romeo, &format!("<iq type='set' id='b'>{block}</iq>"));
    assert!(!is_routine(&mut broker, "romeo@example.org"));
}

#[test]
fn a_logout_is_not_urgent_until_somebody_waits_for_it() {
    let (mut broker, juliet, _) = broker();
    add(&mut broker, &["nurse"]);
    let (nurse, _) = session(&mut broker, &plain("nurse", "nurse"));
    broker.hold_commits();
    let before = broker.shard().urgent_batch();
    broker.say(nurse, "</stream:stream>");
    assert_eq!((broker.commit(0), broker.shard().urgent_batch()), (1, before));
    broker.say(juliet, "<message to='nurse@example.org' type='headline'/>");
    assert_eq!((broker.commit(0), broker.shard().urgent_batch().0), (1, before.0 + 1));
}

#[test]
fn a_device_that_always_has_a_stanza_pending_stays_while_its_shard_accepts_any() {
    let (mut broker, juliet, _) = broker();
    add(&mut broker, &["away"]);
    broker.hold_commits();
    broker.say(juliet, &chat("away@example.org"));
    for _ in 0..10 {
        let earlier = broker.commit(0);
        broker.say(juliet, &chat("away@example.org"));
        broker.pass(10 * SECOND);
        broker.commit(earlier);
        assert!(broker.is_open(juliet));
    }
    broker.pass(31 * SECOND);
    assert!(broker.heard(juliet).contains("<reset "));
}

/// A broker that has led for a while and commits only when told; so many publishers of one node; and romeo.
fn with_publishers(count: usize, target: Duration) -> (Lone, Vec<Conn>, Conn) {
    let (mut broker, juliet, romeo) = broker_with(|config| {
        (config.limits.commit_delay_target, config.limits.commit_queue_min) = (target, 2);
    });
    create(&mut broker, juliet, &[]);
    publish(&mut broker, juliet, "first");
    let publishers = (0..count)
        .map(|_| session(&mut broker, &plain("juliet", "juliet")).0)
        .collect();
    broker.pass(10 * SECOND);
    broker.hold_commits();
    (broker, publishers, romeo)
}

/// Each publishes 30 items, whose commit takes so long. Returns how many were refused; all others have succeeded.
fn refused_of_burst(broker: &mut Lone, publishers: &[Conn], commit: Duration) -> usize {
    let mut heard = String::new();
    for publisher in publishers {
        heard.extend((0..30).map(|_| ask(broker, *publisher, "set", "", PUBLISH)));
    }
    broker.pass(commit);
    while broker.commit(usize::MAX) > 0 {}
    heard.extend(publishers.iter().map(|publisher| broker.heard(*publisher)));
    let refused = heard.matches("<error type='wait'><resource-constraint ").count();
    assert_eq!(
        refused + heard.matches("type='result'").count(),
        publishers.len() * 30,
        "{heard}"
    );
    refused
}

#[test]
fn a_standing_queue_is_cut_to_what_is_committed_in_time() {
    let (mut broker, publishers, romeo) = with_publishers(6, SECOND / 2);
    let refused = [(); 4].map(|()| refused_of_burst(&mut broker, &publishers, SECOND));
    assert_eq!(refused, [0, 0, 157, 166], "the first of each publisher waits");

    // A message that needs no commit passes a full queue.
    for publisher in publishers.iter().cycle().take(90) {
        ask(&mut broker, *publisher, "set", "", PUBLISH);
    }
    assert!(ask(&mut broker, publishers[0], "set", "", PUBLISH).contains("<resource-constraint "));
    broker.say(publishers[0], &chat("romeo@example.org"));
    assert!(broker.heard(romeo).contains("hello"));
    broker.commit(usize::MAX);
    broker.forget_heard();

    // Less load is admitted at once, and within a second a burst is, too.
    for _ in 0..200 {
        ask(&mut broker, publishers[0], "set", "", PUBLISH);
        broker.pass(SECOND / 200);
        while broker.commit(usize::MAX) > 0 {}
        assert!(broker.heard(publishers[0]).contains("type='result'"));
    }
    assert_eq!(refused_of_burst(&mut broker, &publishers, SECOND), 0);
}

#[test]
fn nothing_is_refused_for_a_slow_disk_or_a_failover_or_without_a_target() {
    for (count, target, fails_over) in [
        (4, SECOND / 2, false),
        (6, SECOND / 2, true),
        (6, Duration::ZERO, false),
    ] {
        let (mut broker, publishers, _) = with_publishers(count, target);
        if fails_over {
            broker.fail_over(true);
            broker.hold_commits();
        }
        assert_eq!(
            [(); 5].map(|()| refused_of_burst(&mut broker, &publishers, SECOND)),
            [0; 5]
        );
    }
}

#[test]
fn bursts_that_are_far_apart_are_no_standing_queue() {
    let (mut broker, publishers, _) = with_publishers(6, SECOND / 2);
    for _ in 0..3 {
        assert_eq!(
            [(); 2].map(|()| refused_of_burst(&mut broker, &publishers, SECOND)),
            [0; 2]
        );
        broker.pass(5 * SECOND);
    }
}
