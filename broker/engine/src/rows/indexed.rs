//! Indexed rows: rows that have index entries and deadlines, and count against quotas.
//!
//! A service says what a row has in its [`Indexing`], with keys of its own. [`EvaluationRows::reindex`] keeps those
//! entries and counts as the row is written, changed or deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::EvaluationRows;
use heronry_rows::{Key, Value};
use heronry_xmpp::stanza::StanzaError;

/// A bound on the rows that have something in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quota {
    what: &'static str,
    group: Vec<u8>,
    max: usize,
}

impl Quota {
    /// At most `max` rows are in `group`. `what` names them in the plural, for the error.
    pub fn new(what: &'static str, group: impl Into<Vec<u8>>, max: usize) -> Self {
        let group = group.into();
        Self { what, group, max }
    }
}

/// What one row has besides itself. The default is that of a row which does not exist.
#[derive(Debug, Default)]
pub struct Indexing {
    /// Its entries in indexes, among them its deadlines.
    pub entries: BTreeMap<Key, Value>,
    /// The groups in which it is counted.
    pub quotas: BTreeSet<Quota>,
}

impl EvaluationRows<'_> {
    /// Replaces the entries and the counts of a row. `count_key` makes the key of a group's count.
    ///
    /// # Errors
    /// `resource-constraint` when the row is one too many in a group; no entry is changed then.
    pub fn reindex(
        &mut self,
        [before, after]: [Indexing; 2],
        count_key: impl Fn(&[u8]) -> Key,
    ) -> Result<(), StanzaError> {
        let left = before.quotas.difference(&after.quotas).map(|quota| (quota, -1));
        let joined = after.quotas.difference(&before.quotas).map(|quota| (quota, 1));
        for (Quota { what, group, max }, change) in left.chain(joined) {
            let key = count_key(group);
            let count = self.read::<u64>(&key)?.unwrap_or_default();
            match count.saturating_add_signed(change) {
                count if change > 0 && count > *max as u64 => {
                    let text = format!("no more than {max} {what} are kept");
                    return Err(StanzaError::resource_constraint().with_text(text));
                }
                0 => self.delete(key),
                count => self.put(key, &count),
            }
        }
        for key in before.entries.keys().filter(|key| !after.entries.contains_key(*key)) {
            self.delete(key.clone());
        }
        for (key, value) in after.entries {
            if !before.entries.contains_key(&key) {
                self.put_bytes(key, value);
            }
        }
        Ok(())
    }
}

/// Checks the number of something in a request.
///
/// # Errors
/// `policy-violation` when `count` is above `max`. `what` is in the plural.
pub fn at_most(max: usize, what: &str, count: usize) -> Result<(), StanzaError> {
    match count <= max {
        true => Ok(()),
        false => Err(StanzaError::policy_violation().with_text(format!("no more than {max} {what} are allowed"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::Disk;
    use heronry_xmpp::stanza::Condition;

    fn row(entry: &'static str, group: &str) -> Indexing {
        Indexing {
            entries: [(Key::from(entry), Value::new())].into(),
            quotas: [Quota::new("rows", group, 1)].into(),
        }
    }

    #[test]
    fn entries_and_counts_follow_a_row_and_one_too_many_changes_nothing() {
        let disk = Disk::default();
        let mut rows = EvaluationRows::new(&disk);
        let mut change = |before, after| {
            let changed = rows.reindex([before, after], |group| [b"n/", group].concat().into());
            let keys = rows.scan(b"", b"", 9).unwrap().into_iter().map(|(key, _)| key);
            (changed.map_err(|error| error.condition), Vec::from_iter(keys))
        };
        let keys = |keys: &[&'static str]| Vec::from_iter(keys.iter().map(|key| Key::from(*key)));

        assert_eq!(
            change(Indexing::default(), row("i/1", "a")),
            (Ok(()), keys(&["i/1", "n/a"]))
        );
        assert_eq!(
            change(Indexing::default(), row("i/2", "a")),
            (Err(Condition::ResourceConstraint), keys(&["i/1", "n/a"]))
        );
        assert_eq!(
            change(row("i/1", "a"), row("i/3", "a")),
            (Ok(()), keys(&["i/3", "n/a"]))
        );
        assert_eq!(
            change(row("i/3", "a"), row("i/3", "b")),
            (Ok(()), keys(&["i/3", "n/b"]))
        );
        assert_eq!(change(row("i/3", "b"), Indexing::default()), (Ok(()), keys(&[])));
    }
}
