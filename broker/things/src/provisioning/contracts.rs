//! Contracts at a thing: the rights that the trust provider has given, and the count of their uses
//! (`docs/decisions/0049-trust.md`).
//!
//! A request that only a contract allows is evaluated twice. The first evaluation is dropped; if it has succeeded, the
//! request goes to the provider, which counts it and sends it back for the second.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use super::tokens::{self, Proofs};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::registry::RecordRow;
use crate::route::{Handler, Request};
use crate::row::{Row, node_key};
use crate::{Result, notices};
use heronry_broker_engine::link::trust::{Change, Step, ThingRight, ThingsChange, Use};
use heronry_broker_engine::policy::{Callers, Extent, OwnerRule};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, Stanza, StanzaError};
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{Interface, NodeRef, Selection};
use heronry_xmpp::xep::trust;

/// The rights of one grantee, by its bare JID: a decision reads one row, however many contracts there are.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct GrantsRow {
    #[prost(string, tag = "1")]
    grantee: String,
    #[prost(message, repeated, tag = "2")]
    rights: Vec<ThingRight>,
}

/// The contract by which a request is allowed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Chosen {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(bool, tag = "2")]
    pub(super) is_metered: bool,
    /// Whom it allows what. The same evaluation may ask about others.
    #[prost(string, tag = "3")]
    caller: String,
    #[prost(bool, tag = "4")]
    is_for_control: bool,
}

impl Row for GrantsRow {
    const TABLE: Table = Table::ThingGrant;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        vec![IndexTerm::mention(&self.grantee)]
    }

    fn forget(self, cx: &mut Evaluation<'_>, key: &heronry_rows::Key, _: &BareJid) -> Result<()> {
        cx.delete::<Self>(key)?;
        notices::clear_cache(cx)
    }
}

/// Whether a right is in force at a node that this record governs. A right ends with the ownership in which it was given.
fn holds(right: &ThingRight, node: &NodeRef, record: &RecordRow, now: u64) -> bool {
    let is_for_node = right.node == *node || (right.node.is_device() && record.node.is_device());
    is_for_node && right.grantor == record.owner && (1..=right.since).contains(&record.contracted) && now < right.until
}

/// What one contract adds to what the owner's rule allows; `None` if none adds anything to the query.
///
/// `choice` is `Some` for the decision about a request, and has the contract of its earlier nodes. Otherwise a metered
/// contract holds only for the request that it was chosen for.
pub(super) fn rights(
    cx: &Evaluation<'_>,
    query: &Query,
    (node, record): (&NodeRef, &RecordRow),
    by_rule: Option<&Selection>,
    choice: Option<&Option<Chosen>>,
) -> Result<Option<(Selection, Chosen)>> {
    let (asked, config) = (&query.selection, cx.engine.config());
    if record.contracted == 0 || !config.trust.enabled || query.action == Action::Befriend {
        return Ok(None);
    }
    let for_all_types = by_rule.filter(|rule| asked.types.or_all().and(rule.types.or_all()) == asked.types.or_all());
    let is_by_rule = |name: &String| for_all_types.is_some_and(|rule| rule.has_name(name));
    if for_all_types.is_some_and(|rule| rule.names.is_empty()) {
        return Ok(None);
    }
    let Some(GrantsRow { mut rights, .. }) = cx.get(&cx.key::<GrantsRow>(query.caller.as_str()))? else {
        return Ok(None);
    };
    let is_for_control = query.action == Action::Control;
    let former = cx.proofs.contract.as_ref();
    let former = former.filter(|it| it.caller == query.caller.as_str() && it.is_for_control == is_for_control);
    let was_chosen = |right: &ThingRight| former.is_some_and(|it| it.id == right.contract);
    rights.retain(|right| {
        let may_be_used = match choice {
            Some(chosen) => chosen.as_ref().is_none_or(|chosen| chosen.id == right.contract),
            None => !right.is_metered || was_chosen(right),
        };
        let is_refused = cx.proofs.refused.contains(&right.contract);
        right.is_for_control == is_for_control && holds(right, node, record, cx.now) && may_be_used && !is_refused
    });
    let adds = |right: &ThingRight| match asked.names.is_empty() {
        true if right.names.is_empty() => usize::MAX,
        // One selection cannot have both a rule's types and a contract's names.
        true if by_rule.is_some() && for_all_types.is_none() => 0,
        true => right.names.iter().filter(|name| !is_by_rule(name)).count(),
        false => asked
            .names
            .iter()
            .filter(|name| right.has_name(name) && !is_by_rule(name))
            .count(),
    };
    let useful = rights
        .iter()
        .enumerate()
        .map(|(at, right)| (at, right, adds(right)))
        .filter(|(.., adds)| *adds > 0);
    let best =
        useful.min_by_key(|(_, right, adds)| (!was_chosen(right), Reverse(*adds), right.is_metered, right.until));
    let Some(best) = best.map(|(at, ..)| at).map(|at| rights.swap_remove(at)) else {
        return Ok(None);
    };
    let others = rights
        .iter()
        .filter(|right| right.contract == best.contract)
        .map(|right| &right.names);
    let mut names = best.names;
    for more in others.chain(for_all_types.map(|rule| &rule.names)) {
        match names.is_empty() || more.is_empty() {
            true => names.clear(),
            false => names.extend(more.iter().cloned()),
        }
    }
    let chosen = Chosen {
        id: best.contract,
        is_metered: best.is_metered,
        caller: if choice.is_some() {
            query.caller.to_string()
        } else {
            String::new()
        },
        is_for_control,
    };
    Ok(Some((
        Selection {
            names,
            ..Selection::default()
        },
        chosen,
    )))
}

/// Accounts to which contracts have given something, up to `limits.things.rules_max`.
pub(crate) fn grantees(cx: &Evaluation<'_>, record: &RecordRow) -> Result<Vec<String>> {
    Ok(first_rows(cx, record)?.map(|row| row.grantee).collect())
}

/// The rights of those accounts that bear on whole topics: to all of the thing, without a count.
pub(crate) fn for_policy(cx: &Evaluation<'_>, record: &RecordRow) -> Result<Vec<OwnerRule>> {
    let mut rules = Vec::new();
    for GrantsRow { grantee, rights } in first_rows(cx, record)? {
        let is_whole = |right: &ThingRight| {
            right.names.is_empty() && !right.is_metered && holds(right, &record.node, record, cx.now)
        };
        rules.extend(rights.into_iter().filter(is_whole).map(|right| OwnerRule {
            is_for_control: right.is_for_control,
            callers: Callers::Account.into(),
            name: grantee.clone(),
            extent: Extent::Everything.into(),
            contract: right.contract,
        }));
    }
    Ok(rules)
}

fn first_rows(cx: &Evaluation<'_>, record: &RecordRow) -> Result<impl Iterator<Item = GrantsRow> + use<>> {
    let rows = match record.contracted != 0 && cx.engine.config().trust.enabled {
        true => cx.all("", cx.limits.rules_max)?,
        false => Vec::new(),
    };
    Ok(rows.into_iter().map(|(_, row)| row))
}

/// Evaluates a request, and has it counted first if it is a use of a contract.
pub(crate) fn counting(cx: &mut Evaluation<'_>, request: &Request, handler: Handler) -> Result<Reply> {
    let reply = handler(cx, request)?;
    let Some(chosen) = cx.proofs.contract.take() else {
        return Ok(reply);
    };
    // A device keeps such a decision for any number of requests.
    let is_lasting_decision = request.interface == Some(Interface::Decisions) && !chosen.is_metered;
    if is_lasting_decision || matches!(reply, Reply::Refused(_)) || cx.proofs.counted.contains(&chosen.id) {
        return Ok(reply);
    }
    let (id, subscribes) = (chosen.id.clone(), cx.caused.subscribes);
    cx.start_over();
    if subscribes && chosen.is_metered {
        let text = format!("the contract {id} counts each read, so it allows no subscription");
        return without(cx, request, id, super::denied().with_text(text));
    }
    let config = cx.engine.config();
    let to = config.shard_of(&format!("{}{}", trust::LABEL, cx.home.domain()));
    if cx.engine.peers().pressure(to, Duration::ZERO).owed >= config.limits.pubsub.outbox_max {
        return Err(StanzaError::recipient_unavailable().with_text("too many uses wait to be counted"));
    }
    let proofs = Proofs {
        contract: Some(chosen),
        ..cx.proofs.clone()
    };
    let step = Step::Use(Use {
        contract: id,
        thing: cx.home.to_string(),
        request: request.stanza.encode(),
        proofs: proofs.encode_to_vec().into(),
        ..Use::default()
    });
    cx.caused.for_provider.push(step);
    Ok(Reply::Later)
}

/// The provider has counted a use, or refused it: the request is evaluated again, and answered.
pub(crate) fn counted(cx: &mut Evaluation<'_>, use_: &Use) -> Result<()> {
    let request = Request::read(
        Arc::new(Stanza::decode(use_.request.clone()).map_err(unreadable)?),
        None,
    )?;
    cx.proofs = decode::<Proofs>(use_.proofs.clone())?;
    let id = use_.contract.clone();
    let reply = match &use_.refusal {
        Some(text) if use_.is_too_often => {
            without(cx, &request, id, StanzaError::resource_constraint().with_text(&**text))
        }
        Some(text) => without(cx, &request, id, super::denied().with_text(&**text)),
        None => {
            cx.proofs.counted.push(id);
            tokens::evaluate_again(cx, &request)
        }
    };
    cx.reply(&request, reply);
    match request.interface {
        Some(Interface::Decisions) if use_.refusal.is_none() && request.payload.attr("once") == Some("true") => Ok(()),
        // XEP-0324 §3.5.1: a device that does not know `once` would keep the decision.
        Some(Interface::Decisions) => notices::clear_cache(cx),
        _ => Ok(()),
    }
}

/// Evaluates a request as if there were no such contract. If nothing else allows it, `refusal` says why.
fn without(cx: &mut Evaluation<'_>, request: &Request, contract: String, refusal: StanzaError) -> Result<Reply> {
    cx.proofs.contract = None;
    cx.proofs.refused.push(contract);
    match tokens::evaluate_again(cx, request)? {
        Reply::Refused(error) if error.condition == Condition::Forbidden && error.text == super::denied().text => {
            // The owner has decided, and is not asked.
            cx.start_over();
            cx.count(heronry_broker_engine::engine::Activity::Decision("denied"));
            Ok(Reply::Refused(refusal))
        }
        reply => Ok(reply),
    }
}

/// Why a grant cannot be given at the home's thing, if it cannot. Whether the thing exists is not told.
pub(crate) fn objection(cx: &Evaluation<'_>, grant: &ThingsChange) -> Result<Option<String>> {
    let (thing, ThingRight { grantor, node, .. }) = (&cx.home, &grant.right);
    if RecordRow::governing(cx, node)?.is_none_or(|record| record.owner != *grantor) {
        let of = if node.is_device() {
            String::new()
        } else {
            format!("the node {:?} of ", node.id)
        };
        return Ok(Some(format!("{grantor} does not own {of}{thing}")));
    }
    let (row, max) = (
        cx.get::<GrantsRow>(&cx.key::<GrantsRow>(&grant.grantee))?,
        cx.limits.rules_max,
    );
    let row = row.unwrap_or_default();
    let is_full =
        row.rights.len() >= max || row.encoded_len() + grant.right.encoded_len() > cx.limits.row_bytes_max / 2;
    Ok(is_full.then(|| format!("{} has too many grants at {thing}; end a contract first", grant.grantee)))
}

/// Gives or takes a right at the home's thing. None is given at a thing that its grantor has lost since signing.
pub(crate) fn change(cx: &mut Evaluation<'_>, change: &ThingsChange) -> Result<()> {
    let (key, right) = (cx.key::<GrantsRow>(&change.grantee), &change.right);
    let mut rights = cx.get::<GrantsRow>(&key)?.unwrap_or_default().rights;
    if change.change() == Change::Take {
        rights.retain(|other| other.contract != right.contract);
    } else if let Some(mut record) = RecordRow::governing(cx, &right.node)?.filter(|it| it.owner == right.grantor) {
        if record.contracted == 0 && change.change() == Change::Give {
            record.contracted = right.since;
            cx.store(node_key(&record.node), &record)?;
        }
        rights.extend((!rights.contains(right)).then(|| right.clone()));
    }
    let grantee = change.grantee.clone();
    match rights.is_empty() {
        true => cx.delete::<GrantsRow>(&key)?,
        false => cx.put(&key, &GrantsRow { grantee, rights })?,
    }
    notices::clear_cache(cx)
}
