//! Things that speak JSON over MQTT: what they publish below `$things/`, and the events that they get
//! (`docs/things/things-mqtt.md`).
//!
//! No event is kept. A thing that subscribes or returns is told what holds then: its owner, waiting control, the delta, its jobs.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value as Json, json};

use super::{commanded, control, gateway, shadow, twin};
use crate::calls::{CallRow, Purpose};
use crate::commands::answers;
use crate::evaluation::{Evaluation, Reply};
use crate::provisioning::CommandPermit;
use crate::registry;
use crate::registry::RecordRow;
use crate::rollouts::jobs;
use crate::route::{Request, service_of};
use crate::{Result, notices, profiles};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::link::mqtt::things::EVENTS;
use heronry_broker_engine::profiles::Update;
use heronry_broker_engine::rows::at_most;
use heronry_broker_pubsub::topic::things::{CLAIM, COMMAND, PUBLISHED, THINGS, TOLD};
use heronry_payload::{Document, Format, Invalid};
use heronry_xmpp::stanza::{Condition, IqType, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::control::SetRequest;
use heronry_xmpp::xep::iot::registry::Notice;
use heronry_xmpp::xep::iot::{self, NS_HERONRY, NodeRef, Selection, json as forms};
use heronry_xmpp::xml::{Element, are_chars};

/// The [bridge](crate::device::DeviceRow::bridge) of such a thing.
pub(super) const NAME: &str = "json";

impl Evaluation<'_> {
    /// Sends an event to the home's MQTT clients that have subscribed to `$things/events`.
    pub(crate) fn tell_json(&mut self, event: &Json) {
        self.tell_json_within(None, event);
    }

    /// Whether the home has accepted the bridge in JSON.
    pub(crate) fn speaks_json(&self) -> Result<bool> {
        Ok(self.device()?.bridge == NAME)
    }

    /// Whether a connected MQTT client of the home would get an event.
    pub(crate) fn hears_json(&self) -> bool {
        self.listens(EVENTS)
    }

    /// A session that is away keeps the event only for as long as an answer is waited for.
    fn tell_json_briefly(&mut self, event: &Json) {
        let seconds = u32::try_from(self.limits.answer_timeout.as_secs()).unwrap_or(u32::MAX);
        self.tell_json_within(Some(seconds.max(1)), event);
    }

    /// A session that is away keeps the event for so many seconds at most.
    fn tell_json_within(&mut self, expiry: Option<u32>, event: &Json) {
        let (topic, message) = (format!("{}/{EVENTS}", self.home), message(EVENTS.to_owned(), event));
        let told = Deliver::of_things(topic, Message { expiry, ..message }, Accounts::default(), self.now);
        self.caused.told.push((self.engine.id(), told));
    }
}

/// Whether a request is the publish of an MQTT client.
pub(crate) fn is_publish(request: &Request) -> bool {
    request.stanza.kind.is_message() && request.payload.is(PUBLISHED, NS_HERONRY)
}

/// Whether it is a report that no client repeats.
pub(crate) fn is_volatile(request: &Request) -> bool {
    let topic = request
        .payload
        .attr("topic")
        .and_then(|topic| topic.strip_prefix(THINGS));
    topic == Some("report") && request.payload.attr("qos") == Some("0")
}

/// An MQTT client has published below `$things/`, to a shadow, or to a command topic. A refusal of the first is also an
/// event.
pub(crate) fn published(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let topic = iot::required(&request.payload, "topic")?;
    let payload = payload_of(request)?;
    if request.payload.attr(COMMAND).is_some() {
        return profiles::screen_command(cx, &request.sender, topic);
    }
    let Some(action) = topic.strip_prefix(THINGS) else {
        return shadow::published(cx, &request.sender, topic, &payload);
    };
    let outcome = if action == "report" && request.member().is_ok_and(|member| member == cx.home) {
        report_at(cx, topic, &payload)
    } else {
        act(cx, request, action, &payload)
    };
    outcome.map_or_else(|error| refuse(cx, action, error), |()| Ok(Reply::Done))
}

/// Whether a request is the publish of a claim, which one home cannot answer.
pub(crate) fn is_claim(request: &Request) -> bool {
    is_publish(request) && request.payload.attr("topic") == Some(CLAIM)
}

/// The iq for the registry that such a publish stands for.
pub(crate) fn claim(cx: &Evaluation<'_>, publish: &Request) -> Result<Stanza> {
    let (tags, registry, public) = forms::claim(&document(cx, &payload_of(publish)?)?)?;
    let registry = registry.or_else(|| service_of(&cx.home));
    let generations = cx.engine.config().things.generations.iter();
    let generation = generations.min_by_key(|it| **it as u8).copied().unwrap_or_default();
    let claim = iot::registry::Request::Claim { tags, public }.to_element(generation);
    let iq = Stanza::iq(IqType::Set, "claim", Some(&claim)).with_from(publish.member()?);
    Ok(iq.with_to(registry.ok_or_else(StanzaError::item_not_found)?))
}

/// Tells the clients of an owner what has come of its claim.
pub(crate) fn claimed(cx: &mut Evaluation<'_>, answer: Result<Element>) -> Result<Reply> {
    match answer.and_then(|payload| Notice::parse(&payload)) {
        Ok(Notice::Claimed { jid, node, .. }) => {
            let mut event = json!({"event": "owned", "thing": jid.as_str()});
            name_node(&mut event, &node);
            cx.tell_json(&event);
            Ok(Reply::Done)
        }
        Err(error) if error.condition != Condition::ItemNotFound => refuse(cx, "claim", error),
        _ => refuse(
            cx,
            "claim",
            StanzaError::not_authorized().with_text("no unclaimed thing has exactly these tags"),
        ),
    }
}

fn payload_of(publish: &Request) -> Result<Vec<u8>> {
    BASE64
        .decode(publish.payload.text())
        .map_err(|_| StanzaError::bad_request())
}

/// Forgets what a publish has done, and says why in an event: MQTT 3.1.1 has no negative acknowledgement.
fn refuse(cx: &mut Evaluation<'_>, action: &str, error: StanzaError) -> Result<Reply> {
    let condition = match error.condition {
        _ if is_passing(&error) => return Err(error),
        // These have a reason code.
        Condition::PolicyViolation => Condition::ResourceConstraint,
        Condition::RegistrationRequired => Condition::NotAuthorized,
        condition => condition,
    };
    cx.start_over();
    cx.count(Activity::Refused(error.condition.name()));
    cx.tell_json(&json!({"event": "error", "request": action, "error": sentence(&error)}));
    let error = StanzaError { condition, ..error };
    Ok(Reply::Refused(error.with_application(Element::new(TOLD, NS_HERONRY))))
}

/// Tells a thing that listens of a change of its owner.
pub(crate) fn notify(cx: &mut Evaluation<'_>, notice: &Notice) {
    let (mut event, node) = match notice {
        Notice::Claimed { jid, node, .. } => (json!({"event": "claimed", "owner": jid.as_str()}), node),
        Notice::Disowned(node) => (json!({"event": "disowned"}), node),
        Notice::Removed(_) => return,
    };
    name_node(&mut event, node);
    gateway::nudge(cx);
    if cx.hears_json() {
        cx.tell_json(&event);
    }
}

/// A client of the home has subscribed to events or to a delta. Returns whether control takes that way, or
/// `None` if the home is no thing.
pub(crate) fn subscribed(cx: &mut Evaluation<'_>, filter: &str) -> Result<Option<bool>> {
    let Some(record) = RecordRow::of(cx, &NodeRef::default())? else {
        return Ok(None);
    };
    adopt(cx)?;
    let is_for_events = filter.starts_with(THINGS);
    if !is_for_events {
        shadow::subscribed(cx, filter)?;
    } else if let Some(notice) = registry::standing(&record)? {
        notify(cx, &notice);
    }
    // Control takes the way of the shadow only to a thing that gets no events.
    Ok(Some(cx.speaks_json()? && is_for_events == cx.hears_json()))
}

/// Whether the thing would get control for these nodes now.
pub(super) fn is_awake(cx: &Evaluation<'_>, nodes: &[NodeRef]) -> Result<bool> {
    Ok(cx.hears_json()
        || gateway::is_awake(cx)
        || shadow::hears_delta(cx, &nodes.first().cloned().unwrap_or_default())?)
}

/// Sends the thing values to set: as an event, or else as desired values of its shadow.
pub(super) fn actuate(
    cx: &mut Evaluation<'_>,
    _: &CommandPermit<'_>,
    mut call: CallRow,
    request: &Request,
    set: &SetRequest,
) -> Result<()> {
    if set.form.is_some() || set.nodes.len() > 1 {
        let error = iot::malformed("a thing that speaks JSON has no forms, and takes one node at a time");
        return control::report(cx, &call, request, Err(error));
    }
    let node = set.nodes.first().cloned().unwrap_or_default();
    call.store_sent(cx, NAME.as_bytes())?;
    gateway::nudge(cx);
    if !cx.hears_json() {
        return match shadow::hears_delta(cx, &node)? {
            true => shadow::actuate(cx, request, &node, &set.parameters),
            false => Ok(()),
        };
    }
    cx.tell_json_briefly(&set_event(&call, set));
    cx.note_commands(commanded::by_request(cx, request, &node, &call.names)?);
    Ok(())
}

/// Sends an event that the rows give again when the thing returns.
pub(crate) fn announce(cx: &mut Evaluation<'_>, event: &Json) {
    gateway::nudge(cx);
    if cx.hears_json() {
        cx.tell_json_briefly(event);
    }
}

/// The event for a control request.
pub(super) fn set_event(call: &CallRow, set: &SetRequest) -> Json {
    let values = set.parameters.iter();
    let values: Map<_, _> = values
        .map(|(name, value)| (name.clone(), forms::of_value(value)))
        .collect();
    let mut event = json!({"event": "set", "id": call.id(), "values": values});
    name_node(&mut event, &set.nodes.first().cloned().unwrap_or_default());
    event
}

/// A registered thing that has accepted no bridge does so by using these topics: its firmware may know no others.
pub(super) fn adopt(cx: &mut Evaluation<'_>) -> Result<()> {
    if cx.device()?.bridge.is_empty() {
        accept(cx)?;
    }
    Ok(())
}

/// Reads the payload of a publish.
pub(super) fn document(cx: &Evaluation<'_>, payload: &[u8]) -> Result<Map<String, Json>> {
    at_most(cx.limits.request_bytes_max, "bytes", payload.len())?;
    let json = heronry_payload::text(payload).and_then(|text| Document::json(text.as_bytes()));
    match json.map(|json| json.to_value()) {
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => Err(iot::malformed("the document is no JSON object")),
        Err(invalid) => Err(iot::malformed(profiles::clipped(&format!(
            "the document {}",
            invalid.problem
        )))),
    }
}

/// A payload as JSON, if its topic has a binary format.
pub(super) fn decoded<'p>(cx: &Evaluation<'_>, topic: &str, payload: &'p [u8]) -> Result<Cow<'p, [u8]>> {
    let reader = cx.engine.config().reader_at(cx.home.domain(), topic);
    if matches!(reader.format(), None | Some(Format::Json | Format::Text)) {
        return Ok(payload.into());
    }
    at_most(cx.limits.request_bytes_max, "bytes", payload.len())?;
    let document = reader
        .read(payload)
        .map_err(|invalid| iot::malformed(profiles::clipped(&invalid.to_string())))?;
    Ok(document.as_json().as_bytes().to_vec().into())
}

/// A document for a topic as clients write it.
pub(super) fn message(topic: String, document: &Json) -> Message {
    Message {
        topic,
        payload: document.to_string().into(),
        qos: 1,
        ..Message::default()
    }
}

/// Whether an error is the broker's, so that the client should send the same again.
pub(super) fn is_passing(error: &StanzaError) -> bool {
    matches!(
        error.condition,
        Condition::InternalServerError | Condition::RecipientUnavailable
    )
}

pub(super) fn sentence(error: &StanzaError) -> &str {
    error.text.as_deref().unwrap_or_else(|| error.condition.name())
}

/// Does what a thing asks with a publish to `$things/ACTION`.
pub(super) fn act(cx: &mut Evaluation<'_>, request: &Request, action: &str, payload: &[u8]) -> Result<()> {
    if request.member()? != cx.home {
        return Err(StanzaError::forbidden());
    }
    match action {
        "report" => report(cx, &document(cx, payload)?, None),
        "answer" => answer(cx, &document(cx, payload)?),
        _ if let Some(id) = action.strip_prefix("answer/") => answers::at_response_topic(cx, id, payload),
        "register" => register(cx, request, &document(cx, payload)?),
        "update" => {
            let tags = forms::tags(document(cx, payload)?.get("tags").unwrap_or(&Json::Null))?;
            match record(cx)? {
                // They would no longer be known as its secret.
                record if record.to_thing(&cx.home).are_tags_secret => {
                    Err(StanzaError::not_allowed()
                        .with_text("a thing without a KEY keeps its tags until it is claimed"))
                }
                record => registry::update(cx, record, &tags).map(drop),
            }
        }
        "unregister" => registry::unregister(cx, &NodeRef::default()).map(drop),
        _ => Err(iot::malformed(
            "a client publishes to register, update, report, answer, unregister or claim",
        )),
    }
}

fn register(cx: &mut Evaluation<'_>, request: &Request, document: &Map<String, Json>) -> Result<()> {
    let tags = forms::tags(document.get("tags").unwrap_or(&Json::Null))?;
    let self_owned = document.get("selfOwned").map_or(Some(false), Json::as_bool);
    let self_owned = self_owned.ok_or_else(|| iot::malformed("`selfOwned` is not true or false"))?;
    registry::register(cx, request, &NodeRef::default(), &tags, self_owned)?;
    let text = |name: &str| match document.get(name) {
        Some(Json::String(text)) if are_chars(text) => Ok(Some(text.as_str())),
        Some(_) => Err(iot::malformed(format!(
            "`{name}` is no string without control characters"
        ))),
        None => Ok(None),
    };
    match text("profile")? {
        Some(profile) => profiles::accept(cx, profile, text("name")?)?,
        None => accept(cx)?,
    }
    let event = match &*RecordRow::of(cx, &NodeRef::default())?.unwrap_or_default().owner {
        "" => json!({"event": "registered", "claimed": false}),
        owner => json!({"event": "registered", "claimed": true, "owner": owner}),
    };
    cx.tell_json(&event);
    Ok(())
}

/// The notices for its XMPP sessions would never be answered.
pub(super) fn accept(cx: &mut Evaluation<'_>) -> Result<()> {
    cx.change_device(|device| NAME.clone_into(&mut device.bridge))?;
    notices::withdraw(cx, &NodeRef::default())
}

/// The record of the home's device.
pub(super) fn record(cx: &Evaluation<'_>) -> Result<RecordRow> {
    let unknown = || StanzaError::registration_required().with_text("the thing is not in the registry");
    RecordRow::of(cx, &NodeRef::default())?.ok_or_else(unknown)
}

/// A report in the format of its topic.
fn report_at(cx: &mut Evaluation<'_>, topic: &str, payload: &[u8]) -> Result<()> {
    let document = document(cx, &decoded(cx, topic, payload)?)?;
    let reader = cx.engine.config().reader_at(cx.home.domain(), topic);
    let invalid = reader.fault_of_publish(payload, false);
    report(cx, &document, invalid.as_ref())
}

fn report(cx: &mut Evaluation<'_>, document: &Map<String, Json>, invalid: Option<&Invalid>) -> Result<()> {
    record(cx)?;
    adopt(cx)?;
    let fields = forms::fields(document, &date_time(cx.now))?;
    super::state::check_size(cx, fields.len())?;
    cx.count(Activity::Bridge("reported"));
    let mut updates = Vec::from_iter(fields.into_iter().map(Update::from));
    if let Some(invalid) = invalid {
        profiles::distrust(&mut updates, invalid);
    }
    twin::report(cx, &[], updates).map(drop)
}

/// An answer that comes too late, or twice, changes nothing.
fn answer(cx: &mut Evaluation<'_>, document: &Map<String, Json>) -> Result<()> {
    if document.contains_key("command") && !document.contains_key("id") {
        return answers::in_json(cx, document);
    }
    if document.contains_key("job") {
        return jobs::state_in_json(cx, document);
    }
    let id = match document.get("id") {
        Some(Json::String(id)) => id.clone(),
        Some(Json::Number(id)) => id.to_string(),
        _ => return Err(iot::malformed("an answer needs the `id` of its event")),
    };
    let error = match document.get("error") {
        None | Some(Json::Null) => None,
        Some(Json::String(text)) if are_chars(text) => Some(StanzaError::bad_request().with_text(&**text)),
        Some(_) => return Err(iot::malformed("`error` is no string without control characters")),
    };
    let was_asked = |call: &CallRow| call.purpose() == Purpose::Set && call.session == NAME.as_bytes();
    let Some(call) = CallRow::find(cx, &id)?.filter(was_asked) else {
        return Ok(());
    };
    let request = call.reopen(cx)?;
    let set = Selection {
        nodes: call.nodes.clone(),
        names: call.names.clone(),
        ..Selection::default()
    };
    control::report(cx, &call, &request, error.map_or(Ok(set), Err))
}

fn name_node(event: &mut Json, node: &NodeRef) {
    if !node.is_device() {
        event["node"] = json!(node.id);
    }
}
