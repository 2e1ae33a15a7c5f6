//! Resuming a restore from a continuous backup. Two conversions of a mark differ in their stamps, so a restore that has
//! broken off goes on with its first one. It refuses if something was revoked or erased since: a shard changes no account
//! while it restores, and afterwards logins are open.

use std::{collections::BTreeSet, fs};

use heronry_node_backup::{Later, Store, written};
use heronry_node_config::Config;
use heronry_xmpp::{hex, sasl::ScramKeys};
use serde_json::json;

use super::{
    converting::{Converted, Wanted},
    work::{Work, unusable},
};
use crate::{Failure, failure, moment::exact_moment_back, note, printable};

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

/// Whether the same command may get further.
pub(super) fn has_broken_off(failure: &Failure) -> bool {
    matches!(failure.code, 1 | failure::UNREACHABLE)
}

/// Checks the copy against what the backup has got since.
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
    let (until, missed) = (later.until, missed_by(&converted, later));
    if !missed.is_empty() {
        let named = printable(&missed[..missed.len().min(NAMED_MAX)].join(", "));
        return Err(Failure::refused(format!(
            "since it began, {named}, which only a new restore can repeat"
        )));
    }
    converted.later_until = Some(written(until));
    if wanted.at.is_none() && until > time {
        note(format_args!(
            "the backup now reaches {}, but those later changes are not restored; to get them, {}",
            written(until),
            starting_over(wanted)
        ));
    }
    Ok(converted)
}

/// A clause for each revocation or erasure that a copy does not know.
fn missed_by(copy: &Converted, mut later: Later) -> Vec<String> {
    let mut passwords = std::mem::take(&mut later.passwords);
    passwords.retain(|(_, keys)| !copy.salts.contains(&salt_of(keys)));
    let known: BTreeSet<_> = copy.later.iter().flatten().chain(&copy.not_repeated).collect();
    let mut missed = [later.in_words(), crate::erasure::not_repeated(&later)].concat();
    missed.retain(|clause| !known.contains(clause));
    missed.extend(
        Later {
            passwords,
            ..Later::default()
        }
        .in_words(),
    );
    missed
}

/// Names one password of an account, and tells nothing about it.
pub(super) fn salt_of(keys: &[ScramKeys]) -> String {
    keys.iter().map(|it| hex::encode(it.salt())).collect()
}

const fn starting_over(wanted: &Wanted<'_>) -> &'static str {
    match wanted.domain {
        Some(_) => "remove the domain and restore it again",
        None => "empty the data directories of the new cluster and restore again",
    }
}
