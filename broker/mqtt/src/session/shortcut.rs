//! The shortcut of a lone node: while a client sends QoS 0 to one topic only, that topic's shard delivers the messages
//! itself, which saves the way back (`docs/decisions/0034-path-of-a-publish.md`).
//!
//! Within one process a shard has one inbox. So a delivery that a topic's shard has sent before it answers is ahead of
//! all that the publisher's shard sends afterwards, and the other way round.

use heronry_broker_engine::link::mqtt::peer::Publish;

/// Whether a client's messages take the shortcut.
#[derive(Debug, Default)]
pub(super) struct Shortcut {
    /// The qualified topic to which the last ones have taken it.
    topic: Option<Box<str>>,
    /// The connection has sent QoS 0 to several topics, and each change would cost a fence.
    is_closed: bool,
}

impl Shortcut {
    /// Whether messages to another topic than this one may still be on their way.
    pub(super) fn leads_elsewhere(&self, topic: &str) -> bool {
        self.topic.as_deref().is_some_and(|last| last != topic)
    }

    /// Lets a message take the shortcut, if that `is_possible` and is open or no earlier message is left. Returns the
    /// topic that has to be sent a fence first, if any.
    pub(super) fn choose(&mut self, publish: &mut Publish, is_possible: bool, is_first: bool) -> Option<Box<str>> {
        match &self.topic {
            Some(topic) if **topic != *publish.topic => {
                self.is_closed = is_possible;
                return self.topic.take();
            }
            // The question about this message is as good as a fence.
            Some(_) if !is_possible => self.topic = None,
            Some(_) => publish.is_sequenced = false,
            None if is_possible && is_first && !self.is_closed => {
                (self.topic, publish.is_sequenced) = (Some(publish.topic.as_str().into()), false);
            }
            None => {}
        }
        None
    }

    /// The connection ends. Returns the topic that has to be sent a fence first, if any.
    pub(super) fn leave(&mut self) -> Option<Box<str>> {
        std::mem::take(self).topic
    }
}
