//! Changes of a catalog: the puts and removals that the first shard makes of a request, or why it refuses that.

use super::Limits;
use super::checks::{self, no_stream, quoted};
use heronry_broker_engine::engine::streams::{Catalogs, Definition};
use heronry_broker_engine::engine::{Engine, ShardMap};
use heronry_broker_engine::link::streams::{
    Catalog, Change, Changing, Consumer, ConsumerName, Refusal, RefusalKind, Seek, Sink, SinkControl, Start, Stream,
};
use heronry_broker_engine::policy::FIRST_SHARD;

type Decided = Result<Vec<Change>, Refusal>;

/// A request and the catalog that it is about.
struct Deciding<'a> {
    catalogs: &'a Catalogs,
    domain: &'a str,
    limits: &'a Limits,
    is_new: bool,
    /// The id of what is made.
    stamp: u64,
}

/// The entries that a request puts and removes; none if the catalog is as it wants.
pub(super) fn decide(engine: &Engine, domain: &str, changing: Changing, stamp: u64) -> Decided {
    let config = engine.config();
    let Some(change) = changing.change.filter(|_| engine.id() == FIRST_SHARD) else {
        return refuse(RefusalKind::Invalid, "this shard cannot make such a change".to_owned());
    };
    if !config.admits(domain) {
        return refuse(RefusalKind::NotFound, format!("there is no domain {}", quoted(domain)));
    }
    let deciding = Deciding {
        catalogs: engine.catalogs(),
        domain,
        limits: &config.limits.streams,
        is_new: changing.is_new,
        stamp,
    };
    match change {
        Change::PutConsumer(consumer) if engine.is_departing(&consumer.account) => {
            let sentence = format!("the account {} is being removed", consumer.account);
            refuse(RefusalKind::Conflict, sentence)
        }
        change => deciding.change(change, changing.consumer, &config.map),
    }
}

/// Tries changes on a copy of a catalog, one after the other, as the first shard would decide them.
///
/// # Errors
/// The first refusal.
pub fn rehearse<'c>(held: &Catalog, all: impl Iterator<Item = &'c Changing>, limits: &Limits) -> Result<(), Refusal> {
    let (mut catalogs, domain) = (Catalogs::default(), held.domain.as_str());
    let entries = (held.streams.iter().cloned().map(Change::PutStream))
        .chain(held.consumers.iter().cloned().map(Change::PutConsumer))
        .chain(held.sinks.iter().cloned().map(Change::PutSink));
    entries.for_each(|entry| catalogs.apply(domain, entry));
    let map = ShardMap::even(1);
    for changing in all.cloned() {
        let Some(change) = changing.change else { continue };
        let deciding = Deciding {
            catalogs: &catalogs,
            domain,
            limits,
            is_new: changing.is_new,
            stamp: 0,
        };
        for entry in deciding.change(change, changing.consumer, &map)? {
            catalogs.apply(domain, entry);
        }
    }
    Ok(())
}

/// The removal of a sink and of its consumer.
pub(super) fn removal_of(sink: &Sink) -> [Change; 2] {
    let (stream, name) = (sink.stream.clone(), sink.name.clone());
    [
        Change::RemoveSink(name.clone()),
        Change::RemoveConsumer(ConsumerName { stream, name }),
    ]
}

impl Deciding<'_> {
    fn change(&self, change: Change, of_sink: Option<Consumer>, map: &ShardMap) -> Decided {
        match change {
            Change::PutStream(stream) => self.put_stream(stream, map),
            Change::RemoveStream(name) => self.remove_stream(name),
            Change::PutConsumer(consumer) => self.put_consumer(Consumer {
                is_sink: false,
                ..consumer
            }),
            Change::RemoveConsumer(name) => self.remove_consumer(name),
            Change::Seek(seek) => self.seek(seek),
            Change::ControlSink(control) => self.control_sink(control),
            Change::PutSink(sink) => self.put_sink(sink, of_sink),
            Change::RemoveSink(name) => match self.catalogs.sink(self.domain, &name) {
                Some(sink) => Ok(removal_of(sink).into()),
                None => refuse(RefusalKind::NotFound, format!("there is no sink {}", quoted(&name))),
            },
        }
    }

    fn put_stream(&self, mut stream: Stream, map: &ShardMap) -> Decided {
        checks::stream(&mut stream, self.limits)?;
        let former = self.catalogs.stream(self.domain, &stream.name);
        let kept = former.map(|former| (former.id, former.parts, former.eras.clone()));
        (stream.id, stream.parts, stream.eras) = kept.unwrap_or((self.stamp, 0, Vec::new()));
        stream.rerouted_at = match former {
            Some(former) if former.unique.is_some() != stream.unique.is_some() => self.stamp,
            _ => former.map_or(0, |former| former.rerouted_at),
        };
        stream.restores = former.map(|former| former.restores.clone()).unwrap_or_default();
        match former {
            Some(former) if *former == stream => return Ok(Vec::new()),
            Some(_) => self.may_change("stream", &stream.name)?,
            None => {
                let count = self.catalogs.of(self.domain).count();
                has_room((self.domain, count, "streams"), self.limits.streams_max)?;
                stream.begin_era(map);
            }
        }
        Ok(vec![Change::PutStream(stream)])
    }

    fn remove_stream(&self, name: String) -> Decided {
        match self.definition(&name)?.sinks.keys().next() {
            Some(sink) => {
                let sentence = format!("the stream `{name}` has the sink `{sink}`: remove that first");
                refuse(RefusalKind::Conflict, sentence)
            }
            None => Ok(vec![Change::RemoveStream(name)]),
        }
    }

    fn put_consumer(&self, mut consumer: Consumer) -> Decided {
        checks::consumer(&mut consumer, self.limits)?;
        let definition = self.definition(&consumer.stream)?;
        let Some(former) = definition.consumers.get(&consumer.name) else {
            if !consumer.is_sink {
                let count = definition.consumers.len().saturating_sub(definition.sinks.len());
                let owner = format!("the stream `{}`", consumer.stream);
                has_room((&owner, count, "consumers"), self.limits.consumers_max)?;
            }
            consumer.id = self.stamp;
            return Ok(vec![Change::PutConsumer(consumer)]);
        };
        if former.is_sink != consumer.is_sink {
            return is_taken(former);
        }
        (consumer.id, consumer.start) = (former.id, former.start.clone());
        (consumer.is_paused, consumer.retry) = (former.is_paused, former.retry.clone());
        if consumer == *former {
            return Ok(Vec::new());
        }
        self.may_change(kind_of(former), &consumer.name)?;
        Ok(vec![Change::PutConsumer(consumer)])
    }

    fn remove_consumer(&self, name: ConsumerName) -> Decided {
        match self.consumer(&name)? {
            sink if sink.is_sink => is_taken(sink),
            _ => Ok(vec![Change::RemoveConsumer(name)]),
        }
    }

    fn seek(&self, seek: Seek) -> Decided {
        checks::start(&seek.to)?;
        Ok(vec![Change::PutConsumer(Consumer {
            id: self.stamp,
            start: seek.to,
            retry: None,
            ..self.consumer(&seek.consumer)?.clone()
        })])
    }

    fn control_sink(&self, control: SinkControl) -> Decided {
        let former = self.consumer(&control.consumer)?;
        let mut new = Consumer {
            is_paused: control.is_paused,
            ..former.clone()
        };
        if let Some(retry) = control.retry.filter(|retry| retry.since == former.id) {
            (new.id, new.start, new.retry) = (self.stamp, Start::default(), Some(retry));
        }
        Ok(Vec::from_iter(
            (former.is_sink && new != *former).then_some(Change::PutConsumer(new)),
        ))
    }

    fn put_sink(&self, mut sink: Sink, wanted: Option<Consumer>) -> Decided {
        if sink.settings.len() > self.limits.sink_bytes_max {
            let (bytes, max) = (sink.settings.len(), self.limits.sink_bytes_max);
            let sentence = format!("the settings have {bytes} bytes, and `limits.streams.sink_bytes_max` is {max}");
            return refuse(RefusalKind::Limit, sentence);
        }
        let former = self.catalogs.sink(self.domain, &sink.name);
        if let Some(Sink { name, stream, .. }) = former.filter(|former| former.stream != sink.stream) {
            let sentence = format!("the sink `{name}` reads the stream `{stream}`: remove it, or choose another name");
            return refuse(RefusalKind::Conflict, sentence);
        }
        let held = || self.catalogs.consumer(self.domain, &sink.stream, &sink.name).cloned();
        let wanted = wanted.or_else(held).unwrap_or_default();
        let mut changes = self.put_consumer(Consumer {
            stream: sink.stream.clone(),
            name: sink.name.clone(),
            start: wanted.start,
            topics: wanted.topics,
            dead_letter_topic: wanted.dead_letter_topic,
            is_sink: true,
            ..Consumer::default()
        })?;
        sink.version = former.map_or(0, |former| former.version);
        match former {
            Some(former) if *former == sink && changes.is_empty() => return Ok(changes),
            Some(_) => self.may_change("sink", &sink.name)?,
            None => {
                let count = self.catalogs.of(self.domain).map(|stream| stream.sinks.len()).sum();
                has_room((self.domain, count, "sinks"), self.limits.sinks_max)?;
            }
        }
        sink.version = self.stamp;
        changes.push(Change::PutSink(sink));
        Ok(changes)
    }

    fn definition(&self, stream: &str) -> Result<&Definition, Refusal> {
        let definition = self.catalogs.definition(self.domain, stream);
        definition.ok_or_else(|| no_stream(stream))
    }

    fn consumer(&self, ConsumerName { stream, name }: &ConsumerName) -> Result<&Consumer, Refusal> {
        match self.definition(stream)?.consumers.get(name) {
            Some(consumer) => Ok(consumer),
            None => {
                let sentence = format!("the stream `{stream}` has no consumer {}", quoted(name));
                refuse(RefusalKind::NotFound, sentence)
            }
        }
    }

    fn may_change(&self, kind: &str, name: &str) -> Result<(), Refusal> {
        let sentence = format!("there is a {kind} `{name}` already, with other settings");
        match self.is_new {
            true => refuse(RefusalKind::Conflict, sentence),
            false => Ok(()),
        }
    }
}

fn refuse<T>(kind: RefusalKind, sentence: String) -> Result<T, Refusal> {
    Err(Refusal::new(kind, sentence))
}

fn has_room((owner, count, kinds): (&str, usize, &str), max: usize) -> Result<(), Refusal> {
    let sentence = format!("{owner} has {count} {kinds}, and `limits.streams.{kinds}_max` allows no more");
    match count < max {
        true => Ok(()),
        false => refuse(RefusalKind::Limit, sentence),
    }
}

fn is_taken(by: &Consumer) -> Decided {
    let sentence = format!("`{}` is a {} of the stream `{}`", by.name, kind_of(by), by.stream);
    refuse(RefusalKind::Conflict, sentence)
}

const fn kind_of(consumer: &Consumer) -> &'static str {
    if consumer.is_sink { "sink" } else { "consumer" }
}
