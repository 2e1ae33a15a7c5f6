//! Message archives (XEP-0313) of accounts and rooms: rows under the owner's address, ordered by time
//! (`docs/decisions/0020-archives-and-push.md`).
//!
//! An archive has a *series* of messages for each [`Class`], because classes expire at different ages. A series grows
//! at its end and is cut at its beginning by a range deletion.
//!
//! - `policy`: what is kept, and how long; `rows`: keys and rows;
//! - `writing`: appending, cutting, deleting; `expiry`: which series are cut when;
//! - `query`: pages; `requests`: the answers to iqs;
//! - `accounts`, [`preferences`]: the archives of accounts.

mod accounts;
mod expiry;
pub mod preferences;
mod query;
mod requests;
mod rows;
mod service;
#[cfg(test)]
mod tests;
mod writing;

pub use accounts::{AccountArchives, answer_account};
pub use expiry::{Expiry, owner_of_expiry};
pub use heronry_broker_engine::config::archive::{Accounts, Class, Limits, Policies, Policy};
pub use heronry_broker_engine::engine::account::archive::{AccountArchive, FEATURES};
pub use heronry_broker_engine::levels::ARCHIVES as FEATURE_LEVEL;
pub use requests::is_request;
pub use rows::ArchiveId;
pub use service::ArchiveService;

use std::time::Duration;

use heronry_broker_engine::engine::Config;
use heronry_rows::{Rows, Timestamp};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;

/// The archive of an account or a room, for the time of one evaluation.
///
/// Its methods fail with `internal-server-error` when rows cannot be read.
#[derive(Clone, Copy)]
pub struct Archive<'a> {
    owner: &'a BareJid,
    rows: &'a dyn Rows,
    config: &'a Config,
    now: Timestamp,
}

/// An archived message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its id, which has its time.
    pub id: ArchiveId,
    /// The message.
    pub stanza: Stanza,
    /// The other party of an account; the sender's real address in a room.
    pub with: Jid,
}

impl<'a> Archive<'a> {
    /// The archive of `owner` in the rows of its shard.
    pub fn new(owner: &'a BareJid, rows: &'a dyn Rows, config: &'a Config, now: Timestamp) -> Self {
        Self {
            owner,
            rows,
            config,
            now,
        }
    }

    /// Whether the owner's domain archives messages of this class.
    pub fn keeps(&self, class: Class) -> bool {
        !self.retention(class).is_zero()
    }

    fn retention(&self, class: Class) -> Duration {
        self.config.archive_policy(self.owner.domain()).retention(class)
    }

    /// Messages before this time have expired, whether their rows are deleted yet or not.
    fn horizon(&self, class: Class) -> u64 {
        self.now.0.saturating_sub(micros(self.retention(class)))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
