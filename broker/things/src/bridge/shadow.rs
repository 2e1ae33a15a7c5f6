//! Device shadows: a twin on the MQTT topics of AWS IoT. The unnamed shadow is the twin of the device, and a named one
//! that of the node with this id.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};

use super::document::{self, Leaf, State};
use super::twin::TwinRow;
use super::{commanded, json, sox, state, twin};
use crate::evaluation::{Evaluation, Reply};
use crate::provisioning::rules::RulesRow;
use crate::provisioning::standing;
use crate::registry;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::{Result, profiles, provisioning};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::profiles::Update;
use heronry_broker_pubsub::topic::things::{ShadowTopic, below_prefix};
use heronry_mqtt::topic;
use heronry_payload::Invalid;
use heronry_xmpp::jid::{BareJid, local_account};
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::provisioning::Action;
use heronry_xmpp::xep::iot::{self, Field, NodeRef, Selection, Value, json as forms};

const DELTA: &str = "update/delta";

/// Who has made a request.
pub(super) struct Asker<'r> {
    pub(super) account: &'r BareJid,
    /// The name of the thing in the topic, if the request came by one.
    pub(super) spelling: Option<&'r str>,
    /// Its `clientToken`.
    pub(super) token: Option<&'r str>,
}

impl<'r> Asker<'r> {
    pub(super) fn new(account: &'r BareJid, spelling: Option<&'r str>, token: Option<&'r str>) -> Self {
        Self {
            account,
            spelling,
            token,
        }
    }
}

/// The accounts of the thing's domain that have the same right to read a shadow.
#[derive(Clone)]
struct Readers {
    rights: Selection,
    /// As [`Accounts::standing`].
    standing: Vec<u32>,
    /// Otherwise they are all but the listed ones.
    are_listed: bool,
    listed: Vec<BareJid>,
}

/// A client has published to a topic of a shadow. `redirect` says that the topic is an ordinary one.
pub(super) fn published(cx: &mut Evaluation<'_>, sender: &BareJid, name: &str, payload: &[u8]) -> Result<Reply> {
    let topic = ShadowTopic::of(cx.engine, name).ok_or_else(StanzaError::recipient_unavailable)?;
    registry::check_registered(cx).map_err(|error| match error.condition {
        Condition::RegistrationRequired => StanzaError::redirect(),
        _ => error,
    })?;
    if !matches!(topic.action, "get" | "update" | "delete") {
        return Err(StanzaError::forbidden());
    }
    let document = match payload {
        [] if topic.action != "update" => Ok(Map::new()),
        _ => json::decoded(cx, name, payload).and_then(|payload| json::document(cx, &payload)),
    };
    let token = document.as_ref().map_err(Clone::clone).and_then(document::token);
    let asker = Asker::new(sender, Some(topic.thing), token.clone().unwrap_or_default());
    let reader = cx.engine.config().reader_at(cx.home.domain(), name);
    let invalid = (topic.action == "update")
        .then(|| reader.fault_of_publish(payload, false))
        .flatten();
    let outcome = match (&document, token, &invalid) {
        (Ok(_), Ok(_), Some(invalid)) => Err(iot::malformed(profiles::clipped(&invalid.to_string()))),
        (Ok(document), Ok(_), None) => answer(cx, topic, &asker, document),
        (_, token, _) => token.map(|_| false),
    };
    let error = match outcome {
        Ok(true) => return Ok(Reply::Done),
        Ok(false) => provisioning::denied(),
        Err(error) if json::is_passing(&error) => return Err(error),
        Err(error) => {
            cx.start_over();
            error
        }
    };
    if let (Ok(document), Some(invalid)) = (&document, &invalid)
        && *sender == cx.home
    {
        distrust(cx, &NodeRef::new(topic.name), document, invalid)?;
    }
    // What is rejected is no use of a contract.
    cx.proofs.contract = None;
    let code = match error.condition {
        Condition::Forbidden => 403,
        Condition::ItemNotFound => 404,
        Condition::Conflict => 409,
        Condition::PolicyViolation | Condition::ResourceConstraint => 413,
        _ => 400,
    };
    cx.count(Activity::Refused(error.condition.name()));
    // A client asks for a shadow to learn whether there is one.
    if code != 404 {
        let why = format!("{sender} is rejected with {code}: {}", json::sentence(&error));
        let incident = Incident::of_answer(name, &why);
        if *sender != cx.home {
            let of_thing = incident.clone().of(cx.home.as_str());
            cx.caused.incidents.push(of_thing.sent_by(sender.as_str()));
        }
        cx.caused.incidents.push(incident.of(sender.as_str()));
    }
    let rejected = json!({"code": code, "message": json::sentence(&error)});
    respond(cx, topic, "rejected", &asker, rejected).map(|()| Reply::Done)
}

/// Makes the reported values unknown that an invalid update of the thing would have replaced.
fn distrust(cx: &mut Evaluation<'_>, node: &NodeRef, update: &Map<String, Json>, invalid: &Invalid) -> Result<()> {
    let (Ok(changes), Some(twin)) = (State::of_update(update, cx.now), TwinRow::of(cx, node)?) else {
        return Ok(());
    };
    let replaces = document::replacing(&changes.reported);
    let outdated = twin.fields.iter().filter(|old| replaces(&old.keys())).map(|old| Field {
        node: node.clone(),
        ..Field::momentary(&*old.name, "", date_time(cx.now))
    });
    let mut updates = Vec::from_iter(outdated.map(Update::from));
    profiles::distrust(&mut updates, invalid);
    twin::report(cx, &[], updates).map(drop)
}

/// Tells the readers of a shadow of an update: it had the state `before`, and has the state `after`.
pub(super) fn announce(
    cx: &mut Evaluation<'_>,
    node: &NodeRef,
    [before, changes, after]: [&State; 3],
    asker: Option<&Asker<'_>>,
) -> Result<()> {
    let (spelling, token) = (spelling(cx)?, asker.and_then(|asker| asker.token));
    let Some(topic) = topic_of(&spelling, node) else {
        return Ok(());
    };
    let all = readers(cx, node)?;
    accept(cx, topic.at("update"), &all, asker, |rights| {
        let changes = changes.within(rights);
        (*rights == Selection::default() || !changes.is_empty()).then(|| changes.to_json())
    })?;
    for readers in &all {
        let [before, changes, after] = [before, changes, after].map(|state| state.within(&readers.rights));
        if changes.is_empty() && before.to_json()["state"] == after.to_json()["state"] {
            continue;
        }
        // A thing that answers each delta with a report of what it could do is not sent the same delta again.
        let is_news = !changes.desired.is_empty() || before.delta() != after.delta();
        if let Some(delta) = after.to_delta_json().filter(|_| is_news) {
            publish(cx, topic.at(DELTA), readers, delta, token)?;
            if readers.are_listed && readers.listed.contains(&cx.home) {
                cx.note_commands(commanded::by_authors(cx, node, &after.delta())?);
            }
        }
        let previous = (!before.is_empty()).then(|| before.to_json());
        let documents = json!({"previous": previous, "current": after.to_json()});
        publish(cx, topic.at("update/documents"), readers, documents, token)?;
    }
    Ok(())
}

/// Makes the values of a control request desired ones. The request is answered when the thing reports them.
pub(super) fn actuate(
    cx: &mut Evaluation<'_>,
    request: &Request,
    node: &NodeRef,
    parameters: &[(String, Value)],
) -> Result<()> {
    let twin = TwinRow::of(cx, node)?.ok_or_else(provisioning::denied)?;
    let without_token = state::rights(cx, Action::Control, node, &request.sender)?;
    let desired = parameters.iter().map(|(name, value)| Leaf {
        by: match &without_token {
            Some(rights) if rights.has_name(name) => request.sender.to_string(),
            _ => String::new(),
        },
        ..Leaf::named(name, &forms::of_value(value), cx.now)
    });
    let mut changes = State {
        desired: desired.collect(),
        ..State::default()
    };
    let before = state::of(cx, &twin)?;
    state::apply(cx, twin, &before, &mut changes, None)?;
    // What is reported already makes no delta.
    let known = twin::fields(cx, std::slice::from_ref(node))?;
    sox::confirm(cx, &Vec::from_iter(known.into_iter().map(|(field, _)| field)))
}

/// Whether a connected client of the thing would get the delta of a node.
pub(super) fn hears_delta(cx: &Evaluation<'_>, node: &NodeRef) -> Result<bool> {
    let spelling = spelling(cx)?;
    Ok(topic_of(&spelling, node).is_some_and(|topic| cx.listens(&topic.at(DELTA).written(cx.engine.config()))))
}

/// A client of the thing has subscribed to a delta.
pub(super) fn subscribed(cx: &mut Evaluation<'_>, filter: &str) -> Result<()> {
    let thing = below_prefix(cx.engine, filter).and_then(|levels| levels.split('/').next());
    match thing.filter(|thing| local_account(thing, cx.home.domain()).is_ok_and(|thing| thing == cx.home)) {
        Some(thing) => spell(cx, thing),
        None => Ok(()),
    }
}

/// Sends the thing the delta of a node, if the filter that it has subscribed to is for that.
pub(super) fn remind(cx: &mut Evaluation<'_>, node: &NodeRef, state: &State, filter: &str) -> Result<()> {
    let spelling = spelling(cx)?;
    let is_wanted = |topic: &ShadowTopic<'_>| topic::matches(filter, &topic.written(cx.engine.config()));
    let topic = topic_of(&spelling, node).map(|topic| topic.at(DELTA)).filter(is_wanted);
    if let Some((topic, delta)) = topic.zip(state.to_delta_json()) {
        publish(cx, topic, &Readers::only(cx.home.clone()), delta, None)?;
        cx.note_commands(commanded::by_authors(cx, node, &state.delta())?);
    }
    Ok(())
}

/// Returns whether the owner's rules allow the request.
fn answer(
    cx: &mut Evaluation<'_>,
    topic: ShadowTopic<'_>,
    asker: &Asker<'_>,
    document: &Map<String, Json>,
) -> Result<bool> {
    if *asker.account == cx.home {
        json::adopt(cx)?;
        spell(cx, topic.thing)?;
    }
    let node = NodeRef::new(topic.name);
    if topic.action == "update" {
        return Ok(state::update(cx, &node, asker, document)?.is_some());
    }
    let Some((mut twin, state)) = state::read(cx, &node, asker.account)? else {
        return Ok(false);
    };
    let is_get = topic.action == "get";
    if !is_get && *asker.account != cx.home && asker.account.as_str() != twin.owner {
        return Ok(false);
    }
    if !twin.is_shadow && twin.fields.is_empty() && twin.desired.is_empty() {
        return Err(StanzaError::item_not_found().with_text("the shadow does not exist"));
    }
    twin.is_shadow = is_get;
    if is_get {
        twin.store(cx)?;
        return respond(cx, topic, "accepted", asker, state.to_whole_json()).map(|()| true);
    }
    state::check_version(&twin, document::version(document)?)?;
    // The row stays, so that no version is given twice.
    (twin.fields, twin.desired, twin.version) = (Vec::new(), Vec::new(), twin.version + 1);
    twin.store(cx)?;
    let (thing, all) = (spelling(cx)?, readers(cx, &node)?);
    let topic = ShadowTopic { thing: &thing, ..topic };
    accept(cx, topic, &all, Some(asker), |_| Some(json!({"version": twin.version}))).map(|()| true)
}

/// Publishes that the request to this topic was accepted. Its sender gets the whole document, whatever it may read.
fn accept(
    cx: &mut Evaluation<'_>,
    request: ShadowTopic<'_>,
    all: &[Readers],
    asker: Option<&Asker<'_>>,
    document: impl Fn(&Selection) -> Option<Json>,
) -> Result<()> {
    let (action, token) = (
        format!("{}/accepted", request.action),
        asker.and_then(|asker| asker.token),
    );
    let listening = asker.filter(|asker| asker.spelling == Some(request.thing));
    for (place, readers) in all.iter().enumerate() {
        let mut readers = readers.clone();
        if let Some(asker) = listening {
            readers.listed.retain(|account| account != asker.account);
            readers
                .listed
                .extend((place == 0 || !readers.are_listed).then(|| asker.account.clone()));
        }
        if let Some(document) = document(&readers.rights) {
            publish(cx, request.at(&action), &readers, document, token)?;
        }
    }
    let elsewhere = asker.filter(|_| listening.is_none());
    match elsewhere.and_then(|asker| Some((asker, asker.spelling?, document(&Selection::default())?))) {
        Some((asker, thing, document)) => respond(cx, ShadowTopic { thing, ..request }, "accepted", asker, document),
        None => Ok(()),
    }
}

/// Answers the request to a topic, for the account of its sender alone.
fn respond(
    cx: &mut Evaluation<'_>,
    request: ShadowTopic<'_>,
    outcome: &str,
    asker: &Asker<'_>,
    document: Json,
) -> Result<()> {
    let action = format!("{}/{outcome}", request.action);
    let readers = Readers {
        standing: standing::reading_marks(cx, &NodeRef::new(request.name), asker.account)?,
        ..Readers::only(asker.account.clone())
    };
    publish(cx, request.at(&action), &readers, document, asker.token)
}

/// `recipient-unavailable` when the shard of the topic is too far behind.
fn publish(
    cx: &mut Evaluation<'_>,
    topic: ShadowTopic<'_>,
    readers: &Readers,
    document: Json,
    token: Option<&str>,
) -> Result<()> {
    let config = cx.engine.config();
    let name = topic.written(config);
    let qualified = format!("{}.{}/{name}", config.pubsub_label, cx.home.domain());
    let to = config.shard_of(&qualified);
    if cx.engine.peers().pressure(to, std::time::Duration::ZERO).owed >= config.limits.pubsub.outbox_max {
        return Err(StanzaError::recipient_unavailable().with_text("the subscribers of the shadow are too far behind"));
    }
    let mut accounts = Accounts::of_shadow(readers.are_listed, readers.listed.iter().map(BareJid::as_str));
    accounts.standing.clone_from(&readers.standing);
    let message = json::message(name, &document::stamped(document, cx.now, token));
    let message = config.with_default_label(cx.home.domain(), message);
    cx.caused
        .told
        .push((to, Deliver::of_things(qualified, message, accounts, cx.now)));
    Ok(())
}

impl Readers {
    fn only(account: BareJid) -> Self {
        Self {
            rights: Selection::default(),
            standing: Vec::new(),
            are_listed: true,
            listed: vec![account],
        }
    }
}

/// Who may read what of a node now. The first are the thing and the others that may read everything without a standing.
fn readers(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Vec<Readers>> {
    let mut all = vec![Readers::only(cx.home.clone())];
    let Some(record) = RecordRow::governing(cx, node)? else {
        return Ok(all);
    };
    let rules = RulesRow::of(cx, &record.node)?;
    let grantees = crate::provisioning::contracts::grantees(cx, &record)?;
    let (by_role, are_all) = standing::named_readers(cx, rules.roles(Action::Read))?;
    let named = rules
        .callers()
        .chain(grantees.iter().chain(&by_role).map(String::as_str))
        .chain([&*record.owner, cx.home.as_str()]);
    let named = named.filter_map(|account| BareJid::parse(account).ok());
    let named: BTreeSet<BareJid> = named.filter(|account| account.domain() == cx.home.domain()).collect();
    for account in named.iter().filter(|account| **account != cx.home) {
        let Some(rights) = state::rights(cx, Action::Read, node, account)? else {
            continue;
        };
        let standing = standing::reading_marks(cx, node, account)?;
        match all.iter_mut().find(|it| it.rights == rights && it.standing == standing) {
            Some(readers) => readers.listed.push(account.clone()),
            None => all.push(Readers {
                rights,
                standing,
                ..Readers::only(account.clone())
            }),
        }
    }
    // All accounts that no rule names have the rights of any one of them.
    let accounts =
        (0..=named.len()).filter_map(|number| BareJid::new(Some(&number.to_string()), cx.home.domain()).ok());
    for account in accounts.filter(|account| are_all && !named.contains(account)).take(1) {
        let standing = standing::reading_marks(cx, node, &account)?;
        all.extend(state::rights(cx, Action::Read, node, &account)?.map(|rights| Readers {
            rights,
            standing,
            are_listed: false,
            listed: named.iter().cloned().collect(),
        }));
    }
    Ok(all)
}

/// A topic of a node's shadow, if the node can have one.
fn topic_of<'t>(thing: &'t str, node: &'t NodeRef) -> Option<ShadowTopic<'t>> {
    let is_level = |name: &str| !name.contains(['/', '+', '#']);
    (node.source.is_empty() && node.partition.is_empty() && is_level(&node.id) && is_level(thing) && !thing.is_empty())
        .then_some(ShadowTopic {
            thing,
            name: &node.id,
            action: "",
        })
}

/// The name of the thing in its topics; empty when shadows are switched off. Topics have a letter case, and accounts
/// have none.
fn spelling(cx: &Evaluation<'_>) -> Result<String> {
    let spelling = Some(cx.device()?.spelling).filter(|spelling| !spelling.is_empty());
    Ok(match cx.engine.config().things.shadow_prefix.is_empty() {
        true => String::new(),
        false => spelling.unwrap_or_else(|| cx.home.local().unwrap_or_default().to_owned()),
    })
}

fn spell(cx: &mut Evaluation<'_>, thing: &str) -> Result<()> {
    if spelling(cx)? != thing {
        cx.change_device(|device| thing.clone_into(&mut device.spelling))?;
    }
    Ok(())
}
