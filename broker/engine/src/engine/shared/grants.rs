//! Topics that contracts grant, in every shard: the trust provider sends each change, and the access rules read the copy.

use std::sync::Arc;

use crate::engine::{Engine, Io, Transaction};
use crate::link::trust::{Change, TopicsChange};
use crate::policy::GrantedLevels;
use crate::rows::{EvaluationRows, damaged_row};
use heronry_rows::RowsError;

impl Engine {
    /// Reads which grants there are at the start of a term.
    pub(crate) fn load_grants(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let key = GrantedLevels::key(self.own_slot());
        let levels = prost::Message::decode(io.rows.row(&key)?.unwrap_or_default());
        self.note_grants(levels.map_err(|_| damaged_row(&key))?);
        Ok(())
    }

    /// Takes a change that a provider has sent.
    pub fn grants_arrive(&mut self, transaction: &mut Transaction, change: &TopicsChange, io: &mut Io<'_>) {
        if !change.filters.is_empty() && change.change() != Change::Take {
            self.widen(transaction, &change.grantor, io);
        }
        let before = self.rows(io);
        let mut rows = EvaluationRows::new(&before);
        // A row that cannot be read is logged, and grants nothing.
        let levels = change.apply(&mut rows, self.own_slot());
        transaction.writes.extend(rows.into_last_writes());
        self.note_owner_change();
        if let Ok(levels) = levels {
            self.note_grants(levels);
        }
    }

    fn note_grants(&mut self, levels: GrantedLevels) {
        let bits = if self.config.trust.enabled { levels.bits } else { 0 };
        if self.config.policies.granted_levels != bits {
            Arc::make_mut(&mut self.config).policies.granted_levels = bits;
        }
    }
}
