//! Negotiation as the initiating server: STARTTLS, the peer's certificate, SASL EXTERNAL or dialback, stream
//! management.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{Identity, Io, Output, Phase, Purpose, ServerStream};
use heronry_broker_engine::federation::{Failure, Pair, Proof, Step};
use heronry_xmpp::stanza::Condition;
use heronry_xmpp::stream::{SASL, StreamError, TLS};
use heronry_xmpp::xep::dialback::{self, Content, Dialback};
use heronry_xmpp::xep::{bidi, sm};
use heronry_xmpp::xml::{Element, SERVER, STREAM};

impl ServerStream {
    /// Opens the stream from this side.
    pub fn initiate(&mut self, pair: Pair, purpose: Purpose, io: &mut Io<'_>) {
        (self.local, self.remote, self.purpose) = (Some(pair.local), Some(pair.remote), Some(purpose));
        self.phase_deadline = io.elapsed + self.settings.negotiation_timeout;
        self.write_header(io);
    }

    pub(super) fn initiator_element(&mut self, element: Element, io: &mut Io<'_>) -> Result<(), StreamError> {
        let pair = self.header_pair().ok_or_else(StreamError::internal_server_error)?;
        match (&self.phase, element.ns(), element.name()) {
            (Phase::Features, STREAM, "features") => {
                self.features = element;
                self.choose_feature(pair, io);
            }
            (Phase::Proceed, TLS, "proceed") => {
                self.phase = Phase::Handshake;
                io.out.push(Output::StartTls(pair.local));
            }
            (Phase::Proceed, TLS, "failure") => self.give_up(Failure::temporary(Step::Tls, "STARTTLS is refused"), io),
            (Phase::Sasl, SASL, "success") => {
                self.authenticated(pair, self.identity.unwrap_or(Identity::DIALBACK), Step::Sasl, io)?;
                self.restart(io);
            }
            // XEP-0178 §3: dialback remains.
            (Phase::Sasl, SASL, "failure") => self.send_key(pair, io),
            _ => return Err(StreamError::unsupported_stanza_type()),
        }
        Ok(())
    }

    fn choose_feature(&mut self, pair: Pair, io: &mut Io<'_>) {
        if !self.pairs.is_empty() {
            self.finish_negotiation(io);
        } else if !self.tls && self.features.child("starttls", TLS).is_some() {
            Element::new("starttls", TLS).write(io.bytes, SERVER);
            self.phase = Phase::Proceed;
        } else if !self.tls && self.settings.tls_required {
            self.give_up(Failure::permanent(Step::Tls, "the server does not offer STARTTLS"), io);
        } else {
            self.phase = Phase::Certificate;
            // Also without TLS: TLSA records demand it (RFC 7673 §3.4).
            io.out.push(Output::CheckCertificate(pair.remote));
        }
    }

    /// The certificate of the responding server has been checked.
    pub(super) fn responder_checked(&mut self, result: Result<Identity, Failure>, io: &mut Io<'_>) {
        let Some(pair) = self.header_pair() else { return };
        match result {
            Ok(identity) => self.identity = Some(identity),
            Err(failure) if !failure.permanent && io.policy.accepts(&pair.remote, Proof::Dialback) => {}
            Err(mut failure) => {
                failure.permanent = true;
                return self.give_up(failure, io);
            }
        }
        if let Some(Purpose::Verify(request)) = &self.purpose {
            return self.request_dialback(request.clone(), io);
        }
        if self.purpose == Some(Purpose::Send) && self.settings.bidirectional && bidi::is_offered(&self.features) {
            bidi::request().write(io.bytes, SERVER);
            self.bidirectional = true;
        }
        let mechanisms = self.features.child("mechanisms", SASL);
        if !mechanisms.is_some_and(|all| all.children().any(|mechanism| mechanism.text().trim() == "EXTERNAL")) {
            return self.send_key(pair, io);
        }
        let auth = Element::new("auth", SASL).with_attr("mechanism", "EXTERNAL");
        auth.with_text(BASE64.encode(pair.local.as_str()))
            .write(io.bytes, SERVER);
        self.phase = Phase::Sasl;
    }

    /// XEP-0220 §2.1.1.
    fn send_key(&mut self, pair: Pair, io: &mut Io<'_>) {
        if !dialback::is_offered(&self.features) && self.prefixes.lookup("db") != Some(dialback::NS) {
            let reason = "the server does not accept our certificate and offers no dialback";
            return self.give_up(Failure::permanent(Step::Sasl, reason), io);
        }
        let request = Dialback {
            content: Content::Key(self.settings.secret.key(&pair.remote, &pair.local, &self.id)),
            from: pair.local,
            to: pair.remote,
            verifies: None,
        };
        self.request_dialback(request, io);
    }

    fn request_dialback(&mut self, request: Dialback, io: &mut Io<'_>) {
        request.write(io.bytes);
        self.phase = Phase::Dialback(request);
    }

    /// Takes an answer to the request that this stream has made, and no other (XEP-0220 §3.1).
    pub(super) fn dialback_answered(&mut self, answer: Dialback, io: &mut Io<'_>) -> Result<(), StreamError> {
        if !matches!(&self.phase, Phase::Dialback(request) if answer.answers(request)) {
            return Err(StreamError::not_authorized().with_text("this dialback answer was not asked for"));
        }
        match answer.content {
            Content::Valid => {
                if answer.verifies.is_none() {
                    let pair = Pair {
                        remote: answer.from,
                        local: answer.to,
                    };
                    self.authenticated(pair, self.identity.unwrap_or(Identity::DIALBACK), Step::Dialback, io)?;
                }
                self.finish_negotiation(io);
            }
            Content::Error(condition) => {
                use Condition::{Forbidden, ItemNotFound, NotAllowed, NotAuthorized, PolicyViolation};
                let failure = Failure {
                    permanent: matches!(
                        condition,
                        Forbidden | ItemNotFound | NotAllowed | NotAuthorized | PolicyViolation
                    ),
                    ..Failure::temporary(Step::Dialback, format_args!("the server answers {}", condition.name()))
                };
                self.give_up(failure, io);
            }
            Content::Invalid | Content::Key(_) => {
                let reason = "the server says that the key is invalid";
                self.give_up(Failure::permanent(Step::Dialback, reason), io);
            }
        }
        Ok(())
    }

    fn finish_negotiation(&mut self, io: &mut Io<'_>) {
        if self.purpose != Some(Purpose::Send) {
            self.established = true;
            self.pairs.clear();
            self.shut_down(None, io);
        } else if self.features.child("sm", sm::NS).is_some() {
            sm::Nonza::Enable(sm::Enable {
                resume: false,
                max_seconds: None,
            })
            .write(io.bytes);
            self.phase = Phase::Enabling;
        } else {
            self.establish(io);
        }
    }
}
