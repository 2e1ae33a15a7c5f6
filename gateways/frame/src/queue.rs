//! Queues and streams: the records of an account's domain, as gateways see them.

use std::time::{Duration, UNIX_EPOCH};

use heronry_client::{
    RequestError,
    streams::{self, Outcome, Read},
};

use crate::{Error, ErrorKind, Payload, Session, Value, topic::check_name};

/// Bytes of a name that is sent to the broker, which has the exact rules.
const NAME_BYTES_MAX: usize = 255;

/// A consumer of a stream, whether it exists or not: the first fetch makes it. Requests fail with `NotFound` if there
/// is no such stream, and with `Forbidden` if the account may not use the queue.
#[derive(Clone, Debug)]
pub struct Queue {
    session: Session,
    queue: streams::Queue,
}

/// One of those that compete for the records of a [`Queue`]. When it is dropped, the records that it holds go to the
/// others at once.
#[derive(Debug)]
pub struct Member {
    session: Session,
    member: streams::Member,
}

/// One publish in a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamRecord {
    /// Its id, topic, time, publisher and payload.
    pub value: Value,
    /// How often a queue has given it out, this time included; 0 outside a queue.
    pub tries: u32,
    /// The position after it, if the read has asked for positions.
    pub position: Option<String>,
    /// The payload is left out, because no stanza can carry it. Never in a queue.
    pub is_too_large: bool,
}

/// What a read of a stream has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamPage {
    /// None, also before the wait is over, if only records were passed that the reader does not get.
    pub records: Vec<StreamRecord>,
    /// Where the next read begins. It is safe in a URL.
    pub position: String,
}

impl Session {
    /// The queue that a consumer of a stream is.
    ///
    /// # Errors
    /// `BadRequest` for a name that is empty, too long, or has control characters.
    pub fn queue(&self, stream: &str, consumer: &str) -> Result<Queue, Error> {
        check_name("the name of a stream", stream, NAME_BYTES_MAX)?;
        check_name("the name of a consumer", consumer, NAME_BYTES_MAX)?;
        Ok(Queue {
            session: self.clone(),
            queue: self.client().queue(stream, consumer),
        })
    }

    /// Reads a stream without a consumer: the records that the account may read. `max` counts as 1000 at most, and
    /// `wait` as a minute.
    pub async fn read_stream(&self, read: Read) -> Result<StreamPage, Error> {
        check_name("the name of a stream", &read.stream, NAME_BYTES_MAX)?;
        let page = self.while_open(self.client().read_stream(read)).await;
        let page = page.ok_or_else(ended)??;
        Ok(StreamPage {
            records: page.records.into_iter().map(StreamRecord::of).collect(),
            position: page.position,
        })
    }
}

impl Queue {
    /// Takes up to `max` records (1000 at most), and waits up to `wait` (a minute at most) for the first. They are the
    /// account's until they are settled, their time is out, or this process loses the account's session. If the future
    /// is dropped, none is taken.
    pub async fn fetch(&self, max: usize, wait: Duration) -> Result<Vec<StreamRecord>, Error> {
        fetched(self.session.while_open(self.queue.fetch(max, wait)).await)
    }

    /// Acknowledges, releases or rejects records that any session of the account has taken, and returns when the broker
    /// has stored that. Records that the account does not hold any more are ignored; a text that is no id is
    /// `BadRequest`.
    pub async fn settle(&self, ids: &[impl AsRef<str>], outcome: &Outcome) -> Result<(), Error> {
        Ok(self.queue.settle(ids, outcome).await?)
    }

    /// A new member, for a client whose connection lasts.
    pub fn member(&self) -> Member {
        Member {
            session: self.session.clone(),
            member: self.queue.member(),
        }
    }
}

impl Member {
    /// As [`Queue::fetch`], but the records are this member's also if the future is dropped. A fetch of this member
    /// that still waits is answered at once, without records.
    pub async fn fetch(&self, max: usize, wait: Duration) -> Result<Vec<StreamRecord>, Error> {
        fetched(self.session.while_open(self.member.fetch(max, wait)).await)
    }
}

impl StreamRecord {
    fn of(record: streams::Record) -> Self {
        let payload = Payload {
            bytes: record.payload.bytes,
            content_type: record.payload.media_type,
            properties: record.payload.properties,
        };
        Self {
            value: Value {
                topic: record.topic,
                id: record.id,
                payload,
                publisher: record.publisher,
                time: Some(UNIX_EPOCH + Duration::from_micros(record.time)),
                position: None,
            },
            tries: record.tries,
            position: record.position,
            is_too_large: record.is_too_large,
        }
    }
}

/// `None` is the answer in a session that was closed first.
fn fetched(answer: Option<Result<Vec<streams::Record>, RequestError>>) -> Result<Vec<StreamRecord>, Error> {
    let records = answer.ok_or_else(ended)??;
    Ok(records.into_iter().map(StreamRecord::of).collect())
}

fn ended() -> Error {
    Error::new(ErrorKind::Unavailable, "the login has ended")
}
