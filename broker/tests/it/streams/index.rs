//! The index by publisher: what a search finds, what it reads for that, and that the index goes with its records.

use super::*;
use crate::mqtt::{USERS, desk, message, world_of};
use crate::operations::restored;
use heronry_broker::levels;
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Topology};

/// The publishers of one part: a busy one, and two clients of a quiet account.
struct Fleet {
    world: World,
    clients: [usize; 3],
    names: [String; 3],
    part: usize,
}

impl Fleet {
    fn new(level: u32) -> Self {
        let mut world = world_of(Topology::Apart, 1);
        world.set_level(level);
        world.calm();
        world.put_stream(Stream {
            max_age: 1000,
            ..stream("s", "t/#")
        });
        let users_in = |part: usize| {
            let users = USERS.iter().filter(|user| world.shard_of(&desk(user).bare()) == part);
            (part, Vec::from_iter(users))
        };
        let (part, users) = (0..3).map(users_in).find(|(_, users)| users.len() > 1).unwrap();
        let logins = [(users[0], "c"), (users[1], "a"), (users[1], "a2")];
        Self {
            clients: logins.map(|(user, client)| world.client(&format!("{user}/{client}"))),
            names: logins.map(|(user, client)| format!("{user}@{DOMAIN}/{client}")),
            world,
            part,
        }
    }

    /// Each quiet client has one in a hundred of these records.
    fn publish(&mut self, records: usize) {
        for number in 0..records {
            let client = *self.clients.get(number % 100).unwrap_or(&self.clients[0]);
            self.world.send_publish(client, message("t", &number.to_string(), 0));
            if number % 20 == 19 {
                self.world.drain();
            }
        }
        self.world.drain();
    }

    /// Compares searches in both directions with the whole stream. Returns the rows that one for a quiet client reads.
    fn check(&mut self) -> usize {
        let all = self.world.records("s");
        let [_, quiet, other] = &self.names;
        let account = quiet.split('/').next().unwrap();
        let mut read = Read {
            stream: "s".to_owned(),
            part: self.part as u32,
            limit: 50,
            ..Read::default()
        };
        for (publisher, own) in [
            ("nobody@example.org", vec![]),
            (account, vec![quiet, other]),
            (quiet.as_str(), vec![quiet]),
        ] {
            read.publisher = publisher.to_owned();
            let expected = Vec::from_iter(all.iter().filter(|it| own.contains(&&it.publisher)).cloned());
            assert_eq!(self.world.read_all(&read), expected, "{publisher}");
            let (mut found, mut next) = (Vec::new(), Some(u64::MAX));
            while let Some(before) = next {
                let back = What::Read(Read { before, ..read.clone() });
                let page = self.world.ask_streams(self.part, back).page.unwrap();
                next = page.has_more.then_some(page.through);
                found.extend(page.records);
            }
            found.reverse();
            assert_eq!(found, expected, "{publisher}, backwards");
        }
        let before = self.world.rows_read_by_scans();
        self.world.read_all(&read);
        self.world.rows_read_by_scans() - before
    }
}

#[test]
fn a_search_reads_its_own_records_also_those_from_before_the_index() {
    let mut fleet = Fleet::new(levels::PUBLISHER_INDEX - 1);
    fleet.publish(1000);
    fleet.world.sleep(1);
    assert!(fleet.check() >= 1000);
    assert_eq!(fleet.world.rows_in(Table::StreamIndex), 0);

    fleet.world.set_level(levels::PUBLISHER_INDEX);
    for records in [8000, 8000, 300, 300, 20] {
        fleet.publish(records);
        fleet.world.sleep(1);
    }
    assert!(fleet.world.rows_in(Table::StreamIndex) > 512, "no run and recent row");
    let rows = fleet.check();
    assert!((177..230).contains(&rows), "{rows} rows for 177 records");

    fleet.world.sleep(1200);
    fleet.world.calm();
    assert_eq!(fleet.world.rows_in(Table::StreamIndex), 0);
}

#[test]
fn the_index_outlasts_failovers_retention_a_split_and_a_restore() {
    let mut fleet = Fleet::new(levels::PUBLISHER_INDEX);
    for keep_batches in [false, true, false] {
        fleet.world.sleep(300);
        fleet.publish(300);
        fleet.world.pass(std::time::Duration::from_millis(500));
        fleet.world.fault(Fault::Leader {
            shard: fleet.part,
            keep_messages: true,
            keep_batches,
        });
        fleet.world.calm();
        assert!(fleet.check() < 20);
    }
    fleet.world.sleep(500);
    fleet.world.calm();
    assert_eq!(
        (fleet.world.records("s").len(), fleet.world.rows_in(Table::StreamIndex)),
        (600, 2)
    );

    fleet.world.split(6);
    fleet.world.calm();
    assert!((6..20).contains(&fleet.check()));

    let empty = World::of_shards(Topology::Apart, 1, Vec::new(), 5);
    fleet.world = restored::restore_into(empty, &restored::rows(&fleet.world));
    assert!((6..20).contains(&fleet.check()));
    fleet.world.try_change(Change::RemoveStream("s".into())).unwrap();
    fleet.world.calm();
    assert_eq!(fleet.world.rows_in(Table::StreamIndex), 0);
}
