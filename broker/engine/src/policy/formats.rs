//! Formats of topics: the reader that a domain's policy gives to each (`docs/data/payloads.md`).

use std::sync::Arc;

use heronry_payload::{Definitions, Invalid, Reader, Readers};

use super::Policies;
use crate::config::Config;

/// A published payload that does not have the format of its topic, or does not fit its schema.
#[derive(Debug)]
pub struct InvalidPayload {
    /// What is wrong with it.
    pub reason: Invalid,
    /// Whether the topic has `invalid = "refuse"`.
    pub is_refused: bool,
}

impl Policies {
    /// Whether any domain has formats or schemas. It costs nothing.
    #[inline]
    pub const fn have_formats(&self) -> bool {
        self.has_formats
    }

    /// The readers of formats and schemas that need not be in force.
    pub(crate) fn readers_for(&self, definitions: &Definitions) -> Option<Arc<Readers>> {
        self.interned.readers(definitions)
    }

    /// The formats and schemas of a domain.
    pub(crate) fn definitions_of(&self, domain: &str) -> Option<&Definitions> {
        Some(self.of(domain)?.readers.as_ref()?.definitions())
    }
}

impl Config {
    /// The reader of a qualified topic, such as `pubsub.example.org/plant/7`.
    #[inline]
    pub fn reader(&self, qualified_topic: &str) -> &Reader {
        match self.policies.has_formats.then(|| self.split_topic(qualified_topic)) {
            Some(Some((domain, topic))) => self.reader_at(domain, &topic[1..]),
            _ => Reader::plain(),
        }
    }

    /// The reader of a domain's topic, such as `plant/7`.
    #[inline]
    pub fn reader_at(&self, domain: &str, topic: &str) -> &Reader {
        match self
            .policies
            .has_formats
            .then(|| self.policies.of(domain)?.readers.as_ref())
        {
            Some(Some(readers)) => readers.of(topic),
            _ => Reader::plain(),
        }
    }

    /// What is wrong with a payload for a qualified topic.
    pub fn invalid_payload(&self, qualified_topic: &str, payload: &[u8], is_retained: bool) -> Option<InvalidPayload> {
        let reader = self.reader(qualified_topic);
        Some(InvalidPayload {
            reason: reader.fault_of_publish(payload, is_retained)?,
            is_refused: reader.refuses(),
        })
    }
}
