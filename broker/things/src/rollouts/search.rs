//! Search of a rollout. It reads the records of things, or the accounts, slot by slot.

use bytes::Bytes;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;

use super::preconditions::{incomparable, lacks_only_values, select};
use super::{SLICE, SLICE_MAX, tasks};
use crate::evaluation::Evaluation;
use crate::index::after;
use crate::registry::RecordRow;
use crate::registry::search::matchers;
use crate::route::domain_of;
use crate::row::{home_of, stored_element};
use crate::{Limits, Result};
use heronry_broker_engine::devices::conditions::Verdict;
use heronry_broker_engine::link::rollouts::{Found, Phase, Report, Search, slot_of};
use heronry_broker_engine::rows::decode;
use heronry_broker_engine::tables::{SHARD_SLOTS, Table, key};

/// Records or empty slots that a slice reads: for each thing that it may find, and in all.
const READ_MAX: (usize, usize) = (16, 512);

/// As how many of them a device counts whose conditions are tested: they read further rows, each by its key.
const TESTED: usize = 4;

/// Bytes of addresses and details after which a slice ends.
const FOUND_BYTES: usize = 16 << 10;

/// The devices of the home's domain in the next records of this shard that meet all conditions, and those whose
/// version is missing or cannot be compared.
pub(super) fn slice(cx: &Evaluation<'_>, search: &Search) -> Result<Found> {
    let domain = domain_of(&cx.home);
    // The limit held when the rollout was made, and may have been lowered.
    let limits = Limits {
        tags_max: usize::MAX,
        ..cx.limits.clone()
    };
    let of_tags = match search.query.is_empty() {
        true => Vec::new(),
        false => matchers(domain, &stored_element(&search.query)?, &limits)?,
    };
    let mut target = tasks::target(&search.conditions)?;
    if let Some(time) = search.online_since {
        target = target.with_online_since(time);
    }
    let newer = tasks::conditions(&search.success)?.newer_versions();
    let table = if search.takes_accounts {
        Table::Account
    } else {
        Table::ThingRecord
    };
    let slots = cx.engine.config().map.slots_of(cx.engine.id());
    let count = Some(search.count as usize)
        .filter(|count| (1..SLICE_MAX).contains(count))
        .unwrap_or(SLICE_MAX);
    let read_max = READ_MAX.1.min(READ_MAX.0 * count);
    let (mut from, mut found, mut read, mut bytes) = (search.from.clone(), Found::default(), 0, 0);
    let has_room = |found: &Found| found.things.len() + found.skipped.len() < count;
    while slots.contains(&slot_of(&from)) && read < read_max && has_room(&found) && bytes < FOUND_BYTES {
        let slot = slot_of(&from);
        let records = cx.scan(&key(slot, table, &[]), &from, SLICE)?;
        read += (records.len()
            * if target.is_empty() && newer.is_empty() {
                1
            } else {
                TESTED
            })
        .max(1);
        from = match records.get(SLICE - 1) {
            Some((last, _)) => after(last),
            None => Bytes::copy_from_slice(&(slot + 1).to_be_bytes()),
        };
        for (place, row) in records {
            let thing = home_of(&place)?;
            let record = (!search.takes_accounts).then(|| decode::<RecordRow>(row)).transpose()?;
            let fits =
                |record: RecordRow| record.node.is_device() && of_tags.iter().all(|tag| tag.matches(domain, &record));
            if thing.domain() != domain || thing.local() == Some(SERVICE_ACCOUNT) || !record.is_none_or(fits) {
                continue;
            }
            let left_out = match select(cx, &thing, &target, &newer)? {
                Verdict::Met => None,
                Verdict::Incomparable(field, value) => Some((Phase::Skipped, incomparable(&field, &value))),
                Verdict::Unmet(field, None) if lacks_only_values(cx, &thing, &target, &field)? => {
                    Some((Phase::Unmatched, format!("its {field} is unknown")))
                }
                Verdict::Unmet(..) => continue,
            };
            if let Some((phase, detail)) = left_out {
                bytes += detail.len();
                found.skipped.push(Report {
                    thing: thing.to_string(),
                    phase: phase.into(),
                    detail,
                    ..Report::default()
                });
            } else {
                found.things.push(thing.to_string());
            }
            bytes += thing.as_str().len();
        }
    }
    found.next = (slot_of(&from) < SHARD_SLOTS).then_some(from);
    Ok(found)
}
