//! Links to queues: a link is a member of a consumer, which fetches as much as it has credit for.

use std::{pin::pin, time::Duration};

use fe2o3_amqp::{
    Sender,
    link::{SendError, delivery::DeliveryFut},
    types::{definitions, messaging},
};
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use heronry_gateway::{Error, ErrorKind, Member, Outcome, Queue, Session, StreamRecord, Topic};
use tokio::{sync::mpsc, time::sleep};

use crate::{credit::Credit, link::translated, message};

/// What the address of a queue begins with.
pub(crate) const PREFIX: &str = "$queue/";

/// How long a fetch waits for a record before it is repeated.
const WAIT: Duration = Duration::from_secs(60);

/// The pause after a fetch for which the broker was busy.
const PAUSE: Duration = Duration::from_secs(1);

/// The id of a record that was sent, and the client's outcome.
type Sent = (String, DeliveryFut<Result<messaging::Outcome, SendError>>);

/// A link's side of a queue.
pub(crate) struct QueueSource {
    queue: Queue,
    member: Member,
    credit: Credit,
}

/// Warns of a topic that does not exist yet and is named like a queue. Such a topic is valid, and a stream may record it.
pub(crate) async fn warn_of_new_topic(topic: &Topic) {
    let address = topic.name();
    if address.starts_with(PREFIX)
        && topic
            .position()
            .await
            .is_err_and(|error| error.kind == ErrorKind::NotFound)
    {
        tracing::warn!(
            address,
            "an AMQP address is a new topic, not a queue: send to a stream's topic, and receive from $queue/STREAM/CONSUMER"
        );
    }
}

impl QueueSource {
    /// Joins the queue `STREAM/CONSUMER`; `None` if that is not its form, or there is no such stream.
    pub(crate) async fn open(account: &Session, name: &str, credit: Credit) -> Result<Option<Self>, Error> {
        let names = name.split_once('/');
        let Some(queue) = names.and_then(|(stream, consumer)| account.queue(stream, consumer).ok()) else {
            return Ok(None);
        };
        let member = queue.member();
        let joined = member.fetch(0, Duration::ZERO).await;
        match joined {
            Ok(_) => Ok(Some(Self { queue, member, credit })),
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Unsupported) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Ends with the reason to detach, or with `None` if the client has. The member goes when the broker has the last
    /// outcomes, and so releases what is unsettled.
    pub(crate) async fn forward(self, sender: &mut Sender) -> Option<Box<definitions::Error>> {
        // Bounded by the credit's count of unsettled deliveries.
        let (sent, outcomes) = mpsc::unbounded_channel();
        let (error, ()) = tokio::join!(self.transfer(sender, sent), self.settle(outcomes));
        error.map(translated)
    }

    async fn transfer(&self, sender: &mut Sender, sent: mpsc::UnboundedSender<Sent>) -> Option<Error> {
        loop {
            let records = tokio::select! {
                records = self.next_records() => records,
                _ = sender.on_detach() => return None,
            };
            let mut records = match records {
                Ok(records) => records.into_iter().peekable(),
                Err(error) => return Some(error),
            };
            while let Some(record) = records.next_if(|_| self.credit.spend()) {
                let id = record.value.id.clone();
                let outcome = sender.send_batchable(message::from_record(record)).await.ok()?;
                sent.send((id, outcome)).ok()?;
            }
            // The receiver has taken credit back.
            let unsent: Vec<_> = records.map(|record| record.value.id).collect();
            self.report(&unsent, &Outcome::Release).await;
        }
    }

    /// Waits for credit, and then for records.
    async fn next_records(&self) -> Result<Vec<StreamRecord>, Error> {
        loop {
            let demand = self.credit.demand().await;
            let fetched = match demand.room {
                0 => Ok(Vec::new()),
                room if demand.is_draining => self.member.fetch(room, Duration::ZERO).await,
                room => self.fetch_until_drain(room).await,
            };
            match fetched {
                Ok(records) if !records.is_empty() => return Ok(records),
                Ok(_) if demand.is_draining => self.credit.drained(),
                Ok(_) => {}
                Err(error) if matches!(error.kind, ErrorKind::Busy | ErrorKind::Timeout) => sleep(PAUSE).await,
                Err(error) => return Err(error),
            }
        }
    }

    async fn fetch_until_drain(&self, max: usize) -> Result<Vec<StreamRecord>, Error> {
        let mut fetch = pin!(self.member.fetch(max, WAIT));
        tokio::select! {
            biased;
            records = &mut fetch => return records,
            () = self.credit.draining() => {}
        }
        // The member's next fetch has this one answered.
        tokio::join!(fetch, self.member.fetch(0, Duration::ZERO)).0
    }

    /// Gives the broker the outcomes, each time all that have come meanwhile, until nothing is sent any more.
    async fn settle(&self, mut sent: mpsc::UnboundedReceiver<Sent>) {
        let settled = |(id, outcome): Sent| outcome.map(move |outcome| (id, outcome_of(outcome)));
        let mut unsettled = FuturesUnordered::new();
        loop {
            let first = tokio::select! {
                biased;
                Some(first) = unsettled.next() => first,
                next = sent.recv() => match next {
                    Some(next) => {
                        unsettled.push(settled(next));
                        continue;
                    }
                    None => return,
                },
            };
            unsettled.extend(std::iter::from_fn(|| sent.try_recv().ok()).map(settled));
            let mut outcomes = vec![first];
            outcomes.extend(std::iter::from_fn(|| unsettled.next().now_or_never().flatten()));
            for alike in outcomes.chunk_by(|one, other| one.1 == other.1) {
                let ids: Vec<_> = alike.iter().map(|(id, _)| id.clone()).collect();
                self.report(&ids, &alike[0].1).await;
            }
            self.credit.settled(outcomes.len());
        }
    }

    async fn report(&self, ids: &[String], outcome: &Outcome) {
        if let Err(error) = self.queue.settle(ids, outcome).await {
            tracing::debug!(%error, "settled records stay in their queue, and will come again");
        }
    }
}

/// §3.4. A transfer that was sent settled counts as accepted, and one that ends without an outcome as released.
fn outcome_of(outcome: Result<messaging::Outcome, SendError>) -> Outcome {
    match outcome {
        Ok(messaging::Outcome::Accepted(_)) => Outcome::Acknowledge,
        Ok(messaging::Outcome::Rejected(rejected)) => {
            let reason = rejected.error.and_then(|error| error.description);
            Outcome::Reject(reason.unwrap_or_default())
        }
        Ok(messaging::Outcome::Released(_) | messaging::Outcome::Modified(_)) | Err(_) => Outcome::Release,
    }
}
