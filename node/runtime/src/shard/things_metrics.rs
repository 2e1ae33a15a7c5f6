//! Metrics of the things service.

use heronry_broker::{
    rollouts::{self, DeviceState},
    things::Activity,
};
use heronry_storage::Metric;
use metrics::counter;

/// The metrics of the things service.
pub const METRICS: &[Metric] = &[
    Metric::counter("heronry_things_registry_changes_total", "Changes of the registry")
        .with(&[("what", "`registered`, `claimed`, `disowned`, `unregistered`")])
        .each(&[&["registered", "claimed", "disowned", "unregistered"]]),
    Metric::counter(
        "heronry_things_decisions_total",
        "Decisions for devices and for the bridge",
    )
    .with(&[("result", "`allowed` (wholly or in part), `denied`")])
    .each(&[&["allowed", "denied"]]),
    Metric::counter("heronry_things_questions_total", "Questions sent to owners"),
    Metric::counter("heronry_things_bridge_requests_total", "Requests to twins")
        .with(&[(
            "what",
            "`relayed` to the thing, answered by its `twin`, `queued` until it wakes, `timeout`, values `reported` in JSON or `desired`",
        )])
        .each(&[&["relayed", "twin", "queued", "timeout", "reported", "desired"]]),
    Metric::counter("heronry_things_profile_events_total", "Events of things with a profile")
        .with(&[(
            "what",
            "a message was `read` into a twin, a value `unreadable`, a command `sent`, a `rebirth` asked for, a stranger's message `withheld`",
        )])
        .each(&[&["read", "unreadable", "sent", "withheld"]]),
    Metric::counter("heronry_things_rollouts_total", "Rollouts that have entered a state")
        .with(&[("state", "`running`, `paused`, `stopped` by failures, `finished`, `failed` without any success, `cancelled`, `deleting`")])
        .each(&[&rollouts::State::NAMES]),
    Metric::counter("heronry_things_jobs_total", "Things that have entered a state in a rollout")
        .with(&[("state", "`queued`, `sent`, `running`, `succeeded`, `failed`, `timed_out`, `cancelled`, `skipped` because its version cannot be compared")])
        .each(&[&DeviceState::NAMES]),
    Metric::counter("heronry_things_commands_total", "Commands that have entered a state; a waiting `set` counts when it ends")
        .with(&[("state", "`waiting`, `sent`, `answered`, `failed`, `unanswered`, `expired`, `cancelled`, `refused`")])
        .each(&[&["waiting", "sent", "answered", "failed", "unanswered", "expired", "cancelled", "refused"]]),
    Metric::counter("heronry_things_search_rows_total", "Rows that searches have examined"),
    Metric::counter("heronry_things_requests_refused_total", "Requests that got an error")
        .with(&[(
            "condition",
            "the stanza error, such as `item-not-found` for a wrong claim",
        )])
        .each(&[&["bad-request", "forbidden", "item-not-found", "resource-constraint"]]),
];

pub(super) fn count(activity: Activity) {
    match activity {
        Activity::Registry(what) => counter!("heronry_things_registry_changes_total", "what" => what).increment(1),
        Activity::Decision(result) => counter!("heronry_things_decisions_total", "result" => result).increment(1),
        Activity::Question => counter!("heronry_things_questions_total").increment(1),
        Activity::Bridge(what) => counter!("heronry_things_bridge_requests_total", "what" => what).increment(1),
        Activity::Profile(what) => counter!("heronry_things_profile_events_total", "what" => what).increment(1),
        Activity::Rollout(state) => counter!("heronry_things_rollouts_total", "state" => state).increment(1),
        Activity::Job(state) => counter!("heronry_things_jobs_total", "state" => state).increment(1),
        Activity::Command(state) => counter!("heronry_things_commands_total", "state" => state).increment(1),
        Activity::Searched(rows) => counter!("heronry_things_search_rows_total").increment(rows as u64),
        Activity::Refused(condition) => {
            counter!("heronry_things_requests_refused_total", "condition" => condition).increment(1);
        }
    }
}
