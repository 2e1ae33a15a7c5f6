//! `heronry consumer add|list|show|change|seek|remove`.

use clap::{Args, Subcommand};
use heronry_node_admin::streams::{ConsumerSettings, ConsumerState, Edit};
use heronry_node_config::Config;

use super::{All, One, Row, progress, refusal};
use crate::{Failure, output::Preview};

pub(super) const HEADER: &str = "stream consumer members unacknowledged lag behind dead missed";

#[derive(Debug, Subcommand)]
pub(crate) enum ConsumerCommand {
    /// Make a queue of a stream's records, for which clients compete
    Add {
        #[command(flatten)]
        settings: ConsumerSettings,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        one: One,
    },
    /// Print the consumers with their lag in records and time, one a line
    List {
        /// Only those of this stream
        #[arg(default_value = "", hide_default_value = true)]
        stream: String,
        #[command(flatten)]
        all: All,
    },
    /// Print a consumer's settings, lag and position
    Show(Named),
    /// Change a consumer's settings; the others stay, and so does its position
    ///
    /// --topics replaces all its filters.
    #[command(mut_arg("start", |start| start.hide(true)))]
    Change {
        #[command(flatten)]
        settings: ConsumerSettings,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        one: One,
    },
    /// Move a consumer back, to get records again, or forwards, to skip them
    Seek {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        place: Place,
    },
    /// Remove a consumer; the records stay in the stream
    Remove {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        preview: Preview,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The name of its stream
    stream: String,
    /// The consumer's name
    name: String,
    #[command(flatten)]
    one: One,
}

/// Where a consumer or sink is moved.
#[derive(Debug, Args)]
pub(crate) struct Place {
    /// beginning, end, a time, a duration ago such as 1h, a record's id, or a position
    #[arg(value_name = "WHERE", required_unless_present = "start")]
    place: Option<String>,
    /// The same as a flag
    #[arg(long, alias = "to", value_name = "WHERE", conflicts_with = "place")]
    start: Option<String>,
}

impl Place {
    pub(super) fn text(self) -> String {
        self.place.or(self.start).unwrap_or_default()
    }
}

pub(crate) fn run(command: ConsumerCommand, config: &Config) -> Result<(), Failure> {
    let edit = |one: One, name: String, edit| one.show(one.edit(edit, config)?.consumer(&name));
    match command {
        ConsumerCommand::Add { settings, preview, one } if preview.dry_run => {
            one.preview(Edit::AddConsumer(settings), config)
        }
        ConsumerCommand::Add { settings, one, .. } => edit(one, settings.name.clone(), Edit::AddConsumer(settings)),
        ConsumerCommand::Change { settings, preview, one } if preview.dry_run => {
            one.preview(Edit::ChangeConsumer(settings), config)
        }
        ConsumerCommand::Change { settings, one, .. } => {
            let (stream, name) = (settings.stream.clone(), settings.name.clone());
            one.change(
                Edit::ChangeConsumer(settings),
                |survey| survey.consumer(&name),
                &stream,
                config,
            )
        }
        ConsumerCommand::Seek { named, place } => {
            let (Named { stream, name, one }, to) = (named, place.text());
            edit(one, name.clone(), Edit::SeekConsumer { stream, name, to })
        }
        ConsumerCommand::List { stream, all } => {
            let consumers = all.survey(&stream, config)?.consumers;
            all.list(&consumers, HEADER, row);
            for it in &consumers {
                all.note_skipped(&it.settings.name, &it.domain, it.skipped);
            }
            Ok(())
        }
        ConsumerCommand::Show(Named { stream, name, one }) => one.show(one.survey(&stream, config)?.consumer(&name)),
        ConsumerCommand::Remove { named, preview } => {
            let Named { stream, name, one } = named;
            let found = one
                .survey(&stream, config)
                .and_then(|it| it.consumer(&name).map_err(refusal));
            let (path, edit) = (format!("{stream}/{name}"), Edit::RemoveConsumer { stream, name });
            one.remove_reader(&path, found.map(|it| it.progress), edit, preview, config)
        }
    }
}

pub(super) fn row(consumer: &ConsumerState) -> Row {
    let names = [&consumer.domain, &consumer.settings.stream, &consumer.settings.name].map(String::clone);
    let members = [consumer.members.to_string(), consumer.unacknowledged.to_string()];
    [&names[..], &members, &progress(&consumer.progress)].concat()
}
