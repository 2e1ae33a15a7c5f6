//! Splits while MQTT clients and XMPP devices talk, without a fault and with a death in each phase
//! (docs/decisions/0043-split.md).

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::FutureExt as _;
use heronry_broker::{
    domains::{DomainChange, DomainState, DomainStep},
    link::ShardId,
    shard::{Administer, Administered},
    split::{Action, Phase, Step},
};
use heronry_cluster::map::Stage;
use heronry_node_control::{Broker as _, BrokerError, SessionCursor, UserFilter};
use heronry_xmpp::jid::BareJid;
use tokio::task::JoinHandle;

use super::{
    super::Node,
    device::keys,
    host::Host,
    net::HostId,
    plant::{APART, Plant, play},
    world::{Layout, SHARDS, World},
};

/// Milliseconds for which a split without a fault may hold a message up.
const STALL_MAX: u64 = 2_000;

/// The edge that operators ask, and that is killed.
const EDGE: HostId = 4;

/// What a split has reached.
#[derive(Clone, Copy, Debug)]
enum Moment {
    Copying,
    Draining,
    Sealed,
    Decided,
    /// A core has the group of a successor.
    Cut,
}

impl Moment {
    const ALL: [Self; 5] = [Self::Copying, Self::Draining, Self::Sealed, Self::Decided, Self::Cut];
}

/// Starts an operator's task at a node.
fn spawn_at<F>(world: &World, host: HostId, task: impl FnOnce(Arc<Node>) -> F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let host = &world.hosts[&host];
    let (node, runtime) = host.node().zip(host.runtime()).expect("a process");
    runtime.spawn(task(node))
}

fn result_of<T>(world: &mut World, task: JoinHandle<T>) -> T {
    world.until("the operator has an answer", |_| task.is_finished());
    task.now_or_never().expect("its end").expect("no panic")
}

/// Begins to double the shards, and runs the world up to that moment, or just past it.
fn split_until(world: &mut World, moment: Moment) {
    let is_reached = Arc::new(AtomicBool::new(false));
    let awaited = match moment {
        Moment::Draining => &[Phase::Draining, Phase::Sealed][..],
        Moment::Sealed => &[Phase::Sealed][..],
        Moment::Copying | Moment::Decided | Moment::Cut => &[][..],
    };
    // Each core asks, so that the leader's answer takes no time.
    let watch = |core| {
        let is_reached = Arc::clone(&is_reached);
        spawn_at(world, core, move |node| async move {
            let look = Administer::Split(Step {
                action: Action::Look,
                shards: 2 * SHARDS,
                attempt: 0,
            });
            loop {
                if let Ok(Administered::Split(at)) = node.broker().ask_shard(ShardId(0), look.clone()).await {
                    is_reached.fetch_or(awaited.contains(&at.phase), Ordering::AcqRel);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
    };
    let watchers: [JoinHandle<()>; 3] = [1, 2, 3].map(watch);
    world.split(2 * SHARDS);
    world.until(&format!("the split is {moment:?}"), |world| {
        let has = |host: &Host| {
            let Some(map) = host.map() else { return false };
            match moment {
                Moment::Copying => map.split().is_some(),
                Moment::Draining | Moment::Sealed => is_reached.load(Ordering::Acquire),
                Moment::Decided => map.split().is_some_and(|split| split.stage == Stage::Decided),
                Moment::Cut => (host.node()).is_some_and(|node| node.groups.list().len() > usize::from(SHARDS) + 1),
            }
        };
        world.hosts.values().any(has)
    });
    watchers.iter().for_each(JoinHandle::abort);
}

/// Whether every node has heard that the cluster has so many shards, and knows their leaders.
fn has_split(world: &World, shards: u16) -> bool {
    world.hosts.values().all(|host| {
        let has_ended = (host.map()).is_some_and(|map| map.split().is_none() && map.shards_now() == shards);
        has_ended && host.node().is_some_and(|node| node.broker.all_led())
    })
}

/// Splits, and gives the longest time that a publish took to all subscribers meanwhile, in milliseconds.
fn stall_of_split(plant: &mut Plant, shards: u16) -> u64 {
    let (mut under_way, mut longest) = (VecDeque::<(u64, Vec<u16>)>::new(), 0);
    let (begun, mut ends) = (plant.world.now, None);
    plant.world.split(shards);
    while ends.is_none_or(|ends| plant.world.now < ends) {
        plant.world.step();
        let (now, clients) = (plant.world.now, &plant.clients);
        assert!(now - begun < 60_000, "the split does not end");
        under_way.push_back((now, clients.iter().map(|client| client.seen().published).collect()));
        let has_arrived = |(_, published): &mut (u64, Vec<u16>)| {
            clients.iter().all(|client| {
                let seen = client.seen();
                let from = |name: &String| seen.received.get(name).map_or(0, Vec::len);
                (clients.iter().zip(&*published)).all(|(sender, last)| from(&sender.name) >= usize::from(*last))
            })
        };
        while under_way.pop_front_if(has_arrived).is_some() {}
        longest = longest.max(under_way.front().map_or(0, |(since, _)| now - since));
        ends = ends.or_else(|| has_split(&plant.world, shards).then_some(now + STALL_MAX));
    }
    longest
}

/// Plays a split for each moment, in which the chosen process dies then and comes back after a while.
fn survives_the_death_of(victim: fn(&World) -> HostId) {
    for moment in Moment::ALL {
        play(APART, move |plant| {
            split_until(&mut plant.world, moment);
            let victim = victim(&plant.world);
            plant.world.say(&format!("{victim} is killed"));
            plant.world.hosts.get_mut(&victim).expect("a machine").crash(false);
            let dead = plant.clients.extract_if(.., |client| client.edge == victim);
            plant.dead = dead.map(|client| client.name).collect();
            plant.pass(4_000);
            plant.world.hosts.get_mut(&victim).expect("a machine").start();
            plant
                .world
                .until("the split has ended", |world| has_split(world, 2 * SHARDS));
            plant.flows_after(5_000);
        });
    }
}

fn coordinator(world: &World) -> HostId {
    let coordinates = |host: &&Host| {
        let _context = host.runtime().map(tokio::runtime::Runtime::enter);
        let member = host.node().and_then(|node| node.member());
        member.is_some_and(|member| member.metadata_term().is_some())
    };
    world.hosts.values().find(coordinates).expect("a coordinator").number
}

#[test]
fn a_split_holds_no_message_up_for_more_than_two_seconds() {
    for layout in [APART, Layout::Together] {
        play(layout, |plant| {
            for shards in [2 * SHARDS, 8 * SHARDS] {
                let stall = stall_of_split(plant, shards);
                plant.world.say(&format!("{shards} shards after a stall of {stall} ms"));
                assert!(stall <= STALL_MAX, "{stall} ms for {shards} shards");
                plant.flows_after(3_000);
            }
        });
    }
}

#[test]
fn the_coordinator_may_die_at_any_moment() {
    survives_the_death_of(coordinator);
}

#[test]
fn the_leader_of_a_shard_may_die_at_any_moment() {
    survives_the_death_of(|world| {
        let router = Arc::clone(&world.hosts[&EDGE].node().expect("an edge").broker.router);
        let leaders = (0..SHARDS).filter_map(|shard| router.leader(ShardId(shard)));
        let mut leaders = leaders.map(|node| HostId::try_from(node.0).expect("a machine"));
        leaders.find(|core| *core != coordinator(world)).expect("another core")
    });
}

#[test]
fn an_edge_may_die_at_any_moment() {
    survives_the_death_of(|_| EDGE);
}

#[test]
fn requests_of_operators_wait_for_the_successors_and_a_former_cursor_is_refused() {
    play(APART, |plant| {
        let world = &mut plant.world;
        let late = |number| BareJid::parse(&format!("late{number}@localhost")).expect("an address");
        split_until(world, Moment::Sealed);
        let adding = spawn_at(world, EDGE, move |node| async move {
            let (broker, keys) = (node.broker(), keys().server_side());
            let add = |number| broker.user_add(late(number), vec![keys.clone()]);
            futures::future::try_join_all((0..24).map(add)).await.map(drop)
        });
        let spreading = spawn_at(world, EDGE, |node| async move {
            let change = DomainChange::to("verona.example", DomainState::Added);
            node.broker().domain_change(change).await.map(drop)
        });
        assert_eq!(result_of(world, adding), Ok(()));
        assert_eq!(result_of(world, spreading), Ok(()));
        world.until("the split has ended", |world| has_split(world, 2 * SHARDS));

        let looking = spawn_at(world, EDGE, |node| async move {
            let broker = node.broker();
            for shard in (0..2 * SHARDS).map(ShardId) {
                let list = Administer::Domain(DomainStep::List(String::new()).into());
                let Ok(Administered::Domains(found)) = broker.ask_shard(shard, list).await else {
                    panic!("{shard:?} does not answer");
                };
                assert!(found.rows.iter().any(|row| row.name == "verona.example"), "{shard:?}");
            }
            let filter = UserFilter {
                domain: String::new(),
                prefix: "late".to_owned(),
            };
            let listed = broker.user_list(filter, None, 100).await.expect("a list");
            assert_eq!(listed.accounts.len(), 24);
            let former = SessionCursor { shard: 1, from: 0 };
            broker.session_list(None, Some(former)).await.map(drop)
        });
        assert_eq!(result_of(world, looking), Err(BrokerError::Split));
    });
}
