//! States of devices: the retained values below `$events/`, which only the broker publishes
//! (`docs/data/connection-events.md`).
//!
//! A state is a closed topic of the device's account, so access rules open it as they open any other. The shard of the
//! session sends each event as a durable effect. The state of a disconnected device expires, and its node with it.

use prost::Message as _;

use super::rows::{RetainedRow, retained_key, topic_of_retained};
use crate::config::PublishModel;
use crate::payload::NewItem;
use crate::{AccessModel, Action, Affiliation, Answer, Config, Evaluation, Node, PubsubService, Waiver, rules};
use heronry_broker_engine::devices::events::{Change, ConnectionEvent, EVENTS, account_in, is_event_topic};
use heronry_broker_engine::engine::rights::{Denial, reserved_for_broker};
use heronry_broker_engine::engine::{Io, Pressure, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::peer::transaction_of_topic;
use heronry_broker_engine::link::mqtt::{DeviceState, Message};
use heronry_broker_engine::policy::Action as Right;
use heronry_broker_engine::topic_index::unqualified;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_reserved;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::Verbatim;

/// Seconds for which a disconnected device keeps its state, unless the policy has an `expire_after`.
const EXPIRY: u32 = 30 * 86_400;

/// The same for a device that has connected only once, as one with a random identifier does. A daily one is back in
/// time.
const FIRST_EXPIRY: u32 = 25 * 3600;

/// XMPP subscriptions to one state whose rights are looked at with each event.
const SUBSCRIBERS_MAX: usize = 512;

/// States that are looked at in one tick, after a domain's streams have changed.
const SWEPT: usize = 64;

impl PubsubService<'_> {
    /// Takes a state in the transaction that notes its effect.
    pub fn state_arrives(&mut self, transaction: &mut Transaction, state: DeviceState, io: &mut Io<'_>) {
        let Some(address) = NodeAddress::of_entity(&state.topic) else {
            return;
        };
        let (origin, failure) = (Jid::from(&address.service), "the state of a device cannot be published");
        self.change_node(transaction, &address, &origin, failure, io, |cx| {
            cx.publish_state(state)
        });
    }

    /// Ends the connection in a retained value of a backup, if that is the state of a connected device. Its session's
    /// shard was read at another time, so this does not rely on that.
    pub(crate) fn end_restored_state(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) {
        let topic = topic_of_retained(key).filter(|topic| is_event_topic(unqualified(topic)));
        if let Some(topic) = topic
            && let Some(event) = event_in(value).filter(|event| event.event == Change::Connected)
        {
            let event = event.restored(io.now.0);
            let state = DeviceState {
                topic: topic.to_owned(),
                number: event.number,
                message: Some(event.message()),
            };
            let here = self.engine.id();
            self.engine.enqueue_effect(transaction, here, state.into(), io);
        }
    }

    /// Deletes the next states of disconnected devices that no stream records any more. The shards of the sessions see
    /// to the others.
    pub(crate) fn sweep_states(&mut self, io: &mut Io<'_>) {
        let Some((domain, from)) = self.engine.states_to_sweep().pop_first() else {
            return;
        };
        let Some(service) = self.engine.config().pubsub_service_of(&domain) else {
            return;
        };
        let prefix = retained_key(self.engine.own_slot(), &format!("{service}/{EVENTS}"));
        let rows = self.engine.scan_or_log(&prefix, (&from).max(&prefix), SWEPT, io);
        if let Some((last, _)) = rows.get(SWEPT - 1) {
            let next = [&last[..], &[0]].concat().into();
            self.engine.states_to_sweep().insert(domain.clone(), next);
        }
        for (key, value) in rows {
            if let Some(topic) = topic_of_retained(&key)
                && let Some(event) = event_in(&value).filter(|event| event.event == Change::Disconnected)
                && self.engine.streams_recording(&domain, unqualified(topic)).is_empty()
            {
                let mut transaction = transaction_of_topic(topic);
                let state = DeviceState {
                    topic: topic.to_owned(),
                    number: event.number,
                    message: None,
                };
                self.state_arrives(&mut transaction, state, io);
                self.engine.finish(transaction, io);
            }
        }
    }
}

impl Evaluation<'_> {
    /// Keeps all but the service itself from publishing below `$events/`.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn protect_states(&self) -> Result<(), StanzaError> {
        match self.reserved_for_states() {
            Some(denial) if self.origin.as_str() != self.address.service.as_str() => Err(denial.error()),
            _ => Ok(()),
        }
    }

    /// The answer to a request that would make or change a node below `$events/`. Administrators may remove one.
    pub(crate) fn intercept_at_state(&mut self, action: &Action) -> Option<Answer> {
        let denial = self.reserved_for_states()?;
        match action {
            Action::Create { .. } => Some(self.create_state_node()),
            Action::Delete { redirect: None } if self.is_admin() => None,
            Action::Publish { .. }
            | Action::Retract { .. }
            | Action::Purge
            | Action::Delete { .. }
            | Action::Configure { .. }
            | Action::Associate(_)
            | Action::ModifySubscriptions(_)
            | Action::ModifyAffiliations(_) => Some(Err(denial.error().into())),
            _ => None,
        }
    }

    /// The denial for writers, if the node is below `$events/`.
    fn reserved_for_states(&self) -> Option<Denial> {
        let topic = self.address.node.as_str();
        (is_event_topic(topic) && self.can_be_topic()).then(|| reserved_for_broker(self.config, topic))?
    }

    /// Makes the node for a requester that may read it and wants to subscribe before the device has connected. It counts
    /// for quotas until then.
    fn create_state_node(&mut self) -> Answer {
        self.needs(Right::Subscribe)?;
        let owner = self.owner_of_state();
        if !(self.is_under_rules() || self.is_admin() || self.origin.bare_str() == owner.as_str()) {
            let text = "without access rules, an account reads only the states of its own devices";
            return Err(StanzaError::forbidden().with_text(text).into());
        }
        if self.node_if_any()?.is_some() {
            return Err(StanzaError::conflict().into());
        }
        self.tracker().is_within_quota()?;
        self.tracker().take_place_in_domain()?;
        self.new_state_node(&owner)?;
        Ok(None)
    }

    /// Publishes a state, unless the topic has a later one.
    fn publish_state(&mut self, state: DeviceState) -> Result<(), StanzaError> {
        let held = self
            .retained_row()?
            .and_then(|row| ConnectionEvent::read(&row.message?.payload));
        let is_state = self
            .node_if_any()
            .is_ok_and(|node| node.is_some_and(|node| node.row.is_state));
        if held.map_or_else(
            || state.message.is_none(),
            |held| is_state && held.number > state.number,
        ) {
            return Ok(());
        }
        (self.pressure, self.waiver) = (&|_| Pressure::default(), Waiver::All);
        let mut node = self.node_of_state()?;
        self.dismiss_strangers(&mut node)?;
        let mut message = state.message.unwrap_or_else(|| Message {
            topic: self.address.node.as_str().to_owned(),
            qos: 1,
            retain: true,
            ..Message::default()
        });
        if ConnectionEvent::read(&message.payload).is_some_and(|event| event.event == Change::Disconnected) {
            let default = if node.state.sequence > 1 { EXPIRY } else { FIRST_EXPIRY };
            let chosen = self.config.topic_settings(self.address.entity()).expire_after;
            message.expiry = Some(chosen.map_or(default, |after| after.as_secs().try_into().unwrap_or(u32::MAX)));
        }
        let item = NewItem {
            id: None,
            payload: Some(Verbatim::known(&message.to_xml())),
        };
        // The streams have it from the shard of the session.
        (self.topic.source, self.topic.engine) = (Some(message), None);
        self.put_items(&mut node, Affiliation::Owner, &[item])?;
        self.put_state(&node);
        Ok(())
    }

    /// Ends the subscriptions that only access rules have allowed, if the domain has none any more.
    fn dismiss_strangers(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        if node.state.subscriptions == 0 || rules::is_enforced(self.config, &self.address.service) {
            return Ok(());
        }
        for found in self.first_subscriptions(node, SUBSCRIBERS_MAX)? {
            let is_admin = self.config.administers(&found.jid, self.address.service.domain());
            if found.jid.bare_str() != node.row.creator && !is_admin {
                self.deny(node, &found)?;
            }
        }
        Ok(())
    }

    /// The node, which is made if it is missing, or if a client of a former version has made it.
    fn node_of_state(&mut self) -> Result<Node, StanzaError> {
        let owner = self.owner_of_state();
        let mut node = match self.node_if_any().ok().flatten() {
            Some(node) if node.row.is_state => return Ok(node),
            Some(node) if node.is_unconfigured() && node.state.sequence == 0 && node.row.creator == owner.as_str() => {
                node
            }
            Some(mut other) => {
                self.remove_node(&mut other, None)?;
                self.new_state_node(&owner)?
            }
            None => self.new_state_node(&owner)?,
        };
        // What access rules have opened is not stored.
        (node.config, node.row.is_unowned, node.row.is_state) = (self.state_config(), false, true);
        node.row.is_open_by_rules = false;
        self.tracker().uncount_for_creator(&mut node);
        self.put_node(&node);
        self.change_counts(|count| count.states += 1)?;
        Ok(self.as_ruled(node))
    }

    fn new_state_node(&mut self, owner: &BareJid) -> Result<Node, StanzaError> {
        let mut node = self.new_node_of(owner, self.state_config())?;
        node.set_declared(false);
        self.list(&node)?;
        self.put_node(&node);
        self.put_state(&node);
        Ok(node)
    }

    /// The stream has the history, so the node keeps one item.
    fn state_config(&self) -> Config {
        let mut config = self.topic_config(Config::of_service(self.limits()));
        config.set_access_model(AccessModel::Whitelist);
        config.set_publish_model(PublishModel::Publishers);
        config.max_items = 1;
        config
    }

    /// The account that the topic names. Anonymous clients are strangers to each other, so the service has theirs.
    fn owner_of_state(&self) -> BareJid {
        let domain = self.config.domain_of(self.address.service.as_str());
        let account = domain.and_then(|domain| account_in(self.address.node.as_str(), domain));
        let account = account.filter(|account| !account.local().is_some_and(is_reserved));
        account.unwrap_or_else(|| self.address.service.clone())
    }
}

fn event_in(retained: &Value) -> Option<ConnectionEvent> {
    ConnectionEvent::read(&RetainedRow::decode(retained.clone()).ok()?.message?.payload)
}
