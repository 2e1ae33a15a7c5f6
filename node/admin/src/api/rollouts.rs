//! Operations on rollouts.

use super::{Created, Json, Page, Paging, Parameters, declare};
use crate::things::rollouts::*;

declare! {
    "GET /rollouts" list_rollouts(of: Parameters<OfDomain>, paging: Paging) -> Page<Rollout>,
        Reader in domain, "List the rollouts of a domain";
    "POST /rollouts" add_rollout(of: Parameters<OfDomain>, new: Json<NewRollout>) -> Created<Rollout>,
        Operator in domain, "Send a job to the things that a search finds"
        .details("409 when the name is taken, or the domain has `limits.things.rollouts_max` rollouts.");
    "GET /rollouts/{name}" show_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Reader in domain, "Show a rollout and its progress";
    "GET /rollouts/{name}/things"
        list_rollout_things(which: Parameters<RolloutName>, only: Parameters<JobQuery>, paging: Paging) -> Page<Job>,
        Reader in domain, "List the things of a rollout"
        .details("In the order of their states, and of the times at which they got them.");
    "POST /rollouts/{name}/pause" pause_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Operator in domain, "Pause a rollout"
        .details("Things that have the job go on, and their time-outs run.");
    "POST /rollouts/{name}/resume" resume_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Operator in domain, "Resume a rollout"
        .details("One that has stopped itself counts its failures anew.");
    "POST /rollouts/{name}/cancel" cancel_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Operator in domain, "Cancel a rollout"
        .details("No further thing gets the job. Those that have it may still tell their results.");
    "POST /rollouts/{name}/retry" retry_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Operator in domain, "Give the job again to the things that have failed, timed out or were skipped"
        .details("The rollout runs again, unless it is paused, and counts its failures anew.");
    "POST /rollouts/{name}/close" close_rollout(which: Parameters<RolloutName>) -> Json<Rollout>,
        Operator in domain, "Close an open rollout"
        .details("It begins no further search, and ends when its things have results.");
    "GET /devices/jobs" list_device_jobs(of: Parameters<JobsOf>, paging: Paging) -> Page<Job>,
        Reader in domain, "List the states of a device in all rollouts";
    "DELETE /rollouts/{name}" remove_rollout(which: Parameters<RolloutName>),
        Operator in domain, "Remove a rollout"
        .details("A large one has the state `deleting` for a while.");
}
