//! The engine by itself.

use std::sync::Arc;
use std::time::Duration;

use super::clock::Empty;
use heronry_broker::link::{SessionId, ShardId};
use heronry_broker::shard::{Config, Io, Shard};
use heronry_broker::testkit::{Seed, probe};
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, Jid};

struct Unreadable;

impl Rows for Unreadable {
    fn row(&self, _: &[u8]) -> Result<Option<Value>, RowsError> {
        Err(RowsError("damaged".to_owned()))
    }

    fn scan(&self, prefix: &[u8], _: &[u8], _: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.row(prefix).map(|_| Vec::new())
    }

    fn scan_back(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.scan(prefix, from, limit)
    }
}

fn with_shard(rows: &dyn Rows, test: impl FnOnce(&mut Shard, &BareJid, &mut Io<'_>)) {
    let mut shard = Shard::new(ShardId(0), Arc::new(Config::alone("example.org", 1)));
    let mut io = Io {
        rows,
        now: Timestamp(1),
        elapsed: Duration::ZERO,
        random: &mut Seed::new(1),
        out: &mut Vec::new(),
    };
    test(&mut shard, &BareJid::parse("juliet@example.org").unwrap(), &mut io);
}

/// A session that is too slow ends in one transaction, which notes the frames under way and the one that overflowed.
#[test]
fn all_frames_that_one_transaction_notes_are_known_as_repeats() {
    with_shard(&Empty, |shard, juliet, io| {
        let session = SessionId {
            term: 1,
            counter: 1,
            shard: 0,
        };
        probe::note_executed(shard, juliet, session, &[1, 2], io);
        let known = [1, 2, 3].map(|frame| probe::is_executed(shard, juliet, session, frame, io));
        assert_eq!(known, [true, true, false]);
    });
}

#[test]
fn an_account_that_cannot_be_read_blocks_every_sender() {
    let romeo = Jid::parse("romeo@example.org").unwrap();
    with_shard(&Empty, |shard, juliet, io| {
        assert!(!probe::blocks(shard, juliet, &romeo, io));
    });
    with_shard(&Unreadable, |shard, juliet, io| {
        assert!(probe::blocks(shard, juliet, &romeo, io));
    });
}
