//! Incidents of devices that a shard knows of: what access rules refuse, what is lost, and why it ends a session.

use super::{Io, Loss, Output};
use crate::devices::{Cause, Incident, IncidentKind};
use crate::policy::{Action, Attempt, Subject, Verdict};

impl Io<'_> {
    /// Puts out an incident, unless its address is no account's.
    #[cold]
    pub fn report(&mut self, incident: Incident) {
        if Subject::at(&incident.device, None).account.contains('@') {
            self.out.push(Output::Incident(Box::new(incident)));
        }
    }

    /// Reports the end of a session, or of its connection, for a reason of [`Event::SessionEnded`](super::Event).
    pub fn report_end(&mut self, session: &str, reason: &str) {
        if let Some(cause) = Cause::of_session_end(reason) {
            self.report(Incident::new(IncidentKind::Disconnect, cause).of(session));
        }
    }

    pub(super) fn report_loss(&mut self, loss: Loss, address: &str, messages: u64) {
        let incident = Incident::new(IncidentKind::Loss, loss.into());
        self.report(Incident {
            count: messages,
            ..incident.of(address).with_detail(loss.bound())
        });
    }

    /// Reports what access rules refuse. A message concerns both its sender and its recipient.
    pub(super) fn report_denial(&mut self, subject: &Subject<'_>, attempt: Attempt<'_>, verdict: Verdict) {
        let rule = verdict.clause();
        let (kind, cause) = match (attempt, attempt.action()) {
            (Attempt::Message(to), _) => {
                let incident = |kind| Incident::new(kind, Cause::DeniedMessage);
                let (to_whom, from_whom) = (format!("to {}", to.account), format!("from {}", subject.account));
                let refusal = incident(IncidentKind::Refusal).with_detail(&format!("{to_whom}: {rule}"));
                let loss = incident(IncidentKind::Loss).with_detail(&format!("{from_whom}: {rule}"));
                self.report(refusal.of(&subject.address()));
                return self.report(loss.of(&to.address()));
            }
            (Attempt::Filter(_), _) => (IncidentKind::Refusal, Cause::DeniedSubscribe),
            (_, Action::Subscribe) => (IncidentKind::Loss, Cause::DeniedDelivery),
            (_, Action::Retain) if verdict != Verdict::Unmatched(Action::Publish) => {
                (IncidentKind::Refusal, Cause::DeniedRetain)
            }
            _ => (IncidentKind::Refusal, Cause::DeniedPublish),
        };
        let incident = Incident::new(kind, cause).of(&subject.address());
        self.report(incident.about(attempt.target()).with_detail(&rule));
    }
}
