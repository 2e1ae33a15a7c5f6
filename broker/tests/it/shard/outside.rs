//! Outside logins in XMPP and MQTT: whom they admit, what they give, and that nothing outlives them.

mod standing;

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::pubsub::account;
use super::*;
use crate::mqtt::{rules::policy, rules_in_xmpp::creation};
use heronry_broker::edge::{Verdict, Verified, Verify};
use heronry_broker::identity::{Identity, LoginGrant};
use heronry_broker::link::admission::Admission;
use heronry_broker::policy::{Action, PartyKind, PartyRow, PolicyRequest, PolicyRow, RuleRow};
use heronry_broker::shard::Administer;
use heronry_mqtt::{
    Connect, Framer, Outcome, Packet, Properties, Property, Publish, QoS, Reason, Subscribe, SubscriptionOptions,
    Version, Will,
};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{ChannelBindings, Condition, OutsideMethod, OutsideMethods, Password, ScramHash, ScramKeys};

const LIFETIME: Duration = Duration::from_secs(10);
const ENABLE: &str = "<enable xmlns='urn:xmpp:sm:3' resume='true'/>";

/// A token is `eyJ.ACCOUNT.ROLE`. The hook takes the password `ldap` of anybody, also of an account with its own.
fn verifier(login: &Verify, now: Timestamp) -> Verdict {
    let presented = &login.request.presented;
    let secret = String::from_utf8_lossy(presented.expose());
    let (name, role) = match (login.request.method, &secret.split('.').collect::<Vec<_>>()[..]) {
        (OutsideMethod::Token, [_, "down", _]) | (OutsideMethod::Password, ["down"]) => {
            return Err(Condition::TemporaryAuthFailure);
        }
        (OutsideMethod::Token, [_, name, role]) if *name != "bad" => (*name, *role),
        (OutsideMethod::Password, ["ldap"]) => (&*presented.username, "staff"),
        _ => return Err(Condition::NotAuthorized),
    };
    Ok(Box::new(Verified {
        admission: Admission {
            account: format!("{name}@example.org"),
            creates: name != "stranger",
            enters_passwords: login.request.method == OutsideMethod::Password,
            ..Admission::default()
        },
        grant: LoginGrant {
            identity: Identity {
                roles: vec![role.to_owned()],
                ..Identity::default()
            },
            expires_at: Some(now.0 + LIFETIME.as_secs() * 1_000_000),
        },
        lifetime: Some(LIFETIME),
    }))
}

/// Juliet has a password, `root` is an administrator, and `watcher` observes presence.
fn broker() -> Lone {
    let mut broker = Lone::new(|responder, shard, _| {
        responder
            .feature_level
            .store(heronry_broker::levels::HIGHEST, Ordering::Relaxed);
        responder.outside = OutsideMethods {
            tokens: true,
            passwords: true,
            certificates: false,
        };
        responder.registration = Some([ScramHash::Sha1].into());
        shard.registration = true;
        shard.admins = vec!["root@example.org".into()];
        shard.things.profiles = vec![heronry_broker::things::Profile::shipped("tasmota").unwrap()];
        shard.presence_observers = vec![jid("watcher")];
    });
    broker.verifier = verifier;
    broker.add(account("juliet"));
    broker
}

fn jid(name: &str) -> BareJid {
    BareJid::new(Some(name), "example.org").unwrap()
}

fn bearer(token: &str) -> String {
    auth("OAUTHBEARER", &format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}"))
}

fn send(broker: &mut Lone, conn: Conn, packet: &Packet) -> Vec<Packet> {
    let mut bytes = Vec::new();
    packet.encode(Version::V5, &mut bytes);
    broker.write(conn, &bytes);
    received(broker, conn)
}

fn received(broker: &mut Lone, conn: Conn) -> Vec<Packet> {
    let bytes = broker.read(conn);
    let (mut input, mut framer) = (&bytes[..], Framer::default());
    let frames = std::iter::from_fn(|| framer.next(&mut input, 1 << 20).unwrap());
    frames
        .map(|frame| Packet::decode(frame, Version::V5).unwrap())
        .collect()
}

fn reason(packets: &[Packet]) -> Reason {
    match packets.first() {
        Some(Packet::ConnAck(ack)) => ack.reason,
        Some(Packet::PubAck(ack)) => ack.reason,
        Some(Packet::Auth(outcome) | Packet::Disconnect(outcome)) => outcome.reason,
        other => panic!("{other:?}"),
    }
}

fn by_password(user: &str, password: &str) -> Connect {
    Connect {
        version: Version::V5,
        client_id: "c".into(),
        username: (!user.is_empty()).then(|| user.into()),
        password: Some(password.to_owned().into()),
        properties: Properties::from_iter([Property::SessionExpiry(1000)]),
        ..Connect::default()
    }
}

fn with_token(token: &str) -> Properties {
    let data = Property::AuthenticationData(token.to_owned().into());
    Properties::from_iter([Property::AuthenticationMethod("JWT".into()), data])
}

fn by_method(token: &str) -> Connect {
    Connect {
        password: None,
        properties: with_token(token),
        ..by_password("", "")
    }
}

fn connect(broker: &mut Lone, connect: Connect) -> (Conn, Vec<Packet>) {
    let conn = broker.connect_mqtt();
    (conn, send(broker, conn, &Packet::Connect(Box::new(connect))))
}

fn renew(broker: &mut Lone, conn: Conn, token: &str) -> Vec<Packet> {
    let (reason, properties) = (Reason::REAUTHENTICATE, with_token(token));
    send(broker, conn, &Packet::Auth(Outcome { reason, properties }))
}

fn publish(broker: &mut Lone, conn: Conn) -> Reason {
    let publish = Publish {
        id: 1,
        topic: "t".into(),
        qos: QoS::AtLeastOnce,
        ..Publish::default()
    };
    reason(&send(broker, conn, &Packet::Publish(publish)))
}

#[test]
fn a_password_is_a_token_then_the_accounts_own_then_the_hooks() {
    let mut broker = broker();
    let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("eyJ.down.x").unwrap(), b"salt", 4096);
    broker.add(heronry_broker::shard::Account {
        keys: vec![keys.unwrap()],
        ..account("odd")
    });
    assert!(logs_in(&mut broker, "gone", "eyJ.gone.r"));
    broker.administer(Administer::Disable(jid("gone")));
    let (wrong, later) = (Reason::BAD_USER_NAME_OR_PASSWORD, Reason::SERVER_UNAVAILABLE);
    for (user, password, expected) in [
        ("ann", "eyJ.ann.r", Reason::SUCCESS),
        ("jwt", "eyJ.ann.r", Reason::SUCCESS),
        ("juliet", "eyJ.ann.r", wrong),
        ("ann", "eyJ.bad.r", wrong),
        ("ann", "eyJ.down.r", later),
        ("jwt", "eyJ.juliet.r", wrong),
        ("jwt", "eyJ.root.r", wrong),
        ("jwt", "eyJ.watcher.r", wrong),
        ("watcher", "ldap", wrong),
        ("jwt", "eyJ.gone.r", wrong),
        ("jwt", "eyJ.stranger.r", wrong),
        ("jwt", "eyJ.heronry-gateway.r", wrong),
        ("odd", "eyJ.down.x", Reason::SUCCESS),
        ("juliet", "juliet", Reason::SUCCESS),
        ("juliet", "ldap", Reason::SUCCESS),
        ("juliet", "down", wrong),
        ("bob", "ldap", Reason::SUCCESS),
        ("bob", "guess", wrong),
        ("bob", "down", later),
        ("root", "ldap", wrong),
        ("gone", "ldap", wrong),
    ] {
        let (_, answer) = connect(&mut broker, by_password(user, password));
        assert_eq!(reason(&answer), expected, "{user} {password}");
        let (conn, _) = broker.connect(OPEN);
        let heard = broker.say(conn, &plain(user, password));
        let in_xmpp = match expected {
            Reason::SUCCESS => "<success",
            Reason::SERVER_UNAVAILABLE => "<temporary-auth-failure/>",
            _ => "<not-authorized/>",
        };
        assert!(heard.contains(in_xmpp), "{user} {password}: {heard}");
    }
    assert_eq!(
        reason(&connect(&mut broker, by_password("", "eyJ.ann.r")).1),
        Reason::SUCCESS
    );
    for never_made in ["jwt", "root", "stranger", "heronry-gateway"] {
        assert!(broker.rows_of(jid(never_made).as_str()).is_empty(), "{never_made}");
    }
}

#[test]
fn oauthbearer_is_offered_with_tokens_and_refuses_in_two_steps() {
    assert!(!Lone::new(|_, _, _| {}).connect(OPEN).1.contains("OAUTHBEARER"));
    let mut broker = broker();
    let (conn, features) = broker.connect(OPEN);
    assert!(features.contains("OAUTHBEARER"), "{features}");
    let heard = broker.say(conn, &bearer("eyJ.bad.r"));
    assert!(
        heard.contains(&BASE64.encode(r#"{"status":"invalid_token"}"#)),
        "{heard}"
    );
    let heard = broker.say(
        conn,
        "<response xmlns='urn:ietf:params:xml:ns:xmpp-sasl'>AQ==</response>",
    );
    assert!(heard.contains("<not-authorized/>"), "{heard}");
    assert!(
        session(&mut broker, &bearer("eyJ.ann.r"))
            .1
            .starts_with("ann@example.org/")
    );
}

#[test]
fn a_token_gets_neither_a_fast_token_nor_a_password() {
    let mut broker = broker();
    broker.channel = Some(ChannelBindings::none().with_exporter([7; 32]));
    for (login, gets_token) in [
        ("\0juliet\0juliet", true),
        ("\0ann\0eyJ.ann.r", false),
        ("\0juliet\0ldap", false),
    ] {
        let (conn, _) = broker.connect(OPEN);
        let authenticate = format!(
            "<authenticate xmlns='urn:xmpp:sasl:2' mechanism='PLAIN'><initial-response>{}</initial-response>\
             <user-agent id='d4565fa7-4d72-4749-b3d3-740edbf87770'/>\
             <request-token xmlns='urn:xmpp:fast:0' mechanism='HT-SHA-256-NONE'/></authenticate>",
            BASE64.encode(login)
        );
        let heard = broker.say(conn, &authenticate);
        assert!(
            heard.contains("<success") && heard.contains(" token='") == gets_token,
            "{heard}"
        );
    }
    for (user, password) in [("ann", "eyJ.ann.r"), ("juliet", "ldap")] {
        let (conn, _) = session(&mut broker, &plain(user, password));
        let change =
            format!("<query xmlns='jabber:iq:register'><username>{user}</username><password>mine</password></query>");
        let heard = broker.say(conn, &format!("<iq type='set' id='1'>{change}</iq>"));
        assert!(heard.contains("<not-allowed"), "{heard}");
        assert!(!logs_in(&mut broker, user, "mine"));
    }
}

#[test]
fn an_aggregator_keeps_the_role_of_the_token_that_has_configured_it() {
    let mut broker = broker();
    broker.administer(Administer::Policy(PolicyRequest {
        domain: "example.org".to_owned(),
        policy: Some(policy("allow publish,subscribe who=role:staff topics=#")),
        ..PolicyRequest::default()
    }));
    let (conn, _) = session(&mut broker, &bearer("eyJ.ann.staff"));
    let mut ask = |kind: &str, request: &str| {
        broker.pass(Duration::from_secs(1));
        let request = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>");
        broker.say(
            conn,
            &format!("<iq type='{kind}' id='1' to='pubsub.example.org'>{request}</iq>"),
        )
    };
    ask(
        "set",
        &creation(
            "sum",
            &[("heronry#aggregate", "sum"), ("heronry#aggregate_window", "0")],
        ),
    );
    ask("set", &creation("source", &[("pubsub#collection", "sum")]));
    ask(
        "set",
        "<publish node='source'><item><watts xmlns='urn:example'>7</watts></item></publish>",
    );
    let items = ask("get", "<items node='sum'/>");
    assert!(items.contains("sum='7'"), "{items}");
}

#[test]
fn an_outside_login_does_not_remove_its_account() {
    let mut broker = broker();
    let removal = "<iq type='set' id='1'><query xmlns='jabber:iq:register'><remove/></query></iq>";
    for (user, password) in [("ann", "eyJ.ann.r"), ("juliet", "ldap")] {
        let (conn, _) = session(&mut broker, &plain(user, password));
        let heard = broker.say(conn, removal);
        assert!(heard.contains("<not-allowed"), "{heard}");
    }
    assert!(logs_in(&mut broker, "juliet", "juliet"));
}

#[test]
fn a_stream_and_its_resumption_end_with_the_token() {
    for (is_cut, seconds, resumes) in [(true, 5, true), (true, 11, false), (false, 11, false)] {
        let mut broker = broker();
        let (conn, _) = session(&mut broker, &bearer("eyJ.ann.old"));
        let enabled = broker.say(conn, ENABLE);
        let id = enabled.split(" id='").nth(1).unwrap().split('\'').next().unwrap();
        if is_cut {
            broker.cut(conn);
        }
        broker.fail_over(true);
        broker.pass(Duration::from_secs(seconds));
        assert!(is_cut || broker.heard(conn).contains("the login has expired"));

        let (again, _) = broker.connect(OPEN);
        let resume = format!("<resume xmlns='urn:xmpp:sm:3' h='0' previd='{id}'/>");
        let heard = broker.say(again, &format!("{}{OPEN}{resume}", bearer("eyJ.ann.new")));
        assert_eq!(heard.contains("<resumed "), resumes, "{heard}");
        if resumes {
            broker.pass(LIFETIME - Duration::from_secs(1));
            assert!(broker.is_open(again));
            broker.pass(Duration::from_secs(1));
            assert!(!broker.is_open(again));
        }
    }
}

#[test]
fn a_token_that_has_expired_since_the_login_binds_no_session() {
    let mut broker = broker();
    let (conn, _) = broker.connect(OPEN);
    broker.say(conn, &format!("{}{OPEN}", bearer("eyJ.ann.r")));
    broker.pass(LIFETIME + Duration::from_secs(1));
    assert!(broker.heard(conn).contains("the login has expired"));
}

#[test]
fn no_session_ends_before_its_token() {
    let mut broker = broker();
    broker.verifier = |login, now| {
        let mut verified = verifier(login, now)?;
        verified.lifetime = Some(LIFETIME + Duration::from_millis(50));
        Ok(verified)
    };
    let (conn, _) = connect(&mut broker, by_password("ann", "eyJ.ann.r"));
    broker.pass(LIFETIME);
    assert!(broker.is_open(conn));
    broker.pass(Duration::from_millis(500));
    assert!(!broker.is_open(conn));
}

#[test]
fn an_mqtt_connection_ends_with_its_token_and_its_will_is_sent() {
    let mut broker = broker();
    let (watcher, _) = connect(&mut broker, by_password("juliet", "juliet"));
    let subscribe = Subscribe {
        id: 1,
        properties: Properties::default(),
        filters: vec![("will".into(), SubscriptionOptions::default())],
    };
    send(&mut broker, watcher, &Packet::Subscribe(subscribe));
    let will = Some(Will {
        topic: "will".into(),
        payload: "gone".into(),
        qos: QoS::AtMostOnce,
        retain: false,
        properties: Properties::default(),
    });
    let login = by_password("ann", "eyJ.ann.r");
    let (conn, _) = connect(&mut broker, Connect { will, ..login.clone() });
    broker.pass(LIFETIME - Duration::from_secs(1));
    assert!(received(&mut broker, conn).is_empty());
    broker.pass(Duration::from_secs(2));
    assert_eq!(reason(&received(&mut broker, conn)), Reason::MAXIMUM_CONNECT_TIME);
    assert!(matches!(&received(&mut broker, watcher)[..], [Packet::Publish(will)] if will.payload == "gone"));
    assert!(matches!(&connect(&mut broker, login).1[..], [Packet::ConnAck(ack)] if ack.session_present));
}

#[test]
fn auth_renews_a_login_with_the_roles_of_the_new_token() {
    let mut broker = broker();
    let rule = RuleRow {
        line: 1,
        actions: vec![Action::Publish.into()],
        who: vec![PartyRow::new(PartyKind::Role, "writer")],
        topics: vec!["#".to_owned()],
        ..RuleRow::default()
    };
    broker.administer(Administer::Policy(PolicyRequest {
        domain: "example.org".to_owned(),
        policy: Some(PolicyRow {
            rules: vec![rule],
            ..PolicyRow::new("writers", Vec::new())
        }),
        ..PolicyRequest::default()
    }));
    let (conn, answer) = connect(&mut broker, by_method("eyJ.ann.writer"));
    let is_method = |property: Property| matches!(property, Property::AuthenticationMethod(_));
    assert!(matches!(&answer[..], [Packet::ConnAck(ack)] if ack.properties.iter().any(is_method)));
    for role in ["reader", "writer", "reader"] {
        broker.pass(LIFETIME - Duration::from_secs(1));
        let answer = renew(&mut broker, conn, &format!("eyJ.ann.{role}"));
        assert!(
            matches!(&answer[..], [Packet::Auth(done)] if done.reason == Reason::SUCCESS),
            "{answer:?}"
        );
        assert_eq!(publish(&mut broker, conn) == Reason::NOT_AUTHORIZED, role == "reader");
        broker.fail_over(true);
        assert_eq!(publish(&mut broker, conn) == Reason::NOT_AUTHORIZED, role == "reader");
    }
    broker.pass(LIFETIME);
    assert_eq!(reason(&received(&mut broker, conn)), Reason::MAXIMUM_CONNECT_TIME);
}

#[test]
fn auth_with_anything_but_a_token_of_the_account_ends_the_connection() {
    let mut broker = broker();
    for (login, token, expected) in [
        (by_method("eyJ.ann.r"), "eyJ.bob.r", Reason::NOT_AUTHORIZED),
        (by_method("eyJ.ann.r"), "eyJ.bad.r", Reason::NOT_AUTHORIZED),
        (by_method("eyJ.ann.r"), "ldap", Reason::NOT_AUTHORIZED),
        (by_method("eyJ.ann.r"), "eyJ.down.r", Reason::SERVER_BUSY),
        (by_password("ann", "eyJ.ann.r"), "eyJ.ann.r", Reason::PROTOCOL_ERROR),
    ] {
        let (conn, _) = connect(&mut broker, login);
        assert_eq!(reason(&renew(&mut broker, conn, token)), expected, "{token}");
        assert!(!broker.is_open(conn));
    }
}
