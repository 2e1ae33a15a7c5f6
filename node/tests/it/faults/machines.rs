//! Nodes share a machine.

use std::net::SocketAddr;

use serde_json::Value;

use crate::{
    admission::Stranger,
    backup::cluster,
    fleet::{CORES, EDGES, Fleet, until},
    process::{PATIENCE, Place},
};

const ENABLE: &str = "<enable xmlns='urn:xmpp:sm:3' resume='true'/>";

fn json(place: &Place, command: &[&str]) -> Value {
    serde_json::from_str(&place.run(&[command, &["--json"]].concat()).stdout).unwrap()
}

#[test]
fn a_new_cluster_is_ready_once_it_is_replicated_and_warns_of_the_machine_that_it_detects() {
    let (mut places, mut brokers) = cluster(CORES, &["--set=peer.machine="]);
    until("it is ready", || places[0].run(&["probe", "readyz"]).code == Some(0));
    for shard in json(&places[0], &["cluster", "shards"]).as_array().unwrap() {
        assert!(shard["voters"].as_array().unwrap().len() > 1, "{shard}");
    }
    let nodes = json(&places[0], &["cluster", "status"])["nodes"].clone();
    let warning = format!(
        "warning   the death of machine {} would cost the majority of all 16 shards and the metadata group",
        nodes[0]["machine"].as_str().unwrap()
    );
    until("it is healthy, and warns", || {
        let status = places[0].run(&["status"]);
        status.code == Some(0) && status.stdout.contains(&warning)
    });
    for place in &mut places[1..] {
        brokers.remove(1).end_with("TERM", PATIENCE).ok();
        place.flags.push(format!("--set=peer.machine=other-{}", place.ip));
        brokers.push(place.start());
    }
    until("the warning is gone", || {
        let status = json(&places[0], &["status"]);
        status["warnings"].as_array().unwrap().is_empty()
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_with_an_edge_and_a_core_takes_no_acknowledged_message_with_it() {
    // Enough for some to be led by each core.
    const DEVICES: usize = 18;
    const DYING: [usize; 2] = [0, CORES];
    let place = |node| match DYING.contains(&node) {
        true => Place::new().with(&["--set=peer.machine=first"]),
        false => Place::new(),
    };
    let mut fleet = Fleet::start_at((0..CORES + EDGES).map(place).collect());
    let [dying, surviving] = fleet.edges().map(|edge| SocketAddr::from((edge.ip, 5222)));
    let users = Vec::from_iter((0..DEVICES).map(|device| format!("d{device}")));
    for user in users.iter().map(String::as_str).chain(["sender"]) {
        fleet.run(&["user", "add", user, "--password", user]);
    }
    let mut sender = Stranger::enter(surviving, "sender").await;
    sender.say(ENABLE).await;
    // No device confirms its message, as if that were still on its way.
    let mut devices = Vec::new();
    for user in &users {
        let mut device = Stranger::enter(dying, user).await;
        device.say(&format!("{ENABLE}<presence/>")).await;
        device.until("<enabled ").await;
        let enabled = format!(" {}", device.until("<presence").await);
        let id = enabled.split_once(" id='").unwrap().1.split_once('\'').unwrap().0;
        devices.push((user, id.to_owned(), device));
        let message = format!("<message type='chat' to='{user}@localhost'><body>close the valve</body></message>");
        sender.say(&message).await;
    }
    sender.say("<r xmlns='urn:xmpp:sm:3'/>").await;
    sender.until(&format!("h='{DEVICES}'")).await;

    // Neither outlives the other.
    for node in DYING {
        fleet.signal(node, "STOP");
    }
    for node in DYING {
        fleet.end(node, "KILL");
    }
    fleet.spread_over(&[1, 2]);
    for (user, id, _) in devices {
        let mut device = Stranger::authenticate(surviving, user).await;
        let resume = format!("<resume xmlns='urn:xmpp:sm:3' h='0' previd='{id}'/>");
        device.say(&resume).await;
        let answer = device.until(">").await;
        assert!(answer.contains("<resumed "), "{user}: {answer}");
        device.until("close the valve").await;
    }
}
