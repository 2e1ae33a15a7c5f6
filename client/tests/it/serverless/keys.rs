//! Who gets a stream.

use std::time::Duration;

use heronry_client::things::Owner;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{assert_unknown_key, broker, caller, found, has_network, learned, light, link, outage, peers};
use crate::broker::account;

const HEADER: &str =
    "<stream:stream xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams' version='1.0'>";

/// The light, in the test's own network.
const LIGHT: (&str, u16) = ("10.77.0.254", 5562);

/// All that the light says to these words.
async fn answer_to(words: &str) -> String {
    let mut socket = TcpStream::connect(LIGHT).await.unwrap();
    socket.write_all(words.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    // It may close without having read everything.
    let _ = socket.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

fn starttls(fingerprint: &str) -> String {
    format!(
        "{HEADER}<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'><offer xmlns='urn:xmpp:tmp:c2ctls'>\
         <keyinfo xmlns='urn:xmpp:tmp:pubkey'><name>{fingerprint}</name></keyinfo></offer></starttls>"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_key_that_a_peer_still_publishes_opens_a_stream() {
    if !has_network(
        module_path!(),
        "only_a_key_that_a_peer_still_publishes_opens_a_stream",
        1,
    ) {
        return;
    }
    let mut broker = broker().await;
    let settings = peers(&["switch"]).port(LIGHT.1).interface("switch");
    let thing = light(broker.options("light").serverless(settings)).await;
    let switch = caller(&broker, "switch").await;
    let impatient = |name| {
        let options = broker.options(name).request_timeout(Duration::from_secs(6));
        Owner::connect(options.resource("other").serverless(peers(&["light"])))
    };
    let (stolen, stranger) = (impatient("switch").await.unwrap(), impatient("stranger").await.unwrap());
    learned(thing.client(), &[(2, 2)]).await;
    {
        let mut state = broker.state();
        state
            .items
            .remove(&(account("switch").to_string(), "other".to_owned()))
            .unwrap();
        state.notify(account("switch").as_str(), "urn:heronry:serverless:0");
    }
    learned(thing.client(), &[(1, 2)]).await;
    for owner in [&switch, &stolen, &stranger] {
        learned(owner.client(), &[(1, 0)]).await;
    }
    assert!(TcpStream::connect(LIGHT).await.is_err());
    outage(
        &mut broker,
        &[thing.client(), switch.client(), stolen.client(), stranger.client()],
    )
    .await;
    for owner in [&stolen, &stranger] {
        found(owner.client(), thing.client()).await;
    }

    let light = account("light");
    let (first, second) = tokio::join!(stolen.set(&light, "On", true), stranger.set(&light, "On", true));
    assert_unknown_key(first);
    assert_unknown_key(second);

    let set = "<iq type='set' id='1'><set xmlns='urn:xmpp:iot:control'><boolean name='On' value='true'/></set></iq>";
    let failure = "<failure xmlns='urn:ietf:params:xml:ns:xmpp-tls'/></stream:stream>";
    assert!(answer_to(&format!("{HEADER}{set}")).await.ends_with(failure));
    assert!(answer_to(&starttls("00")).await.ends_with(failure));
    // The fingerprint of a peer is no secret.
    let in_the_clear = starttls(link(switch.client()).fingerprint()) + set;
    let answer = answer_to(&in_the_clear).await;
    assert!(answer.contains("</proceed>") && !answer.contains("<iq"), "{answer}");
    assert_eq!(answer_to("GET / HTTP/1.1\r\n\r\n").await, "");
    assert!(!answer_to(&starttls(&"0".repeat(100_000))).await.contains("proceed"));

    // Connections that say nothing keep no peer out, and nothing above has switched the light.
    let mut silent = Vec::new();
    for _ in 0..100 {
        silent.push(TcpStream::connect(LIGHT).await.unwrap());
    }
    let fields = switch.read(&light, &["On"]).await.unwrap().fields;
    assert_eq!(fields[0].value.boolean(), Some(false));
}
