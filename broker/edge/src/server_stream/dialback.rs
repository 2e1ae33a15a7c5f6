//! Dialback requests of the peer (XEP-0220 §2.2): claims to a domain, and questions about our keys.
//!
//! A claim makes this side connect to the claimed domain. Claims are checked one at a time, and the first that fails
//! ends an unauthenticated stream, so one connection of a stranger causes one attempt.

use super::{Identity, Io, Output, Phase, ServerStream};
use heronry_broker_engine::federation::{Failure, Pair, Proof, Step};
use heronry_xmpp::stanza::Condition;
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::dialback::{Content, Dialback};

impl ServerStream {
    /// Answers [`Output::CheckKey`].
    pub fn key_checked(&mut self, result: Result<(), Failure>, io: &mut Io<'_>) {
        self.answer_claim(result.map(|()| Identity::DIALBACK), io);
    }

    pub(super) fn dialback(&mut self, element: Dialback, io: &mut Io<'_>) -> Result<(), StreamError> {
        if !matches!(element.content, Content::Key(_)) {
            return self.dialback_answered(element, io);
        }
        if self.settings.tls_required && !self.tls {
            return Err(StreamError::policy_violation().with_text("STARTTLS is required"));
        }
        let answer = if !self.settings.serves(&element.to) {
            Content::Error(Condition::ItemNotFound)
        } else if let Err(failure) = self.admits(&element.from, io) {
            io.out.push(Output::Refused(element.from.clone(), failure));
            Content::Error(Condition::NotAllowed)
        } else if self.settings.secret.verifies(&element) {
            Content::Valid
        } else if element.verifies.is_some() {
            Content::Invalid
        } else if self.phase != Phase::Open || !self.receives() {
            Content::Error(Condition::UnexpectedRequest)
        } else if self.pairs.len() + self.claims.len() >= self.settings.pairs_max {
            Content::Error(Condition::ResourceConstraint)
        } else {
            self.claims.push_back(element);
            if self.claims.len() == 1 {
                self.check_next_claim(io);
            }
            return Ok(());
        };
        element.answer(answer).write(io.bytes);
        Ok(())
    }

    fn check_next_claim(&mut self, io: &mut Io<'_>) {
        let Some(claim) = self.claims.front() else { return };
        // §2.6.2: a domain that is proven on this stream may add target domains.
        match self.pairs.iter().find(|(pair, _)| pair.remote == claim.from) {
            Some((_, identity)) => self.answer_claim(Ok(*identity), io),
            None => self.check_certificate(claim.from.clone(), io),
        }
    }

    /// The certificate has been checked for the first claim. If it proves the domain, the key does not matter (XEP-0344
    /// §2.4).
    pub(super) fn claim_checked(&mut self, result: Result<Identity, Failure>, io: &mut Io<'_>) {
        let Some(claim) = self.claims.front() else { return };
        match result {
            Err(failure) if !failure.permanent && io.policy.accepts(&claim.from, Proof::Dialback) => {
                io.out.push(Output::CheckKey(Dialback {
                    verifies: Some(self.id.clone()),
                    ..claim.answer(claim.content.clone())
                }));
            }
            result => self.answer_claim(result, io),
        }
    }

    fn answer_claim(&mut self, result: Result<Identity, Failure>, io: &mut Io<'_>) {
        let Some(claim) = self.claims.pop_front() else { return };
        let answered = match result {
            Ok(identity) => self.accept_claim(&claim, identity, io),
            Err(failure) => self.refuse_claim(claim, failure, io),
        };
        match answered {
            Ok(()) => self.check_next_claim(io),
            Err(error) => self.fail(error, io),
        }
    }

    fn accept_claim(&mut self, claim: &Dialback, identity: Identity, io: &mut Io<'_>) -> Result<(), StreamError> {
        let pair = Pair {
            remote: claim.from.clone(),
            local: claim.to.clone(),
        };
        self.authenticated(pair, identity, Step::Dialback, io)?;
        claim.answer(Content::Valid).write(io.bytes);
        if !self.established {
            self.establish(io);
        }
        Ok(())
    }

    /// §2.2.1, §2.5.
    fn refuse_claim(&mut self, claim: Dialback, failure: Failure, io: &mut Io<'_>) -> Result<(), StreamError> {
        let answer = match (failure.step, failure.permanent) {
            (Step::Dialback, true) if self.pairs.is_empty() => Content::Invalid,
            (Step::Dialback, true) => Content::Error(Condition::Forbidden),
            (Step::Tls | Step::Certificate, _) => Content::Error(Condition::NotAuthorized),
            (_, true) => Content::Error(Condition::RemoteServerNotFound),
            (_, false) => Content::Error(Condition::RemoteServerTimeout),
        };
        claim.answer(answer).write(io.bytes);
        io.out.push(Output::Refused(claim.from, failure.clone()));
        if self.pairs.is_empty() {
            self.give_up(failure, io);
        }
        self.count_refusal()
    }
}
