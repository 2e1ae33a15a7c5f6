//! A claimed thing with a profile hears its domain's operator, but nothing that the broker passes on in that name.

use std::sync::Arc;

use super::copies::{member_of, reject};
use super::losses::Loss;
use super::scene::{PUBSUB, Scene, iq};
use crate::mqtt::rules::insist;
use crate::mqtt::{NOTHING, message};
use crate::streams::stream;
use crate::world::World;
use heronry_broker::browse::{Bridged, Browse, Browsing, Publish};
use heronry_broker::link::mqtt::{ImportedValue, Message};
use heronry_broker::link::streams::{Change, Consumer};
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::things::Profile;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xml::{Element, Limits};

/// The topic at which the lamp's profile sends it commands.
const POWER: &str = "cmnd/bob/POWER";

/// A world in which Ann has claimed the lamp, and the lamp's client that has subscribed to this filter.
fn with_device(filter: &str) -> (World, usize) {
    let mut scene = Scene::at_home(Loss::Outcast);
    let profiles = || Profile::shipped("tasmota").into_iter().collect();
    scene.world.configure(|config| config.things.profiles = profiles());
    let choice = "<bridge xmlns='urn:heronry:things:0' generation='profile' profile='tasmota'/>";
    scene.order("bob", &iq("set", "things.example.org", choice));
    let device = scene.world.subscriber("bob/device", filter, 1);
    (scene.world, device)
}

fn command(payload: &'static str, qos: u32) -> Publish {
    let message = Message {
        topic: POWER.to_owned(),
        payload: payload.into(),
        qos,
        ..Message::default()
    };
    let topic = format!("{PUBSUB}/{POWER}");
    Publish { topic, message }
}

fn browse(what: Browse) -> Administer {
    Administer::Inspect(Inspect::Browse(Browsing { what: Some(what) }))
}

fn ask_topic(world: &mut World, request: &Administer) -> Administered {
    let shard = world.shard_config().shard_of(&format!("{PUBSUB}/{POWER}"));
    insist(world, shard.0.into(), request)
}

#[test]
fn a_claimed_thing_gets_the_operators_message_at_once_or_when_it_returns() {
    for filter in [POWER, "$share/g/cmnd/#"] {
        let (mut world, device) = with_device(filter);
        for qos in [0, 1] {
            ask_topic(&mut world, &browse(Browse::Publish(command("ON", qos))));
            assert_eq!(world.got(device), ["cmnd/bob/POWER ON"], "{filter}, QoS {qos}");
        }
        world.leave_silently(device);
        ask_topic(&mut world, &browse(Browse::Publish(command("OFF", 1))));
        world.reconnect(device);
        assert_eq!(world.got(device), ["cmnd/bob/POWER OFF"], "{filter}");
    }
}

#[test]
fn a_claimed_thing_gets_the_operators_item() {
    let (mut world, device) = with_device(POWER);
    let request = format!(
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><publish node='{POWER}'>\
         <item><payload xmlns='urn:heronry:payload:0'>ON</payload></item></publish></pubsub>"
    );
    let request = Element::parse(&request, &Limits::trusted()).unwrap();
    let request = Stanza::iq(IqType::Set, "q", Some(&request))
        .with_from(Jid::parse("example.org/operator").unwrap())
        .with_to(Jid::parse(PUBSUB).unwrap());
    let answer = ask_topic(&mut world, &Administer::Pubsub(Arc::new(request)));
    assert_eq!(world.got(device), ["cmnd/bob/POWER ON"], "{answer:?}");
}

#[test]
fn a_claimed_thing_gets_no_bridged_message_imported_value_or_dead_letter() {
    let (mut world, device) = with_device(POWER);
    let owner = world.subscriber("ann/c", POWER, 1);
    let bridged = Bridged {
        sink: "site".to_owned(),
        publishes: vec![command("bridged", 1)],
    };
    ask_topic(&mut world, &browse(Browse::Bridged(bridged)));

    let mut imported = command("imported", 1);
    imported.message.retain = true;
    let value = ImportedValue {
        domain: "example.org".to_owned(),
        node: imported.topic,
        message: imported.message,
    };
    ask_topic(&mut world, &Administer::Retain(Box::new(value)));

    world.put_stream(stream("s", "t"));
    let consumer = Consumer {
        stream: "s".to_owned(),
        name: "q".to_owned(),
        dead_letter_topic: POWER.to_owned(),
        ..Consumer::default()
    };
    world.try_change(Change::PutConsumer(consumer)).unwrap();
    let (member, stranger) = (member_of(&mut world, "fay/c", "$queue/s/q"), world.client("cy/c"));
    world.publish(stranger, message("t", "dead", 1));
    reject(&mut world, member);

    let all = ["bridged", "imported", "dead"].map(|payload| format!("{POWER} {payload}"));
    assert_eq!(world.got(owner), all);
    assert_eq!(world.got(device), NOTHING);
}
