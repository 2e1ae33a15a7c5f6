//! Security labels in a shard (`docs/decisions/0050-security-labels.md`): the check of what a session sends, the last
//! check of what it gets, and the records of refusals.
//!
//! Callers ask [`have_labels`](crate::policy::Policies::have_labels) first, which is all that a broker without labels pays.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::session::Receipt;
use super::{Act, Audit, Config, Engine, Io, Output, RefusalReason, SessionIndex, Transaction};
use crate::devices::{Cause, Incident, IncidentKind};
use crate::identity::Identity;
use crate::link::Origin;
use crate::link::mqtt::Message;
use crate::policy::{Action, Holder, Label, LabelDenial, Question, Subject};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::security_labels::{SecurityLabel, is_label};

/// The time in which a repeated refusal is audited once.
const AUDIT_PERIOD: Duration = Duration::from_secs(60);

/// Lines of the audit log from one shard in that time. Beyond: a refusal is only counted and reported.
const AUDITED_MAX: usize = 1024;

/// When the present period began, and the senders and subjects of its lines in the audit log.
#[derive(Debug, Default)]
pub(super) struct Audited(RefCell<(Duration, BTreeSet<(String, String)>)>);

/// Checks the labels in a stanza that a session sends, by the catalogues of its sender and of its recipient. A message
/// then has the catalogue's own `<securitylabel/>`, so its marking says what is enforced.
///
/// # Errors
/// The refusal for the sender.
#[cold]
pub(super) fn admit(
    engine: &Engine,
    stanza: &mut Arc<Stanza>,
    identity: Option<&Identity>,
    io: &mut Io<'_>,
) -> Result<(), StanzaError> {
    let labels = SecurityLabel::all_in(stanza);
    let Some(from) = stanza.from.clone().filter(|_| !labels.is_empty()) else {
        return Ok(());
    };
    let (config, sender) = (&engine.config, Subject::at(from.as_str(), identity));
    let to = stanza.to.clone().unwrap_or_else(|| from.to_bare().into());
    for catalogue in [&from, &to]
        .into_iter()
        .filter_map(|jid| config.catalogue_at(jid.domain()))
    {
        let Some(level) = catalogue.highest(&labels) else { break };
        if stanza.kind.is_presence() || stanza.kind.is_error() {
            // XEP-0258 §5, §5.3.
            return Err(StanzaError::bad_request().with_text("presence and errors have no security label"));
        }
        let catalogue = Arc::clone(catalogue);
        let label = Label { catalogue, level };
        let checked = label.check(Holder::Sender, &sender);
        if let Err(denial) = checked.and_then(|()| label.check_destination(&to, config)) {
            refuse(engine, from.as_str(), to.bare_str(), &denial, io);
            return Err(denial.error());
        }
        if stanza.kind.is_message() && from.domain() == label.catalogue.domain() {
            *stanza = Arc::new(stanza.without(is_label).with_appended(&label.to_element()));
        }
    }
    Ok(())
}

/// Whether a reader is cleared for a label. What is kept from it is counted, reported and traced; `about` is its
/// qualified topic or its sender.
pub(crate) fn reaches(engine: &Engine, label: &Label, reader: &Subject<'_>, about: &str, io: &mut Io<'_>) -> bool {
    let Err(denial) = label.check(Holder::Recipient, reader) else {
        return true;
    };
    io.count_refusal(RefusalReason::LabelWithheld);
    let (reader, clause) = (reader.address(), denial.clause());
    io.report(incident(IncidentKind::Loss, "from", about, &clause).of(&reader));
    for trace in &engine.traces {
        trace.label_refuses(&reader, about, &format!("withheld ({clause})"));
    }
    false
}

/// As [`reaches`], for a message of MQTT or a record of a stream.
pub(crate) fn message_reaches(engine: &Engine, message: &Message, reader: &Subject<'_>, io: &mut Io<'_>) -> bool {
    Label::of_message(message, reader, &engine.config).is_none_or(|label| {
        let topic = [&engine.config.pubsub_label, ".", reader.domain(), "/", &message.topic].concat();
        reaches(engine, &label, reader, &topic, io)
    })
}

/// The error for a stanza that its reader is not cleared for.
#[cold]
pub(super) fn objection(
    engine: &Engine,
    stanza: &Stanza,
    reader: &Subject<'_>,
    io: &mut Io<'_>,
) -> Option<StanzaError> {
    let label = Label::of(stanza, Some(reader.domain()), &engine.config)?;
    let from = stanza.from.as_ref().map_or(reader.account, Jid::bare_str);
    if reaches(engine, &label, reader, from, io) {
        return None;
    }
    label
        .check(Holder::Recipient, reader)
        .err()
        .map(|denial| denial.error())
}

/// Keeps a stanza from a session that is not cleared for it, and returns whether it has. A sender that waits gets an
/// error, and so does a session that waits for this result.
#[cold]
pub(super) fn withholds(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (index, origin): (SessionIndex, Origin),
    stanza: &Stanza,
    awaited: Option<(Receipt, u64)>,
    io: &mut Io<'_>,
) -> bool {
    let Some(session) = engine.sessions.get(index) else {
        return false;
    };
    let reader = Subject::at(session.full.as_str(), session.identity.as_deref());
    let Some(error) = objection(engine, stanza, &reader, io) else {
        return false;
    };
    if let Some((receipt, _)) = awaited {
        transaction.reply(receipt, stanza.error(&error));
    }
    if stanza.kind == Kind::Iq(IqType::Result) {
        let mut refusal = stanza.with_payload(&error.to_element());
        refusal.kind = Kind::Iq(IqType::Error);
        engine.enqueue(transaction, index, origin, Arc::new(refusal), None, io);
    }
    true
}

/// Counts, reports, traces and audits the refusal of what a full JID has sent to a bare JID or a qualified topic.
#[cold]
pub(crate) fn refuse(engine: &Engine, from: &str, to: &str, denial: &LabelDenial, io: &mut Io<'_>) {
    io.count_refusal(match denial.holder {
        None => RefusalReason::LabelUnknown,
        Some(Holder::Sender) => RefusalReason::LabelSender,
        Some(Holder::Recipient) => RefusalReason::LabelRecipient,
        Some(Holder::Node) => RefusalReason::LabelTopic,
    });
    let clause = denial.clause();
    io.report(incident(IncidentKind::Refusal, "to", to, &clause).of(from));
    if denial.holder == Some(Holder::Recipient) && !to.contains('/') {
        let sender = Subject::at(from, None).account;
        io.report(incident(IncidentKind::Loss, "from", sender, &clause).of(to));
    }
    for trace in &engine.traces {
        trace.label_refuses(from, to, &format!("refused ({clause})"));
    }
    let subject = format!("{} to {to}", denial.label);
    if engine.labels_audited.is_new(from, &subject, io.elapsed)
        && let Ok(actor) = Jid::parse(from)
    {
        let (act, subject) = (Act::RefuseLabel, subject.into());
        io.out.push(Output::Audit(Box::new(Audit { actor, act, subject })));
    }
}

/// What the labels of a domain's policy have against the attempt in a question. Nothing is counted, and the settings of
/// a node itself are in another shard.
pub(super) fn explain(
    config: &Config,
    domain: &str,
    subject: &Subject<'_>,
    question: &Question,
) -> Option<LabelDenial> {
    let own = config
        .catalogue_at(subject.domain())
        .filter(|_| question.action() == Action::Message);
    let catalogue = own.or_else(|| config.catalogue_at(domain))?;
    let given = (!question.label.is_empty()).then(|| catalogue.level(&question.label));
    let check = |level, holder, subject| catalogue.check(level, holder, &catalogue.clearance(subject));
    let bounds = catalogue.bounds(Some(&*question.target).filter(|topic| !topic.contains(['+', '#'])));
    if question.action() == Action::Subscribe {
        return check(given.as_ref().or(bounds.default.as_ref())?, Holder::Recipient, subject).err();
    }
    if let Some(Err(denial)) = given.as_ref().map(|level| check(level, Holder::Sender, subject)) {
        return Some(denial);
    }
    let recipient = Subject::at(&question.target, question.recipient.as_ref());
    match question.action() {
        Action::Message => check(given.as_ref()?, Holder::Recipient, &recipient).err(),
        _ => bounds.admit(given.clone()).err(),
    }
}

/// An incident about a qualified topic, or about a message `to` or `from` a bare JID.
fn incident(kind: IncidentKind, direction: &str, other: &str, clause: &str) -> Incident {
    let incident = Incident::new(kind, Cause::DeniedLabel);
    match other.split_once('/') {
        Some((_, topic)) => incident.about(topic).with_detail(clause),
        None => incident.with_detail(&format!("{direction} {other}: {clause}")),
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
