//! `heronry apply` in the Admin service: domains, policies and streams become what a file says (`docs/operate/apply.md`).
//!
//! `file` reads the file, `plan` and `streams` compare it with the cluster and try each step, and only then are the
//! steps taken, by the functions that the single commands use.

mod file;
mod lines;
mod plan;
mod schemas;
mod streams;

use futures::TryStreamExt as _;
use heronry_broker::{
    domains::{DomainChange, DomainRow, DomainState, DomainStep, Quotas},
    link::streams::Catalog,
    policy::FIRST_SHARD,
    shard::Administer,
};
use heronry_node_config::Config;
use heronry_node_control::{patience::PATIENCE, patiently};
use heronry_proto::admin::{ApplyChange, ApplyReply, ApplyRequest, UserListRequest};
use schemars::JsonSchema;
use serde::Serialize;
use tonic::{Code, Status};

use self::{
    file::Declared,
    plan::{Held, Plan, PolicyStep},
    streams::StreamPlan,
};
use super::{
    Role,
    clearances::labels_of,
    domains::{prepared, to_the_end},
    service::AdminService,
};

/// The most warnings about one file.
const WARNINGS_MAX: usize = 20;

/// What a file changes.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ApplyOutcome")]
pub struct Outcome {
    /// The changes, with the removals of domains last. There are none if the cluster is as the file says.
    changes: Vec<Change>,
    /// Sentences about rules that are valid and probably miss what they mean.
    warnings: Vec<String>,
}

/// A change of one domain, policy, schema, stream, consumer or sink.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ApplyChange")]
struct Change {
    action: Action,
    kind: Kind,
    /// The domain that is changed, or to which that belongs.
    domain: String,
    /// The name of a schema, stream or sink; of a consumer `STREAM/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The lines that differ and those around them. Each begins with `+`, `-` or a space.
    diff: Vec<String>,
}

/// What happens to it.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Action {
    Add,
    Change,
    Remove,
}

/// What it is.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Kind {
    Domain,
    Policy,
    Stream,
    Consumer,
    Sink,
    Schema,
}

impl Outcome {
    fn new(changes: Vec<Change>, mut warnings: Vec<String>) -> Self {
        if warnings.len() > WARNINGS_MAX {
            let more = warnings.drain(WARNINGS_MAX..).len();
            warnings.push(format!("and {more} more"));
        }
        Self { changes, warnings }
    }
}

impl From<Outcome> for ApplyReply {
    fn from(Outcome { changes, warnings }: Outcome) -> Self {
        let change = |change: Change| ApplyChange {
            action: format!("{:?}", change.action).to_lowercase(),
            kind: format!("{:?}", change.kind).to_lowercase(),
            domain: change.domain,
            name: change.name.unwrap_or_default(),
            diff: change.diff,
        };
        let changes = changes.into_iter().map(change).collect();
        Self { changes, warnings }
    }
}

/// What a file would change in a new cluster with this configuration.
///
/// # Errors
/// A sentence about its first mistake.
pub fn check(text: &str, config: &Config) -> Result<Outcome, String> {
    let declared = file::parse(text, config)?;
    let mut plan = Plan::new(&declared, Held::default(), config, false)?;
    for streams in &declared.streams {
        plan.changes.extend(streams.plan(None, config, false, false)?.changes);
    }
    Ok(Outcome::new(plan.changes, declared.warnings))
}

/// Those warnings of a reply that tell what its changes delete, or which protection they remove. Only they begin with
/// a domain that is changed.
pub fn losses(reply: &ApplyReply) -> Vec<String> {
    let is_changed = |domain: &str| reply.changes.iter().any(|change| change.domain == domain);
    let is_loss = |warning: &&String| warning.split_once(": ").is_some_and(|(domain, _)| is_changed(domain));
    reply.warnings.iter().filter(is_loss).cloned().collect()
}

impl AdminService {
    /// What [`apply_file`](Self::apply_file) would change, or its refusal.
    pub(super) async fn diff_file(&self, request: &ApplyRequest) -> Result<Outcome, Status> {
        let (plan, _, mut outcome, mut effects) = self.plan(request).await?;
        for PolicyStep { domain, change } in &plan.policies {
            // A domain that the file adds has no accounts yet.
            if self.serves(domain)? {
                let outlook = self.preview_policy(domain, change).await?;
                let (former, new) = (labels_of(&outlook.former), labels_of(&outlook.new));
                effects.extend(self.warn_of_labels(domain, &former, new).await);
            }
        }
        outcome.warnings.splice(..0, effects);
        Ok(outcome)
    }

    /// Makes domains, policies and streams what a file says. A refusal comes before the first change.
    pub(super) async fn apply_file(&self, request: &ApplyRequest) -> Result<Outcome, Status> {
        let (plan, streams, mut outcome, effects) = self.plan(request).await?;
        let service = self.clone();
        let mut warnings = to_the_end(async move { service.carry_out(plan, streams).await }).await?;
        warnings.retain(|warning| !effects.iter().any(|effect| effect.ends_with(warning.as_str())));
        outcome.warnings.splice(..0, effects.into_iter().chain(warnings));
        Ok(outcome)
    }

    /// Also returns what the steps would remove or delete although no entry is removed: the [`losses`].
    async fn plan(&self, request: &ApplyRequest) -> Result<(Plan, Vec<StreamPlan>, Outcome, Vec<String>), Status> {
        let declared = file::parse(&request.text, self.config()).map_err(Status::invalid_argument)?;
        let held = self.held(&declared, request.prune).await?;
        let mut plan = Plan::new(&declared, held, self.config(), request.prune).map_err(Status::failed_precondition)?;
        let mut effects = Vec::new();
        for step in &plan.policies {
            let outlook = self.preview_policy(&step.domain, &step.change).await?;
            // A domain that the file adds has nothing to lose.
            if self.serves(&step.domain)? {
                effects.extend(outlook.effects.iter().map(|it| format!("{}: {it}", step.domain)));
            }
        }
        for row in &plan.removals {
            self.check_removal(row, &request.allow_removal).await?;
        }
        let mut streams = self.plan_streams(&declared, request).await?;
        for StreamPlan { domain, losses, .. } in &streams {
            effects.extend(losses.iter().map(|loss| format!("{domain}: {loss}")));
        }
        let first_removal = plan.changes.len() - plan.removals.len();
        let mut changes = std::mem::take(&mut plan.changes);
        let of_streams = streams.iter_mut().flat_map(|plan| std::mem::take(&mut plan.changes));
        changes.splice(first_removal..first_removal, of_streams);
        Ok((plan, streams, Outcome::new(changes, declared.warnings), effects))
    }

    /// The plans for the streams of the named domains. A stream with records is removed only if the caller has named it.
    async fn plan_streams(&self, declared: &Declared, request: &ApplyRequest) -> Result<Vec<StreamPlan>, Status> {
        let has_entries = declared.streams.iter().any(|streams| !streams.is_empty());
        if !has_entries && !request.prune {
            return Ok(Vec::new());
        }
        let catalogs: Vec<Catalog> = match self.catalogs("").await {
            // Below their feature level there are no streams to remove.
            Err(status) if !has_entries && status.code() == Code::FailedPrecondition => Vec::new(),
            catalogs => catalogs?,
        };
        let (mut plans, may_apply) = (Vec::new(), self.caller().may(Role::Administrator, None));
        for streams in &declared.streams {
            let (domain, config) = (&streams.domain, self.config());
            let held = catalogs.iter().find(|catalog| catalog.domain == *domain);
            let plan = streams.plan(held, config, request.prune, may_apply);
            let plan = plan.map_err(Status::failed_precondition)?;
            for name in &plan.removals {
                let (stream, path) = (
                    self.survey(domain, name).await?.stream(name)?,
                    format!("{domain}/{name}"),
                );
                if (stream.records > 0 || !stream.complete) && !request.allow_removal.contains(&path) {
                    return Err(Status::failed_precondition(format!(
                        "the file does not name the stream {name} of {domain}, which has records: declare it, or \
                         delete them with --allow-removal {path}"
                    )));
                }
            }
            plans.push(plan);
        }
        Ok(plans)
    }

    /// The cluster's domains, and the policies that a file may replace.
    async fn held(&self, declared: &Declared, prune: bool) -> Result<Held, Status> {
        // This is refused below the feature level of domains and rules, where `domain_rows` only finds none.
        let any_page = Administer::Domain(DomainStep::List(String::new()).into());
        self.insist(FIRST_SHARD, any_page).await?;
        let mut held = Held {
            domains: patiently(|| self.broker().domain_rows()).await?,
            ..Held::default()
        };
        for domain in &declared.domains {
            if domain.policy.is_none() && domain.schemas.is_empty() && !prune {
                continue;
            }
            let policy = self.held_policy(&domain.name, true, PATIENCE).await?;
            held.schemas.insert(domain.name.clone(), policy.payloads.schemas);
            if !policy.text.is_empty() {
                held.policies.insert(domain.name.clone(), policy.text);
            } else if prune && policy.version > 0 && self.may_be_behind(&domain.name).await? {
                held.unfinished.insert(domain.name.clone());
            }
        }
        Ok(held)
    }

    /// Refuses to remove a domain that is in use, unless the caller has named it or its removal has begun.
    async fn check_removal(&self, row: &DomainRow, allowed: &[String]) -> Result<(), Status> {
        let name = &row.name;
        let is_allowed = allowed.iter().any(|it| prepared(it).as_ref() == Ok(name));
        if is_allowed || row.state() == DomainState::Removing {
            return Ok(());
        }
        let usage = self.broker().domain_usage(name);
        let has = match (
            self.has_accounts(name).await?,
            usage.connections,
            usage.topics,
            usage.stored_bytes,
        ) {
            (false, 0, 0, 0) => return Ok(()),
            (true, ..) => "accounts",
            (_, 1.., ..) => "connections",
            _ => "topics or stored data",
        };
        Err(Status::failed_precondition(format!(
            "the file does not name {name}, which has {has}: declare it, or delete all that with --allow-removal {name}"
        )))
    }

    async fn has_accounts(&self, domain: &str) -> Result<bool, Status> {
        let mut pages = self.user_pages(UserListRequest {
            domain: domain.to_owned(),
            ..UserListRequest::default()
        });
        while let Some(page) = pages.try_next().await? {
            if !page.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the warnings that only the accounts of the cluster show.
    async fn carry_out(&self, mut plan: Plan, streams: Vec<StreamPlan>) -> Result<Vec<String>, Status> {
        let mut warnings = Vec::new();
        self.repeat_domains(&plan.same_domains).await?;
        for change in plan.domains {
            // A domain has its rules before it is served, or leaves its isolation.
            if (change.state.is_some() || change.isolated == Some(false))
                && let Some(step) = plan.policies.iter_mut().find(|step| step.domain == change.name)
            {
                // The emptied step spreads the policy again: a shard that missed the end of a removal drops it meanwhile.
                let early = std::mem::take(&mut step.change);
                warnings.extend(self.change_any_policy(change.name.clone(), &early).await?.warnings);
            }
            let act = change.state.map_or("change-domain", |_| "add-domain");
            self.make_change(change, act).await?;
        }
        for PolicyStep { domain, change } in plan.policies {
            let applied = self.change_policy(&domain, &change).await?;
            warnings.extend(applied.warnings);
        }
        for StreamPlan { domain, steps, .. } in streams {
            for step in steps {
                self.take_step(&domain, step).await?;
            }
        }
        for row in plan.removals {
            self.remove_domain(&row.name).await?;
        }
        Ok(warnings)
    }

    /// Brings unchanged domains to the shards and nodes that a failed command has left without them.
    async fn repeat_domains(&self, rows: &[DomainRow]) -> Result<(), Status> {
        for (index, row) in rows.iter().enumerate() {
            let mut change = DomainChange {
                name: row.name.clone(),
                ..DomainChange::default()
            };
            // A change that names a message rate has every node read all domains, so one such is enough.
            if index + 1 == rows.len() {
                change.quotas.messages_per_second = row.quotas.messages_per_second.or(Some(Quotas::UNLIMITED));
            }
            self.broker().domain_change(change).await?;
        }
        Ok(())
    }
}
