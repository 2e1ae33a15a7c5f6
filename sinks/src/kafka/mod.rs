//! The Kafka target: records are produced at least once, and all replicas in sync have them before they count. The only
//! user of `rskafka`.
//!
//! A partition has one request under way at a time, so the records of a key stay in order.

mod neighbours;
mod partitioner;
#[cfg(test)]
mod tests;
mod topic;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use chrono::DateTime;
use futures::{StreamExt as _, future::BoxFuture, stream};
use rskafka::{client::partition::PartitionClient, record::Record as Message};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use url::Url;

use self::{
    neighbours::Neighbours,
    topic::{Produced, Refusals, Topic},
};
use crate::{
    Access, Batch, Context, Position, Problem, RecordId, Rejected, Settings, Source, Type, Value,
    kinds::Kind,
    lines::JsonLines,
    network,
    reading::Reading,
    verdict::{Answers, Transport},
    writers::Writers,
};

/// Partitions that are written at a time.
const PARTITIONS_AT_ONCE: usize = 32;

/// How old the number of partitions may be, as the Java client's `metadata.max.age.ms`.
const PARTITIONS_AGE_MAX: Duration = Duration::from_secs(300);

/// Refused records that the note names. Full: a partition with further ones gets its records again.
const AGAIN_MAX: usize = 2048;

pub(crate) const KIND: Kind = Kind {
    schemes: &["kafka", "kafkas"],
    settings: &["columns", "each", "key", "sasl"],
    check,
    open: |context| Box::pin(open(context)),
    preview,
    probe: |context| Box::pin(probe(context)),
};

/// What `kafka://USER@HOST:PORT,HOST:PORT/TOPIC` names.
struct Place {
    /// At least one. The first has the login.
    brokers: Vec<Url>,
    topic: String,
}

/// How the records of one sink become messages.
struct Messages {
    key: Source,
    /// Without it the value is the payload, or the element.
    lines: Option<JsonLines>,
}

/// The sink's note: how far partitions have come in a batch that has failed. They do not get those records again.
#[derive(Default, Serialize, Deserialize)]
struct Ahead {
    /// The generation and the version of the sink, and the number of partitions, for which it holds.
    of: (u64, u64, usize),
    partitions: BTreeMap<usize, Position>,
    /// The refused ones among them. These have to come again, to become dead letters.
    #[serde(default)]
    again: BTreeSet<RecordId>,
}

struct Kafka {
    ahead: Ahead,
    topic: Topic,
    messages: Messages,
    /// A connection to the leader of each partition, made when it is needed.
    leaders: Vec<Option<PartitionClient>>,
    counted: Instant,
    neighbours: Neighbours,
    writers: Writers,
}

fn check(settings: &Settings, access: &Access) -> Result<Vec<String>, String> {
    // The library dials whatever addresses a broker advertises, and offers no place for a check.
    if !access.is_trusted {
        return Err(
            "only an administrator of the cluster may make a sink to Kafka, whose brokers name further \
                    addresses that `gateway.callbacks` cannot check"
                .to_owned(),
        );
    }
    let Place { brokers, .. } = Place::parse(&settings.to)?;
    let has_password = settings.password.is_some() || brokers[0].password().is_some();
    if has_password == brokers[0].username().is_empty() || (settings.sasl.is_some() && !has_password) {
        return Err("a login to Kafka needs a user, as in kafkas://USER@HOST/TOPIC, and a password".to_owned());
    }
    Ok(brokers.iter().map(|url| network::host(url).to_owned()).collect())
}

async fn open(context: Context) -> Result<Box<dyn Transport>, Problem> {
    let messages = Messages::of(&context.settings);
    let topic = Topic::connect(context).await?;
    let partitions = topic.partitions_on_demand().await?;
    let mut ahead: Ahead = serde_json::from_str(&topic.context.note).unwrap_or_default();
    ahead.again.retain(|id| !id.is_behind(&topic.context.position));
    Ok(Box::new(Kafka {
        ahead,
        neighbours: Neighbours::default(),
        writers: Writers::of(&topic.context),
        topic,
        messages,
        leaders: (0..partitions).map(|_| None).collect(),
        counted: Instant::now(),
    }))
}

fn preview(settings: &Settings, reading: &Reading<'_>) -> Result<Option<String>, String> {
    let Message { key, value, .. } = Messages::of(settings).message(reading)?;
    let [key, value] = [key, value].map(|bytes| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned());
    Ok(Some(format!("key {key}, value {value}")))
}

async fn probe(context: Context) -> Result<Settings, Problem> {
    Topic::connect(context.clone()).await?.partitions().await?;
    Ok(context.settings)
}

impl Place {
    fn parse(url: &str) -> Result<Self, String> {
        let rest = url.split_once("://").unwrap_or_default().1;
        let (authority, topic) = rest.rsplit_once('/').unwrap_or_default();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        if !(1..250).contains(&topic.len()) || !topic.chars().all(is_allowed) || authority.contains('/') {
            return Err(
                "write kafka://HOST:PORT/TOPIC, where the topic has letters, digits, `.`, `-` or `_`".to_owned(),
            );
        }
        let (mut login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let broker = |host| network::parse(&format!("kafka://{}{host}", std::mem::take(&mut login)));
        Ok(Self {
            brokers: hosts.split(',').map(broker).collect::<Result<_, _>>()?,
            topic: topic.to_owned(),
        })
    }
}

impl Messages {
    fn of(settings: &Settings) -> Self {
        Self {
            key: settings.key.clone().unwrap_or(Source::Publisher),
            lines: (!settings.columns.is_empty()).then(|| JsonLines::of(settings)),
        }
    }

    /// The message for a reading, or the reason why the reading does not fit.
    fn message(&self, reading: &Reading<'_>) -> Result<Message, String> {
        let (record, key) = (reading.record, reading.typed(&self.key, Type::Bytes));
        let Value::Bytes(key) = key.map_err(|reason| format!("the key {} is missing: {reason}", self.key))? else {
            return Err(format!("the key {} is missing", self.key));
        };
        let value = match (&self.lines, &reading.element) {
            (Some(lines), _) => lines.line(reading)?.into_bytes(),
            (None, Some(element)) => element.node.as_json().into(),
            (None, None) => record.payload.to_vec(),
        };
        let id = reading.id();
        let headers = [("id", &id), ("topic", &record.topic), ("publisher", &record.publisher)];
        Ok(Message {
            key: Some(key.into()),
            value: Some(value),
            headers: BTreeMap::from(headers.map(|(name, text)| (name.to_owned(), text.as_bytes().to_vec()))),
            timestamp: DateTime::from_timestamp_micros(record.time().cast_signed()).unwrap_or_default(),
        })
    }
}

impl Ahead {
    /// Whether a partition has taken a record already.
    fn has(&self, partition: usize, id: RecordId) -> bool {
        self.partitions.get(&partition).is_some_and(|it| id.is_behind(it)) && !self.again.contains(&id)
    }

    /// `is_spread`: other partitions may have further messages of the same records.
    fn pass(&mut self, partition: usize, queue: &[(RecordId, Message)], produced: &Produced, is_spread: bool) {
        if self.again.len() + produced.refusals.len() > AGAIN_MAX {
            return;
        }
        let position = self.partitions.entry(partition).or_default();
        let answered = produced.offsets.len() + produced.refusals.len();
        let unfinished = queue.get(answered).map(|(id, _)| *id);
        for (id, _) in queue.iter().take(answered).filter(|(id, _)| Some(*id) != unfinished) {
            let at = position.entry(id.part).or_default();
            *at = id.at.max(*at);
            if !is_spread {
                self.again.remove(id);
            }
        }
        self.again
            .extend(produced.refusals.iter().map(|(refusal, _)| refusal.id));
    }
}

impl Kafka {
    /// Writes to all partitions, also if one fails.
    async fn produce(&mut self, queues: &BTreeMap<usize, Vec<(RecordId, Message)>>) -> Result<Refusals, Problem> {
        let (topic, mut producing) = (&self.topic, Vec::new());
        for (partition, leader) in self.leaders.iter_mut().enumerate() {
            if let Some(queue) = queues.get(&partition) {
                producing.push(async move {
                    let mut produced = Produced::default();
                    let outcome = topic.produce(partition, leader, queue, &mut produced).await;
                    (partition, (produced, outcome))
                });
            }
        }
        let outcomes: BTreeMap<_, _> = stream::iter(producing)
            .buffer_unordered(PARTITIONS_AT_ONCE)
            .collect()
            .await;
        if let Some(problem) = outcomes.values().find_map(|(_, outcome)| outcome.clone().err()) {
            for (partition, (produced, _)) in &outcomes {
                self.ahead.pass(
                    *partition,
                    &queues[partition],
                    produced,
                    topic.context.settings.each.is_some(),
                );
            }
            // Without the note, records are only repeated.
            let _ = topic
                .context
                .cluster
                .save_note(serde_json::to_string(&self.ahead).unwrap_or_default())
                .await;
            return Err(problem);
        }
        for (partition, (produced, _)) in &outcomes {
            self.neighbours.produced(*partition, &produced.offsets);
        }
        Ok(outcomes
            .into_values()
            .flat_map(|(produced, _)| produced.refusals)
            .collect())
    }
}

impl Transport for Kafka {
    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>> {
        Box::pin(async move {
            if !batch.records.is_empty() && self.counted.elapsed() > PARTITIONS_AGE_MAX {
                self.leaders.resize_with(self.topic.partitions().await?, || None);
                self.counted = Instant::now();
            }
            let of = (
                self.topic.context.generation,
                self.topic.context.version,
                self.leaders.len(),
            );
            if std::mem::replace(&mut self.ahead.of, of) != of {
                self.ahead.partitions.clear();
                self.ahead.again.clear();
            }
            let mut queues = BTreeMap::<_, Vec<_>>::new();
            for record in &batch.records {
                match self.topic.context.settings.rows(record, |it| self.messages.message(it)) {
                    Ok(messages) => {
                        for message in messages {
                            let key = message.key.as_deref().unwrap_or_default();
                            let partition = partitioner::partition(key, self.leaders.len());
                            if !self.ahead.has(partition, record.id) {
                                queues.entry(partition).or_default().push((record.id, message));
                            }
                        }
                    }
                    Err(reason) => answers.rejected.push(Rejected { id: record.id, reason }),
                }
            }
            let refusals = self.produce(&queues).await?;
            let has_taken = refusals.len() < queues.values().map(Vec::len).sum();
            for (refusal, is_suspect) in refusals {
                match is_suspect {
                    true => answers.suspect(refusal),
                    false => answers.rejected.push(refusal),
                }
            }
            if has_taken {
                answers.taken();
            }
            if let Some(mark) = self.neighbours.mark(&self.leaders).await {
                self.writers.found(&self.topic.context, &mark);
            }
            Ok(batch.through.clone())
        })
    }

    fn warning(&self) -> Option<String> {
        self.writers.warning()
    }
}
