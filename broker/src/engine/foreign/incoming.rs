//! Incoming stanzas: what a domain session submits, and how it reaches accounts, the host and services.

use std::sync::Arc;

use super::Outgoing;
use crate::account::subscription::states::Verb;
use crate::account::{amp, blocking_reports, disco, entity_time, last_activity, multicast, ping, vcard4, version};
use crate::engine::session::Receipt;
use crate::engine::{Io, Output, RefusalReason, SessionIndex, Shard, Transaction};
use crate::feature::Target;
use crate::link::{Forward, Origin};
use crate::services;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// What the host answers to any sender. Its other requests are for its own accounts.
const PUBLIC_REQUESTS: [&str; 7] = [
    disco::NS_INFO,
    disco::NS_ITEMS,
    entity_time::NS,
    last_activity::NS,
    ping::NS,
    vcard4::NS,
    version::NS,
];

impl Shard {
    /// Checks that a domain, whose stream an edge has authenticated, may have another session.
    pub(crate) fn admit_domain(&self, domain: &BareJid, io: &mut Io<'_>) -> Result<(), StanzaError> {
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
        if self.sessions.of_account(domain.as_str()).len() >= max {
            io.count_refusal(RefusalReason::SessionsPerDomain);
            return Err(StanzaError::resource_constraint().with_text("this domain has too many connections"));
        }
        Ok(())
    }

    /// Evaluates the next frame of a domain session.
    pub(crate) fn domain_sent(
        &mut self,
        place: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(domain) = self.sessions.get(place).map(|session| session.full.bare()) else {
            return;
        };
        let config = Arc::clone(&self.config);
        let component = config.component(domain.as_str());
        let is_component = component.is_some();
        // One stream of a server may carry several of its domains (XEP-0220 §2.6).
        let speaks_for = |from: &Jid| match is_component {
            true => from.domain() == domain.as_str(),
            false => self.config.is_remote(from),
        };
        if !stanza.from.as_ref().is_some_and(speaks_for) {
            io.count_refusal(RefusalReason::InvalidFrom);
            return self.settle(place, frame, None, io);
        }
        let stanza = match component.map(|component| self.component_sent(component, place, Arc::clone(&stanza), io)) {
            None => stanza,
            Some(Ok(stanza)) => stanza,
            Some(Err(error)) => return self.bounce(place, frame, &stanza, error, io),
        };
        if self.config.bars(&stanza) {
            io.count_refusal(RefusalReason::AccessList);
            return self.bounce(place, frame, &stanza, StanzaError::not_allowed(), io);
        }
        let Some((from, to)) = stanza.from.clone().zip(stanza.to.clone()) else {
            return self.bounce(place, frame, &stanza, StanzaError::bad_request(), io);
        };
        if let Some(relayed) = self.relayed(&stanza) {
            return self.forward_to_address(place, frame, repeat, relayed, io);
        }
        let stanza = match amp::accepted(stanza) {
            Ok(stanza) => stanza,
            Err(refusal) => return self.settle(place, frame, Some(*refusal), io),
        };
        if self.config.is_account(&to) {
            self.forward_to_address(place, frame, repeat, stanza, io);
        } else if self.config.serves(to.domain()) && multicast::is_request(&stanza) {
            self.multicast(place, frame, repeat, &stanza, io);
        } else if self.config.serves(to.domain()) {
            let mut transaction = Transaction::of(&domain);
            self.route_push_answer(&mut transaction, &stanza, io);
            self.finish(transaction, io);
            let reply = self.host_reply(&domain, &from, &stanza, io);
            self.settle(place, frame, reply, io);
        } else if let Some(service) = services::at(&self.config, &to) {
            service.sent(self, place, frame, repeat, stanza, io);
        } else if self.reaches(&to) && (is_component || !self.config.is_remote(&to)) {
            self.forward_to_address(place, frame, repeat, stanza, io);
        } else {
            // Nothing is relayed from one remote domain to another.
            self.goes_nowhere(place, frame, &stanza, &StanzaError::remote_server_not_found(), io);
        }
    }

    /// Gives a domain session the answer to its own frame.
    pub(crate) fn answer_domain(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        frame: u64,
        mut reply: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(place) else {
            return;
        };
        if self.config.component(session.full.domain()).is_none() {
            return self.send_foreign(transaction, Outgoing::answer(reply, session.id, frame), io);
        }
        if reply.to.as_ref().is_none_or(|to| to.domain() != session.full.domain()) {
            // The error for a message in the name of an account (XEP-0356 §5.3).
            Arc::make_mut(&mut reply).to = Some(session.full.bare().into());
        }
        self.enqueue(transaction, place, Origin::Answer { frame }, reply, None, io);
    }

    /// What the host answers to a foreign sender (RFC 6120 §10.5.1).
    fn host_reply(&mut self, domain: &BareJid, from: &Jid, stanza: &Stanza, io: &mut Io<'_>) -> Option<Stanza> {
        let is_public = stanza
            .payload()
            .is_some_and(|payload| PUBLIC_REQUESTS.contains(&payload.ns));
        if stanza.kind.is_request() && is_public {
            let (reply, ..) = self.evaluate(from, domain, Target::Host, stanza, io);
            return Some(reply);
        }
        if let Some(report) = blocking_reports::received(&self.config, stanza) {
            io.out.push(Output::Audit(Box::new(report)));
            return None;
        }
        let error = stanza.error(&StanzaError::service_unavailable());
        error.filter(|_| !stanza.kind.is_presence())
    }

    /// A subscription stanza of a foreign contact, whose own half is its server's business. It is forwarded like the presence that follows it,
    /// so the two stay in order.
    pub(crate) fn foreign_subscription(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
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
            self.note_executed(
                transaction,
                account,
                forward.session,
                forward.frame,
                forward.settled,
                &[],
                io,
            );
        }
        transaction.answer(receipt, Vec::new());
    }
}
