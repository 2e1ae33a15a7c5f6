//! The bridge between all generations, and things that sleep or are silent.

use std::time::Duration;

use super::*;
use heronry_xmpp::xep::iot::control::{self, SetRequest};
use heronry_xmpp::xep::iot::sensor_data::{ReadRequest, Readout, Response, id_of};
use heronry_xmpp::xep::iot::{Field, Interface, Selection, twin};

fn readout(value: f64, done: bool) -> Response {
    let field = Field {
        unit: "°C".into(),
        module: "Climate".into(),
        string_ids: "1".into(),
        ..Field::momentary("Wärme", value, "2026-01-02T03:04:05Z")
    };
    Response::Readout(Readout {
        fields: vec![field],
        failures: Vec::new(),
        done,
    })
}

fn report(response: &Response, generation: Generation, id: &str) -> String {
    format!(
        "<message to='{SERVICE}'>{}</message>",
        text(&response.to_elements(generation, id)[0])
    )
}

fn read(generation: Generation) -> String {
    iq(
        "get",
        TWIN,
        &text(
            &ReadRequest {
                id: "7".into(),
                ..ReadRequest::default()
            }
            .to_element(generation),
        ),
    )
}

fn waiting(name: &str, seconds: u64) -> String {
    let set = SetRequest {
        parameters: vec![(name.into(), true.into())],
        ..SetRequest::default()
    };
    iq(
        "set",
        TWIN,
        &text(&set.to_element(Generation::Xep).with_child(twin::wait(seconds))),
    )
}

#[test]
fn reads_and_control_pass_between_all_pairs_of_generations() {
    let mut broker = lone(|_| {});
    let [lamp, owner, _] = household(&mut broker);
    for (thing, caller) in Generation::ALL
        .into_iter()
        .flat_map(|thing| Generation::ALL.map(|caller| (thing, caller)))
    {
        broker.say(lamp, &iq("set", SERVICE, &text(&twin::accept_bridge(thing))));
        broker.say(owner, &read(caller));
        let request = only(&broker.heard(lamp));
        assert!(payload(&request).is("req", thing.ns(Interface::SensorData)));
        let id = id_of(payload(&request)).unwrap();
        let said = [
            Response::Accepted { queued: true },
            Response::Started,
            readout(1.5, false),
            readout(2.5, true),
        ];
        broker.say(lamp, &result(&request, &text(&said[0].to_elements(thing, id)[0])));
        broker.say(
            lamp,
            &said[1..]
                .iter()
                .map(|response| report(response, thing, id))
                .collect::<String>(),
        );
        let heard: Vec<String> = stanzas(&broker.heard(owner)).iter().map(payload).map(text).collect();
        assert_eq!(heard, said.map(|response| text(&response.to_elements(caller, "7")[0])));

        let set = SetRequest {
            parameters: vec![("On".into(), true.into()), ("Level".into(), 0.5.into())],
            ..SetRequest::default()
        };
        broker.say(owner, &iq("set", TWIN, &text(&set.to_element(caller))));
        let request = only(&broker.heard(lamp));
        assert_eq!(*payload(&request), set.to_element(thing));
        broker.say(
            lamp,
            &result(&request, &text(&control::response(thing, &Selection::default()))),
        );
        assert_eq!(
            *payload(&only(&broker.heard(owner))),
            control::response(caller, &set.selection())
        );
    }
}

#[test]
fn control_that_waits_ends_with_its_time_and_with_its_right() {
    let mut broker = lone(|config| config.limits.things.calls_max = 3);
    let [lamp, owner, guest] = household(&mut broker);
    broker.say(owner, &rule("canControl", true, ""));
    let enabled = only(&broker.say(lamp, "<enable xmlns='urn:xmpp:sm:3' resume='true'/>"));
    broker.cut(lamp);
    for (caller, name, seconds) in [(owner, "Expired", 5), (guest, "Revoked", 60), (owner, "Wanted", 60)] {
        has(&broker.say(caller, &waiting(name, seconds)), "<queued ");
    }
    has(&broker.say(owner, &waiting("Surplus", 60)), "<resource-constraint ");
    broker.say(owner, &rule("canControl", false, ""));
    broker.pass(Duration::from_secs(6));
    has(&broker.heard(owner), "nothing was set");

    let lamp = authenticated(&mut broker, "lamp");
    let heard = broker.say(
        lamp,
        &format!(
            "<resume xmlns='urn:xmpp:sm:3' previd='{}' h='0'/>",
            enabled.attr("id").unwrap()
        ),
    );
    assert!(
        heard.matches("<set ").count() == 1 && heard.contains("Wanted"),
        "{heard}"
    );
    has(&broker.heard(guest), "<forbidden ");
}

#[test]
fn a_silent_thing_is_read_from_its_twin_and_not_disowned() {
    let mut broker = lone(|_| {});
    let [lamp, owner, _] = household(&mut broker);
    broker.say(lamp, &report(&readout(21.5, true), Generation::Xep, "0"));
    broker.pass(Duration::from_millis(10_500));
    assert_eq!(broker.say(owner, &read(Generation::Nf)), "");
    assert_eq!(
        broker.say(
            owner,
            &iq(
                "set",
                SERVICE,
                "<disown xmlns='urn:xmpp:iot:discovery' jid='lamp@example.org'/>"
            )
        ),
        ""
    );
    broker.fail_over(true);
    broker.pass(Duration::from_secs(31));
    let heard = broker.heard(owner);
    ["v='21.5'", "age='40'", "<not-allowed "]
        .into_iter()
        .for_each(|part| has(&heard, part));
    has(
        &broker.say(lamp, &iq("set", SERVICE, REGISTER)),
        "jid='owner@example.org'",
    );
}
