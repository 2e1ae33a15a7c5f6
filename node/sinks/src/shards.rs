//! The way from a runner to the shards: through its own node, or through the admin port of another.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use heronry_broker::{
    link::{
        mqtt::Message,
        streams::{Answer, Request, What, shard_of_part},
    },
    shard::{Administer, Administered},
};
use heronry_node_config::Config;
use heronry_node_control::{BrokerError, DynBroker};
use heronry_proto::admin::{SinkRelayReply, SinkRelayRequest};
use heronry_sinks::Problem;
use prost::Message as _;
use tonic::Status;

use super::publishing::publish;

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
            What::Renew(_) | What::Note(_) | What::Figures(_) | What::Read(_) | What::Commit(_) | What::Retained(_),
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

async fn ask(broker: &dyn DynBroker, part: u32, request: Request) -> Result<Answer, BrokerError> {
    let shard = shard_of_part(part, broker.shard_map()?.shards());
    match broker.ask_shard(shard, Administer::Streams(Box::new(request))).await? {
        Administered::Streams(answer) => Ok(*answer),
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
