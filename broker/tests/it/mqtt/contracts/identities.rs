//! Identities and the provider's keys.

use super::*;
use crate::mqtt::rules::give_role;

fn by_hand() -> World {
    let mut world = world();
    world.configure(switch_on);
    world.configure(|config| config.trust.approve = vec!["role:staff".into(), "fa*".into()]);
    world
}

fn get(id: &str) -> GetIdentity {
    GetIdentity {
        id: id.to_owned(),
        watch: true,
    }
}

#[test]
fn an_operator_or_a_rule_approves() {
    let mut world = by_hand();
    give_role(&mut world, "eve", "staff");
    let mut apply = |user| world.trust(user, &application(&desk(user), &key(1))).unwrap();
    let [ann, again, cy, eve, fay] = ["ann", "ann", "cy", "eve", "fay"].map(&mut apply);
    assert_eq!((&ann, ann.status), (&again, IdentityStatus::Applied));
    assert_eq!([eve.status, fay.status], [IdentityStatus::Approved; 2]);
    has(&world.trust("dan", &get(&ann.id)).unwrap_err(), "item-not-found");

    let approve = Approve {
        id: ann.id.clone(),
        until: None,
    };
    has(&world.trust("ann", &approve).unwrap_err(), "only an operator");
    let open = GetIdentities {
        status: Some(IdentityStatus::Applied),
        limit: Some(1),
        ..GetIdentities::default()
    };
    let first = world.operator(&open).unwrap();
    let second = world
        .operator(&GetIdentities {
            after: first.next,
            ..open
        })
        .unwrap();
    assert_eq!(
        (first.identities.len(), second.identities.len(), second.next),
        (1, 1, None)
    );

    let approved = world.operator(&approve).unwrap();
    has(&world.stanza("ann", "<presence/>"), "approved");
    let keys = world.trust("dan", &GetKeys::default()).unwrap();
    let attested: AttestedIdentity = keys.verify(&approved.attestation.unwrap()).unwrap();
    assert_eq!((&*attested.account, attested.key), ("ann@example.org", key(1).public()));
    has(
        &world.operator(&approve).unwrap_err(),
        "conflict: the identity is approved",
    );
    let rejected = world
        .operator(&Reject {
            id: cy.id,
            reason: Some("unknown".into()),
        })
        .unwrap();
    assert_eq!(
        (rejected.status, rejected.attestation),
        (IdentityStatus::Rejected, None)
    );
}

#[test]
fn an_application_proves_its_key_and_names_its_sender() {
    let mut world = by_hand();
    has(
        &world.trust("dan", &application(&desk("ann"), &key(1))).unwrap_err(),
        "does not name dan@example.org",
    );
    let mut forged = application(&desk("dan"), &key(1));
    forged.application = key(2)
        .sign(&forged.application.unverified::<Application>().unwrap())
        .unwrap();
    has(&world.trust("dan", &forged).unwrap_err(), "by another key");
    world.configure(|config| config.limits.trust.identities_max = 1);
    world.party(desk("fay"), 1);
    has(
        &world.trust("fay", &application(&desk("fay"), &key(2))).unwrap_err(),
        "no more than 1 identities",
    );
}

#[test]
fn the_holder_decides_who_sees_the_properties() {
    let (mut world, [ann, _]) = World::with_bike();
    let sees = |world: &mut World| {
        ["ann", "cy", "dan"].map(|user| world.trust(user, &get(&ann.id)).unwrap().properties.is_some())
    };
    assert_eq!(sees(&mut world), [true, false, false]);
    for (reader, expected) in [
        ("CY@example.org", [true, true, false]),
        ("example.org", [true; 3]),
        ("example.net", [true, false, false]),
    ] {
        let show = Show {
            id: ann.id.clone(),
            visible_to: vec![reader.to_owned()],
        };
        has(&world.trust("cy", &show).unwrap_err(), "only the holder");
        world.trust("ann", &show).unwrap();
        assert_eq!(sees(&mut world), expected, "{reader}");
    }
    let hidden = world.trust("dan", &get(&ann.id)).unwrap();
    assert_eq!((hidden.attested_properties, hidden.visible_to), (None, Vec::new()));
    assert!(
        !hidden
            .attestation
            .unwrap()
            .unverified_json()
            .unwrap()
            .to_string()
            .contains("country")
    );
}

#[test]
fn those_who_rely_on_an_identity_learn_of_its_end() {
    let (mut world, parties) = World::with_bike();
    let (contract, [ann, _]) = (world.agree(&parties, json!({})), &parties);
    let verify = Verify {
        identity: ann.id.clone(),
        signature: ann.consent(&contract).signature,
    };
    assert!(world.trust("dan", &verify).unwrap().valid);
    let forged = Verify {
        signature: parties[1].consent(&contract).signature,
        ..verify.clone()
    };
    has(&world.trust("dan", &forged).unwrap_err(), "by another key");
    world.trust("dan", &get(&ann.id)).unwrap();

    world
        .trust(
            "ann",
            &Obsolete {
                id: ann.id.clone(),
                reason: None,
            },
        )
        .unwrap();
    ["cy", "dan"]
        .into_iter()
        .for_each(|user| has(&world.stanza(user, "<presence/>"), "obsolete"));
    assert!(!world.trust("dan", &verify).unwrap().valid);
    assert!(world.reads_position(), "what it has signed holds");
    let next = world.trust("ann", &proposal(json!({}))).unwrap();
    has(&world.sign(ann, &next).unwrap_err(), "is obsolete, and does not sign");

    has(&world.trust("cy", &ann.compromise()).unwrap_err(), "only the holder");
    let renewed = world.party(desk("ann"), 1);
    world.operator(&renewed.compromise()).unwrap();
    has(&world.stanzas_of("dan"), "compromised");
    assert!(!world.reads_position());
    has(
        &world.trust("ann", &application(&ann.desk, &ann.key)).unwrap_err(),
        "declared compromised",
    );
}

#[test]
fn an_identity_expires_and_is_deleted_later() {
    let mut world = by_hand();
    world.configure(|config| {
        (config.trust.identity_lifetime, config.trust.keep) = (Duration::from_secs(5), Duration::from_secs(5));
    });
    world.operator(&GetKeys::default()).unwrap();
    let fay = world.party(desk("fay"), 1);
    (0..6).for_each(|_| world.sleep(1));
    assert_eq!(
        world.trust("fay", &get(&fay.id)).unwrap().status,
        IdentityStatus::Expired
    );
    (0..6).for_each(|_| world.sleep(1));
    assert_eq!(world.rows_in(Table::Trust), 1, "only the keys are left");
}

#[test]
fn old_keys_stay_known_by_their_time() {
    let (mut world, [ann, _]) = World::with_bike();
    let attestation = world.trust("ann", &get(&ann.id)).unwrap().attestation.unwrap();
    world.sleep(5);
    has(&world.trust("ann", &RotateKey {}).unwrap_err(), "only an operator");
    let KeySet { keys } = world.operator(&RotateKey {}).unwrap();
    assert_eq!(
        (keys.len(), keys[0].until, keys[1].until),
        (2, None, Some(keys[0].from))
    );
    let then = world.trust("dan", &GetKeys { at: Some(keys[1].from) }).unwrap();
    assert_eq!(then.keys, keys[1..]);
    then.verify::<AttestedIdentity>(&attestation).unwrap();
    let dan = world.party(desk("dan"), 3);
    let newer = world.trust("dan", &get(&dan.id)).unwrap().attestation.unwrap();
    assert!(then.verify::<AttestedIdentity>(&newer).is_err());
    KeySet { keys }.verify::<AttestedIdentity>(&newer).unwrap();
}
