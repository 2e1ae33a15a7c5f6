//! Archives and push notifications while shards lose their leaders at any step.

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xep::{carbons::NS_FORWARD, mam, stanza_ids};
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

const ROMEO: &str = "romeo@example.org/orchard";
const JULIET: &str = "juliet@example.org/balcony";
/// Reads her archive.
const READER: &str = "juliet@example.org/chamber";

const ROUNDS: usize = 5;
const BURST: usize = 4;

struct Run {
    world: World,
    seed: Seed,
    /// Topology and seed, for a failure.
    name: String,
}

/// The ids that the archive and the sender have for a message.
type Ids = (String, String);

impl Run {
    /// A run for each topology and some seeds.
    fn all() -> impl Iterator<Item = Self> {
        let text = "romeo/orchard connects managed\njuliet/balcony connects managed\njuliet/chamber connects managed";
        let topologies = [Topology::Apart, Topology::Together].into_iter().cycle();
        topologies.zip(0..60).map(move |(topology, seed)| {
            let conversation = Conversation::read(text).unwrap();
            let mut world = World::stage(topology, seed, &conversation);
            conversation::play(&conversation, &mut world).unwrap();
            Self {
                world,
                seed: Seed::new(seed),
                name: format!("{topology:?}, seed {seed}"),
            }
        })
    }

    fn say(&mut self, who: &str, xml: &str) {
        let element = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap();
        self.world.say(&FullJid::parse(who).unwrap(), &element);
    }

    fn hear(&mut self, who: &str) -> Element {
        self.world.hear(&FullJid::parse(who).unwrap()).expect(&self.name)
    }

    /// The shard of one of the two accounts loses its leader within so many steps.
    fn fail_within(&mut self, steps: usize) {
        let account = FullJid::parse([ROMEO, JULIET][self.seed.below(2)]).unwrap().bare();
        let fault = Fault::Leader {
            shard: self.world.shard_of(&account),
            keep_messages: self.seed.below(2) == 0,
            keep_batches: self.seed.below(2) == 0,
        };
        self.world
            .expect_fault(self.world.steps() + self.seed.below(steps), fault);
    }

    /// Adds the page that follows what has been read.
    fn read_on(&mut self, who: &str, read: &mut Vec<Ids>) {
        let after = read.last().map_or("", |(id, _)| id);
        let set = format!("<set xmlns='http://jabber.org/protocol/rsm'><after>{after}</after></set>");
        self.say(
            who,
            &format!("<iq type='set' id='q'><query xmlns='urn:xmpp:mam:2'>{set}</query></iq>"),
        );
        while let Some(result) = self.hear(who).child("result", mam::NS) {
            let message = result
                .child("forwarded", NS_FORWARD)
                .unwrap()
                .child("message", CLIENT)
                .unwrap();
            read.push((id(result), id(message)));
        }
    }
}

fn id(element: &Element) -> String {
    element.attr("id").unwrap().to_owned()
}

#[test]
fn each_message_is_once_in_both_archives_and_paging_skips_none() {
    let sent: Vec<String> = (0..ROUNDS * BURST).map(|number| number.to_string()).collect();
    for mut run in Run::all() {
        let (mut his, mut hers, mut delivered) = (Vec::new(), Vec::new(), Vec::new());
        run.read_on(ROMEO, &mut his);
        run.read_on(READER, &mut hers);
        for burst in sent.chunks(BURST) {
            for id in burst {
                run.say(
                    ROMEO,
                    &format!("<message to='{JULIET}' id='{id}'><body>Hello</body></message>"),
                );
            }
            run.fail_within(70);
            run.world.run(run.seed.below(40));
            run.read_on(READER, &mut hers);
            for (who, message) in run.world.quiet() {
                assert_eq!(who.as_str(), JULIET, "{}: {message:?}", run.name);
                delivered.push((id(message.child("stanza-id", stanza_ids::NS).unwrap()), id(&message)));
            }
        }
        run.read_on(ROMEO, &mut his);
        run.read_on(READER, &mut hers);
        assert_eq!(hers, delivered, "{}", run.name);
        for archive in [his, hers] {
            assert_eq!(
                archive.into_iter().map(|(_, id)| id).collect::<Vec<_>>(),
                sent,
                "{}",
                run.name
            );
        }
    }
}

#[test]
fn each_message_for_a_sleeping_session_is_pushed_once() {
    for mut run in Run::all() {
        run.say(
            JULIET,
            &format!("<iq type='set' id='e'><enable xmlns='urn:xmpp:push:0' jid='{ROMEO}' node='n'/></iq>"),
        );
        run.world.quiet();
        match run.seed.below(2) {
            0 => run.world.cut(&FullJid::parse(JULIET).unwrap()),
            _ => run.say(JULIET, "<inactive xmlns='urn:xmpp:csi:0'/>"),
        }
        run.world.quiet();
        for count in 1..=ROUNDS {
            run.fail_within(30);
            run.say(ROMEO, &format!("<message to='{JULIET}'><body>Hello</body></message>"));
            let notification = run.hear(ROMEO);
            let xml = String::from_utf8_lossy(&notification.to_bytes()).into_owned();
            assert!(
                xml.contains(&format!("<value>{count}</value>")),
                "{}, {count}: {xml}",
                run.name
            );
            run.say(
                ROMEO,
                &format!("<iq type='result' to='example.org' id='{}'/>", id(&notification)),
            );
            assert!(run.world.quiet().iter().all(|(who, _)| who.as_str() == JULIET));
        }
    }
}
