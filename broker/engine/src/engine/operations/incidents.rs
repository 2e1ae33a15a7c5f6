//! Incidents of devices that a shard knows of: what access rules refuse, what is lost or not delivered, and why it ends a session.

use crate::devices::{Cause, Incident, IncidentKind};
use crate::engine::{Engine, Io, Loss, Output};
use crate::policy::{Action, Attempt, Subject, Verdict};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

impl Engine {
    /// Reports to both ends that a stanza does not reach an address of this shard. `why` adds to the cause, or is empty.
    ///
    /// The operators of another domain learn no more than the sender: that its request has been refused.
    #[cold]
    pub fn report_undelivered(&self, stanza: &Stanza, to: &Jid, (cause, why): (Cause, &str), io: &mut Io<'_>) {
        let Some(from) = stanza.from.as_ref().filter(|_| !stanza.kind.is_error()) else {
            return;
        };
        let what = match stanza.payload().filter(|_| stanza.kind.is_iq()) {
            Some(payload) => format!("request `{}`", payload.name),
            None => stanza.kind.name().to_owned(),
        };
        let incident = |kind, cause, end: String, why: &str| {
            let separator = if why.is_empty() { "" } else { ": " };
            Incident::new(kind, cause).with_detail(&format!("{what} {end}{separator}{why}"))
        };
        // An account with a session needs no row to be read, which a routine step must not do.
        let exists =
            !self.sessions.of_account_if_awake(to.bare_str()).is_empty() || self.account_exists(&to.to_bare(), io);
        if exists {
            let loss = incident(IncidentKind::Loss, cause, format!("from {}", from.bare_str()), why);
            io.report(loss.of(to.as_str()).sent_by(from.bare_str()));
        }
        let (cause, why) = match (from.domain() == to.domain(), exists) {
            (true, true) => (cause, why),
            (true, false) => (Cause::NoRecipient, "there is no such account"),
            (false, _) if stanza.kind.is_request() && self.config.is_account(from) => (Cause::Undeliverable, ""),
            (false, _) => return,
        };
        let refusal = incident(IncidentKind::Refusal, cause, format!("to {to}"), why);
        io.report(refusal.of(from.as_str()).sent_to(to.bare_str()));
    }

    /// Reports lost messages with the bound that was reached, and its value if that is configured.
    pub(crate) fn report_loss(&self, (loss, bound): (Loss, &str), address: &str, messages: u64, io: &mut Io<'_>) {
        let limits = &self.config.limits;
        let value = match loss {
            Loss::MqttQueueFull => format!(": {} bytes", limits.mqtt.queue_bytes_max),
            Loss::StoreFull => format!(
                ": {} messages, {} bytes",
                limits.stored_messages_max, limits.stored_bytes_max
            ),
            _ => String::new(),
        };
        let incident = Incident::new(IncidentKind::Loss, loss.into()).of(address);
        io.report(Incident {
            count: messages,
            ..incident.with_detail(&format!("{bound}{value}"))
        });
    }
}

impl Io<'_> {
    /// Puts out an incident, unless its address is no account's.
    #[cold]
    pub fn report(&mut self, incident: Incident) {
        if Subject::at(&incident.device, None).account.contains('@') {
            self.out.push(Output::Incident(Box::new(incident)));
        }
    }

    /// Reports the end of a session, or of its connection, for a reason of [`Event::SessionEnded`](crate::engine::Event).
    pub fn report_end(&mut self, session: &str, reason: &str) {
        if let Some(cause) = Cause::of_session_end(reason) {
            self.report(Incident::new(IncidentKind::Disconnect, cause).of(session));
        }
    }

    /// Reports what access rules refuse. A message concerns both its sender and its recipient.
    pub(crate) fn report_denial(&mut self, subject: &Subject<'_>, attempt: Attempt<'_>, verdict: Verdict) {
        let rule = verdict.clause();
        let (kind, cause) = match (attempt, attempt.action()) {
            (Attempt::Message(to), _) => {
                let incident = |kind| Incident::new(kind, Cause::DeniedMessage);
                let (to_whom, from_whom) = (format!("to {}", to.account), format!("from {}", subject.account));
                let refusal = incident(IncidentKind::Refusal).with_detail(&format!("{to_whom}: {rule}"));
                let loss = incident(IncidentKind::Loss).with_detail(&format!("{from_whom}: {rule}"));
                self.report(refusal.of(&subject.address()).sent_to(to.account));
                return self.report(loss.of(&to.address()).sent_by(subject.account));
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
