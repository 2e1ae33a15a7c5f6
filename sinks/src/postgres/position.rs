//! The position of a sink in its database: a row of `heronry_positions`, which changes in the transaction of the records.

use std::{collections::BTreeMap, fmt::Write as _};

use serde::{Deserialize, Serialize};
use tokio_postgres::types::Type as Sql;

use super::{
    connection::Connection,
    table::{self, Name},
};
use crate::{Context, Position, Problem, Rejected, Type};

const DEFINITION: &str = "stream_id bigint, sink text, table_name text, domain text not null, stream text not null, \
    turn bigint not null, state text not null, primary key (stream_id, sink, table_name)";

const KEY: &str = "stream_id = $1 and sink = $2 and table_name = $3";

/// What the database keeps about a sink.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    /// [`Context::generation`].
    pub(super) generation: u64,
    /// [`Context::version`].
    pub(super) version: u64,
    /// The records up to here are rows, or were rejected.
    pub(super) position: Position,
    /// The records that the last transaction has rejected, of which the cluster may not know yet.
    pub(super) rejected: Vec<Rejected>,
    /// A record up to this time may be in the table from before a seek or a removal.
    pub(super) known_until: u64,
    /// See [`Target::restored_to`](crate::Target::restored_to).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) restored_to: Option<Position>,
    /// The types of the columns under these settings.
    pub(super) types: BTreeMap<String, Type>,
    /// The [layout](table::layout) with which rows were last written.
    pub(super) layout: i32,
    /// [`Context::stream_id`], which all [copies](super::copies) share.
    pub(super) original: u64,
    /// When rows were last written, in microseconds since the Unix epoch.
    pub(super) written_at: u64,
}

/// A runner's hold on the row.
pub(super) struct Claim {
    positions: String,
    key: (i64, String, String),
    /// The transaction that has last written the row. A write needs it to be the same, so a runner never goes on from
    /// a position that another runner or a restore has replaced.
    turn: i64,
}

impl State {
    /// Goes back to what a database has that is restored to a time before the last seek or retry. It has lost the
    /// records in between too.
    pub(super) fn follow_restore(&mut self, restored: Option<&Self>) {
        self.restored_to = Some(restored.map(|it| it.position.clone()).unwrap_or_default());
        let Some(restored) = restored else { return };
        for (part, at) in &mut self.position {
            *at = restored.position.get(part).map_or(0, |kept| (*kept).min(*at));
        }
    }
}

impl Claim {
    /// Locks the row, which waits for a commit that is under way, and reads it. It has no state at first.
    pub(super) async fn take(
        connection: &Connection,
        name: &Name,
        context: &Context,
        copy: u64,
    ) -> Result<(Self, Option<State>), Problem> {
        let positions = format!("{}heronry_positions", name.schema);
        // `if not exists` would need the right to create tables.
        if !table::exists(connection, &positions).await? {
            let made = connection
                .run(&format!("create table {positions} ({DEFINITION})"))
                .await;
            made.map_err(|why| Problem(format!("the table {positions} is missing, and cannot be made: {why}")))?;
        }
        let key = (copy.cast_signed(), context.sink.clone(), name.whole.clone());
        let statement = format!(
            "insert into {positions} (stream_id, sink, table_name, domain, stream, turn, state) \
             values ($1, $2, $3, $4, $5, txid_current(), '') \
             on conflict (stream_id, sink, table_name) do update set turn = excluded.turn returning turn, state"
        );
        let row = connection
            .one(
                &statement,
                &[
                    (&key.0, Sql::INT8),
                    (&key.1, Sql::TEXT),
                    (&key.2, Sql::TEXT),
                    (&ascii(&context.domain), Sql::TEXT),
                    (&ascii(&context.stream), Sql::TEXT),
                ],
            )
            .await?;
        let state = Some(row.try_get::<_, &str>(1)?).filter(|state| !state.is_empty());
        let state = state.map(serde_json::from_str::<State>).transpose();
        let state = state.map_err(|error| Problem(format!("the sink's row in {positions} is damaged: {error}")))?;
        let turn = row.try_get(0)?;
        Ok((Self { positions, key, turn }, state))
    }

    /// The states of the original and of other copies of the sink, by their streams' numbers.
    pub(super) async fn copies(&self, connection: &Connection, original: u64) -> Result<BTreeMap<u64, State>, Problem> {
        let statement = format!(
            "select stream_id, state from {} where stream_id <> $1 and sink = $2 and table_name = $3 \
             and (stream_id = $4 or strpos(state, '\"original\":' || $4) > 0)",
            self.positions
        );
        let (copy, sink, table) = &self.key;
        let rows = connection
            .all(
                &statement,
                &[
                    (copy, Sql::INT8),
                    (sink, Sql::TEXT),
                    (table, Sql::TEXT),
                    (&original.cast_signed(), Sql::INT8),
                ],
            )
            .await?;
        let states = rows.iter().filter_map(|row| {
            Some((
                row.try_get::<_, i64>(0).ok()?.cast_unsigned(),
                serde_json::from_str(row.try_get(1).ok()?).ok()?,
            ))
        });
        Ok(states.collect())
    }

    /// Stores the state and commits the transaction.
    pub(super) async fn commit(&mut self, connection: &Connection, state: &State) -> Result<(), Problem> {
        let state = ascii(&serde_json::to_string(state).map_err(|error| Problem(error.to_string()))?);
        let statement = format!(
            "update {} set turn = txid_current(), state = $5 where {KEY} and turn = $4 returning turn",
            self.positions
        );
        let rows = connection
            .all(
                &statement,
                &[
                    (&self.key.0, Sql::INT8),
                    (&self.key.1, Sql::TEXT),
                    (&self.key.2, Sql::TEXT),
                    (&self.turn, Sql::INT8),
                    (&state, Sql::TEXT),
                ],
            )
            .await?;
        let moved = || Problem("another runner or a restore has changed the position in the database".to_owned());
        self.turn = rows.first().ok_or_else(moved)?.try_get(0)?;
        connection.run("commit").await
    }
}

/// A text with the escapes of JSON, which a database of any encoding can keep.
fn ascii(text: &str) -> String {
    text.encode_utf16().fold(String::new(), |mut ascii, unit| {
        match u8::try_from(unit).ok().filter(u8::is_ascii) {
            Some(byte) => ascii.push(byte.into()),
            None => _ = write!(ascii, "\\u{unit:04x}"),
        }
        ascii
    })
}
