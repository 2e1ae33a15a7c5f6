//! What operators see of topics, things and rooms, and what they do to them.

use super::*;
use heronry_broker::browse::{
    self, Browse, Browsed, Browsing, Destruction, Level, Names, PageOf, Publication, Search, ThingName, Topic, View,
};
use heronry_broker::link::mqtt::Message;
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::testkit::Fault;
use heronry_xmpp::xep::iot::sensor_data::{Readout, Response};
use heronry_xmpp::xep::iot::{Field, Generation};

const SERVICE: &str = "pubsub.example.org";
const ROOM: &str = "hall@conference.example.org";

impl World {
    /// `None` if the shard has no such thing.
    fn browse(&mut self, shard: usize, request: Browse) -> Option<Browsed> {
        let question = Inspect::Browse(Browsing { what: Some(request) });
        match self.answer_to(shard, Administer::Inspect(question)) {
            Administered::Findings(found) => found.browsed,
            Administered::Unknown => None,
            other => panic!("{other:?}"),
        }
    }

    fn browse_at(&mut self, entity: &str, request: Browse) -> Option<Browsed> {
        self.browse(self.shard_config().shard_of(entity).0.into(), request)
    }

    fn browse_all(&mut self, request: &Browse) -> Vec<Browsed> {
        let shards = 0..self.disks().count();
        shards.filter_map(|shard| self.browse(shard, request.clone())).collect()
    }

    /// The names of a level, those of branches with a `/`.
    fn level(&mut self, prefix: &str) -> Vec<String> {
        let request = Browse::Level(Level {
            service: SERVICE.to_owned(),
            prefix: prefix.to_owned(),
            after: None,
            limit: 100,
        });
        let mut names = std::collections::BTreeSet::new();
        for topic in self.browse_all(&request).into_iter().flat_map(|part| part.topics) {
            names.extend(topic.has_children.then(|| format!("{}/", topic.name)));
            names.extend(topic.exists.then_some(topic.name));
        }
        names.into_iter().collect()
    }

    /// Each shard's part of a topic.
    fn described(&mut self, name: &str) -> Vec<Topic> {
        let request = Browse::Topics(Names {
            service: SERVICE.to_owned(),
            names: vec![name.to_owned()],
            payload_bytes_max: 4,
        });
        let parts = self.browse_all(&request).into_iter();
        parts.flat_map(|part| part.topics).collect()
    }

    fn poll_view(&mut self, filter: &str, publications_max: u32) -> Vec<Browsed> {
        self.browse_all(&Browse::View(View {
            id: 1,
            filter: entity(filter),
            publications_max,
        }))
    }

    /// What a view has got since it was last asked, sorted.
    fn viewed(&mut self, filter: &str) -> Vec<String> {
        let publications = self.poll_view(filter, 100).into_iter().flat_map(|it| it.publications);
        let mut lines: Vec<_> = publications.map(|it| format!("{} {}", it.topic, text(&it))).collect();
        lines.sort();
        lines
    }

    fn operator_publishes(&mut self, name: &str, payload: &str, qos: u32, retain: bool) {
        let message = Message {
            topic: name.to_owned(),
            payload: payload.to_owned().into(),
            qos,
            retain,
            ..Message::default()
        };
        let topic = entity(name);
        let answer = self.browse_at(&topic.clone(), Browse::Publish(browse::Publish { topic, message }));
        assert_eq!(answer, Some(Browsed::default()));
    }

    /// The addresses of the things that a search finds, in pages of one.
    fn things_found(&mut self, search: &Search) -> Vec<String> {
        let mut addresses = Vec::new();
        for shard in 0..self.disks().count() {
            let mut from = Some(bytes::Bytes::new());
            while let Some(next) = from {
                let page = Search {
                    from: next,
                    limit: 1,
                    ..search.clone()
                };
                let found = self.browse(shard, Browse::Things(page)).unwrap();
                addresses.extend(found.things.into_iter().map(|thing| thing.name.address));
                from = found.next;
            }
        }
        addresses.sort();
        addresses
    }

    fn tell_registry(&mut self, user: &str, payload: &str) {
        let said = self.stanza(
            user,
            &format!("<iq type='set' id='1' to='things.example.org'>{payload}</iq>"),
        );
        assert!(said.contains("type='result'"), "{said}");
    }
}

fn entity(name: &str) -> String {
    format!("{SERVICE}/{name}")
}

fn text(publication: &Publication) -> String {
    String::from_utf8_lossy(&publication.payload).into_owned()
}

fn page(entity: &str, from: Option<bytes::Bytes>, limit: u32) -> PageOf {
    PageOf {
        entity: entity.to_owned(),
        from: from.unwrap_or_default(),
        limit,
    }
}

#[test]
fn the_tree_has_topics_of_all_protocols_and_those_that_store_nothing() {
    let mut world = world();
    world.apply_policy("live/# keeps 0");
    let client = world.client("ann/c");
    for topic in ["plant", "plant/1/state", "plant/2", "live/now"] {
        world.publish(client, message(topic, "x", 1));
    }
    world.pubsub("bob", "set", "<create node='news'/>");
    assert_eq!(world.level(""), ["live/", "news", "plant", "plant/"]);
    assert_eq!(world.level("plant/"), ["plant/1/", "plant/2"]);
    assert_eq!(world.level("plant/2"), ["plant/2"]);
    let live = entity("live/now");
    assert!(world.browse_at(&live, Browse::Delete(live.clone())).is_some());
    assert_eq!(world.level("live/"), NOTHING);
}

#[test]
fn a_topic_shows_its_last_value_of_qos_0_its_retained_value_and_all_its_subscribers() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, retained("a/b", "retained"));
    for (name, filter) in [
        ("bob/1", "a/b"),
        ("cy/2", "#"),
        ("dan/3", "$share/g/a/+"),
        ("eve/4", "x"),
    ] {
        world.subscriber(name, filter, 1);
    }
    for payload in ["1", "2"] {
        world.publish(client, message("a/b", payload, 0));
    }
    let own = world.described("a/b").into_iter().find(|part| part.exists).unwrap();
    let (last, retained) = (own.last.unwrap(), own.retained.unwrap());
    assert_eq!((&*text(&last), &*last.publisher), ("2", "ann@example.org/c"));
    assert_eq!((&*text(&retained), retained.bytes, retained.qos), ("reta", 8, Some(1)));

    world.pubsub("fay", "set", "<subscribe node='a/b' jid='fay@example.org'/>");
    assert_eq!(world.described("a/b").iter().map(|it| it.subscribers).sum::<u64>(), 4);
    let topic = entity("a/b");
    let of_xmpp = world.browse_at(&topic, Browse::Subscribers(page(&topic, None, 9)));
    assert_eq!(of_xmpp.unwrap().subscribers, ["fay@example.org"]);
}

#[test]
fn a_history_comes_in_pages_with_the_newest_first() {
    let (mut world, topic) = (world(), entity("t"));
    world.apply_policy("t keeps 5");
    let client = world.client("ann/c");
    for payload in ["1", "2", "3"] {
        world.publish(client, message("t", payload, 1));
    }
    let first = world.browse_at(&topic, Browse::Items(page(&topic, None, 2))).unwrap();
    assert_eq!(Vec::from_iter(first.publications.iter().map(text)), ["3", "2"]);
    let rest = world.browse_at(&topic, Browse::Items(page(&topic, first.next, 2)));
    let rest = rest.unwrap();
    assert_eq!(Vec::from_iter(rest.publications.iter().map(text)), ["1"]);
    assert_eq!(rest.next, None);
}

#[test]
fn a_live_view_sees_each_publish_once_whatever_its_protocol_and_qos_and_whether_it_is_stored() {
    for policy in ["v/# keeps 0", "v/# keeps 3"] {
        let mut world = world();
        world.apply_policy(policy);
        let client = world.client("ann/c");
        assert_eq!(world.viewed("v/+"), NOTHING);
        for (payload, qos) in [("a", 0), ("b", 0), ("c", 1), ("d", 2), ("e", 0)] {
            world.publish(client, message("v/1", payload, qos));
        }
        world.publish(client, retained("v/2", "f"));
        world.publish(client, message("other", "x", 0));
        let item = "<item><payload xmlns='urn:heronry:payload:0'>g</payload></item>";
        world.pubsub("bob", "set", &format!("<publish node='v/1'>{item}</publish>"));
        world.operator_publishes("v/3", "h", 0, false);
        let expected = ["v/1 a", "v/1 b", "v/1 c", "v/1 d", "v/1 e", "v/1 g", "v/2 f", "v/3 h"];
        assert_eq!(world.viewed("v/+"), expected, "{policy}");
    }
}

#[test]
fn a_live_view_sees_the_publishes_under_a_lease_that_is_older() {
    let mut world = world();
    world.apply_policy("# keeps 0");
    let client = world.client("ann/c");
    world.publish(client, message("t", "before", 0));
    assert_eq!(world.viewed("t"), NOTHING);
    world.publish(client, message("t", "lent", 1));
    assert_eq!(world.viewed("t"), ["t lent"]);
}

#[test]
fn a_live_view_counts_what_it_skips_and_begins_anew_after_silence_or_a_failover() {
    let mut world = world();
    let begun = |world: &mut World| world.poll_view("t", 2).iter().filter(|it| it.has_begun).count();
    let (client, shards) = (world.client("ann/c"), world.disks().count());
    assert_eq!(begun(&mut world), shards);
    for _ in 0..5 {
        world.publish(client, message("t", "x", 0));
    }
    let polled = world.poll_view("t", 2).into_iter().find(|it| it.skipped > 0).unwrap();
    assert_eq!((polled.publications.len(), polled.skipped), (2, 3));
    assert_eq!(begun(&mut world), 0);
    world.sleep(6);
    assert_eq!(begun(&mut world), shards);
    world.fault(Fault::Leader {
        shard: 0,
        keep_messages: false,
        keep_batches: false,
    });
    world.sleep(3);
    assert_eq!(begun(&mut world), 1);
}

#[test]
fn publishes_are_counted_only_while_their_topic_or_branch_is_looked_at() {
    let mut world = world();
    let client = world.client("ann/c");
    let flow = |world: &mut World| {
        let mut parts = world.described("a").into_iter();
        parts.try_fold((0, 0), |(own, below), part| {
            part.flow.map(|flow| (own + flow.own, below + flow.below))
        })
    };
    world.publish(client, message("a", "before", 0));
    assert_eq!(flow(&mut world), None);
    for (topic, qos) in [("a", 0), ("a", 1), ("a/b", 0), ("a/b/c", 2), ("a/d", 0), ("ab", 0)] {
        world.publish(client, message(topic, "x", qos));
    }
    world.sleep(1);
    assert_eq!(flow(&mut world), Some((2, 3)));
    world.sleep(21);
    assert_eq!(flow(&mut world), None);
}

#[test]
fn an_operators_message_keeps_its_qos_and_is_retained_until_its_topic_is_cleared() {
    let (mut world, topic) = (world(), entity("t"));
    let early = world.subscriber("ann/early", "t", 2);
    for qos in 0..3 {
        world.operator_publishes("t", &qos.to_string(), qos, qos == 1);
        world.drain();
    }
    let got = world.clients[early].messages.iter().map(|got| got.qos as u8);
    assert_eq!(Vec::from_iter(got), [0, 1, 2]);
    let late = world.subscriber("ann/late", "t", 2);
    assert_eq!(world.got(late), ["t 1"]);

    assert!(world.browse_at(&topic, Browse::Clear(topic.clone())).is_some());
    let later = world.subscriber("ann/later", "t", 2);
    assert_eq!(world.got(later), NOTHING);
    assert!(world.browse_at(&topic, Browse::Delete(topic.clone())).is_some());
    assert_eq!(world.browse_at(&topic, Browse::Delete(topic.clone())), None);
    assert_eq!(world.level(""), NOTHING);
}

#[test]
fn things_are_found_with_their_twins_and_never_with_what_claims_them() {
    let mut world = world();
    let place = "<str name='SN' value='X-1042'/><num name='LAT' value='52.5'/><num name='LON' value='13.4'/>";
    let register = |tags: &str| format!("<register xmlns='urn:xmpp:iot:discovery'>{tags}</register>");
    world.tell_registry("ann", &register(&format!("{place}<str name='KEY' value='secret'/>")));
    world.tell_registry("bob", &register(place));
    world.tell_registry("cy", &register("<str name='KEY' value='other'/>"));
    let search = |text: &str, domain: &str, needs_position| Search {
        domain: Some(domain.to_owned()),
        text: text.to_owned(),
        needs_position,
        ..Search::default()
    };
    assert_eq!(world.things_found(&Search::default()).len(), 3);
    assert_eq!(world.things_found(&search("", "example.net", false)), NOTHING);
    assert_eq!(world.things_found(&search("secret", "example.org", false)), NOTHING);
    for search in [search("x-10", "example.org", false), search("", "example.org", true)] {
        assert_eq!(world.things_found(&search), ["ann@example.org"]);
    }

    world.tell_registry("ann", "<bridge xmlns='urn:heronry:things:0' generation='xep'/>");
    let readout = Response::Readout(Readout {
        fields: vec![Field::momentary("Heat", 21.5, "2026-01-02T03:04:05Z")],
        failures: Vec::new(),
        done: true,
    });
    let report = readout.to_elements(Generation::Xep, "")[0].to_bytes();
    let report = String::from_utf8_lossy(&report);
    world.stanza("ann", &format!("<message to='things.example.org'>{report}</message>"));
    let name = ThingName {
        address: "ann@example.org".to_owned(),
        ..ThingName::default()
    };
    let found = world.browse_at("ann@example.org", Browse::Thing(name)).unwrap();
    let thing = &found.things[0];
    assert_eq!((&*thing.twin[0].value, thing.is_connected), ("21.5", true));
}

#[test]
fn a_room_that_is_not_listed_is_found_and_destroyed_with_a_reason() {
    let mut world = world();
    let enter = format!("<presence to='{ROOM}/Ann'><x xmlns='http://jabber.org/protocol/muc'/></presence>");
    world.stanza("ann", &enter);
    let search = Browse::Rooms(Search {
        text: "hal".to_owned(),
        limit: 10,
        ..Search::default()
    });
    let rooms = Vec::from_iter(world.browse_all(&search).into_iter().flat_map(|part| part.rooms));
    assert_eq!((rooms.len(), &*rooms[0].address, rooms[0].occupants), (1, ROOM, 1));
    let found = world.browse_at(ROOM, Browse::Occupants(page(ROOM, None, 9))).unwrap();
    let ann = &found.occupants[0];
    assert_eq!((&*ann.nickname, &*ann.address), ("Ann", "ann@example.org/desk"));

    let destroy = Browse::Destroy(Destruction {
        room: ROOM.to_owned(),
        reason: "<closed>".to_owned(),
    });
    assert!(world.browse_at(ROOM, destroy.clone()).is_some());
    let heard = world.stanzas_of("ann");
    assert!(heard.contains("<reason>&lt;closed"), "{heard}");
    assert_eq!(world.browse_at(ROOM, destroy), None);
    assert_eq!(world.browse_at(ROOM, Browse::Room(ROOM.to_owned())), None);
}
