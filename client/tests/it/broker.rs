//! As much of a broker as things need, for any account: routing, nodes of accounts, and decisions that the test makes.

#![cfg_attr(not(feature = "serverless"), allow(dead_code))]

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use heronry_client::{
    Options, Password, Reconnect, Server, Tls,
    jid::BareJid,
    xml::{CLIENT, Element, Limits},
};
use heronry_xmpp::xep::iot::{Generation, Interface};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, JoinSet},
};

use crate::{
    eventually,
    server::{OnResume, PASSWORD, Peer, TestServer},
};

const PUBSUB: &str = "http://jabber.org/protocol/pubsub";
const SERVICE: &str = "things.capulet.example";

pub(crate) struct Broker {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
    running: JoinHandle<()>,
}

#[derive(Default)]
pub(crate) struct State {
    sessions: BTreeMap<String, mpsc::UnboundedSender<Element>>,
    /// By account and id.
    pub(crate) items: BTreeMap<(String, String), Element>,
    /// Account and subscriber.
    subscriptions: Vec<(String, String)>,
    /// By the name of the query and its caller; others are denied.
    decisions: BTreeMap<(String, String), Element>,
    /// All that things have asked.
    pub(crate) queries: Vec<Element>,
    /// Registrations of things.
    pub(crate) registered: usize,
    /// Answers to `<clearCache/>`.
    cleared: usize,
    /// Stanzas passed from one device to another.
    pub(crate) routed: usize,
}

pub(crate) fn account(name: &str) -> BareJid {
    BareJid::parse(&format!("{name}@capulet.example")).expect("an address")
}

/// Options of a device that is soon back.
pub(crate) fn options(broker: SocketAddr, name: &str) -> Options {
    let soon = Duration::from_millis(100);
    Options::new(account(name), Password::new(PASSWORD).expect("a password"))
        .server(Server::Address(broker))
        .tls(Tls::None)
        .stream_management(false)
        .reconnect(Reconnect::Automatic { first: soon, max: soon })
        // The scripted server gives up on a silent client.
        .ping(Duration::from_secs(5), Duration::from_secs(20))
}

impl Broker {
    pub(crate) async fn start(ip: [u8; 4]) -> Self {
        let (server, state) = (TestServer::start_at((ip, 0).into(), None).await, Arc::default());
        Self {
            address: server.address(),
            running: tokio::spawn(serve(server, Arc::clone(&state))),
            state,
        }
    }

    pub(crate) fn options(&self, name: &str) -> Options {
        options(self.address, name)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }

    /// Closes all connections and takes no others.
    pub(crate) async fn stop(&mut self) {
        self.running.abort();
        assert!((&mut self.running).await.is_err_and(|error| error.is_cancelled()));
    }

    pub(crate) async fn restart(&mut self) {
        self.running = tokio::spawn(serve(
            TestServer::start_at(self.address, None).await,
            self.state.clone(),
        ));
    }

    /// Answers `canRead` or `canControl` about a caller with these attributes and children from now on.
    pub(crate) fn decide(&self, query: &str, caller: &str, attributes: &str, children: &str) {
        let ns = Generation::Xep.ns(Interface::Decisions);
        let answer = format!("<{query}Response xmlns='{ns}' {attributes}>{children}</{query}Response>");
        let answer = Element::parse(answer, &Limits::after_auth()).expect("XML");
        let key = (query.to_owned(), account(caller).to_string());
        self.state().decisions.insert(key, answer);
    }

    /// Returns when the thing has answered.
    pub(crate) async fn clear_cache(&self, thing: &str) {
        let before = self.state().cleared;
        let clear = iq("set", "clear", SERVICE).with_child(Generation::Xep.element(Interface::Decisions, "clearCache"));
        self.state().send(&format!("{}/thing", account(thing)), clear);
        eventually(async || self.state().cleared > before).await;
    }
}

async fn serve(server: TestServer, state: Arc<Mutex<State>>) {
    let mut sessions = JoinSet::new();
    loop {
        if let Some(peer) = server.negotiate(OnResume::Refuse { h: None }).await {
            sessions.spawn(session(peer, state.clone()));
        }
    }
}

async fn session(mut peer: Peer, state: Arc<Mutex<State>>) {
    let jid = peer.jid.clone().expect("a new session").to_string();
    let (sender, mut outgoing) = mpsc::unbounded_channel();
    state.lock().expect("no panic").sessions.insert(jid.clone(), sender);
    loop {
        tokio::select! {
            Some(stanza) = outgoing.recv() => peer.say(str::from_utf8(&stanza.to_bytes()).expect("UTF-8")).await,
            stanza = peer.next() => match stanza {
                Some(stanza) => state.lock().expect("no panic").take(&jid, stanza),
                None => return,
            },
        }
    }
}

fn iq(type_: &str, id: &str, from: &str) -> Element {
    let iq = Element::new("iq", CLIENT).with_attr("type", type_).with_attr("id", id);
    iq.with_attr("from", from)
}

impl State {
    fn send(&self, to: &str, stanza: Element) {
        if let Some(session) = self.sessions.get(to) {
            // An error means that it has ended.
            let _ = session.send(stanza.with_attr("to", to));
        }
    }

    fn take(&mut self, from: &str, stanza: Element) {
        let own = from.split_once('/').expect("a full address").0;
        let to = stanza.attr("to").unwrap_or(own).to_owned();
        if to.contains('/') {
            self.routed += 1;
            return self.send(&to, stanza.with_attr("from", from));
        }
        self.cleared += usize::from(stanza.attr("id") == Some("clear"));
        if let (Some("get" | "set"), Some(id)) = (stanza.attr("type"), stanza.attr("id")) {
            let answer = self.answer(&to, stanza.children().next().expect("a payload"));
            self.send(from, iq("result", id, &to).with_children(answer));
        }
    }

    fn answer(&mut self, to: &str, payload: &Element) -> Option<Element> {
        match payload.name() {
            "pubsub" => Some(Element::new("pubsub", PUBSUB).with_child(self.pubsub(to, payload.children().next()?)?)),
            name @ ("canRead" | "canControl") => {
                self.queries.push(payload.clone());
                let denial =
                    Element::new(format!("{name}Response"), payload.ns().to_owned()).with_attr("result", "false");
                let decision = self.decisions.get(&(name.to_owned(), payload.attr("jid")?.to_owned()));
                Some(decision.cloned().unwrap_or(denial))
            }
            name => {
                self.registered += usize::from(name == "register");
                None
            }
        }
    }

    fn pubsub(&mut self, account: &str, request: &Element) -> Option<Element> {
        let node = request.attr("node")?;
        match request.name() {
            "publish" => {
                let item = request.children().next()?;
                self.items
                    .insert((account.to_owned(), item.attr("id")?.to_owned()), item.clone());
                self.notify(account, node);
                None
            }
            "subscribe" => {
                let subscriber = request.attr("jid")?;
                self.subscriptions.push((account.to_owned(), subscriber.to_owned()));
                let subscription = Element::new("subscription", PUBSUB).with_attr("jid", subscriber);
                Some(subscription.with_attr("subscription", "subscribed"))
            }
            _ => {
                let items = self.items.iter().filter(|((of, _), _)| of == account);
                Some(Element::new("items", PUBSUB).with_children(items.map(|(_, item)| item.clone())))
            }
        }
    }

    /// Tells subscribers that a node has changed.
    pub(crate) fn notify(&self, account: &str, node: &str) {
        let element = |name| Element::new(name, "http://jabber.org/protocol/pubsub#event");
        let event = element("event").with_child(element("purge").with_attr("node", node));
        let message = Element::new("message", CLIENT)
            .with_attr("from", account)
            .with_child(event);
        for (_, subscriber) in self.subscriptions.iter().filter(|(of, _)| of == account) {
            let sessions = self.sessions.keys().filter(|session| session.starts_with(subscriber));
            sessions.for_each(|session| self.send(session, message.clone()));
        }
    }
}
