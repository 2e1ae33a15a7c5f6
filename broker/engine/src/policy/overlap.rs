//! The overlap of a filter with rules: whether a subscription could ever get a message.
//!
//! The search narrows the filter to what an allowing rule has in common with it, and asks about the topics of that
//! filter whose open levels are `+`. No rule can name such a level, so if these are denied, all are. A deny that has
//! `except_topics` narrows the filter again.

use super::subject::Party;
use super::trie::{Edge, NodeId, first_level, value_of};
use super::{Action, Rules, Subject, Verdict};

/// Nodes and topics that one search looks at. Beyond: the filter is granted, which gives nothing away, because each
/// delivery is checked.
const STEPS_MAX: usize = 1024;

struct Search<'a> {
    rules: &'a Rules,
    party: Party<'a>,
    steps: usize,
    /// The line of the first rule that has denied a topic.
    denied_by: Option<u32>,
}

impl Rules {
    /// The verdict about subscribing to a filter, without `$share/GROUP/`: it permits if the subject may read any topic
    /// that matches. It is [`Verdict::Ungoverned`] if too many rules overlap the filter to tell. A wildcard in the
    /// place of `${thing}` stands for a thing that the subject may come to have.
    pub fn decide_filter(&self, subject: &Subject<'_>, filter: &str) -> Verdict {
        if !filter.contains(['+', '#']) {
            return self.decide(subject, Action::Subscribe, filter);
        }
        let (party, root) = (self.party(subject), self.allowing[Action::Subscribe as usize]);
        let mut search = Search {
            rules: self,
            party,
            steps: 0,
            denied_by: None,
        };
        let granted = party.find(|kind, name| {
            let filters = self.trie.child(root, kind.into(), name.as_bytes())?;
            search.narrow(filters, &[], Some(filter.as_bytes()))
        });
        let granted = granted.or_else(|| {
            self.places.iter().find_map(|place| {
                search.party.thing = Some(place.name_in_filter(filter)?);
                self.find_relation(root, |_, filters| search.narrow(filters, &[], Some(filter.as_bytes())))
            })
        });
        let denied = search.denied_by.map(Verdict::Denied);
        granted.or(denied).unwrap_or(Verdict::Unmatched(Action::Subscribe))
    }
}

impl Search<'_> {
    /// Tries what the paths below a node have in common with the rest of a filter. `path` has the levels so far, each
    /// after a slash.
    fn narrow(&mut self, node: NodeId, path: &[u8], filter: Option<&[u8]>) -> Option<Verdict> {
        let (rules, party) = (self.rules, self.party);
        if self.is_spent() {
            return Some(Verdict::Ungoverned);
        }
        if let Some(filter @ [b'$', ..]) = filter.filter(|_| path.is_empty()) {
            let (level, rest) = first_level(filter);
            let next = &mut |next| self.narrow(next, &joined(path, level), rest);
            return rules.trie.after_text(node, level, &party, next);
        }
        if rules.trie.child(node, Edge::AnyLevels, &[]).is_some()
            && let found @ Some(_) = self.try_filter(&filter.map_or_else(|| path.to_vec(), |rest| joined(path, rest)))
        {
            return found;
        }
        if filter.is_none_or(|rest| rest == b"#")
            && rules.trie.mark(node) != 0
            && let found @ Some(_) = self.try_filter(path)
        {
            return found;
        }
        let (level, rest) = match filter? {
            b"#" => (&b"+"[..], filter),
            levels => first_level(levels),
        };
        let longer = joined(path, level);
        if let Some(any) = rules.trie.child(node, Edge::AnyLevel, &[])
            && let found @ Some(_) = self.narrow(any, &longer, rest)
        {
            return found;
        }
        match level {
            b"+" => self.spell_level(node, &joined(path, b""), rest),
            _ => rules
                .trie
                .after_level(node, level, &party, &mut |next| self.narrow(next, &longer, rest)),
        }
    }

    /// Goes on with each level that a rule names where the filter has a wildcard. `path` ends within that level.
    fn spell_level(&mut self, node: NodeId, path: &[u8], rest: Option<&[u8]>) -> Option<Verdict> {
        let rules = self.rules;
        rules.trie.children(node).find_map(|(child, edge, label)| {
            if self.is_spent() {
                return Some(Verdict::Ungoverned);
            }
            let text = match edge {
                Edge::Level | Edge::Piece => label,
                _ => value_of(&self.party, edge, label)?.as_bytes(),
            };
            let path = [path, text].concat();
            match edge {
                // MQTT 5.0 §4.7.2.
                _ if path.starts_with(b"/$") && !path[1..].contains(&b'/') => None,
                Edge::Level => self.narrow(child, &path, rest),
                _ => self.spell_level(child, &path, rest),
            }
        })
    }

    /// Asks about one topic of each length that a filter matches, up to one that is longer than all rules.
    fn try_filter(&mut self, path: &[u8]) -> Option<Verdict> {
        let Some(fixed) = path.strip_suffix(b"/#") else {
            return self.try_topic(path);
        };
        let mut topic = fixed.to_vec();
        for _ in 0..self.rules.depth + 2 {
            if let found @ Some(_) = self.try_topic(&topic) {
                return found;
            }
            topic.extend_from_slice(b"/+");
        }
        None
    }

    /// Asks about a topic, which is read as a filter if a deny has exceptions.
    fn try_topic(&mut self, path: &[u8]) -> Option<Verdict> {
        let (rules, action) = (self.rules, Action::Subscribe as usize);
        let topic = path.get(1..).filter(|topic| !topic.is_empty())?;
        if self.is_spent() {
            return Some(Verdict::Ungoverned);
        }
        let allowing = rules.rule_for(rules.allowing[action], &self.party, topic)?;
        let Some(denying) = rules.rule_for(rules.denying[action], &self.party, topic) else {
            return Some(Verdict::Allowed(allowing.line));
        };
        self.denied_by.get_or_insert(denying.line);
        // No exception matches the topic itself, so only a narrower filter can follow.
        let exceptions = denying.exceptions.filter(|_| topic.contains(&b'+'))?;
        self.narrow(exceptions, &[], Some(topic))
    }

    fn is_spent(&mut self) -> bool {
        self.steps += 1;
        self.steps > STEPS_MAX
    }
}

fn joined(path: &[u8], levels: &[u8]) -> Vec<u8> {
    [path, b"/", levels].concat()
}
