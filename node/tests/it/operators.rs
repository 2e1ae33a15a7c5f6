//! `heronry cluster …`: a cluster of one, and a node that waits for one.

use std::{
    fs,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::{
    load::{self, Load},
    process::{Ended, PATIENCE, Place},
};

fn json(ended: Ended) -> Value {
    serde_json::from_str(&ended.ok().stdout).unwrap()
}

/// Runs a command again until what it prints is as it should be.
#[track_caller]
fn until(place: &Place, arguments: &[&str], holds: impl Fn(&Ended) -> bool) -> Ended {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let ended = place.run(arguments);
        if holds(&ended) {
            return ended;
        }
        assert!(Instant::now() < deadline, "{arguments:?}: {ended:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_node_alone_is_a_cluster_whose_status_is_told() {
    let place = Place::new();
    let _broker = place.start();
    let status = json(place.run(&["cluster", "status", "--json"]));
    assert_eq!(status["member"], true);
    assert_eq!(status["without_leader"], serde_json::json!([]));
    let nodes = status["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 1);
    assert_eq!(
        (&nodes[0]["state"], &nodes[0]["alive"]),
        (&"active".into(), &true.into())
    );
    assert_eq!(nodes[0]["node"], status["node"]);
    let node = status["node"].as_str().unwrap();

    let shards = json(place.run(&["cluster", "shards", "--json"]));
    let shards = shards.as_array().unwrap();
    assert_eq!(nodes[0]["replicas"], shards.len());
    assert_eq!(nodes[0]["leaderships"], shards.len());
    assert!(shards.iter().all(|shard| shard["leader"] == node), "{shards:?}");
    assert_eq!(shards.last().unwrap()["shard"], "metadata");

    let text = place.run(&["cluster", "status"]).ok().stdout;
    assert!(text.contains(node) && text.contains("to do     nothing\n"), "{text}");
    let text = place.run(&["cluster", "shards"]).ok().stdout;
    assert_eq!(text.lines().count(), shards.len() + 1, "{text}");

    let again = place.run(&["cluster", "init"]).ok().stdout;
    assert!(
        again.starts_with("this node is a member of cluster heronry ("),
        "{again}"
    );
    place.run(&["cluster", "rebalance"]).ok();
}

#[test]
fn a_rebalance_replaces_always_with_once() {
    let place = Place::new();
    let _broker = place.start();
    place.run(&["cluster", "set", "rebalance", "always"]).ok();
    place.run(&["cluster", "rebalance"]).ok();
    let settings = json(place.run(&["cluster", "settings", "--json"]));
    // `once` becomes `off` as soon as the cluster is balanced.
    assert!(
        settings["rebalance"] == "once" || settings["rebalance"] == "off",
        "{settings}"
    );
}

#[test]
fn what_would_stop_the_cluster_is_12_with_what_would_come_of_it() {
    let place = Place::new();
    let _broker = place.start();
    let dir = place.directory.path();
    let status = json(place.run(&["cluster", "status", "--json"]));
    let node = status["node"].as_str().unwrap();
    let drained = place.run(&["cluster", "drain", node]);
    assert_eq!(drained.code, Some(12), "{drained:?}");
    let sentence = drained.sentence(dir);
    assert!(
        sentence.starts_with(&format!("node {node} cannot be drained at present: ")),
        "{sentence}"
    );
    // As much of the id as is needed is enough, and the sentence has all of it.
    let evicted = place.run(&["cluster", "evict", &node[..4]]);
    assert_eq!(evicted.code, Some(12), "{evicted:?}");
    let sentence = evicted.sentence(dir);
    assert!(
        sentence.starts_with(&format!("node {node} was not evicted: ")) && sentence.contains("no live voter at all"),
        "{sentence}"
    );
    for command in ["drain", "evict"] {
        let unknown = place.run(&["cluster", command, "nobody:1"]);
        assert_eq!(
            (unknown.code, unknown.sentence(dir)),
            (
                Some(12),
                format!("no node of the cluster has the id or the address \"nobody:1\"; members are {node}")
            )
        );
    }
    let status = json(place.run(&["cluster", "status", "--json"]));
    assert_eq!(status["nodes"][0]["state"], "active");
}

#[test]
fn without_a_broker_it_is_10_and_without_a_node_2() {
    let place = Place::new();
    for arguments in [
        &["cluster", "status"][..],
        &["cluster", "shards", "--json"],
        &["cluster", "init"],
        &["cluster", "drain", "a"],
        &["cluster", "evict", "a", "--force"],
        &["cluster", "rebalance"],
    ] {
        assert_eq!(place.run(arguments).code, Some(10), "{arguments:?}");
    }
    for arguments in [&["cluster", "drain"][..], &["cluster", "evict"], &["cluster"]] {
        assert_eq!(place.run(arguments).code, Some(2), "{arguments:?}");
    }
}

/// A broker that may never serve; killed when dropped.
struct Waiting(Child);

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_node_whose_seeds_do_not_answer_waits_until_a_cluster_is_founded() {
    let place = Place::new();
    let ip = place.ip;
    let place = place.with(&[
        &format!("--set=peer.listen={ip}:5269"),
        &format!("--set=peer.seeds={ip}:1"),
    ]);
    let dir = place.directory.path();
    let out = dir.join("out");
    let mut command = place.command(&["run"]);
    command.stdout(fs::File::create(&out).unwrap()).stderr(Stdio::null());
    let _broker = Waiting(command.spawn().unwrap());
    let ready = || fs::read_to_string(&out).unwrap().starts_with("heronry: ready");

    let waits = format!("waiting to be let into cluster \"heronry\": {ip}:1 ");
    let status = until(&place, &["cluster", "status", "--json"], |ended| {
        ended.code == Some(0) && ended.stdout.contains("run `heronry cluster init` at one node")
    });
    let status = json(status);
    assert_eq!(status["member"], false);
    let sentence = status["waits_for"].as_str().unwrap();
    assert!(sentence.starts_with(&waits), "{sentence}");
    let degraded = place.run(&["status"]);
    assert_eq!(degraded.code, Some(1), "{degraded:?}");
    assert!(degraded.stdout.contains(&waits), "{degraded:?}");
    for arguments in [
        &["cluster", "shards"][..],
        &["cluster", "drain", "0"],
        &["cluster", "evict", "0"],
        &["cluster", "rebalance"],
    ] {
        let refused = place.run(arguments);
        assert_eq!(refused.code, Some(12), "{refused:?}");
        let sentence = refused.sentence(dir);
        assert!(
            sentence.starts_with(&format!("this node belongs to no cluster yet: {waits}")),
            "{sentence}"
        );
    }
    assert!(!ready());

    let founded = place.run(&["cluster", "init"]).ok().stdout;
    assert!(founded.starts_with("cluster heronry ("), "{founded}");
    assert!(founded.ends_with(") begins at this node\n"), "{founded}");
    until(&place, &["status"], |ended| ended.code == Some(0));
    until(&place, &["cluster", "status"], |_| ready());
    let status = json(place.run(&["cluster", "status", "--json"]));
    assert_eq!(status["nodes"][0]["address"], format!("{ip}:5269"));
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_listed_and_ended() {
    let place = Place::new();
    let _broker = place.start();
    load::accounts(&place);
    let load = Load::begin(&place).await;
    let all = json(place.run(&["session", "list", "--json"]));
    let all = all.as_array().unwrap();
    assert_eq!(all.len(), 2, "{all:?}");
    let node = json(place.run(&["cluster", "status", "--json"]))["node"].clone();
    for session in all {
        assert_eq!(
            (&session["node"], &session["priority"]),
            (&node, &0.into()),
            "{session}"
        );
        assert_eq!(session["detached_since"], Value::Null);
    }
    let juliet = json(place.run(&["session", "list", "juliet@localhost", "--json"]));
    let juliet = juliet[0]["jid"].as_str().unwrap().to_owned();
    let text = place.run(&["session", "list", "juliet@localhost"]).ok().stdout;
    assert!(text.starts_with(&format!("{juliet}  connected  node ")), "{text}");

    let ended = place.run(&["session", "end", &juliet, "romeo@localhost"]).ok().stdout;
    assert_eq!(ended, format!("{juliet}: 1 ended\nromeo@localhost: 1 ended\n"));
    assert_eq!(json(place.run(&["session", "list", "--json"])), serde_json::json!([]));
    let again = place.run(&["session", "end", &juliet]);
    assert_eq!((again.code, again.stdout.as_str()), (Some(12), ""), "{again:?}");
    assert!(again.stderr.contains("there is no session"), "{again:?}");
    drop(load);
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_messages_are_counted_and_dropped() {
    let place = Place::new();
    let _broker = place.start();
    load::accounts(&place);
    let mut load = Load::begin(&place).await;
    load.writes_to_nurse(3).await;
    let stored = until(&place, &["messages", "nurse@localhost", "--json"], |ended| {
        serde_json::from_str::<Value>(&ended.stdout).is_ok_and(|stored| stored["messages"] == 3)
    });
    assert!(serde_json::from_str::<Value>(&stored.stdout).unwrap()["bytes"].as_u64() > Some(100));
    let dropped = place.run(&["messages", "nurse@localhost", "--drop"]).ok().stdout;
    assert!(
        dropped.starts_with("nurse@localhost: 3 messages dropped, "),
        "{dropped}"
    );
    let left = place.run(&["messages", "nurse@localhost"]).ok().stdout;
    assert_eq!(left, "nurse@localhost: 0 messages stored, 0 bytes\n");
    assert_eq!(place.run(&["messages", "nobody@localhost"]).code, Some(12));
    // Whoever comes later gets what is sent from then on.
    load.some().await;
    load.end().await;
}

#[test]
fn what_is_logged_changes_while_the_broker_runs_and_it_stops_when_it_is_told() {
    let place = Place::new().with(&["--set=log.filter=warn"]);
    let broker = place.start();
    assert_eq!(place.run(&["log"]).ok().stdout, "warn\n");
    place
        .run(&["user", "add", "juliet@localhost", "--password", "quiet"])
        .ok();
    assert_eq!(place.run(&["log", "warn,audit=info"]).ok().stdout, "warn,audit=info\n");
    place
        .run(&["user", "add", "romeo@localhost", "--password", "heard"])
        .ok();
    let wrong = place.run(&["log", "loud,="]);
    assert_eq!(wrong.code, Some(12), "{wrong:?}");
    assert_eq!(place.run(&["log"]).ok().stdout, "warn,audit=info\n");
    assert_eq!(place.run(&["probe"]).ok().stdout, "ok\n");
    assert_eq!(place.run(&["probe", "readyz"]).ok().stdout, "ready\n");
    place.run(&["stop"]).ok();
    let ended = broker.wait();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(
        ended.stderr.contains("romeo@localhost") && !ended.stderr.contains("juliet@localhost"),
        "{ended:?}"
    );
    assert_eq!(place.run(&["probe"]).code, Some(10));
}

#[test]
fn shells_and_man_know_the_commands() {
    let place = Place::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = place.run(&["completion", shell]).ok().stdout;
        assert!(script.contains("rebalance"), "{shell}: {script}");
    }
    let page = place.run(&["manual"]).ok().stdout;
    assert!(
        page.contains(".TH heronry 1") && page.contains(".TH heronry-backup 1"),
        "{page}"
    );
}

#[test]
fn settings_of_the_cluster_are_told_and_changed() {
    let place = Place::new();
    let _broker = place.start();
    assert_eq!(
        json(place.run(&["cluster", "settings", "--json"]))["replace_after"],
        "off"
    );
    let set = place.run(&["cluster", "set", "replace_after", "30m"]).ok().stdout;
    assert_eq!(set, "replace_after = 30m (default: off)\n");
    assert_eq!(
        json(place.run(&["cluster", "settings", "--json"]))["replace_after"],
        "30m"
    );
    for (arguments, words) in [
        (
            ["cluster", "set", "replace_after", "soon"],
            "a time such as 30m, or off",
        ),
        (["cluster", "set", "secret", "0"], "there is no setting"),
    ] {
        let refused = place.run(&arguments);
        assert!(
            refused.code == Some(12) && refused.stderr.contains(words),
            "{refused:?}"
        );
    }
    let default = place.run(&["cluster", "set", "replace_after"]).ok().stdout;
    assert_eq!(default, "replace_after = off\n");
}
