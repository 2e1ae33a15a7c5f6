//! Policies in the Admin service: a file is checked and audited here, and then brought to every shard. A domain's schemas
//! are in the same row, so that a shard never has a policy without the schemas that it names.

use std::time::Duration;

use futures::{FutureExt as _, future::join_all};
use heronry_broker::{
    levels,
    policy::{FIRST_SHARD, PolicyRequest, PolicyRow},
    shard::{Administer, Administered},
};
use heronry_node_control::{
    ShardOfMap, Target,
    patience::{PATIENCE, patiently_until},
};
use heronry_payload::{Definitions, SchemaSource};
use heronry_proto::admin::{PolicyApplyReply, PolicyApplyRequest, PolicyShowReply};
use heronry_xmpp::jid::BareJid;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{clearances::labels_of, service::AdminService};
use crate::policy_file;

/// The refusal of a policy that says nothing of a domain's labels.
const LACKS_LABELS: &str = "the domain has security labels, and this policy has none, so everybody could read what is \
    labelled: if that is meant, write `label = []` in its first line";

/// What a change would lead to.
pub(super) struct Outlook {
    pub(super) former: PolicyRow,
    /// With the domain's schemas.
    pub(super) new: PolicyRow,
    /// Its [effects](policy_file::effects()).
    pub(super) effects: Vec<String>,
}

/// What a shard has. The text, the formats and the schemas are empty unless they were asked for.
#[derive(Debug, Default)]
pub(super) struct HeldPolicy {
    pub(super) version: u64,
    pub(super) text: String,
    pub(super) payloads: Definitions,
}

/// A change of a domain's policy and schemas. What it does not name stays.
#[derive(Clone, Debug, Default)]
pub(super) struct PolicyChange {
    pub(super) text: Option<String>,
    /// The domain has that text already, so it is not audited.
    pub(super) is_repeat: bool,
    /// Schemas that are added or replaced.
    pub(super) schemas: Vec<SchemaSource>,
    /// The names of those that are removed.
    pub(super) removed: Vec<String>,
}

impl PolicyChange {
    /// The replacement of the policy by that of a file.
    pub(super) fn of_text(text: String) -> Self {
        Self {
            text: Some(text),
            ..Self::default()
        }
    }
}

impl AdminService {
    /// Replaces a domain's policy in all shards.
    pub(super) async fn apply_policy(&self, request: PolicyApplyRequest) -> Result<PolicyApplyReply, Status> {
        self.change_policy(&request.domain, &PolicyChange::of_text(request.text))
            .await
    }

    /// Makes a change in all shards. If another has come between, it begins again with the result of that.
    pub(super) async fn change_policy(&self, domain: &str, change: &PolicyChange) -> Result<PolicyApplyReply, Status> {
        self.change_any_policy(self.served_domain(domain)?, change).await
    }

    /// As [`Self::change_policy`], for a prepared domain that need not be served yet. It does not check the caller's domain.
    pub(super) async fn change_any_policy(
        &self,
        domain: String,
        change: &PolicyChange,
    ) -> Result<PolicyApplyReply, Status> {
        let until = Instant::now() + PATIENCE;
        while Instant::now() < until {
            match self.try_policy_change(domain.clone(), change.clone()).await {
                Err(status) if status.code() == Code::Aborted => {}
                result => return result,
            }
        }
        Err(Status::unavailable(
            "others keep changing the policy or the schemas; try again",
        ))
    }

    /// What a change of a prepared domain would lead to, or its refusal. Nothing is changed.
    pub(super) async fn preview_policy(&self, domain: &str, change: &PolicyChange) -> Result<Outlook, Status> {
        let (new, _) = self.changed_policy(domain, change).await?;
        let held = self.held_policy(domain, true, PATIENCE).await?;
        let former = policy_file::parse(&held.text, u32::MAX).unwrap_or_default();
        if new.catalogue.is_none() && !labels_of(&former).is_empty() {
            return Err(Status::failed_precondition(LACKS_LABELS));
        }
        let effects = policy_file::effects(&former, &new, domain, self.config().limits.pubsub.default_items);
        Ok(Outlook { former, new, effects })
    }

    /// The row that a change would lead to, and the version that this follows.
    pub(super) async fn changed_policy(&self, domain: &str, change: &PolicyChange) -> Result<(PolicyRow, u64), Status> {
        let new = change
            .text
            .as_ref()
            .map(|text| self.checked_policy(text, domain))
            .transpose()?;
        let held = self.held_policy(domain, new.is_none(), PATIENCE).await?;
        let mut policy = match new {
            Some(policy) => policy,
            None if held.text.is_empty() => PolicyRow::default(),
            None => policy_file::parse(&held.text, u32::MAX)
                .map_err(|error| Status::internal(format!("the policy in force cannot be read: {error}")))?,
        };
        let topics = policy.payloads.take().unwrap_or_default().topics;
        if let Some(user) = topics.iter().find(|it| change.removed.contains(&it.schema)) {
            return Err(Status::failed_precondition(format!(
                "the schema {} cannot be removed: the policy names it for {:?}",
                user.schema, user.filter
            )));
        }
        let mut schemas = self.storable(change.schemas.clone(), &held.payloads).await?;
        schemas.extend(
            held.payloads
                .schemas
                .into_iter()
                .filter(|it| !change.removed.contains(&it.name)),
        );
        schemas.sort_by(|one, other| one.name.cmp(&other.name));
        schemas.dedup_by(|former, new| former.name == new.name);
        let payloads = Definitions { topics, schemas };
        payloads.check().map_err(Status::failed_precondition)?;
        policy.payloads = Some(payloads).filter(|it| !it.is_empty());
        Ok((self.within_an_entry(policy)?, held.version))
    }

    /// New schemas, as all nodes and the readers of the `held` ones can use them.
    async fn storable(&self, mut schemas: Vec<SchemaSource>, held: &Definitions) -> Result<Vec<SchemaSource>, Status> {
        let recursive = schemas.iter().find(|it| it.is_recursive()).map(|it| it.name.clone());
        let needs_level = recursive.is_some() || schemas.iter().any(|it| it.is_mapped);
        let is_early = needs_level && self.broker().cluster_status().await?.feature_level < levels::SCHEMA_FORMS;
        if let Some(name) = recursive.filter(|_| is_early) {
            return Err(Status::failed_precondition(format!(
                "the schema {name} is recursive, which needs feature level {}: see `heronry cluster upgrade`",
                levels::SCHEMA_FORMS
            )));
        }
        for schema in &mut schemas {
            schema.is_mapped &= !is_early;
            if let Some(former) = held.schema(&schema.name) {
                schema.keep_form(former);
            }
        }
        Ok(schemas)
    }

    /// A domain's latest policy, with its formats and schemas. The shard is asked again for so long while it is unavailable.
    pub(super) async fn held_policy(&self, domain: &str, wants_text: bool, patience: Duration) -> Held {
        let request = PolicyRequest {
            domain: domain.to_owned(),
            wants_text,
            wants_payloads: true,
            ..PolicyRequest::default()
        };
        self.ask_about_policy(FIRST_SHARD, &request, Instant::now() + patience)
            .await
    }

    /// A domain's policy, for warnings; an empty one if it cannot be read now.
    pub(super) async fn policy_in_force(&self, domain: &str) -> PolicyRow {
        let held = self.held_policy(domain, true, Duration::ZERO).await;
        let policy = held.ok().and_then(|held| policy_file::parse(&held.text, u32::MAX).ok());
        policy.unwrap_or_default()
    }

    /// The formats and schemas of a prepared domain.
    pub(crate) async fn payload_definitions(&self, domain: &str) -> Result<Definitions, Status> {
        Ok(self.held_policy(domain, false, PATIENCE).await?.payloads)
    }

    async fn try_policy_change(&self, domain: String, change: PolicyChange) -> Result<PolicyApplyReply, Status> {
        let (mut policy, follows) = self.changed_policy(&domain, &change).await?;
        self.share_owners(&domain, &policy.rules).await?;
        self.share_roles(&domain, &policy.thing_roles).await?;
        // Rules open private topics, which must wait until no shard is without rules.
        policy.is_provisional = !self.config().pubsub.open_topics;
        let (topics, rules) = (policy.topics.len() as u64, policy.rule_count() as u64);
        let labels = labels_of(&policy);
        let former = match policy.rules.is_empty() || !labels.is_empty() {
            true => self.policy_in_force(&domain).await,
            false => PolicyRow::default(),
        };
        let opening = policy_file::opening(&former, &policy, &domain);
        let request = PolicyRequest {
            domain: domain.clone(),
            policy: Some(policy),
            follows: Some(follows),
            ..PolicyRequest::default()
        };
        // A task of its own goes on when the caller hangs up, which would leave the shards with different policies.
        let service = self.clone();
        let spread = tokio::spawn(async move { service.spread_policy(request, &change).await }).await;
        spread.map_err(|_| Status::unavailable("the broker is stopping: apply the policy again"))??;
        let mut warnings = self.warn_of_labels(&domain, &labels_of(&former), labels).await;
        warnings.extend(opening);
        Ok(PolicyApplyReply {
            domain,
            topics,
            rules,
            warnings,
        })
    }

    /// The policy in a file's text, if this domain can have it.
    pub(super) fn checked_policy(&self, text: &str, domain: &str) -> Result<PolicyRow, Status> {
        let limits = &self.config().limits;
        let policy = policy_file::parse(text, limits.pubsub.items_per_node_max)
            .and_then(|policy| policy_file::check_domain(&policy, domain).map(|()| policy))
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.within_an_entry(policy)
    }

    fn within_an_entry(&self, policy: PolicyRow) -> Result<PolicyRow, Status> {
        let bytes = policy.encoded_len();
        if bytes > self.config().limits.entry_bytes_max / 2 {
            return Err(Status::failed_precondition(format!(
                "the policy takes {bytes} bytes, which is more than half of `limits.entry_bytes_max`"
            )));
        }
        Ok(policy)
    }

    /// A domain's latest policy, and the number of shards that are known to lack it.
    pub(super) async fn show_policy(&self, domain: &str) -> Result<PolicyShowReply, Status> {
        let mut request = PolicyRequest {
            domain: self.served_domain(domain)?,
            wants_text: true,
            ..PolicyRequest::default()
        };
        let HeldPolicy { version, text, .. } = self
            .ask_about_policy(FIRST_SHARD, &request, Instant::now() + PATIENCE)
            .await?;
        request.wants_text = false;
        let others = self.ask_other_shards(&request, Instant::now()).await?;
        let behind = others.iter().flatten().filter(|held| held.version < version);
        Ok(PolicyShowReply {
            shards_behind: behind.count() as u64,
            domain: request.domain,
            applied_micros: if text.is_empty() { 0 } else { version },
            text,
        })
    }

    /// Whether some shard lacks a prepared domain's latest policy and schemas, or does not say.
    pub(super) async fn may_be_behind(&self, domain: &str) -> Result<bool, Status> {
        let request = PolicyRequest {
            domain: domain.to_owned(),
            ..PolicyRequest::default()
        };
        let latest = self
            .ask_about_policy(FIRST_SHARD, &request, Instant::now() + PATIENCE)
            .await?
            .version;
        let others = self.ask_other_shards(&request, Instant::now()).await?;
        Ok(others
            .iter()
            .any(|held| held.as_ref().map_or(0, |held| held.version) < latest))
    }

    async fn spread_policy(&self, mut request: PolicyRequest, change: &PolicyChange) -> Result<(), Status> {
        let until = Instant::now() + PATIENCE;
        let first = self.ask_about_policy(FIRST_SHARD, &request, until).await;
        if let Err(refusal) = &first
            && matches!(refusal.code(), Code::FailedPrecondition | Code::Aborted)
        {
            return Err(refusal.clone());
        }
        let added = change.schemas.iter().map(|schema| ("add-schema", &schema.name));
        for (act, name) in added.chain(change.removed.iter().map(|name| ("remove-schema", name))) {
            self.audit_in(&request.domain, act, name);
        }
        if change.text.is_some() && !change.is_repeat {
            self.audit_in(&request.domain, "apply-policy", &request.domain);
        }
        let unfinished = |state: &str, why: &Status| {
            let why = why.message().trim_end_matches("; try again");
            let advice = if change.text.is_some() {
                "apply it again"
            } else {
                "repeat the command"
            };
            Status::unavailable(format!("{state} ({why}): {advice}"))
        };
        let HeldPolicy { version, .. } =
            first.map_err(|why| unfinished("at most one shard has the new policy", &why))?;
        if let Some(policy) = &mut request.policy {
            policy.version = version;
        }
        let mut others = self.ask_other_shards(&request, until).await?;
        // A shard with a later version leaves the second round to the command that has brought that.
        let is_everywhere = others
            .iter()
            .all(|answer| matches!(answer, Ok(held) if held.version == version));
        if let Some(policy) = request
            .policy
            .as_mut()
            .filter(|policy| policy.is_provisional && is_everywhere)
        {
            policy.is_provisional = false;
            let first = self.ask_about_policy(FIRST_SHARD, &request, until).await;
            first.map_err(|why| unfinished("the new policy is not wholly in force", &why))?;
            others = self.ask_other_shards(&request, until).await?;
        }
        let failures: Vec<_> = others.iter().filter_map(|answer| answer.as_ref().err()).collect();
        failures.first().map_or(Ok(()), |why| {
            let state = format!(
                "{} of {} shards may lack the new policy",
                failures.len(),
                others.len() + 1
            );
            Err(unfinished(&state, why))
        })
    }

    async fn ask_other_shards(&self, request: &PolicyRequest, until: Instant) -> Result<Vec<Held>, Status> {
        let ask = |all: Vec<ShardOfMap>| {
            let others = all.into_iter().filter(|shard| shard.shard() != FIRST_SHARD);
            join_all(others.map(|shard| self.ask_about_policy(shard, request, until))).map(Ok)
        };
        self.on_all_shards(ask).await
    }

    /// Repeats the request until that time while the shard is unavailable.
    pub(super) async fn ask_about_policy(
        &self,
        shard: impl Into<Target> + Send,
        request: &PolicyRequest,
        until: Instant,
    ) -> Held {
        let shard: Target = shard.into();
        let ask = || self.broker().ask_shard(shard, Administer::Policy(request.clone()));
        match patiently_until(until, ask).await? {
            Administered::Policy {
                version,
                text,
                payloads,
            } => Ok(HeldPolicy {
                version,
                text,
                payloads,
            }),
            Administered::Unknown => Err(Status::aborted("the policy has changed meanwhile")),
            Administered::Exists => Err(Status::failed_precondition(LACKS_LABELS)),
            _ => Err(Status::internal("the shard has not answered with a policy")),
        }
    }

    /// The domain of this name; the caller's own or the first one when that is empty.
    pub(super) fn served_domain(&self, named: &str) -> Result<String, Status> {
        let found = match BareJid::new(None, named) {
            Ok(domain) => {
                self.caller().require_domain(domain.as_str())?;
                self.serves(domain.as_str())?.then(|| domain.as_str().to_owned())
            }
            Err(_) => self.implied_domains().first().filter(|_| named.is_empty()).cloned(),
        };
        found.ok_or_else(|| {
            let domains = self.some_domain_names().join(", ");
            Status::not_found(format!("there is no domain {named:?}, only {domains}"))
        })
    }
}

/// The answer of a shard.
pub(super) type Held = Result<HeldPolicy, Status>;
