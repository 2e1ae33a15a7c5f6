//! Rooms with real nodes: the SDK across sessions, and the load scenario.

use clap::Parser as _;
use heronry_client::{
    Client, Event, Events, Failure, Message, Outcome, Resumption,
    jid::BareJid,
    rooms::{Affiliation, JoinOptions, Occupant, Role, RoomConfig},
    stanza::Condition,
};
use heronry_loadtest::{options::Scenario, scenario::room};
use tokio::time::timeout;

use crate::{
    broker::{Broker, Device, PATIENCE},
    process::Place,
};

fn hall() -> BareJid {
    BareJid::parse("hall@conference.localhost").unwrap()
}

async fn say(client: &Client, text: &str) -> Outcome {
    let room = client.room(hall());
    room.deliver(room.message(text), 4 * PATIENCE).await.unwrap().await
}

/// The next texts, from a connection that holds and a room that the client stays in.
async fn texts(events: &mut Events, count: usize) -> Vec<String> {
    let mut texts = Vec::new();
    while texts.len() < count {
        match events.next().await.unwrap() {
            Event::Message(message) => texts.extend(Message::read(&message).body),
            Event::Presence(presence) => assert!(!Occupant::read(&presence).unwrap().is_own, "{presence:?}"),
            other => panic!("{other:?}"),
        }
    }
    texts
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_creates_administers_and_leaves_a_room() {
    let broker = Broker::start().await;
    let (juliet, romeo) = (broker.device("juliet").await, broker.device("romeo").await);
    let (owned, visited) = (juliet.client.room(hall()), romeo.client.room(hall()));
    let config = RoomConfig::new().members_only(true).password("lark");
    assert!(
        owned
            .join(&JoinOptions::new("j").create_with(config))
            .await
            .unwrap()
            .has_created_room
    );

    let options = JoinOptions::new("r").password("lark");
    assert_eq!(
        visited.join(&options).await.unwrap_err().condition(),
        Some(Condition::RegistrationRequired)
    );
    owned.invite(&romeo.client.jid().bare()).await.unwrap();
    juliet.client.flush().await.unwrap();
    assert_eq!(visited.join(&options).await.unwrap().affiliation, Affiliation::Member);
    assert_eq!(
        Vec::from_iter(visited.occupants().iter().map(|occupant| occupant.role)),
        [Role::Moderator, Role::Participant]
    );

    owned.set_role("r", Role::Visitor).await.unwrap();
    assert!(matches!(
        say(&romeo.client, "hello").await,
        Outcome::Failed(Failure::Refused(_))
    ));
    visited.leave().await.unwrap();
    owned
        .set_affiliation(&romeo.client.jid().bare(), Affiliation::Outcast)
        .await
        .unwrap();
    assert_eq!(
        visited.join(&options).await.unwrap_err().condition(),
        Some(Condition::Forbidden)
    );
    owned.destroy().await.unwrap();
    assert_eq!(owned.occupants(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_enters_again_in_a_new_session_and_misses_nothing() {
    let broker = Broker::with(|config| config.limits.rate.enabled = false).await;
    let juliet = broker.device("juliet").await;
    juliet.client.room(hall()).join(&JoinOptions::new("j")).await.unwrap();
    say(&juliet.client, "before romeo").await;
    broker.user("romeo").await;
    let options = broker.options("romeo").resource("phone");
    let mut romeo = Device::connect(options.clone()).await;
    romeo.client.room(hall()).join(&JoinOptions::new("r")).await.unwrap();

    // First by the time of entering, then by the last id and over several pages.
    for missed in [2, 120] {
        Device::connect(options.clone()).await.client.close().await;
        while !matches!(romeo.event().await, Event::Disconnected(_)) {}
        let said: Vec<String> = (0..missed).map(|number| format!("{number} of {missed}")).collect();
        for text in &said {
            assert!(matches!(say(&juliet.client, text).await, Outcome::Delivered { .. }));
        }
        assert!(matches!(romeo.client.resume().await, Ok(Resumption::NewSession { .. })));
        assert_eq!(timeout(PATIENCE, texts(&mut romeo.events, missed)).await.unwrap(), said);
        assert!(matches!(say(&romeo.client, "back").await, Outcome::Delivered { .. }));
    }
    let room = juliet.client.room(hall());
    for id in ["twice", "twice", "last"] {
        room.deliver(room.message(id).with_id(id), PATIENCE)
            .await
            .unwrap()
            .await;
    }
    assert_eq!(
        timeout(PATIENCE, texts(&mut romeo.events, 2)).await.unwrap(),
        ["twice", "last"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn load_scenario_measures_a_room_beside_a_node() {
    let place = Place::new().with(&["--set=tls.required=false", "--set=limits.rate.enabled=false"]);
    let broker = place.start();
    let flags = "--occupants 3 --keep --warm-up 0 --duration 2 --password-template wherefore";
    let command = format!(
        "loadtest room --server {}:5222 --pid {} {flags}",
        place.ip,
        broker.pid()
    );
    let Scenario::Room(options) = heronry_loadtest::options::Options::parse_from(command.split(' ')).scenario else {
        panic!("another scenario");
    };
    for number in 0..4 {
        place
            .run(&[
                "user",
                "add",
                &format!("{}@localhost", options.server.user(number)),
                "--password",
                "wherefore",
            ])
            .ok();
    }
    let found = tokio::task::LocalSet::new()
        .run_until(room::run(&options))
        .await
        .unwrap()
        .result;
    assert!(found.room.deliveries > 0 && found.room.misplaced == 0, "{found:?}");
    assert!(found.cpu_ratio.is_some_and(f64::is_normal), "{found:?}");
}
