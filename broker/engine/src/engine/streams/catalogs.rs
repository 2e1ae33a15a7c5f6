//! A shard's copy of the catalogs: the streams, consumers and sinks of all domains.

use std::collections::BTreeMap;

use crate::link::streams::{Catalog, Change, Consumer, REPORTS, Sink, Stream};
use heronry_mqtt::topic;

/// The streams of the domains that have some, by domain and name.
#[derive(Debug, Default)]
pub struct Catalogs(BTreeMap<Box<str>, BTreeMap<String, Definition>>);

/// A stream with what belongs to it, each by its name.
#[derive(Debug, Default)]
pub struct Definition {
    /// Its own settings.
    pub stream: Stream,
    /// Those of sinks included.
    pub consumers: BTreeMap<String, Consumer>,
    /// The sinks that read it.
    pub sinks: BTreeMap<String, Sink>,
}

impl Catalogs {
    /// Whether no domain has a stream.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The domains that have streams.
    pub fn domains(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|domain| &**domain)
    }

    /// The streams of a domain, in the order of their names.
    pub fn of<'c>(&'c self, domain: &str) -> impl Iterator<Item = &'c Definition> + use<'c> {
        self.0.get(domain).into_iter().flat_map(BTreeMap::values)
    }

    /// A stream of a domain, with its consumers and sinks.
    pub fn definition(&self, domain: &str, stream: &str) -> Option<&Definition> {
        self.0.get(domain)?.get(stream)
    }

    /// A stream of a domain, by its name.
    pub fn stream(&self, domain: &str, name: &str) -> Option<&Stream> {
        Some(&self.definition(domain, name)?.stream)
    }

    /// A consumer of a stream, by its name.
    pub fn consumer(&self, domain: &str, stream: &str, name: &str) -> Option<&Consumer> {
        self.definition(domain, stream)?.consumers.get(name)
    }

    /// A sink of a domain, by its name.
    pub fn sink(&self, domain: &str, name: &str) -> Option<&Sink> {
        self.of(domain).find_map(|definition| definition.sinks.get(name))
    }

    /// The streams of a domain that record a topic. Reports are only for filters that name them, which `$SYS/#` does not.
    pub fn recording<'c>(&'c self, domain: &str, topic: &'c str) -> impl Iterator<Item = &'c Stream> + use<'c> {
        let streams = self.of(domain).map(|definition| &definition.stream);
        let is_report = topic.starts_with('$') && topic.starts_with(REPORTS);
        let matches =
            move |filter: &String| topic::matches(filter, topic) && (!is_report || filter.starts_with(REPORTS));
        streams.filter(move |stream| stream.topics.iter().any(matches))
    }

    /// All that a domain has, unless that is nothing.
    pub fn catalog(&self, domain: &str) -> Option<Catalog> {
        let mut catalog = Catalog {
            domain: domain.to_owned(),
            ..Catalog::default()
        };
        for definition in self.0.get(domain)?.values() {
            catalog.streams.push(definition.stream.clone());
            catalog.consumers.extend(definition.consumers.values().cloned());
            catalog.sinks.extend(definition.sinks.values().cloned());
        }
        catalog.sinks.sort_unstable_by(|left, right| left.name.cmp(&right.name));
        Some(catalog)
    }

    /// Puts or removes one entry. A consumer or sink without its stream is ignored.
    pub fn apply(&mut self, domain: &str, change: Change) {
        let streams = self.0.entry(domain.into()).or_default();
        match change {
            Change::PutStream(stream) => {
                let definition = streams.entry(stream.name.clone()).or_default();
                definition.stream = stream;
            }
            Change::RemoveStream(name) => drop(streams.remove(&name)),
            Change::PutConsumer(consumer) => {
                if let Some(definition) = streams.get_mut(&consumer.stream) {
                    definition.consumers.insert(consumer.name.clone(), consumer);
                }
            }
            Change::RemoveConsumer(consumer) => {
                if let Some(definition) = streams.get_mut(&consumer.stream) {
                    definition.consumers.remove(&consumer.name);
                }
            }
            Change::PutSink(sink) => {
                if let Some(definition) = streams.get_mut(&sink.stream) {
                    definition.sinks.insert(sink.name.clone(), sink);
                }
            }
            Change::RemoveSink(name) => {
                for definition in streams.values_mut() {
                    definition.sinks.remove(&name);
                }
            }
            // The first shard makes a put of it.
            Change::Seek(_) | Change::ControlSink(_) => {}
        }
        if streams.is_empty() {
            self.0.remove(domain);
        }
    }
}
