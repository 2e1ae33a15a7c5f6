//! Acknowledged XMPP messages that are lost are counted, and those that only a session's memory has get rows for a
//! backup.

use std::time::Duration;

use super::management::managed;
use super::*;
use heronry_broker::shard::{Administer, Config, Event, Inspect, Loss};
use heronry_broker::tables::Table;
use heronry_xmpp::jid::BareJid;

/// With juliet, who is available and confirms nothing, and romeo.
fn broker(configure: impl FnOnce(&mut Config)) -> (Lone, Conn, Conn) {
    let mut broker = Lone::new(|_, shard, _| configure(shard));
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    let [(juliet, _), (romeo, _)] = ["juliet", "romeo"].map(|name| managed(&mut broker, name));
    broker.say(juliet, "<presence/>");
    (broker, juliet, romeo)
}

fn message(type_: &str, content: &str) -> String {
    format!("<message to='juliet@example.org' type='{type_}'>{content}</message>")
}

fn lost(broker: &mut Lone) -> Vec<(Loss, u64)> {
    let loss = |event| match event {
        Event::Lost(loss, messages) => Some((loss, messages)),
        _ => None,
    };
    broker.counted.drain(..).filter_map(loss).collect()
}

#[test]
fn what_an_ending_session_cannot_store_is_lost_and_what_is_refused_at_once_is_not() {
    let (mut broker, juliet, romeo) = broker(|config| config.limits.stored_messages_max = 1);
    let typing = "<composing xmlns='http://jabber.org/protocol/chatstates'/>";
    for (type_, content) in [
        ("chat", "<body/>"),
        ("chat", "<body/>"),
        ("headline", "<body/>"),
        ("chat", typing),
    ] {
        broker.say(romeo, &message(type_, content));
    }
    broker.cut(juliet);
    assert_eq!(lost(&mut broker), []);
    broker.pass(Duration::from_secs(11));
    assert_eq!(lost(&mut broker), [(Loss::StoreFull, 1), (Loss::SessionEnded, 1)]);

    assert!(
        broker
            .say(romeo, &message("chat", "<body/>"))
            .contains("service-unavailable")
    );
    assert_eq!(lost(&mut broker), []);

    let account = BareJid::parse("juliet@example.org").unwrap();
    broker.administer(Administer::Messages { account, drop: true });
    assert_eq!(lost(&mut broker), [(Loss::Dropped, 1)]);
}

#[test]
fn a_message_that_another_server_never_takes_is_lost() {
    let (mut broker, juliet, _) = broker(|config| config.federation = true);
    broker.say(juliet, "<message to='romeo@b.example'/>");
    broker.pass(Duration::from_secs(31));
    assert_eq!(lost(&mut broker), [(Loss::Federation, 1)]);
}

#[test]
fn an_unconfirmed_message_gets_a_row_for_a_backup_and_is_still_delivered_once() {
    let (mut broker, juliet, romeo) = broker(|_| {});
    let rows = |broker: &Lone, table| {
        let keys = broker.rows_of("juliet@example.org");
        keys.iter().filter(|key| Table::of_key(key) == Some(table)).count()
    };
    broker.say(
        romeo,
        &[message("chat", "<body>1</body>"), message("headline", "<body>2</body>")].concat(),
    );
    assert_eq!(broker.heard(juliet).matches("<body>").count(), 2);
    assert_eq!(rows(&broker, Table::Queue), 0);
    for _ in 0..2 {
        broker.administer(Administer::Inspect(Inspect::KeepUnconfirmed(0)));
        assert_eq!(rows(&broker, Table::Queue), 1);
    }
    broker.fail_over(true);
    assert!(!broker.heard(juliet).contains("<body>"));
    broker.say(juliet, "<a xmlns='urn:xmpp:sm:3' h='3'/></stream:stream>");
    assert_eq!([Table::Queue, Table::Stored].map(|table| rows(&broker, table)), [0, 0]);
}
