//! The desired state of a rollout's job. A twin has its values while the job lasts, and no longer: a thing that is later
//! updated in another way would otherwise be asked to go back.

use serde_json::{Map, Value as Json, json};

use super::document::{Leaf, State};
use super::shadow::Asker;
use super::state;
use super::twin::TwinRow;
use crate::Result;
use crate::evaluation::Evaluation;
use heronry_xmpp::xep::iot::{NodeRef, json as forms, malformed};

/// Checks that a text is an object with values to desire.
pub(crate) fn check(desired: &str) -> Result<()> {
    let values = values(desired)?;
    match values.is_empty() || values.iter().any(Leaf::is_deletion) {
        true => Err(malformed("a desired state has at least one value, and no null")),
        false => Ok(()),
    }
}

/// Desires the values in the thing's own name, as a rollout asks no owner.
pub(crate) fn desire(cx: &mut Evaluation<'_>, desired: &str) -> Result<()> {
    let thing = cx.home.clone();
    state::update(
        cx,
        &NodeRef::default(),
        &Asker::new(&thing, None, None),
        &update(desired)?,
    )
    .map(drop)
}

/// Whether the thing has reported them all.
pub(crate) fn is_reported(cx: &Evaluation<'_>, desired: &str) -> Result<bool> {
    let reported = TwinRow::of(cx, &NodeRef::default())?.unwrap_or_default().reported(cx)?;
    Ok(State {
        desired: values(desired)?,
        reported,
        version: 0,
    }
    .delta()
    .is_empty())
}

/// Deletes those of them that no caller has replaced.
pub(crate) fn retract(cx: &mut Evaluation<'_>, desired: &str) -> Result<()> {
    let (mut twin, own) = (
        TwinRow::of(cx, &NodeRef::default())?.unwrap_or_default(),
        values(desired)?,
    );
    let is_own = |leaf: &mut Leaf| {
        leaf.by == cx.home.as_str() && own.iter().any(|it| it.keys == leaf.keys && it.json == leaf.json)
    };
    if twin.desired.extract_if(.., is_own).count() == 0 {
        return Ok(());
    }
    twin.version += 1;
    twin.store(cx)
}

fn update(desired: &str) -> Result<Map<String, Json>> {
    let desired = forms::object(desired.as_bytes())?;
    Ok(Map::from_iter([("state".to_owned(), json!({"desired": desired}))]))
}

fn values(desired: &str) -> Result<Vec<Leaf>> {
    Ok(State::of_update(&update(desired)?, 0)?.desired)
}
