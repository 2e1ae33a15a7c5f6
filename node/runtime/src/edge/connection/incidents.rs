//! Incidents of one connection: they get its device, its address and its protocol, and go to the node's record.

use heronry_broker::{
    devices::{Cause, Incident, IncidentKind},
    edge::Judged,
    link::{ToEdge, admission::Refusal},
};
use heronry_xmpp::sasl::{Condition, Credentials};

use super::Task;
use crate::edge::metrics;
use crate::incidents::{Peer, split};

/// What is known of the login under way, which its client is not told.
#[derive(Default)]
pub(super) struct Claim {
    /// The account, and the client identifier if there is one; empty if it names no account.
    device: Box<str>,
    /// Why it will fail, unless that is a wrong password.
    failure: Option<(Cause, Box<str>)>,
    /// The last failure of a SASL exchange under this name that has been recorded.
    recorded: Option<(Condition, Option<Cause>)>,
}

impl Task {
    /// Records an incident of the connection's session, or of its login.
    #[cold]
    pub(super) fn record(&self, mut incident: Incident) {
        if incident.kind == IncidentKind::Disconnect {
            metrics::closed(self.begins.protocol(), incident.cause);
        }
        let claim = self.negotiation.as_ref().map(|negotiation| &negotiation.claim);
        match (incident.kind, self.connection.address()) {
            (_, Some(session)) if split(session).0.contains('@') => incident = incident.of(session),
            (IncidentKind::Login, None) => incident = incident.of(claim.map_or("", |claim| &claim.device)),
            _ => return,
        }
        if let Some((cause, detail)) = claim.and_then(|claim| claim.failure.as_ref()) {
            match incident.cause {
                Cause::WrongPassword => {
                    incident = Incident {
                        cause: *cause,
                        ..incident
                    }
                    .with_detail(detail);
                }
                Cause::Unavailable if !detail.is_empty() => incident = incident.with_detail(detail),
                _ => {}
            }
        }
        let peer = Peer {
            address: self.client_address(),
            protocol: self.begins.protocol(),
        };
        self.edge.registry.incidents().add(incident, peer);
    }

    /// Records that the connection is not read for a while, because of this limit.
    #[cold]
    pub(super) fn record_delay(&self, cause: Cause, limit: &str) {
        self.record(Incident::new(IncidentKind::Delay, cause).with_detail(limit));
    }

    /// Records the failure of a SASL exchange. A client that fails alike with one mechanism after another counts once.
    pub(super) fn record_sasl_failure(&mut self, condition: Condition) {
        if let Some(negotiation) = &mut self.negotiation {
            let claim = &mut negotiation.claim;
            let failure = (condition, claim.failure.as_ref().map(|(cause, _)| *cause));
            if claim.recorded.replace(failure) == Some(failure) {
                return;
            }
        }
        self.record(match condition {
            Condition::NotAuthorized => Incident::new(IncidentKind::Login, Cause::WrongPassword),
            Condition::TemporaryAuthFailure => Incident::new(IncidentKind::Login, Cause::Unavailable),
            other => Incident::new(IncidentKind::Login, Cause::Error).with_detail(other.name()),
        });
    }

    /// Looks for a refusal in what a shard says.
    #[inline]
    pub(super) fn watch(&mut self, message: &ToEdge) {
        match message {
            ToEdge::Deliver { delivery, .. } if delivery.stanza.kind.is_error() => {
                if let Some(incident) = Incident::of_error(&delivery.stanza) {
                    self.record(incident);
                }
            }
            ToEdge::Credentials { credentials, .. } if matches!(**credentials, Credentials::UnknownUser) => {
                self.explain_login(Cause::NoPassword, "");
            }
            ToEdge::Bound { result: Err(error), .. } => {
                let incident = Incident::new(IncidentKind::Login, Cause::of_stanza_error(error));
                self.record(incident.with_detail(error.text.as_deref().unwrap_or_else(|| error.condition.name())));
            }
            _ => {}
        }
    }

    /// A login begins under these names.
    pub(super) fn claim(&mut self, account: &str, client: &str) {
        if let Some(negotiation) = &mut self.negotiation {
            let device: Box<str> = match (account.contains('@') && !account.contains('/'), client) {
                (false, _) => Box::default(),
                (true, "") => account.into(),
                (true, client) => [account, "/", client].concat().into(),
            };
            let recorded = negotiation
                .claim
                .recorded
                .filter(|_| negotiation.claim.device == device);
            negotiation.claim = Claim {
                device,
                failure: None,
                recorded,
            };
        }
    }

    /// Notes why the login under way will fail.
    pub(super) fn explain_login(&mut self, cause: Cause, detail: &str) {
        if let Some(negotiation) = &mut self.negotiation {
            negotiation.claim.failure = Some((cause, detail.into()));
        }
    }

    /// Notes why a verified login is not admitted. Its token may name another account than its client did.
    pub(super) fn explain_judgement(&mut self, judged: &Judged) {
        let (Some(refusal), Some(negotiation)) = (judged.refusal, &self.negotiation) else {
            return;
        };
        let client = split(&negotiation.claim.device).1.to_owned();
        self.claim(&judged.account, &client);
        match refusal {
            Refusal::Disabled => self.explain_login(Cause::Disabled, ""),
            Refusal::UnknownAccount => self.explain_login(Cause::UnknownAccount, ""),
            other => self.explain_login(Cause::NotVerified, other.name()),
        }
    }
}
