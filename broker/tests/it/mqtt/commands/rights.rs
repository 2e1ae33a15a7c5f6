//! Rights are those of the moment of delivery.

use super::*;
use crate::mqtt::rules::{apply, give_role, ruled};
use heronry_broker::identity::Identity;

fn by(user: &str) -> Order {
    order_with(user, |it| it.account = format!("{user}@example.org"))
}

#[test]
fn a_sender_needs_its_right_when_it_sends_and_at_delivery() {
    let (mut world, _) = World::with_lamp();
    has(&try_send(&mut world, by("cy")).unwrap_err(), "may not control all");
    world.rule_for_cy("canControl", true, "");
    let listening = Order {
        answer_topic: "#".to_owned(),
        ..by("cy")
    };
    has(&try_send(&mut world, listening).unwrap_err(), "may not read all");
    let iq = Order {
        topic: String::new(),
        payload: "<a xmlns='urn:x'/>".into(),
        ..by("cy")
    };
    has(&try_send(&mut world, iq).unwrap_err(), "needs a topic");
    for user in ["cy", "ann"] {
        send(
            &mut world,
            Order {
                key: "same".to_owned(),
                ..by(user)
            },
        );
    }
    world.rule_for_cy("canControl", false, "");
    let bob = device(&mut world);
    assert_eq!(world.got(bob), ["do/it ann"]);
    assert_eq!(states(&mut world), ["refused", "sent"]);
    assert!(world.incidents.iter().any(|it| it.cause.name() == "denied-command"));
}

#[test]
fn a_device_needs_the_right_to_read_and_none_for_the_response_topic() {
    let mut world = ruled("allow subscribe who=* topics=do/#");
    let bob = device(&mut world);
    send(&mut world, order_with("a", |it| it.answer_topic = "done".into()));
    send(&mut world, order("b"));
    apply(&mut world, "allow subscribe who=* topics=do/other");
    assert_eq!(world.tell(bob, "done", "forbidden"), Reason::NOT_AUTHORIZED);
    answer(&mut world, bob, 1, "done");
    assert_eq!(world.got(bob), ["do/it a"]);
    assert_eq!(states(&mut world), ["answered done", "refused"]);
    has(&commands(&mut world)[1].detail, "do not allow `subscribe` at do/it");
}

#[test]
fn commands_go_with_the_account_of_their_sender_or_their_device() {
    let (mut world, _) = World::with_lamp();
    let remove = |world: &mut World, user| {
        let shard = world.shard_of(&desk(user).bare());
        assert_eq!(
            insist(world, shard, &Administer::Delete(desk(user).bare())),
            Administered::Done
        );
        world.sleep(1);
    };
    let bob = device(&mut world);
    for order in [by("ann"), by("ann"), order("a"), order("b")] {
        send(&mut world, order);
    }
    remove(&mut world, "ann");
    assert_eq!(world.got(bob), ["do/it ann", "do/it a"]);
    assert_eq!(states(&mut world), ["sent", "waiting"]);
    remove(&mut world, "bob");
    let tables = [Table::DeviceCommand, Table::CommandLine, Table::ThingIndex];
    assert_eq!(tables.map(|table| world.rows_in(table)), [0; 3]);
}

#[test]
fn an_owner_passes_no_rule_for_topics_by_a_command() {
    let (mut world, _) = World::with_lamp();
    let rules = "allow publish,subscribe who=bob topics=#\nallow publish,subscribe who=ann topics=do/it,done/open";
    apply(&mut world, rules);
    let bob = device(&mut world);
    let firmware = Order {
        topic: "do/firmware".to_owned(),
        ..by("ann")
    };
    has(&try_send(&mut world, firmware).unwrap_err(), "`publish` at do/firmware");
    for topic in ["done/open", "done/secret"] {
        send(
            &mut world,
            Order {
                answer_topic: "done/+".to_owned(),
                ..by("ann")
            },
        );
        world.tell(bob, topic, topic);
    }
    send(&mut world, order("a"));
    send(&mut world, by("ann"));
    apply(&mut world, &format!("{rules}\ndeny publish who=ann topics=do/#"));
    answer(&mut world, bob, 3, "done");
    assert_eq!(
        states(&mut world),
        ["answered done/open", "refused", "answered done", "refused"]
    );
}

#[test]
fn an_owner_closes_the_line_for_nobody_else_and_reads_nothing_after_a_sale() {
    let (mut world, _) = World::with_lamp();
    let bob = device(&mut world);
    send(
        &mut world,
        Order {
            answer_topic: "alarm".to_owned(),
            timeout_millis: 3_600_000,
            ..by("ann")
        },
    );
    send(
        &mut world,
        Order {
            topic: "unheard".to_owned(),
            ..by("ann")
        },
    );
    send(&mut world, order_with("a", |it| it.needs_no_answer = true));
    assert_eq!(world.got(bob), ["do/it ann"]);
    world.sleep(31);
    assert_eq!(world.got(bob), ["do/it a"]);
    world.disown_bob();
    world.tell(bob, "alarm", "of the buyer");
    assert_eq!(states(&mut world), ["refused", "refused", "sent"]);
}

#[test]
fn a_waiting_command_has_the_present_roles_of_its_sender_and_those_of_its_login() {
    for (role, is_given, state) in [
        ("fitter", false, "sent"),
        ("other", false, "refused"),
        ("other", true, "sent"),
    ] {
        let (mut world, _) = World::with_lamp();
        apply(
            &mut world,
            "allow subscribe who=bob topics=#\nallow publish who=role:fitter topics=do/it",
        );
        give_role(&mut world, "ann", "fitter");
        let identity = Some(Box::new(Identity {
            roles: vec!["fitter".to_owned()],
            ..Identity::default()
        }));
        let given = identity.clone().filter(|_| is_given);
        send(
            &mut world,
            Order {
                identity,
                given,
                ..by("ann")
            },
        );
        give_role(&mut world, "ann", role);
        let bob = device(&mut world);
        assert_eq!(world.got(bob).len(), usize::from(state == "sent"));
        assert_eq!(states(&mut world), [state]);
    }
}

#[test]
fn a_command_may_use_the_topic_of_another_thing_that_its_sender_owns() {
    let mut world = crate::mqtt::owner_copies::household(heronry_broker::levels::HIGHEST);
    crate::mqtt::owners::claim(&mut world, "ann", "eve");
    crate::mqtt::owners::claim(&mut world, "dan", "fay");
    apply(
        &mut world,
        "allow publish who=thing:owner topics=do/${thing}\nallow subscribe who=bob topics=do/#",
    );
    let bob = device(&mut world);
    let to = |topic: &str| Order {
        topic: topic.to_owned(),
        ..by("ann")
    };
    send(&mut world, to("do/eve"));
    assert_eq!(world.got(bob), ["do/eve ann"]);
    // The shards of Eve, of Ann and of Bob.
    assert!(crate::mqtt::owner_copies::keepers(&world, "eve").len() <= 3);
    has(&try_send(&mut world, to("do/fay")).unwrap_err(), "do not allow");
}
