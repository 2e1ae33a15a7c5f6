//! Table of an edge's connections: found by number, and told when the time has come that they wait for.

use std::net::IpAddr;
use std::ops::{Range, RangeBounds};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use heronry_broker::link::Conn;
use tokio::sync::Notify;

use super::{mailbox::ConnectionMailbox, metrics, tick::Tick};

/// The table of connections is cut so that threads seldom want the same part at the same time.
const TABLES: usize = 16;

/// The connections of an edge.
#[derive(Debug)]
pub(super) struct Connections {
    tables: Box<[Mutex<Table>]>,
    next_table: AtomicUsize,
    open: AtomicUsize,
    emptied: Notify,
}

/// A part of the table of connections: a slab, so that an entry costs two words. Deadlines stand in it, too, where they
/// take no room of their own; anything that keeps them in order would need memory for each.
#[derive(Debug, Default)]
struct Table {
    slots: Vec<Slot>,
    /// For each of those, the slot of the address that its connection has last had to do with. A new leader finds its
    /// connections here, without touching the memory of all others.
    address_slots: Vec<u16>,
    free: Vec<u32>,
    /// The [listed](Connections::list) connections, and some that are closed. One may be here twice for a moment.
    listed: Vec<Conn>,
}

impl Table {
    fn mailbox(&self, conn: Conn) -> Option<Arc<ConnectionMailbox>> {
        let mailbox = self.slots.get(place(conn).1)?.mailbox.as_ref()?;
        (mailbox.conn() == conn).then(|| Arc::clone(mailbox))
    }

    fn address_slot(&self, conn: Conn) -> u16 {
        self.address_slots.get(place(conn).1).copied().unwrap_or(u16::MAX)
    }
}

#[derive(Debug)]
struct Slot {
    /// Grows with each use, so that no number is used twice.
    uses: u32,
    /// When the connection wants to hear that time has passed.
    due: Tick,
    mailbox: Option<Arc<ConnectionMailbox>>,
}

impl Connections {
    pub(super) fn new() -> Self {
        Self {
            tables: (0..TABLES).map(|_| Mutex::default()).collect(),
            next_table: AtomicUsize::new(0),
            open: AtomicUsize::new(0),
            emptied: Notify::new(),
        }
    }

    /// A new connection.
    pub(super) fn open(&self, peer: IpAddr) -> Arc<ConnectionMailbox> {
        let table = self.next_table.fetch_add(1, Ordering::Relaxed) % TABLES;
        let mut slots = lock(&self.tables[table]);
        let index = slots.free.pop().unwrap_or_else(|| {
            slots.address_slots.push(u16::MAX);
            slots.slots.push(Slot {
                uses: 0,
                due: Tick::NEVER,
                mailbox: None,
            });
            // Far fewer sockets than that can be open.
            (slots.slots.len() - 1) as u32
        });
        let slot = &mut slots.slots[index as usize];
        slot.uses += 1;
        slot.due = Tick::NEVER;
        let number = (u64::from(slot.uses) << 32) | (u64::from(index) * TABLES as u64) | table as u64;
        let mailbox = Arc::new(ConnectionMailbox::new(Conn(number), peer));
        slot.mailbox = Some(Arc::clone(&mailbox));
        drop(slots);
        self.open.fetch_add(1, Ordering::AcqRel);
        metrics::opened();
        mailbox
    }

    /// A connection is no more.
    pub(super) fn close(&self, conn: Conn) {
        let (table, index) = place(conn);
        let mut slots = lock(&self.tables[table]);
        if let Some(slot) = slots.slots.get_mut(index) {
            slot.mailbox = None;
            slots.free.push(index as u32);
        }
        drop(slots);
        if self.open.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.emptied.notify_waiters();
        }
    }

    /// The connection with this number, if there is one.
    pub(super) fn mailbox(&self, conn: Conn) -> Option<Arc<ConnectionMailbox>> {
        lock(&self.tables[place(conn).0]).mailbox(conn)
    }

    /// How many there are.
    pub(super) fn count(&self) -> usize {
        self.open.load(Ordering::Acquire)
    }

    /// The connection wants to hear once that it is `due`, and nothing before.
    pub(super) fn tick_at(&self, conn: Conn, due: Tick) {
        let (table, index) = place(conn);
        if let Some(slot) = lock(&self.tables[table]).slots.get_mut(index) {
            slot.due = due;
        }
    }

    /// Connections whose time has come `now`; each is given once.
    pub(super) fn take_due(&self, now: Tick) -> Vec<Arc<ConnectionMailbox>> {
        let mut due = Vec::new();
        for table in &self.tables {
            for slot in &mut lock(table).slots {
                if slot.due <= now {
                    slot.due = Tick::NEVER;
                    due.extend(slot.mailbox.clone());
                }
            }
        }
        due
    }

    /// Waits until there is no connection.
    pub(super) async fn until_empty(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.count() == 0 {
                return;
            }
            emptied.await;
        }
    }

    /// The next connections after `cursor`, which goes round: at most `count`, and none twice in one call.
    pub(super) fn after(&self, cursor: &mut usize, count: usize) -> Vec<Arc<ConnectionMailbox>> {
        let mut found = Vec::new();
        // As a number, so that the end of one table is the beginning of the next.
        let (first, mut table) = (*cursor % TABLES, *cursor % TABLES);
        let mut index = *cursor / TABLES;
        loop {
            let slots = lock(&self.tables[table]);
            while found.len() < count && index < slots.slots.len() {
                found.extend(slots.slots[index].mailbox.clone());
                index += 1;
            }
            drop(slots);
            if found.len() == count {
                break;
            }
            (table, index) = ((table + 1) % TABLES, 0);
            if table == first {
                break;
            }
        }
        *cursor = index * TABLES + table;
        found
    }

    /// Notes the slot of the address that a connection has to do with.
    pub(super) fn set_slot(&self, conn: Conn, slot: u16) {
        let (table, index) = place(conn);
        if let Some(noted) = lock(&self.tables[table]).address_slots.get_mut(index) {
            *noted = slot;
        }
    }

    /// Lists a connection. The listed ones are those that are busy or have just been, and only they are told of
    /// changes of their shard. The caller holds the lock of its mailbox, which says whether it is listed.
    pub(super) fn list(&self, conn: Conn) {
        lock(&self.tables[place(conn).0]).listed.push(conn);
    }

    /// Visits the listed connections in these slots.
    pub(super) fn for_each_listed_in(&self, slots: &Range<u16>, mut each: impl FnMut(&ConnectionMailbox)) {
        for table in &self.tables {
            let table = lock(table);
            let wanted = table
                .listed
                .iter()
                .filter(|conn| slots.contains(&table.address_slot(**conn)));
            let mailboxes = Vec::from_iter(wanted.filter_map(|conn| table.mailbox(*conn)));
            drop(table);
            mailboxes.iter().for_each(|mailbox| each(mailbox));
        }
    }

    /// Takes connections off the list that are closed or have become idle, except in the slots that are `kept`. Only one
    /// task may call it.
    pub(super) fn unlist_idle(&self, kept: impl Fn(u16) -> bool) {
        for table in &self.tables {
            let listed = {
                let table = lock(table);
                let listed = table.listed.iter();
                Vec::from_iter(listed.map(|conn| (table.mailbox(*conn), table.address_slot(*conn))))
            };
            let stays = |(mailbox, slot): (Option<Arc<ConnectionMailbox>>, u16)| {
                mailbox.is_some_and(|mailbox| kept(slot) || mailbox.stays_listed())
            };
            let stay = Vec::from_iter(listed.into_iter().map(stays));
            let (mut table, mut stay) = (lock(table), stay.into_iter());
            table.listed.retain(|_| stay.next().unwrap_or(true));
            let room = 2 * table.listed.len();
            table.listed.shrink_to(room);
        }
    }

    /// The next connections in these slots from `cursor` on, at most `count`, and whether they are the last.
    pub(super) fn next_in(
        &self,
        slots: &Range<u16>,
        (table, index): &mut (usize, usize),
        count: usize,
    ) -> (Vec<Arc<ConnectionMailbox>>, bool) {
        let mut found = Vec::new();
        while let Some(part) = self.tables.get(*table).map(lock) {
            for (entry, slot) in part.slots.iter().zip(&part.address_slots).skip(*index) {
                if let Some(mailbox) = entry.mailbox.as_ref().filter(|_| slots.contains(slot)) {
                    if found.len() == count {
                        return (found, false);
                    }
                    found.push(Arc::clone(mailbox));
                }
                *index += 1;
            }
            (*table, *index) = (*table + 1, 0);
        }
        (found, true)
    }

    pub(super) fn for_each(&self, each: impl FnMut(&ConnectionMailbox)) {
        self.for_each_in(&.., each);
    }

    /// Visits the connections in these slots, and perhaps some that have none yet.
    pub(super) fn for_each_in(&self, slots: &impl RangeBounds<u16>, mut each: impl FnMut(&ConnectionMailbox)) {
        for table in &self.tables {
            let table = lock(table);
            let entries = table.slots.iter().zip(&table.address_slots);
            let wanted = entries.filter(|(_, slot)| slots.contains(*slot));
            let mailboxes = Vec::from_iter(wanted.filter_map(|(entry, _)| entry.mailbox.clone()));
            drop(table);
            mailboxes.iter().for_each(|mailbox| each(mailbox));
        }
    }
}

/// Where a connection stands in the table.
fn place(conn: Conn) -> (usize, usize) {
    let low = (conn.0 & u64::from(u32::MAX)) as usize;
    (low % TABLES, low / TABLES)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, net::Ipv4Addr, time::Duration};

    use super::*;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn going_round_by_handfuls_finds_each_connection_once() {
        let table = Connections::new();
        let mut mailboxes: Vec<_> = (0..100).map(|_| table.open(HERE)).collect();
        for gone in mailboxes.drain(..30) {
            table.close(gone.conn());
        }
        let mut cursor = 0;
        for _round in 0..3 {
            let mut seen = HashSet::new();
            while seen.len() < mailboxes.len() {
                let found = table.after(&mut cursor, 7);
                assert_eq!(found.len(), 7);
                assert!(
                    found.iter().all(|mailbox| seen.insert(mailbox.conn())),
                    "one came twice"
                );
            }
        }
        // More than there are: each, and none twice.
        assert_eq!(table.after(&mut 0, 1000).len(), mailboxes.len());
    }

    #[test]
    fn connections_are_due_once_when_they_want_to_be() {
        let table = Connections::new();
        let mailboxes: Vec<_> = (0..40).map(|_| table.open(HERE)).collect();
        let second = |n| Tick::not_before(Duration::from_secs(n));
        for (mailbox, at) in mailboxes.iter().zip(0..) {
            table.tick_at(mailbox.conn(), second(at));
        }
        // It has thought better of it, and this one is gone.
        table.tick_at(mailboxes[7].conn(), second(3));
        table.close(mailboxes[5].conn());
        let due = |now| -> HashSet<Conn> { table.take_due(now).iter().map(|mailbox| mailbox.conn()).collect() };
        let conns = |numbers: &[usize]| -> HashSet<Conn> { numbers.iter().map(|n| mailboxes[*n].conn()).collect() };
        assert_eq!(due(second(4)), conns(&[0, 1, 2, 3, 4, 7]));
        assert_eq!(due(second(4)), conns(&[]));
        assert_eq!(due(second(8)), conns(&[6, 8]));
        // Its place is taken by one that wants nothing.
        table.tick_at(mailboxes[9].conn(), second(9));
        table.close(mailboxes[9].conn());
        let _others: Vec<_> = (0..40).map(|_| table.open(HERE)).collect();
        assert_eq!(due(second(9)), conns(&[]));
    }

    #[test]
    fn no_connection_has_a_number_that_another_had() {
        let table = Connections::new();
        let mut seen = HashSet::new();
        for _ in 0..5 {
            let mailboxes: Vec<_> = (0..40).map(|_| table.open(HERE)).collect();
            for mailbox in &mailboxes {
                assert!(seen.insert(mailbox.conn()), "{:?} again", mailbox.conn());
                assert!(table.mailbox(mailbox.conn()).is_some());
            }
            for mailbox in &mailboxes {
                table.close(mailbox.conn());
                assert!(table.mailbox(mailbox.conn()).is_none());
            }
        }
        assert_eq!(table.count(), 0);
    }
}
