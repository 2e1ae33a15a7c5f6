//! Rules of a thing's owner, and the questions that no rule has answered.

use futures::future::try_join_all;
use heronry_broker::{browse::Browse, identity::Identity, policy::RoleSharing};
use heronry_node_control::ShardOfMap;
use heronry_xmpp::{
    jid::BareJid,
    stanza::{IqType, StanzaError},
    xep::iot::{
        Interface, Selection, TokenKind,
        provisioning::{self, Action, Rule, Scope},
        rights::{self, AnyRule, Rights},
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::{Act, Acting, OfOwner, ThingName};
use crate::{Page, Paging, errands::unreadable, service::AdminService};

/// What a caller wants of a thing.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum ThingAction {
    /// Read its values
    Read,
    /// Set its parameters
    Control,
    /// Subscribe to its presence
    Befriend,
}

/// A rule. It replaces the one with the same `action` and `who`, and closes the questions that it decides.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewThingRule {
    /// What the rule is about.
    pub action: ThingAction,
    /// An account, `role:NAME`, a domain, or `*` for all callers.
    #[schemars(example = &"romeo@example.org")]
    pub who: String,
    /// Whether they may.
    pub allow: bool,
    /// The only fields or parameters that are allowed. Without any: all.
    #[serde(default)]
    pub fields: Vec<String>,
}

/// What an owner has decided about a thing, and what is still open.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingRules {
    /// An account's rule decides before a token's, that before a role's, that before a domain's, and that before the one for all.
    pub rules: Vec<ThingRule>,
    /// The requests that no rule decides.
    pub questions: Vec<Question>,
    /// What the rules with `things` in the domain's policy say about this thing.
    #[serde(default)]
    pub standing: Vec<Standing>,
}

/// A right that the domain's policy gives, or takes away from those that it gives.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Standing {
    /// What it is about.
    pub action: ThingAction,
    /// An account, `role:NAME` or a domain.
    pub who: String,
    /// Those of them for which it does not hold.
    pub except_who: Vec<String>,
    /// Whether they may.
    pub allow: bool,
    /// Whether it holds against the owner's rules.
    pub despite_owner: bool,
    /// The line of its rule in the policy.
    pub line: u32,
}

/// One rule of a thing's owner.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ThingRuleName {
    /// What the rule is about.
    #[schemars(example = &"read")]
    pub action: ThingAction,
    /// Its callers, as the list of rules has them.
    #[schemars(example = &"role:backend")]
    pub who: String,
}

/// A rule of an owner.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingRule {
    /// What the rule is about.
    pub action: ThingAction,
    /// An account, `role:NAME`, a domain, `*` for all callers, or `token:` and a token.
    pub who: String,
    /// Whether they may.
    pub allow: bool,
    /// The only fields or parameters that are allowed; empty for all.
    pub fields: Vec<String>,
    /// Whether only some types of fields are allowed, such as momentary values.
    pub limits_types: bool,
    /// The node that it is about; null for the device and all its nodes.
    pub node: Option<String>,
}

/// A request that was refused, because no rule decides it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ThingQuestion")]
pub struct Question {
    /// The thing that was asked.
    #[serde(flatten)]
    pub thing: ThingName,
    /// What was requested.
    pub action: ThingAction,
    /// The account that has asked.
    pub who: String,
    /// The fields or parameters that it has named.
    pub fields: Vec<String>,
}

impl AdminService {
    /// The rules and the open questions of a thing. One without an owner has only what the policy says.
    pub(crate) async fn show_thing_rules(&self, acting: Acting) -> Result<ThingRules, Status> {
        let act = match self.act(&acting).await {
            Err(unowned) if unowned.code() == Code::FailedPrecondition => {
                let account = acting.address.clone();
                let found = self.rules_for(&self.act(&Acting { account, ..acting }).await?).await;
                return found.ok().filter(|it| !it.standing.is_empty()).ok_or(unowned);
            }
            act => act?,
        };
        let found = self.rules_for(&act).await?;
        let open = act.onto(self.generation().element(Interface::Rules, "getQuestions"));
        let open = self.ask_as_owner(&act, IqType::Get, &open).await?;
        Ok(ThingRules {
            questions: questions(&open.ok_or_else(unreadable)?).map_err(|_| unreadable())?,
            ..found
        })
    }

    async fn rules_for(&self, act: &Act) -> Result<ThingRules, Status> {
        let request = act.onto(self.generation().element(Interface::Rules, "getRules"));
        let found = self
            .ask_as_owner(act, IqType::Get, &request.with_attr("all", "true"))
            .await?;
        let Rights { rules, standing } = found.and_then(|it| Rights::parse(&it).ok()).ok_or_else(unreadable)?;
        Ok(ThingRules {
            rules: rules.into_iter().map(ThingRule::from).collect(),
            questions: Vec::new(),
            standing: standing.into_iter().map(Standing::from).collect(),
        })
    }

    /// Sets a rule. It holds when this returns.
    pub(crate) async fn set_thing_rule(&self, acting: Acting, new: NewThingRule) -> Result<(), Status> {
        if !new.allow && !new.fields.is_empty() {
            let sentence = "a rule that denies has no fields: allow those that are left";
            return Err(Status::invalid_argument(sentence));
        }
        let (scope, role) = self.callers_of(new.who.trim())?;
        let verdict = if new.allow { "allow" } else { "deny" };
        let details = format!("{verdict} {} {}", new.action.name(), who(&scope, role.as_deref()));
        let act = self.audited_act(&acting, "set-thing-rule", &details).await?;
        self.share_roles(act.thing.domain(), role.as_slice()).await?;
        let partial = Selection {
            names: new.fields,
            ..Selection::default()
        };
        let rule = Rule {
            node: act.node.clone(),
            partial: Some(partial).filter(|partial| !partial.names.is_empty()),
            ..Rule::new(act.thing.clone(), new.action.into(), scope, new.allow)
        };
        let request = AnyRule { rule, role }.to_element(self.generation());
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// Deletes one rule. It has ended when this returns.
    pub(crate) async fn delete_thing_rule(&self, acting: Acting, name: ThingRuleName) -> Result<(), Status> {
        let (scope, role) = match name.who.trim().strip_prefix("token:") {
            Some(token) => (Scope::Token(TokenKind::User, token.to_owned()), None),
            None => self.callers_of(name.who.trim())?,
        };
        let details = format!("{} {}", name.action.name(), who(&scope, role.as_deref()));
        let act = self.audited_act(&acting, "delete-thing-rule", &details).await?;
        let rule = Rule {
            node: act.node.clone(),
            ..Rule::new(act.thing.clone(), name.action.into(), scope, false)
        };
        let request = act.onto(self.generation().element(Interface::Rules, "deleteRule"));
        let request = request.with_child(AnyRule { rule, role }.to_element(self.generation()));
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// Returns when all shards know which accounts of a domain have these roles, so that rules about things can name them.
    pub(crate) async fn share_roles(&self, domain: &str, roles: &[String]) -> Result<(), Status> {
        if roles.is_empty() {
            return Ok(());
        }
        let share = |shard: ShardOfMap, is_complete| async move {
            let mut next = Some(bytes::Bytes::new());
            while let Some(from) = next {
                let request = RoleSharing {
                    domain: domain.to_owned(),
                    roles: roles.to_vec(),
                    from,
                    is_complete,
                };
                let found = self.browse_patiently(shard.into(), Browse::ShareRoles(request)).await?;
                next = found.and_then(|found| found.next);
            }
            Ok::<(), Status>(())
        };
        for is_complete in [false, true] {
            self.on_all_shards(|all| try_join_all(all.into_iter().map(move |shard| share(shard, is_complete))))
                .await?;
        }
        Ok(())
    }

    /// Deletes the rules and the questions of a thing.
    pub(crate) async fn clear_thing_rules(&self, acting: Acting) -> Result<(), Status> {
        let act = self.audited_act(&acting, "clear-thing-rules", "").await?;
        let request = act.onto(self.generation().element(Interface::Rules, "deleteRules"));
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// A page of the open questions about all things of an owner.
    pub(crate) async fn list_open_questions(&self, of: OfOwner, paging: Paging) -> Result<Page<Question>, Status> {
        let owner = self.known_account(&of.owner).await?;
        let request = self.generation().element(Interface::Rules, "getQuestions");
        self.page_of_list(&owner, &of.domain, &paging, request, questions).await
    }

    /// The scope of a rule, and its role.
    fn callers_of(&self, who: &str) -> Result<(Scope, Option<String>), Status> {
        match who
            .split_once(':')
            .filter(|(word, _)| word.eq_ignore_ascii_case("role"))
        {
            Some((_, role)) => match Identity::check_role(role) {
                Ok(()) => Ok((Scope::All, Some(role.to_owned()))),
                Err(error) => Err(Status::invalid_argument(error.to_string())),
            },
            None => Ok((self.scope_of(who)?, None)),
        }
    }

    /// Callers may be of any domain; a name alone is an account of this broker.
    fn scope_of(&self, who: &str) -> Result<Scope, Status> {
        let unusable = |_| Status::invalid_argument(format!("{who:?} is neither an account, a role, a domain nor *"));
        Ok(match who {
            "*" => Scope::All,
            name if self.is_name(name) && !self.serves(name)? => Scope::Caller(self.account(name)?),
            address => match BareJid::parse(address.strip_prefix("*@").unwrap_or(address)).map_err(unusable)? {
                domain if domain.local().is_none() => Scope::Domain(domain),
                account => Scope::Caller(account),
            },
        })
    }
}

impl ThingAction {
    /// The word for it in commands and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Control => "control",
            Self::Befriend => "befriend",
        }
    }
}

impl From<Action> for ThingAction {
    fn from(action: Action) -> Self {
        match action {
            Action::Read => Self::Read,
            Action::Control => Self::Control,
            Action::Befriend => Self::Befriend,
        }
    }
}

impl From<ThingAction> for Action {
    fn from(action: ThingAction) -> Self {
        match action {
            ThingAction::Read => Self::Read,
            ThingAction::Control => Self::Control,
            ThingAction::Befriend => Self::Befriend,
        }
    }
}

impl From<rights::Standing> for Standing {
    fn from(it: rights::Standing) -> Self {
        Self {
            action: it.action.into(),
            who: it.who,
            except_who: it.except_who,
            allow: it.allow,
            despite_owner: it.despite_owner,
            line: it.line,
        }
    }
}

impl From<AnyRule> for ThingRule {
    fn from(AnyRule { rule, role }: AnyRule) -> Self {
        let partial = rule.partial.unwrap_or_default();
        Self {
            action: rule.action.into(),
            who: who(&rule.scope, role.as_deref()),
            allow: rule.allow,
            limits_types: !partial.types.is_empty(),
            fields: partial.names,
            node: Some(rule.node.id).filter(|id| !id.is_empty()),
        }
    }
}

fn who(scope: &Scope, role: Option<&str>) -> String {
    match scope {
        Scope::Caller(account) => account.to_string(),
        Scope::Token(_, token) => format!("token:{token}"),
        Scope::Domain(of) => of.domain().to_owned(),
        Scope::All => role.map_or_else(|| "*".to_owned(), |role| format!("role:{role}")),
    }
}

fn questions(page: &Element) -> Result<Vec<Question>, StanzaError> {
    let question = |element: &Element| {
        let provisioning::Question { thing, query, .. } = provisioning::Question::parse(element)?;
        let Selection { mut nodes, names, .. } = query.selection;
        Ok(Question {
            thing: ThingName::new(&thing, nodes.pop().unwrap_or_default()),
            action: query.action.into(),
            who: query.caller.to_string(),
            fields: names,
        })
    };
    page.children().map(question).collect()
}
