//! Thing Registry (XEP-0347): things register, and owners claim, update, remove and disown them.

pub(super) mod distributed;
pub(super) mod import;
pub(super) mod labels;
pub(super) mod location;
mod record;
pub(super) mod search;
pub(super) mod teds;

pub use record::thing_in;
pub(super) use record::{RecordRow, owner_term};

use super::bridge::twin::TwinRow;
use super::calls::{CallRow, Purpose};
use super::evaluation::{Evaluation, Reply};
use super::index::IndexTerm;
use super::provisioning::rules;
use super::rollouts::jobs;
use super::route::Request;
use super::row::node_key;
use super::shard::is_of_errand;
use super::{Result, notices};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::rows::unreadable;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, StanzaError};
use heronry_xmpp::typed::as_printed;
use heronry_xmpp::xep::iot::registry::{Notice, Request as Change};
use heronry_xmpp::xep::iot::{self, Generation, NodeRef, TagValue, Tags};
use heronry_xmpp::xml::Element;

/// Bytes of the id, source and partition of a node together: they are part of each of its index entries.
pub(super) const NODE_BYTES_MAX: usize = 256;

/// Every change but a claim.
pub(super) fn change(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let owned = |cx: &Evaluation<'_>, node| RecordRow::owned_by(RecordRow::of(cx, node)?, &request.sender);
    match &Change::parse(&request.payload)? {
        Change::Register { node, tags, self_owned } => register(cx, request, node, tags, *self_owned),
        Change::Update { thing, node, tags } if thing.is_some() => update(cx, owned(cx, node)?, tags),
        Change::Update { node, tags, .. } => match RecordRow::of(cx, node)? {
            Some(record) if record.owner.is_empty() => Ok(Reply::With(
                Notice::Disowned(record.node).to_element(request.generation),
            )),
            Some(record) if !record.removed => update(cx, record, tags),
            _ => Err(StanzaError::item_not_found()),
        },
        Change::Remove(_, node) => {
            let mut record = owned(cx, node)?;
            (record.public, record.removed) = (false, true);
            record.store(cx)?;
            notices::of_registry(cx, &Notice::Removed(node.clone()))?;
            Ok(Reply::Done)
        }
        Change::Unregister(node) => unregister(cx, node),
        Change::Disown(_, node) => {
            owned(cx, node)?;
            let device = cx.device()?;
            let has_never_spoken = device.bridge.is_empty() && is_of_errand(&device.resource);
            if cx.speaks_json()? || cx.has_profile()? || has_never_spoken {
                // The first learns of this whenever it subscribes, and the others cannot be asked.
                release(cx, node)?;
                return notices::of_registry(cx, &Notice::Disowned(node.clone())).map(|()| Reply::Done);
            }
            let thing = cx.connected()?.ok_or_else(no_consent)?;
            let notice = Notice::Disowned(node.clone()).to_element(device.generation());
            CallRow::new(cx, Purpose::Disown, request)?.ask(cx, thing, IqType::Set, &notice)?;
            Ok(Reply::Later)
        }
        Change::Claim { .. } => Err(StanzaError::bad_request()),
    }
}

/// What finds the thing that a request claims: its tags as they are, then as a label would have them if a phone has
/// typed them.
pub(super) fn claim_terms(request: &Request) -> Result<Vec<IndexTerm>> {
    let Change::Claim { tags, .. } = Change::parse(&request.payload)? else {
        return Err(StanzaError::bad_request());
    };
    let printed = tags.iter().map(|(name, value)| match value {
        TagValue::Text(text) => (as_printed(name), TagValue::Text(as_printed(text))),
        TagValue::Number(_) => (as_printed(name), value.clone()),
    });
    let term = |tags: &Tags| labels::term(request.domain(), tags);
    let mut terms = vec![term(&tags), term(&printed.collect())];
    terms.dedup();
    Ok(terms)
}

/// Refuses an account that has no record: it is no thing, and no owner could ever decide for it.
pub(super) fn check_registered(cx: &Evaluation<'_>) -> Result<()> {
    match !cx.has_any::<RecordRow>(&[])? && cx.all::<RecordRow>("", 1)?.is_empty() {
        true => Err(StanzaError::registration_required().with_text("the thing is not in the registry")),
        false => Ok(()),
    }
}

/// The notice that still holds for a thing: that it is claimed, or that it has not registered since it was disowned.
pub(super) fn standing(record: &RecordRow) -> Result<Option<Notice>> {
    match record.owner.is_empty() {
        true => Ok(record.claim.is_empty().then(|| Notice::Disowned(record.node.clone()))),
        false => claimed(record).map(Some),
    }
}

/// §3.9: the first claim gets the thing; its owner may repeat it, which changes nothing.
pub(super) fn claim(cx: &mut Evaluation<'_>, request: &Request, key: &Key) -> Result<Option<Element>> {
    let Some(mut record) = cx.get::<RecordRow>(key)? else {
        return Ok(None);
    };
    if record.owner.is_empty() {
        record.public = iot::flag(&request.payload, "public")?.unwrap_or(true);
        hand_over(cx, &mut record, request.sender.as_str(), request.generation)?;
        tell_claimed(cx, &record)?;
    }
    let thing = Notice::Claimed {
        jid: cx.home.clone(),
        node: record.node,
        public: true,
    };
    Ok((record.owner == request.sender.as_str()).then(|| thing.to_element(request.generation)))
}

/// Gives an unclaimed thing to an owner, and stores its record.
fn hand_over(cx: &mut Evaluation<'_>, record: &mut RecordRow, owner: &str, generation: Generation) -> Result<()> {
    let device = cx.device()?;
    if device.changed_hands != 0 || (device.has_released_node && !record.node.is_device()) {
        // It may have been reported in the former owner's home.
        TwinRow::delete(cx, &record.node)?;
    }
    (record.owner, record.claimed_in) = (owner.to_owned(), generation as u32);
    record.store(cx)?;
    cx.count(Activity::Registry("claimed"));
    Ok(())
}

fn tell_claimed(cx: &mut Evaluation<'_>, record: &RecordRow) -> Result<()> {
    notices::of_registry(cx, &claimed(record)?)?;
    notices::clear_cache(cx)
}

/// §3.17: the thing has answered, or has not in time. Without its consent nothing changes.
pub(super) fn disowned(cx: &mut Evaluation<'_>, request: &Request, answer: Option<&Request>) -> Result<Reply> {
    if answer.is_none_or(|answer| answer.stanza.kind.is_error()) {
        return Err(no_consent());
    }
    let record = RecordRow::owned_by(RecordRow::of(cx, &NodeRef::of(&request.payload))?, &request.sender)?;
    release(cx, &record.node)?;
    Ok(Reply::Done)
}

/// §3.6 to §3.8.
pub(super) fn register(
    cx: &mut Evaluation<'_>,
    request: &Request,
    node: &NodeRef,
    tags: &Tags,
    self_owned: bool,
) -> Result<Reply> {
    let bytes = node.id.len() + node.source.len() + node.partition.len();
    at_most(NODE_BYTES_MAX, "bytes in the name of a node", bytes)?;
    if !request.is_errand() || cx.device()?.resource.is_empty() {
        cx.change_device(|device| {
            device.speaks_from(request);
            device.registers_in = request.generation as u32;
        })?;
    }
    if let Some(record) = RecordRow::of(cx, node)?.filter(|record| !record.owner.is_empty()) {
        return Ok(Reply::With(claimed(&record)?.to_element(request.generation)));
    }
    let mut record = RecordRow {
        node: node.clone(),
        ..RecordRow::default()
    };
    if self_owned {
        (record.owner, record.public) = (cx.home.as_str().to_owned(), true);
        record.claimed_in = request.generation as u32;
    } else if record::claimed_by(tags).any(|(name, _)| name == Tags::KEY || request.generation == Generation::Xep) {
        // §6.4 lets a thing keep its secret in any tag.
        record.claim = record::digest(tags);
    } else {
        return Err(iot::malformed("a registration needs the tag KEY"));
    }
    if RecordRow::governing(cx, node)?.map_or(self_owned, |before| before.owner != record.owner) {
        notices::clear_cache(cx)?;
    }
    notices::withdraw(cx, node)?;
    cx.count(Activity::Registry("registered"));
    update(cx, record, tags)
}

/// Merges tags into a record. What claims it stays.
pub(super) fn update(cx: &mut Evaluation<'_>, mut record: RecordRow, tags: &Tags) -> Result<Reply> {
    record.merge(tags);
    at_most(cx.limits.tags_max, "tags", record.tags.len())?;
    record.store(cx)?;
    Ok(Reply::Done)
}

/// §3.16.
pub(super) fn unregister(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<Reply> {
    if let Some(record) = RecordRow::of(cx, node)? {
        if !record.owner.is_empty() {
            note_release(cx, node)?;
        }
        cx.delete::<RecordRow>(&cx.key::<RecordRow>(node_key(node)))?;
        cx.delete::<teds::TedsRow>(&cx.key::<teds::TedsRow>(node_key(node)))?;
        forget_owner(cx, node)?;
        if node.is_device() {
            jobs::cancel_all(cx)?;
        }
        cx.count(Activity::Registry("unregistered"));
    }
    Ok(Reply::Done)
}

/// Leaves a record without owner and tags, which nothing claims until the thing registers again.
fn release(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<()> {
    RecordRow {
        node: node.clone(),
        ..RecordRow::default()
    }
    .store(cx)?;
    cx.count(Activity::Registry("disowned"));
    note_release(cx, node)?;
    forget_owner(cx, node)
}

/// Notes that a node has lost its owner, so that the next one gets nothing that is reported until its claim.
fn note_release(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<()> {
    if !node.is_device() {
        cx.change_device(|device| device.has_released_node = true)?;
    }
    Ok(())
}

/// The next owner inherits no rules, questions or values.
fn forget_owner(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<()> {
    TwinRow::delete(cx, node)?;
    notices::withdraw(cx, node)?;
    rules::delete_all(cx, node)
}

fn claimed(record: &RecordRow) -> Result<Notice> {
    Ok(Notice::Claimed {
        jid: BareJid::parse(&record.owner).map_err(unreadable)?,
        node: record.node.clone(),
        public: record.public,
    })
}

fn no_consent() -> StanzaError {
    StanzaError::not_allowed().with_text("the thing is offline or has not agreed")
}
