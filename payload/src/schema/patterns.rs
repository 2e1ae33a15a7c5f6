//! The cost of a schema's patterns.
//!
//! The library follows all positions of a pattern at once, and remembers each set of them as a state. A *plain* pattern has
//! few states, or few positions at a time. With any other, a text can lead to a new state at each byte.

use std::collections::{BTreeMap, BTreeSet};

use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::hir::{Class, Hir, HirKind, Look};

/// Bytes of one pattern.
const PATTERN_BYTES_MAX: usize = 1024;

/// The size of all patterns, which are compiled in one step of a shard: about their characters and ranges of characters,
/// as often as they are repeated. Each pattern adds [`PATTERN_SIZE`].
const PATTERNS_SIZE_MAX: usize = 64_000;
const PATTERN_SIZE: usize = 250;

/// The steps for a byte: of a plain pattern, and of each position of another.
const PLAIN_STEPS: usize = 4;
const POSITION_STEPS: usize = 32;

/// The positions that a plain pattern with many states has at a time.
const FEW_POSITIONS: usize = 4;

/// The positions that are visited to find all states of a schema's patterns. Each pattern may take half of what is left.
const VISITS_MAX: usize = 2 << 20;

/// The patterns of one schema.
#[derive(Default)]
pub(super) struct Patterns<'a> {
    steps: BTreeMap<&'a str, usize>,
    size: usize,
    visits: usize,
}

impl<'a> Patterns<'a> {
    /// The steps that a pattern takes for a byte at worst. The error is a clause.
    pub(super) fn steps(&mut self, pattern: &'a str) -> Result<usize, String> {
        if let Some(steps) = self.steps.get(pattern) {
            return Ok(*steps);
        }
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("a pattern has more than {PATTERN_BYTES_MAX} bytes"));
        }
        let parsed = jsonschema_regex::to_standard_regex(pattern)
            .ok()
            .and_then(|it| regex_syntax::parse(&it).ok());
        let parsed =
            parsed.ok_or_else(|| format!("the pattern {pattern:?} is malformed, looks around or refers back"))?;
        let of_class = |class: &Class| match class {
            Class::Unicode(class) if !class.is_ascii() => 16 + class.ranges().len(),
            _ => 2,
        };
        self.size += PATTERN_SIZE + size(&parsed, of_class);
        if self.size > PATTERNS_SIZE_MAX {
            return Err(format!(
                "with {pattern:?} its patterns are too large: bound a length by `maxLength`"
            ));
        }
        let positions = positions(&parsed);
        let until = self.visits.midpoint(VISITS_MAX);
        // What may begin anywhere is also searched from its end.
        let is_plain = positions <= FEW_POSITIONS
            || (self.explore(&parsed, false, until).is_some()
                && (is_anchored(&parsed) || self.explore(&parsed, true, until).is_some()));
        let steps = if is_plain {
            PLAIN_STEPS
        } else {
            positions * POSITION_STEPS
        };
        Ok(*self.steps.entry(pattern).or_insert(steps))
    }

    /// Makes all states of a pattern; `None` if the visits would go beyond `until`.
    fn explore(&mut self, pattern: &Hir, is_reverse: bool, until: usize) -> Option<()> {
        let config = NFA::config().reverse(is_reverse).which_captures(WhichCaptures::None);
        let nfa = NFA::compiler().configure(config).build_from_hir(pattern).ok()?;
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).ok()?;
        let bytes = Vec::from_iter(dfa.byte_classes().representatives(..).filter_map(|unit| unit.as_u8()));
        let (mut cache, visits) = (dfa.create_cache(), bytes.len() * (16 + size(pattern, |_| 1)));
        let anchored = if is_reverse { Anchored::Yes } else { Anchored::No };
        let first = dfa
            .start_state(&mut cache, &start::Config::new().anchored(anchored))
            .ok()?;
        let (mut open, mut known) = (vec![first], BTreeSet::from([first]));
        while let Some(state) = open.pop() {
            self.visits = Some(self.visits + visits).filter(|visits| *visits <= until)?;
            for byte in &bytes {
                let next = dfa.next_state(&mut cache, state, *byte).ok()?;
                open.extend(known.insert(next).then_some(next));
            }
        }
        Some(())
    }
}

fn is_anchored(pattern: &Hir) -> bool {
    pattern.properties().look_set_prefix().contains(Look::Start)
}

/// The positions that a pattern can have at a time. From `^` up to the first part of variable length it has one.
fn positions(pattern: &Hir) -> usize {
    let (HirKind::Concat(parts), true) = (pattern.kind(), is_anchored(pattern)) else {
        return size(pattern, |_| 1);
    };
    let is_simple = |part: &Hir| matches!(part.kind(), HirKind::Look(_) | HirKind::Literal(_) | HirKind::Class(_));
    let mut is_fixed = true;
    let rest = parts.iter().skip_while(|part| match part.kind() {
        HirKind::Repetition(it) if is_fixed && is_simple(&it.sub) => {
            is_fixed = it.max == Some(it.min);
            true
        }
        _ => is_fixed && is_simple(part),
    });
    1 + rest.map(|part| size(part, |_| 1)).sum::<usize>()
}

/// The size of a pattern with its repetitions written out, up to [`PATTERNS_SIZE_MAX`].
fn size(pattern: &Hir, of_class: fn(&Class) -> usize) -> usize {
    let size = match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(class) => of_class(class),
        HirKind::Repetition(it) => size(&it.sub, of_class).saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        other => other.subs().iter().map(|part| size(part, of_class)).sum(),
    };
    size.min(PATTERNS_SIZE_MAX)
}
