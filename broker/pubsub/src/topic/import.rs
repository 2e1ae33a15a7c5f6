//! Import of retained values from another broker (`heronry migrate`).
//!
//! An imported value keeps its QoS and properties, as that of an MQTT client does. It replaces an earlier import and
//! never what a client has retained here, so an import can be repeated until the clients have moved.

use std::sync::Arc;

use super::screening::Things;
use crate::payload::NewItem;
use crate::{Evaluation, PubsubService, Refusal};
use heronry_broker_engine::engine::{Administered, Effect, Io, OPERATOR_RESOURCE, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::{ImportedValue, Message};
use heronry_broker_engine::quotas::Quota;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{ErrorType, IqType, Stanza};
use heronry_xmpp::xml::Verbatim;

/// The id of the item. No MQTT client chooses an id, so a retained row with this one and a message is an import.
pub(super) const ITEM: &str = "imported";

impl PubsubService<'_> {
    /// See `Administer::Retain`.
    pub(super) fn import_value(&mut self, ticket: u64, value: &ImportedValue, things: Things, io: &mut Io<'_>) {
        let operator = Jid::parse(&format!("{}/{OPERATOR_RESOURCE}", value.domain)).ok();
        let address = NodeAddress::of_entity(&value.node).filter(|address| !self.pubsub.is_closing(address));
        let (mut transaction, result) = match address.zip(operator) {
            Some((address, operator)) => {
                self.store_last_message(&address, io);
                let mut transaction = Transaction::of_node(&address);
                let import = |evaluation: &mut Evaluation<'_>| {
                    evaluation.topic.things = things;
                    evaluation.import(&value.message)
                };
                let result = self.at_node(&mut transaction, &address, &operator, io, import);
                (transaction, result.unwrap_or_else(refused))
            }
            None => (Transaction::of_shard(), Administered::Unavailable),
        };
        transaction.cause(Effect::Administered(ticket, result));
        self.engine.finish(transaction, io);
    }
}

impl Evaluation<'_> {
    fn import(&mut self, message: &Message) -> Result<Administered, Refusal> {
        if let (Some(node), Some(row)) = (self.node_if_any()?, self.retained_row()?) {
            let is_own = row.id != ITEM || row.message.is_none();
            let is_same = |held: &Message| {
                (&held.payload, held.qos, &held.properties) == (&message.payload, message.qos, &message.properties)
            };
            if self
                .retained_message(&node, &row)
                .is_some_and(|held| is_own || is_same(&held))
            {
                return Ok(Administered::Exists);
            }
        }
        let item = NewItem {
            id: Some(ITEM.to_owned()),
            payload: Some(Verbatim::known(&message.to_xml())),
        };
        (self.topic.source, self.topic.is_second_hand) = (Some(message.clone()), true);
        self.publish(&[item], None)?;
        Ok(Administered::Done)
    }
}

fn refused(refusal: Refusal) -> Administered {
    let error = match refusal {
        Refusal::Error(error) if error.type_ != ErrorType::Wait || Quota::of_error(&error).is_some() => error,
        _ => return Administered::Unavailable,
    };
    let reply = Stanza::iq(IqType::Set, ITEM, None).error(&error);
    reply.map_or(Administered::Unavailable, |reply| Administered::Reply(Arc::new(reply)))
}
