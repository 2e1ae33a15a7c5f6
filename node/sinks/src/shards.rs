//! The way from a runner to the shards: through its own node, or through the admin port of another.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use futures::future::{BoxFuture, try_join_all};
use heronry_broker::{
    link::{
        ShardId,
        mqtt::Message,
        streams::{self, Answer, Found, Lookup, Request, Stream, What, shard_of_part},
    },
    policy::PolicyRequest,
    shard::{Administer, Administered},
};
use heronry_node_config::Config;
use heronry_node_control::{BrokerError, DynBroker};
use heronry_proto::admin::{SinkRelayReply, SinkRelayRequest};
use heronry_sinks::{Problem, Record, Settings};
use heronry_xmpp::jid;
use prost::Message as _;
use tonic::Status;

use super::{
    lookups::{Lookups, UNKNOWN_POLICY},
    publishing::publish,
};

/// The shards, as a runner asks them.
pub trait Shards: Send + Sync {
    /// Asks the shard with this number, modulo the number of shards.
    fn ask(&self, part: u32, request: Request) -> BoxFuture<'_, Result<Answer, Problem>>;

    /// Publishes a sink's messages in its domain, and returns why each is refused: nothing for one that is published.
    fn publish(
        &self,
        domain: String,
        sink: String,
        messages: Vec<Message>,
    ) -> BoxFuture<'_, Result<Vec<String>, Problem>>;
}

/// The shards through the node of this process.
pub struct Local {
    /// The node; gone once it stops.
    pub broker: Weak<dyn DynBroker>,
    /// Its configuration.
    pub config: Arc<Config>,
}

impl dyn Shards {
    /// As [`Shards::ask`], where a refusal is a problem.
    pub(super) async fn request(&self, domain: &str, part: u32, what: What) -> Result<Answer, Problem> {
        let (domain, what) = (domain.to_owned(), Some(what));
        let mut answer = self.ask(part, Request { domain, what }).await?;
        let refusal = answer.refusal.take();
        refusal.map_or(Ok(answer), |refusal| Err(Problem(refusal.sentence)))
    }
}

impl Local {
    fn broker(&self) -> Result<Arc<dyn DynBroker>, Problem> {
        let broker = self.broker.upgrade();
        broker.ok_or_else(|| Problem("the broker is stopping".to_owned()))
    }
}

impl Shards for Local {
    fn ask(&self, part: u32, request: Request) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            ask(&*self.broker()?, part, request)
                .await
                .map_err(|error| problem(&error))
        })
    }

    fn publish(
        &self,
        domain: String,
        sink: String,
        messages: Vec<Message>,
    ) -> BoxFuture<'_, Result<Vec<String>, Problem>> {
        Box::pin(async move {
            let published = publish(&*self.broker()?, &self.config, (&domain, &sink), messages).await;
            published.map_err(|error| problem(&error))
        })
    }
}

/// Carries out the request of a runner in another process. It is not audited, so it changes no catalog.
pub async fn relay(
    broker: &dyn DynBroker,
    config: &Config,
    relayed: SinkRelayRequest,
) -> Result<SinkRelayReply, Status> {
    let unknown = || Status::invalid_argument("no runner of this version asks that");
    let mut reply = SinkRelayReply::default();
    if let Some(request) = relayed.request {
        let request = Request::decode(request).map_err(|_| unknown())?;
        let Some(
            What::Renew(_)
            | What::Note(_)
            | What::Figures(_)
            | What::Read(_)
            | What::Commit(_)
            | What::Retained(_)
            | What::Lookup(_),
        ) = request.what
        else {
            return Err(unknown());
        };
        reply.answer = ask(broker, relayed.part, request).await?.encode_to_vec().into();
    } else {
        let messages: Result<Vec<_>, _> = relayed.messages.into_iter().map(Message::decode).collect();
        let messages = messages.map_err(|_| unknown())?;
        reply.refusals = publish(broker, config, (&relayed.domain, &relayed.sink), messages).await?;
    }
    reply.time = heronry_node_clock::unix_micros();
    Ok(reply)
}

/// The sample of a test, as the runner of a sink with these settings would get it.
///
/// # Errors
/// A shard does not answer.
pub async fn sample(
    broker: &dyn DynBroker,
    (domain, stream): (&str, &Stream),
    settings: &Settings,
    record: streams::Record,
) -> Result<Record, Problem> {
    let founded = broker.shard_map().map_err(|error| problem(&error))?.founded();
    let of_part = move |part, what| -> BoxFuture<'_, _> {
        let (domain, what, shard) = (domain.to_owned(), Some(what), stream.shard_of(part, founded));
        Box::pin(async move {
            let answer = ask(broker, shard.0.into(), Request { domain, what }).await;
            answer.map_err(|error| problem(&error))
        })
    };
    let mut lookups = Lookups::new(Box::new(of_part), stream, record.part, settings);
    Ok(lookups.complete(vec![record], UNKNOWN_POLICY).await?.remove(0))
}

async fn ask(broker: &dyn DynBroker, part: u32, request: Request) -> Result<Answer, BrokerError> {
    let shard = shard_of_part(part, broker.shard_map()?.shards());
    match request.what {
        Some(What::Lookup(lookup)) if lookup.wants_formats => {
            let request = PolicyRequest {
                domain: request.domain,
                wants_payloads: true,
                ..PolicyRequest::default()
            };
            ask_shard(broker, shard, Administer::Policy(request)).await
        }
        Some(What::Lookup(lookup)) if !lookup.accounts.is_empty() => {
            attributes(broker, &request.domain, lookup.accounts).await
        }
        _ => ask_shard(broker, shard, Administer::Streams(Box::new(request))).await,
    }
}

/// Asks the shard of each account. A runner does not know which that is.
async fn attributes(broker: &dyn DynBroker, domain: &str, accounts: Vec<String>) -> Result<Answer, BrokerError> {
    let (map, mut lookups) = (broker.shard_map()?, BTreeMap::<_, Box<Lookup>>::new());
    for account in accounts {
        let shard = map.shard_of(jid::slot(&account));
        lookups.entry(shard).or_default().accounts.push(account);
    }
    let asked = Vec::from_iter(lookups.into_iter().map(|(shard, lookup)| {
        let (domain, what) = (domain.to_owned(), Some(What::Lookup(lookup)));
        ask_shard(broker, shard, Administer::Streams(Box::new(Request { domain, what })))
    }));
    let mut all = Answer::default();
    for found in try_join_all(asked).await?.into_iter().filter_map(|it| it.found) {
        all.found.get_or_insert_default().accounts.extend(found.accounts);
    }
    Ok(all)
}

async fn ask_shard(broker: &dyn DynBroker, shard: ShardId, request: Administer) -> Result<Answer, BrokerError> {
    match broker.ask_shard(shard, request).await? {
        Administered::Streams(answer) => Ok(*answer),
        Administered::Policy { payloads, .. } => Ok(Answer {
            found: Some(Found {
                formats: Some(payloads),
                ..Found::default()
            }),
            ..Answer::default()
        }),
        _ => Err(BrokerError::Failed(format!(
            "shard {} has not answered what it was asked",
            shard.0
        ))),
    }
}

fn problem(error: &BrokerError) -> Problem {
    match error {
        BrokerError::Unavailable(sentence) => Problem(sentence.clone()),
        other => Problem(other.to_string()),
    }
}
