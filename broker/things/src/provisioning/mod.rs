//! Decision support (XEP-0324): what a caller may do with a thing, by its owner's rules, its contracts and the
//! caller's standing. Devices ask for it, and the bridge asks itself.

pub(super) mod contracts;
pub(super) mod questions;
pub(super) mod rules;
pub(super) mod standing;
pub(super) mod tokens;

use std::collections::BTreeSet;

use super::Result;
use super::evaluation::{Evaluation, Reply};
use super::registry::{RecordRow, check_registered, owner_term};
use super::route::{LABEL, Request};
use contracts::Chosen;
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::rights::{
    Content, DeviceRequest, Facts, Party, Target, WritePermit, may_read, may_write,
};
use heronry_broker_engine::rows::at_most;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{ErrorType, StanzaError};
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{FieldTypes, NodeRef, Selection, flag};
use rules::{RulesRow, StoredRule};
use standing::Standing;

/// Nodes of one query that owners are asked about. The others' turn comes when the caller asks again.
const QUESTIONS_AT_ONCE: usize = 8;

static DEVICE: NodeRef = NodeRef {
    id: String::new(),
    source: String::new(),
    partition: String::new(),
};

/// Lets a caller set these nodes and names of a thing.
pub(super) type CommandPermit<'a> = WritePermit<'a, Selection>;

/// What holds for a caller at one node.
enum Verdict {
    /// These names and types.
    Allowed(Selection),
    /// These, of which some only by this contract.
    Granted(Selection, Chosen),
    Denied,
    /// No rule of this record's owner says.
    Open(RecordRow),
    /// This rule allows it if the caller proves its token.
    Unproven(StoredRule),
}

impl Verdict {
    fn into_rights(self) -> Option<Selection> {
        match self {
            Self::Allowed(rights) | Self::Granted(rights, _) => Some(rights),
            Self::Denied | Self::Open(_) | Self::Unproven(_) => None,
        }
    }
}

/// A device's `<isFriend/>`, `<canRead/>` or `<canControl/>`.
pub(super) fn answer(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let query = Query::parse(&request.payload)?;
    // Smack asks about every subscription request of any account, and takes a denial as final.
    check_registered(cx)?;
    cx.proofs.is_of_any_session = true;
    if cx.device()?.asks_in != Some(request.generation as u32) {
        cx.change_device(|device| {
            device.speaks_from(request);
            device.asks_in = Some(request.generation as u32);
        })?;
    }
    if challenges(cx, request, &query)? {
        return Ok(Reply::Later);
    }
    if flag(&request.payload, "ahead")? == Some(true) {
        // A device prepares for an outage (`docs/decisions/0051-serverless.md`). No caller waits, so the owner is not
        // asked; and no contract has the empty id, so rules alone decide and no use is counted.
        let by_rules = reduce(cx, &query, &mut Vec::new(), Some(&mut Some(Chosen::default())))?;
        let by_rules = if may_lapse(cx, &query)? { None } else { by_rules };
        return Ok(Reply::Decision(query.decision(request.generation, by_rules.as_ref())));
    }
    let mut decision = query.decision(request.generation, decide(cx, &query)?.as_ref());
    if let Some(Chosen { id, is_metered, .. }) = &cx.proofs.contract {
        decision.set_attr("contract", id);
        if *is_metered {
            decision.set_attr("once", "true");
        }
    }
    if may_lapse(cx, &query)? {
        decision.set_attr("once", "true");
    }
    Ok(Reply::Decision(decision))
}

/// Whether a decision depends on the policy or on a role. No device is told when those change, so none may keep it.
fn may_lapse(cx: &Evaluation<'_>, query: &Query) -> Result<bool> {
    let has_standing = standing::of(cx, query)? != Standing::None;
    for node in nodes(query) {
        let record = RecordRow::governing(cx, node)?.unwrap_or_default();
        if record.owner != query.caller.as_str()
            && (has_standing || RulesRow::of(cx, &record.node)?.roles(query.action).next().is_some())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Challenges a token that the decision depends on; says whether there is one. The request is evaluated again
/// afterwards.
pub(super) fn challenges(cx: &mut Evaluation<'_>, request: &Request, query: &Query) -> Result<bool> {
    at_most(cx.limits.nodes_per_request_max, "nodes", query.selection.nodes.len())?;
    at_most(cx.limits.tokens_max, "tokens", query.selection.tokens.len())?;
    for node in nodes(query).iter().filter(|_| !query.selection.tokens.is_empty()) {
        if let Verdict::Unproven(rule) = verdict(cx, query, node, None)? {
            tokens::challenge(cx, request, &rule.subject, &rule.certificate)?;
            return Ok(true);
        }
    }
    Ok(false)
}

/// The part of a query that is allowed. Where no rule says, the caller is denied and the owner is asked. A
/// contract that it needs is noted, for [`contracts::counting`].
pub(super) fn decide(cx: &mut Evaluation<'_>, query: &Query) -> Result<Option<Selection>> {
    let (mut open, mut chosen) = (Vec::new(), None);
    let allowed = reduce(cx, query, &mut open, Some(&mut chosen))?;
    if allowed.is_some() {
        let again = || !matches!(reduce(cx, query, &mut Vec::new(), Some(&mut None)), Ok(None));
        standing::count_in_dry_run(cx, (query.caller.as_str(), query.action), again);
    }
    cx.proofs.contract = chosen;
    for (node, record) in open.iter().take(QUESTIONS_AT_ONCE) {
        questions::ask(cx, query, node, record)?;
    }
    cx.count(Activity::Decision(if allowed.is_some() { "allowed" } else { "denied" }));
    Ok(allowed)
}

/// As [`decide`], without questions.
pub(super) fn allowed(cx: &Evaluation<'_>, query: &Query) -> Result<Option<Selection>> {
    reduce(cx, query, &mut Vec::new(), None)
}

/// Whether all of a gateway's request is allowed, which cannot be reduced. An account that is no thing has no owner to ask.
pub(super) fn allows_whole(cx: &mut Evaluation<'_>, request: &DeviceRequest) -> Result<bool> {
    if RecordRow::of(cx, &DEVICE)?.is_none() {
        return Ok(true);
    }
    standing::note_session(cx, &request.requester, request.identity.as_deref())?;
    let query = Query {
        action: if request.is_command {
            Action::Control
        } else {
            Action::Read
        },
        caller: request.requester.clone(),
        selection: Selection {
            names: request.names.clone(),
            ..Selection::default()
        },
    };
    let is_whole =
        |part: Selection| part.names == request.names && part.types.or_all() == query.selection.types.or_all();
    let is_allowed = allowed(cx, &query)?.is_some_and(is_whole);
    if is_allowed {
        let again = || allowed(cx, &query).is_ok_and(|part| part.is_some_and(is_whole));
        standing::count_in_dry_run(cx, (query.caller.as_str(), query.action), again);
    }
    Ok(is_allowed)
}

/// The part of a command that is allowed at this moment.
pub(super) fn may_command<'q>(cx: &Evaluation<'_>, query: &'q Query) -> Result<Option<CommandPermit<'q>>> {
    Ok(permit_to_command(
        cx,
        query,
        by_owner(cx, query, &mut Vec::new(), None)?,
    ))
}

/// The names and types that the caller may have of a node, whatever the query selects.
pub(super) fn rights_at(cx: &Evaluation<'_>, query: &Query, node: &NodeRef) -> Result<Option<Selection>> {
    Ok(permitted(cx, query, verdict(cx, query, node, None)?.into_rights()))
}

/// As [`rights_at`], for what a request has left behind when it was counted: metered contracts hold, too.
pub(super) fn lasting_rights_at(cx: &Evaluation<'_>, query: &Query, node: &NodeRef) -> Result<Option<Selection>> {
    Ok(permitted(
        cx,
        query,
        verdict(cx, query, node, Some(&None))?.into_rights(),
    ))
}

/// Whether the caller may do this with all names, at the device and at each node that its rules govern. A standing also
/// yields to the owners of single nodes.
pub(super) fn is_unrestricted(cx: &Evaluation<'_>, query: &Query) -> Result<bool> {
    let rules = RulesRow::for_caller(cx, &DEVICE, &query.caller)?;
    let of_nodes = match standing::of(cx, query)? {
        Standing::UnlessOwnerObjects => cx.all::<RulesRow>("", cx.limits.nodes_max + 1)?,
        _ => Vec::new(),
    };
    let all = of_nodes.iter().map(|(_, rules)| rules).chain([&rules]);
    for node in std::iter::once(&DEVICE).chain(all.flat_map(|rules| rules.nodes_for(query))) {
        if rights_at(cx, query, node)?.is_none_or(|rights| !rights.names.is_empty()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The query for what the registry knows of a node, as identity fields of these names.
pub(super) fn about_metadata(request: &Request, node: &NodeRef, names: &[&str]) -> Query {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let selection = Selection {
        nodes: vec![node.clone()],
        names,
        types: FieldTypes::IDENTITY,
        tokens: Vec::new(),
    };
    Query {
        action: Action::Read,
        caller: request.sender.clone(),
        selection,
    }
}

/// XEP-0323 §3.3. The same whether the thing exists or not.
pub(super) fn denied() -> StanzaError {
    StanzaError::forbidden()
        .with_type(ErrorType::Cancel)
        .with_text("the owner has not allowed this")
}

fn nodes(query: &Query) -> &[NodeRef] {
    match &query.selection.nodes[..] {
        [] => std::slice::from_ref(&DEVICE),
        nodes => nodes,
    }
}

/// Asks the decision for the part of a query that the owner allows.
fn permitted(cx: &Evaluation<'_>, query: &Query, by_owner: Option<Selection>) -> Option<Selection> {
    if query.action == Action::Control {
        return permit_to_command(cx, query, by_owner).map(WritePermit::into_object);
    }
    let (facts, thing, caller) = (
        Facts::without_rows(cx.engine.config()),
        Jid::from(&cx.home),
        Jid::from(&query.caller),
    );
    let content = Content::fields_of(&thing, by_owner.is_some());
    may_read(&facts, &Party::at(&caller, None), by_owner, &content)
        .ok()?
        .into_object()
}

fn permit_to_command<'q>(
    cx: &Evaluation<'_>,
    query: &'q Query,
    by_owner: Option<Selection>,
) -> Option<CommandPermit<'q>> {
    let (facts, thing) = (Facts::without_rows(cx.engine.config()), Jid::from(&cx.home));
    let (caller, target) = (
        Party::named(query.caller.as_str(), None),
        Target::Thing(&thing, by_owner.is_some()),
    );
    may_write(&facts, &caller, by_owner.unwrap_or_default(), &target).ok()
}

/// The part of a query that is allowed, and the nodes about which the owner has to be asked.
fn reduce<'q>(
    cx: &Evaluation<'_>,
    query: &'q Query,
    open: &mut Vec<(&'q NodeRef, RecordRow)>,
    choice: Option<&mut Option<Chosen>>,
) -> Result<Option<Selection>> {
    Ok(permitted(cx, query, by_owner(cx, query, open, choice)?))
}

/// §3.3.2, §3.3.3. A decision has one list of names for all its nodes: what each of them allows.
fn by_owner<'q>(
    cx: &Evaluation<'_>,
    query: &'q Query,
    open: &mut Vec<(&'q NodeRef, RecordRow)>,
    mut choice: Option<&mut Option<Chosen>>,
) -> Result<Option<Selection>> {
    let (mut names, mut types) = (query.selection.names.clone(), query.selection.types.or_all());
    let mut allowed = Vec::new();
    for node in nodes(query) {
        let (rights, contract) = match verdict(cx, query, node, choice.as_deref())? {
            Verdict::Allowed(rights) => (rights, None),
            Verdict::Granted(rights, contract) => (rights, Some(contract)),
            Verdict::Open(record) => {
                open.push((node, record));
                continue;
            }
            Verdict::Denied | Verdict::Unproven(_) => continue,
        };
        let common_types = types.and(rights.types.or_all());
        if let Some(common) = common_names(&names, rights.names).filter(|_| !common_types.is_empty()) {
            (names, types) = (common, common_types);
            allowed.push(node.clone());
            if let Some((choice, contract)) = choice.as_deref_mut().zip(contract) {
                *choice = Some(contract);
            }
        }
    }
    Ok((!allowed.is_empty()).then(|| Selection {
        nodes: if query.selection.nodes.is_empty() {
            Vec::new()
        } else {
            allowed
        },
        names,
        types: if query.action == Action::Read {
            types
        } else {
            FieldTypes::default()
        },
        tokens: Vec::new(),
    }))
}

/// An empty list means all names, so having none in common is `None`.
fn common_names(wanted: &[String], allowed: Vec<String>) -> Option<Vec<String>> {
    if wanted.is_empty() {
        return Some(allowed);
    }
    let allowed = BTreeSet::from_iter(allowed);
    let common: Vec<String> = wanted
        .iter()
        .filter(|name| allowed.is_empty() || allowed.contains(*name))
        .cloned()
        .collect();
    (!common.is_empty()).then_some(common)
}

/// `choice` is as in [`contracts::rights`].
fn verdict(cx: &Evaluation<'_>, query: &Query, node: &NodeRef, choice: Option<&Option<Chosen>>) -> Result<Verdict> {
    let caller = query.caller.as_str();
    let everything_if = |holds: bool| {
        if holds {
            Verdict::Allowed(Selection::default())
        } else {
            Verdict::Denied
        }
    };
    if caller.strip_prefix(LABEL) == Some(cx.home.domain()) {
        // The bridge has checked the rights of the real caller.
        return Ok(everything_if(!cx.device()?.bridge.is_empty()));
    }
    if cx.engine.is_departing(query.caller.as_str()) {
        return Ok(Verdict::Denied);
    }
    if query.action == Action::Befriend && owns_a_node(cx, caller)? {
        return Ok(everything_if(true));
    }
    let Some(record) = RecordRow::governing(cx, node)?.filter(|record| !record.owner.is_empty()) else {
        return Ok(everything_if(standing::of(cx, query)? != Standing::None));
    };
    if record.owner == caller {
        return Ok(everything_if(true));
    }
    let rules = RulesRow::for_caller(cx, &record.node, &query.caller)?;
    match standing::of(cx, query)? {
        Standing::DespiteOwner => return Ok(everything_if(true)),
        Standing::UnlessOwnerObjects if !rules.object_to(query, node) => return Ok(everything_if(true)),
        _ => {}
    }
    let rule = rules.deciding(query, node, &cx.proofs);
    let is_proven = |rule: &StoredRule| rule.certificate.is_empty() || cx.proofs.proven.contains(&rule.subject);
    let by_rule = rule
        .as_ref()
        .filter(|rule| rule.allow && is_proven(rule))
        .map(StoredRule::rights);
    if let Some((rights, contract)) = contracts::rights(cx, query, (node, &record), by_rule.as_ref(), choice)? {
        return Ok(Verdict::Granted(rights, contract));
    }
    Ok(match (by_rule, rule) {
        (Some(rights), _) => Verdict::Allowed(rights),
        (None, Some(rule)) if rule.allow => Verdict::Unproven(rule),
        (None, Some(_)) => Verdict::Denied,
        (None, None) => Verdict::Open(record),
    })
}

/// The owner of any node needs the presence of its concentrator.
fn owns_a_node(cx: &Evaluation<'_>, caller: &str) -> Result<bool> {
    let term = owner_term(cx.home.domain(), caller).bytes(&cx.key::<RecordRow>(""));
    Ok(!cx.find(&term, &[], 1)?.is_empty())
}
