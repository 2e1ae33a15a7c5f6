//! What an administrator follows by office ends with the office. Bob owns the nodes and the room, and Ann administers.

use super::rules_in_xmpp::{assert_lacks, creation, form};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;

fn appoint(world: &mut World, is_admin: bool) {
    world.configure(|config| config.admins = Vec::from_iter(is_admin.then(|| "ann@example.org".into())));
}

/// Ann follows the node `n`, which has this access model.
fn followed(model: &str, options: &[(&str, &str)]) -> World {
    let mut world = world();
    let fields = [
        ("pubsub#access_model", model),
        ("pubsub#send_last_published_item", "on_sub_and_presence"),
    ];
    world.stanza("ann", "<presence/>");
    world.sets("bob", &creation("n", &fields));
    appoint(&mut world, true);
    world.follows("ann", "n", options);
    world
}

fn publish(world: &mut World, node: &str) {
    world.sets(
        "bob",
        &format!("<publish node='{node}'><item><x xmlns='x'>news</x></item></publish>"),
    );
}

fn is_notified(world: &mut World, node: &str) -> bool {
    world.stanzas_of("ann");
    publish(world, node);
    world.stanzas_of("ann").contains("news")
}

#[test]
fn a_subscription_by_office_gives_nothing_after_a_dismissal() {
    for model in ["whitelist", "authorize", "presence", "open"] {
        let mut world = followed(model, &[]);
        for is_admin in [true, false, true] {
            appoint(&mut world, is_admin);
            let reads = is_admin || model == "open";
            assert_eq!(is_notified(&mut world, "n"), reads, "{model}");
            assert_eq!(
                world.pubsub("ann", "get", "<items node='n'/>").contains("news"),
                reads,
                "{model}"
            );
            world.stanza("ann", "<presence type='unavailable'/>");
            assert_eq!(world.stanza("ann", "<presence/>").contains("news"), reads, "{model}");
        }
    }
}

#[test]
fn a_subscription_from_an_older_program_ends_with_the_office_too() {
    let mut world = followed("open", &[]);
    // More than a slice in each shard.
    let closed = Vec::from_iter((0..240).map(|number| format!("closed-{number}")));
    for node in &closed {
        world.sets("bob", &creation(node, &[("pubsub#access_model", "whitelist")]));
        world.follows("ann", node, &[]);
    }
    world.sets("bob", &creation("granted", &[("pubsub#access_model", "whitelist")]));
    let grant =
        "<subscriptions node='granted'><subscription jid='ann@example.org' subscription='subscribed'/></subscriptions>";
    world.pubsub("bob", "owner", grant);

    let mut backup = restored::rows(&world);
    let mut stripped = 0;
    for row in backup.get_mut(&(Table::PubsubSubscription as u8)).unwrap().values_mut() {
        // The fields 6 and 7, both true.
        if let Some(older) = row.strip_suffix(&[6 << 3, 1, 7 << 3, 1]) {
            (*row, stripped) = (older.to_vec().into(), stripped + 1);
        }
    }
    assert_eq!(stripped, closed.len());
    let mut world = World::of(Topology::Apart, 1, Vec::new());
    appoint(&mut world, true);
    let mut world = restored::restore_into(world, &backup);
    world.sleep(3);
    let rows = &restored::rows(&world)[&(Table::PubsubSubscriber as u8)];
    // The field 4 is the mark by which a subscriber's shard goes.
    let marked = rows.iter().filter(|(_, row)| row.ends_with(&[4 << 3, 1]));
    assert_eq!((marked.count(), rows.len()), (closed.len(), closed.len() + 2));
}

#[test]
fn a_digest_and_a_collection_ask_for_the_office_too() {
    for is_admin in [true, false] {
        let mut world = followed(
            "whitelist",
            &[("pubsub#digest", "1"), ("pubsub#digest_frequency", "5000")],
        );
        assert!(!is_notified(&mut world, "n"));
        let collection = [("pubsub#access_model", "whitelist"), ("pubsub#node_type", "collection")];
        world.sets("bob", &creation("c", &collection));
        world.sets("bob", &creation("leaf", &[("pubsub#collection", "c")]));
        world.follows("ann", "c", &[("pubsub#subscription_type", "items")]);
        appoint(&mut world, is_admin);
        world.sleep(6);
        assert_eq!(world.stanzas_of("ann").contains("news"), is_admin);
        assert_eq!(is_notified(&mut world, "leaf"), is_admin);
    }
}

#[test]
fn a_subscription_outlasts_the_office_once_the_node_admits_its_account() {
    let opening = format!(
        "<configure node='n'>{}</configure>",
        form(&[("pubsub#access_model", "open")])
    );
    for change in [
        "<affiliations node='n'><affiliation jid='ann@example.org' affiliation='member'/></affiliations>",
        "<subscriptions node='n'><subscription jid='ann@example.org' subscription='subscribed'/></subscriptions>",
        &opening,
    ] {
        let mut world = followed("whitelist", &[]);
        appoint(&mut world, false);
        assert!(!is_notified(&mut world, "n"));
        assert_has(&world.pubsub("bob", "owner", change), "type='result'");
        world.sleep(2);
        assert!(is_notified(&mut world, "n"), "{change}");
    }
    let mut world = followed("authorize", &[]);
    appoint(&mut world, false);
    let answer = world.pubsub("ann", "set", "<subscribe node='n' jid='ann@example.org'/>");
    assert_has(&answer, "subscription='pending'");
}

#[test]
fn a_dismissed_administrator_leaves_a_room_for_members() {
    const ROOM: &str = "hall@conference.example.org";
    const MUC: &str = "http://jabber.org/protocol/muc";
    let enter = |nick: &str| format!("<presence to='{ROOM}/{nick}'><x xmlns='{MUC}'/></presence>");
    for (members_only, to) in [("1", ""), ("1", "/ann"), ("0", "")] {
        let mut world = world();
        world.stanza("bob", &enter("bob"));
        let form = form(&[("muc#roomconfig_membersonly", members_only)]);
        let configure = format!("<iq type='set' id='1' to='{ROOM}'><query xmlns='{MUC}#owner'>{form}</query></iq>");
        assert_has(&world.stanza("bob", &configure), "type='result'");
        appoint(&mut world, true);
        world.stanza("ann", &enter("ann"));
        let type_ = if to.is_empty() { "groupchat" } else { "chat" };
        let say = format!("<message type='{type_}' to='{ROOM}{to}'><body>news</body></message>");
        world.stanza("bob", &say);
        assert_has(&world.stanzas_of("ann"), "news");
        appoint(&mut world, false);
        world.stanza("bob", &say);
        let heard = world.stanzas_of("ann");
        if members_only == "0" {
            assert_has(&heard, "news");
        } else {
            assert_lacks(&heard, "news");
            assert!(!to.is_empty() || heard.contains("code='322'"), "{heard}");
        }
    }
}
