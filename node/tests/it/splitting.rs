//! `heronry cluster split`: what the command and the configuration say, and what devices and backups keep.

use std::time::Duration;

use heronry_loadtest::steady::Plan;
use serde_json::{Value, json};

use crate::{
    backup,
    fleet::{CORES, EDGES, Fleet, Load, SHARDS, until},
    gateways::mqtt::{self, Flow},
    process::Place,
};

fn split(place: &Place, arguments: &[&str]) -> String {
    place.run(&[&["cluster", "split"], arguments].concat()).ok().stdout
}

#[test]
fn a_number_that_no_split_gives_is_12_with_those_that_one_does() {
    let place = Place::new().with(&["--set=limits.group.shards=3"]);
    let _broker = place.start();
    for (shards, sentence) in [
        (
            "2",
            "the cluster has 3 shards, and a split cannot make fewer: for that, restore a backup into a new cluster",
        ),
        (
            "16",
            "a split doubles the 3 shards once or several times, which does not give 16: the nearest are 12 and 24",
        ),
        (
            "100000",
            "100000 shards are too many: a split doubles the 3 shards up to 1024, so 768 are the most",
        ),
    ] {
        let refused = place.run(&["cluster", "split", "--shards", shards]);
        assert_eq!(refused.code, Some(12), "{refused:?}");
        assert_eq!(refused.sentence(place.directory.path()), sentence);
    }
    assert_eq!(place.run(&["cluster", "split"]).code, Some(2));
    assert_eq!(split(&place, &["--shards=3"]), "the cluster has 3 shards already\n");
    assert_eq!(
        split(&place, &["--cancel"]),
        "no split is under way: the cluster has 3 shards\n"
    );
}

#[test]
fn a_lone_node_splits_twice_and_starts_again_with_the_number_of_its_founding() {
    let place = Place::new().with(&["--set=limits.group.shards=2"]);
    let broker = place.start();
    place
        .run(&["user", "add", "juliet@localhost", "--password=wherefore"])
        .ok();
    assert_eq!(split(&place, &["--shards=4"]), "the cluster has 4 shards now\n");
    assert_eq!(split(&place, &["--shards=4"]), "the cluster has 4 shards already\n");
    let said: Value = serde_json::from_str(&split(&place, &["--shards=8", "--json"])).unwrap();
    assert_eq!(said, json!({"shards": 8, "founded": 2, "split": null, "advice": null}));
    broker.end_with("TERM", Duration::from_secs(60)).ok();

    let mut changed = place.command(&["run"]);
    let changed = crate::process::ended(changed.arg("--set=limits.group.shards=8").output().unwrap());
    let sentence = changed.sentence(place.directory.path());
    assert!(
        sentence.ends_with("set limits.group.shards to 2, also after `heronry cluster split`, which makes more"),
        "{sentence}"
    );

    let _broker = place.start();
    let status: Value = serde_json::from_str(&place.run(&["status", "--json"]).stdout).unwrap();
    assert_eq!(status["sharding"], said);
    assert!(place.run(&["user", "list"]).ok().stdout.contains("juliet@localhost"));
}

#[test]
fn five_cores_are_advised_to_split_and_share_the_successors_without_another_command() {
    let mut fleet = Fleet::start();
    let cores = [0, 1, 2, fleet.join(Place::new()), fleet.join(Place::new())];
    let advice = "advice    5 cores cannot share 16 shards evenly: `heronry cluster split --shards 32` makes more\n";
    until("a healthy node advises a split", || {
        fleet.run(&["status"]).stdout.contains(advice)
    });
    assert!(fleet.run(&["cluster", "status"]).stdout.contains(advice));
    fleet.run(&["cluster", "split", "--shards=32"]);
    // The metadata group counts for the share of its leader.
    until("each core leads its share", || {
        cores.iter().all(|core| (5..=7).contains(&fleet.shards(*core).0))
    });
    assert_eq!(fleet.status()["sharding"]["advice"], Value::Null);
}

/// Splits while XMPP devices and MQTT clients talk at these edges, and fails if one of them notices more than a wait.
async fn split_under_load(edges: [&Place; EDGES], shards: usize) {
    let users = ["tybalt", "paris", "benvolio"];
    backup::populate(edges[0]).await;
    mqtt::add_users(edges[0], &users);
    let load = Load::start(edges, 8, Plan::default(), |import| edges[0].run(import).ok()).await;
    let mut flow = Flow::between(edges, "mqtt_load.py", &users);
    load.goes_on(10).await;
    flow.goes_on();
    let said = split(edges[0], &[&format!("--shards={shards}")]);
    assert_eq!(said, format!("the cluster has {shards} shards now\n"));
    load.catches_up().await;
    flow.goes_on();
    flow.judge();
    load.judge_unnoticed().await;
}

/// Backs a split cluster up, and finds its accounts and messages in it and in a new node with five shards.
async fn restores_into_five_shards(place: &Place, shards: usize) {
    let directory = place.directory.path().join("backup").display().to_string();
    let made: Value = serde_json::from_str(&place.run(&["backup", &directory, "--json"]).ok().stdout).unwrap();
    assert_eq!(made["shards"], shards);
    let other = Place::new().with(&["--set=limits.group.shards=5"]);
    let _broker = other.start();
    other.run(&["restore", &directory]).ok();
    let [before, after] = [place, &other].map(|place| place.run(&["user", "list"]).ok().stdout);
    assert_eq!(before, after);
    backup::check(&other).await;
    backup::check(place).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_splits_under_load_starts_again_and_is_restored() {
    let place = mqtt::place().with(&["--set=limits.group.shards=2"]);
    let broker = place.start();
    split_under_load([&place; EDGES], 8).await;
    broker.end_with("KILL", Duration::from_secs(60));
    let _broker = place.start();
    restores_into_five_shards(&place, 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_cores_split_under_load_start_again_and_are_restored() {
    let mut fleet = Fleet::start_at((0..CORES + EDGES).map(|_| mqtt::place()).collect());
    split_under_load(fleet.edges(), 2 * SHARDS).await;
    for node in 0..=CORES {
        fleet.end(node, "KILL");
        fleet.restart(node);
    }
    (0..CORES).for_each(|core| fleet.holds(core, 2 * SHARDS));
    // Leaders move back to the restarted cores, and a command that meets such a move says "try again".
    fleet.are_healthy(&[0, 1, 2, CORES]);
    restores_into_five_shards(fleet.edges()[0], 2 * SHARDS).await;
}
