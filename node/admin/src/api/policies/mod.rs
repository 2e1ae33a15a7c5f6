//! Routes for the policy of a domain: showing, checking, applying, explaining and dry runs.

mod document;

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use heronry_proto::admin::{PolicyApplyRequest, PolicyDryRunReply, PolicyDryRunRequest, PolicyExplainRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use self::document::{PolicyDocument, about_entry};
use super::{Events, Json, Operation, Path, Problem, Query, TextOr, Time, domains::Named, non_empty};
use crate::{
    Role::{Administrator, Operator, Reader},
    policy::PolicyChange,
    policy_file::{self, FILE_BYTES_MAX},
    service::AdminService,
};

/// The largest body: the largest file in UTF-16, with its byte order mark.
const BODY_BYTES_MAX: usize = 2 * FILE_BYTES_MAX + 2;

/// The most warnings about one policy.
const WARNINGS_MAX: usize = 100;

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    [
        Operation::new("GET /domains/{domain}/policy", "show_policy", Reader, show, "Show the policy")
            .grpc(&["PolicyShow"]),
        Operation::new("PUT /domains/{domain}/policy", "apply_policy", Administrator, apply, "Replace the policy")
            .grpc(&["PolicyApply"])
            .details("All shards have it with the answer. After status 503 the request is to be repeated.")
            .body_bytes_max(BODY_BYTES_MAX),
        Operation::new("DELETE /domains/{domain}/policy", "clear_policy", Administrator, clear, "Remove all settings")
            .details("Without rules, clients may do what they may in a domain without a policy."),
        Operation::new("POST /domains/{domain}/policy/check", "check_policy", Operator, check, "Check a policy")
            .details("The answer is the one that PUT would have, and nothing is changed.")
            .body_bytes_max(BODY_BYTES_MAX),
        Operation::new("POST /domains/{domain}/policy/explain", "explain_policy", Reader, explain, "Explain an attempt")
            .grpc(&["PolicyExplain"])
            .details("The answer says whether the rules in force allow it, and which rule decides."),
        Operation::new("POST /domains/{domain}/policy/dry-run", "dry_run_policy", Administrator, dry_run, "Try a policy")
            .grpc(&["PolicyDryRun"])
            .details(
                "This counts for a while what rules, labels and formats would refuse, and changes nothing. The first \
                 event comes when counting has begun. A domain has one dry run at a time, which ends when the caller \
                 hangs up.",
            )
            .body_bytes_max(BODY_BYTES_MAX),
    ]
    .map(Operation::checks_domain)
    .into()
}

/// The policy of a domain.
#[derive(Serialize, JsonSchema)]
struct Policy {
    domain: String,
    /// The TOML file, as it was applied; empty when there is none.
    text: String,
    /// The same as JSON, which PUT takes too.
    policy: PolicyDocument,
    /// Null when the domain has never had one.
    applied: Option<Time>,
    /// Shards that have an earlier one: a request is under way, or has failed and is to be repeated.
    shards_behind: u64,
}

/// A policy that is valid.
#[derive(Serialize, JsonSchema)]
struct CheckedPolicy {
    domain: String,
    /// The number of its rules, those with `things` included.
    rules: usize,
    /// The number of its access rules. Without any, no rule protects the domain's topics.
    access_rules: usize,
    /// The number of its settings for topics.
    topics: usize,
    /// Doubts about rules that may miss what they mean, and after PUT about clearances that its labels lack; 100 at most.
    warnings: Vec<String>,
    /// What is lost by replacing the policy in force: its protection, or stored values.
    effects: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Attempt {
    /// A user name, an address, or `anonymous`. The account need not exist.
    #[schemars(example = &"meter-7")]
    account: String,
    action: AttemptedAction,
    /// A topic; for `subscribe` also a filter, and for `message` and `request` the recipient.
    #[schemars(example = &"meters/7/power")]
    target: String,
    /// The MQTT client identifier or XMPP resource.
    client: Option<String>,
    /// Roles that its login gives, besides those of the account.
    #[serde(default)]
    roles: Vec<String>,
    /// Attributes that its login gives.
    #[serde(default)]
    attributes: BTreeMap<String, String>,
    /// Claims of its token.
    #[serde(default)]
    claims: BTreeMap<String, String>,
    /// The security label of the message, in place of the topic's default.
    label: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum AttemptedAction {
    Publish,
    Subscribe,
    Retain,
    Message,
    Request,
}

/// What the rules say about an attempt.
#[derive(Serialize, JsonSchema)]
struct Explanation {
    allowed: bool,
    /// The domain whose policy has decided.
    domain: String,
    /// The line of the deciding rule; null when no rule has decided.
    line: Option<u32>,
    /// The first lines of that rule.
    rule: Option<String>,
    /// What the owner of a thing has to do with it, as a clause; null when no rule with `thing:` was tried.
    owner_rule: Option<String>,
    /// Why a security label denies what rules allow, as a clause.
    #[serde(skip_serializing_if = "Option::is_none")]
    label_denial: Option<String>,
    /// What else than rules or a label denies it, as a clause: isolation, a block, or the topic's node.
    #[serde(skip_serializing_if = "Option::is_none")]
    denial: Option<String>,
    /// Why a request needs no rule, as a clause.
    #[serde(skip_serializing_if = "Option::is_none")]
    exemption: Option<String>,
    /// The action that has decided: retaining needs `publish` too.
    action: String,
    /// The address, or `anonymous`.
    account: String,
    /// Whether it is an account of a served domain that does not exist.
    account_missing: bool,
    /// The roles that it was decided with.
    roles: Vec<String>,
    attributes: BTreeMap<String, String>,
}

#[derive(Deserialize, JsonSchema)]
struct Lasting {
    /// How long it counts; 10 unless it is given.
    seconds: Option<u16>,
}

/// What a dry run has counted since its event before.
#[derive(Serialize, JsonSchema)]
struct DryRunCounts {
    /// Attempts that the rules were asked about.
    attempts: u64,
    /// Payloads that were checked by a format or schema with `invalid = "refuse"`.
    payloads: u64,
    /// Attempts that changed security labels, or changed rules with `things`, were asked about.
    checks: u64,
    refusals: Vec<DryRunRefusal>,
    /// In the first event: what applying the policy would remove or delete, and what a dry run cannot count.
    warnings: Vec<String>,
    /// Whether all shards have counted all the time.
    complete: bool,
}

/// Attempts of one client that are allowed now, and would be refused for one reason.
#[derive(Serialize, JsonSchema)]
struct DryRunRefusal {
    /// The line of the rule that denies them; null when no rule allows them, or something else refuses them.
    line: Option<u32>,
    /// `read` and `control` are about a thing, to which the rules with `things` would give no right.
    action: String,
    /// Null for all clients that were too many to be told apart.
    client: Option<String>,
    count: u64,
    /// The topic, filter or recipient of the first.
    first: String,
    /// What is wrong with the payload of the first; null unless a format refuses them.
    invalid: Option<String>,
    /// Why a security label refuses the first; null unless one does.
    label_denial: Option<String>,
}

impl From<PolicyDryRunReply> for DryRunCounts {
    fn from(reply: PolicyDryRunReply) -> Self {
        let refusals = reply.refusals.into_iter().map(|refusal| DryRunRefusal {
            line: Some(refusal.line).filter(|line| *line > 0),
            action: refusal.action,
            client: non_empty(refusal.client),
            count: refusal.count,
            first: refusal.example,
            invalid: non_empty(refusal.invalid),
            label_denial: non_empty(refusal.label_denial),
        });
        Self {
            attempts: reply.attempts,
            payloads: reply.payloads,
            checks: reply.checks,
            refusals: refusals.collect(),
            warnings: reply.warnings,
            complete: !reply.has_gap,
        }
    }
}

/// The file of a body, if the domain can have it as its policy.
async fn checked(
    admin: &AdminService,
    named: &Named,
    body: TextOr<PolicyDocument>,
) -> Result<(String, CheckedPolicy), Problem> {
    let domain = admin.served_domain(&named.domain)?;
    let (text, is_json) = match body {
        TextOr::Text(text) => (text, false),
        TextOr::Json(document) => (document.to_text()?, true),
    };
    let located = |sentence: &str| match is_json {
        true => about_entry(sentence, &text),
        false => sentence.to_owned(),
    };
    let policy = admin.checked_policy(&text, &domain);
    let policy = policy.map_err(|status| Status::new(status.code(), located(status.message())))?;
    let warnings = policy_file::warnings(&policy, |of| of != domain && admin.config().may_be_local_name(of));
    let change = PolicyChange::of_text(text.clone());
    let effects = admin.preview_policy(&domain, &change).await?.effects;
    let checked = CheckedPolicy {
        effects,
        access_rules: policy.rules.len(),
        warnings: warnings.iter().take(WARNINGS_MAX).map(|doubt| located(doubt)).collect(),
        rules: policy.rule_count(),
        topics: policy.topics.len(),
        domain,
    };
    Ok((text, checked))
}

async fn show(admin: AdminService, Path(named): Path<Named>) -> Result<Json<Policy>, Problem> {
    let shown = admin.show_policy(&named.domain).await?;
    Ok(Json(Policy {
        domain: shown.domain,
        policy: PolicyDocument::of(&shown.text)?,
        text: shown.text,
        applied: (shown.applied_micros > 0).then_some(Time(shown.applied_micros)),
        shards_behind: shown.shards_behind,
    }))
}

async fn check(
    admin: AdminService,
    Path(named): Path<Named>,
    body: TextOr<PolicyDocument>,
) -> Result<Json<CheckedPolicy>, Problem> {
    Ok(Json(checked(&admin, &named, body).await?.1))
}

async fn apply(
    admin: AdminService,
    Path(named): Path<Named>,
    body: TextOr<PolicyDocument>,
) -> Result<Json<CheckedPolicy>, Problem> {
    let (text, mut checked) = checked(&admin, &named, body).await?;
    let domain = named.domain;
    let applied = admin.apply_policy(PolicyApplyRequest { domain, text }).await?;
    checked.warnings.splice(..0, applied.warnings);
    checked.warnings.truncate(WARNINGS_MAX);
    Ok(Json(checked))
}

async fn clear(admin: AdminService, Path(named): Path<Named>) -> Result<(), Problem> {
    let (domain, text) = (named.domain, "# no settings\n".to_owned());
    admin.apply_policy(PolicyApplyRequest { domain, text }).await?;
    Ok(())
}

async fn explain(
    admin: AdminService,
    Path(named): Path<Named>,
    Json(attempt): Json<Attempt>,
) -> Result<Json<Explanation>, Problem> {
    let action = match attempt.action {
        AttemptedAction::Publish => "publish",
        AttemptedAction::Subscribe => "subscribe",
        AttemptedAction::Retain => "retain",
        AttemptedAction::Message => "message",
        AttemptedAction::Request => "request",
    };
    let request = PolicyExplainRequest {
        domain: named.domain,
        account: attempt.account,
        action: action.to_owned(),
        target: attempt.target,
        client: attempt.client,
        roles: attempt.roles,
        attributes: attempt.attributes,
        claims: attempt.claims,
        label: attempt.label.unwrap_or_default(),
    };
    let found = admin.explain_rules(request).await?;
    Ok(Json(Explanation {
        allowed: found.allowed,
        domain: found.domain,
        line: Some(found.line).filter(|line| *line > 0),
        rule: non_empty(found.rule),
        owner_rule: non_empty(found.owner_rule),
        label_denial: non_empty(found.label_denial),
        denial: non_empty(found.denial),
        exemption: non_empty(found.exemption),
        action: found.action,
        account: found.account,
        account_missing: found.is_missing,
        roles: found.roles,
        attributes: found.attributes,
    }))
}

async fn dry_run(
    admin: AdminService,
    Path(named): Path<Named>,
    Query(lasting): Query<Lasting>,
    body: TextOr<PolicyDocument>,
) -> Result<Events<DryRunCounts>, Problem> {
    let request = PolicyDryRunRequest {
        text: checked(&admin, &named, body).await?.0,
        domain: named.domain,
        millis: 1000 * u64::from(lasting.seconds.unwrap_or(10)),
    };
    Ok(Events::new(admin.try_rules(request).await?.map_ok(DryRunCounts::from)))
}
