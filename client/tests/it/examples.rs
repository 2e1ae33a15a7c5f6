//! The examples, as they are, against the scripted server.

use std::time::Duration;

use heronry_client::{Options, Outcome, Server, Tls, jid::BareJid, xml::CLIENT};
use tokio::sync::mpsc;

use crate::server::{ACCOUNT, PASSWORD, Peer, TestServer};

#[path = "../../examples/bootstrap.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod bootstrap;
#[path = "../../examples/lamp.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod lamp;
#[path = "../../examples/thermometer.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod thermometer;
#[path = "../../examples/watcher.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod watcher;

fn romeo() -> BareJid {
    BareJid::parse("romeo@montague.example").expect("address")
}

async fn begin(server: &TestServer) -> Peer {
    let mut peer = server.accept().await;
    peer.enable_management().await;
    peer
}

async fn end(mut peer: Peer) {
    while peer.next().await.is_some() {}
    peer.say("</stream:stream>").await;
}

#[tokio::test]
async fn the_thermometer_reports_and_knows_what_became_of_it() {
    let server = TestServer::start(None).await;
    let mut outcomes = Vec::new();
    let reporting = thermometer::report(server.options(), romeo(), Duration::from_millis(5), 2, |outcome| {
        outcomes.push(outcome);
    });
    let owner = async {
        let mut peer = begin(&server).await;
        for _ in 0..2 {
            let report = peer.stanza().await;
            let text = report.child("body", CLIENT).map(|body| body.text());
            assert_eq!(text.as_deref(), Some("21.5 °C"));
            let id = report.attr("id").expect("id");
            peer.say(&format!(
                "<message from='romeo@montague.example/o'><received xmlns='urn:xmpp:receipts' id='{id}'/></message>"
            ))
            .await;
        }
        end(peer).await;
    };
    let (reported, ()) = tokio::join!(reporting, owner);
    reported.expect("reported");
    assert!(
        outcomes
            .iter()
            .all(|outcome| matches!(outcome, Outcome::Delivered { .. }))
            && outcomes.len() == 2
    );
}

#[tokio::test]
async fn the_lamp_obeys_its_owner_and_nobody_else() {
    let server = TestServer::start(None).await;
    let owner = async {
        let mut peer = begin(&server).await;
        let status = |presence: &heronry_client::xml::Element| {
            assert_eq!(presence.name(), "presence", "{presence:?}");
            presence.child("status", CLIENT).map(|status| status.text())
        };
        assert_eq!(status(&peer.stanza().await).as_deref(), Some("off"));
        for (asker, expected) in [
            ("tybalt@capulet.example", "unsubscribed"),
            ("romeo@montague.example", "subscribed"),
        ] {
            peer.say(&format!("<presence type='subscribe' from='{asker}'/>")).await;
            let answer = peer.stanza().await;
            assert_eq!((answer.attr("to"), answer.attr("type")), (Some(asker), Some(expected)));
        }
        peer.say("<message from='tybalt@capulet.example/x'><body>on</body></message>")
            .await;
        peer.say("<message from='romeo@montague.example/o'><body>on</body></message>")
            .await;
        assert_eq!(status(&peer.stanza().await).as_deref(), Some("on"));
        let answer = peer.stanza().await;
        assert_eq!(answer.attr("to"), Some("romeo@montague.example/o"));
        peer.say(
            "<message from='romeo@montague.example/o'><body>off</body>\
             <delay xmlns='urn:xmpp:delay' stamp='2026-11-21T10:00:00Z'/></message>",
        )
        .await;
        let answer = peer.stanza().await;
        let text = answer.child("body", CLIENT).map(|body| body.text());
        assert_eq!(text.as_deref(), Some("too late"));
    };
    tokio::select! {
        ended = lamp::shine(server.options(), romeo()) => panic!("{ended:?}"),
        () = owner => {}
    }
}

#[tokio::test]
async fn the_watcher_asks_and_tells() {
    let server = TestServer::start(None).await;
    let (lines, mut told) = mpsc::unbounded_channel();
    let devices = [romeo(), BareJid::parse("nurse@capulet.example").expect("address")];
    let watching = watcher::watch(server.options(), &devices, |line| {
        let _ = lines.send(line);
    });
    let script = async {
        let mut peer = begin(&server).await;
        let id = peer.stanza().await.attr("id").expect("id").to_owned();
        peer.say(&format!(
            "<iq type='result' id='{id}'><query xmlns='jabber:iq:roster'>\
             <item jid='nurse@capulet.example' subscription='to'/></query></iq>"
        ))
        .await;
        assert_eq!(peer.stanza().await.attr("type"), None);
        let asked = peer.stanza().await;
        assert_eq!(
            (asked.attr("type"), asked.attr("to")),
            (Some("subscribe"), Some("romeo@montague.example"))
        );
        peer.say(
            "<presence type='subscribed' from='romeo@montague.example'/>\
             <presence from='romeo@montague.example/o'><status>on</status></presence>\
             <presence type='unavailable' from='romeo@montague.example/o'/>",
        )
        .await;
        let expected = [
            "romeo@montague.example lets us watch",
            "romeo@montague.example/o is there: on",
            "romeo@montague.example/o is gone",
        ];
        for line in expected {
            assert_eq!(told.recv().await.as_deref(), Some(line));
        }
    };
    tokio::select! {
        ended = watching => panic!("{ended:?}"),
        () = script => {}
    }
}

/// Answers the next request with a payload; gives what was asked.
async fn serve(peer: &mut Peer, payload: &str) -> String {
    let request = peer.stanza().await;
    let (id, to) = (request.attr("id").expect("id"), request.attr("to").expect("to"));
    peer.say(&format!(
        "<iq type='result' from='{to}' id='{id}'><pubsub xmlns='http://jabber.org/protocol/pubsub'>{payload}</pubsub></iq>"
    ))
    .await;
    let mut asked = String::new();
    request.children().for_each(|child| child.write_str(&mut asked, ""));
    asked
}

/// Answers a device that follows a node: it subscribes, asks how far the node is, and reads the newest item.
async fn serve_follower(peer: &mut Peer, node: &str, item: &str) {
    let asked = serve(peer, &format!("<subscription node='{node}' jid='{ACCOUNT}'/>")).await;
    assert!(asked.contains(&format!("<subscribe node='{node}'")), "{asked}");
    serve(peer, "<items/>").await;
    let asked = serve(peer, &format!("<items node='{node}'>{item}</items>")).await;
    assert!(
        asked.contains(&format!("<items node='{node}' max_items='1'/>")),
        "{asked}"
    );
}

fn assignment(password: &str) -> String {
    format!(
        "<item id='current'><assignment xmlns='urn:example:bootstrap:1' jid='press@capulet.example' password='{password}'>\
         <node service='pubsub.capulet.example' id='configuration'/></assignment></item>"
    )
}

#[test]
fn the_guide_shows_the_owners_side_as_it_is() {
    let guide = include_str!("../../../docs/access/bootstrap.md");
    let (_, shown) = guide.split_once("```rust\n").expect("a block");
    let (shown, _) = shown.split_once("\n```").expect("its end");
    assert!(include_str!("../../examples/assign.rs").contains(shown));
}

#[tokio::test]
async fn a_device_goes_from_the_factory_to_its_owner() {
    let server = TestServer::start(None).await;
    let address = server.address();
    let kept_in = std::env::temp_dir().join(format!("heronry-bootstrap-{}.xml", address.port()));
    let device = bootstrap::Device {
        factory: (BareJid::parse(ACCOUNT).expect("account"), PASSWORD.to_owned()),
        service: BareJid::parse("pubsub.capulet.example").expect("address"),
        serial: "4711".to_owned(),
        kept_in: kept_in.clone(),
        look_again: Duration::from_millis(1),
        options: |options: Options| options.server(Server::Address(address)).tls(Tls::None),
    };
    let (lines, mut said) = mpsc::unbounded_channel();
    let living = device.live(|line| {
        let _ = lines.send(line);
    });
    let script = async {
        let mut factory = begin(&server).await;
        // There is no node yet.
        let asked = factory.stanza().await;
        let id = asked.attr("id").expect("id");
        factory
            .say(&format!(
                "<iq type='error' from='pubsub.capulet.example' id='{id}'><error type='cancel'>\
                 <item-not-found xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></error></iq>"
            ))
            .await;
        // What the owner has published first is wrong.
        serve_follower(&mut factory, "4711", &assignment("no such password")).await;
        server.accept_failure().await;
        factory
            .say(&format!(
                "<message from='pubsub.capulet.example' to='{ACCOUNT}'><event xmlns='http://jabber.org/protocol/pubsub#event'>\
                 <items node='4711'>{}</items></event></message>",
                assignment(PASSWORD)
            ))
            .await;
        let mut own = begin(&server).await;
        end(factory).await;
        assert_eq!(own.stanza().await.name(), "presence");
        let settings =
            "<item id='current'><settings xmlns='urn:example:bootstrap:1'>report every 60 s</settings></item>";
        serve_follower(&mut own, "configuration", settings).await;
        own.say(
            "<message from='pubsub.capulet.example'><event xmlns='http://jabber.org/protocol/pubsub#event'>\
             <items node='configuration'><item id='current'><settings>report every 5 s</settings></item></items></event></message>",
        )
        .await;
        let mut heard = Vec::new();
        while heard.len() < 5 {
            heard.push(said.recv().await.expect("alive"));
        }
        assert!(
            heard[1].starts_with("press@capulet.example does not let us in"),
            "{heard:?}"
        );
        heard.remove(1);
        assert_eq!(
            heard,
            [
                "waiting at 4711",
                "now press@capulet.example",
                "configuration: report every 60 s",
                "configuration: report every 5 s"
            ]
        );
    };
    tokio::select! {
        ended = living => panic!("{ended:?}"),
        () = script => {}
    }
    assert!(
        std::fs::read_to_string(&kept_in)
            .expect("kept")
            .contains("press@capulet.example")
    );
    std::fs::remove_file(kept_in).expect("kept");
}
