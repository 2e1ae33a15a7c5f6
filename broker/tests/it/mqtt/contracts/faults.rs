//! Contracts while leaders die, shards split, backups are restored and accounts removed.

use super::topics::{POLICY, explained, of_topics};
use super::*;
use crate::mqtt::faults::take_steps;
use crate::mqtt::rules::apply;
use crate::operations::restored;
use crate::xmpp::rooms::fault;
use heronry_broker::testkit::Seed;

#[test]
fn uses_are_counted_exactly_while_leaders_die() {
    for seed in 0..12 {
        let ((mut world, parties), mut draw) = (World::with_bike(), Seed::new(seed));
        let contract = world.trust("ann", &proposal(json!({"uses": 20}))).unwrap();
        for party in &parties {
            world.expect_fault(world.steps() + draw.below(30), fault(&mut draw));
            world.sign(party, &contract).unwrap();
        }
        for read in 0..30 {
            world.say(&desk("cy"), &element_of(&read_of("lat")));
            take_steps(&mut world, &mut draw, 40);
            if read % 6 == 2 {
                world.fault(fault(&mut draw));
            }
        }
        world.calm();
        let heard = world.stanzas_of("cy");
        let counts = ["name='lat'", "<accepted ", FORBIDDEN].map(|part| heard.matches(part).count());
        assert_eq!(
            (counts, world.contract(&contract).used),
            ([20, 20, 10], 20),
            "seed {seed}"
        );
    }
}

#[test]
fn the_answer_to_a_compromise_waits_for_all_contracts() {
    let (mut world, parties) = World::with_bike();
    apply(&mut world, POLICY);
    world.calm();
    for number in 0..40 {
        world.agree(&parties, of_topics(&format!("d/bob/{number}")));
    }
    world.operator(&parties[1].compromise()).unwrap();
    assert_eq!(world.rows_in(Table::TopicGrant), 0);
    let ended = GetContracts {
        status: Some(ContractStatus::Ended),
        ..GetContracts::default()
    };
    assert_eq!(world.operator(&ended).unwrap().contracts.len(), 40);
}

#[test]
fn a_fleet_is_granted_in_slices() {
    let bikes = Vec::from_iter((0..120).map(|number| format!("bike{number}")));
    let lines = bikes
        .iter()
        .map(String::as_str)
        .chain(["ann", "cy"])
        .map(|it| format!("{it}/desk connects\n"));
    let conversation = Conversation::read(&String::from_iter(lines)).unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    world.configure(switch_on);
    for bike in &bikes {
        let tags = format!("xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='{bike}'/>");
        world.ask_registry(bike, &format!("<register {tags}</register>"));
        has(&world.ask_registry("ann", &format!("<mine {tags}</mine>")), "<claimed ");
    }
    let parties = [("ann", 1), ("cy", 2)].map(|(user, seed)| world.party(desk(user), seed));
    let contract = world.agree(&parties, granting(json!({"action": "read", "things": bikes})));
    assert_eq!(world.rows_in(Table::ThingGrant), 120);
    world.trust("cy", &ending(&contract)).unwrap();
    assert_eq!(world.rows_in(Table::ThingGrant), 0);
}

#[test]
fn rights_counts_and_the_key_outlast_a_split_and_a_restore() {
    let (mut world, parties) = World::with_bike();
    apply(&mut world, POLICY);
    world.calm();
    let (contract, ended) = (
        world.agree(&parties, json!({"uses": 3})),
        world.agree(&parties, of_topics("d/bob/old")),
    );
    world.agree(&parties, of_topics("d/bob/position"));
    world.trust("ann", &ending(&ended)).unwrap();
    assert!(world.reads_position());
    world.split(6);
    world.get_over_split();
    assert!(world.reads_position());
    let (backup, keys) = (restored::rows(&world), world.operator(&GetKeys::default()).unwrap());

    let restore = |configure: fn(&mut Config)| {
        let mut restored = World::of(Topology::Apart, 1, Vec::new());
        restored.configure(configure);
        restored::restore_into(restored, &backup)
    };
    let mut restored = restore(switch_on);
    for world in [&mut world, &mut restored] {
        assert_eq!(
            ["d/bob/position", "d/bob/old"].map(|topic| explained(world, topic).0),
            [true, false]
        );
        assert_eq!(world.operator(&GetKeys::default()).unwrap(), keys);
        let office = world.subscriber("cy/c", "$aws/things/bob/shadow/get/+", 1);
        for action in ["accepted", "rejected"] {
            world.tell(office, "$aws/things/bob/shadow/get", "{}");
            has(&world.got(office).concat(), action);
        }
        assert_eq!(world.contract(&contract).used, 3);
    }

    let mut elsewhere = restore(|config| {
        config.trust.enabled = true;
        config.trust.secret.derive_from(b"another secret");
    });
    let renewed = elsewhere.operator(&GetKeys::default()).unwrap();
    assert_eq!((renewed.keys.len(), &renewed.keys[1].kid), (2, &keys.keys[0].kid));
}

#[test]
fn a_removed_account_ends_its_contracts_and_the_other_party_keeps_them() {
    for removed in 0..2 {
        let (mut world, parties) = World::with_bike();
        let contract = world.agree(&parties, json!({}));
        world.remove(&parties[removed].desk);
        assert_eq!(world.rows_in(Table::ThingGrant), 0);
        let kept = world
            .request_at(
                PROVIDER,
                &parties[1 - removed].desk,
                &GetContract { id: contract.terms.id },
            )
            .unwrap();
        assert_eq!(
            (kept.status, kept.attestation),
            (ContractStatus::Ended, contract.attestation)
        );
        let identity = world
            .operator(&GetIdentity {
                id: parties[removed].id.clone(),
                watch: false,
            })
            .unwrap();
        assert_eq!((identity.status, identity.properties), (IdentityStatus::Removed, None));
        let party = Some(parties[removed].desk.bare_str().to_owned());
        assert_eq!(
            world
                .operator(&GetContracts {
                    party,
                    ..GetContracts::default()
                })
                .unwrap()
                .contracts,
            []
        );
    }
}

#[test]
fn nothing_but_the_keys_is_left_after_the_time_to_keep() {
    let (mut world, parties) = World::with_bike();
    world.agree(&parties, json!({"uses": 5}));
    world.trust("ann", &proposal(json!({}))).unwrap();
    assert!(world.reads_position());
    (0..4).for_each(|_| world.wait_days(731));
    assert_eq!(
        [Table::Trust, Table::ThingGrant].map(|table| world.rows_in(table)),
        [1, 0]
    );
}
