//! What a page of 50 messages costs in one large archive on RocksDB, from the request to the result stanzas.
//!
//! `cargo bench -p heronry-node --bench archive [-- MESSAGES]`: ten million unless a number is given, with some 3 GiB
//! in `TMPDIR`.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a benchmark prints, and reads clocks"
)]

use std::time::{Duration, Instant};

use bytes::Bytes;
use heronry_broker::{
    archive::{Archive, Class},
    shard::Config,
};
use heronry_storage::{Batch, Options, RocksStore, ShardId, Store as _, Timestamp};
use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{MessageType, Stanza, testing::stanza},
    xep::date_time::date_time,
    xml::{CLIENT, Element},
};

const SHARD: ShardId = ShardId(0);
/// Messages that are applied together.
const BATCH: u64 = 1000;
/// The other parties of the archive.
const CONTACTS: u64 = 100;
/// The messages are spread over 300 days, in microseconds.
const SPAN: u64 = 300 * 24 * 3600 * 1_000_000;
const PAGES: usize = 300;

fn main() {
    let messages: u64 = std::env::args()
        .find_map(|argument| argument.parse().ok())
        .unwrap_or(10_000_000);
    let messages = messages.max(200 * CONTACTS).next_multiple_of(BATCH);
    let owner = BareJid::parse("juliet@example.org").unwrap();
    let mut config = Config::alone("example.org", 1);
    config.limits.archive.bytes_max = usize::MAX;
    let directory = tempfile::tempdir().unwrap();
    let open = || RocksStore::open(directory.path(), Options::default()).unwrap();
    fill(&open(), &owner, &config, messages);

    // Opened again, the store has nothing in its own memory.
    let store = open();
    let rows = store.rows(SHARD);
    let archive = Archive::new(&owner, &rows, &config, Timestamp(SPAN));
    let field = |var, value| format!("<field var='{var}'><value>{value}</value></field>");
    let start = || field("start", date_time(fastrand::u64(..SPAN / 3 * 2)));
    println!("| a page of 50 of {messages} messages | p50 | p99 |\n|---|---|---|");
    measure(archive, "the last", "<before/>", String::new);
    measure(archive, "from a random time", "", start);
    measure(archive, "from a random time, with one of 100 contacts", "", || {
        start() + &field("with", contact(fastrand::u64(..)))
    });
}

fn contact(number: u64) -> String {
    format!("contact-{}@example.org", number % CONTACTS)
}

fn fill(store: &RocksStore, owner: &BareJid, config: &Config, messages: u64) {
    let rows = store.rows(SHARD);
    for first in (0..messages).step_by(BATCH as usize) {
        let mut batch = Batch::default();
        for number in first..first + BATCH {
            let from = Jid::parse(&contact(number)).unwrap();
            let text: String = std::iter::repeat_with(fastrand::lowercase).take(100).collect();
            let message = Stanza::message(MessageType::Chat, [&Element::new("body", CLIENT).with_text(text)]);
            let message = message.with_from(from.clone()).with_to(owner);
            let archive = Archive::new(owner, &rows, config, Timestamp(SPAN / messages * number));
            archive
                .append(&mut batch.writes, Class::Chat, &message, &from, &mut fastrand::fill)
                .unwrap();
        }
        store
            .apply(SHARD, &[batch], Bytes::copy_from_slice(&first.to_be_bytes()))
            .unwrap();
    }
}

fn measure(archive: Archive<'_>, name: &str, position: &str, fields: impl Fn() -> String) {
    let page = |_| {
        let request = stanza(&format!(
            "<iq type='set' id='q'><query xmlns='urn:xmpp:mam:2'><x xmlns='jabber:x:data' type='submit'>{}</x>\
             <set xmlns='http://jabber.org/protocol/rsm'><max>50</max>{position}</set></query></iq>",
            fields()
        ));
        let began = Instant::now();
        assert_eq!(archive.answer(&request, true, |entry| entry.stanza).unwrap().len(), 51);
        began.elapsed()
    };
    let mut times: Vec<Duration> = (0..PAGES).map(page).collect();
    times.sort_unstable();
    let [median, slow] = [50, 99].map(|percent| times[PAGES * percent / 100].as_secs_f64() * 1000.0);
    println!("| {name} | {median:.2} ms | {slow:.2} ms |");
}
