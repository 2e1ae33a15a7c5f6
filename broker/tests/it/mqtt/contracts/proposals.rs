//! Proposals, templates and signatures.

use super::*;

#[test]
fn the_attestation_proves_the_whole_contract() {
    let (mut world, parties) = World::with_bike();
    let contract = world.agree(&parties, json!({}));
    assert_eq!(contract.terms.grants[0].things, ["bob@example.org"]);
    let keys = world.trust("dan", &GetKeys::default()).unwrap();
    let attested = AttestedContract::verify(contract.attestation.as_ref().unwrap(), |_| Some(&keys)).unwrap();
    assert_eq!(attested.terms, contract.terms);
    assert_eq!(
        world.sign(&parties[1], &contract).unwrap(),
        contract,
        "signing again changes nothing"
    );

    has(
        &world
            .trust(
                "dan",
                &GetContract {
                    id: contract.terms.id.clone(),
                },
            )
            .unwrap_err(),
        "item-not-found",
    );
    has(&world.trust("dan", &ending(&contract)).unwrap_err(), "item-not-found");
    let listed = ["cy", "dan"].map(|user| world.trust(user, &GetContracts::default()).unwrap().contracts.len());
    assert_eq!(listed, [1, 0]);
    has(
        &world
            .trust(
                "dan",
                &GetContracts {
                    party: Some("cy".into()),
                    ..GetContracts::default()
                },
            )
            .unwrap_err(),
        "forbidden",
    );
}

#[test]
fn a_wrong_signature_gives_no_right() {
    let (mut world, [ann, cy]) = World::with_bike();
    let contract = world.trust("cy", &proposal(json!({}))).unwrap();
    world.sign(&cy, &contract).unwrap();
    let right = Consent::to(&contract.terms, "owner", &ann.id).unwrap();
    let other_terms = Terms {
        uses: Some(1),
        ..contract.terms.clone()
    }
    .digest()
    .unwrap();
    for (user, key, consent, error) in [
        ("ann", &cy.key, right.clone(), "by another key"),
        (
            "ann",
            &ann.key,
            Consent {
                terms: other_terms,
                ..right.clone()
            },
            "of other terms",
        ),
        (
            "ann",
            &cy.key,
            Consent {
                identity: cy.id.clone(),
                ..right.clone()
            },
            "cy@example.org is not the party",
        ),
        (
            "ann",
            &ann.key,
            Consent {
                identity: ann.id.replace("org", "net"),
                ..right.clone()
            },
            "no identity of the provider",
        ),
        ("cy", &ann.key, right.clone(), "cy@example.org is not the party"),
        ("dan", &ann.key, right, "item-not-found"),
    ] {
        has(
            &world
                .trust(
                    user,
                    &Sign {
                        signature: key.sign(&consent).unwrap(),
                    },
                )
                .unwrap_err(),
            error,
        );
    }
    assert!(!world.reads_position());
}

#[test]
fn a_contract_that_has_ended_cannot_be_signed() {
    let (mut world, [ann, cy]) = World::with_bike();
    let now = world.trust("ann", &proposal(json!({}))).unwrap().terms.from;
    let short = world
        .trust("ann", &proposal(json!({"days": null, "until": now.plus(5)})))
        .unwrap();
    let declined = world.trust("ann", &proposal(json!({}))).unwrap();
    for contract in [&short, &declined] {
        world.sign(&ann, contract).unwrap();
    }
    world.trust("cy", &ending(&declined)).unwrap();
    world.sleep(6);
    for contract in [&short, &declined] {
        has(&world.sign(&cy, contract).unwrap_err(), "cannot be signed any more");
    }
    assert!(!world.reads_position());
}

#[test]
fn nobody_grants_the_thing_of_another() {
    let (mut world, [_, cy]) = World::with_bike();
    let dan = world.party(desk("dan"), 3);
    let stolen = proposal(json!({"parties": {"owner": "dan", "office": "cy"}}));
    has(
        &world.trust("dan", &stolen).unwrap_err(),
        "forbidden: dan@example.org does not own bob@example.org",
    );
    let contract = world.trust("cy", &stolen).unwrap();
    world.sign(&cy, &contract).unwrap();
    has(&world.sign(&dan, &contract).unwrap_err(), "does not own");
    assert!(!world.reads_position());
}

#[test]
fn a_proposal_that_makes_no_sense_is_refused() {
    let (mut world, _) = World::with_bike();
    let before = world.rows_in(Table::Trust);
    let many = Vec::from_iter((0..1001).map(|number| format!("b{number}")));
    let long = Vec::from_iter((0..100).map(|number| format!("{number:0>200}")));
    for (members, error) in [
        (
            granting(json!({"action": "read", "things": many[..500], "fields": long})),
            "bytes of rights",
        ),
        (json!({"title": " "}), "needs `title` and `text`"),
        (json!({"parties": {"owner": "ann"}}), "two `parties`"),
        (
            json!({"parties": {"owner": "dan", "office": "cy"}}),
            "no party of its proposal",
        ),
        (
            json!({"parties": {"owner": "ann", "office": "cy@example.net"}}),
            "example.net is no partner",
        ),
        (json!({"parties": {"owner": "ann", "city": "cy"}}), "which no party has"),
        (json!({"days": null}), "either `until` or `days`"),
        (json!({"days": null, "until": "1971-01-01"}), "before it could begin"),
        (json!({"days": 8000}), "20 years at most"),
        (json!({"uses": 0}), "1 at least"),
        (json!({"rate": {"uses": 1, "seconds": 0}}), "1 at least"),
        (json!({"price": {"currency": "=A1", "once": "1"}}), "no currency"),
        (json!({"parameters": {"share": 0.5}}), "as a string"),
        (
            granting(json!({"action": "read", "things": ["bob"], "fields": []})),
            "leave it out",
        ),
        (
            granting(json!({"action": "control", "things": ["bob"], "fields": ["On"]})),
            "`parameters`",
        ),
        (
            granting(json!({"action": "read", "things": ["bob@example.net"]})),
            "is not of example.org",
        ),
        (
            granting(json!({"action": "read", "things": many})),
            "no more than 1000 things",
        ),
        (
            granting(json!({"action": "subscribe", "topics": ["a/#/b"]})),
            "no topic filter",
        ),
        (
            granting(json!({"action": "subscribe", "topics": ["a"]})),
            "has no access rules",
        ),
    ] {
        has(&world.trust("ann", &proposal(members)).unwrap_err(), error);
    }
    assert_eq!(world.rows_in(Table::Trust), before);
}

#[test]
fn a_template_is_filled_and_cannot_be_changed() {
    let (mut world, parties) = World::with_bike();
    let template = json!({"name": "positions", "parameters": {"bikes": null, "reads": 5}, "terms": {
        "title": "Positions", "text": "${reads} reads of ${bikes}.", "days": 30, "uses": "${reads}", "parties": {"office": "cy"},
        "grants": [{"by": "owner", "to": "office", "action": "read", "things": "${bikes}", "fields": ["lat"]}],
    }});
    let mut template: Template = serde_json::from_value(template).unwrap();
    has(&world.trust("ann", &template).unwrap_err(), "only an operator");
    world.operator(&template).unwrap();
    assert_eq!(
        world.trust("ann", &GetTemplates::default()).unwrap().templates,
        [template.clone()]
    );

    let mut propose = |name: &str, value: Json| {
        let mut proposal =
            json!({"template": "positions", "parties": {"owner": "ann"}, "parameters": {"bikes": ["bob"]}});
        proposal[name] = value;
        world.trust("ann", &serde_json::from_value::<Proposal>(proposal).unwrap())
    };
    has(&propose("uses", json!(9)).unwrap_err(), "`uses` would change");
    has(
        &propose("parties", json!({"owner": "ann", "office": "dan"})).unwrap_err(),
        "`parties` would change",
    );
    has(
        &propose("parameters", json!({})).unwrap_err(),
        "needs the parameter `bikes`",
    );
    has(
        &propose("parameters", json!({"bikes": ["bob"], "x": 1})).unwrap_err(),
        "has no parameter",
    );
    has(
        &propose("parameters", json!({"bikes": 7})).unwrap_err(),
        "is no proposal",
    );
    let contract = propose("rate", json!({"uses": 9, "seconds": 1})).unwrap();
    assert_eq!(
        (&*contract.terms.text, contract.terms.uses),
        ("5 reads of bob.", Some(5))
    );

    world
        .operator(&DeleteTemplate {
            name: "positions".into(),
        })
        .unwrap();
    parties
        .iter()
        .for_each(|party| drop(world.sign(party, &contract).unwrap()));
    assert!(world.reads_position());
    template.parameters.clear();
    has(
        &world.operator(&template).unwrap_err(),
        "none of the template's parameters",
    );
}

#[test]
fn the_last_signature_is_refused_if_the_thing_was_lost_since_the_first() {
    let (mut world, [ann, cy]) = World::with_bike();
    let contract = world.trust("ann", &proposal(json!({}))).unwrap();
    world.sign(&ann, &contract).unwrap();
    world.disown_bob();
    has(
        &world.sign(&cy, &contract).unwrap_err(),
        "ann@example.org does not own bob",
    );
}

#[test]
fn an_account_that_is_made_after_a_proposal_is_no_party_of_it() {
    let (mut world, _) = World::with_bike();
    let (dan, named) = (desk("dan"), json!({"parties": {"owner": "ann", "office": "dan"}}));
    world.remove(&dan);
    let early = world.trust("ann", &proposal(named.clone())).unwrap();
    has(
        &world.operator(&proposal(named.clone())).unwrap_err(),
        "there is no account dan@example.org",
    );
    let (jid, keys) = (dan.bare(), vec![heronry_broker::testkit::device_keys().server_side()]);
    let (shard, add) = (world.shard_of(&jid), heronry_broker::shard::Account { jid, keys });
    assert_eq!(insist(&mut world, shard, &Administer::Add(add)), Administered::Done);
    world.sleep(5);
    world.connect(&dan, conversation::How::Managed);
    let party = world.party(dan, 3);
    has(&world.sign(&party, &early).unwrap_err(), "item-not-found");
    assert_eq!(world.trust("dan", &GetContracts::default()).unwrap().contracts, []);
    let late = world.trust("ann", &proposal(named)).unwrap();
    assert_eq!(world.sign(&party, &late).unwrap().signatures.len(), 1);
}
