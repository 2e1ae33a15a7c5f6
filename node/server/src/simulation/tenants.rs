//! Nodes that start while shards are down, in a cluster with an added domain (docs/decisions/0037-tenants.md).

use heronry_broker::domains::{DomainChange, DomainState};
use heronry_proto::admin::OperateRequest;
use serde_json::json;
use tonic::Code;

use super::{
    History, in_world,
    maker::ask,
    net::HostId,
    plant::is_placed,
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
