//! Requests to things: reads, events, control, commands, and orders to many.
//!
//! A bare address stands for the thing's twin, which relays to the thing or answers while it sleeps. A full address is
//! asked directly. In an outage, both stand for a peer on the link, if the session is serverless.

use std::time::Duration;

use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::StanzaError,
    xep::{
        commands,
        data_forms::{self, Form},
        iot::{
            FieldTypes, Generation, Interface, NS_HERONRY, NodeRef, Selection, Value,
            control::SetRequest,
            events::{self, Subscription, Threshold},
            sensor_data::{ReadRequest, Readout, Response},
            twin,
        },
    },
    xml::{CLIENT, Element},
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    Owner, duration,
    routes::{Route, Topic},
};
use crate::{
    Client, PresenceChange, Request, RequestError,
    connection::random,
    pubsub::{Item, Node, NodeConfig, SendLast},
};

/// Fields and failures in one readout. More: [`RequestError::TooLong`].
const READOUT_ENTRIES_MAX: usize = 100_000;

/// Reports that wait for the application. More: [`Reports`] ends.
const REPORTS_MAX: usize = 100_000;

/// Parameters to set, or a command to execute.
#[derive(Clone, Debug)]
pub struct Order(Element);

/// When a thing sends an event.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Trigger(Subscription);

/// The events of a subscription. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Watch {
    readouts: Readouts,
    client: Client,
    unsubscribe: Request,
}

/// What a thing has done with a published order.
#[derive(Clone, Debug)]
pub struct Report {
    /// The account that reports. Any subscriber of the node can.
    pub thing: BareJid,
    /// The names of the parameters that were set, or the notes of the command.
    pub result: Result<Vec<String>, StanzaError>,
}

/// The reports on one published order.
#[derive(Debug)]
pub struct Reports(Route);

/// The parts of readouts, joined.
#[derive(Debug)]
struct Readouts {
    route: Route,
    partial: Readout,
    /// The end of the direct stream on which they come; never, if they come through the server.
    stream_ended: CancellationToken,
}

impl Owner {
    /// Reads the momentary values of these names, or all (XEP-0323). A bare address also answers while the thing
    /// sleeps, with its last values.
    pub async fn read(&self, thing: impl Into<Jid>, names: &[&str]) -> Result<Readout, RequestError> {
        self.read_nodes(thing, &[], names).await
    }

    /// As [`read`](Self::read), for these nodes of a concentrator.
    pub async fn read_nodes(
        &self,
        thing: impl Into<Jid>,
        nodes: &[NodeRef],
        names: &[&str],
    ) -> Result<Readout, RequestError> {
        let to = self.target(thing.into()).await?;
        let (id, mut readouts) = self.expect_readouts(&to);
        let selection = Selection {
            nodes: nodes.to_vec(),
            names: names.iter().map(ToString::to_string).collect(),
            types: FieldTypes::MOMENTARY,
            ..Selection::default()
        };
        let request = ReadRequest {
            id,
            selection,
            ..ReadRequest::default()
        };
        self.client
            .request(Request::get(request.to_element(Generation::Xep)).to(to))
            .await?;
        self.in_time(Duration::ZERO, readouts.next()).await
    }

    /// The nodes of a concentrator that is awake (XEP-0326 §3.3.7). At a bare address only its owner may ask.
    pub async fn nodes(&self, thing: impl Into<Jid>) -> Result<Vec<NodeRef>, RequestError> {
        let request = Generation::Xep.element(Interface::Concentrator, "getAllNodes");
        let request = Request::get(request.with_attr("sourceId", "")).to(self.target(thing.into()).await?);
        let result = self.client.request(request).await?.ok_or(RequestError::Malformed)?;
        Ok(result.children().map(NodeRef::of).collect())
    }

    /// Subscribes to events; the first has the present values. At a bare address the subscription outlives restarts of
    /// the thing.
    pub async fn watch(&self, thing: impl Into<Jid>, trigger: Trigger) -> Result<Watch, RequestError> {
        let to = self.target(thing.into()).await?;
        let (id, readouts) = self.expect_readouts(&to);
        let unsubscribe = Request::get(events::unsubscribe(Generation::Xep, &id)).to(to.clone());
        let mut subscription = Subscription {
            id,
            immediately: true,
            ..trigger.0
        };
        subscription.selection.types = FieldTypes::MOMENTARY;
        self.client
            .request(Request::get(subscription.to_element(Generation::Xep)).to(to))
            .await?;
        Ok(Watch {
            readouts,
            client: self.client.servant(),
            unsubscribe,
        })
    }

    /// Sets one parameter (XEP-0325).
    pub async fn set(&self, thing: impl Into<Jid>, name: &str, value: impl Into<Value>) -> Result<(), RequestError> {
        self.execute(thing, Order::set([(name, value.into())])).await.map(drop)
    }

    /// Has a thing carry out an order. Returns the parameters that the thing names as set, or the notes of the command.
    /// For a command a bare address is [located](Self::locate) first.
    pub async fn execute(&self, thing: impl Into<Jid>, order: Order) -> Result<Vec<String>, RequestError> {
        let to = match thing.into() {
            thing if thing.is_bare() && order.0.ns() == commands::NS => self.locate(&thing.to_bare()).await?,
            thing => self.target(thing).await?,
        };
        outcome(self.client.request(Request::set(order.0).to(to)).await?.as_ref()).map_err(refused)
    }

    /// Sets parameters of a thing that may be asleep: its twin keeps the order for `expiry`, also when this future is
    /// dropped.
    pub async fn set_when_awake(
        &self,
        thing: &BareJid,
        parameters: impl IntoIterator<Item = (&str, Value)>,
        expiry: Duration,
    ) -> Result<Vec<String>, RequestError> {
        let twin = twin_or_full(thing.into());
        let mut outcomes = self
            .routes
            .open(Topic::Outcomes(twin.to_bare()), self.client.options().limits.events_max);
        let set = Order::set(parameters).0.with_child(twin::wait(expiry.as_secs().max(1)));
        let result = self.client.request(Request::set(set).to(twin)).await?;
        let Some(queued) = result.as_ref().filter(|result| result.is("queued", NS_HERONRY)) else {
            return outcome(result.as_ref()).map_err(refused);
        };
        self.in_time(expiry, async {
            loop {
                let (_, said) = outcomes.next().await?;
                if said.attr("id") == queued.attr("id") {
                    return outcome(said.children().next()).map_err(refused);
                }
            }
        })
        .await
    }

    /// Subscribes to a thing's presence, which direct requests need, and waits for its full address.
    pub async fn locate(&self, thing: &BareJid) -> Result<Jid, RequestError> {
        if let Some(address) = self.on_link(&thing.into()).await? {
            return Ok(address);
        }
        let mut presences = self.client.presence();
        if !presences.is_available(thing) {
            self.client
                .subscribe(thing)
                .await
                .map_err(|_| RequestError::Disconnected)?;
        }
        self.in_time(Duration::ZERO, async {
            loop {
                if let Some((address, _)) = presences.of(thing).into_iter().next() {
                    return Ok(address);
                }
                if let PresenceChange::Denied { by } = presences.next().await.ok_or(RequestError::Disconnected)?
                    && by == *thing
                {
                    return Err(refused(StanzaError::forbidden()));
                }
            }
        })
        .await
    }

    /// Publishes an order to all things that [take orders from](super::Thing::orders_from) a node with
    /// [`Order::node_config`].
    pub async fn broadcast(&self, node: &Node, order: Order) -> Result<Reports, RequestError> {
        let item = Item::named(heronry_xmpp::random::token(&mut random), order.0);
        let reports = self.routes.open(Topic::Reports(item.id.clone()), REPORTS_MAX);
        node.publish_if(&Order::node_config(), [&item]).await?;
        Ok(Reports(reports))
    }

    async fn target(&self, thing: Jid) -> Result<Jid, RequestError> {
        Ok(self.on_link(&thing).await?.unwrap_or_else(|| twin_or_full(thing)))
    }

    /// The full address of a thing that is a peer, in an outage.
    async fn on_link(&self, thing: &Jid) -> Result<Option<Jid>, RequestError> {
        let stream = self.client.reach(thing, self.client.options().request_timeout).await?;
        Ok(stream.map(|stream| stream.address))
    }

    /// XEP-0323 wants an `xs:int` as id. A random one is not mistaken for that of an earlier session.
    fn expect_readouts(&self, from: &Jid) -> (String, Readouts) {
        let mut bytes = [0; 4];
        random(&mut bytes);
        let id = (u32::from_be_bytes(bytes) >> 1).to_string();
        let route = self.routes.open(
            Topic::Data(from.to_bare(), id.clone()),
            self.client.options().limits.events_max,
        );
        (
            id,
            Readouts {
                route,
                partial: Readout::default(),
                stream_ended: self
                    .client
                    .stream_to(from)
                    .map(|stream| stream.ended)
                    .unwrap_or_default(),
            },
        )
    }

    async fn in_time<T>(
        &self,
        extra: Duration,
        answer: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        timeout(self.client.options().request_timeout.saturating_add(extra), answer)
            .await
            .map_err(|_| RequestError::Timeout)?
    }
}

impl Order {
    /// Sets these parameters, in this order.
    pub fn set<'a>(parameters: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        Self::set_nodes(&[], parameters)
    }

    /// As [`set`](Self::set), at each of these nodes of a concentrator.
    pub fn set_nodes<'a>(nodes: &[NodeRef], parameters: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        let parameters = parameters
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        Self(
            SetRequest {
                nodes: nodes.to_vec(),
                parameters,
                ..SetRequest::default()
            }
            .to_element(Generation::Xep),
        )
    }

    /// Executes an ad-hoc command of one stage with these arguments.
    pub fn command(name: &str, arguments: &[(&str, &str)]) -> Self {
        let fields = arguments
            .iter()
            .map(|(var, value)| data_forms::Field::new(var, *value))
            .collect();
        let form = Form {
            kind: data_forms::Kind::Submit,
            title: None,
            fields,
        };
        Self(
            Element::new(commands::COMMAND, commands::NS)
                .with_attr("node", name)
                .with_child(form.to_element()),
        )
    }

    /// What a node of orders needs: it names publishers, and repeats no old order to a new subscriber.
    pub fn node_config() -> NodeConfig {
        NodeConfig::new()
            .field("pubsub#itemreply", ["publisher"])
            .send_last(SendLast::Never)
    }
}

impl Trigger {
    /// When this field differs from the last event by at least `by`. Events contain the fields that are named so; all
    /// when none is.
    pub fn change(mut self, name: &str, by: f64) -> Self {
        self.0.selection.names.push(name.to_owned());
        self.0.thresholds.push(Threshold {
            name: name.to_owned(),
            by: Some(by),
            ..Threshold::default()
        });
        self
    }

    /// No sooner than this after the last event.
    pub fn min_interval(mut self, interval: Duration) -> Self {
        self.0.min_interval = duration::format(interval);
        self
    }

    /// After this time also without a change.
    pub fn max_interval(mut self, interval: Duration) -> Self {
        self.0.max_interval = duration::format(interval);
        self
    }
}

impl Watch {
    /// The next event. Cancel safe.
    ///
    /// # Errors
    /// [`RequestError::Disconnected`] when the session or the direct stream was lost, or
    /// [`events_max`](crate::Limits::events_max) events were not taken: watch again.
    pub async fn next(&mut self) -> Result<Readout, RequestError> {
        self.readouts.next().await
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if !self.readouts.stream_ended.is_cancelled()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (client, request) = (self.client.clone(), self.unsubscribe.clone());
            runtime.spawn(async move { client.request(request).await });
        }
    }
}

impl Reports {
    /// The next report; a thing that is out of reach reports when it is back. `None` when the session is over. Cancel
    /// safe.
    pub async fn next(&mut self) -> Option<Report> {
        let (thing, report) = self.0.next().await.ok()?;
        let result = outcome(report.children().next());
        Some(Report { thing, result })
    }
}

impl Readouts {
    async fn next(&mut self) -> Result<Readout, RequestError> {
        while !self.partial.done {
            if self.partial.fields.len() + self.partial.failures.len() > READOUT_ENTRIES_MAX {
                return Err(RequestError::TooLong);
            }
            let (_, payload) = tokio::select! {
                biased;
                next = self.route.next() => next?,
                () = self.stream_ended.cancelled() => return Err(RequestError::Disconnected),
            };
            if let Response::Readout(part) = Response::parse(&payload).map_err(|_| RequestError::Malformed)? {
                self.partial.fields.extend(part.fields);
                self.partial.failures.extend(part.failures);
                self.partial.done = part.done;
            }
        }
        Ok(std::mem::take(&mut self.partial))
    }
}

fn twin_or_full(thing: Jid) -> Jid {
    let twin = twin::twin_of(&thing.to_bare()).filter(|_| thing.is_bare());
    twin.map_or(thing, Jid::from)
}

/// Reads the answer to an order.
fn outcome(answer: Option<&Element>) -> Result<Vec<String>, StanzaError> {
    let Some(answer) = answer else { return Ok(Vec::new()) };
    if answer.is("error", CLIENT) {
        return Err(StanzaError::from_element(answer));
    }
    if answer.ns() != commands::NS {
        return Ok(Selection::of(answer)?.names);
    }
    let notes = || answer.children().filter(|child| child.is("note", commands::NS));
    // XEP-0050 §3.6: a command that has failed is completed, with a note that says so.
    match notes().find(|note| note.attr("type") == Some("error")) {
        Some(note) => Err(StanzaError::not_acceptable().with_text(note.text())),
        None if answer.attr("status") == Some("completed") => Ok(notes().map(Element::text).collect()),
        None => Err(StanzaError::feature_not_implemented().with_text("the command has further stages")),
    }
}

fn refused(error: StanzaError) -> RequestError {
    RequestError::Refused(Box::new(error))
}
