//! Worker of a thing: answers requests in their order, sends events and reports, and keeps the thing registered.

use std::{convert::Infallible, time::Duration};

use heronry_xmpp::{
    jid::Jid,
    stanza::{Condition, Kind, MessageType, PresenceType, Stanza, StanzaError},
    xep::{
        commands,
        disco::NS_ITEMS,
        iot::{
            self, Generation, Interface, NS_HERONRY, NodeRef, Selection,
            control::SetRequest,
            events::Subscription,
            provisioning::Action,
            registry,
            sensor_data::{self, ReadRequest},
            twin,
        },
    },
    xml::Element,
};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, Interval, MissedTickBehavior, interval_at},
};
use tracing::{debug, warn};

use super::{
    REPORT, Thing,
    access::Access,
    inbox::Work,
    node::{Node, payloads},
    subscriptions::Subscriber,
};
use crate::{Delay, IncomingRequest, RequestError, pubsub::Item};

/// Event subscriptions of one thing. Full: `resource-constraint`.
const SUBSCRIBERS_MAX: usize = 64;

/// The time between two attempts to register, or to tell the result of a job.
const TRY_AGAIN: Duration = Duration::from_secs(30);

/// The payload of a result, and those of the messages that follow it.
type Answer = Result<(Option<Element>, Vec<Element>), StanzaError>;

pub(super) struct Worker<'a> {
    thing: &'a mut Thing,
    access: &'a Access,
    subscribers: Vec<Subscriber>,
}

impl<'a> Worker<'a> {
    pub(super) const fn new(thing: &'a mut Thing, access: &'a Access) -> Self {
        Self {
            thing,
            access,
            subscribers: Vec::new(),
        }
    }

    pub(super) async fn run(&mut self, mut work: mpsc::Receiver<Work>, register: &Notify) -> Infallible {
        let mut samples = every(self.thing.sample_interval);
        let mut reports = every(self.thing.report_interval.unwrap_or_default());
        let (mut attempts, mut is_registered) = (every(TRY_AGAIN), true);
        let mut repeats = every(TRY_AGAIN);
        loop {
            let has_results = self.thing.jobs.has_results();
            // All are cancel safe. An idle thing has no timer running.
            tokio::select! {
                Some(next) = work.recv() => match next {
                    Work::Request(request) => self.serve(*request).await,
                    Work::Stanza(stanza) => self.receive(&stanza).await,
                    Work::Order(item) => self.obey(item).await,
                    Work::Register(node) => is_registered &= self.register_again(node).await.is_ok(),
                },
                Some(()) = self.thing.jobs.next_end() => self.thing.jobs.tell_results(self.access).await,
                _ = repeats.tick(), if has_results => self.thing.jobs.tell_results(self.access).await,
                () = register.notified() => is_registered = self.register().await.is_ok(),
                _ = attempts.tick(), if !is_registered => register.notify_one(),
                _ = samples.tick(), if !self.subscribers.is_empty() => self.send_events().await,
                _ = reports.tick(), if self.thing.report_interval.is_some() => self.report(Vec::new()).await,
            }
        }
    }

    /// XEP-0347 §3.6; for a thing that is claimed it changes nothing.
    pub(super) async fn register(&mut self) -> Result<(), RequestError> {
        let registered = self.thing.nodes.iter().filter(|node| node.is_registered());
        let requests: Vec<_> = registered.map(registration).collect();
        for payload in requests.into_iter().chain([twin::accept_bridge(Generation::Xep)]) {
            self.access
                .tell(payload)
                .await
                .inspect_err(|error| warn!(%error, "the thing is not registered"))?;
        }
        self.report(Vec::new()).await;
        Ok(())
    }

    /// As [`register`](Self::register), for one node.
    async fn register_again(&mut self, node: NodeRef) -> Result<(), RequestError> {
        let known = self.thing.nodes.get(&node).ok().filter(|node| node.is_registered());
        if let Some(payload) = known.map(|node| registration(node)) {
            self.access.tell(payload).await?;
            self.report(vec![node]).await;
        }
        Ok(())
    }

    async fn serve(&mut self, request: IncomingRequest) {
        let Some(caller) = request.from().cloned() else { return };
        if self.access.is_service(&caller) && request.payload().is("job", NS_HERONRY) {
            return self.take_job(request).await;
        }
        match self.answer(&caller, request.payload(), request.is_set()).await {
            Ok((result, messages)) => {
                request.reply(result.as_ref());
                send(self.access, &caller, &messages).await;
            }
            Err(error) => request.refuse(&error),
        }
    }

    async fn take_job(&mut self, request: IncomingRequest) {
        let new = match self.thing.jobs.accept(request.payload()) {
            Ok(new) => new,
            Err(error) => return request.refuse(&error),
        };
        request.reply(None);
        match new {
            Some(job) => self.thing.jobs.begin(self.access, job).await,
            None => self.thing.jobs.tell_results(self.access).await,
        }
    }

    async fn answer(&mut self, caller: &Jid, payload: &Element, is_set: bool) -> Answer {
        let result = match (Generation::of(payload.ns()), payload.name()) {
            (Some((generation, Interface::SensorData)), "req") => return self.read(caller, payload, generation).await,
            (Some((generation, Interface::Events)), "subscribe") => {
                return self.subscribe(caller, payload, generation).await;
            }
            (Some((_, Interface::Events)), "unsubscribe") => {
                self.unsubscribe(caller, sensor_data::id_of(payload)?);
                return Ok((None, Vec::new()));
            }
            // A read is over when it is answered.
            (Some((generation, Interface::SensorData)), "cancel") => {
                sensor_data::with_id(generation, "cancelled", sensor_data::id_of(payload)?)
            }
            (Some((_, Interface::Control)), "getForm") => {
                let allowed = self
                    .access
                    .check(caller, Action::Control, Selection::of(payload)?)
                    .await?;
                let node = allowed.nodes.first().cloned().unwrap_or_default();
                self.thing.nodes.get(&node)?.device.control_form(&allowed)
            }
            (Some((generation, Interface::Concentrator)), _) if self.thing.nodes.is_concentrator() => {
                self.access.check(caller, Action::Read, Selection::default()).await?;
                self.thing.nodes.browse(payload, generation)?
            }
            _ if payload.is("query", NS_ITEMS) && payload.attr("node") == Some(commands::NS) => {
                self.list_commands(caller).await?
            }
            _ if is_set => self.control(caller, payload).await?,
            _ => return Err(StanzaError::service_unavailable()),
        };
        Ok((Some(result), Vec::new()))
    }

    /// XEP-0323 §3.1.
    async fn read(&mut self, caller: &Jid, payload: &Element, generation: Generation) -> Answer {
        let request = ReadRequest::parse(payload)?;
        let allowed = self.access.check(caller, Action::Read, request.selection).await?;
        if !request.when.is_empty() {
            return Err(StanzaError::feature_not_implemented().with_text("reads are not scheduled"));
        }
        let readout = self.thing.nodes.read(&allowed)?;
        Ok((
            Some(sensor_data::with_id(generation, "accepted", &request.id)),
            payloads(readout, generation, &request.id),
        ))
    }

    async fn subscribe(&mut self, caller: &Jid, payload: &Element, generation: Generation) -> Answer {
        let mut subscriber = Subscriber::new(
            caller.clone(),
            generation,
            Subscription::parse(payload)?,
            Instant::now(),
        )?;
        subscriber.stream_ended = self.access.client.stream_to(caller).map(|stream| stream.ended);
        let first = self.sample(&mut subscriber).await?;
        self.unsubscribe(caller, &subscriber.subscription.id);
        if self.subscribers.len() >= SUBSCRIBERS_MAX {
            return Err(StanzaError::resource_constraint().with_text("too many subscriptions"));
        }
        let accepted = sensor_data::with_id(generation, "accepted", &subscriber.subscription.id);
        self.subscribers.push(subscriber);
        Ok((Some(accepted), first))
    }

    fn unsubscribe(&mut self, caller: &Jid, id: &str) {
        self.subscribers
            .retain(|subscriber| subscriber.address != *caller || subscriber.subscription.id != id);
    }

    /// The event that is due, if any. Rights are checked each time: a rule may have changed.
    async fn sample(&mut self, subscriber: &mut Subscriber) -> Result<Vec<Element>, StanzaError> {
        if let Some(counted) = &subscriber.counted
            && !subscriber.is_due(&self.thing.nodes.read(counted)?.fields, Instant::now())
        {
            // An event costs a use, a sample does not.
            return Ok(Vec::new());
        }
        let selection = subscriber.subscription.selection.clone();
        let checked = self.access.check_counted(&subscriber.address, Action::Read, selection);
        let (allowed, is_counted) = checked.await?;
        subscriber.counted = is_counted.then(|| allowed.clone());
        let readout = self.thing.nodes.read(&allowed)?;
        if !subscriber.sample(&readout.fields, Instant::now()) {
            return Ok(Vec::new());
        }
        Ok(payloads(readout, subscriber.generation, &subscriber.subscription.id))
    }

    async fn send_events(&mut self) {
        for mut subscriber in std::mem::take(&mut self.subscribers) {
            if subscriber.has_ended() {
                continue;
            }
            match self.sample(&mut subscriber).await {
                // What an outage forbids, the service may allow again.
                Err(error) if error.condition == Condition::Forbidden && !self.access.client.is_away() => continue,
                event => send(self.access, &subscriber.address, &event.unwrap_or_default()).await,
            }
            self.subscribers.push(subscriber);
        }
    }

    /// Carries out a `<set/>` or a command. For the owner's rules a command is the parameter of its name.
    async fn control(&mut self, caller: &Jid, payload: &Element) -> Result<Element, StanzaError> {
        if payload.is(commands::COMMAND, commands::NS) {
            let request = commands::Request::parse(payload)?;
            let selection = Selection {
                names: vec![request.node.clone()],
                ..Selection::default()
            };
            self.access.check(caller, Action::Control, selection).await?;
            return self.thing.nodes.own.device.execute(&request);
        }
        let (Some((generation, Interface::Control)), "set") = (Generation::of(payload.ns()), payload.name()) else {
            return Err(StanzaError::service_unavailable());
        };
        let mut request = SetRequest::parse(payload)?;
        let allowed = self.access.check(caller, Action::Control, request.selection()).await?;
        request.restrict(&allowed);
        self.thing.nodes.set(&request, generation)
    }

    /// XEP-0050 §2.2.
    async fn list_commands(&mut self, caller: &Jid) -> Result<Element, StanzaError> {
        let allowed = self.access.check(caller, Action::Control, Selection::default()).await?;
        let own = self.access.client.jid();
        let names = self
            .thing
            .nodes
            .own
            .device
            .commands
            .iter()
            .map(|command| &command.name)
            .filter(|name| allowed.has_name(name));
        let items = names.map(|name| {
            Element::new("item", NS_ITEMS)
                .with_attr("jid", own.as_str())
                .with_attr("node", name)
                .with_attr("name", name)
        });
        Ok(Element::new("query", NS_ITEMS)
            .with_attr("node", commands::NS)
            .with_children(items))
    }

    /// Carries out a published order with the rights of its publisher, and reports to that account.
    async fn obey(&mut self, item: Item) {
        let (Some(Ok(publisher)), Some(payload)) = (item.publisher.as_deref().map(Jid::parse), &item.payload) else {
            return warn!("an order is ignored: its node does not name publishers (pubsub#itemreply)");
        };
        let result = self
            .control(&publisher, payload)
            .await
            .unwrap_or_else(|error| error.to_element());
        send(
            self.access,
            &publisher,
            &[Element::new(REPORT, NS_HERONRY)
                .with_attr("id", item.id)
                .with_child(result)],
        )
        .await;
    }

    async fn receive(&mut self, stanza: &Stanza) {
        let (Some(sender), Ok(root)) = (&stanza.from, stanza.root_element()) else {
            return;
        };
        match stanza.kind {
            Kind::Presence(PresenceType::Subscribe) => befriend(self.access, sender).await,
            Kind::Presence(PresenceType::Unavailable) | Kind::Message(MessageType::Error)
                if !self.access.is_service(sender) =>
            {
                self.subscribers.retain(|subscriber| subscriber.address != *sender);
            }
            Kind::Message(_) if !stanza.kind.is_error() => {
                if let Some(payload) = root.children().find(|child| Generation::of(child.ns()).is_some()) {
                    self.receive_payload(sender, payload, Delay::of(stanza).is_some()).await;
                }
            }
            _ => {}
        }
    }

    async fn receive_payload(&mut self, sender: &Jid, payload: &Element, is_delayed: bool) {
        match (payload.name(), iot::address(payload, "jid")) {
            // XEP-0324 §3.2.3, §3.2.4.
            ("friend" | "unfriend", Ok(Some(contact))) if self.access.is_service(sender) => {
                self.access.clear_cache();
                befriend(self.access, &contact.into()).await;
            }
            // A stored message can be days old, and its sender does not learn when it takes effect.
            _ if is_delayed => {}
            // XEP-0325 §3.1.1: control by message has no answer.
            _ => drop(self.control(sender, payload).await),
        }
    }

    /// Gives the values of these nodes, or of all, to the twin; and the thing's own to the telemetry node.
    async fn report(&mut self, nodes: Vec<NodeRef>) {
        let selection = Selection {
            nodes,
            ..Selection::default()
        };
        let mut readout = self.thing.nodes.read(&selection).unwrap_or_default();
        let parts = payloads(readout.clone(), Generation::Xep, "0");
        send(self.access, &(&self.access.service).into(), &parts).await;
        readout.fields.retain(|field| field.node.is_device());
        let own = payloads(readout, Generation::Xep, "0").into_iter().next();
        let own = own.filter(|_| selection.nodes.is_empty());
        let client = &self.access.client;
        let Some(((service, node), fields)) = self.thing.telemetry.clone().zip(own) else {
            return;
        };
        let (node, item) = (
            client.pubsub(service).node(node),
            Item::named(client.jid().bare_str(), fields),
        );
        if let Some(Err(error)) = client.unless_away(node.publish(&item)).await {
            debug!(%error, "telemetry is not published");
        }
    }
}

fn registration(node: &Node) -> Element {
    let request = registry::Request::Register {
        node: node.device.node.clone(),
        tags: node.tags.clone(),
        self_owned: false,
    };
    request.to_element(Generation::Xep)
}

/// XEP-0324 §3.2.1. Without a decision a request stays pending, and the server delivers it again in the next session.
async fn befriend(access: &Access, contact: &Jid) {
    let answered = async {
        match access.check(contact, Action::Befriend, Selection::default()).await {
            Ok(_) => access.client.approve(&contact.to_bare()).await,
            Err(error) if error.condition == Condition::Forbidden => access.client.deny(&contact.to_bare()).await,
            Err(_) => Ok(()),
        }
    };
    // A send fails only when the session is over, which the inbox reports.
    let _ = access.client.unless_away(answered).await;
}

/// Sends each payload in a message of its own.
async fn send(access: &Access, to: &Jid, payloads: &[Element]) {
    for payload in payloads {
        if let Err(error) = access.send(to, Stanza::message(MessageType::Normal, [payload])).await
            && !access.client.is_away()
        {
            warn!(%error, "a message of the thing is not sent");
        }
    }
}

fn every(period: Duration) -> Interval {
    let period = period.clamp(Duration::from_millis(1), Duration::from_secs(u32::MAX.into()));
    let mut interval = interval_at(Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
