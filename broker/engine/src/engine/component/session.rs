//! A component's session: the stanzas that it gets when it connects, those that all shards get from it, and its
//! privileged stanzas.

use std::sync::Arc;

use super::privilege::{self, PresenceAccess};
use super::{Component, delegation};
use crate::engine::account::disco::NS_INFO;
use crate::engine::{Engine, Event, Io, Output, RefusalReason, SessionIndex, Transaction};
use crate::link::{Durable, SessionId, ShardId};
use heronry_xmpp::stanza::{IqType, Kind, MessageType, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

impl Engine {
    /// A session is bound. If it is a component's, it is sent its privileges and delegations, and disco#info queries
    /// for the delegated namespaces.
    pub(crate) fn greet_component(&mut self, session: SessionId, domain: &str, io: &mut Io<'_>) {
        let Some((index, component)) = self.sessions.find(session).zip(self.config.component(domain).cloned()) else {
            return;
        };
        let advertisements = [
            component.privileges.advertisement(),
            delegation::advertisement(&component),
        ];
        let messages = advertisements
            .iter()
            .flatten()
            .map(|payload| Stanza::message(MessageType::Normal, [payload]));
        let queries = delegation::nodes(&component).map(|node| {
            let query = Element::new("query", NS_INFO).with_attr("node", &node);
            Stanza::iq(IqType::Get, node, Some(&query))
        });
        let mut transaction = Transaction::of(&component.domain);
        for stanza in messages.chain(queries) {
            let stanza = stanza.with_from(&component.host).with_to(&component.domain);
            self.enqueue_durably(&mut transaction, index, Arc::new(stanza), io);
        }
        self.finish(transaction, io);
        if component.privileges.sees(PresenceAccess::ManagedEntity) {
            self.send_to_all_shards(&component, Stanza::presence(PresenceType::Probe, []), io);
        }
    }

    /// A connection of a component sends a stanza. Returns the one to route: that, or the one that it encloses by a
    /// privilege.
    pub(crate) fn component_sent(
        &mut self,
        component: &Component,
        index: SessionIndex,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> Result<Arc<Stanza>, StanzaError> {
        io.out.push(Output::Count(Event::Component("from")));
        self.note_request(index, &stanza);
        if stanza.kind == Kind::Iq(IqType::Result)
            && stanza.is_payload("query", NS_INFO)
            && stanza.to == Some((&component.host).into())
            && delegation::nodes(component).any(|node| stanza.id.as_deref() == Some(&node))
        {
            self.send_to_all_shards(component, Stanza::clone(&stanza), io);
        }
        let unwrapped = privilege::unwrap(component, &stanza);
        let inner = unwrapped.inspect_err(|_| io.count_refusal(RefusalReason::ComponentForbidden))?;
        Ok(inner.map_or(stanza, Arc::new))
    }

    /// Brings a stanza from a component to its host in every shard: [`Self::take_from_component`].
    fn send_to_all_shards(&mut self, component: &Component, stanza: Stanza, io: &mut Io<'_>) {
        let stanza = Arc::new(stanza.with_from(&component.domain).with_to(&component.host));
        let row = stanza.encode();
        for shard in (0..self.config.map.shards()).map(ShardId) {
            let mut transaction = Transaction::of(&component.domain);
            let effect = Durable::Stanza(Arc::clone(&stanza));
            self.enqueue_durable(&mut transaction, shard, effect, row.clone(), io);
            self.finish(transaction, io);
        }
    }

    /// Takes a durable stanza if it is from a component to its host: a probe for the presence of all accounts, or
    /// disco#info to nest. Returns whether it was one.
    pub(crate) fn take_from_component(&mut self, transaction: &mut Transaction, stanza: &Stanza) -> bool {
        let from = stanza.from.as_ref();
        let component = from.and_then(|from| self.config.component(from.as_str()));
        let Some(component) = component.filter(|component| stanza.to == Some((&component.host).into())) else {
            return false;
        };
        match (stanza.kind, &stanza.id, stanza.payload_element()) {
            (Kind::Presence(PresenceType::Probe), ..) => {
                self.components.presence_cursors.insert(component.domain.clone(), 0);
            }
            (Kind::Iq(IqType::Result), Some(node), Ok(info)) => {
                let key = delegation::info_key(self.own_slot(), component.domain.as_str(), node);
                transaction.put_bytes(key, info.to_bytes());
            }
            _ => {}
        }
        true
    }

    /// How many connections each component has whose domain this shard leads.
    pub(crate) fn component_connections(&self) -> impl Iterator<Item = usize> {
        let domains = self.config.components.iter().map(|component| component.domain.as_str());
        let here = domains.filter(|domain| self.is_leading() && self.config.shard_of(domain) == self.id);
        here.map(|domain| self.sessions.of_account_if_awake(domain).len())
    }
}
