//! A Kafka topic: the login, the partitions, and requests to their leaders, each with a bounded time.

use std::{sync::Arc, time::Duration};

use rskafka::{
    BackoffConfig,
    client::{
        Client, ClientBuilder, Credentials, SaslConfig,
        error::{Error, ProtocolError},
        partition::{Compression, PartitionClient, UnknownTopicHandling},
    },
    record::Record as Message,
};
use tokio::time::sleep;
use url::Url;

use super::Place;
use crate::{Context, Problem, RecordId, Rejected, Sasl, network, writers};

const PORT: u16 = 9092;

/// Bytes of messages after which a request takes no further one: half of Kafka's usual `message.max.bytes`.
const REQUEST_BYTES: usize = 512 << 10;

/// The same for the first request after a failure, which may have been one that the link is too slow for.
const CAUTIOUS_BYTES: usize = 16 << 10;

/// The library's own retries, which would go on for ever. They are enough to replace a connection that was idle.
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(10),
    max_backoff: Duration::from_millis(20),
    base: 2.0,
    deadline: Some(Duration::from_millis(50)),
};

/// The pauses, in milliseconds, after which a partition's leader is looked for again. Then the sink has a problem.
const PAUSES: [u64; 4] = [0, 100, 400, 1500];

/// The longest pause for a quota.
const THROTTLE_MAX: Duration = Duration::from_secs(60);

/// The messages that a topic has not taken, each with whether it might have refused any other as well.
pub(super) type Refusals = Vec<(Rejected, bool)>;

/// What a partition has answered to the first messages of its queue.
#[derive(Default)]
pub(super) struct Produced {
    /// The offsets of those that it has taken.
    pub(super) offsets: Vec<i64>,
    pub(super) refusals: Refusals,
}

/// The topic of one sink.
pub(super) struct Topic {
    pub(super) context: Context,
    client: Client,
    name: String,
}

impl Topic {
    pub(super) async fn connect(context: Context) -> Result<Self, Problem> {
        let settings = &context.settings;
        let Place { brokers, topic: name } = Place::parse(&settings.to).map_err(Problem)?;
        let address = |url: &Url| format!("{}:{}", network::host(url), url.port().unwrap_or(PORT));
        let mut builder = ClientBuilder::new(brokers.iter().map(address).collect())
            .client_id(format!("heronry-{}", context.sink))
            .backoff_config(BACKOFF);
        if settings.scheme() == "kafkas" {
            builder = builder.tls_config(Arc::new(context.access.tls(settings)?));
        }
        if let (Some(user), Some(password)) = network::login(&brokers[0], &context)? {
            let credentials = Credentials::new(user, password);
            builder = builder.sasl_config(match settings.sasl.unwrap_or(Sasl::Plain) {
                Sasl::Plain => SaslConfig::Plain(credentials),
                Sasl::ScramSha256 => SaslConfig::ScramSha256(credentials),
                Sasl::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        let client = context.within(builder.build()).await?.map_err(problem)?;
        Ok(Self { context, client, name })
    }

    /// How many partitions it has now, one at least. This also renews what the library knows of their leaders.
    pub(super) async fn partitions(&self) -> Result<usize, Problem> {
        let topics = self.context.within(self.client.list_topics()).await?.map_err(problem)?;
        let topic = topics.iter().find(|topic| topic.name == self.name);
        let count = topic.map(|topic| topic.partitions.len()).filter(|count| *count > 0);
        count.ok_or_else(|| Problem(format!("Kafka has no topic {}, or hides it from this user", self.name)))
    }

    /// As [`Self::partitions`]. A broker that creates topics on demand does so when it is asked about one by its name.
    pub(super) async fn partitions_on_demand(&self) -> Result<usize, Problem> {
        if let Ok(count) = self.partitions().await {
            return Ok(count);
        }
        let _ = self.context.within(self.leader(0)).await?;
        self.partitions().await
    }

    /// Writes messages to one partition, in order, and notes each answer in `produced`.
    pub(super) async fn produce(
        &self,
        partition: usize,
        leader: &mut Option<PartitionClient>,
        mut rest: &[(RecordId, Message)],
        produced: &mut Produced,
    ) -> Result<(), Problem> {
        let has_failed = self.context.cluster.has_failed();
        let (mut bytes_max, mut pauses) = (
            if has_failed { CAUTIOUS_BYTES } else { REQUEST_BYTES },
            PAUSES.into_iter(),
        );
        while let Some((id, first)) = rest.first() {
            let (mut messages, mut bytes) = (vec![first.clone()], first.approximate_size());
            while let Some((_, message)) = rest.get(messages.len())
                && bytes + message.approximate_size() <= bytes_max
            {
                bytes += message.approximate_size();
                messages.push(message.clone());
            }
            let count = messages.len();
            let mark = writers::mark(&self.context).into_bytes();
            messages[count - 1].headers.insert(writers::MARK.to_owned(), mark);
            match self.context.within(self.send(partition, leader, messages)).await? {
                Ok(offsets) => {
                    produced.offsets.extend(offsets);
                    (rest, bytes_max) = (&rest[count..], (bytes_max * 2).min(REQUEST_BYTES));
                    // KIP-219: the messages are stored, and the next ones are to wait.
                    if let Some(pause) = leader
                        .as_mut()
                        .map(PartitionClient::take_throttle)
                        .filter(|it| !it.is_zero())
                    {
                        sleep(pause.min(THROTTLE_MAX)).await;
                    }
                }
                // The leader may have moved. The library would go on asking the one that it remembers.
                Err(error @ Error::RetryFailed(_)) => {
                    sleep(Duration::from_millis(pauses.next().ok_or_else(|| problem(error))?)).await;
                    *leader = None;
                    self.partitions().await?;
                }
                Err(error) => match objection(&error).ok_or_else(|| problem(error))? {
                    _ if count > 1 => bytes_max = bytes / 2,
                    (words, is_suspect) => {
                        let reason = format!("its {bytes} bytes are {words}");
                        produced.refusals.push((Rejected { id: *id, reason }, is_suspect));
                        rest = &rest[1..];
                    }
                },
            }
        }
        Ok(())
    }

    async fn send(
        &self,
        partition: usize,
        leader: &mut Option<PartitionClient>,
        messages: Vec<Message>,
    ) -> Result<Vec<i64>, Error> {
        let leader = match leader {
            Some(leader) => leader,
            None => leader.insert(self.leader(partition).await?),
        };
        leader.produce(messages, Compression::NoCompression).await
    }

    async fn leader(&self, partition: usize) -> Result<PartitionClient, Error> {
        let (name, partition) = (self.name.clone(), i32::try_from(partition).unwrap_or(i32::MAX));
        self.client
            .partition_client(name, partition, UnknownTopicHandling::Error)
            .await
    }
}

/// What is wrong with the messages of a request, if the error is about them, and whether that could hold for all.
const fn objection(error: &Error) -> Option<(&'static str, bool)> {
    let Error::ServerError { protocol_error, .. } = error else {
        return None;
    };
    Some(match protocol_error {
        ProtocolError::MessageTooLarge | ProtocolError::RecordListTooLarge => {
            ("more than the Kafka topic takes (max.message.bytes)", false)
        }
        ProtocolError::InvalidRecord => ("no valid record for the Kafka topic", true),
        ProtocolError::InvalidTimestamp => (
            "of a time that the Kafka topic refuses (message.timestamp.before.max.ms)",
            false,
        ),
        _ => return None,
    })
}

fn problem(error: Error) -> Problem {
    Problem(match error {
        Error::ServerError { protocol_error, .. } => format!("Kafka answers {protocol_error}"),
        other => {
            let cause = network::cause(&other);
            // The library tells of its retries, and of each broker in a random order. One reason is enough.
            let last = cause
                .rsplit("Source: ")
                .next()
                .and_then(|rest| rest.rsplit("\": ").next());
            let words = last.and_then(|last| last.split(" with message ").next());
            format!("Kafka cannot be used: {}", network::quoted(words.unwrap_or_default()))
        }
    })
}
