//! Erasure in topics: the items and retained values of an account or of some topics, and the nodes that this leaves empty
//! (`docs/decisions/0062-erasure.md`).

use super::rows::{RetainedRow, retained_key};
use crate::rows::items_prefix;
use crate::{Evaluation, ItemRow, Node, NodeRow, PubsubService, leftovers_prefix};
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::erasure::{Erasing, Erasure, Step};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{Publish, account_of};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::{Table, key};
use heronry_broker_engine::topic_index::unqualified;
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::payload::Payload;

/// Rows that are read at once, and how often in one slice.
const ROWS: usize = 32;
const READS: usize = 64;

/// A slice also ends when it has found so many rows, or has read so many bytes.
const FOUND_MAX: usize = 64;
const BYTES_MAX: usize = 2 << 20;

type Result<T> = std::result::Result<T, StanzaError>;

impl PubsubService<'_> {
    /// Answers a step of an erasure, and returns whether it is one of this service.
    pub(super) fn erase(&mut self, ticket: u64, request: &Erasing, io: &mut Io<'_>) -> bool {
        let service = self.engine.config().pubsub_service_of(request.erasure.domain());
        let scope = service.unwrap_or_default() + "/";
        let found = match request.step() {
            Step::Await => self.await_removal(request, io),
            Step::Items | Step::Retained | Step::Topics if request.keys.is_empty() => {
                self.search_topics(ticket, request, &scope, io);
                return true;
            }
            Step::Items | Step::Retained | Step::Topics => {
                let erased = request
                    .keys
                    .iter()
                    .try_for_each(|key| self.erase_row(&request.erasure, key, io));
                erased.map(|()| Browsed::default())
            }
            _ => return false,
        };
        self.engine.answer_browse(Transaction::of_shard(), ticket, found, io);
        true
    }

    /// The cursor is the time of the first request: later leftovers are not waited for.
    fn await_removal(&mut self, request: &Erasing, io: &Io<'_>) -> Result<Browsed> {
        let since = match request.from.is_empty() {
            true => Key::copy_from_slice(&self.engine.stamp(io).0.to_be_bytes()),
            false => request.from.clone(),
        };
        let (prefix, account) = (leftovers_prefix(self.engine.own_slot()), &request.erasure.account);
        let oldest = self.engine.rows(io).scan(&prefix, &prefix, 1).map_err(unreadable)?;
        let mut parked = self.pubsub.topics.parked.values().flatten();
        let waits = self.engine.is_departing(account)
            || oldest.first().is_some_and(|(key, _)| key[prefix.len()..] < since[..])
            || parked.any(|it| account_of(&it.publish.publisher) == account);
        Ok(Browsed {
            next: waits.then_some(since),
            ..Browsed::default()
        })
    }

    /// `scope` is what the qualified topics of the domain begin with. The cursor is the first key to look at.
    fn search_topics(&mut self, ticket: u64, request: &Erasing, scope: &str, io: &mut Io<'_>) {
        let (erasure, mut from) = (request.erasure.clone(), request.from.clone());
        if request.step() == Step::Items && from.is_empty() {
            self.pubsub.topics.cache.drop_unstored(|it: &Publish| {
                it.topic.starts_with(scope) && erasure.takes(&it.publisher, &it.message.topic, || it.message.clone())
            });
        }
        let slots = self.engine.config().map.slots_of(self.engine.id());
        let in_slots = |table| slots.map(|slot| key(slot, table, &[scope.as_bytes()])).collect();
        let mut prefixes: Vec<Key> = match request.step() {
            Step::Items => in_slots(Table::PubsubItem),
            Step::Topics => in_slots(Table::PubsubNode),
            _ => vec![retained_key(self.engine.own_slot(), scope)],
        };
        prefixes.retain(|prefix| from.starts_with(prefix) || from < *prefix);
        prefixes.reverse();
        self.engine
            .browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
                let (mut reads, mut bytes) = (0, 0);
                while let Some(prefix) = prefixes.last() {
                    from = from.clone().max(prefix.clone());
                    if reads == READS || bytes >= BYTES_MAX || found.replies.len() >= FOUND_MAX {
                        found.next = Some(from.clone());
                        break;
                    }
                    let page = rows.scan(prefix, &from, ROWS).map_err(unreadable)?;
                    match page.get(ROWS - 1) {
                        Some((last, _)) => from = [&last[..], &[0]].concat().into(),
                        None => prefixes.truncate(prefixes.len() - 1),
                    }
                    reads += 1;
                    for (key, row) in page {
                        bytes += row.len();
                        if let Some(publisher) = publisher_if_taken(&erasure, &key, row)? {
                            erasure.note_source(&publisher, unqualified(entity_in(&key)?), found);
                            found.replies.push(key);
                        }
                    }
                }
                Ok(true)
            });
    }

    /// Erases a row that a search has found, unless another value has replaced it since.
    fn erase_row(&mut self, erasure: &Erasure, key: &Key, io: &mut Io<'_>) -> Result<()> {
        let row = self.engine.rows(io).row(key).map_err(unreadable)?;
        if row
            .map_or(Ok(None), |row| publisher_if_taken(erasure, key, row))?
            .is_none()
        {
            return Ok(());
        }
        let address = NodeAddress::of_entity(entity_in(key)?).ok_or_else(StanzaError::bad_request)?;
        let (mut transaction, origin) = (Transaction::of_node(&address), Jid::from(&address.service));
        let failure = "a value of a topic cannot be erased";
        let erased = self.change_node(&mut transaction, &address, &origin, failure, io, |cx| {
            cx.erase(erasure, key)
        });
        self.engine.finish(transaction, io);
        erased.ok_or_else(StanzaError::internal_server_error)
    }
}

impl Evaluation<'_> {
    fn erase(&mut self, erasure: &Erasure, key: &Key) -> Result<()> {
        let row = self.rows.read::<NodeRow>(&crate::rows::node_key(self.address))?;
        if row.is_none_or(|row| row.moved.is_some()) {
            self.rows.delete(key.clone());
            return Ok(());
        }
        let mut node = self.node()?;
        if let Some(before) = erasure.before
            && self.made_at(&node, key)? >= before
        {
            return Ok(());
        }
        match Table::of_key(key) {
            Some(Table::PubsubNode) => return self.erase_node(&mut node, &erasure.account),
            Some(Table::MqttRetained) => self.drop_retained(),
            _ => self.erase_item(&mut node, key)?,
        }
        self.put_state_if_needed(&mut node)
    }

    /// The time of the node, the retained value or the item with this key.
    fn made_at(&self, node: &Node, key: &Key) -> Result<u64> {
        Ok(match Table::of_key(key) {
            Some(Table::PubsubNode) => node.incarnation(),
            Some(Table::MqttRetained) => self.retained_row()?.map_or(0, |row| row.item.at),
            _ => self.rows.read::<ItemRow>(key)?.map_or(0, |item| item.at),
        })
    }

    fn erase_item(&mut self, node: &mut Node, key: &Key) -> Result<()> {
        let prefix = items_prefix(self.address, node.incarnation(), node.state.generation);
        let Some((id, item)) = key.strip_prefix(&prefix[..]).zip(self.rows.read::<ItemRow>(key)?) else {
            // It is left over from a purge.
            self.rows.delete(key.clone());
            return Ok(());
        };
        let id = std::str::from_utf8(id).map_err(unreadable)?;
        self.drop_item(node, id, &item);
        if let Some(target) = self.target() {
            self.attachments_changed(node, &target, &item.payload, "");
        }
        if node.config.notify_retract {
            self.notify_retracted(node, &[id.to_owned()]);
        }
        Ok(())
    }

    /// The name of a topic may say as much as its values. One that others use or have configured stays.
    fn erase_node(&mut self, node: &mut Node, account: &str) -> Result<()> {
        let is_empty = node.state.items + node.state.subscriptions == 0 && self.retained_row()?.is_none();
        if is_empty && node.is_unconfigured() {
            return self.remove_node(node, None);
        }
        if node.row.creator == account && !node.row.owners.contains(&node.row.creator) {
            node.row.creator = self.address.service.to_string();
            self.put_node(node);
        }
        Ok(())
    }
}

/// The publisher of an item or a retained value, or the creator of a node, if an erasure concerns that row.
fn publisher_if_taken(erasure: &Erasure, key: &Key, row: Value) -> Result<Option<String>> {
    let topic = unqualified(entity_in(key)?);
    let (item, message) = match Table::of_key(key) {
        Some(Table::PubsubNode) => {
            let creator = decode::<NodeRow>(row)?.creator;
            return Ok((erasure.takes_topic(topic) || creator == erasure.account).then_some(creator));
        }
        Some(Table::MqttRetained) => decode::<RetainedRow>(row).map(|row| (row.item, row.message))?,
        _ => (decode::<ItemRow>(row)?, None),
    };
    let of_item = || Message::of_payload(topic, Payload::from_xml(&item.payload));
    let is_taken = erasure.takes(&item.publisher, topic, || message.unwrap_or_else(of_item));
    Ok(is_taken.then_some(item.publisher))
}

/// The qualified topic in the key of such a row.
fn entity_in(key: &[u8]) -> Result<&str> {
    let name = key.get(3..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    std::str::from_utf8(name.unwrap_or_default()).map_err(unreadable)
}
