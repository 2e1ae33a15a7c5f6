//! The decisions in a step of the shard: a denial is counted, reported as an incident and traced, and a refused label is
//! audited.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use super::denial::RuleDenial;
use super::{Content, Denial, Party, ReadCheck, ReadPermit, Target, WritePermit, check_read, may_read, may_write};
use crate::devices::{Cause, Incident, IncidentKind};
use crate::engine::{Act, Activity, Audit, Engine, Event, Io, Output, RefusalReason};
use crate::policy::{Action, Holder, LabelDenial, Subject};
use crate::topic_index::unqualified;
use heronry_xmpp::jid::{BareJid, Jid};

/// The time in which a repeated refusal is audited once.
const AUDIT_PERIOD: Duration = Duration::from_secs(60);

/// Lines of the audit log from one shard in that time. Beyond: a refusal is only counted and reported.
const AUDITED_MAX: usize = 1024;

/// When the present period began, and the senders and subjects of its lines in the audit log.
#[derive(Debug, Default)]
pub(crate) struct Audited(RefCell<(Duration, BTreeSet<(String, String)>)>);

/// What a question about reading leaves behind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Asking {
    /// A denial is recorded, and dry runs count the attempt.
    First,
    /// The content leaves a queue: a denial is recorded.
    Again,
    /// Nothing, as another question follows.
    Ahead,
}

impl Engine {
    /// [`may_read`] with the facts of this step.
    ///
    /// # Errors
    /// The denial, which is recorded as `asking` says.
    #[inline]
    pub fn may_read<'a, O>(
        &self,
        reader: &Party<'a, '_>,
        object: O,
        content: &Content<'_>,
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'a, O>, Denial> {
        let mut facts = self.facts(io);
        facts.is_tried = asking == Asking::First;
        let decision = may_read(&facts, reader, object, content);
        if let Err(denial) = &decision
            && asking != Asking::Ahead
        {
            self.record_withheld(reader, content.source, denial, io);
        }
        decision
    }

    /// [`check_read`] with the facts of this step. `topic` is the qualified topic or filter that it is about.
    ///
    /// # Errors
    /// The denial, which is recorded as `asking` says.
    pub fn check_read(
        &self,
        reader: &Party<'_, '_>,
        (topic, check): (&str, ReadCheck<'_>),
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<(), Denial> {
        let mut facts = self.facts(io);
        facts.is_tried = asking == Asking::First;
        let decision = check_read(&facts, reader, check);
        if let Err(denial) = &decision
            && asking != Asking::Ahead
        {
            self.record_withheld(reader, topic, denial, io);
        }
        decision
    }

    /// [`may_write`] with the facts of this step. Dry runs count the attempt. `place` is the qualified topic or the bare
    /// JID that is written to.
    ///
    /// # Errors
    /// The denial, which is recorded.
    #[inline]
    pub fn may_write<'a, O>(
        &self,
        writer: &Party<'a, '_>,
        object: O,
        (place, target): (&str, &Target<'_>),
        io: &mut Io<'_>,
    ) -> Result<WritePermit<'a, O>, Denial> {
        let mut facts = self.facts(io);
        facts.is_tried = true;
        let decision = may_write(&facts, writer, object, target);
        if let Err(denial) = &decision {
            self.record_refused(writer, place, denial, io);
        }
        decision
    }

    /// Whether a publish to a qualified topic is a command that a thing of this shard would not get. That is recorded.
    pub fn refuses_command(&self, thing: &BareJid, publisher: &BareJid, topic: &str, io: &mut Io<'_>) -> bool {
        let denial = (self.services.command_denial)(self, thing.clone(), publisher, unqualified(topic), io);
        let thing = Party::named(thing.as_str(), None);
        denial
            .inspect(|denial| self.record_withheld(&thing, topic, denial, io))
            .is_some()
    }

    /// Records that a party may not write to a qualified topic or a bare JID. The caller reports a block, which
    /// also stops presence.
    #[cold]
    pub fn record_refused(&self, writer: &Party<'_, '_>, place: &str, denial: &Denial, io: &mut Io<'_>) {
        let reason = match denial {
            Denial::Rule(denial) => return self.record_rule(writer, denial, io),
            Denial::Label(denial) => return self.record_label(writer.address, place, denial, io),
            Denial::Barred => RefusalReason::AccessList,
            Denial::Isolated => RefusalReason::Isolation,
            Denial::Reserved(_) | Denial::Command(_) => RefusalReason::MqttPublish,
            _ => return,
        };
        io.count_refusal(reason);
        let incident = incident(
            IncidentKind::Refusal,
            Cause::NotAuthorized,
            ("to", place),
            denial.clause(),
        );
        io.report(incident.of(writer.address));
    }

    /// Records what is kept from a reader. What it was never meant to get is no loss.
    #[cold]
    fn record_withheld(&self, reader: &Party<'_, '_>, source: &str, denial: &Denial, io: &mut Io<'_>) {
        let (kind, cause) = match denial {
            Denial::Rule(denial) => return self.record_rule(reader, denial, io),
            Denial::Label(_) => {
                io.count_refusal(RefusalReason::LabelWithheld);
                for trace in &self.traces {
                    trace.objects(
                        "label",
                        reader.address,
                        source,
                        &format!("withheld ({})", denial.clause()),
                    );
                }
                (IncidentKind::Loss, Cause::DeniedLabel)
            }
            Denial::Withdrawn(_) => {
                io.count_refusal(RefusalReason::RightWithdrawn);
                (IncidentKind::Loss, Cause::NotAuthorized)
            }
            Denial::Command(_) => {
                io.out.push(Output::Count(Event::Things(Activity::Profile("withheld"))));
                (IncidentKind::Refusal, Cause::DeniedCommand)
            }
            _ => return,
        };
        let incident = incident(kind, cause, ("from", source), denial.clause()).of(reader.address);
        io.report(match denial {
            Denial::Command(Some(publisher)) => incident.sent_by(Subject::at(publisher, None).account),
            _ => incident,
        });
    }

    fn record_rule(&self, party: &Party<'_, '_>, denial: &RuleDenial, io: &mut Io<'_>) {
        let attempt = denial.attempt();
        io.count_refusal(match attempt.action() {
            Action::Publish => RefusalReason::RulePublish,
            Action::Retain => RefusalReason::RuleRetain,
            Action::Subscribe => RefusalReason::RuleSubscribe,
            Action::Message | Action::Request => RefusalReason::RuleMessage,
        });
        party.as_subject(|subject| {
            io.report_denial(subject, attempt, denial.verdict);
            for trace in &self.traces {
                trace.rules_refuse(subject, attempt, denial.verdict);
            }
        });
    }

    fn record_label(&self, from: &str, to: &str, denial: &LabelDenial, io: &mut Io<'_>) {
        io.count_refusal(match denial.holder {
            None => RefusalReason::LabelUnknown,
            Some(Holder::Sender) => RefusalReason::LabelSender,
            Some(Holder::Recipient) => RefusalReason::LabelRecipient,
            Some(Holder::Node) => RefusalReason::LabelTopic,
        });
        let incident = |kind, other| incident(kind, Cause::DeniedLabel, other, denial.whole_clause());
        io.report(incident(IncidentKind::Refusal, ("to", to)).of(from));
        if denial.holder == Some(Holder::Recipient) && !to.contains('/') {
            io.report(incident(IncidentKind::Loss, ("from", Subject::at(from, None).account)).of(to));
        }
        for trace in &self.traces {
            trace.objects("label", from, to, &format!("refused ({})", denial.whole_clause()));
        }
        let subject = format!("{} to {to}", denial.label);
        if self.labels_audited.is_new(from, &subject, io.elapsed)
            && let Ok(actor) = Jid::parse(from)
        {
            let (act, subject) = (Act::RefuseLabel, subject.into());
            io.out.push(Output::Audit(Box::new(Audit { actor, act, subject })));
        }
    }
}

/// An incident about a qualified topic, or about a message `to` or `from` a bare JID.
fn incident(kind: IncidentKind, cause: Cause, (direction, other): (&str, &str), clause: String) -> Incident {
    let incident = Incident::new(kind, cause);
    match other.split_once('/') {
        Some((_, topic)) => incident.about(topic).with_detail(&clause),
        None if direction == "to" => incident.with_detail(&format!("to {other}: {clause}")).sent_to(other),
        None => incident.with_detail(&format!("from {other}: {clause}")).sent_by(other),
    }
}

impl Audited {
    /// Notes a line, and returns whether it is to be written.
    fn is_new(&self, from: &str, subject: &str, now: Duration) -> bool {
        let (began, lines) = &mut *self.0.borrow_mut();
        if now >= *began + AUDIT_PERIOD {
            (*began, *lines) = (now, BTreeSet::new());
        }
        let account = Subject::at(from, None).account;
        lines.len() < AUDITED_MAX && lines.insert((account.to_owned(), Incident::shortened(subject).to_owned()))
    }
}
