//! Incoming stanzas: what a domain session submits, and how it reaches accounts, the host and services.

use std::sync::Arc;

use super::Outgoing;
use crate::engine::account::subscription::states::Verb;
use crate::engine::account::{amp, blocking_reports, multicast};
use crate::engine::rights::Party;
use crate::engine::session::Receipt;
use crate::engine::{Awake, Engine, Hooks, Io, Output, RefusalReason, Router, Service, SessionIndex, Transaction};
use crate::feature::PUBLIC_REQUESTS;
use crate::feature::Target;
use crate::link::{Forward, Origin};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Engine {
    /// Checks that a domain, whose stream an edge has authenticated, may have another session.
    pub(crate) fn admit_domain(&self, domain: &Awake<BareJid>, io: &mut Io<'_>) -> Result<(), StanzaError> {
        if self.feature_level < crate::levels::FOREIGN {
            return Err(StanzaError::resource_constraint().with_text("the feature level of the cluster is below 8"));
        }
        if self.restoring {
            return Err(StanzaError::resource_constraint().with_text("a backup is being restored"));
        }
        if !self.config.reaches(&domain.into()) {
            return Err(StanzaError::not_allowed().with_text("the cores are not configured for this domain"));
        }
        let limits = &self.config.limits;
        let max = match self.config.component(domain.as_str()) {
            Some(_) => limits.component.connections_max,
            None => limits.federation.domain_streams_max,
        };
        if self.sessions.of_account(domain).len() >= max {
            io.count_refusal(RefusalReason::SessionsPerDomain);
            return Err(StanzaError::resource_constraint().with_text("this domain has too many connections"));
        }
        Ok(())
    }

    /// Gives a domain session the answer to its own frame.
    pub(crate) fn answer_domain(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        frame: u64,
        mut reply: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        if self.config.component(session.full.domain()).is_none() {
            return self.send_foreign(transaction, Outgoing::answer(reply, session.id, frame), io);
        }
        if reply.to.as_ref().is_none_or(|to| to.domain() != session.full.domain()) {
            // The error for a message in the name of an account (XEP-0356 §5.3).
            Arc::make_mut(&mut reply).to = Some(session.full.bare().into());
        }
        self.enqueue(transaction, index, Origin::Answer { frame }, reply, None, io);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Evaluates the next frame of a domain session.
    pub(crate) fn domain_sent(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(domain) = self.engine.sessions.get(index).map(|session| session.account()) else {
            return;
        };
        let config = Arc::clone(&self.engine.config);
        let component = config.component(domain.as_str());
        let is_component = component.is_some();
        // One stream of a server may carry several of its domains (XEP-0220 §2.6).
        let speaks_for = |from: &Jid| match is_component {
            true => from.domain() == domain.as_str(),
            false => self.engine.config.is_remote(from),
        };
        if !stanza.from.as_ref().is_some_and(speaks_for) {
            io.count_refusal(RefusalReason::InvalidFrom);
            return self.engine.settle(index, frame, None, io);
        }
        let mut stanza =
            match component.map(|component| self.engine.component_sent(component, index, Arc::clone(&stanza), io)) {
                None => stanza,
                Some(Ok(stanza)) => stanza,
                Some(Err(error)) => return self.engine.bounce(index, frame, &stanza, error, io),
            };
        let Some((from, to)) = stanza.from.clone().zip(stanza.to.clone()) else {
            return self
                .engine
                .bounce(index, frame, &stanza, StanzaError::bad_request(), io);
        };
        match self.engine.may_send(&Party::at(&from, None), &stanza, io) {
            Ok(Some(label)) => stanza = label.mark(&stanza),
            Ok(None) => {}
            Err(error) => return self.engine.bounce(index, frame, &stanza, error, io),
        }
        if let Some(relayed) = self.engine.relayed(&stanza) {
            return self.engine.forward_to_address(index, frame, repeat, relayed, io);
        }
        let stanza = match amp::accepted(stanza) {
            Ok(stanza) => stanza,
            Err(refusal) => return self.engine.settle(index, frame, Some(*refusal), io),
        };
        if self.engine.config.is_account(&to) {
            self.engine.forward_to_address(index, frame, repeat, stanza, io);
        } else if self.engine.config.serves(to.domain()) && multicast::is_request(&stanza) {
            self.multicast(index, frame, repeat, &stanza, io);
        } else if self.engine.config.serves(to.domain()) {
            let mut transaction = Transaction::of(&domain);
            self.engine.pushes().route_push_answer(&mut transaction, &stanza, io);
            self.finish(transaction, io);
            let reply = self.host_reply(&domain, &from, &stanza, io);
            self.engine.settle(index, frame, reply, io);
        } else if self.engine.config.is_service(&to) {
            self.services().sent(index, frame, repeat, stanza, io);
        } else if self.engine.reaches(&to) && (is_component || !self.engine.config.is_remote(&to)) {
            self.engine.forward_to_address(index, frame, repeat, stanza, io);
        } else {
            // Nothing is relayed from one remote domain to another.
            self.refuse_unroutable(index, frame, &stanza, &StanzaError::remote_server_not_found(), io);
        }
    }

    /// What the host answers to a foreign sender (RFC 6120 §10.5.1).
    fn host_reply(&mut self, domain: &Awake<BareJid>, from: &Jid, stanza: &Stanza, io: &mut Io<'_>) -> Option<Stanza> {
        let is_public = stanza
            .payload()
            .is_some_and(|payload| PUBLIC_REQUESTS.contains(&payload.ns));
        if stanza.kind.is_request() && is_public {
            let (reply, ..) = self.engine.evaluate(from, domain, Target::Host, stanza, io);
            return Some(reply);
        }
        if let Some(report) = blocking_reports::received(&self.engine.config, stanza) {
            io.out.push(Output::Audit(Box::new(report)));
            return None;
        }
        let error = stanza.error(&StanzaError::service_unavailable());
        error.filter(|_| !stanza.kind.is_presence())
    }

    /// Takes a subscription stanza of a foreign contact, whose own roster is kept by its server. The stanza is
    /// forwarded like the presence that follows it, so the two stay in order.
    pub(crate) fn foreign_subscription(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        verb: Verb,
        forward: &Forward,
        receipt: Receipt,
        io: &mut Io<'_>,
    ) {
        let mut stanza = Stanza::clone(&forward.stanza);
        // RFC 6121 §3.1.2: from bare JID to bare JID.
        stanza.from = stanza.from.map(|from| from.to_bare().into());
        self.subscription_arrives(transaction, account, verb, &Arc::new(stanza), io);
        if !transaction.writes.is_empty() {
            self.engine.note_executed(transaction, account, forward.id(), &[], io);
        }
        transaction.answer(receipt, Vec::new());
    }
}
