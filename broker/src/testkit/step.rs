//! Steps of shards, and the rules that each must keep whatever test takes it: its work is bounded, and its errors say
//! whom they are from.

use crate::shard::{Io, Output, Shard};
use heronry_broker_engine::link::ToEdge;
use heronry_broker_engine::rows::Counted;

/// Rows written, sessions touched and messages sent in one step, each.
pub const STEP_WORK_MAX: usize = 4096;

/// Rows read in one step. The largest request that cannot be sliced, 500 changes of a room's lists (XEP-0045 §9.2),
/// reads a dozen for each.
pub const STEP_READ_MAX: usize = 8192;

/// What a step has done.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    rows_read: usize,
    rows_written: usize,
    /// Sessions of XMPP that it has looked up; not those that it has only passed over.
    sessions: usize,
    /// For devices, edges and other shards.
    messages: usize,
}

/// Lets a shard take a step and flush, and returns the number of rows that it has read. `io` has no outputs yet.
///
/// # Panics
/// When the step does too much, or sends an error from nobody.
pub fn take_step(shard: &mut Shard, io: &mut Io<'_>, step: impl FnOnce(&mut Shard, &mut Io<'_>)) -> usize {
    take(shard, io, true, step)
}

/// As [`take_step`]. Where the kit is part of what is measured, a step is not checked.
pub(super) fn take(
    shard: &mut Shard,
    io: &mut Io<'_>,
    is_checked: bool,
    step: impl FnOnce(&mut Shard, &mut Io<'_>),
) -> usize {
    let rows = Counted::new(io.rows);
    let mut counted = io.reading(&rows);
    if is_checked {
        shard.engine.count_touched();
    }
    step(shard, &mut counted);
    shard.flush(&mut counted);
    if is_checked {
        end_check(shard, rows.read(), io.out);
    }
    rows.read()
}

/// Lets a shard take a message, which is of MQTT and routine if the flag is set.
///
/// # Panics
/// When such a message has a row read, as it would to wake a client.
pub(super) fn take_message(is_routine: bool, io: &mut Io<'_>, take: impl FnOnce(&mut Io<'_>)) {
    let rows = Counted::new(io.rows);
    take(&mut io.reading(&rows));
    assert!(!is_routine || rows.read() == 0, "a routine step has read rows");
}

fn end_check(shard: &mut Shard, rows_read: usize, outputs: &[Output]) {
    let mut work = Work {
        rows_read,
        sessions: shard.engine.take_touched(),
        ..Work::default()
    };
    outputs.iter().for_each(|output| work.add(output));
    work.check();
    outputs.iter().for_each(check_sender);
}

impl Work {
    fn add(&mut self, output: &Output) {
        match output {
            Output::Propose { batch, .. } => self.rows_written += batch.writes.len(),
            Output::Edge { message, .. } => {
                self.messages += match message {
                    ToEdge::Fanout(fanout) => fanout.recipients.len(),
                    ToEdge::MqttFanout(fanout) => fanout.conns.len(),
                    _ => 1,
                }
            }
            Output::Count(_) | Output::Incident(_) => {}
            _ => self.messages += 1,
        }
    }

    fn check(self) {
        let reads_little = self.rows_read <= STEP_READ_MAX && self.sessions <= STEP_WORK_MAX;
        assert!(
            reads_little && self.rows_written.max(self.messages) <= STEP_WORK_MAX,
            "a step of a shard does too much, and has to be sliced: {self:?}"
        );
    }
}

fn check_sender(output: &Output) {
    if let Output::Edge {
        message: ToEdge::Deliver { delivery, .. },
        ..
    } = output
    {
        let stanza = &delivery.stanza;
        assert!(
            !stanza.kind.is_error() || stanza.from.is_some(),
            "an error is from nobody: {stanza:?}"
        );
    }
}
