//! Whether pubsub stays as cheap as it is when there is much of it: publishes with 10, 10 000 and 1 000 000 nodes,
//! subscribing to a node with 100 000 subscribers, and what a subscription leaves: `cargo bench -p heronry-xmpp
//! --features testkit --bench topics`. It takes some minutes and 6 GiB: rows are in memory here. With `-- 100` it is a
//! hundredth of everything, to see that it runs.
//!
//! Figures are processor time for everything but sockets and disks, from the request's bytes to the answer's.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "a benchmark prints, and reads what its process has used"
)]

mod common;

use std::time::Duration;

use common::{device, each, keys, processor_time};
use heronry_broker::link::Conn;
use heronry_broker::shard::Account;
use heronry_broker::testkit::Lone;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::ScramKeys;

/// How many nodes there are when publishes are measured.
const NODES: [usize; 3] = [10, 10_000, 1_000_000];

/// How many subscribers a node has when subscribing is measured.
const SUBSCRIBERS: [usize; 2] = [100, 100_000];

/// Requests that are measured together.
const MEASURED: usize = 20_000;

fn main() {
    let keys = keys();
    let part = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(1);
    let measured = (MEASURED / part).max(100);
    publishing(&keys, NODES.map(|nodes| (nodes / part).max(10)), measured);
    subscribing(&keys, SUBSCRIBERS.map(|count| (count / part).max(100)), measured);
}

fn publishing(keys: &ScramKeys, steps: [usize; 3], measured: usize) {
    let mut broker = Lone::unchecked(|_, shard, _| shard.limits.pubsub.nodes_per_shard_max = u64::MAX);
    let owner = device(&mut broker, "owner", keys);
    let publish = |broker: &mut Lone, node: usize| {
        let item = "<item id='now'><value xmlns='urn:example:sensor'>21.5</value></item>";
        ask(broker, owner, &format!("<publish node='node-{node}'>{item}</publish>"));
    };
    let mut nodes = 0;
    for wanted in steps {
        while nodes < wanted {
            publish(&mut broker, nodes);
            nodes += 1;
            if nodes.is_multiple_of(10_000) {
                broker.pass(Duration::from_millis(500));
            }
        }
        // The rows of busy nodes are remembered; those of others are looked for in the store, here a map that grows
        // with them.
        for (which, among) in [("ten", 10), ("all", nodes)] {
            let before = processor_time();
            // A step that has no divisor in common with their number visits all of them.
            (0..measured).for_each(|n| publish(&mut broker, n * 7_919 % among));
            let cost = each(before, measured);
            println!("{nodes:>9} nodes: {cost:6.1} µs a publish to {which} of them in turn");
        }
    }
}

fn subscribing(keys: &ScramKeys, steps: [usize; 2], measured: usize) {
    let mut broker = Lone::unchecked(|_, _, _| {});
    let [owner, fickle] = ["owner", "fickle"].map(|name| device(&mut broker, name, keys));
    ask(&mut broker, owner, "<create node='news'/>");
    let mut subscribers = 0;
    for wanted in steps {
        let (rows, accounts) = (broker.row_bytes(), subscribers..wanted);
        for n in accounts.clone() {
            let jid = BareJid::parse(&format!("device-{n}@example.org")).expect("an address");
            let keys = vec![keys.clone()];
            broker.add(Account { jid, keys });
        }
        let with_accounts = broker.row_bytes();
        while subscribers < wanted {
            let batch = subscribers..(subscribers + 100).min(wanted);
            subscribers = batch.end;
            let one = |n| format!("<subscription jid='device-{n}@example.org' subscription='subscribed'/>");
            let all: String = batch.map(one).collect();
            ask_as(
                &mut broker,
                owner,
                "#owner",
                &format!("<subscriptions node='news'>{all}</subscriptions>"),
            );
        }
        broker.pass(Duration::from_secs(20));
        let before = processor_time();
        for _ in 0..measured / 2 {
            ask(&mut broker, fickle, "<subscribe node='news' jid='fickle@example.org'/>");
            ask(
                &mut broker,
                fickle,
                "<unsubscribe node='news' jid='fickle@example.org'/>",
            );
        }
        println!(
            "{subscribers:>9} subscribers: {:6.1} µs to subscribe or unsubscribe",
            each(before, measured)
        );
        let left = (broker.row_bytes() - with_accounts) / accounts.len().max(1);
        let account = (with_accounts - rows) / accounts.len().max(1);
        println!(
            "{subscribers:>9} subscribers: {left} bytes of rows each, the stored message about it included; {account} for the account"
        );
    }
}

fn ask(broker: &mut Lone, conn: Conn, request: &str) {
    ask_as(broker, conn, "", request);
}

fn ask_as(broker: &mut Lone, conn: Conn, ns: &str, request: &str) {
    let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{ns}'>{request}</pubsub>");
    let heard = broker.say(
        conn,
        &format!("<iq id='q' type='set' to='pubsub.example.org'>{pubsub}</iq>"),
    );
    assert!(heard.contains("type='result'"), "{request}: {heard}");
}
