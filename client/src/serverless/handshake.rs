//! Handshake of a direct stream (XEP-0174 §6): headers, STARTTLS with the fingerprints of both ends (XEP-0250 §3.3),
//! and headers again. Nothing else is taken before both have proven their keys.

use std::{net::SocketAddr, time::Duration};

use heronry_xmpp::{
    stream::{BegunWith, InitiatorError, TLS},
    xml::{CLIENT, Element, Limits, STREAM},
};
use rustls_pki_types::ServerName;
use tokio::{net::TcpStream, time::timeout};

use super::{
    Link,
    keyring::Device,
    keys::{Certificate, PUBKEY},
};
use crate::{
    ConnectError,
    connecting::Encryption,
    connection::{self, Connection, Io, Transport},
    opening::Opening,
};

const C2C_TLS: &str = "urn:xmpp:tmp:c2ctls";

/// How long a neighbour has to accept a connection, and then to prove its key.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

impl Link {
    /// Opens a stream to what may be this device.
    pub(super) async fn dial(&self, address: SocketAddr, device: &Device) -> Result<Connection, ConnectError> {
        let (key, peer) = (&self.state.key, &device.certificate);
        let header = header(&key.certificate, Some(peer));
        let transport = Transport::connect(address, None, CONNECT_TIMEOUT).await?;
        in_time(async {
            let mut plain = Opening::new(transport, Limits::before_auth());
            let features = plain.exchange(header.as_bytes()).await?;
            features.child("starttls", TLS).ok_or(InitiatorError::TlsNotOffered)?;
            let starttls = Element::new("starttls", TLS).with_child(offer(&key.certificate));
            if !plain.exchange(&starttls.to_bytes()).await?.is("proceed", TLS) {
                return Err(InitiatorError::TlsRefused.into());
            }
            // RFC 6120 §5.4.3.3: what came in the clear is forgotten.
            let tls = key
                .connector(peer)
                .connect(ServerName::from(address.ip()), plain.transport);
            let mut secured = Opening::new(tls.await.map_err(ConnectError::tls)?, Limits::before_auth());
            // The features show that the peer has accepted our key, which TLS 1.3 does not tell.
            secured.exchange(header.as_bytes()).await?;
            Ok(self.connection(secured))
        })
        .await
    }

    /// Takes a stream from one of the devices of the keyring.
    pub(super) async fn accept(&self, socket: TcpStream) -> Result<(Connection, Device), ConnectError> {
        let key = &self.state.key;
        socket.set_nodelay(true).map_err(ConnectError::Lost)?;
        in_time(async {
            let mut plain = Opening::new(socket, Limits::before_auth());
            plain.next().await?;
            let starttls = Element::new("starttls", TLS).with_child(Element::new("required", TLS));
            let features = greeting(
                &key.certificate,
                None,
                Some(starttls.with_child(offer(&key.certificate))),
            );
            let Some(device) = self.offered(&plain.exchange(features.as_bytes()).await?) else {
                plain
                    .say(format!("<failure xmlns='{TLS}'/></stream:stream>").as_bytes())
                    .await?;
                return Err(ConnectError::Protocol("it offers no key of a peer"));
            };
            let proceed = Element::new("proceed", TLS).with_child(offer(&key.certificate));
            plain.say(&proceed.to_bytes()).await?;
            let tls = key.acceptor(&device.certificate).accept(plain.transport);
            let mut secured = Opening::new(tls.await.map_err(ConnectError::tls)?, Limits::before_auth());
            secured.next().await?;
            let features = greeting(&key.certificate, Some(&device.certificate), None);
            secured.say(features.as_bytes()).await?;
            Ok((self.connection(secured), device))
        })
        .await
    }

    /// The device whose key a `<starttls/>` names.
    fn offered(&self, starttls: &Element) -> Option<Device> {
        let offer = starttls
            .child("offer", C2C_TLS)
            .filter(|_| starttls.is("starttls", TLS))?;
        let mut names = offer.children().filter_map(|keyinfo| keyinfo.child("name", PUBKEY));
        let keyring = self.state.keyring();
        names.find_map(|name| keyring.device(&name.text())).cloned()
    }

    fn connection(&self, secured: Opening<impl Io + 'static>) -> Connection {
        let (reader, writer) = tokio::io::split::<Box<dyn Io>>(Box::new(secured.transport));
        Connection {
            reader,
            writer,
            framer: secured.framer,
            limits: connection::limits(self.client.options()),
            prefixes: secured.prefixes,
            input: secured.input,
            early: Vec::new(),
            encryption: Encryption::StartTls,
            begun_with: BegunWith::default(),
        }
    }
}

async fn in_time<T>(handshake: impl Future<Output = Result<T, ConnectError>>) -> Result<T, ConnectError> {
    timeout(HANDSHAKE_TIMEOUT, handshake)
        .await
        .map_err(|_| ConnectError::Timeout)?
}

/// Names are made of fingerprints, and need no escaping.
fn header(from: &Certificate, to: Option<&Certificate>) -> String {
    let to = to.map(|to| format!(" to='{}'", to.name())).unwrap_or_default();
    let from = from.name();
    format!(
        "<?xml version='1.0'?><stream:stream xmlns='{CLIENT}' xmlns:stream='{STREAM}' from='{from}'{to} version='1.0'>"
    )
}

/// The recipient's header and its features.
fn greeting(from: &Certificate, to: Option<&Certificate>, feature: Option<Element>) -> String {
    let mut greeting = header(from, to) + "<stream:features>";
    if let Some(feature) = feature {
        feature.write_str(&mut greeting, CLIENT);
    }
    greeting + "</stream:features>"
}

fn offer(certificate: &Certificate) -> Element {
    Element::new("offer", C2C_TLS).with_child(certificate.mention())
}
