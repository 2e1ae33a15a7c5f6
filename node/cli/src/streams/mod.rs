//! `heronry stream`, `heronry consumer` and `heronry sink`, and what they share.

mod consumer;
mod reading;
mod series;
mod sink;
mod stream;
mod target;

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use heronry_node_admin::streams::{Call, Edit, Progress, Rehearsal, Survey};
use heronry_node_config::{Config, duration_text};
use heronry_proto::admin::StreamJson;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tonic::Status;

pub(super) use self::{
    consumer::{ConsumerCommand, run as consumer},
    sink::{SinkCommand, run as sink},
    stream::{StreamCommand, run as stream},
};
use super::{
    Failure, client, cluster,
    migrate::overlap,
    note,
    output::{Form, Preview, counted},
    printable, say,
};

/// The flags of a command about one stream, consumer or sink.
#[derive(Debug, Args)]
pub(super) struct One {
    /// Its domain; by default the caller's own, or the first
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// The flags of a list.
#[derive(Debug, Default, Args)]
pub(super) struct All {
    /// Only those of this domain
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// A row of a list, which begins with the domain.
type Row = Vec<String>;

impl One {
    /// The survey of one stream, or of all in the domain.
    fn survey(&self, stream: &str, config: &Config) -> Result<Survey, Failure> {
        let (domain, stream) = (self.domain.clone(), stream.to_owned());
        call(&Call::Show { domain, stream }, config)
    }

    fn edit(&self, edit: Edit, config: &Config) -> Result<Survey, Failure> {
        let domain = self.domain.clone();
        let survey = call(&Call::Edit { domain, edit }, config)?;
        warn_of_idle_filters(&survey);
        Ok(survey)
    }

    fn rehearse(&self, edit: Edit, config: &Config) -> Result<Rehearsal, Failure> {
        let domain = self.domain.clone();
        call(&Call::Rehearse { domain, edit }, config)
    }

    /// Prints what an edit would add or change, with the settings that would differ.
    fn preview(&self, edit: Edit, config: &Config) -> Result<(), Failure> {
        let Rehearsal {
            subject,
            before,
            after,
            loss,
        } = self.rehearse(edit, config)?;
        let both = [&before, &after].into_iter().filter_map(Value::as_object);
        let names = BTreeSet::from_iter(both.flat_map(|it| it.keys()).filter(|name| name.as_str() != "name"));
        let differences = names
            .into_iter()
            .filter_map(|name| match (text(&before[name]), text(&after[name])) {
                (was, now) if was == now => None,
                (was, now) if was.is_empty() => Some(format!("{name} {now}")),
                (was, now) if now.is_empty() => Some(format!("no {name} instead of {was}")),
                (was, now) => Some(format!("{name} {now} instead of {was}")),
            });
        let verb = if before.is_null() { "add" } else { "change" };
        let act = match Vec::from_iter(differences).join("; ").as_str() {
            "" => format!("change no visible setting of the {subject}"),
            settings => format!("{verb} the {subject}: {settings}"),
        };
        Form { json: self.json }.would(act);
        crate::identity::warn(loss.as_slice());
        Ok(())
    }

    /// Changes what `find` finds and prints it, with a remark for each list that has been replaced.
    fn change<T: Serialize>(
        &self,
        edit: Edit,
        find: impl Fn(Survey) -> Result<T, Status>,
        stream: &str,
        config: &Config,
    ) -> Result<(), Failure> {
        let before = json!(find(self.survey(stream, config)?).ok());
        let found = find(self.edit(edit, config)?);
        let after = json!(found.as_ref().ok());
        for (name, was) in before.as_object().into_iter().flatten() {
            let is_list = was.is_array() || name == "headers";
            let (was, now) = (text(was), text(&after[name]));
            if is_list && !was.is_empty() && was != now {
                let now = if now.is_empty() { "none" } else { now.as_str() };
                note(printable(&format!(
                    "all `{name}` are replaced: they were {was}, and are now {now}"
                )));
            }
        }
        self.show(found)
    }

    fn remove(&self, name: &str, edit: Edit, config: &Config) -> Result<(), Failure> {
        self.edit(edit, config)?;
        match self.json {
            true => say(json!({ "removed": name })),
            false => say(format_args!("{name} removed")),
        }
        Ok(())
    }

    /// Removes a consumer or sink, and remarks on the position that is lost with it.
    fn remove_reader(
        &self,
        name: &str,
        found: Result<Progress, Failure>,
        edit: Edit,
        preview: Preview,
        config: &Config,
    ) -> Result<(), Failure> {
        if preview.dry_run {
            let Progress { lag, complete, .. } = found?;
            warn_unless(complete);
            let lag = counted(lag.unwrap_or_default(), "record");
            Form { json: self.json }.would(format_args!("remove {name} and its position, with a lag of {lag}"));
            return Ok(());
        }
        self.remove(name, edit, config)?;
        if let Ok(Progress {
            position,
            complete: true,
            ..
        }) = found
        {
            note(format_args!("a new one goes on from its place with --start {position}"));
        }
        Ok(())
    }

    /// Prints what has been found: as JSON, or its members that have a value, one a line.
    fn show(&self, found: Result<impl Serialize, Status>) -> Result<(), Failure> {
        let found = json!(found.map_err(refusal)?);
        if self.json {
            say(found);
            return Ok(());
        }
        for (name, value) in found.as_object().into_iter().flatten() {
            match (name.as_str(), text(value)) {
                ("complete", _) => warn_unless(value == true),
                (_, text) if text.is_empty() => {}
                (name, text) => say(format_args!("{name:18} {}", printable(&text))),
            }
        }
        Ok(())
    }
}

impl All {
    fn survey(&self, stream: &str, config: &Config) -> Result<Survey, Failure> {
        let (domain, stream) = (self.domain.clone(), stream.to_owned());
        let survey: Survey = call(&Call::Survey { domain, stream }, config)?;
        warn_unless(survey.streams.iter().all(|stream| stream.complete));
        Ok(survey)
    }

    fn list<T: Serialize>(&self, items: &[T], header: &str, row: impl Fn(&T) -> Row) {
        match self.json {
            true => say(json!(items)),
            false => say(table(header, items.iter().map(row).collect())),
        }
    }

    /// Remarks on the records that a listed consumer or sink has skipped. Scripts cut the table's columns, so it gets none.
    fn note_skipped(&self, name: &str, domain: &str, skipped: u64) {
        if skipped > 0 && !self.json {
            note(printable(&format!(
                "{name} of {domain} has skipped {}",
                counted(skipped, "record")
            )));
        }
    }
}

/// A line for each stream that refuses publishes and each sink that cannot write; none if the broker does not tell.
pub(super) fn problems(config: &Config) -> Vec<String> {
    let Survey { streams, sinks, .. } = All::default().survey("", config).unwrap_or_default();
    let full = streams.into_iter().filter(|stream| stream.refusing).map(|stream| {
        let (name, domain) = (stream.settings.name, stream.domain);
        format!("stream {name} of {domain}: it is full and refuses publishes: see `heronry stream show {name} --domain {domain}`")
    });
    let waiting = sinks.into_iter().filter_map(|sink| {
        let (name, domain, problem) = (sink.settings.name, sink.domain, sink.problem?);
        Some(format!("sink {name} of {domain}: {problem}"))
    });
    full.chain(waiting).map(|line| printable(&line)).collect()
}

fn refusal(status: Status) -> Failure {
    Failure::refused(status.message())
}

fn call<T: DeserializeOwned>(call: &Call, config: &Config) -> Result<T, Failure> {
    let json = json!(call).to_string();
    let reply = client::ask_for_long(config, async |admin| admin.stream_call(StreamJson { json }).await)?;
    let unusable = |error| Failure::new(1, format!("the broker's answer is of another version: {error}"));
    serde_json::from_str(&reply.get_ref().json).map_err(unusable)
}

/// A table with a column for the domain, unless all rows have the same.
fn table(header: &str, rows: Vec<Row>) -> String {
    let is_one_domain = rows.iter().all(|row| row[0] == rows[0][0]);
    let header = format!("{}{header}", if is_one_domain { "" } else { "domain " });
    let cells = |row: Row| row[usize::from(is_one_domain)..].to_vec();
    cluster::table(&header, rows.into_iter().map(cells))
}

/// The cells below `lag behind dead missed`.
fn progress(progress: &Progress) -> [String; 4] {
    let behind = progress.lag_seconds.map(|seconds| Duration::from_secs(seconds as u64));
    let behind = behind.map_or_else(|| "?".to_owned(), duration_text);
    [
        progress.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string()),
        behind.split_inclusive(char::is_alphabetic).take(2).collect(),
        progress.dead_letters.to_string(),
        progress.missed.to_string(),
    ]
}

/// A value of JSON for people; empty for null and for an empty list. A sink's column is written as its flag takes it.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(", "),
        Value::Object(column) if column.get("from").is_some_and(Value::is_string) => {
            let mut words = Vec::from_iter(["name", "type"].into_iter().filter_map(|key| value[key].as_str()));
            words.extend((value["optional"] == true).then_some("optional"));
            format!("{}={}", words.join(":"), text(&value["from"]))
        }
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// Remarks on each filter of a consumer, sink or bridge that matches nothing of what its stream records.
fn warn_of_idle_filters(survey: &Survey) {
    let consumers = survey.consumers.iter().map(|it| &it.settings);
    let consumers = consumers.map(|it| (&it.stream, &it.name, it.topics.clone().unwrap_or_default()));
    let sinks = survey.sinks.iter().map(|it| &it.settings).map(|it| {
        // The target of a sink that was read from JSON has its figures too.
        let mut target = it.target.clone();
        target.retain(|key, _| key == "to" || key == "bridge");
        let target = serde_json::from_value::<heronry_sinks::Settings>(target.into()).unwrap_or_default();
        let filters = [it.topics.clone().unwrap_or_default(), target.outward_filters()];
        (&it.stream, &it.name, filters.concat())
    });
    for (stream, name, filters) in consumers.chain(sinks) {
        let own = survey.streams.iter().filter(|it| it.settings.name == *stream);
        let recorded = Vec::from_iter(own.flat_map(|it| it.settings.topics.iter().flatten()));
        for filter in filters {
            // No wildcard matches the `$` at the beginning of a topic.
            if !recorded
                .iter()
                .any(|it| it.starts_with('$') == filter.starts_with('$') && overlap(it, &filter))
            {
                note(printable(&format!(
                    "{name} gets no record for {filter}: the stream {stream} records no such topic"
                )));
            }
        }
    }
}

fn warn_unless(is_complete: bool) {
    if !is_complete {
        note("some shards do not answer, so the figures lack their parts");
    }
}
