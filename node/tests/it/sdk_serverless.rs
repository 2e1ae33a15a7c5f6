//! The SDK's serverless messaging with a real broker. `client/tests` has the cases that need none.

use heronry_client::{
    Client,
    contracts::{self, KeyPair, Proposal, requests::GetContract},
    jid::BareJid,
    serverless::Serverless,
    stanza::{Condition, PresenceType, Stanza},
    things::{Action, Owner, Rule, Scope, Selection, Thing},
};

use crate::{
    broker::Broker,
    confined::{Network, is_inside},
    sdk_things::{condition, eventually, values},
};

/// Waits until a client knows so many devices and rights of its peer.
async fn learned(client: &Client, expected: (usize, usize)) {
    let peer = || client.link().unwrap().peers().remove(0);
    eventually(async || (peer().devices.len(), peer().rights.len()) == expected).await;
}

/// The owner lets the switch read the light's visitors 100 times.
async fn agree_on_visitors(owner: &Owner, switch: &Owner) -> GetContract {
    let proposal = serde_json::json!({
        "title": "Visitors",
        "text": "The switch counts visitors.",
        "parties": {"owner": "owner@localhost", "switch": "switch@localhost"},
        "grants": [{"by": "owner", "to": "switch", "action": "read", "things": ["light"], "fields": ["Visitors"]}],
        "days": 1,
        "uses": 100,
    });
    let proposal: Proposal = serde_json::from_value(proposal).unwrap();
    let mut signers: Vec<(_, KeyPair)> = Vec::new();
    for party in [owner, switch].map(|party| party.client().party()) {
        let key = KeyPair::from_pkcs8(&contracts::new_key()).unwrap();
        party
            .apply(&key, [("name".into(), "a party".into())].into(), Vec::new())
            .await
            .unwrap();
        signers.push((party, key));
    }
    let contract = signers[0].0.ask(&proposal).await.unwrap();
    for (party, key) in &signers {
        party.sign(&contract, key).await.unwrap();
    }
    GetContract { id: contract.terms.id }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_of_an_owner_hold_while_the_broker_is_away() {
    let name = "the_rules_of_an_owner_hold_while_the_broker_is_away";
    if !is_inside(module_path!(), name) || Network::of(1).is_none() {
        return;
    }
    let broker = Broker::with(|config| {
        config.edge.c2s = vec!["127.0.0.1:5222".parse().unwrap()];
        (config.trust.enabled, config.trust.approve) = (true, vec!["*".to_owned()]);
    })
    .await;
    let (light, switch) = (broker.user("light").await, broker.user("switch").await);
    broker.user("owner").await;
    let with_peer = |name, peer: &BareJid| {
        let serverless = Serverless::default().peer(peer.clone()).unwrap();
        broker.options(name).serverless(serverless)
    };
    let thing = Thing::new(with_peer("light", &switch))
        .tag("KEY", "k")
        .tag("SN", "1")
        .sensor("Level", "", || 1)
        .sensor("Visitors", "", || 7)
        .control("Level", |_: i32| ())
        .control("Locked", |_: bool| ());
    let thing = thing.start().await.unwrap();
    let owner = Owner::connect(broker.options("owner")).await.unwrap();
    owner.claim(thing.label()).await.unwrap();
    let caller = Owner::connect(with_peer("switch", &light)).await.unwrap();
    let contract = agree_on_visitors(&owner, &caller).await;
    let used = async || owner.client().party().ask(&contract).await.unwrap().used;
    for action in [Action::Read, Action::Control] {
        let mut rule = Rule::new(light.clone(), action, Scope::Caller(switch.clone()), true);
        rule.partial = Some(Selection {
            names: vec!["Level".to_owned()],
            ..Selection::default()
        });
        owner.set_rule(&rule).await.unwrap();
    }
    // The thing takes requests in their order, so it has heard of both rules after this one.
    caller.set(&light, "Level", 1).await.unwrap();
    learned(thing.client(), (1, 2)).await;
    learned(caller.client(), (1, 0)).await;

    // Each read by the contract is one use, and leaves the rights for an outage alone. Learning those is none.
    thing
        .client()
        .send(Stanza::presence(PresenceType::Available, []).with_to(caller.client().jid()))
        .await
        .unwrap();
    thing.client().flush().await.unwrap();
    for _ in 0..3 {
        assert_eq!(values(caller.read(thing.client().jid(), &["Visitors"]).await), ["7"]);
    }
    assert_eq!(used().await, 3);
    assert_eq!(thing.client().link().unwrap().peers()[0].rights.len(), 2);
    assert_eq!(owner.open_questions(0).await.unwrap(), []);

    // A second device of the account is noticed, and so is the end of its key.
    let phone = Client::connect(with_peer("switch", &light).resource("phone"))
        .await
        .unwrap()
        .0;
    learned(thing.client(), (2, 2)).await;
    phone.close().await;
    let keys = caller.client().pubsub(&switch).node("urn:heronry:serverless:0");
    keys.retract(["phone"]).await.unwrap();
    learned(thing.client(), (1, 2)).await;

    let links = [thing.client(), caller.client()].map(|client| client.link().unwrap());
    broker.node.shutdown().await;
    eventually(async || links.iter().all(|link| link.is_outage())).await;
    assert_eq!(values(caller.read(&light, &[]).await), ["1"]);
    caller.set(&light, "Level", 2).await.unwrap();
    assert_eq!(
        condition(caller.set(&light, "Locked", true).await),
        Condition::Forbidden
    );

    let _broker = broker.restart().await;
    eventually(async || links.iter().all(|link| !link.is_outage())).await;
    assert_eq!(values(caller.read(&light, &["Level"]).await), ["1"]);
    learned(thing.client(), (1, 2)).await;
    assert_eq!(used().await, 3);
    owner.delete_rules(&light).await.unwrap();
    learned(thing.client(), (1, 0)).await;
}
