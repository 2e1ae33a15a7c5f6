//! Rules of a thing's owner, and the questions that no rule has answered.

use heronry_xmpp::{
    jid::BareJid,
    stanza::{IqType, StanzaError},
    xep::iot::{
        Interface, Selection,
        provisioning::{self, Action, Rule, Scope},
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{Acting, OfOwner, ThingName};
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
    /// An account, a domain, or `*` for all callers.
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
    /// An account's rule decides before a token's, that before a domain's, and that before the one for all.
    pub rules: Vec<ThingRule>,
    /// The requests that no rule decides.
    pub questions: Vec<Question>,
}

/// A rule of an owner.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingRule {
    /// What the rule is about.
    pub action: ThingAction,
    /// An account, a domain, `*` for all callers, or `token:` and a token.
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
    /// The rules and the open questions of a thing.
    pub(crate) async fn show_thing_rules(&self, acting: Acting) -> Result<ThingRules, Status> {
        let act = self.act(&acting).await?;
        let [rules, open] =
            ["getRules", "getQuestions"].map(|name| act.onto(self.generation().element(Interface::Rules, name)));
        let rules = self.ask_as_owner(&act, IqType::Get, &rules).await?;
        let open = self.ask_as_owner(&act, IqType::Get, &open).await?;
        let rules = rules.iter().flat_map(Element::children);
        let rules: Result<_, _> = rules.map(|rule| Rule::parse(rule).map(ThingRule::from)).collect();
        Ok(ThingRules {
            rules: rules.map_err(|_| unreadable())?,
            questions: questions(&open.ok_or_else(unreadable)?).map_err(|_| unreadable())?,
        })
    }

    /// Sets a rule. It holds when this returns.
    pub(crate) async fn set_thing_rule(&self, acting: Acting, new: NewThingRule) -> Result<(), Status> {
        if !new.allow && !new.fields.is_empty() {
            let sentence = "a rule that denies has no fields: allow those that are left";
            return Err(Status::invalid_argument(sentence));
        }
        let scope = self.scope_of(new.who.trim())?;
        let verdict = if new.allow { "allow" } else { "deny" };
        let details = format!("{verdict} {} {}", new.action.name(), who(&scope));
        let act = self.audited_act(&acting, "set-thing-rule", &details).await?;
        let action = match new.action {
            ThingAction::Read => Action::Read,
            ThingAction::Control => Action::Control,
            ThingAction::Befriend => Action::Befriend,
        };
        let partial = Selection {
            names: new.fields,
            ..Selection::default()
        };
        let rule = Rule {
            node: act.node.clone(),
            partial: Some(partial).filter(|partial| !partial.names.is_empty()),
            ..Rule::new(act.thing.clone(), action, scope, new.allow)
        };
        let request = rule.to_element(self.generation());
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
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

    /// Callers may be of any domain; a name alone is an account of this broker.
    fn scope_of(&self, who: &str) -> Result<Scope, Status> {
        let unusable = |_| Status::invalid_argument(format!("{who:?} is neither an account, a domain nor *"));
        Ok(match who {
            "*" => Scope::All,
            role if role.to_lowercase().starts_with("role:") => {
                let sentence = "an owner's rule cannot name a role: name each account, a domain or *";
                return Err(Status::invalid_argument(sentence));
            }
            name if self.is_name(name) && !self.serves(name) => Scope::Caller(self.account(name)?),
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

impl From<Rule> for ThingRule {
    fn from(rule: Rule) -> Self {
        let partial = rule.partial.unwrap_or_default();
        Self {
            action: rule.action.into(),
            who: who(&rule.scope),
            allow: rule.allow,
            limits_types: !partial.types.is_empty(),
            fields: partial.names,
            node: Some(rule.node.id).filter(|id| !id.is_empty()),
        }
    }
}

fn who(scope: &Scope) -> String {
    match scope {
        Scope::Caller(account) => account.to_string(),
        Scope::Token(_, token) => format!("token:{token}"),
        Scope::Domain(of) => of.domain().to_owned(),
        Scope::All => "*".to_owned(),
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
