//! A party, with providers that the test plays.

use std::collections::BTreeMap;

use heronry_client::{
    Event,
    contracts::{
        self, Attested, AttestedIdentity, Changed, ContractStatus, Grant, GrantedAction, Jws, KeyPair, KeySet, Notice,
        PartyRequest as _, Proposal, ProviderKey, Time, requests::GetContract,
    },
};

use crate::{next, plain, server::TestServer};

const ID: &str = "0123456789abcdef0123456789abcdef@bikes.example";

fn new_key() -> KeyPair {
    KeyPair::from_pkcs8(&contracts::new_key()).expect("a key")
}

#[tokio::test]
async fn a_request_goes_to_the_provider_of_its_id_and_a_refusal_names_that() {
    let server = TestServer::start(None).await;
    let (client, _events, mut peer) = plain(&server, server.options()).await;
    let refuse = async {
        let iq = peer.element().await;
        assert_eq!(iq.attr("to"), Some("trust.bikes.example"));
        peer.say(&format!(
            "<iq type='error' id='{}' from='trust.bikes.example'><error type='wait'>\
             <remote-server-timeout xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></error></iq>",
            iq.attr("id").expect("id")
        ))
        .await;
    };
    let (party, request) = (client.party(), GetContract { id: ID.to_owned() });
    let (answer, ()) = tokio::join!(party.ask(&request), refuse);
    assert_eq!(
        answer.expect_err("a refusal").to_string(),
        "the trust provider of bikes.example does not answer (remote-server-timeout)"
    );
    let answer = party.ask(&GetContract { id: "7".to_owned() }).await;
    assert!(matches!(answer, Err(contracts::Error::Invalid(_))), "{answer:?}");
}

#[test]
fn a_proposal_goes_to_the_domain_of_what_it_grants() {
    let domain = |owner: &str, thing: &str| {
        let grant = Grant {
            by: "owner".to_owned(),
            to: "office".to_owned(),
            action: GrantedAction::Read,
            things: vec![thing.to_owned()],
            node: None,
            fields: None,
            parameters: None,
            topics: Vec::new(),
            streams: Vec::new(),
        };
        let parties = [("office", "traffic@city.example"), ("owner", owner)];
        let proposal = Proposal {
            parties: parties.map(|(role, name)| (role.to_owned(), name.to_owned())).into(),
            grants: vec![grant],
            ..Proposal::default()
        };
        proposal.domain().expect("no id is needed")
    };
    assert_eq!(domain("ann", "bike1"), None);
    assert_eq!(domain("ann@Bikes.example", "bike1").as_deref(), Some("bikes.example"));
    assert_eq!(domain("ann@a.example", "bike1@b.example").as_deref(), Some("b.example"));
}

#[tokio::test]
async fn a_change_of_a_contract_counts_only_from_the_provider_of_its_id() {
    let server = TestServer::start(None).await;
    let (_client, mut events, mut peer) = plain(&server, server.options()).await;
    let mut told = Vec::new();
    for from in ["trust.bikes.example", "trust.city.example", "eve@trust.bikes.example"] {
        let change = format!(r#"{{"type": "contract", "id": "{ID}", "status": "ended"}}"#);
        let message =
            format!("<message from='{from}'><changed xmlns='urn:heronry:trust:0'>{change}</changed></message>");
        peer.say(&message).await;
        let Event::Message(message) = next(&mut events).await else {
            panic!("no message")
        };
        told.push(Notice::of(&message).map(|notice| notice.changed));
    }
    let (id, status) = (ID.to_owned(), ContractStatus::Ended);
    assert_eq!(told, [Some(Changed::Contract { id, status }), None, None]);
}

#[test]
fn an_identity_holds_only_by_the_provider_of_its_account() {
    let provider = new_key();
    let published = ProviderKey {
        key: provider.public(),
        kid: provider.public().thumbprint(),
        alg: "EdDSA".to_owned(),
        use_: "sig".to_owned(),
        from: Time(0),
        until: None,
    };
    let keys = BTreeMap::from([("bikes.example".to_owned(), KeySet { keys: vec![published] })]);
    let identity = |account: &str| AttestedIdentity {
        id: ID.to_owned(),
        account: account.to_owned(),
        key: provider.public(),
        from: Time(0),
        until: Time(1),
    };
    let verify = |jws: Result<Jws, _>| Attested::verify(&jws.expect("signed"), &keys).map_err(|it| it.to_string());
    let ann = identity("ann@bikes.example");
    assert_eq!(verify(provider.sign(&ann)), Ok(Attested::Identity(ann.clone())));
    let refusals = [new_key().sign(&ann), provider.sign(&identity("mayor@city.example"))].map(verify);
    let expected = [
        "no key of the provider has made the signature",
        "the provider of bikes.example cannot attest \"mayor@city.example\"",
    ];
    assert_eq!(refusals, expected.map(|sentence| Err(sentence.to_owned())));
}
