//! The roles that a token gives, in rules about things: no other session of its account gains by them.

use super::*;
use crate::mqtt::standing::{browsing, for_backends};
use heronry_broker::browse::{Browse, Registration, Registrations};
use heronry_broker::policy::{RoleSharing, StandingRow};

/// The role `backend` reads and controls all things.
fn broker_with_standing() -> Lone {
    let mut broker = broker();
    broker.administer(browsing(Browse::ShareRoles(RoleSharing {
        domain: "example.org".to_owned(),
        roles: ["backend", "fitter", "guest"].map(str::to_owned).into(),
        is_complete: true,
        ..RoleSharing::default()
    })));
    stand(&mut broker, for_backends());
    broker
}

fn stand(broker: &mut Lone, rule: StandingRow) {
    broker.administer(Administer::Policy(PolicyRequest {
        domain: "example.org".to_owned(),
        policy: Some(PolicyRow {
            standing: vec![rule],
            ..PolicyRow::default()
        }),
        ..PolicyRequest::default()
    }));
}

#[test]
fn the_role_of_a_token_gives_standing_to_its_own_session() {
    let mut broker = broker_with_standing();
    let [pump, viewer, backend] = ["eyJ.pump.pump", "eyJ.ann.viewer", "eyJ.ann.backend"].map(|token| {
        connect(
            &mut broker,
            Connect {
                client_id: token.into(),
                ..by_method(token)
            },
        )
        .0
    });
    let publish = |topic, payload| Packet::Publish(crate::mqtt::message(topic, payload, 0));
    send(
        &mut broker,
        pump,
        &publish("$things/register", r#"{"tags": {"KEY": "k"}}"#),
    );
    let filters = vec![(
        "$aws/things/pump/shadow/update/delta".into(),
        SubscriptionOptions::default(),
    )];
    send(
        &mut broker,
        pump,
        &Packet::Subscribe(Subscribe {
            id: 1,
            filters,
            ..Subscribe::default()
        }),
    );
    let deltas = [viewer, backend].map(|conn| {
        send(
            &mut broker,
            conn,
            &publish(
                "$aws/things/pump/shadow/update",
                r#"{"state": {"desired": {"On": true}}}"#,
            ),
        );
        received(&mut broker, pump).len()
    });
    assert_eq!(deltas, [0, 1]);

    connect(&mut broker, by_method("eyJ.ann.viewer"));
    let filters = vec![(
        "$aws/things/pump/shadow/get/accepted".into(),
        SubscriptionOptions::default(),
    )];
    send(
        &mut broker,
        backend,
        &Packet::Subscribe(Subscribe {
            id: 1,
            filters,
            ..Subscribe::default()
        }),
    );
    assert_eq!(
        send(&mut broker, backend, &publish("$aws/things/pump/shadow/get", "")).len(),
        1
    );
}

#[test]
fn no_other_session_of_the_account_gets_a_shadows_messages_by_the_role_of_a_token() {
    let mut broker = broker_with_standing();
    let filters = vec![(
        "$aws/things/pump/shadow/+/accepted".into(),
        SubscriptionOptions::default(),
    )];
    let subscribe = Packet::Subscribe(Subscribe {
        id: 1,
        filters,
        ..Subscribe::default()
    });
    let [pump, viewer, backend] = ["eyJ.pump.pump", "eyJ.ann.viewer", "eyJ.ann.backend"].map(|token| {
        let client_id = token.into();
        connect(
            &mut broker,
            Connect {
                client_id,
                ..by_method(token)
            },
        )
        .0
    });
    let publish = |topic, payload| Packet::Publish(crate::mqtt::message(topic, payload, 0));
    send(
        &mut broker,
        pump,
        &publish("$things/register", r#"{"tags": {"KEY": "k"}}"#),
    );
    for conn in [viewer, backend] {
        send(&mut broker, conn, &subscribe);
    }
    let update = publish(
        "$aws/things/pump/shadow/update",
        r#"{"state": {"reported": {"Flow": 3}}}"#,
    );
    send(&mut broker, pump, &update);
    assert_eq!([viewer, backend].map(|conn| received(&mut broker, conn).len()), [0, 1]);
    assert_eq!(
        send(&mut broker, backend, &publish("$aws/things/pump/shadow/get", "")).len(),
        1
    );
    assert_eq!(received(&mut broker, viewer), []);
}

#[test]
fn a_login_with_a_password_ends_the_roles_of_the_login_before_it() {
    let mut broker = broker_with_standing();
    broker.verifier = |login, now| {
        let mut verified = verifier(login, now)?;
        verified.admission.enters_passwords = true;
        Ok(verified)
    };
    let pump = connect(&mut broker, by_method("eyJ.pump.pump")).0;
    let publish = |topic, payload| Packet::Publish(crate::mqtt::message(topic, payload, 0));
    send(
        &mut broker,
        pump,
        &publish("$things/register", r#"{"tags": {"KEY": "k"}}"#),
    );
    let backend = connect(&mut broker, by_method("eyJ.juliet.backend")).0;
    let update = publish(
        "$aws/things/pump/shadow/update",
        r#"{"state": {"desired": {"On": true}}}"#,
    );
    send(&mut broker, backend, &update);
    let filters = vec![(
        "$aws/things/pump/shadow/update/delta".into(),
        SubscriptionOptions::default(),
    )];
    let subscribe = Packet::Subscribe(Subscribe {
        id: 1,
        filters,
        ..Subscribe::default()
    });
    assert_eq!(send(&mut broker, pump, &subscribe).len(), 2);
    assert_eq!(
        reason(&connect(&mut broker, by_password("juliet", "juliet")).1),
        Reason::SUCCESS
    );
    assert_eq!(send(&mut broker, pump, &subscribe).len(), 1);
}

/// Juliet owns the Tasmota device `pump`, and has these rules for it.
fn with_claimed_pump(rules: &[(&str, bool, &str)]) -> Lone {
    let mut broker = broker_with_standing();
    broker.add(account("pump"));
    broker.administer(browsing(Browse::Register(Registrations {
        things: vec![Registration {
            address: "pump@example.org".to_owned(),
            profile: Some("tasmota".to_owned()),
            owner: Some("juliet@example.org".to_owned()),
            ..Registration::default()
        }],
        ..Registrations::default()
    })));
    let (owner, _) = session(&mut broker, &plain("juliet", "juliet"));
    for (action, allow, callers) in rules {
        let rule = format!(
            "<can{action}Rule xmlns='urn:heronry:things:rules:0' jid='pump@example.org' remoteJid='ann@example.org' \
             result='{allow}'>{callers}</can{action}Rule>"
        );
        let answer = ask_registry(&mut broker, owner, "set", &rule);
        assert!(answer.contains("type='result'"), "{answer}");
    }
    broker
}

fn ask_registry(broker: &mut Lone, conn: Conn, kind: &str, request: &str) -> String {
    broker.say(
        conn,
        &format!("<iq type='{kind}' id='1' to='things.example.org'>{request}</iq>"),
    )
}

fn client(broker: &mut Lone, id: &str, login: Connect) -> Conn {
    let client_id = id.into();
    let (conn, answer) = connect(broker, Connect { client_id, ..login });
    assert_eq!(reason(&answer), Reason::SUCCESS);
    conn
}

fn subscribe(broker: &mut Lone, conn: Conn, filter: &str) {
    let subscribe = Subscribe {
        id: 1,
        filters: vec![(filter.to_owned().into(), SubscriptionOptions::default())],
        ..Subscribe::default()
    };
    send(broker, conn, &Packet::Subscribe(subscribe));
}

fn tell(broker: &mut Lone, conn: Conn, topic: &str, payload: &str) {
    send(broker, conn, &Packet::Publish(crate::mqtt::message(topic, payload, 0)));
}

#[test]
fn a_role_that_only_some_sessions_have_commands_no_group_of_things() {
    for role in ["backend", "fitter"] {
        let mut broker = with_claimed_pump(&[("Control", true, "<fromRole name='fitter'/>")]);
        let pump = client(&mut broker, "c", by_password("pump", "pump"));
        subscribe(&mut broker, pump, "cmnd/#");
        let is_heard = |broker: &mut Lone, conn, topic| {
            tell(broker, conn, topic, "ON");
            !received(broker, pump).is_empty()
        };
        let with_role = by_method(&format!("eyJ.ann.{role}"));
        let viewer = client(&mut broker, "first", by_method("eyJ.ann.viewer"));
        client(&mut broker, "second", with_role.clone());
        assert!(!is_heard(&mut broker, viewer, "cmnd/tasmotas/POWER"), "{role}");
        assert!(!is_heard(&mut broker, viewer, "cmnd/pump/POWER"), "{role}");

        let upgraded = client(&mut broker, "first", with_role);
        assert!(is_heard(&mut broker, upgraded, "cmnd/tasmotas/POWER"), "{role}");
    }
}

#[test]
fn a_device_that_asks_about_an_account_is_told_what_all_its_sessions_may() {
    let rules = [("Read", true, "<all/>"), ("Read", false, "<fromRole name='guest'/>")];
    for (roles, action, is_allowed) in [
        (["backend", "backend"], "Control", true),
        (["viewer", "backend"], "Control", false),
        (["viewer", "other"], "Read", true),
        (["guest", "viewer"], "Read", false),
    ] {
        let mut broker = with_claimed_pump(&rules);
        let (pump, _) = session(&mut broker, &plain("pump", "pump"));
        for role in roles {
            session(&mut broker, &bearer(&format!("eyJ.ann.{role}")));
        }
        let question =
            format!("<can{action} xmlns='urn:xmpp:iot:provisioning' jid='ann@example.org' momentary='true'/>");
        let answer = ask_registry(&mut broker, pump, "get", &question);
        assert!(
            answer.contains(&format!("result='{is_allowed}'")),
            "{roles:?}: {answer}"
        );
    }
}

#[test]
fn an_owners_rule_for_a_role_decides_for_each_session_that_reads_a_shadow() {
    let (all, fitter) = (("Read", true, "<all/>"), ("Read", true, "<fromRole name='fitter'/>"));
    for (rules, roles, expected) in [
        (vec![fitter], ["viewer", "fitter"], [0, 1]),
        (vec![all, fitter], ["viewer", "fitter"], [1, 1]),
        (
            vec![all, ("Read", false, "<fromRole name='guest'/>")],
            ["guest", "viewer"],
            [0, 1],
        ),
    ] {
        let mut broker = with_claimed_pump(&rules);
        // A denial of standing takes nothing from those whom the owner allows.
        let (denies, who) = (true, vec![PartyRow::new(PartyKind::Account, "ann")]);
        stand(
            &mut broker,
            StandingRow {
                denies,
                who,
                ..for_backends()
            },
        );
        let pump = client(&mut broker, "c", by_password("pump", "pump"));
        let readers = roles.map(|role| client(&mut broker, role, by_method(&format!("eyJ.ann.{role}"))));
        for reader in readers {
            subscribe(&mut broker, reader, "$aws/things/pump/shadow/update/accepted");
        }
        tell(
            &mut broker,
            pump,
            "$aws/things/pump/shadow/update",
            r#"{"state": {"reported": {"Flow": 3}}}"#,
        );
        assert_eq!(
            readers.map(|conn| received(&mut broker, conn).len()),
            expected,
            "{rules:?}"
        );
    }
}

#[test]
fn a_disputed_role_takes_nothing_from_an_account_that_a_rule_names() {
    let mut broker = with_claimed_pump(&[]);
    let mut rule = for_backends();
    rule.who.push(PartyRow::new(PartyKind::Account, "ann"));
    stand(&mut broker, rule);
    let pump = client(&mut broker, "c", by_password("pump", "pump"));
    subscribe(&mut broker, pump, "cmnd/#");
    let [viewer, _] =
        ["viewer", "backend"].map(|role| client(&mut broker, role, by_method(&format!("eyJ.ann.{role}"))));
    tell(&mut broker, viewer, "cmnd/tasmotas/POWER", "ON");
    assert_eq!(received(&mut broker, pump).len(), 1);
}

#[test]
fn a_delayed_will_gains_nothing_by_a_later_login() {
    for (role, heard) in [("viewer", 0), ("backend", 1)] {
        let mut broker = with_claimed_pump(&[]);
        let pump = client(&mut broker, "c", by_password("pump", "pump"));
        subscribe(&mut broker, pump, "cmnd/#");
        let mut login = by_method(&format!("eyJ.ann.{role}"));
        login.properties.extend([Property::SessionExpiry(100)]);
        login.will = Some(Will {
            topic: "cmnd/tasmotas/POWER".into(),
            properties: Properties::from_iter([Property::WillDelay(2)]),
            payload: "ON".into(),
            qos: QoS::AtMostOnce,
            retain: false,
        });
        let first = client(&mut broker, "first", login);
        broker.cut(first);
        client(&mut broker, "second", by_method("eyJ.ann.backend"));
        broker.pass(Duration::from_secs(4));
        assert_eq!(received(&mut broker, pump).len(), heard, "{role}");
    }
}
