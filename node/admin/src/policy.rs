//! Policies in the Admin service: a file is checked and audited here, and then brought to every shard.

use futures::{FutureExt as _, future::join_all};
use heronry_broker::{
    policy::{FIRST_SHARD, PolicyRequest, PolicyRow},
    shard::{Administer, Administered},
};
use heronry_node_control::{
    ShardOfMap, Target,
    patience::{PATIENCE, patiently_until},
};
use heronry_proto::admin::{PolicyApplyReply, PolicyApplyRequest, PolicyShowReply};
use heronry_xmpp::jid::BareJid;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{clearances::labels_of, service::AdminService};
use crate::policy_file;

impl AdminService {
    /// Replaces a domain's policy in all shards.
    pub(super) async fn apply_policy(&self, request: PolicyApplyRequest) -> Result<PolicyApplyReply, Status> {
        self.put_policy(request, true).await
    }

    /// As [`apply_policy`](Self::apply_policy). A repeat of the policy in force need not be audited.
    pub(super) async fn put_policy(
        &self,
        request: PolicyApplyRequest,
        is_audited: bool,
    ) -> Result<PolicyApplyReply, Status> {
        let domain = self.served_domain(&request.domain)?;
        let mut policy = self.checked_policy(&request.text, &domain)?;
        self.share_owners(&domain, &policy.rules).await?;
        // Rules open private topics, which must wait until no shard is without rules.
        policy.is_provisional = !self.config().pubsub.open_topics;
        let (topics, rules) = (policy.topics.len() as u64, policy.rules.len() as u64);
        let labels = labels_of(&policy);
        let former_labels = match labels.is_empty() {
            true => Vec::new(),
            false => self.labels_in_force(&domain).await,
        };
        let request = PolicyRequest {
            domain: domain.clone(),
            policy: Some(policy),
            wants_text: false,
        };
        // A task of its own goes on when the caller hangs up, which would leave the shards with different policies.
        let service = self.clone();
        let spread = tokio::spawn(async move { service.spread_policy(request, is_audited).await }).await;
        spread.map_err(|_| Status::unavailable("the broker is stopping: apply the policy again"))??;
        let warnings = self.warn_of_labels(&domain, &former_labels, labels).await;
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
        let bytes = policy.encoded_len();
        if bytes > limits.entry_bytes_max / 2 {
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
            policy: None,
            wants_text: true,
        };
        let (version, text) = self
            .ask_about_policy(FIRST_SHARD, &request, Instant::now() + PATIENCE)
            .await?;
        request.wants_text = false;
        let others = self.ask_other_shards(&request, Instant::now()).await?;
        let behind = others.iter().flatten().filter(|(held, _)| *held < version);
        Ok(PolicyShowReply {
            shards_behind: behind.count() as u64,
            domain: request.domain,
            text,
            applied_micros: version,
        })
    }

    async fn spread_policy(&self, mut request: PolicyRequest, is_audited: bool) -> Result<(), Status> {
        let until = Instant::now() + PATIENCE;
        let first = self.ask_about_policy(FIRST_SHARD, &request, until).await;
        if let Err(refusal) = &first
            && refusal.code() == Code::FailedPrecondition
        {
            return Err(refusal.clone());
        }
        if is_audited {
            self.audit("apply-policy", &request.domain);
        }
        let unfinished = |state: &str, why: &Status| {
            let why = why.message().trim_end_matches("; try again");
            Status::unavailable(format!("{state} ({why}): apply it again"))
        };
        let (version, _) = first.map_err(|why| unfinished("at most one shard has the new policy", &why))?;
        if let Some(policy) = &mut request.policy {
            policy.version = version;
        }
        let mut others = self.ask_other_shards(&request, until).await?;
        // A shard with a later version leaves the second round to the command that has brought that.
        let is_everywhere = others
            .iter()
            .all(|answer| matches!(answer, Ok((held, _)) if *held == version));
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
            Administered::Policy { version, text } => Ok((version, text)),
            Administered::Exists => Err(Status::failed_precondition(
                "the domain has security labels, and this policy has none, so everybody could read what is labelled: \
                 if that is meant, write `label = []` in its first line",
            )),
            _ => Err(Status::internal("the shard has not answered with a policy")),
        }
    }

    /// The domain of this name; the caller's own or the first one when that is empty.
    pub(super) fn served_domain(&self, named: &str) -> Result<String, Status> {
        let found = match BareJid::new(None, named) {
            Ok(domain) => {
                self.caller().require_domain(domain.as_str())?;
                Some(domain.as_str().to_owned()).filter(|domain| self.serves(domain))
            }
            Err(_) => self.implied_domains().first().filter(|_| named.is_empty()).cloned(),
        };
        found.ok_or_else(|| {
            let domains = self.some_domain_names().join(", ");
            Status::not_found(format!("there is no domain {named:?}, only {domains}"))
        })
    }
}

/// The version of the policy that a shard has, and its text if that was asked for.
pub(super) type Held = Result<(u64, String), Status>;
