//! Resuming a restore from a continuous backup. Two conversions of a mark differ in their stamps, so a restore that has
//! broken off goes on with its first one, and repeats what was revoked or erased since.

use std::fs;

use heronry_node_admin::backup::{manifest::Manifest, missed::Missed};
use heronry_node_backup::{Store, written};
use heronry_node_config::Config;
use serde_json::json;

use super::{
    converting::{Converted, Wanted},
    work::{Work, unusable},
};
use crate::{Failure, client, failure, moment::exact_moment_back, note, printable};

/// The file in the work folder that describes a finished copy.
const CONVERTED: &str = "converted.json";

/// Revocations that a refusal names.
const NAMED_MAX: usize = 5;

/// Makes the copy `backup` in the work folder, unless an earlier attempt has.
pub(super) async fn convert_once(
    wanted: &Wanted<'_>,
    store: &Store,
    config: &Config,
    work: &mut Work,
) -> Result<Converted, Failure> {
    let path = work.path(CONVERTED);
    if let Some(converted) = fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok()) {
        let resumed = resume(wanted, store, converted).await;
        work.is_kept = resumed.as_ref().is_err_and(has_broken_off);
        return resumed.map_err(|failure| match work.is_kept {
            true => failure,
            false => Failure::new(
                failure.code,
                format!(
                    "the restore that broke off cannot go on: {}; {}",
                    failure.sentence,
                    starting_over(wanted)
                ),
            ),
        });
    }
    let converted = wanted.convert(store, config, work, &work.empty("backup")?).await?;
    fs::write(&path, json!(converted).to_string()).map_err(|error| unusable(&path, &error))?;
    Ok(converted)
}

/// Repeats what the copy lacks. After any failure the copy is kept, so that the same command tries again.
pub(super) fn repeat(missed: &Missed, manifest: &Manifest, config: &Config) -> Result<(), Failure> {
    client::ask_for_long(config, async |admin| missed.repeat(admin, manifest).await).map_err(|failure| {
        let problem = "the data is restored, but not all later revocations and erasures are repeated";
        Failure::new(
            1,
            format!("{problem} ({}): run the same command again", failure.sentence),
        )
    })
}

/// Whether the same command may get further.
pub(super) fn has_broken_off(failure: &Failure) -> bool {
    matches!(failure.code, 1 | failure::UNREACHABLE)
}

/// Adds what the backup has got since the copy was made.
async fn resume(wanted: &Wanted<'_>, store: &Store, mut converted: Converted) -> Result<Converted, Failure> {
    let time = exact_moment_back(&converted.at).map_err(Failure::usage)?;
    note(format_args!(
        "going on with the copy of an attempt that broke off, which has the data up to {}",
        converted.at
    ));
    if !wanted.repeats_later {
        return Ok(converted);
    }
    let of_copy = Wanted {
        at: Some(time),
        ..*wanted
    };
    let later = of_copy.find(store).await?.1.unwrap_or_default();
    let mut unreported = crate::erasure::not_repeated(&later);
    unreported.retain(|it| !converted.not_repeated.contains(it));
    if let Some(erasure) = unreported.first() {
        return Err(Failure::refused(format!("since it began, {}", printable(erasure))));
    }
    let (all, until, repeated) = (later.in_words(), later.until, converted.later.get_or_insert_default());
    let missed = Missed::of(later, repeated).map_err(|rest| {
        let named = printable(&rest[..rest.len().min(NAMED_MAX)].join(", "));
        Failure::refused(format!("since it began, {named}, which only a new restore can repeat"))
    })?;
    let new = Vec::from_iter(all.into_iter().filter(|it| !repeated.contains(it)));
    repeated.extend(new);
    (converted.missed, converted.later_until) = (Some(missed), Some(written(until)));
    if wanted.at.is_none() && until > time {
        note(format_args!(
            "the backup now reaches {}, but of those later changes only revocations and erasures are restored; to get all, {}",
            written(until),
            starting_over(wanted)
        ));
    }
    Ok(converted)
}

const fn starting_over(wanted: &Wanted<'_>) -> &'static str {
    match wanted.domain {
        Some(_) => "remove the domain and restore it again",
        None => "empty the data directories of the new cluster and restore again",
    }
}
