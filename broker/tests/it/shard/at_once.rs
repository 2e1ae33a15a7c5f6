//! Notifications on a cluster's only node: no row is written for them when nobody has to wait.

use super::pubsub::{broker, create, done, publish};
use super::*;
use heronry_broker::tables::Table;

/// A broker with juliet, who has a node, and romeo, who is subscribed to it.
fn subscribed() -> (Lone, Conn, Conn) {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    broker.heard(romeo);
    (broker, juliet, romeo)
}

/// How often an item of that id is in what somebody has heard.
fn times(heard: &str, id: &str) -> usize {
    heard.matches(&format!("<item id='{id}'")).count()
}

fn has_row_in(broker: &Lone, table: Table) -> bool {
    let keys = broker.rows_of_shard();
    keys.iter().any(|key| key.get(2) == Some(&(table as u8)))
}

#[test]
fn who_can_take_a_notification_gets_it_without_a_row() {
    let (mut broker, juliet, romeo) = subscribed();
    publish(&mut broker, juliet, "first");
    assert_eq!(times(&broker.heard(romeo), "first"), 1);
    assert!(!has_row_in(&broker, Table::PubsubNotifying));

    // Whoever has to wait for it is in a row.
    broker.say(romeo, "<presence type='unavailable'/>");
    publish(&mut broker, juliet, "second");
    assert!(has_row_in(&broker, Table::PubsubNotifying));
}

#[test]
fn a_shard_that_starts_over_says_nothing_twice() {
    let (mut broker, juliet, romeo) = subscribed();
    publish(&mut broker, juliet, "first");
    // The row of its outbox is still there.
    assert!(has_row_in(&broker, Table::Outbox));
    broker.start_over();
    publish(&mut broker, juliet, "second");
    let heard = broker.heard(romeo);
    assert_eq!((times(&heard, "first"), times(&heard, "second")), (1, 1), "{heard}");

    // Nor does one whose outbox is empty give a number again.
    broker.pass(std::time::Duration::from_secs(1));
    assert!(!has_row_in(&broker, Table::Outbox));
    broker.fail_over(true);
    publish(&mut broker, juliet, "third");
    assert_eq!(times(&broker.heard(romeo), "third"), 1);
}

/// No device gets enough for its edge to report progress, and all together get more than half a credit.
#[test]
fn notifications_for_many_quiet_devices_need_no_row() {
    let (mut broker, juliet, _) = broker();
    let item = format!(
        "<item id='big'><e xmlns='urn:example'>{}</e></item>",
        "x".repeat(12_000)
    );
    for node in 0..5 {
        let (device, jid) = session(&mut broker, &plain("romeo", "romeo"));
        done(&mut broker, juliet, "", &format!("<create node='{node}'/>"));
        done(
            &mut broker,
            device,
            "",
            &format!("<subscribe node='{node}' jid='{jid}'/>"),
        );
        done(
            &mut broker,
            juliet,
            "",
            &format!("<publish node='{node}'>{item}</publish>"),
        );
        assert_eq!(times(&broker.heard(device), "big"), 1);
    }
    assert!(!has_row_in(&broker, Table::PubsubNotifying));
}
