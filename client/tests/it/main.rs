//! The SDK against a server that does what the test tells it.

mod broker;
#[cfg(feature = "serverless")]
#[path = "../../../node/tests/it/confined/network.rs"]
#[allow(dead_code, clippy::unwrap_used)]
mod confined;
mod connecting;
mod contacts;
mod contracts;
mod decisions;
mod delivering;
mod examples;
mod finding;
mod incoming;
mod logging_in;
mod names;
mod pubsub;
mod real_server;
mod requests;
mod resumption;
mod sending;
mod server;
#[cfg(feature = "serverless")]
mod serverless;

use std::time::Duration;

use heronry_client::{Client, Event, Events, Options, jid::Jid, message, stanza::Stanza};
use server::{Peer, TestServer};
use tokio::time::timeout;

/// Long enough for everything that is to happen.
const PATIENCE: Duration = Duration::from_secs(20);

/// A client with stream management, and its server's end.
async fn managed(server: &TestServer, options: Options) -> (Client, Events, Peer) {
    let peer = async {
        let mut peer = server.accept().await;
        peer.enable_management().await;
        peer
    };
    let (connected, peer) = tokio::join!(Client::connect(options), peer);
    let (client, events) = connected.expect("a session");
    (client, events, peer)
}

/// A client without stream management, and its server's end.
async fn plain(server: &TestServer, options: Options) -> (Client, Events, Peer) {
    let (connected, peer) = tokio::join!(Client::connect(options.stream_management(false)), server.accept());
    let (client, events) = connected.expect("a session");
    (client, events, peer)
}

async fn next(events: &mut Events) -> Event {
    timeout(PATIENCE, events.next())
        .await
        .expect("an event in time")
        .expect("an open client")
}

/// Waits until something holds.
async fn eventually(holds: impl AsyncFn() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect("in time");
}

/// A message to Romeo that can be recognised.
fn note(id: &str) -> Stanza {
    message(Jid::parse("romeo@montague.example").expect("address"), "hello").with_id(id)
}

fn ids(stanzas: &[Stanza]) -> Vec<&str> {
    stanzas.iter().filter_map(|stanza| stanza.id.as_deref()).collect()
}
