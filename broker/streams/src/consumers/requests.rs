//! Requests about consumers that are answered: those of sinks, of operators, of retention, and of sessions.

use super::super::StreamsService;
use super::super::checks::quoted;
use super::cursor::Cursor;
use super::ledger::Holder;
use super::settling::Settled;
use super::{CursorId, to_member};
use heronry_broker_engine::engine::streams::{Part, PartId};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::streams::{
    Answer, Change, Commit, Consumer, ConsumerFigures, MemberBody, Refusal, RefusalKind, Settlement,
};
use heronry_broker_engine::policy::Subject;
use heronry_rows::RowsError;

/// Dead letters of one [`Commit`]. Beyond: it moves the sink that far, and is to be repeated.
const REJECTED_MAX: usize = 1000;

impl StreamsService<'_> {
    /// A member is the first to use a consumer. It hears of the catalog's change like all others, also if another
    /// account has been faster.
    pub(super) fn make_consumer(&mut self, holder: Holder, consumer: Consumer, io: &mut Io<'_>) {
        let domain = Subject::at(&consumer.account, None).domain().to_owned();
        if self
            .engine
            .catalogs()
            .consumer(&domain, &consumer.stream, &consumer.name)
            .is_some()
        {
            return;
        }
        let mut transaction = Transaction::of_shard();
        if let Err(refusal) = self.change(&mut transaction, &domain, Change::PutConsumer(consumer).into(), io) {
            transaction.cause(to_member(holder, (0, 0), MemberBody::Ended(refusal)));
        }
        self.engine.finish(transaction, io);
    }

    /// Settles records, and answers when that is committed. Nothing is left to settle of a consumer that is gone.
    pub(super) fn request_settles(
        &mut self,
        asker: Holder,
        id: CursorId,
        settlement: &Settlement,
        io: &mut Io<'_>,
    ) -> Result<(), RowsError> {
        let mut settled = Settled::default();
        if let Some(cursor) = self.cursor(id, io)? {
            cursor.settle(None, settlement, io.elapsed, &mut settled);
        }
        self.give_up_next(id, settlement.records.len(), io)?;
        self.serve(id, &settled, true, io);
        let mut transaction = Transaction::of_shard();
        transaction.cause(to_member(asker, id, MemberBody::Settled(())));
        self.engine.finish(transaction, io);
        Ok(())
    }

    /// A cursor that has caught up with retention, and its part.
    pub(super) fn current(&mut self, id: CursorId, io: &Io<'_>) -> Result<Option<(&mut Cursor, Part)>, RowsError> {
        let part = self.cursor(id, io)?.map(|cursor| cursor.part);
        let part = part.and_then(|part| self.engine.parts().get(part).cloned());
        let consumers = &mut self.streams.consumers;
        let Some((cursor, part)) = consumers.cursors.get_mut(&id).zip(part) else {
            return Ok(None);
        };
        cursor.catch_up(&part, io.rows)?;
        consumers.busy.extend(cursor.is_dirty.then_some(id));
        Ok(Some((cursor, part)))
    }

    /// The time up to which a consumer's row says that it is done with a part.
    pub(crate) fn written_position(&mut self, part: PartId, of: &Consumer, io: &Io<'_>) -> u64 {
        let cursor = self.current((of.id, part.part), io).ok().flatten();
        cursor.map_or(0, |(cursor, _)| cursor.saved)
    }

    /// The figures of all consumers of a part.
    pub(crate) fn consumer_figures(&mut self, id: PartId, io: &Io<'_>) -> Vec<ConsumerFigures> {
        let (catalogs, part) = (self.engine.catalogs(), self.engine.parts().get(id));
        let definition = part.and_then(|part| catalogs.definition(&part.domain, &part.stream));
        let consumers = definition
            .into_iter()
            .flat_map(|definition| definition.consumers.values());
        let consumers = Vec::from_iter(consumers.map(|consumer| consumer.id));
        let figures = |consumer| {
            let (cursor, part) = self.current((consumer, id.part), io).ok()??;
            cursor.figures(&part, io.rows).ok()
        };
        consumers.into_iter().filter_map(figures).collect()
    }

    /// Moves a sink's position in the transaction, which is answered when it is committed. `None`: it is to be repeated.
    pub(crate) fn commit(
        &mut self,
        transaction: &mut Transaction,
        domain: &str,
        commit: &Commit,
        io: &mut Io<'_>,
    ) -> Option<Answer> {
        let (name, id) = (quoted(&commit.consumer.name), (commit.id, commit.part));
        let sink = self
            .engine
            .catalogs()
            .consumer(domain, &commit.consumer.stream, &commit.consumer.name);
        let refuse = |kind, sentence: String| Some(Answer::from(Refusal::new(kind, sentence)));
        match sink.filter(|consumer| consumer.is_sink) {
            // The first shard may have told the sink's runner before this shard.
            Some(sink) if sink.id < commit.id => return None,
            Some(sink) if sink.id > commit.id => {
                return refuse(RefusalKind::Conflict, format!("the sink {name} was moved"));
            }
            Some(_) => {}
            None => return refuse(RefusalKind::NotFound, format!("there is no sink {name}")),
        }
        let (cursor, part) = self.current(id, io).ok()??;
        let open = cursor.through.at + 1..=commit.through.min(part.committed.at);
        let mut rejected = Vec::from_iter(commit.rejected.iter().filter(|it| open.contains(&it.at)).cloned());
        let is_whole = rejected.len() <= REJECTED_MAX;
        rejected.sort_by_key(|rejected| rejected.at);
        rejected.truncate(REJECTED_MAX);
        self.give_up(id, rejected, io).ok().filter(|()| is_whole)?;
        let (cursor, part) = self.current(id, io).ok()??;
        if commit.through > cursor.through.at {
            cursor.pass_over(part.mark_at(io.rows, commit.through).ok()?, false);
            cursor.counts.skipped += commit.skipped;
            self.save(transaction, id);
        }
        Some(Answer::default())
    }
}
