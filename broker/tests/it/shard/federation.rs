//! Queues for other servers: what a sender hears, and what streams are given.

use std::time::Duration;

use super::management::managed;
use super::*;
use heronry_broker::federation::{Failure, Pair, Proof, QueueLimits, Report, Step, StreamEvent, StreamInfo};
use heronry_broker::link::{Delivery, ToEdge};
use heronry_broker::tables::Table;
use heronry_broker::testkit::probe;

const STREAM: Conn = Conn(100);
const OTHER_STREAM: Conn = Conn(101);

fn broker(limits: QueueLimits) -> (Lone, Conn) {
    let mut broker = Lone::new(|_, config, _| (config.federation, config.limits.federation) = (true, limits));
    super::strangers::add(&mut broker, &["juliet"]);
    let (juliet, _) = managed(&mut broker, "juliet");
    (broker, juliet)
}

fn message(id: u32) -> String {
    format!("<message to='romeo@b.example' id='{id}'/><r xmlns='urn:xmpp:sm:3'/>")
}

fn report(broker: &mut Lone, stream: Conn, event: StreamEvent) {
    let [remote, local] = ["b.example", "example.org"].map(|domain| domain.parse().unwrap());
    broker.report(
        stream,
        Report {
            pair: Pair { remote, local },
            event,
        },
    );
}

fn open(broker: &mut Lone, stream: Conn) {
    let info = StreamInfo {
        address: ([192, 0, 2, 1], 5269).into(),
        proof: Proof::Dialback,
        sends: true,
        receives: false,
        tls: true,
        managed: true,
    };
    report(broker, stream, StreamEvent::Open(info));
}

fn delivered(broker: &mut Lone) -> Vec<Delivery> {
    let delivery = |message| match message {
        ToEdge::Deliver { delivery, .. } => Some(delivery),
        _ => None,
    };
    broker.to_servers.drain(..).filter_map(delivery).collect()
}

fn rows(broker: &Lone) -> usize {
    let keys = broker.rows_of_shard();
    keys.iter()
        .filter(|key| Table::of_key(key) == Some(Table::FederationQueue))
        .count()
}

#[test]
fn a_stanza_on_a_healthy_stream_writes_no_row_and_is_accepted_when_the_remote_server_has_it() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    open(&mut broker, STREAM);
    assert_eq!(broker.say(juliet, &message(1)), "");
    assert_eq!(rows(&broker), 0);
    let seq = delivered(&mut broker)[0].seq;
    report(&mut broker, STREAM, StreamEvent::Acknowledged(seq));
    assert!(broker.heard(juliet).contains("h='1'"));
}

#[test]
fn stored_and_unstored_stanzas_keep_order_and_identity_through_a_failover() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    assert!(broker.say(juliet, &message(1)).contains("h='1'"));
    open(&mut broker, STREAM);
    broker.say(juliet, &message(2));
    broker.pass(Duration::from_millis(500));
    broker.say(juliet, &message(3));
    assert_eq!((rows(&broker), broker.dials.len()), (2, 1));
    let before = delivered(&mut broker);
    broker.fail_over(true);
    open(&mut broker, STREAM);
    let after = delivered(&mut broker);
    assert!(
        before
            .iter()
            .map(|sent| sent.origin)
            .eq(after.iter().map(|sent| sent.origin))
    );
    report(&mut broker, STREAM, StreamEvent::Acknowledged(after[2].seq));
    assert_eq!(rows(&broker), 0);
}

#[test]
fn one_stream_carries_and_the_next_gets_what_is_unacknowledged() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    open(&mut broker, STREAM);
    open(&mut broker, OTHER_STREAM);
    assert!(matches!(
        broker.to_servers[..],
        [ToEdge::Declined { conn: OTHER_STREAM }]
    ));
    broker.say(juliet, &[message(1), message(2)].concat());
    let sent = delivered(&mut broker);
    report(&mut broker, STREAM, StreamEvent::Acknowledged(sent[0].seq));
    report(&mut broker, STREAM, StreamEvent::Closed(None));
    open(&mut broker, Conn(102));
    assert!(delivered(&mut broker).iter().map(|again| again.seq).eq([sent[1].seq]));
}

#[test]
fn a_dead_domain_is_dialed_ever_less_often_and_then_forgotten() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    broker.say(juliet, &message(1));
    let mut dials = 0;
    for _ in 0..60 {
        assert_eq!(broker.heard(juliet), "");
        if broker.dials.pop().is_some() {
            dials += 1;
            report(
                &mut broker,
                STREAM,
                StreamEvent::DialFailed(Failure::temporary(Step::Tcp, "refused")),
            );
        }
        broker.pass(Duration::from_millis(500));
    }
    assert!((7..=12).contains(&dials), "{dials}");
    assert!(broker.heard(juliet).contains("<remote-server-timeout"));
    broker.pass(Duration::from_secs(60));
    assert_eq!(
        (rows(&broker), probe::federation_status(broker.shard())),
        (0, Vec::new())
    );
}

#[test]
fn among_many_pairs_the_second_retry_comes_later() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    for number in 0..40 {
        broker.say(juliet, &format!("<message to='dead{number}.example'/>"));
    }
    broker.say(juliet, &message(1));
    for expected in [1, 0] {
        broker.dials.clear();
        let refused = Failure::temporary(Step::Tcp, "refused");
        report(&mut broker, STREAM, StreamEvent::DialFailed(refused));
        broker.pass(Duration::from_secs(2));
        assert_eq!(broker.dials.len(), expected);
    }
    broker.pass(Duration::from_secs(1));
    assert_eq!(broker.dials.len(), 1);
}

#[test]
fn a_permanent_failure_returns_stanzas_at_once_but_no_error_about_an_error() {
    let (mut broker, juliet) = broker(QueueLimits::default());
    broker.say(
        juliet,
        "<presence/><presence type='subscribe' to='romeo@b.example' id='2'/>",
    );
    broker.say(juliet, &message(1));
    broker.say(
        juliet,
        "<message type='error' to='b.example'/><iq type='result' id='3' to='b.example'/>",
    );
    report(
        &mut broker,
        STREAM,
        StreamEvent::DialFailed(Failure::permanent(Step::Dns, "no address")),
    );
    let heard = broker.heard(juliet);
    assert_eq!(heard.matches("<remote-server-not-found").count(), 2, "{heard}");
    assert!(heard.contains("id='1'") && heard.contains("id='2'"), "{heard}");
    assert_eq!(rows(&broker), 0);
}

#[test]
fn a_stanza_that_would_end_the_stream_bounces_with_the_key() {
    let (mut broker, juliet) = broker(QueueLimits {
        stanza_bytes_max: 1000,
        ..QueueLimits::default()
    });
    let body = "x".repeat(1000);
    let answer = broker.say(
        juliet,
        &format!("<message to='b.example'><body>{body}</body></message>"),
    );
    assert!(answer.contains("at most 1000 bytes (limits.federation.stanza_bytes_max)"));
}

#[test]
fn dead_domains_fill_their_bounds_and_leave_a_connected_one_its_window() {
    let limits = QueueLimits {
        domain_bytes_max: 800,
        shard_bytes_max: 1200,
        ..QueueLimits::default()
    };
    let (mut broker, juliet) = broker(limits);
    open(&mut broker, STREAM);
    let refused = ["c", "c", "c", "d", "e", "b"].map(|domain| {
        broker
            .say(juliet, &format!("<message to='{domain}.example'/>"))
            .contains("<resource-constraint")
    });
    assert_eq!(refused, [false, false, true, false, true, false]);
    assert_eq!(delivered(&mut broker).len(), 1);
}
