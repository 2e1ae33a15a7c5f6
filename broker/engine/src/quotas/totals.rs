//! The figures of one domain as a process knows them.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

/// Something that is counted for each domain. Cluster nodes exchange figures by position, so new ones come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// Sessions of all protocols that have a connection.
    Connections,
    /// Sessions that wait for their client.
    AbsentSessions,
    /// Subscriptions of MQTT sessions.
    Subscriptions,
    /// Nodes of the domain's pubsub services.
    Topics,
    /// Bytes of items, retained values, queues, stored messages, archives and uploads.
    StoredBytes,
    /// Retained values, and messages that wait on disk for a client.
    StoredMessages,
    /// Retained values.
    RetainedValues,
    /// [`Self::MessagesReceived`] in a second, lately.
    MessagesPerSecond,
    /// Edges at which that rate is above 0.
    SendingEdges,
    /// MQTT packets and stanzas from clients. This and the following only grow while a process runs.
    PacketsReceived,
    /// MQTT packets and stanzas to clients.
    PacketsSent,
    /// PUBLISH packets, messages and pubsub requests of type `set` from clients.
    MessagesReceived,
    /// PUBLISH packets and messages to clients.
    MessagesSent,
    /// Messages for which an MQTT client's queue, socket or packet size had no room.
    MessagesDropped,
    /// Bytes from clients, without TLS.
    BytesReceived,
    /// Bytes to clients, without TLS.
    BytesSent,
}

impl Figure {
    /// The number of figures.
    pub const COUNT: usize = Self::BytesSent as usize + 1;

    /// Whether it only grows while a process runs.
    pub(super) const fn is_counter(index: usize) -> bool {
        index >= Self::PacketsReceived as usize
    }
}

/// A value for each [`Figure`], by its number.
pub type Figures = [i64; Figure::COUNT];

/// The periods of load averages.
pub const LOAD_MINUTES: [u32; 3] = [1, 5, 15];

/// The [`Totals`] of all domains in a process.
pub trait Ledger: std::fmt::Debug + Send + Sync {
    /// The totals of a domain. All holders of one domain's totals have the same.
    fn totals(&self, domain: &str) -> Arc<Totals>;
}

/// The figures of a domain in the whole cluster. The shards and the edge of a process share them.
#[derive(Debug, Default)]
pub struct Totals {
    here: [AtomicI64; Figure::COUNT],
    elsewhere: [AtomicI64; Figure::COUNT],
    connections_max: AtomicI64,
    /// In hundredths, by figure and period.
    loads: [[AtomicI64; LOAD_MINUTES.len()]; Figure::COUNT],
}

impl Totals {
    /// A figure of the whole cluster.
    pub fn get(&self, figure: Figure) -> u64 {
        self.here(figure) + self.elsewhere(figure)
    }

    /// This process's part of a figure.
    pub fn here(&self, figure: Figure) -> u64 {
        at_least_0(&self.here[figure as usize])
    }

    /// The part of the other cluster nodes, as last reported.
    pub fn elsewhere(&self, figure: Figure) -> u64 {
        at_least_0(&self.elsewhere[figure as usize])
    }

    /// This process's part of all figures.
    pub fn all_here(&self) -> Figures {
        self.here.each_ref().map(|value| value.load(Relaxed))
    }

    /// The most connections that this process has known of.
    pub fn connections_max(&self) -> u64 {
        at_least_0(&self.connections_max).max(self.get(Figure::Connections))
    }

    /// The growth of a figure in a minute, in hundredths, averaged over that period of [`LOAD_MINUTES`].
    pub fn load(&self, figure: Figure, period: usize) -> u64 {
        at_least_0(&self.loads[figure as usize][period])
    }

    /// Changes this process's part of a figure.
    pub fn add(&self, figure: Figure, change: i64) {
        if change != 0 {
            self.here[figure as usize].fetch_add(change, Relaxed);
        }
    }

    /// Sets this process's part of a figure that has no other writer.
    pub fn set(&self, figure: Figure, value: i64) {
        self.here[figure as usize].store(value, Relaxed);
    }

    /// Sets the part of the other cluster nodes.
    pub fn set_elsewhere(&self, figures: &Figures) {
        for (known, value) in self.elsewhere.iter().zip(figures) {
            known.store(*value, Relaxed);
        }
        self.note_connections();
    }

    /// Forgets the past of a domain that is removed. Its other figures end with its sessions and rows.
    pub fn reset(&self) {
        let counters = self
            .here
            .iter()
            .enumerate()
            .filter(|(index, _)| Figure::is_counter(*index));
        let past = counters.map(|(_, value)| value).chain(self.loads.as_flattened());
        past.chain([&self.connections_max])
            .for_each(|value| value.store(0, Relaxed));
    }

    /// Sets what [`Self::load`] returns.
    pub fn set_load(&self, figure: Figure, period: usize, hundredths: i64) {
        self.loads[figure as usize][period].store(hundredths, Relaxed);
    }

    /// Changes this process's part of all figures.
    pub(super) fn add_all(&self, changes: &Figures) {
        for (value, change) in self.here.iter().zip(changes).filter(|(_, change)| **change != 0) {
            value.fetch_add(*change, Relaxed);
        }
        self.note_connections();
    }

    /// Adds 1 to a figure that is below `max`, and returns whether it was. Of two shards that want the last place, one
    /// gets it.
    pub(super) fn take(&self, figure: Figure, max: i64) -> bool {
        let room = max.saturating_sub_unsigned(self.elsewhere(figure));
        let taken = |here| (here < room).then_some(here + 1);
        self.here[figure as usize].fetch_update(Relaxed, Relaxed, taken).is_ok()
    }

    fn note_connections(&self) {
        let connections = self.get(Figure::Connections).cast_signed();
        self.connections_max.fetch_max(connections, Relaxed);
    }
}

/// A sum is below 0 while a deleted row was never counted.
fn at_least_0(value: &AtomicI64) -> u64 {
    value.load(Relaxed).max(0).cast_unsigned()
}
