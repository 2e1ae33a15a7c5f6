//! Heirs of the rows that pubsub and MQTT have in a shard's own slot (`docs/decisions/0043-split.md`).

use heronry_rows::Value;
use heronry_xmpp::jid::{self, Jid};

use super::index;
use super::shard::{node_of_leftover, split_followed_key, subscriber_in_digest};
use super::topic::route_rows::is_copied;
use super::topic::rows::SplitRow;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::split::Heirs;
use heronry_broker_engine::tables::Table;

/// The heirs of a row, as `broker/src/services/heirs.rs` defines them.
pub fn heirs(config: &Config, table: Table, rest: &[u8], value: Option<&Value>) -> Heirs {
    let of_subscriber = |jid: Jid| jid::slot(config.entity_of(&jid).as_str());
    let slot = match table {
        Table::PubsubNodeOfShard | Table::PubsubTerm => {
            slot_of_node(first_part(rest), rest.rsplit(|byte| *byte == 0).next())
        }
        // A zero byte, the queue and a time precede the node.
        Table::PubsubSpare => slot_of_node(
            first_part(rest),
            first_part(rest).and_then(|it| rest.get(it.len() + 10..)),
        ),
        Table::PubsubNodeOfEntity => index::node_in_entity_key(rest).map(|address| address.slot()),
        Table::PubsubDeadline => rest.get(8..).and_then(slot_of_entity),
        Table::PubsubLeftover => value.and_then(node_of_leftover).map(|address| address.slot()),
        Table::MqttRetained => slot_of_entity(rest),
        // The count of a service is shared out, and then counted again.
        Table::PubsubNodeCount => first_part(rest).filter(|service| service.contains('@')).map(jid::slot),
        Table::PubsubDirectedPresence => first_part(rest).map(jid::slot),
        Table::PubsubSubscriber => split_followed_key(rest).map(|(_, _, jid, _)| of_subscriber(jid)),
        Table::PubsubFollowed => first_part(rest)
            .and_then(|bare| Jid::parse(bare).ok())
            .map(of_subscriber),
        Table::PubsubDigest => subscriber_in_digest(rest).map(of_subscriber),
        Table::MqttRoute if std::str::from_utf8(rest).is_ok_and(is_copied) => None,
        Table::MqttRoute | Table::MqttKeptRoute => first_part(rest).map(jid::slot),
        // Each successor announces its routes anew.
        Table::MqttShaped => return Heirs::None,
        // These belong to durable effects, and none is under way at the cut.
        Table::MqttProgress | Table::MqttWill | Table::PubsubEvent => return Heirs::None,
        Table::MqttSplit if rest.first() != Some(&(SplitRow::Cut as u8)) => return Heirs::None,
        // Each successor replays the notifications to its own subscribers, and sweeps the payloads that its queues do
        // not need. Copied routes, fleets, roots, reviews and cuts concern all shards.
        _ => None,
    };
    slot.map_or(Heirs::All, Heirs::OfSlot)
}

/// The text before the first zero byte.
fn first_part(rest: &[u8]) -> Option<&str> {
    std::str::from_utf8(rest.split(|byte| *byte == 0).next()?).ok()
}

fn slot_of_node(service: Option<&str>, node: Option<&[u8]>) -> Option<u16> {
    let node = NodeId::written(std::str::from_utf8(node?).ok()?)?;
    Some(NodeAddress::new(jid::BareJid::parse(service?).ok()?, node).slot())
}

fn slot_of_entity(entity: &[u8]) -> Option<u16> {
    Some(NodeAddress::of_entity(std::str::from_utf8(entity).ok()?)?.slot())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber_key;
    use heronry_broker_engine::link::ShardId;

    #[test]
    fn a_subscriber_goes_with_its_account_or_with_its_foreign_domain() {
        let config = Config::alone("example.org", 3);
        let address = NodeAddress::of_entity("pubsub.example.org/n").expect("an address");
        for (subscriber, entity) in [
            ("ann@example.org/a", "ann@example.org"),
            ("ann@far.example/a", "far.example"),
        ] {
            let jid = Jid::parse(subscriber).expect("an address");
            let key = subscriber_key(config.map.own_slot(ShardId(0)), &address, 1, &jid, "s");
            let heirs = heirs(&config, Table::PubsubSubscriber, &key[3..], None);
            assert_eq!(heirs, Heirs::OfSlot(jid::slot(entity)));
        }
    }
}
