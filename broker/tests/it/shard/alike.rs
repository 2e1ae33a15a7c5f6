//! Lesson 28: an account that is not there, one that blocks who asks, and one that he has no subscription to answer
//! alike, byte for byte.

use super::strangers::broker_of;
use super::*;

/// The account that is not there, the one that blocks Romeo, and the one that does not know him. Their names are as
/// long.
const ACCOUNTS: [&str; 3] = ["nobody", "tybalt", "juliet"];

const UNAVAILABLE: &str = "<service-unavailable xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/>";

/// Romeo, and the other two, who are online as `balcony`.
struct Stranger {
    broker: Lone,
    romeo: Conn,
}

impl Stranger {
    fn new() -> Self {
        let mut broker = broker_of(&["romeo", "tybalt", "juliet"]);
        for name in ["tybalt", "juliet"] {
            let (conn, _) = broker.connect(OPEN);
            let bind = BIND.replace("'/>", "'><resource>balcony</resource></bind>");
            let heard = broker.say(conn, &format!("{}{OPEN}{bind}<presence/>", plain(name, name)));
            assert!(heard.contains("/balcony</jid>"), "{heard}");
            if name == "tybalt" {
                let item = "<block xmlns='urn:xmpp:blocking'><item jid='romeo@example.org'/></block>";
                broker.say(conn, &format!("<iq type='set' id='b'>{item}</iq>"));
            }
        }
        let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
        Self { broker, romeo }
    }

    /// What he hears when he says this to each of them, `X` being its name.
    fn answers(&mut self, said: &str) -> [String; 3] {
        ACCOUNTS.map(|name| self.broker.say(self.romeo, &said.replace('X', name)).replace(name, "X"))
    }

    fn check(&mut self, said: &str, expected: &str) {
        let [unknown, blocking, unsubscribed] = self.answers(said);
        assert!(unknown.contains(expected), "{said}: {unknown}");
        assert_eq!(unknown, blocking, "{said}: unknown, and blocking");
        assert_eq!(unknown, unsubscribed, "{said}: unknown, and without a subscription");
    }
}

/// What a stranger says to an account that is there reaches it, also when nobody is: that cannot be hidden. What does
/// not reach it can.
#[test]
fn messages_that_reach_nobody_are_answered_alike() {
    let mut romeo = Stranger::new();
    for message in [
        "<message id='1' to='X@example.org' type='groupchat'><body>hi</body></message>",
        "<message id='1' to='X@example.org/nowhere'><body>hi</body></message>",
        "<message id='1' to='X@example.org/nowhere' type='headline'><body>hi</body></message>",
        "<message id='1' to='X@example.org/nowhere' type='groupchat'><body>hi</body></message>",
    ] {
        romeo.check(message, UNAVAILABLE);
    }
    romeo.check("<message id='1' to='X@example.org' type='error'/>", "");
}

/// XEP-0079 §9.
#[test]
fn rules_of_messages_tell_strangers_nothing() {
    let mut romeo = Stranger::new();
    for value in ["direct", "stored", "none"] {
        for action in ["alert", "error", "notify"] {
            let rule = format!("<rule action='{action}' condition='deliver' value='{value}'/>");
            let amp = format!("<amp xmlns='http://jabber.org/protocol/amp'>{rule}</amp>");
            romeo.check(
                &format!("<message id='1' to='X@example.org' type='chat'><body>hi</body>{amp}</message>"),
                "<invalid-rules ",
            );
        }
    }
}

#[test]
fn requests_are_answered_alike() {
    let mut romeo = Stranger::new();
    for (type_, content) in [
        ("get", "<ping xmlns='urn:xmpp:ping'/>"),
        ("get", "<query xmlns='http://jabber.org/protocol/disco#info'/>"),
        ("get", "<query xmlns='http://jabber.org/protocol/disco#info' node='n'/>"),
        ("get", "<query xmlns='jabber:iq:version'/>"),
        ("get", "<query xmlns='urn:nobody:knows'/>"),
        ("set", "<query xmlns='urn:nobody:knows'/>"),
    ] {
        for to in ["X@example.org", "X@example.org/balcony", "X@example.org/nowhere"] {
            romeo.check(
                &format!("<iq id='1' type='{type_}' to='{to}'>{content}</iq>"),
                UNAVAILABLE,
            );
        }
    }
    // XEP-0030 §8.
    romeo.check(
        "<iq id='1' type='get' to='X@example.org'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>",
        " type='result'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>",
    );
    // XEP-0012 §3, §4.
    for to in ["X@example.org", "X@example.org/balcony", "X@example.org/nowhere"] {
        romeo.check(
            &format!("<iq id='1' type='get' to='{to}'><query xmlns='jabber:iq:last'/></iq>"),
            "<forbidden ",
        );
    }
    // RFC 6121 §2.3.3: forbidden to everybody else, whoever that is.
    for (type_, content) in [
        (
            "set",
            "<query xmlns='jabber:iq:roster'><item jid='romeo@example.org'/></query>",
        ),
        ("get", "<query xmlns='jabber:iq:roster'/>"),
        ("get", "<blocklist xmlns='urn:xmpp:blocking'/>"),
        ("set", "<enable xmlns='urn:xmpp:carbons:2'/>"),
    ] {
        romeo.check(
            &format!("<iq id='1' type='{type_}' to='X@example.org'>{content}</iq>"),
            "<forbidden ",
        );
    }
}

#[test]
fn requests_to_nodes_are_answered_alike() {
    let mut romeo = Stranger::new();
    for content in [
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><items node='n'/></pubsub>",
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><items node='http://jabber.org/protocol/nick'/></pubsub>",
    ] {
        romeo.check(
            &format!("<iq id='1' type='get' to='X@example.org'>{content}</iq>"),
            "<error ",
        );
    }
}

/// RFC 6121 §8.5.1, §4.3.2.
#[test]
fn probes_are_answered_alike() {
    let mut romeo = Stranger::new();
    for to in ["X@example.org", "X@example.org/balcony", "X@example.org/nowhere"] {
        romeo.check(
            &format!("<presence id='1' type='probe' to='{to}'/>"),
            "type='unsubscribed'",
        );
    }
    for type_ in ["", " type='unavailable'", " type='subscribe'", " type='unsubscribe'"] {
        romeo.check(&format!("<presence to='X@example.org'{type_}/>"), "");
    }
}
