//! Reading of a long roster for a client, outside the shard's thread.

use super::payload::{self, Item};
use super::row::{ContactRow, RosterRow, contacts, roster_key};
use super::{changes_since, item};
use crate::rows::{read_row, unreadable};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::Element;

/// A roster with more contacts than this is read outside the shard's thread.
pub(super) const AT_ONCE_MAX: usize = 128;

/// A client's roster get that is being read (§2.2).
#[derive(Clone, Debug)]
pub struct RosterReading {
    account: BareJid,
    /// The version that the client has.
    known: Option<String>,
    /// The maximum number of contacts to read.
    max: usize,
    answer: RosterAnswer,
}

/// The answer to a roster get.
#[derive(Clone, Debug, Default)]
pub(crate) struct RosterAnswer {
    /// The version of the roster that was read.
    pub(crate) version: u64,
    /// The whole roster; `None`: there are only changes.
    pub(crate) content: Option<Element>,
    /// §2.6.3: the pushes that follow the result, oldest change first.
    pub(crate) changes: Vec<Element>,
}

impl RosterReading {
    /// A reading that has not begun.
    pub(super) fn new(account: BareJid, known: Option<String>, max: usize) -> Self {
        Self {
            account,
            known,
            max,
            answer: RosterAnswer::default(),
        }
    }

    /// Reads all contacts. Returns whether the result is consistent: the roster has not changed meanwhile.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        let roster = self.roster(rows)?;
        let contacts = contacts(rows, &self.account, self.max).map_err(unreadable)?;
        let is_same = self.roster(rows)?.version == roster.version;
        if is_same {
            self.answer = RosterAnswer::of(&roster, &contacts, self.known.as_deref());
        }
        Ok(is_same)
    }

    /// The answer that was read, unless the roster has changed since.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(crate) fn answer(&self, rows: &dyn Rows) -> Result<Option<RosterAnswer>, StanzaError> {
        let is_same = self.roster(rows)?.version == self.answer.version;
        Ok(is_same.then(|| self.answer.clone()))
    }

    fn roster(&self, rows: &dyn Rows) -> Result<RosterRow, StanzaError> {
        Ok(read_row(rows, &roster_key(&self.account))?.unwrap_or_default())
    }
}

impl RosterAnswer {
    /// The answer for a client that has the version `known`.
    pub(super) fn of(roster: &RosterRow, contacts: &[(Jid, ContactRow)], known: Option<&str>) -> Self {
        let version = roster.version;
        if let Some(changes) = known.and_then(|known| changes_since(known, roster, contacts)) {
            let changes = changes.iter().map(|(version, item)| payload::query([item], *version));
            return Self {
                version,
                content: None,
                changes: changes.collect(),
            };
        }
        let listed = contacts.iter().filter(|(_, row)| row.listed);
        let items: Vec<Item> = listed.map(|(jid, row)| item(jid, row)).collect();
        Self {
            version,
            content: Some(payload::query(&items, version)),
            changes: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::row::contact_key;
    use super::*;
    use crate::testkit::Disk;
    use heronry_rows::{Batch, Timestamp, Write};

    #[test]
    fn a_roster_that_has_changed_since_is_no_answer() {
        let account = BareJid::parse("juliet@example.org").expect("an address");
        let mut disk = Disk::default();
        let add = |disk: &mut Disk, contact: &str, version: u64| {
            let listed = ContactRow {
                listed: true,
                version,
                ..ContactRow::default()
            };
            let roster = RosterRow {
                version,
                ..RosterRow::default()
            };
            disk.apply(&Batch {
                at: Timestamp(version),
                writes: vec![
                    Write::Put(contact_key(&account, contact), listed.encode_to_vec().into()),
                    Write::Put(roster_key(&account), roster.encode_to_vec().into()),
                ],
            });
        };
        add(&mut disk, "romeo@example.org", 7);
        let mut reading = RosterReading::new(account.clone(), None, 10);
        assert_eq!(reading.read(&disk), Ok(true));
        let answer = reading.answer(&disk).expect("readable").expect("it is the same");
        assert_eq!(answer.content.map(|query| query.children().count()), Some(1));
        add(&mut disk, "nurse@example.org", 8);
        assert!(reading.answer(&disk).expect("readable").is_none());
        assert_eq!(reading.read(&disk), Ok(true));
        let answer = reading.answer(&disk).expect("readable").expect("it is the same");
        assert_eq!(answer.content.map(|query| query.children().count()), Some(2));
    }
}
