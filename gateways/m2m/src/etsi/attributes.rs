//! Attributes in requests.

use std::time::{Duration, SystemTime};

use heronry_gateway::Payload;
use heronry_xmpp::{xep::date_time::parse_date_time, xml::Element};

use super::{
    address::reference,
    elements::{FLAGS, MEMBER_TYPES, NS, child, decode, id},
};
use crate::{
    Result,
    http::number,
    invalid, parse_xml,
    tree::{Attributes, EVERYONE, Kind, MEMBERS_MAX, Rule, Tree},
};

/// Later times cannot be written with four digits.
const YEAR_10000_MICROS: u64 = 253_402_300_800_000_000;

/// Sets the attributes that are given, and keeps the others.
pub(super) async fn apply(tree: &Tree, kind: Kind, given: &Element, mut to: Attributes) -> Result<Attributes> {
    use Kind::{Application, Container, Group, Policy, Subscription};
    let mut seen = Vec::new();
    for attribute in given.children() {
        let (name, text) = (attribute.name(), attribute.text());
        let text = text.trim();
        match (kind, name) {
            _ if seen.contains(&name) => return Err(invalid(format!("`{name}` is repeated"))),
            (_, "expirationTime") => to.expires = Some(parse_time(text)?),
            (Application | Container | Group | Policy, "searchStrings") => to.labels = texts(attribute),
            (Application | Container | Group, "accessRightID") if text.is_empty() => to.policies.clear(),
            (Application | Container | Group, "accessRightID") => to.policies = vec![reference(tree, text).await?.path],
            (Application, "aPoC") | (Subscription, "contact") => to.urls = vec![text.to_owned()],
            (Container, "maxNrOfInstances") | (Group, "maxNrOfMembers") => to.count_max = Some(number(name, text)?),
            (Container, "maxInstanceAge") => to.age_seconds_max = Some(number(name, text)?),
            // The response shows that these have not been adopted.
            (Container, "maxByteSize") | (Subscription, "delayTolerance") | (Application, "aPoCPaths") => {}
            (Group, "memberType") => to.only = Some(word(&MEMBER_TYPES, text)?),
            (Group, "members") => to.members = members(tree, texts(attribute)).await?,
            (Policy, "permissions") => to.rules = rules(attribute)?,
            (Policy, "selfPermissions") => to.self_rules = rules(attribute)?,
            (Subscription, "minimalTimeBetweenNotifications") => to.interval_millis = Some(number(name, text)?),
            (Subscription, "filterCriteria") if texts(attribute) == ["content"] => to.brief = true,
            _ => {
                return Err(invalid(format!(
                    "`{name}` is read-only or not supported for this resource type"
                )));
            }
        }
        seen.push(name);
    }
    Ok(to)
}

/// The ID and the content of a `contentInstance`. Any other body is content itself.
pub(super) fn instance(body: Payload) -> Result<(Option<String>, Payload)> {
    match parse_xml(&body.bytes) {
        Ok(root) if root.is("contentInstance", NS) => {
            Ok((id(&root).map(str::to_owned), decode(mandatory(&root, "content")?)?))
        }
        _ => Ok((None, body)),
    }
}

pub(super) fn mandatory<'a>(parent: &'a Element, name: &str) -> Result<&'a Element> {
    child(parent, name).ok_or_else(|| invalid(format!("`{name}` is mandatory")))
}

async fn members(tree: &Tree, uris: Vec<String>) -> Result<Vec<String>> {
    if uris.len() > MEMBERS_MAX as usize {
        return Err(invalid(format!("a group has at most {MEMBERS_MAX} members")));
    }
    let mut paths = Vec::new();
    for uri in uris {
        paths.push(reference(tree, &uri).await?.path);
    }
    Ok(paths)
}

fn rules(permissions: &Element) -> Result<Vec<Rule>> {
    permissions.children().map(rule).collect()
}

fn rule(permission: &Element) -> Result<Rule> {
    let (mut holders, mut rights) = (Vec::new(), 0);
    for flag in texts(mandatory(permission, "permissionFlags")?) {
        rights |= word(&FLAGS, &flag)? as u8;
    }
    for list in mandatory(permission, "permissionHolders")?.children() {
        match list.name() {
            "all" => holders.push(EVERYONE.to_owned()),
            "holderRefs" => holders.extend(texts(list)),
            _ if list.children().next().is_none() => {}
            _ => return Err(invalid("holders are `all`, or accounts in `holderRefs`")),
        }
    }
    Ok(Rule::new(holders, rights))
}

fn texts(list: &Element) -> Vec<String> {
    list.children().map(|item| item.text().trim().to_owned()).collect()
}

fn word<T: Copy>(words: &[(&str, T)], text: &str) -> Result<T> {
    let known = words.iter().find(|(word, _)| *word == text);
    known
        .map(|(_, value)| *value)
        .ok_or_else(|| invalid(format!("`{text}` is not supported")))
}

fn parse_time(text: &str) -> Result<SystemTime> {
    let micros = parse_date_time(text).filter(|micros| *micros < YEAR_10000_MICROS);
    let micros = micros.ok_or_else(|| invalid("a time looks like 2030-01-31T23:59:59Z"))?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_micros(micros))
}
