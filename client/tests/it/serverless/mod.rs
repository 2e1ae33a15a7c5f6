//! Serverless messaging. Each test has a network of its own, which multicast DNS does not leave.

#![allow(clippy::unwrap_used)]

mod hosts;
mod keys;
mod rights;
#[path = "../../../examples/stairwell.rs"]
#[allow(dead_code, unreachable_pub, missing_docs)]
mod stairwell;

use std::fmt::Debug;

use heronry_client::{
    Client, Options, RequestError,
    serverless::{Link, Neighbour, Serverless},
    stanza::Condition,
    things::{Owner, RunningThing},
};

use crate::{
    broker::{Broker, account},
    confined::{Network, is_inside},
    eventually,
};

/// Whether the test goes on here, on a switch with so many other hosts.
fn has_network(module: &str, test: &str, hosts: usize) -> bool {
    is_inside(module, test) && Network::of(hosts).is_some()
}

/// A broker on the switch, which lets `switch` read and control everything.
async fn broker() -> Broker {
    let broker = Broker::start([10, 77, 0, 254]).await;
    broker.decide("canRead", "switch", "result='true'", "");
    broker.decide("canControl", "switch", "result='true'", "");
    broker
}

fn peers(names: &[&str]) -> Serverless {
    let add = |settings: Serverless, name: &&str| settings.peer(account(name)).unwrap();
    names.iter().fold(Serverless::default(), add)
}

/// The light of the example, with a second sensor.
async fn light(options: Options) -> RunningThing {
    let light = stairwell::light(options, "k").sensor("Visitors", "", || 7);
    light.start().await.unwrap()
}

async fn caller(broker: &Broker, name: &str) -> Owner {
    let options = broker.options(name).serverless(peers(&["light"]));
    Owner::connect(options).await.unwrap()
}

fn link(client: &Client) -> Link {
    client.link().unwrap()
}

/// Waits until a client knows so many devices and rights of each peer.
async fn learned(client: &Client, expected: &[(usize, usize)]) {
    eventually(async || {
        let peers = link(client).peers();
        let known = peers.iter().map(|peer| (peer.devices.len(), peer.rights.len()));
        known.eq(expected.iter().copied())
    })
    .await;
}

/// Stops the broker, and waits until these have noticed.
async fn outage(broker: &mut Broker, clients: &[&Client]) {
    broker.stop().await;
    eventually(async || clients.iter().all(|client| link(client).is_outage())).await;
}

/// Waits until a client sees the announcement of another.
async fn found(client: &Client, other: &Client) {
    let is_it = |neighbour: &Neighbour| neighbour.fingerprint.as_deref() == Some(link(other).fingerprint());
    eventually(async || link(client).neighbours().iter().any(is_it)).await;
}

#[track_caller]
fn condition<T: Debug>(result: Result<T, RequestError>) -> Option<Condition> {
    result.unwrap_err().condition()
}

#[track_caller]
fn assert_unknown_key<T: Debug>(result: Result<T, RequestError>) {
    let Err(RequestError::Refused(error)) = result else {
        panic!("{result:?}")
    };
    assert_eq!(error.condition, Condition::RecipientUnavailable);
    assert!(error.text.unwrap().ends_with("does not know our key"));
}

#[test]
fn the_guide_shows_the_example() {
    let guide = include_str!("../../../../docs/connect/serverless.md");
    let example = include_str!("../../../examples/stairwell.rs");
    let functions = &example[example.find("pub fn").unwrap()..example.find("\n#[tokio::main]").unwrap()];
    assert!(guide.contains(functions));
}
