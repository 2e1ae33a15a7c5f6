//! Access rules in the Admin service: explanations, which the account's shard gives, and dry runs in all shards.

use std::time::Duration;

use futures::{
    StreamExt as _,
    future::{join_all, try_join_all},
};
use heronry_broker::{
    identity::{self, Identity},
    mqtt::{is_private, is_topic, link::ANONYMOUS},
    policy::{
        Action, Explanation, PolicyRequest, PolicyRow, Question, RuleRow, RulesAnswer, RulesQuery, RulesRequest, Trial,
    },
    shard::{Administer, Administered},
};
use heronry_mqtt::topic;
use heronry_node_control::{BrokerError, ShardOfMap, Target, patience::patiently};
use heronry_payload::Definitions;
use heronry_proto::admin::{
    PolicyDryRunReply, PolicyDryRunRequest, PolicyExplainReply, PolicyExplainRequest, policy_dry_run_reply::Refusal,
};
use heronry_xmpp::jid::{self, BareJid};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{
    clearances::labels_of,
    policy::{Outlook, PolicyChange},
    service::{AdminService, Replies},
    stanzas::random,
};

/// The time between two steps of a dry run.
const STEP_EVERY: Duration = Duration::from_millis(500);

/// The most lines of a rule that an explanation repeats.
const RULE_LINES_MAX: usize = 12;

/// A dry run as the node that was asked for it sees it.
struct DryRun {
    id: u64,
    domain: String,
    rules: Vec<RuleRow>,
    /// `None` unless a format refuses.
    payloads: Option<Definitions>,
    /// As [`Trial::rights`], and the roles that those rules name.
    rights: Option<PolicyRow>,
    thing_roles: Vec<String>,
}

impl AdminService {
    /// The decision about one attempt, with the text of the deciding rule.
    pub(super) async fn explain_rules(&self, request: PolicyExplainRequest) -> Result<PolicyExplainReply, Status> {
        let named = self.served_domain(&request.domain)?;
        let account = subject(&request.account, &named)?;
        let is_ours = self.serves(account.domain())?;
        if is_ours {
            self.caller().require_domain(account.domain())?;
        }
        let domain = match is_ours && request.domain.is_empty() {
            true => account.domain().to_owned(),
            false => named,
        };
        let action = Action::ALL.into_iter().find(|action| action.name() == request.action);
        let action = action.ok_or_else(|| Status::invalid_argument(format!("{:?} is no action", request.action)))?;
        let name = request
            .account
            .rsplit_once('@')
            .map_or(&*request.account, |(name, _)| name);
        let given = Identity {
            name: identity::spelling(name, &account),
            roles: request.roles,
            attributes: request.attributes,
            claims: request.claims,
        };
        given
            .check()
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let mut question = Question {
            subject: request
                .client
                .map_or_else(|| account.to_string(), |client| format!("{account}/{client}")),
            given,
            action: action.into(),
            label: request.label,
            ..Question::default()
        };
        if action.has_recipient() {
            let to = subject(&request.target, &domain)?;
            if self.serves(to.domain())? {
                self.caller().require_domain(to.domain())?;
            }
            let about_recipient = Question {
                subject: to.to_string(),
                ..Question::default()
            };
            question.recipient = Some(self.ask_account(&to, &domain, about_recipient).await?.identity);
            question.target = to.to_string();
        } else {
            question.target = topic_for(action, &request.target)?.to_owned();
        }
        let mut found = self.ask_account(&account, &domain, question.clone()).await?;
        let is_allowed = |found: &Explanation| found.permits && found.label_denial.is_empty();
        // Only the account's shard has its identity.
        question.given = found.identity.clone();
        for slot in std::mem::take(&mut found.further_slots) {
            if !is_allowed(&found) {
                break;
            }
            let further = self.ask_slot(slot as u16, &domain, question.clone()).await?;
            if !is_allowed(&further) {
                found = Explanation {
                    exists: found.exists,
                    ..further
                };
            } else {
                found.exemption = further.exemption;
            }
        }
        // One reason is named, and that of the rules comes first.
        if !found.permits {
            found.label_denial.clear();
        } else if !found.label_denial.is_empty() {
            (found.permits, found.line) = (false, 0);
        }
        let is_anonymous = account.local() == Some(ANONYMOUS);
        Ok(PolicyExplainReply {
            allowed: found.permits,
            rule: self.rule_text(&account, &found).await?,
            line: found.line,
            action: found.action().name().to_owned(),
            account: if is_anonymous {
                request.account
            } else {
                account.to_string()
            },
            is_missing: is_ours && !is_anonymous && !found.exists,
            domain: found.domain,
            owner_rule: found.owner_rule,
            label_denial: found.label_denial,
            denial: found.denial,
            exemption: found.exemption,
            roles: found.identity.roles,
            attributes: found.identity.attributes,
        })
    }

    /// Begins a dry run, unless applying the policy would be refused. A task of its own takes its steps, so that it is
    /// ended in all shards when the caller hangs up.
    pub(super) async fn try_rules(&self, request: PolicyDryRunRequest) -> Result<Replies<PolicyDryRunReply>, Status> {
        let domain = self.served_domain(&request.domain)?;
        let change = PolicyChange::of_text(request.text);
        let Outlook {
            former,
            new,
            effects: mut warnings,
        } = self.preview_policy(&domain, &change).await?;
        let new = new.for_dry_run();
        let labels = labels_of(&new);
        let changes_things = new.standing != former.standing;
        if changes_things && former.standing.iter().any(|rule| rule.reads) {
            warnings
                .push("a dry run counts requests to things, but not the updates that their subscribers get".to_owned());
        }
        let changes_labels = !labels.is_empty() && new.catalogue != former.catalogue;
        let rights = (changes_things || changes_labels).then(|| PolicyRow {
            catalogue: new.catalogue.clone(),
            standing: new.standing.clone(),
            ..PolicyRow::default()
        });
        warnings.extend(self.warn_of_labels(&domain, &labels_of(&former), labels).await);
        self.audit("dry-run-policy", &domain);
        if !new.may_refuse_traffic() && rights.is_none() {
            let reply = PolicyDryRunReply {
                domain,
                warnings,
                refuses_nothing: true,
                ..PolicyDryRunReply::default()
            };
            return Ok(futures::stream::iter([Ok(reply)]).boxed());
        }
        let payloads = new.payloads.filter(|it| it.topics.iter().any(|entry| entry.refuses));
        let (rules, thing_roles) = (new.rules, new.thing_roles);
        let (id, time) = (random()?, Duration::from_millis(request.millis));
        let (service, (replies, receiver)) = (self.clone(), mpsc::channel(4));
        tokio::spawn(async move {
            let run = DryRun {
                id,
                domain,
                rules,
                payloads,
                rights,
                thing_roles,
            };
            let last = service.count_refusals(&run, time, warnings, &replies).await;
            let ended = service.step_everywhere(&run, true).await;
            let _ = replies.send(last.and(ended)).await;
        });
        Ok(ReceiverStream::new(receiver).boxed())
    }

    /// Waits until all shards know the owners of a domain's things, if these rules need them. The shards go on with that
    /// when the patience is over.
    pub(super) async fn share_owners(&self, domain: &str, rules: &[RuleRow]) -> Result<(), Status> {
        if !rules.iter().any(RuleRow::names_things) {
            return Ok(());
        }
        let ask = |shard: ShardOfMap| async move {
            let asked = self
                .broker()
                .ask_shard(shard, request(domain, RulesQuery::ShareOwners(())));
            match asked.await? {
                Administered::Done => Ok(()),
                _ => Err(BrokerError::Unavailable(
                    "the policy is unchanged, as the shards are still telling each other who owns the things"
                        .to_owned(),
                )),
            }
        };
        let ask_all = |all: Vec<ShardOfMap>| async move {
            try_join_all(all.into_iter().map(|shard| patiently(move || ask(shard)))).await?;
            Ok(())
        };
        self.on_all_shards(ask_all).await
    }

    /// Takes steps until the time is over or the caller is gone.
    async fn count_refusals(
        &self,
        run: &DryRun,
        time: Duration,
        warnings: Vec<String>,
        replies: &mpsc::Sender<Result<PolicyDryRunReply, Status>>,
    ) -> Result<(), Status> {
        self.share_owners(&run.domain, &run.rules).await?;
        self.share_roles(&run.domain, &run.thing_roles).await?;
        // No shard knows the dry run at first, which leaves no gap.
        let mut reply = PolicyDryRunReply {
            has_gap: false,
            warnings,
            ..self.step_everywhere(run, false).await?
        };
        let began = Instant::now();
        while replies.send(Ok(reply)).await.is_ok() {
            let pause = time.saturating_sub(began.elapsed()).min(STEP_EVERY);
            let is_gone = tokio::time::timeout(pause, replies.closed()).await.is_ok();
            if is_gone || began.elapsed() >= time {
                break;
            }
            reply = self.step_everywhere(run, false).await?;
        }
        Ok(())
    }

    async fn step_everywhere(&self, run: &DryRun, ends: bool) -> Result<PolicyDryRunReply, Status> {
        let steps = ShardOfMap::all(&self.shard_map()?)
            .into_iter()
            .map(|shard| self.step(shard, run, ends));
        let mut reply = PolicyDryRunReply {
            domain: run.domain.clone(),
            ..PolicyDryRunReply::default()
        };
        for counted in join_all(steps).await {
            let Some(counted) = counted? else {
                reply.has_gap = true;
                continue;
            };
            reply.attempts += counted.attempts;
            reply.payloads += counted.payloads.unwrap_or_default();
            reply.has_gap |= run.payloads.is_some() && counted.payloads.is_none();
            reply.checks += counted.checks.unwrap_or_default();
            reply.has_gap |= run.rights.is_some() && counted.checks.is_none();
            reply
                .refusals
                .extend(counted.refusals.into_iter().map(|refusal| Refusal {
                    line: refusal.line,
                    action: refusal.action_name().to_owned(),
                    client: refusal.client,
                    count: refusal.count,
                    example: refusal.example,
                    invalid: refusal.invalid,
                    label_denial: refusal.label_denial,
                }));
        }
        Ok(reply)
    }

    /// The new counts of one shard; `None` if it has not been counting. A shard that needs the rules gets them.
    async fn step(&self, shard: ShardOfMap, run: &DryRun, ends: bool) -> Result<Option<RulesAnswer>, Status> {
        let with_rules = |rules, payloads, rights| {
            let id = run.id;
            request(
                &run.domain,
                RulesQuery::Trial(Trial {
                    id,
                    rules,
                    ends,
                    payloads,
                    rights,
                }),
            )
        };
        let mut answer = self.ask_shard(shard, with_rules(Vec::new(), None, None)).await;
        let is_new = matches!(answer, Ok(Administered::Unknown));
        if is_new && !ends {
            answer = self
                .ask_shard(
                    shard,
                    with_rules(run.rules.clone(), run.payloads.clone(), run.rights.clone()),
                )
                .await;
        }
        match answer {
            Ok(Administered::Rules(counted)) if !is_new => Ok(Some(*counted)),
            Ok(Administered::Full) => Err(Status::failed_precondition(format!(
                "another dry run of {} is under way: end it, or wait for it",
                run.domain
            ))),
            Err(refusal) if refusal.code() == Code::FailedPrecondition => Err(refusal),
            Ok(_) | Err(_) => Ok(None),
        }
    }

    async fn ask_account(&self, account: &BareJid, domain: &str, question: Question) -> Result<Explanation, Status> {
        self.ask_slot(jid::slot(account.as_str()), domain, question).await
    }

    async fn ask_slot(&self, slot: u16, domain: &str, question: Question) -> Result<Explanation, Status> {
        let explanation = match self
            .ask_shard(Target::Slot(slot), request(domain, RulesQuery::Explain(question)))
            .await?
        {
            Administered::Rules(answer) => answer.explanation,
            _ => None,
        };
        explanation.ok_or_else(|| Status::internal("the shard has not answered with an explanation"))
    }

    /// The beginning of the deciding rule, as its file has it.
    async fn rule_text(&self, account: &BareJid, found: &Explanation) -> Result<String, Status> {
        let Some(before) = (found.line as usize).checked_sub(1) else {
            return Ok(String::new());
        };
        let request = PolicyRequest {
            domain: found.domain.clone(),
            wants_text: true,
            ..PolicyRequest::default()
        };
        let shard = Target::Slot(jid::slot(account.as_str()));
        let text = self.ask_about_policy(shard, &request, Instant::now()).await?.text;
        let mut lines = text.lines().skip(before).map(str::trim_end).take(RULE_LINES_MAX);
        let first = lines.next();
        let rest = lines.take_while(|line| !line.is_empty() && !line.trim_start().starts_with("[["));
        Ok(Vec::from_iter(first.into_iter().chain(rest)).join("\n"))
    }
}

fn request(domain: &str, query: RulesQuery) -> Administer {
    Administer::Rules(Box::new(RulesRequest {
        domain: domain.to_owned(),
        query: Some(query),
    }))
}

/// The account that an operator names: by a user name of `domain`, by its address, or as `anonymous`.
fn subject(name: &str, domain: &str) -> Result<BareJid, Status> {
    identity::account_of(if name == "anonymous" { ANONYMOUS } else { name }, domain)
        .map_err(|error| Status::invalid_argument(format!("{name:?} is no account: {error}")))
}

/// The topic or filter that rules are asked about when a client names this one.
fn topic_for(action: Action, name: &str) -> Result<&str, Status> {
    let filter = topic::shared(name).map_or(name, |(_, filter)| filter);
    let problem = match action {
        _ if filter.starts_with("$things/") => "is private to each account, and no rule is about it",
        _ if is_private(filter) => "stands for 1:1 messages, which only the action `message` is about",
        Action::Subscribe if topic::is_filter(name) => return Ok(filter),
        Action::Subscribe => "is no topic filter",
        _ if is_topic(name) => return Ok(name),
        _ => "is no topic that a client can publish to",
    };
    Err(Status::invalid_argument(format!("{name:?} {problem}")))
}
