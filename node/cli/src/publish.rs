//! `heronry publish`: an item of XEP-0060 or, with a QoS, a message as an MQTT client sends it.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read},
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

use clap::Args;
use heronry_broker::mqtt::is_topic;
use heronry_node_admin::{
    commands::Encoding,
    node_requests::{self as requests, entries, payload_of},
};
use heronry_node_config::Config;
use heronry_xmpp::{xep::payload::Payload, xml::Element};
use serde_json::{Value, json};

use super::{Failure, client, note, pubsub::NodeArgs};

/// Bytes that are read of a payload's file; far more than a node takes.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("bytes").multiple(true))]
pub(super) struct PublishArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The message. Without --qos or --raw it is an XML element or travels as JSON (XEP-0335): ON arrives as "ON"
    #[arg(
        allow_negative_numbers = true,
        required_unless_present = "file",
        conflicts_with = "file"
    )]
    payload: Option<OsString>,
    /// Publish as an MQTT client does: the bytes as they are, with QoS 0, 1 or 2 at most
    #[arg(long, short = 'q', group = "bytes", conflicts_with_all = ["id", "service"])]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: Option<u8>,
    /// Publish the bytes of PAYLOAD as they are: ON arrives as ON, in every protocol
    #[arg(long, group = "bytes")]
    raw: bool,
    /// Publish the bytes of this file as they are; - is standard input
    #[arg(long, group = "bytes")]
    file: Option<PathBuf>,
    /// The media type of the bytes
    #[arg(long = "type", value_name = "TYPE", requires = "bytes")]
    media_type: Option<String>,
    /// Make the bytes the topic's retained value; no bytes delete it
    #[arg(long, requires = "bytes")]
    retain: bool,
    /// The id of the item, which replaces one with the same id [default: a new one]
    #[arg(long)]
    id: Option<String>,
}

pub(super) fn run(mut args: PublishArgs, config: &Config) -> Result<(), Failure> {
    let (topic, argument) = (&args.node.node, args.payload.take().unwrap_or_default());
    if !args.raw && args.file.is_none() && args.qos.is_none() {
        let text = argument
            .to_str()
            .ok_or_else(|| Failure::usage("the payload is not UTF-8: add --raw"))?;
        item(&args, payload_of(text).map_err(Failure::usage)?, config)?;
        if !text.trim_start().starts_with('<') && serde_json::from_str::<Value>(text).is_err() {
            note("the text was sent as a JSON string, in quotes; --qos or --raw sends it as it is");
        }
        return Ok(());
    }
    if !is_topic(topic) {
        return Err(Failure::usage(format!(
            "{topic:?} is no topic: it has a wildcard, or is reserved"
        )));
    }
    let bytes = match &args.file {
        Some(file) => bytes_of(file)?,
        None => argument.into_vec(),
    };
    if let Some(qos) = args.qos {
        return message(&args, &bytes, qos, config);
    }
    let payload = Payload {
        retain: args.retain,
        ..Payload::new(bytes, args.media_type.as_deref())
    };
    item(&args, payload.to_element(), config)
}

fn item(PublishArgs { node, id, .. }: &PublishArgs, payload: Element, config: &Config) -> Result<(), Failure> {
    let answer = node.ask(true, requests::publish(payload, id.clone()), None, config)?;
    let id = entries(&answer).find_map(|item| item.attr("id")).unwrap_or_default();
    let line = format!("item {id} published to {}", node.node);
    node.at.print(&json!({ "node": node.node, "id": id }), [line]);
    Ok(())
}

fn message(args: &PublishArgs, bytes: &[u8], qos: u8, config: &Config) -> Result<(), Failure> {
    let (NodeArgs { node: topic, at }, (payload, encoding)) = (&args.node, Encoding::write(bytes));
    let body = json!({
        "topic": topic, "domain": at.service.domain(), "payload": payload,
        "encoding": encoding, "qos": qos, "retain": args.retain, "media_type": args.media_type,
    });
    client::operate_by_id(config, "publish_message", &json!({}), Some(&body))?;
    at.print(
        &json!({ "topic": topic, "qos": qos }),
        [format!("published to {topic} with QoS {qos}")],
    );
    Ok(())
}

fn bytes_of(file: &Path) -> Result<Vec<u8>, Failure> {
    let read = || {
        let source: Box<dyn Read> = match file == Path::new("-") {
            true => Box::new(io::stdin()),
            false => Box::new(File::open(file)?),
        };
        let mut bytes = Vec::new();
        match source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 {
            0..=FILE_BYTES_MAX => Ok(bytes),
            _ => Err(io::Error::from(io::ErrorKind::FileTooLarge)),
        }
    };
    read().map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))
}
