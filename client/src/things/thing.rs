//! Thing: the description of a device, and its start.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use heronry_xmpp::{
    backoff::{Backoff, jittered},
    jid::Jid,
    stanza::StanzaError,
    xep::{
        commands,
        iot::{Generation, Interface, TagValue, Value},
    },
};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::{
    access::Access,
    device::{Command, Parameter},
    inbox::{self, Inbox},
    jobs::{Job, Jobs},
    node::{Node, Nodes},
    worker::Worker,
};
use crate::{
    Client, ConnectError, Options, Presence, Reconnect, RegisterError, Registration, RequestError, connection::random,
};

/// A device with sensors, controls and commands. Once [started](Self::start) it registers, reconnects, and serves the
/// callers that its owner allows.
///
/// Closures are called one at a time on the runtime, so they must not block for long.
#[must_use]
pub struct Thing {
    options: Options,
    registration: Option<Registration>,
    /// Service and id of each node of orders.
    orders: Vec<(Jid, String)>,
    pub(super) telemetry: Option<(Jid, String)>,
    pub(super) nodes: Nodes,
    pub(super) jobs: Jobs,
    pub(super) sample_interval: Duration,
    pub(super) report_interval: Option<Duration>,
}

/// A thing that serves requests until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct RunningThing {
    client: Client,
    /// By the id of the node; the thing's own is empty.
    labels: HashMap<String, String>,
    task: AbortOnDropHandle<Result<(), ThingError>>,
}

/// Why a thing does not start, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ThingError {
    /// A tag breaks the rules of XEP-0347 §5.2, or `KEY` is missing.
    #[error("invalid tags: {0}")]
    Tags(Box<StanzaError>),
    /// There is no session.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// Its account cannot be made.
    #[error(transparent)]
    Account(#[from] RegisterError),
    /// The registry does not take it.
    #[error("the registry: {0}")]
    Registry(#[from] RequestError),
    /// Another connection has taken its resource.
    #[error("another connection has taken the thing's place")]
    Replaced,
}

impl Thing {
    /// A thing with this account. It always reconnects: as the options say, or by [`Reconnect::default`].
    pub fn new(mut options: Options) -> Self {
        if options.reconnect == Reconnect::OnDemand {
            options.reconnect = Reconnect::default();
        }
        // After a power cut the new session replaces the old one.
        options.resource.get_or_insert_with(|| "thing".to_owned());
        let interfaces = [Interface::SensorData, Interface::Events, Interface::Control]
            .map(|interface| Generation::Xep.ns(interface));
        Arc::make_mut(&mut options.info)
            .features
            .extend(interfaces.into_iter().chain([commands::NS]).map(str::to_owned));
        Self {
            options,
            registration: None,
            orders: Vec::new(),
            telemetry: None,
            nodes: Nodes::default(),
            jobs: Jobs::default(),
            sample_interval: Duration::from_secs(1),
            report_interval: None,
        }
    }

    /// Makes the account at the first start.
    pub fn registration(mut self, registration: Registration) -> Self {
        self.registration = Some(registration);
        self
    }

    /// A tag for the registry, such as `SN`, `MODEL` or `LAT`. `KEY` is required: the secret that an owner claims the
    /// thing with.
    pub fn tag(mut self, name: &str, value: impl Into<TagValue>) -> Self {
        self.nodes.own = self.nodes.own.tag(name, value);
        self
    }

    /// A momentary value; `unit` may be empty.
    pub fn sensor<V: Into<Value>>(mut self, name: &str, unit: &str, read: impl FnMut() -> V + Send + 'static) -> Self {
        self.nodes.own = self.nodes.own.sensor(name, unit, read);
        self
    }

    /// As [`sensor`](Self::sensor); a reader gets the error as a failure beside the other values.
    pub fn try_sensor<V: Into<Value>>(
        mut self,
        name: &str,
        unit: &str,
        read: impl FnMut() -> Result<V, String> + Send + 'static,
    ) -> Self {
        self.nodes.own = self.nodes.own.try_sensor(name, unit, read);
        self
    }

    /// A parameter that callers set.
    pub fn control<P: Parameter>(mut self, name: &str, set: impl FnMut(P) + Send + 'static) -> Self {
        self.nodes.own = self.nodes.own.control(name, set);
        self
    }

    /// As [`control`](Self::control); an error refuses the value with `bad-request`. Earlier parameters of that request
    /// stay set.
    pub fn try_control<P: Parameter>(
        mut self,
        name: &str,
        set: impl FnMut(P) -> Result<(), String> + Send + 'static,
    ) -> Self {
        self.nodes.own = self.nodes.own.try_control(name, set);
        self
    }

    /// An ad-hoc command (XEP-0050) with named arguments. It returns a note for the caller, or the text of a
    /// `not-acceptable`. For the owner's rules it is the control parameter of its name.
    pub fn command<const N: usize>(
        mut self,
        name: &str,
        arguments: [&str; N],
        mut execute: impl FnMut([&str; N]) -> Result<String, String> + Send + 'static,
    ) -> Self {
        self.nodes.own.device.commands.push(Command {
            name: name.to_owned(),
            arguments: arguments.map(str::to_owned).into(),
            execute: Box::new(move |values| execute(std::array::from_fn(|index| values[index].as_str()))),
        });
        self
    }

    /// Does the jobs of rollouts, each in a task of its own. The rollout learns that one runs, and then its result; an
    /// error is the reason that operators see. After a restart the thing gets a job without a result again, so an update
    /// that finds itself installed returns `Ok`.
    pub fn jobs<F>(mut self, mut run: impl FnMut(Job) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.jobs.handler = Some(Box::new(move |job| Box::pin(run(job))));
        self
    }

    /// Makes the thing a concentrator (XEP-0326) with this node behind it. A node replaces an earlier one with its id.
    pub fn node(mut self, node: Node) -> Self {
        if !self.nodes.is_concentrator() {
            let feature = Generation::Xep.ns(Interface::Concentrator).to_owned();
            Arc::make_mut(&mut self.options.info).features.extend([feature]);
        }
        self.nodes.add(node);
        self
    }

    /// Carries out the orders that are [published](super::Owner::broadcast) to a pubsub node, as far as their publisher
    /// may control this thing. The service is trusted to name the publisher.
    pub fn orders_from(mut self, service: impl Into<Jid>, node: &str) -> Self {
        self.orders.push((service.into(), node.to_owned()));
        self
    }

    /// Reports all values to its twin this often, and not only when it registers or is claimed.
    pub const fn report_every(mut self, interval: Duration) -> Self {
        self.report_interval = Some(interval);
        self
    }

    /// Also publishes each report to a pubsub node, with its address as the item's id. The node's access model decides
    /// who reads that.
    pub fn telemetry_to(mut self, service: impl Into<Jid>, node: &str) -> Self {
        self.telemetry = Some((service.into(), node.to_owned()));
        self
    }

    /// How often sensors are compared with thresholds while there are subscribers; every second by default.
    pub const fn sample_every(mut self, interval: Duration) -> Self {
        self.sample_interval = interval;
        self
    }

    /// Connects and registers, for as long as failures are transient. Returns when the thing can be claimed; a
    /// serverless one also returns in an outage, and registers after it.
    ///
    /// # Errors
    /// A failure that another attempt would not mend.
    pub async fn start(mut self) -> Result<RunningThing, ThingError> {
        self.nodes
            .check_tags()
            .map_err(|error| ThingError::Tags(Box::new(error)))?;
        let service = super::service_of(&self.options)?;
        #[cfg(feature = "serverless")]
        if let Some(serverless) = &mut self.options.serverless {
            serverless.serve(self.nodes.iter().map(|node| node.device.node.clone()));
        }
        let mut retries = Retries(match self.options.reconnect {
            Reconnect::Automatic { first, max } => Some(Backoff::new(first, max)),
            Reconnect::OnDemand => None,
        });
        let (client, events) = loop {
            let connected = match self.registration.clone() {
                Some(registration) => Client::connect_or_register(self.options.clone(), &registration)
                    .await
                    .map_err(ThingError::from),
                None => Client::connect(self.options.clone()).await.map_err(ThingError::from),
            };
            match connected {
                Ok(connected) => break connected,
                Err(error) => retries.wait_after(error).await?,
            }
        };
        let registered = self.nodes.iter().filter(|node| node.is_registered());
        let labels = registered.map(|node| (node.device.node.id.clone(), node.tags.to_uri(None)));
        let (requests, labels) = (client.requests(), labels.collect());
        let access = Access::new(client.clone(), service);
        let register = Notify::new();
        while let Err(error) = Worker::new(&mut self, &access).register().await {
            if client.is_away() {
                register.notify_one();
                break;
            }
            retries.wait_after(error.into()).await?;
        }
        let (work, queue) = mpsc::channel(self.options.limits.events_max.max(1));
        let mut followers = JoinSet::new();
        for (service, node) in std::mem::take(&mut self.orders) {
            let node = client.pubsub(service).node(node);
            let following = client.unless_away(inbox::follow(&node)).await.flatten();
            followers.spawn(inbox::forward_orders(node, following, work.clone()));
        }
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let _followers = followers;
            let inbox = Inbox {
                access: &access,
                work,
                register: &register,
            };
            let mut worker = Worker::new(&mut self, &access);
            tokio::select! {
                ended = inbox.run(events, requests) => ended,
                never = worker.run(queue, &register) => match never {},
            }
        }));
        // A new session repeats the presence, and a final failure ends the task.
        let servant = client.servant();
        let present = async move {
            let _ = servant.set_presence(&Presence::available()).await;
            let _ = servant.flush().await;
        };
        // In an outage the task goes on by itself.
        client.unless_away(tokio::spawn(present)).await;
        Ok(RunningThing { client, labels, task })
    }
}

impl RunningThing {
    /// The `iotdisco:` URI that claims it. It contains the key.
    pub fn label(&self) -> &str {
        self.label_of("").unwrap_or_default()
    }

    /// The same for the [node](Thing::node) with this id; `None` for one without tags.
    pub fn label_of(&self, node: &str) -> Option<&str> {
        self.labels.get(node).map(String::as_str)
    }

    /// Its session, for sending and publishing. Closing it stops the thing.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Serves until the session is closed.
    ///
    /// # Errors
    /// When the session is lost for good, for example with the account.
    ///
    /// # Panics
    /// When one of the closures has.
    pub async fn run(self) -> Result<(), ThingError> {
        self.task.await.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => Ok(()),
        })
    }
}

/// The waits between attempts to start; `None` if there is only one attempt.
struct Retries(Option<Backoff>);

impl Retries {
    /// Waits after a transient error, and returns any other.
    async fn wait_after(&mut self, error: ThingError) -> Result<(), ThingError> {
        let (is_transient, advised) = match &error {
            ThingError::Connect(error) | ThingError::Account(RegisterError::Connect(error)) => {
                (error.is_transient(), error.retry_after())
            }
            ThingError::Account(error) => (error.is_transient(), None),
            ThingError::Registry(error) => (error.is_transient(), None),
            ThingError::Tags(_) | ThingError::Replaced => (false, None),
        };
        let (true, Some(backoff)) = (is_transient, &mut self.0) else {
            return Err(error);
        };
        warn!(%error, "the thing cannot start yet");
        let mut jitter = [0];
        random(&mut jitter);
        let delay = backoff.next_delay();
        sleep(advised.unwrap_or_else(|| jittered(delay, 1.0 - f64::from(jitter[0]) / 256.0))).await;
        Ok(())
    }
}

impl fmt::Debug for Thing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Thing")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}
