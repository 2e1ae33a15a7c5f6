//! Consumers in the parts of a shard.

use super::StreamsService;
use crate::engine::streams::PartId;
use crate::engine::{Io, Transaction};
use crate::link::streams::{Answer, Commit, Consumer, ConsumerFigures, Stream};

/// A leader's state of consumers. A restore writes their rows without telling it.
#[derive(Debug, Default)]
pub(crate) struct Consumers {}

impl StreamsService<'_> {
    /// A consumer has been made, changed, moved or removed in this shard's catalog, by this transaction. The stream and
    /// its parts are still there, also if they are removed next.
    pub(super) fn consumer_changed(
        &mut self,
        _: &mut Transaction,
        (_domain, _stream): (&str, &Stream),
        (_former, _new): (Option<&Consumer>, Option<&Consumer>),
        _: &mut Io<'_>,
    ) {
    }

    /// A part that was [awaited](crate::engine::streams::Parts::await_records) has committed records.
    pub(super) fn feed_consumers(&mut self, _: PartId, _: &mut Io<'_>) {}

    /// The time up to which a consumer's row says that it is done with a part.
    pub(super) fn written_position(&mut self, _: PartId, _: &Consumer, _: &Io<'_>) -> u64 {
        0
    }

    /// The figures of all consumers of a part.
    pub(super) fn consumer_figures(&mut self, _: PartId, _: &Io<'_>) -> Vec<ConsumerFigures> {
        Vec::new()
    }

    /// Moves a sink's position in the transaction, which is answered when it is committed. `None`: rows cannot be read.
    pub(super) fn commit(&mut self, _: &mut Transaction, _domain: &str, _: &Commit, _: &mut Io<'_>) -> Option<Answer> {
        None
    }
}
