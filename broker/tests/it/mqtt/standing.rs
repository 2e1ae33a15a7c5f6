//! Rules with `things`, owners' rules for roles, and imports. Bob is a pump, Ann its owner, and Fay a back end.

use serde_json::json;

use super::rules::{apply, apply_row, give_role, insist, try_rights};
use super::things::{REGISTER, has};
use super::*;
use crate::xmpp::rooms::fault;
use heronry_broker::browse::{Browse, Browsed, Browsing, Registration, Registrations};
use heronry_broker::policy::{PartyKind, PartyRow, PolicyRow, RoleSharing, StandingRow};
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::testkit::Seed;
use heronry_broker::things::Profile;

const RULES: &str = "xmlns='urn:heronry:things:rules:0' jid='bob@example.org'";
const BACKEND: &str = "<fromRole name='backend'/>";
const DONE: &str = "type='result'";

pub(crate) fn browsing(request: Browse) -> Administer {
    Administer::Inspect(Inspect::Browse(Browsing { what: Some(request) }))
}

/// Asks a shard until it answers.
pub(crate) fn browse(world: &mut World, shard: usize, request: Browse) -> Browsed {
    match insist(world, shard, &browsing(request)) {
        Administered::Findings(found) => found.browsed.filter(|it| it.refusal.is_none()).unwrap(),
        other => panic!("{other:?}"),
    }
}

/// As the admin port does before a rule names the role.
pub(crate) fn share(world: &mut World, role: &str) {
    for is_complete in [false, true] {
        for shard in 0..world.disks().count() {
            let mut next = Some(heronry_rows::Key::new());
            while let Some(from) = next {
                let (domain, roles) = ("example.org".to_owned(), vec![role.to_owned()]);
                next = browse(
                    world,
                    shard,
                    Browse::ShareRoles(RoleSharing {
                        domain,
                        roles,
                        from,
                        is_complete,
                    }),
                )
                .next;
            }
        }
    }
}

/// The role `backend` reads and controls all things.
pub(crate) fn for_backends() -> StandingRow {
    StandingRow {
        reads: true,
        controls: true,
        who: vec![PartyRow::new(PartyKind::Role, "backend")],
        ..StandingRow::default()
    }
}

pub(crate) fn stand(world: &mut World, standing: Vec<StandingRow>) {
    share(world, "backend");
    apply_row(
        world,
        PolicyRow {
            standing,
            ..PolicyRow::default()
        },
    );
}

fn with_backend() -> (World, usize) {
    let (mut world, pump) = World::with_lamp();
    give_role(&mut world, "fay", "backend");
    stand(&mut world, vec![for_backends()]);
    (world, pump)
}

fn controls(world: &mut World, user: &str) -> bool {
    let answer = world.desire(user, &json!({"state": {"desired": {"Setpoint": 21}}}));
    assert_ne!(answer.contains(DONE), answer.contains("<forbidden "), "{answer}");
    answer.contains(DONE)
}

fn rule(action: &str, allow: bool, callers: &str) -> String {
    format!("<can{action}Rule {RULES} remoteJid='fay@example.org' result='{allow}'>{callers}</can{action}Rule>")
}

#[track_caller]
fn owner_says(world: &mut World, request: &str) {
    has(&world.ask_registry("ann", request), DONE);
}

#[test]
fn only_a_rule_with_things_gives_a_thing_claimed_or_not() {
    let mut world = world();
    let pump = world.client("bob/c");
    world.tell(pump, "$things/register", REGISTER);
    give_role(&mut world, "fay", "backend");
    apply(&mut world, "allow publish,subscribe,message who=* topics=#,$aws/# to=*");
    assert!(!controls(&mut world, "fay"));
    stand(&mut world, vec![for_backends()]);
    let [backend, stranger] =
        ["fay/c", "cy/c"].map(|name| world.subscriber(name, "$aws/things/+/shadow/update/accepted", 1));
    for _ in 0..2 {
        assert_eq!(["fay", "cy"].map(|user| controls(&mut world, user)), [true, false]);
        world.tell(
            pump,
            "$aws/things/bob/shadow/update",
            r#"{"state": {"reported": {"Flow": 3}}}"#,
        );
        world.tell(
            backend,
            "$aws/things/bob/shadow/update",
            r#"{"state": {"desired": {"Flow": 4}}}"#,
        );
        assert_eq!([backend, stranger].map(|client| world.got(client).len()), [3, 0]);
        world.claim_bob("ann");
    }
}

#[test]
fn a_dry_run_counts_the_requests_that_its_rules_refuse_once_they_are_applied() {
    let (mut world, _) = with_backend();
    let narrower = PolicyRow {
        standing: vec![StandingRow {
            things: vec!["role=pump".into()],
            ..for_backends()
        }],
        ..PolicyRow::default()
    };
    let allowed = |world: &mut World| ["ann", "fay", "cy"].map(|user| controls(world, user));
    try_rights(&mut world, &narrower);
    assert_eq!(allowed(&mut world), [true, true, false]);
    assert_eq!(
        try_rights(&mut world, &narrower),
        ["fay@example.org control bob@example.org 1"]
    );
    apply_row(&mut world, narrower);
    assert_eq!(allowed(&mut world), [true, false, false]);
}

#[test]
fn conditions_actions_exceptions_and_denials_narrow_it() {
    let (mut world, _) = with_backend();
    let changed = |change: fn(&mut StandingRow)| {
        let mut rule = for_backends();
        change(&mut rule);
        rule
    };
    for (rules, is_allowed) in [
        (
            vec![changed(|it| it.things = vec!["tag.SN=10*".into(), "name=bob".into()])],
            true,
        ),
        (
            vec![changed(|it| it.things = vec!["tag.SN=10*".into(), "role=pump".into()])],
            false,
        ),
        (vec![changed(|it| it.controls = false)], false),
        (
            vec![changed(|it| {
                it.except_who = vec![PartyRow::new(PartyKind::Account, "fay")];
            })],
            false,
        ),
        (vec![for_backends(), changed(|it| it.denies = true)], false),
    ] {
        stand(&mut world, rules.clone());
        assert_eq!(controls(&mut world, "fay"), is_allowed, "{rules:?}");
    }
}

#[test]
fn an_owner_sees_it_and_wins_unless_the_rule_says_otherwise() {
    let (mut world, _) = with_backend();
    let part = "<partial><parameter name='Mode'/></partial>";
    for (rule, is_allowed) in [
        (rule("Control", false, "<fromJid/>"), false),
        (rule("Control", false, BACKEND), false),
        (rule("Control", false, "<all/>"), false),
        (rule("Control", true, &format!("{part}{BACKEND}")), false),
        (rule("Control", true, &format!("{part}<all/>")), true),
        (rule("Read", false, BACKEND), true),
    ] {
        owner_says(&mut world, &rule);
        assert_eq!(controls(&mut world, "fay"), is_allowed, "{rule}");
        let deletion = format!("<deleteRule {RULES}>{rule}</deleteRule>");
        has(&world.ask_registry("fay", &deletion), "<item-not-found ");
        owner_says(&mut world, &deletion);
        has(&world.ask_registry("ann", &deletion), "no such rule");
        assert!(controls(&mut world, "fay"));
    }
    owner_says(&mut world, &rule("Control", false, BACKEND));
    stand(
        &mut world,
        vec![StandingRow {
            despite_owner: true,
            ..for_backends()
        }],
    );
    assert!(controls(&mut world, "fay"));
    let [all, former] = ["all='true'", ""].map(|all| {
        world.stanza(
            "ann",
            &format!("<iq type='get' id='1' to='things.example.org'><getRules {RULES} {all}/></iq>"),
        )
    });
    for part in [BACKEND, "who='role:backend'", "despiteOwner='true'"] {
        assert!(all.contains(part) && !former.contains(part), "{part}: {all} {former}");
    }
}

#[test]
fn an_owners_rule_for_a_role_holds_for_the_twin_and_for_topics() {
    let (mut world, pump) = World::with_lamp();
    apply(
        &mut world,
        "allow publish who=* topics=#\nallow subscribe who=thing:reader topics=d/${thing}",
    );
    give_role(&mut world, "fay", "backend");
    has(
        &world.ask_registry("ann", &rule("Read", true, BACKEND)),
        "roles_for_owners",
    );
    share(&mut world, "backend");
    for action in ["Read", "Control"] {
        owner_says(&mut world, &rule(action, false, "<all/>"));
        owner_says(&mut world, &rule(action, true, BACKEND));
    }
    let readers = ["fay/c", "cy/c"].map(|name| world.subscriber(name, "d/+", 1));
    for expected in [[true, false], [false, true]] {
        world.tell(pump, "d/bob", "x");
        assert_eq!(readers.map(|client| !world.got(client).is_empty()), expected);
        assert_eq!(["fay", "cy"].map(|user| controls(&mut world, user)), expected);
        give_role(&mut world, "fay", "other");
        give_role(&mut world, "cy", "backend");
    }
}

#[test]
fn a_lost_role_ends_desired_values_while_leaders_fail() {
    for seed in 0..12 {
        let ((mut world, _), mut draw) = (with_backend(), Seed::new(seed));
        assert!(controls(&mut world, "fay"));
        assert_eq!(world.state_of_bob("ann")["state"]["desired"]["Setpoint"], 21);
        let at = world.steps() + draw.below(30);
        world.expect_fault(at, fault(&mut draw));
        give_role(&mut world, "fay", "other");
        assert_eq!(world.rows_in(Table::ThingAccessCopy), 0, "seed {seed}");
        world.calm();
        assert!(world.state_of_bob("ann")["state"]["desired"].is_null(), "seed {seed}");
    }
}

#[test]
fn it_outlasts_a_restore_and_a_split_but_not_its_account() {
    let mut world = restore(&with_backend().0);
    world.split(6);
    give_role(&mut world, "cy", "backend");
    assert_eq!(
        ["fay", "cy", "dan"].map(|user| controls(&mut world, user)),
        [true, true, false]
    );
    for account in ["fay", "cy"].map(|user| desk(user).bare()) {
        let shard = world.shard_of(&account);
        insist(&mut world, shard, &Administer::Delete(account));
    }
    assert_eq!(world.rows_in(Table::ThingAccessCopy), 0);
}

#[test]
fn an_imported_thing_has_its_owner_and_its_profile_and_hears_the_back_end() {
    let mut world = world_of(Topology::Apart, 1);
    world.configure(|config| config.things.profiles = vec![Profile::shipped("tasmota").unwrap()]);
    apply(&mut world, "allow subscribe who=thing:owner topics=d/${thing}");
    let shard = world.shard_of(&desk("bob").bare());
    let results = ["ann", "ann", "cy"].map(|owner| {
        let things = vec![Registration {
            address: "bob@example.org".to_owned(),
            profile: Some("tasmota".to_owned()),
            owner: Some(format!("{owner}@example.org")),
            ..Registration::default()
        }];
        let request = Browse::Register(Registrations {
            things,
            ..Registrations::default()
        });
        let result = browse(&mut world, shard, request).registered.remove(0);
        (result.is_kept, result.refusal.is_some())
    });
    assert_eq!(results, [(false, false), (true, false), (false, true)]);
    world.subscriber("ann/reader", "d/bob", 1);

    give_role(&mut world, "fay", "backend");
    stand(&mut world, vec![for_backends()]);
    let pump = world.subscriber("bob/c", "cmnd/#", 1);
    for topic in ["cmnd/bob/POWER", "cmnd/tasmotas/POWER"] {
        for user in ["ann", "cy", "fay"] {
            let client = world.client(&format!("{user}/c"));
            world.tell(client, topic, user);
        }
        assert_eq!(world.got(pump), ["ann", "fay"].map(|user| format!("{topic} {user}")));
    }

    // Any topic may be a command for a node that somebody else owns.
    conversation::play(&desks(), &mut world).unwrap();
    let (ns, tag) = ("xmlns='urn:xmpp:iot:discovery'", "<str name='KEY' value='n'/>");
    for (user, request) in [
        ("bob", format!("<register {ns} nodeId='n'>{tag}</register>")),
        ("cy", format!("<mine {ns}>{tag}</mine>")),
        ("cy", rule("Control", false, &format!("<node nodeId='n'/>{BACKEND}"))),
    ] {
        has(&world.ask_registry(user, &request), DONE);
    }
    for user in ["ann", "fay"] {
        let client = world.client(&format!("{user}/d"));
        world.tell(client, "cmnd/bob/POWER", user);
    }
    assert_eq!(world.got(pump), ["cmnd/bob/POWER ann"]);
}

#[test]
fn anonymous_clients_are_not_among_all_accounts() {
    let (mut world, pump) = World::with_lamp();
    let who = vec![PartyRow::new(PartyKind::Everybody, "")];
    stand(&mut world, vec![StandingRow { who, ..for_backends() }]);
    let readers = [world.client("cy/c"), world.anonymous("a", Connect::default())];
    for reader in readers {
        world.subscribe(reader, "$aws/things/+/shadow/update/accepted", options(1));
    }
    world.tell(
        pump,
        "$aws/things/bob/shadow/update",
        r#"{"state": {"reported": {"Flow": 3}}}"#,
    );
    assert_eq!(readers.map(|client| world.got(client).len()), [1, 0]);
}

#[test]
fn a_shadows_message_behind_a_full_window_is_withheld_when_the_standing_is_lost() {
    let of_bob = || StandingRow {
        things: vec!["name=bob".into()],
        ..for_backends()
    };
    let of_others = StandingRow {
        things: vec!["name=dan".into()],
        ..for_backends()
    };
    let denial = StandingRow {
        denies: true,
        ..of_bob()
    };
    for (role, rules, keeps_right) in [
        ("backend", vec![of_others.clone(), of_bob()], true),
        ("other", vec![of_bob()], false),
        ("backend", vec![], false),
        ("backend", vec![of_others], false),
        ("backend", vec![of_bob(), denial], false),
    ] {
        let (mut world, pump) = with_backend();
        stand(&mut world, vec![of_bob()]);
        let readers = ["fay/slow", "ann/slow"].map(|name| {
            let narrow = Connect {
                properties: [Property::ReceiveMaximum(1)].into_iter().collect(),
                ..Connect::default()
            };
            let reader = world.client_with(name, narrow);
            world.subscribe(reader, "$aws/things/+/shadow/update/accepted", options(1));
            world.clients[reader].is_stalled = true;
            reader
        });
        for flow in [3, 4] {
            let update = json!({"state": {"reported": {"Flow": flow}}});
            world.tell(pump, "$aws/things/bob/shadow/update", &update.to_string());
        }
        give_role(&mut world, "fay", role);
        stand(&mut world, rules.clone());
        let got = readers.map(|reader| {
            world.clients[reader].is_stalled = false;
            let sent = world.clients[reader].messages[0].id;
            world.mqtt_send(reader, Packet::PubAck(heronry_mqtt::Ack::new(sent)));
            world.got(reader).len()
        });
        assert_eq!(got, [1 + usize::from(keeps_right), 2], "{role} {rules:?}");
    }
}
