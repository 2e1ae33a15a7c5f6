//! `heronry topic list|show|items|clear|remove`: requests of XEP-0060 with an owner's rights.

use std::io::{self, Write as _};

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use heronry_node_admin::node_requests::{self as requests, attribute, entries, xml};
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
    note,
    output::{Form, Preview, counted},
    printable, say,
};

#[derive(Debug, Subcommand)]
pub(super) enum PubsubCommand {
    /// Print the topics of a domain, one a line: name, title
    List(ServiceArgs),
    /// Print a topic's configuration, affiliations and subscriptions, and the MQTT sessions whose filters match it
    Show(NodeArgs),
    /// Print a topic's newest items, one a line: id, payload
    Items(ItemsArgs),
    /// Print what is published to a topic or a filter in any protocol, as it happens
    Watch(super::browse::WatchArgs),
    /// Remove a topic's items and its retained value
    Clear(RemoveArgs),
    /// Remove a topic with its items; its subscribers are notified
    #[command(alias = "delete")]
    Remove(RemoveArgs),
}

/// The pubsub service that has the topics.
#[derive(Debug, Args)]
pub(super) struct Service {
    /// Which domain [default: the caller's own, or the first]
    #[arg(long, conflicts_with = "service", value_parser = NonEmptyStringValueParser::new())]
    domain: Option<String>,
    /// The domain's pubsub service in place of --domain, for example pubsub.example.org
    #[arg(long, value_name = "JID")]
    service: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct ServiceArgs {
    #[command(flatten)]
    pub(super) service: Service,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The topic, which in XMPP is the id of a pubsub node
    #[arg(value_name = "TOPIC")]
    pub(super) node: String,
    #[command(flatten)]
    pub(super) at: ServiceArgs,
}

#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    preview: Preview,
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

pub(super) fn run(command: PubsubCommand, config: &Config) -> Result<(), Failure> {
    match command {
        PubsubCommand::List(args) => list(args, config),
        PubsubCommand::Show(node) => show(&node, config),
        PubsubCommand::Items(args) => items(&args, config),
        PubsubCommand::Watch(args) => super::browse::watch(&args, config),
        PubsubCommand::Clear(args) if args.preview.dry_run => preview(&args.node, "clear", config),
        PubsubCommand::Remove(args) if args.preview.dry_run => preview(&args.node, "remove", config),
        PubsubCommand::Clear(args) => change(&args.node, "purge", "cleared", config),
        PubsubCommand::Remove(args) => change(&args.node, "delete", "deleted", config),
    }
}

/// The pubsub node is not asked, for it would store the last message of QoS 0 before it answers.
fn preview(NodeArgs { node, at }: &NodeArgs, verb: &str, config: &Config) -> Result<(), Failure> {
    let which = json!({ "topic": node, "domain": at.service.domain() });
    let topic = client::operate_by_id(config, "show_topic", &which, None)?;
    let nothing = || Failure::refused(format!("the topic {node:?} has never stored anything"));
    let messages = counted(topic["history"]["messages"].as_u64().ok_or_else(nothing)?, "message");
    let retained = if topic["retained"].is_null() { "no" } else { "a" };
    Form { json: at.json }.would(format_args!(
        "{verb} the topic {node}, which has {messages} and {retained} retained value"
    ));
    Ok(())
}

fn change(node: &NodeArgs, action: &'static str, done: &str, config: &Config) -> Result<(), Failure> {
    node.ask(true, Element::new(action, NS_OWNER), None, config)?;
    node.at
        .print(&json!({ done: node.node }), [format!("{} {done}", node.node)]);
    Ok(())
}

fn list(args: ServiceArgs, config: &Config) -> Result<(), Failure> {
    let request = PubsubListRequest {
        service: args.service.address(config),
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
        let none = || Failure::refused(format!("topic {:?} has no such value", node.node));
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
            service: self.at.service.address(config),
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
    pub(super) fn ask(
        &self,
        set: bool,
        action: Element,
        page: Option<rsm::Page>,
        config: &Config,
    ) -> Result<Element, Failure> {
        let empty = Element::new("pubsub", action.ns().to_owned());
        let request = requests::query(&self.at.service.address(config), &self.node, set, action, page);
        let reply = client::call(config, Client::pubsub_query, request)
            .map_err(|failure| Failure::new(failure.code, format!("topic {:?}: {}", self.node, failure.sentence)))?;
        match reply.xml.as_str() {
            "" => Ok(empty),
            xml => Element::parse(xml, &Limits::trusted())
                .map_err(|error| Failure::new(1, format!("the broker's answer cannot be read: {error}"))),
        }
    }
}

impl Service {
    /// Its domain; empty for the caller's own, or the first.
    pub(super) fn domain(&self) -> &str {
        let service = self.service.as_deref().unwrap_or_default();
        let of_service = service.split_once('.').map_or(service, |(_, domain)| domain);
        self.domain.as_deref().unwrap_or(of_service)
    }

    /// Its address; empty for that of the caller's own domain, or of the first.
    pub(super) fn address(&self, config: &Config) -> String {
        match &self.domain {
            Some(domain) => format!("{}.{domain}", config.pubsub.service),
            None => self.service.clone().unwrap_or_default(),
        }
    }
}

impl ServiceArgs {
    /// Prints a result as JSON, or as lines for people.
    pub(super) fn print(&self, json: &Value, lines: impl IntoIterator<Item = String>) {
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
