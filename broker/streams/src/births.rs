//! Births for a reader of a stream: which one names the metrics of each Sparkplug record. This runs outside of shards, and
//! asks them. The result does not depend on what the reader has read before.

use std::collections::BTreeMap;
use std::sync::Arc;

use heronry_broker_engine::link::streams::{
    Answer, DataMessage, LOOKUPS_MAX, LastBirth, Lookup, Record, RecordId, Stream, What,
};
use heronry_payload::sparkplug::{Birth, Kind, Payload, Topic};
use heronry_payload::{Format, Readers};

/// Metrics of the births that a reader remembers. Full: it forgets all.
const METRICS_MAX: usize = 1 << 18;

/// The births that one reader of one stream has fetched.
#[derive(Debug, Default)]
pub struct Births {
    known: BTreeMap<RecordId, Option<Arc<Birth>>>,
    metrics: usize,
}

/// The search for the birth of one record.
struct Search {
    /// The record's place among the reader's.
    index: usize,
    message: DataMessage,
    /// The latest so far, with its part.
    last: (LastBirth, u32),
    is_over: bool,
}

impl Births {
    /// The birth for each record or dead letter whose topic has the format `sparkplug`: a birth's own, and for data the
    /// last one before it, if the stream has that. `ask` brings a request to the shard of a part.
    ///
    /// # Errors
    /// Those of `ask`.
    pub async fn of<E, Asked: Future<Output = Result<Answer, E>>>(
        &mut self,
        stream: &Stream,
        readers: &Readers,
        records: &[Record],
        ask: impl Fn(u32, What) -> Asked,
    ) -> Result<Vec<Option<Arc<Birth>>>, E> {
        let ask = |part, mut lookup: Lookup| {
            (lookup.stream, lookup.part) = (stream.name.clone(), part);
            ask(part, What::Lookup(Box::new(lookup)))
        };
        let (mut births, mut by_part) = (vec![None; records.len()], BTreeMap::<u32, Vec<Search>>::new());
        for (index, record) in records.iter().enumerate() {
            let name = &record.message.topic;
            let topic = Topic::parse(name).filter(|_| readers.of(name).format() == Some(Format::Sparkplug));
            match topic.map(|topic| topic.kind) {
                Some(Kind::Birth) => births[index] = decoded(name, &record.message.payload),
                Some(Kind::Data) if record.part < stream.parts => {
                    by_part.entry(record.part).or_default().push(Search::of(index, record));
                }
                _ => {}
            }
        }
        for (own, mut searches) in by_part {
            search(stream, own, &mut searches, &ask).await?;
            for search in searches {
                let (message, (LastBirth { at, is_kept, .. }, part)) = (search.message, search.last);
                // The births between a backup and its restore are lost.
                if !is_kept || stream.restores.iter().any(|it| (at..message.at).contains(it)) {
                    continue;
                }
                let id = RecordId { at, part };
                if !self.known.contains_key(&id) {
                    let lookup = Lookup {
                        payload_at: Some(at),
                        ..Lookup::default()
                    };
                    let found = ask(part, lookup).await?.found.unwrap_or_default();
                    self.remember(id, decoded(&message.topic, &found.payload));
                }
                births[search.index].clone_from(&self.known[&id]);
            }
        }
        Ok(births)
    }

    fn remember(&mut self, id: RecordId, birth: Option<Arc<Birth>>) {
        if self.metrics >= METRICS_MAX {
            *self = Self::default();
        }
        self.metrics += 1 + birth.as_ref().map_or(0, |birth| birth.metrics.len());
        self.known.insert(id, birth);
    }
}

impl Search {
    fn of(index: usize, record: &Record) -> Self {
        let message = DataMessage {
            topic: record.message.topic.clone(),
            publisher: record.publisher.clone(),
            at: record.dead_letter.as_ref().map_or(record.at, |it| it.original_at),
        };
        Self {
            index,
            message,
            last: Default::default(),
            is_over: false,
        }
    }
}

/// Asks the records' own part, which has the births of an MQTT session unless a split has moved that. Then come its
/// ancestors, and at last all others.
async fn search<E, Asked: Future<Output = Result<Answer, E>>>(
    stream: &Stream,
    own: u32,
    searches: &mut [Search],
    ask: &impl Fn(u32, Lookup) -> Asked,
) -> Result<(), E> {
    let lineage = Vec::from_iter(std::iter::once(own).chain(stream.ancestors(own)));
    let mut parts = lineage.clone();
    parts.extend((0..stream.parts).filter(|part| !lineage.contains(part)));
    for part in parts {
        let mut open = Vec::from_iter(searches.iter_mut().filter(|it| !it.is_over));
        for chunk in open.chunks_mut(LOOKUPS_MAX) {
            let lookup = Lookup {
                messages: chunk.iter().map(|it| it.message.clone()).collect(),
                ..Lookup::default()
            };
            let found = ask(part, lookup).await?.found.unwrap_or_default();
            for (search, last) in chunk.iter_mut().zip(found.births) {
                if last.at > search.last.0.at {
                    (search.last, search.is_over) = ((last, part), last.is_final && lineage.contains(&part));
                }
            }
        }
    }
    Ok(())
}

fn decoded(topic: &str, payload: &[u8]) -> Option<Arc<Birth>> {
    let payload = Payload::decode(payload).ok().filter(|_| !payload.is_empty())?;
    Some(Arc::new(Birth::of(&Topic::parse(topic)?, &payload)))
}
