//! Stanzas of a component: any address of its domain may be their sender (XEP-0114 §3).

use bytes::Bytes;

use super::forged::without_forged_by;
use super::{Config, End};
use heronry_broker_engine::link::Finding;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Parsed, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xml::{StreamPrefixes, XmlError};

/// Reads a top-level element of the component that serves `domain`: the stanza, and why it is refused if it is.
pub(super) fn stanza(
    frame: Bytes,
    domain: &str,
    prefixes: &StreamPrefixes,
    config: &Config,
) -> Result<(Stanza, Option<Finding>), End> {
    let parsed = match config.parse(frame.clone(), prefixes) {
        // Libraries that serve clients too leave some stanzas in jabber:client.
        Err(XmlError::InvalidNamespace(_)) => config.parse(frame, &StreamPrefixes::client()),
        parsed => parsed,
    };
    let (mut stanza, mut error) = match parsed.map_err(StreamError::from)? {
        Parsed::Stanza(stanza) => (stanza, None),
        Parsed::Refused { head, error } => (head, Some(error)),
        Parsed::Other(element) if StreamError::parse(&element).is_some() => return Err(End::Failed),
        Parsed::Other(_) => return Err(StreamError::unsupported_stanza_type().into()),
    };
    match &stanza.from {
        Some(from) if from.domain() == domain => {}
        Some(_) => {
            return Err(StreamError::invalid_from()
                .with_text("'from' is not at the domain of the component")
                .into());
        }
        None => stanza.from = Jid::parse(domain).ok(),
    }
    if stanza.to.is_none() {
        error.get_or_insert_with(|| StanzaError::bad_request().with_text("a stanza of a component needs a 'to'"));
        // The error is from the server.
        stanza.to = config.responder.domains.first().map(Jid::from);
    }
    let stanza = without_forged_by(
        domain,
        stanza,
        &config.responder.domains,
        &config.responder.added_domains,
    );
    Ok((stanza, error.map(Finding::Refused)))
}
