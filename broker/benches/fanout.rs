//! What a notification costs besides sockets, from the publish to the bytes for each device:
//! `cargo bench -p heronry-xmpp --features testkit --bench fanout`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use divan::Bencher;
use divan::counter::ItemsCount;
use heronry_broker::link::Conn;
use heronry_broker::shard::Account;
use heronry_broker::testkit::Lone;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

const OPEN: &str = "<stream:stream to='example.org' version='1.0' xmlns='jabber:client' \
                    xmlns:stream='http://etherx.jabber.org/streams'>";
const BIND: &str = "<iq id='bind' type='set'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>";

fn main() {
    divan::main();
}

/// A broker with so many devices that are subscribed to a node, and the node's owner.
fn broker(subscribers: usize) -> (Lone, Conn) {
    let mut broker = Lone::unchecked(|_, _, _| {});
    let password = Password::new("secret").expect("a password");
    let keys = ScramKeys::derive(ScramHash::Sha1, &password, b"salt", 4096).expect("keys");
    let mut device = |name: &str| {
        let jid = BareJid::parse(&format!("{name}@example.org")).expect("an address");
        broker.add(Account {
            jid,
            keys: vec![keys.clone()],
        });
        let (conn, _) = broker.connect(OPEN);
        let initial = BASE64.encode(format!("\0{name}\0secret"));
        let auth = format!("<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{initial}</auth>");
        broker.say(conn, &format!("{auth}{OPEN}{BIND}<presence/>"));
        conn
    };
    let owner = device("owner");
    let devices: Vec<Conn> = (0..subscribers).map(|n| device(&format!("device-{n}"))).collect();
    ask(&mut broker, owner, "<create node='news'/>");
    for (n, conn) in devices.into_iter().enumerate() {
        let subscribe = format!("<subscribe node='news' jid='device-{n}@example.org'/>");
        ask(&mut broker, conn, &subscribe);
    }
    (broker, owner)
}

fn ask(broker: &mut Lone, conn: Conn, request: &str) {
    let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>");
    let heard = broker.say(
        conn,
        &format!("<iq id='q' type='set' to='pubsub.example.org'>{pubsub}</iq>"),
    );
    assert!(heard.contains("type='result'"), "{request}: {heard}");
}

#[divan::bench(args = [1000], sample_count = 50, sample_size = 1)]
fn publish(bencher: Bencher, subscribers: usize) {
    let (mut broker, owner) = broker(subscribers);
    let value = "21.5 ".repeat(20);
    let publish = format!("<publish node='news'><item id='now'><e xmlns='urn:example'>{value}</e></item></publish>");
    bencher.counter(ItemsCount::new(subscribers)).bench_local(|| {
        ask(&mut broker, owner, &publish);
        broker.forget_heard();
    });
}
