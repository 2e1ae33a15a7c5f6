//! Stored audit entries: rows in the order of time, which expire by range.

use heronry_rows::{Key, RowsError};

use super::{AccessRows, decode, row_key};
use crate::admin_access::{APPENDED_MAX, AccessAnswer, AuditBatch, AuditEntry, AuditQuery};
use crate::tables::Table;

/// Entries that one page looks at, and that it has at most.
const LOOKED_AT_MAX: usize = 512;
const PAGE_MAX: usize = 128;

/// How long an entry has been expired before it is deleted, in microseconds. Range deletions slow reads down until they
/// are compacted, so there is one an hour at most.
const DELETED_AFTER: u64 = 3_600_000_000;

impl AccessRows<'_> {
    pub(super) fn append(&mut self, batch: &AuditBatch) -> Result<(), RowsError> {
        let (all, due) = (entry_row(&[]), batch.kept_since.saturating_sub(DELETED_AFTER));
        let oldest = self.rows.scan(&all, &all, 1)?.pop();
        if oldest.is_some_and(|(key, _)| key < entry_row(&due.to_be_bytes())) {
            self.delete_range(all, entry_row(&batch.kept_since.to_be_bytes()));
        }
        for entry in batch.entries.iter().take(APPENDED_MAX) {
            self.transaction.put(entry_row(&entry.position()), entry);
        }
        Ok(())
    }

    pub(super) fn list_audit(&self, query: &AuditQuery) -> Result<AccessAnswer, RowsError> {
        let removed: Option<u64> = match query.is_confined {
            true => self.read(&removal_row(&query.domain))?,
            false => None,
        };
        let since = query.since.max(removed.unwrap_or_default());
        let limit = (query.limit as usize).clamp(1, PAGE_MAX);
        let page = self
            .rows
            .scan_back(&entry_row(&[]), &entry_row(&query.before), LOOKED_AT_MAX)?;
        let (mut answer, has_more) = (AccessAnswer::default(), page.len() == LOOKED_AT_MAX);
        let mut position = None;
        for (_, row) in page {
            let entry: AuditEntry = decode(row)?;
            if entry.at < since {
                return Ok(answer);
            }
            let before = position.replace(entry.position());
            if !admits(query, &entry) {
                continue;
            }
            if answer.entries.len() == limit {
                answer.next = before;
                return Ok(answer);
            }
            answer.entries.push(entry);
        }
        answer.next = position.filter(|_| has_more);
        Ok(answer)
    }

    pub(super) fn note_removal_of(&mut self, domain: &str) {
        self.transaction.put(removal_row(domain), &self.now);
    }
}

fn admits(query: &AuditQuery, entry: &AuditEntry) -> bool {
    let is = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
    is(&query.domain, &entry.domain)
        && is(&query.act, &entry.act)
        && entry.actor.contains(&query.actor)
        && entry.subject.contains(&query.subject)
}

fn entry_row(position: &[u8]) -> Key {
    row_key(Table::Audit, &[&[0], position])
}

fn removal_row(domain: &str) -> Key {
    row_key(Table::Audit, &[&[1], domain.as_bytes()])
}
