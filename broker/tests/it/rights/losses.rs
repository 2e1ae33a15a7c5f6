//! The ways of losing a right: how Dan gets each right, and how it is taken away.

use super::scene::{DAN_ABROAD, Node, Scene, account, form, iq, pubsub};
use crate::mqtt::message;
use crate::mqtt::rules::{apply, apply_row, give_role, insist};
use heronry_broker::domains::{DomainChange, DomainState, DomainStep};
use heronry_broker::identity::IdentityChange;
use heronry_broker::policy::{CatalogueRow, LabelRow, PolicyRow};
use heronry_broker::shard::{Administer, Administered};

const THINGS: &str = "things.example.org";
const BETA: &str = "beta.example.org";

/// The rules that no loss changes. The other policies have them too.
const COMMON: &str = "allow publish,subscribe who=bob,fay topics=#,$aws/things/#
    allow publish,subscribe who=* topics=sum,$queue/#
    allow message who=ann to=fay";

/// The rules that follow the lamp's owner.
const BY_OWNER: &str = "allow subscribe who=thing:reader topics=d/${thing}/state
    allow publish,message who=thing:controller topics=d/${thing}/set to=${thing}
    allow message who=* to=thing:reader
    allow publish,subscribe who=* topics=$aws/things/#";

/// A way of losing a right. Each has only the mechanisms switched on that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The policy loses the rules that name Dan.
    Policy,
    /// Dan loses the role that rules name.
    Role,
    /// Messages are secret where they can have a label, and Dan's clearance is lowered.
    Clearance,
    /// The lamp's domain is isolated. Dan is of another one where the way can cross a border.
    Isolation,
    /// Dan is put on the blacklist.
    Blacklist,
    /// Ann, Bob and Fay block Dan.
    Blocked,
    /// Dan blocks Ann, Bob and Fay.
    Blocking,
    /// Dan is a publisher of a closed node no longer.
    Affiliation,
    /// Dan becomes an outcast of an open node.
    Outcast,
    /// An open node gets closed models.
    ClosedModels,
    /// The node is closed, and Dan administers the domain no longer.
    DomainDismissal,
    /// The node is closed, and Dan administers the cluster no longer.
    ClusterDismissal,
    /// Dan disowns the lamp, and Cy claims it.
    Sale,
    /// Dan disowns the lamp.
    Disown,
    /// Ann's rules forbid Dan what they have allowed.
    OwnersRule,
    /// Ann ends her contract with Dan.
    Contract,
}

impl Loss {
    /// In the order of the table's columns.
    pub(super) const ALL: [Self; 16] = [
        Self::Policy,
        Self::Role,
        Self::Clearance,
        Self::Isolation,
        Self::Blacklist,
        Self::Blocked,
        Self::Blocking,
        Self::Affiliation,
        Self::Outcast,
        Self::ClosedModels,
        Self::DomainDismissal,
        Self::ClusterDismissal,
        Self::Sale,
        Self::Disown,
        Self::OwnersRule,
        Self::Contract,
    ];
}

impl Scene {
    /// Gives Dan all rights but those at a node, which [`Self::create`] gives.
    pub(super) fn give_right(&mut self) {
        match self.loss {
            Loss::Policy => apply(&mut self.world, &rules_for("dan")),
            Loss::Role => {
                apply(&mut self.world, &rules_for("role:staff"));
                give_role(&mut self.world, "dan", "staff");
            }
            Loss::Clearance => {
                apply_row(&mut self.world, catalogue());
                for user in ["bob", "dan", "fay"] {
                    self.clear(user, "secret");
                }
            }
            Loss::Isolation => {
                self.change_domain(DomainChange::to(BETA, DomainState::Added));
                self.world.serve_at_edges(BETA);
            }
            Loss::DomainDismissal => self.change_domain(DomainChange {
                appointed: vec![account("dan").to_string()],
                ..of_own_domain()
            }),
            Loss::ClusterDismissal => self.edit_list("edit-admin", "adminjids", "dan"),
            Loss::Sale | Loss::Disown | Loss::OwnersRule | Loss::Contract => {
                apply(&mut self.world, &format!("{COMMON}\n{BY_OWNER}"));
            }
            Loss::Blacklist | Loss::Blocked | Loss::Blocking => {}
            Loss::Affiliation | Loss::Outcast | Loss::ClosedModels => {}
        }
        match self.loss {
            Loss::Sale | Loss::Disown => self.claim("dan"),
            Loss::Contract => {
                self.claim("ann");
                self.sign_contract();
            }
            _ => {
                self.claim("ann");
                self.set_owners_rules(true);
            }
        }
    }

    /// Creates the node of a way, with further fields, and gives Dan and the lamp their rights there.
    pub(super) fn create(&mut self, node: Node, fields: &[(&str, &str)]) {
        let is_closed = matches!(
            self.loss,
            Loss::Affiliation | Loss::DomainDismissal | Loss::ClusterDismissal
        );
        let fields = form(&[&models(is_closed)[..], fields].concat());
        let creation = format!("<create node='{}'/><configure>{fields}</configure>", node.name);
        self.order(node.owner, &pubsub("set", node.service, &creation));
        let is_of_lamp = node.owner == "bob";
        self.node = Some(node);
        if !is_of_lamp {
            self.affiliate("bob", "publisher");
        }
        // A topic is open only to its own domain.
        if self.loss == Loss::Affiliation || self.dan == DAN_ABROAD {
            self.affiliate(self.dan, "publisher");
        }
    }

    pub(super) fn take_right(&mut self) {
        match self.loss {
            Loss::Policy => apply(&mut self.world, COMMON),
            Loss::Role => give_role(&mut self.world, "dan", "retired"),
            Loss::Clearance => self.clear("dan", "open"),
            Loss::Isolation => self.change_domain(DomainChange {
                isolated: Some(true),
                ..of_own_domain()
            }),
            Loss::Blacklist => self.edit_list("edit-blacklist", "blacklistjids", "dan"),
            Loss::Blocked => ["ann", "bob", "fay"]
                .into_iter()
                .for_each(|user| self.block(user, &["dan"])),
            Loss::Blocking => self.block("dan", &["ann", "bob", "fay"]),
            Loss::Affiliation => self.affiliate("dan", "none"),
            Loss::Outcast => self.affiliate("dan", "outcast"),
            Loss::ClosedModels => self.manage_node("configure", &form(&models(true))),
            Loss::DomainDismissal => self.change_domain(DomainChange {
                dismissed: vec![account("dan").to_string()],
                ..of_own_domain()
            }),
            Loss::ClusterDismissal => self.edit_list("edit-admin", "adminjids", "admin"),
            Loss::Sale => {
                self.disown();
                self.claim("cy");
            }
            Loss::Disown => self.disown(),
            Loss::OwnersRule => self.set_owners_rules(false),
            Loss::Contract => self.end_contract(),
        }
    }

    pub(super) fn clear(&mut self, user: &str, level: &str) {
        let change = IdentityChange {
            attributes: [("clearance".to_owned(), level.to_owned())].into(),
            ..IdentityChange::default()
        };
        let shard = self.world.shard_of(&account(user));
        let answer = insist(&mut self.world, shard, &Administer::Identify(account(user), change));
        assert_eq!(answer, Administered::Done);
    }

    /// Changes a domain as a node does: in the first shard, and then in the others.
    fn change_domain(&mut self, change: DomainChange) {
        let mut step = DomainStep::Change(change);
        for shard in 0..self.world.disks().count() {
            let request = Administer::Domain(step.clone().into());
            let Administered::Domains(answer) = insist(&mut self.world, shard, &request) else {
                panic!("{request:?} has failed");
            };
            assert_eq!(answer.refusal, None);
            if shard == 0 {
                step = DomainStep::Put(answer.rows[0].clone());
            }
        }
    }

    /// Makes an account the only entry of a list of XEP-0133.
    fn edit_list(&mut self, task: &str, field: &str, user: &str) {
        let node = format!("http://jabber.org/protocol/admin#{task}");
        let form = form(&[(field, account(user).as_str())]);
        let command = format!("<command xmlns='http://jabber.org/protocol/commands' node='{node}'>{form}</command>");
        self.order("admin", &iq("set", "example.org", &command));
    }

    fn block(&mut self, user: &str, others: &[&str]) {
        let items = String::from_iter(others.iter().map(|other| format!("<item jid='{}'/>", account(other))));
        let request = format!("<iq type='set' id='q'><block xmlns='urn:xmpp:blocking'>{items}</block></iq>");
        self.order(user, &request);
    }

    fn affiliate(&mut self, user: &str, affiliation: &str) {
        let entry = format!("<affiliation jid='{}' affiliation='{affiliation}'/>", account(user));
        self.manage_node("affiliations", &entry);
    }

    fn manage_node(&mut self, request: &str, content: &str) {
        let Node { owner, service, name } = *self.node.as_ref().unwrap();
        let request = format!("<{request} node='{name}'>{content}</{request}>");
        self.order(owner, &pubsub("owner", service, &request));
    }

    fn claim(&mut self, owner: &str) {
        let registration = message("$things/register", r#"{"tags": {"KEY": "lamp"}}"#, 1);
        self.world.publish(self.lamp, registration);
        let claim = "<mine xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='lamp'/></mine>";
        self.order(owner, &iq("set", THINGS, claim));
    }

    fn disown(&mut self) {
        let request = "<disown xmlns='urn:xmpp:iot:discovery' jid='bob@example.org'/>";
        self.order("dan", &iq("set", THINGS, request));
    }

    fn set_owners_rules(&mut self, allows: bool) {
        let attributes = format!(
            "jid='bob@example.org' remoteJid='{}' result='{allows}'",
            account(self.dan)
        );
        for action in ["Read", "Control"] {
            let rule = format!("<can{action}Rule xmlns='urn:heronry:things:rules:0' {attributes}/>");
            self.order("ann", &iq("set", THINGS, &rule));
        }
    }
}

/// A policy that gives the lamp's topics, and messages from and to the lamp, to an entry of `who`.
fn rules_for(who: &str) -> String {
    format!(
        "{COMMON}
         allow publish,subscribe,message who={who} topics=d/#,$aws/things/# to=bob
         allow message who=bob to={who}"
    )
}

pub(super) fn catalogue() -> PolicyRow {
    let label = |name: &str| LabelRow {
        name: name.to_owned(),
        ..LabelRow::default()
    };
    let catalogue = CatalogueRow {
        labels: ["open", "secret"].map(label).into(),
        topics: Vec::new(),
    };
    PolicyRow {
        catalogue: Some(catalogue),
        ..PolicyRow::new("labels", Vec::new())
    }
}

fn of_own_domain() -> DomainChange {
    DomainChange {
        name: "example.org".to_owned(),
        ..DomainChange::default()
    }
}

fn models(is_closed: bool) -> [(&'static str, &'static str); 2] {
    let (access, publish) = if is_closed {
        ("whitelist", "publishers")
    } else {
        ("open", "open")
    };
    [("pubsub#access_model", access), ("pubsub#publish_model", publish)]
}
