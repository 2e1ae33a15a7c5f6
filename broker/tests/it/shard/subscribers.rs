//! What becomes of subscriptions when subscribers answer with errors, and when a node is configured otherwise.

use std::time::Duration;

use super::pubsub::{CONFIG, ask, broker, broker_with, create, done, form, is_subscribed, items, publish};
use super::*;
use heronry_broker::tables::Table;

fn configure(broker: &mut Lone, conn: Conn, fields: &[(&str, &str)]) {
    let configure = format!("<configure node='n'>{}</configure>", form(CONFIG, fields));
    done(broker, conn, "#owner", &configure);
}

fn answer_with_error(broker: &mut Lone, conn: Conn, type_: &str, condition: &str) -> String {
    let condition = format!("<{condition} xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/>");
    let error = format!("<error type='{type_}'>{condition}</error>");
    broker.say(
        conn,
        &format!("<message type='error' to='pubsub.example.org' id='1:n'>{error}</message>"),
    )
}

/// XEP-0060 §12.4.
#[test]
fn errors_that_may_pass_end_a_subscription_when_they_do_not() {
    let (mut broker, juliet, romeo) = broker_with(|config| config.limits.pubsub.bounces_max = 3);
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    answer_with_error(&mut broker, romeo, "wait", "resource-constraint");
    broker.fail_over(true);
    answer_with_error(&mut broker, romeo, "modify", "not-acceptable");
    answer_with_error(&mut broker, romeo, "continue", "undefined-condition");
    assert!(is_subscribed(&mut broker, romeo));
    let heard = answer_with_error(&mut broker, romeo, "auth", "registration-required");
    assert!(heard.contains("subscription='none'"), "{heard}");
    assert!(!is_subscribed(&mut broker, romeo));
    // That there is nobody does not pass.
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    answer_with_error(&mut broker, romeo, "modify", "gone");
    assert!(!is_subscribed(&mut broker, romeo));
}

/// A further session of romeo, with the resource `pump`.
fn pump(broker: &mut Lone) -> Conn {
    let (conn, _) = broker.connect(OPEN);
    let bind = "<bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'><resource>pump</resource></bind>";
    broker.say(
        conn,
        &format!("{}{OPEN}<iq type='set' id='b'>{bind}</iq>", plain("romeo", "romeo")),
    );
    conn
}

/// Romeo's pump subscribes with its full JID, and loses its connection.
fn subscribe_and_vanish(broker: &mut Lone) {
    let conn = pump(broker);
    done(broker, conn, "", "<subscribe node='n' jid='romeo@example.org/pump'/>");
    broker.cut(conn);
    broker.pass(Duration::from_secs(1));
}

#[test]
fn a_resource_stays_subscribed_while_its_account_is_offline() {
    for (type_, is_stored) in [("headline", false), ("normal", true)] {
        let (mut broker, juliet, romeo) = broker();
        create(&mut broker, juliet, &[("notification_type", type_)]);
        broker.cut(romeo);
        subscribe_and_vanish(&mut broker);
        publish(&mut broker, juliet, "away");
        broker.pass(Duration::from_secs(3600));
        let conn = pump(&mut broker);
        let heard = broker.say(conn, "<presence/>");
        assert_eq!(heard.contains("<item id='away'>"), is_stored, "{type_}: {heard}");
        publish(&mut broker, juliet, "back");
        assert!(broker.heard(conn).contains("<item id='back'>"), "{type_}");
    }
}

#[test]
fn a_resource_among_others_has_the_time_of_a_resumption_after_a_failover() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    subscribe_and_vanish(&mut broker);
    broker.fail_over(true);
    for (seconds, remains) in [(590, true), (20, false)] {
        broker.pass(Duration::from_secs(seconds));
        publish(&mut broker, juliet, "away");
        broker.pass(Duration::from_secs(1));
        assert_eq!(is_subscribed(&mut broker, romeo), remains);
    }
}

#[test]
fn nothing_waits_for_a_resource_whose_account_blocks_the_service() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[("notification_type", "normal")]);
    subscribe_and_vanish(&mut broker);
    let block = "<block xmlns='urn:xmpp:blocking'><item jid='pubsub.example.org'/></block>";
    broker.say(romeo, &format!("<iq type='set' id='b'>{block}</iq>"));
    broker.cut(romeo);
    publish(&mut broker, juliet, "away");
    broker.pass(Duration::from_secs(1));
    let conn = pump(&mut broker);
    let heard = broker.say(conn, "<presence/>");
    assert!(heard.contains("<presence") && !heard.contains("<item"), "{heard}");
}

#[test]
fn errors_of_somebody_who_is_not_subscribed_write_nothing() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    let before = broker.row_bytes();
    for (type_, condition) in [("cancel", "item-not-found"), ("wait", "resource-constraint")] {
        answer_with_error(&mut broker, romeo, type_, condition);
    }
    assert_eq!(broker.row_bytes(), before);
}

/// `pubsub#send_last_published_item`.
#[test]
fn who_has_subscribed_before_gets_the_last_item_with_presence_from_now_on() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    publish(&mut broker, juliet, "a");
    let comes_back = |broker: &mut Lone| {
        broker.pass(Duration::from_secs(2));
        broker.heard(romeo);
        broker.say(romeo, "<presence type='unavailable'/>");
        let heard = broker.say(romeo, "<presence/>");
        broker.pass(Duration::from_secs(1));
        (heard + &broker.heard(romeo)).contains("<item id='a'>")
    };
    assert!(!comes_back(&mut broker));
    configure(
        &mut broker,
        juliet,
        &[("send_last_published_item", "on_sub_and_presence")],
    );
    assert!(comes_back(&mut broker));
    configure(&mut broker, juliet, &[("send_last_published_item", "on_sub")]);
    assert!(!comes_back(&mut broker));
}

#[test]
fn who_waits_for_approval_is_let_in_when_everybody_is() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[("access_model", "authorize")]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    assert!(!is_subscribed(&mut broker, romeo));
    configure(&mut broker, juliet, &[("access_model", "open")]);
    broker.pass(Duration::from_secs(2));
    assert!(broker.heard(romeo).contains("subscription='subscribed'"));
    assert!(is_subscribed(&mut broker, romeo));
}

/// Both leave something to be done later.
#[test]
fn a_node_that_is_closed_and_keeps_nothing_any_more_leaves_no_rows() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    publish(&mut broker, juliet, "a");
    configure(
        &mut broker,
        juliet,
        &[("access_model", "whitelist"), ("persist_items", "0")],
    );
    broker.pass(Duration::from_secs(5));
    assert!(!is_subscribed(&mut broker, romeo));
    let rows = broker.rows_of("pubsub.example.org/n");
    let is_left = |key: &&heronry_rows::Key| key.get(2) == Some(&(Table::PubsubItem as u8));
    assert_eq!(rows.iter().filter(is_left).count(), 0);
}

/// XEP-0060 §6.5.3: whoever knows nothing of pages gets all there is, as far as that fits into a stanza.
#[test]
fn items_are_retrieved_together_as_long_as_they_fit() {
    let (mut broker, juliet, _) = broker();
    create(&mut broker, juliet, &[("max_items", "max")]);
    for n in 0..250 {
        publish(&mut broker, juliet, &n.to_string());
    }
    assert_eq!(items(&mut broker, juliet).len(), 250);
    let heard = ask(&mut broker, juliet, "get", "", "<items node='n' max_items='200'/>");
    assert_eq!(heard.matches("<item id=").count(), 200, "the newest");
    assert!(heard.contains("<item id='50'>") && !heard.contains("<set "), "{heard}");
    let big = "x".repeat(50_000);
    for id in ["a", "b", "c"] {
        let payload = format!("<e xmlns='urn:e'>{big}</e>");
        let publish = format!("<publish node='n'><item id='{id}'>{payload}</item></publish>");
        done(&mut broker, juliet, "", &publish);
    }
    let some = "<items node='n'><item id='a'/><item id='b'/><item id='c'/></items>";
    let heard = ask(&mut broker, juliet, "get", "", some);
    assert_eq!(heard.matches("<item id=").count(), 2);
    assert!(heard.contains("<last>b</last>"), "it says that there are more");
}
