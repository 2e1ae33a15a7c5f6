//! The smallest gateway: devices send lines of text over TCP. `gateways/README.md` shows how to run it.
//!
//! ```text
//! LOGIN user password   OK
//! PUT topic value       OK
//! GET topic             OK value
//! WATCH topic           OK, and then a line for each new value
//! ```

use std::{env, net::IpAddr};

use futures::{SinkExt as _, StreamExt as _};
use heronry_gateway::{Config, Credentials, Error, ErrorKind, Gateway, Payload, Secret, Session, Subscription, Value};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::codec::{Framed, LinesCodec};

const USAGE: &str = "usage: HERONRY_GATEWAY__SECRET=SECRET lines DOMAIN BROKER LISTEN";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, domain, broker, listen] = Vec::from_iter(env::args()).try_into().map_err(|_| USAGE)?;
    let secret = env::var("HERONRY_GATEWAY__SECRET").map_err(|_| USAGE)?;
    start(&domain, &broker, &secret, &listen)?;
    println!("listening at {listen}");
    Ok(tokio::signal::ctrl_c().await?)
}

/// Connects to the broker's `gateway.accept` and listens for devices.
pub fn start(domain: &str, broker: &str, secret: &str, listen: &str) -> Result<(), Box<dyn std::error::Error>> {
    let gateway = Gateway::new(Config::new(domain, broker.parse()?, Secret::new(secret.as_bytes())))?;
    let shared = gateway.clone();
    gateway.accept("LISTEN", &[listen.parse()?], move |socket, peer| {
        let gateway = shared.clone();
        async move { serve(&gateway, socket, peer.ip()).await.unwrap_or(()) }
    })?;
    Ok(())
}

/// Serves one device, which is available as long as its session is held.
async fn serve(gateway: &Gateway, socket: TcpStream, peer: IpAddr) -> Option<()> {
    let limits = gateway.limits();
    let mut lines = Framed::new(socket, LinesCodec::new_with_max_length(limits.payload_bytes_max));
    let first = timeout(limits.request_timeout, lines.next()).await.ok()??.ok()?;
    let session = match login(gateway, &first, peer).await {
        Ok(session) => session,
        Err(error) => return lines.send(refusal(error)).await.ok(),
    };
    let (mut reply, mut watched) = ("OK".to_owned(), None::<Subscription>);
    loop {
        timeout(limits.request_timeout, lines.send(reply)).await.ok()?.ok()?;
        reply = tokio::select! {
            line = lines.next() => execute(&session, &line?.ok()?, &mut watched).await.unwrap_or_else(refusal),
            Some(value) = async { watched.as_mut()?.next().await } => format!("{} {}", value.topic, text(&value)),
            // The password has changed, or the account is disabled.
            () = session.closed() => return None,
        };
    }
}

async fn login(gateway: &Gateway, line: &str, peer: IpAddr) -> Result<Session, Error> {
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["LOGIN", user, password] => gateway.login(&Credentials::password(user, password), Some(peer)).await,
        _ => Err(Error::new(ErrorKind::Unauthorized, "begin with LOGIN")),
    }
}

/// The broker checks the rights: the gateway only translates.
async fn execute(session: &Session, line: &str, watched: &mut Option<Subscription>) -> Result<String, Error> {
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["PUT", topic, value] => {
            session.topic(topic)?.publish(&Payload::text(value)).await?;
            Ok("OK".to_owned())
        }
        ["GET", topic] => match session.topic(topic)?.latest().await? {
            Some(value) => Ok(format!("OK {}", text(&value))),
            None => Err(Error::new(ErrorKind::NotFound, "the topic has no value")),
        },
        ["WATCH", topic] => {
            let topic = session.topic(topic)?;
            topic.ensure().await?;
            *watched = Some(topic.subscribe().await?);
            Ok("OK".to_owned())
        }
        _ => Err(Error::new(ErrorKind::BadRequest, "expected PUT, GET or WATCH")),
    }
}

/// Other protocols can publish any bytes, line breaks among them.
fn text(value: &Value) -> String {
    String::from_utf8_lossy(&value.payload.bytes).replace(char::is_control, " ")
}

fn refusal(error: Error) -> String {
    format!("ERR {} {}", error.status().as_u16(), error.text.escape_debug())
}
