//! What a decision by contract costs beside one by rule, with 1 and with 100 000 contracts: `cargo bench -p heronry-broker
//! --features testkit --bench contracts`. With `-- 1000` there are that many contracts.
//!
//! Figures are processor time for everything but sockets and disks, from the bytes of a device's `canRead` to those of the
//! answer. The two kinds of decisions take turns, and each figure is the median of its rounds.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "a benchmark prints, and reads what its process has used"
)]

mod common;

use std::time::Duration;

use common::{device, each, keys, processor_time};
use heronry_broker::link::Conn;
use heronry_broker::testkit::Lone;
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::xep::trust::requests::{Apply, Sign};
use heronry_xmpp::xep::trust::{self, Application, Consent, KeyPair, Proposal, Request};
use heronry_xmpp::xml::{Element, Limits};
use serde_json::json;

/// Things, and the contracts that each office has, one for each thing.
const BIKES: usize = 1000;

const ROUNDS: usize = 15;
const DECISIONS: usize = 2000;

/// An account with an identity.
struct Party {
    name: String,
    conn: Conn,
    key: KeyPair,
    identity: String,
}

fn main() {
    let contracts = std::env::args()
        .find_map(|argument| argument.parse().ok())
        .unwrap_or(100_000);
    let mut broker = Lone::unchecked(|_, shard, _| {
        shard.trust.enabled = true;
        shard.trust.approve = vec!["*".into()];
        shard.trust.secret.derive_from(b"a secret");
    });
    let keys = keys();
    let party = |broker: &mut Lone, name: String, seed| {
        let key = KeyPair::from_pkcs8(&KeyPair::generate(&mut Seeded(seed))).expect("a key");
        let application = Application {
            account: name.clone(),
            key: key.public(),
            properties: [].into(),
        };
        let (application, conn) = (
            key.sign(&application).expect("a signature"),
            device(broker, &name, &keys),
        );
        let identity = request(
            broker,
            conn,
            &Apply {
                application,
                visible_to: Vec::new(),
            },
        )
        .id;
        Party {
            name,
            conn,
            key,
            identity,
        }
    };
    let owner = party(&mut broker, "owner".to_owned(), 0);
    let bikes = Vec::from_iter((0..BIKES.min(contracts)).map(|bike| {
        let conn = device(&mut broker, &format!("bike{bike}"), &keys);
        let tags = format!("xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='{bike}'/>");
        ask_things(&mut broker, conn, "set", &format!("<register {tags}</register>"));
        ask_things(&mut broker, owner.conn, "set", &format!("<mine {tags}</mine>"));
        let rule =
            format!("xmlns='urn:heronry:things:rules:0' jid='bike{bike}@example.org' remoteJid='friend0@example.org'");
        let rule = format!("<canReadRule {rule} result='true'><partial><field name='lat'/></partial></canReadRule>");
        ask_things(&mut broker, owner.conn, "set", &rule);
        conn
    }));
    let mut office = party(&mut broker, "office0".to_owned(), 1);
    for made in 1..=contracts {
        let bike = (made - 1) % BIKES;
        if bike == 0 && made > 1 {
            office = party(&mut broker, format!("office{}", made / BIKES), made as u64);
            broker.pass(Duration::from_millis(500));
        }
        agree(&mut broker, &owner, &office, bike);
        broker.forget_heard();
        if made == 1 || made == contracts {
            let [by_rule, by_contract] = measure(&mut broker, &bikes[..made.min(BIKES)]);
            println!(
                "{made:>7} contracts: {by_rule:5.2} µs by rule, {by_contract:5.2} µs by contract, ratio {:.2}",
                by_contract / by_rule
            );
        }
    }
}

fn agree(broker: &mut Lone, owner: &Party, office: &Party, bike: usize) {
    let proposal = json!({
        "title": "Positions", "text": "The office may see where the bike is.", "days": 30,
        "parties": {"owner": owner.name, "office": office.name},
        "grants": [{"by": "owner", "to": "office", "action": "read", "things": [format!("bike{bike}")], "fields": ["lat"]}],
    });
    let terms = request(
        broker,
        office.conn,
        &serde_json::from_value::<Proposal>(proposal).expect("a proposal"),
    )
    .terms;
    for (role, party) in [("owner", owner), ("office", office)] {
        let consent = Consent::to(&terms, role, &party.identity).and_then(|consent| party.key.sign(&consent));
        request(
            broker,
            party.conn,
            &Sign {
                signature: consent.expect("a signature"),
            },
        );
    }
}

/// Microseconds of a decision by rule and of one by contract, at all these things in turn.
fn measure(broker: &mut Lone, bikes: &[Conn]) -> [f64; 2] {
    let mut costs = [Vec::new(), Vec::new()];
    // The first round is left out: a device's first question is noted.
    for round in 0..=ROUNDS {
        for (caller, costs) in ["friend0", "office0"].into_iter().zip(&mut costs) {
            let question =
                format!("<canRead xmlns='urn:xmpp:iot:provisioning' jid='{caller}@example.org' momentary='true'/>");
            let before = processor_time();
            for bike in bikes.iter().cycle().take(DECISIONS) {
                assert!(ask_things(broker, *bike, "get", &question).contains("result='true'"));
            }
            costs.extend((round > 0).then(|| each(before, DECISIONS)));
        }
    }
    costs.map(|mut costs| *costs.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1)
}

fn ask_things(broker: &mut Lone, conn: Conn, type_: &str, payload: &str) -> String {
    let heard = broker.say(
        conn,
        &format!("<iq id='q' type='{type_}' to='things.example.org'>{payload}</iq>"),
    );
    assert!(heard.contains("type='result'"), "{payload}: {heard}");
    heard
}

fn request<R: Request>(broker: &mut Lone, conn: Conn, request: &R) -> R::Answer {
    let (type_, payload) = (R::TYPE.as_str(), request.to_element().to_bytes());
    let payload = String::from_utf8_lossy(&payload);
    let heard = broker.say(
        conn,
        &format!("<iq id='q' type='{type_}' to='trust.example.org'>{payload}</iq>"),
    );
    let all = Element::parse(format!("<all>{heard}</all>"), &Limits::trusted()).expect("XML");
    let answer = all.children().find_map(|stanza| stanza.child(R::NAME, trust::NS));
    trust::content(answer.expect(&heard)).expect("an answer")
}
