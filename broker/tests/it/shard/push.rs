//! Push notifications: which stanzas cause one, retries, and the end of a registration.

use std::time::Duration;

use super::archive::{CHAT, QUERY, READING, lovers};
use super::*;
use heronry_broker::shard::{Config, Event};
use heronry_xmpp::xep::push::Detail;

/// Juliet has enabled notifications, with bodies, at a device of Romeo.
struct Registered {
    broker: Lone,
    romeo: Conn,
    juliet: Conn,
    service: Conn,
}

impl Registered {
    fn new(configure: impl FnOnce(&mut Config)) -> Self {
        let (mut broker, romeo, juliet) = lovers(configure);
        let (service, address) = session(&mut broker, &plain("romeo", "secret"));
        assert!(broker.say(juliet, &enable(&address, "n")).contains("type='result'"));
        Self {
            broker,
            romeo,
            juliet,
            service,
        }
    }

    fn offline(configure: impl FnOnce(&mut Config)) -> Self {
        let mut registered = Self::new(configure);
        registered.broker.cut(registered.juliet);
        registered
    }

    /// What the push service hears when Romeo says this.
    fn send(&mut self, xml: &str) -> String {
        self.broker.say(self.romeo, xml);
        self.broker.heard(self.service)
    }

    /// What it hears in so many seconds.
    fn wait(&mut self, seconds: u64) -> String {
        self.broker.pass(Duration::from_secs(seconds));
        self.broker.heard(self.service)
    }

    /// What it hears when it answers a notification, with an error of this condition or with a result.
    fn answer(&mut self, notification: &str, condition: Option<&str>) -> String {
        let (id, _) = notification
            .split_once(" id='")
            .expect("a notification")
            .1
            .split_once('\'')
            .unwrap();
        let rest = condition.map_or_else(|| "type='result'>".to_owned(), |condition| {
            format!("type='error'><error type='cancel'><{condition} xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></error>")
        });
        self.broker
            .say(self.service, &format!("<iq to='example.org' id='{id}' {rest}</iq>"))
    }
}

fn enable(service: &str, node: &str) -> String {
    format!(
        "<iq type='set' id='e'><enable xmlns='urn:xmpp:push:0' jid='{service}' node='{node}'>\
         <summary xmlns='urn:heronry:push:0' detail='body'/></enable></iq>"
    )
}

#[test]
fn retries_are_bounded_and_survive_a_failover() {
    let mut push = Registered::offline(|config| config.limits.push.failures_max = 2);
    let first = push.send(CHAT);
    assert_eq!(push.answer(&first, Some("service-unavailable")), "");
    push.broker.fail_over(true);
    assert_eq!(push.wait(15), "");
    assert_eq!(push.wait(400), first.repeat(3));

    assert_ne!(push.send(CHAT), "");
    push.wait(400);
    assert_eq!(push.send(CHAT), "", "two have failed in a row");
}

#[test]
fn messages_that_come_while_a_notification_is_under_way_share_the_next() {
    let mut push = Registered::offline(|_| {});
    let first = push.send(CHAT);
    assert_eq!(push.send(&CHAT.repeat(4)), "");
    let second = push.answer(&first, None);
    assert!(second.contains("<value>5</value>"), "{second}");
    assert_eq!(push.answer(&second, None) + &push.wait(60), "");
}

#[test]
fn data_wakes_a_device_once_for_each_sleep_and_a_receipt_never() {
    let mut push = Registered::new(|_| {});
    for _ in 0..2 {
        push.broker.say(
            push.juliet,
            "<active xmlns='urn:xmpp:csi:0'/><inactive xmlns='urn:xmpp:csi:0'/>",
        );
        assert_eq!(
            push.send("<message to='juliet@example.org'><received xmlns='urn:xmpp:receipts' id='1'/></message>"),
            ""
        );
        let notification = push.send(READING);
        assert_eq!(push.answer(&notification, None) + &push.send(READING), "");
    }
}

#[test]
fn an_unacknowledged_message_is_pushed_when_the_socket_is_lost_and_not_again_when_it_is_stored() {
    let mut push = Registered::new(|_| {});
    push.broker
        .say(push.juliet, "<enable xmlns='urn:xmpp:sm:3' resume='true' max='30'/>");
    assert_eq!(push.send(CHAT), "");
    push.broker.cut(push.juliet);
    let notification = push.wait(1);
    assert_eq!(push.answer(&notification, None) + &push.wait(60), "");
}

#[test]
fn a_phone_hears_of_what_another_client_gets_only_if_the_archive_has_it() {
    let mut push = Registered::offline(|_| {});
    let (desk, _) = session(&mut push.broker, &plain("juliet", "secret"));
    push.broker.say(desk, "<presence/>");
    assert_eq!(push.send(CHAT), "");
    push.broker.say(desk, QUERY);
    assert!(push.send(CHAT).contains("Good night"));
}

#[test]
fn a_push_service_ends_a_registration_by_an_error_or_a_notice() {
    const NOTICE: &str = "<message to='juliet@example.org'><pubsub xmlns='http://jabber.org/protocol/pubsub' node='n'>\
                          <affiliation jid='juliet@example.org' affiliation='none'/></pubsub></message>";
    let mut push = Registered::offline(|_| {});
    assert_eq!(push.send(NOTICE), "", "it is not from the service");
    let notification = push.send(CHAT);
    push.answer(&notification, Some("item-not-found"));
    assert_eq!(push.send(CHAT) + &push.wait(60), "");

    let mut push = Registered::offline(|_| {});
    push.broker.say(push.service, NOTICE);
    assert_eq!(push.send(CHAT), "");
}

#[test]
fn the_operator_limits_services_and_summaries() {
    let mut push = Registered::new(|config| {
        config.push.services = vec!["example.org".to_owned()];
        (config.push.summary_max, config.push.placeholder) = (Detail::Count, Some("New message".to_owned()));
    });
    assert!(
        push.broker
            .say(push.juliet, &enable("push.example.com", "n"))
            .contains("<not-allowed ")
    );
    assert!(
        push.broker
            .say(push.juliet, &enable("app@example.org/a", &"n".repeat(5000)))
            .contains("<not-acceptable ")
    );
    push.broker.cut(push.juliet);
    let notification = push.send(CHAT);
    assert!(notification.contains("New message"), "{notification}");
    for private in ["Good night", "last-message-sender", "juliet"] {
        assert!(!notification.contains(private), "{notification}");
    }
}

#[test]
fn a_pubsub_node_takes_notifications_from_accounts_that_may_publish() {
    for (model, outcome, items) in [("open", "accepted", 1), ("publishers", "disabled", 0)] {
        let (mut broker, romeo, juliet) = lovers(|_| {});
        let create = format!(
            "<create node='n'/><configure><x xmlns='jabber:x:data' type='submit'>\
             <field var='pubsub#publish_model'><value>{model}</value></field></x></configure>"
        );
        for request in [&create, "<subscribe node='n' jid='romeo@example.org'/>"] {
            let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>");
            broker.say(
                romeo,
                &format!("<presence/><iq type='set' id='p' to='pubsub.example.org'>{pubsub}</iq>"),
            );
        }
        assert!(
            broker
                .say(juliet, &enable("romeo@example.org", "n"))
                .contains("<not-acceptable ")
        );
        broker.say(juliet, &enable("pubsub.example.org", "n"));
        broker.cut(juliet);
        assert_eq!(broker.say(romeo, CHAT).matches("<notification ").count(), items);
        assert!(broker.counted.contains(&Event::Push(outcome)));
    }
}
