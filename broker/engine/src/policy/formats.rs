//! Formats of topics: the reader that a domain's policy gives to each (`docs/payloads.md`).

use heronry_payload::{Definitions, Invalid, Reader};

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

    /// The formats and schemas of a domain.
    pub(crate) fn definitions_of(&self, domain: &str) -> Option<&Definitions> {
        Some(self.of(domain)?.readers.as_ref()?.definitions())
    }
}

impl Config {
    /// The reader of a qualified topic, such as `pubsub.example.org/plant/7`.
    #[inline]
    pub fn reader(&self, qualified_topic: &str) -> &Reader {
        let split = || {
            self.split_configured(qualified_topic)
                .or_else(|| self.split_topic(qualified_topic))
        };
        match self.policies.has_formats.then(split) {
            Some(Some((domain, topic))) => self.reader_at(domain, &topic[1..]),
            _ => Reader::plain(),
        }
    }

    /// As [`Self::split_topic`] for a domain of the configuration, whose name needs no search.
    fn split_configured<'t>(&self, qualified_topic: &'t str) -> Option<(&str, &'t str)> {
        let (bytes, start) = (qualified_topic.as_bytes(), self.pubsub_label.len() + 1);
        for domain in self.domains.iter() {
            let end = start + domain.len();
            if bytes.get(end) == Some(&b'/')
                && bytes[start - 1] == b'.'
                && bytes[start..end] == *domain.as_bytes()
                && bytes.starts_with(self.pubsub_label.as_bytes())
            {
                return Some((domain, &qualified_topic[end..]));
            }
        }
        None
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
