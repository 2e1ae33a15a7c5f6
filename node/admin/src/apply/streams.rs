//! Streams, consumers and sinks in `heronry apply`: their entries below a domain, and the steps that bring them about.

use std::collections::HashSet;

use futures::FutureExt as _;
use heronry_broker::{
    link::streams::{Catalog, Consumer, Sink, Stream},
    streams::rehearse,
};
use heronry_node_config::Config;
use heronry_node_sinks as sinks;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

use super::{Action, Change, Kind, lines};
use crate::{
    policy_file::{Problem, tables},
    streams::{
        ConsumerSettings, SinkSettings, Step, StreamSettings,
        changes::{consumer_in, loss, path, sink_in, stream_in},
    },
};

/// The keys of a domain's entry that have entries of their own.
pub(super) const KEYS: [&str; 3] = ["stream", "consumer", "sink"];

/// What a file declares in one domain.
#[derive(Debug, Default)]
pub(super) struct DeclaredStreams {
    pub(super) domain: String,
    streams: Vec<StreamSettings>,
    consumers: Vec<ConsumerSettings>,
    sinks: Vec<SinkSettings>,
}

/// The steps for one domain, in their order, and the same for people.
#[derive(Debug, Default)]
pub(super) struct StreamPlan {
    pub(super) domain: String,
    pub(super) steps: Vec<Step>,
    pub(super) changes: Vec<Change>,
    /// The names of the streams that are removed.
    pub(super) removals: Vec<String>,
    /// What the streams that stay would delete.
    pub(super) losses: Vec<String>,
}

impl DeclaredStreams {
    /// The entries below that of a domain. Each has been tried as something new.
    pub(super) fn read(table: &DeTable<'_>, domain: &str) -> Result<Self, Problem> {
        let [stream, consumer, sink] = KEYS;
        Ok(Self {
            domain: domain.to_owned(),
            streams: entries(table, stream, |it: &StreamSettings| {
                it.onto(Stream::default()).map(|it| it.name)
            })?,
            consumers: entries(table, consumer, |it: &ConsumerSettings| {
                it.onto(Consumer::default(), domain).map(|it| path(&it))
            })?,
            sinks: entries(table, sink, |it: &SinkSettings| {
                it.onto(None, true, true).map(|(it, ..)| it.name)
            })?,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.consumers.is_empty() && self.sinks.is_empty()
    }

    /// The plan that leads from a catalog to these entries. With `prune` it also removes what they leave out, except
    /// the consumers of single accounts, which clients make on first use. Only with `compares_secrets` is a sink
    /// changed for a secret alone: else a diff would tell a reader whether a guess is right.
    ///
    /// # Errors
    /// A sentence about the first entry that cannot be as it says.
    pub(super) fn plan(
        &self,
        held: Option<&Catalog>,
        config: &Config,
        prune: bool,
        compares_secrets: bool,
    ) -> Result<StreamPlan, String> {
        let (mut plan, mut none) = (StreamPlan::default(), Catalog::default());
        (plan.domain, none.domain) = (self.domain.clone(), self.domain.clone());
        let held = held.unwrap_or(&none);
        if prune {
            self.plan_removals(held, &mut plan);
        }
        for entry in &self.streams {
            let former = stream_in(held, &entry.name).ok();
            let new = entry.onto(former.filter(|_| !prune).cloned().unwrap_or_default())?;
            let [before, after] = [former, Some(&new)].map(|it| it.map(|it| shown(&StreamSettings::from(it))));
            if plan.note(Kind::Stream, &entry.name, before, after) {
                plan.losses.extend(former.and_then(|former| loss(former, &new)));
                plan.steps.push(Step::put_stream(new, former.is_none()));
            }
        }
        for entry in &self.consumers {
            let former = consumer_in(held, &entry.stream, &entry.name).ok();
            let new = entry.onto(former.filter(|_| !prune).cloned().unwrap_or_default(), &self.domain)?;
            let [before, after] = [former, Some(&new)].map(|it| it.map(|it| shown(&ConsumerSettings::from(it))));
            if plan.note(Kind::Consumer, &path(&new), before, after) {
                plan.steps.push(Step::put_consumer(new, former.is_none()));
            }
        }
        for entry in &self.sinks {
            let former = sink_in(held, &entry.name).ok();
            let of_sink = |why| format!("the sink {} of {}: {why}", entry.name, self.domain);
            let new = entry.onto(former, prune, true).map_err(of_sink)?;
            // The check of a trusted sink looks up no names, so it is done at once.
            let checked = sinks::check(config, &new.2, true).now_or_never();
            checked.unwrap_or(Ok(())).map_err(of_sink)?;
            let (before, mut after) = (former.map(shown_sink), shown_sink((&new.0, &new.1)));
            let has_new_secret = former.is_some_and(|(former, _)| former.settings != new.0.settings);
            if compares_secrets && has_new_secret && before.as_ref() == Some(&after) {
                after.push_str("# another secret");
            }
            if plan.note(Kind::Sink, &entry.name, before, Some(after)) {
                plan.steps.push(Step::put_sink(new, former.is_none()));
            }
        }
        let tried = rehearse(
            held,
            plan.steps.iter().map(|step| &step.changing),
            &config.limits.streams,
        );
        tried.map_err(|refusal| format!("in {}, {}", self.domain, refusal.sentence))?;
        Ok(plan)
    }

    fn plan_removals(&self, held: &Catalog, plan: &mut StreamPlan) {
        let is_kept = |stream: &str| self.streams.iter().any(|it| it.name == stream);
        for (sink, consumer) in held.sinks.iter().filter_map(|sink| sink_in(held, &sink.name).ok()) {
            if !self.sinks.iter().any(|it| it.name == sink.name) {
                plan.note(Kind::Sink, &sink.name, Some(shown_sink((sink, consumer))), None);
                plan.steps.push(Step::remove_sink(sink));
            }
        }
        for consumer in &held.consumers {
            let is_it = |it: &ConsumerSettings| it.stream == consumer.stream && it.name == consumer.name;
            let is_operators = !consumer.is_sink && consumer.account.is_empty();
            if is_operators && is_kept(&consumer.stream) && !self.consumers.iter().any(is_it) {
                let before = shown(&ConsumerSettings::from(consumer));
                plan.note(Kind::Consumer, &path(consumer), Some(before), None);
                plan.steps.push(Step::remove_consumer(consumer));
            }
        }
        for stream in held.streams.iter().filter(|stream| !is_kept(&stream.name)) {
            plan.note(
                Kind::Stream,
                &stream.name,
                Some(shown(&StreamSettings::from(stream))),
                None,
            );
            plan.steps.push(Step::remove_stream(stream));
            plan.removals.push(stream.name.clone());
        }
    }
}

impl StreamPlan {
    /// Notes a change for people, and tells whether there is one.
    fn note(&mut self, kind: Kind, name: &str, before: Option<String>, after: Option<String>) -> bool {
        let action = match (&before, &after) {
            _ if before == after => return false,
            (None, _) => Action::Add,
            (_, None) => Action::Remove,
            _ => Action::Change,
        };
        self.changes.push(Change {
            action,
            kind,
            domain: self.domain.clone(),
            name: Some(name.to_owned()),
            diff: lines::diff(&before.unwrap_or_default(), &after.unwrap_or_default()),
        });
        true
    }
}

/// The entries of `[[domain.KEY]]`. `tried` gives the name of one, or its mistake.
pub(super) fn entries<T: DeserializeOwned>(
    domain: &DeTable<'_>,
    key: &str,
    tried: impl Fn(&T) -> Result<String, String>,
) -> Result<Vec<T>, Problem> {
    let all = tables(domain, key).map_err(|(at, problem)| (at, problem.replace("[[", "[[domain.")))?;
    let (mut entries, mut names) = (Vec::new(), HashSet::new());
    for (start, table) in all {
        if !table.contains_key("name") {
            return Err((start, "this entry has no `name`".to_owned()));
        }
        let value = ValueDeserializer::from(Spanned::new(start..start, DeValue::Table(table.clone())));
        let entry = T::deserialize(value);
        let entry = entry.map_err(|error| {
            (
                error.span().map_or(start, |span| span.start),
                error.message().to_owned(),
            )
        })?;
        if !names.insert(tried(&entry).map_err(|problem| (start, format!("in this {key}, {problem}")))?) {
            return Err((start, format!("another entry declares this {key} already")));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn shown_sink((sink, consumer): (&Sink, &Consumer)) -> String {
    let mark = if sink.is_trusted { "" } else { "# a tenant's\n" };
    shown(&SinkSettings::shown(sink, consumer)) + mark
}

/// Settings as a file has them, without the name and those that have no value.
fn shown(settings: &impl Serialize) -> String {
    let line = |(key, value): (&String, &Value)| {
        let value = toml::Value::try_from(value)
            .ok()
            .filter(|_| key != "name" && *value != json!([]))?;
        Some(format!("{key} = {value}\n"))
    };
    json!(settings)
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(line)
        .collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use heronry_broker::{
        levels,
        link::streams::{Change as Stored, Request, What},
    };

    use super::*;
    use crate::apply::file;

    const FILE: &str = r#"[[domain]]
name = "localhost"
[[domain.stream]]
name = "readings"
topics = ["devices/#", "devices/#"]
max_bytes = 1024
[[domain.consumer]]
stream = "readings"
name = "billing"
start = "1h"
[[domain.sink]]
name = "hook"
stream = "readings"
to = "https://example.org/in"
password = { value = "hunter2" }
"#;

    fn plan(text: &str, held: Option<&Catalog>, prune: bool, compares_secrets: bool) -> Result<StreamPlan, String> {
        let config = Config::default();
        file::parse(text, &config)?.streams[0].plan(held, &config, prune, compares_secrets)
    }

    /// The changes from what [`FILE`] has made, and a consumer that a client has made.
    fn changes(text: &str, prune: bool, compares_secrets: bool) -> String {
        let mut held = Catalog::default();
        for Step { changing, .. } in plan(FILE, None, false, true).unwrap().steps {
            held.consumers.extend(changing.consumer);
            match changing.change.unwrap() {
                Stored::PutStream(stream) => held.streams.push(stream),
                Stored::PutConsumer(consumer) => held.consumers.push(consumer),
                Stored::PutSink(sink) => held.sinks.push(sink),
                other => panic!("{other:?}"),
            }
        }
        held.consumers.push(Consumer {
            name: "own".to_owned(),
            account: "ann@localhost".to_owned(),
            ..held.consumers[0].clone()
        });
        let line = |it: &Change| {
            let changed = Vec::from_iter(it.diff.iter().map(String::as_str).filter(|line| !line.starts_with(' ')));
            let changed = if matches!(it.action, Action::Remove) {
                &[][..]
            } else {
                &changed[..]
            };
            format!(
                "{:?} {}: {}.\n",
                it.action,
                it.name.as_ref().unwrap(),
                changed.join(" | ")
            )
        };
        plan(text, Some(&held), prune, compares_secrets)
            .unwrap()
            .changes
            .iter()
            .map(line)
            .collect()
    }

    #[test]
    fn what_is_left_out_stays_unless_it_is_pruned() {
        let less = FILE.replace("max_bytes = 1024", "");
        let less = less.split("[[domain.consumer]]").next().unwrap();
        assert_eq!([changes(FILE, true, true), changes(less, false, true)], ["", ""]);
        expect![[r#"
            Remove hook: .
            Remove readings/billing: .
            Change readings: - max_bytes = "1KiB" | + max_bytes = "unlimited".
        "#]]
        .assert_eq(&changes(less, true, true));
    }

    #[test]
    fn the_keys_of_repeats_and_rows_are_changes_that_need_their_level() {
        let level = |text: &str| {
            let of_step = |step: Step| {
                let what = Some(What::Change(Box::new(step.changing)));
                Request {
                    what,
                    ..Request::default()
                }
                .level()
            };
            plan(text, None, false, true)
                .unwrap()
                .steps
                .into_iter()
                .map(of_step)
                .max()
        };
        let file = FILE.replace("https://", "postgres://iot@");
        assert_eq!(level(&file), Some(levels::STREAMS));
        for (before, line, needed) in [
            ("max_bytes", r#"unique_by = "/seq""#, levels::UNIQUE_RECORDS),
            ("password", r#"each = "/list""#, levels::SINK_ROWS),
            ("password", r#"time_zone = "UTC""#, levels::SINK_ROWS),
            ("password", r#"upsert = ["topic"]"#, levels::SINK_ROWS),
            ("password", r#"where = ["attribute.site"]"#, levels::SINK_ROWS),
        ] {
            let text = file.replace(before, &format!("{line}\n{before}"));
            assert!(changes(&text, false, true).contains(&format!("+ {line}")), "{line}");
            assert_eq!(level(&text), Some(needed), "{line}");
        }
    }

    #[test]
    fn another_secret_is_a_change_that_only_an_administrator_sees() {
        let text = FILE.replace("hunter2", "hunter3");
        assert_eq!(changes(&text, false, true), "Change hook: + # another secret.\n");
        assert_eq!(changes(&text, false, false), "");
    }

    #[test]
    fn a_mistake_refuses_the_whole_file() {
        for (right, mistaken, sentence) in [
            (
                "[[domain.stream]]",
                "[[stream]]",
                "line 3: unknown key `stream`: write `[[domain.stream]]`",
            ),
            (
                "[[domain.stream]]",
                "[domain.stream]",
                "line 3: each entry begins with `[[domain.stream]]`",
            ),
            ("max_bytes", "max_size", "line 6: unknown field `max_size`"),
            ("1024", "'much'", "line 3: in this stream, `max_bytes` must be"),
            ("name = \"billing\"", "", "line 7: this entry has no `name`"),
            (
                "[[domain.consumer]]",
                "[[domain.stream]]\nname = 'readings'\n[[domain.consumer]]",
                "line 7: another entry",
            ),
            (
                "{ value = \"hunter2\" }",
                "'hunter2'",
                "line 11: in this sink, `password` must be a table",
            ),
            ("https:", "gopher:", "the sink hook of localhost: the URL"),
            ("devices/#\"]", "a/#/b\"]", "in localhost, `a/#/b` is no topic filter"),
            (
                "name = \"readings\"",
                "name = 'other'",
                "in localhost, there is no stream `readings`",
            ),
        ] {
            let error = plan(&FILE.replace(right, mistaken), None, false, true).unwrap_err();
            assert!(error.starts_with(sentence), "{error}, not {sentence}");
        }
    }
}
