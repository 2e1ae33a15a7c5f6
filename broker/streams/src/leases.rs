//! Leases of sinks: the first shard gives each sink to one runner at a time (`docs/decisions/0042-sinks.md`).
//!
//! A row names the runner, and changes only when another takes over. The end of a lease is in memory, so a renewal
//! writes nothing, and a new leader lets each lease run for its whole time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use prost::Message as _;

use super::StreamsService;
use heronry_broker_engine::engine::streams::{PartId, rows};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::streams::{
    Answer, LEASE, Lease, NOTE_BYTES_MAX, Note, Refusal, RefusalKind, Renewal, SinkDefinition, SinkState,
};
use heronry_broker_engine::policy::FIRST_SHARD;
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Rows as _};

/// How long a lease lasts here. Its runner has stopped by then, also if its clock is slower.
const KEPT: Duration = LEASE.saturating_add(Duration::from_millis(500));

/// For how long after its last renewal a runner is left its share of the free sinks.
const PRESENT: Duration = Duration::from_millis(1500);

/// Definitions in one answer.
const DEFINITIONS_MAX: usize = 32;

/// The leases that the first shard has looked at in this term.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// By the id of the stream and the name of the sink.
    holders: BTreeMap<(u64, String), Holder>,
    /// The last renewal of each runner that is present, by [`Io::elapsed`].
    runners: BTreeMap<u64, Duration>,
}

#[derive(Debug)]
struct Holder {
    /// 0: none.
    runner: u64,
    until: Duration,
    /// What it has last said.
    state: Option<SinkState>,
}

impl Holder {
    fn is_there(&self, now: Duration) -> bool {
        self.runner != 0 && now < self.until
    }
}

impl Leases {
    /// How many more sinks a runner may take: it gets one while no other that is present has fewer.
    fn share_of(&self, runner: u64, now: Duration) -> usize {
        let mut counts: BTreeMap<u64, usize> = self.runners.keys().map(|runner| (*runner, 0)).collect();
        for holder in self.holders.values().filter(|holder| holder.is_there(now)) {
            counts.entry(holder.runner).and_modify(|count| *count += 1);
        }
        let own = counts.remove(&runner).unwrap_or(0);
        let fewest = counts.into_values().min();
        fewest.map_or(usize::MAX, |fewest| (fewest + 1).saturating_sub(own))
    }

    /// The holder of a sink, or `None` if its row cannot be read.
    fn holder(&mut self, engine: &Engine, stream: u64, sink: &str, io: &Io<'_>) -> Option<&mut Holder> {
        Some(match self.holders.entry((stream, sink.to_owned())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let row = engine.rows(io).row(&key(Table::SinkLease, stream, sink)).ok()?;
                unknown.insert(Holder {
                    runner: u64::decode(row.unwrap_or_default()).ok()?,
                    until: io.elapsed + KEPT,
                    state: None,
                })
            }
        })
    }
}

impl StreamsService<'_> {
    /// Renews the leases of a runner and gives it free sinks, or takes them all back from one that leaves.
    pub(super) fn renew(&mut self, transaction: &mut Transaction, renewal: &Renewal, io: &Io<'_>) -> Option<Answer> {
        if self.engine.id() != FIRST_SHARD || self.engine.is_restoring() || renewal.runner == 0 {
            return None;
        }
        let (leases, now, runner) = (&mut self.streams.leases, io.elapsed, renewal.runner);
        leases.runners.insert(runner, now);
        leases
            .runners
            .retain(|other, at| now < *at + PRESENT && !(*other == runner && renewal.is_leaving));
        let running = renewal
            .running
            .iter()
            .map(|state| ((&*state.domain, &*state.name), state));
        let running: BTreeMap<_, _> = running.collect();
        let (mut share, mut defined, mut answer) = (leases.share_of(runner, now), 0, Answer::default());
        let catalogs = self.engine.catalogs();
        let definitions = catalogs
            .domains()
            .flat_map(|domain| catalogs.of(domain).map(move |it| (domain, it)));
        for (domain, definition) in definitions {
            for (name, sink) in &definition.sinks {
                let (stream, consumer) = (&definition.stream, definition.consumers.get(name));
                let (Some(consumer), Some(holder)) = (consumer, leases.holder(self.engine, stream.id, name, io)) else {
                    continue;
                };
                // An older runner would repeat all records, or move the position of the original cluster.
                let is_too_old = renewal.level < heronry_broker_engine::levels::SINK_CONTROL
                    && (consumer.retry.is_some() || !stream.restores.is_empty());
                let is_paused = consumer.is_paused || self.engine.is_closed(domain);
                let must_rest = renewal.is_leaving || is_paused || is_too_old || renewal.level < sink.level;
                if holder.runner != runner {
                    if holder.is_there(now) || must_rest || share == 0 {
                        continue;
                    }
                    (holder.runner, share) = (runner, share - 1);
                    transaction.put(key(Table::SinkLease, stream.id, name), &runner);
                }
                if must_rest {
                    holder.runner = 0;
                    transaction.delete(key(Table::SinkLease, stream.id, name));
                    continue;
                }
                let revision = sink.version.max(consumer.id) + u64::from(stream.added_parts());
                let state = running.get(&(domain, &**name));
                let state = state.filter(|state| state.revision == revision);
                holder.until = now + KEPT;
                holder.state = Some(SinkState {
                    domain: domain.to_owned(),
                    name: name.clone(),
                    runner: renewal.name.clone(),
                    ..state.map(|state| (*state).clone()).unwrap_or_default()
                });
                defined += usize::from(state.is_none());
                answer.leases.push(Lease {
                    domain: domain.to_owned(),
                    name: name.clone(),
                    revision,
                    definition: (state.is_none() && defined <= DEFINITIONS_MAX).then(|| {
                        let (sink, consumer, mut stream) = (sink.clone(), consumer.clone(), stream.clone());
                        stream.note_era(&self.engine.config().map);
                        SinkDefinition { sink, consumer, stream }
                    }),
                });
            }
        }
        Some(answer)
    }

    /// Reads or replaces the note of a sink for its runner.
    pub(super) fn note(
        &mut self,
        transaction: &mut Transaction,
        domain: &str,
        note: &Note,
        io: &Io<'_>,
    ) -> Option<Answer> {
        let refuse = |kind, sentence: &str| Some(Refusal::new(kind, sentence).into());
        let mut definitions = self.engine.catalogs().of(domain);
        let Some(stream) = definitions
            .find(|it| it.sinks.contains_key(&note.sink))
            .map(|it| it.stream.id)
        else {
            return refuse(RefusalKind::NotFound, "the sink has been removed");
        };
        if note.runner == 0 || self.streams.leases.holder(self.engine, stream, &note.sink, io)?.runner != note.runner {
            return refuse(RefusalKind::Conflict, "another runner has the sink");
        }
        let (key, mut answer) = (key(Table::SinkNote, stream, &note.sink), Answer::default());
        match &note.text {
            Some(text) if text.len() > NOTE_BYTES_MAX => return refuse(RefusalKind::Limit, "the note is too long"),
            Some(text) => transaction.put(key, text),
            None => answer.note = String::decode(self.engine.rows(io).row(&key).ok()?.unwrap_or_default()).ok()?,
        }
        Some(answer)
    }

    /// What the runners have last said of the sinks of a domain, or of all if that is empty.
    pub(super) fn sink_states(&self, domain: &str, io: &Io<'_>) -> Answer {
        let holders = self.streams.leases.holders.values();
        let states = holders
            .filter(|holder| holder.is_there(io.elapsed))
            .filter_map(|holder| holder.state.as_ref());
        Answer {
            sinks: states
                .filter(|state| domain.is_empty() || state.domain == domain)
                .cloned()
                .collect(),
            ..Answer::default()
        }
    }

    /// Deletes the lease and the note of a sink that is about to be removed.
    pub(super) fn forget_sink(&mut self, transaction: &mut Transaction, domain: &str, name: &str) {
        let mut definitions = self.engine.catalogs().of(domain);
        let found = definitions.find(|it| it.sinks.contains_key(name));
        if let Some(stream) = found.filter(|_| self.engine.id() == FIRST_SHARD).map(|it| it.stream.id) {
            self.streams.leases.holders.remove(&(stream, name.to_owned()));
            transaction.delete(key(Table::SinkLease, stream, name));
            transaction.delete(key(Table::SinkNote, stream, name));
        }
    }
}

/// Whether any domain has a sink.
pub fn has_sinks(engine: &Engine) -> bool {
    let catalogs = engine.catalogs();
    let mut definitions = catalogs.domains().flat_map(|domain| catalogs.of(domain));
    definitions.any(|definition| !definition.sinks.is_empty())
}

/// The rows belong to the first part of the stream, which the first shard has in any cluster.
fn key(table: Table, stream: u64, sink: &str) -> Key {
    rows::part_key(table, FIRST_SHARD, PartId { stream, part: 0 }, sink.as_bytes())
}
