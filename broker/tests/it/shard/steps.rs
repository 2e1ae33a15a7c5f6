//! The test kit's bound on the work of a step.

use std::sync::Arc;

use heronry_broker::link::ShardId;
use heronry_broker::shard::{Config, Io, Shard};
use heronry_broker::testkit::{Disk, STEP_READ_MAX, Seed, take_step};

#[test]
#[should_panic(expected = "has to be sliced")]
fn a_step_that_reads_too_much_fails_its_test() {
    let mut shard = Shard::new(ShardId(0), Arc::new(Config::alone("example.org", 1)));
    let mut io = Io {
        rows: &Disk::default(),
        now: heronry_rows::Timestamp(1),
        elapsed: std::time::Duration::ZERO,
        random: &mut Seed::new(1),
        out: &mut Vec::new(),
    };
    shard.lead(1, &mut io).unwrap();
    take_step(&mut shard, &mut io, |_, io| {
        (0..=STEP_READ_MAX).for_each(|_| drop(io.rows.row(b"key")));
    });
}
