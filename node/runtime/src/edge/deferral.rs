//! Devices for which there is no room now hear when to come again: a whole stream with nothing else in it, inside TLS
//! where a connection begins with that.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use heronry_node_clock::SystemRandom;
use heronry_node_tls::Accept;
use heronry_xmpp::{
    random::Random as _,
    stream::{Output, Responder, ResponderConfig, StreamError},
    xml::Element,
};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::{
    metrics,
    rates::{Block, Buckets, Rate},
};

/// Connections that are told at a time. Full: the next is closed without a word.
const PLACES: usize = 2048;

/// TLS handshakes for that: they cost what is lacking. Beyond: the next connection that begins with one is closed
/// without a word.
const HANDSHAKES: Rate = Rate {
    permits: 100,
    period: Duration::from_secs(1),
};

/// Reads of what a device says before it has heard: it may have begun its negotiation.
const READS: usize = 32;

/// How long a connection may take to hear it. Its handshake, if there is one, waits for its turns like everything else.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Tells connections to come again later.
pub(super) struct Deferrals {
    responder: Arc<ResponderConfig>,
    places: Arc<Semaphore>,
    handshakes: Buckets,
}

impl Deferrals {
    pub(super) fn new(responder: Arc<ResponderConfig>) -> Self {
        Self {
            responder,
            places: Arc::new(Semaphore::new(PLACES)),
            handshakes: Buckets::new(Some(HANDSHAKES), 1),
        }
    }

    /// Whether a busy edge can afford one more TLS handshake.
    pub(super) fn may_handshake(&self, now: Duration) -> bool {
        self.handshakes.take(Block::ALL, now)
    }

    /// Tells a connection, which begins with `tls` or in the clear, that there is no room for it before `after`, if
    /// that can be done now. Until it has heard it, it keeps its `socket`'s place.
    pub(super) fn tell(
        &self,
        stream: TcpStream,
        socket: impl Send + 'static,
        tls: Option<Arc<ServerConfig>>,
        after: Duration,
        now: Duration,
    ) {
        if tls.is_some() && !self.may_handshake(now) {
            return;
        }
        let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else {
            return;
        };
        let said = comes_again(&self.responder, not_with_the_others(after));
        tokio::spawn(async move {
            let _places = (place, socket);
            if defer(stream, tls, after, &said).await {
                metrics::defer();
            }
        });
    }
}

/// Says whether the device has heard it.
async fn defer(stream: TcpStream, tls: Option<Arc<ServerConfig>>, after: Duration, said: &[u8]) -> bool {
    let told = match tls {
        None => tokio::time::timeout(TIMEOUT, say(stream, said)).await,
        Some(tls) => {
            let told = async { say(Accept::new(tls, stream).await?.stream, said).await };
            tokio::time::timeout(TIMEOUT + after, told).await
        }
    };
    told.is_ok_and(|told| told.is_ok())
}

async fn say(mut stream: impl AsyncRead + AsyncWrite + Unpin, said: &[u8]) -> io::Result<()> {
    stream.write_all(said).await?;
    stream.shutdown().await?;
    // What it says meanwhile must be read, or it may never hear this. Whoever says much more is not one who waits for
    // an answer.
    let mut heard = [0; 512];
    for _ in 0..READS {
        if stream.read(&mut heard).await? == 0 {
            break;
        }
    }
    Ok(())
}

/// Up to twice as many seconds, or all would be back at the same time.
fn not_with_the_others(after: Duration) -> u64 {
    let mut random = [0; 4];
    SystemRandom.fill(&mut random);
    let seconds = after.as_secs().max(1);
    seconds + u64::from(u32::from_le_bytes(random)) % (seconds + 1)
}

/// A whole stream (RFC 6120 §4.9.1.2), with the time for programs, too.
fn comes_again(responder: &Arc<ResponderConfig>, seconds: u64) -> Vec<u8> {
    let error = StreamError::resource_constraint()
        .with_text(format!("too many connect now: come again in {seconds} seconds"))
        .with_application(Element::new("retry", "urn:heronry:retry").with_attr("after", seconds.to_string()));
    let outputs = Responder::new(Arc::clone(responder), None).error(error, &mut SystemRandom);
    let said = outputs.into_iter().filter_map(|output| match output {
        Output::Send(bytes) => Some(bytes),
        _ => None,
    });
    said.flatten().collect()
}

#[cfg(test)]
mod tests {
    use heronry_xmpp::{jid::BareJid, sasl::UnknownUsers};
    use tokio::net::TcpListener;

    use super::*;
    use heronry_node_tls::both_sides;

    const AFTER: Duration = Duration::from_secs(6);

    fn deferrals() -> Deferrals {
        let domain = BareJid::parse("localhost").unwrap();
        Deferrals::new(Arc::new(ResponderConfig::new(
            vec![domain],
            UnknownUsers::new(b"", &[]),
        )))
    }

    /// Two ends of a connection.
    async fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    async fn heard(mut stream: impl AsyncRead + Unpin) -> String {
        let mut heard = String::new();
        // A connection that is closed without a word may be reset.
        let _ = stream.read_to_string(&mut heard).await;
        heard
    }

    #[tokio::test]
    async fn a_device_hears_when_to_come_again_in_the_clear_and_inside_tls() {
        let (server, client) = both_sides();
        let deferrals = deferrals();
        let (near, far) = connection().await;
        deferrals.tell(far, (), None, AFTER, AFTER);
        let clear = heard(near).await;
        let (near, far) = connection().await;
        deferrals.tell(far, (), Some(server), AFTER, AFTER);
        let inside = heard(client.connect("localhost".try_into().unwrap(), near).await.unwrap()).await;
        for heard in [clear, inside] {
            // RFC 6120 §4.7
            assert!(
                heard.starts_with("<?xml version='1.0'?><stream:stream from='localhost' id='"),
                "{heard}"
            );
            assert!(
                heard.contains("' version='1.0' xml:lang='en' xmlns='jabber:client' "),
                "{heard}"
            );
            let (_, after) = heard.split_once("<retry xmlns='urn:heronry:retry' after='").unwrap();
            let (seconds, rest) = after.split_once('\'').unwrap();
            assert!((6..=12).contains(&seconds.parse::<u64>().unwrap()), "{heard}");
            assert_eq!(rest, "/></stream:error></stream:stream>");
        }
    }

    #[tokio::test]
    async fn so_many_hear_it_inside_tls_and_no_more() {
        let (server, client) = both_sides();
        let deferrals = deferrals();
        while deferrals.handshakes.take(Block::ALL, AFTER) {}
        let (near, far) = connection().await;
        deferrals.tell(far, (), Some(server), AFTER, AFTER);
        assert!(client.connect("localhost".try_into().unwrap(), near).await.is_err());
    }
}
