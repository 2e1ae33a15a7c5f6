//! Rollouts to devices that cannot be changed: commands, desired states, conditions, open rollouts and retries. Bob is
//! the device.

mod checks;

use serde_json::json;

use super::faults::{leader_fails, take_steps};
use super::things::{REGISTER, has};
use super::*;
use crate::things::rollouts::{FAST, NAME, change, create, devices, progress, request, show};
use heronry_broker::commands::Order;
use heronry_broker::rollouts::{Pace, Persistence, Plan, State, Task, What};
use heronry_broker::testkit::Seed;

const UPDATED: &str = "reported.version>=v2.10";
const JOB: [&str; 1] = ["bob/do install"];
const DELTA: &str = "$aws/things/bob/shadow/update/delta";

fn command(target: &str, answer_topic: &str, success: &[&str]) -> Plan {
    let order = Order {
        topic: "${name}/do".to_owned(),
        payload: "install".into(),
        answer_topic: answer_topic.to_owned(),
        ..Order::default()
    };
    Plan {
        target: vec![target.to_owned()],
        pace: Pace {
            timeout_seconds: 30,
            ..FAST
        },
        task: Some(Task {
            command: Some(order),
            success: success.iter().map(ToString::to_string).collect(),
            ..Task::default()
        }),
        ..Plan::default()
    }
}

fn desired(values: &str, success: &[&str]) -> Plan {
    let mut plan = command("name=bob", "", success);
    let task = plan.task.as_mut().unwrap();
    (task.command, task.desired) = (None, values.to_owned());
    plan
}

fn persistent(plan: Plan, is_open: bool, retries: u32) -> Plan {
    Plan {
        persistence: Some(Persistence {
            is_open,
            retries,
            retry_after_seconds: 10,
        }),
        ..plan
    }
}

/// The progress after so many seconds.
fn after(world: &mut World, seconds: u32) -> String {
    for _ in 0..2 * seconds {
        world.drain();
        world.pass(Duration::from_millis(500));
    }
    world.drain();
    progress(world)
}

fn report(world: &mut World, client: usize, version: &str) {
    world.publish(
        client,
        message("$things/report", &json!({"version": version}).to_string(), 1),
    );
}

/// A thing that listens for commands.
fn thing(world: &mut World, user: &str, version: &str) -> usize {
    let client = world.subscriber(&format!("{user}/pump"), "+/do", 1);
    world.tell(client, "$things/register", &json!({"tags": {"KEY": user}}).to_string());
    report(world, client, version);
    client
}

#[test]
fn a_command_updates_those_below_a_version_and_their_reports_decide() {
    let mut world = world();
    let [bob, cy] = [("bob", "2.9.1"), ("cy", "2.10.0")].map(|(user, version)| thing(&mut world, user, version));
    create(&mut world, command("reported.version<v2.10", "", &[UPDATED]));
    assert_eq!(after(&mut world, 2), "running: 1 sent");
    assert_eq!(world.got(bob), JOB);
    // It restarts with its old firmware, and is not told again.
    world.leave_silently(bob);
    world.reconnect(bob);
    report(&mut world, bob, "2.9.1");
    assert_eq!(after(&mut world, 2), "running: 1 sent");
    report(&mut world, bob, "2.10.0");
    assert_eq!(after(&mut world, 0), "finished: 1 succeeded");
    assert_eq!([world.got(bob), world.got(cy)].concat(), NOTHING);
    // Its result is kept for a day.
    world.pass(Duration::from_secs(24 * 3600));
    after(&mut world, 1);
    assert_eq!(world.rows_in(Table::ThingJob), 0);
}

#[test]
fn a_plain_account_waits_for_its_turn_and_is_judged_by_its_answer() {
    for (success, answer, result) in [
        (&[][..], "done", "finished: 1 succeeded"),
        (&[UPDATED][..], r#"{"version": "2.10.1"}"#, "finished: 1 succeeded"),
        (&[UPDATED][..], r#"{"version": "2.9"}"#, "running: 1 running"),
        (&[UPDATED][..], "no space", "running: 1 running"),
    ] {
        let mut world = world();
        create(&mut world, command("name=bob", "${name}/done", success));
        assert_eq!(
            (&*after(&mut world, 35), show(&mut world).asleep),
            ("running: 1 queued", 1)
        );
        change(&mut world, State::Paused);
        let bob = world.client("bob/clean");
        world.subscribe(bob, "bob/do", options(1));
        after(&mut world, 2);
        assert_eq!(world.got(bob), NOTHING);
        change(&mut world, State::Running);
        after(&mut world, 2);
        assert_eq!(world.got(bob), JOB);
        world.publish(bob, message("bob/done", answer, 1));
        assert_eq!(after(&mut world, 1), result);
        assert_eq!(devices(&mut world, None)[0].1, answer);
        world.publish(bob, message("bob/done", r#"{"version": "2.10"}"#, 1));
        assert_eq!(after(&mut world, 1), "finished: 1 succeeded");
    }
}

/// Bob is a thing whose link is dead, and is sent a command or a document.
fn sent_into_dead_link(is_document: bool, is_at_most_once: bool) -> (World, usize) {
    let mut world = world();
    let bob = thing(&mut world, "bob", "1.0");
    world.subscribe(bob, "$things/events", options(1));
    world.clients[bob].is_stalled = true;
    let mut plan = command("name=bob", "", &[UPDATED]);
    let task = plan.task.as_mut().unwrap();
    task.command.as_mut().unwrap().is_at_most_once = is_at_most_once;
    if is_document {
        (task.command, plan.document) = (None, "{}".to_owned());
    }
    create(&mut world, plan);
    assert_eq!(after(&mut world, 2), "running: 1 sent");
    (world, bob)
}

fn come_back(world: &mut World, bob: usize) {
    world.got(bob);
    world.clients[bob].is_stalled = false;
    world.reconnect(bob);
}

/// How many jobs he gets when he connects again, and reports his old version.
fn jobs_on_return(world: &mut World, bob: usize) -> usize {
    come_back(world, bob);
    report(world, bob, "1.0");
    jobs_within(world, bob, 2)
}

fn jobs_within(world: &mut World, bob: usize, seconds: u32) -> usize {
    after(world, seconds);
    let is_job = |got: &&String| *got == JOB[0] || got.contains(r#""job""#);
    world.got(bob).iter().filter(is_job).count()
}

#[test]
fn an_unacknowledged_job_waits_for_the_device_and_its_time_out_begins_when_that_has_it() {
    for (is_document, away, meanwhile) in [
        (false, 20, "running: 1 sent"),
        (false, 40, "running: 1 queued"),
        (true, 20, "running: 1 sent"),
        (true, 40, "running: 1 queued"),
    ] {
        let (mut world, bob) = sent_into_dead_link(is_document, false);
        assert_eq!(after(&mut world, away), meanwhile);
        assert_eq!(devices(&mut world, None)[0].1, "the device has not acknowledged it");
        assert_eq!(jobs_on_return(&mut world, bob), 1);
        assert_eq!(after(&mut world, 25), "running: 1 sent");
        assert_eq!(devices(&mut world, None)[0].1, "");
        assert_eq!(after(&mut world, 10), "failed: 1 timed_out");
    }
}

#[test]
fn a_report_that_crosses_a_job_ends_it_only_if_it_has_the_wanted_version() {
    for (version, jobs, result) in [("1.0", 1, "running: 1 sent"), ("2.10", 0, "finished: 1 succeeded")] {
        let mut world = world();
        let bob = world.subscriber("bob/pump", "+/do", 1);
        world.clients[bob].is_stalled = true;
        create(&mut world, command("name=bob", "${name}/state", &[UPDATED]));
        after(&mut world, 2);
        world.tell(bob, "bob/state", &json!({"version": version}).to_string());
        assert_eq!(jobs_on_return(&mut world, bob), jobs);
        assert_eq!(after(&mut world, 1), result);
    }
}

#[test]
fn an_unacknowledged_job_is_not_resent_once_its_rollout_is_cancelled() {
    for (is_document, away) in [(false, 0), (false, 40), (true, 0)] {
        let (mut world, bob) = sent_into_dead_link(is_document, false);
        after(&mut world, away);
        change(&mut world, State::Cancelled);
        assert_eq!(after(&mut world, 2), "cancelled: 1 cancelled");
        assert_eq!(jobs_on_return(&mut world, bob), 0);
    }
}

#[test]
fn an_unacknowledged_job_times_out_and_is_retried_when_the_device_listens_in_another_session() {
    for (away, is_there_from_the_start) in [(0, false), (40, false), (0, true)] {
        let mut world = world();
        let old = thing(&mut world, "bob", "1.0");
        world.clients[old].is_stalled = true;
        let early = is_there_from_the_start.then(|| world.subscriber("bob/new", "+/do", 1));
        create(&mut world, persistent(command("name=bob", "", &[UPDATED]), false, 1));
        after(&mut world, 2 + away);
        world.leave_silently(old);
        let new = early.unwrap_or_else(|| world.subscriber("bob/new", "+/do", 1));
        assert_eq!(after(&mut world, 20), "running: 1 sent");
        assert_eq!(world.got(new).len(), usize::from(is_there_from_the_start));
        after(&mut world, 30);
        assert_eq!(world.got(new), JOB);
        assert_eq!(jobs_on_return(&mut world, old), 0);
    }
}

#[test]
fn a_job_times_out_if_it_is_sent_at_most_once_or_its_session_ends() {
    for is_at_most_once in [true, false] {
        let (mut world, bob) = sent_into_dead_link(false, is_at_most_once);
        world.clients[bob].connect.clean_start = !is_at_most_once;
        assert_eq!(jobs_on_return(&mut world, bob), 0);
        assert_eq!(after(&mut world, 35), "failed: 1 timed_out");
    }
}

#[test]
fn the_account_of_the_gateways_is_no_device() {
    let users = USERS.map(|user| format!("{user}/desk connects\n")).concat();
    let logins = Conversation::read(&(users + "heronry-gateway/pod connects\n")).unwrap();
    let mut world = World::stage(Topology::Apart, 1, &logins);
    conversation::play(&logins, &mut world).unwrap();
    create(&mut world, command("name=*y", "", &[]));
    assert_eq!(after(&mut world, 2), "running: 2 queued");
}

#[test]
fn a_cancelled_rollout_takes_back_the_commands_that_have_had_no_turn() {
    let mut world = world();
    create(&mut world, command("name=*y", "", &[]));
    assert_eq!(after(&mut world, 2), "running: 2 queued");
    change(&mut world, State::Paused);
    let woken = world.subscriber("cy/pump", "+/do", 1);
    change(&mut world, State::Cancelled);
    assert_eq!(after(&mut world, 2), "cancelled: 2 cancelled");
    let later = world.subscriber("fay/pump", "+/do", 1);
    assert_eq!([world.got(woken), world.got(later)].concat(), NOTHING);
    assert_eq!(
        [Table::ThingJob, Table::CommandLine].map(|table| world.rows_in(table)),
        [0, 0]
    );
}

#[test]
fn a_connected_device_that_has_not_subscribed_is_not_called_asleep() {
    let mut world = world();
    world.subscriber("bob/pump", "bob/other", 1);
    create(&mut world, command("name=bob", "", &[]));
    assert_eq!(after(&mut world, 2), "running: 1 queued");
    has(&devices(&mut world, None)[0].1, "no subscription");
}

#[test]
fn a_job_behind_another_command_is_queued_and_one_that_cannot_be_sent_holds_none() {
    let mut world = world();
    let bob = world.subscriber("bob/pump", "bob/do", 1);
    for (name, topic) in [("mistyped", "bob/od"), ("first", "bob/do"), (NAME, "bob/do")] {
        let mut plan = command("name=bob", "bob/done", &[]);
        plan.task.as_mut().unwrap().command.as_mut().unwrap().topic = topic.to_owned();
        request(&mut world, name, What::Create(Box::new(plan))).unwrap();
        world.sleep(1);
    }
    assert_eq!(after(&mut world, 2), "running: 1 queued");
    assert_eq!(world.got(bob), JOB);
    world.publish(bob, message("bob/done", "", 1));
    assert_eq!(after(&mut world, 2), "running: 1 sent");
    assert_eq!(world.got(bob), JOB);
}

#[test]
fn a_shadow_desires_the_job_for_as_long_as_that_lasts() {
    let all = json!({"url": "u", "version": "2.10"});
    for (success, reported, result) in [
        (&[UPDATED][..], json!({"version": "2.10.0"}), "finished: 1 succeeded"),
        (&[][..], all.clone(), "finished: 1 succeeded"),
        (&[][..], json!({"version": "2.10"}), "failed: 1 timed_out"),
    ] {
        let mut world = world_of(Topology::Apart, 1);
        let factory = world.client("bob/factory");
        world.tell(factory, "$things/register", REGISTER);
        world.leave_silently(factory);
        create(&mut world, desired(&all.to_string(), success));
        assert_eq!(after(&mut world, 35), "running: 1 queued");
        let bob = world.subscriber("bob/pump", DELTA, 1);
        let wait_for_report = if success.is_empty() { 0 } else { 5 };
        assert_eq!(after(&mut world, 2 + wait_for_report), "running: 1 sent");
        assert_eq!(world.documents(bob)[0]["state"], all);
        let update = json!({"state": {"reported": reported}}).to_string();
        world.publish(bob, message("$aws/things/bob/shadow/update", &update, 1));
        // What is left of the job must not look like another one.
        assert_eq!(world.got(bob).is_empty(), result.starts_with("finished"));
        assert_eq!(after(&mut world, 35), result);
        report(&mut world, bob, "3.0");
        world.subscribe(bob, DELTA, options(1));
        assert_eq!(world.got(bob), NOTHING);
    }
}

#[test]
fn an_open_rollout_takes_those_that_match_later_until_it_is_closed() {
    let mut world = world();
    create(
        &mut world,
        persistent(command("reported.version<v2.10", "", &[UPDATED]), true, 0),
    );
    assert_eq!(after(&mut world, 2), "running: ");
    let bob = thing(&mut world, "bob", "1.0");
    assert_eq!(after(&mut world, 65), "running: 1 sent");
    report(&mut world, bob, "2.10");
    report(&mut world, bob, "1.0");
    assert_eq!(after(&mut world, 65), "running: 1 failed");
    assert_eq!(world.got(bob), JOB);
    report(&mut world, bob, "2.10");
    request(&mut world, NAME, What::Close(())).unwrap();
    thing(&mut world, "cy", "1.0");
    assert_eq!(after(&mut world, 65), "finished: 1 succeeded");
}

#[test]
fn failures_are_retried_as_often_as_planned_and_again_by_hand() {
    let mut world = world();
    let bob = thing(&mut world, "bob", "1.0");
    create(&mut world, persistent(command("name=bob", "", &[UPDATED]), false, 1));
    assert_eq!(
        (&*after(&mut world, 35), show(&mut world).retrying),
        ("running: 1 timed_out", 1)
    );
    assert_eq!(world.got(bob), JOB);
    assert_eq!(after(&mut world, 60), "failed: 1 timed_out");
    assert_eq!(world.got(bob), JOB);
    request(&mut world, NAME, What::Retry(())).unwrap();
    assert_eq!(after(&mut world, 45), "failed: 1 timed_out");
    assert_eq!(world.got(bob), JOB);

    // One that was only late is not updated again.
    report(&mut world, bob, "2.10");
    assert_eq!(after(&mut world, 0), "finished: 1 succeeded");
    request(&mut world, NAME, What::Retry(())).unwrap();
    assert_eq!(after(&mut world, 2), "finished: 1 succeeded");
    assert_eq!(world.got(bob), NOTHING);
    let jobs = request(&mut world, "", What::Jobs("bob@example.org".to_owned()))
        .unwrap()
        .rollout_devices;
    assert_eq!((&*jobs[0].rollout, jobs[0].retries), (NAME, 2));
}

#[test]
fn a_rollout_that_has_reached_nobody_has_failed() {
    for (target, result) in [("name=nobody", "failed: "), ("name=bob", "failed: 1 cancelled")] {
        let mut world = world();
        let bob = thing(&mut world, "bob", "3.0");
        create(&mut world, command(target, "", &[UPDATED]));
        assert_eq!(after(&mut world, 2), result);
        assert_eq!(world.got(bob), NOTHING);
    }
}

#[test]
fn a_condition_that_time_alone_brings_about_is_noticed() {
    let mut world = world_of(Topology::Apart, 1);
    let bob = thing(&mut world, "bob", "1.0");
    create(&mut world, command("name=bob", "", &[UPDATED, "online_for>12s"]));
    after(&mut world, 2);
    report(&mut world, bob, "2.10");
    assert_eq!(after(&mut world, 1), "running: 1 sent");
    assert_eq!(after(&mut world, 20), "finished: 1 succeeded");
}

#[test]
fn each_device_gets_its_command_once_while_leaders_fail() {
    for seed in 0..12 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let pumps = USERS.map(|user| thing(&mut world, user, "1.0"));
        let plan = command("reported.version<v2.10", "", &[UPDATED]);
        create(
            &mut world,
            Plan {
                pace: Pace { rate: 60, ..FAST },
                ..plan
            },
        );
        let mut told = Vec::new();
        for round in 0..40 {
            take_steps(&mut world, &mut draw, 30);
            if round < 16 {
                leader_fails(&mut world, &mut draw);
            }
            for (pump, got) in pumps.map(|pump| (pump, world.got(pump))) {
                if !got.is_empty() {
                    world.send_publish(pump, message("$things/report", r#"{"version": "2.10"}"#, 1));
                }
                told.extend(got);
            }
            world.pass(Duration::from_millis(500));
        }
        told.sort();
        assert_eq!(told, USERS.map(|user| format!("{user}/do install")), "seed {seed}");
        assert_eq!(after(&mut world, 1), "finished: 6 succeeded", "seed {seed}");
    }
}

#[test]
fn a_command_that_waits_for_its_turn_outlives_a_restore_and_a_split() {
    let mut old = world();
    let bob = thing(&mut old, "bob", "1.0");
    old.leave_silently(bob);
    create(&mut old, command("name=bob", "", &[UPDATED]));
    after(&mut old, 2);
    let mut world = restore(&old);
    world.split(6);
    assert_eq!(after(&mut world, 2), "running: 1 queued");
    let bob = world.subscriber("bob/new", "bob/do", 1);
    report(&mut world, bob, "1.0");
    after(&mut world, 2);
    assert_eq!(world.got(bob), JOB);
    report(&mut world, bob, "2.10");
    assert_eq!(after(&mut world, 1), "finished: 1 succeeded");
}

#[test]
fn wrong_tasks_are_refused_and_all_need_their_level() {
    let mut world = world();
    let refusal = |world: &mut World, plan| request(world, NAME, What::Create(Box::new(plan))).unwrap_err();
    for (plan, reason) in [
        (command("ofline_for>1d", "", &[]), "offline_for"),
        (command("name=bob", "", &["reportd.version>v2"]), "reported"),
        (command("name=bob", "${nmae}", &[]), "placeholders"),
        (desired(r#"{"version": null}"#, &[]), "no null"),
        (
            Plan {
                document: "{}".to_owned(),
                ..command("name=bob", "", &[])
            },
            "one job",
        ),
    ] {
        has(&refusal(&mut world, plan), reason);
    }
    let mut once = command("name=bob", "", &[]);
    once.task.as_mut().unwrap().command.as_mut().unwrap().is_at_most_once = true;
    world.set_level(28);
    has(&refusal(&mut world, once), "feature level 29");
    world.set_level(22);
    has(&refusal(&mut world, command("name=bob", "", &[])), "feature level 23");
    assert_eq!(world.rows_in(Table::Rollout), 0);
}
