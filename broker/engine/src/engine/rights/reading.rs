//! The decision whether an account may read.

use super::content::{Age, Audience, Content};
use super::denial::{Denial, NodeDenial};
use super::facts::Facts;
use super::party::Party;
use super::permit::{Permit, ReadPermit};
use crate::policy::{Action, Attempt, Holder, Label};

/// A question to a single mechanism, for a caller that refuses early, shortens a list or explains. The answer is no
/// permit, so nothing can be delivered with it.
#[derive(Clone, Copy)]
pub enum ReadCheck<'a> {
    /// Whether access rules allow this qualified topic.
    Topic(&'a str),
    /// Whether they allow any topic that matches this qualified filter.
    Filter(&'a str),
    /// Whether the reader belongs to this audience.
    Audience(Audience<'a>),
    /// Whether a value of this age is not hidden by a change of its thing's owner.
    Age(Age<'a>),
    /// Whether the reader is cleared for this security label.
    Label(Option<&'a Label>),
    /// Whether the reader, a thing, takes a command. It has the publisher if the thing's owner does not allow that.
    UnwantedCommandOf(Option<&'a str>),
}

/// Decides whether a party may read an object with this content.
///
/// # Errors
/// The first mechanism that refuses.
#[inline]
pub fn may_read<'a, O>(
    facts: &Facts<'_>,
    reader: &Party<'a, '_>,
    object: O,
    content: &Content<'_>,
) -> Result<ReadPermit<'a, O>, Denial> {
    decide(facts, reader, content).map(|()| Permit::new(reader.address, object))
}

/// Asks one of the mechanisms of [`may_read`]. A party that the access lists bar fails every check.
///
/// # Errors
/// Its denial.
#[inline]
pub fn check_read(facts: &Facts<'_>, reader: &Party<'_, '_>, check: ReadCheck<'_>) -> Result<(), Denial> {
    if facts.may_separate(reader) {
        facts.check_bars(reader)?;
    }
    match check {
        ReadCheck::Topic(topic) => facts.check_rules(reader, Attempt::Topic(Action::Subscribe, topic)),
        ReadCheck::Filter(filter) => facts.check_rules(reader, Attempt::Filter(filter)),
        ReadCheck::Audience(audience) => check_audience(facts, reader, audience),
        ReadCheck::Age(age) if is_of_former_owner(facts, reader, age) => Err(Denial::FormerOwner),
        ReadCheck::Label(Some(label)) => check_label(facts, reader, label),
        ReadCheck::UnwantedCommandOf(Some(publisher)) => Err(Denial::Command(Some(publisher.into()))),
        ReadCheck::Age(_) | ReadCheck::Label(None) | ReadCheck::UnwantedCommandOf(None) => Ok(()),
    }
}

fn decide(facts: &Facts<'_>, reader: &Party<'_, '_>, content: &Content<'_>) -> Result<(), Denial> {
    if facts.may_separate(reader) {
        check_lists(facts, reader, content)?;
    }
    if !matches!(content.audience, Audience::All) {
        check_audience(facts, reader, content.audience)?;
    }
    if !content.standing.is_empty() {
        check_standing(facts, reader, content.standing)?;
    }
    if let Some(topic) = content.topic {
        facts.check_rules(reader, Attempt::Topic(Action::Subscribe, topic))?;
    }
    for topic in content.revealed_topics {
        facts.check_rules(reader, Attempt::Topic(Action::Subscribe, topic))?;
    }
    if !matches!(content.age, Age::Live) && is_of_former_owner(facts, reader, content.age) {
        return Err(Denial::FormerOwner);
    }
    if let Some(label) = content.label {
        check_label(facts, reader, label)?;
    }
    match content.unwanted_command_of {
        Some(publisher) => Err(Denial::Command(publisher.map(Into::into))),
        None => Ok(()),
    }
}

fn check_lists(facts: &Facts<'_>, reader: &Party<'_, '_>, content: &Content<'_>) -> Result<(), Denial> {
    if content.is_signal {
        return content
            .sender
            .map_or(Ok(()), |sender| facts.check_isolation(reader, sender));
    }
    facts.check_bars(reader)?;
    content
        .sender
        .map_or(Ok(()), |sender| facts.check_contact(reader, sender))
}

fn check_label(facts: &Facts<'_>, reader: &Party<'_, '_>, label: &Label) -> Result<(), Denial> {
    if !reader.is_operator(facts.config) {
        reader.as_subject(|reader| label.check(Holder::Recipient, reader))?;
    }
    Ok(())
}

#[cold]
fn check_standing(facts: &Facts<'_>, reader: &Party<'_, '_>, marks: &[u32]) -> Result<(), Denial> {
    match reader.as_subject(|reader| facts.config.policies.keeps_standing(reader, marks)) {
        true => Ok(()),
        false => Err(Denial::Withdrawn(
            "the session lacks the standing by which the shadow's message was addressed to it",
        )),
    }
}

fn check_audience(facts: &Facts<'_>, reader: &Party<'_, '_>, audience: Audience<'_>) -> Result<(), Denial> {
    let (config, policies) = (facts.config, &facts.config.policies);
    let has_rules = || policies.rules_of(reader.domain()).is_some();
    let (is_admitted, denial) = match audience {
        Audience::All => return Ok(()),
        Audience::Node(standing) => return Ok(standing.check_reading()?),
        Audience::Accounts(accounts) => (accounts.contains(reader.address, config), NodeDenial::Unlisted.into()),
        Audience::Remaining(accounts) => (
            accounts.contains(reader.address, config),
            Denial::Withdrawn(
                "the topic has stopped admitting it while the message waited: its node has changed, or an office or all rules have ended",
            ),
        ),
        Audience::RecipientsOf(sender) => return facts.check_waiting_message(sender, reader),
        Audience::ClosedRecord { is_private, is_own } => {
            let is_opened = !is_private && has_rules() && !policies.is_provisional(reader.domain());
            (
                is_opened || is_own || reader.administers(config),
                NodeDenial::Unlisted.into(),
            )
        }
        Audience::Administrators(topic) if has_rules() && !topic.is_empty() => {
            return Facts::without_rows(config).check_rules(reader, Attempt::Topic(Action::Subscribe, topic));
        }
        Audience::Administrators(_) => (reader.administers(config), Denial::NoAdministrator),
        Audience::Office(service) => (
            reader.jid().is_some_and(|jid| config.administers(&jid, service)),
            Denial::NoAdministrator,
        ),
        Audience::Owner(allows) => (allows, Denial::Owner),
    };
    if is_admitted { Ok(()) } else { Err(denial) }
}

/// Whether a value is from before the owner of the thing that its topic names, and only that owner's right lets the
/// party read the topic.
fn is_of_former_owner(facts: &Facts<'_>, reader: &Party<'_, '_>, age: Age<'_>) -> bool {
    let owned_since = |topic| facts.config.latest_claim(topic, |it| facts.owners()?.owned_since(it));
    let announced = |topic| {
        facts
            .config
            .latest_claim(topic, |it| facts.owners()?.announced_since(it))
    };
    let topic = match age {
        Age::Undated(topic, at) => match announced(topic) {
            Some(since) if since <= at => return false,
            // Without a copy no owner gives the right, but a contract may.
            None if facts
                .check_rules(reader, Attempt::Topic(Action::Subscribe, topic))
                .is_ok() =>
            {
                return false;
            }
            _ => topic,
        },
        Age::LastItem(topic, at) if announced(topic).is_none_or(|since| since <= at) => return false,
        Age::Former(topic) | Age::LastItem(topic, _) => topic,
        // Such a reader must not make the shard ask for a copy.
        Age::At(topic, _) if facts.needs.is_some() && facts.reads_whoever_owns(reader, topic) => return false,
        Age::At(topic, at) if facts.config.policies.name_things() && !reader.is_operator(facts.config) => {
            if owned_since(topic).is_none_or(|since| since <= at) {
                return false;
            }
            topic
        }
        Age::At(..) | Age::Live => return false,
    };
    !facts.reads_whoever_owns(reader, topic)
}
