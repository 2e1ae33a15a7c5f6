//! Transports: how envelopes come and go, and how their senders log in.

mod discovery;
#[cfg(test)]
mod fuzz;
pub(crate) mod http;
pub(crate) mod websocket;
pub(crate) mod xmpp;

use heronry_gateway::{Credentials, Error, ErrorKind};
use heronry_xmpp::xml::{Element, XmlError};

use crate::{dialect::Dialect, envelope::Envelope, syntax::malformed};

/// An envelope, and the credentials in its `authorization` attribute.
type Received = (Envelope, Option<Credentials>);

/// Parses a document. The dialect is that of the response, also if it is an error.
fn receive(document: Result<Element, XmlError>) -> (Dialect, Result<Received, Error>) {
    let dialect = document.as_ref().ok().and_then(Dialect::of).unwrap_or(Dialect::V2);
    let received = document.map_err(malformed).and_then(|root| {
        let credentials = root
            .attr("authorization")
            .map(|value| Credentials::from_authorization(value).ok_or_else(no_credentials));
        Ok((Envelope::parse(&root)?, credentials.transpose()?))
    });
    (dialect, received)
}

fn no_credentials() -> Error {
    Error::new(
        ErrorKind::Unauthorized,
        "the envelope needs an authorization attribute with Basic or Bearer credentials",
    )
}
