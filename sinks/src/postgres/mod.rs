//! The target PostgreSQL, which gets each record exactly once: rows and position are one transaction, and a runner
//! begins where the database says (`docs/decisions/0042-sinks.md`).

mod connection;
mod copies;
mod position;
mod table;
#[cfg(test)]
mod tests;
mod upsert;

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tokio_postgres::{
    Error,
    error::{DbError, SqlState},
    types::{ToSql, Type as Sql},
};

use self::{
    connection::{Address, Connection, sentence},
    copies::{Fork, Lineage, MOVED},
    position::{Claim, State},
    table::{Name, Table},
};
use crate::{
    Batch, Context, Position, Problem, Record, Rejected, Settings, Source, Type, Value, Written,
    kinds::Kind,
    verdict::{Answers, Transport},
};

pub(crate) const KIND: Kind = Kind {
    schemes: &["postgres", "postgresql"],
    settings: &["columns", "each", "table", "upsert", "newest_by"],
    check: |settings, access| {
        Name::of(settings)?;
        upsert::check(settings)?;
        Ok(Address::parse(settings, access)?.hosts())
    },
    open: |context| Box::pin(async move { Ok(Box::new(Postgres::open(context).await?) as Box<dyn Transport>) }),
    preview: |_, _| Ok(None),
    probe: |context| Box::pin(probe(context)),
};

/// The ages of a reading at its arrival with which its time counts as right, in seconds.
const RIGHT_AGES: RangeInclusive<i64> = -3600..=24 * 3600;

struct Postgres {
    connection: Connection,
    name: Name,
    table: Table,
    /// The table's layout when it was opened.
    layout: i32,
    claim: Claim,
    lineage: Lineage,
    state: State,
    /// What the conditions have rejected since the last commit.
    unsaved: Vec<Rejected>,
    /// The most rows in a statement of several records. It begins at 1, and follows what the table takes in half of the
    /// time-out.
    slice_max: usize,
    settings: Settings,
}

/// The sink's note: where it began in a table. A database that is restored to an earlier time has no row that says so.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Beginning {
    place: String,
    generation: u64,
    position: Position,
    /// They outlive a change and a seek.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    forks: Vec<Fork>,
}

impl Beginning {
    async fn save(&self, context: &Context) -> Result<(), Problem> {
        let note = serde_json::to_string(self).map_err(|error| Problem(error.to_string()))?;
        context.cluster.save_note(note).await
    }
}

/// The rows of a batch, as an array for each column.
struct Rows<'a> {
    records: Vec<&'a Record>,
    /// Where the rows of each record begin, and where those of the last end.
    starts: Vec<usize>,
    columns: Vec<Vec<Option<String>>>,
}

impl Postgres {
    async fn open(context: Context) -> Result<Self, Problem> {
        let name = Name::of(&context.settings).map_err(Problem)?;
        let connection = Connection::open(&context).await?;
        connection.begin().await?;
        let mut note = serde_json::from_str::<Beginning>(&context.note).unwrap_or_default();
        let lineage = Lineage::of(&context, &note.forks);
        let (mut claim, former) = Claim::take(&connection, &name, &context, lineage.copy()).await?;
        if let Some(former) = &former
            && let Some(fork) = lineage.fork(&context, former).await?
        {
            note.forks.push(fork);
            note.save(&context).await?;
            return Err(Problem(format!("{MOVED}, so it takes one of its own")));
        }
        let copies = claim.copies(&connection, context.stream_id).await?;
        let former = former.or_else(|| lineage.inherited(&copies));
        // It is later than the cluster's if that was restored to a time before a seek.
        let current = former.as_ref().filter(|state| state.generation >= context.generation);
        let unchanged = current.filter(|state| state.version >= context.version);
        if !table::exists(&connection, &name.whole).await? {
            if unchanged.is_some() {
                let table = &name.whole;
                return Err(Problem(format!(
                    "the table {table} is gone: put it back, or `sink seek` makes it anew"
                )));
            }
            table::create(&connection, &name, &context.settings).await?;
        }
        let types = unchanged.map(|state| state.types.clone()).unwrap_or_default();
        let table = Table::fit(&connection, &name, &context.settings, &types).await?;
        let layout = table::layout(&connection, &name).await?;

        let place = format!("{} {}", context.settings.shown().to, name.whole);
        let noted = Some(&note).filter(|noted| noted.place == place && noted.generation == context.generation);
        let mut state = match current {
            Some(state) => state.clone(),
            None if noted.is_none() && context.position.len() < context.cluster.parts() => {
                return Err(Problem("it begins a table only while all shards answer".to_owned()));
            }
            None => {
                let position = noted.as_ref().map_or(&context.position, |noted| &noted.position);
                let is_empty = table::is_empty(&connection, &name).await?;
                let mut state = first_state(&context, position.clone(), former.as_ref(), &table, is_empty);
                if noted.is_some() {
                    state.follow_restore(former.as_ref());
                }
                state
            }
        };
        if unchanged.is_none() {
            let typed = table.columns.iter().filter_map(|it| Some((it.name.clone(), it.kind?)));
            (state.version, state.types, state.layout) = (context.version, typed.collect(), layout);
        }
        state.original = context.stream_id;
        claim.commit(&connection, &state).await?;
        if noted.is_none() {
            let beginning = Beginning {
                place,
                generation: context.generation,
                position: state.position.clone(),
                forks: note.forks,
            };
            beginning.save(&context).await?;
        }
        Ok(Self {
            connection,
            name,
            table,
            layout,
            claim,
            lineage,
            state,
            unsaved: Vec::new(),
            slice_max: 1,
            settings: context.settings,
        })
    }

    async fn write_batch(&mut self, batch: &Batch, answers: &mut Answers) -> Result<Position, Problem> {
        let (mut records, mut columns) = (Vec::new(), vec![Vec::new(); self.table.columns.len()]);
        let mut starts = vec![0];
        for record in &batch.records {
            match self.settings.rows(record, |it| self.table.texts(it)) {
                Ok(rows) => {
                    starts.push(starts[records.len()] + rows.len());
                    records.push(record);
                    for texts in rows {
                        columns
                            .iter_mut()
                            .zip(texts)
                            .for_each(|(column, text)| column.push(text));
                    }
                }
                Err(reason) if self.is_altered() => answers.suspect(Rejected { id: record.id, reason }),
                Err(reason) => answers.rejected.push(Rejected { id: record.id, reason }),
            }
        }
        self.connection.begin().await?;
        let copies = match records.is_empty() {
            true => BTreeMap::new(),
            false => self.claim.copies(&self.connection, self.state.original).await?,
        };
        self.lineage.shares(&mut self.state, &copies);
        let has_taken = self
            .insert(
                &Rows {
                    records,
                    starts,
                    columns,
                },
                answers,
            )
            .await?;
        // The lock of the insert keeps the table as it is now until the commit. The next opening judges a new layout.
        let table = &self.name.whole;
        if table::layout(&self.connection, &self.name).await? != self.layout {
            return Err(Problem(format!("the table {table} has been altered")));
        }
        self.unsaved.extend_from_slice(&batch.rejected);
        if has_taken {
            answers.taken();
            self.state.layout = self.layout;
            self.lineage.writes(&mut self.state, &copies);
        } else if answers.doubt().is_some() {
            // The position stays before the suspects.
            return self.connection.run("rollback").await.map(|()| Position::new());
        }
        self.state.position.extend(&batch.through);
        self.state.rejected = answers.rejected.iter().cloned().chain(self.unsaved.drain(..)).collect();
        self.claim.commit(&self.connection, &self.state).await?;
        Ok(self.state.position.clone())
    }

    /// Whether the table has changed since it last took a row.
    const fn is_altered(&self) -> bool {
        self.layout != self.state.layout
    }

    /// Inserts the rows that the database takes, and returns whether those are any. A slice is
    /// halved when it is refused and doubled when it is taken, so the work is linear however many rows are refused.
    /// The rows of a record are taken or refused together.
    async fn insert(&mut self, rows: &Rows<'_>, answers: &mut Answers) -> Result<bool, Problem> {
        let may_be_known = rows.records.iter().any(|record| record.id.at <= self.state.known_until);
        let careful = self.table.insert_missing.as_ref().filter(|_| may_be_known);
        let statement = careful.unwrap_or(&self.table.insert);
        let (mut from, mut size, mut has_taken) = (0, rows.records.len(), false);
        let mut before = "savepoint slice";
        while from < rows.records.len() {
            let first = rows.starts[from];
            let fitting = rows.starts[from + 1..].partition_point(|end| end - first <= self.slice_max);
            size = size.min(fitting).max(1);
            let count = rows.starts[from + size] - first;
            let (mut slices, mut parameters) = (Vec::new(), Vec::<(&(dyn ToSql + Sync), Sql)>::new());
            slices.extend(rows.columns.iter().map(|column| &column[first..first + count]));
            for slice in &slices {
                parameters.push((slice, Sql::TEXT_ARRAY));
            }
            self.connection.run(before).await?;
            let began = Instant::now();
            let Err(error) = self.connection.attempt(statement, &parameters).await? else {
                self.slice_max = match began.elapsed() {
                    took if took < self.settings.timeout() / 3 => self.slice_max.max(count * 2),
                    took if took < self.settings.timeout() / 2 => count,
                    _ => count.div_ceil(2),
                };
                (from, size, before) = (from + size, size * 2, "release slice; savepoint slice");
                has_taken = true;
                continue;
            };
            if !self.is_fault_of_row(&error, &rows.records[from..from + size]) {
                return Err(error.into());
            }
            if size == 1 {
                let (id, reason) = (rows.records[from].id, sentence(&error));
                match self.is_altered() || may_hold_for_all(&error) {
                    true => answers.suspect(Rejected { id, reason }),
                    false => answers.rejected.push(Rejected { id, reason }),
                }
                from += 1;
            }
            (size, before) = (size.div_ceil(2), "rollback to slice");
        }
        if before == "rollback to slice" {
            self.connection.run(before).await?;
        }
        Ok(has_taken)
    }

    /// Whether a row of a record has times of the device, and each is far from the record's own.
    fn has_wrong_time(&self, record: &Record) -> bool {
        let arrived = (record.time() / 1_000_000).cast_signed();
        let is_right = |value| matches!(value, Value::Time(at) if RIGHT_AGES.contains(&(arrived - at.timestamp())));
        let are_wrong = self.settings.rows(record, |reading| {
            let values = self.table.columns.iter().zip(reading.row(&self.table.columns)?);
            let mut times = values
                .filter(|(column, _)| column.kind == Some(Type::Time) && column.from != Source::Time)
                .peekable();
            Ok(times.peek().is_some() && !times.any(|(_, value)| is_right(value)))
        });
        are_wrong.is_ok_and(|rows| rows.contains(&true))
    }

    /// Whether an error is about the values of one of these records, and not about the table or the server.
    fn is_fault_of_row(&self, error: &Error, records: &[&Record]) -> bool {
        let Some(said) = error.as_db_error() else { return false };
        let mut columns = self.table.columns.iter();
        if *said.code() == SqlState::NOT_NULL_VIOLATION {
            return said
                .column()
                .is_none_or(|name| columns.any(|column| column.name == name));
        }
        if is_about_partition(error) {
            // Only a wrong clock can name a time for which nobody needs to make a partition.
            return records.iter().any(|record| self.has_wrong_time(record));
        }
        if is_about_policy(error) {
            return true;
        }
        // Data exceptions but for the end of a sequence, constraints, sizes, and exceptions that triggers raise.
        let code = said.code().code();
        code != "2200H"
            && ["22", "23", "54000", "54001", "P0"]
                .iter()
                .any(|class| code.starts_with(class))
    }
}

impl Transport for Postgres {
    fn resumed(&mut self) -> Option<Written> {
        Some(Written {
            through: self.state.position.clone(),
            rejected: self.state.rejected.clone(),
        })
    }

    fn restored_to(&self) -> Option<Position> {
        self.state.restored_to.clone()
    }

    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>> {
        Box::pin(self.write_batch(batch, answers))
    }

    fn warning(&self) -> Option<String> {
        self.lineage.writers.warning()
    }

    fn broken(&mut self) -> BoxFuture<'_, Problem> {
        Box::pin(self.connection.closed())
    }
}

/// The state of a sink that has been made or moved, or whose row is gone.
fn first_state(
    context: &Context,
    mut position: Position,
    former: Option<&State>,
    table: &Table,
    is_empty: bool,
) -> State {
    let mut known_until = 0;
    if !is_empty {
        let times = former
            .iter()
            .flat_map(|state| state.position.values().chain([&state.known_until]));
        known_until = times
            .chain(context.position.values())
            .fold(context.generation, |last, at| last.max(*at));
        // A table without ids cannot tell what it has, so a sink that was removed and added again goes on.
        if let Some(former) = former.filter(|_| context.note.is_empty() && table.insert_missing.is_none()) {
            for (part, at) in &mut position {
                *at = former.position.get(part).map_or(*at, |former| (*former).max(*at));
            }
        }
    }
    State {
        generation: context.generation,
        position,
        known_until,
        ..State::default()
    }
}

/// Whether an error depends on more than the row and the layout: on partitions, a policy, another table or a function.
fn may_hold_for_all(error: &Error) -> bool {
    let is_of_function = |said: &DbError| said.where_().is_some_and(|context| context.contains("PL/"));
    is_about_partition(error)
        || is_about_policy(error)
        || error.code() == Some(&SqlState::FOREIGN_KEY_VIOLATION)
        || error.as_db_error().is_some_and(is_of_function)
}

/// Row-level security, or the check option of a view. The code of the first is that of a missing right.
fn is_about_policy(error: &Error) -> bool {
    error.as_db_error().and_then(DbError::routine) == Some("ExecWithCheckOptions")
}

/// A row that no partition takes violates a check that has no name.
fn is_about_partition(error: &Error) -> bool {
    let said = error.as_db_error();
    said.is_some_and(|said| {
        *said.code() == SqlState::CHECK_VIOLATION && said.constraint().is_none() && said.table().is_some()
    })
}

async fn probe(context: Context) -> Result<Settings, Problem> {
    let name = Name::of(&context.settings).map_err(Problem)?;
    let connection = Connection::open(&context).await?;
    let mut settings = context.settings;
    if table::exists(&connection, &name.whole).await? {
        let fitted = Table::fit(&connection, &name, &settings, &BTreeMap::new()).await?;
        settings.columns = fitted.columns;
    }
    Ok(settings)
}
