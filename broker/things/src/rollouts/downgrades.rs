//! Downgrades that no check could prevent: a device that was sent a job reports a version newer than the job's, and then
//! an older one. It may still meet the conditions of a success, but it has failed.

use super::jobs::JobRow;
use super::preconditions::named;
use super::tasks::conditions;
use crate::evaluation::Evaluation;
use crate::{Result, find};
use heronry_broker_engine::devices::Cell;
use heronry_broker_engine::devices::conditions::{Conditions, Value, Verdict};

/// Bytes of a version that is remembered.
const VERSION_BYTES_MAX: usize = 256;

/// A version that is newer than the one that a job asks for.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct NewerVersion {
    /// The name of its field.
    #[prost(string, tag = "1")]
    field: String,
    #[prost(message, required, tag = "2")]
    version: Cell,
}

impl JobRow {
    /// Remembers the device's version if it is the newest so far, and newer than the job's.
    pub(super) fn note_newer_version(&mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        let success = conditions(&self.success)?;
        let Verdict::Unmet(field, Some(value)) = find::judge(cx, &cx.home, &success.highest_versions())? else {
            return Ok(());
        };
        // A job with `=` may be meant to take the device back, unless its target leaves this version out.
        let is_beyond_job = success.newer_versions().fields().any(|it| *it == field)
            || matches!(find::judge(cx, &cx.home, &self.lasting_target()?)?, Verdict::Unmet(it, _) if it == field);
        let is_too_long = matches!(&value, Value::Text(text) if text.len() > VERSION_BYTES_MAX);
        if !is_beyond_job || is_too_long || self.downgrade(cx)?.is_some() {
            return Ok(());
        }
        self.newer = Some(NewerVersion {
            field: field.to_string(),
            version: Cell { value: Some(value) },
        });
        cx.store(&self.rollout, &*self)
    }

    /// The detail of its failure, if the device is now older than the version that it remembers.
    pub(super) fn downgrade(&self, cx: &Evaluation<'_>) -> Result<Option<String>> {
        let success = conditions(&self.success)?;
        if let Some(newer) = &self.newer
            && let Some(version) = &newer.version.value
            && let Some(field) = success.fields().find(|it| it.to_string() == newer.field)
            && let Some(lowest) = Conditions::not_older_than(field, version)
            && let Verdict::Unmet(_, Some(value)) = find::judge(cx, &cx.home, &lowest)?
        {
            let (from, to) = (named(field, Some(version)), named(field, Some(&value)));
            return Ok(Some(format!("it was downgraded from {from} to {to}")));
        }
        Ok(None)
    }
}
