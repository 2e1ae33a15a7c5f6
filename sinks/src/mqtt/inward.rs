//! The inward half of a bridge. Messages are acknowledged in order, after the cluster has committed them; those that
//! arrive during one commit are the next.

use std::{future::pending, mem::take, sync::Arc};

use futures::future::BoxFuture;
use heronry_mqtt::{Ack, Packet, Publish, QoS, Reason};
use tracing::warn;

use super::{crossing::Crossing, link::WINDOW};
use crate::{Context, Problem};

/// Bytes of payloads that wait for a commit. Full, also with more messages than a window: the link is not read.
const WAITING_BYTES_MAX: usize = 2 << 20;

/// Messages of the other broker that are not acknowledged yet.
#[derive(Default)]
pub(super) struct Inward {
    waiting: Vec<Publish>,
    waiting_bytes: usize,
    /// It ends with the acknowledgements.
    commit: Option<BoxFuture<'static, Result<Vec<Packet>, Problem>>>,
}

impl Inward {
    pub(super) const fn has_room(&self) -> bool {
        self.waiting.len() <= WINDOW as usize && self.waiting_bytes < WAITING_BYTES_MAX
    }

    pub(super) fn push(&mut self, publish: Publish) {
        self.waiting_bytes += publish.payload.len() + publish.topic.bytes().len() + publish.properties.bytes().len();
        self.waiting.push(publish);
    }

    /// Waits for the next acknowledgements. It is cancel safe.
    pub(super) async fn committed(
        &mut self,
        context: &Arc<Context>,
        crossing: &Arc<Crossing>,
    ) -> Result<Vec<Packet>, Problem> {
        if self.commit.is_none() && !self.waiting.is_empty() {
            let (context, crossing, arrived) = (Arc::clone(context), Arc::clone(crossing), take(&mut self.waiting));
            self.commit = Some(Box::pin(commit(context, crossing, arrived)));
            self.waiting_bytes = 0;
        }
        let Some(commit) = &mut self.commit else {
            return pending().await;
        };
        let acknowledgements = commit.await;
        self.commit = None;
        acknowledgements
    }
}

async fn commit(context: Arc<Context>, crossing: Arc<Crossing>, arrived: Vec<Publish>) -> Result<Vec<Packet>, Problem> {
    let crossed: Vec<_> = arrived.iter().map(|publish| crossing.inward(publish.clone())).collect();
    let messages = crossed.iter().flatten().flatten().cloned().collect();
    let mut published = context.cluster.publish(messages).await?.into_iter();
    let (mut acknowledgements, mut refusals) = (Vec::new(), Vec::new());
    for (publish, crossed) in arrived.iter().zip(crossed) {
        let outcome = crossed.and_then(|local| local.and_then(|_| published.next()).unwrap_or(Ok(())));
        let mut ack = Ack::new(publish.id);
        if let Err(reason) = outcome {
            ack.reason = Reason::UNSPECIFIED_ERROR;
            refusals.push((publish.topic.as_str(), reason));
        }
        match publish.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => acknowledgements.push(Packet::PubAck(ack)),
            // From a session that another bridge with this client identifier has left.
            QoS::ExactlyOnce => acknowledgements.push(Packet::PubRec(ack)),
        }
    }
    if let Some((topic, reason)) = refusals.first() {
        let (domain, sink, messages) = (&context.domain, &context.sink, refusals.len());
        warn!(
            domain,
            sink,
            messages,
            ?topic,
            reason,
            "messages of the other broker are refused"
        );
    }
    Ok(acknowledgements)
}
