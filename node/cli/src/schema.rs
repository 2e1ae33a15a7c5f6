//! `heronry schema add|list|show|remove|try`.

mod declared;
mod files;

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};
use heronry_node_admin::{
    calls,
    schemas::{NewSchemaTrial, PayloadSchema, SchemaFile, SchemaName, SchemaTrial},
    things::rollouts::OfDomain,
};
use heronry_node_config::Config;
use heronry_payload::Format;
use serde_json::{Value, json};

pub(super) use self::declared::with_schemas;
use super::{
    Failure, client, note,
    output::{Form, Preview, counted},
    printable, say,
    thing::table,
};

#[derive(Debug, Args)]
pub(super) struct SchemaArgs {
    #[command(subcommand)]
    command: SchemaCommand,
    /// Which domain [default: the caller's own, or the first]
    #[arg(long, global = true)]
    domain: Option<String>,
    /// Print JSON, as the API has it
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum SchemaCommand {
    /// Keep a schema in the cluster, in place of the one of the same name
    Add {
        /// The name by which a policy refers to it
        name: String,
        #[command(flatten)]
        file: FileArgs,
    },
    /// Print the schemas, and the topics that have them
    List,
    /// Print the text of a schema
    Show {
        /// Its name
        name: String,
    },
    /// Remove a schema that the policy does not name
    Remove {
        /// Its name
        name: String,
        #[command(flatten)]
        preview: Preview,
    },
    /// Check the records of a stream against a file, and change nothing: exit code 0 all are valid, 1 some are not
    Try {
        #[command(flatten)]
        file: FileArgs,
        /// The stream that has the records
        #[arg(long, value_name = "NAME")]
        stream: String,
        /// Where to begin: `beginning`, a time, or a duration ago such as `1d` [default: 1000 records before the end]
        #[arg(long, value_name = "WHERE", visible_alias = "since")]
        from: Option<String>,
        /// Only the records whose topic matches one of these MQTT filters
        #[arg(long, value_name = "FILTER", num_args = 1..)]
        topics: Vec<String>,
        /// How records are read: json, cbor, senml, sparkplug or text [default: as the policy says, or json]
        #[arg(long)]
        format: Option<Format>,
    },
}

#[derive(Debug, Args)]
struct FileArgs {
    /// A JSON Schema, a .proto file, a folder of either, or a Protobuf descriptor set; - is standard input
    file: PathBuf,
    /// Another folder or file in which imports and references are resolved; may be repeated
    #[arg(long, short = 'I', value_name = "PATH")]
    include: Vec<PathBuf>,
    /// The message that a payload is, if there are several; in a folder of JSON Schemas, the file
    #[arg(long, value_name = "NAME")]
    message: Option<String>,
}

pub(super) fn run(args: SchemaArgs, config: &Config) -> Result<ExitCode, Failure> {
    let of = OfDomain {
        domain: args.domain.unwrap_or_default(),
    };
    let named = |name: &str| SchemaName {
        name: name.to_owned(),
        domain: of.domain.clone(),
    };
    let print = |json: Value, text: String| if args.json { say(json) } else { say(text) };
    match args.command {
        SchemaCommand::Add { name, file } => {
            let schema = client::operate_for_long(config, calls::put_schema(&named(&name), &file.read()?))?;
            warn(&schema.warnings);
            let usage = match &schema.topics[..] {
                [] => format!("a policy uses it with `schema = \"{name}\"`"),
                filters => format!("it holds for {}", filters.join(", ")),
            };
            print(json!(schema), format!("the schema {name} is stored: {usage}"));
        }
        SchemaCommand::List => {
            let schemas = client::list(config, |paging| calls::list_schemas(&of, paging))?;
            print(json!(schemas), table("schema kind topics", schemas.iter().map(row)));
        }
        SchemaCommand::Show { name } => {
            let schema = client::operate(config, calls::show_schema(&named(&name)))?;
            let lines = schema.text.lines().map(|line| printable(&line.replace('\t', "    ")));
            print(json!(schema), Vec::from_iter(lines).join("\n"));
        }
        SchemaCommand::Remove { name, preview } if preview.dry_run => {
            let topics = client::operate(config, calls::show_schema(&named(&name)))?
                .topics
                .join(", ");
            if !topics.is_empty() {
                return Err(Failure::refused(format!(
                    "the policy names the schema {name} for {topics}"
                )));
            }
            Form { json: args.json }.would(format_args!("remove the schema {name}"));
        }
        SchemaCommand::Remove { name, .. } => {
            client::operate_for_long(config, calls::remove_schema(&named(&name)))?;
            print(json!({ "name": name }), format!("the schema {name} is removed"));
        }
        SchemaCommand::Try {
            file,
            stream,
            from,
            topics,
            format,
        } => {
            let SchemaFile { text, message } = file.read()?;
            let new = NewSchemaTrial {
                text,
                message,
                format,
                stream,
                from,
                topics,
            };
            let trial = client::operate_for_long(config, calls::try_schema(&of, &new))?;
            warn(&trial.warnings);
            print(json!(trial), report(&trial));
            if let Some(rest) = &trial.rest {
                note(format_args!("the stream has more: go on with --from {rest}"));
            }
            return Ok(ExitCode::from(u8::from(trial.invalid > 0)));
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl FileArgs {
    fn read(self) -> Result<SchemaFile, Failure> {
        let linked = files::link(&self.file, &self.include, &self.message.unwrap_or_default())?;
        warn(&linked.warnings);
        Ok(SchemaFile {
            text: linked.text,
            message: Some(linked.message).filter(|name| !name.is_empty()),
        })
    }
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        note(format_args!("warning: {}", printable(warning)));
    }
}

fn row(schema: &PayloadSchema) -> [String; 3] {
    let kind = schema
        .message
        .as_ref()
        .map_or_else(|| "JSON Schema".to_owned(), |name| format!("Protobuf {name}"));
    [schema.name.clone(), kind, schema.topics.join(" ")]
}

fn report(trial: &SchemaTrial) -> String {
    let findings = trial.findings.iter().map(|it| {
        let first = format!("the first is {} of {} at {}", it.id, it.publisher, it.topic);
        printable(&format!("{}: {}; {first}", counted(it.records, "record"), it.reason))
    });
    let sum = format!(
        "{} checked, {} invalid",
        counted(trial.records, "record"),
        trial.invalid
    );
    Vec::from_iter(findings.chain([sum])).join("\n")
}
