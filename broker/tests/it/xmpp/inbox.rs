//! The gateways' inbox. Its conversation is not among the others, since a new leader repeats the notice.

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, Stage as _};
use heronry_broker::testkit::{Fault, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

#[test]
fn a_message_stays_stored_until_its_session_removes_it() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations/gateways");
    let [(_, conversation)] = &conversation::read_all(directory.as_ref())[..] else {
        panic!("there is one conversation");
    };
    for topology in [Topology::Apart, Topology::Together, Topology::Alone] {
        let mut world = World::stage(topology, 1, conversation);
        assert_eq!(conversation::play(conversation, &mut world), Ok(()), "{topology:?}");
    }
}

#[test]
fn a_new_leader_keeps_the_inbox_and_has_it_read_again() {
    let conversation = Conversation::read("romeo/orchard connects\njuliet/pod connects\n").unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    let heard_after = |world: &mut World, who: &str, xml: &str| {
        let stanza = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap();
        world.say(&FullJid::parse(who).unwrap(), &stanza);
        let mut heard = String::new();
        for (_, element) in world.quiet() {
            element.write_str(&mut heard, CLIENT);
        }
        heard
    };
    let (romeo, juliet) = ("romeo@example.org/orchard", "juliet@example.org/pod");
    let message = |text| format!("<message to='juliet@example.org' type='chat'><body>{text}</body></message>");
    let request = |attributes| format!("<iq type='set' id='1'><inbox xmlns='urn:heronry:inbox:0' {attributes}/></iq>");
    heard_after(&mut world, juliet, &request("op='keep'"));
    heard_after(&mut world, juliet, "<presence/>");
    heard_after(&mut world, romeo, &message("One"));
    for shard in 0..3 {
        world.fault(Fault::Leader {
            shard,
            keep_messages: true,
            keep_batches: true,
        });
    }
    let heard = heard_after(&mut world, romeo, &message("Two"));
    assert!(heard.contains("<stored xmlns='urn:heronry:inbox:0'/>"), "{heard}");
    assert!(heard.contains("Two") && !heard.contains("One"), "{heard}");
    let heard = heard_after(&mut world, juliet, &request("op='read' page='p' after='0'"));
    assert!(heard.contains("copies='2'"), "{heard}");
}
