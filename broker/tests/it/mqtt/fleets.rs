//! Fleets: many clients of one account are in all shards, and are still the account's.

use std::collections::{BTreeMap, BTreeSet};

use super::faults::take_steps;
use super::*;
use crate::operations::restored;
use crate::sessions::repeats::command;
use crate::xmpp::rooms::fault;
use heronry_broker::shard::{Account, Administer, Administered, Inspect};
use heronry_broker::testkit::Seed;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

const BOB: &str = "bob@example.org";

/// Clients of a fleet in these tests.
const SIZE: usize = 24;

impl World {
    /// Connects `bob/0` and so on, with persistent sessions that subscribe to the filter.
    pub(super) fn fleet(&mut self, filter: &str) -> Vec<usize> {
        Vec::from_iter((0..SIZE).map(|id| self.subscriber(&format!("bob/{id}"), filter, 1)))
    }

    fn home(&self) -> usize {
        self.shard_of(&desk("bob").bare())
    }

    fn host(&self, id: usize) -> usize {
        self.shard_config().shard_of(&format!("{BOB}/{id}")).0.into()
    }

    /// The number of a client of [`Self::fleet`] that is not in the shard of its account.
    fn hosted(&self) -> usize {
        (8..SIZE).rfind(|id| self.host(*id) != self.home()).unwrap()
    }

    /// The identifiers of bob's MQTT sessions in each shard, and whether they are connected.
    fn placed(&mut self) -> Vec<BTreeMap<String, bool>> {
        let listed = (0..3).map(|shard| {
            let account = Some(desk("bob").bare());
            match self.answer_to(shard, Administer::Sessions { account, from: 0 }) {
                Administered::Sessions { sessions, .. } => sessions.into_iter().filter(|info| info.is_mqtt),
                other => panic!("{other:?}"),
            }
        });
        let entry =
            |info: heronry_broker::shard::SessionInfo| (info.full.resource().to_owned(), info.detached_since.is_none());
        listed.map(|sessions| sessions.map(entry).collect()).collect()
    }

    /// Bob's sessions whose rows say that they are connected.
    fn connected_in_rows(&self) -> usize {
        /// The field `left_at` of a session's row.
        #[derive(prost::Message)]
        struct Left(#[prost(uint64, tag = "5")] u64);
        let rows = self.disks().flat_map(|disk| disk.rows());
        rows.filter(|(key, _)| Table::of_key(key) == Some(Table::MqttSession) && key[3..].starts_with(BOB.as_bytes()))
            .filter(|(_, row)| <Left as prost::Message>::decode(&row[..]).unwrap().0 == 0)
            .count()
    }
}

fn new_password() -> Administer {
    let password = Password::new("another").unwrap();
    let keys = vec![ScramKeys::generate(ScramHash::Sha1, &password, &mut Seed::new(1))];
    let jid = desk("bob").bare();
    Administer::SetKeys(Account { jid, keys })
}

#[test]
fn sessions_beyond_the_first_are_spread_and_move_when_they_are_renewed() {
    let mut world = world();
    let (clients, publisher) = (world.fleet("t"), world.client("ann/c"));
    let placed = world.placed();
    for id in 0..SIZE {
        let shard = if id < 8 { world.home() } else { world.host(id) };
        assert!(placed[shard][&id.to_string()]);
    }
    assert!(placed.iter().all(|sessions| !sessions.is_empty()));
    for &client in &clients {
        world.leave_silently(client);
    }
    world.publish(publisher, message("t", "x", 1));
    for &client in &clients {
        assert!(world.reconnect(client));
        assert_eq!(world.got(client), ["t x"]);
    }
    assert_eq!(world.placed(), placed);

    for &client in &clients {
        world.clients[client].connect.clean_start = true;
        assert!(!world.reconnect(client));
    }
    let placed = world.placed();
    assert!((0..SIZE).all(|id| placed[world.host(id)][&id.to_string()]));
    assert_eq!(world.rows_in(Table::MqttSession), SIZE + 1);
}

#[test]
fn a_will_comes_before_the_messages_of_a_client_that_has_moved() {
    for seed in 0..20 {
        let mut world = world_of(Topology::Apart, seed);
        let id = (100..200).find(|id| world.host(*id) != world.home()).unwrap();
        let watcher = world.subscriber("ann/c", "+", 1);
        let client = world.client_with(&format!("bob/{id}"), with_will(Connect::default(), 0));
        world.fleet("other/t");
        world.mqtt_cut(client);
        world.mqtt_connect(client);
        world.send_publish(client, message("born", "again", 1));
        world.calm();
        assert_eq!(world.got(watcher), ["will gone", "born again"], "seed {seed}");
    }
}

#[test]
fn a_client_that_is_back_in_another_shard_leaves_no_will() {
    for seed in 0..40 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.configure(|config| config.will_grace = Duration::from_secs(20));
        let watcher = world.subscriber("ann/c", "will", 1);
        world.fleet("t");
        let (first, connect) = (100 + draw.below(100), with_will(Connect::default(), 0));
        let second = (200..300).find(|id| world.host(*id) != world.host(first)).unwrap();
        world.client_with(&format!("bob/{first}"), connect.clone());
        world.fault(heronry_broker::testkit::Fault::Unavailable { edge: 1 });
        world.sleep(1);
        let is_back = seed % 4 != 0;
        if is_back {
            world.client_with(&format!("bob/{second}"), connect);
        }
        world.fault(fault(&mut draw));
        for _ in 0..30 {
            world.sleep(1);
        }
        assert_eq!(world.got(watcher).is_empty(), is_back, "seed {seed}");
    }
}

#[test]
fn every_client_gets_one_session_while_leaders_fail() {
    for seed in 0..60 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.clients.resize_with(SIZE, Default::default);
        for id in 0..SIZE {
            world.clients[id].user = "bob".to_owned();
            world.clients[id].connect = Connect {
                client_id: id.to_string().into(),
                ..lasting(1000)
            };
            world.mqtt_connect(id);
            take_steps(&mut world, &mut draw, 30);
            if draw.below(5) == 0 {
                world.fault(fault(&mut draw));
            }
        }
        world.calm();
        let placed = world.placed();
        let connected = placed.iter().flatten().filter(|(_, is_connected)| **is_connected);
        assert_eq!(connected.collect::<BTreeSet<_>>().len(), SIZE, "seed {seed}");
        assert_eq!(world.rows_in(Table::MqttSession), SIZE, "seed {seed}");
        let hosted = SIZE - placed[world.home()].len();
        assert_eq!(world.rows_in(Table::MqttMember), hosted, "seed {seed}");
        for client in 0..SIZE {
            assert_eq!(world.reason(client), Reason::SUCCESS, "seed {seed}");
        }
    }
}

#[test]
fn a_command_returns_when_all_clients_have_ended_whichever_leader_fails() {
    for seed in 0..90 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (clients, jid, home) = (world.fleet("$xmpp/from/#"), desk("bob").bare(), world.home());
        let request = [
            new_password(),
            Administer::Disable(jid.clone()),
            Administer::Delete(jid),
        ];
        let request = &request[seed as usize % 3];
        world.expect_fault(world.steps() + draw.below(120), fault(&mut draw));
        world.administered.clear();
        // A request is lost with its leader, and the operator repeats it.
        while world
            .administered
            .iter()
            .all(|answer| *answer == Administered::Unavailable)
        {
            world.administer(home, request.clone());
            let answers = world.administered.len();
            world.until(12, |world| world.administered.len() > answers);
        }
        if world.administered.contains(&Administered::Done) {
            assert_eq!(world.connected_in_rows(), 0, "seed {seed}");
        }
        world.calm();
        assert!(clients.iter().all(|client| world.clients[*client].edge.is_none()));
        if matches!(request, Administer::Delete(_)) {
            let tables = [Table::MqttSession, Table::MqttFleet, Table::MqttMember];
            assert_eq!(tables.map(|table| world.rows_in(table)), [0; 3], "seed {seed}");
        } else {
            assert_eq!(world.rows_in(Table::MqttSession), SIZE, "seed {seed}");
        }
    }
}

#[test]
fn a_connect_that_is_on_its_way_to_its_host_does_not_outlast_the_password() {
    let mut world = world();
    let client = world.fleet("t")[world.hosted()];
    let mut refused = 0;
    for steps in 0..30 {
        let jid = desk("bob").bare();
        world.leave_silently(client);
        assert_eq!(world.ask_of_bob(Administer::Enable(jid.clone())), Administered::Done);
        world.clients[client].answers.clear();
        world.mqtt_connect(client);
        for _ in 0..steps {
            world.step();
        }
        assert_eq!(world.ask_of_bob(Administer::Disable(jid)), Administered::Done);
        world.drain();
        assert_eq!(world.connected_in_rows(), 0, "after {steps} steps");
        refused += usize::from(world.clients[client].answers.len() == 1);
    }
    assert!((1..30).contains(&refused));
}

#[test]
fn commands_over_xmpp_are_answered_when_all_clients_have_ended() {
    let of_admin = |task| command(task, &[("accountjids", BOB)]);
    let register = |content| format!("<iq type='set' id='1'><query xmlns='jabber:iq:register'>{content}</query></iq>");
    for (user, request) in [
        ("ann", of_admin("disable-user")),
        ("ann", of_admin("end-user-session")),
        ("ann", of_admin("delete-user")),
        ("bob", register("<username>bob</username><password>another</password>")),
        ("bob", register("<remove/>")),
    ] {
        let mut world = world_of(Topology::Apart, 1);
        world.allow_registration();
        world.configure(|config| config.admins = vec!["ann@example.org".into()]);
        conversation::play(&desks(), &mut world).unwrap();
        world.fleet("t");
        world.stanzas_of(user);
        let host = (0..3)
            .find(|shard| ![world.home(), world.shard_of(&desk("ann").bare())].contains(shard))
            .unwrap();
        world.stall(Stall::Shard(host));
        let mut heard = world.stanza(user, &request);
        world.sleep(1);
        heard += &world.stanzas_of(user);
        assert!(!heard.contains("<iq"), "{request}: {heard}");
        world.go_on();
        world.calm();
        let heard = world.stanzas_of(user);
        assert!(heard.contains("type='result'"), "{request}: {heard}");
        assert_eq!(world.connected_in_rows(), 0, "{request}");
    }
}

#[test]
fn a_hosted_client_is_a_resource_of_its_account() {
    let mut world = world();
    world.stanza("bob", "<presence/>");
    let (clients, id) = (world.fleet("$xmpp/from/#"), world.hosted());
    let (client, full) = (clients[id], format!("{BOB}/{id}"));
    assert_eq!(world.stanzas_of("bob").matches("<presence").count(), SIZE);
    world.leave_silently(client);
    let heard = world.stanzas_of("bob");
    assert!(heard.contains(&full) && heard.contains("unavailable"), "{heard}");

    for (to, body) in [(&*full, "one"), (BOB, "all")] {
        world.stanza(
            "ann",
            &format!("<message type='chat' to='{to}'><body>{body}</body></message>"),
        );
    }
    world.reconnect(client);
    for &other in &clients {
        assert_eq!(world.got(other).len(), 1 + usize::from(other == client));
    }
    for qos in 0..3 {
        world.publish(client, message("$xmpp/to/ann@example.org/desk", "done", qos));
        assert_eq!(world.stanzas_of("ann").matches("<body>done</body>").count(), 1);
        world.publish(client, message(&format!("$xmpp/to/{BOB}/0"), "hi", qos));
        assert_eq!(world.got(clients[0]), [format!("$xmpp/from/{full} hi")]);
    }
    assert_eq!(world.clients[client].unanswered, []);
    let block = "<iq type='set' id='1'><block xmlns='urn:xmpp:blocking'><item jid='ann@example.org'/></block></iq>";
    world.stanza("bob", block);
    world.publish(client, message("$xmpp/to/ann@example.org/desk", "x", 1));
    assert_eq!(world.reason(client), Reason::NOT_AUTHORIZED);
    assert_eq!(world.stanzas_of("ann"), "");

    world.configure(|config| config.limits.mqtt.sessions_per_account_max = SIZE);
    let surplus = world.client("bob/surplus");
    assert_eq!(world.reason(surplus), Reason::QUOTA_EXCEEDED);
    assert!(world.reconnect(client));
    let end = Administer::EndSession {
        account: desk("bob").bare(),
        resource: id.to_string(),
    };
    assert_eq!(world.ask_of_bob(end.clone()), Administered::Done);
    assert_eq!(world.rows_in(Table::MqttSession), SIZE - 1);
    assert_eq!(world.ask_of_bob(end), Administered::Unknown);
}

#[test]
fn a_client_that_an_operator_disconnects_keeps_its_session_in_any_shard() {
    let mut world = world();
    let (clients, publisher) = (world.fleet("t"), world.client("ann/c"));
    for id in [0, world.hosted()] {
        for shard in [world.home(), world.host(id)] {
            let (account, resource) = (desk("bob").bare(), id.to_string());
            let answer = world.answer_to(shard, Administer::Disconnect { account, resource });
            assert_eq!(answer, Administered::Done);
        }
        world.publish(publisher, message("t", "queued", 1));
        let got = Vec::from_iter(clients.iter().map(|client| world.got(*client).len()));
        assert_eq!(got, Vec::from_iter((0..SIZE).map(|other| usize::from(other != id))));
        assert!(world.reconnect(clients[id]));
        assert_eq!(world.got(clients[id]), ["t queued"]);
    }
}

#[test]
fn rights_at_a_topic_hold_for_a_fleet_in_all_shards() {
    for (model, affiliation, messages) in [("whitelist", "member", 1), ("open", "outcast", 0)] {
        let mut world = world();
        let field = format!("<field var='pubsub#access_model'><value>{model}</value></field>");
        let form = format!("<configure><x xmlns='jabber:x:data' type='submit'>{field}</x></configure>");
        world.pubsub("ann", "set", &format!("<create node='t'/>{form}"));
        let entry = format!("<affiliation jid='{BOB}' affiliation='{affiliation}'/>");
        world.pubsub(
            "ann",
            "owner",
            &format!("<affiliations node='t'>{entry}</affiliations>"),
        );
        let publisher = world.client("ann/c");
        world.publish(publisher, message("t", "cached", 0));
        let clients = world.fleet("#");
        for qos in 0..2 {
            world.publish(publisher, message("t", "x", qos));
            assert!(
                clients.iter().all(|client| world.got(*client).len() == messages),
                "{model}"
            );
        }
    }
}

#[test]
fn the_account_has_the_losses_of_a_hosted_session() {
    let mut world = world();
    world.configure(|config| config.limits.mqtt.queue_bytes_max = 500);
    let (id, publisher) = (world.hosted(), world.client("ann/c"));
    let client = world.fleet("other")[id];
    world.subscribe(client, "t", options(1));
    world.leave_silently(client);
    (0..3).for_each(|_| world.publish(publisher, message("t", &"x".repeat(1000), 1)));
    world.calm();
    let found = world.findings(world.home(), Inspect::Client(format!("{BOB}/{id}")));
    assert_eq!(
        (found.is_fleet, found.expiry, found.lost["mqtt-queue-full"]),
        (true, None, 2)
    );
    world.sleep(1001);
    world.calm();
    let found = world.findings(world.home(), Inspect::Client(format!("{BOB}/{id}")));
    assert_eq!(
        (found.lost.len(), found.lost_by_account["mqtt-session-expired"]),
        (0, 1)
    );
}

#[test]
fn a_fleet_comes_back_from_a_backup_with_each_session_once() {
    let mut world = world();
    let (clients, publisher) = (world.fleet("$xmpp/from/#"), world.client("ann/c"));
    clients.iter().for_each(|client| world.leave_silently(*client));
    world.publish(publisher, message(&format!("$xmpp/to/{BOB}"), "before", 1));
    let (placed, members) = (world.placed(), world.rows_in(Table::MqttMember));
    let mut backup = restored::rows(&world);
    // One session is also in the account's shard, as if that was read before it moved.
    let sessions = backup.get_mut(&(Table::MqttSession as u8)).unwrap();
    let name = format!("{BOB}/{}", world.hosted());
    let key = |slot| heronry_broker::tables::named_key(heronry_xmpp::jid::slot(slot), Table::MqttSession, &name, &[]);
    sessions.insert(key(BOB), sessions[&key(&name)].clone());

    let sockets = std::mem::take(&mut world.clients);
    let mut world = restored::restore(&backup);
    world.clients = sockets;
    assert_eq!((world.placed(), world.rows_in(Table::MqttMember)), (placed, members));
    world.reconnect(publisher);
    world.publish(publisher, message(&format!("$xmpp/to/{BOB}"), "after", 1));
    for client in clients {
        assert!(world.reconnect(client));
        assert_eq!(world.got(client).len(), 2);
    }
}
