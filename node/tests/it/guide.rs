//! What a page tells people to type works when it is typed: its blocks are run in their order, in an empty directory.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use heronry_client::{
    Options, Request, Server, Tls, Trust,
    jid::{BareJid, Jid},
    pubsub::{Item, NodeConfig, PublishModel},
    xml::{Element, Limits},
};
use heronry_node::admin::Broker as _;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

use crate::process::{Broker, Ended, Place, ended};

/// A fenced block whose language is followed by `tour`, and perhaps by the name of a file.
#[derive(Debug, PartialEq)]
pub(crate) enum Block {
    /// ```` ```sh tour ````: typed into a shell.
    Shell(String),
    /// ```` ```python tour ````: typed into Python.
    Python(String),
    /// ```` ```js tour lamp.mjs ````: put into that file.
    File(String, String),
}

/// What became of a page's commands.
pub(crate) struct Followed {
    /// Where they were typed.
    pub(crate) place: Place,
    /// The broker's status at the end, as JSON.
    pub(crate) status: String,
    /// The broker, when it had been told to stop.
    pub(crate) stopped: Ended,
}

/// The blocks of a page, in order.
pub(crate) fn blocks(text: &str) -> Vec<Block> {
    let block = |rest: &str| {
        let (language, rest) = rest.split_once('\n')?;
        let text = rest.split("\n```").next()?.to_owned();
        match language.split(' ').collect::<Vec<_>>()[..] {
            ["sh", "tour"] => Some(Block::Shell(text)),
            ["python", "tour"] => Some(Block::Python(text)),
            [_, "tour", file] => Some(Block::File(file.to_owned(), text)),
            _ => None,
        }
    };
    text.split("\n```").filter_map(block).collect()
}

/// Does what a page says. Its first block starts the broker.
pub(crate) fn follow(page: &Path) -> Followed {
    let blocks = blocks(&fs::read_to_string(page).unwrap());
    let (start, blocks) = blocks.split_first().unwrap();
    let start = match start {
        Block::Shell(start) if start.starts_with("heronry run") => start,
        _ => panic!("a tour starts a broker first"),
    };
    assert!(blocks.len() > 3, "{blocks:?}");
    let place = Place::new();
    let directory = place.directory.path();
    let python = PathBuf::from(crate::interop::python());
    symlink(crate::interop::modules(), directory.join("node_modules")).unwrap();
    let path = format!(
        "{}:{}:{}",
        Path::new(env!("CARGO_BIN_EXE_heronry")).parent().unwrap().display(),
        python.parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    // As it is written but for the address, which is the reader's own machine there and one of many tests' here.
    let here = |text: &str| text.replace("127.0.0.1", &place.ip.to_string());
    let command = |program: &Path, flags: &[&str], text: &str| {
        let mut command = Command::new(program);
        command.args(flags).arg(here(text));
        command.current_dir(directory).env("PATH", &path);
        for key in ["ADMIN__LISTEN=:5280", "EDGE__C2S=:5222", "EDGE__C2S_TLS=:5223"] {
            let (key, port) = key.split_once('=').unwrap();
            command.env(format!("HERONRY_{key}"), format!("{}{port}", place.ip));
        }
        command
    };
    let shell = |text: &str| command(Path::new("bash"), &["-euo", "pipefail", "-c"], text);
    let broker = Broker::start(&mut shell(&format!("exec {start}")));
    for block in blocks {
        let mut command = match block {
            Block::Shell(text) => shell(text),
            Block::Python(text) => command(&python, &["-c"], text),
            Block::File(name, text) => {
                fs::write(directory.join(name), here(text)).unwrap();
                continue;
            }
        };
        let ended = ended(command.output().unwrap());
        assert_eq!(ended.code, Some(0), "{block:?}\n{}{}", ended.stdout, ended.stderr);
    }
    let status = ended(shell("heronry status --json").output().unwrap()).ok().stdout;
    let stopped = broker.end_with("INT", Duration::from_secs(10)).ok();
    Followed { place, status, stopped }
}

pub(crate) fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name)
}

#[test]
fn devices_in_python() {
    follow(&page("connect/slixmpp.md"));
}

#[test]
fn services_between_devices() {
    follow(&page("connect/device-services.md"));
}

#[test]
fn registration_as_written() {
    follow(&page("access/registration.md"));
}

#[test]
fn devices_in_javascript() {
    follow(&page("connect/xmpp-js.md"));
}

/// What a page shows as XML: the stanzas that devices send.
fn stanzas(page: &Path) -> Vec<Element> {
    let text = fs::read_to_string(page).unwrap();
    let blocks = text.split("\n```").filter_map(|block| block.strip_prefix("xml\n"));
    let stanzas = blocks.flat_map(|block| {
        let all = Element::parse(
            format!("<all xmlns='jabber:client'>{block}</all>"),
            &Limits::after_auth(),
        );
        all.unwrap().into_children().collect::<Vec<_>>()
    });
    stanzas.filter(|stanza| stanza.name() == "iq").collect()
}

/// Two people send them, each what is in their name.
#[tokio::test(flavor = "multi_thread")]
async fn publish_and_subscribe_as_written() {
    let broker = crate::broker::Broker::with(|config| config.domains = vec!["example.org".to_owned()]).await;
    let mut people = Vec::new();
    for name in ["dashboard", "romeo"] {
        let jid = BareJid::parse(&format!("{name}@example.org")).unwrap();
        let password = Password::new(name).unwrap();
        let keys = ScramKeys::derive(ScramHash::Sha256, &password, b"salt", 4096).unwrap();
        broker.node.broker().user_add(jid.clone(), vec![keys]).await.unwrap();
        let options = Options::new(jid, password)
            .server(Server::Address(broker.c2s()))
            .tls(Tls::StartTls(Trust::dangerous_accept_any()));
        people.push(crate::broker::Device::connect(options).await.client);
    }
    let [dashboard, romeo] = &people[..] else { panic!() };
    // What the page takes for given.
    let service = dashboard.pubsub(BareJid::parse("pubsub.example.org").unwrap());
    let news = Item::named("42", Element::new("news", "urn:example:news"));
    let open = NodeConfig::new().publish_model(PublishModel::Open);
    service.node("news").publish_if(&open, [&news]).await.unwrap();
    service
        .node("greenhouse")
        .create(&NodeConfig::new().collection())
        .await
        .unwrap();
    let stanzas = stanzas(&page("messaging/pubsub.md"));
    assert!(stanzas.len() >= 6, "{stanzas:?}");
    for stanza in stanzas {
        let mut xml = String::new();
        stanza.write_str(&mut xml, "");
        let payload = stanza.children().next().unwrap().clone();
        let request = match stanza.attr("type") {
            Some("get") => Request::get(payload),
            _ => Request::set(payload),
        };
        let who = if xml.contains("romeo@example.org") {
            romeo
        } else {
            dashboard
        };
        let to = Jid::parse(stanza.attr("to").unwrap()).unwrap();
        if let Err(error) = who.request(request.to(to)).await {
            panic!("{error:?} for {xml}");
        }
    }
}
