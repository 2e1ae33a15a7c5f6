//! Negotiation as the receiving server: headers, features, STARTTLS and SASL EXTERNAL (XEP-0178 §3).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{Identity, Io, Output, Phase, ServerStream, not_allowed};
use heronry_broker_engine::federation::{Failure, Step};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stream::{SASL, StreamError, TLS};
use heronry_xmpp::xep::{bidi, dialback, sm};
use heronry_xmpp::xml::{Element, OpenTag, SERVER};

/// Failed attempts to authenticate after which a stream ends (RFC 6120 §6.4.5).
const REFUSALS_MAX: u8 = 3;

impl ServerStream {
    /// Answers a stream header.
    pub(super) fn respond(&mut self, header: &OpenTag, io: &mut Io<'_>) -> Result<(), StreamError> {
        let local = header.to.as_deref().and_then(|to| BareJid::new(None, to).ok());
        let local = local.filter(|local| self.settings.serves(local));
        let local = local.ok_or_else(StreamError::host_unknown)?;
        let remote = header.from.as_deref().map(|from| BareJid::new(None, from));
        let remote = remote.transpose().map_err(|_| StreamError::invalid_from())?;
        if let Some((pair, _)) = self.pairs.first() {
            if local != pair.local || remote.is_some_and(|remote| remote != pair.remote) {
                return Err(StreamError::not_authorized().with_text("these are not the authenticated domains"));
            }
            self.write_header(io);
            self.offer_features(io);
            self.establish(io);
            return Ok(());
        }
        (self.local, self.remote) = (Some(local), remote.clone());
        self.write_header(io);
        self.phase = Phase::Certificate;
        let Some(remote) = remote else {
            self.offer_features(io);
            return Ok(());
        };
        if let Err(failure) = self.admits(&remote, io) {
            io.out.push(Output::Refused(remote, failure));
            return Err(not_allowed());
        }
        self.check_certificate(remote, io);
        Ok(())
    }

    /// The certificate of the initiating server has been checked.
    pub(super) fn initiator_checked(&mut self, result: Result<Identity, Failure>, io: &mut Io<'_>) {
        self.identity = result.ok();
        self.offer_features(io);
    }

    fn offer_features(&mut self, io: &mut Io<'_>) {
        let mut features = Vec::new();
        if !self.tls {
            let required = self.settings.tls_required.then(|| Element::new("required", TLS));
            features.push(Element::new("starttls", TLS).with_children(required));
        }
        if self.tls || !self.settings.tls_required {
            if self.pairs.is_empty() {
                let external = Element::new("mechanism", SASL).with_text("EXTERNAL");
                let mechanisms = |_| Element::new("mechanisms", SASL).with_child(external);
                features.extend(self.identity.map(mechanisms));
                features.extend(self.settings.bidirectional.then(bidi::feature));
                features.push(dialback::feature());
            }
            // Before authentication as well: no features follow dialback.
            features.push(Element::new("sm", sm::NS));
        }
        io.bytes.extend_from_slice(b"<stream:features>");
        features.iter().for_each(|feature| feature.write(io.bytes, SERVER));
        io.bytes.extend_from_slice(b"</stream:features>");
        self.phase = Phase::Open;
    }

    pub(super) fn responder_element(&mut self, element: &Element, io: &mut Io<'_>) -> Result<(), StreamError> {
        let is_new = self.pairs.is_empty() && self.claims.is_empty();
        match (&self.phase, element.ns(), element.name()) {
            (Phase::Open, TLS, "starttls") if is_new && !self.tls => {
                Element::new("proceed", TLS).write(io.bytes, SERVER);
                self.phase = Phase::Handshake;
                io.out.extend(self.local.clone().map(Output::StartTls));
            }
            (Phase::Open, bidi::NS, _) if self.settings.bidirectional => self.bidirectional = true,
            (Phase::Open, SASL, "auth") if is_new => {
                if element.attr("mechanism") != Some("EXTERNAL") || self.identity.is_none() {
                    return self.refuse_sasl("invalid-mechanism", io);
                }
                if !element.text().trim().is_empty() {
                    return self.external(element, io);
                }
                // RFC 6120 §6.4.2: there was no initial response.
                Element::new("challenge", SASL).write(io.bytes, SERVER);
                self.phase = Phase::Sasl;
            }
            (Phase::Sasl, SASL, "response") => return self.external(element, io),
            (Phase::Sasl, SASL, "abort") => return self.refuse_sasl("aborted", io),
            _ => return Err(StreamError::unsupported_stanza_type()),
        }
        Ok(())
    }

    /// The authorization identity is absent, or the domain for which the certificate was checked.
    fn external(&mut self, response: &Element, io: &mut Io<'_>) -> Result<(), StreamError> {
        let (pair, identity) = self
            .header_pair()
            .zip(self.identity)
            .ok_or_else(StreamError::not_authorized)?;
        let text = response.text();
        if !matches!(text.trim(), "" | "=") {
            let Ok(authzid) = BASE64.decode(text.trim()) else {
                return self.refuse_sasl("incorrect-encoding", io);
            };
            if !BareJid::new(None, &String::from_utf8_lossy(&authzid)).is_ok_and(|authzid| authzid == pair.remote) {
                return self.refuse_sasl("invalid-authzid", io);
            }
        }
        self.authenticated(pair, identity, Step::Sasl, io)?;
        Element::new("success", SASL).write(io.bytes, SERVER);
        self.restart(io);
        Ok(())
    }

    fn refuse_sasl(&mut self, condition: &'static str, io: &mut Io<'_>) -> Result<(), StreamError> {
        let failure = Element::new("failure", SASL).with_child(Element::new(condition, SASL));
        failure.write(io.bytes, SERVER);
        self.phase = Phase::Open;
        let refused = |remote| Output::Refused(remote, Failure::permanent(Step::Sasl, condition));
        io.out.extend(self.remote.clone().map(refused));
        self.count_refusal()
    }

    pub(super) fn count_refusal(&mut self) -> Result<(), StreamError> {
        self.refusals += 1;
        if self.refusals >= REFUSALS_MAX {
            return Err(StreamError::policy_violation().with_text("too many failed authentications"));
        }
        Ok(())
    }
}
