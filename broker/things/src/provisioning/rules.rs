//! Rules of an owner: set, listed, deleted, and which of them decides a query.

use std::collections::BTreeSet;

use super::tokens::{self, Proofs};
use super::{questions, standing};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::row::{Row, node_key, stored_generation};
use crate::{Result, notices};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::policy::{Callers, Extent, HeldRoles, OwnerRule, SharedRoles, role_mark};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::provisioning::{Action, Query, Rule, Scope};
use heronry_xmpp::xep::iot::rights::AnyRule;
use heronry_xmpp::xep::iot::{self, FieldTypes, Interface, NodeRef, Selection, TokenKind};
use heronry_xmpp::xml::Element;

/// The rules of one record, by its node: a decision reads one row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RulesRow {
    #[prost(message, repeated, tag = "1")]
    rules: Vec<StoredRule>,
}

/// The kinds of callers that a rule is for. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum ScopeKind {
    Caller = 0,
    Token = 1,
    Domain = 2,
    All = 3,
    /// Not below feature level 23.
    Role = 4,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredRule {
    /// A rule for the device holds for all its nodes that have no record.
    #[prost(message, required, tag = "1")]
    node: NodeRef,
    /// An [`Action`].
    #[prost(uint32, tag = "2")]
    action: u32,
    #[prost(enumeration = "ScopeKind", tag = "3")]
    scope: i32,
    /// The account, token, role or domain.
    #[prost(string, tag = "4")]
    pub(super) subject: String,
    /// A [`TokenKind`].
    #[prost(uint32, tag = "5")]
    token_kind: u32,
    #[prost(bool, tag = "6")]
    pub(super) allow: bool,
    /// None for all.
    #[prost(string, repeated, tag = "7")]
    names: Vec<String>,
    /// [`FieldTypes`]; none for all.
    #[prost(uint32, tag = "8")]
    types: u32,
    /// The certificate of a token that is allowed, so that a challenge needs no other shard.
    #[prost(bytes = "bytes", tag = "9")]
    pub(super) certificate: bytes::Bytes,
}

impl StoredRule {
    fn new(AnyRule { rule, role }: &AnyRule) -> Self {
        let (scope, subject, token_kind) = match &rule.scope {
            Scope::Caller(caller) => (ScopeKind::Caller, caller.as_str(), 0),
            Scope::Token(kind, token) => (ScopeKind::Token, token.as_str(), *kind as u32),
            Scope::Domain(of) => (ScopeKind::Domain, of.domain(), 0),
            Scope::All => role
                .as_deref()
                .map_or((ScopeKind::All, "", 0), |role| (ScopeKind::Role, role, 0)),
        };
        let Selection { names, types, .. } = rule.partial.clone().unwrap_or_default();
        Self {
            node: rule.node.clone(),
            action: rule.action as u32,
            scope: scope.into(),
            subject: subject.to_owned(),
            token_kind,
            allow: rule.allow,
            names,
            types: types.0,
            ..Self::default()
        }
    }

    fn to_rule(&self, thing: &BareJid) -> Option<AnyRule> {
        let scope = match self.scope() {
            ScopeKind::Caller => Scope::Caller(BareJid::parse(&self.subject).ok()?),
            ScopeKind::Token => Scope::Token(*TokenKind::ALL.get(self.token_kind as usize)?, self.subject.clone()),
            ScopeKind::Domain => Scope::Domain(BareJid::parse(&self.subject).ok()?),
            ScopeKind::All | ScopeKind::Role => Scope::All,
        };
        let action = *Action::ALL.get(self.action as usize)?;
        let rule = Rule::new(thing.clone(), action, scope, self.allow);
        let rule = Rule {
            node: self.node.clone(),
            partial: self.is_partial().then(|| self.rights()),
            ..rule
        };
        let role = (self.scope() == ScopeKind::Role).then(|| self.subject.clone());
        Some(AnyRule { rule, role })
    }

    pub(super) fn rights(&self) -> Selection {
        Selection {
            names: self.names.clone(),
            types: FieldTypes(self.types),
            ..Selection::default()
        }
    }

    fn is_partial(&self) -> bool {
        !self.names.is_empty() || self.types != 0
    }

    fn limits(&self) -> bool {
        !self.allow || self.is_partial()
    }

    /// What no two rules have in common.
    fn identity(&self) -> (&NodeRef, u32, i32, &str, u32) {
        (&self.node, self.action, self.scope, &self.subject, self.token_kind)
    }

    /// The least decides: the narrowest scope, then the rule for a node itself, then the strictest among roles and the most
    /// forgiving among tokens (XEP-0324 §3.1.5).
    fn rank(&self) -> impl Ord + use<> {
        use ScopeKind::{All, Caller, Domain, Role, Token};
        let breadth = [Caller, Token, Role, Domain, All]
            .iter()
            .position(|it| *it == self.scope());
        let is_role = self.scope() == Role;
        (
            breadth,
            self.node.is_device(),
            self.allow == is_role,
            self.is_partial() != is_role,
        )
    }

    /// A rule for a role is taken to be [for the caller](RulesRow::for_caller).
    fn applies(&self, query: &Query, node: &NodeRef) -> bool {
        let is_its_token =
            |(kind, token): &(TokenKind, String)| *kind as u32 == self.token_kind && *token == self.subject;
        let is_for_caller = match self.scope() {
            ScopeKind::Caller => self.subject == query.caller.as_str(),
            ScopeKind::Token => query.selection.tokens.iter().any(is_its_token),
            ScopeKind::Domain => self.subject == query.caller.domain(),
            ScopeKind::All | ScopeKind::Role => true,
        };
        is_for_caller && self.action == query.action as u32 && (self.node.is_device() || self.node == *node)
    }
}

impl Row for RulesRow {
    const TABLE: Table = Table::ThingRules;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        self.callers().map(IndexTerm::mention).collect()
    }

    fn forget(mut self, cx: &mut Evaluation<'_>, key: &Key, account: &BareJid) -> Result<()> {
        self.rules
            .retain(|rule| rule.scope() == ScopeKind::Role || rule.subject != account.as_str());
        cx.put(key, &self)?;
        notices::clear_cache(cx)
    }
}

impl RulesRow {
    pub(crate) fn of(cx: &Evaluation<'_>, record: &NodeRef) -> Result<Self> {
        Ok(cx.get(&cx.key::<Self>(node_key(record)))?.unwrap_or_default())
    }

    /// Without the rules for roles that a caller does not have. One for a disputed role gives nothing, and denies if it limits.
    pub(super) fn for_caller(cx: &Evaluation<'_>, record: &NodeRef, caller: &BareJid) -> Result<Self> {
        let mut row = Self::of(cx, record)?;
        if row.rules.iter().any(|rule| rule.scope() == ScopeKind::Role) {
            let held = standing::roles_of(cx, caller)?;
            row.rules.retain_mut(|rule| match rule.scope() {
                ScopeKind::Role if held.disputed.contains(&rule.subject) => {
                    let limits = rule.limits();
                    rule.allow = false;
                    limits
                }
                ScopeKind::Role => held.has(&rule.subject),
                _ => true,
            });
        }
        Ok(row)
    }

    /// The [marks](role_mark) that keep a message from a session which these rules treat otherwise than its account: one
    /// that has a further role which limits, or lacks the role of a login by which the account may read.
    pub(super) fn role_marks(
        &self,
        (query, node): (&Query, &NodeRef),
        held: &HeldRoles,
        has_standing: bool,
    ) -> Vec<u32> {
        let applying = || self.rules.iter().filter(|rule| rule.applies(query, node));
        let is_for_role = |rule: &&StoredRule| rule.scope() == ScopeKind::Role;
        let deciding = |has: &dyn Fn(&String) -> bool| {
            let own = applying().filter(|rule| !is_for_role(rule) || has(&rule.subject));
            own.min_by_key(|rule| rule.rank())
        };
        let rule = deciding(&|role| held.has(role));
        if rule.is_some_and(|rule| rule.scope() == ScopeKind::Caller) {
            return Vec::new();
        }
        let rights = |rule: Option<&StoredRule>| match rule {
            Some(rule) => rule.allow.then(|| rule.rights()),
            None => has_standing.then(Selection::default),
        };
        let without_login = rights(deciding(&|role| held.own.contains(role)));
        let is_by_login = without_login != rights(rule) && without_login != Some(Selection::default());
        let needed = rule.filter(|rule| is_for_role(rule) && is_by_login);
        let barred = applying().filter(|rule| is_for_role(rule) && rule.limits() && !held.has(&rule.subject));
        let marks = barred.map(|rule| role_mark(&rule.subject, false));
        marks.chain(needed.map(|rule| role_mark(&rule.subject, true))).collect()
    }

    /// The roles that have a rule for an action.
    pub(crate) fn roles(&self, action: Action) -> impl Iterator<Item = &str> {
        let of_roles = self
            .rules
            .iter()
            .filter(move |rule| rule.scope() == ScopeKind::Role && rule.action == action as u32);
        of_roles.map(|rule| rule.subject.as_str())
    }

    /// Whether they deny a caller, or limit it by its account or its role. A few fields for a whole domain limit nobody.
    pub(super) fn object_to(&self, query: &Query, node: &NodeRef) -> bool {
        let counts = |rule: &&StoredRule| match rule.scope() {
            ScopeKind::Token => false,
            ScopeKind::Domain | ScopeKind::All if rule.allow && rule.is_partial() => false,
            _ => rule.applies(query, node),
        };
        let deciding = self.rules.iter().filter(counts).min_by_key(|rule| rule.rank());
        deciding.is_some_and(StoredRule::limits)
    }

    /// The rules that bear on whole topics. No client proves a token there, and a right to one node is not enough.
    pub(crate) fn for_policy(&self) -> Vec<OwnerRule> {
        let for_policy = |rule: &StoredRule| {
            let callers = match rule.scope() {
                ScopeKind::Caller => Callers::Account,
                ScopeKind::Token => return None,
                ScopeKind::Domain => Callers::Domain,
                ScopeKind::All => Callers::All,
                ScopeKind::Role => Callers::Role,
            };
            let extent = match (rule.node.is_device(), rule.allow, rule.is_partial()) {
                (true, true, false) => Extent::Everything,
                (true, true, true) => Extent::Part,
                (true, false, _) => Extent::Nothing,
                (false, true, false) => return None,
                (false, ..) => Extent::LessAtNode,
            };
            (rule.action != Action::Befriend as u32).then(|| OwnerRule {
                is_for_control: rule.action == Action::Control as u32,
                callers: callers.into(),
                name: rule.subject.clone(),
                extent: extent.into(),
                contract: String::new(),
            })
        };
        self.rules.iter().filter_map(for_policy).collect()
    }

    /// The rule that decides, by its [rank](StoredRule::rank).
    pub(super) fn deciding(self, query: &Query, node: &NodeRef, proofs: &Proofs) -> Option<StoredRule> {
        let has_failed = |rule: &StoredRule| rule.scope() == ScopeKind::Token && proofs.failed.contains(&rule.subject);
        let applying = self
            .rules
            .into_iter()
            .filter(|rule| rule.applies(query, node) && !has_failed(rule));
        applying.min_by_key(StoredRule::rank)
    }

    /// The nodes that have a rule of their own for a query.
    pub(super) fn nodes_for<'r>(&'r self, query: &'r Query) -> impl Iterator<Item = &'r NodeRef> {
        let applying = self.rules.iter().filter(|rule| rule.applies(query, &rule.node));
        applying.map(|rule| &rule.node).filter(|node| !node.is_device())
    }

    /// The accounts that have a rule of their own.
    pub(crate) fn callers(&self) -> impl Iterator<Item = &str> {
        let of_callers = self.rules.iter().filter(|rule| rule.scope() == ScopeKind::Caller);
        of_callers.map(|rule| rule.subject.as_str())
    }
}

/// The look-up that a rule needs when it allows a token.
pub(crate) fn certificate_request(request: &Request) -> Result<Option<Element>> {
    let rule = AnyRule::parse(&request.payload)?.rule;
    let (Scope::Token(_, token), true) = (rule.scope, rule.allow) else {
        return Ok(None);
    };
    let look_up = request.generation.element(Interface::Tokens, "getCertificate");
    Ok(Some(look_up.with_attr("token", token)))
}

/// Whether that look-up goes to a partner, instead of through the shards.
pub(crate) fn is_for_partner(config: &Config, request: &Request, look_up: &Element) -> bool {
    tokens::partner_of(config, request, look_up.attr("token").unwrap_or_default()).is_some()
}

/// An owner sets a rule. The questions that it decides are closed, and the thing forgets what it has cached.
pub(crate) fn set(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let Some(look_up) = certificate_request(request)? else {
        return set_with(cx, request, None);
    };
    match tokens::partner_of(cx.engine.config(), request, look_up.attr("token").unwrap_or_default()) {
        Some(partner) => {
            RecordRow::owned_by(
                RecordRow::governing(cx, &Rule::parse(&request.payload)?.node)?,
                &request.sender,
            )?;
            tokens::ask_partner(cx, request, partner, &look_up).map(|()| Reply::Later)
        }
        None => set_with(cx, request, request.attachment().map(tokens::binary).transpose()?),
    }
}

/// As [`set`], once the certificate of its token is known.
pub(super) fn set_with(cx: &mut Evaluation<'_>, request: &Request, certificate: Option<Vec<u8>>) -> Result<Reply> {
    let parsed = AnyRule::parse(&request.payload)?;
    let (mut new, AnyRule { rule, role }) = (StoredRule::new(&parsed), parsed);
    let record = RecordRow::owned_by(RecordRow::governing(cx, &rule.node)?, &request.sender)?;
    if let Some(role) = &role {
        let shared = cx
            .rows
            .read::<SharedRoles>(&SharedRoles::key(cx.engine.own_slot(), cx.home.domain()))?;
        if shared.is_none_or(|shared| shared.roles.get(role) != Some(&true)) {
            let text =
                format!("owners cannot name the role {role}: `roles_for_owners` in the domain's policy lacks it");
            return Err(StanzaError::not_allowed().with_text(text));
        }
    }
    if new.allow && new.scope() == ScopeKind::Token {
        new.certificate = certificate.ok_or_else(StanzaError::item_not_found)?.into();
    }
    let mut callers = questions::close(cx, &record.node, |cx, query| {
        let has = |role: &str| standing::roles_of(cx, &query.caller).is_ok_and(|held| held.has(role));
        role.as_deref().is_none_or(has) && new.applies(query, &super::nodes(query)[0])
    })?;
    let mut row = RulesRow::of(cx, &record.node)?;
    match row.rules.iter().position(|old| old.identity() == new.identity()) {
        Some(place) => row.rules[place] = new,
        None if row.rules.len() < cx.limits.rules_max => row.rules.push(new),
        None => {
            return Err(StanzaError::resource_constraint()
                .with_text(format!("a thing has {} rules at most", cx.limits.rules_max)));
        }
    }
    cx.store(node_key(&record.node), &row)?;
    notices::clear_cache(cx)?;
    if rule.action == Action::Befriend {
        if let Scope::Caller(caller) = rule.scope {
            callers.insert(caller);
        }
        recommend(cx, &callers, if rule.allow { "friend" } else { "unfriend" })?;
    }
    Ok(Reply::Done)
}

/// An owner's `<getRules/>`. Clients that know rules for roles and `<standing/>` ask for `all`. The thing itself may ask
/// for that too, and gets only the latter.
pub(crate) fn list(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let wants_all = iot::flag(&request.payload, "all")? == Some(true);
    let row = match named_record(cx, request) {
        Err(_) if wants_all && request.sender == cx.home => RulesRow::default(),
        record => RulesRow::of(cx, &record?.node)?,
    };
    let rules = row.rules.iter().filter_map(|rule| rule.to_rule(&cx.home));
    let rules = rules.filter(|rule| wants_all || rule.role.is_none());
    let rules = rules.map(|rule| rule.to_element(request.generation));
    let standing = if wants_all { standing::listed(cx)? } else { Vec::new() };
    Ok(Reply::With(
        request.element("rules").with_children(rules.chain(standing)),
    ))
}

/// An owner's `<deleteRule/>`. Its child is a rule, whose node, action and callers name the one that goes.
pub(crate) fn delete(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let child = request.payload.children().next();
    let like = StoredRule::new(&AnyRule::parse(
        child.ok_or_else(|| iot::malformed("<deleteRule/> has a rule"))?,
    )?);
    let record = RecordRow::owned_by(RecordRow::governing(cx, &like.node)?, &request.sender)?;
    let mut row = RulesRow::of(cx, &record.node)?;
    let is_it = |it: &mut StoredRule| {
        (&it.node, it.action, it.scope, &it.subject) == (&like.node, like.action, like.scope, &like.subject)
    };
    if row.rules.extract_if(.., is_it).count() == 0 {
        return Err(StanzaError::item_not_found().with_text("the owner has set no such rule"));
    }
    cx.store(node_key(&record.node), &row)?;
    notices::clear_cache(cx).map(|()| Reply::Done)
}

/// An owner's `<clearCache/>` or `<deleteRules/>`.
pub(crate) fn reset(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let record = named_record(cx, request)?;
    reset_each(cx, request, &cx.key::<RecordRow>(node_key(&record.node))).map(|()| Reply::Done)
}

/// The same for one record of the sender's; without attributes the request is for all of them.
pub(crate) fn reset_each(cx: &mut Evaluation<'_>, request: &Request, key: &Key) -> Result<()> {
    let record = RecordRow::owned_by(cx.get(key)?, &request.sender)?;
    match request.payload.name() {
        "deleteRules" => delete_all(cx, &record.node),
        _ => notices::clear_cache(cx),
    }
}

/// Deletes the rules and questions of a record.
pub(crate) fn delete_all(cx: &mut Evaluation<'_>, record: &NodeRef) -> Result<()> {
    cx.delete::<RulesRow>(&cx.key::<RulesRow>(node_key(record)))?;
    questions::close(cx, record, |_, _| true)?;
    notices::clear_cache(cx)
}

fn named_record(cx: &Evaluation<'_>, request: &Request) -> Result<RecordRow> {
    RecordRow::owned_by(RecordRow::of(cx, &NodeRef::of(&request.payload))?, &request.sender)
}

/// XEP-0324 §3.2.3, §3.2.4: only to a device that asks for decisions.
fn recommend(cx: &mut Evaluation<'_>, callers: &BTreeSet<BareJid>, advice: &'static str) -> Result<()> {
    if let Some(generation) = cx.device()?.asks_in.map(stored_generation) {
        for caller in callers {
            let advice = generation.element(Interface::Decisions, advice);
            cx.tell(cx.home.clone(), &advice.with_attr("jid", caller.as_str()));
        }
    }
    Ok(())
}
