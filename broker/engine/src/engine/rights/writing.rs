//! The decision whether an account may write or command.

use super::accounts::Accounts;
use super::denial::{Denial, NodeDenial};
use super::facts::Facts;
use super::nodes::Standing;
use super::party::Party;
use super::permit::{Permit, WritePermit};
use crate::config::Config;
use crate::devices::events::is_event_topic;
use crate::link::mqtt::CERTIFICATES;
use crate::policy::{Action, Attempt, Holder, Label, Level};
use heronry_xmpp::jid::Jid;

/// Where a party writes, with what the asking shard knows of that place.
#[derive(Clone, Copy)]
pub enum Target<'a> {
    /// A publish to a qualified topic, in the shard that has the publisher's identity. The action is `Publish`, or
    /// `Retain` if it sets or deletes the retained value.
    Topic(Action, &'a str, Option<&'a Label>),
    /// Anything else for which access rules have an action at a qualified topic, such as managing its node.
    Action(Action, &'a str),
    /// A publish to a node of this shard.
    Node(Standing),
    /// The same, by the publishers that the node has named.
    Publishers(&'a Accounts),
    /// A publish that makes its node; the flag says whether the party may create one.
    NewNode(bool),
    /// A publish that is no request of an MQTT client to the things service; the flag says whether its topic is for
    /// those, as that of a thing's shadow is.
    TopicOfThings(bool),
    /// A place that keeps or passes on a copy, and takes labels up to a level: a node, a collection, a shadow or a twin.
    Copy(Option<&'a Label>, &'a Level),
    /// A stanza in its sender's shard, with its recipient, and its label by the catalogue of each domain.
    Leaving(Option<&'a Jid>, &'a [Label]),
    /// A stanza in its recipient's shard.
    Arriving {
        /// The recipient.
        to: &'a Party<'a, 'a>,
        /// The stanza's security label.
        label: Option<&'a Label>,
        /// It is a 1:1 message, and neither an error nor a receipt.
        is_message: bool,
    },
    /// A command for the thing at this address; the flag says whether its owner's rules or contracts allow it.
    Thing(&'a Jid, bool),
}

/// Decides whether a party may write an object to a target.
///
/// # Errors
/// The first mechanism that refuses.
#[inline]
pub fn may_write<'a, O>(
    facts: &Facts<'_>,
    writer: &Party<'a, '_>,
    object: O,
    target: &Target<'_>,
) -> Result<WritePermit<'a, O>, Denial> {
    decide(facts, writer, target).map(|()| Permit::new(writer.address, object))
}

/// What the broker keeps at a topic as clients write it, if no client may publish there.
pub fn reserved_for_broker(config: &Config, topic: &str) -> Option<Denial> {
    match topic {
        _ if is_event_topic(topic) => Some(Denial::Reserved("only the broker writes below $events/")),
        _ if config.retains_births && topic.starts_with(CERTIFICATES) => {
            Some(Denial::Reserved("the broker retains Sparkplug births here"))
        }
        _ => None,
    }
}

fn decide(facts: &Facts<'_>, writer: &Party<'_, '_>, target: &Target<'_>) -> Result<(), Denial> {
    let config = facts.config;
    let unless = |is_allowed, denial| if is_allowed { Ok(()) } else { Err(denial) };
    match *target {
        Target::Topic(action, topic, label) => {
            facts.check_bars(writer)?;
            let service_bytes = memchr::memchr(b'/', topic.as_bytes()).map_or(0, |at| at + 1);
            reserved_for_broker(config, &topic[service_bytes..]).map_or(Ok(()), Err)?;
            facts.check_rules(writer, Attempt::Topic(action, topic))?;
            label.map_or(Ok(()), |label| check_clearance(writer, label, Holder::Sender))
        }
        Target::Action(action, topic) => facts.check_rules(writer, Attempt::Topic(action, topic)),
        Target::Node(standing) => Ok(standing.check_publishing()?),
        Target::Publishers(accounts) => unless(
            accounts.contains(writer.address, config),
            NodeDenial::NoPublisher.into(),
        ),
        Target::NewNode(may_create) => unless(may_create, NodeDenial::NoCreator.into()),
        Target::TopicOfThings(is_of_things) => unless(
            !is_of_things,
            Denial::Reserved("this topic belongs to the things service, which takes only the requests of MQTT clients"),
        ),
        Target::Copy(label, highest) => {
            let check = |label: &Label| label.catalogue.check(&label.level, Holder::Node, highest);
            Ok(label.map_or(Ok(()), check)?)
        }
        Target::Leaving(to, labels) => {
            if facts.may_separate(writer) {
                facts.check_bars(writer)?;
                to.map_or(Ok(()), |to| facts.check_contact(writer, to))?;
            }
            labels.iter().try_for_each(|label| {
                check_clearance(writer, label, Holder::Sender)?;
                Ok(to.map_or(Ok(()), |to| label.check_destination(to, config))?)
            })
        }
        Target::Arriving { to, label, is_message } => {
            label.map_or(Ok(()), |label| check_clearance(to, label, Holder::Recipient))?;
            if is_message {
                to.as_subject(|to| facts.check_rules(writer, Attempt::Message(*to)))?;
            }
            if !facts.may_separate(to) {
                return Ok(());
            }
            let from = writer.jid().ok_or(Denial::Unreadable)?;
            if !to.jid().is_some_and(|to| config.is_account(&to)) {
                // A room still has to learn that an occupant which is barred by now has left.
                return facts.check_isolation(to, &from);
            }
            // A block comes last, so that no other refusal shows the sender whether there is one.
            facts.check_contact(to, &from).map_err(|denial| match denial {
                Denial::Blocking => Denial::Blocked,
                other => other,
            })
        }
        Target::Thing(thing, is_allowed) => {
            facts.check_bars(writer)?;
            facts.check_isolation(writer, thing)?;
            unless(is_allowed, Denial::Owner)
        }
    }
}

fn check_clearance(party: &Party<'_, '_>, label: &Label, holder: Holder) -> Result<(), Denial> {
    Ok(party.as_subject(|subject| label.check(holder, subject))?)
}
