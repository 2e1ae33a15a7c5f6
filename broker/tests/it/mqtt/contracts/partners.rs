//! Parties of another provider. It is in the same broker here, and is asked by the same stanzas as one of another.

use super::*;
use heronry_broker::testkit::Device;
use heronry_broker::testkit::conversation::How;

/// Ann, and an office whose provider is alone in its shard.
fn across_domains() -> (World, [Party; 2], Contract) {
    let shard = |address: &str| world_of(Topology::Apart, 1).shard_of(&BareJid::parse(address).unwrap());
    let is_apart = |domain: &String| {
        ![PROVIDER, &format!("office@{domain}")]
            .map(shard)
            .contains(&shard(&format!("trust.{domain}")))
    };
    let domain = (0..)
        .map(|number| format!("city{number}.example"))
        .find(is_apart)
        .unwrap();
    let desks = [
        desk("ann"),
        desk("bob"),
        FullJid::parse(&format!("office@{domain}/desk")).unwrap(),
    ];
    let mut world = World::of(Topology::Apart, 1, desks.iter().map(Device::told).collect());
    world.configure(switch_on);
    world.configure(|config| config.domains.push(domain.as_str().into()));
    world.serve_at_edges(&domain);
    desks.iter().for_each(|desk| world.connect(desk, How::Unmanaged));
    let bike = world.client("bob/pub");
    world.tell(bike, "$things/register", super::super::things::REGISTER);
    world.claim_bob("ann");
    world.tell(
        bike,
        "$aws/things/bob/shadow/update",
        r#"{"state": {"reported": {"lat": 59}}}"#,
    );
    let [ann, _, office] = desks;
    let parties = [world.party(ann, 1), world.party(office, 2)];
    let members = json!({"parties": {"owner": "ann", "office": parties[1].desk.bare_str()}});
    let contract = world
        .request_at(PROVIDER, &parties[1].desk, &proposal(members))
        .unwrap();
    world.sign(&parties[0], &contract).unwrap();
    (world, parties, contract)
}

fn reads(world: &mut World, office: &Party) -> bool {
    world.say(&office.desk, &element_of(&read_of("lat")));
    let heard = world.quiet();
    heard
        .iter()
        .any(|(to, stanza)| *to == office.desk && stanza.child("fields", "urn:xmpp:iot:sensordata").is_some())
}

fn provider(party: &Party) -> String {
    format!("trust.{}", party.desk.domain())
}

#[test]
fn each_party_is_attested_by_its_own_provider_and_a_compromise_there_ends_the_contract_here() {
    for is_removed in [false, true] {
        let (mut world, [_, office], contract) = across_domains();
        let attestation = world.sign(&office, &contract).unwrap().attestation.unwrap();
        let [here, there] =
            [PROVIDER, &provider(&office)].map(|at| world.request_at(at, &office.desk, &GetKeys::default()).unwrap());
        assert!(AttestedContract::verify(&attestation, |_| Some(&here)).is_err());
        AttestedContract::verify(&attestation, |domain| {
            Some(if domain == "example.org" { &here } else { &there })
        })
        .unwrap();

        let forged = trust::element(
            Changed::NAME,
            &Changed::Identity {
                id: office.id.clone(),
                status: IdentityStatus::Compromised,
            },
        );
        world.say(
            &desk("bob"),
            &element_of(&format!("<message to='{PROVIDER}'/>")).with_child(forged),
        );
        world.calm();
        assert!(reads(&mut world, &office));
        match is_removed {
            true => world.remove(&office.desk),
            false => drop(
                world
                    .request_at(&provider(&office), &office.desk, &office.compromise())
                    .unwrap(),
            ),
        }
        world.calm();
        assert_eq!(world.contract(&contract).status, ContractStatus::Ended);
        assert_eq!(world.rows_in(Table::ThingGrant), 0);
    }
}

#[test]
fn a_partner_that_does_not_answer_or_vouch_gives_no_right() {
    let (mut world, [_, mut office], contract) = across_domains();
    world.configure(|config| config.limits.trust.answer_timeout = Duration::from_secs(2));
    world.stall(Stall::Shard(
        world.shard_of(&BareJid::parse(&provider(&office)).unwrap()),
    ));
    has(
        &world.sign(&office, &contract).unwrap_err(),
        "remote-server-timeout: trust.city",
    );
    world.go_on();
    assert!(!reads(&mut world, &office));

    let unknown = format!("{}@{}", "0".repeat(32), office.desk.domain());
    let known = std::mem::replace(&mut office.id, unknown);
    has(
        &world.sign(&office, &contract).unwrap_err(),
        "has not vouched for the identity",
    );
    (office.id, office.key) = (known, key(9));
    has(&world.sign(&office, &contract).unwrap_err(), "by another key");
    assert!(!reads(&mut world, &office));
}

#[test]
fn a_partner_is_asked_again_and_its_copy_goes_with_the_last_contract() {
    let (mut world, [_, office], contract) = across_domains();
    world.sign(&office, &contract).unwrap();
    world.wait_days(1);
    assert_eq!(world.contract(&contract).status, ContractStatus::Active);
    world.operator(&ending(&contract)).unwrap();
    let rows = world.rows_in(Table::Trust);
    world.wait_days(1);
    assert_eq!(world.rows_in(Table::Trust), rows - 2, "the copy and its deadline");
}
