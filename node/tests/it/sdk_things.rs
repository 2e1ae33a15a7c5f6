//! The SDK's `Thing` and `Owner` with a real broker.

use std::{
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering::Relaxed},
    },
    time::Duration,
};

use heronry_client::{
    Registration, Request, RequestError,
    jid::{BareJid, Jid},
    pubsub::PublishModel,
    stanza::{Condition, MessageType, Stanza},
    things::{
        Action, Lock, Node, NodeRef, Order, Owner, Readout, Rule, RunningThing, Scope, Search, Selection, Thing,
        ThingError, Trigger,
    },
};
use heronry_node::admin::Broker as _;
use heronry_xmpp::xep::{
    data_forms::Form,
    iot::{Generation, control},
};
use heronry_xmpp::xml::Element;
use tokio::time::{sleep, timeout};

use crate::broker::{Broker, PATIENCE};

/// A thing whose sensor `Level` reads what its control and its command set.
fn dimmer(broker: &Broker, name: &str) -> Thing {
    let level = Arc::new(AtomicI32::new(0));
    let [read, set, add] = [(); 3].map(|()| Arc::clone(&level));
    Thing::new(broker.options(name))
        .tag("SN", name)
        .tag("KEY", "on the label")
        .sensor("Level", "", move || read.load(Relaxed))
        .sensor("Voltage", "V", || 230.0)
        .try_sensor("Broken", "", || Err::<bool, _>("no answer".to_owned()))
        .control("Level", move |level| set.store(level, Relaxed))
        .command("add", ["step"], move |[step]| {
            Ok(format!(
                "was {}",
                add.fetch_add(step.parse().map_err(|_| "no number")?, Relaxed)
            ))
        })
        .sample_every(Duration::from_millis(20))
}

async fn person(broker: &Broker, name: &str) -> Owner {
    broker.user(name).await;
    Owner::connect(broker.options(name)).await.unwrap()
}

async fn claimed(broker: &Broker) -> (Owner, RunningThing, BareJid) {
    let owner = person(broker, "owner").await;
    broker.user("lamp").await;
    let thing = soon(dimmer(broker, "lamp").start()).await.unwrap();
    let lamp = owner.claim_public(thing.label()).await.unwrap();
    (owner, thing, lamp)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.unwrap()
}

pub(crate) async fn eventually(holds: impl AsyncFn() -> bool) {
    soon(async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[track_caller]
pub(crate) fn values(readout: Result<Readout, RequestError>) -> Vec<String> {
    readout
        .unwrap()
        .fields
        .into_iter()
        .map(|field| field.value.text + &field.unit)
        .collect()
}

#[track_caller]
pub(crate) fn condition<T: Debug>(result: Result<T, RequestError>) -> Condition {
    result.unwrap_err().condition().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_reads_sets_and_watches_at_the_twin_and_directly() {
    let broker = Broker::start().await;
    let (owner, _thing, lamp) = claimed(&broker).await;
    assert_eq!(owner.things(0).await.unwrap().things[0].jid, lamp);
    let empty = owner.things_from("", Some(0)).await.unwrap();
    let listed = owner.things_from(&empty.next.unwrap(), None).await.unwrap();
    assert_eq!((&listed.items[0].jid, listed.next), (&lamp, None));
    assert_eq!(
        owner
            .search(&Search::from_uri("iotdisco:SN=lamp").unwrap().0)
            .await
            .unwrap()
            .things[0]
            .jid,
        lamp
    );
    for address in [Jid::from(&lamp), owner.locate(&lamp).await.unwrap()] {
        let to = || address.clone();
        owner.set(to(), "Level", 1).await.unwrap();
        assert_eq!(
            condition(owner.set(to(), "Level", "bright").await),
            Condition::BadRequest
        );
        assert_eq!(
            condition(
                owner
                    .execute(to(), Order::set([("Level", 9.into()), ("Colour", 1.into())]))
                    .await
            ),
            Condition::ItemNotFound
        );
        assert_eq!(values(owner.read(to(), &[]).await), ["1", "230V"]);
        assert_eq!(
            owner.read(to(), &["Broken"]).await.unwrap().failures[0].text,
            "Broken: no answer"
        );

        let mut events = owner
            .watch(to(), Trigger::default().change("Level", 5.0))
            .await
            .unwrap();
        assert_eq!(values(soon(events.next()).await), ["1"]);
        for before in ["was 1", "was 4"] {
            assert_eq!(
                owner
                    .execute(to(), Order::command("add", &[("step", "3")]))
                    .await
                    .unwrap(),
                [before]
            );
        }
        assert_eq!(values(soon(events.next()).await), ["7"]);
    }
    for generation in Generation::ALL {
        let request = Request::get(control::form_request(generation, &[])).to(owner.locate(&lamp).await.unwrap());
        let form = owner.client().request(request).await.unwrap().unwrap();
        assert_eq!(Form::parse(&form).unwrap().value("Level"), Some("7"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_gets_what_the_rules_allow_and_no_cached_decision_outlives_them() {
    let broker = Broker::start().await;
    let (owner, _thing, lamp) = claimed(&broker).await;
    let guest = person(&broker, "guest").await;
    assert_eq!(condition(guest.locate(&lamp).await), Condition::Forbidden);
    let question = soon(owner.next_question()).await.unwrap();
    owner.set_rule(&question.answer(true)).await.unwrap();
    let direct = guest.locate(&lamp).await.unwrap();

    assert_eq!(condition(guest.read(direct.clone(), &[]).await), Condition::Forbidden);
    let question = owner.open_questions(0).await.unwrap().remove(0);
    let partial = Some(Selection {
        names: vec!["Voltage".to_owned()],
        ..Selection::default()
    });
    for _ in 0..5 {
        owner
            .set_rule(&Rule {
                partial: partial.clone(),
                ..question.answer(true)
            })
            .await
            .unwrap();
        assert_eq!(values(guest.read(direct.clone(), &[]).await), ["230V"]);
        owner.delete_rules(&lamp).await.unwrap();
        assert_eq!(condition(guest.read(direct.clone(), &[]).await), Condition::Forbidden);
    }
    assert_eq!(condition(guest.set(direct, "Level", 1).await), Condition::Forbidden);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeping_thing_is_read_at_its_twin_and_set_when_it_wakes() {
    let broker = Broker::start().await;
    let (owner, thing, lamp) = claimed(&broker).await;
    thing.client().close().await;
    soon(thing.run()).await.unwrap();
    assert_eq!(values(owner.read(&lamp, &["Level"]).await), ["0"]);
    let (set, _thing) = tokio::join!(
        owner.set_when_awake(&lamp, [("Level", 8.into())], PATIENCE),
        dimmer(&broker, "lamp").start()
    );
    assert_eq!(set.unwrap(), ["Level"]);
    assert_eq!(values(owner.read(&lamp, &["Level"]).await), ["8"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_control_message_is_ignored_when_it_is_delayed() {
    let broker = Broker::start().await;
    let (owner, _thing, lamp) = claimed(&broker).await;
    let direct = owner.locate(&lamp).await.unwrap();
    let set = |level: &str| {
        let ns = "urn:xmpp:iot:control";
        Element::new("set", ns).with_child(
            Element::new("int", ns)
                .with_attr("name", "Level")
                .with_attr("value", level),
        )
    };
    let delay = Element::new("delay", "urn:xmpp:delay").with_attr("stamp", "2002-09-10T23:08:25Z");
    for children in [vec![set("5")], vec![set("9"), delay]] {
        let message = Stanza::message(MessageType::Normal, &children).with_to(direct.clone());
        owner.client().send(message).await.unwrap();
        // A request can overtake the message before it.
        owner.read(direct.clone(), &["Voltage"]).await.unwrap();
        eventually(async || values(owner.read(direct.clone(), &["Level"]).await) == ["5"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thing_makes_its_account_reconnects_and_changes_hands() {
    let broker = Broker::with(|config| config.registration.signed = true).await;
    assert!(matches!(
        Thing::new(broker.options("lamp")).start().await,
        Err(ThingError::Tags(_))
    ));
    let key = Registration::Signed {
        key: "acme".to_owned(),
        secret: broker.registration_key("acme", 1).await,
    };
    let thing = soon(dimmer(&broker, "lamp").registration(key).start()).await.unwrap();
    let (seller, buyer) = (person(&broker, "seller").await, person(&broker, "buyer").await);
    let lamp = seller.claim(thing.label()).await.unwrap();
    assert_eq!(condition(buyer.claim(thing.label()).await), Condition::ItemNotFound);

    assert!(broker.node.broker().session_end(thing.client().jid()).await.unwrap());
    eventually(async || seller.set(&lamp, "Level", 2).await.is_ok()).await;
    let direct = seller.locate(&lamp).await.unwrap();
    seller.set(direct.clone(), "Level", 3).await.unwrap();
    seller.disown(&lamp).await.unwrap();
    eventually(async || buyer.claim(thing.label()).await.is_ok()).await;
    assert!(seller.set(direct, "Level", 4).await.is_err());
    assert_eq!(values(buyer.read(&lamp, &["Level"]).await), ["3"]);

    broker.node.broker().user_delete(lamp).await.unwrap();
    assert!(matches!(soon(thing.run()).await, Err(ThingError::Connect(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_of_a_concentrator_are_listed_read_and_set_by_their_own_owners() {
    let broker = Broker::start().await;
    let (landlord, tenant) = (person(&broker, "landlord").await, person(&broker, "tenant").await);
    broker.user("hub").await;
    let (lock, opened) = (Lock::new([7; 20]), Arc::new(AtomicI32::new(0)));
    let counted = Arc::clone(&opened);
    let door = Node::new("door")
        .sensor("Opened", "", move || opened.load(Relaxed))
        .try_control("Unlock", lock.clone().guard(move || _ = counted.fetch_add(1, Relaxed)));
    let meter = Node::new("meter").tag("KEY", "on the meter");
    let hub = dimmer(&broker, "hub")
        .node(door)
        .node(meter.sensor("Energy", "kWh", || 7.5));
    let thing = soon(hub.start()).await.unwrap();
    let hub = landlord.claim(thing.label()).await.unwrap();
    assert_eq!(thing.label_of("door"), None);
    tenant.claim(thing.label_of("meter").unwrap()).await.unwrap();

    let nodes = landlord.nodes(&hub).await.unwrap();
    assert_eq!(nodes, ["door", "meter"].map(NodeRef::new));
    let (door, meter) = nodes.split_at(1);
    let direct = landlord.locate(&hub).await.unwrap();
    // Only a contact sends requests to the full address.
    let friends = Rule::new(hub.clone(), Action::Befriend, Scope::All, true);
    landlord.set_rule(&friends).await.unwrap();
    assert_eq!(tenant.locate(&hub).await.unwrap(), direct);
    assert_eq!(values(landlord.read(&hub, &[]).await), ["0", "230V", "0"]);
    assert_eq!(values(landlord.read(direct.clone(), &[]).await), ["0", "230V"]);
    let unlock = Order::set_nodes(door, [("Unlock", lock.code().into())]);
    landlord.execute(&hub, unlock.clone()).await.unwrap();
    for to in [Jid::from(&hub), direct] {
        assert_eq!(values(landlord.read_nodes(to.clone(), &nodes, &[]).await), ["1"]);
        assert_eq!(values(tenant.read_nodes(to.clone(), meter, &[]).await), ["7.5kWh"]);
        assert_eq!(condition(tenant.nodes(to.clone()).await), Condition::Forbidden);
        assert_eq!(
            condition(tenant.execute(to.clone(), unlock.clone()).await),
            Condition::Forbidden
        );
        assert_eq!(
            condition(landlord.execute(to.clone(), unlock.clone()).await),
            Condition::BadRequest
        );
        let missing = landlord.read_nodes(to, &[NodeRef::new("attic")], &[]).await;
        assert_eq!(condition(missing), Condition::ItemNotFound);
    }
    tenant.disown_node(&hub, &meter[0]).await.unwrap();
    eventually(async || landlord.claim(thing.label_of("meter").unwrap()).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_published_order_is_carried_out_with_its_publishers_rights() {
    let broker = Broker::start().await;
    let (owner, guest) = (person(&broker, "owner").await, person(&broker, "guest").await);
    let service = BareJid::parse("pubsub.localhost").unwrap();
    let orders = |of: &Owner| of.client().pubsub(&service).node("orders");
    orders(&owner)
        .create(&Order::node_config().publish_model(PublishModel::Open))
        .await
        .unwrap();
    let mut things = Vec::new();
    for (name, allow) in [("hall", true), ("study", false)] {
        broker.user(name).await;
        let thing = soon(dimmer(&broker, name).orders_from(&service, "orders").start())
            .await
            .unwrap();
        let address = owner.claim(thing.label()).await.unwrap();
        owner
            .set_rule(&Rule::new(address, Action::Control, Scope::All, allow))
            .await
            .unwrap();
        things.push(thing);
    }
    for (publisher, order, expected) in [
        (
            &guest,
            Order::set([("Level", 5.into())]),
            [Ok("Level"), Err(Condition::Forbidden)],
        ),
        (
            &owner,
            Order::command("add", &[("step", "1")]),
            [Ok("was 5"), Ok("was 0")],
        ),
    ] {
        let mut reports = publisher.broadcast(&orders(publisher), order).await.unwrap();
        let mut reports = [soon(reports.next()).await.unwrap(), soon(reports.next()).await.unwrap()];
        reports.sort_by_key(|report| report.thing.clone());
        let results = reports.each_ref().map(|report| {
            report
                .result
                .as_ref()
                .map(|said| &*said[0])
                .map_err(|error| error.condition)
        });
        assert_eq!(results, expected);
    }
}
