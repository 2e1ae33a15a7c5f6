//! Elements keep their meaning in every generation, and URIs their tags.

use proptest::prelude::*;

use super::provisioning::{Action, Rule, Scope};
use super::search::Search;
use super::sensor_data::Response;
use super::*;
use crate::xml::Limits;

fn element(xml: &str) -> Element {
    Element::parse(xml, &Limits::trusted()).unwrap()
}

#[test]
fn fields_keep_precision_units_and_localised_names() {
    let response = Response::parse(&element(
        "<resp xmlns='urn:nfi:iot:sd:1.0' id='1'><nd id='a' src='s'><ts v='2026-01-02T03:04:05'>\
         <q n='Température' v='21.50' u='°C' m='true' ar='true' w='true' lns='Climate' loc='1,2'/>\
         <e n='Mode' v='Eco' t='Modes' s='true' ctr='true'/></ts></nd></resp>",
    ))
    .unwrap();
    let Response::Readout(readout) = &response else {
        panic!("{response:?}")
    };
    let field = &readout.fields[0];
    assert_eq!(
        [&field.value.text, &field.unit, &field.module, &field.string_ids],
        ["21.50", "°C", "Climate", "1,2"]
    );
    for generation in Generation::ALL {
        assert_eq!(
            Response::parse(&response.to_elements(generation, "1")[0]).unwrap(),
            response
        );
    }
}

#[test]
fn every_rule_is_read_as_it_was_written() {
    let jid = BareJid::parse("lamp@example.org").unwrap();
    let tokens = TokenKind::ALL.map(|kind| Scope::Token(kind, "t".into()));
    for scope in [Scope::Caller(jid.clone()), Scope::Domain(jid.to_domain()), Scope::All]
        .into_iter()
        .chain(tokens)
    {
        for action in Action::ALL {
            let partial = Some(Selection {
                names: vec!["On".into()],
                ..Selection::default()
            });
            let rule = Rule {
                node: NodeRef::new("n"),
                partial,
                ..Rule::new(jid.clone(), action, scope.clone(), true)
            };
            for generation in Generation::ALL {
                assert_eq!(Rule::parse(&rule.to_element(generation)).unwrap(), rule);
            }
        }
    }
}

#[test]
fn a_uri_with_operators_is_a_search() {
    let uri = "iotdisco:man<>x;#V>=1.5;SN~*39*;R=things.example.org";
    let expected = element(
        "<search xmlns='urn:xmpp:iot:discovery'><strNEq name='MAN' value='x'/><numGtEq name='V' value='1.5'/>\
         <strMask name='SN' value='39*' wildcard='*'/></search>",
    );
    assert_eq!(
        Search::from_uri(uri).unwrap(),
        (Search::parse(&expected).unwrap(), twin::service_of("example.org"))
    );
    for wrong in [
        uri,
        "",
        "https://example.org",
        "iotdisco:SN",
        "iotdisco:#V=one",
        "iotdisco:A=1;a=2",
        "iotdisco:A=\\",
    ] {
        assert!(Tags::from_uri(wrong).is_err(), "{wrong}");
    }
}

proptest! {
    #[test]
    fn labels_keep_their_tags(name in "[A-Cä;=<>~\\\\]{1,6}", text in "[a ä;:#=<>~\\\\]{0,12}", number in -1e9..1e9) {
        let mut tags = Tags::default();
        tags.insert(&name, text.as_str()).unwrap();
        tags.insert("V", TagValue::Number(number)).unwrap();
        let registry = twin::service_of("example.org");
        prop_assert_eq!(Tags::from_uri(&tags.to_uri(registry.as_ref())).unwrap(), (tags.clone(), registry));
        prop_assert_eq!(Tags::from_uri(&tags.to_xep_label()).unwrap(), (tags, None));
    }
}
