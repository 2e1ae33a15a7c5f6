//! An administrator restarts a single node and shuts it down (XEP-0133 §4.30, §4.31).

use heronry_client::{Event, Options, Password, Presence, Request, Server, Tls, Trust, jid::BareJid, xml::Element};
use heronry_xmpp::xep::{
    commands,
    data_forms::{Field, Form, Kind},
};

use crate::{broker::Device, process::Place};

const ADMIN: &str = "http://jabber.org/protocol/admin";

/// Executes a command and returns its note.
async fn order(admin: &Device, name: &str, delay: &str) -> Option<String> {
    let form = Form::new(Kind::Submit, ADMIN)
        .with(Field::new("delay", delay))
        .with(Field::new("announcement", name));
    let command = Element::new(commands::COMMAND, commands::NS)
        .with_attr("node", format!("{ADMIN}#{name}"))
        .with_child(form.to_element());
    let result = admin.client.request(Request::set(command)).await.unwrap().unwrap();
    result.child("note", commands::NS).map(Element::text)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_restarts_and_shuts_down() {
    let place = Place::new().with(&["--set=auth.admins=admin@localhost"]);
    let broker = place.start();
    place.run(&["user", "add", "admin", "--password", "secret"]).ok();
    let options = Options::device(
        BareJid::parse("admin@localhost").unwrap(),
        Password::new("secret").unwrap(),
    )
    .server(Server::Address((place.ip, 5222).into()))
    .tls(Tls::StartTls(Trust::dangerous_accept_any()));
    let mut admin = Device::connect(options).await;
    admin.client.set_presence(&Presence::available()).await.unwrap();
    assert_eq!(
        order(&admin, "shutdown", "soon").await.unwrap(),
        "the delay is 1 to 65535 seconds"
    );
    assert_eq!(order(&admin, "restart", "2").await, None);
    assert_eq!(admin.text().await, "restart");
    while !matches!(admin.event().await, Event::Reconnected(_)) {}
    assert_eq!(order(&admin, "shutdown", "2").await, None);
    while !matches!(admin.event().await, Event::Disconnected(_)) {}
    assert_eq!(broker.wait().ok().stdout.matches("heronry: ready").count(), 2);
}
