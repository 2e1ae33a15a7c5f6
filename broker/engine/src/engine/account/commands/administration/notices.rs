//! Notices (§4.24 to §4.28): the message of the day and the welcome message, which an account gets once, at login.

use prost::Message;

use crate::feature::Context;
use crate::tables::{OwnSlot, Table, account_key, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// The kind of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Notice {
    /// For every account that has not received it yet.
    OfTheDay = 1,
    /// For accounts that were made after it.
    Welcome = 2,
}

/// A stored notice. Each shard has its own copy.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NoticeRow {
    /// What the accounts are told.
    #[prost(string, tag = "1")]
    pub text: String,
    /// In the shard's microseconds.
    #[prost(uint64, tag = "2")]
    pub(crate) since: u64,
}

/// The notices that an account has received.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ShownRow {
    /// [`NoticeRow::since`] of the last message of the day that the account has received.
    #[prost(uint64, tag = "1")]
    pub(crate) of_the_day: u64,
    #[prost(bool, tag = "2")]
    pub(crate) welcome: bool,
}

impl Notice {
    /// The field of a form with its text.
    pub(super) fn field(self) -> &'static str {
        match self {
            Self::OfTheDay => "motd",
            Self::Welcome => "welcome",
        }
    }

    /// The key of its row in this shard.
    pub(crate) fn key(self, own: OwnSlot) -> Key {
        shard_key(Table::Notice, own, &[self as u8])
    }

    /// Its lines; none when there is no such notice.
    ///
    /// # Errors
    /// When rows cannot be read.
    pub(super) fn lines(self, context: &Context<'_>) -> Result<Vec<String>, StanzaError> {
        let own = context.config.own_slot_of(context.account.as_str());
        let row = context.row(&self.key(own))?;
        let row = row.and_then(|row| NoticeRow::decode(row).ok()).unwrap_or_default();
        Ok(row.text.lines().map(str::to_owned).collect())
    }
}

/// The key of an account's [`ShownRow`].
pub(crate) fn heard_key(account: &BareJid) -> Key {
    account_key(Table::Heard, account.as_str(), &[])
}
