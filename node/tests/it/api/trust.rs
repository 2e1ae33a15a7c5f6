//! The trust provider, as operators handle it with commands and routes.

use std::{collections::BTreeMap, fs, path::Path};

use heronry_xmpp::xep::trust::{
    Application, Consent, Contract, KeyPair, KeySet, Statement, jose, requests::SignedStatement,
};
use serde_json::{Value, json};

use super::{
    Answer, Api,
    things::{refused, run, said},
};
use crate::{guide::follow, process::Place};

/// An account with a key, which has applied for an identity.
struct Party {
    account: String,
    key: KeyPair,
    identity: String,
}

impl Party {
    fn applied(api: &Api<'_>, account: &str) -> Self {
        api.send("POST /accounts", json!({"jid": account})).json(201);
        let key = KeyPair::from_pkcs8(&heronry_client::contracts::new_key()).unwrap();
        let application = key.sign(&Application {
            account: account.to_owned(),
            key: key.public(),
            properties: BTreeMap::from([("name".to_owned(), "A\u{202e}\"</apply>".to_owned())]),
        });
        let route = format!("POST /trust/identities?as={account}");
        let identity = api.send(&route, json!({"application": application.unwrap()})).json(201);
        Self {
            account: account.to_owned(),
            key,
            identity: identity["id"].as_str().unwrap().to_owned(),
        }
    }

    fn signs(&self, api: &Api<'_>, contract: &Contract, role: &str, key: &KeyPair) -> Answer {
        let signature = key.sign(&Consent::to(&contract.terms, role, &self.identity).unwrap());
        let route = format!("POST /trust/contracts/{}/sign?as={}", contract.terms.id, self.account);
        api.send(&route, json!({"signature": signature.unwrap()}))
    }
}

fn typed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

#[test]
fn an_operator_approves_proposes_and_ends_within_its_role_and_domain() {
    let place = Place::new().with(&["--set=trust.enabled=true"]);
    let _broker = place.start();
    let api = Api::of(&place);
    let [ann, office, eve] = ["ann", "office", "eve"].map(|name| Party::applied(&api, &format!("{name}@localhost")));
    let waiting = api.all("/trust/identities?status=applied", "account");
    assert_eq!(waiting, ["ann@localhost", "eve@localhost", "office@localhost"]);
    let approved = said(&place, &format!("trust identity approve {}", ann.identity));
    assert_eq!(approved, api.get(&format!("/trust/identities/{}", ann.identity)));
    assert_eq!(approved["properties"]["name"], "A\u{202e}\"</apply>");
    let approval = format!("POST /trust/identities/{}/approve", office.identity);
    assert_eq!(api.ask(&approval).json(200)["status"], "approved");
    run(
        &place,
        &format!("trust identity reject {} --reason unknown", eve.identity),
    )
    .ok();
    let rejected = said(&place, "trust identity list --status rejected");
    assert_eq!(json!([rejected[0]["reason"], rejected[1]]), json!(["unknown", null]));
    refused(&place, "trust identity show ann", "is no id");

    run(&place, "thing add bike --password wherefore --owner ann").ok();
    let grant = json!({"by": "owner", "to": "user", "action": "read", "things": ["bike"]});
    let price = json!({"currency": "EUR", "once": "${fee}"});
    let terms = json!({"title": "T", "text": "T", "grants": [grant], "days": 1, "price": price});
    for name in ["a", "b", "c"] {
        let template = json!({"name": name, "parameters": {"fee": null}, "terms": terms});
        api.send("POST /trust/templates", template).json(200);
    }
    assert_eq!(api.all("/trust/templates", "name"), ["a", "b", "c"]);
    let words = "trust contract propose --template a --party owner=ann --party user=office --parameter fee=2.5";
    let contract: Contract = typed(said(&place, words));
    let (id, path) = (&contract.terms.id, format!("/trust/contracts/{}", contract.terms.id));
    api.ask("DELETE /trust/templates/a").json(204);
    assert_eq!(run(&place, words).code, Some(12));
    ann.signs(&api, &contract, "owner", &eve.key)
        .problem(409, "another key");
    ann.signs(&api, &contract, "owner", &ann.key).json(200);
    assert_eq!(
        office.signs(&api, &contract, "user", &office.key).json(200)["status"],
        "active"
    );
    assert_eq!(said(&place, "trust contract list --party office")[0]["id"], *id);

    // Commands and routes have the same roles, and a key of one domain has them only there.
    api.ask("PUT /domains/acme.example").json(200);
    let reader = api.with_key(json!({"name": "r", "role": "reader"}));
    let operator = api.with_key(json!({"name": "o", "role": "operator"}));
    let tenant = api.with_key(json!({"name": "t", "role": "administrator", "domain": "acme.example"}));
    for (caller, words, code) in [
        (&reader, format!("trust contract show {id}"), 0),
        (&reader, format!("trust contract end {id}"), 11),
        (&reader, format!("trust identity compromised {}", ann.identity), 11),
        (&operator, "trust rotate".to_owned(), 11),
        (&operator, format!("trust contract end {id} --as eve"), 12),
        (&tenant, format!("trust statement {id}"), 11),
        (&tenant, format!("trust contract end {id} --domain acme.example"), 12),
        (&tenant, "trust identity list --domain localhost".to_owned(), 11),
        (&tenant, "trust rotate".to_owned(), 0),
    ] {
        let mut command = place.command(&Vec::from_iter(words.split(' ')));
        let output = command.env("HERONRY_ADMIN_TOKEN", &caller.key).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
    }
    assert_eq!(tenant.get("/trust/contracts")["items"], json!([]));
    tenant.ask(&format!("GET {path}")).problem(403, "acme.example only");
    ann.signs(&tenant, &contract, "owner", &ann.key)
        .problem(403, "acme.example only");
    assert_eq!(reader.get(&path)["status"], "active");

    let ended = operator.send(&format!("POST {path}/end?as=office"), json!({"reason": "enough"}));
    assert_eq!(ended.json(200)["status"], "ended");
    let signed: SignedStatement = typed(said(&place, &format!("trust statement {id}")));
    let keys: KeySet = typed(said(&place, "trust rotate"));
    let statement: Statement = keys.verify(&signed.signature).unwrap();
    assert_eq!(
        (keys.keys.len(), statement.amount.unwrap().to_string()),
        (2, "2.50".to_owned())
    );
    let csv = run(&place, &format!("trust statement {id} --csv")).ok().stdout;
    assert_eq!(jose::digest(&csv), statement.csv);
    assert_eq!(reader.ask(&format!("GET {path}/statement.csv")).text, csv);

    let entries = api.get("/audit?act=end-contract&domain=localhost");
    let last = &entries["items"][0];
    assert_eq!(
        json!([last["actor"], last["subject"]]),
        json!(["key:o", format!("{id} as office@localhost")])
    );
}

#[test]
fn a_provider_that_is_off_and_a_file_with_a_mistake_are_named() {
    let place = Place::new();
    let _broker = place.start();
    refused(&place, "trust contract list", "[trust] enabled");
    Api::of(&place).ask("GET /trust/keys").problem(409, "[trust] enabled");
    let file = place.directory.path().join("proposal.json");
    fs::write(&file, "{\n\"titel\": \"T\"}").unwrap();
    let ended = place.run(&["trust", "contract", "propose", file.to_str().unwrap()]);
    assert!(
        ended.code == Some(2) && ended.stderr.contains("`titel`"),
        "{}",
        ended.stderr
    );
}

#[test]
fn the_page_can_be_followed() {
    follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/access/managing-trust.md"));
}
