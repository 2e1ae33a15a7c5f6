//! Backlogs: the unsent rows of a long queue are read and decoded by the
//! [actor of its session](heronry_broker_engine::actors::session_actor), ahead of the client's window.
//!
//! An actor sees only committed rows. So it is not asked while a change of an unsent row may be uncommitted, and its
//! answer is dropped if there has been one since.

use super::queue::Queue;
use crate::rows::{Position, client_key};
use crate::{MqttService, Task};
use heronry_broker_engine::actors::session_actor::{Content, Entry, Page, PageRequest, Source};
use heronry_broker_engine::actors::{Entity, Request, successor};
use heronry_broker_engine::engine::{BatchNo, Engine, Io, Transaction};
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::QueueRow;

/// How a queue stands with its actor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reading {
    /// Rows after the cursor have been changed or deleted, or have belonged to a former queue.
    #[default]
    Changed,
    /// All such changes are in the batches up to this one.
    After(BatchNo),
    /// The actor has been asked for the rows after this `seq`.
    Asked(u64),
}

impl Queue {
    /// Whether its unsent rows are more than one read, and more than its window takes. Their packet identifiers
    /// count them, unless there are gaps or more than 65 535; either reader would be right.
    pub(super) fn is_long(&self, room: usize, engine: &Engine) -> bool {
        let unsent = usize::from(self.end_of_rows().id.wrapping_sub(self.cursor.id));
        unsent > room.max(engine.config().limits.drain_rows)
    }

    /// Asks the actor for as many rows as the window has room for, as soon as it would find them as they are.
    pub(super) fn ask_actor(&mut self, name: &str, room: usize, engine: &mut Engine, io: &mut Io<'_>) {
        match self.reading {
            Reading::Changed => {
                self.reading = Reading::After(engine.pipeline().waits_for(None));
                let mut transaction = Transaction::of_shard();
                transaction.cause(Task::SendQueue(name.to_owned()));
                engine.finish(transaction, io);
            }
            Reading::After(batch) if engine.pipeline().is_committed(batch) => {
                self.reading = Reading::Asked(self.cursor.seq);
                let request = PageRequest {
                    source: Source::Mqtt,
                    prefix: client_key(engine, Table::MqttQueue, name, &[]),
                    from: successor(&self.cursor.key(engine, name)),
                    limit: engine.config().limits.drain_rows,
                    room,
                    window: self.room_in_bytes(),
                };
                engine
                    .actors()
                    .ask(Entity::Client(name.into()), Request::Page(request), io);
            }
            Reading::After(_) | Reading::Asked(_) => {}
        }
    }
}

fn row_of(entry: Entry) -> Option<(Position, QueueRow)> {
    let row = match entry.content {
        Some(Content::Queued(row)) => *row,
        _ => QueueRow::default(),
    };
    Some((Position::of_key(&entry.key)?, row))
}

impl MqttService<'_> {
    /// Sends the rows that a client's actor has read.
    pub(crate) fn backlog_arrives(&mut self, name: &str, page: Page, io: &mut Io<'_>) {
        let client = self.mqtt.sessions.clients.if_awake_mut(name);
        let Some(queue) = client.and_then(|client| client.queue.as_mut()) else {
            return;
        };
        let Reading::Asked(after) = queue.reading else {
            return self.send_queue(name, io);
        };
        queue.reading = Reading::After(BatchNo::default());
        if after != queue.cursor.seq {
            return self.send_queue(name, io);
        }
        let rows = page.entries.into_iter().filter_map(row_of);
        let rows = Vec::from_iter(rows.filter(|(position, _)| position.seq > after));
        if rows.is_empty() {
            // Only the shard knows whether rows are on their way.
            self.send_queue_from(name, false, io);
        } else if self.send_rows(name, rows, io) {
            self.send_queue(name, io);
        }
    }
}
