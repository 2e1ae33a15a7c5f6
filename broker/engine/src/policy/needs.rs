//! Needs: the copies of owners that a decision has missed in its shard, and the messages by which the shard gets them
//! (`docs/decisions/0047-rights-of-owners.md`). Not below feature level 31.

use std::cell::RefCell;
use std::collections::BTreeSet;

use heronry_rows::Key;

/// Needs that are noted at once. A request with more notes the rest when it is evaluated again.
const NOTED_MAX: usize = 1024;

/// What a shard has to know before it decides. Each has a bare JID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The owner and the rules of a thing.
    Thing(String),
    /// All things that name an account, from now on and in all shards. The account is *wide* then.
    Account(String),
    /// The same, unless no thing gives the account a right at present.
    ThingsOf(String),
    /// All things that name an account, from now on and in this shard. This and the following are not below feature level 32.
    Followed(String),
    /// The things that name an account at present, for the request with this ticket.
    Loan(String, Key),
}

/// The needs that decisions have noted, and that no request waits for yet.
#[derive(Debug, Default)]
pub struct Needs(RefCell<BTreeSet<Need>>);

impl Needs {
    pub(crate) fn note(&self, need: Need) {
        let mut noted = self.0.borrow_mut();
        if noted.len() < NOTED_MAX {
            noted.insert(need);
        }
    }

    /// Keeps the needs that are still open, and returns whether there are any.
    pub(crate) fn retain(&self, is_open: impl FnMut(&Need) -> bool) -> bool {
        let mut noted = self.0.borrow_mut();
        noted.retain(is_open);
        !noted.is_empty()
    }

    pub(crate) fn take(&self) -> BTreeSet<Need> {
        self.0.take()
    }
}

/// A step by which shards get the things of an account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Widening {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub(crate) account: String,
    /// Its [`WideningStep`].
    #[prost(enumeration = "WideningStep", tag = "2")]
    pub(crate) step: i32,
    /// Where a slice begins in the index of things, or the ticket of a loan.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) place: Key,
}

/// The steps of a [`Widening`], in their order. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum WideningStep {
    /// To the account's shard, for a [`Need::Account`].
    Want = 0,
    /// The same for a [`Need::ThingsOf`].
    WantIfNamed = 1,
    /// An answer to either: there is no such account.
    Missing = 2,
    /// An answer to the second: no thing gives the account a right.
    Unnamed = 3,
    /// To all shards: they keep each copy that names the account from now on.
    Keep = 4,
    /// To all shards: they announce their things that name the account again.
    Resend = 5,
    /// The answer to that, when all shards have those things.
    Resent = 6,
    /// To all shards: they have all things that name the account.
    Complete = 7,
    /// To all shards, for a [`Need::Followed`].
    Follow = 8,
    /// The answer to that, with things and the place of the next slice, if there is one.
    Slice = 9,
    /// To the account's shard, for a [`Need::Loan`].
    Lend = 10,
    /// The answer to that, with things.
    Lent = 11,
}

/// The row of an account whose things a shard keeps, although the account is in another shard.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct WideRow {
    /// All shards have all of these things.
    #[prost(bool, tag = "1")]
    pub(crate) is_complete: bool,
    /// This shard has all of them.
    #[prost(bool, tag = "2")]
    pub(crate) is_followed: bool,
}

/// What a pubsub node has to do with the copies of owners in its shard.
#[derive(Debug)]
pub struct NodeReliance {
    /// Qualified.
    pub topic: String,
    /// The stamp at which the node was made.
    pub created: u64,
    /// The thing whose owner has configured the node, and has it only as long as the thing.
    pub tenure: Option<String>,
    /// The account with whose rights an aggregator reads.
    pub reader: Option<String>,
}
