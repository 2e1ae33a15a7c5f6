//! Windows of an aggregator: a row for each window and group, ordered by the window's end.
//!
//! A sample belongs to the window in which its source committed it. A published window is kept for [`LATENESS_MAX`]: a
//! sample that a failover has held up opens it again, and its item is published again under the same id.

use super::item::{self, Member};
use super::reduction::{Function, Reduction};
use super::samples::samples;
use crate::{Evaluation, Node, of_node};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::notice::DEPTH_MAX;
use heronry_broker_engine::link::pubsub::notice::Event;
use heronry_broker_engine::link::pubsub::notice::Provenance;
use heronry_broker_engine::rows::decode;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xml::Element;

const SECOND: u64 = 1_000_000;

/// How long after its end a window is published: samples from other shards are under way. In microseconds.
const DELAY: u64 = SECOND / 4;

/// How long after its end a window takes samples. Later ones count in the current window. In microseconds.
const LATENESS_MAX: u64 = 60 * SECOND;

/// Rows that are published or deleted in one transaction.
const ROWS_PER_TRANSACTION: usize = 64;

/// The value of `heronry#aggregate_by` that makes each source a group.
const BY_SOURCE: &str = "#node";

/// The group of the samples for whose own group there is no room.
const OVERFLOW: &str = "#other";

/// The first part of a row's key. The numbers are on disk.
#[derive(Clone, Copy)]
enum Phase {
    /// It has samples that are not published. The rows of running totals stay here, with 0 as their end.
    Open = 0,
    Published = 1,
}

impl Evaluation<'_> {
    /// Adds the items of a source's notification to their window.
    pub(crate) fn aggregate(&mut self, node: &mut Node, event: &Event) -> Result<(), StanzaError> {
        let (Ok(notification), Some(provenance)) = (event.stanza.payload_element(), &event.provenance) else {
            return Ok(());
        };
        let items = notification
            .child("items", NS_EVENT)
            .into_iter()
            .flat_map(Element::children);
        let items: Vec<&Element> = items.filter(|item| item.is("item", NS_EVENT)).collect();
        // Nodes that were associated at the same moment may form a cycle.
        if items.is_empty() || provenance.totals > DEPTH_MAX {
            return Ok(());
        }
        let end = self.window_end(node, provenance.at);
        let mut group = group_of(&node.config.aggregate_by, event, provenance);
        if node.state.open_windows >= self.limits().aggregates_per_node_max
            && self
                .rows
                .read_bytes(&self.window_key(node, Phase::Open, end, group))?
                .is_none()
        {
            group = OVERFLOW;
        }
        let key = self.window_key(node, Phase::Open, end, group);
        let open: Option<Reduction> = self.rows.read(&key)?;
        let opens = open.is_none();
        let mut reduction = match open {
            Some(open) => open,
            None => self
                .rows
                .read(&self.window_key(node, Phase::Published, end, group))?
                .unwrap_or_default(),
        };
        let label = self.default_label(node);
        if is_of_former_label(&reduction, &label) {
            reduction = Reduction::default();
        }
        reduction.label = label;

        let for_percentiles = functions(node).any(|(_, function)| matches!(function, Function::Percentile(_)));
        let source = NodeAddress::new(self.address.service.clone(), event.origin.node.clone());
        let reader = self.config.reader(source.entity());
        for item in items {
            let found = item
                .children()
                .next()
                .map(|payload| samples(reader, payload, &node.config.aggregate_field))
                .unwrap_or_default();
            reduction.skipped += u64::from(found.is_empty());
            found
                .into_iter()
                .for_each(|sample| reduction.add(sample, provenance.at, for_percentiles));
        }
        self.rows.put(key, &reduction);
        node.state.open_windows += u64::from(opens);
        if end == 0 {
            self.totals = provenance.totals + 1;
            self.publish_window(node, end, group, &reduction)?;
        }
        if opens || node.config.item_expire > 0 {
            self.expire_later(node)?;
        }
        Ok(())
    }

    /// Publishes the windows that have ended, and deletes those that take no more samples.
    pub(crate) fn close_windows(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        for (phase, wait) in waits(node) {
            let prefix = self.windows_prefix(node, phase as u8);
            for (key, row) in self.rows.scan(&prefix, &prefix, ROWS_PER_TRANSACTION)? {
                let (end, group) = window_of(&key, &prefix)?;
                if end.saturating_add(wait) > self.now.0 {
                    break;
                }
                if matches!(phase, Phase::Open) {
                    node.state.open_windows = node.state.open_windows.saturating_sub(1);
                    self.publish_window(node, end, group, &decode(row.clone())?)?;
                    self.rows
                        .put_bytes(self.window_key(node, Phase::Published, end, group), row);
                }
                self.rows.delete(key);
            }
        }
        Ok(())
    }

    /// When [`Self::close_windows`] has something to do next.
    pub(crate) fn next_window_deadline(&self, node: &Node) -> Result<Option<u64>, StanzaError> {
        let mut deadlines = Vec::new();
        for (phase, wait) in waits(node) {
            let prefix = self.windows_prefix(node, phase as u8);
            if let Some((key, _)) = self.rows.scan(&prefix, &prefix, 1)?.pop() {
                deadlines.push(window_of(&key, &prefix)?.0.saturating_add(wait));
            }
        }
        Ok(deadlines.into_iter().min())
    }

    /// Deletes all windows of an aggregator.
    pub(crate) fn drop_windows(&mut self, node: &mut Node) {
        let [first, end] = [u8::MIN, u8::MAX].map(|phase| self.windows_prefix(node, phase));
        self.rows.write(heronry_rows::Write::DeleteRange(first, end));
        node.state.open_windows = 0;
    }

    /// The end of the window for a sample of this time; 0 for a running total.
    fn window_end(&self, node: &Node, at: u64) -> u64 {
        let length = u64::from(node.config.aggregate_window) * SECOND;
        let end_after = |at: u64| at.saturating_add(1).checked_next_multiple_of(length).unwrap_or(0);
        match end_after(at) {
            end if end.saturating_add(LATENESS_MAX) > self.now.0 => end,
            _ => end_after(self.now.0),
        }
    }

    fn publish_window(
        &mut self,
        node: &mut Node,
        end: u64,
        group: &str,
        reduction: &Reduction,
    ) -> Result<(), StanzaError> {
        if is_of_former_label(reduction, &self.default_label(node)) {
            return Ok(());
        }
        let (mut id, mut members) = ("total".to_owned(), Vec::new());
        if end > 0 {
            id = date_time(end.saturating_sub(u64::from(node.config.aggregate_window) * SECOND));
            members.extend([
                ("start", Member::Text(id.clone())),
                ("end", Member::Text(date_time(end))),
            ]);
        }
        if !group.is_empty() {
            id = format!("{id}/{group}");
            members.push(("group", Member::Text(group.to_owned())));
        }
        let values = functions(node).filter_map(|(name, function)| Some((name, reduction.value(function)?)));
        members.extend(values.map(|(name, value)| (name, Member::Literal(value.to_string()))));
        if reduction.skipped > 0 {
            members.push(("skipped", Member::Literal(reduction.skipped.to_string())));
        }
        if reduction.is_rounded() {
            members.push(("rounded", Member::Literal(true.to_string())));
        }
        let mut payload = String::new();
        item::payload(node.config.aggregate_format(), members).write_str(&mut payload, "");
        self.put_own_item(node, &id, &payload)
    }

    fn windows_prefix(&self, node: &Node, phase: u8) -> Key {
        of_node(
            Table::PubsubAggregate,
            self.address,
            &[&node.incarnation().to_be_bytes()[..], &[phase]].concat(),
        )
    }

    fn window_key(&self, node: &Node, phase: Phase, end: u64, group: &str) -> Key {
        [
            &self.windows_prefix(node, phase as u8)[..],
            &end.to_be_bytes(),
            group.as_bytes(),
        ]
        .concat()
        .into()
    }
}

/// How long after their end the rows of each phase leave it; nothing for a node without windows.
fn waits(node: &Node) -> impl Iterator<Item = (Phase, u64)> + use<> {
    let has_windows = node.config.is_aggregator() && node.config.aggregate_window > 0;
    [(Phase::Open, DELAY), (Phase::Published, LATENESS_MAX)]
        .into_iter()
        .filter(move |_| has_windows)
}

/// Whether the policy has changed the node's default label since these samples came, which may be above the new one.
fn is_of_former_label(reduction: &Reduction, label: &str) -> bool {
    !reduction.label.is_empty() && reduction.label != label
}

fn functions(node: &Node) -> impl Iterator<Item = (&str, Function)> {
    node.config
        .aggregate
        .iter()
        .filter_map(|name| Some((name.as_str(), Function::named(name)?)))
}

/// The group of a source; empty when it has no tag with the key `by`.
fn group_of<'a>(by: &str, event: &'a Event, provenance: &'a Provenance) -> &'a str {
    match by {
        "" => "",
        BY_SOURCE => event.origin.node.as_str(),
        key => provenance
            .tags
            .iter()
            .find_map(|tag| tag.strip_prefix(key)?.strip_prefix('='))
            .unwrap_or_default(),
    }
}

/// The end and the group in a key.
fn window_of<'a>(key: &'a [u8], prefix: &[u8]) -> Result<(u64, &'a str), StanzaError> {
    let read = || {
        let (end, group) = key.get(prefix.len()..)?.split_first_chunk()?;
        Some((u64::from_be_bytes(*end), std::str::from_utf8(group).ok()?))
    };
    read().ok_or_else(StanzaError::internal_server_error)
}
