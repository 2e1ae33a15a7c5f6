//! Simulation. Whole nodes in virtual time: edges, shards, groups, members and links as they are, on machines, disks, a
//! network and clocks that are simulated. One number, the seed, makes everything that happens; what devices see of it
//! is judged by [`heronry_loadtest::history`].
//!
//! | | |
//! |---|---|
//! | `HERON_SEED=n` | plays that seed and prints what happens |
//! | `HERON_SEEDS=n` | plays n seeds, not as many as usual |
//! | `HERON_TROUBLES=Killed,Slow` | lets nothing else go wrong ([`weather::Trouble`]) |
//! | `HERON_FEATURE="slow members"` | gives each world what only some have ([`World::has`]); commas separate several |
//! | `HERON_LOG=filter` | prints what nodes log, too |
//!
//! | file | |
//! |---|---|
//! | `net.rs` | connections that are late, cut and broken |
//! | `host.rs` | a machine: a disk that forgets, clocks that are wrong, a process that dies |
//! | `device.rs` | a device, which writes down what it sees |
//! | `board.rs` | the pubsub node that devices publish to and follow |
//! | `ending.rs` | the one whose items and subscriptions end by themselves |
//! | `mqtt.rs` | an MQTT connection, and a client that keeps its first one |
//! | `roamer.rs` | an MQTT client that comes back, and writes down what it sees |
//! | `back_end.rs` | members of a shared subscription and of a queue, with wills |
//! | `commands.rs` | a valve, and an operator that commands it |
//! | `maker.rs` | a fleet in a domain of its own, whose maker searches, updates and erases through the admin API |
//! | `shadow.rs` | a thing that reports to its shadow |
//! | `sparkplug.rs` | an edge node of Sparkplug, whose topics have a format and a schema |
//! | `ledger.rs` | meters whose readings wait for a reader that is away |
//! | `backups.rs` | a continuous backup, whose marks are restored and judged |
//! | `plant.rs` | a world for stories, with clients that keep their connections |
//! | `splits.rs` | stories of splits |
//! | `standbys.rs` | stories of backups and standbys |
//! | `computers.rs` | stories of computers that die, pause or starve |
//! | `cuts.rs` | stories of single links that are cut for long |
//! | `tenants.rs` | stories of added domains and their quotas |
//! | `registration.rs` | a story of a registration key |
//! | `relapse.rs` | the death of a new leader in its background work |
//! | `weather.rs` | what goes wrong, when |
//! | `world.rs` | all of them |

mod back_end;
mod backups;
mod board;
mod commands;
mod computers;
mod cuts;
mod device;
mod ending;
mod host;
mod ledger;
mod maker;
mod mqtt;
mod net;
mod plant;
mod registration;
mod relapse;
mod roamer;
mod shadow;
mod sparkplug;
mod splits;
mod standbys;
mod tenants;
mod weather;
mod world;

use std::{
    collections::BTreeMap,
    process::Command,
    time::{Duration, Instant},
};

use self::world::World;
use heronry_loadtest::history::{History, Summary, What, check};

/// Seeds of one test; there are [`PARTS`] such tests.
const SEEDS: u64 = 10;
const PARTS: u64 = 4;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Plays one seed.
fn play(seed: u64) -> History {
    in_world(seed, |seed, aloud| World::new(seed, aloud).play())
}

/// Runs a story on a thread whose chance comes from the seed. It is given the seed, and whether to print what happens.
fn in_world(seed: u64, story: impl FnOnce(u64, bool) -> History + Send + 'static) -> History {
    if let Ok(filter) = std::env::var("HERON_LOG") {
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .without_time()
            .try_init();
    }
    let played = std::thread::Builder::new()
        .stack_size(16 << 20)
        .spawn(move || {
            heronry_seeded::seed_this_thread(seed);
            story(seed, std::env::var("HERON_QUIET").is_err())
        })
        .expect("a thread");
    played.join().expect("it ends well")
}

/// Plays the seed in `HERON_SEED`, 0 if there is none. The other tests have it played in a process of its own, so that
/// nothing remains of one seed when the next is played.
#[test]
fn one_seed() {
    let began = Instant::now();
    let seed = number("HERON_SEED").unwrap_or(0);
    let history = play(seed);
    if let Ok(path) = std::env::var("HERON_HISTORY") {
        let file = std::fs::File::create(path).expect("a file");
        history.write(std::io::BufWriter::new(file)).expect("a file");
    }
    let summary = Summary::of(&history);
    println!("{summary:?} in {:?}", began.elapsed());
    assert_eq!(check(&history), [], "seed {seed}");
    let mut events = history.events().iter();
    let has_mqtt = events.any(|event| matches!(event.what, What::MqttReceived { .. }));
    assert!(
        summary.delivered > 0 && summary.returned > 0 && has_mqtt,
        "nothing happened: {summary:?}"
    );
}

/// Plays every seed of one part, and says how to see those again that failed.
fn part(part: u64) {
    let seeds = number("HERON_SEEDS").map_or(SEEDS, |seeds| seeds.div_ceil(PARTS));
    let first = number("HERON_FIRST").unwrap_or(1);
    let (program, began) = (std::env::current_exe().expect("this program"), Instant::now());
    let (mut failed, mut met) = (Vec::new(), BTreeMap::<String, BTreeMap<String, u64>>::new());
    let mut said = Instant::now();
    for (count, seed) in (0..seeds).map(|count| (count, first + count * PARTS + part)) {
        let output = Command::new(&program)
            .args(["--exact", "simulation::one_seed", "--nocapture"])
            .env("HERON_SEED", seed.to_string())
            .env("HERON_QUIET", "1")
            .output()
            .expect("this program");
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if let Some((trouble, features)) = line.split_once("meets ").and_then(|(_, rest)| rest.split_once(": ")) {
                for feature in features.split(", ") {
                    *met.entry(feature.to_owned())
                        .or_default()
                        .entry(trouble.to_owned())
                        .or_default() += 1;
                }
            }
        }
        // A name that no test has would be a success, too.
        if !output.status.success() || !String::from_utf8_lossy(&output.stdout).contains(" 1 passed") {
            let text = String::from_utf8_lossy(&output.stderr);
            let mut reason = text.lines().skip_while(|line| !line.contains("panicked at"));
            let reason: Vec<_> = reason.by_ref().take(4).collect();
            let setting = |name| std::env::var(name).map_or_else(|_| String::new(), |it| format!("{name}='{it}' "));
            let settings = ["HERON_TROUBLES", "HERON_FEATURE"].map(setting).concat();
            println!(
                "to see it again: {settings}HERON_SEED={seed} cargo nextest run -p heronry-node-server --lib --no-capture simulation::one_seed\n{}",
                reason.join("\n")
            );
            failed.push(seed);
        }
        if said.elapsed() > Duration::from_secs(10) {
            said = Instant::now();
            println!("part {part}: {} of {seeds} seeds, {:?}", count + 1, began.elapsed());
        }
    }
    for (feature, troubles) in &met {
        println!("part {part}: {feature} met {troubles:?}");
    }
    assert!(failed.is_empty(), "of {seeds} seeds these failed: {failed:?}");
    let met = met.remove("all worlds").unwrap_or_default();
    let has_hit = met.keys().any(|trouble| trouble.starts_with("KilledIn"));
    assert!(has_hit || met.get("Relapse") < Some(&5), "no relapse has hit: {met:?}");
}

#[test]
fn seeds_1() {
    part(0);
}

#[test]
fn seeds_2() {
    part(1);
}

#[test]
fn seeds_3() {
    part(2);
}

#[test]
fn seeds_4() {
    part(3);
}
