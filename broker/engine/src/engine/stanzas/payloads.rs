//! Invalid payloads in a step of the shard: each is counted, reported as an incident and traced.

use crate::devices::{Cause, Incident, IncidentKind};
use crate::engine::{Engine, Event, Io, Output};
use crate::link::mqtt::Message;
use crate::policy::InvalidPayload;
use crate::topic_index::unqualified;

impl Engine {
    /// Whether any payload may have to be checked, for a format in force or for a dry run. It costs nothing.
    #[inline]
    pub fn checks_payloads(&self) -> bool {
        self.config.policies.have_formats() || self.has_dry_runs()
    }

    /// Whether a qualified topic refuses the payload of a client's message. An invalid one is recorded in any case, and
    /// dry runs count one that is taken.
    #[inline]
    pub fn refuses_payload(&self, client: &str, topic: &str, message: &Message, io: &mut Io<'_>) -> bool {
        if !self.checks_payloads() {
            return false;
        }
        let invalid = self.config.invalid_payload(topic, &message.payload, message.retain);
        let is_refused = invalid
            .inspect(|invalid| self.record_invalid(client, topic, invalid, io))
            .is_some_and(|invalid| invalid.is_refused);
        if !is_refused {
            self.count_payload_in_dry_runs(client, topic, &message.payload, message.retain);
        }
        is_refused
    }

    /// Records that an address has published an invalid payload to a qualified topic.
    #[cold]
    pub fn record_invalid(&self, publisher: &str, topic: &str, invalid: &InvalidPayload, io: &mut Io<'_>) {
        let (kind, outcome) = match invalid.is_refused {
            true => (IncidentKind::Refusal, "refused"),
            false => (IncidentKind::Warning, "accepted"),
        };
        let reason = invalid.reason.to_string();
        io.out.push(Output::Count(Event::InvalidPayload(outcome)));
        let incident = Incident::new(kind, Cause::InvalidPayload).of(publisher);
        io.report(incident.about(unqualified(topic)).with_detail(&reason));
        for trace in &self.traces {
            trace.objects("payload", publisher, topic, &format!("{outcome} ({reason})"));
        }
    }
}
