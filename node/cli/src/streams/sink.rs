//! `heronry sink add|list|show|change|seek|pause|resume|retry|remove|test|run`.

use clap::{Args, Subcommand};
use heronry_node_admin::streams::{Call, Edit, Sample, SinkSettings, SinkState, SinkTrial};
use heronry_node_config::Config;
use serde_json::json;

use super::{All, One, Row, call, consumer::Place, progress, refusal, target::TargetFlags};
use crate::{ConfigurationArgs, Failure, cluster, output::Preview, printable, run::RunArgs, say, sink_run};

pub(super) const HEADER: &str = "sink stream to lag behind dead missed state";

#[derive(Debug, Subcommand)]
pub(crate) enum SinkCommand {
    /// Write a stream's records to PostgreSQL, HTTP, Kafka, S3 or another MQTT broker
    Add {
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        sink: SinkArgs,
    },
    /// Print the sinks with their lag, and what is wrong with each
    List(All),
    /// Print a sink's settings, lag and position, without its secrets
    Show(Named),
    /// Change a sink's settings; the others stay, and so does its position
    ///
    /// A list is one setting: --column replaces all columns, so name every one that is to stay. The same holds for
    /// --topics, --where, --upsert, --header, --tag and --bridge.
    #[command(mut_arg("start", |start| start.hide(true)))]
    Change {
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        sink: SinkArgs,
    },
    /// Move a sink back, to write records again, or forwards, to skip them
    Seek {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        place: Place,
    },
    /// Stop a sink until `resume`; it keeps its position, and the stream's retention goes on
    Pause(Named),
    /// Let a paused sink go on
    Resume(Named),
    /// Send a sink's dead letters again, once its settings or its target are mended
    Retry(Named),
    /// Remove a sink; what it has written stays in its target
    Remove {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        preview: Preview,
    },
    /// Connect to a sink's target, and print the rows for a sample without writing them
    ///
    /// Further settings are tried in place of the sink's own. With --stream and --to, the sink need not exist.
    #[command(mut_arg("start", |start| start.hide(true)))]
    Test {
        #[command(flatten)]
        sample: Sample,
        #[command(flatten)]
        sink: SinkArgs,
    },
    /// Run sinks in a process of their own
    Run(RunArgs),
}

#[derive(Debug, Args)]
pub(crate) struct SinkArgs {
    #[command(flatten)]
    settings: SinkSettings,
    #[command(flatten)]
    one: One,
    #[command(flatten)]
    target: TargetFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The sink's name
    name: String,
    #[command(flatten)]
    one: One,
}

pub(crate) fn run(command: SinkCommand, flags: &ConfigurationArgs) -> Result<(), Failure> {
    let loaded = match command {
        SinkCommand::Run(_) => flags.load()?,
        _ => flags.load_with_context()?,
    };
    let config = &loaded.config;
    match command {
        SinkCommand::Add { preview, sink } => {
            let (settings, one) = sink.split();
            if preview.dry_run {
                return one.preview(Edit::AddSink(settings), config);
            }
            let name = settings.name.clone();
            one.show(one.edit(Edit::AddSink(settings), config)?.sink(&name))
        }
        SinkCommand::Change { preview, sink } => {
            let (settings, one) = sink.split();
            if preview.dry_run {
                return one.preview(Edit::ChangeSink(settings), config);
            }
            let name = settings.name.clone();
            one.change(Edit::ChangeSink(settings), |survey| survey.sink(&name), "", config)
        }
        SinkCommand::List(all) => {
            let sinks = all.survey("", config)?.sinks;
            all.list(&sinks, HEADER, row);
            for it in &sinks {
                all.note_skipped(&it.settings.name, &it.domain, it.skipped);
            }
            Ok(())
        }
        SinkCommand::Show(Named { name, one }) => one.show(one.survey("", config)?.sink(&name)),
        SinkCommand::Seek { named, place } => named.edit(|name| Edit::SeekSink { name, to: place.text() }, config),
        SinkCommand::Pause(named) => named.edit(|name| Edit::PauseSink { name }, config),
        SinkCommand::Resume(named) => named.edit(|name| Edit::ResumeSink { name }, config),
        SinkCommand::Retry(named) => named.edit(|name| Edit::RetrySink { name }, config),
        SinkCommand::Remove { named, preview } => {
            let Named { name, one } = named;
            let found = one.survey("", config).and_then(|it| it.sink(&name).map_err(refusal));
            let edit = Edit::RemoveSink { name: name.clone() };
            one.remove_reader(&name, found.map(|it| it.progress), edit, preview, config)
        }
        SinkCommand::Test { sample, sink } => test(sample, sink, config),
        SinkCommand::Run(args) => sink_run::run(&args, &loaded),
    }
}

impl Named {
    /// Changes the sink, and shows it.
    fn edit(&self, edit: impl FnOnce(String) -> Edit, config: &Config) -> Result<(), Failure> {
        self.one
            .show(self.one.edit(edit(self.name.clone()), config)?.sink(&self.name))
    }
}

impl SinkArgs {
    fn split(mut self) -> (SinkSettings, One) {
        self.settings.target = self.target.0;
        (self.settings, self.one)
    }
}

/// It fails if the target cannot be used or the sample would be a dead letter.
fn test(sample: Sample, args: SinkArgs, config: &Config) -> Result<(), Failure> {
    let (sink, One { domain, json }) = args.split();
    let trial: SinkTrial = call(&Call::Test { domain, sink, sample }, config)?;
    match (json, &trial.topic, &trial.skipped) {
        (true, ..) => say(json!(trial)),
        (_, None, _) => say("the stream has no record for a sample: give one with --topic and --payload"),
        (_, _, Some(filter)) => say(printable(&format!(
            "the sample would be skipped: it does not meet {filter}"
        ))),
        _ if trial.rejected.is_some() => {}
        _ if trial.row.is_empty() => say("the sample would be skipped: its list gives no row"),
        _ => {
            let tables = Vec::from_iter(std::iter::once(&trial.row).chain(&trial.further_rows).map(|row| {
                let cells = row
                    .iter()
                    .map(|cell| vec![printable(&cell.column), printable(&cell.value)]);
                cluster::table("column value", cells)
            }));
            say(tables.join("\n\n"));
            if trial.row_count > tables.len() {
                say(format!(
                    "\nthese are the first {} of {} rows",
                    tables.len(),
                    trial.row_count
                ));
            }
            if let Some(text) = &trial.text {
                say("\nthe target would get:");
                text.lines().map(printable).for_each(say);
            }
        }
    }
    let rejected = trial
        .rejected
        .map(|reason| format!("the sample would be a dead letter: {reason}"));
    let problem = trial
        .problem
        .map(|problem| format!("the target cannot be used: {problem}"));
    match Vec::from_iter(rejected.into_iter().chain(problem)).join("; ") {
        sentence if sentence.is_empty() => Ok(()),
        sentence => Err(Failure::refused(printable(&sentence))),
    }
}

pub(super) fn row(sink: &SinkState) -> Row {
    let names = [
        &sink.domain,
        &sink.settings.name,
        &sink.settings.stream,
        sink.settings.url(),
    ]
    .map(str::to_owned);
    let state = sink
        .problem
        .as_deref()
        .unwrap_or_else(|| if sink.runner.is_some() { "running" } else { "starting" });
    [&names[..], &progress(&sink.progress), &[state.to_owned()]].concat()
}
