//! Registration with signed forms (XEP-0348) and invitations (XEP-0401, XEP-0445).

use std::time::Duration;

use super::*;
use heronry_broker::account::registration::keys::{Inviters, KeyCommand, RegistrationKey};
use heronry_broker::shard::Administer;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::sasl::{Mechanism, ScramHash};
use heronry_xmpp::xep::{registration, signed_forms};
use heronry_xmpp::xml::{Element, Limits};

const SECRET: &str = "0123456789abcdef";
const LIFETIME: Duration = Duration::from_secs(4);
const DONE: &str = "type='result'";

/// A broker with the key `acme` for so many accounts whose names begin with `lamp`. `lamp0` is its administrator.
fn broker(quota: u64) -> Lone {
    let mut broker = Lone::new(|responder, shard, _| {
        responder.mechanisms = vec![Mechanism::scram(ScramHash::Sha1), Mechanism::Plain];
        (responder.invitations, responder.signed_registration) = (true, true);
        responder.feature_level = std::sync::Arc::new(shard.feature_level.into());
        shard.registration_keys.inviters = Inviters::Everybody;
        shard.registration_keys.invitation_lifetime = LIFETIME;
        shard.limits.invitations_max = 2;
        shard.admins = vec!["lamp0@example.org".into()];
    });
    let key = RegistrationKey {
        id: "acme".to_owned(),
        secret: SECRET.to_owned(),
        accounts: "lamp*@example.org".to_owned(),
        quota,
        ..RegistrationKey::default()
    };
    broker.administer(Administer::Keys(KeyCommand::Add(vec![key])));
    broker
}

#[track_caller]
fn has(heard: String, expected: &str) {
    assert!(heard.contains(expected), "no {expected} in {heard}");
}

fn set(content: &str) -> String {
    format!("<iq type='set' id='r'><query xmlns='jabber:iq:register'>{content}</query></iq>")
}

fn unsigned(user: &str) -> String {
    set(&format!("<username>{user}</username><password>secret</password>"))
}

/// A new stream, and the request that answers its form.
fn signed(broker: &mut Lone, user: &str, key: (&str, &str)) -> (Conn, String) {
    let (conn, _) = broker.connect(OPEN);
    let result = broker.say(conn, "<iq type='get' id='f'><query xmlns='jabber:iq:register'/></iq>");
    let result = Element::parse(result, &Limits::trusted()).unwrap();
    let mut form = result.children().find_map(registration::form).unwrap();
    form.set("username", user);
    form.set("password", "secret");
    let form = signed_forms::sign(form, "example.org", key, 0, &mut Seeded(1));
    (conn, set(std::str::from_utf8(&form.to_element().to_bytes()).unwrap()))
}

fn register(broker: &mut Lone, user: &str) -> String {
    let (conn, request) = signed(broker, user, ("acme", SECRET));
    broker.say(conn, &request)
}

/// A session of a new account, which gets roster pushes.
fn member(broker: &mut Lone, user: &str) -> Conn {
    has(register(broker, user), DONE);
    let (conn, _) = session(broker, &plain(user, "secret"));
    roster(broker, conn);
    conn
}

fn roster(broker: &mut Lone, conn: Conn) -> String {
    broker.say(conn, "<iq type='get' id='r'><query xmlns='jabber:iq:roster'/></iq>")
}

fn command(broker: &mut Lone, inviter: Conn, name: &str, form: &str) -> String {
    let command =
        format!("<command xmlns='http://jabber.org/protocol/commands' node='urn:xmpp:invite#{name}'>{form}</command>");
    broker.say(
        inviter,
        &format!("<iq type='set' id='i' to='example.org'>{command}</iq>"),
    )
}

/// The `<preauth/>` of a new invitation.
fn invite(broker: &mut Lone, inviter: Conn, name: &str, form: &str) -> String {
    let result = command(broker, inviter, name, form);
    let token = result
        .split_once("preauth=")
        .unwrap()
        .1
        .split([';', '<'])
        .next()
        .unwrap();
    format!("<preauth xmlns='urn:xmpp:pars:0' token='{token}'/>")
}

fn present(broker: &mut Lone, preauth: &str) -> (Conn, String) {
    let (conn, _) = broker.connect(OPEN);
    (conn, broker.say(conn, &format!("<iq type='set' id='p'>{preauth}</iq>")))
}

#[test]
fn a_key_registers_its_quota_and_refusals_do_not_count() {
    let mut broker = broker(2);
    has(register(&mut broker, "lamp1"), DONE);
    has(register(&mut broker, "lamp1"), "<conflict");
    has(register(&mut broker, "pump1"), "<not-acceptable");
    has(register(&mut broker, "lamp2"), DONE);
    has(register(&mut broker, "lamp3"), "<not-allowed");
    assert!(logs_in(&mut broker, "lamp2", "secret"));
    assert!(!logs_in(&mut broker, "lamp3", "secret"));
}

#[test]
fn a_signature_holds_for_one_form_on_one_stream_until_revocation() {
    let mut broker = broker(9);
    let (conn, request) = signed(&mut broker, "lamp1", ("acme", SECRET));
    has(broker.say(conn, &request.replace("lamp1", "lamp2")), "<bad-request");
    has(broker.say(conn, &unsigned("lamp1")), "<not-allowed");
    for key in [("acme", "wrong"), ("unknown", SECRET)] {
        let (other, wrong) = signed(&mut broker, "lamp1", key);
        has(broker.say(other, &wrong), "<bad-request");
        has(broker.say(other, &request), "<bad-request");
    }
    broker.administer(Administer::Keys(KeyCommand::Revoke("acme".to_owned())));
    has(broker.say(conn, &request), "<bad-request");
    assert!(broker.rows_of("lamp1@example.org").is_empty());
}

#[test]
fn a_registration_counts_once_wherever_the_leader_dies() {
    for (quota, batches, committed) in (0..8).map(|case| (1 + case % 2, case / 2 % 2, case >= 4)) {
        let mut broker = broker(quota);
        let (conn, request) = signed(&mut broker, "lamp1", ("acme", SECRET));
        broker.hold_commits();
        assert_eq!(broker.say(conn, &request), "");
        broker.commit(batches as usize);
        broker.fail_over(committed);
        has(broker.heard(conn), DONE);
        let more = ["lamp2", "lamp3"]
            .into_iter()
            .filter(|user| register(&mut broker, user).contains(DONE));
        assert_eq!(
            more.count() as u64,
            quota - 1,
            "{batches} batches, committed: {committed}"
        );
    }
}

#[test]
fn an_invitation_makes_one_account_and_two_contacts() {
    let mut broker = broker(1);
    let inviter = member(&mut broker, "lamp1");
    let preauth = invite(&mut broker, inviter, "invite", "");
    let [first, second] = [(); 2].map(|()| present(&mut broker, &preauth).0);
    has(broker.say(first, &unsigned("lamp1")), "<conflict");
    has(broker.say(first, &unsigned("juliet")), DONE);
    has(broker.say(second, &unsigned("tybalt")), "<not-allowed");
    has(present(&mut broker, &preauth).1, "<item-not-found");
    has(broker.heard(inviter), "jid='juliet@example.org' subscription='both'");
    let (juliet, _) = session(&mut broker, &plain("juliet", "secret"));
    has(
        roster(&mut broker, juliet),
        "jid='lamp1@example.org' subscription='both'",
    );
}

#[test]
fn invitations_are_limited_and_expire_unless_they_are_presented() {
    let mut broker = broker(1);
    let inviter = member(&mut broker, "lamp1");
    let [early, late] = [(); 2].map(|()| invite(&mut broker, inviter, "invite", ""));
    has(command(&mut broker, inviter, "invite", ""), "<resource-constraint");
    let (conn, _) = present(&mut broker, &early);
    broker.pass(LIFETIME + Duration::from_secs(1));
    has(present(&mut broker, &late).1, "<item-not-found");
    has(broker.say(conn, &unsigned("juliet")), DONE);
    has(command(&mut broker, inviter, "invite", ""), "preauth=");
}

#[test]
fn invitations_end_with_their_issuer() {
    for end in [Administer::Disable, Administer::Delete] {
        let mut broker = broker(1);
        let inviter = member(&mut broker, "lamp1");
        let preauth = invite(&mut broker, inviter, "invite", "");
        let (conn, _) = present(&mut broker, &preauth);
        broker.administer(end(BareJid::parse("lamp1@example.org").unwrap()));
        has(broker.say(conn, &unsigned("juliet")), "<item-not-found");
    }
}

#[test]
fn an_invitation_with_a_username_reserves_it() {
    let mut broker = broker(9);
    let admin = member(&mut broker, "lamp0");
    let form = "<x xmlns='jabber:x:data' type='submit'><field var='username'><value>Lamp7</value></field></x>";
    let preauth = invite(&mut broker, admin, "create-account", form);
    has(register(&mut broker, "lamp7"), "<conflict");
    let (conn, _) = present(&mut broker, &preauth);
    has(broker.say(conn, &unsigned("lamp8")), "<not-acceptable");
    has(broker.say(conn, &unsigned("lamp7")), DONE);
}

#[test]
fn an_invitation_approves_one_subscription_of_an_existing_account() {
    let mut broker = broker(3);
    let [inviter, first, second] = ["lamp1", "lamp2", "lamp3"].map(|user| member(&mut broker, user));
    let preauth = invite(&mut broker, inviter, "invite", "");
    for (conn, expected) in [(first, "subscription='both'"), (second, "subscription='none'")] {
        broker.say(
            conn,
            &format!("<presence type='subscribe' to='lamp1@example.org'>{preauth}</presence>"),
        );
        broker.say(conn, "<presence type='subscribed' to='lamp1@example.org'/>");
        has(roster(&mut broker, conn), expected);
    }
}
