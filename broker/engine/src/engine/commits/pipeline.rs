//! Commit pipeline: batches in flight, and the effects that wait for them.
//!
//! A batch gets the next number when it is evaluated. An entity's effects wait until all its batches so far are
//! committed, even if the stanza that caused them wrote nothing (docs/reference/design.md §4.3). Otherwise a reply could report a
//! state that a failure undoes.

use std::collections::BTreeMap;

use hashbrown::HashMap;

/// The number of a batch in the current term, from 1. Zero is "none".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchNo(pub u64);

/// Numbers batches and holds effects of type `E` back.
#[derive(Debug)]
pub struct Pipeline<E> {
    evaluated: BatchNo,
    committed: BatchNo,
    /// The newest batch that is to be proposed without delay.
    pub(crate) urgent: BatchNo,
    held: BTreeMap<BatchNo, Vec<E>>,
    /// The newest batch of each entity that has one in flight, by its name: an account's bare JID, or a pubsub node's
    /// address.
    busy: HashMap<Box<str>, BatchNo>,
}

impl<E> Pipeline<E> {
    pub(crate) fn new() -> Self {
        Self {
            evaluated: BatchNo(0),
            committed: BatchNo(0),
            urgent: BatchNo(0),
            held: BTreeMap::new(),
            busy: HashMap::new(),
        }
    }

    /// The number the next batch will have.
    pub(crate) fn upcoming(&self) -> BatchNo {
        BatchNo(self.evaluated.0 + 1)
    }

    /// Takes the upcoming number for a batch of `entity`; `None` is the shard itself.
    pub(crate) fn evaluated(&mut self, entity: Option<&str>) -> BatchNo {
        self.evaluated = self.upcoming();
        self.urgent = self.evaluated;
        if let Some(entity) = entity {
            self.busy.insert(entity.into(), self.evaluated);
        }
        self.evaluated
    }

    /// Notes that the upcoming batch, which belongs to another entity or to the shard, also changes `entity`.
    pub(crate) fn will_write(&mut self, entity: &str) {
        let upcoming = self.upcoming();
        self.busy.insert(entity.into(), upcoming);
    }

    /// The batch that effects of `entity` must wait for; zero when there is none. The shard itself waits for
    /// everything.
    pub fn waits_for(&self, entity: Option<&str>) -> BatchNo {
        match entity {
            None => self.evaluated,
            Some(_) if self.busy.is_empty() => BatchNo(0),
            Some(entity) => self.busy.get(entity).copied().unwrap_or_default(),
        }
    }

    /// How many batches are in flight.
    pub(crate) fn uncommitted(&self) -> u64 {
        self.evaluated.0.saturating_sub(self.committed.0)
    }

    /// Whether effects that wait for `batch` may leave.
    pub fn is_committed(&self, batch: BatchNo) -> bool {
        batch <= self.committed
    }

    /// Keeps `effect` until `batch` is committed.
    pub(crate) fn hold(&mut self, batch: BatchNo, effect: E) {
        self.urgent = self.urgent.max(batch);
        self.held.entry(batch).or_default().push(effect);
    }

    /// The held effects, in order.
    pub(crate) fn held(&self) -> impl DoubleEndedIterator<Item = &E> {
        self.held.values().flatten()
    }

    /// Notes that all batches up to `batch` are durable, and returns the effects that waited for them, in order.
    pub(crate) fn committed(&mut self, batch: BatchNo) -> Vec<E> {
        self.committed = self.committed.max(batch);
        let later = self.held.split_off(&BatchNo(batch.0 + 1));
        let released = std::mem::replace(&mut self.held, later);
        self.busy.retain(|_, newest| *newest > batch);
        released.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_effect_waits_for_every_earlier_batch_of_its_entity() {
        let (juliet, romeo) = ("juliet@example.org", "romeo@example.org");
        let mut pipeline = Pipeline::new();
        let first = pipeline.evaluated(Some(juliet));
        let second = pipeline.evaluated(Some(romeo));
        pipeline.hold(first, "juliet's reply");
        pipeline.hold(second, "romeo's reply");
        pipeline.hold(
            pipeline.waits_for(Some(juliet)),
            "juliet's next reply, which wrote nothing",
        );

        assert_eq!(
            pipeline.committed(first),
            ["juliet's reply", "juliet's next reply, which wrote nothing"]
        );
        assert_eq!(pipeline.waits_for(Some(juliet)), BatchNo(0));
        assert_eq!(pipeline.waits_for(Some(romeo)), second);
        assert_eq!(pipeline.committed(second), ["romeo's reply"]);
    }

    #[test]
    fn a_commit_of_several_batches_releases_in_order() {
        let juliet = "juliet@example.org";
        let mut pipeline = Pipeline::new();
        for reply in 1..=3 {
            let batch = pipeline.evaluated(Some(juliet));
            pipeline.hold(batch, reply);
        }
        assert_eq!(pipeline.committed(BatchNo(2)), [1, 2]);
        assert_eq!(pipeline.committed(BatchNo(3)), [3]);
    }
}
