//! Rules of an owner and questions to it, in JSON.

use heronry_client::{
    jid::BareJid,
    things::{Action, AnyRule, NodeRef, Question, Rule, Scope, Selection, Standing},
};
use heronry_xmpp::xep::iot::{FieldTypes, TokenKind};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{address, check, invalid, parse};
use crate::{Error, Session};

/// By [`Action`].
const ACTIONS: [&str; 3] = ["befriend", "read", "control"];

/// What `who` begins with, by [`TokenKind`]. No account has a colon in its name.
const TOKENS: [&str; 3] = ["user:", "device:", "service:"];

const TYPES: [(&str, FieldTypes); 6] = [
    ("momentary", FieldTypes::MOMENTARY),
    ("peak", FieldTypes::PEAK),
    ("status", FieldTypes::STATUS),
    ("computed", FieldTypes::COMPUTED),
    ("identity", FieldTypes::IDENTITY),
    ("historical", FieldTypes::HISTORICAL),
];

/// An unknown member is an error: a misspelt restriction must not allow more than was meant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members {
    action: String,
    who: String,
    allow: bool,
    names: Option<Vec<String>>,
    types: Option<Vec<String>>,
}

pub(super) fn rule(session: &Session, thing: BareJid, node: NodeRef, body: &[u8]) -> Result<AnyRule, Error> {
    let members: Members = parse(body)?;
    let action = Action::ALL
        .into_iter()
        .find(|action| ACTIONS[*action as usize] == members.action)
        .ok_or_else(|| invalid("`action` is read, control or befriend"))?;
    if [&members.names, &members.types]
        .into_iter()
        .flatten()
        .any(Vec::is_empty)
    {
        return Err(invalid("`names` and `types` must not be empty; leave them out for all"));
    }
    let mut partial = Selection {
        names: members.names.unwrap_or_default(),
        ..Selection::default()
    };
    for name in members.types.unwrap_or_default() {
        let known = TYPES.iter().find(|(known, _)| *known == name);
        let (_, types) = known.ok_or_else(|| invalid(format!("`{name}` is no type of fields")))?;
        partial.types = partial.types.or(*types);
    }
    check(&partial.names).and_then(|()| check(&[&members.who]))?;
    let role = members.who.strip_prefix("role:").map(str::to_owned);
    let scope = if role.is_some() {
        Scope::All
    } else {
        scope(session, &members.who)?
    };
    let rule = Rule {
        node,
        partial: Some(partial).filter(|partial| *partial != Selection::default()),
        ..Rule::new(thing, action, scope, members.allow)
    };
    Ok(AnyRule { rule, role })
}

pub(super) fn of_rule(AnyRule { rule, role }: &AnyRule) -> Json {
    let who = match &rule.scope {
        Scope::Caller(caller) => caller.to_string(),
        Scope::Token(kind, token) => format!("{}{token}", TOKENS[*kind as usize]),
        Scope::Domain(of) => format!("*@{}", of.domain()),
        Scope::All => role
            .as_ref()
            .map_or_else(|| "*".to_owned(), |role| format!("role:{role}")),
    };
    let action = ACTIONS[rule.action as usize];
    let mut json = json!({"node": rule.node.id, "action": action, "who": who, "allow": rule.allow});
    let Selection { names, types, .. } = rule.partial.clone().unwrap_or_default();
    if !names.is_empty() {
        json["names"] = names.into();
    }
    if !types.is_empty() {
        let allowed = TYPES.iter().filter(|(_, known)| !types.and(*known).is_empty());
        json["types"] = allowed.map(|(name, _)| *name).collect();
    }
    json
}

pub(super) fn of_standing(standing: &Standing) -> Json {
    let who = |who: &String| {
        if who.contains(['@', ':']) {
            who.clone()
        } else {
            format!("*@{who}")
        }
    };
    json!({
        "action": ACTIONS[standing.action as usize],
        "who": who(&standing.who),
        "except_who": standing.except_who.iter().map(who).collect::<Vec<_>>(),
        "allow": standing.allow,
        "despite_owner": standing.despite_owner,
    })
}

pub(super) fn of_question(question: &Question) -> Json {
    let query = &question.query;
    json!({
        "jid": question.thing.as_str(),
        "node": query.selection.nodes.first().map_or("", |node| node.id.as_str()),
        "action": ACTIONS[query.action as usize],
        "who": query.caller.as_str(),
        "names": query.selection.names,
    })
}

fn scope(session: &Session, who: &str) -> Result<Scope, Error> {
    let token = |kind: TokenKind| Some(Scope::Token(kind, who.strip_prefix(TOKENS[kind as usize])?.to_owned()));
    Ok(match TokenKind::ALL.into_iter().find_map(token) {
        Some(scope) => scope,
        None if who == "*" => Scope::All,
        None if who.starts_with("*@") => Scope::Domain(address(session, who)?.to_bare().to_domain()),
        None => Scope::Caller(address(session, who)?.to_bare()),
    })
}
