//! Streams of records and their queues, at Heronry's service `streams.DOMAIN`.
//!
//! ```no_run
//! # async fn example(client: &heronry_client::Client) -> Result<(), heronry_client::RequestError> {
//! let mut work = client.queue("readings", "billing").consume(100);
//! loop {
//!     let record = work.next().await?;
//!     println!("{}: {:?}", record.topic, record.payload.text());
//!     work.acknowledge(&record).await?;
//! }
//! # }
//! ```
//!
//! A record of a queue comes at least once: until it is acknowledged or has become a dead letter.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use heronry_xmpp::{
    backoff::Backoff,
    jid::BareJid,
    xep::streams::{self, Fetch, PREFIX, Settle},
    xml::Element,
};
use tokio::{runtime::Handle, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::{Client, Request, RequestError};

pub use heronry_xmpp::xep::{
    payload::Payload,
    streams::{Outcome, Page, RECORDS_MAX, Read, Record, Start, WAIT_MAX},
};

/// Waits between attempts of [`Consuming`].
const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// A consumer of a stream, whether it exists or not: the first fetch makes it. Made by [`Client::queue`].
///
/// Its verbs are single requests; see [`RequestError`] for their errors.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    node: String,
}

/// One of those that compete for the records of a queue. When it is dropped or its session ends, the records that it
/// holds go to the others at once.
#[derive(Debug)]
pub struct Member {
    queue: Queue,
    name: String,
    /// Its records stay taken when it is dropped.
    stays: bool,
}

/// The records of a queue one by one, over lost connections and new sessions. Made by [`Queue::consume`].
///
/// Its verbs ask again while an error [is transient](RequestError::is_transient) and the client is not closed.
#[derive(Debug)]
pub struct Consuming {
    member: Arc<Member>,
    batch: usize,
    records: VecDeque<Record>,
    fetching: Option<AbortOnDropHandle<Result<Vec<Record>, RequestError>>>,
}

impl Client {
    /// The queue that a consumer of a stream is, in the domain of our account.
    pub fn queue(&self, stream: &str, consumer: &str) -> Queue {
        Queue {
            client: self.clone(),
            node: format!("{stream}/{consumer}"),
        }
    }

    /// Reads a stream without a consumer: the records that the account may read, and the position for the next read.
    /// A page may be empty before its wait is over, if other records were passed.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn read_stream(&self, read: Read) -> Result<Page, RequestError> {
        let wait = read.wait;
        page(ask(self, &streams::Request::Read(read), wait).await?.as_ref())
    }
}

impl Queue {
    /// Takes up to `max` records, and waits up to `wait` for the first. They are ours until they are
    /// [settled](Self::settle), their time is out, or the session ends. If the future is dropped, none is taken.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn fetch(&self, max: usize, wait: Duration) -> Result<Vec<Record>, RequestError> {
        let mut member = self.member();
        let records = member.fetch(max, wait).await?;
        member.stays = true;
        Ok(records)
    }

    /// Says what has become of records that any session of the account has taken, and returns when the broker has
    /// stored that.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn settle(&self, ids: &[impl AsRef<str>], outcome: &Outcome) -> Result<(), RequestError> {
        for ids in ids.chunks(RECORDS_MAX) {
            let request = streams::Request::Settle(Settle {
                node: self.node.clone(),
                ids: ids.iter().map(|id| id.as_ref().to_owned()).collect(),
                outcome: outcome.clone(),
            });
            ask(&self.client, &request, Duration::ZERO).await?;
        }
        Ok(())
    }

    /// A new member, for several fetches whose records belong together.
    pub fn member(&self) -> Member {
        Member {
            queue: self.clone(),
            name: self.client.shared().next_id(),
            stays: false,
        }
    }

    /// A new member that fetches up to `batch` records whenever the application has taken the last. Their time runs
    /// from then on, so a batch must be done within the consumer's time-out.
    pub fn consume(&self, batch: usize) -> Consuming {
        Consuming {
            member: Arc::new(self.member()),
            batch: batch.max(1),
            records: VecDeque::new(),
            fetching: None,
        }
    }
}

impl Member {
    /// Takes up to `max` records, and waits up to `wait` for the first. A fetch of this member that still waits is
    /// answered at once, without records.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn fetch(&self, max: usize, wait: Duration) -> Result<Vec<Record>, RequestError> {
        let request = streams::Request::Fetch(Fetch {
            node: self.queue.node.clone(),
            member: self.name.clone(),
            max,
            wait,
        });
        Ok(page(ask(&self.queue.client, &request, wait).await?.as_ref())?.records)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.stays, Handle::try_current()) {
            let client = self.queue.client.servant();
            let request = streams::Request::Leave {
                node: std::mem::take(&mut self.queue.node),
                member: std::mem::take(&mut self.name),
            };
            // If this fails, the member ends with its session or when its records' time is out.
            runtime.spawn(async move { drop(ask(&client, &request, Duration::ZERO).await) });
        }
    }
}

impl Consuming {
    /// The next record. Cancel safe.
    ///
    /// # Errors
    /// The stream is gone, the account may not use the queue, or the client is closed.
    pub async fn next(&mut self) -> Result<Record, RequestError> {
        loop {
            if let Some(record) = self.records.pop_front() {
                return Ok(record);
            }
            let fetching = self.fetching.get_or_insert_with(|| {
                let (member, batch) = (Arc::clone(&self.member), self.batch);
                let fetch = async move { patiently(&member.queue.client, || member.fetch(batch, WAIT_MAX)).await };
                AbortOnDropHandle::new(tokio::spawn(fetch))
            });
            let fetched = fetching.await;
            self.fetching = None;
            self.records = fetched.map_err(|_| RequestError::Disconnected)??.into();
        }
    }

    /// Says that a record is done.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn acknowledge(&self, record: &Record) -> Result<(), RequestError> {
        self.settle(record, Outcome::Acknowledge).await
    }

    /// Gives a record back, for another try by any member.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn release(&self, record: &Record) -> Result<(), RequestError> {
        self.settle(record, Outcome::Release).await
    }

    /// Makes a dead letter of a record.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn reject(&self, record: &Record, reason: &str) -> Result<(), RequestError> {
        self.settle(record, Outcome::Reject(reason.to_owned())).await
    }

    async fn settle(&self, record: &Record, outcome: Outcome) -> Result<(), RequestError> {
        let (queue, ids) = (&self.member.queue, [&record.id]);
        patiently(&queue.client, || queue.settle(&ids, &outcome)).await
    }
}

/// Sends a request that the service may answer `wait` later than others.
async fn ask(client: &Client, request: &streams::Request, wait: Duration) -> Result<Option<Element>, RequestError> {
    let service = format!("{PREFIX}{}", client.jid().domain());
    let service = BareJid::new(None, &service).map_err(|_| RequestError::TooLong)?;
    let timeout = client.options().request_timeout.saturating_add(wait.min(WAIT_MAX));
    let request = Request::set(request.to_element()).to(service).within(timeout);
    client.request(request).await
}

fn page(answer: Option<&Element>) -> Result<Page, RequestError> {
    answer.and_then(Page::parse).ok_or(RequestError::Malformed)
}

/// Repeats a request until it has an answer that does not pass by itself.
async fn patiently<T, F>(client: &Client, request: impl Fn() -> F) -> Result<T, RequestError>
where
    F: Future<Output = Result<T, RequestError>>,
{
    let (mut retry, commands) = (RETRY, client.commands());
    loop {
        match request().await {
            Err(error) if error.is_transient() && !commands.is_closed() => sleep(retry.next_delay()).await,
            answer => return answer,
        }
    }
}
