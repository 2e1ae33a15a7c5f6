//! Pages, expiry and the size limit, compared with a list of all messages.

use std::time::Duration;

use proptest::prelude::*;

use super::super::rows::WEEK;
use super::super::{Archive, Class, Entry};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::testkit::{Disk, Seed};
use heronry_rows::{Batch, Timestamp, Write};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::testing::stanza;
use heronry_xmpp::xep::mam::Query;
use heronry_xmpp::xep::rsm::Position;

const PARTIES: [&str; 4] = [
    "romeo@example.org",
    "romeo@example.org/a",
    "romeo@example.org/b",
    "nurse@example.org",
];

struct Fixture {
    owner: BareJid,
    disk: Disk,
    config: Config,
    now: u64,
    appended: Vec<Entry>,
}

impl Fixture {
    fn new() -> Self {
        let mut config = Config::alone("example.org", 1);
        config.archive.default.data = Duration::from_micros(WEEK);
        Self {
            owner: BareJid::parse("juliet@example.org").unwrap(),
            disk: Disk::default(),
            config,
            now: 100 * WEEK,
            appended: Vec::new(),
        }
    }

    fn archive(&self) -> Archive<'_> {
        Archive::new(&self.owner, &self.disk, &self.config, Timestamp(self.now))
    }

    fn write<T>(&mut self, change: impl FnOnce(Archive<'_>, &mut Vec<Write>) -> T) -> T {
        let mut batch = Batch::default();
        let result = change(self.archive(), &mut batch.writes);
        assert!(batch.writes.len() <= 8, "writes do not grow with the archive");
        self.disk.apply(&batch);
        result
    }

    fn append(&mut self, class: Class, with: &str) {
        let stanza = stanza(&format!("<message><body>{:04}</body></message>", self.appended.len()));
        let with = Jid::parse(with).unwrap();
        let id = self.write(|archive, writes| archive.append(writes, class, &stanza, &with, &mut Seed::new(1)));
        self.appended.push(Entry {
            id: id.unwrap().unwrap(),
            stanza,
            with,
        });
    }

    /// All results, page by page from the query's position.
    fn read(&self, mut query: Query) -> Vec<Entry> {
        let (mut entries, is_forward) = (Vec::new(), query.page.position == Position::First);
        loop {
            let page = self.archive().page(&query).unwrap();
            let at = if is_forward { entries.len() } else { 0 };
            entries.splice(at..at, page.entries);
            if page.is_complete {
                assert_eq!(page.set.count, query.with.is_none().then_some(entries.len()));
                return entries;
            }
            query.page.position = match is_forward {
                true => Position::After(page.set.last.unwrap()),
                false => Position::Before(page.set.first.unwrap().0),
            };
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn paging_gives_what_a_filter_of_all_messages_gives(
        messages in prop::collection::vec((any::<bool>(), 0..4usize, 0..3u64), 0..200),
        with in prop::option::of(0..4usize),
        (start, end) in (prop::option::of(100 * WEEK..101 * WEEK), prop::option::of(100 * WEEK..103 * WEEK)),
        (max, is_backward, is_swept) in (1..60usize, any::<bool>(), any::<bool>()),
    ) {
        let mut fixture = Fixture::new();
        for (is_data, party, pause) in messages {
            fixture.now += pause * WEEK / 80;
            fixture.append(if is_data { Class::Data } else { Class::Chat }, PARTIES[party]);
        }
        if is_swept {
            fixture.write(|archive, writes| archive.expire(writes, Class::Data)).unwrap();
        }
        let mut expected = fixture.appended.clone();
        expected.retain(|entry| {
            (entry.id.class == Class::Chat || entry.id.at.0 + WEEK >= fixture.now)
                && (start.unwrap_or(0)..=end.unwrap_or(u64::MAX)).contains(&entry.id.at.0)
                && with.is_none_or(|with| entry.with.as_str().starts_with(PARTIES[with]))
        });
        let with = with.map(|with| Jid::parse(PARTIES[with]).unwrap());
        let mut query = Query { with, start, end, ..Query::default() };
        query.page.max = Some(max);
        query.page.position = if is_backward { Position::Last } else { Position::First };
        prop_assert_eq!(fixture.read(query), expected);

        fixture.write(|archive, writes| archive.delete(writes)).unwrap();
        prop_assert_eq!(fixture.disk.bytes(), 0);
    }
}

#[test]
fn a_full_archive_loses_its_oldest_messages() {
    let mut fixture = Fixture::new();
    fixture.append(Class::Chat, PARTIES[0]);
    fixture.config.limits.archive.bytes_max = 80 * fixture.appended[0].stanza.encode().len();
    for count in 2..120 {
        fixture.now += 1000;
        fixture.append(Class::Chat, PARTIES[0]);
        let kept = fixture.read(Query::default());
        assert!((count.min(70)..=80).contains(&kept.len()), "{} of {count}", kept.len());
        assert!(fixture.appended.ends_with(&kept));
    }
}

#[test]
fn a_rare_resource_is_found_in_several_pages() {
    let mut fixture = Fixture::new();
    (0..1200).for_each(|_| fixture.append(Class::Chat, PARTIES[1]));
    fixture.append(Class::Chat, PARTIES[2]);
    let query = Query {
        with: Jid::parse(PARTIES[2]).ok(),
        ..Query::default()
    };
    assert!(!fixture.archive().page(&query).unwrap().is_complete);
    assert_eq!(fixture.read(query), fixture.appended[1200..]);
}

#[test]
fn a_tombstone_has_the_id_and_the_place_of_its_message() {
    let mut fixture = Fixture::new();
    (0..3).for_each(|_| fixture.append(Class::Groupchat, PARTIES[1]));
    fixture.appended[1].stanza = stanza("<message><retracted xmlns='urn:xmpp:message-retract:1'/></message>");
    let tombstone = fixture.appended[1].clone();
    fixture
        .write(|archive, writes| archive.replace(writes, &tombstone))
        .unwrap();
    assert_eq!(fixture.archive().latest(2, None).unwrap(), fixture.appended[1..]);
}
