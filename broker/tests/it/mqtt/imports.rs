//! Retained values that an operator imports from another broker.

use super::*;
use heronry_broker::link::mqtt::{ImportedValue, Message};
use heronry_broker::pubsub::address::{NodeAddress, NodeId};
use heronry_broker::shard::{Administer, Administered};
use heronry_mqtt::Properties;
use heronry_xmpp::jid::BareJid;

impl World {
    pub(crate) fn import_value(&mut self, topic: &str, payload: &str, expiry: Option<u32>) -> Administered {
        let service = BareJid::parse("pubsub.example.org").unwrap();
        let node = NodeAddress::new(service, NodeId::new(topic).unwrap());
        let value = ImportedValue {
            domain: "example.org".to_owned(),
            node: node.entity().to_owned(),
            message: Message {
                topic: topic.to_owned(),
                payload: payload.to_owned().into(),
                qos: 1,
                retain: true,
                properties: Properties::from_iter([Property::PayloadIsUtf8(true)]).bytes().clone(),
                expiry,
            },
        };
        let shard = self.shard_config().shard_of(node.entity());
        self.administered.clear();
        self.administer(shard.0.into(), Administer::Retain(Box::new(value)));
        self.drain();
        self.administered.remove(0)
    }
}

#[test]
fn an_imported_value_keeps_its_qos_and_properties_and_expires() {
    let mut world = world();
    assert_eq!(world.import_value("t", "21", Some(60)), Administered::Done);
    let early = world.subscriber("ann/early", "t", 2);
    let value = &world.clients[early].messages[0];
    assert_eq!((value.qos, value.retain), (QoS::AtLeastOnce, true));
    assert!(value.properties.iter().any(|one| one == Property::PayloadIsUtf8(true)));
    world.sleep(61);
    let late = world.subscriber("ann/late", "t", 2);
    assert_eq!(world.got(late), NOTHING);
}

#[test]
fn an_import_replaces_an_earlier_import_and_never_the_value_of_a_client() {
    let mut world = world();
    world.apply_policy("# keeps 0");
    assert_eq!(world.import_value("t", "old", None), Administered::Done);
    assert_eq!(world.import_value("t", "old", None), Administered::Exists);
    assert_eq!(world.import_value("t", "new", None), Administered::Done);
    let client = world.subscriber("ann/c", "t", 1);
    world.publish(client, retained("t", "own"));
    assert_eq!(world.import_value("t", "newest", None), Administered::Exists);
    assert_eq!(world.got(client), ["t new", "t own"]);
    let later = world.subscriber("bob/c", "t", 1);
    assert_eq!(world.got(later), ["t own"]);
}
