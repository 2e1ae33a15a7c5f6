//! The SDK's pubsub with a real broker, and the recipe of `docs/access/bootstrap.md`.

use std::time::Duration;

use heronry_client::{
    Client, Event, Events, Options, Reconnect, Server, Tls, Trust,
    jid::BareJid,
    pubsub::{
        AccessModel, Below, Change, Following, Found, Item, ItemsQuery, Node, NodeConfig, Place, Refusal, Search,
        Service, SlowSubscribers, SubscribeOptions, SubscriptionRequest, SubscriptionState,
    },
    xml::Element,
};
use heronry_node::admin::Broker as _;
use tokio::{sync::mpsc, time::timeout};

use crate::{
    broker::{Broker, PATIENCE},
    sdk::present,
};

#[path = "../../../client/examples/assign.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod assign;
#[path = "../../../client/examples/bootstrap.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod bootstrap;

const AT_ONCE: Reconnect = Reconnect::Automatic {
    first: Duration::from_millis(1),
    max: Duration::from_millis(5),
};

fn service(client: &Client) -> Service {
    client.pubsub(BareJid::parse("pubsub.localhost").unwrap())
}

fn item(id: &str) -> Item {
    Item::named(id, Element::new("reading", "urn:example:1").with_text(id))
}

async fn change(following: &mut Following) -> Change {
    timeout(PATIENCE, following.next()).await.unwrap().unwrap()
}

async fn device(broker: &Broker, name: &str) -> (Client, Events) {
    broker.user(name).await;
    present(broker, name).await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_of_a_digest_arrives() {
    let broker = Broker::start().await;
    let (sensor, _sensor_events) = device(&broker, "sensor").await;
    let (dashboard, _events) = device(&broker, "dashboard").await;
    let readings = service(&sensor).node("readings");
    readings.create(&NodeConfig::new()).await.unwrap();
    let often = SubscribeOptions::new().digest(Duration::from_millis(300));
    let mut following = service(&dashboard).node("readings").follow(&often).await.unwrap();
    let mut expected = Vec::new();
    for number in 0..10 {
        let item = item(&number.to_string());
        readings.publish(&item).await.unwrap();
        expected.push(Change::Published(item));
    }
    readings.retract(["3"]).await.unwrap();
    expected.push(Change::Retracted("3".to_owned()));
    for expected in expected {
        assert_eq!(change(&mut following).await, expected);
    }
    let position = readings.position().await.unwrap();
    assert_eq!(following.position(), position.as_ref());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_is_followed_with_all_that_is_in_it() {
    let broker = Broker::start().await;
    let (owner, _owner_events) = device(&broker, "owner").await;
    let (dashboard, _events) = device(&broker, "dashboard").await;
    let house = service(&owner).node("house");
    house.create(&NodeConfig::new().collection()).await.unwrap();
    let attic = service(&owner).node("attic");
    attic.create(&NodeConfig::new().within(&["house"])).await.unwrap();
    attic.publish(&item("before")).await.unwrap();
    let everything = SubscribeOptions::new().below(Below::Everything, true);
    let mut following = service(&dashboard).node("house").follow(&everything).await.unwrap();
    attic.publish(&item("a")).await.unwrap();
    let cellar = service(&owner).node("cellar");
    cellar.create(&NodeConfig::new()).await.unwrap();
    house.add_child("cellar").await.unwrap();
    cellar.publish(&item("b")).await.unwrap();
    assert_eq!(house.children(None).await.unwrap().entries, ["attic", "cellar"]);
    house.remove_child("cellar").await.unwrap();
    let below = |node: &str, change: Change| Change::Below {
        node: node.to_owned(),
        change: Box::new(change),
    };
    for expected in [
        below("attic", Change::Published(item("a"))),
        Change::ChildAdded("cellar".to_owned()),
        below("cellar", Change::Published(item("b"))),
        Change::ChildRemoved("cellar".to_owned()),
    ] {
        assert_eq!(change(&mut following).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_approved_is_told_so_and_then_what_happens() {
    let broker = Broker::start().await;
    let (owner, mut owner_events) = device(&broker, "owner").await;
    let (friend, _events) = device(&broker, "friend").await;
    let letters = service(&owner).node("letters");
    letters
        .create(&NodeConfig::new().access(AccessModel::Authorize))
        .await
        .unwrap();
    let options = SubscribeOptions::new();
    let mut following = service(&friend).node("letters").follow(&options).await.unwrap();
    assert_eq!(following.subscription().state, SubscriptionState::Pending);
    let refused = service(&friend).node("letters").subscribe(&options).await.unwrap_err();
    assert_eq!(Refusal::of(&refused), Some(Refusal::PendingSubscription));
    assert_eq!(service(&owner).nodes_with_requests().await.unwrap(), ["letters"]);
    let request = loop {
        if let Event::Message(message) = timeout(PATIENCE, owner_events.next()).await.unwrap().unwrap() {
            break SubscriptionRequest::read(&message).unwrap();
        }
    };
    assert_eq!(request.subscription.jid.bare_str(), "friend@localhost");
    request.answer(&owner, true).await.unwrap();
    assert_eq!(change(&mut following).await, Change::Approved);
    letters.publish(&item("a")).await.unwrap();
    assert_eq!(change(&mut following).await, Change::Published(item("a")));
    assert!(service(&owner).nodes_with_requests().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_say_what_they_are_and_are_found_by_it() {
    let broker = Broker::start().await;
    let (owner, _owner_events) = device(&broker, "owner").await;
    let (other, _events) = device(&broker, "other").await;
    let roof = Place {
        latitude: 48.201,
        longitude: 16.3695,
    };
    let config = NodeConfig::new()
        .title("Roof")
        .tags(&["temperature", "outdoor"])
        .payload("urn:example:1")
        .location(roof)
        .delivery_deadline(Duration::from_secs(2))
        .slow_subscribers(SlowSubscribers::Newest)
        .field("heronry#item_values", ["1"]);
    let node = service(&owner).node("roof");
    node.create(&config).await.unwrap();
    service(&owner).node("cellar").create(&NodeConfig::new()).await.unwrap();
    for (search, expected) in [
        (Search::new().tags(&["outdoor"]).near(roof, 500), 1),
        (Search::new().tags(&["outdoor", "dust"]), 0),
        (Search::new().payload("urn:example:1"), 1),
    ] {
        let found = service(&other).search(&search, None).await.unwrap().entries;
        assert_eq!(found.len(), expected, "{search:?}");
        let is_roof = |found: &Found| {
            (&*found.node, found.title.as_deref(), found.location) == ("roof", Some("Roof"), Some(roof))
        };
        assert!(found.iter().all(is_roof), "{found:?}");
    }
    let said = service(&other).node("roof").metadata().await.unwrap();
    assert_eq!(said.values("pubsub#title"), Some(&["Roof".to_owned()][..]));
    let configured = node.configuration().await.unwrap();
    for (field, expected) in [
        ("heronry#delivery_deadline", "2000"),
        ("heronry#slow_subscribers", "newest"),
    ] {
        assert_eq!(configured.values(field), Some(&[expected.to_owned()][..]), "{field}");
    }

    // Nobody overwrites what it has not seen.
    node.publish(&item("a")).await.unwrap();
    let seen = node.items(&ItemsQuery::newest(1)).await.unwrap().entries.remove(0);
    let seen = seen.version.unwrap();
    node.publish_after(&seen, &item("b")).await.unwrap();
    let refused = node.publish_after(&seen, &item("c")).await.unwrap_err();
    let Some(Refusal::Outdated { latest }) = Refusal::of(&refused) else {
        panic!("{refused:?}")
    };
    node.publish_after(&latest, &item("c")).await.unwrap();
    let ids = async |query: &ItemsQuery| -> Vec<String> {
        let page = node.items(query).await.unwrap();
        page.entries.into_iter().map(|item| item.id).collect()
    };
    assert_eq!(ids(&ItemsQuery::all().newest_first()).await, ["c", "b", "a"]);
    assert_eq!(ids(&ItemsQuery::ids(["a", "c"])).await.len(), 2);
    let mut since = node.items_since(&format!("1@{}", epoch(&node).await).parse().unwrap());
    let mut new = Vec::new();
    while let Some(items) = since.next().await.unwrap() {
        new.extend(items.into_iter().map(|item| item.id));
    }
    assert_eq!(new, ["b", "c"]);

    // Options of a subscription are read and changed.
    let node = service(&other).node("roof");
    let subscribed = node.subscribe(&SubscribeOptions::new()).await.unwrap();
    let often = SubscribeOptions::new().digest(Duration::from_secs(5));
    node.set_options(&subscribed, &often).await.unwrap();
    let options = node.options(&subscribed).await.unwrap();
    assert_eq!(
        options.values("pubsub#digest_frequency"),
        Some(&["5000".to_owned()][..])
    );
    node.unsubscribe(&subscribed).await.unwrap();
}

async fn epoch(node: &Node) -> String {
    let position = node.position().await.unwrap().unwrap().to_string();
    position.split_once('@').unwrap().1.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_goes_from_the_factory_to_its_owner_and_on_to_the_next() {
    let broker = Broker::with(|config| config.registration.signed = true).await;
    let secret = broker.registration_key("acme", 1).await;
    for name in ["press", "saw"] {
        broker.user(name).await;
    }
    let (owner, _owner_events) = device(&broker, "owner").await;
    let kept = tempfile::tempdir().unwrap();
    let jid = |name: &str| BareJid::parse(&format!("{name}@localhost")).unwrap();
    let address = broker.c2s();
    let device = bootstrap::Device {
        factory: (jid("factory"), "factory".to_owned()),
        service: BareJid::parse("pubsub.localhost").unwrap(),
        serial: "4711".to_owned(),
        kept_in: kept.path().join("assignment.xml"),
        look_again: Duration::from_millis(20),
        options: |options: Options| {
            let tls = Tls::StartTls(Trust::dangerous_accept_any());
            options.server(Server::Address(address)).tls(tls).reconnect(AT_ONCE)
        },
    };
    device.register("acme", &secret).await.unwrap();
    let (lines, mut said) = mpsc::unbounded_channel();
    let living = device.live(|line| {
        let _ = lines.send(line);
    });
    let script = async {
        let mut says = async |expected: &str| {
            let line = timeout(PATIENCE, said.recv()).await.unwrap();
            assert_eq!(line.as_deref(), Some(expected));
        };
        says("waiting at 4711").await;
        let devices = service(&owner);
        assign::configure(&devices, "report every 60 s").await.unwrap();
        let assign = async |account: &str| {
            assign::assign(&devices, "4711", &jid("factory"), &jid(account), account)
                .await
                .unwrap();
        };
        assign("press").await;
        says("now press@localhost").await;
        says("configuration: report every 60 s").await;
        assign::configure(&devices, "report every 5 s").await.unwrap();
        says("configuration: report every 5 s").await;
        // It is sold.
        assign("saw").await;
        broker.node.broker().user_delete(jid("press")).await.unwrap();
        says("press@localhost is not ours any more").await;
        says("waiting at 4711").await;
        says("now saw@localhost").await;
        says("configuration: report every 5 s").await;
    };
    tokio::select! {
        ended = living => panic!("{ended:?}"),
        () = script => {}
    }
}
