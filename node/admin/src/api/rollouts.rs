//! Routes for rollouts.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{Created, Json, Operation, Page, Paging, Path, Problem, Query};
use crate::{
    Role::{Operator, Reader},
    errands::unreadable,
    service::AdminService,
    things::rollouts::{Job, JobState, NewRollout, Rollout, RolloutName, Steering},
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let operations = [
        Operation::new("GET /rollouts", "list_rollouts", Reader, list, "List the rollouts of a domain"),
        Operation::new("POST /rollouts", "add_rollout", Operator, add, "Send a job to the things that a search finds")
            .details("409 when the name is taken, or the domain has `limits.things.rollouts_max` rollouts."),
        Operation::new("GET /rollouts/{name}", "show_rollout", Reader, show, "Show a rollout and its progress"),
        Operation::new("GET /rollouts/{name}/things", "list_rollout_things", Reader, jobs, "List the things of a rollout")
            .details("In the order of their states, and of the times at which they got them."),
        Operation::new("POST /rollouts/{name}/pause", "pause_rollout", Operator, pause, "Pause a rollout")
            .details("Things that have the job go on, and their time-outs run."),
        Operation::new("POST /rollouts/{name}/resume", "resume_rollout", Operator, resume, "Resume a rollout")
            .details("One that has stopped itself counts its failures anew."),
        Operation::new("POST /rollouts/{name}/cancel", "cancel_rollout", Operator, cancel, "Cancel a rollout")
            .details("No further thing gets the job. Those that have it may still tell their results."),
        Operation::new("DELETE /rollouts/{name}", "remove_rollout", Operator, remove, "Remove a rollout")
            .details("A large one has the state `deleting` for a while."),
    ];
    operations.map(Operation::checks_domain).into()
}

#[derive(Deserialize, JsonSchema)]
struct RolloutPath {
    /// The rollout.
    #[schemars(example = &"lamps-2")]
    name: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct OfDomain {
    /// Without it: the caller's own domain, or the first.
    domain: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct JobQuery {
    /// Only the things in this state.
    state: Option<JobState>,
}

async fn list(admin: AdminService, Query(of): Query<OfDomain>, paging: Paging) -> Result<Page<Rollout>, Problem> {
    paging.cut(admin.rollouts(&of.domain).await?, |rollout| rollout.name.clone())
}

async fn add(
    admin: AdminService,
    Query(of): Query<OfDomain>,
    Json(new): Json<NewRollout>,
) -> Result<Created<Rollout>, Problem> {
    Ok(Created(admin.add_rollout(&of.domain, new).await?))
}

async fn show(admin: AdminService, path: Path<RolloutPath>, of: Query<OfDomain>) -> Result<Json<Rollout>, Problem> {
    Ok(Json(admin.rollout(&named(path, of)).await?))
}

async fn jobs(
    admin: AdminService,
    path: Path<RolloutPath>,
    of: Query<OfDomain>,
    Query(query): Query<JobQuery>,
    paging: Paging,
) -> Result<Page<Job>, Problem> {
    let (which, from) = (named(path, of), paging.position()?.unwrap_or_default());
    let (jobs, next) = admin.rollout_jobs(&which, query.state, from, paging.limit).await?;
    Ok(Page::new(jobs, next))
}

async fn pause(admin: AdminService, path: Path<RolloutPath>, of: Query<OfDomain>) -> Result<Json<Rollout>, Problem> {
    steer(&admin, &named(path, of), Steering::Pause).await
}

async fn resume(admin: AdminService, path: Path<RolloutPath>, of: Query<OfDomain>) -> Result<Json<Rollout>, Problem> {
    steer(&admin, &named(path, of), Steering::Resume).await
}

async fn cancel(admin: AdminService, path: Path<RolloutPath>, of: Query<OfDomain>) -> Result<Json<Rollout>, Problem> {
    steer(&admin, &named(path, of), Steering::Cancel).await
}

async fn remove(admin: AdminService, path: Path<RolloutPath>, of: Query<OfDomain>) -> Result<(), Problem> {
    admin.steer_rollout(&named(path, of), Steering::Remove).await?;
    Ok(())
}

async fn steer(admin: &AdminService, which: &RolloutName, steering: Steering) -> Result<Json<Rollout>, Problem> {
    Ok(Json(
        admin.steer_rollout(which, steering).await?.ok_or_else(unreadable)?,
    ))
}

fn named(Path(RolloutPath { name }): Path<RolloutPath>, Query(OfDomain { domain }): Query<OfDomain>) -> RolloutName {
    RolloutName { domain, name }
}
