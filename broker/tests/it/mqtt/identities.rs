//! Identities: roles reach every session of an account, names and client identifiers stay as they are, and an old hash
//! is replaced.

use super::*;
use crate::operations::restored;
use crate::xmpp::rooms::fault;
use heronry_broker::edge::mqtt::Listener;
use heronry_broker::identity::{Identity, IdentityChange, SessionIdentity, local_account};
use heronry_broker::shard::{Administer, Administered, Existing, Imported, ImportedAccount, accounts_of};
use heronry_broker::testkit::{Seed, probe};
use heronry_xmpp::jid::{BareJid, slot};
use heronry_xmpp::sasl::OldHash;

const BOB: &str = "bob@example.org";

/// Clients of a fleet in these tests.
const SIZE: usize = 24;

/// Of the password `secret`, by `mosquitto_passwd` 2.0.11.
const HASH: &str =
    "$7$101$S1jj1ftle6kPtZko$KOVdOQxnoqEAa0jdMstW/TZjYuiDNwYKSjRnAkjrvNl4bV2zf9+tnk4xgw3+5hmASsmg1Mt8UwoUY/OdpEFQfA==";

fn only_role(role: &str) -> IdentityChange {
    IdentityChange {
        add_roles: vec![role.to_owned()],
        clear_roles: true,
        ..IdentityChange::default()
    }
}

fn with_hash(name: &str) -> ImportedAccount {
    ImportedAccount {
        jid: local_account(name, "example.org").unwrap(),
        keys: Vec::new(),
        old_hash: OldHash::parse(HASH).ok(),
        name: name.to_owned(),
        change: IdentityChange::default(),
        is_disabled: false,
    }
}

impl World {
    /// Connects clients of bob in all shards, and lets every third one leave its session behind.
    fn fleet_of_bob(&mut self) -> Vec<usize> {
        let clients = Vec::from_iter((0..SIZE).map(|id| self.subscriber(&format!("bob/{id}"), "t", 1)));
        clients
            .iter()
            .step_by(3)
            .for_each(|client| self.leave_silently(*client));
        clients
    }

    /// The roles of each of bob's sessions, of MQTT and of XMPP.
    fn roles_of_bob(&self) -> Vec<String> {
        let roles = |identity: SessionIdentity| identity.as_deref().map(|it| it.roles.concat()).unwrap_or_default();
        self.each_shard()
            .zip(self.disks())
            .flat_map(|(shard, disk)| probe::identities_of(shard, disk, BOB))
            .map(roles)
            .collect()
    }

    fn import_account(&mut self, account: ImportedAccount, existing: Existing) -> Imported {
        let (shard, accounts) = (self.shard_of(&account.jid), [account].into());
        match self.answer_to(shard, Administer::Import { accounts, existing }) {
            Administered::Imported(results) => results[0],
            other => panic!("{other:?}"),
        }
    }

    /// Sends a CONNECT with a password, and does not wait.
    fn send_login(&mut self, (user, password): (&str, &str), id: &str, listener: Listener) -> usize {
        let client = self.clients.len();
        self.clients.resize_with(client + 1, Default::default);
        self.clients[client].listener = listener;
        self.clients[client].connect = Connect {
            client_id: id.into(),
            username: Some(user.into()),
            password: Some(password.to_owned().into()),
            ..lasting(1000)
        };
        self.mqtt_connect(client);
        client
    }

    fn stored_account(&self, jid: &BareJid) -> heronry_broker::shard::Listed {
        let listed = accounts_of(self.disk_of(jid), slot(jid.as_str()), None, 10).unwrap();
        listed.into_iter().find(|listed| listed.jid == *jid).unwrap()
    }
}

#[test]
fn every_session_has_a_new_role_with_the_answer_whatever_fails() {
    for seed in 0..30 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (jid, clients) = (desk("bob").bare(), world.fleet_of_bob());
        let home = world.shard_of(&jid);
        assert_eq!(
            world.ask_of_bob(Administer::Identify(jid.clone(), only_role("old"))),
            Administered::Done
        );
        assert_eq!(world.roles_of_bob(), ["old"; SIZE]);
        assert_eq!(
            clients
                .iter()
                .filter(|client| world.clients[**client].edge.is_some())
                .count(),
            16
        );
        world.expect_fault(world.steps() + draw.below(40), fault(&mut draw));
        world.administered.clear();
        // A request is lost with its leader, and the operator repeats it.
        while !world.administered.contains(&Administered::Done) {
            let answers = world.administered.len();
            world.administer(home, Administer::Identify(jid.clone(), only_role("new")));
            world.until(12, |world| world.administered.len() > answers);
        }
        assert!(world.roles_of_bob().iter().all(|roles| roles == "new"), "seed {seed}");
        world.calm();
        assert_eq!(world.roles_of_bob(), ["new"; SIZE], "seed {seed}");
    }
}

#[test]
fn imported_roles_come_back_from_a_backup_and_not_with_a_new_account() {
    let mut world = world();
    let clients = world.fleet_of_bob();
    let account = ImportedAccount {
        old_hash: None,
        change: only_role("pump"),
        ..with_hash("bob")
    };
    assert_eq!(
        world.import_account(account.clone(), Existing::Replace),
        Imported::Replaced
    );
    assert_eq!(world.roles_of_bob(), ["pump"; SIZE + 1]);
    assert_eq!(world.import_account(account, Existing::Replace), Imported::Kept);
    world.reconnect(clients[0]);
    assert_eq!(
        restored::restore(&restored::rows(&world)).roles_of_bob(),
        ["pump"; SIZE]
    );

    assert_eq!(
        world.ask_of_bob(Administer::Delete(desk("bob").bare())),
        Administered::Done
    );
    let again = ImportedAccount {
        name: String::new(),
        ..with_hash("bob")
    };
    assert_eq!(world.import_account(again, Existing::Refuse), Imported::Created);
    world.fleet_of_bob();
    assert_eq!(world.roles_of_bob(), [""; SIZE]);
}

#[test]
fn an_import_disables_with_the_commit_that_writes_the_account() {
    let enabled = |name| ImportedAccount {
        name: String::new(),
        ..with_hash(name)
    };
    let disabled = |name| ImportedAccount {
        is_disabled: true,
        ..enabled(name)
    };
    let mut world = world();
    let bob = world.client("bob/c");
    assert_eq!(world.import_account(disabled("bob"), Existing::Keep), Imported::Kept);
    assert_eq!(world.rows_in(Table::Disabled), 0);
    assert_eq!(
        world.import_account(disabled("new"), Existing::Refuse),
        Imported::Created
    );
    assert_eq!(world.import_account(disabled("new"), Existing::Refuse), Imported::Kept);
    let without_password = ImportedAccount {
        old_hash: None,
        ..disabled("bob")
    };
    assert_eq!(
        world.import_account(without_password, Existing::Replace),
        Imported::Replaced
    );
    world.calm();
    assert!(world.clients[bob].edge.is_none());

    // An import enables none.
    assert_eq!(
        world.import_account(enabled("bob"), Existing::Replace),
        Imported::Replaced
    );
    assert_eq!(world.rows_in(Table::Disabled), 2);
    for name in ["new", "bob"] {
        let client = world.send_login((name, "secret"), "c", Listener::default());
        assert_ne!(world.reason(client), Reason::SUCCESS, "{name}");
    }
    let enable = Administer::Enable(desk("bob").bare());
    assert_eq!(world.ask_of_bob(enable), Administered::Done);
    let client = world.send_login(("bob", "secret"), "c", Listener::default());
    assert_eq!(world.reason(client), Reason::SUCCESS);
}

#[test]
fn an_account_keeps_its_spelling_and_admits_no_other() {
    let (mut world, account) = (world(), with_hash("Tenant/AA:BB"));
    assert_eq!(
        world.import_account(account.clone(), Existing::Replace),
        Imported::Created
    );
    let other = ImportedAccount {
        old_hash: OldHash::parse(&HASH.replace("101", "102")).ok(),
        ..with_hash("tenant/aa:bb")
    };
    assert_eq!(world.import_account(other, Existing::Replace), Imported::OtherName);
    let client = world.send_login(("TENANT/aa:bb", "secret"), "c", Listener::default());
    assert_eq!(world.reason(client), Reason::SUCCESS);
    let sessions: Vec<_> = world
        .each_shard()
        .zip(world.disks())
        .flat_map(|(shard, disk)| probe::identities_of(shard, disk, account.jid.as_str()))
        .collect();
    let name = account.name;
    assert_eq!(
        sessions[0].as_deref(),
        Some(&Identity {
            name,
            ..Identity::default()
        })
    );
}

#[test]
fn an_address_is_a_local_name_only_where_the_listener_says_so() {
    let mut world = world();
    world.import_account(with_hash("alice@acme.com"), Existing::Refuse);
    for (user, has_local_names, reason) in [
        ("alice@acme.com", true, Reason::SUCCESS),
        ("alice@acme.com", false, Reason::BAD_USER_NAME_OR_PASSWORD),
        ("alice@acme.com@example.org", false, Reason::SUCCESS),
        ("#", true, Reason::BAD_USER_NAME_OR_PASSWORD),
    ] {
        let client = world.send_login(
            (user, "secret"),
            "c",
            Listener {
                has_local_names,
                ..Listener::default()
            },
        );
        assert_eq!(world.reason(client), reason, "{user}");
    }
}

#[test]
fn the_first_logins_replace_an_old_hash_and_end_none_of_each_other() {
    let (mut world, account) = (world(), with_hash("Pump"));
    world.import_account(account.clone(), Existing::Refuse);
    let wrong = world.send_login(("pump", "Secret"), "c", Listener::default());
    assert_eq!(world.reason(wrong), Reason::BAD_USER_NAME_OR_PASSWORD);
    assert!(world.stored_account(&account.jid).old_hash.is_some());
    let mut clients = Vec::from(["a", "b"].map(|id| world.send_login(("pump", "secret"), id, Listener::default())));
    world.drain();
    let stored = world.stored_account(&account.jid);
    assert!(stored.old_hash.is_none() && !stored.keys.is_empty());
    assert_eq!(world.import_account(account, Existing::Replace), Imported::Kept);
    clients.push(world.send_login(("pump", "secret"), "c", Listener::default()));
    assert!(
        clients
            .into_iter()
            .all(|client| world.reason(client) == Reason::SUCCESS)
    );
}

#[test]
fn identifiers_that_differ_in_a_byte_have_their_own_sessions() {
    let mut world = world();
    // A client without a certificate brings the edges to the feature level of the shards.
    world.send_login(("#", "x"), "c", Listener::default());
    let ids = ["é", "e\u{301}", "a b", "a\u{a0}b", " a", "a\n", "a%0A", "A\n"];
    let clients = ids.map(|id| world.subscriber(&format!("bob/{id}"), "t", 1));
    world.publish(clients[0], message("t", "x", 1));
    assert!(clients.into_iter().all(|client| world.got(client) == ["t x"]));
}
