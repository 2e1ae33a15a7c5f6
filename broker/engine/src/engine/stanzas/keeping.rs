//! Rows for deliveries that are already in flight without one.

use crate::engine::session::{Item, QueueRow, WAITING, queue_key};
use crate::engine::{Engine, Io, SessionIndex, Transaction};
use crate::link::Origin;

impl Engine {
    /// Writes the row of a session's oldest delivery that needs one, and returns the size of its stanza.
    pub(in crate::engine) fn keep_delivery(&mut self, index: SessionIndex, io: &mut Io<'_>) -> Option<usize> {
        let session = self.sessions.get(index)?;
        let queued = session.outbound.unreleased().find(|it| it.is_safe_without_row())?;
        let (seq, size) = (queued.delivery.seq, queued.delivery.stanza.size());
        let mut transaction = Transaction::of(&session.full.bare());
        self.keep_in_row(&mut transaction, index, seq, io)?;
        self.finish(transaction, io);
        Some(size)
    }

    /// Prepares a row for the stanza of `origin`: writes the rows of its sender's earlier stanzas that the session's edge
    /// may not have yet. Without them, a new leader would deliver that row before the sender repeats the earlier ones.
    pub(super) fn keep_earlier(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        origin: Origin,
        io: &mut Io<'_>,
    ) {
        // The edge of a lone node loses nothing on its way.
        let Some(session) = self.sessions.get(index).filter(|_| !self.alone) else {
            return;
        };
        let earlier = session.outbound.unreceived().filter(|it| it.is_safe_without_row());
        let earlier = earlier.filter(|it| it.delivery.origin.precedes(origin));
        for seq in Vec::from_iter(earlier.map(|it| it.delivery.seq)) {
            self.keep_in_row(transaction, index, seq, io);
        }
    }

    /// Writes the row of a delivery. A sender that waits for the delivery is answered after the commit.
    fn keep_in_row(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        seq: u64,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let session = self.sessions.get_mut(index)?;
        let (full, has_waited) = (&session.full, session.outbound.has_waited());
        let queued = session.outbound.numbered(seq)?;
        // A next leader reads the waiting rows last, and must not find this row before them.
        let order = if has_waited {
            WAITING | queued.delivery.at.0
        } else {
            seq
        };
        let (key, item) = (queue_key(full, session.id, order), Item::of(&queued.delivery, full));
        transaction.put(key.clone(), &QueueRow::new(&item, session.managed.is_some()));
        queued.row = Some(key);
        if let Some(receipt) = queued.receipt.take() {
            self.safe_in_row(transaction, index, receipt, 0, io);
        }
        Some(())
    }
}
