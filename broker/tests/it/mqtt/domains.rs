//! Domains as tenants: how shards get and keep them, their administrators, isolation and removal.

use super::*;
use crate::operations::restored;
use crate::sessions::repeats::command;
use heronry_broker::domains::{DomainAnswer, DomainChange, DomainRow, DomainState, DomainStep, Purge};
use heronry_broker::shard::{Administer, Administered, Restore};
use heronry_broker::testkit::conversation::How;
use heronry_broker::testkit::{Device, Fault};
use heronry_xmpp::jid::BareJid;

/// The added domain. Its MQTT clients are named `zed.acme/ID`.
const ACME: &str = "acme.example.org";

const ANN: &str = "ann@example.org";
const ROOT: &str = "root@acme.example.org";
const YVE: &str = "yve@acme.example.org";
const ZED: &str = "zed@acme.example.org";

const PUBSUB: &str = "http://jabber.org/protocol/pubsub";

fn desk_of(account: &str) -> FullJid {
    FullJid::parse(&format!("{account}/desk")).unwrap()
}

/// A world with the added domain, which `ZED` administers, and a connected resource of each account. `ROOT`
/// administers the cluster.
fn tenants() -> World {
    let desks = [ANN, ROOT, YVE, ZED].map(desk_of);
    let mut world = World::of(Topology::Apart, 1, desks.iter().map(Device::told).collect());
    world.configure(|config| config.admins = vec![ROOT.into()]);
    world.change_domain(DomainChange {
        appointed: vec![ZED.to_owned()],
        ..DomainChange::to(ACME, DomainState::Added)
    });
    world.serve_at_edges(ACME);
    desks.iter().for_each(|desk| world.connect(desk, How::Unmanaged));
    world
}

impl World {
    fn carried_out(&mut self, shard: usize, request: Administer) -> Administered {
        self.administered.clear();
        self.administer(shard, request);
        assert!(self.until(80, |world| !world.administered.is_empty()));
        self.administered.remove(0)
    }

    fn domain_step(&mut self, shard: usize, step: DomainStep) -> DomainAnswer {
        match self.carried_out(shard, Administer::Domain(step.into())) {
            Administered::Domains(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Changes a domain as a node does.
    #[track_caller]
    fn change_domain(&mut self, change: DomainChange) -> DomainRow {
        let answer = self.domain_step(0, DomainStep::Change(change));
        assert_eq!(answer.refusal, None);
        for shard in 1..self.disks().count() {
            self.domain_step(shard, DomainStep::Put(answer.rows[0].clone()));
        }
        answer.rows[0].clone()
    }

    fn isolate(&mut self, name: &str, isolated: bool) -> DomainRow {
        self.change_domain(DomainChange {
            name: name.to_owned(),
            isolated: Some(isolated),
            ..DomainChange::default()
        })
    }

    fn delete_account(&mut self, account: &str) {
        let account = BareJid::parse(account).unwrap();
        let shard = self.shard_of(&account);
        assert_eq!(self.carried_out(shard, Administer::Delete(account)), Administered::Done);
    }

    fn sent_by(&mut self, account: &str, xml: &str) -> String {
        let stanza = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap();
        self.say(&desk_of(account), &stanza);
        self.heard_by(account)
    }

    fn heard_by(&mut self, account: &str) -> String {
        self.sleep(1);
        let (device, mut xml) = (self.told(&desk_of(account)), String::new());
        for heard in self.devices[device].heard().drain(..) {
            heard.write_str(&mut xml, heronry_xmpp::xml::CLIENT);
        }
        xml
    }

    fn at_service(&mut self, account: &str, to: &str, request: &str) -> String {
        let iq = format!("<iq type='set' id='1' to='{to}'><pubsub xmlns='{PUBSUB}'>{request}</pubsub></iq>");
        self.sent_by(account, &iq)
    }

    fn orders(&mut self, task: &str, fields: &[(&str, &str)]) -> String {
        let order = command(task, fields).replacen("'example.org'", &format!("'{ACME}'"), 1);
        self.sent_by(ZED, &order)
    }
}

#[track_caller]
fn assert_in(heard: &str, part: &str) {
    assert!(heard.contains(part), "no {part} in {heard}");
}

fn entering(room: &str, nick: &str) -> String {
    format!("<presence to='{room}/{nick}'><x xmlns='http://jabber.org/protocol/muc'/></presence>")
}

#[test]
fn an_added_domain_has_its_own_topics_and_outlives_leaders() {
    let mut world = tenants();
    for shard in 0..world.disks().count() {
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
        world.sleep(10);
    }
    let (inside, outside) = (
        world.subscriber("yve.acme/c", "#", 1),
        world.subscriber("ann/c", "#", 1),
    );
    let publisher = world.client("zed.acme/c");
    world.publish(publisher, retained("t", "1"));
    assert_eq!(world.got(inside), ["t 1"]);
    assert_eq!(world.got(outside), NOTHING);
    let items =
        format!("<iq type='get' id='1' to='{ACME}'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>");
    let services = world.sent_by(YVE, &items);
    for label in ["pubsub", "conference", "things"] {
        assert_in(&services, &format!("jid='{label}.{ACME}'"));
    }
}

#[test]
fn an_account_makes_ordinary_nodes_in_another_domain_but_no_topic() {
    let (mut world, service) = (tenants(), "pubsub.example.org");
    let create = |node, var, value| {
        let field = format!("<field var='{var}'><value>{value}</value></field>");
        format!("<create node='{node}'/><configure><x xmlns='jabber:x:data' type='submit'>{field}</x></configure>")
    };
    let publish = |node, payload| format!("<publish node='{node}'><item>{payload}</item></publish>");
    let value = "<payload xmlns='urn:heronry:payload:0'>x</payload>";
    let client = world.subscriber("ann/c", "#", 1);
    world.apply_policy("passing keeps 0");
    for request in [
        publish("t", value),
        publish("passing", value),
        publish("passing", "<x xmlns='x'/>"),
        create("t", "heronry#topic", "1"),
    ] {
        assert_in(&world.at_service(YVE, service, &request), "only in its own domain");
    }
    for request in [
        create("n", "pubsub#publish_model", "open"),
        publish("n", "<x xmlns='x'/>"),
    ] {
        assert_in(&world.at_service(YVE, service, &request), "type='result'");
    }
    for qos in [0, 0, 1] {
        world.publish(client, message("n", "for example.org", qos));
    }
    assert_eq!(world.reason(client), Reason::NOT_AUTHORIZED);
    assert_eq!(world.got(client), NOTHING);

    assert_in(&world.at_service(ANN, service, &publish("t", value)), "type='result'");
    assert_in(&world.at_service(YVE, service, &publish("t", value)), "forbidden");
    let subscribe = format!("<subscribe node='t' jid='{YVE}'/>");
    assert_in(&world.at_service(YVE, service, &subscribe), "closed-node");
}

#[test]
fn a_change_that_cannot_hold_is_refused_and_a_repeat_changes_nothing() {
    let mut world = tenants();
    let first = world.change_domain(DomainChange::to("pubsub.b.example", DomainState::Added));
    assert_eq!(
        world.change_domain(DomainChange::to(&first.name, DomainState::Added)),
        first
    );
    let add = |name| DomainChange::to(name, DomainState::Added);
    let appoint = |admins: Vec<String>| DomainChange {
        appointed: admins,
        ..add(ACME)
    };
    let many = (0..20).map(|number| format!("{number}@{ACME}")).collect();
    for (change, refusal) in [
        (add("example.org"), "of the configuration"),
        (
            DomainChange::to("example.org", DomainState::Removing),
            "of the configuration",
        ),
        (
            DomainChange::to("c.example", DomainState::Removing),
            "there is no domain",
        ),
        (add("conference.acme.example.org"), "is a domain, a service"),
        (add("b.example"), "pubsub.b.example is a domain"),
        (appoint(vec![ANN.to_owned()]), "is no account of"),
        (appoint(many), "at most 16"),
    ] {
        let answer = world.domain_step(0, DomainStep::Change(change));
        assert_in(&answer.refusal.unwrap_or_default(), refusal);
    }
}

#[test]
fn a_restore_brings_the_settings_to_all_shards() {
    let mut world = tenants();
    let row = world.isolate(ACME, true);
    let mut world = restored::restore(&restored::rows(&world));
    for shard in 0..world.disks().count() {
        let rows = world.domain_step(shard, DomainStep::List(String::new())).rows;
        assert_eq!(rows, std::slice::from_ref(&row));
    }
}

#[test]
fn an_added_domain_stays_served_although_the_cluster_of_the_backup_had_it_configured() {
    let mut world = tenants();
    let row = world.isolate(ACME, true);
    let mut backup = restored::rows(&world);
    let configured = DomainRow {
        state: DomainState::NotAdded.into(),
        ..row.clone()
    };
    for (key, value) in backup.values_mut().flatten() {
        if Table::of_key(key) == Some(Table::Domain) {
            *value = prost::Message::encode_to_vec(&configured).into();
        }
    }
    let mut set_up = World::of(Topology::Apart, 1, Vec::new());
    set_up.change_domain(DomainChange::to(ACME, DomainState::Added));
    let mut world = restored::restore_into(set_up, &backup);
    assert_eq!(world.domain_step(0, DomainStep::List(String::new())).rows, [row]);
}

#[test]
fn a_restore_brings_the_settings_of_a_domain_that_has_been_removed_since() {
    let mut world = tenants();
    let row = world.isolate(ACME, true);
    let mut used = World::of(Topology::Apart, 1, Vec::new());
    for state in [
        DomainState::Added,
        DomainState::Removing,
        DomainState::NotAdded,
        DomainState::Added,
    ] {
        used.change_domain(DomainChange::to(ACME, state));
    }
    let mut world = restored::restore_into(used, &restored::rows(&world));
    let expected = DomainRow { version: 4, ..row };
    for shard in 0..world.disks().count() {
        let rows = world.domain_step(shard, DomainStep::List(String::new())).rows;
        assert_eq!(rows, std::slice::from_ref(&expected));
    }
}

#[test]
fn an_administrator_of_a_domain_has_rights_there_and_nowhere_else() {
    let mut world = tenants();
    for (task, fields) in [
        ("disable-user", &[("accountjids", ANN)][..]),
        ("get-user-roster", &[("accountjids", YVE), ("accountjid", ANN)]),
        ("delete-user", &[("accountjids", ROOT)]),
        ("delete-user", &[("accountjids", "heronry-gateway@acme.example.org")]),
        ("edit-admin", &[("adminjids", ZED)]),
        ("set-motd", &[("motd", "mine")]),
        ("shutdown", &[("delay", "30")]),
    ] {
        assert_in(&world.orders(task, fields), "forbidden");
    }
    for task in ["get-registered-users-list", "get-online-users-list"] {
        let listed = world.orders(task, &[("max_items", "25")]);
        assert!(listed.contains(YVE) && !listed.contains(ANN), "{listed}");
    }
    for account in [ANN, YVE] {
        world.sent_by(account, "<presence/>");
    }
    world.orders("announce", &[("announcement", "hear ye")]);
    assert_in(&world.heard_by(YVE), "hear ye");
    assert_eq!(world.heard_by(ANN), "");

    let delete = |world: &mut World, owner, service: &str| {
        assert_in(&world.at_service(owner, service, "<create node='n'/>"), "result");
        let delete = format!("<pubsub xmlns='{PUBSUB}#owner'><delete node='n'/></pubsub>");
        world.sent_by(ZED, &format!("<iq type='set' id='1' to='{service}'>{delete}</iq>"))
    };
    assert_in(&delete(&mut world, YVE, "pubsub.acme.example.org"), "type='result'");
    assert_in(&delete(&mut world, ANN, "pubsub.example.org"), "forbidden");

    assert_in(&world.orders("delete-user", &[("accountjids", YVE)]), "completed");
    world.delete_account(ZED);
    world.sleep(1);
    for shard in 0..world.disks().count() {
        let rows = world.domain_step(shard, DomainStep::List(String::new())).rows;
        assert_eq!(
            rows[0].admins, NOTHING,
            "a new account of that name is no administrator"
        );
    }
}

#[test]
fn isolation_stops_what_has_passed_before_in_both_directions() {
    for isolated in [ACME, "example.org"] {
        for (one, other) in [(ANN, YVE), (YVE, ANN)] {
            let mut world = tenants();
            world.configure(|config| config.muc.lock_new_rooms = false);
            let domain = one.split_once('@').unwrap().1;
            let (service, room) = (format!("pubsub.{domain}"), format!("r@conference.{domain}"));
            let client = world.client(if other == ANN { "ann/c" } else { "yve.acme/c" });
            for account in [one, other] {
                world.sent_by(account, "<presence/>");
                world.sent_by(account, &entering(&room, &account[..3]));
            }
            world.sent_by(other, &format!("<presence type='subscribe' to='{one}'/>"));
            world.sent_by(one, &format!("<presence type='subscribed' to='{other}'/>"));
            let publish = |mark: &str| format!("<publish node='n'><item><a xmlns='b'>{mark}</a></item></publish>");
            world.at_service(one, &service, "<create node='n'/>");
            world.at_service(one, one, &publish(""));
            for to in [&*service, one] {
                let subscribed = world.at_service(other, to, &format!("<subscribe node='n' jid='{other}'/>"));
                assert_in(&subscribed, "subscription='subscribed'");
            }
            let passes = |world: &mut World| {
                world.heard_by(other);
                let body =
                    |to: &str, kind, mark| format!("<message to='{to}' type='{kind}'><body>{mark}</body></message>");
                world.sent_by(one, &body(other, "chat", "by-chat"));
                world.sent_by(one, &body(&room, "groupchat", "by-room"));
                world.sent_by(one, "<presence><status>by-presence</status></presence>");
                world.at_service(one, &service, &publish("by-node"));
                world.at_service(one, one, &publish("by-pep"));
                let mut heard = world.heard_by(other);
                let info = "<query xmlns='http://jabber.org/protocol/disco#items'/>";
                for to in [domain, &service, &format!("conference.{domain}")] {
                    heard += &world.sent_by(other, &format!("<iq type='get' id='1' to='{to}'>{info}</iq>"));
                }
                world.publish(client, message(&format!("$xmpp/to/{one}"), "by-mqtt", 1));
                heard += &world.heard_by(one);
                let marks = [
                    "by-chat",
                    "by-room",
                    "by-presence",
                    "by-node",
                    "by-pep",
                    "by-mqtt",
                    "'result'",
                ];
                marks.map(|mark| heard.contains(mark))
            };
            assert_eq!(passes(&mut world), [true; 7], "from {one}");
            world.isolate(isolated, true);
            assert_eq!(passes(&mut world), [false; 7], "from {one}, {isolated} isolated");
            let own = world.sent_by(
                ZED,
                &format!("<message to='{YVE}' type='chat'><body>inside</body></message>"),
            );
            assert_eq!(own, "");
            assert_in(&world.heard_by(YVE), "inside");
            world.isolate(isolated, false);
            // The two pubsub subscriptions have ended with the notifications that they missed.
            let afterwards = [true, true, true, false, false, true, true];
            assert_eq!(passes(&mut world), afterwards, "from {one}, afterwards");
        }
    }
}

#[test]
fn a_removed_domain_leaves_nothing_to_its_successor_and_takes_nothing_of_others() {
    let mut world = tenants();
    world.configure(|config| config.muc.lock_new_rooms = false);
    let (inside, outside) = (world.client("yve.acme/c"), world.client("ann/c"));
    for number in 0..100 {
        world.publish(inside, retained(&format!("t/{number}"), "1"));
    }
    world.publish(outside, retained("t", "1"));
    let room = format!("r@conference.{ACME}");
    for account in [YVE, ANN] {
        world.sent_by(account, &entering(&room, &account[..3]));
    }
    world.sent_by(ANN, &entering("r@conference.example.org", "ann"));
    let policy = heronry_broker::policy::PolicyRequest {
        domain: ACME.to_owned(),
        policy: Some(heronry_broker::policy::PolicyRow::default()),
        ..Default::default()
    };
    world.carried_out(0, Administer::Policy(policy));
    let rows = |world: &World| {
        [Table::PubsubNode, Table::MqttRetained, Table::Room, Table::Policy].map(|table| world.rows_in(table))
    };
    assert_eq!(rows(&world), [101, 101, 2, 1]);
    for name in ["yve.acme/away", "ann/away"] {
        let away = world.subscriber(name, "orders/+", 1);
        world.leave_silently(away);
    }
    assert_eq!(world.rows_in(Table::MqttFilter), 2);
    (0..40).for_each(|serial| _ = world.subscribe(inside, &format!("cmd/{serial}/#"), options(1)));
    assert!(world.rows_in(Table::MqttKeptRoute) > 0);

    world.change_domain(DomainChange::to(ACME, DomainState::Removing));
    for account in [ROOT, YVE, ZED] {
        world.delete_account(account);
    }
    for shard in 0..world.disks().count() {
        let mut next = Some(0);
        while let Some(slot) = next {
            let name = ACME.to_owned();
            let answer = world.domain_step(shard, DomainStep::Purge(Purge { name, slot }));
            next = answer.has_more.then_some(answer.next_slot);
        }
    }
    assert_in(&world.heard_by(ANN), "<destroy");
    world.change_domain(DomainChange::to(ACME, DomainState::NotAdded));
    world.sleep(5);
    assert_eq!((rows(&world), world.rows_in(Table::MqttFilter)), ([1, 1, 1, 0], 1));
    assert!(!world.session_index().iter().any(|entry| entry.contains(ACME)));
    assert_eq!(world.routes(), 3, "only the copies for Ann's filter");
    // The items of deleted nodes go a few with each tick.
    assert!(world.until(200, |world| world.rows_in(Table::PubsubItem) == 1));
    let again = world.change_domain(DomainChange::to(ACME, DomainState::Added));
    assert_eq!((again.version, again.admins.len()), (4, 0));
}

#[test]
fn a_stream_records_its_own_domain_and_goes_with_it() {
    use crate::streams::stream;
    use heronry_broker::link::streams::{Change, Request, What};

    let mut world = tenants();
    world.put_stream(stream("s", "#"));
    let what = Some(What::Change(Box::new(Change::PutStream(stream("s", "#")).into())));
    let domain = ACME.to_owned();
    world.carried_out(0, Administer::Streams(Box::new(Request { domain, what })));
    for (account, domain) in [(ANN, "example.org"), (ZED, ACME)] {
        let publish = format!("<publish node='t'><item><a xmlns='{domain}'/></item></publish>");
        let to = format!("pubsub.{domain}");
        let iq = format!("<iq type='set' id='1' to='{to}'><pubsub xmlns='{PUBSUB}'>{publish}</pubsub></iq>");
        assert_in(&world.sent_by(account, &iq), "type='result'");
    }
    let rows = |world: &World| [Table::StreamCatalog, Table::StreamRecord].map(|table| world.rows_in(table));
    assert_eq!(rows(&world), [6, 2]);

    world.change_domain(DomainChange::to(ACME, DomainState::Removing));
    for shard in 0..world.disks().count() {
        let mut next = Some(0);
        while let Some(slot) = next {
            let name = ACME.to_owned();
            let answer = world.domain_step(shard, DomainStep::Purge(Purge { name, slot }));
            next = answer.has_more.then_some(answer.next_slot);
            world.drain();
        }
    }
    assert_eq!(rows(&world), [3, 1]);
    assert_eq!(world.recorded("s"), ["t <a xmlns='example.org'/>"]);
}

#[test]
fn gateways_wait_for_an_account_whose_domain_is_being_restored() {
    let gateway = "heronry-gateway@example.org";
    let mut world = World::of(Topology::Apart, 1, vec![Device::told(&desk_of(gateway))]);
    for shard in 0..world.disks().count() {
        let (at, domain) = (Some(Default::default()), ACME.to_owned());
        world.carried_out(
            shard,
            Administer::Restore(Restore::BeginDomain { backup: 1, at, domain }),
        );
    }
    world.change_domain(DomainChange::to(ACME, DomainState::Added));
    world.connect(&desk_of(gateway), How::Unmanaged);
    for (account, error) in [
        (YVE, "recipient-unavailable"),
        (ZED, "recipient-unavailable"),
        (ANN, "service-unavailable"),
    ] {
        let get = "<store xmlns='urn:heronry:gateway:0' op='get' key='YQ=='></store>";
        assert_in(
            &world.sent_by(gateway, &format!("<iq type='get' id='1' to='{account}'>{get}</iq>")),
            error,
        );
    }
}

#[test]
fn a_removed_domain_leaves_no_row_about_the_owners_of_its_things() {
    let mut world = tenants();
    let mut row = super::rules::policy("allow subscribe who=thing:owner topics=d/${thing}/#");
    for shard in 0..world.disks().count() {
        let request = heronry_broker::policy::PolicyRequest {
            domain: ACME.to_owned(),
            policy: Some(row.clone()),
            ..Default::default()
        };
        match world.carried_out(shard, Administer::Policy(request)) {
            Administered::Policy { version, .. } => row.version = version,
            other => panic!("{other:?}"),
        }
    }
    for (account, name) in [(YVE, "register"), (ZED, "mine")] {
        let payload = format!("<{name} xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='1'/></{name}>");
        let iq = format!("<iq type='set' id='1' to='things.{ACME}'>{payload}</iq>");
        assert_in(&world.sent_by(account, &iq), "type='result'");
    }
    world.set_level(heronry_broker::levels::LENT_OWNERS - 1);
    // A list makes the owner wide at this level: each shard has the domain, the copy, and two rows of the owner.
    let list = "<query xmlns='http://jabber.org/protocol/disco#items'/>";
    world.sent_by(ZED, &format!("<iq type='get' id='1' to='pubsub.{ACME}'>{list}</iq>"));
    assert_eq!(world.rows_in(Table::ThingAccessCopy), 4 * world.disks().count());
    world.set_level(heronry_broker::levels::HIGHEST);

    world.change_domain(DomainChange::to(ACME, DomainState::Removing));
    [ROOT, YVE, ZED]
        .into_iter()
        .for_each(|account| world.delete_account(account));
    world.change_domain(DomainChange::to(ACME, DomainState::NotAdded));
    world.calm();
    assert_eq!(
        [Table::ThingAccess, Table::ThingAccessCopy].map(|table| world.rows_in(table)),
        [0; 2]
    );
}
