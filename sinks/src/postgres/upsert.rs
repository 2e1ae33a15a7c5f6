//! Upserts: a table with one row for each key, which only a newer reading replaces.
//!
//! The statement compares with what the row has, so the order in which parts are read, a seek and a retry do not matter.

use chrono::{DateTime, TimeDelta, Utc};

use super::table::{Stored, quoted};
use crate::{Column, Settings, Source, Type, Value};

/// How far the time that decides may be after its record's. A row of the future would not be replaced until then.
const AHEAD_MAX: TimeDelta = TimeDelta::days(1);

/// The roles of a table's columns, by their indexes.
pub(super) struct Upsert {
    keys: Vec<usize>,
    /// What tells the newer of two rows: the first of these in which they differ. There is at least one.
    order: Vec<usize>,
}

/// Finds the mistakes in `upsert` and `newest_by`.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    if settings.newest_by.is_some() && settings.upsert.is_empty() {
        return Err("`newest_by` needs `upsert`".to_owned());
    }
    let mut columns = settings.columns_or_default();
    for name in settings.upsert.iter().chain(&settings.newest_by) {
        let found = columns.iter().position(|it| it.name == *name && !it.optional);
        columns.remove(found.ok_or_else(|| {
            format!("{name:?} in `upsert` or `newest_by` is no column of the sink, is optional, or is named twice")
        })?);
    }
    Ok(())
}

impl Upsert {
    /// `columns` have their types. The error is the end of a sentence about the table.
    pub(super) fn of(settings: &Settings, columns: &[Column], stored: &[Stored]) -> Result<Self, String> {
        let is_key = |column: &Column| settings.upsert.contains(&column.name);
        let own = columns.iter().position(|it| match &settings.newest_by {
            Some(name) => it.name == *name,
            None => {
                let is_sent = it.from.is_of_payload() || matches!(it.from, Source::Property(_));
                it.kind == Some(Type::Time) && is_sent && !is_key(it)
            }
        });
        if let Some(at) = own.filter(|at| !(columns[*at].kind == Some(Type::Time) || stored[*at].orders_numbers()))
            && columns[at].from != Source::Id
        {
            let name = quoted(&columns[at].name);
            return Err(format!("has neither times nor numbers in {name}, as `newest_by` needs"));
        }
        let of_record = [Source::Time, Source::Id].map(|source| columns.iter().position(|it| it.from == source));
        let order = Vec::from_iter(own.into_iter().chain(of_record.into_iter().flatten()));
        if order.is_empty() {
            return Err(
                "cannot tell the newer of two rows: add the text column heronry_id, or write a time".to_owned(),
            );
        }
        let keys = Vec::from_iter((0..columns.len()).filter(|at| is_key(&columns[*at])));
        Ok(Self { keys, order })
    }

    /// The statement that begins with `into`, for the `values` of the `arrays`, whose columns are `names`.
    pub(super) fn statement(
        &self,
        [into, values, arrays, names]: [&str; 4],
        columns: &[Column],
        stored: &[Stored],
    ) -> String {
        let list = |indexes: &[usize], each: &dyn Fn(usize) -> String| {
            Vec::from_iter(indexes.iter().map(|at| each(*at))).join(", ")
        };
        let name = |at: usize| quoted(&columns[at].name);
        let value = |at: usize| format!("batch.c{at}::{}", stored[at].sized);
        let (keys, all) = (list(&self.keys, &value), Vec::from_iter(0..columns.len()));
        // One statement may change a row only once. A row that something else has made may have nulls.
        format!(
            "{into} select distinct on ({keys}) {values} from unnest({arrays}) with ordinality batch ({names}, place) \
             order by {keys}, {}, batch.place desc on conflict ({}) do update set {} where (({}) >= ({})) is not false",
            list(&self.order, &|at| format!("{} desc", value(at))),
            list(&self.keys, &name),
            list(&all, &|at| format!("{0} = excluded.{0}", name(at))),
            list(&self.order, &|at| format!("excluded.{}", name(at))),
            list(&self.order, &|at| format!("kept.{}", name(at))),
        )
    }

    /// Refuses a row that cannot be compared with others, or that would keep all later ones out.
    pub(super) fn admit(&self, columns: &[Column], row: &[Value], arrived: DateTime<Utc>) -> Result<(), String> {
        let flaw = match &row[self.order[0]] {
            Value::Null => "is missing",
            Value::Time(time) if *time - arrived > AHEAD_MAX => "is more than a day ahead",
            Value::Json(json) if json.parse::<f64>().is_err() => "is no number",
            _ => return Ok(()),
        };
        let name = &columns[self.order[0]].name;
        Err(format!("column {name} tells the newest row (--newest-by), and {flaw}"))
    }
}
