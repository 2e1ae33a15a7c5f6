//! What it costs to look up one account among a million and among ten: microseconds, and bytes read from files, with
//! the default options.
//!
//! `cargo bench -p heronry-storage --bench look_ups [--
//! MILLIONS…]`: without a number one million, with `10` some minutes and 3 GiB in `TMPDIR`. It fails when a look-up
//! reads more than a few small blocks.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a benchmark prints, and reads clocks"
)]

use std::time::Instant;

use bytes::Bytes;
use heronry_rows::Key;
use heronry_storage::{Batch, Options, RocksStore, Rows as _, ShardId, Store as _, Timestamp, Write};
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

const SHARD: ShardId = ShardId(0);
/// Rows that are applied together.
const BATCH: u64 = 1000;
const LOOK_UPS: u64 = 20_000;
/// An account with keys for one hash function, as an import leaves it.
const ACCOUNT_BYTES: usize = 130;
/// Of the index, the filter and the rows a small block each, and now and then one more.
const READ_BYTES_MAX: u64 = 32 << 10;

fn main() {
    let mut millions: Vec<u64> = std::env::args().filter_map(|argument| argument.parse().ok()).collect();
    if millions.is_empty() {
        millions.push(1);
    }
    println!("  accounts | there: µs, bytes read | not there: µs, bytes read | again: µs, bytes read");
    for accounts in millions.into_iter().map(|millions| millions * 1_000_000) {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        fill(&store, accounts);
        // What is in memory goes to files.
        store.close().unwrap();
        drop(store);
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let random = |number: u64| number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20;
        let there = look_up(&store, |number| random(number) % accounts);
        let not_there = look_up(&store, |number| accounts + random(number));
        let again = look_up(&store, |number| random(number % 100) % accounts);
        let [there, not_there, again] =
            [there, not_there, again].map(|(micros, bytes)| format!("{micros:6.1} {bytes:8}"));
        println!("{accounts:>10} | {there} | {not_there} | {again}");
    }
}

/// The key of an account's row: a slot, a table, an address.
fn key(account: u64) -> Key {
    let slot = (account.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 52) as u16;
    let address = format!("device-{account:08}@example.org");
    [&slot.to_be_bytes()[..], &[1], address.as_bytes()].concat().into()
}

fn fill(store: &RocksStore, accounts: u64) {
    let mut random = 1u64;
    for first in (0..accounts).step_by(BATCH as usize) {
        let writes = (first..first + BATCH).map(|account| {
            // Keys are as good as random: they cannot be compressed.
            let value = std::iter::repeat_with(|| {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (random >> 56) as u8
            });
            Write::Put(key(account), Bytes::from_iter(value.take(ACCOUNT_BYTES)))
        });
        let batch = Batch {
            at: Timestamp(first),
            writes: writes.collect(),
        };
        store
            .apply(SHARD, &[batch], Bytes::copy_from_slice(&first.to_be_bytes()))
            .unwrap();
    }
}

/// Microseconds, and bytes read from files, of each look-up.
fn look_up(store: &RocksStore, account: impl Fn(u64) -> u64) -> (f64, u64) {
    let rows = store.rows(SHARD);
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut context = PerfContext::default();
    context.reset();
    let began = Instant::now();
    for number in 0..LOOK_UPS {
        rows.row(&key(account(number))).unwrap();
    }
    let micros = began.elapsed().as_secs_f64() * 1e6 / LOOK_UPS as f64;
    let bytes = context.metric(PerfMetric::BlockReadByte) / LOOK_UPS;
    assert!(bytes <= READ_BYTES_MAX, "a look-up reads {bytes} bytes");
    (micros, bytes)
}
