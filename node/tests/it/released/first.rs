//! The first released version, commit 6985679.

use std::collections::BTreeSet;

use heronry_client::{
    Client, Event, Events, Options, Password, Request, Server, Tls, Trust, jid::BareJid, xml::Element,
};
use tokio::time::timeout;

use super::{released, unpack};
use crate::{
    guide, load,
    process::{PATIENCE, Place},
};

async fn log_in(place: &Place, name: &str) -> (Client, Events) {
    let account = BareJid::parse(&format!("{name}@localhost")).unwrap();
    let options = Options::new(account, Password::new("wherefore").unwrap())
        .server(Server::Address((place.ip, 5223).into()))
        .tls(Tls::Direct(Trust::dangerous_accept_any()));
    Client::connect(options).await.unwrap()
}

/// The text in the answer to a request.
async fn answered(client: &Client, request: Request) -> String {
    let answer = client.request(request).await.unwrap();
    String::from_utf8(answer.unwrap().to_bytes().to_vec()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_opens_with_all_that_was_in_it() {
    let place = Place::new();
    unpack("data.tar.gz", &place.data());
    let _broker = place.start();
    let users = place.run(&["user", "list"]).ok().stdout;
    assert_eq!(
        users.lines().collect::<BTreeSet<_>>(),
        BTreeSet::from(["juliet@localhost", "nurse@localhost", "romeo@localhost"])
    );

    let (juliet, _events) = log_in(&place, "juliet").await;
    let note = Element::new("query", "jabber:iq:private").with_child(Element::new("note", "urn:example:note"));
    assert!(answered(&juliet, Request::get(note)).await.contains(">kept</note>"));
    let card = answered(&juliet, Request::get(Element::new("vCard", "vcard-temp"))).await;
    assert!(card.contains("Juliet Capulet"), "{card}");
    let roster = answered(&juliet, Request::get(Element::new("query", "jabber:iq:roster"))).await;
    assert!(
        roster.contains("romeo@localhost") && roster.contains("subscription='both'"),
        "{roster}"
    );
    let blocked = answered(&juliet, Request::get(Element::new("blocklist", "urn:xmpp:blocking"))).await;
    assert!(blocked.contains("tybalt@localhost"), "{blocked}");

    let pubsub = "http://jabber.org/protocol/pubsub";
    let items = |node: &str| {
        let items = Element::new("items", pubsub).with_attr("node", node);
        Request::get(Element::new("pubsub", pubsub).with_child(items))
    };
    let readings = answered(
        &juliet,
        items("sensors").to("pubsub.localhost".parse::<heronry_client::jid::Jid>().unwrap()),
    )
    .await;
    for reading in 20..25 {
        assert!(readings.contains(&format!(">{reading}</reading>")), "{readings}");
    }
    let mood = answered(&juliet, items("urn:example:mood")).await;
    assert!(mood.contains(">happy</mood>"), "{mood}");

    let (nurse, mut events) = log_in(&place, "nurse").await;
    nurse
        .set_presence(&heronry_client::Presence::available())
        .await
        .unwrap();
    for number in 0..3 {
        let stored = loop {
            if let Event::Message(message) = timeout(PATIENCE, events.next()).await.unwrap().unwrap() {
                break String::from_utf8(message.root_element().unwrap().to_bytes().to_vec()).unwrap();
            }
        };
        assert!(stored.contains(&format!("stored {number}")), "{stored}");
    }
}

#[test]
fn a_configuration_is_taken() {
    let place = Place::new();
    let file = released("heronry.toml");
    let checked = place.run(&["config", "check", file.to_str().unwrap()]).ok();
    assert!(!checked.stderr.contains("no key"), "{checked:?}");
}

#[test]
fn commands_do_what_they_did() {
    let followed = guide::follow(&released("README.md"));
    let status: serde_json::Value = serde_json::from_str(&followed.status).unwrap();
    assert_eq!(status["stanzas_accepted"], 1, "{status}");
}

#[tokio::test]
async fn every_metric_is_there_under_its_name() {
    let place = Place::new();
    let _broker = place.start();
    let page = load::page(&place, "/metrics").await;
    let there: BTreeSet<_> = page
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .collect();
    let names = std::fs::read_to_string(released("metrics.txt")).unwrap();
    let documented: BTreeSet<_> = heronry_node::telemetry::metrics::all()
        .flat_map(|metric| [Some(metric.name), heronry_node::telemetry::former_name(metric.name)])
        .flatten()
        .collect();
    let missing: Vec<_> = names.lines().filter(|name| !documented.contains(name)).collect();
    assert_eq!(missing, Vec::<&str>::new());
    // Histograms and gauges come with their first value.
    let counters = names
        .lines()
        .filter(|name| name.ends_with("_total") && !name.starts_with("process_"));
    let missing: Vec<_> = counters.filter(|name| !there.contains(name)).collect();
    assert_eq!(missing, Vec::<&str>::new());
}
