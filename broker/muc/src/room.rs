//! A room during one evaluation: all that its use cases may read, write and send.

use std::collections::BTreeSet;

use prost::Message;

use super::rows::{RoomRow, StateRow, directory_key};
use super::{Limits, Result};
use heronry_broker_engine::census;
use heronry_broker_engine::engine::{Config, Event};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::rooms::{Action, Audience, Broadcast, Client, Dispatch, Step};
use heronry_broker_engine::rows::EvaluationRows;
use heronry_broker_engine::tables::{OwnSlot, Table, account_key};
use heronry_rows::{Key, Rows, Timestamp, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::muc::{NS_USER, Status};
use heronry_xmpp::xml::Element;

/// Bytes that one evaluation may write and send: its batch has to fit into an entry of the log. Beyond:
/// `policy-violation`.
const BATCH_BYTES_MAX: usize = 896 << 10;

/// A room, which need not exist.
pub(super) struct Room<'a> {
    pub(super) address: &'a BareJid,
    /// Of the own rows of its shard.
    pub(super) slot: OwnSlot,
    pub(super) broker: &'a Config,
    pub(super) limits: &'a Limits,
    pub(super) now: Timestamp,
    pub(super) random: &'a mut dyn Random,
    pub(super) rows: EvaluationRows<'a>,
    /// Written at the end if it has changed; `state` likewise.
    pub(super) row: RoomRow,
    pub(super) state: StateRow,
    loaded: (RoomRow, StateRow),
    pub(super) outcome: Outcome,
}

/// What an evaluation causes.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) writes: Vec<Write>,
    pub(super) dispatch: Dispatch,
    /// The encoded size of its steps.
    pub(super) dispatch_bytes: usize,
    /// The shards that the dispatch concerns.
    pub(super) shards: BTreeSet<ShardId>,
    /// For metrics.
    pub(super) events: Vec<Event>,
    /// Whether the room has an unfinished sweep.
    pub(super) sweeps: bool,
}

impl<'a> Room<'a> {
    pub(super) fn load(
        address: &'a BareJid,
        broker: &'a Config,
        rows: &'a dyn Rows,
        now: Timestamp,
        random: &'a mut dyn Random,
    ) -> Result<Self> {
        let rows = EvaluationRows::new(rows);
        let key = |table| account_key(table, address.as_str(), &[]);
        let row: RoomRow = rows.read(&key(Table::Room))?.unwrap_or_default();
        let state: StateRow = rows.read(&key(Table::RoomState))?.unwrap_or_default();
        Ok(Self {
            address,
            slot: broker.own_slot_of(address.as_str()),
            broker,
            limits: &broker.limits.muc,
            now,
            random,
            rows,
            loaded: (row.clone(), state.clone()),
            row,
            state,
            outcome: Outcome::default(),
        })
    }

    /// Ends the evaluation, with a slice of its sweep. A temporary or locked room ends with its last occupant (XEP-0045
    /// §7.14, §10.1.3).
    pub(super) fn finish(mut self) -> Result<Outcome> {
        let (row, state) = std::mem::take(&mut self.loaded);
        let was_held = state.occupants > 0 || row.config.persistent;
        self.sweep()?;
        if self.exists() && was_held && self.state.occupants == 0 && !self.row.config.persistent {
            self.destroy(Element::new("destroy", NS_USER))?;
            self.sweep()?;
        }
        match (row.is_listed(), self.row.is_listed()) {
            (false, true) => self.rows.put(directory_key(self.slot, self.address), &()),
            (true, false) => self.rows.delete(directory_key(self.slot, self.address)),
            _ => {}
        }
        let keys = (self.key(Table::Room, &[]), self.key(Table::RoomState, &[]));
        save(&mut self.rows, keys.0, &row, &self.row);
        save(&mut self.rows, keys.1, &state, &self.state);
        let mut outcome = self.outcome;
        outcome.writes.extend(self.rows.into_last_writes());
        outcome.dispatch.room = self.address.as_str().to_owned();
        outcome.sweeps = self.state.sweep.is_some();
        if outcome.dispatch_bytes + outcome.writes.iter().map(Write::size).sum::<usize>() > BATCH_BYTES_MAX {
            return Err(StanzaError::policy_violation().with_text("too much for one stanza: send it in parts"));
        }
        Ok(outcome)
    }

    pub(super) fn exists(&self) -> bool {
        !self.row.secret.is_empty()
    }

    /// Whether this evaluation has created it.
    pub(super) fn is_new(&self) -> bool {
        self.loaded.0.secret.is_empty()
    }

    /// The key of one of the room's rows.
    pub(super) fn key(&self, table: Table, rest: &[u8]) -> Key {
        account_key(table, self.address.as_str(), rest)
    }

    pub(super) fn count(&mut self, event: &'static str) {
        self.outcome.events.push(Event::Room(event));
    }

    /// Adds a step to the dispatch.
    pub(super) fn step(&mut self, clients: &[Client], action: Action) {
        let step = Step {
            clients: clients.to_vec(),
            action: Some(action),
        };
        let shards = &mut self.outcome.shards;
        if step.is_for_listeners() {
            let (census, counted) = (self.state.census.as_deref(), self.state.clients_by_shard.keys());
            shards.extend(counted.flat_map(|shard| census::shards(census, &self.broker.map, *shard)));
        } else {
            shards.extend(clients.iter().map(|client| client.shard(self.broker)));
        }
        self.outcome.dispatch_bytes += step.encoded_len();
        self.outcome.dispatch.steps.push(step);
    }

    pub(super) fn send(&mut self, to: &[Client], stanza: &Stanza) {
        if !to.is_empty() {
            self.step(to, Action::Send(stanza.encode()));
        }
    }

    pub(super) fn broadcast(&mut self, audience: Audience, except: &[Client], stanza: &Stanza) {
        let (stanza, audience) = (stanza.encode(), audience.into());
        self.step(except, Action::Broadcast(Broadcast { stanza, audience }));
    }

    /// A message from the room itself.
    pub(super) fn message(&self, type_: MessageType, content: &Element) -> Stanza {
        Stanza::message(type_, [content]).with_from(self.address)
    }

    /// XEP-0045 §10.2.1: tells all occupants that the configuration has changed.
    pub(super) fn broadcast_statuses(&mut self, statuses: &[Status]) {
        let x = Element::new("x", NS_USER).with_children(statuses.iter().map(|status| status.to_element()));
        self.broadcast(Audience::All, &[], &self.message(MessageType::Groupchat, &x));
    }

    /// The text of the child `name` in its parent's namespace, such as a `<reason/>`.
    pub(super) fn text_of(&self, parent: &Element, name: &str) -> Result<Option<String>> {
        let text = parent.child(name, parent.ns()).map(Element::text);
        check_size(name, text.as_ref().map_or(0, String::len), self.limits.text_bytes_max)?;
        Ok(text)
    }

    /// Refuses a request with too many items.
    pub(super) fn check_items(&self, items: usize) -> Result {
        let max = self.limits.items_max;
        if items > max {
            return Err(StanzaError::policy_violation().with_text(format!("more than {max} items")));
        }
        Ok(())
    }
}

/// Writes a row that has changed. Its default is not stored.
fn save<T: Message + Default + PartialEq>(rows: &mut EvaluationRows<'_>, key: Key, before: &T, after: &T) {
    if after == before {
        return;
    }
    if *after == T::default() {
        rows.delete(key);
    } else {
        rows.put(key, after);
    }
}

/// Refuses something that has more than `max` bytes.
pub(super) fn check_size(what: &str, bytes: usize, max: usize) -> Result {
    if bytes > max {
        return Err(StanzaError::not_acceptable().with_text(format!("{what}: longer than {max} bytes")));
    }
    Ok(())
}

/// Refuses a sender that lacks a privilege.
pub(super) fn require(privilege: bool) -> Result {
    privilege.then_some(()).ok_or_else(StanzaError::forbidden)
}
