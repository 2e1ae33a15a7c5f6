//! Plant: a world whose MQTT clients keep their first connection, for the stories of `cuts.rs` and `splits.rs`.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use heronry_cluster::Leadership;
use heronry_loadtest::history::check;
use heronry_node_runtime::health::Kind;
use heronry_xmpp::jid::BareJid;

use super::{
    host::Host,
    in_world,
    mqtt::MqttClient,
    world::{Layout, World},
};

/// Milliseconds in which a publish reaches all subscribers while traffic flows.
const UNDER_WAY: u64 = 1_500;

/// MQTT clients of a world: enough for every edge to have sessions in every shard.
const CLIENTS: usize = 8;

pub(super) const APART: Layout = Layout::Apart { cores: 3, edges: 2 };

/// A world with MQTT clients.
pub(super) struct Plant {
    pub(super) world: World,
    pub(super) clients: Vec<MqttClient>,
    /// The names of clients that have died with their edge, in order. Their wills are expected.
    pub(super) dead: Vec<String>,
    pub(super) is_publishing: Arc<AtomicBool>,
}

/// Plays a story in a cluster that is well, and judges what its XMPP devices saw.
pub(super) fn play(layout: Layout, story: impl FnOnce(&mut Plant) + Send + 'static) {
    let history = in_world(1, move |seed, aloud| {
        let mut plant = Plant::start(World::of(Some(layout), seed, aloud));
        story(&mut plant);
        plant.is_publishing.store(false, Ordering::Release);
        plant.world.end()
    });
    assert_eq!(check(&history), []);
}

impl Plant {
    fn start(mut world: World) -> Self {
        world.found();
        world.until("no shard moves", |world| world.hosts.values().all(is_placed));
        world.people(0);
        let clients = world.edges().into_iter().cycle().take(CLIENTS).enumerate();
        let clients: Vec<_> = clients
            .map(|(number, edge)| MqttClient::new(format!("meter{number}"), edge))
            .collect();
        let account = |client: &MqttClient| BareJid::new(Some(&client.name), "localhost").expect("an address");
        world.add_accounts(clients.iter().map(account).collect());
        let begun = Arc::new(AtomicBool::new(false));
        for client in &clients {
            let begun = Arc::clone(&begun);
            world.spawn(|plug| client.clone().run(plug, move || begun.load(Ordering::Acquire)));
        }
        world.until("all have subscribed", |_| {
            clients.iter().all(|client| client.seen().is_subscribed)
        });
        begun.store(true, Ordering::Release);
        let mut plant = Self {
            world,
            clients,
            dead: Vec::new(),
            is_publishing: begun,
        };
        plant.flows_after(3_000);
        plant
    }

    pub(super) fn pass(&mut self, millis: u64) {
        let until = self.world.now + millis;
        while self.world.now < until {
            self.world.step();
        }
    }

    /// Lets the time pass. By its end every client has all but the latest publishes, once and in their order, and has
    /// noticed nothing.
    #[track_caller]
    pub(super) fn flows_after(&mut self, millis: u64) {
        self.pass(millis - UNDER_WAY);
        let published: Vec<u16> = self.clients.iter().map(|client| client.seen().published).collect();
        self.pass(UNDER_WAY);
        for (client, own) in self.clients.iter().zip(&published) {
            let (seen, name) = (client.seen(), &client.name);
            let mut wills = seen.wills.clone();
            wills.sort();
            assert_eq!((&seen.troubles, &wills), (&vec![], &self.dead), "{name}");
            assert_eq!(up_to(&seen.acknowledged, *own), Vec::from_iter(1..=*own), "{name}");
            for (publisher, last) in self.clients.iter().zip(&published) {
                let received = seen.received.get(&publisher.name).map_or(&[][..], Vec::as_slice);
                let what = format!("from {} to {name}", publisher.name);
                assert_eq!(up_to(received, *last), Vec::from_iter(1..=*last), "{what}");
            }
        }
    }
}

/// The numbers up to `last`, as they came.
fn up_to(numbers: &[u16], last: u16) -> Vec<u16> {
    numbers.iter().copied().filter(|number| *number <= last).collect()
}

/// What a node's health says of that kind.
pub(super) fn problems(host: &Host, kind: Kind) -> Vec<String> {
    let (node, runtime) = host.node().zip(host.runtime()).expect("a process");
    let _context = runtime.enter();
    let problems = node.broker.verdict().problems.into_iter();
    let of_kind = problems.filter(|problem| problem.kind == kind);
    of_kind.map(|problem| problem.sentence).collect()
}

/// Whether no shard of a node has to move.
pub(super) fn is_placed(host: &Host) -> bool {
    leads_as_planned(host) && problems(host, Kind::FewReplicas).is_empty()
}

/// Whether every shard has the voters that the map wants, and the node leads those that it should.
fn leads_as_planned(host: &Host) -> bool {
    let member = host.node().and_then(|node| node.member()).expect("a member");
    let map = member.map().borrow().clone().expect("a map");
    map.shards.iter().all(|(shard, placement)| {
        let leads = member.groups().group(*shard).map(|group| *group.leadership().borrow());
        let should = placement.preferred_leader() == Some(member.id().node);
        let is_placed = placement.voters() == placement.target.iter().copied().collect();
        is_placed && should == matches!(leads, Some(Leadership::Leader { .. }))
    })
}
