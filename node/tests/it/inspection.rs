//! Commands that look into a running cluster: `send`, `publish`, `pubsub`, `trace`, `top`, `self-test`, `debug-bundle`,
//! `context`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use heronry_client::{Client, Event, Events, Options, Password, Presence, Request, Server, Tls, Trust, message};
use heronry_xmpp::{
    jid::BareJid,
    xml::{Element, Limits},
};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    load::{self, BODY, PASSWORD},
    process::{Broker, Ended, PATIENCE, Place, ended, heronry},
};

/// A core, and an edge that has to ask it for everything.
fn edge_of_a_core() -> (Place, Place, [Broker; 2]) {
    let (core, edge) = (Place::new(), Place::new());
    let (seed, own) = (format!("{}:5269", core.ip), format!("{}:5269", edge.ip));
    let core = core.with(&[&format!("--set=peer.listen={seed}"), "--set=limits.group.shards=2"]);
    let edge = edge.with(&[
        "--set=roles=edge",
        "--set=limits.group.shards=2",
        "--set=limits.edge.handovers_per_second_max=1",
        &format!("--set=peer.listen={own}"),
        &format!("--set=peer.seeds={seed}"),
    ]);
    let running = [core.start(), edge.start()];
    load::accounts(&edge);
    (edge, core, running)
}

fn jid(text: &str) -> BareJid {
    BareJid::parse(text).unwrap()
}

fn parsed(ended: Ended) -> Value {
    serde_json::from_str(&ended.ok().stdout).unwrap()
}

#[track_caller]
fn refused(ended: &Ended, code: i32, words: &str) {
    assert!(ended.code == Some(code) && ended.stderr.contains(words), "{ended:?}");
}

async fn device(place: &Place, account: &str) -> (Client, Events) {
    let options = Options::new(jid(account), Password::new(PASSWORD).unwrap())
        .server(Server::Address((place.ip, 5222).into()))
        .tls(Tls::StartTls(Trust::dangerous_accept_any()));
    let (client, events) = Client::connect(options).await.unwrap();
    client.set_presence(&Presence::available()).await.unwrap();
    client.flush().await.unwrap();
    (client, events)
}

async fn next_message(events: &mut Events) -> String {
    loop {
        if let Event::Message(stanza) = timeout(PATIENCE, events.next()).await.unwrap().unwrap() {
            let mut xml = Vec::new();
            stanza.write(&mut xml);
            return String::from_utf8(xml).unwrap();
        }
    }
}

async fn ask_pubsub(client: &Client, action: &str) {
    let xml = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{action}</pubsub>");
    let request = Request::set(Element::parse(xml, &Limits::default()).unwrap());
    client.request(request.to(jid("pubsub.localhost"))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_sent_waits_for_its_account_and_stays_text() {
    let (place, _core, _running) = edge_of_a_core();
    place.run(&["send", "juliet", "<b>&"]).ok();
    let (juliet, mut events) = device(&place, "juliet@localhost").await;
    let stored = next_message(&mut events).await;
    assert!(
        stored.contains("from='localhost'") && stored.contains("&lt;b&gt;&amp;"),
        "{stored}"
    );
    place.run(&["send", juliet.jid().as_str(), "-5"]).ok();
    assert!(next_message(&mut events).await.contains(">-5</body>"));
    refused(&place.run(&["send", "nobody", "hello"]), 12, "there is no account");

    let shown = parsed(place.run(&["session", "show", juliet.jid().as_str(), "--json"]));
    let since = humantime::parse_rfc3339(shown[0]["since"].as_str().unwrap()).unwrap();
    assert!(since.elapsed().unwrap().as_secs() < 3600, "{shown}");
    let text = place.run(&["session", "show", "juliet@localhost"]).ok().stdout;
    assert!(text.contains("\nresumable       true\n"), "{text}");
    refused(
        &place.run(&["session", "show", "juliet@localhost/other"]),
        12,
        "there is no session",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pubsub_nodes_of_others_are_listed_read_published_to_and_deleted() {
    let (place, _core, _running) = edge_of_a_core();
    let (juliet, mut events) = device(&place, "juliet@localhost").await;
    // More than a page in each shard.
    let nodes: Vec<_> = (0..200).map(|number| format!("n{number:03}")).collect();
    for node in &nodes {
        ask_pubsub(&juliet, &format!("<create node='{node}'/>")).await;
    }
    let closed =
        "<x xmlns='jabber:x:data' type='submit'><field var='pubsub#access_model'><value>whitelist</value></field></x>";
    ask_pubsub(
        &juliet,
        &format!("<create node='secret'/><configure>{closed}</configure>"),
    )
    .await;
    ask_pubsub(&juliet, "<subscribe node='secret' jid='juliet@localhost'/>").await;
    assert_eq!(
        place.run(&["pubsub", "list"]).ok().stdout,
        nodes.join("\n") + "\nsecret\n"
    );

    place.run(&["publish", "secret", "21.5", "--id", "a"]).ok();
    assert!(next_message(&mut events).await.contains(">21.5</json>"));
    place
        .run(&["publish", "secret", "<t xmlns='urn:example'>1\n2</t>", "--id", "b"])
        .ok();
    assert_eq!(
        place.run(&["pubsub", "items", "secret", "--last", "1"]).ok().stdout,
        "b  <t xmlns='urn:example'>1\\n2</t>\n"
    );
    let shown = parsed(place.run(&["pubsub", "show", "secret", "--json"]));
    assert_eq!(shown["configuration"]["pubsub#access_model"], "whitelist");
    assert_eq!(shown["affiliations"], json!({ "juliet@localhost": "owner" }));
    assert_eq!(shown["subscriptions"], json!({ "juliet@localhost": "subscribed" }));

    place.run(&["pubsub", "delete", "secret"]).ok();
    refused(&place.run(&["pubsub", "items", "secret"]), 12, "item-not-found");
    refused(&place.run(&["publish", "n000", "<open>"]), 2, "not one XML element");
    refused(
        &place.run(&["pubsub", "list", "--service", "localhost"]),
        12,
        "only pubsub.localhost",
    );
    place.run(&["publish", "new", "warm", "--id", "c"]).ok();
    assert_eq!(
        parsed(place.run(&["pubsub", "items", "new", "--json"])),
        json!([{ "id": "c", "payload": "<json xmlns='urn:xmpp:json:0'>\"warm\"</json>" }])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_has_each_step_of_one_address_and_no_content() {
    let (place, _core, _running) = edge_of_a_core();
    let (juliet, _events) = device(&place, "juliet@localhost").await;
    let (romeo, _events) = device(&place, "romeo@localhost").await;
    let mut command = place.command(&["trace", "juliet", "--for", "60s"]);
    let mut trace = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(trace.stderr.take().unwrap()).lines();
    assert!(notes.next().unwrap().unwrap().contains("tracing juliet"));
    for (from, to, id) in [
        (&romeo, "nurse", "other"),
        (&juliet, "romeo", "online"),
        (&juliet, "nurse", "offline"),
    ] {
        from.send(message(jid(&format!("{to}@localhost")), BODY).with_id(id))
            .await
            .unwrap();
        from.flush().await.unwrap();
    }
    let online = ["received", "delivered", "accepted", "confirmed"].map(|step| (step, "id=online"));
    let offline = ["received", "stored", "committed", "accepted"].map(|step| (step, "id=offline"));
    let mut missing = [online, offline].concat();
    let mut lines = BufReader::new(trace.stdout.take().unwrap()).lines();
    while !missing.is_empty() {
        let line = lines.next().unwrap_or_else(|| panic!("no steps {missing:?}")).unwrap();
        assert!(!line.contains(BODY) && !line.contains("id=other"), "{line}");
        missing.retain(|(step, id)| !(line.contains(step) && line.contains(id)));
    }
    trace.kill().unwrap();
    trace.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_whose_drain_is_cancelled_takes_devices_again() {
    let (place, _core, _running) = edge_of_a_core();
    // They are handed over one a second.
    let mut devices = Vec::new();
    for account in ["juliet@localhost", "romeo@localhost"].repeat(15) {
        devices.push(device(&place, account).await);
    }
    let is_ready = || place.run(&["probe", "readyz"]).code == Some(0);
    place.run(&["cluster", "drain", "--self"]).ok();
    crate::fleet::until("it takes no devices", || !is_ready());
    place.run(&["cluster", "drain", "--self", "--cancel"]).ok();
    crate::fleet::until("it takes devices", || {
        is_ready() && place.run(&["self-test"]).code == Some(0)
    });
}

#[test]
fn a_self_test_leaves_no_account_whether_or_not_it_passes() {
    let place = Place::new();
    let _broker = place.start();
    assert!(
        place
            .run(&["self-test"])
            .ok()
            .stdout
            .contains("a message was delivered")
    );
    refused(
        &place.run(&["self-test", "--server", &format!("{}:1", place.ip)]),
        1,
        "a device cannot use",
    );
    assert_eq!(place.run(&["user", "list"]).ok().stdout, "");
}

#[test]
fn a_self_test_speaks_what_is_switched_on() {
    let place = Place::new();
    let ip = place.ip;
    let place = place.with(&[
        "--set=edge.c2s=",
        "--set=edge.c2s_tls=",
        &format!("--set=gateway.mqtt.listen={ip}:1883"),
        &format!("--set=gateway.mqtt.listen_tls={ip}:8883"),
    ]);
    let _broker = place.start();
    for (command, port) in [
        (&["self-test"][..], 1883),
        (&["self-test", "--protocol=mqtt-tls"], 8883),
    ] {
        let ran = place.run(command);
        assert!(ran.ok().stdout.starts_with(&format!("logged in at {ip}:{port}")));
    }
    refused(&place.run(&["self-test", "--protocol=xmpp"]), 2, "no such listener");

    // A command that knows only the admin port asks the broker.
    let (data, admin) = (place.flags[0].as_str(), place.flags[1].as_str());
    let ran = ended(heronry(&["self-test", data, admin]).output().unwrap());
    assert!(ran.ok().stdout.starts_with(&format!("logged in at {ip}:1883")));
}

#[test]
fn a_lone_node_cannot_be_spared_and_its_bundle_has_no_secrets() {
    let place = Place::new().with(&[
        "--set=auth.admins=juliet@localhost",
        "--set=peer.settings=replace_after=7m",
    ]);
    let _broker = place.start();
    load::accounts(&place);
    refused(&place.run(&["cluster", "check"]), 1, "cannot spare a node");
    refused(
        &place.run(&["hook", "pre-stop", "--timeout", "0s"]),
        1,
        "these shards stop: 0, 1, ",
    );
    let top = place.run(&["top", "-n", "2", "--every", "10ms"]).ok().stdout;
    assert_eq!(top.matches("stanzas/s").count(), 2, "{top}");
    let bundle = || parsed(place.run(&["debug-bundle"]));
    crate::fleet::until("the setting holds", || bundle()["settings"]["replace_after"] == "7m");
    let bundle = bundle();
    assert_eq!(bundle["configuration"]["auth.admins"], "(hidden)");
    assert_eq!(
        bundle["configuration"]["admin.listen"],
        format!("\"{}:5280\"", place.ip)
    );
    assert!(bundle["metrics"].as_array().unwrap().len() > 100);
    for secret in [&place.token(), PASSWORD, "juliet"] {
        assert!(!bundle.to_string().contains(secret), "{secret}");
    }
    let misspelt = Place::new().with(&["--set=peer.settings=replace=7m"]);
    refused(&misspelt.run(&["run"]), 2, "replace_after");
}

#[test]
fn a_context_stands_for_flags() {
    let place = Place::new();
    let _broker = place.start();
    let home = place.directory.path();
    let run = |arguments: &[&str]| ended(heronry(arguments).env("XDG_CONFIG_HOME", home).output().unwrap());
    let (address, token) = (format!("--set=admin.listen={}:5280", place.ip), home.join("token"));
    fs::write(&token, place.token() + "\r\n").unwrap();
    run(&[
        "context",
        "add",
        "near",
        &address,
        "--data",
        place.data().to_str().unwrap(),
    ])
    .ok();
    run(&[
        "context",
        "add",
        "far",
        &address,
        "--token-file",
        token.to_str().unwrap(),
    ])
    .ok();
    run(&["--context", "near", "user", "add", "juliet", "--password", PASSWORD]).ok();
    run(&["context", "use", "far"]).ok();
    assert_eq!(run(&["user", "list"]).ok().stdout, "juliet@localhost\n");
    assert_eq!(
        run(&["context", "list"]).ok().stdout,
        format!("* far  {0}:5280\n  near  {0}:5280\n", place.ip)
    );
    run(&["context", "remove", "far"]).ok();
    refused(
        &run(&["--context", "far", "user", "list"]),
        2,
        "there is no context far",
    );
    refused(&run(&["context", "remove", ".."]), 2, "cannot name a context");
}
