//! `heronry stream add|list|show|change|remove`.

use bytesize::ByteSize;
use clap::Subcommand;
use heronry_node_admin::streams::{Edit, SeriesQuery, StreamSettings, StreamState, Survey};
use heronry_node_config::Config;
use serde_json::json;

use super::{
    All, One, Row, consumer,
    reading::{self, ReadArgs},
    refusal, series, sink, table, text, warn_unless,
};
use crate::{
    Failure,
    domain::{announce, confirm},
    output::{Form, Preview, counted},
    say,
};

#[derive(Debug, Subcommand)]
pub(crate) enum StreamCommand {
    /// Record the publishes to some topics from now on
    #[command(mut_arg("topics", |topics| topics.required(true)))]
    Add {
        #[command(flatten)]
        settings: StreamSettings,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        one: One,
    },
    /// Print the streams with their sizes, one a line
    List(All),
    /// Print a stream with its consumers and sinks
    Show {
        /// The stream's name
        name: String,
        #[command(flatten)]
        one: One,
    },
    /// Change a stream's settings; the others stay, and so do the records within its bounds
    ///
    /// --topics replaces all its filters.
    Change {
        #[command(flatten)]
        settings: StreamSettings,
        /// Do not ask on a terminal before a lower bound deletes records
        #[arg(long, short = 'y')]
        yes: bool,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        one: One,
    },
    /// Remove a stream with its records and consumers
    Remove {
        /// The stream's name
        name: String,
        /// Do not ask for confirmation if it has records
        #[arg(long, short = 'y', visible_alias = "force")]
        yes: bool,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        one: One,
    },
    /// Print records in the order of time, by default from the beginning, and where to go on
    Read(ReadArgs),
    /// Print records as they arrive, by default from now on
    Tail(ReadArgs),
    /// Print the numbers that a device has published, summed up in steps of time
    Series {
        #[command(flatten)]
        query: SeriesQuery,
        /// Print JSON, as the API has it
        #[arg(long)]
        json: bool,
    },
}

pub(crate) fn run(command: StreamCommand, config: &Config) -> Result<(), Failure> {
    match command {
        StreamCommand::Add { settings, preview, one } if preview.dry_run => {
            one.preview(Edit::AddStream(settings), config)
        }
        StreamCommand::Add { settings, one, .. } => {
            let name = settings.name.clone();
            one.show(one.edit(Edit::AddStream(settings), config)?.stream(&name))
        }
        StreamCommand::Change {
            settings, preview, one, ..
        } if preview.dry_run => one.preview(Edit::ChangeStream(settings), config),
        StreamCommand::Change { settings, yes, one, .. } => {
            let name = settings.name.clone();
            // If the rehearsal fails, so does the change, and says why.
            let tried = one.rehearse(Edit::ChangeStream(settings.clone()), config);
            if let Some(loss) = tried.ok().and_then(|tried| tried.loss) {
                announce(&name, &loss, yes)?;
            }
            one.change(
                Edit::ChangeStream(settings),
                |survey| survey.stream(&name),
                &name,
                config,
            )
        }
        StreamCommand::List(all) => {
            let header = "stream records size max-age max-bytes when-full topics";
            all.list(&all.survey("", config)?.streams, header, row);
            Ok(())
        }
        StreamCommand::Show { name, one } => show(&name, &one, config),
        StreamCommand::Remove { name, preview, one, .. } if preview.dry_run => {
            let subject = removed(&name, one.survey(&name, config)?)?;
            Form { json: one.json }.would(format_args!("remove {subject}"));
            Ok(())
        }
        StreamCommand::Remove { name, yes, one, .. } => {
            if !yes
                && let survey = one.survey(&name, config)?
                && survey.streams.iter().any(|it| it.records > 0 || !it.complete)
            {
                confirm(&name, &format!("this deletes {}", removed(&name, survey)?))?;
            }
            one.remove(&name, Edit::RemoveStream { name: name.clone() }, config)
        }
        StreamCommand::Read(args) => reading::run(args, false, config),
        StreamCommand::Series { query, json } => series::run(&query, json, config),
        StreamCommand::Tail(args) => reading::run(args, true, config),
    }
}

/// What the removal of a stream deletes, or its refusal.
fn removed(name: &str, survey: Survey) -> Result<String, Failure> {
    if let Some(sink) = survey.sinks.first().map(|it| &it.settings.name) {
        return Err(Failure::refused(format!(
            "the stream `{name}` has the sink `{sink}`: remove that first"
        )));
    }
    let consumers = counted(survey.consumers.len(), "consumer");
    let stream = survey.stream(name).map_err(refusal)?;
    warn_unless(stream.complete);
    let records = counted(stream.records, "record");
    Ok(format!("the stream {name} with {records} and {consumers}"))
}

fn show(name: &str, one: &One, config: &Config) -> Result<(), Failure> {
    let survey = one.survey(name, config)?;
    let readers = [
        (
            consumer::HEADER,
            Vec::from_iter(survey.consumers.iter().map(consumer::row)),
        ),
        (sink::HEADER, Vec::from_iter(survey.sinks.iter().map(sink::row))),
    ];
    one.show(survey.stream(name))?;
    for (header, rows) in readers.into_iter().filter(|(_, rows)| !one.json && !rows.is_empty()) {
        say(format_args!("\n{}", table(header, rows)));
    }
    Ok(())
}

fn row(stream: &StreamState) -> Row {
    let settings = json!(stream.settings);
    let [name, age, bytes, when_full, topics] =
        ["name", "max_age", "max_bytes", "when_full", "topics"].map(|key| text(&settings[key]));
    let when_full = if stream.refusing {
        "refuses now".to_owned()
    } else {
        when_full
    };
    let (records, size) = (
        stream.records.to_string(),
        ByteSize(stream.bytes).display().iec().to_string(),
    );
    vec![
        stream.domain.clone(),
        name,
        records,
        size,
        age,
        bytes,
        when_full,
        topics,
    ]
}
