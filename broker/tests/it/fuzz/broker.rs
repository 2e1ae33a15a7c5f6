//! A broker with people in it, and what must be true of whatever it says.

use std::sync::LazyLock;

use heronry_broker::{link::Conn, shard::Account, testkit::Lone};
use heronry_xmpp::{
    jid::BareJid,
    sasl::{CertifiedName, ChannelBindings, Mechanism, Password, ScramHash, ScramKeys},
    xml::{Frame, Framer, Limits},
};

pub(crate) const OPEN: &str = "<stream:stream to='example.org' version='1.0' xmlns='jabber:client' \
                               xmlns:stream='http://etherx.jabber.org/streams'>";

/// Their passwords are their names; it takes long to make keys.
static ACCOUNTS: LazyLock<Vec<Account>> = LazyLock::new(|| {
    let account = |name: &str| {
        let password = Password::new(name).unwrap();
        Account {
            jid: address(name),
            keys: vec![ScramKeys::derive(ScramHash::Sha1, &password, b"salt", 4096).unwrap()],
        }
    };
    ["juliet", "romeo", "admin"].map(account).into()
});

fn address(name: &str) -> BareJid {
    BareJid::new(Some(name), "example.org").unwrap()
}

/// A broker that offers everything, with accounts.
pub(crate) fn broker() -> Lone {
    let mut broker = Lone::unchecked(|responder, shard, _| {
        responder.mechanisms.extend([Mechanism::Anonymous, Mechanism::External]);
        responder.registration = Some([ScramHash::Sha256].into());
        responder.tokens = true;
        shard.registration = true;
        shard.admins = vec!["admin@example.org".into()];
    });
    ACCOUNTS.iter().for_each(|account| broker.add(account.clone()));
    broker
}

/// Somebody connects whose certificate says who it is.
pub(crate) fn connect(broker: &mut Lone, name: &str) -> Conn {
    let certificate = vec![CertifiedName::Address(address(name))];
    broker.channel = Some(ChannelBindings::none().with_exporter([7; 32]).with_client(certificate));
    broker.connect("").0
}

/// Somebody has a session with this resource, and is available.
pub(crate) fn session(broker: &mut Lone, name: &str, resource: &str) -> Conn {
    let conn = connect(broker, name);
    let heard = broker.say(
        conn,
        &format!(
            "{OPEN}<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='EXTERNAL'>=</auth>{OPEN}<iq id='b' type='set'>\
             <bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'><resource>{resource}</resource></bind></iq><presence/>"
        ),
    );
    assert!(heard.contains("</jid>"), "{heard}");
    conn
}

/// Somebody who did nothing wrong is served as ever.
pub(crate) fn is_served(broker: &mut Lone, conn: Conn) {
    broker.heard(conn);
    let heard = broker.say(
        conn,
        "<iq id='served?' type='get' to='example.org'><ping xmlns='urn:xmpp:ping'/></iq>",
    );
    assert!(
        heard.contains("id='served?'") && heard.contains("type='result'"),
        "{heard}"
    );
}

/// What we say is a stream, whoever asked for it: so many frames, and nothing that is none.
pub(crate) fn are_frames(heard: &str) {
    let (mut framer, mut rest) = (Framer::new(), heard.as_bytes());
    if !heard.trim_start().starts_with("<?xml") && !heard.trim_start().starts_with("<stream:stream") {
        let mut open = OPEN.as_bytes();
        framer.next(&mut open, &Limits::trusted()).unwrap().unwrap();
    }
    while !rest.is_empty() {
        // A stream that begins again has another header (RFC 6120 §4.3.3).
        if rest.starts_with(b"<?xml") {
            framer.restart();
        }
        match framer.next(&mut rest, &Limits::trusted()) {
            Ok(Some(Frame::Close)) => return assert!(rest.is_empty(), "more after the end: {heard}"),
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) => panic!("{error}: {heard}"),
        }
    }
    assert!(framer.is_idle(), "half a frame: {heard}");
}
