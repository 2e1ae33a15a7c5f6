//! A cluster with an added domain whose nodes die and start (docs/decisions/0037-tenants.md).

use heronry_broker::domains::{DomainChange, DomainState};
use heronry_mqtt::{Packet, Publish, QoS};
use heronry_node_control::Broker as _;
use heronry_proto::admin::OperateRequest;
use heronry_xmpp::jid::BareJid;
use serde_json::{Value, json};
use tonic::Code;

use super::{
    History, in_world,
    ledger::connect,
    maker::ask,
    mqtt::Link,
    net::HostId,
    plant::{APART, is_placed},
    world::{Layout, SHARDS, World},
};

const DOMAIN: &str = "acme.example";

fn play(layout: Layout, story: fn(&mut World)) {
    in_world(1, move |seed, aloud| {
        let mut world = World::of(Some(layout), seed, aloud);
        world.found();
        world.until("no shard moves", |world| world.hosts.values().all(is_placed));
        world.on_node(1, "the domain is added", |node| async move {
            let change = DomainChange::to(DOMAIN, DomainState::Added);
            node.broker.accounts.change_domain(change).await.expect("a domain");
        });
        let stored_at = world.now + 5000;
        world.until("all have stored the map", |world| world.now >= stored_at);
        story(&mut world);
        History::default()
    });
}

/// Calls an operation on [`DOMAIN`] at a node, and retries while the cluster is unavailable.
fn operate(world: &mut World, host: HostId, operation: &str, body: Option<Value>) {
    let call = OperateRequest {
        operation: operation.to_owned(),
        parameters: json!({"domain": DOMAIN}).to_string(),
        media_type: body.as_ref().map_or("", |_| "application/json").to_owned(),
        body: body.map(|body| body.to_string()).unwrap_or_default().into(),
    };
    world.on_node(host, operation, |node| async move {
        while let Err(error) = ask(node.clone(), call.clone()).await {
            assert_eq!(error.code(), Code::Unavailable, "{error}");
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    });
}

fn add_accounts(world: &mut World, names: &[&str]) {
    let account = |name: &&str| BareJid::new(Some(*name), DOMAIN).expect("an address");
    world.add_accounts(names.iter().map(account).collect());
}

/// The connection of an account of [`DOMAIN`], unless it is refused.
fn log_in(world: &mut World, edge: HostId, name: &str) -> Option<Link> {
    let account = format!("{name}@{DOMAIN}");
    world.on_devices("a login is answered", |plug| async move {
        connect(&plug, edge, &account).await.ok()
    })
}

/// Publishes retained values, each to a topic of its own, and disconnects.
fn publish(world: &mut World, mut link: Link, topics: std::ops::Range<u16>) {
    world.on_devices("the values are acknowledged", |_| async move {
        for topic in topics {
            let publish = Publish {
                qos: QoS::AtLeastOnce,
                id: 1,
                retain: true,
                topic: format!("t/{topic}").into(),
                payload: "x".into(),
                ..Publish::default()
            };
            link.write(&mut vec![Packet::Publish(publish)])
                .await
                .expect("a connection");
            assert!(matches!(link.read().await.expect("an answer")[..], [Packet::PubAck(_)]));
        }
    });
}

/// Why the first node does not show an account.
fn refusal(world: &mut World, account: &str) -> Code {
    let call = OperateRequest {
        operation: "show_account".to_owned(),
        parameters: json!({"account": account}).to_string(),
        ..OperateRequest::default()
    };
    let answer = world.on_node(1, "it answers", |node| ask(node, call));
    answer.expect_err("no account").code()
}

#[test]
fn a_node_that_has_not_read_the_domains_denies_none() {
    play(Layout::Apart { cores: 3, edges: 1 }, |world| {
        (1..=3).for_each(|core| world.host(core).crash(false));
        world.host(1).start();
        world.until("it runs", |world| world.hosts[&1].node().is_some());
        assert_eq!(refusal(world, "ann@acme.example"), Code::Unavailable);
        world.host(2).start();
        world.until("it is ready", |world| world.hosts[&1].is_open());
        assert_eq!(refusal(world, "ann@other.example"), Code::InvalidArgument);
        assert_eq!(refusal(world, "ann@acme.example"), Code::NotFound);
    });
}

#[test]
fn an_edge_learns_the_domains_without_the_first_shard() {
    const EDGE: HostId = 8;
    play(Layout::Apart { cores: 7, edges: 1 }, |world| {
        let holders = |shard: u16| {
            let holds = |node: std::sync::Arc<crate::Node>| node.groups.list().iter().any(|it| it.shard().0 == shard);
            Vec::from_iter((1..EDGE).filter(|core| world.hosts[core].node().is_some_and(holds)))
        };
        let (mut first, spared) = (holders(0), holders(SHARDS - 1));
        first.sort_by_key(|core| spared.contains(core));
        for host in [first[0], first[1], EDGE] {
            world.host(host).crash(false);
        }
        world.host(EDGE).start();
        world.until("it is ready", |world| world.hosts[&EDGE].is_open());
        let broker = &world.hosts[&EDGE].node().expect("a node").broker;
        assert_eq!(broker.leader(heronry_broker::policy::FIRST_SHARD), None);
        assert!(broker.accounts.directory.served.contains(DOMAIN));
    });
}

#[test]
fn an_edge_opens_with_a_domain_that_its_map_does_not_tell_of() {
    const EDGE: HostId = 4;
    in_world(1, |seed, aloud| {
        let mut world = World::of(Some(Layout::Apart { cores: 3, edges: 1 }), seed, aloud);
        world.found();
        world.host(EDGE).crash(false);
        world.on_node(1, "only the shards have the domain", |node| async move {
            let change = DomainChange::to(DOMAIN, DomainState::Added);
            node.broker.accounts.spread_domain(change).await.expect("a domain");
        });
        world.host(EDGE).start();
        world.until("it is ready", |world| world.hosts[&EDGE].is_open());
        let broker = &world.hosts[&EDGE].node().expect("a node").broker;
        assert!(broker.accounts.directory.served.contains(DOMAIN));
        History::default()
    });
}

#[test]
fn a_domain_is_served_at_every_node_and_at_one_that_was_away() {
    in_world(1, |seed, aloud| {
        let (mut world, here, away) = (World::of(Some(APART), seed, aloud), 4, 5);
        world.found();
        world.until("no shard moves", |world| world.hosts.values().all(is_placed));
        world.host(away).crash(false);
        operate(&mut world, 2, "add_domain", Some(json!({})));
        add_accounts(&mut world, &["ann"]);
        assert!(log_in(&mut world, here, "ann").is_some());
        world.host(1).crash(false);
        world.host(away).start();
        world.until("the edge knows the domain", |world| {
            let node = world.hosts[&away].node();
            node.is_some_and(|node| node.broker.accounts.directory.served.contains(DOMAIN))
        });
        operate(&mut world, away, "remove_domain", None);
        assert!(log_in(&mut world, here, "ann").is_none());
        History::default()
    });
}

/// Revoked certificates are announced in the same way.
#[test]
fn a_removal_is_answered_only_when_an_edge_knows_it_that_was_paused_or_is_cut_off() {
    const EDGE: HostId = 4;
    let stories: [fn(&mut World); 2] = [
        |world| {
            world.host(EDGE).stopped = Some(0);
            remove_while_unheard(world, EDGE);
        },
        |world| {
            world.network.cut(1, EDGE);
            world.network.cut(EDGE, 1);
            remove_while_unheard(world, EDGE);
        },
    ];
    stories.into_iter().for_each(|story| play(APART, story));
}

/// A revocation searches all devices only if an edge has not been told.
#[test]
fn an_announcement_misses_a_dead_edge_and_no_dead_core() {
    in_world(1, |seed, aloud| {
        let mut world = World::of(Some(APART), seed, aloud);
        world.found();
        world.until("no shard moves", |world| world.hosts.values().all(is_placed));
        for (dead, have_edges_read) in [(3, true), (5, false)] {
            world.host(dead).crash(false);
            let announced = world.on_node(1, "the announcement", |node| async move {
                node.broker.accounts.announce_domains().await.expect("an answer")
            });
            assert_eq!(announced, have_edges_read, "{dead}");
        }
        History::default()
    });
}

/// Removes the domain at the first node while its pings to an edge fail, and lets a paused edge go on a little later.
fn remove_while_unheard(world: &mut World, edge: HostId) {
    let [asked, unheard] = [1, edge].map(|host| world.hosts[&host].node().expect("a node"));
    let id = unheard.member().expect("a member").id().node;
    world.until("its pings fail", |world| {
        let _context = world.hosts[&1].runtime().expect("a process").enter();
        !asked.member().expect("a member").is_alive(id)
    });
    let removal = world.hosts[&1].runtime().expect("a process").spawn(async move {
        let change = DomainChange::to(DOMAIN, DomainState::Removing);
        asked.broker.accounts.change_domain(change).await.expect("a removal");
        unheard.broker.accounts.directory.served.contains(DOMAIN)
    });
    let later = world.now + 2000;
    world.until("the pause is over", |world| world.now >= later);
    world.host(edge).go_on();
    assert!(!world.result("the removal is answered", removal), "the edge served it");
}

#[test]
fn every_node_knows_the_usage_of_the_cluster_also_after_a_failover() {
    play(APART, |world| {
        let all_know = |world: &mut World, topics: u64| {
            world.until("all nodes know the usage", |world| {
                let nodes = world.hosts.values().filter_map(|host| host.node().zip(host.runtime()));
                nodes.into_iter().all(|(node, runtime)| {
                    let _context = runtime.enter();
                    let usage = node.broker().domain_usage(DOMAIN);
                    (usage.connections, usage.topics) == (2, topics) && usage.stored_bytes != 0
                })
            });
        };
        add_accounts(world, &["juliet", "romeo", "nurse"]);
        let _clients = ["juliet", "romeo"].map(|name| log_in(world, 4, name).expect("a connection"));
        let publisher = log_in(world, 4, "nurse").expect("a connection");
        publish(world, publisher, 0..8);
        all_know(world, 8);

        world.host(1).crash(false);
        operate(world, 5, "change_domain", Some(json!({"quotas": {"connections": 3}})));
        let free_by = world.now + 60_000;
        let publisher = loop {
            match log_in(world, 5, "nurse") {
                Some(link) => break link,
                None => assert!(world.now < free_by, "the third connection is refused"),
            }
        };
        publish(world, publisher, 8..9);
        all_know(world, 9);
    });
}
