//! The table of a sink: how it is made, how the mapping is fitted to its columns, and the statement that fills it.

use std::{collections::BTreeMap, fmt::Write as _};

use tokio_postgres::{error::SqlState, types::Type as Sql};

use super::{connection::Connection, upsert::Upsert};
use crate::{Column, Problem, Settings, Source, Type, Value, reading::Reading};

const DEFAULT: &str = "heronry_records";
const DEFAULT_OF_UPSERT: &str = "heronry_latest";

/// A column of this name gets the record's id although the mapping does not name it.
const ID: &str = "heronry_id";

/// PostgreSQL cuts longer names.
const NAME_BYTES_MAX: usize = 63;

/// The name, the type without and with its size, and the short name of that type. A domain counts as its base type.
const COLUMNS: &str = "\
    select attname::text, format_type(base.oid, -1), format_type(base.oid, greatest(atttypmod, own.typtypmod)), \
    base.typname::text \
    from pg_attribute join pg_type own on own.oid = atttypid \
    join pg_type base on base.oid = coalesce(nullif(own.typbasetype, 0), own.oid) \
    where attrelid = to_regclass($1) and attnum > 0 and not attisdropped";

/// A hash of all that decides which rows a table takes.
const LAYOUT: &str = "\
    select hashtext(coalesce(string_agg(line, ',' order by line), '')) from ( \
    select attname || format_type(atttypid, atttypmod) || attnotnull::text from pg_attribute \
    where attrelid = to_regclass($1) and attnum > 0 and not attisdropped \
    union all select pg_get_constraintdef(oid) from pg_constraint where conrelid = to_regclass($1) \
    union all select indexrelid::regclass::text from pg_index where indrelid = to_regclass($1) and indisunique \
    union all select tgname::text from pg_trigger where tgrelid = to_regclass($1) and not tgisinternal) lines (line)";

/// The name of a table, quoted for SQL.
pub(super) struct Name {
    /// Empty, or with its dot.
    pub(super) schema: String,
    /// With the schema.
    pub(super) whole: String,
}

/// A mapping that is fitted to a table.
pub(super) struct Table {
    /// Each has a type.
    pub(super) columns: Vec<Column>,
    /// For each column, the table's.
    stored: Vec<Stored>,
    /// Inserts arrays of text, one for each column.
    pub(super) insert: String,
    /// The same, but for the rows that the table has. Only a column with the id tells that.
    pub(super) insert_missing: Option<String>,
    upsert: Option<Upsert>,
}

/// A column as the table has it.
#[derive(Clone)]
pub(super) struct Stored {
    base: String,
    pub(super) sized: String,
    short: String,
}

impl Name {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let default = if settings.upsert.is_empty() {
            DEFAULT
        } else {
            DEFAULT_OF_UPSERT
        };
        let table = settings.table.as_deref().unwrap_or(default);
        let pieces: Vec<_> = table.splitn(2, '.').collect();
        let columns = settings.columns.iter().map(|column| column.name.as_str());
        let is_wrong = |name: &&str| name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control);
        if let Some(name) = pieces.iter().copied().chain(columns).find(is_wrong) {
            return Err(format!(
                "{name:?} is no name for PostgreSQL, which takes 1 to {NAME_BYTES_MAX} bytes"
            ));
        }
        let (schema, name) = match pieces[..] {
            [schema, name] => (format!("{}.", quoted(schema)), name),
            _ => (String::new(), table),
        };
        let whole = format!("{schema}{}", quoted(name));
        Ok(Self { schema, whole })
    }
}

/// Whether there is a table with this quoted name.
pub(super) async fn exists(connection: &Connection, name: &str) -> Result<bool, Problem> {
    let found = connection
        .one("select to_regclass($1) is not null", &[(&name, Sql::TEXT)])
        .await?;
    Ok(found.try_get(0)?)
}

pub(super) async fn is_empty(connection: &Connection, name: &Name) -> Result<bool, Problem> {
    let found = connection
        .all(&format!("select from {} limit 1", name.whole), &[])
        .await?;
    Ok(found.is_empty())
}

/// A number that changes when the table is altered.
pub(super) async fn layout(connection: &Connection, name: &Name) -> Result<i32, Problem> {
    Ok(connection.one(LAYOUT, &[(&name.whole, Sql::TEXT)]).await?.try_get(0)?)
}

/// Makes the table, with a column for the id and an index that finds a record. The index is not unique: streams that
/// share a table may have equal ids, and Timescale would want the time in it. One of latest values has its key instead.
pub(super) async fn create(connection: &Connection, name: &Name, settings: &Settings) -> Result<(), Problem> {
    let columns = with_id(settings.columns_or_default());
    let definitions = list(&columns, |_, column| {
        let kind = match column.kind.unwrap_or_else(|| column.from.natural_type()) {
            Type::Text => "text",
            Type::Integer => "bigint",
            Type::Float => "double precision",
            Type::Boolean => "boolean",
            Type::Time => "timestamptz",
            Type::Json => "jsonb",
            Type::Bytes => "bytea",
        };
        let null = if column.optional { "" } else { " not null" };
        format!("{} {kind}{null}", quoted(&column.name))
    });
    let of = |source: Source| columns.iter().find(|column| column.from == source);
    let indexed = of(Source::Time).or_else(|| of(Source::Id));
    let mut statements = format!("create table {} ({definitions})", name.whole);
    if !settings.upsert.is_empty() {
        let _ = write!(
            statements,
            "; alter table {} add primary key ({})",
            name.whole,
            key(settings)
        );
    } else if let Some(column) = indexed {
        let _ = write!(
            statements,
            "; create index on {} ({})",
            name.whole,
            quoted(&column.name)
        );
    }
    connection.run(&statements).await
}

impl Table {
    /// Fits the mapping to the table. `former` are the types that columns without one have got before.
    pub(super) async fn fit(
        connection: &Connection,
        name: &Name,
        settings: &Settings,
        former: &BTreeMap<String, Type>,
    ) -> Result<Self, Problem> {
        let mut found = BTreeMap::<String, Stored>::new();
        for row in connection.all(COLUMNS, &[(&name.whole, Sql::TEXT)]).await? {
            let (base, sized, short) = (row.try_get(1)?, row.try_get(2)?, row.try_get(3)?);
            found.insert(row.try_get(0)?, Stored { base, sized, short });
        }
        let mut columns = settings.columns_or_default();
        if found.contains_key(ID) {
            columns = with_id(columns);
        }
        let (table, mut stored) = (&name.whole, Vec::new());
        for column in &mut columns {
            let advice = "alter the table, or change the columns of the sink";
            let Some(has) = found.get(&column.name) else {
                return Err(Problem(format!(
                    "the table {table} has no column {}: {advice}",
                    quoted(&column.name)
                )));
            };
            let kind = column.kind.or_else(|| former.get(&column.name).copied());
            let kind = kind.unwrap_or_else(|| has.kind_for(&column.from));
            if !has.takes(kind) {
                return Err(Problem(format!(
                    "the column {} of {table} is {}, and the sink writes {kind}: {advice}",
                    quoted(&column.name),
                    has.sized
                )));
            }
            column.kind = Some(kind);
            stored.push(has.clone());
        }
        let into = format!(
            "insert into {table} as kept ({})",
            list(&columns, |_, it| quoted(&it.name))
        );
        // A cast with a size would cut a text that is too long; the assignment refuses it.
        let values = list(&columns, |index, _| format!("batch.c{index}::{}", stored[index].base));
        let arrays = list(&columns, |index, _| format!("${}", index + 1));
        let names = list(&columns, |index, _| format!("c{index}"));
        if !settings.upsert.is_empty() {
            let upsert = Upsert::of(settings, &columns, &stored);
            let upsert = upsert.map_err(|flaw| Problem(format!("the table {table} {flaw}")))?;
            require_key(connection, table, &key(settings)).await?;
            let insert = upsert.statement([&into, &values, &arrays, &names], &columns, &stored);
            return Ok(Self {
                insert_missing: Some(insert.clone()),
                insert,
                stored,
                columns,
                upsert: Some(upsert),
            });
        }
        let insert = format!("{into} select {values} from unnest({arrays}) batch ({names})");
        let same = columns
            .iter()
            .zip(&stored)
            .enumerate()
            .filter_map(|(index, (column, has))| {
                let is_key = matches!(column.from, Source::Id | Source::Time | Source::Topic) && has.short != "json";
                is_key.then(|| format!("kept.{} = batch.c{index}::{}", quoted(&column.name), has.sized))
            });
        let same = same.collect::<Vec<_>>().join(" and ");
        let has_id = columns.iter().any(|column| column.from == Source::Id) && !same.is_empty();
        Ok(Self {
            insert_missing: has_id
                .then(|| format!("{insert} where not exists (select from {table} kept where {same})")),
            insert,
            stored,
            upsert: None,
            columns,
        })
    }

    /// The values of a reading as PostgreSQL reads them, or why it does not fit.
    pub(super) fn texts(&self, reading: &Reading<'_>) -> Result<Vec<Option<String>>, String> {
        let values = reading.row(&self.columns)?;
        if let Some(upsert) = &self.upsert {
            upsert.admit(&self.columns, &values, reading.local.arrived)?;
        }
        let texts = values
            .into_iter()
            .zip(&self.stored)
            .zip(&self.columns)
            .map(|((value, stored), column)| {
                let text = match (value, stored.nearest()) {
                    (Value::Null, _) => return Ok(None),
                    (Value::Json(json), Type::Json) if !is_storable(&json) => serde_json::Value::from(json).to_string(),
                    (Value::Bytes(bytes), _) => bytes.iter().fold("\\x".to_owned(), |mut hex, byte| {
                        let _ = write!(hex, "{byte:02x}");
                        hex
                    }),
                    (Value::Json(text), _) | (Value::Text(text), Type::Text) => text,
                    (value, Type::Json) => value.to_json().into_owned(),
                    (value, _) => value.to_text().into_owned(),
                };
                if text.contains('\0') {
                    return Err(format!("column {}: PostgreSQL keeps no text with a NUL", column.name));
                }
                if stored.would_change(&text, column.kind) {
                    return Err(format!(
                        "column {}: {} would round or cut the value",
                        column.name, stored.sized
                    ));
                }
                Ok(Some(text))
            });
        texts.collect()
    }
}

impl Stored {
    /// Text stands for all types that PostgreSQL reads from text, such as `numeric`, `uuid` and enums.
    fn nearest(&self) -> Type {
        match &*self.short {
            "int2" | "int4" | "int8" => Type::Integer,
            "float4" | "float8" => Type::Float,
            "bool" => Type::Boolean,
            "timestamptz" | "timestamp" | "date" => Type::Time,
            "json" | "jsonb" => Type::Json,
            "bytea" => Type::Bytes,
            _ => Type::Text,
        }
    }

    /// The type of a column of the mapping that names none.
    fn kind_for(&self, source: &Source) -> Type {
        match source {
            Source::Time if self.short == "int8" => Type::Integer,
            Source::Id | Source::Time | Source::Topic | Source::Publisher | Source::Account => source.natural_type(),
            _ => self.nearest(),
        }
    }

    /// Whether PostgreSQL would round or cut a value without an error. A float is inexact anyway.
    fn would_change(&self, text: &str, kind: Option<Type>) -> bool {
        // The scale of `numeric(5,1)`, or the length of `character varying(5)`.
        let size = || {
            self.sized
                .strip_suffix(')')?
                .rsplit(['(', ','])
                .next()?
                .parse::<i64>()
                .ok()
        };
        match &*self.short {
            "numeric" => size().is_some_and(|scale| decimals(text.trim()).is_some_and(|needed| needed > scale)),
            "varchar" => text.ends_with(' ') && size().is_some_and(|length| text.chars().count() as i64 > length),
            "float4" if kind != Some(Type::Float) => text.parse::<f64>().is_ok_and(|number| {
                let kept = number as f32;
                f64::from(kept).to_bits() != number.to_bits() && kept.to_string().parse::<f64>() != Ok(number)
            }),
            _ => false,
        }
    }

    /// Whether 10 is more than 9 in it.
    pub(super) fn orders_numbers(&self) -> bool {
        matches!(self.nearest(), Type::Integer | Type::Float) || matches!(&*self.short, "numeric" | "jsonb")
    }

    fn takes(&self, kind: Type) -> bool {
        match (kind, self.nearest()) {
            (Type::Bytes, nearest) => nearest == Type::Bytes,
            (_, Type::Json) | (Type::Integer, Type::Float) => true,
            (Type::Integer | Type::Float, _) if self.short == "numeric" => true,
            (_, nearest) => kind == nearest || matches!(&*self.short, "text" | "varchar" | "bpchar"),
        }
    }
}

/// The columns of `upsert`, for SQL.
fn key(settings: &Settings) -> String {
    Vec::from_iter(settings.upsert.iter().map(|name| quoted(name))).join(", ")
}

/// Has the planner look for the index that an upsert needs.
async fn require_key(connection: &Connection, table: &str, key: &str) -> Result<(), Problem> {
    let statement = format!("explain insert into {table} default values on conflict ({key}) do nothing");
    match connection.attempt(&statement, &[]).await? {
        Err(error) if error.code() == Some(&SqlState::INVALID_COLUMN_REFERENCE) => Err(Problem(format!(
            "`upsert` needs a key: create unique index on {table} ({key})"
        ))),
        planned => Ok(planned.map(drop)?),
    }
}

/// The place of a number's last digit that is not 0, counted from the point: 2 for `0.250`, and -1 for `2e1`.
fn decimals(number: &str) -> Option<i64> {
    number.parse::<f64>().ok().filter(|number| number.is_normal())?;
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let whole = digits.find('.').unwrap_or(digits.len());
    let significant = digits.replace('.', "").trim_end_matches('0').len();
    Some(significant as i64 - whole as i64 - exponent.parse::<i64>().ok()?)
}

fn with_id(mut columns: Vec<Column>) -> Vec<Column> {
    if !columns
        .iter()
        .any(|column| column.from == Source::Id || column.name == ID)
    {
        let name = ID.to_owned();
        columns.push(Column {
            name,
            ..Column::of(Source::Id)
        });
    }
    columns
}

/// Whether `jsonb` takes valid JSON. It refuses an escaped NUL, and half of a surrogate pair.
fn is_storable(json: &str) -> bool {
    !json.contains("\\u")
        || (!json.replace("\\\\", "").contains("\\u0000") && serde_json::from_str::<serde_json::Value>(json).is_ok())
}

fn list(columns: &[Column], each: impl Fn(usize, &Column) -> String) -> String {
    let pieces = columns.iter().enumerate().map(|(index, column)| each(index, column));
    pieces.collect::<Vec<_>>().join(", ")
}

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
