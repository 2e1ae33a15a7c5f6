//! Operators' requests about access rules: explanations, and dry runs with their counts.

use std::collections::BTreeMap;

use heronry_payload::Definitions;

use super::{Action, PolicyRow, RuleRow, Verdict};
use crate::identity::Identity;

/// An operator's request about the access rules of a domain, in one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RulesRequest {
    /// A served domain, prepared.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// What is asked.
    #[prost(oneof = "RulesQuery", tags = "2, 3, 102")]
    pub query: Option<RulesQuery>,
}

/// The kinds of a [`RulesRequest`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum RulesQuery {
    /// For the shard of the account in the question.
    #[prost(message, tag = "2")]
    Explain(Question),
    /// For every shard.
    #[prost(message, tag = "3")]
    Trial(Trial),
    /// For every shard, until it answers `Done`: all shards are to know the owners of the domain's things. From feature
    /// level 16 on.
    #[prost(message, tag = "102")]
    ShareOwners(()),
}

/// The question of `heronry policy explain`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Question {
    /// The subject's full or bare JID, prepared. The account need not exist.
    #[prost(string, tag = "1")]
    pub subject: String,
    /// What a login would give it.
    #[prost(message, required, tag = "2")]
    pub given: Identity,
    /// What it tries.
    #[prost(enumeration = "Action", tag = "3")]
    pub action: i32,
    /// A topic or filter as clients write it, or the recipient's bare JID.
    #[prost(string, tag = "4")]
    pub target: String,
    /// The recipient of a message, if it is an account.
    #[prost(message, optional, tag = "5")]
    pub recipient: Option<Identity>,
    /// The security label of the message; empty for none.
    #[prost(string, tag = "200")]
    pub label: String,
}

/// The answer to a [`Question`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Explanation {
    /// Whether the subject may go on, unless a label stands in the way.
    #[prost(bool, tag = "1")]
    pub permits: bool,
    /// The line of the deciding rule; 0 if there is none.
    #[prost(uint32, tag = "2")]
    pub line: u32,
    /// The action that the verdict is about: for `retain` it may be `publish`.
    #[prost(enumeration = "Action", tag = "3")]
    pub action: i32,
    /// Whether the subject's account exists.
    #[prost(bool, tag = "4")]
    pub exists: bool,
    /// The identity with which it was decided.
    #[prost(message, required, tag = "5")]
    pub identity: Identity,
    /// The domain whose policy has decided.
    #[prost(string, tag = "6")]
    pub domain: String,
    /// What the owner of a thing has to do with it, as a clause; empty if no rule with `thing:` was tried.
    #[prost(string, tag = "102")]
    pub owner_rule: String,
    /// Why the message's security label stands in the way, whatever rules say, as a clause; empty if it does not.
    #[prost(string, tag = "200")]
    pub label_denial: String,
    /// What else than rules or a label stands in the way, as a clause; empty if nothing does.
    #[prost(string, tag = "201")]
    pub denial: String,
    /// The slots of the shards that have further facts. The attempt is allowed only if each of them allows it too.
    #[prost(uint32, repeated, tag = "202")]
    pub further_slots: Vec<u32>,
    /// Why a request needs no rule, as a clause. Only the recipient's shard knows that.
    #[prost(string, tag = "203")]
    pub exemption: String,
}

/// A step of a dry run. A shard keeps the rules for as long as steps keep coming, and answers each with its new counts.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Trial {
    /// Names the dry run; random.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Empty, unless the shard has answered that it does not know the dry run.
    #[prost(message, repeated, tag = "2")]
    pub rules: Vec<RuleRow>,
    /// Whether this step is the last.
    #[prost(bool, tag = "3")]
    pub ends: bool,
    /// The formats and schemas, if any of them refuses. They are sent when `rules` is.
    #[prost(message, optional, tag = "4")]
    pub payloads: Option<Definitions>,
    /// The labels and the rules with `things`, if they are not those in force; its other fields are empty. It is sent when
    /// `rules` is.
    #[prost(message, optional, tag = "5")]
    pub rights: Option<PolicyRow>,
}

/// The answer to a [`RulesRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RulesAnswer {
    /// The answer to a question.
    #[prost(message, optional, tag = "1")]
    pub explanation: Option<Explanation>,
    /// What the rules of a dry run would have refused since its last step.
    #[prost(message, repeated, tag = "2")]
    pub refusals: Vec<Refusal>,
    /// How many attempts they were asked about in that time.
    #[prost(uint64, tag = "3")]
    pub attempts: u64,
    /// How many payloads its formats have checked in that time. `None` without formats, and from older programs, which
    /// ignore them.
    #[prost(uint64, optional, tag = "4")]
    pub payloads: Option<u64>,
    /// How many attempts its labels and its rules with `things` have decided in that time. `None` without
    /// [`Trial::rights`], and from older programs.
    #[prost(uint64, optional, tag = "5")]
    pub checks: Option<u64>,
}

/// Attempts of one client that are allowed now, and that a dry run would refuse for one reason.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refusal {
    /// The line of the rule that denies them; 0 if no rule allows them.
    #[prost(uint32, tag = "1")]
    pub line: u32,
    /// What was tried.
    #[prost(enumeration = "Action", tag = "2")]
    pub action: i32,
    /// A full or bare JID. Empty for all clients for which a [`Tally`] had no room.
    #[prost(string, tag = "3")]
    pub client: String,
    /// How many.
    #[prost(uint64, tag = "4")]
    pub count: u64,
    /// The topic, filter or recipient of the first.
    #[prost(string, tag = "5")]
    pub example: String,
    /// What is wrong with the payload of the first, if a format refuses them.
    #[prost(string, tag = "6")]
    pub invalid: String,
    /// Why a security label refuses the first, as a clause, if one does.
    #[prost(string, tag = "7")]
    pub label_denial: String,
    /// Whether they have lost a right to a thing, which `example` is. `subscribe` stands for reading it, and `publish` for
    /// controlling it.
    #[prost(bool, tag = "8")]
    pub is_of_thing: bool,
}

/// The part of a policy that refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusedBy {
    /// Its access rules.
    Rules,
    /// Its security labels.
    Labels,
    /// Its rules with `things`.
    Things,
    /// Its formats and schemas.
    Formats,
}

/// Counts of refusals, by [cause](Refusal::cause) and client.
#[derive(Debug, Default)]
pub struct Tally(BTreeMap<((RefusedBy, u32, i32), String), Refusal>);

impl Verdict {
    /// The action that it is about, when this one was asked about.
    pub(crate) const fn action_for(self, asked: Action) -> Action {
        match self {
            Self::Unmatched(action) => action,
            _ => asked,
        }
    }

    /// The line of the deciding rule; 0 if there is none.
    pub const fn line(self) -> u32 {
        match self {
            Self::Allowed(line) | Self::Denied(line) => line,
            Self::Ungoverned | Self::Unmatched(_) => 0,
        }
    }
}

impl Refusal {
    /// The part of the policy that refuses them.
    pub const fn by(&self) -> RefusedBy {
        match () {
            () if !self.invalid.is_empty() => RefusedBy::Formats,
            () if !self.label_denial.is_empty() => RefusedBy::Labels,
            () if self.is_of_thing => RefusedBy::Things,
            () => RefusedBy::Rules,
        }
    }

    /// What the refusals have in common that are listed together.
    pub const fn cause(&self) -> (RefusedBy, u32, i32) {
        (self.by(), self.line, self.action)
    }

    /// What was tried, as a rule names it.
    pub fn action_name(&self) -> &'static str {
        match (self.is_of_thing, self.action()) {
            (true, Action::Subscribe) => "read",
            (true, _) => "control",
            (false, action) => action.name(),
        }
    }

    /// The reverse of [`Self::action_name`], without further fields.
    pub fn of_action(name: &str) -> Self {
        let (action, is_of_thing) = match name {
            "read" => (Some(Action::Subscribe), true),
            "control" => (Some(Action::Publish), true),
            _ => (Action::ALL.into_iter().find(|action| action.name() == name), false),
        };
        Self {
            action: action.unwrap_or_default().into(),
            is_of_thing,
            ..Self::default()
        }
    }
}

impl Tally {
    /// Adds refusals. Beyond `max` counts, further clients share one for each rule and action.
    pub fn add(&mut self, mut refusal: Refusal, max: usize) {
        let (client, count) = (std::mem::take(&mut refusal.client), std::mem::take(&mut refusal.count));
        let mut key = (refusal.cause(), client);
        if self.0.len() >= max && !self.0.contains_key(&key) {
            key.1.clear();
        }
        self.0.entry(key).or_insert(refusal).count += count;
    }

    /// Hands out all counts, in the order of rules, actions and clients.
    pub fn take(&mut self) -> Vec<Refusal> {
        let counts = std::mem::take(&mut self.0).into_iter();
        counts.map(|((_, client), first)| Refusal { client, ..first }).collect()
    }
}
