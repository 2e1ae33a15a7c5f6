//! Translation of the roles of dynamic security into access rules.
//!
//! The plugin takes the first entry that matches. So each entry that allows becomes a grant, with the denials before it
//! as its exceptions. A client reads a topic if it may both subscribe to it and receive it.

use std::collections::{BTreeMap, BTreeSet};

use heronry_broker::policy::literal;

use super::{ACCOUNT, ANONYMOUS, Members, Rule, Who, filters, is_plain, with_placeholder};
use crate::migrate::{
    acl::{Access, Entry, overlap},
    dynamic::{AclType, DynamicSecurity, Role},
    report::Omissions,
};

/// What a default that allows stands for, beside the topics with a leading `$` that the roles name.
const EVERYTHING: [&str; 2] = ["#", "$SYS/#"];

/// A filter that is allowed, and the filters that are denied before it.
type Grant = (String, Vec<String>);

/// The rules for the clients of the file. Those whose rights differ only in their own names share them.
pub(super) fn rules(file: &DynamicSecurity, members: &Members<'_>, omissions: &mut Omissions) -> Vec<Rule> {
    let named = members.own.iter().filter_map(|(who, user)| {
        let client = file.clients.get(&user.name).filter(|client| !client.disabled)?;
        Some((who.as_str(), Some(user.name.as_str()), Some(client)))
    });
    let (mut rules, mut shared, mut unclear) = (Vec::<Rule>::new(), BTreeMap::new(), BTreeSet::new());
    for (who, name, client) in named.chain(members.has_anonymous.then_some((ANONYMOUS, None, None))) {
        let roles = file.roles_of(client);
        let id = client.and_then(|client| client.clientid.as_deref());
        let spell = |access, patterns: &[String]| {
            let entries = patterns.iter().filter_map(|pattern| {
                let (place, filter) = (file.place.clone(), template(pattern, name, id, access)?);
                Some(Entry { place, access, filter })
            });
            let general = |filter: &str| name.map_or_else(|| filter.to_owned(), |name| with_placeholder(filter, name));
            filters(&Vec::from_iter(entries), general)
                .remove(&access)
                .unwrap_or_default()
        };
        for ((access, denied), allowed) in rights(file, &roles, &mut unclear) {
            let (topics, except_topics) = (spell(access, &allowed), spell(Access::Deny, &denied));
            let index = *shared
                .entry((access, topics.clone(), except_topics.clone()))
                .or_insert(rules.len());
            match rules.get_mut(index) {
                Some(rule) => rule.who.names.push(who.to_owned()),
                None => {
                    let names = Vec::from_iter(roles.iter().map(|role| &role.rolename));
                    let comment = format!("Dynamic security: the first of these had the roles {names:?}.");
                    rules.push(Rule {
                        except_topics,
                        ..Rule::new(&comment, Who::of([who]), access, topics)
                    });
                }
            }
        }
    }
    unclear.into_iter().for_each(|what| omissions.at(&file.place, what));
    rules
}

/// The filters that these roles allow, by access and exceptions.
fn rights(
    file: &DynamicSecurity,
    roles: &[&Role],
    unclear: &mut BTreeSet<String>,
) -> BTreeMap<(Access, Vec<String>), Vec<String>> {
    let mut rights = BTreeMap::<_, Vec<_>>::new();
    let mut add = |access, (filter, mut denied): Grant| {
        denied.retain(|denial| overlap(denial, &filter));
        rights.entry((access, denied)).or_default().push(filter);
    };
    for grant in grants(roles, &[AclType::PublishClientSend], file.defaults.publish_client_send) {
        add(Access::Write, grant);
    }
    let received = grants(
        roles,
        &[AclType::PublishClientReceive],
        file.defaults.publish_client_receive,
    );
    let subscribing = [AclType::SubscribeLiteral, AclType::SubscribePattern];
    for (subscribed, refused) in grants(roles, &subscribing, file.defaults.subscribe) {
        for (filter, withheld) in received.iter().filter(|(filter, _)| meet(filter, &subscribed)) {
            match intersection(&subscribed, filter) {
                Some(both) => add(Access::Read, (both, [&refused[..], withheld].concat())),
                None => drop(unclear.insert(format!("no rule allows what {subscribed} and {filter} have in common"))),
            }
        }
    }
    rights
}

fn grants(roles: &[&Role], types: &[AclType], is_default_allowed: bool) -> Vec<Grant> {
    let (mut grants, mut denied, mut refused_filters, mut has_wildcards) = (Vec::new(), Vec::new(), Vec::new(), true);
    for role in roles {
        has_wildcards &= role.allowwildcardsubs != Some(false);
        for acl in role.acls.iter().filter(|acl| types.contains(&acl.acltype)) {
            let is_one_filter = acl.acltype == AclType::SubscribeLiteral && acl.topic.contains(['+', '#']);
            match acl.allow {
                true if is_one_filter && (!has_wildcards || refused_filters.contains(&&acl.topic)) => {}
                // The plugin puts no names into a literal.
                true if acl.acltype == AclType::SubscribeLiteral && acl.topic.split('/').any(is_placeholder) => {}
                true => grants.push((acl.topic.clone(), denied.clone())),
                // Each of its topics can still be named.
                false if is_one_filter => refused_filters.push(&acl.topic),
                false => denied.push(acl.topic.clone()),
            }
        }
    }
    if is_default_allowed {
        let levels = roles
            .iter()
            .flat_map(|role| &role.acls)
            .filter_map(|acl| acl.topic.split('/').next());
        let named = levels
            .filter(|level| level.starts_with('$'))
            .map(|level| format!("{level}/#"));
        let all = BTreeSet::from_iter(named.chain(EVERYTHING.map(str::to_owned)));
        grants.extend(all.into_iter().map(|filter| (filter, denied.clone())));
    }
    grants.retain(|(filter, _)| !filter.starts_with("$CONTROL"));
    grants
}

fn is_placeholder(level: &str) -> bool {
    matches!(level, "%u" | "%c")
}

/// Whether two filters may match one topic. No wildcard matches a leading `$` (MQTT 5 §4.7.2).
fn meet(one: &str, other: &str) -> bool {
    one.starts_with('$') == other.starts_with('$') && overlap(one, other)
}

/// The filter for the topics that two overlapping ones match; `None` if that depends on a client's name.
fn intersection(one: &str, other: &str) -> Option<String> {
    let (mut one, mut other, mut both) = (one.split('/'), other.split('/'), Vec::new());
    loop {
        match (one.next(), other.next()) {
            (Some("#"), level) | (level, Some("#")) | (level @ None, None) => {
                both.extend(level.into_iter().chain(one).chain(other));
                return Some(both.join("/"));
            }
            (Some("+"), Some(level)) | (Some(level), Some("+")) => both.push(level),
            (Some(a), Some(b)) if a == b => both.push(a),
            _ => return None,
        }
    }
}

/// A pattern as a template for a client; `None` if it matches nothing. `id` is its identifier, if that is fixed.
fn template(pattern: &str, name: Option<&str>, id: Option<&str>, access: Access) -> Option<String> {
    let levels = pattern.split('/').map(|level| match (level, id) {
        ("%c", None) => Some("${client}".to_owned()),
        ("%u" | "%c", _) => match if level == "%u" { name? } else { id? } {
            own if Some(own) == name && is_plain(own) => Some(ACCOUNT.to_owned()),
            own if own.contains(['+', '#']) => (access == Access::Deny).then(|| "+".to_owned()),
            own => Some(literal(own)),
        },
        _ => Some(literal(level)),
    });
    Some(levels.collect::<Option<Vec<_>>>()?.join("/"))
}
