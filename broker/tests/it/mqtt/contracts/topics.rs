//! Contracts that grant topics and streams.

use super::*;
use crate::mqtt::rules::{apply, ask};
use crate::streams::stream;
use heronry_broker::policy::{Action, Question, RulesQuery};
use heronry_broker::testkit::probe;

pub(super) const POLICY: &str = "allow publish who=* topics=d/${account}/#
    allow subscribe who=thing:owner topics=d/${thing}/#
    allow subscribe who=ann topics=$queue/#,staff/#
    allow subscribe who=thing:reader topics=all/${thing}
    allow publish,subscribe who=* topics=$aws/things/#
    allow subscribe who=role:auditor topics=books/#
    deny subscribe who=cy topics=d/+/private
    deny subscribe who=role:intern topics=staff/pay";

pub(super) fn of_topics(filter: &str) -> Json {
    granting(json!({"action": "subscribe", "topics": [filter]}))
}

/// What `policy explain` says about a read of Cy in each shard, which has to be the same.
#[track_caller]
pub(super) fn explained(world: &mut World, target: &str) -> (bool, String) {
    let question = Question {
        subject: "cy@example.org".to_owned(),
        action: Action::Subscribe.into(),
        target: target.to_owned(),
        ..Question::default()
    };
    let mut all = Vec::from_iter((0..world.disks().count()).map(|shard| {
        let found = ask(world, shard, RulesQuery::Explain(question.clone()))
            .unwrap()
            .explanation
            .unwrap();
        (found.permits, found.owner_rule)
    }));
    all.dedup();
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

fn with_rules() -> (World, [Party; 2]) {
    let (mut world, parties) = World::with_bike();
    apply(&mut world, POLICY);
    world.calm();
    (world, parties)
}

#[test]
fn a_subscription_gets_the_granted_topics_until_the_answer_to_the_end() {
    let (mut world, parties) = with_rules();
    let (bike, other, office) = (world.client("bob/c"), world.client("eve/c"), world.client("cy/c"));
    assert_eq!(world.subscribe(office, "d/bob/+", options(1)), Reason::NOT_AUTHORIZED);
    let contract = world.agree(&parties, of_topics("d/+/position"));
    assert_eq!(
        world.subscribe(office, "d/bob/pulse/#", options(1)),
        Reason::NOT_AUTHORIZED
    );
    assert_ne!(world.subscribe(office, "#", options(1)), Reason::NOT_AUTHORIZED);
    for (client, topic) in [
        (bike, "d/bob/position"),
        (bike, "d/bob/pulse"),
        (other, "d/eve/position"),
    ] {
        world.publish(client, message(topic, "1", 1));
    }
    assert_eq!(world.got(office), ["d/bob/position 1"]);
    has(&explained(&mut world, "d/bob/position").1, &contract.terms.id);

    world.trust("ann", &ending(&contract)).unwrap();
    world.publish(bike, message("d/bob/position", "2", 1));
    assert_eq!(world.got(office), NOTHING);
    assert_eq!(world.rows_in(Table::TopicGrant), 0);
    assert!(world.each_shard().all(|shard| !probe::has_granted_levels(shard)));
}

#[test]
fn a_grant_is_never_more_than_its_grantor_has_and_no_denial_yields() {
    let (mut world, parties) = with_rules();
    has(
        &world.trust("ann", &proposal(of_topics("books/#"))).unwrap_err(),
        "no access rule lets ann@example.org read `books/#`",
    );
    world.agree(&parties, of_topics("#"));
    let reads = |world: &mut World| {
        [
            "d/bob/x",
            "staff/list",
            "d/bob/private",
            "staff/pay",
            "books/1",
            "$queue/all",
        ]
        .map(|topic| explained(world, topic).0)
    };
    assert_eq!(reads(&mut world), [true, true, false, false, false, false]);
    world.disown_bob();
    apply(&mut world, "allow publish who=* topics=#");
    assert_eq!(reads(&mut world), [false; 6]);
}

#[test]
fn a_grant_gives_the_retained_values_that_its_grantor_reads_without_being_an_owner() {
    let (mut world, parties) = with_rules();
    apply(&mut world, &format!("{POLICY}\nallow subscribe who=ann topics=d/eve/#"));
    world.agree(&parties, of_topics("d/eve/#"));
    let other = world.client("eve/c");
    world.publish(other, retained("d/eve/position", "1"));
    let office = world.subscriber("cy/c", "d/eve/+", 1);
    assert_eq!(world.got(office), ["d/eve/position 1"]);
}

#[test]
fn a_stream_gives_the_records_of_the_granted_topics() {
    let (mut world, parties) = with_rules();
    world.put_stream(stream("rides", "d/#"));
    let (bike, office) = (world.client("bob/c"), world.client("cy/c"));
    assert_eq!(
        world.subscribe(office, "$queue/rides/office", options(1)),
        Reason::NOT_AUTHORIZED
    );
    world.agree(
        &parties,
        granting(json!({"action": "subscribe", "streams": ["rides"], "topics": ["d/bob/position"]})),
    );
    assert_ne!(
        world.subscribe(office, "$queue/rides/office", options(1)),
        Reason::NOT_AUTHORIZED
    );
    for topic in ["d/bob/pulse", "d/bob/position"] {
        world.publish(bike, message(topic, "1", 1));
    }
    world.calm();
    assert_eq!(world.got(office), ["d/bob/position 1"]);
}

#[test]
fn grants_with_one_stem_are_bounded() {
    let (mut world, parties) = with_rules();
    world.configure(|config| config.limits.trust.filters_max = 1);
    let first = world.agree(&parties, of_topics("d/+/a"));
    let second = world.trust("ann", &proposal(of_topics("d/+/b"))).unwrap();
    world.sign(&parties[0], &second).unwrap();
    has(
        &world.sign(&parties[1], &second).unwrap_err(),
        "filters with the same beginning",
    );
    world.trust("ann", &ending(&first)).unwrap();
    world.sign(&parties[1], &second).unwrap();
    assert_eq!(
        ["d/bob/a", "d/bob/b"].map(|topic| explained(&mut world, topic).0),
        [false, true]
    );
}

#[test]
fn a_grant_of_a_whole_thing_without_a_count_makes_a_reader() {
    let (mut world, parties) = with_rules();
    let whole = granting(json!({"action": "read", "things": ["bob"]}));
    let mut metered = whole.clone();
    metered["uses"] = 9.into();
    for members in [json!({}), metered] {
        world.agree(&parties, members);
    }
    world.rule_for_cy("canRead", false, "");
    assert!(!explained(&mut world, "all/bob").0);
    let contract = world.agree(&parties, whole);
    world.calm();
    let (reads, why) = explained(&mut world, "all/bob");
    assert!(reads && why.contains(&contract.terms.id), "{why}");
    world.party(desk("dan"), 3);
    let mut onward = of_topics("all/bob");
    onward["parties"] = json!({"owner": "cy", "office": "dan"});
    has(
        &world.trust("cy", &proposal(onward)).unwrap_err(),
        "no access rule lets cy",
    );
    world.configure(|config| config.trust.enabled = false);
    assert!(!explained(&mut world, "all/bob").0);
    world.configure(switch_on);
    world.trust("cy", &ending(&contract)).unwrap();
    assert!(!explained(&mut world, "all/bob").0);
}

#[test]
fn a_grantee_in_another_shard_reads_the_things_that_its_grantor_had_before_the_contract() {
    let mut world = crate::mqtt::owner_copies::household(heronry_broker::levels::HIGHEST);
    let [office, others @ ..] = ["cy", "ann", "bob"].map(|user| world.shard_of(&desk(user).bare()));
    assert!(!others.contains(&office));
    world.configure(switch_on);
    let parties = [("ann", 1), ("cy", 2)].map(|(user, seed)| world.party(desk(user), seed));
    world.agree(&parties, of_topics("d/bob/position"));
    let (bike, office) = (world.client("bob/c"), world.subscriber("cy/c", "d/bob/position", 1));
    world.publish(bike, message("d/bob/position", "1", 1));
    assert_eq!(world.got(office), ["d/bob/position 1"]);
}
