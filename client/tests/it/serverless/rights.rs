//! What peers may do in an outage.

use std::time::Duration;

use heronry_client::{
    Client, Event, Message, RequestError, message,
    stanza::Condition::Forbidden,
    things::{Owner, Trigger},
};

use super::{assert_unknown_key, broker, caller, condition, found, has_network, learned, light, link, outage, peers};
use crate::{broker::account, eventually, next};

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_gets_what_rules_allowed_and_nothing_that_a_contract_did() {
    if !has_network(
        module_path!(),
        "a_peer_gets_what_rules_allowed_and_nothing_that_a_contract_did",
        1,
    ) {
        return;
    }
    let mut broker = broker().await;
    broker.decide("canRead", "guest", "result='true'", "<field name='On'/>");
    broker.decide("canRead", "office", "result='true' contract='c'", "");
    broker.decide("canControl", "office", "result='true' once='true'", "");
    let thing = light(
        broker
            .options("light")
            .serverless(peers(&["guest", "office", "switch"])),
    )
    .await;
    let (guest, office) = (caller(&broker, "guest").await, caller(&broker, "office").await);
    let (switch, light) = (caller(&broker, "switch").await, account("light"));
    for owner in [&guest, &office, &switch] {
        learned(owner.client(), &[(1, 0)]).await;
    }
    eventually(async || {
        let is_last = |query: &&heronry_client::xml::Element| query.name() == "canControl";
        let state = broker.state();
        let mut last = state.queries.iter().filter(is_last);
        last.any(|query| query.attr("jid") == Some("office@capulet.example"))
    })
    .await;
    assert!(
        broker
            .state()
            .queries
            .iter()
            .all(|query| query.attr("ahead") == Some("true"))
    );
    // The decision of the contract is in the thing's cache.
    office.read(thing.client().jid(), &[]).await.unwrap();
    learned(thing.client(), &[(1, 1), (1, 0), (1, 2)]).await;

    outage(
        &mut broker,
        &[thing.client(), guest.client(), office.client(), switch.client()],
    )
    .await;
    assert_eq!(switch.read(&light, &[]).await.unwrap().fields.len(), 2);
    let fields = guest.read(&light, &[]).await.unwrap().fields;
    assert_eq!(Vec::from_iter(fields.iter().map(|field| &*field.name)), ["On"]);
    assert_eq!(condition(guest.read(&light, &["Visitors"]).await), Some(Forbidden));
    assert_eq!(condition(guest.set(&light, "On", true).await), Some(Forbidden));
    assert_eq!(condition(office.read(&light, &[]).await), Some(Forbidden));
    assert_eq!(condition(office.set(&light, "On", true).await), Some(Forbidden));

    // A subscription lasts as long as its stream.
    let mut events = guest.watch(&light, Trigger::default().change("On", 1.0)).await.unwrap();
    assert_eq!(events.next().await.unwrap().fields[0].value.boolean(), Some(false));
    switch
        .set(switch.locate(&light).await.unwrap(), "On", true)
        .await
        .unwrap();
    assert_eq!(events.next().await.unwrap().fields[0].value.boolean(), Some(true));
    link(thing.client()).remove_peer(&account("guest"));
    assert!(matches!(events.next().await, Err(RequestError::Disconnected)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_right_that_was_taken_away_does_not_return_with_a_restart() {
    if !has_network(
        module_path!(),
        "a_right_that_was_taken_away_does_not_return_with_a_restart",
        1,
    ) {
        return;
    }
    let mut broker = broker().await;
    let of_light = broker
        .options("light")
        .serverless(peers(&[]).keep_in("/run/light").unwrap());
    let of_switch = broker
        .options("switch")
        .serverless(peers(&["light"]).keep_in("/run/switch").unwrap());
    let (thing, switch) = (
        light(of_light.clone()).await,
        Owner::connect(of_switch.clone()).await.unwrap(),
    );
    link(thing.client()).add_peer(account("switch")).unwrap();
    learned(thing.client(), &[(1, 2)]).await;
    learned(switch.client(), &[(1, 0)]).await;

    broker.decide("canControl", "switch", "result='false'", "");
    broker.clear_cache("light").await;
    assert!(!std::fs::read_to_string("/run/light").unwrap().contains("canControl"));
    learned(thing.client(), &[(1, 1)]).await;
    broker.stop().await;
    thing.client().close().await;
    switch.client().close().await;

    let (_thing, switch) = (light(of_light).await, Owner::connect(of_switch).await.unwrap());
    switch.read(account("light"), &[]).await.unwrap();
    assert_eq!(
        condition(switch.set(account("light"), "On", true).await),
        Some(Forbidden)
    );
    // Without keys there is nobody to talk to, and the start fails as that of any client.
    let without_keys = Client::connect(broker.options("guest").serverless(peers(&["light"]))).await;
    assert!(without_keys.unwrap_err().is_transient());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_learned_ends_with_its_time_also_for_an_open_stream() {
    if !has_network(
        module_path!(),
        "what_was_learned_ends_with_its_time_also_for_an_open_stream",
        1,
    ) {
        return;
    }
    let mut broker = broker().await;
    let briefly = peers(&["switch"]).valid_for(Duration::from_secs(15));
    let thing = light(broker.options("light").serverless(briefly)).await;
    let options = broker.options("switch").request_timeout(Duration::from_secs(6));
    let switch = Owner::connect(options.serverless(peers(&["light"]))).await.unwrap();
    learned(switch.client(), &[(1, 0)]).await;
    learned(thing.client(), &[(1, 2)]).await;
    outage(&mut broker, &[thing.client(), switch.client()]).await;

    found(switch.client(), thing.client()).await;
    let mut events = switch.watch(account("light"), Trigger::default()).await.unwrap();
    events.next().await.unwrap();
    assert!(matches!(events.next().await, Err(RequestError::Disconnected)));
    assert_unknown_key(switch.read(account("light"), &[]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_has_the_sender_whose_key_was_proven() {
    if !has_network(module_path!(), "a_message_has_the_sender_whose_key_was_proven", 1) {
        return;
    }
    let mut broker = broker().await;
    let connect = |name, peer| Client::connect(broker.options(name).resource("hall").serverless(peers(&[peer])));
    let (romeo, _) = connect("romeo", "juliet").await.unwrap();
    let (juliet, mut events) = connect("juliet", "romeo").await.unwrap();
    learned(&romeo, &[(1, 0)]).await;
    learned(&juliet, &[(1, 0)]).await;
    outage(&mut broker, &[&romeo, &juliet]).await;

    let note = message(account("juliet"), "hello").with_from(account("nurse"));
    romeo.send(note).await.unwrap();
    assert!(matches!(next(&mut events).await, Event::Disconnected(_)));
    let Event::Message(note) = next(&mut events).await else {
        panic!("no message")
    };
    let Message { from, body, .. } = Message::read(&note);
    assert_eq!((from, body.as_deref()), (Some(romeo.jid().into()), Some("hello")));
    juliet.close().await;
    assert!(events.next().await.is_none());
}
