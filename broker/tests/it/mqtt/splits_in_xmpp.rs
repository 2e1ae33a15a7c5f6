//! Pubsub nodes and rooms under splits of shards.

use std::collections::BTreeSet;

use super::xmpp::assert_has;
use super::*;
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::split::Phase;
use heronry_broker::testkit::rows::node_count;
use heronry_xmpp::xep::{muc, pubsub};

const ROOM: &str = "hall@conference.example.org";

/// The tables of own slots in which each row has one right shard.
const PLACED: [Table; 13] = [
    Table::MqttRetained,
    Table::MqttRoute,
    Table::PubsubDeadline,
    Table::PubsubDigest,
    Table::PubsubFollowed,
    Table::PubsubNodeOfEntity,
    Table::PubsubNodeOfShard,
    Table::PubsubSpare,
    Table::PubsubSubscriber,
    Table::PubsubTerm,
    Table::RoomDirectory,
    Table::RoomListener,
    Table::RoomOfUser,
];

impl World {
    /// As [`Self::stanza`], but nothing happens yet.
    fn post(&mut self, user: &str, xml: &str) {
        let element = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client());
        self.say(&desk(user), &element.unwrap());
    }

    #[track_caller]
    fn granted(&mut self, user: &str, to: &str, request: &str) {
        assert_has(&self.stanza(user, &iq(to, request)), "type='result'");
    }

    fn enter_room(&mut self, user: &str, room: &str) {
        let presence = format!("<presence to='{room}/{user}'><x xmlns='{}'/></presence>", muc::NS);
        if self.stanza(user, &presence).contains("code='201'") {
            let form = "<x xmlns='jabber:x:data' type='submit'/>";
            let unlock = format!(
                "<iq type='set' id='1' to='{room}'><query xmlns='{}'>{form}</query></iq>",
                muc::NS_OWNER
            );
            assert_has(&self.stanza(user, &unlock), "type='result'");
        }
    }

    /// The numbers between brackets in what a user has heard.
    fn numbers_of(&mut self, user: &str) -> Vec<usize> {
        let heard = self.stanzas_of(user);
        let number = |text: &str| text.split_once(']')?.0.parse().ok();
        heard.split('[').filter_map(number).collect()
    }

    /// The nodes of the service that each shard has counted, and the spare ones among them.
    fn node_counts(&self) -> Vec<(u64, u64)> {
        let of_shard = |rows: Vec<(heronry_rows::Key, heronry_rows::Value)>| {
            let row = rows
                .into_iter()
                .find(|(key, _)| key[3..].starts_with(SERVICE.as_bytes()));
            node_count(row.unwrap_or_default().1)
        };
        self.own_rows(Table::PubsubNodeCount)
            .into_iter()
            .map(of_shard)
            .collect()
    }

    fn shards_of(&self, users: &[&str]) -> u64 {
        BTreeSet::from_iter(users.iter().map(|user| self.shard_of(&desk(user).bare()))).len() as u64
    }
}

const SERVICE: &str = "pubsub.example.org";

fn iq(to: &str, request: &str) -> String {
    format!(
        "<iq type='set' id='1' to='{to}'><pubsub xmlns='{}'>{request}</pubsub></iq>",
        pubsub::NS
    )
}

fn item(node: &str, number: usize) -> String {
    format!("<publish node='{node}'><item><e xmlns='urn:example'>[{number}]</e></item></publish>")
}

fn subscription(verb: &str, node: &str, jid: impl std::fmt::Display) -> String {
    format!("<{verb} node='{node}' jid='{jid}'/>")
}

fn form(element: &str, fields: &[(&str, &str)]) -> String {
    let field = |(var, value): &(&str, &str)| format!("<field var='pubsub#{var}'><value>{value}</value></field>");
    let fields = String::from_iter(fields.iter().map(field));
    format!("<{element}><x xmlns='jabber:x:data' type='submit'>{fields}</x></{element}>")
}

fn groupchat(number: usize) -> String {
    format!("<message type='groupchat' id='m' to='{ROOM}'><body>[{number}]</body></message>")
}

/// Has each user leave rows in all tables that are [`PLACED`].
fn fill(world: &mut World) {
    for (number, user) in USERS.into_iter().enumerate() {
        let (account, other) = (format!("{user}@example.org"), USERS[(number + 1) % USERS.len()]);
        let fields = [
            ("type", "urn:example"),
            ("item_expire", "100000"),
            ("access_model", "open"),
            ("send_last_published_item", "on_sub_and_presence"),
        ];
        for to in [SERVICE, &account] {
            world.granted(
                user,
                to,
                &format!("<create node='{user}'/>{}", form("configure", &fields)),
            );
            let digest = form("options", &[("digest", "1"), ("digest_frequency", "3000000")]);
            world.granted(other, to, &(subscription("subscribe", user, desk(other)) + &digest));
            world.granted(user, to, &item(user, 0));
        }
        let room = format!("{user}@conference.example.org");
        world.enter_room(user, &room);
        world.enter_room(other, &room);
        let client = world.subscriber(&format!("{user}/c"), &format!("{user}/exact"), 1);
        world.subscribe(client, &format!("{user}/+"), options(1));
        world.publish(client, retained(&format!("{user}/kept"), "x"));
        world.publish(client, message(&format!("{user}/spare"), "x", 1));
    }
}

#[test]
fn each_row_is_where_it_would_be_had_the_split_come_first() {
    let worlds = [0, 1, 2, 3].map(|case| {
        let mut world = world();
        match case {
            0 => world.split(12),
            1 => world.split_until(12, Phase::Ready),
            _ => {}
        }
        fill(&mut world);
        // The rows of listeners are written ten seconds later.
        world.get_over_split();
        if case == 3 {
            world.split(6);
        }
        if case > 0 {
            world.split(12);
        }
        world.get_over_split();
        world
    });
    let [first, later @ ..] = &worlds;
    for (case, world) in later.iter().enumerate() {
        for table in PLACED {
            let sizes = |world: &World| Vec::from_iter(world.own_rows(table).iter().map(Vec::len));
            assert!(sizes(first).iter().sum::<usize>() > 0, "{table:?} is empty");
            assert_eq!(sizes(world), sizes(first), "case {case}: {table:?}");
        }
        assert_eq!(world.node_counts(), first.node_counts(), "case {case}");
    }
}

#[test]
fn lists_are_whole_after_a_split() {
    let mut world = world();
    fill(&mut world);
    world.split(12);
    let query = |to| {
        let set = "<set xmlns='http://jabber.org/protocol/rsm'><max>50</max></set>";
        format!(
            "<iq type='get' id='1' to='{to}'><query xmlns='http://jabber.org/protocol/disco#items'>{set}</query></iq>"
        )
    };
    world.stanzas_of("ann");
    assert_has(&world.stanza("ann", &query(SERVICE)), "<count>18</count>");
    for (to, count) in [(SERVICE, 18), ("conference.example.org", 6)] {
        let list = world.stanza("ann", &query(to));
        assert_eq!(list.matches("<item ").count(), count, "{list}");
    }
    assert_has(&world.pubsub("bob", "get", "<subscriptions/>"), "node='ann'");
}

#[test]
fn a_removed_account_leaves_no_more_rows_after_a_split_than_without_one() {
    let [whole, split] = [false, true].map(|is_split| {
        let mut world = world();
        fill(&mut world);
        if is_split {
            world.split(12);
        }
        let rows_of_bob = |world: &World, table| {
            let rows = world.own_rows(table).concat();
            rows.iter()
                .filter(|(key, _)| key.windows(15).any(|part| part == b"bob@example.org"))
                .count()
        };
        assert!(rows_of_bob(&world, Table::PubsubNodeOfEntity) > 0);
        assert_eq!(
            world.ask_of_bob(Administer::Delete(desk("bob").bare())),
            Administered::Done
        );
        (0..2).for_each(|_| world.get_over_split());
        assert_eq!(rows_of_bob(&world, Table::RoomOfUser), 0);
        PLACED.map(|table| (table, rows_of_bob(&world, table)))
    });
    assert_eq!(split, whole);
}

#[test]
fn many_nodes_are_counted_again_while_others_come_and_go() {
    let mut world = world();
    let client = world.client("ann/c");
    (0..3600).for_each(|number| world.publish(client, message(&format!("t/{number}"), "x", 1)));
    world.split(6);
    for number in 0..100 {
        world.publish(
            client,
            message(&format!("{}/new/{number}", ["a", "z"][number % 2]), "x", 1),
        );
        assert_has(
            &world.pubsub("ann", "owner", &format!("<delete node='t/{}'/>", number * 31)),
            "type='result'",
        );
    }
    world.get_over_split();
    let tables = [Table::PubsubNodeOfShard, Table::PubsubSpare].map(|table| world.own_rows(table));
    let rows = tables[0]
        .iter()
        .zip(&tables[1])
        .map(|(nodes, spare)| (nodes.len() as u64, spare.len() as u64));
    assert_eq!(world.node_counts(), Vec::from_iter(rows));
    assert_eq!(tables[0].concat().len(), 3600);
}

#[test]
fn subscribers_and_occupants_hear_everything_once_and_in_order_across_a_split() {
    for seed in 0..48 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize / 4 % 3];
        let mut world = world_of(topology, seed);
        conversation::play(&desks(), &mut world).unwrap();
        if seed % 3 == 0 {
            // Each notification is then a row of the subscribers' shard, which its successors replay.
            world.configure(|config| config.limits.pubsub.followers_at_once = 0);
        }
        let (kind, open) = (seed % 4, form("configure", &[("access_model", "open")]));
        let to = if kind == 1 { "ann@example.org" } else { SERVICE };
        world.granted(
            "ann",
            SERVICE,
            &format!(
                "<create node='all'/>{}",
                form("configure", &[("node_type", "collection")])
            ),
        );
        let child = form("configure", &[("collection", "all")]);
        world.granted(
            "ann",
            to,
            &format!("<create node='n'/>{}", if kind == 2 { &child } else { &open }),
        );
        for user in USERS {
            let of_items = form("options", &[("subscription_type", "items")]);
            match kind {
                0 | 1 => world.granted(user, to, &subscription("subscribe", "n", desk(user))),
                2 => world.granted(user, to, &(subscription("subscribe", "all", desk(user)) + &of_items)),
                _ => world.enter_room(user, ROOM),
            }
        }
        let stanza = |number| {
            if kind == 3 {
                groupchat(number)
            } else {
                iq(to, &item("n", number))
            }
        };
        world.across_split(
            (12, seed),
            (16, seed >= 24 && topology != Topology::Alone),
            |world, number| world.post("ann", &stanza(number)),
        );
        world.post("ann", &stanza(16));
        world.calm();
        for user in USERS {
            assert_eq!(world.numbers_of(user), Vec::from_iter(0..17), "seed {seed}: {user}");
        }
    }
}

#[test]
fn a_node_and_a_room_send_only_to_the_shards_of_their_members_after_splits() {
    let mut world = world();
    world.granted("ann", SERVICE, "<create node='n'/>");
    for user in USERS {
        world.granted(user, SERVICE, &subscription("subscribe", "n", desk(user)));
        world.enter_room(user, ROOM);
    }
    world.split(6);
    world.granted("fay", SERVICE, &subscription("unsubscribe", "n", desk("fay")));
    world.split(12);
    world.post("fay", &format!("<presence type='unavailable' to='{ROOM}/fay'/>"));
    world.get_over_split();
    for stanza in [iq(SERVICE, &item("n", 7)), groupchat(7)] {
        let effects = world.effects_of(|world| world.post("ann", &stanza));
        assert_eq!(effects, world.shards_of(&USERS[..5]), "{stanza}");
        assert_eq!(USERS.map(|user| world.numbers_of(user).len()), [1, 1, 1, 1, 1, 0]);
    }
}

#[test]
fn a_node_with_many_subscriptions_counts_them_in_slices_while_they_change() {
    let mut world = world();
    // A notification for an absent resource would end its subscription.
    let fields = [("send_last_published_item", "never"), ("presence_based_delivery", "1")];
    ["bob", "fay"]
        .into_iter()
        .for_each(|user| world.post(user, "<presence/>"));
    world.granted(
        "ann",
        SERVICE,
        &format!("<create node='n'/>{}", form("configure", &fields)),
    );
    world.configure(|config| config.limits.pubsub.subscriptions_per_jid_max = 200);
    let for_many = |world: &mut World, user: &str, verb: &str| {
        for number in 0..150 {
            world.granted(
                user,
                SERVICE,
                &subscription(verb, "n", format!("{user}@example.org/{number}")),
            );
        }
    };
    world.granted("bob", SERVICE, &subscription("subscribe", "n", desk("bob")));
    for_many(&mut world, "cy", "subscribe");
    for_many(&mut world, "dan", "subscribe");
    world.split(12);
    // The first slice ends among cy's subscriptions. Some changes are before that point, and some behind it.
    world.granted("ann", SERVICE, &item("n", 0));
    for_many(&mut world, "cy", "unsubscribe");
    for user in ["ann", "fay"] {
        world.granted(user, SERVICE, &subscription("subscribe", "n", desk(user)));
    }
    (1..3).for_each(|number| world.post("ann", &iq(SERVICE, &item("n", number))));
    world.get_over_split();
    let effects = world.effects_of(|world| world.post("ann", &iq(SERVICE, &item("n", 3))));
    assert_eq!(effects, world.shards_of(&["ann", "bob", "dan", "fay"]));
    assert_eq!(world.numbers_of("bob"), [0, 1, 2, 3]);
    assert_eq!(world.numbers_of("fay"), [1, 2, 3]);
}
