//! The stored bytes of a shard's domains. No row has them, so no failure or restore can make them wrong.
//!
//! A new leader surveys all its rows. After that a write to a domain with a quota is compared with the row that it
//! replaces. Any other write only marks its section for another survey, and those take a small part of the time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::Tally;
use super::meter::quota_of;
use super::survey::{Section, Size, Sizes, Survey, TABLES, name_in};
use crate::config::Config;
use crate::engine::Io;
use crate::link::ShardId;
use crate::tables::Table;
use heronry_rows::{Key, Rows, Timestamp, Value, Write};

/// Sections of one survey at most.
const SECTIONS_MAX: usize = 2048;

/// The pause after a survey that is not urgent: at least, and for each row that it has read.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(2));

/// The pause grows by so many times the survey's duration, up to this much. Deleted rows take time, too.
const PAUSE_FOR_DURATION: (u32, Duration) = (50, Duration::from_secs(10));

/// A leader's knowledge of stored bytes.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// Of the sections that have rows.
    sizes: BTreeMap<Section, Sizes>,
    /// The sections that wait for a survey, each once.
    queue: VecDeque<Section>,
    queued: BTreeSet<Section>,
    /// So many at the front are surveyed without a pause.
    urgent: usize,
    /// The sections of the survey that is under way, and since when.
    reading: Option<(Vec<Section>, Duration)>,
    /// A section that takes several surveys: the key at which it goes on, and the sizes before that.
    open: Option<(Section, Key, Sizes)>,
    /// Whether the survey that is under way, or the open section, began as urgent.
    is_urgent: bool,
    paused_until: Duration,
    /// When the first uploaded file expires.
    changes_at: Option<Timestamp>,
    /// [`Tenants::changes`](crate::domains::Tenants::changes) at the last tick.
    tenants: u64,
}

impl Stored {
    pub(super) fn begin_term(&mut self, config: &Config, shard: ShardId) {
        self.mark(section(config.map.own_slot(shard).number(), Table::MqttRetained));
        for slot in config.map.slots_of(shard) {
            TABLES.iter().for_each(|table| self.mark(section(slot, *table)));
        }
        self.urgent = self.queue.len();
    }

    /// Counts a write, or marks its section. `rows` are those before it.
    pub(super) fn note(
        &mut self,
        config: &Config,
        (table, write): (Table, &Write),
        rows: &dyn Rows,
        now: Timestamp,
        tally: &mut Tally,
    ) {
        let (key, is_counted) = (write.key(), table == Table::MqttRetained || TABLES.contains(&table));
        let Some(&section) = key.first_chunk().filter(|_| is_counted) else {
            return;
        };
        let name = if config.tenants.is_empty() { "" } else { name_in(key) };
        let Some((domain, _)) = quota_of(config, name, |quotas| quotas.stored_bytes) else {
            return self.mark(section);
        };
        let (row, former) = match (write, rows.row(key)) {
            (Write::Put(_, row), Ok(former)) => (Some(row), former),
            (Write::Delete(_), Ok(former)) => (None, former),
            _ => return self.move_ahead(section, true),
        };
        let size = |row: Option<&Value>| row.map(|row| Size::of(table, key, row, now).0).unwrap_or_default();
        let change = size(row).minus(size(former.as_ref()));
        change.add_to(self.sizes.entry(section).or_default(), domain);
        change.count(section, domain, tally);
        let is_read = self.reading.as_ref().is_some_and(|(read, _)| read.contains(&section));
        match &mut self.open {
            Some((open, cursor, sizes)) if *open == section && *key < *cursor => change.add_to(sizes, domain),
            // The survey may miss this write. Only a survey notes when a file expires.
            _ if is_read || table == Table::UploadQuota => self.mark(section),
            _ => {}
        }
    }

    /// The survey that is due, if any.
    pub(super) fn next_survey(&mut self, config: &Arc<Config>, is_restoring: bool, io: &Io<'_>) -> Option<Survey> {
        if self.changes_at.take_if(|at| *at <= io.now).is_some() {
            let of_uploads = |section: &Section| Table::of_key(section) == Some(Table::UploadQuota);
            let sections: Vec<_> = self.sizes.keys().copied().filter(of_uploads).collect();
            sections.into_iter().for_each(|section| self.mark(section));
        }
        // A new quota needs the true figure.
        if std::mem::replace(&mut self.tenants, config.tenants.changes()) != self.tenants || is_restoring {
            self.urgent = self.queue.len();
        }
        // Without tenants no quota waits for the figure, and a failover is a bad time to read all rows.
        let is_urgent = !config.tenants.is_empty() && (self.urgent > 0 || (self.is_urgent && self.open.is_some()));
        let is_idle = self.queue.is_empty() && self.open.is_none();
        if is_idle || is_restoring || self.reading.is_some() || (!is_urgent && io.elapsed < self.paused_until) {
            return None;
        }
        let (open, cursor) = self
            .open
            .as_ref()
            .map(|(open, cursor, _)| (*open, cursor.clone()))
            .unzip();
        let mut sections = Vec::from_iter(open);
        let wanted = if is_urgent { self.urgent } else { self.queue.len() };
        for section in self.queue.drain(..wanted.min(SECTIONS_MAX)) {
            self.queued.remove(&section);
            self.urgent = self.urgent.saturating_sub(1);
            sections.push(section);
        }
        (self.reading, self.is_urgent) = (Some((sections.clone(), io.elapsed)), is_urgent);
        Some(Survey::new(Arc::clone(config), io.now, sections, cursor))
    }

    /// Takes the result of the survey; `None` if it has failed.
    pub(super) fn surveyed(&mut self, survey: Option<Survey>, elapsed: Duration, tally: &mut Tally) {
        let Some((sections, began)) = self.reading.take() else {
            return;
        };
        let (mut sections, mut before) = (sections.into_iter(), self.open.take().map(|(.., sizes)| sizes));
        let Some(mut survey) = survey else {
            self.paused_until = elapsed + PAUSE_FOR_DURATION.1;
            return sections.for_each(|section| self.mark(section));
        };
        let read = survey.sizes.len();
        for ((number, mut sizes), section) in (1..).zip(survey.sizes).zip(&mut sections) {
            for (domain, size) in before.take().into_iter().flatten() {
                size.add_to(&mut sizes, &domain);
            }
            match survey.cursor.take_if(|_| number == read) {
                Some(cursor) => self.open = Some((section, cursor, sizes)),
                None => self.replace(section, sizes, tally),
            }
        }
        // Those that it has not reached keep their turn.
        for section in sections.rev() {
            self.move_ahead(section, self.is_urgent);
        }
        self.changes_at = self.changes_at.into_iter().chain(survey.changes_at).min();
        if !self.is_urgent {
            let for_duration = (elapsed.saturating_sub(began) * PAUSE_FOR_DURATION.0).min(PAUSE_FOR_DURATION.1);
            self.paused_until = elapsed + PAUSE.0 + PAUSE.1 * survey.rows as u32 + for_duration;
        }
    }

    fn replace(&mut self, section: Section, sizes: Sizes, tally: &mut Tally) {
        for (domain, size) in self.sizes.remove(&section).into_iter().flatten() {
            Size::default().minus(size).count(section, &domain, tally);
        }
        sizes
            .iter()
            .for_each(|(domain, size)| size.count(section, domain, tally));
        self.sizes.extend((!sizes.is_empty()).then_some((section, sizes)));
    }

    fn mark(&mut self, section: Section) {
        if self.queued.insert(section) {
            self.queue.push_back(section);
        }
    }

    /// Queues a section behind the urgent ones, unless it is one of them.
    fn move_ahead(&mut self, section: Section, is_urgent: bool) {
        if !self.queued.insert(section) {
            match self.queue.iter().position(|queued| *queued == section) {
                Some(at) if at >= self.urgent => _ = self.queue.remove(at),
                _ => return,
            }
        }
        self.queue.insert(self.urgent, section);
        self.urgent += usize::from(is_urgent);
    }
}

const fn section(slot: u16, table: Table) -> Section {
    let [high, low] = slot.to_be_bytes();
    [high, low, table as u8]
}
