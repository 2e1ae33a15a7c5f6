//! The contract by which Ann lets Dan read and control the lamp.

use serde_json::json;

use super::scene::{Scene, account, iq, xml_of};
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::xep::trust::requests::*;
use heronry_xmpp::xep::trust::{self, *};

impl Scene {
    pub(super) fn sign_contract(&mut self) {
        self.world.configure(|config| {
            config.trust.enabled = true;
            config.trust.approve = vec!["*".into()];
            config.trust.secret.derive_from(b"the secret of the tests");
        });
        let parties = [("ann", "owner", 1), ("dan", "guest", 2)].map(|(user, role, seed)| {
            let key = KeyPair::from_pkcs8(&KeyPair::generate(&mut Seeded(seed))).unwrap();
            let application = Application {
                account: account(user).to_string(),
                key: key.public(),
                properties: [("country".to_owned(), "SE".to_owned())].into(),
            };
            let application = Apply {
                application: key.sign(&application).unwrap(),
                visible_to: Vec::new(),
            };
            (user, role, self.ask_provider(user, &application).id, key)
        });
        let grant = |action: &str| json!({"by": "owner", "to": "guest", "action": action, "things": ["bob"]});
        let proposal = json!({
            "title": "The lamp", "text": "The guest may read and control the lamp.", "days": 30,
            "parties": {"owner": "ann", "guest": "dan"}, "grants": [grant("read"), grant("control")],
        });
        let proposal: Proposal = serde_json::from_value(proposal).unwrap();
        let terms = self.ask_provider("ann", &proposal).terms;
        for (user, role, id, key) in parties {
            let signature = key.sign(&Consent::to(&terms, role, &id).unwrap()).unwrap();
            self.ask_provider(user, &Sign { signature });
        }
        self.contract.clone_from(&terms.id);
        self.world.calm();
    }

    pub(super) fn end_contract(&mut self) {
        let id = self.contract.clone();
        self.ask_provider("ann", &End { id, reason: None });
    }

    fn ask_provider<R: Request>(&mut self, user: &str, request: &R) -> R::Answer {
        let request = iq(R::TYPE.as_str(), "trust.example.org", &xml_of(&request.to_element()));
        let result = self.order(user, &request);
        trust::content(result.children().next_back().unwrap()).unwrap()
    }
}
