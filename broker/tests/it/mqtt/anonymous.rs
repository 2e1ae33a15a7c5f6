//! Anonymous clients: who is one, and what they have of a session.

use super::faults::leader_fails;
use super::*;
use crate::operations::restored;
use heronry_broker::edge::mqtt::{Anonymous, Listener};
use heronry_broker::link::mqtt::ANONYMOUS;
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::Seed;

impl World {
    /// Connects a client without a certificate, and returns its number.
    fn stranger(&mut self, anonymous: Anonymous, connect: Connect) -> usize {
        let number = self.clients.len();
        self.clients.resize_with(number + 1, Default::default);
        let client = &mut self.clients[number];
        (client.listener.anonymous, client.connect) = (anonymous, connect);
        self.reconnect(number);
        number
    }

    pub(super) fn anonymous(&mut self, id: &str, connect: Connect) -> usize {
        let client_id = id.into();
        let client = self.stranger(Anonymous::WithoutCredentials, Connect { client_id, ..connect });
        assert_eq!(self.reason(client), Reason::SUCCESS);
        client
    }

    /// How many MQTT sessions of an account each shard has.
    fn sessions_of(&mut self, user: &str) -> [usize; 3] {
        [0, 1, 2].map(|shard| {
            let account = Some(desk(user).bare());
            match self.answer_to(shard, Administer::Sessions { account, from: 0 }) {
                Administered::Sessions { sessions, .. } => sessions.iter().filter(|info| info.is_mqtt).count(),
                other => panic!("{other:?}"),
            }
        })
    }
}

fn named(user: &str, password: &str) -> Connect {
    Connect {
        username: (!user.is_empty()).then(|| user.into()),
        password: (!password.is_empty()).then(|| password.to_owned().into()),
        ..Connect::default()
    }
}

#[test]
fn the_name_of_an_account_is_never_anonymous_and_another_only_where_that_is_wanted() {
    let (none, wrong) = (Reason::NOT_AUTHORIZED, Reason::BAD_USER_NAME_OR_PASSWORD);
    let (mut world, done) = (world(), Reason::SUCCESS);
    for (user, password, expected) in [
        ("", "", [none, done, done]),
        ("", "guess", [none, none, done]),
        ("nobody", "", [none, none, done]),
        ("nobody", "guess", [wrong, wrong, done]),
        ("nobody@elsewhere.example", "guess", [wrong, wrong, done]),
        ("#", "guess", [wrong, wrong, wrong]),
        ("a+b", "guess", [wrong, wrong, wrong]),
        ("ann", "", [none, none, none]),
        ("Ann", "guess", [wrong, wrong, wrong]),
        (ANONYMOUS, "guess", [wrong, wrong, wrong]),
    ] {
        let settings = [
            Anonymous::Refused,
            Anonymous::WithoutCredentials,
            Anonymous::UnknownUsers,
        ];
        let reasons = settings.map(|anonymous| {
            let client = world.stranger(anonymous, named(user, password));
            world.reason(client)
        });
        assert_eq!(reasons, expected, "{user}:{password}");
    }
    assert_eq!(world.sessions_of(ANONYMOUS).iter().sum::<usize>(), 6);
}

#[test]
fn a_listener_that_goes_by_certificates_ignores_credentials_and_has_no_anonymous_clients() {
    let mut world = world();
    let clients = [
        world.client_with("bob/c", named("ann", "guess")),
        world.anonymous("c", Connect::default()),
    ];
    for (client, expected) in clients.into_iter().zip([Reason::SUCCESS, Reason::NOT_AUTHORIZED]) {
        world.leave_silently(client);
        world.clients[client].listener = Listener {
            anonymous: Anonymous::UnknownUsers,
            is_by_certificate: true,
            ..Listener::default()
        };
        world.reconnect(client);
        assert_eq!(world.reason(client), expected);
    }
    assert_eq!(world.sessions_of("bob").iter().sum::<usize>(), 1);
}

#[test]
fn anonymous_clients_have_wills_and_retained_values_and_no_session_of_an_account() {
    let mut world = world();
    let ann = world.subscriber("ann/c", "#", 1);
    let client = world.anonymous("c", with_will(Connect::default(), 0));
    world.publish(client, retained("t", "x"));
    world.publish(ann, retained("of-ann", "y"));
    world.publish(client, message("of-ann", "z", 1));
    world.publish(client, message("$xmpp/to/ann@example.org", "hi", 1));
    assert_eq!(world.reason(client), Reason::NOT_AUTHORIZED);
    world.leave_silently(client);
    assert_eq!(world.got(ann), ["t x", "of-ann y", "of-ann z", "will gone"]);
    let late = world.anonymous("late", Connect::default());
    world.subscribe(late, "+", options(1));
    let mut values = world.got(late);
    values.sort_unstable();
    assert_eq!(values, ["of-ann y", "t x"]);
}

#[test]
fn their_sessions_are_spread_and_bounded_and_outlast_leaders_and_a_restore() {
    let mut world = world();
    world.configure(|config| config.limits.mqtt.sessions_per_account_max = 24);
    let clients = Vec::from_iter((0..24).map(|id| world.anonymous(&id.to_string(), lasting(1000))));
    assert!(!world.sessions_of(ANONYMOUS).contains(&0));
    let one_more = world.stranger(Anonymous::WithoutCredentials, Connect::default());
    assert_eq!(world.reason(one_more), Reason::QUOTA_EXCEEDED);
    for &client in &clients {
        world.subscribe(client, "t", options(1));
        world.leave_silently(client);
    }
    let publisher = world.client("ann/c");
    world.publish(publisher, message("t", "kept", 1));
    leader_fails(&mut world, &mut Seed::new(1));
    world.calm();

    let (backup, sockets) = (restored::rows(&world), std::mem::take(&mut world.clients));
    let mut world = restored::restore(&backup);
    world.clients = sockets;
    for client in clients {
        assert!(world.reconnect(client));
        assert_eq!(world.got(client), ["t kept"]);
    }
}

#[test]
fn rules_give_them_only_what_names_them() {
    let mut world = super::rules::ruled(
        "allow publish,subscribe who=* topics=#
         allow publish who=anonymous topics=open/${client},own/${account}",
    );
    let (ann, client) = (
        world.subscriber("ann/c", "#", 1),
        world.anonymous("7", Connect::default()),
    );
    for topic in ["open/7", "open/8", "own/anonymous", &format!("own/{ANONYMOUS}")] {
        world.publish(client, message(topic, "x", 1));
    }
    assert_eq!(world.got(ann), ["open/7 x"]);
    assert_eq!(world.subscribe(client, "#", options(0)), Reason::NOT_AUTHORIZED);
}

#[test]
fn they_wait_for_their_feature_level() {
    let mut world = world();
    world.set_level(heronry_broker::levels::ANONYMOUS_MQTT - 1);
    let client = world.stranger(Anonymous::WithoutCredentials, Connect::default());
    assert_eq!(world.reason(client), Reason::SERVER_UNAVAILABLE);
}

#[test]
fn a_stream_records_anonymous_clients() {
    let mut world = world();
    world.put_stream(crate::streams::stream("s", "#"));
    let client = world.anonymous("pump", Connect::default());
    world.publish(client, message("t", "21", 1));
    let publishers = Vec::from_iter(world.records("s").into_iter().map(|record| record.publisher));
    assert_eq!(
        publishers,
        [format!("{}@example.org/pump", heronry_broker::link::mqtt::ANONYMOUS)]
    );
}
