//! Contracts that decide about things, and the count of their uses.

use heronry_xmpp::xep::iot::Generation;

use super::*;
use crate::mqtt::things::REGISTER;

const SUBSCRIBE: &str = "<subscribe xmlns='urn:xmpp:iot:events' seqnr='1' momentary='true'/>";

fn statement(contract: &Contract, period: Option<&str>) -> GetStatement {
    GetStatement {
        id: contract.terms.id.clone(),
        period: period.map(str::to_owned),
    }
}

/// Bob speaks XMPP from now on, and is awake.
fn awake(world: &mut World) {
    has(
        &world.ask_registry("bob", "<bridge xmlns='urn:heronry:things:0' generation='xep'/>"),
        "type='result'",
    );
    world.stanza("bob", "<presence/>");
}

/// Bob accepts the request that he has got, and returns the head of what he sends for it.
fn accept(world: &mut World) -> String {
    let mut heard = std::iter::from_fn(|| world.hear(&desk("bob")));
    let asked = heard
        .find(|stanza| stanza.children().any(|child| child.attr("seqnr").is_some()))
        .unwrap();
    let head = format!("xmlns='urn:xmpp:iot:sensordata' seqnr='{}'", asked.attr("id").unwrap());
    world.stanza(
        "bob",
        &format!(
            "<iq type='result' id='{}' to='things.example.org'><accepted {head}/></iq>",
            asked.attr("id").unwrap()
        ),
    );
    head
}

fn send_fields(world: &mut World, head: &str) {
    let fields =
        "<timestamp value='2026-01-02T15:22:33Z'><int name='lat' value='60'/><int name='pulse' value='1'/></timestamp>";
    world.stanza("bob", &format!("<message to='things.example.org'><fields {head} done='true'><node nodeId=''>{fields}</node></fields></message>"));
}

#[test]
fn the_office_gets_positions_and_no_pulse_until_the_last_read() {
    let (mut world, parties) = World::with_bike();
    assert!(!world.reads_position());
    let contract = world.agree(
        &parties,
        json!({"uses": 3, "price": {"currency": "EUR", "perUse": "0.002", "once": "10"}}),
    );
    let all = world.read_field("cy", "");
    assert!(all.contains("name='lat'") && !all.contains("pulse"), "{all}");
    has(&world.read_field("cy", "pulse"), FORBIDDEN);
    has(&world.read_field("dan", "lat"), FORBIDDEN);
    has(&world.read_field("ann", ""), "pulse");
    assert_eq!(world.state_of_bob("cy")["state"], json!({"reported": {"lat": 59}}));
    assert!(
        !world
            .trust("cy", &statement(&contract, None))
            .unwrap()
            .statement
            .is_final
    );
    assert!(world.reads_position());
    has(&world.read_field("cy", "lat"), "all 3 uses of the contract");
    has(&world.stanza("ann", "<presence/>"), "exhausted");

    let [of_ann, of_cy] = ["ann", "cy"].map(|user| world.trust(user, &statement(&contract, None)).unwrap());
    assert_eq!(of_ann, of_cy);
    let signed: Statement = world
        .operator(&GetKeys::default())
        .unwrap()
        .verify(&of_cy.signature)
        .unwrap();
    assert_eq!(
        (signed.uses, signed.amount, signed.is_final),
        (3, Some(Decimal(10_006_000)), true)
    );
    assert_eq!(signed.csv, jose::digest(&of_cy.csv));
    let day = &contract.terms.from.to_string()[..10];
    has(&of_cy.csv, &format!(",{},3,10.006,EUR\r\n", &day[..7]));
    let mut lines = |period| {
        world
            .trust("cy", &statement(&contract, Some(period)))
            .map(|it| it.statement.lines)
    };
    assert_eq!(
        [&day[..7], day].map(|period| lines(period).unwrap()[0].period.clone()),
        [day, day]
    );
    assert_eq!(lines("1999").unwrap(), []);
    ["2027-13", "27", "2027-1", "2027-é"]
        .into_iter()
        .for_each(|period| has(&lines(period).unwrap_err(), "is no period"));

    world.sleep(301);
    world.calm();
    assert_eq!(world.rows_in(Table::ThingGrant), 0);
}

#[test]
fn a_rule_goes_first_and_a_contract_adds_to_it() {
    let (mut world, parties) = World::with_bike();
    let contract = world.agree(&parties, json!({}));
    world.rule_for_cy("canRead", false, "");
    assert!(world.reads_position(), "what is signed is ended, not overruled");
    world.rule_for_cy("canRead", true, "<partial><field name='pulse'/></partial>");
    has(&world.read_field("cy", "pulse"), "name='pulse'");
    assert_eq!(world.contract(&contract).used, 1);
    let both = world.read_field("cy", "");
    assert!(both.contains("name='lat'") && both.contains("name='pulse'"), "{both}");
    world.rule_for_cy("canRead", true, "");
    assert!(world.reads_position());
    assert_eq!(world.contract(&contract).used, 2);
}

#[test]
fn the_next_contract_takes_over_from_one_that_is_exhausted() {
    let (mut world, parties) = World::with_bike();
    let contracts = [30, 60].map(|days| world.agree(&parties, json!({"uses": 2, "days": days})));
    assert!((0..3).all(|_| world.reads_position()));
    assert_eq!(contracts.map(|contract| world.contract(&contract).used), [2, 1]);
}

#[test]
fn a_rate_holds_in_each_period() {
    let (mut world, parties) = World::with_bike();
    let contract = world.agree(&parties, json!({"rate": {"uses": 2, "seconds": 600}}));
    for _ in 0..2 {
        assert!(world.reads_position() && world.reads_position());
        let refusal = world.read_field("cy", "lat");
        has(&refusal, "<resource-constraint ");
        has(&refusal, "allows 2 uses in 600 s");
        (0..20).for_each(|_| world.sleep(30));
    }
    assert_eq!(world.contract(&contract).used, 4);
}

#[test]
fn the_right_begins_and_ends_with_its_time() {
    let (mut world, parties) = World::with_bike();
    let now = world.trust("ann", &proposal(json!({}))).unwrap().terms.from;
    let contract = world.agree(
        &parties,
        json!({"from": now.plus(20), "days": null, "until": now.plus(40)}),
    );
    for (status, reads) in [
        (ContractStatus::Signed, false),
        (ContractStatus::Active, true),
        (ContractStatus::Expired, false),
    ] {
        assert_eq!(
            (world.contract(&contract).status, world.reads_position()),
            (status, reads)
        );
        (0..22).for_each(|_| world.sleep(1));
    }
    assert_eq!(world.rows_in(Table::ThingGrant), 0);
}

#[test]
fn a_thing_that_changes_hands_takes_no_right_along_even_if_it_returns() {
    let (mut world, parties) = World::with_bike();
    world.agree(&parties, json!({}));
    let bike = world.client("bob/other");
    for owner in ["dan", "ann"] {
        has(
            &world.ask_registry("bob", "<unregister xmlns='urn:xmpp:iot:discovery'/>"),
            "type='result'",
        );
        assert_eq!(world.tell(bike, "$things/register", REGISTER), Reason::SUCCESS);
        world.claim_bob(owner);
        world.tell(
            bike,
            "$aws/things/bob/shadow/update",
            r#"{"state": {"reported": {"lat": 1}}}"#,
        );
        has(&world.read_field("cy", "lat"), FORBIDDEN);
    }
    world.agree(&parties, json!({}));
    assert!(world.reads_position());
}

#[test]
fn control_is_granted_by_parameter_and_a_desired_value_ends_with_its_contract() {
    let (mut world, parties) = World::with_bike();
    let mut members = granting(json!({"action": "control", "things": ["bob"], "parameters": ["On"]}));
    members["uses"] = 5.into();
    let contract = world.agree(&parties, members);
    has(
        &world.desire("cy", &json!({"state": {"desired": {"Speed": 9}}})),
        FORBIDDEN,
    );
    has(
        &world.desire("cy", &json!({"state": {"desired": {"On": true}}})),
        "type='result'",
    );
    assert!(!world.reads_position());
    has(&world.switch_bob("cy", Generation::Xep, false), "asleep");
    assert_eq!(world.contract(&contract).used, 1, "a request that fails is no use");
    world.stanzas_of("ann");
    assert_eq!(world.state_of_bob("ann")["state"]["desired"], json!({"On": true}));
    world.trust("ann", &ending(&contract)).unwrap();
    assert_eq!(world.state_of_bob("ann")["state"]["desired"], Json::Null);
}

#[test]
fn a_client_of_mqtt_reads_and_follows_a_shadow_by_contract() {
    for (members, updates) in [(json!({}), 1), (json!({"uses": 9}), 0)] {
        let (mut world, parties) = World::with_bike();
        let contract = world.agree(&parties, members);
        let (bike, office) = (
            world.client("bob/c"),
            world.subscriber("cy/c", "$aws/things/bob/shadow/+/accepted", 1),
        );
        let report = |world: &mut World| {
            world.tell(
                bike,
                "$aws/things/bob/shadow/update",
                r#"{"state": {"reported": {"lat": 60, "pulse": 1}}}"#,
            );
            world.documents(office)
        };
        let followed = report(&mut world);
        assert_eq!(followed.len(), updates);
        assert_eq!(world.tell(office, "$aws/things/bob/shadow/get", "{}"), Reason::SUCCESS);
        for document in followed.iter().chain([&world.documents(office)[0]]) {
            assert_eq!(document["state"], json!({"reported": {"lat": 60}}));
        }
        assert_eq!(world.trust("cy", &ending(&contract)).unwrap().used, 1);
        assert_eq!(report(&mut world), [] as [Json; 0]);
    }
}

#[test]
fn the_last_read_of_a_thing_that_is_awake_is_answered() {
    let (mut world, parties) = World::with_bike();
    awake(&mut world);
    world.agree(&parties, json!({"uses": 1}));
    has(&world.ask_twin("cy", "get", SUBSCRIBE), "allows no subscription");
    world.stanza("cy", &read_of(""));
    let head = accept(&mut world);
    send_fields(&mut world, &head);
    let heard = world.stanzas_of("cy");
    assert!(heard.contains("value='60'") && !heard.contains("pulse"), "{heard}");
}

#[test]
fn an_open_subscription_ends_with_its_contract() {
    let (mut world, parties) = World::with_bike();
    awake(&mut world);
    let contract = world.agree(&parties, json!({}));
    world.ask_twin("cy", "get", SUBSCRIBE);
    let head = accept(&mut world);
    send_fields(&mut world, &head);
    has(&world.stanzas_of("cy"), "value='60'");
    world.operator(&ending(&contract)).unwrap();
    send_fields(&mut world, &head);
    let heard = world.stanzas_of("cy");
    assert!(heard.contains("<failure ") && !heard.contains("value='60'"), "{heard}");
}

#[test]
fn a_device_that_decides_itself_is_told_what_it_may_keep() {
    let can_read = "<iq type='get' id='1' to='things.example.org'><canRead xmlns='urn:xmpp:iot:provisioning' jid='cy@example.org'/></iq>";
    for (members, is_metered) in [(json!({}), false), (json!({"uses": 1}), true)] {
        let (mut world, parties) = World::with_bike();
        has(&world.stanza("bob", can_read), "result='false'");
        let contract = world.agree(&parties, members);
        has(&world.stanzas_of("bob"), "<clearCache ");
        let decision = world.stanza("bob", can_read);
        has(&decision, &format!("contract='{}'", contract.terms.id));
        has(&decision, "name='lat'");
        assert_eq!(
            [decision.contains("once='true'"), decision.contains("<clearCache ")],
            [is_metered; 2]
        );
        assert_eq!(world.stanza("bob", can_read).contains("result='false'"), is_metered);
        assert_eq!(world.contract(&contract).used, u64::from(is_metered));
    }
}

#[test]
fn no_spelling_of_a_request_escapes_the_count() {
    let (mut world, parties) = World::with_bike();
    awake(&mut world);
    let grants =
        ["read", "control"].map(|action| json!({"by": "owner", "to": "office", "action": action, "things": ["bob"]}));
    let contract = world.agree(&parties, json!({"grants": grants, "uses": 2}));
    let watch =
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><subscribe xmlns='urn:other' node='bob_data'/></pubsub>";
    has(&world.ask_twin("cy", "set", watch), "allows no subscription");
    let set = "<message to='bob@things.example.org'><set xmlns='urn:xmpp:iot:control'><boolean name='On' value='true'/></set></message>";
    for _ in 0..3 {
        world.stanza("cy", set);
    }
    assert_eq!(
        (
            world.stanzas_of("bob").matches("<set ").count(),
            world.contract(&contract).used
        ),
        (2, 2)
    );
}

#[test]
fn a_use_of_a_shadow_is_one_request_of_one_party_that_is_accepted() {
    let (mut world, [ann, cy]) = World::with_bike();
    let parties = [ann, cy, world.party(desk("dan"), 3)];
    let grants = [("office", "control"), ("third", "read")]
        .map(|(to, action)| json!({"by": "owner", "to": to, "action": action, "things": ["bob"]}));
    let members = json!({"grants": grants, "uses": 9, "parties": {"owner": "ann", "office": "cy", "third": "dan"}});
    let contract = world.agree(&parties, members);
    let [office, third] = ["cy/c", "dan/c"].map(|name| world.subscriber(name, "$aws/things/bob/shadow/#", 1));
    world.tell(
        office,
        "$aws/things/bob/shadow/update",
        r#"{"state": {"desired": {"On": true}}, "version": 99}"#,
    );
    has(&world.got(office).concat(), "409");
    assert_eq!(world.contract(&contract).used, 0);
    world.tell(
        office,
        "$aws/things/bob/shadow/update",
        r#"{"state": {"desired": {"On": true}}}"#,
    );
    assert_eq!((world.contract(&contract).used, world.got(third)), (1, Vec::new()));
}

#[test]
fn uses_that_wait_for_their_provider_are_bounded() {
    let (mut world, parties) = World::with_bike();
    world.agree(&parties, json!({}));
    world.configure(|config| config.limits.pubsub.outbox_max = 0);
    has(&world.read_field("cy", "lat"), "too many uses wait");
}
