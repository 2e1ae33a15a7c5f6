//! Topic aliases (§3.3.2.3.4), in both directions.
//!
//! An alias ends with its connection. Paho for Java 1.2.5 nevertheless resends a publish with only the alias of an earlier
//! connection, and has forgotten the topic by then. So a session that may be resumed is offered no aliases by default, and
//! such a publish is refused, since a guess could deliver it to another topic.

use std::collections::BTreeMap;

use heronry_mqtt::{Error, Property, Publish, Reason, Text};

use super::Limits;

/// The longest topic that is remembered, in bytes. Shards take no longer one.
const TOPIC_BYTES_MAX: usize = 1023;

/// What an alias adds to a packet at most, in bytes: the property, and one for each of two lengths.
pub(super) const OVERHEAD_BYTES: usize = 5;

/// The highest alias that is offered to a client or sent to it. Paho for Java 1.2.5 reads a higher one as negative.
pub(super) const HIGHEST: u16 = i16::MAX.cast_unsigned();

/// Whether a session that may be resumed is offered aliases. A client that takes `aliases_max` of ours has opted in.
pub(super) const fn are_for_resumable(aliases_max: u16, limits: &Limits) -> bool {
    aliases_max > 0 || limits.persistent_aliases
}

/// The aliases of one connection.
#[derive(Default)]
pub(super) struct Aliases {
    of_client: BTreeMap<u16, Binding>,
    ours: BTreeMap<Text, u16>,
}

/// What a client's alias stands for.
struct Binding {
    topic: String,
    /// It may have been set by a publish of another connection than the next ones that use it.
    is_doubtful: bool,
}

impl Aliases {
    /// Whether a resent publish with only this alias has a certain topic.
    pub(super) fn is_certain(&self, alias: u16) -> bool {
        self.of_client.get(&alias).is_some_and(|binding| !binding.is_doubtful)
    }

    /// Fills in an empty `topic`, or makes `alias` stand for it.
    pub(super) fn resolve(
        &mut self,
        alias: u16,
        topic: &mut String,
        is_doubtful: bool,
        aliases_max: u16,
    ) -> Result<(), Error> {
        if alias > aliases_max {
            return Err(Error::new(
                Reason::TOPIC_ALIAS_INVALID,
                "the topic alias is above the maximum",
            ));
        }
        if topic.len() > TOPIC_BYTES_MAX {
            return Err(Error::new(Reason::TOPIC_NAME_INVALID, "the topic is too long"));
        }
        if topic.is_empty() {
            let known = self.of_client.get(&alias);
            topic.clone_from(
                &known
                    .ok_or_else(|| Error::protocol("the topic alias is not set"))?
                    .topic,
            );
        } else {
            let topic = topic.clone();
            self.of_client.insert(alias, Binding { topic, is_doubtful });
        }
        Ok(())
    }

    /// Gives aliases to the first topics that a client is sent, and uses them from then on.
    pub(super) fn shorten(&mut self, publish: &mut Publish, aliases_max: u16) {
        let alias = if let Some(alias) = self.ours.get(&publish.topic) {
            publish.topic = Text::default();
            *alias
        } else if self.ours.len() < aliases_max.into() {
            let alias = self.ours.len() as u16 + 1;
            self.ours.insert(publish.topic.clone(), alias);
            alias
        } else {
            return;
        };
        publish.properties.extend([Property::TopicAlias(alias)]);
    }
}
