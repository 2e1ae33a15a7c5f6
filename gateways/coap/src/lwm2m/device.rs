//! A registered device: commands go to it one at a time, and its notifications become values of topics.
//! It is a thing, too: while it has an owner, notifications fill its twin, and control requests are writes.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use coap_lite::{CoapOption, Packet, RequestType};
use heronry_gateway::{
    Delivery, ErrorKind, Inbox, Payload, Protocol, Session, random_id,
    things::device::{self, Events, Verb},
};
use heronry_xmpp::xep::iot::{Tags, json::trimmed};
use serde_json::{Value, json};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Path,
    command::{self, Command, Operation},
    fields,
    registration::Description,
    remote::{self, Remote},
    topic,
};
use crate::{
    Server,
    link::{Exchange, Link},
    message::{Failure, PacketExt},
};

/// After this time a notification is new whatever its number (RFC 7641 §3.4).
const REORDERING_WINDOW: Duration = Duration::from_secs(128);

pub(super) struct Device {
    context: Context,
    observations: HashMap<Path, Observation>,
}

#[derive(Clone)]
struct Context {
    server: Arc<Server>,
    session: Session,
    remote: Remote,
    is_claimed: Arc<AtomicBool>,
    /// False in an observation that is only for the twin: the readers of topics are not the owner's choice.
    publishes: bool,
}

struct Observation {
    publishes: bool,
    request: Packet,
    stop: oneshot::Sender<()>,
    task: AbortOnDropHandle<Exchange>,
}

impl Device {
    pub(super) fn new(server: &Arc<Server>, link: &Link, session: &Session) -> Self {
        let remote = Remote {
            link: link.clone(),
            bytes_max: server.gateway.limits().payload_bytes_max,
        };
        Self {
            context: Context {
                server: server.clone(),
                session: session.clone(),
                remote,
                is_claimed: Arc::default(),
                publishes: true,
            },
            observations: HashMap::new(),
        }
    }

    /// Serves the device until its registration expires or its session ends.
    pub(super) async fn run(mut self, updates: watch::Receiver<Description>, commands: Inbox) {
        tokio::select! {
            () = expiry(updates.clone()) => {}
            () = self.serve(updates, commands) => {}
        }
    }

    async fn serve(&mut self, mut updates: watch::Receiver<Description>, mut commands: Inbox) {
        let (mut known, mut events) = (None, None);
        loop {
            let description = updates.borrow_and_update().clone();
            if known.as_ref() != Some(&description) {
                Box::pin(self.set_up(known.insert(description.clone()))).await;
                events = None;
            }
            if events.is_none() {
                events = Box::pin(self.become_thing(&description)).await;
            }
            tokio::select! {
                Ok(()) = updates.changed() => {}
                delivery = commands.take() => match delivery {
                    Some(delivery) => Box::pin(self.answer(delivery)).await,
                    None => return,
                },
                event = next_event(&mut events) => match event {
                    Some(event) if event["event"] == "set" => Box::pin(self.set(&event)).await,
                    Some(event) if event["event"] == "command" => Box::pin(self.obey(&event)).await,
                    Some(event) if event["event"] == "job" => Box::pin(self.decline(&event)).await,
                    Some(event) if event["event"] == "claimed" => Box::pin(self.owned(true, &description)).await,
                    Some(event) if event["event"] != "disowned" => {}
                    _ => events = None,
                },
            }
        }
    }

    /// Registers the device as a thing, unless somebody has given it a label. Nobody knows this key: an endpoint name
    /// is no secret. After a failure the next update or command tries again.
    async fn become_thing(&mut self, description: &Description) -> Option<Events> {
        let session = self.context.session.clone();
        let mut tags = json!({"KEY": random_id(), "CLASS": "LwM2M"});
        let endpoint = description.endpoint.as_deref().unwrap_or_default();
        if Tags::default().insert("SN", endpoint).is_ok() {
            tags["SN"] = endpoint.into();
        }
        let document = json!({"tags": tags}).to_string();
        let adopted = device::say(&session, Verb::Adopt, document.as_bytes()).await;
        let adopted = adopted.inspect_err(|error| tracing::debug!(%error, "an LwM2M device is no thing"));
        self.owned(adopted.ok()??["claimed"] == true, description).await;
        Events::open(&session).await.ok()
    }

    /// Fills the twin of a claimed device and keeps it current, or ends the observations that only do that.
    async fn owned(&mut self, is_claimed: bool, description: &Description) {
        self.context.is_claimed.store(is_claimed, Ordering::Relaxed);
        let main = description.objects.iter().flat_map(fields::main_resources);
        let main = main.filter(|path| is_claimed && !self.observations.contains_key(path));
        let paths: Vec<_> = self.observations.keys().cloned().chain(main).collect();
        for path in paths {
            let (request, publishes) = match self.observations.get(&path) {
                Some(observation) => (observation.request.clone(), observation.publishes),
                None => (remote::request(RequestType::Get, &path), false),
            };
            let outcome = match (is_claimed, publishes) {
                (true, _) => self.observe(path, request, publishes).await,
                (false, false) => self.cancel(&path).await,
                (false, true) => continue,
            };
            let is_hopeless = outcome.is_err();
            self.context.report(outcome.map(drop));
            if is_hopeless {
                return;
            }
        }
    }

    /// Writes the values of a control request, and answers it.
    async fn set(&mut self, event: &Value) {
        let mut answer = json!({"id": event["id"]});
        if let Err(failure) = self.write_all(event).await {
            answer["error"] = failure.error.text.into();
        }
        self.context.report(self.context.say(Verb::Answer, &answer).await);
    }

    /// Tells a rollout that it need not wait.
    async fn decline(&self, job: &Value) {
        let answer = json!({"job": job["id"], "state": "failed", "detail": "an LwM2M device takes no jobs"});
        self.context.report(self.context.say(Verb::Answer, &answer).await);
    }

    /// Nothing is written unless all names are paths.
    async fn write_all(&mut self, event: &Value) -> Result<(), Failure> {
        if event.get("node").is_some() {
            return Err(Failure::of(ErrorKind::NotFound, "an LwM2M device has no nodes"));
        }
        let values = event["values"].as_object().into_iter().flatten();
        let writes = values.map(|(name, value)| Command::parse(&json!({"op": "write", "path": name, "value": value})));
        let writes: Vec<_> = writes.collect::<Result<_, _>>()?;
        for Command { path, request, .. } in writes {
            let response = self.context.remote.write(request.clone()).await?;
            if response.class() != 2 {
                let text = format!("the device answers {} for /{}", response.header.get_code(), path.0);
                return Err(Failure::of(ErrorKind::BadRequest, text));
            }
            self.context.report(self.context.tell_twin(&path, &request).await);
        }
        Ok(())
    }

    /// Publishes the registration, and observes the configured paths that the device has.
    async fn set_up(&mut self, description: &Description) {
        let objects: Vec<String> = description.objects.iter().map(|path| format!("/{}", path.0)).collect();
        let summary =
            json!({ "endpoint": description.endpoint, "lifetime": description.lifetime.as_secs(), "objects": objects });
        let published = self
            .context
            .publish(
                "registration",
                &Payload::new(summary.to_string(), Some("application/json")),
            )
            .await;
        self.context.report(published);
        for path in &self.context.server.clone().directory.observed {
            if description
                .objects
                .iter()
                .any(|listed| listed.object() == path.object())
                && !self.observations.get(path).is_some_and(|known| known.publishes)
            {
                let observed = self
                    .observe(path.clone(), remote::request(RequestType::Get, path), true)
                    .await;
                self.context.report(observed.map(drop));
            }
        }
    }

    /// A command is accepted when its result is sent. Other messages stay for the account's other readers.
    async fn answer(&mut self, delivery: Delivery) {
        let message = &delivery.message;
        let json = serde_json::from_slice::<Value>(trimmed(&message.payload.bytes)).ok();
        let Some(json) = json.filter(|json| json.get("op").is_some()) else {
            return;
        };
        let response = self.execute_for(Some(message.from.bare_str()), &json).await;
        let result = command::result(&json, &response.unwrap_or_else(Failure::into_response));
        let sent = self.context.session.send(message.from.clone(), &result).await;
        delivery.accept();
        self.context.report(sent.map(drop).map_err(Failure::from));
    }

    /// A command of the broker, whose payload is an operation.
    async fn obey(&mut self, event: &Value) {
        let json: Value = serde_json::from_str(event["payload"].as_str().unwrap_or_default()).unwrap_or_default();
        let response = self.execute_for(event["sender"].as_str(), &json).await;
        let member = if response.is_ok() { "payload" } else { "error" };
        let result = command::result(&json, &response.unwrap_or_else(Failure::into_response));
        let answer = json!({"command": event["id"], member: String::from_utf8_lossy(&result.bytes)});
        self.context.report(self.context.say(Verb::Answer, &answer).await);
    }

    /// The `sender` is a bare JID, or `None` for an operator.
    async fn execute_for(&mut self, sender: Option<&str>, json: &Value) -> Result<Packet, Failure> {
        let is_manager = |sender: &str| {
            let mut managers = self.context.server.directory.managers.iter();
            self.context.session.account().as_str() == sender || managers.any(|manager| manager.as_str() == sender)
        };
        if !sender.is_none_or(is_manager) {
            return Err(Failure::of(
                ErrorKind::Forbidden,
                "the sender is not in gateway.coap.lwm2m.managers",
            ));
        }
        self.execute(json).await
    }

    async fn execute(&mut self, json: &Value) -> Result<Packet, Failure> {
        let Command {
            operation,
            path,
            mut request,
        } = Command::parse(json)?;
        let remote = &self.context.remote;
        match operation {
            Operation::Read | Operation::Discover => {
                remote.read(&mut remote.link.exchange(), &path, &mut request).await
            }
            Operation::Write | Operation::Execute => remote.write(request).await,
            Operation::Observe => self.observe(path, request, true).await,
            Operation::Cancel => self.cancel(&path).await,
        }
    }

    async fn observe(&mut self, path: Path, request: Packet, publishes: bool) -> Result<Packet, Failure> {
        let context = Context {
            publishes,
            ..self.context.clone()
        };
        let mut exchange = self
            .stop(&path)
            .await
            .map_or_else(|| context.remote.link.exchange(), |(exchange, _)| exchange);
        self.observations
            .retain(|_, observation| !observation.task.is_finished());
        if self.observations.len() >= context.server.config.observations_max {
            return Err(Failure::of(ErrorKind::Busy, "gateway.coap.observations_max is reached"));
        }
        let mut request = request.with_uint(CoapOption::Observe, 0);
        let response = context.remote.read(&mut exchange, &path, &mut request).await?;
        if response.class() == 2 {
            context.pass_on(&path, &response).await?;
        }
        if let Some(number) = response.uint(CoapOption::Observe) {
            let (stop, stopped) = oneshot::channel();
            let (observed, sent) = (path.clone(), request.clone());
            let task = AbortOnDropHandle::new(tokio::spawn(async move {
                tokio::select! {
                    () = context.forward(&mut exchange, &observed, &sent, number) => {}
                    _ = stopped => {}
                }
                exchange
            }));
            self.observations.insert(
                path,
                Observation {
                    publishes,
                    request,
                    stop,
                    task,
                },
            );
        }
        Ok(response)
    }

    /// RFC 7641 §3.6: the same request and token, with Observe 1.
    async fn cancel(&mut self, path: &Path) -> Result<Packet, Failure> {
        let (mut exchange, request) = self
            .stop(path)
            .await
            .ok_or_else(|| Failure::of(ErrorKind::NotFound, "the path is not observed"))?;
        let response = remote::send(&mut exchange, request.with_uint(CoapOption::Observe, 1)).await?;
        Ok(response.with_body([]))
    }

    /// Stops forwarding notifications, and returns the exchange and the request that began it.
    async fn stop(&mut self, path: &Path) -> Option<(Exchange, Packet)> {
        let Observation {
            request, stop, task, ..
        } = self.observations.remove(path)?;
        drop(stop);
        let mut exchange = task.await.ok()?;
        while exchange.responses.try_recv().is_ok() {}
        Some((exchange, request))
    }
}

impl Context {
    /// Publishes notifications until the device ends the observation.
    async fn forward(&self, exchange: &mut Exchange, path: &Path, request: &Packet, mut newest: u32) {
        let mut newest_at = Instant::now();
        while let Some(notification) = exchange.responses.recv().await {
            let Some(number) = notification.uint(CoapOption::Observe) else {
                return;
            };
            // RFC 8323 §7.1: in a stream the number means nothing.
            if !self.remote.link.ordered && is_older(number, newest) && newest_at.elapsed() < REORDERING_WINDOW {
                continue;
            }
            (newest, newest_at) = (number, Instant::now());
            let published = Box::pin(async {
                let whole = self.remote.complete(request, notification).await?;
                self.pass_on(path, &whole).await
            });
            self.report(published.await);
        }
    }

    /// Gives an observed value to its topic and to the twin.
    async fn pass_on(&self, path: &Path, content: &Packet) -> Result<(), Failure> {
        if self.publishes {
            self.publish(&path.0, &content.to_payload()).await?;
        }
        if let Err(failure) = self.tell_twin(path, content).await {
            self.report(Err(failure));
        }
        Ok(())
    }

    async fn tell_twin(&self, path: &Path, content: &Packet) -> Result<(), Failure> {
        match fields::value(path, content).filter(|_| self.is_claimed.load(Ordering::Relaxed)) {
            Some(value) => self.say(Verb::Report, &json!({path.0.as_str(): value})).await,
            None => Ok(()),
        }
    }

    async fn say(&self, verb: Verb, document: &Value) -> Result<(), Failure> {
        device::say(&self.session, verb, document.to_string().as_bytes()).await?;
        Ok(())
    }

    async fn publish(&self, path: &str, payload: &Payload) -> Result<(), Failure> {
        self.session
            .topic(&topic(&self.session, path))?
            .publish(payload)
            .await?;
        Ok(())
    }

    /// Counts and logs an outcome that no requester is told.
    fn report(&self, outcome: Result<(), Failure>) {
        if let Err(Failure { error, .. }) = &outcome {
            tracing::debug!(%error, device = %self.session.account(), "an LwM2M operation failed");
            self.session.report_refusal("LwM2M", error);
        }
        self.server
            .gateway
            .count(Protocol::Coap, outcome.map_err(|failure| failure.error.kind));
    }
}

/// Never ready for a device that is no thing.
async fn next_event(events: &mut Option<Events>) -> Option<Value> {
    match events {
        Some(events) => events.next().await,
        None => std::future::pending().await,
    }
}

async fn expiry(mut updates: watch::Receiver<Description>) {
    loop {
        let lifetime = updates.borrow_and_update().lifetime;
        let Ok(Ok(())) = timeout(lifetime, updates.changed()).await else {
            return;
        };
    }
}

/// Compares sequence numbers of 24 bits that wrap around.
fn is_older(number: u32, newest: u32) -> bool {
    number.wrapping_sub(newest) & 0x80_0000 != 0
}
