//! Access rules for MQTT clients: on every way of a message, over failovers, and as operators see them.

use std::collections::BTreeSet;

use super::faults::take_steps;
use super::*;
use crate::operations::restored;
use crate::xmpp::rooms::fault;
use heronry_broker::identity::IdentityChange;
use heronry_broker::policy::{
    Action, PolicyRequest, PolicyRow, Question, RulesAnswer, RulesQuery, RulesRequest, Trial,
};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::{Seed, written_rules};
use heronry_mqtt::{Ack, Version};

/// Ann may do everything, and all others something below their own name.
const OWN_TOPICS: &str = "allow publish,subscribe who=ann topics=#
                          allow publish,subscribe who=* topics=d/${account}/#";

/// Repeats a request until it is answered, as the Admin service does.
pub(crate) fn insist(world: &mut World, shard: usize, request: &Administer) -> Administered {
    for _ in 0..20 {
        world.administered.clear();
        world.administer(shard, request.clone());
        world.until(12, |world| !world.administered.is_empty());
        match world.administered.pop() {
            None | Some(Administered::Unavailable) => world.calm(),
            Some(answer) => return answer,
        }
    }
    panic!("no answer to {request:?}");
}

pub(crate) fn apply_row(world: &mut World, mut row: PolicyRow) {
    for shard in 0..world.disks().count() {
        let request = Administer::Policy(PolicyRequest {
            domain: "example.org".to_owned(),
            policy: Some(row.clone()),
            ..PolicyRequest::default()
        });
        match insist(world, shard, &request) {
            Administered::Policy { version, .. } => row.version = version,
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) fn policy(text: &str) -> PolicyRow {
    PolicyRow {
        rules: written_rules(text),
        ..PolicyRow::new(text, Vec::new())
    }
}

pub(crate) fn apply(world: &mut World, text: &str) {
    apply_row(world, policy(text));
}

pub(crate) fn ruled(text: &str) -> World {
    let mut world = world_of(Topology::Apart, 1);
    apply(&mut world, text);
    world
}

pub(crate) fn give_role(world: &mut World, user: &str, role: &str) {
    let change = IdentityChange {
        add_roles: vec![role.to_owned()],
        clear_roles: true,
        ..IdentityChange::default()
    };
    let (shard, request) = (
        world.shard_of(&desk(user).bare()),
        Administer::Identify(desk(user).bare(), change),
    );
    assert_eq!(insist(world, shard, &request), Administered::Done);
}

pub(crate) fn ask(world: &mut World, shard: usize, query: RulesQuery) -> Result<RulesAnswer, Administered> {
    let (domain, query) = ("example.org".to_owned(), Some(query));
    match insist(
        world,
        shard,
        &Administer::Rules(Box::new(RulesRequest { domain, query })),
    ) {
        Administered::Rules(answer) => Ok(*answer),
        other => Err(other),
    }
}

/// Takes a step of the dry run of a policy's labels and rules with `things`. Returns a line for each count of refusals.
pub(super) fn try_rights(world: &mut World, policy: &PolicyRow) -> Vec<String> {
    let trial = Trial {
        rights: Some(policy.clone()),
        ..Trial::default()
    };
    let answers = (0..world.disks().count()).map(|shard| ask(world, shard, RulesQuery::Trial(trial.clone())));
    let refusals = answers.flat_map(|answer| answer.unwrap().refusals);
    let mut lines =
        Vec::from_iter(refusals.map(|it| format!("{} {} {} {}", it.client, it.action_name(), it.example, it.count)));
    lines.sort();
    lines
}

/// The reason in the first answer to a publish.
pub(super) fn answer(world: &mut World, client: usize, publish: Publish) -> Option<Reason> {
    world.clients[client].answers.clear();
    world.publish(client, publish);
    world.clients[client].answers.truncate(1);
    (!world.clients[client].answers.is_empty()).then(|| world.reason(client))
}

#[test]
fn a_device_publishes_and_retains_only_where_it_may() {
    for topology in [Topology::Apart, Topology::Alone] {
        let mut world = world_of(topology, 1);
        apply(
            &mut world,
            &format!("{OWN_TOPICS}\ndeny retain who=bob topics=d/+/fixed"),
        );
        let (backend, device) = (world.subscriber("ann/c", "#", 2), world.client("bob/c"));
        for qos in [0, 0, 1, 2] {
            let refusal = answer(&mut world, device, message("d/cy/t", "no", qos));
            assert_eq!(refusal, (qos > 0).then_some(Reason::NOT_AUTHORIZED));
            world.publish(device, message("d/bob/t", "yes", qos));
            assert_eq!(world.got(backend), ["d/bob/t yes"], "QoS {qos}");
        }
        world.publish(backend, retained("d/bob/fixed", "kept"));
        for payload in ["other", ""] {
            let refusal = answer(&mut world, device, retained("d/bob/fixed", payload));
            assert_eq!(refusal, Some(Reason::NOT_AUTHORIZED));
        }
        world.subscribe(device, "#", options(1));
        assert_eq!(world.got(device), ["d/bob/fixed kept"]);
    }
}

#[test]
fn a_client_of_3_1_1_is_disconnected_unless_the_policy_ignores_what_it_denies() {
    for (ignores_denied_publish, qos) in [(false, 1), (false, 2), (true, 1), (true, 2)] {
        let mut world = world_of(Topology::Apart, 1);
        let row = PolicyRow {
            ignores_denied_publish,
            ..policy(OWN_TOPICS)
        };
        apply_row(&mut world, row);
        let backend = world.subscriber("ann/c", "#", 2);
        let old = Connect {
            version: Version::V3_1_1,
            ..Connect::default()
        };
        let device = world.client_with("bob/c", old);
        world.send_publish(device, message("d/cy/t", "no", qos));
        world.publish(device, message("d/bob/t", "yes", qos));
        assert_eq!(world.clients[device].edge.is_some(), ignores_denied_publish);
        assert_eq!(world.clients[device].unanswered.is_empty(), ignores_denied_publish);
        assert_eq!(
            world.got(backend),
            Vec::from_iter(ignores_denied_publish.then_some("d/bob/t yes"))
        );
    }
}

#[test]
fn a_wildcard_gets_what_it_may_read_and_one_that_can_get_nothing_is_refused() {
    let mut world = ruled(OWN_TOPICS);
    let backend = world.client("ann/c");
    for topic in ["d/bob/t", "d/cy/t"] {
        world.publish(backend, retained(topic, "old"));
    }
    let devices = [0, 1, 2].map(|qos| world.subscriber(&format!("bob/{qos}"), "d/+/t", qos));
    for filter in ["d/cy/t", "d/cy/#", "+", "$share/g/x/#"] {
        assert_eq!(
            world.subscribe(devices[0], filter, options(0)),
            Reason::NOT_AUTHORIZED,
            "{filter}"
        );
    }
    for (topic, qos) in ["d/cy/t", "d/bob/t"]
        .into_iter()
        .flat_map(|topic| [0, 1, 2].map(|qos| (topic, qos)))
    {
        world.publish(backend, message(topic, "new", qos));
    }
    for device in devices {
        assert_eq!(
            world.got(device),
            ["d/bob/t old", "d/bob/t new", "d/bob/t new", "d/bob/t new"]
        );
    }
    apply(
        &mut world,
        &format!("{OWN_TOPICS}\nallow subscribe who=bob topics=d/cy/t"),
    );
    world.publish(backend, message("d/cy/t", "later", 1));
    assert_eq!(devices.map(|device| world.got(device)), [["d/cy/t later"]; 3]);
}

#[test]
fn a_will_needs_its_right_at_connect_and_when_it_is_published() {
    let allowed = format!("{OWN_TOPICS}\nallow publish who=role:mortal topics=will");
    let mut world = ruled(&allowed);
    let backend = world.subscriber("ann/c", "will", 1);
    let device = world.client_with("bob/c", with_will(Connect::default(), 0));
    assert_eq!(world.reason(device), Reason::NOT_AUTHORIZED);
    for (role, wills) in [("mortal", 1), ("other", 0)] {
        give_role(&mut world, "bob", "mortal");
        world.reconnect(device);
        assert_eq!(world.reason(device), Reason::SUCCESS);
        give_role(&mut world, "bob", role);
        world.leave_silently(device);
        assert_eq!(world.got(backend).len(), wills, "{role}");
    }
}

#[test]
fn a_bridge_works_without_the_right_to_its_state() {
    let state = "$SYS/broker/connection/up/state";
    let mut world = ruled(&format!("{OWN_TOPICS}\nallow subscribe who=ann topics=$SYS/#"));
    let backend = world.subscriber("ann/c", "#", 1);
    world.subscribe(backend, state, options(1));
    let will = Will {
        topic: state.into(),
        payload: "0".into(),
        qos: QoS::AtLeastOnce,
        retain: true,
        properties: heronry_mqtt::Properties::default(),
    };
    let connect = Connect {
        version: Version::V3_1_1,
        will: Some(will),
        ..Connect::default()
    };
    let bridge = world.client_with("bob/up", connect);
    assert_eq!(world.reason(bridge), Reason::SUCCESS);
    world.publish(bridge, retained(state, "1"));
    world.publish(bridge, message("d/bob/t", "yes", 1));
    assert!(world.clients[bridge].unanswered.is_empty());
    world.leave_silently(bridge);
    assert_eq!(world.got(backend), ["d/bob/t yes"]);
}

#[test]
fn what_is_queued_is_withheld_when_the_right_is_lost() {
    for qos in [1, 2] {
        let mut world = ruled(&format!("{OWN_TOPICS}\nallow subscribe who=bob topics=secret"));
        let narrow = Connect {
            properties: [Property::ReceiveMaximum(1)].into_iter().collect(),
            ..Connect::default()
        };
        let (backend, slow) = (world.client("ann/c"), world.client_with("bob/slow", narrow));
        world.subscribe(slow, "#", options(1));
        let away = world.subscriber("bob/away", "#", qos);
        (world.clients[slow].is_stalled, world.clients[away].is_stalled) = (true, true);
        world.publish(backend, message("secret", "sent", qos));
        world.leave_silently(away);
        for topic in ["secret", "d/bob/t", "secret"] {
            world.publish(backend, message(topic, "queued", qos));
        }
        let [sent, _] = [slow, away].map(|client| world.clients[client].messages.pop().unwrap());
        apply(&mut world, OWN_TOPICS);
        (world.clients[slow].is_stalled, world.clients[away].is_stalled) = (false, false);
        world.mqtt_send(slow, Packet::PubAck(Ack::new(sent.id)));
        world.reconnect(away);
        assert_eq!([slow, away].map(|client| world.got(client)), [["d/bob/t queued"]; 2]);
        assert!(world.clients[away].unreleased.is_empty());
        world.calm();
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
    }
}

#[test]
fn a_message_that_waits_in_memory_is_withheld_too() {
    let mut world = ruled(&format!("{OWN_TOPICS}\nallow subscribe who=role:reader topics=secret"));
    give_role(&mut world, "bob", "reader");
    let narrow = Connect {
        properties: [Property::ReceiveMaximum(1)].into_iter().collect(),
        ..Connect::default()
    };
    let (backend, slow) = (world.client("ann/c"), world.client_with("bob/c", narrow));
    world.subscribe(slow, "#", options(1));
    world.clients[slow].is_stalled = true;
    for topic in ["d/bob/1", "secret", "d/bob/2"] {
        world.publish(backend, message(topic, "m", 1));
    }
    assert_eq!(world.rows_in(Table::MqttQueue), 0);
    give_role(&mut world, "bob", "other");
    world.clients[slow].is_stalled = false;
    let sent = world.clients[slow].messages[0].id;
    world.mqtt_send(slow, Packet::PubAck(Ack::new(sent)));
    assert_eq!(world.got(slow), ["d/bob/1 m", "d/bob/2 m"]);
}

#[test]
fn a_group_gives_each_message_to_a_member_that_may_read_it() {
    for (published, subscribed) in [(0, 0), (0, 1), (1, 0), (1, 1), (2, 2)] {
        let mut world = ruled(OWN_TOPICS);
        let (users, backend) = (["bob", "cy", "dan"], world.client("ann/c"));
        let members = users.map(|user| world.subscriber(&format!("{user}/w"), "$share/g/d/#", subscribed));
        for user in ["bob", "bob", "bob", "eve", "cy", "dan", "dan"] {
            world.publish(backend, message(&format!("d/{user}"), "job", published));
        }
        let got = members.map(|member| world.got(member).concat());
        assert_eq!(
            got,
            ["d/bob job".repeat(3), "d/cy job".to_owned(), "d/dan job".repeat(2)]
        );
        world.calm();
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
    }
}

#[test]
fn private_topics_stay_closed_while_a_shard_has_no_rules() {
    const ALL: &str = "allow publish,subscribe who=* topics=#";
    let mut world = world_of(Topology::Apart, 1);
    world.configure(|config| config.topics_are_open = false);
    let (owner, reader) = (world.client("ann/c"), world.subscriber("bob/c", "#", 1));
    let (own, all) = (
        world.shard_of(&desk("bob").bare()),
        Vec::from_iter(0..world.disks().count()),
    );
    let others = Vec::from_iter(all.iter().copied().filter(|shard| *shard != own));
    for (shards, text, version, is_provisional, heard) in [
        (others, ALL, 1, true, 0),
        (vec![own], ALL, 1, true, 0),
        (all.clone(), ALL, 1, false, 8),
        (all.clone(), ALL, 2, true, 8),
        (all, "", 3, true, 0),
        (vec![own], "", 3, false, 0),
    ] {
        let row = PolicyRow {
            version,
            is_provisional,
            ..policy(text)
        };
        let request = Administer::Policy(PolicyRequest {
            domain: "example.org".to_owned(),
            policy: Some(row),
            ..PolicyRequest::default()
        });
        for shard in shards {
            insist(&mut world, shard, &request);
        }
        for topic in 0..8 {
            world.publish(owner, message(&format!("t/{topic}"), "m", 1));
        }
        assert_eq!(world.got(reader).len(), heard, "{version} {is_provisional}");
    }
}

#[test]
fn rules_come_back_from_a_backup() {
    let mut world = restored::restore(&restored::rows(&ruled(OWN_TOPICS)));
    let shard = world.shard_of(&desk("bob").bare());
    for (target, permits, line) in [("d/bob/t", true, 2), ("d/cy/t", false, 0)] {
        let question = Question {
            subject: "bob@example.org".to_owned(),
            target: target.to_owned(),
            ..Question::default()
        };
        let found = ask(&mut world, shard, RulesQuery::Explain(question))
            .unwrap()
            .explanation
            .unwrap();
        assert_eq!((found.permits, found.line, found.exists), (permits, line, true));
    }
}

#[test]
fn a_trace_names_the_rule_that_refuses() {
    let mut world = ruled(&format!("{OWN_TOPICS}\ndeny publish who=bob topics=d/bob/cmd"));
    let (device, jid) = (
        world.client("bob/c"),
        heronry_xmpp::jid::Jid::parse("bob@example.org").unwrap(),
    );
    let trace = Administer::Trace { id: 1, jid };
    world.ask_of_bob(trace.clone());
    for topic in ["d/bob/cmd", "other"] {
        world.publish(device, message(topic, "m", 0));
    }
    let mut refusals = Vec::new();
    if let Administered::Traced { steps, .. } = world.ask_of_bob(trace) {
        refusals.extend(steps.into_iter().filter(|step| step.step.starts_with("refused")));
    }
    assert_eq!(
        Vec::from_iter(refusals.iter().map(|step| format!("{} {}", step.step, step.stanza))),
        [
            "refused (the rule in line 3 denies it) publish topic=d/bob/cmd client=bob@example.org/c",
            "refused (no rule allows it) publish topic=other client=bob@example.org/c"
        ]
    );
}

#[test]
fn a_dry_run_counts_refuses_nothing_and_ends_by_itself() {
    let mut world = world_of(Topology::Apart, 1);
    let step = |id, text: &str| {
        let (rules, ends) = (written_rules(text), false);
        RulesQuery::Trial(Trial {
            id,
            rules,
            ends,
            ..Trial::default()
        })
    };
    let (device, shard) = (world.subscriber("bob/c", "#", 1), world.shard_of(&desk("bob").bare()));
    ask(
        &mut world,
        shard,
        step(1, &format!("{OWN_TOPICS}\ndeny subscribe who=bob topics=x")),
    )
    .unwrap();
    assert_eq!(ask(&mut world, shard, step(2, OWN_TOPICS)), Err(Administered::Full));
    for (topic, qos) in [("d/bob/t", 1), ("x", 0), ("x", 1), ("x", 2)] {
        world.publish(device, message(topic, "m", qos));
    }
    assert_eq!(world.got(device).len(), 4);
    let counted = ask(&mut world, shard, step(1, "")).unwrap();
    let counts = counted
        .refusals
        .iter()
        .map(|it| (it.line, it.action(), &*it.client, it.count));
    let client = "bob@example.org/c";
    assert_eq!(
        Vec::from_iter(counts),
        [(0, Action::Publish, client, 3), (3, Action::Subscribe, client, 3)]
    );
    assert_eq!(counted.attempts, 8);
    world.sleep(11);
    assert_eq!(ask(&mut world, shard, step(1, "")), Err(Administered::Unknown));
}

/// Bob's fleet, with a member of a group, loses a right and gets it back, by a policy or by a
/// role, while messages are on their way and leaders fail.
#[test]
fn nothing_leaks_while_10_000_changes_race_with_publishes() {
    let rules =
        |role: &str| format!("allow publish,subscribe who=ann topics=#\nallow subscribe who=role:{role} topics=t/#");
    for seed in 0..20 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        apply(&mut world, &rules("reader"));
        give_role(&mut world, "bob", "reader");
        let (publisher, mut number, mut delivered) = (world.client("ann/c"), 0, BTreeSet::new());
        (0..8).for_each(|id| assert_ne!(world.client(&format!("bob/{id}")), publisher));
        let readers = [("bob/a", "t/#", 0), ("bob/b", "t/+", 2), ("bob/c", "$share/g/t/#", 1)]
            .map(|(name, filter, qos)| world.subscriber(name, filter, qos));
        let mut publish = |world: &mut World, draw: &mut Seed| {
            number += 1;
            let (topic, qos) = (format!("t/{}", draw.below(6)), draw.below(3) as u8);
            world.send_publish(publisher, message(&topic, &number.to_string(), qos));
            take_steps(world, draw, 30);
            number
        };
        for _ in 0..250 {
            let change: fn(&mut World, &str, &str) = match draw.below(2) {
                0 => |world, role, _| give_role(world, "bob", role),
                _ => |world, _, text| apply(world, text),
            };
            if draw.below(10) == 0 {
                world.expect_fault(world.steps() + draw.below(120), fault(&mut draw));
            }
            let last_open = publish(&mut world, &mut draw);
            change(&mut world, "other", &rules("other"));
            publish(&mut world, &mut draw);
            take_steps(&mut world, &mut draw, 100);
            for reader in readers {
                for got in world.clients[reader].messages.drain(..) {
                    let got: u32 = std::str::from_utf8(&got.payload).unwrap().parse().unwrap();
                    assert!(got <= last_open, "seed {seed}: client {reader} has got {got}");
                    delivered.insert(reader);
                }
            }
            change(&mut world, "reader", &rules("reader"));
        }
        assert_eq!(delivered.len(), readers.len(), "seed {seed}");
    }
}
