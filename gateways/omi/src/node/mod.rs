//! The O-MI node: one envelope in, one response out, whatever the transport.

mod routing;

use std::sync::Arc;

use futures::future::BoxFuture;
use heronry_gateway::{Error, ErrorKind, Gateway, Jobs, Protocol, Session, StartError, component::Component};
use heronry_xmpp::jid::Jid;
use tokio::time::timeout;

use self::routing::{Target, is_local};
use crate::{
    Config,
    callback::{Callback, Deferred, Push, Pusher, Work},
    device::{self, Queue},
    dialect::Dialect,
    envelope::{Envelope, Interval, Msg, Outcome, Part, Request, Ttl, Verb, outcomes_of, with_id},
    partner::Partner,
    subscription::Subscription,
    syntax::bad_request,
    ticket::{Ticket, Tickets, new_id, unknown_id},
    time::Time,
    topics::RESPONSE_BYTES_MAX,
    transport::websocket::Pushes,
};

pub(crate) struct Node {
    pub(crate) gateway: Gateway,
    pub(crate) config: Config,
    pub(crate) partners: Vec<Arc<Partner>>,
    pusher: Pusher,
    jobs: Jobs<Deferred>,
}

/// How an envelope has come, which is what `callback="0"` means.
#[derive(Clone, Copy)]
pub(crate) enum Via<'a> {
    Http,
    Socket(&'a Pushes),
    Xmpp(&'a Jid),
}

/// The evaluation of one envelope.
#[derive(Clone, Copy)]
struct Exchange<'a> {
    node: &'a Node,
    session: &'a Session,
    via: Via<'a>,
    dialect: Dialect,
    ttl: Ttl,
    deadline: Time,
    /// Until when the client is kept waiting.
    respond_by: Time,
}

impl Node {
    pub(crate) fn new(
        gateway: &Gateway,
        config: &Config,
        component: Option<Component>,
    ) -> Result<Arc<Self>, StartError> {
        let pusher = Pusher {
            gateway: gateway.clone(),
            component,
            rescan_interval: config.rescan_interval,
        };
        Ok(Arc::new(Self {
            gateway: gateway.clone(),
            config: config.clone(),
            partners: config.partners.parse()?,
            pusher: pusher.clone(),
            jobs: gateway.jobs("omi", move |job| pusher.clone().run_job(job)),
        }))
    }

    /// Evaluates an envelope, and piggy-backs a request that waits for its sender.
    pub(crate) async fn respond(&self, session: &Session, via: Via<'_>, envelope: Envelope) -> Envelope {
        let dialect = envelope.dialect;
        let mut outcomes = self.evaluate(session, via, envelope).await;
        let result = outcomes.iter().try_for_each(Outcome::check);
        let result = result.inspect_err(|error| session.report_refusal("O-MI", error));
        self.gateway.count(Protocol::Omi, result.map_err(|error| error.kind));
        outcomes.extend(self.piggyback(session).await);
        Envelope::response(dialect, outcomes)
    }

    /// The response to an envelope that cannot be evaluated.
    pub(crate) fn refuse(&self, dialect: Dialect, error: Error) -> Envelope {
        self.gateway.count(Protocol::Omi, Err(error.kind));
        Envelope::response(dialect, vec![error.into()])
    }

    /// After a failure the request stays queued for the next contact.
    pub(crate) async fn piggyback(&self, session: &Session) -> Option<Outcome> {
        let next = Queue::of(&self.gateway, session.account())
            .next(session, &self.config)
            .await;
        next.inspect_err(|error| tracing::debug!(%error, "a device's O-MI queue cannot be read"))
            .ok()?
    }

    /// Boxed, because a response can hold a further envelope.
    fn evaluate<'a>(&'a self, session: &'a Session, via: Via<'a>, envelope: Envelope) -> BoxFuture<'a, Vec<Outcome>> {
        let Envelope { dialect, ttl, parts } = envelope;
        let patience = self.gateway.limits().request_timeout;
        let deadline = ttl.deadline(patience);
        let respond_by = deadline.min(Time::now().plus(patience));
        let exchange = Exchange {
            node: self,
            session,
            via,
            dialect,
            ttl,
            deadline,
            respond_by,
        };
        Box::pin(async move {
            let mut outcomes = Vec::new();
            for part in parts {
                let result = match (has_room(&outcomes), part) {
                    (Err(full), _) => Err(full),
                    (_, Part::Request(request)) => Box::pin(exchange.request(*request)).await,
                    (_, Part::Response(results)) => Box::pin(exchange.response(results)).await,
                };
                outcomes.extend(outcomes_of(result));
            }
            outcomes
        })
    }
}

impl Exchange<'_> {
    async fn request(self, mut request: Request) -> Result<Vec<Outcome>, Error> {
        if request.nodes.is_empty() && !request.ids.is_empty() {
            return Ok(self.poll_or_cancel(&request).await);
        }
        // A subscription at another node calls back from there.
        let callback = match request
            .callback
            .take_if(|_| request.nodes.is_empty() || request.interval.is_none())
        {
            Some(uri) => Some(self.callback(&uri).await?),
            None => None,
        };
        let id = new_id();
        match (request.interval, callback) {
            (Some(interval), callback) if request.nodes.is_empty() => {
                self.subscribe(&id, &request, interval, callback).await
            }
            (_, Some(callback)) if request.verb == Verb::Read && is_local(&request) && request.tree().is_ok() => {
                self.defer(
                    &id,
                    callback,
                    Work::Read(Envelope::request(Dialect::V2, self.ttl, request)),
                )
                .await
            }
            (_, Some(callback)) => {
                let (ready, queued) = self.route(&id, request).await?;
                let is_withheld = |outcome: &Outcome| outcome.from_device && outcome.code == 403;
                if !queued && !ready.is_empty() && ready.iter().all(is_withheld) {
                    return Ok(ready);
                }
                let ready = (!ready.is_empty()).then(|| Envelope::response(Dialect::V2, ready));
                self.defer(&id, callback, Work::Results { ready, queued }).await
            }
            (_, None) => match self.route(&id, request).await? {
                (ready, true) => Ok([ready, self.await_devices(&id).await?].concat()),
                (ready, false) => Ok(ready),
            },
        }
    }

    /// A response answers a piggy-backed request, or else is a write: so one node's subscription feeds the next.
    async fn response(self, results: Vec<Outcome>) -> Result<Vec<Outcome>, Error> {
        let is_answer = Queue::of(&self.node.gateway, self.session.account())
            .settle(&results)
            .await?;
        let mut outcomes = Vec::new();
        for result in results {
            has_room(&outcomes)?;
            if !is_answer && result.is_success() && result.msg.is_some() {
                let write = Request {
                    verb: Verb::Write,
                    msg: result.msg,
                    ..Request::default()
                };
                outcomes.extend(self.within_ttl(self.local(&write)).await);
            }
            if let Some(envelope) = result.piggyback {
                outcomes.extend(self.node.evaluate(self.session, self.via, envelope).await);
            }
        }
        Ok(if outcomes.is_empty() {
            vec![Outcome::ok()]
        } else {
            outcomes
        })
    }

    async fn subscribe(
        self,
        id: &str,
        read: &Request,
        interval: Interval,
        callback: Option<Callback>,
    ) -> Result<Vec<Outcome>, Error> {
        if self.ttl == Ttl::Connection && !matches!(callback, Some(Callback::Socket(_))) {
            return Err(bad_request(
                "ttl is the lifetime of a subscription: give seconds, or -1",
            ));
        }
        let (subscription, failures) = Subscription::start(self.session, read.tree()?.leaves(), interval).await?;
        if !failures.is_empty() && interval != Interval::NewItems {
            return Ok(failures.after(None));
        }
        if let Some(callback) = callback {
            return self.defer(id, callback, Work::Subscription(subscription)).await;
        }
        let ticket = Ticket {
            subscription: Some(subscription),
            ..Ticket::new(self.deadline)
        };
        self.tickets().create(id, &ticket).await?;
        Ok(vec![Outcome::ok().with_id(id)])
    }

    async fn poll_or_cancel(self, request: &Request) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for id in &request.ids {
            let result = match has_room(&outcomes) {
                Err(full) => Err(full),
                Ok(()) if request.verb == Verb::Cancel => self.cancel(id).await,
                Ok(()) => self.tickets().poll(self.session, id).await,
            };
            outcomes.extend(with_id(outcomes_of(result), id));
        }
        outcomes
    }

    async fn cancel(self, id: &str) -> Result<Vec<Outcome>, Error> {
        let account = self.session.account();
        let on_socket = matches!(self.via, Via::Socket(pushes) if pushes.cancel(id));
        let had_job = self.node.jobs.remove(account, id).await?;
        let had_ticket = device::withdraw(&self.node.gateway, account, id).await?;
        (on_socket || had_job || had_ticket)
            .then(|| vec![Outcome::ok()])
            .ok_or_else(unknown_id)
    }

    async fn callback(self, uri: &str) -> Result<Callback, Error> {
        match (uri, self.via) {
            ("0", Via::Socket(pushes)) => Ok(pushes.callback()),
            ("0", Via::Xmpp(sender)) => Ok(Callback::Sender(sender.to_string())),
            ("0", Via::Http) => Err(bad_request("callback=\"0\" needs WebSocket or XMPP")),
            _ => match Target::parse(uri)? {
                Target::Url => self
                    .node
                    .gateway
                    .http()
                    .check(uri)
                    .await
                    .map(|()| Callback::Http(uri.to_owned())),
                Target::Jid(jid) => Ok(Callback::Jid(jid.to_string())),
                Target::Topic(..) => Err(bad_request("a topic cannot be a callback")),
            },
        }
    }

    async fn defer(self, id: &str, callback: Callback, work: Work) -> Result<Vec<Outcome>, Error> {
        let deadline = match (&work, self.ttl) {
            (Work::Subscription(_), Ttl::Connection) => Time::NEVER,
            _ => self.deadline,
        };
        let deferred = Deferred {
            callback,
            deadline,
            dialect: self.dialect,
            work,
        };
        let started = match (self.via, &deferred.callback) {
            (Via::Socket(pushes), Callback::Socket(_)) => pushes.start(Push {
                pusher: self.node.pusher.clone(),
                session: self.session.clone(),
                id: id.to_owned(),
                deferred,
            }),
            _ => self.node.jobs.put(self.session, id, &deferred).await,
        };
        if started.is_err() {
            device::withdraw(&self.node.gateway, self.session.account(), id).await?;
        }
        started.map(|()| vec![Outcome::ok().with_id(id)])
    }

    async fn await_devices(self, id: &str) -> Result<Vec<Outcome>, Error> {
        let until = if self.ttl == Ttl::Forever {
            Time::now()
        } else {
            self.respond_by
        };
        let Some(answers) = device::wait(&self.node.gateway, self.session, id, until).await? else {
            return Ok(vec![Outcome::queued().with_id(id)]);
        };
        device::withdraw(&self.node.gateway, self.session.account(), id).await?;
        Ok(answers)
    }

    async fn within_ttl(self, work: impl Future<Output = Result<Vec<Outcome>, Error>>) -> Vec<Outcome> {
        let result = timeout(self.deadline.remaining(), Box::pin(work)).await;
        result.map_or_else(|_| vec![Outcome::expired()], outcomes_of)
    }

    fn tickets(self) -> Tickets {
        Tickets::of(&self.node.gateway, self.session.account())
    }
}

/// Refuses the further requests of an envelope whose response is full.
fn has_room(outcomes: &[Outcome]) -> Result<(), Error> {
    let sizes = outcomes.iter().map(|outcome| match &outcome.msg {
        Some(Msg::Odf(tree)) => tree.size(),
        Some(Msg::Other { content, .. }) => content.to_bytes().len(),
        None => 0,
    });
    match sizes.sum() {
        ..RESPONSE_BYTES_MAX => Ok(()),
        _ => Err(Error::new(
            ErrorKind::TooLarge,
            "the response is full: send this request on its own",
        )),
    }
}
