//! The trust provider. Bob is a bike, Ann owns it, Cy is a traffic office, and Dan a stranger.

mod deciding;
mod faults;
mod identities;
mod partners;
mod proposals;
mod topics;

use serde_json::{Value as Json, json};

use super::rules::insist;
use super::things::has;
use super::*;
use heronry_broker::browse::{Browse, Browsing, Errand};
use heronry_broker::shard::{Administer, Administered, Config, Inspect};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::trust::requests::*;
use heronry_xmpp::xep::trust::{self, *};

const PROVIDER: &str = "trust.example.org";
const FORBIDDEN: &str = "<forbidden ";

/// An account with an identity.
struct Party {
    desk: FullJid,
    key: KeyPair,
    id: String,
}

fn switch_on(config: &mut Config) {
    config.trust.enabled = true;
    config.trust.approve = vec!["*".into()];
    config.trust.secret.derive_from(b"the secret of the tests");
}

fn key(seed: u64) -> KeyPair {
    KeyPair::from_pkcs8(&KeyPair::generate(&mut Seeded(seed))).unwrap()
}

fn application(account: &FullJid, key: &KeyPair) -> Apply {
    let application = Application {
        account: account.bare_str().to_owned(),
        key: key.public(),
        properties: [("country".to_owned(), "SE".to_owned())].into(),
    };
    Apply {
        application: key.sign(&application).unwrap(),
        visible_to: Vec::new(),
    }
}

/// Ann grants Cy the position of Bob for 30 days, with these members besides or instead.
fn proposal(members: Json) -> Proposal {
    let mut proposal = json!({
        "title": "Positions", "text": "The office may see where the bike is.", "days": 30,
        "parties": {"owner": "ann", "office": "cy"},
        "grants": [{"by": "owner", "to": "office", "action": "read", "things": ["bob"], "fields": ["lat"]}],
    });
    for (name, value) in members.as_object().unwrap() {
        proposal[name] = value.clone();
    }
    serde_json::from_value(proposal).unwrap()
}

/// The member `grants` with one of the owner to the office.
fn granting(mut grant: Json) -> Json {
    (grant["by"], grant["to"]) = ("owner".into(), "office".into());
    json!({"grants": [grant]})
}

fn ending(contract: &Contract) -> End {
    End {
        id: contract.terms.id.clone(),
        reason: None,
    }
}

fn outcome<R: Request>(answer: &Element) -> Result<R::Answer, String> {
    let content = answer.children().next_back().unwrap();
    if answer.attr("type") == Some("result") {
        return Ok(trust::content(content).unwrap());
    }
    let error = StanzaError::from_element(content);
    Err(format!(
        "{}: {}",
        error.condition.name(),
        error.text.unwrap_or_default()
    ))
}

impl Party {
    fn consent(&self, contract: &Contract) -> Sign {
        let role = contract.terms.roles_of(self.desk.bare_str()).next().unwrap();
        let consent = Consent::to(&contract.terms, role, &self.id).unwrap();
        Sign {
            signature: self.key.sign(&consent).unwrap(),
        }
    }

    fn compromise(&self) -> Compromised {
        Compromised {
            id: self.id.clone(),
            reason: None,
        }
    }
}

impl World {
    /// Ann owns Bob, who has reported and is away.
    fn with_bike() -> (Self, [Party; 2]) {
        let (mut world, bike) = Self::with_lamp();
        world.configure(switch_on);
        let state = json!({"state": {"reported": {"lat": 59, "pulse": 140}}}).to_string();
        assert_eq!(
            world.tell(bike, "$aws/things/bob/shadow/update", &state),
            Reason::SUCCESS
        );
        let parties = [("ann", 1), ("cy", 2)].map(|(user, seed)| world.party(desk(user), seed));
        (world, parties)
    }

    fn party(&mut self, desk: FullJid, seed: u64) -> Party {
        let (key, provider) = (key(seed), format!("trust.{}", desk.domain()));
        let id = self.request_at(&provider, &desk, &application(&desk, &key)).unwrap().id;
        Party { desk, key, id }
    }

    fn send_request<R: Request>(&mut self, provider: &str, who: &FullJid, request: &R) {
        let iq = Element::new("iq", heronry_xmpp::xml::CLIENT).with_attr("type", R::TYPE.as_str());
        self.say(
            who,
            &iq.with_attr("id", "trust")
                .with_attr("to", provider)
                .with_child(request.to_element()),
        );
    }

    /// Lets things happen until the answer has come, and no longer.
    fn request_at<R: Request>(&mut self, provider: &str, who: &FullJid, request: &R) -> Result<R::Answer, String> {
        self.send_request(provider, who, request);
        let mut heard = std::iter::from_fn(|| self.hear(who));
        outcome::<R>(&heard.find(|stanza| stanza.attr("id") == Some("trust")).expect(R::NAME))
    }

    fn trust<R: Request>(&mut self, user: &str, request: &R) -> Result<R::Answer, String> {
        self.request_at(PROVIDER, &desk(user), request)
    }

    fn operator<R: Request>(&mut self, request: &R) -> Result<R::Answer, String> {
        let [from, to] = ["example.org", PROVIDER].map(|address| BareJid::parse(address).unwrap());
        let shard = self.shard_of(&from);
        let request = Stanza::iq(R::TYPE, "q", Some(&request.to_element()))
            .with_from(from)
            .with_to(to);
        let mut errand = Errand {
            id: (self.steps() as u64 + 1) << 8,
            request: request.encode(),
            repeat: false,
        };
        for _ in 0..20 {
            let what = Some(Browse::Errand(errand.clone()));
            let Administered::Findings(found) =
                insist(self, shard, &Administer::Inspect(Inspect::Browse(Browsing { what })))
            else {
                panic!("no findings");
            };
            let mut browsed = found.browsed.unwrap();
            browsed.refusal.map_or(Ok(()), Err)?;
            if let Some(reply) = browsed.replies.pop() {
                return outcome::<R>(&Stanza::decode(reply).unwrap().root_element().unwrap());
            }
            errand.repeat = true;
        }
        panic!("the errand does not end");
    }

    fn sign(&mut self, party: &Party, contract: &Contract) -> Result<Contract, String> {
        self.request_at(PROVIDER, &party.desk, &party.consent(contract))
    }

    /// The first party proposes, and all sign.
    fn agree(&mut self, parties: &[Party], members: Json) -> Contract {
        let proposed = self.request_at(PROVIDER, &parties[0].desk, &proposal(members)).unwrap();
        parties
            .iter()
            .fold(proposed, |contract, party| self.sign(party, &contract).unwrap())
    }

    /// The contract as it is now.
    fn contract(&mut self, contract: &Contract) -> Contract {
        self.operator(&GetContract {
            id: contract.terms.id.clone(),
        })
        .unwrap()
    }

    /// What a user hears after a read of Bob's twin; of all fields if the name is empty.
    fn read_field(&mut self, user: &str, name: &str) -> String {
        self.stanzas_of(user);
        self.stanza(user, &read_of(name))
    }

    fn reads_position(&mut self) -> bool {
        self.read_field("cy", "lat").contains("name='lat'")
    }

    /// Lets much time pass.
    fn wait_days(&mut self, days: u64) {
        self.sleep(days * Time::DAY);
        self.calm();
    }

    fn remove(&mut self, account: &FullJid) {
        let shard = self.shard_of(&account.bare());
        assert_eq!(
            insist(self, shard, &Administer::Delete(account.bare())),
            Administered::Done
        );
        self.calm();
    }
}

fn read_of(name: &str) -> String {
    let field = if name.is_empty() {
        String::new()
    } else {
        format!("<field name='{name}'/>")
    };
    let request = format!("<req xmlns='urn:xmpp:iot:sensordata' seqnr='1' momentary='true'>{field}</req>");
    format!("<iq type='get' id='read' to='bob@things.example.org'>{request}</iq>")
}

fn element_of(xml: &str) -> Element {
    Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap()
}

#[test]
fn the_provider_is_there_only_when_it_is_on_and_all_nodes_know_it() {
    let mut world = world();
    has(
        &world.trust("ann", &GetKeys::default()).unwrap_err(),
        "remote-server-not-found",
    );
    has(&world.operator(&GetKeys::default()).unwrap_err(), "set [trust] enabled");
    world.configure(switch_on);
    let items = "<iq type='get' id='1' to='example.org'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>";
    has(&world.stanza("ann", items), PROVIDER);
    has(
        &world.stanza(
            "ann",
            &items.replace("example.org", PROVIDER).replace("#items", "#info"),
        ),
        trust::NS,
    );
    assert_eq!(world.rows_in(Table::Trust), 0);
    world.set_level(16);
    has(
        &world.trust("ann", &GetKeys::default()).unwrap_err(),
        "feature level 17",
    );
}

#[test]
fn a_request_that_cannot_be_read_is_refused_with_a_sentence() {
    let (mut world, _) = World::with_bike();
    for (type_, name, text, error) in [
        ("get", "getContract", "{", "cannot be read"),
        ("get", "getContract", "", "missing field `id`"),
        ("get", "getContract", r#"{"id": "x", "\u0000": 1}"#, "unknown field"),
        ("get", "getContract", r#"{"id": "\u0000\uffff"}"#, "has no contract"),
        ("set", "getKeys", "", "needs an iq get"),
        ("set", "pay", "", "there is no request"),
        ("set", "sign", r#"{"signature": "a.b"}"#, "no JWS"),
        ("set", "propose", &" ".repeat(50_000), "no more than 49152 bytes"),
    ] {
        let iq = format!(
            "<iq type='{type_}' id='1' to='{PROVIDER}'><{name} xmlns='{}'>{text}</{name}></iq>",
            trust::NS
        );
        has(&world.stanza("dan", &iq), error);
    }
}
