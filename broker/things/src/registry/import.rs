//! Import of one thing: a line of an operator's file registers it, or only changes its tags.

use super::{RecordRow, hand_over, record, tell_claimed, update};
use crate::evaluation::Evaluation;
use crate::row::stored_generation;
use crate::{Result, notices, profiles};
use heronry_broker_engine::browse::{Registered, Registration, Registrations};
use heronry_broker_engine::engine::{Activity, OPERATOR_RESOURCE};
use heronry_broker_engine::rows::at_most;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::{Generation, NodeRef, TagValue, Tags};

/// Gives a thing the tags, the owner and the profile of its line.
pub(crate) fn evaluate(cx: &mut Evaluation<'_>, request: &Registrations, thing: &Registration) -> Result<Registered> {
    let tags = thing
        .tags
        .iter()
        .map(|tag| match tag.value.parse().ok().filter(|_| tag.is_number) {
            Some(number) => (tag.name.clone(), TagValue::Number(number)),
            None => (tag.name.clone(), TagValue::Text(tag.value.clone())),
        });
    let (tags, former): (Tags, _) = (tags.collect(), RecordRow::of(cx, &NodeRef::default())?);
    let mut result = Registered::default();
    match former {
        Some(former) if request.merges => drop(update(cx, former, &tags)?),
        None if request.merges => {
            return Err(StanzaError::item_not_found().with_text(format!("{} is not in the registry", cx.home)));
        }
        Some(RecordRow { owner, .. }) if !owner.is_empty() => {
            if thing.owner.as_ref().is_some_and(|new| *new != owner) {
                return Err(StanzaError::conflict().with_text(format!("{} belongs to {owner} already", cx.home)));
            }
            result.is_kept = true;
        }
        former => {
            let (former, generation) = (former.unwrap_or_default(), stored_generation(request.generation));
            result.is_relabelled = register(cx, former, &tags, thing.owner.as_deref(), generation)?;
        }
    }
    if let Some(profile) = &thing.profile {
        profiles::accept(cx, profile, thing.name.as_deref())?;
    }
    Ok(result)
}

/// Registers an unclaimed thing. It keeps its other tags unless it gets another label. Returns whether a former label no
/// longer claims it.
fn register(
    cx: &mut Evaluation<'_>,
    mut record: RecordRow,
    tags: &Tags,
    owner: Option<&str>,
    generation: Generation,
) -> Result<bool> {
    let (has_key, claim) = (tags.get(Tags::KEY).is_some(), record::digest(tags));
    let gets_label = (has_key || owner.is_none()) && claim != record.claim;
    let is_relabelled = gets_label && !record.claim.is_empty();
    // A line without a key may correct a label that has none. It must not replace a secret by what anybody can guess.
    let is_correction = || record.are_tags_secret() && record.tags().iter().all(|(name, _)| tags.get(name).is_some());
    if is_relabelled && !has_key && !is_correction() {
        return Err(StanzaError::conflict().with_text(format!(
            "this line has no KEY, and would replace the label of {}: to change only tags, import with --merge",
            cx.home
        )));
    }
    if gets_label {
        record = RecordRow {
            claim,
            ..RecordRow::default()
        };
    }
    record.merge(tags);
    at_most(cx.limits.tags_max, "tags", record.tags.len())?;
    let is_new = cx.device()?.resource.is_empty();
    if is_new {
        cx.change_device(|device| {
            (device.resource, device.registers_in) = (format!("{OPERATOR_RESOURCE}/0"), generation as u32);
        })?;
    } else {
        notices::withdraw(cx, &record.node)?;
    }
    match owner {
        Some(owner) => hand_over(cx, &mut record, owner, generation)?,
        None => record.store(cx)?,
    }
    // A thing that was unknown learns of its owner when it registers.
    if owner.is_some() && !is_new {
        tell_claimed(cx, &record)?;
    }
    cx.count(Activity::Registry("registered"));
    Ok(is_relabelled)
}
