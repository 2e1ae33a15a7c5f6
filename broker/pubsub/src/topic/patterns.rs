//! Patterns: the route of all clients in a shard that subscribe below their own names
//! (`docs/decisions/0055-routes-of-fleets.md`).
//!
//! The pattern of `cmd/pump7/#` is `cmd/+/#` with the note that its second level names the subscriber. A name tells its
//! shard, so a message goes to that shard alone.
//!
//! A pattern is written as the qualified filter, a zero byte, the number of the level, a blank, and the *scope* of the name:
//! the domain of an account, or the account of a client.

use std::collections::BTreeSet;

use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::topic_index::{Index, is_private, is_system, is_wild, unqualified};
use heronry_xmpp::jid;

/// What stands between a pattern and its shard in the key of a route.
const SEPARATOR: char = '\u{1}';

/// Patterns in a cluster. Beyond: filters get routes of their own, or a [shape](super::shapes).
const PATTERNS_MAX: usize = 4096;

/// The shards with subscribers of each pattern, each with the number of shards when its route was made; and the number of
/// patterns.
#[derive(Debug, Default)]
pub(super) struct Patterns(pub(super) Index<BTreeSet<(ShardId, u16)>>, usize);

/// The pattern that leads the messages of a client's qualified filter to this shard, if there is one. The filter has a
/// wildcard, and a literal level besides the name: otherwise the pattern would match every topic.
pub fn pattern_of(filter: &str, client: &str, here: ShardId, map: &ShardMap) -> Option<String> {
    if !is_wild(filter) || is_private(unqualified(filter)) || is_system(unqualified(filter)) {
        return None;
    }
    let (account, levels) = (account_of(client), || filter.split('/').enumerate().skip(1));
    let ((local, domain), resource) = (account.split_once('@')?, client.get(account.len() + 1..)?);
    // §4.7.2: `+` does not match a first level that begins with `$`.
    let literals = || levels().filter(|(_, level)| !matches!(*level, "+" | "#"));
    let names = || literals().filter(|(at, level)| *at > 1 || !level.starts_with('$'));
    let is_here = |address: &str| map.shard_of(jid::slot(address)) == here;
    let of_account = names().find(|(_, level)| level.eq_ignore_ascii_case(local) && is_here(account));
    let (position, scope) = match of_account {
        Some((position, _)) => (position, domain),
        None => (
            names().find(|(_, level)| *level == resource && is_here(client))?.0,
            account,
        ),
    };
    literals().nth(1)?;
    let generalized = (filter.split('/').enumerate()).map(|(at, level)| if at == position { "+" } else { level });
    Some(format!("{}\0{position} {scope}", Vec::from_iter(generalized).join("/")))
}

/// The key of a pattern's route to a shard, which has this [label](route_owner).
pub fn pattern_key(pattern: &str, owner: &str) -> String {
    format!("{pattern}{SEPARATOR}{owner}")
}

/// The pattern in the key of a route, if that is a pattern's.
pub fn pattern_in(key: &str) -> Option<&str> {
    let (pattern, owner) = key.rsplit_once(SEPARATOR)?;
    (pattern.contains('\0') && !owner.contains('\0')).then_some(pattern)
}

/// The name of a shard in the keys of its routes. An inherited route leads to other shards too, so a route from after a split
/// must neither replace nor remove it.
pub fn route_owner(shard: ShardId, map: &ShardMap) -> String {
    match map.after_split() {
        0 => shard.0.to_string(),
        shards => format!("{}/{shards}", shard.0),
    }
}

impl Patterns {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds or removes a route. `None`: the key is not that of a pattern.
    pub(super) fn set(&mut self, key: &str, exists: bool) -> Option<()> {
        let pattern = pattern_in(key)?;
        let owner = &key[pattern.len() + SEPARATOR.len_utf8()..];
        let (shard, then) = owner.split_once('/').unwrap_or((owner, "0"));
        let route = (ShardId(shard.parse().ok()?), then.parse().ok()?);
        let mut routes = self.0.get_mut(pattern).map(std::mem::take).unwrap_or_default();
        self.1 -= usize::from(!routes.is_empty());
        match exists {
            true => routes.insert(route),
            false => routes.remove(&route),
        };
        self.1 += usize::from(!routes.is_empty());
        self.0.set(pattern, Some(routes).filter(|routes| !routes.is_empty()));
        Some(())
    }

    /// Whether a shard has announced a pattern since the last split.
    pub(super) fn contains(&self, pattern: &str, shard: ShardId, map: &ShardMap) -> bool {
        self.0
            .get(pattern)
            .is_some_and(|routes| routes.contains(&(shard, map.after_split())))
    }

    pub(super) fn keys_from(&self, from: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.0.wild_keys_from(from)
    }

    /// Whether a pattern is new and one too many. It also is if it is for the clients of an account, and other accounts have one
    /// with its filter. Each would send a message to a further shard, so the first account keeps the filter.
    pub(super) fn is_taken(&self, pattern: &str) -> bool {
        let (filter, naming) = pattern.split_once('\0').unwrap_or_default();
        let has_rival = || naming.contains('@') && self.0.owners_of(filter).any(|it| it.contains('@'));
        self.0.get(pattern).is_none() && (self.1 >= PATTERNS_MAX || has_rival())
    }

    /// Adds the shards in which a topic may have a subscriber. `may_be_inherited`: some routes are from before a split.
    #[inline]
    pub(super) fn add_shards(&self, shards: &mut Vec<ShardId>, topic: &str, map: &ShardMap, may_be_inherited: bool) {
        if self.is_empty() {
            return;
        }
        for (pattern, routes) in self.0.matching(topic) {
            let Some(named) = address_in(topic, pattern).map(|address| map.shard_of(jid::slot(&address))) else {
                continue;
            };
            if routes.contains(&(named, map.after_split())) {
                shards.push(named);
            }
            // A session in the slot of its account may have parted from the slot of its own name.
            for (shard, then) in routes.iter().take_while(|_| may_be_inherited) {
                if *then != map.after_split() && map.successors(*shard, *then).any(|it| it == named) {
                    shards.extend(map.successors(*shard, *then));
                }
            }
        }
    }
}

/// The account or the client that a topic names by a pattern.
fn address_in(topic: &str, pattern: &str) -> Option<String> {
    let (position, scope) = pattern.split_once('\0')?.1.split_once(' ')?;
    let name = topic.split('/').nth(position.parse().ok()?)?;
    Some(match scope.contains('@') {
        true => [scope, "/", name].concat(),
        false => [&name.to_ascii_lowercase(), "@", scope].concat(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(filter: &str, client: &str) -> Option<String> {
        let pattern = pattern_of(&format!("s/{filter}"), client, ShardId(0), &ShardMap::even(1))?;
        Some(pattern.replace('\0', " "))
    }

    #[test]
    fn a_level_that_names_the_account_or_else_the_client_is_left_open() {
        for (filter, client, expected) in [
            ("c/pump7/#", "pump7@d/x", "s/c/+/# 2 d"),
            ("PUMP7/+/set", "pump7@d/x", "s/+/+/set 1 d"),
            ("x/pump7/#", "pump7@d/x", "s/x/+/# 2 d"),
            ("$aws/things/X/#", "fleet@d/X", "s/$aws/things/+/# 3 fleet@d"),
        ] {
            assert_eq!(pattern(filter, client).as_deref(), Some(expected));
        }
    }

    #[test]
    fn no_pattern_matches_less_than_its_filter_or_every_topic() {
        for (filter, client) in [
            ("c/pump7/state", "pump7@d/x"),
            ("c/pump8/#", "pump7@d/x"),
            ("c/x/#", "pump7@d/X"),
            ("pump7/#", "pump7@d/x"),
            ("+/pump7/+", "pump7@d/x"),
            ("c/d/#", "pump7@d/#"),
            ("$x/c/#", "pump7@d/$x"),
            ("$SYS/pump7/#", "pump7@d/x"),
            ("$xmpp/pump7/#", "pump7@d/x"),
        ] {
            assert_eq!(pattern(filter, client), None, "{filter}");
        }
    }
}
