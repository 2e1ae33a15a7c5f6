//! Callbacks: results that are pushed to a URL, a JID, or the WebSocket that the request came on.

use std::time::Duration;

use heronry_gateway::{Error, ErrorKind, Gateway, Job, Outgoing, Payload, Session, component::Component};
use heronry_xmpp::{
    jid::Jid,
    stanza::{MessageType, Stanza},
};
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    device,
    dialect::Dialect,
    envelope::{Envelope, Outcome, Verb, outcomes_of, with_id},
    subscription::{Subscription, Updates},
    syntax::bad_request,
    time::Time,
    topics,
};

/// A request whose results go to a callback. It is a job, unless the callback is a WebSocket.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Deferred {
    pub(crate) callback: Callback,
    pub(crate) deadline: Time,
    /// The requester's.
    pub(crate) dialect: Dialect,
    pub(crate) work: Work,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Callback {
    Http(String),
    /// A message from the requester's account.
    Jid(String),
    /// `callback="0"` over XMPP: a message from the component.
    Sender(String),
    /// `callback="0"` over WebSocket.
    #[serde(skip)]
    Socket(mpsc::Sender<Envelope>),
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Work {
    Subscription(Subscription),
    /// A read is stored in place of its result, which may be large.
    Read(Envelope),
    /// The results that are known, and whether a ticket has further ones.
    Results {
        ready: Option<Envelope>,
        queued: bool,
    },
}

/// What pushing needs of the process.
#[derive(Clone)]
pub(crate) struct Pusher {
    pub(crate) gateway: Gateway,
    pub(crate) component: Option<Component>,
    pub(crate) rescan_interval: Duration,
}

/// A deferred request while it runs.
pub(crate) struct Push {
    pub(crate) pusher: Pusher,
    pub(crate) session: Session,
    pub(crate) id: String,
    pub(crate) deferred: Deferred,
}

impl Pusher {
    pub(crate) async fn run_job(self, job: Job<Deferred>) -> Result<(), Error> {
        let mut push = Push {
            pusher: self,
            session: job.session.clone(),
            id: job.id.clone(),
            deferred: job.spec.clone(),
        };
        if let Some(progress) = job.progress().await? {
            push.deferred.work = Work::Subscription(progress);
        }
        match push.run(Some(&job)).await {
            // A retry would fail in the same way.
            Err(error) if matches!(error.kind, ErrorKind::TooLarge | ErrorKind::NotFound) => push.fail(error).await,
            result => result?,
        }
        Ok(())
    }
}

impl Push {
    /// Pushes until the work is done or its ttl has ended. A job saves its progress.
    pub(crate) async fn run(&self, job: Option<&Job<Deferred>>) -> Result<(), Error> {
        let (gateway, session, deadline) = (&self.pusher.gateway, &self.session, self.deferred.deadline);
        match &self.deferred.work {
            Work::Subscription(state) => timeout(deadline.remaining(), self.follow(state, job))
                .await
                .unwrap_or(Ok(()))?,
            Work::Read(envelope) => {
                let read = envelope
                    .requests()
                    .next()
                    .ok_or_else(|| bad_request("the request is missing"))?;
                self.deliver(outcomes_of(topics::read(session, read.tree()?, read.query).await))
                    .await;
            }
            Work::Results { ready, queued } => {
                let mut outcomes = ready.clone().map(Envelope::into_outcomes).unwrap_or_default();
                if *queued {
                    let answers = device::wait(gateway, session, &self.id, deadline).await?;
                    outcomes
                        .extend(answers.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the session has ended"))?);
                }
                self.deliver(outcomes).await;
                device::withdraw(gateway, session.account(), &self.id).await?;
            }
        }
        Ok(())
    }

    /// Tells the callback why nothing more comes.
    pub(crate) async fn fail(&self, error: Error) {
        self.deliver(vec![error.into()]).await;
    }

    async fn follow(&self, state: &Subscription, job: Option<&Job<Deferred>>) -> Result<(), Error> {
        let mut updates = Updates::new(self.session.clone(), state.clone(), self.pusher.rescan_interval);
        loop {
            let tree = updates.next().await?;
            let reply = self.deliver(vec![Outcome::ok().with_tree(tree)]).await;
            if reply.is_some_and(|reply| cancels(reply, &self.id)) {
                return Ok(());
            }
            if let Some(job) = job.filter(|_| !updates.state.is_periodic()) {
                job.save(&updates.state).await?;
            }
        }
    }

    /// Returns the callback's reply. Results that it refuses, or does not take within the ttl, are dropped.
    async fn deliver(&self, outcomes: Vec<Outcome>) -> Option<Envelope> {
        let patience = self
            .deferred
            .deadline
            .remaining()
            .max(self.pusher.gateway.limits().request_timeout);
        let sent = match timeout(patience, self.send(outcomes))
            .await
            .map_err(Error::from)
            .flatten()
        {
            Err(error) if error.kind == ErrorKind::TooLarge && !matches!(self.deferred.callback, Callback::Http(_)) => {
                self.send(vec![error.into()]).await
            }
            sent => sent,
        };
        if sent.is_err() {
            let (gateway, account) = (&self.pusher.gateway, self.session.account());
            gateway.report_loss(account, heronry_gateway::Loss::Callback, 1).await;
        }
        sent.inspect_err(|error| tracing::debug!(%error, id = self.id, "an O-MI callback has failed"))
            .ok()?
    }

    async fn send(&self, outcomes: Vec<Outcome>) -> Result<Option<Envelope>, Error> {
        let response = Envelope::response(self.deferred.dialect, with_id(outcomes, &self.id));
        let gone = || Error::new(ErrorKind::Unavailable, "the callback's transport is closed");
        match &self.deferred.callback {
            Callback::Http(url) => {
                let reply = self.pusher.gateway.http().deliver(&post(url, &response)).await?;
                return Ok(Envelope::parse_document(&reply.body).ok());
            }
            Callback::Jid(to) => {
                self.session
                    .send(
                        parse_jid(to)?,
                        &Payload::new(response.to_document(), Some("application/xml")),
                    )
                    .await?;
            }
            Callback::Sender(to) => {
                let message = Stanza::message(MessageType::Chat, [&response.to_element()]).with_to(parse_jid(to)?);
                self.pusher.component.as_ref().ok_or_else(gone)?.send(message).await?;
            }
            Callback::Socket(socket) => socket.send(response).await.map_err(|_| gone())?,
        }
        Ok(None)
    }
}

pub(crate) fn post(url: &str, envelope: &Envelope) -> Outgoing {
    Outgoing::post(url).body(crate::transport::http::XML, envelope.to_document())
}

pub(crate) fn parse_jid(text: &str) -> Result<Jid, Error> {
    Jid::parse(text).map_err(|_| bad_request("xmpp: must be followed by a JID"))
}

/// A callback has not logged in, so all it may piggy-back on its reply is the end of its own subscription.
fn cancels(reply: Envelope, id: &str) -> bool {
    let mut piggybacked = reply
        .into_outcomes()
        .into_iter()
        .filter_map(|outcome| outcome.piggyback);
    piggybacked.any(|envelope| {
        envelope
            .requests()
            .any(|request| request.verb == Verb::Cancel && request.ids == [id])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::{Request, Ttl};

    #[test]
    fn a_callback_cancels_only_its_own_subscription() {
        for (verb, id, expected) in [
            (Verb::Cancel, "7", true),
            (Verb::Cancel, "8", false),
            (Verb::Read, "7", false),
        ] {
            let piggyback = Some(Envelope::request(
                Dialect::V2,
                Ttl::Connection,
                Request::about(verb, id),
            ));
            let reply = Envelope::response(
                Dialect::V2,
                vec![Outcome {
                    piggyback,
                    ..Outcome::ok()
                }],
            );
            assert_eq!(cancels(reply, "7"), expected);
        }
    }
}
