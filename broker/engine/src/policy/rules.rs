//! Access rules: whether a domain's `[[rule]]` entries let a subject do something (`docs/access/policy.md`).

use std::collections::BTreeSet;

use super::subject::{Party, is_usable};
use super::template::{Part, parts};
use super::things::Place;
use super::trie::{Edge, NodeId, Trie};
use super::{Action, PartyKind, PartyRow, RuleRow, Subject};
use crate::identity::{Identity, account_of};

/// The answer of a policy. Rules are named by their line in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Rules do not apply: there are none, or the question is about something that they leave alone.
    Ungoverned,
    /// This rule allows it, and none denies it.
    Allowed(u32),
    /// This rule denies it.
    Denied(u32),
    /// No rule allows this action, which is the one that was asked about or one that it includes.
    Unmatched(Action),
}

impl Verdict {
    /// Whether the subject may go on.
    pub const fn permits(self) -> bool {
        matches!(self, Self::Ungoverned | Self::Allowed(_))
    }
}

/// The rules of one domain, indexed.
#[derive(Debug)]
pub struct Rules {
    pub(super) domain: Box<str>,
    pub(super) trie: Trie,
    /// The roots of the rules that allow and of those that deny, by action.
    pub(super) allowing: [NodeId; Action::ALL.len()],
    pub(super) denying: [NodeId; Action::ALL.len()],
    /// Lists of the rules whose paths end at a node. Its mark is the place of the first, counted from 1.
    entries: Vec<Entry>,
    /// The most levels of any filter.
    pub(super) depth: usize,
    /// Whether an entry of `to` has a placeholder.
    has_recipient_templates: bool,
    /// Whether a rule about `subscribe` has `${client}` or a claim, by which the clients of one account differ.
    pub reads_by_client: bool,
    /// The identity under which a sender may send every message that it may send under any; `None` if there is no such.
    pub(crate) best_sender: Option<Identity>,
    /// Whether a rule has an entry with `thing:`, and where the filters of such rules have the thing, each once.
    pub(super) names_things: bool,
    pub(super) places: Vec<Place>,
}

/// A rule at the end of one of its paths.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) line: u32,
    /// The root of its `except_who` and `except_topics`.
    pub(super) exceptions: Option<NodeId>,
    next: u32,
}

impl Rules {
    /// Indexes the rules of a domain's policy; `None` if there are none.
    pub fn new(domain: &str, rows: &[RuleRow]) -> Option<Self> {
        rows.first()?;
        let mut trie = Trie::default();
        let [allowing, denying] = [(); 2].map(|()| Action::ALL.map(|_| trie.add_root()));
        let mut rules = Self {
            domain: domain.into(),
            trie,
            allowing,
            denying,
            entries: Vec::new(),
            depth: 0,
            has_recipient_templates: false,
            reads_by_client: rows.iter().any(reads_by_client),
            best_sender: best_sender(rows),
            names_things: rows.iter().any(RuleRow::names_things),
            places: Vec::new(),
        };
        for row in rows {
            rules.add(row);
        }
        let about_things = rows.iter().filter(|row| row.names_things());
        let filters = about_things.flat_map(|row| &row.topics);
        rules.places.extend(filters.filter_map(|filter| Place::of(filter)));
        rules.places.sort_unstable();
        rules.places.dedup();
        rules.trie.shrink();
        Some(rules)
    }

    /// Whether any rule allows or denies this action by name.
    pub fn name(&self, action: Action) -> bool {
        !self.trie.is_leaf(self.allowing[action as usize]) || !self.trie.is_leaf(self.denying[action as usize])
    }

    /// The verdict about a topic as clients write it, or about a message to a bare JID that has no roles. `+` and `#`
    /// are characters like any other here, as they may be in the name of a pubsub node.
    pub fn decide(&self, subject: &Subject<'_>, action: Action, name: &str) -> Verdict {
        if action == Action::Message {
            return self.decide_message(subject, &Subject::at(name, None));
        }
        let (party, topic) = (self.party(subject), name.as_bytes());
        if action != Action::Retain {
            return self.decide_topic(&party, action, topic);
        }
        let publishing = self.decide_topic(&party, Action::Publish, topic);
        if !publishing.permits() {
            return publishing;
        }
        match self.decide_topic(&party, action, topic) {
            Verdict::Unmatched(_) if self.trie.is_leaf(self.allowing[action as usize]) => publishing,
            retaining => retaining,
        }
    }

    /// The verdict about a 1:1 message. The recipient's identity matters only to `role:` in `to`.
    pub fn decide_message(&self, from: &Subject<'_>, to: &Subject<'_>) -> Verdict {
        self.decide_between(Action::Message, from, to)
    }

    /// The verdict about an action that [has a recipient](Action::has_recipient).
    pub(super) fn decide_between(&self, action: Action, from: &Subject<'_>, to: &Subject<'_>) -> Verdict {
        if !self.name(action) {
            return Verdict::Ungoverned;
        }
        let (sender, recipient) = (self.party(from), self.party(to));
        let prepared = self
            .has_recipient_templates
            .then(|| as_addresses(&sender, &self.domain));
        let in_addresses = prepared.as_ref().map_or(sender, |(client, identity)| {
            let (client, identity) = (client.as_deref(), Some(identity));
            self.party(&Subject {
                client,
                identity,
                ..*from
            })
        });
        let rule_in = |root| {
            let at_end = |mark| self.entry_for(mark, &sender, None);
            sender.find(|kind, name| {
                let rules = self.trie.child(root, kind.into(), name.as_bytes())?;
                recipient.find(|kind, name| {
                    let values = if kind == PartyKind::Role {
                        &sender
                    } else {
                        &in_addresses
                    };
                    let names = self.trie.child(rules, kind.into(), &[])?;
                    self.trie.find_below(names, Some(name.as_bytes()), values, &at_end)
                })
            })
        };
        self.verdict(action, |root| {
            rule_in(root).or_else(|| self.message_by_thing(root, &sender, &recipient))
        })
    }

    #[inline]
    pub(super) fn party<'s>(&self, subject: &Subject<'s>) -> Party<'s> {
        subject.seen_from(&self.domain)
    }

    fn decide_topic(&self, party: &Party<'_>, action: Action, topic: &[u8]) -> Verdict {
        self.verdict(action, |root| self.rule_for(root, party, topic))
    }

    /// Deny wins, and no match means no.
    fn verdict(&self, action: Action, rule_in: impl Fn(NodeId) -> Option<Entry>) -> Verdict {
        let denying = self.denying[action as usize];
        if !self.trie.is_leaf(denying)
            && let Some(rule) = rule_in(denying)
        {
            return Verdict::Denied(rule.line);
        }
        match rule_in(self.allowing[action as usize]) {
            Some(rule) => Verdict::Allowed(rule.line),
            None => Verdict::Unmatched(action),
        }
    }

    /// A rule below this root that matches.
    pub(super) fn rule_for(&self, root: NodeId, party: &Party<'_>, topic: &[u8]) -> Option<Entry> {
        let found = party.find(|kind, name| {
            let filters = self.trie.child(root, kind.into(), name.as_bytes())?;
            let at_end = |mark| self.entry_for(mark, party, Some(topic));
            self.trie.find(filters, topic, party, &at_end)
        });
        found.or_else(|| self.rule_by_thing(root, party, topic))
    }

    /// The first rule of a list that makes no exception for this party or topic.
    pub(super) fn entry_for(&self, mut mark: u32, party: &Party<'_>, topic: Option<&[u8]>) -> Option<Entry> {
        loop {
            let entry = self.entries[mark.checked_sub(1)? as usize];
            let Some(root) = entry.exceptions else {
                return Some(entry);
            };
            let as_party = party.find(|kind, name| self.trie.child(root, kind.into(), name.as_bytes()));
            let by_topic = || self.trie.find(root, topic?, party, &|mark| (mark != 0).then_some(()));
            if as_party.is_none() && by_topic().is_none() {
                return Some(entry);
            }
            mark = entry.next;
        }
    }

    fn add(&mut self, row: &RuleRow) {
        let has_exceptions = !row.except_who.is_empty() || !row.except_topics.is_empty();
        let exceptions = has_exceptions.then(|| self.add_exceptions(row));
        for (action, who) in row
            .actions()
            .flat_map(|action| row.who.iter().map(move |who| (action, who)))
        {
            let roots = if row.denies { self.denying } else { self.allowing };
            let node = self.add_party(roots[action as usize], who);
            let ends = match action {
                // Its only recipient is `${thing}`.
                Action::Message if who.kind() == PartyKind::Thing => vec![node],
                Action::Message | Action::Request => self.add_recipients(node, row),
                _ => self.add_filters(node, &row.topics, row.denies),
            };
            for end in ends {
                // A rule without exceptions leaves nothing to decide for later ones.
                let next = self.trie.mark(end);
                if next == 0 || self.entries[next as usize - 1].exceptions.is_some() {
                    let line = row.line;
                    self.entries.push(Entry { line, exceptions, next });
                    self.trie.set_mark(end, self.entries.len() as u32);
                }
            }
        }
    }

    fn add_exceptions(&mut self, row: &RuleRow) -> NodeId {
        let root = self.trie.add_root();
        for who in &row.except_who {
            self.add_party(root, who);
        }
        // An exception from an allow takes a right away, as a deny does.
        for end in self.add_filters(root, &row.except_topics, !row.denies) {
            self.trie.set_mark(end, 1);
        }
        root
    }

    fn add_party(&mut self, root: NodeId, who: &PartyRow) -> NodeId {
        let (kind, name) = self.resolved(who);
        self.trie.add(root, kind.into(), name.as_bytes())
    }

    fn add_filters(&mut self, root: NodeId, filters: &[String], fails_closed: bool) -> Vec<NodeId> {
        let mut ends = Vec::new();
        for filter in filters {
            self.depth = self.depth.max(filter.split('/').count());
            ends.extend(self.trie.add_filter(root, &checked_parts(filter), fails_closed));
        }
        ends
    }

    fn add_recipients(&mut self, root: NodeId, row: &RuleRow) -> Vec<NodeId> {
        let mut ends = Vec::new();
        for to in &row.to {
            if to.kind() == PartyKind::Thing {
                ends.push(self.add_party(root, to));
                continue;
            }
            let (kind, name) = self.resolved(to);
            let names = self.trie.add(root, Edge::from(kind), &[]);
            ends.extend(self.trie.add_filter(names, &checked_parts(&name), row.denies));
            if to.name.contains("${") {
                self.has_recipient_templates = true;
                // A value may be a whole address.
                ends.extend(self.trie.add_filter(names, &checked_parts(&to.name), row.denies));
            }
        }
        ends
    }

    /// An entry of `who` or `to` as [`Party::find`] spells it.
    fn resolved(&self, row: &PartyRow) -> (PartyKind, String) {
        match row.kind() {
            PartyKind::Domain if *row.name == *self.domain => (PartyKind::Everybody, String::new()),
            PartyKind::Account if !row.name.contains('@') => (row.kind(), format!("{}@{}", row.name, self.domain)),
            kind => (kind, row.name.clone()),
        }
    }
}

/// The parts of a template that was checked when its file was read.
fn checked_parts(template: &str) -> Vec<Part<'_>> {
    parts(template).unwrap_or_else(|_| vec![Part::Text(template)])
}

/// See [`Rules::reads_by_client`].
fn reads_by_client(row: &RuleRow) -> bool {
    let mut filters = row.topics.iter().chain(&row.except_topics);
    row.actions.contains(&Action::Subscribe.into())
        && filters.any(|filter| filter.contains("${client}") || filter.contains("${claim."))
}

/// See [`Rules::best_sender`]. There is none if a role both gives and takes, or a recipient is named by the sender's identity.
fn best_sender(rows: &[RuleRow]) -> Option<Identity> {
    let roles = |parties: &[PartyRow]| {
        let roles = parties.iter().filter(|party| party.kind() == PartyKind::Role);
        Vec::from_iter(roles.map(|role| role.name.clone()))
    };
    let is_by_identity = |to: &PartyRow| match to.kind() {
        PartyKind::Role => to.name.contains("${"),
        _ => to.name.contains("${attribute.") || to.name.contains("${claim."),
    };
    let (mut giving, mut taking) = (BTreeSet::new(), BTreeSet::new());
    for row in rows.iter().filter(|row| row.actions.contains(&Action::Message.into())) {
        if row.to.iter().any(is_by_identity) {
            return None;
        }
        giving.extend(roles(if row.denies { &row.except_who } else { &row.who }));
        taking.extend(roles(if row.denies { &row.who } else { &row.except_who }));
    }
    giving.is_disjoint(&taking).then(|| Identity {
        roles: giving.into_iter().collect(),
        ..Identity::default()
    })
}

/// A party's client and identity with all values prepared as user names are, because addresses are compared in that
/// form. Without a name, `${account}` is the localpart.
fn as_addresses(party: &Party<'_>, domain: &str) -> (Option<String>, Identity) {
    let prepared = |value: &str| match account_of(value, domain) {
        Ok(account) if is_usable(value) && value.contains('@') => account.to_string(),
        Ok(account) if is_usable(value) => account.local().unwrap_or_default().to_owned(),
        _ => String::new(),
    };
    let mut identity = party.identity.cloned().unwrap_or_default();
    identity.name.clear();
    for value in identity.attributes.values_mut().chain(identity.claims.values_mut()) {
        *value = prepared(value);
    }
    (party.client.map(prepared), identity)
}
