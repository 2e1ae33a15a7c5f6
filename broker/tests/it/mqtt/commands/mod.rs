//! Commands for bob, a plain account unless a test makes it a thing: their `answers`, their `line`, their `redelivery`, their
//! `rights`, and what they outlast (`faults`). A comment such as `thingsboard#7123` names the report of that fault in
//! another broker.

mod answers;
mod faults;
mod line;
mod redelivery;
mod rights;

use super::rules::insist;
use super::things::has;
use super::*;
use heronry_broker::browse::{Browse, Browsed, Browsing, Search};
use heronry_broker::commands::{Command, Order, Request, State, What};
use heronry_broker::shard::{Administer, Administered, Inspect};

/// For the topic `do/it`.
fn order(payload: &str) -> Order {
    Order {
        topic: "do/it".to_owned(),
        payload: payload.to_owned().into(),
        ..Order::default()
    }
}

fn order_with(payload: &str, change: impl FnOnce(&mut Order)) -> Order {
    let mut order = order(payload);
    change(&mut order);
    order
}

fn request(user: &str, what: What) -> Administer {
    let (device, what) = (format!("{user}@example.org"), Some(what));
    let what = Some(Browse::Commands(Request { device, what }));
    Administer::Inspect(Inspect::Browse(Browsing { what }))
}

/// What was found, or the refusal.
fn found(answer: Administered) -> Result<Browsed, String> {
    match answer {
        Administered::Findings(found) => {
            let found = found.browsed.unwrap();
            found.refusal.clone().map_or(Ok(found), Err)
        }
        other => Err(format!("{other:?}")),
    }
}

fn ask(world: &mut World, user: &str, what: What) -> Result<Browsed, String> {
    let shard = world.shard_of(&desk(user).bare());
    let answer = found(insist(world, shard, &request(user, what)));
    world.drain();
    answer
}

fn try_send(world: &mut World, order: Order) -> Result<Command, String> {
    Ok(ask(world, "bob", What::Send(Box::new(order)))?.commands.remove(0))
}

pub(super) fn send(world: &mut World, order: Order) -> Command {
    try_send(world, order).unwrap()
}

fn cancel(world: &mut World, id: &str) -> Result<Command, String> {
    Ok(ask(world, "bob", What::Cancel(id.to_owned()))?.commands.remove(0))
}

/// Bob's commands, the oldest first. They are read in small pages.
fn commands(world: &mut World) -> Vec<Command> {
    let (mut all, mut next) = (Vec::new(), Some(Default::default()));
    world.drain();
    while let Some(from) = next {
        let page = ask(
            world,
            "bob",
            What::List(Search {
                from,
                limit: 3,
                ..Search::default()
            }),
        )
        .unwrap();
        all.extend(page.commands);
        next = page.next;
    }
    all.sort_by_key(|command| command.created);
    all
}

/// The state of each, with its answer.
fn states(world: &mut World) -> Vec<String> {
    let line = |command: Command| match &command.answer {
        Some(answer) => format!("{} {}", command.state().name(), String::from_utf8_lossy(answer)),
        None => command.state().name().to_owned(),
    };
    commands(world).into_iter().map(line).collect()
}

/// Bob with a clean session, subscribed to `do/#`.
fn device(world: &mut World) -> usize {
    let bob = world.client("bob/device");
    assert_eq!(world.subscribe(bob, "do/#", options(1)), Reason(1));
    bob
}

/// At the Response Topic.
fn answer(world: &mut World, client: usize, id: u32, payload: &str) {
    assert_eq!(
        world.tell(client, &format!("$things/answer/{id}"), payload),
        Reason::SUCCESS
    );
}

#[test]
fn a_key_makes_one_command_and_is_refused_for_another() {
    let mut world = world();
    let (bob, keyed) = (device(&mut world), |payload| {
        order_with(payload, |it| it.key = "k".into())
    });
    let first = send(&mut world, keyed("open ${id}"));
    assert_eq!(send(&mut world, keyed("open ${id}")), first);
    answer(&mut world, bob, 1, "done");
    assert_eq!(send(&mut world, keyed("open ${id}")).state(), State::Answered);
    has(
        &try_send(&mut world, keyed("close")).unwrap_err(),
        "conflict: command 1",
    );
    assert_eq!(world.got(bob), ["do/it open 1"]);
}

#[test]
fn a_device_with_a_new_client_identifier_at_each_start_takes_commands() {
    let mut world = world();
    for start in 0..24 {
        let client = world.subscriber(&format!("bob/{start}"), "do/#", 1);
        world.leave_silently(client);
    }
    let bob = device(&mut world);
    send(&mut world, order("open"));
    assert_eq!(world.got(bob), ["do/it open"]);
}

#[test]
fn a_bad_order_gets_a_sentence_and_leaves_no_row() {
    let mut world = world();
    let mut refused =
        |change: fn(&mut Order), sentence| has(&try_send(&mut world, order_with("a", change)).unwrap_err(), sentence);
    refused(|it| it.topic = "do/#".into(), "wildcard");
    refused(|it| it.topic = "$things/events".into(), "broker's own");
    refused(|it| it.topic = "do/${device}".into(), "placeholders");
    refused(|it| it.topic = "do\0".into(), "control character");
    refused(|it| it.topic.clear(), "XML element");
    refused(|it| it.payload = vec![0; 40_000].into(), "bytes in a payload");
    refused(|it| it.key = "k".repeat(256), "bytes in a key");
    refused(|it| it.answer_topic = "#/done".into(), "no filter");
    refused(|it| it.answer_pointer = "id".into(), "no JSON pointer");
    refused(|it| it.answer_pointer = "/id".into(), "needs an answer topic");
    refused(
        |it| (it.needs_no_answer, it.is_repeatable) = (true, true),
        "not repeatable",
    );
    refused(
        |it| (it.is_at_most_once, it.is_repeatable) = (true, true),
        "at most once",
    );
    refused(|it| it.lifetime_millis = u64::MAX, "366 days");
    refused(|it| it.not_before = u64::MAX, "366 days");
    assert_eq!(
        ask(&mut world, "nobody", What::Send(Box::new(order("a")))).unwrap_err(),
        "Unknown"
    );
    assert_eq!(cancel(&mut world, "x").unwrap_err(), "Unknown");
    for number in 0..24 {
        world.client(&format!("bob/{number}"));
    }
    has(&try_send(&mut world, order("a")).unwrap_err(), "share this account");
    assert_eq!(
        world.rows_in(Table::DeviceCommand) + world.rows_in(Table::ThingIndex),
        0
    );
}

#[test]
fn open_and_ended_commands_are_bounded_and_none_stays() {
    let mut world = world();
    world.configure(|config| {
        let limits = &mut config.limits.things;
        (limits.commands_max, limits.commands_kept_max, limits.lifetime_max) = (4, 2, Duration::from_secs(20));
    });
    (0..4).for_each(|_| drop(send(&mut world, order("a"))));
    has(&try_send(&mut world, order("a")).unwrap_err(), "too many commands");
    for id in ["2", "3", "4"] {
        cancel(&mut world, id).unwrap();
    }
    assert_eq!(
        Vec::from_iter(commands(&mut world).into_iter().map(|it| it.id)),
        ["1", "3", "4"]
    );
    let waiting = Search {
        text: "waiting".to_owned(),
        limit: 9,
        ..Search::default()
    };
    assert_eq!(ask(&mut world, "bob", What::All(waiting)).unwrap().commands.len(), 1);
    cancel(&mut world, "1").unwrap();
    world.sleep(21);
    let tables = [
        Table::DeviceCommand,
        Table::CommandLine,
        Table::ThingIndex,
        Table::ThingCount,
    ];
    assert_eq!(tables.map(|table| world.rows_in(table)), [0; 4]);
}

#[test]
fn an_operator_that_waits_is_told_with_the_answer_or_after_two_seconds() {
    let mut world = world();
    let (bob, shard) = (device(&mut world), world.shard_of(&desk("bob").bare()));
    let wait = What::Await(send(&mut world, order("a")).id);
    assert_eq!(
        ask(&mut world, "bob", wait.clone()).unwrap().commands[0].state(),
        State::Sent
    );
    world.administer(shard, request("bob", wait));
    world.drain();
    assert_eq!(world.administered, []);
    answer(&mut world, bob, 1, "done");
    assert_eq!(
        found(world.administered.remove(0)).unwrap().commands[0].state(),
        State::Answered
    );
}
