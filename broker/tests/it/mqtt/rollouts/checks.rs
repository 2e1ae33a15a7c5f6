//! A rollout neither downgrades nor skips a device in silence.

use super::*;
use heronry_broker::rollouts::DeviceState;

const OLD: &str = "reported.version<v2.10";
const OTHER: &str = "v3";

/// The three kinds of job, each with the subscription of a device that takes it.
fn kinds(target: &str, success: &[&str]) -> [(Plan, &'static str); 3] {
    let mut document = command(target, "", success);
    document.task.as_mut().unwrap().command = None;
    let mut shadow = document.clone();
    shadow.task.as_mut().unwrap().desired = r#"{"url": "u"}"#.to_owned();
    document.document = "{}".to_owned();
    [
        (command(target, "", success), "bob/do"),
        (document, "$things/events"),
        (shadow, DELTA),
    ]
}

/// Bob has reported a version, and is offline.
fn offline(version: &str) -> World {
    let mut world = world_of(Topology::Apart, 1);
    let factory = world.client("bob/factory");
    world.tell(factory, "$things/register", REGISTER);
    report(&mut world, factory, version);
    world.leave_silently(factory);
    world.sleep(1);
    world
}

fn detail(world: &mut World) -> String {
    devices(world, None).remove(0).1
}

#[test]
fn a_device_has_one_job_at_a_time_of_any_kind_also_when_leaders_fail() {
    for first in 0..3 {
        for (second, _) in kinds("name=bob", &[UPDATED]) {
            let (mut world, mut draw) = (offline("1.0"), Seed::new(first as u64));
            let bob = world.subscriber("bob/pump", "bob/do", 1);
            world.subscribe(bob, "$things/events", options(1));
            report(&mut world, bob, "1.0");
            let (plan, _) = kinds("name=bob", &["reported.version>=v3"])[first].clone();
            request(&mut world, OTHER, What::Create(Box::new(Plan { pace: FAST, ..plan }))).unwrap();
            create(
                &mut world,
                Plan {
                    is_paused: true,
                    ..second
                },
            );
            after(&mut world, 2);
            assert!(!world.got(bob).is_empty());
            change(&mut world, State::Running);
            assert_eq!(after(&mut world, 2), "running: 1 queued");
            has(&detail(&mut world), "the job of the rollout v3");
            assert_eq!(world.got(bob), NOTHING);
            leader_fails(&mut world, &mut draw);
            after(&mut world, 4);
            report(&mut world, bob, "3.0");
            assert_eq!(after(&mut world, 2), "failed: 1 cancelled");
        }
    }
}

#[test]
fn the_next_job_follows_a_success_a_time_out_and_a_removal() {
    for end in ["success", "time-out", "removal"] {
        let mut world = world();
        let bob = thing(&mut world, "bob", "1.0");
        let first = command("name=bob", "", &["reported.version>=v2"]);
        request(&mut world, OTHER, What::Create(Box::new(first))).unwrap();
        world.sleep(2);
        create(&mut world, command(OLD, "", &[UPDATED]));
        assert_eq!(after(&mut world, 2), "running: 1 queued");
        assert_eq!(world.got(bob), JOB);
        match end {
            "success" => report(&mut world, bob, "2.0"),
            "time-out" => drop(after(&mut world, 30)),
            _ => drop(request(&mut world, OTHER, What::Become(State::Deleting.into())).unwrap()),
        }
        assert_eq!(after(&mut world, 8), "running: 1 sent", "{end}");
        assert_eq!(world.got(bob), JOB);
    }
}

#[test]
fn a_device_that_was_updated_while_offline_is_heard_before_it_is_sent_a_job() {
    for success in [&[UPDATED][..], &[UPDATED, "online_for>1h"], &[]] {
        for (plan, filter) in kinds(OLD, success) {
            let mut world = offline("1.0");
            create(&mut world, plan);
            assert_eq!(after(&mut world, 2), "running: 1 queued");
            let bob = world.subscriber("bob/pump", filter, 1);
            assert_eq!(after(&mut world, 2), "running: 1 queued");
            report(&mut world, bob, "3.0.0");
            assert_eq!(after(&mut world, 1), "failed: 1 cancelled", "{filter} {success:?}");
            assert_eq!(world.got(bob), NOTHING);
        }
    }
}

#[test]
fn a_device_that_reports_nothing_gets_its_job_even_in_short_wakes() {
    let mut world = offline("1.0");
    create(&mut world, command(OLD, "", &[UPDATED]));
    after(&mut world, 2);
    for (client, progress) in [("bob/1", "running: 1 queued"), ("bob/2", "running: 1 sent")] {
        let bob = world.subscriber(client, "bob/do", 1);
        assert_eq!(after(&mut world, 4), progress);
        world.leave_silently(bob);
        after(&mut world, 10);
    }
}

#[test]
fn a_version_that_cannot_be_compared_is_skipped_in_the_preview_too_until_a_retry() {
    for target in [OLD, "name=bob"] {
        let mut world = world();
        let bob = thing(&mut world, "bob", "2.10-7");
        create(
            &mut world,
            Plan {
                is_paused: true,
                ..command(target, "", &[UPDATED])
            },
        );
        assert_eq!(after(&mut world, 2), "paused: 1 skipped");
        has(
            &devices(&mut world, Some(DeviceState::Skipped))[0].1,
            r#""2.10-7" cannot be compared"#,
        );
        change(&mut world, State::Running);
        request(&mut world, NAME, What::Retry(())).unwrap();
        assert_eq!(after(&mut world, 2), "failed: 1 skipped");
        assert_eq!(world.got(bob), NOTHING);
        report(&mut world, bob, "2.9-7");
        request(&mut world, NAME, What::Retry(())).unwrap();
        assert_eq!(after(&mut world, 2), "running: 1 sent");
    }
}

#[test]
fn below_its_level_a_skipped_device_is_listed_as_cancelled() {
    let mut world = world();
    thing(&mut world, "bob", "715fdae");
    world.set_level(28);
    create(&mut world, command(OLD, "", &[UPDATED]));
    assert_eq!(after(&mut world, 2), "failed: 1 cancelled");
    has(&detail(&mut world), "cannot be compared");
}

#[test]
fn a_device_that_no_longer_matches_joins_an_open_rollout_again_when_it_does() {
    let mut world = world();
    let bob = thing(&mut world, "bob", "1.0");
    let plan = persistent(command("reported.version<v2", "", &[UPDATED]), true, 0);
    create(
        &mut world,
        Plan {
            is_paused: true,
            ..plan
        },
    );
    after(&mut world, 2);
    report(&mut world, bob, "2.5");
    change(&mut world, State::Running);
    assert_eq!(after(&mut world, 2), "running: 1 cancelled");
    has(&detail(&mut world), r#""2.5" no longer matches"#);
    report(&mut world, bob, "1.5");
    assert_eq!(after(&mut world, 65), "running: 1 sent");
    assert_eq!(world.got(bob), JOB);
}

#[test]
fn a_fall_back_is_a_failure_that_stops_a_rollout_or_is_retried() {
    for (stop_after, progress) in [(1, "stopped: 1 queued"), (9, "running: 1 sent")] {
        let mut world = world();
        let bob = thing(&mut world, "bob", "1.0");
        let mut plan = persistent(command(OLD, "", &[UPDATED]), false, 1);
        plan.pace.stop_after = stop_after;
        create(&mut world, plan);
        after(&mut world, 2);
        report(&mut world, bob, "2.10");
        assert_eq!(after(&mut world, 1), "finished: 1 succeeded");
        report(&mut world, bob, "1.0");
        after(&mut world, 1);
        has(&detail(&mut world), r#"fell back to reported.version "1.0""#);
        assert_eq!(after(&mut world, 12), progress);
    }
}

#[test]
fn an_open_rollout_for_connected_devices_takes_one_that_woke_between_two_searches() {
    let mut world = offline("1.0");
    let mut plan = persistent(command(OLD, "", &[UPDATED]), true, 0);
    plan.target.push("state=online".to_owned());
    create(&mut world, plan);
    assert_eq!(after(&mut world, 70), "running: ");
    let bob = world.subscriber("bob/1", "bob/do", 1);
    after(&mut world, 3);
    world.leave_silently(bob);
    assert_eq!(after(&mut world, 60), "running: 1 queued");
    let bob = world.subscriber("bob/2", "bob/do", 1);
    report(&mut world, bob, "1.0");
    assert_eq!(after(&mut world, 1), "running: 1 sent");
    assert_eq!(world.got(bob), JOB);
}

#[test]
fn an_unacknowledged_job_is_checked_again_before_it_is_resent() {
    for is_document in [false, true] {
        for (version, jobs, progress) in [(Some("3.0"), 0, "finished: 1 succeeded"), (None, 1, "running: 1 sent")] {
            let (mut world, bob) = sent_into_dead_link(is_document, false);
            come_back(&mut world, bob);
            assert_eq!(jobs_within(&mut world, bob, 2), 0);
            if let Some(version) = version {
                report(&mut world, bob, version);
            }
            assert_eq!(jobs_within(&mut world, bob, 5), jobs, "{is_document}");
            assert_eq!(after(&mut world, 0), progress);
        }
    }
}

#[test]
fn a_paused_rollout_holds_an_unacknowledged_command_without_using_its_time_out() {
    let (mut world, bob) = sent_into_dead_link(false, false);
    change(&mut world, State::Paused);
    assert_eq!(jobs_on_return(&mut world, bob), 0);
    assert_eq!(after(&mut world, 40), "paused: 1 queued");
    change(&mut world, State::Running);
    assert_eq!(jobs_within(&mut world, bob, 25), 1);
    report(&mut world, bob, "2.10");
    assert_eq!(after(&mut world, 1), "finished: 1 succeeded");
}

#[test]
fn a_device_that_never_stays_for_the_check_gets_its_command_with_its_session() {
    let (mut world, bob) = sent_into_dead_link(false, false);
    for jobs in [0, 0, 0, 1] {
        come_back(&mut world, bob);
        assert_eq!(jobs_within(&mut world, bob, 0), jobs);
        world.clients[bob].is_stalled = true;
        after(&mut world, 8);
    }
}

#[test]
fn a_newer_version_and_then_that_of_the_job_is_a_failure_that_no_retry_hides() {
    for success in [UPDATED, "reported.version=v2.10"] {
        for (plan, _) in kinds(OLD, &[success]) {
            let mut world = world();
            let bob = thing(&mut world, "bob", "1.0");
            world.subscribe(bob, "$things/events", options(1));
            create(&mut world, plan);
            assert_eq!(after(&mut world, 2), "running: 1 sent");
            report(&mut world, bob, "3.0");
            report(&mut world, bob, "2.10");
            for _ in 0..2 {
                assert_eq!(after(&mut world, 2), "failed: 1 failed", "{success}");
                has(
                    &detail(&mut world),
                    r#"from reported.version "3.0" to reported.version "2.10""#,
                );
                request(&mut world, NAME, What::Retry(())).unwrap();
            }
        }
    }
}

#[test]
fn a_job_that_is_meant_to_take_a_device_back_succeeds() {
    let mut world = world();
    let bob = thing(&mut world, "bob", "3.0");
    create(&mut world, command("name=bob", "", &["reported.version=v2.10"]));
    assert_eq!(after(&mut world, 2), "running: 1 sent");
    report(&mut world, bob, "3.0");
    report(&mut world, bob, "2.10");
    assert_eq!(after(&mut world, 1), "finished: 1 succeeded");
}

#[test]
fn a_plain_account_gets_no_job_if_its_retained_answer_meets_the_conditions() {
    for (publisher, version, jobs, progress) in [
        ("bob/sensor", "3.0", 0, "failed: 1 cancelled"),
        ("bob/sensor", "1.0", 1, "running: 1 sent"),
        ("cy/other", "3.0", 1, "running: 1 sent"),
    ] {
        let mut world = world();
        let publisher = world.client(publisher);
        world.publish(
            publisher,
            retained("bob/state", &json!({"version": version}).to_string()),
        );
        let bob = world.subscriber("bob/pump", "bob/do", 1);
        create(&mut world, command("name=bob", "${name}/state", &[UPDATED]));
        assert_eq!(jobs_within(&mut world, bob, 3), jobs);
        assert_eq!(after(&mut world, 0), progress);
    }
}

#[test]
fn a_thing_whose_version_is_unknown_is_listed_if_it_meets_the_other_conditions() {
    for (others, progress) in [
        ("name=*", "running: 1 sent, 1 cancelled"),
        ("name=cy", "running: 1 sent"),
    ] {
        let mut world = world();
        let bob = world.subscriber("bob/pump", "bob/do", 1);
        world.tell(bob, "$things/register", REGISTER);
        thing(&mut world, "cy", "1.0");
        let mut plan = persistent(command(OLD, "", &[UPDATED]), true, 0);
        plan.target.push(others.to_owned());
        plan.pace.timeout_seconds = 600;
        create(&mut world, plan);
        assert_eq!(after(&mut world, 2), progress);
        if others == "name=*" {
            let listed = devices(&mut world, Some(DeviceState::Cancelled));
            assert_eq!(listed[0].1, "its reported.version is unknown");
            report(&mut world, bob, "1.0");
            assert_eq!(after(&mut world, 65), "running: 2 sent");
        }
    }
}

#[test]
fn a_connected_device_whose_job_is_behind_another_command_is_not_called_asleep() {
    let mut world = world();
    world.subscriber("bob/pump", "bob/do", 1);
    let order = Order {
        topic: "bob/mistyped".to_owned(),
        payload: "reboot".into(),
        ..Order::default()
    };
    crate::mqtt::commands::send(&mut world, order);
    create(&mut world, command("name=bob", "", &[]));
    assert_eq!(after(&mut world, 2), "running: 1 queued");
    has(&detail(&mut world), "behind another command");
}
