//! What benchmarks of a lone broker share: connected devices, and processor time.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use heronry_broker::link::Conn;
use heronry_broker::shard::Account;
use heronry_broker::testkit::Lone;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

const OPEN: &str = "<stream:stream to='example.org' version='1.0' xmlns='jabber:client' \
                    xmlns:stream='http://etherx.jabber.org/streams'>";
const BIND: &str = "<iq id='bind' type='set'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>";

/// The keys of the password that all devices have.
pub(crate) fn keys() -> ScramKeys {
    let password = Password::new("secret").expect("a password");
    ScramKeys::derive(ScramHash::Sha1, &password, b"salt", 4096).expect("keys")
}

/// Somebody who is connected and available.
pub(crate) fn device(broker: &mut Lone, name: &str, keys: &ScramKeys) -> Conn {
    let jid = BareJid::parse(&format!("{name}@example.org")).expect("an address");
    let keys = vec![keys.clone()];
    broker.add(Account { jid, keys });
    let (conn, _) = broker.connect(OPEN);
    let initial = BASE64.encode(format!("\0{name}\0secret"));
    let auth = format!("<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{initial}</auth>");
    broker.say(conn, &format!("{auth}{OPEN}{BIND}<presence/>"));
    conn
}

/// Microseconds for each request.
pub(crate) fn each(before: Duration, measured: usize) -> f64 {
    (processor_time() - before).as_secs_f64() * 1e6 / measured as f64
}

/// What this thread has had of a processor: others may be busy besides.
pub(crate) fn processor_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanoseconds = text.split(' ').next().and_then(|first| first.parse().ok());
    Duration::from_nanos(nanoseconds.expect("a number"))
}
