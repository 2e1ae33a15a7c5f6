//! Topics that contracts grant: each shard has a copy, which counts where no rule allows or denies a read
//! (`docs/decisions/0049-trust.md`).
//!
//! A grant passes on what the rules give its grantor at that moment, so it is never more than that.

use prost::Message;

use super::trie::Edge;
use super::{Action, Kept, Owners, Rules, Subject, Verdict};
use crate::link::trust::{Change, TopicsChange};
use crate::rows::{EvaluationRows, decode, read_row};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_mqtt::topic;
use heronry_rows::{Key, Value};
use heronry_xmpp::stanza::StanzaError;

/// The first levels of a filter that are in the key of its row, at most.
const LEVELS_MAX: usize = 31;

/// The grants to one account whose filters have the same [stem](stem_of). The provider bounds their number.
#[derive(Clone, PartialEq, Message)]
struct GrantsRow {
    #[prost(message, repeated, tag = "1")]
    grants: Vec<TopicGrant>,
}

#[derive(Clone, PartialEq, Message)]
struct TopicGrant {
    #[prost(string, tag = "1")]
    contract: String,
    #[prost(string, tag = "2")]
    grantor: String,
    #[prost(string, tag = "3")]
    filter: String,
}

/// The lengths of stems that rows may have, so that a decision reads no others.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct GrantedLevels {
    /// Bit `n` is for stems of `n` levels. 0: there is no grant.
    #[prost(uint32, tag = "1")]
    pub(crate) bits: u32,
}

impl GrantedLevels {
    /// The key of its row, which sorts before the grants.
    pub(crate) fn key(slot: OwnSlot) -> Key {
        shard_key(Table::TopicGrant, slot, &[])
    }
}

/// The accounts that give the grants in a row.
pub(crate) fn grantors_in(row: Value) -> Result<Vec<String>, StanzaError> {
    let row: GrantsRow = decode(row)?;
    Ok(row.grants.into_iter().map(|grant| grant.grantor).collect())
}

/// The levels of a filter before its first wildcard.
pub fn stem_of(filter: &str) -> impl Iterator<Item = &str> {
    filter
        .split('/')
        .take_while(|level| !matches!(*level, "+" | "#"))
        .take(LEVELS_MAX)
}

fn key<'l>(slot: OwnSlot, grantee: &str, domain: &str, stem: impl Iterator<Item = &'l str>) -> Key {
    let mut rest = Vec::with_capacity(128);
    for part in [grantee, domain] {
        rest.extend_from_slice(part.as_bytes());
        rest.push(0);
    }
    for level in stem {
        rest.extend_from_slice(level.as_bytes());
        rest.push(b'/');
    }
    shard_key(Table::TopicGrant, slot, &rest)
}

impl TopicsChange {
    /// Changes a shard's copy, and returns the levels that it has then.
    ///
    /// # Errors
    /// A row cannot be read.
    pub(crate) fn apply(&self, rows: &mut EvaluationRows<'_>, slot: OwnSlot) -> Result<GrantedLevels, StanzaError> {
        let (domain, levels_key) = (Subject::at(&self.grantor, None).domain(), GrantedLevels::key(slot));
        let mut levels: GrantedLevels = rows.read(&levels_key)?.unwrap_or_default();
        match (self.filters.is_empty(), self.change()) {
            (true, Change::Take) => rows.delete(Kept::Contract.key(slot, &self.contract)),
            (true, _) => rows.put(Kept::Contract.key(slot, &self.contract), &()),
            (false, _) => {}
        }
        for filter in &self.filters {
            let key = key(slot, &self.grantee, domain, stem_of(filter));
            let mut row: GrantsRow = rows.read(&key)?.unwrap_or_default();
            let grant = TopicGrant {
                contract: self.contract.clone(),
                grantor: self.grantor.clone(),
                filter: filter.clone(),
            };
            row.grants.retain(|other| *other != grant);
            if self.change() != Change::Take {
                row.grants.push(grant);
                levels.bits |= 1 << stem_of(filter).count();
            }
            match row.grants.is_empty() {
                true => rows.delete(key),
                false => rows.put(key, &row),
            }
        }
        if rows.page::<GrantsRow>(&levels_key, &[], 1)?.is_empty() {
            rows.delete(levels_key);
            return Ok(GrantedLevels::default());
        }
        rows.put(levels_key, &levels);
        Ok(levels)
    }
}

impl Rules {
    /// The verdict by contracts about reading a topic that no rule mentions for the subject. Its line is that of the rule
    /// which lets the grantor read. With `is_filter`, a grant that may overlap is enough, as each delivery is checked.
    pub(super) fn granted(&self, subject: &Subject<'_>, levels: u32, name: &str, is_filter: bool) -> Option<Verdict> {
        let owners = subject.owners?;
        let key_at = |count| key(owners.slot, subject.account, &self.domain, name.split('/').take(count));
        let has_wildcards = is_filter && name.contains(['+', '#']);
        let length = if has_wildcards {
            stem_of(name).count()
        } else {
            name.split('/').count().min(LEVELS_MAX)
        };
        for count in (0..=length).filter(|count| levels & 1 << count != 0) {
            let row: GrantsRow = read_row(owners.rows, &key_at(count)).ok()?.unwrap_or_default();
            for grant in &row.grants {
                let verdict = match has_wildcards {
                    true => overlap(&grant.filter, name).then_some(Verdict::Ungoverned),
                    false if topic::matches(&grant.filter, name) => self.passes_on(&grant.grantor, name, owners),
                    false => None,
                };
                if verdict.is_some() {
                    grant.explain(subject, owners);
                    return verdict;
                }
            }
        }
        // Grants with longer stems.
        let below = has_wildcards.then(|| key_at(length))?;
        let first = owners.rows.scan(&below, &[&below[..], &[0]].concat(), 1).ok()?;
        (!first.is_empty()).then_some(Verdict::Ungoverned)
    }

    /// Whether an account may grant any topic of a filter.
    pub fn may_grant(&self, grantor: &str, filter: &str, owners: &Owners<'_>) -> bool {
        match filter.contains(['+', '#']) {
            true => self
                .decide_filter(&Subject::at(grantor, None).among(owners), filter)
                .permits(),
            false => self.passes_on(grantor, filter, owners).is_some(),
        }
    }

    /// The verdict for a grantor, if it allows the topic without a contract, and whatever roles that account has. Only its
    /// own shard knows them.
    fn passes_on(&self, grantor: &str, topic: &str, owners: &Owners<'_>) -> Option<Verdict> {
        let (action, topic) = (Action::Subscribe as usize, topic.as_bytes());
        let owners = &Owners {
            has_contracts: false,
            ..*owners
        };
        let party = self.party(&Subject::at(grantor, None).among(owners));
        let rule = self.rule_for(self.allowing[action], &party, topic)?;
        let excepts_a_role = rule.exceptions.is_some_and(|root| self.trie.has_edge(root, Edge::Role));
        let mut roles = self
            .trie
            .children(self.denying[action])
            .filter(|(_, edge, _)| *edge == Edge::Role);
        let at_end = |mark| self.entry_for(mark, &party, Some(topic));
        let is_denied = roles.any(|(filters, ..)| self.trie.find(filters, topic, &party, &at_end).is_some())
            || self.rule_for(self.denying[action], &party, topic).is_some();
        (!excepts_a_role && !is_denied).then_some(Verdict::Allowed(rule.line))
    }
}

impl TopicGrant {
    fn explain(&self, subject: &Subject<'_>, owners: &Owners<'_>) {
        let Self {
            contract,
            grantor,
            filter,
        } = self;
        if let Some(finding) = owners.finding {
            let grantee = subject.account;
            finding.replace(format!(
                "{grantor} may read it, and grants `{filter}` to {grantee} by the contract {contract}"
            ));
        }
    }
}

/// Whether a topic may match both filters.
fn overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('/'), other.split('/'));
    loop {
        match (one.next(), other.next()) {
            (None, None) | (Some("#"), _) | (_, Some("#")) => return true,
            (Some(left), Some(right)) if left == right || left == "+" || right == "+" => {}
            _ => return false,
        }
    }
}
