//! Rolling upgrade: all nodes are restarted, one after another, with the next program, while XMPP and MQTT devices
//! talk.
//!
//! `HERON_OLD` names the program of the last release, from which the nodes come to this one (`make test-upgrade`),
//! or to `HERON_NEW`. Without it they go from this program to one that claims the next feature level.

use heronry_broker::levels::HIGHEST;

use crate::{
    fleet::{CORES, EDGES, Fleet, SHARDS, until},
    gateways::mqtt::{self, Flow},
};

/// What starts a node before and after its upgrade, as [`Place::through`](crate::process::Place::through) takes it.
fn starters() -> [Vec<String>; 2] {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    // The shell drops this program from the command line, and for the release a key that it would refuse.
    let named = |variable, edit: &str| {
        let script = format!(r#"shift; {edit} exec "$0" "$@""#);
        std::env::var(variable).map(|it| words(&["sh", "-c", &script, &it]))
    };
    let without_machine = r#"for it; do shift; case $it in *peer.machine=*) ;; *) set -- "$@" "$it" ;; esac; done;"#;
    match named("HERON_OLD", without_machine) {
        Ok(old) => [old, named("HERON_NEW", "").unwrap_or_default()],
        // A build with debug assertions says of itself what this names.
        Err(_) => {
            let claim = format!("NEXT_HERONRY_FEATURE_LEVEL={}", HIGHEST + 1);
            [Vec::new(), words(&["env", &claim])]
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_is_upgraded_and_only_the_devices_of_an_edge_reconnect() {
    let [old, new] = starters();
    let mut places: Vec<_> = (0..CORES + EDGES).map(|_| mqtt::place()).collect();
    for place in &mut places {
        place.through.clone_from(&old);
    }
    let mut fleet = Fleet::start_at(places);
    let level = fleet.status()["feature_level"].as_u64().unwrap();
    // The last release may be several levels behind, or none.
    let next = u64::from(HIGHEST) + u64::from(old.is_empty());
    let upgrade = |fleet: &mut Fleet, node: usize| {
        fleet.end(node, "TERM").ok();
        fleet.nodes[node].place.through.clone_from(&new);
        fleet.restart(node);
        until("it says that it knows more", || {
            fleet.member(node)["feature_level"] == next
        });
    };
    let load = fleet.load(16).await;
    let mut flow = Flow::start(&fleet, "mqtt_roaming.py", &["d0", "d1", "d2", "d3"]);
    load.goes_on(20).await;
    flow.goes_on();
    for core in 0..CORES {
        load.longest();
        upgrade(&mut fleet, core);
        // The next may go when this one has all it had.
        fleet.holds(core, SHARDS);
        fleet.are_healthy(&[core, CORES]);
        load.catches_up().await;
        flow.goes_on();
        eprintln!("core {core} upgraded: the longest wait was {:?}", load.longest());
    }
    assert_eq!(load.seen().lost, 0, "no edge was restarted yet");
    // Cores that know more, and edges that do not.
    load.goes_on(20).await;
    if next > level {
        let held = fleet.nodes[0].place.run(&["cluster", "upgrade"]);
        assert_eq!(held.code, Some(12), "{held:?}");
    }
    for edge in CORES..CORES + EDGES {
        upgrade(&mut fleet, edge);
        load.catches_up().await;
        flow.goes_on();
        eprintln!("edge {edge} upgraded: the longest wait was {:?}", load.longest());
    }
    assert_eq!(fleet.status()["feature_level"], level, "nobody has asked for more");
    let raised = fleet.run(&["cluster", "upgrade"]).stdout;
    let expected = format!("at feature level {level}, and is at {next} now\n");
    assert_eq!(raised.ends_with(&expected), next > level, "{raised}");
    until("it is known", || fleet.status()["feature_level"] == next);
    until("every node has named its machine", || {
        (0..CORES + EDGES).all(|node| fleet.member(node)["machine"] != "")
    });
    load.goes_on(10).await;
    flow.goes_on();
    flow.judge();
    let (seen, _) = load.judge().await;
    // Half of the devices were at the first, and all at the other when its turn came.
    assert_eq!((seen.lost, seen.resumed, seen.begun_anew), (24, 24, 0), "{seen:?}");
    assert_eq!(seen.refused, 0, "{seen:?}");
}
