//! `heronry pubsub list|show|items|clear|delete` and `heronry publish`: requests of XEP-0060 with an owner's rights.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read, Write as _},
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use heronry_broker::mqtt::is_topic;
use heronry_node_admin::node_requests::{self as requests, attribute, entries, payload_of, xml};
use heronry_node_config::Config;
use heronry_proto::admin::{MqttSubscription, PubsubListRequest, PubsubSubscribersRequest};
use heronry_xmpp::{
    xep::{payload::Payload, pubsub::NS_OWNER, rsm},
    xml::{Element, Limits},
};
use serde_json::{Map, Value, json};
use tonic::Code;

use super::{
    Failure,
    client::{self, Client},
    note, printable, say,
};

/// Bytes that are read of a payload's file; far more than a node takes.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Subcommand)]
pub(super) enum PubsubCommand {
    /// Print the nodes of a service, one a line: id, title
    List(ServiceArgs),
    /// Print a node's configuration, affiliations and subscriptions, and the MQTT sessions whose filters match it
    Show(NodeArgs),
    /// Print a node's newest items, one a line: id, payload
    Items(ItemsArgs),
    /// Print what is published to a topic or a filter in any protocol, as it happens
    Watch(super::browse::WatchArgs),
    /// Remove a node's items and its retained value
    Clear(NodeArgs),
    /// Delete a node with its items; its subscribers are notified
    Delete(NodeArgs),
}

#[derive(Debug, Args)]
pub(super) struct ServiceArgs {
    /// The pubsub service, for example pubsub.example.org [default: that of the first domain]
    #[arg(long, value_name = "JID", default_value = "", hide_default_value = true)]
    service: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The id of the pubsub node
    node: String,
    #[command(flatten)]
    at: ServiceArgs,
}

#[derive(Debug, Args)]
pub(super) struct ItemsArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// How many at most
    #[arg(long, default_value_t = 10, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    last: u32,
    /// Print the retained value instead
    #[arg(long, conflicts_with = "last")]
    retained: bool,
    /// Write the bytes of the newest one as an MQTT client gets them, and nothing else
    #[arg(long, conflicts_with_all = ["last", "json"])]
    raw: bool,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("bytes").multiple(true))]
pub(super) struct PublishArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// An XML element; or JSON or any other text, which travels as JSON (XEP-0335): ON arrives as "ON"
    #[arg(
        allow_negative_numbers = true,
        required_unless_present = "file",
        conflicts_with = "file"
    )]
    payload: Option<OsString>,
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

pub(super) fn run(command: PubsubCommand, config: &Config) -> Result<(), Failure> {
    match command {
        PubsubCommand::List(args) => list(args, config),
        PubsubCommand::Show(node) => show(&node, config),
        PubsubCommand::Items(args) => items(&args, config),
        PubsubCommand::Watch(args) => super::browse::watch(&args, config),
        PubsubCommand::Clear(node) => {
            node.ask(true, Element::new("purge", NS_OWNER), None, config)?;
            node.at
                .print(&json!({ "cleared": node.node }), [format!("{} cleared", node.node)]);
            Ok(())
        }
        PubsubCommand::Delete(node) => {
            node.ask(true, Element::new("delete", NS_OWNER), None, config)?;
            node.at
                .print(&json!({ "deleted": node.node }), [format!("{} deleted", node.node)]);
            Ok(())
        }
    }
}

pub(super) fn publish(args: PublishArgs, config: &Config) -> Result<(), Failure> {
    let PublishArgs {
        node,
        payload,
        raw,
        file,
        media_type,
        retain,
        id,
    } = args;
    if (raw || file.is_some()) && !is_topic(&node.node) {
        let sentence = format!("{:?} is no topic: it has a wildcard, or is reserved", node.node);
        return Err(Failure::usage(sentence));
    }
    let argument = payload.unwrap_or_default();
    let as_they_are = |bytes: Vec<u8>| {
        Payload {
            retain,
            ..Payload::new(bytes, media_type.as_deref())
        }
        .to_element()
    };
    let payload = match file {
        Some(file) => as_they_are(bytes_of(&file)?),
        None if raw => as_they_are(argument.into_vec()),
        None => {
            let no_text = || Failure::usage("the payload is not UTF-8: add --raw");
            payload_of(argument.to_str().ok_or_else(no_text)?).map_err(Failure::usage)?
        }
    };
    let answer = node.ask(true, requests::publish(payload, id), None, config)?;
    let id = entries(&answer).find_map(|item| item.attr("id")).unwrap_or_default();
    let line = format!("item {id} published to {}", node.node);
    node.at.print(&json!({ "node": node.node, "id": id }), [line]);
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

fn list(args: ServiceArgs, config: &Config) -> Result<(), Failure> {
    let request = PubsubListRequest {
        service: args.service.clone(),
    };
    let mut nodes = Vec::new();
    client::ask_for_long(config, async |admin| {
        let mut pages = admin.pubsub_list(request).await?.into_inner();
        while let Some(page) = pages.message().await? {
            nodes.extend(page.nodes.into_iter().map(|node| (node.node, node.title)));
        }
        Ok(())
    })?;
    nodes.sort_unstable();
    args.print_pairs(["node", "title"], &nodes);
    Ok(())
}

fn items(args: &ItemsArgs, config: &Config) -> Result<(), Failure> {
    let node = &args.node;
    let request = requests::items(args.retained, if args.raw { 1 } else { args.last });
    let answer = node.ask(false, request, None, config)?;
    if args.raw {
        let none = || Failure::refused(format!("node {:?} has no such value", node.node));
        let payload = entries(&answer).next().ok_or_else(none)?.children().next();
        let bytes = payload.map(Payload::from_element).unwrap_or_default().bytes;
        let mut out = io::stdout().lock();
        let written = out.write_all(&bytes).and_then(|()| out.flush());
        return written.map_err(|error| Failure::new(1, format!("the value cannot be written: {error}")));
    }
    let item = |item: &Element| (attribute(item, "id"), item.children().map(xml).collect());
    let items: Vec<_> = entries(&answer).map(item).collect();
    node.at.print_pairs(["id", "payload"], &items);
    Ok(())
}

fn show(node: &NodeArgs, config: &Config) -> Result<(), Failure> {
    let subscribers = node.mqtt_subscribers(config)?;
    let (mut object, mut lines) = (Map::new(), Vec::new());
    let sections = match sections(node, config) {
        // A topic has subscribers before its first publish creates its node.
        Err(failure) if !subscribers.is_empty() && failure.sentence.contains("item-not-found") => {
            note(format_args!(
                "nothing has been published to {} yet",
                printable(&node.node)
            ));
            Vec::new()
        }
        sections => sections?,
    };
    for (section, pairs) in sections {
        lines.push(section.to_owned());
        lines.extend(pairs.iter().map(|(name, value)| format!("  {name}  {value}")));
        object.insert(section.to_owned(), Value::from_iter(pairs));
    }
    lines.push("mqtt subscribers".to_owned());
    lines.extend(subscribers.iter().map(|one| {
        let state = if one.connected { "connected" } else { "away" };
        format!("  {}  {}  qos {}  {state}", one.jid, one.filter, one.qos)
    }));
    let subscribers = subscribers
        .iter()
        .map(|one| json!({ "jid": one.jid, "filter": one.filter, "qos": one.qos, "connected": one.connected }));
    object.insert("mqtt_subscribers".to_owned(), subscribers.collect());
    node.at.print(&object.into(), lines);
    Ok(())
}

/// A heading, and names with their values.
type Section = (&'static str, Vec<(String, String)>);

/// What the node itself says (XEP-0060 §8.2, §8.8, §8.9).
fn sections(node: &NodeArgs, config: &Config) -> Result<Vec<Section>, Failure> {
    let form = node.ask(false, Element::new("configure", NS_OWNER), None, config)?;
    Ok(vec![
        ("configuration", requests::fields(&form).collect()),
        ("affiliations", node.members("affiliations", "affiliation", config)?),
        ("subscriptions", node.members("subscriptions", "subscription", config)?),
    ])
}

impl NodeArgs {
    /// The MQTT subscriptions that match it, by session.
    fn mqtt_subscribers(&self, config: &Config) -> Result<Vec<MqttSubscription>, Failure> {
        let request = PubsubSubscribersRequest {
            service: self.at.service.clone(),
            node: self.node.clone(),
        };
        let mut all = Vec::new();
        client::ask_for_long(config, async |admin| {
            let read = async {
                let mut pages = admin.pubsub_subscribers(request).await?.into_inner();
                while let Some(page) = pages.message().await? {
                    all.extend(page.subscriptions);
                }
                Ok::<_, tonic::Status>(())
            };
            match read.await {
                Err(status) if matches!(status.code(), Code::Unimplemented | Code::FailedPrecondition) => {
                    note(format_args!("MQTT subscribers are not shown: {}", status.message()));
                    Ok(())
                }
                read => read,
            }
        })?;
        all.sort_unstable_by(|one, other| (&one.jid, &one.filter).cmp(&(&other.jid, &other.filter)));
        Ok(all)
    }

    /// Addresses with their affiliation or subscription, of all pages (XEP-0059).
    fn members(&self, list: &'static str, state: &str, config: &Config) -> Result<Vec<(String, String)>, Failure> {
        let (mut members, mut position) = (Vec::new(), rsm::Position::First);
        loop {
            let page = rsm::Page { max: None, position };
            let answer = self.ask(false, Element::new(list, NS_OWNER), Some(page), config)?;
            members.extend(entries(&answer).map(|entry| (attribute(entry, "jid"), attribute(entry, state))));
            match requests::last(&answer) {
                Some(last) => position = rsm::Position::After(last),
                None => return Ok(members),
            }
        }
    }

    /// Asks the node; gives the `<pubsub/>` of the result, an empty one when there is none.
    fn ask(&self, set: bool, action: Element, page: Option<rsm::Page>, config: &Config) -> Result<Element, Failure> {
        let empty = Element::new("pubsub", action.ns().to_owned());
        let request = requests::query(&self.at.service, &self.node, set, action, page);
        let reply = client::call(config, Client::pubsub_query, request)
            .map_err(|failure| Failure::new(failure.code, format!("node {:?}: {}", self.node, failure.sentence)))?;
        match reply.xml.as_str() {
            "" => Ok(empty),
            xml => Element::parse(xml, &Limits::trusted())
                .map_err(|error| Failure::new(1, format!("the broker's answer cannot be read: {error}"))),
        }
    }
}

impl ServiceArgs {
    fn print(&self, json: &Value, lines: impl IntoIterator<Item = String>) {
        match self.json {
            true => say(json),
            false => lines.into_iter().for_each(|line| say(printable(line.trim_end()))),
        }
    }

    fn print_pairs(&self, [first, second]: [&str; 2], pairs: &[(String, String)]) {
        let object = |pair: &(String, String)| json!({ first: pair.0, second: pair.1 });
        let objects = pairs.iter().filter(|_| self.json).map(object);
        let lines = pairs.iter().map(|pair| format!("{}  {}", pair.0, pair.1));
        self.print(&objects.collect(), lines);
    }
}
