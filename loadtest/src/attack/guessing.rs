//! Wrong passwords, as cheaply as can be had: SCRAM with a proof that is none, or inside TLS the password itself, which
//! the server has to hash.

use std::{convert::Infallible, io, net::IpAddr, rc::Rc, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use heronry_client::connection::OpenSession;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{HEARD_BYTES_MAX, Ledger, Plan, connect, last_word, rest};
use crate::{
    fleet::Fleet,
    options::{ServerOptions, TlsMode},
};

const WHO: &str = "wrong passwords";
const SASL: &str = "urn:ietf:params:xml:ns:xmpp-sasl";

/// Tries to get into an account of the well-behaved, again and again.
pub(super) async fn guess(
    plan: Rc<Plan>,
    ledger: Arc<Ledger>,
    number: usize,
    from: IpAddr,
) -> anyhow::Result<Infallible> {
    let user = plan.server.user(number);
    let wrong = ServerOptions {
        password_template: "wrong".to_owned(),
        mechanism: Some("PLAIN".to_owned()),
        ..plan.server.clone()
    };
    let options = Fleet::new(&wrong, false)?.options(number)?.source(from);
    loop {
        if plan.server.tls == TlsMode::None {
            match connect(plan.server.server, from).await {
                Ok(mut stream) => guess_on(&mut stream, &user, &plan.server.domain, &ledger).await,
                Err(error) => {
                    ledger.tries(WHO);
                    ledger.ended(WHO, error);
                }
            }
        } else {
            ledger.tries(WHO);
            if let Err(error) = OpenSession::open(&options).await {
                ledger.ended(WHO, error.to_string());
            }
        }
        rest(&plan).await;
    }
}

/// Guesses on one stream until the server closes it.
async fn guess_on(stream: &mut TcpStream, user: &str, domain: &str, ledger: &Ledger) {
    let hello = format!(
        "<stream:stream to='{domain}' version='1.0' xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'>"
    );
    let first = BASE64.encode(format!("n,,n={user},r=guess"));
    let auth = format!("<auth xmlns='{SASL}' mechanism='SCRAM-SHA-1'>{first}</auth>");
    let mut words = hello + &auth;
    loop {
        ledger.tries(WHO);
        let end = match guess_once(stream, &words).await {
            Ok(heard) => last_word(&heard),
            Err(error) => error.kind().to_string(),
        };
        let goes_on = end == "not-authorized";
        ledger.ended(WHO, end);
        if !goes_on {
            return;
        }
        words.clone_from(&auth);
    }
}

/// Gives what the server says at last.
async fn guess_once(stream: &mut TcpStream, words: &str) -> io::Result<Vec<u8>> {
    stream.write_all(words.as_bytes()).await?;
    let heard = hear(stream, "</challenge>").await?;
    let Some(nonce) = nonce(&heard) else {
        return Ok(heard);
    };
    let proof = BASE64.encode([0; 20]);
    let last = BASE64.encode(format!("c=biws,r={nonce},p={proof}"));
    let response = format!("<response xmlns='{SASL}'>{last}</response>");
    stream.write_all(response.as_bytes()).await?;
    hear(stream, "</failure>").await
}

/// Reads until these words, or the end of a stream.
async fn hear(stream: &mut TcpStream, words: &str) -> io::Result<Vec<u8>> {
    let (mut heard, mut bytes) = (Vec::new(), [0; 1024]);
    let ends = [words, "</failure>", "</stream:stream>"];
    while heard.len() < HEARD_BYTES_MAX {
        match stream.read(&mut bytes).await? {
            0 => break,
            count => heard.extend_from_slice(&bytes[..count]),
        }
        if ends
            .iter()
            .any(|end| memchr::memmem::find(&heard, end.as_bytes()).is_some())
        {
            break;
        }
    }
    Ok(heard)
}

/// The server's nonce in a challenge (RFC 5802 §5.1).
fn nonce(heard: &[u8]) -> Option<String> {
    let heard = std::str::from_utf8(heard).ok()?;
    let (before, _) = heard.split_once("</challenge>")?;
    let (_, challenge) = before.rsplit_once('>')?;
    let challenge = String::from_utf8(BASE64.decode(challenge).ok()?).ok()?;
    let nonce = challenge.split(',').find_map(|part| part.strip_prefix("r="));
    nonce.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nonce_of_a_challenge_is_found() {
        let challenge = BASE64.encode("r=guessXY,s=c2FsdA==,i=4096");
        let heard = format!("<stream:features/><challenge xmlns='{SASL}'>{challenge}</challenge>");
        assert_eq!(nonce(heard.as_bytes()).as_deref(), Some("guessXY"));
        assert_eq!(nonce(b"<failure/>"), None);
        assert_eq!(nonce(b"<challenge>?</challenge>"), None);
    }
}
