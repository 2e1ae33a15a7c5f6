//! Requests that look at many rows: none of them keeps the shard from anything else.

use super::pubsub::{CONFIG, account, ask, done, form};
use super::*;
use heronry_broker::tables::Table;

/// Rows that a shard may read in one step, however much there is.
const STEP_ROWS_MAX: usize = 300;
const MANY: usize = 600;

/// A broker in which there is much of everything: nodes, subscriptions, items, accounts and contacts.
fn broker() -> (Lone, Conn, Conn) {
    let (mut broker, juliet, romeo) = super::pubsub::broker_with(|config| {
        config.admins = vec!["juliet@example.org".into()];
    });
    let keys = account("anybody").keys;
    for number in 0..MANY {
        let place = form(CONFIG, &[("title", &number.to_string())]);
        let place = place.replace(
            "</x>",
            "<field var='heronry#location'><value>geo:48.2,16.3</value></field></x>",
        );
        let create = format!("<create node='node-{number:03}'/><configure>{place}</configure>");
        done(&mut broker, juliet, "", &create);
        let subscribe = format!("<subscribe node='node-{number:03}' jid='romeo@example.org'/>");
        done(&mut broker, romeo, "", &subscribe);
        broker.add(heronry_broker::shard::Account {
            jid: heronry_xmpp::jid::BareJid::parse(&format!("u{number}@example.org")).unwrap(),
            keys: keys.clone(),
        });
        let publish = format!("<publish node='node-000'><item id='{number}'><e xmlns='urn:e'/></item></publish>");
        if number == 0 {
            let all = form(CONFIG, &[("max_items", "max")]);
            done(
                &mut broker,
                juliet,
                "#owner",
                &format!("<configure node='node-000'>{all}</configure>"),
            );
        }
        done(&mut broker, juliet, "", &publish);
        let contact = format!("<query xmlns='jabber:iq:roster'><item jid='u{number}@example.org'/></query>");
        let heard = broker.say(romeo, &format!("<iq id='r' type='set'>{contact}</iq>"));
        assert!(heard.contains("type='result'"), "{heard}");
    }
    broker.forget_heard();
    (broker, juliet, romeo)
}

fn entries(heard: &str, entry: &str) -> usize {
    heard.matches(entry).count()
}

#[test]
fn no_list_is_read_in_one_step() {
    let (mut broker, juliet, romeo) = broker();
    let service = "to='pubsub.example.org'";
    let area = "<field var='heronry#area'><value>geo:48.2,16.3;u=100</value></field>";
    let order = "<order xmlns='urn:xmpp:order-by:1' by='creation'/>";
    let pubsub = |content: &str| format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{content}</pubsub>");
    let admin = |command: &str| {
        let node = format!("http://jabber.org/protocol/admin#{command}");
        format!("<command xmlns='http://jabber.org/protocol/commands' node='{node}' action='execute'/>")
    };
    for (conn, type_, to, query, entry, wanted) in [
        (romeo, "get", service, "<query xmlns='http://jabber.org/protocol/disco#items'/>".to_owned(), "<item ", 100),
        (romeo, "get", service, pubsub("<subscriptions/>"), "<subscription ", 100),
        (romeo, "get", service, pubsub("<affiliations/>"), "<affiliation ", 0),
        (juliet, "get", service, pubsub("<affiliations/>"), "<affiliation ", 100),
        (romeo, "get", service, pubsub(&format!("<items node='node-000'/>{order}")), "<item ", 100),
        (romeo, "set", service, format!("<query xmlns='jabber:iq:search'><x xmlns='jabber:x:data' type='submit'>{area}</x></query>"), "<item>", 100),
        (
            juliet,
            "set",
            service,
            "<command xmlns='http://jabber.org/protocol/commands' node='http://jabber.org/protocol/pubsub#get-pending'/>".to_owned(),
            "<option>",
            0,
        ),
        (juliet, "set", "to='example.org'", admin("get-registered-users-num"), "<value>602</value>", 1),
        (juliet, "set", "to='example.org'", admin("get-disabled-users-num"), "<value>0</value>", 1),
        (romeo, "get", "", "<query xmlns='jabber:iq:roster'/>".to_owned(), "<item ", MANY),
    ] {
        broker.rows_read_max = 0;
        let heard = broker.say(conn, &format!("<iq id='q' type='{type_}' {to}>{query}</iq>"));
        assert!(heard.contains("type='result'"), "{query}: {heard}");
        assert_eq!(entries(&heard, entry), wanted, "{query}: {heard}");
        let read = broker.rows_read_max;
        assert!(read <= STEP_ROWS_MAX, "{query}: {read} rows in one step");
    }
}

#[test]
fn others_are_answered_while_a_list_is_read() {
    let (mut broker, juliet, romeo) = broker();
    broker.hold_reads(true);
    assert_eq!(ask(&mut broker, romeo, "get", "", "<subscriptions/>"), "");
    let ping = "<iq id='p' type='get' to='example.org'><ping xmlns='urn:xmpp:ping'/></iq>";
    assert!(broker.say(juliet, ping).contains("type='result'"));
    broker.hold_reads(false);
    assert_eq!(entries(&broker.heard(romeo), "<subscription "), 100);
}

/// XEP-0060 §8.2.4: an owner who has been told that a node keeps five items gets five.
#[test]
fn what_a_node_has_no_room_for_is_gone_with_the_answer() {
    let (mut broker, juliet, _) = broker();
    broker.rows_read_max = 0;
    let fewer = form(CONFIG, &[("max_items", "5")]);
    let configure = format!("<configure node='node-000'>{fewer}</configure>");
    done(&mut broker, juliet, "#owner", &configure);
    let heard = ask(&mut broker, juliet, "get", "", "<items node='node-000'/>");
    assert_eq!(entries(&heard, "<item "), 5, "{heard}");
    assert!(heard.contains("<item id='599'>"), "{heard}");
    let read = broker.rows_read_max;
    assert!(read <= STEP_ROWS_MAX, "{read} rows in one step");
}

/// Whoever leads next removes the rest before it answers.
#[test]
fn what_a_node_has_no_room_for_is_gone_with_the_answer_of_another_leader() {
    let (mut broker, juliet, _) = broker();
    let fewer = form(CONFIG, &[("max_items", "5")]);
    let configure = format!("<configure node='node-000'>{fewer}</configure>");
    broker.hold_commits();
    assert_eq!(ask(&mut broker, juliet, "set", "#owner", &configure), "");
    broker.commit(1);
    assert_eq!(broker.heard(juliet), "");
    broker.fail_over(false);
    assert!(broker.heard(juliet).contains("type='result'"));
    let heard = ask(&mut broker, juliet, "get", "", "<items node='node-000'/>");
    assert_eq!(entries(&heard, "<item "), 5, "{heard}");
}

/// XEP-0060 §14.3: one request may do both.
#[test]
fn a_node_that_is_closed_and_keeps_less_is_both_with_the_answer() {
    let (mut broker, juliet, romeo) = broker();
    for number in 0..MANY {
        let subscribe = format!("<subscribe node='node-000' jid='romeo@example.org/{number}'/>");
        done(&mut broker, romeo, "", &subscribe);
    }
    let closed = form(CONFIG, &[("max_items", "400"), ("access_model", "whitelist")]);
    let configure = format!("<configure node='node-000'>{closed}</configure>");
    broker.hold_commits();
    let mut heard = ask(&mut broker, juliet, "set", "#owner", &configure);
    while !heard.contains("type='result'") {
        broker.commit(1);
        heard += &broker.heard(juliet);
    }
    let rows = broker.rows_of("pubsub.example.org/node-000");
    let of = |table: Table| rows.iter().filter(|key| key.get(2) == Some(&(table as u8))).count();
    assert_eq!((of(Table::PubsubItem), of(Table::PubsubSubscription)), (400, 0));
}
