//! The record of incidents: the last few of each device, within a bound of bytes.
//!
//! Each device belongs to a *source*, such as its account. A full record forgets the device whose last incident is the
//! oldest, but first those of a source that has more than its share.
//!
//! The incidents between a device and another account are kept as if they were of a device of their own, whose name is
//! a [`pair`]. So a sender pushes out none of the device's other incidents, and they are forgotten with either account.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Bound,
    sync::Arc,
};

use heronry_broker::devices::Incident;

use super::Peer;

/// Entries of one device. Full: its oldest is forgotten.
const ENTRIES_MAX: usize = 16;

/// Those of them with one cause. Full: the oldest with that cause is forgotten.
const ENTRIES_OF_CAUSE_MAX: usize = 4;

/// A source may push others out of one in so many bytes of the record.
const SHARES: usize = 4;

/// What a device takes in the maps, about.
const DEVICE_BYTES: usize = 320;

/// A repeat within so many microseconds leaves the device's place among the ages as it is, which is cheaper.
const REPEAT_MICROS: u64 = 1_000_000;

/// Stands between the two names of a [`pair`]. No address has it.
const AND: char = '\0';

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) bytes_max: usize,
    bytes: usize,
    devices: BTreeMap<Arc<str>, Device>,
    /// By their serial numbers.
    by_age: BTreeMap<u64, Arc<str>>,
    by_source: BTreeSet<(Arc<str>, u64)>,
    /// The other account of each pair, and the pair.
    by_other: BTreeSet<(Arc<str>, Arc<str>)>,
    bytes_of_source: HashMap<Arc<str>, usize>,
    /// The sources that have more than their share.
    crowding: Vec<Arc<str>>,
    last_serial: u64,
}

#[derive(Debug)]
struct Device {
    source: Arc<str>,
    /// Grows with the time of its last incident.
    serial: u64,
    /// When it got that number.
    numbered_at: u64,
    /// The oldest first.
    entries: Vec<Entry>,
}

/// An incident without its device, and its repeats. Times are microseconds since the Unix epoch.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) incident: Incident,
    /// Of the last time.
    pub(super) peer: Peer,
    pub(super) first: u64,
    pub(super) last: u64,
}

/// The name under which the incidents between a device and another account are kept.
pub(super) fn pair(device: &str, other: &str) -> String {
    format!("{device}{AND}{other}")
}

/// The device in a name, and the other account if it is a [`pair`].
pub(super) fn unpaired(name: &str) -> (&str, Option<&str>) {
    name.split_once(AND)
        .map_or((name, None), |(device, other)| (device, Some(other)))
}

impl Record {
    /// Adds an entry to a device. Returns how many devices were forgotten to make room.
    pub(super) fn add(&mut self, name: &str, source: &str, entry: Entry) -> u64 {
        let now = entry.last;
        if self.bytes_max == 0 {
            return 0;
        }
        if let Some(device) = self.devices.get_mut(name)
            && now < device.numbered_at + REPEAT_MICROS
            && device.count_repeat(&entry)
        {
            return 0;
        }
        let (name, mut device) = self.take(name).unwrap_or_else(|| (name.into(), Device::of(source)));
        if !device.count_repeat(&entry) {
            device.push(entry);
        }
        self.last_serial += 1;
        (device.serial, device.numbered_at) = (self.last_serial, now);
        self.put(name, device);
        let mut forgotten = 0;
        while self.bytes > self.bytes_max
            && let Some(name) = self.next_to_forget()
        {
            self.take(&name);
            forgotten += 1;
        }
        forgotten
    }

    /// Forgets an account with all its clients, and what other devices have had to do with it.
    pub(super) fn forget(&mut self, account: &str) {
        let own = self.clients_of(account).chain(self.pairs_of(account));
        let first: (Arc<str>, Arc<str>) = (account.into(), "".into());
        let of_others = self
            .by_other
            .range(first..)
            .take_while(|(other, _)| **other == *account);
        let names = own.map(|(name, _)| name).chain(of_others.map(|(_, name)| &**name));
        let names = Vec::from_iter(names.map(str::to_owned));
        for name in names.iter().map(String::as_str).chain([account]) {
            self.take(name);
        }
    }

    /// The name and the entries of a device.
    pub(super) fn device(&self, name: &str) -> Option<(&str, &[Entry])> {
        let (name, device) = self.devices.get_key_value(name)?;
        Some((&**name, &device.entries[..]))
    }

    /// The devices with a full JID of this account, and their pairs.
    pub(super) fn clients_of<'r>(&'r self, account: &str) -> impl Iterator<Item = (&'r str, &'r [Entry])> + use<'r> {
        // `0` follows `/`.
        self.between(&format!("{account}/"), &format!("{account}0"))
    }

    /// The pairs of a device with other accounts.
    pub(super) fn pairs_of<'r>(&'r self, device: &str) -> impl Iterator<Item = (&'r str, &'r [Entry])> + use<'r> {
        self.between(&pair(device, ""), &format!("{device}\u{1}"))
    }

    fn between<'r>(&'r self, first: &str, end: &str) -> impl Iterator<Item = (&'r str, &'r [Entry])> + use<'r> {
        let devices = self
            .devices
            .range::<str, _>((Bound::Included(first), Bound::Excluded(end)));
        devices.map(|(name, device)| (&**name, &device.entries[..]))
    }

    /// All devices, that with the newest incident first.
    pub(super) fn newest(&self) -> impl Iterator<Item = (&str, &[Entry])> {
        self.by_age.values().rev().filter_map(|name| self.device(name))
    }

    fn next_to_forget(&mut self) -> Option<Arc<str>> {
        let bytes_of = |source: &Arc<str>| self.bytes_of_source.get(source).copied().unwrap_or_default();
        self.crowding
            .retain(|source| bytes_of(source) > self.bytes_max / SHARES);
        let serial = match self.crowding.iter().max_by_key(|source| bytes_of(source)) {
            Some(source) => self.by_source.range((Arc::clone(source), 0)..).next()?.1,
            None => *self.by_age.first_key_value()?.0,
        };
        self.by_age.get(&serial).cloned()
    }

    fn put(&mut self, name: Arc<str>, device: Device) {
        let (bytes, source) = (device.bytes(&name), &device.source);
        self.bytes += bytes;
        let of_source = self.bytes_of_source.entry(Arc::clone(source)).or_default();
        *of_source += bytes;
        if *of_source > self.bytes_max / SHARES && !self.crowding.contains(source) {
            self.crowding.push(Arc::clone(source));
        }
        self.by_source.insert((Arc::clone(source), device.serial));
        self.by_age.insert(device.serial, Arc::clone(&name));
        if let (_, Some(other)) = unpaired(&name) {
            self.by_other.insert((other.into(), Arc::clone(&name)));
        }
        self.devices.insert(name, device);
    }

    fn take(&mut self, name: &str) -> Option<(Arc<str>, Device)> {
        let (name, device) = self.devices.remove_entry(name)?;
        let bytes = device.bytes(&name);
        self.bytes -= bytes;
        if let Some((source, of_source)) = self.bytes_of_source.remove_entry(&device.source)
            && of_source > bytes
        {
            self.bytes_of_source.insert(source, of_source - bytes);
        }
        self.by_source.remove(&(Arc::clone(&device.source), device.serial));
        self.by_age.remove(&device.serial);
        if let (_, Some(other)) = unpaired(&name) {
            self.by_other.remove(&(other.into(), Arc::clone(&name)));
        }
        Some((name, device))
    }
}

impl Device {
    fn of(source: &str) -> Self {
        Self {
            source: source.into(),
            serial: 0,
            numbered_at: 0,
            entries: Vec::new(),
        }
    }

    /// Adds an entry to the one that it repeats. Returns whether there is one.
    fn count_repeat(&mut self, repeat: &Entry) -> bool {
        let is_repeated = |Entry { incident: known, .. }: &Entry| {
            let new = &repeat.incident;
            (known.kind, known.cause, &known.topic, &known.detail) == (new.kind, new.cause, &new.topic, &new.detail)
        };
        let Some(at) = self.entries.iter().position(is_repeated) else {
            return false;
        };
        let entry = &mut self.entries[at];
        entry.incident.count = entry.incident.count.saturating_add(repeat.incident.count);
        (entry.last, entry.peer) = (repeat.last, repeat.peer);
        self.entries[at..].rotate_left(1);
        true
    }

    fn push(&mut self, entry: Entry) {
        let has_cause = |known: &Entry| known.incident.cause == entry.incident.cause;
        let oldest = match self.entries.iter().filter(|known| has_cause(known)).count() {
            ENTRIES_OF_CAUSE_MAX.. => self.entries.iter().position(has_cause),
            _ => (self.entries.len() >= ENTRIES_MAX).then_some(0),
        };
        if let Some(at) = oldest {
            self.entries.remove(at);
        }
        self.entries.reserve_exact(1);
        self.entries.push(entry);
    }

    fn bytes(&self, name: &str) -> usize {
        let bytes = |entry: &Entry| size_of::<Entry>() + entry.incident.topic.len() + entry.incident.detail.len();
        let other = unpaired(name).1.map_or(0, str::len);
        DEVICE_BYTES + name.len() + other + self.source.len() + self.entries.iter().map(bytes).sum::<usize>()
    }
}
