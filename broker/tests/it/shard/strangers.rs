//! What other servers went through with strangers, by its number in `docs/reference/security.md`.

use super::*;
use heronry_broker::shard::Account;
use heronry_broker::testkit::probe;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Mechanism, Password, ScramHash, ScramKeys};

fn broker() -> Lone {
    broker_of(&["juliet", "romeo"])
}

/// A broker with these accounts; their passwords are their names.
pub(super) fn broker_of(names: &[&str]) -> Lone {
    let mut broker = Lone::new(|responder, _, _| responder.mechanisms.push(Mechanism::Anonymous));
    add(&mut broker, names);
    broker
}

pub(super) fn add(broker: &mut Lone, names: &[&str]) {
    for name in names {
        let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new(name).unwrap(), b"salt", 4096).unwrap();
        let jid = BareJid::parse(&format!("{name}@example.org")).unwrap();
        broker.add(Account { jid, keys: vec![keys] });
    }
}

/// Lesson 19: an SM-ID is good for the account it was given to, and for nobody else.
#[test]
fn a_session_is_resumed_by_its_account_only() {
    let mut broker = broker();
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let enabled = broker.say(juliet, "<enable xmlns='urn:xmpp:sm:3' resume='true'/>");
    let (_, rest) = enabled.split_once("id='").unwrap();
    let (id, _) = rest.split_once('\'').unwrap();
    let resume = format!("<resume xmlns='urn:xmpp:sm:3' previd='{id}' h='0'/>");
    broker.cut(juliet);
    let resumes = |broker: &mut Lone, auth: &str| {
        let (conn, _) = broker.connect(OPEN);
        broker.say(conn, &format!("{auth}{OPEN}{resume}")).contains("<resumed ")
    };
    let (unknown, _) = broker.connect(OPEN);
    assert!(
        !broker.say(unknown, &resume).contains("<resumed "),
        "nobody has authenticated"
    );
    assert!(!resumes(&mut broker, &plain("romeo", "romeo")));
    assert!(!resumes(&mut broker, &auth("ANONYMOUS", "")));
    assert!(resumes(&mut broker, &plain("juliet", "juliet")));
}

/// Lesson 3: what a stranger may make us read is little, and counted while it is read.
#[test]
fn a_stranger_may_say_less_than_a_device() {
    let long = format!(
        "<message to='romeo@example.org'><body>{}</body></message>",
        "x".repeat(20_000)
    );
    let mut broker = broker();
    let (stranger, _) = broker.connect(OPEN);
    let heard = broker.say(stranger, &long[..15_000]);
    assert!(
        heard.contains("<policy-violation "),
        "it need not end before it is too long: {heard}"
    );
    assert!(!broker.is_open(stranger));
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    broker.say(juliet, &long);
    assert!(broker.is_open(juliet));
}

/// Lessons 8 and 9: who somebody is comes from the authentication, not from what is said beside it.
#[test]
fn nobody_is_somebody_else_by_saying_so() {
    let mut broker = broker();
    let (conn, _) = broker.connect(OPEN);
    let other = auth("PLAIN", "romeo@example.org\0juliet\0juliet");
    assert!(broker.say(conn, &other).contains("<invalid-authzid/>"));
    let (conn, _) = broker.connect(OPEN);
    let elsewhere = OPEN.replace("example.org", "other.example");
    let heard = broker.say(conn, &format!("{}{elsewhere}", plain("juliet", "juliet")));
    assert!(heard.contains("<host-unknown "), "{heard}");
    let (juliet, address) = session(&mut broker, &plain("juliet", "juliet"));
    assert!(address.starts_with("juliet@example.org/"));
    let heard = broker.say(juliet, "<message from='romeo@example.org' to='romeo@example.org'/>");
    assert!(heard.contains("<invalid-from "), "{heard}");
}

/// RFC 6120 §7.7.2.2
#[test]
fn two_clients_that_want_one_resource_are_treated_as_configured() {
    use heronry_broker::shard::Conflict;
    const BALCONY: &str = "<iq id='bind' type='set'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'>\
                           <resource>balcony</resource></bind></iq>";
    let bind = |broker: &mut Lone| {
        let (conn, _) = broker.connect(OPEN);
        let auth = plain("juliet", "juliet");
        (conn, broker.say(conn, &format!("{auth}{OPEN}{BALCONY}")))
    };
    let is_balcony = |heard: &str| heard.contains("<jid>juliet@example.org/balcony</jid>");
    for conflict in [Conflict::Replace, Conflict::Refuse, Conflict::Rename] {
        let mut broker = Lone::new(|_, shard, _| shard.conflict = conflict);
        let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("juliet").unwrap(), b"salt", 4096).unwrap();
        let jid = BareJid::parse("juliet@example.org").unwrap();
        broker.add(Account { jid, keys: vec![keys] });
        let (first, heard) = bind(&mut broker);
        assert!(is_balcony(&heard), "{heard}");
        let (second, heard) = bind(&mut broker);
        let told = broker.heard(first);
        match conflict {
            Conflict::Replace => assert!(is_balcony(&heard) && told.contains("<conflict "), "{heard}{told}"),
            Conflict::Refuse => assert!(heard.contains("<conflict ") && told.is_empty(), "{heard}{told}"),
            Conflict::Rename => {
                assert!(
                    heard.contains("<jid>juliet@example.org/") && !is_balcony(&heard),
                    "{heard}"
                );
                assert_eq!(told, "");
            }
        }
        assert!(broker.is_open(second));
        // Whoever is gone keeps nobody out.
        broker.cut(first);
        broker.cut(second);
        assert!(is_balcony(&bind(&mut broker).1));
    }
}

/// RFC 6121 §8.5.3.1, where the operator has requests of strangers delivered.
#[test]
fn requests_of_strangers_reach_who_is_available_and_tell_nothing_of_others() {
    use heronry_broker::shard::IqFromStrangers;
    let mut broker = Lone::new(|_, shard, _| shard.iq_from_strangers = IqFromStrangers::Deliver);
    for name in ["juliet", "romeo"] {
        let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new(name).unwrap(), b"salt", 4096).unwrap();
        let jid = BareJid::parse(&format!("{name}@example.org")).unwrap();
        broker.add(Account { jid, keys: vec![keys] });
    }
    let (juliet, address) = session(&mut broker, &plain("juliet", "juliet"));
    let (romeo, his) = session(&mut broker, &plain("romeo", "romeo"));
    let request = |to: &str, payload: &str| format!("<iq type='get' id='1' to='{to}'>{payload}</iq>");
    let (call, idle) = ("<jingle xmlns='urn:xmpp:jingle:1'/>", "<query xmlns='jabber:iq:last'/>");
    let refusal = |broker: &mut Lone, to: &str, payload: &str| {
        let heard = broker.say(romeo, &request(to, payload));
        assert_eq!(broker.heard(juliet), "");
        heard.replace(to, "X")
    };
    let nowhere = "juliet@example.org/nowhere";
    let nobody = refusal(&mut broker, nowhere, call);
    assert!(nobody.contains("<service-unavailable "), "{nobody}");
    // She has not said that she is available: for strangers she is not there.
    assert_eq!(refusal(&mut broker, &address, call), nobody);

    broker.say(juliet, "<presence/>");
    assert_eq!(broker.say(romeo, &request(&address, call)), "");
    let asked = broker.heard(juliet);
    assert!(asked.contains(call) && asked.contains(&his), "{asked}");
    let answer = format!("<iq type='result' id='1' to='{his}'/>");
    broker.say(juliet, &answer);
    let answered = broker.heard(romeo);
    assert!(
        answered.contains("type='result'") && answered.contains(&address),
        "{answered}"
    );
    // He sees no more of her presence for it.
    assert_eq!(
        refusal(&mut broker, &address, idle),
        refusal(&mut broker, nowhere, idle)
    );
    broker.say(juliet, "<presence type='unavailable'/>");
    assert_eq!(broker.heard(romeo), "");
    assert_eq!(refusal(&mut broker, &address, call), nobody);

    broker.say(juliet, "<presence/>");
    let block = "<block xmlns='urn:xmpp:blocking'><item jid='romeo@example.org'/></block>";
    broker.say(juliet, &format!("<iq type='set' id='b'>{block}</iq>"));
    assert_eq!(refusal(&mut broker, &address, call), nobody);
}

/// Lesson 33: nor does anybody else become an owner by it.
#[test]
fn an_account_has_so_many_nodes_and_each_has_an_owner() {
    let mut broker = Lone::new(|_, shard, _| shard.limits.pubsub.nodes_per_account_max = 2);
    add(&mut broker, &["juliet", "romeo"]);
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    let ask = |broker: &mut Lone, conn: Conn, ns: &str, request: &str| {
        let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{ns}'>{request}</pubsub>");
        broker.say(
            conn,
            &format!("<iq id='q' type='set' to='juliet@example.org'>{pubsub}</iq>"),
        )
    };
    for (node, is_made) in [("a", true), ("b", true), ("c", false)] {
        let heard = ask(&mut broker, juliet, "", &format!("<create node='{node}'/>"));
        assert_eq!(heard.contains("type='result'"), is_made, "{heard}");
        assert_eq!(heard.contains("<resource-constraint "), !is_made, "{heard}");
    }
    let affiliate = |jid: &str, affiliation: &str| {
        format!(
            "<affiliations node='a'><affiliation jid='{jid}@example.org' affiliation='{affiliation}'/></affiliations>"
        )
    };
    let heard = ask(&mut broker, romeo, "#owner", &affiliate("romeo", "owner"));
    assert!(heard.contains("type='error'"), "{heard}");
    let heard = ask(&mut broker, juliet, "#owner", &affiliate("juliet", "none"));
    assert!(heard.contains("<not-acceptable "), "{heard}");
    let heard = ask(&mut broker, juliet, "#owner", "<delete node='a'/>");
    assert!(heard.contains("type='result'"), "she owns it still: {heard}");
}

/// Lesson 39.
#[test]
fn commands_of_administrators_are_for_nobody_else() {
    let mut broker = Lone::new(|_, shard, _| shard.admins = vec!["admin@example.org".into()]);
    add(&mut broker, &["juliet", "admin"]);
    for (name, may) in [("juliet", false), ("admin", true)] {
        let (conn, _) = session(&mut broker, &plain(name, name));
        for node in probe::administration_nodes() {
            for form in ["", "<x xmlns='jabber:x:data' type='submit'/>"] {
                let command =
                    format!("<command xmlns='http://jabber.org/protocol/commands' node='{node}'>{form}</command>");
                let heard = broker.say(conn, &format!("<iq id='c' type='set' to='example.org'>{command}</iq>"));
                assert_eq!(heard.contains("<forbidden "), !may, "{name}, {node}: {heard}");
            }
        }
    }
}
