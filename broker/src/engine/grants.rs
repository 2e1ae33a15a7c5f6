//! Topics that contracts grant, in every shard: the trust provider sends each change, and the access rules read the copy.

use std::sync::Arc;

use super::{Engine, Io, Transaction, owners};
use crate::link::trust::TopicsChange;
use crate::policy::GrantedLevels;
use crate::rows::{EvaluationRows, damaged_row};
use heronry_rows::RowsError;

/// Reads which grants there are at the start of a term.
pub(super) fn load(engine: &mut Engine, io: &Io<'_>) -> Result<(), RowsError> {
    let key = GrantedLevels::key(engine.own_slot());
    let levels = prost::Message::decode(io.rows.row(&key)?.unwrap_or_default());
    note(engine, levels.map_err(|_| damaged_row(&key))?);
    Ok(())
}

/// Takes a change that a provider has sent.
pub(crate) fn arrive(engine: &mut Engine, transaction: &mut Transaction, change: &TopicsChange, io: &Io<'_>) {
    let before = engine.rows(io);
    let mut rows = EvaluationRows::new(&before);
    // A row that cannot be read is logged, and grants nothing.
    let levels = change.apply(&mut rows, engine.own_slot());
    transaction.writes.extend(rows.into_last_writes());
    owners::note_change(engine);
    if let Ok(levels) = levels {
        note(engine, levels);
    }
}

fn note(engine: &mut Engine, levels: GrantedLevels) {
    let bits = if engine.config.trust.enabled { levels.bits } else { 0 };
    if engine.config.policies.granted_levels != bits {
        Arc::make_mut(&mut engine.config).policies.granted_levels = bits;
    }
}
