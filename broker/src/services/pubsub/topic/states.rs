//! States of devices: the retained values below `$events/`, which only the broker publishes
//! (`docs/connection-events.md`).
//!
//! A state is a closed topic of the device's account, so access rules open it as they open any other. The shard of the
//! session sends each event as a durable effect. The state of a disconnected device expires, and its node with it.

use prost::Message as _;

use super::index::unqualified;
use super::peer::transaction_of_topic;
use super::rows::{RetainedRow, retained_key, topic_of_retained};
use super::usage::counts;
use crate::devices::events::{Change, ConnectionEvent, EVENTS, account_in, is_event_topic};
use crate::engine::rights::{Denial, reserved_for_broker};
use crate::engine::{Io, Pressure, Transaction, connections};
use crate::link::mqtt::{DeviceState, Message};
use crate::policy::Action as Right;
use crate::pubsub::config::PublishModel;
use crate::pubsub::payload::NewItem;
use crate::pubsub::{
    AccessModel, Action, Affiliation, Answer, Config, Evaluation, Node, NodeAddress, PubsubService, Waiver, rules,
};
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
    pub(crate) fn state_arrives(&mut self, transaction: &mut Transaction, state: DeviceState, io: &mut Io<'_>) {
        let Some(address) = NodeAddress::of_entity(&state.topic) else {
            return;
        };
        let (origin, failure) = (Jid::from(&address.service), "the state of a device cannot be published");
        self.change_node(transaction, &address, &origin, failure, io, |cx| publish(cx, state));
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
        let Some((domain, from)) = connections::states_to_sweep(self.engine).pop_first() else {
            return;
        };
        let Some(service) = self.engine.config().pubsub_service_of(&domain) else {
            return;
        };
        let prefix = retained_key(self.engine.own_slot(), &format!("{service}/{EVENTS}"));
        let rows = self.engine.scan_or_log(&prefix, (&from).max(&prefix), SWEPT, io);
        if let Some((last, _)) = rows.get(SWEPT - 1) {
            let next = [&last[..], &[0]].concat().into();
            connections::states_to_sweep(self.engine).insert(domain.clone(), next);
        }
        for (key, value) in rows {
            if let Some(topic) = topic_of_retained(&key)
                && let Some(event) = event_in(&value).filter(|event| event.event == Change::Disconnected)
                && connections::streams_of(self.engine, &domain, unqualified(topic)).is_empty()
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

/// Keeps all but the service itself from publishing below `$events/`.
///
/// # Errors
/// `forbidden`.
pub(crate) fn protect(cx: &Evaluation<'_>) -> Result<(), StanzaError> {
    match reserved(cx) {
        Some(denial) if cx.origin.as_str() != cx.address.service.as_str() => Err(denial.error()),
        _ => Ok(()),
    }
}

/// The answer to a request that would make or change a node below `$events/`. Administrators may remove one.
pub(crate) fn intercept(cx: &mut Evaluation<'_>, action: &Action) -> Option<Answer> {
    let denial = reserved(cx)?;
    match action {
        Action::Create { .. } => Some(create(cx)),
        Action::Delete { redirect: None } if cx.is_admin() => None,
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
fn reserved(cx: &Evaluation<'_>) -> Option<Denial> {
    let topic = cx.address.node.as_str();
    (is_event_topic(topic) && cx.can_be_topic()).then(|| reserved_for_broker(cx.config, topic))?
}

/// Makes the node for a requester that may read it and wants to subscribe before the device has connected. It counts
/// for quotas until then.
fn create(cx: &mut Evaluation<'_>) -> Answer {
    cx.needs(Right::Subscribe)?;
    let owner = owner(cx);
    if !(cx.is_under_rules() || cx.is_admin() || cx.origin.bare_str() == owner.as_str()) {
        let text = "without access rules, an account reads only the states of its own devices";
        return Err(StanzaError::forbidden().with_text(text).into());
    }
    if cx.node_if_any()?.is_some() {
        return Err(StanzaError::conflict().into());
    }
    cx.tracker().is_within_quota()?;
    cx.tracker().take_place_in_domain()?;
    new_node(cx, &owner)?;
    Ok(None)
}

/// Publishes a state, unless the topic has a later one.
fn publish(cx: &mut Evaluation<'_>, state: DeviceState) -> Result<(), StanzaError> {
    let held = cx
        .retained_row()?
        .and_then(|row| ConnectionEvent::read(&row.message?.payload));
    let is_state = cx
        .node_if_any()
        .is_ok_and(|node| node.is_some_and(|node| node.row.is_state));
    if held.map_or_else(
        || state.message.is_none(),
        |held| is_state && held.number > state.number,
    ) {
        return Ok(());
    }
    (cx.pressure, cx.waiver) = (&|_| Pressure::default(), Waiver::All);
    let mut node = node_of_state(cx)?;
    dismiss_strangers(cx, &mut node)?;
    let mut message = state.message.unwrap_or_else(|| Message {
        topic: cx.address.node.as_str().to_owned(),
        qos: 1,
        retain: true,
        ..Message::default()
    });
    if ConnectionEvent::read(&message.payload).is_some_and(|event| event.event == Change::Disconnected) {
        let default = if node.state.sequence > 1 { EXPIRY } else { FIRST_EXPIRY };
        let chosen = cx.config.topic_settings(cx.address.entity()).expire_after;
        message.expiry = Some(chosen.map_or(default, |after| after.as_secs().try_into().unwrap_or(u32::MAX)));
    }
    let item = NewItem {
        id: None,
        payload: Some(Verbatim::known(&message.to_xml())),
    };
    // The streams have it from the shard of the session.
    (cx.topic.source, cx.topic.engine) = (Some(message), None);
    cx.put_items(&mut node, Affiliation::Owner, &[item])?;
    cx.put_state(&node);
    Ok(())
}

/// Ends the subscriptions that only access rules have allowed, if the domain has none any more.
fn dismiss_strangers(cx: &mut Evaluation<'_>, node: &mut Node) -> Result<(), StanzaError> {
    if node.state.subscriptions == 0 || rules::is_enforced(cx.config, &cx.address.service) {
        return Ok(());
    }
    for found in cx.first_subscriptions(node, SUBSCRIBERS_MAX)? {
        let is_admin = cx.config.administers(&found.jid, cx.address.service.domain());
        if found.jid.bare_str() != node.row.creator && !is_admin {
            cx.deny(node, &found)?;
        }
    }
    Ok(())
}

/// The node, which is made if it is missing, or if a client of a former version has made it.
fn node_of_state(cx: &mut Evaluation<'_>) -> Result<Node, StanzaError> {
    let owner = owner(cx);
    let mut node = match cx.node_if_any().ok().flatten() {
        Some(node) if node.row.is_state => return Ok(node),
        Some(node) if node.is_unconfigured() && node.state.sequence == 0 && node.row.creator == owner.as_str() => node,
        Some(mut other) => {
            cx.remove_node(&mut other, None)?;
            new_node(cx, &owner)?
        }
        None => new_node(cx, &owner)?,
    };
    // What access rules have opened is not stored.
    (node.config, node.row.is_unowned, node.row.is_state) = (config(cx), false, true);
    cx.tracker().uncount_for_creator(&mut node);
    cx.put_node(&node);
    counts::change(cx, |count| count.states += 1)?;
    Ok(cx.as_ruled(node))
}

fn new_node(cx: &mut Evaluation<'_>, owner: &BareJid) -> Result<Node, StanzaError> {
    let mut node = cx.new_node_of(owner, config(cx))?;
    node.set_declared(false);
    cx.list(&node)?;
    cx.put_node(&node);
    cx.put_state(&node);
    Ok(node)
}

/// The stream has the history, so the node keeps one item.
fn config(cx: &Evaluation<'_>) -> Config {
    let mut config = cx.topic_config(Config::of_service(cx.limits()));
    config.set_access_model(AccessModel::Whitelist);
    config.set_publish_model(PublishModel::Publishers);
    config.max_items = 1;
    config
}

/// The account that the topic names. Anonymous clients are strangers to each other, so the service has theirs.
fn owner(cx: &Evaluation<'_>) -> BareJid {
    let domain = cx.config.domain_of(cx.address.service.as_str());
    let account = domain.and_then(|domain| account_in(cx.address.node.as_str(), domain));
    let account = account.filter(|account| !account.local().is_some_and(is_reserved));
    account.unwrap_or_else(|| cx.address.service.clone())
}

fn event_in(retained: &Value) -> Option<ConnectionEvent> {
    ConnectionEvent::read(&RetainedRow::decode(retained.clone()).ok()?.message?.payload)
}
