//! Rollouts: their pace, their judgement, sleeping things, faults, and bad input.

use std::time::Duration;

use super::*;
use crate::operations::restored;
use heronry_broker::browse::{Browse, Browsed, Browsing};
use heronry_broker::rollouts::{DevicePage, DeviceState, Pace, Package, Plan, RATE_MAX, Request, Rollout, State, What};
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::tables::Table;
use heronry_broker::testkit::Fault;
use heronry_broker::testkit::conversation::How;

pub(crate) const NAME: &str = "v2";
const TABLES: [Table; 4] = [
    Table::Rollout,
    Table::RolloutDocument,
    Table::RolloutMember,
    Table::ThingJob,
];

/// As fast as can be, and without a judgement.
pub(crate) const FAST: Pace = Pace {
    rate: RATE_MAX,
    double_after: None,
    rate_max: None,
    at_once: None,
    timeout_seconds: 3600,
    stop_percent: 100,
    stop_after: 1000,
};

fn lamp(number: usize) -> String {
    format!("lamp{number}")
}

/// A cluster with so many lamps that nobody has claimed, and a pump. All are awake.
fn fleet(seed: u64, lamps: usize) -> World {
    let names: Vec<String> = (0..lamps).map(lamp).chain(["pump".to_owned()]).collect();
    let mut world = cluster(seed, &names);
    for name in &names {
        let tags = format!(
            "<str name='KEY' value='{name}'/><str name='MODEL' value='{}'/>",
            &name[..4]
        );
        let register = format!("<register xmlns='urn:xmpp:iot:discovery'>{tags}</register>");
        world.say(&full(name), &only(&iq("set", SERVICE, &register)));
        world.say(&full(name), &only("<presence/>"));
    }
    world.quiet();
    world
}

pub(crate) fn plan(pace: Pace) -> Plan {
    Plan {
        document: r#"{ "version": "<2>" }"#.to_owned(),
        target: vec!["MODEL=lamp".to_owned()],
        search: "<search xmlns='urn:xmpp:iot:discovery'><strEq name='MODEL' value='lamp'/></search>".into(),
        pace,
        ..Plan::default()
    }
}

fn administer(world: &mut World, shard: usize, request: Administer) -> Administered {
    world.administered.clear();
    world.administer(shard, request);
    assert!(world.until(80, |world| !world.administered.is_empty()));
    world.administered.remove(0)
}

fn home(world: &World) -> usize {
    world.shard_of(&BareJid::parse(SERVICE).unwrap())
}

/// An operator's request; the error is its refusal, or `unknown`.
pub(crate) fn request(world: &mut World, name: &str, what: What) -> Result<Browsed, String> {
    let (domain, name, what) = ("example.org".to_owned(), name.to_owned(), Some(what));
    let what = Some(Browse::Rollouts(Request { domain, name, what }));
    let shard = home(world);
    match administer(world, shard, Administer::Inspect(Inspect::Browse(Browsing { what }))) {
        Administered::Findings(found) => {
            let found = found.browsed.unwrap();
            found.refusal.clone().map_or(Ok(found), Err)
        }
        Administered::Unknown => Err("unknown".to_owned()),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn create(world: &mut World, plan: Plan) {
    request(world, NAME, What::Create(Box::new(plan))).unwrap();
}

pub(crate) fn change(world: &mut World, state: State) {
    request(world, NAME, What::Become(state.into())).unwrap();
}

pub(crate) fn show(world: &mut World) -> Rollout {
    request(world, NAME, What::Show(())).unwrap().rollouts.remove(0)
}

/// Its state, and the counts of devices that are not 0.
pub(crate) fn progress(world: &mut World) -> String {
    let rollout = show(world);
    let counts = DeviceState::NAMES
        .iter()
        .zip(&rollout.counts)
        .filter(|(_, count)| **count > 0);
    let counts: Vec<String> = counts.map(|(name, count)| format!("{count} {name}")).collect();
    format!("{}: {}", rollout.state().name(), counts.join(", "))
}

/// Address and detail of the devices in a state, from pages of two.
pub(crate) fn devices(world: &mut World, state: Option<DeviceState>) -> Vec<(String, String)> {
    let (mut all, mut next) = (Vec::new(), Some(bytes::Bytes::new()));
    while let Some(from) = next {
        let (state, limit) = (state.map(i32::from), 2);
        let page = request(world, NAME, What::Devices(DevicePage { state, from, limit })).unwrap();
        assert!(page.rollout_devices.len() <= 2);
        all.extend(page.rollout_devices.into_iter().map(|it| (it.address, it.detail)));
        next = page.next;
    }
    all
}

/// Lets so many seconds pass, and returns the things that have got the job meanwhile.
fn jobs_within(world: &mut World, seconds: usize) -> Vec<String> {
    for _ in 0..4 * seconds {
        while world.step() {}
        world.pass(Duration::from_millis(250));
    }
    while world.step() {}
    let mut things = Vec::new();
    for device in &mut world.devices {
        let name = device.account.local().unwrap().to_owned();
        for stanza in device.heard().drain(..) {
            if let Some(job) = stanza.children().find(|child| child.name() == "job") {
                assert_eq!((job.attr("id"), &*job.text()), (Some(NAME), r#"{"version":"<2>"}"#));
                things.push(name.clone());
            }
        }
    }
    things
}

fn job_state(state: &str) -> Element {
    let payload = format!("<jobState xmlns='urn:heronry:things:0' id='{NAME}' state='{state}'>why</jobState>");
    only(&iq("set", SERVICE, &payload))
}

fn tell(world: &mut World, things: &[String], state: &str) {
    for thing in things {
        world.say(&full(thing), &job_state(state));
    }
}

/// The answer to a state.
fn answer_to(world: &mut World, thing: &str, state: &str) -> String {
    world.say(&full(thing), &job_state(state));
    text(&world.hear(&full(thing)).unwrap())
}

fn wake(world: &mut World, thing: &str) {
    world.connect(&full(thing), How::Unmanaged);
    world.say(&full(thing), &only("<presence/>"));
}

fn rows(world: &World) -> [usize; 4] {
    TABLES.map(|table| restored::rows(world).get(&(table as u8)).map_or(0, |rows| rows.len()))
}

#[test]
fn a_rollout_keeps_its_rate_which_doubles_with_successes() {
    let mut world = fleet(1, 60);
    let pace = Pace {
        rate: 60,
        double_after: Some(5),
        rate_max: Some(180),
        ..FAST
    };
    create(
        &mut world,
        Plan {
            is_paused: true,
            ..plan(pace)
        },
    );
    assert_eq!(jobs_within(&mut world, 10).len(), 0);
    assert_eq!(
        (&*progress(&mut world), show(&mut world).is_searching),
        ("paused: 60 queued", false)
    );
    change(&mut world, State::Running);
    let first = jobs_within(&mut world, 10);
    assert_eq!(first.len(), 11);
    for (done, rate, expected) in [(&first[..5], 120, 9..=11), (&first[5..], 180, 14..=16)] {
        tell(&mut world, done, "succeeded");
        let sent = jobs_within(&mut world, 5).len();
        assert!(expected.contains(&sent), "{sent} at {rate}");
        assert_eq!(show(&mut world).rate, rate);
    }
    let all = devices(&mut world, None);
    assert_eq!(std::collections::BTreeSet::from_iter(all).len(), 60);
    assert_eq!(devices(&mut world, Some(DeviceState::Succeeded)).len(), 11);
}

#[test]
fn failures_and_time_outs_stop_a_rollout_once_there_are_enough_results() {
    let mut world = fleet(1, 10);
    let pace = Pace {
        at_once: Some(2),
        timeout_seconds: 20,
        stop_percent: 50,
        stop_after: 3,
        ..FAST
    };
    create(&mut world, plan(pace));
    let first = jobs_within(&mut world, 5);
    assert_eq!(progress(&mut world), "running: 8 queued, 2 sent");
    tell(&mut world, &first[..1], "failed");
    tell(&mut world, &first[1..], "running");
    let third = jobs_within(&mut world, 5);
    tell(&mut world, &third, "succeeded");
    assert_eq!(jobs_within(&mut world, 5).len(), 1);
    assert_eq!(
        progress(&mut world),
        "running: 6 queued, 1 sent, 1 running, 1 succeeded, 1 failed"
    );

    assert_eq!(jobs_within(&mut world, 30).len(), 0);
    assert_eq!(
        progress(&mut world),
        "stopped: 6 queued, 1 succeeded, 1 failed, 2 timed_out"
    );
    has(&answer_to(&mut world, &first[1], "running"), "<item-not-found ");
    let failed = (format!("{}@example.org", first[0]), "why".to_owned());
    assert_eq!(devices(&mut world, Some(DeviceState::Failed)), [failed]);

    // The results so far are forgiven.
    change(&mut world, State::Running);
    for _ in 0..4 {
        let things = jobs_within(&mut world, 2);
        tell(&mut world, &things, "succeeded");
    }
    assert_eq!(progress(&mut world), "finished: 7 succeeded, 1 failed, 2 timed_out");

    // Only the things that have timed out still have a row, since they may succeed late.
    assert_eq!(rows(&world), [1, 1, 10, 2]);
    has(&answer_to(&mut world, &first[1], "succeeded"), "type='result'");
    jobs_within(&mut world, 1);
    assert_eq!(progress(&mut world), "finished: 8 succeeded, 1 failed, 1 timed_out");
    change(&mut world, State::Deleting);
    jobs_within(&mut world, 1);
    assert_eq!(rows(&world), [0; 4]);
}

#[test]
fn a_sleeping_thing_gets_its_job_when_it_returns_unless_the_rollout_rests() {
    let mut world = fleet(1, 4);
    (0..3).for_each(|number| world.disconnect(&full(&lamp(number))));
    let pace = Pace {
        rate: 1,
        timeout_seconds: 500,
        ..FAST
    };
    create(&mut world, plan(pace));
    // Those that sleep use up none of the rate.
    assert_eq!(jobs_within(&mut world, 10), ["lamp3"]);
    assert_eq!((jobs_within(&mut world, 70).len(), show(&mut world).asleep), (0, 3));
    wake(&mut world, "lamp0");
    assert_eq!(jobs_within(&mut world, 1), ["lamp0"]);
    world.disconnect(&full("lamp0"));
    wake(&mut world, "lamp0");
    assert_eq!(jobs_within(&mut world, 1), ["lamp0"]);

    change(&mut world, State::Paused);
    wake(&mut world, "lamp1");
    assert_eq!(jobs_within(&mut world, 70).len(), 0);
    has(&answer_to(&mut world, "lamp1", "succeeded"), "<item-not-found ");
    change(&mut world, State::Running);
    assert_eq!(jobs_within(&mut world, 1), ["lamp1"]);

    change(&mut world, State::Cancelled);
    wake(&mut world, "lamp2");
    tell(&mut world, &[lamp(0)], "succeeded");
    let refusal = "<error type='cancel'><service-unavailable xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></error>";
    let refusal = format!("<iq type='error' id='job:{NAME}' to='{SERVICE}'>{refusal}</iq>");
    world.say(&full("lamp1"), &only(&refusal));
    assert_eq!(jobs_within(&mut world, 70).len(), 0);
    assert_eq!(
        progress(&mut world),
        "cancelled: 1 sent, 1 succeeded, 1 failed, 1 cancelled"
    );
    assert_eq!(rows(&world), [1, 1, 4, 1]);
}

#[test]
fn each_thing_gets_its_job_once_whichever_leader_dies_at_whichever_step() {
    for steps in 0.. {
        let mut world = fleet(steps, 4);
        create(&mut world, plan(FAST));
        let (mut left, mut told) = (steps, Vec::new());
        // Things answer at once, so the fault also falls among their reports.
        for _ in 0..24 {
            while left > 0 && world.step() {
                left -= 1;
            }
            if left == 0 {
                break;
            }
            let things = jobs_within(&mut world, 0);
            tell(&mut world, &things, "succeeded");
            told.extend(things);
            world.pass(Duration::from_millis(250));
        }
        for shard in [home(&world), steps as usize % 3]
            .into_iter()
            .skip(steps as usize / 3 % 2)
        {
            world.fault(Fault::Leader {
                shard,
                keep_messages: steps & 2 == 0,
                keep_batches: steps & 4 == 0,
            });
        }
        let things = jobs_within(&mut world, 10);
        tell(&mut world, &things, "succeeded");
        told.extend(things.into_iter().chain(jobs_within(&mut world, 1)));
        told.sort();
        assert_eq!(told, Vec::from_iter((0..4).map(lamp)), "step {steps}");
        assert_eq!(progress(&mut world), "finished: 4 succeeded", "step {steps}");
        if left > 0 {
            return assert!(steps > 50, "{steps}");
        }
    }
}

#[test]
fn a_large_rollout_goes_on_through_a_split_and_is_deleted_in_slices() {
    let mut world = fleet(1, 300);
    create(&mut world, plan(FAST));
    assert!(show(&mut world).is_searching);
    world.split(6);
    let things = jobs_within(&mut world, 10);
    assert_eq!((things.len(), &*progress(&mut world)), (300, "running: 300 sent"));
    tell(&mut world, &things[..100], "succeeded");
    jobs_within(&mut world, 1);
    assert_eq!(devices(&mut world, Some(DeviceState::Sent)).len(), 200);
    change(&mut world, State::Deleting);
    assert_eq!(show(&mut world).state(), State::Deleting);
    jobs_within(&mut world, 2);
    assert_eq!(rows(&world), [0; 4]);
    assert_eq!(request(&mut world, NAME, What::Show(())).unwrap_err(), "unknown");
}

#[test]
fn small_steps_reach_the_highest_rate_also_among_sleeping_things() {
    let mut world = fleet(1, 300);
    (0..100).for_each(|number| world.disconnect(&full(&lamp(number))));
    create(&mut world, plan(FAST));
    assert_eq!((jobs_within(&mut world, 1).len(), show(&mut world).asleep), (200, 100));
}

#[test]
fn a_restored_rollout_goes_on_from_any_moment() {
    let mut world = fleet(1, 3);
    world.disconnect(&full("lamp0"));
    create(&mut world, plan(FAST));
    let of_rollout = |world: &World| {
        let mut all = restored::rows(world);
        TABLES.map(|table| all.remove(&(table as u8)))
    };
    let (mut before, mut backups) = (None, 0);
    for _ in 0..24 {
        while world.step() {
            if before.replace(of_rollout(&world)) == Some(of_rollout(&world)) {
                continue;
            }
            let mut new = restored::restore(&restored::rows(&world));
            jobs_within(&mut new, 5);
            // Nothing is connected there.
            let rollout = show(&mut new);
            let sent = rollout.counts[DeviceState::Sent as usize];
            assert_eq!(
                (rollout.is_searching, rollout.asleep + sent, rows(&new)),
                (false, 3, [1, 1, 3, 3])
            );
            backups += 1;
        }
        world.pass(Duration::from_millis(250));
    }
    assert!(backups > 6, "{backups}");
    assert_eq!(progress(&mut world), "running: 1 queued, 2 sent");
}

#[test]
fn a_thing_that_returns_while_its_commands_are_paused_gets_its_job_when_they_are_resumed() {
    use heronry_broker::commands::{Request, What};
    let mut world = fleet(1, 1);
    create(&mut world, plan(FAST));
    assert_eq!(jobs_within(&mut world, 2), ["lamp0"]);
    let tell_line = |world: &mut World, what| {
        let (device, shard) = (bare("lamp0").to_string(), world.shard_of(&bare("lamp0")));
        let what = Some(Browse::Commands(Request {
            device,
            what: Some(what),
        }));
        administer(world, shard, Administer::Inspect(Inspect::Browse(Browsing { what })));
    };
    tell_line(&mut world, What::Pause(Default::default()));
    world.disconnect(&full("lamp0"));
    wake(&mut world, "lamp0");
    assert_eq!(jobs_within(&mut world, 2).len(), 0);
    tell_line(&mut world, What::Resume(Default::default()));
    assert_eq!(jobs_within(&mut world, 2), ["lamp0"]);
}

#[test]
fn a_removed_account_leaves_nothing_and_is_not_waited_for() {
    let mut world = fleet(1, 3);
    world.disconnect(&full("lamp0"));
    create(&mut world, plan(FAST));
    assert_eq!(jobs_within(&mut world, 5).len(), 2);
    tell(&mut world, &[lamp(2)], "succeeded");
    world.disconnect(&full("lamp1"));
    for name in ["lamp0", "lamp1"] {
        let shard = world.shard_of(&bare(name));
        administer(&mut world, shard, Administer::Delete(bare(name)));
    }
    jobs_within(&mut world, 3);
    assert_eq!(
        (&*progress(&mut world), rows(&world)),
        ("finished: 1 succeeded", [1, 1, 1, 0])
    );
}

#[test]
fn a_rollout_from_before_conditions_goes_on_when_the_level_is_raised() {
    let mut world = fleet(1, 2);
    world.set_level(22);
    world.disconnect(&full("lamp0"));
    create(&mut world, plan(FAST));
    assert_eq!(jobs_within(&mut world, 2), ["lamp1"]);
    world.set_level(23);
    world.disconnect(&full("lamp1"));
    (0..2).for_each(|number| wake(&mut world, &lamp(number)));
    let things = jobs_within(&mut world, 2);
    tell(&mut world, &things, "succeeded");
    jobs_within(&mut world, 1);
    assert_eq!(progress(&mut world), "finished: 2 succeeded");
}

#[test]
fn a_package_is_described_or_was_announced() {
    let mut world = fleet(1, 0);
    world.configure(|config| config.admins = vec!["pump@example.org".into()]);
    let document = |world: &mut World, name: &str, url: &str| {
        let package = Package {
            file_name: "f".to_owned(),
            url: url.to_owned(),
            ..Package::default()
        };
        let plan = Plan {
            document: String::new(),
            package: Some(package),
            ..plan(FAST)
        };
        let made = request(world, name, What::Create(Box::new(plan)));
        made.map(|mut made| serde_json::from_str::<serde_json::Value>(&made.rollouts.remove(0).document).unwrap())
    };
    has(
        &document(&mut world, "a", "").unwrap_err(),
        "no package \"f\" is announced",
    );
    assert_eq!(document(&mut world, "a", "own").unwrap()["package"]["url"], "own");
    let announcement = "<publishPackage xmlns='urn:heronry:things:0' fileName='f' url='u' signature='s' bytes='1'/>";
    ask(&mut world, "pump", "set", announcement);
    let expected = serde_json::json!({"package": {"fileName": "f", "url": "u", "signature": "s", "bytes": 1}});
    assert_eq!(document(&mut world, "b", ""), Ok(expected));
}

#[test]
fn bad_input_is_refused_and_changes_nothing() {
    let mut world = fleet(1, 1);
    world.configure(|config| config.limits.things.rollouts_max = 1);
    let with = |document: &str| Plan {
        document: document.to_owned(),
        ..plan(FAST)
    };
    let large = format!(r#"{{"a": "{}"}}"#, "x".repeat(20_000));
    for (name, plan, reason) in [
        ("a/b", plan(FAST), "a name has"),
        ("", plan(FAST), "a name has"),
        (NAME, with(""), "either a package or a document"),
        (NAME, with("{"), "no JSON"),
        (NAME, with("[1]"), "no JSON object"),
        (NAME, with(r#"{"a": "\uffff"}"#), "that XML lacks"),
        (NAME, with(&large), "16384 bytes"),
        (NAME, plan(Pace { rate: 0, ..FAST }), "the rate must be from 1 to 30000"),
        (
            NAME,
            plan(Pace {
                rate_max: Some(1),
                ..FAST
            }),
            "the highest rate",
        ),
        (
            NAME,
            plan(Pace {
                timeout_seconds: 0,
                ..FAST
            }),
            "the time-out",
        ),
        (
            NAME,
            plan(Pace {
                stop_percent: 101,
                ..FAST
            }),
            "the percentage",
        ),
    ] {
        has(
            &request(&mut world, name, What::Create(Box::new(plan))).unwrap_err(),
            reason,
        );
    }
    assert_eq!(rows(&world), [0; 4]);

    create(&mut world, plan(FAST));
    for (name, reason) in [(NAME, "already"), ("v3", "no more than 1 rollouts")] {
        has(
            &request(&mut world, name, What::Create(Box::new(plan(FAST)))).unwrap_err(),
            reason,
        );
    }
    assert_eq!(jobs_within(&mut world, 5), ["lamp0"]);
    has(&answer_to(&mut world, "lamp0", "timed_out"), "<bad-request ");
    has(&answer_to(&mut world, "pump", "failed"), "<item-not-found ");
    has(&answer_to(&mut world, "lamp0", "succeeded"), "type='result'");
    has(&answer_to(&mut world, "lamp0", "failed"), "<item-not-found ");
    jobs_within(&mut world, 1);
    assert_eq!(
        (&*progress(&mut world), rows(&world)),
        ("finished: 1 succeeded", [1, 1, 1, 0])
    );
    has(
        &request(&mut world, NAME, What::Become(State::Paused.into())).unwrap_err(),
        "v2 is finished",
    );
    world.set_level(15);
    has(
        &request(&mut world, "", What::List(())).unwrap_err(),
        "feature level 16",
    );
}
