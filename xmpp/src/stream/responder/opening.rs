//! A client's stream header, judged (RFC 6120 §4.7, §4.8).

use super::super::StreamError;
use super::named::Named;
use crate::jid::{BareJid, Jid};
use crate::sasl::ScramHash;
use crate::xep::signed_forms::Challenge;
use crate::xml::{CLIENT, OpenTag, STREAM, StreamPrefixes};

/// What is known of one stream. A restart forgets it.
#[derive(Default)]
pub(super) struct Opened {
    /// Our header has been sent.
    pub(super) answered: bool,
    /// The client's header has no version, so ours has none (RFC 6120 §4.7.5).
    pub(super) unversioned: bool,
    /// Who the client says it is.
    pub(super) from: Option<BareJid>,
    /// The domain the client wants, when we serve it.
    pub(super) host: Option<BareJid>,
    /// The account it names, when its shard has been asked.
    pub(super) named: Option<Box<Named>>,
    /// Hash functions for which the account that authenticates has no keys, strongest last.
    pub(super) lacks: Vec<ScramHash>,
    /// The token of the invitation that has been accepted (XEP-0445).
    pub(super) invitation: Option<String>,
    /// The parameters of the registration form that was sent last (XEP-0348).
    pub(super) challenge: Option<Box<Challenge>>,
    pub(super) lang: Option<Box<str>>,
    pub(super) prefixes: StreamPrefixes,
}

impl Opened {
    /// The domain the client wants; empty when we do not serve it.
    pub(super) fn host(&self) -> &str {
        self.host.as_ref().map_or("", BareJid::domain)
    }

    /// Takes the header in. Once somebody has authenticated for a `host`, it must be that one.
    pub(super) fn judge(
        &mut self,
        header: &OpenTag,
        config: &super::ResponderConfig,
        host: Option<&str>,
    ) -> Result<(), StreamError> {
        // What our answer repeats is noted before anything is refused.
        self.unversioned = header.version.is_none();
        self.prefixes = StreamPrefixes::declared(header, CLIENT);
        self.lang = header.lang.as_deref().filter(|lang| is_language(lang)).map(Box::from);
        let from = header.from.as_deref().map(Jid::parse);
        self.from = from.as_ref().and_then(|from| from.as_ref().ok()).map(Jid::to_bare);
        let to = header.to.as_deref().map(Jid::parse);
        self.host = to
            .as_ref()
            .and_then(|to| to.as_ref().ok())
            .and_then(|to| config.served(to.as_str()));

        header.check()?;
        // RFC 6120 §4.8.2: stanzas may also declare their namespace themselves.
        if !matches!(header.default_ns(), CLIENT | STREAM | "") {
            return Err(StreamError::invalid_namespace().with_text("only jabber:client is served here"));
        }
        // §4.9.3.25: before 1.0 there was no SASL, and who needs 2.0 could not talk to us (§4.7.5).
        if header.version()?.0 != 1 {
            return Err(StreamError::unsupported_version());
        }
        if matches!(from, Some(Err(_))) {
            return Err(StreamError::invalid_from().with_text("'from' is not an address"));
        }
        match to {
            // §4.9.1.3. §4.7.2 would have us guess, but a client that names no domain cannot have checked whose
            // certificate it saw.
            None => return Err(StreamError::host_unknown().with_text("'to' is missing")),
            Some(Err(_)) => return Err(StreamError::improper_addressing().with_text("'to' is not an address")),
            Some(Ok(_)) => {}
        }
        // XEP-0388 §2.1
        let of_other = |from: &BareJid| from.local().is_some() && from.domain() != self.host();
        match (&self.host, host) {
            (None, _) if config.added_domains.is_incomplete() => {
                Err(StreamError::resource_constraint().with_text("the domain is not known yet; try again"))
            }
            (None, _) => Err(StreamError::host_unknown()),
            _ if self.from.as_ref().is_some_and(of_other) => {
                Err(StreamError::invalid_from().with_text("'from' is of another domain than 'to'"))
            }
            (Some(wanted), Some(host)) if wanted.domain() != host => {
                Err(StreamError::not_authorized().with_text("this stream has authenticated for another host"))
            }
            _ => Ok(()),
        }
    }
}

/// Whether it can be a language tag (RFC 5646 §2.1, loosely): it will stand in other people's stanzas.
fn is_language(lang: &str) -> bool {
    (1..=64).contains(&lang.len()) && lang.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
