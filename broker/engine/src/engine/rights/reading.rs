//! The decision whether an account may read.

use super::accounts::Accounts;
use super::denial::{Denial, NodeDenial};
use super::facts::Facts;
use super::nodes::Standing;
use super::party::Party;
use super::permit::{Permit, ReadPermit};
use crate::config::Config;
use crate::policy::{Action, Attempt, Holder, Label};
use heronry_xmpp::jid::Jid;

/// What is known of something that is read. The default is open to all that are not barred.
#[derive(Clone, Copy, Default)]
pub struct Content<'a> {
    /// The qualified topic that it is of, or the bare JID that it is from, for the record of a denial.
    pub source: &'a str,
    /// The address that it comes from, which its reader may block or be isolated from.
    pub sender: Option<&'a Jid>,
    /// It only keeps a protocol going, as an error or an answer does, so no list stops it at its reader.
    pub is_signal: bool,
    /// Those whom its node or its thing admits.
    pub audience: Audience<'a>,
    /// The [marks](crate::policy::Policies::reading_marks) of the standing by which its thing has admitted the reader.
    pub standing: &'a [u32],
    /// The qualified topics whose names or values it has.
    pub topics: &'a [&'a str],
    /// The qualified filter, if it is all that a subscription could ever get.
    pub filter: Option<&'a str>,
    /// Whether it may be from before a thing's present owner.
    pub age: Age<'a>,
    /// Its security label.
    pub label: Option<&'a Label>,
    /// Its reader is a thing that takes it for a command, and whose owner does not let its publisher give one. The inner
    /// `None` is the unknown publisher of a retained value.
    pub unwanted_command_of: Option<Option<&'a str>>,
}

impl<'a> Content<'a> {
    /// That of these qualified topics, of which nothing else is known.
    pub fn of(topics: &'a [&'a str]) -> Self {
        Self {
            topics,
            ..Self::default()
        }
    }
}

/// Those whom the node or the thing that has some content admits.
#[derive(Clone, Copy, Default)]
pub enum Audience<'a> {
    /// All, or it has decided before.
    #[default]
    All,
    /// The node is in this shard.
    Node(Standing),
    /// The node has named them.
    Accounts(&'a Accounts),
    /// It has waited in a queue, and its node admits only these by now.
    Remaining(&'a Accounts),
    /// It is a 1:1 message from this address that has waited in a queue: those to whom access rules let that write.
    RecipientsOf(&'a Jid),
    /// It is the record of a topic that was not open to all. Its publisher and administrators read it, and under access
    /// rules all others too, unless the node had an access model of its own.
    ClosedRecord {
        /// The node had an access model of its own.
        is_private: bool,
        /// The reader has published it.
        is_own: bool,
    },
    /// The administrators of the reader's domain; where that has rules, those whom they allow this qualified topic.
    Administrators(&'a str),
    /// The administrators of the service at this domain, whose node or room admits the reader only as one of them.
    Office(&'a str),
    /// The thing's owner, and those whom its rules or contracts allow; the flag says whether the reader is one.
    Owner(bool),
}

impl<'a> Audience<'a> {
    /// That of a message from this address that has waited in a queue. Access rules about messages have no say in those of
    /// services, and of the nodes of an account.
    pub fn of_waiting_message(sender: &'a Jid, config: &Config) -> Self {
        let is_of_client = || (!sender.is_bare() && config.is_account(sender)) || config.is_remote(sender);
        match config.policies.have_rules() && is_of_client() {
            true => Self::RecipientsOf(sender),
            false => Self::All,
        }
    }
}

/// When a value of a qualified topic was published, as far as the owners of a thing are concerned.
#[derive(Clone, Copy, Default)]
pub enum Age<'a> {
    /// Just now.
    #[default]
    Live,
    /// At this stamp.
    At(&'a str, u64),
    /// Before the present owner's claim, as the topic's shard has found.
    Former(&'a str),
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
    for topic in content.topics {
        facts.check_rules(reader, Attempt::Topic(Action::Subscribe, topic))?;
    }
    if let Some(filter) = content.filter {
        facts.check_rules(reader, Attempt::Filter(filter))?;
    }
    if !matches!(content.age, Age::Live) && is_of_former_owner(facts, reader, content.age) {
        return Err(Denial::FormerOwner);
    }
    if let Some(label) = content.label.filter(|_| !reader.is_operator(facts.config)) {
        reader.as_subject(|reader| label.check(Holder::Recipient, reader))?;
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
    let topic = match age {
        Age::Former(topic) => topic,
        Age::At(topic, at) if facts.config.policies.name_things() && !reader.is_operator(facts.config) => {
            let since = |owners| facts.config.owned_since(&owners, topic);
            if facts.owners().and_then(since).is_none_or(|since| since <= at) {
                return false;
            }
            topic
        }
        Age::At(..) | Age::Live => return false,
    };
    !facts.reads_whoever_owns(reader, topic)
}
