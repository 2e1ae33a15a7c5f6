//! Durable effects of contracts: between the trust provider of a domain, and the shards that decide by its contracts.
//! They need feature level 17.

use bytes::Bytes;

use heronry_xmpp::xep::iot::NodeRef;

/// A step about one contract.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TrustEffect {
    /// The provider's address.
    #[prost(string, tag = "1")]
    pub provider: String,
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "Step", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub step: Option<Step>,
}

/// What a [`TrustEffect`] does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Step {
    /// To the shard of some things: whether they are the grantor's.
    #[prost(message, tag = "2")]
    CheckThings(CheckThings),
    /// To the shard of an account: whether it has one of some roles, or whether it exists.
    #[prost(message, tag = "3")]
    CheckRoles(CheckRoles),
    /// The answer to either.
    #[prost(message, tag = "4")]
    Checked(Checked),
    /// To the shard of some things.
    #[prost(message, tag = "5")]
    Things(ThingsChange),
    /// To all shards.
    #[prost(message, tag = "6")]
    Topics(TopicsChange),
    /// From a thing: a request that only a contract allows.
    #[prost(message, tag = "7")]
    Use(Use),
    /// Its answer.
    #[prost(message, tag = "8")]
    Counted(Use),
}

/// What a contract allows at a thing. It is also a part of that thing's row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ThingRight {
    /// The contract's id.
    #[prost(string, tag = "1")]
    pub contract: String,
    /// The owner who has given it.
    #[prost(string, tag = "2")]
    pub grantor: String,
    /// Otherwise it is for reading.
    #[prost(bool, tag = "3")]
    pub is_for_control: bool,
    /// The node of the thing at which it holds.
    #[prost(message, required, tag = "4")]
    pub node: NodeRef,
    /// Fields or parameters; none for all.
    #[prost(string, repeated, tag = "5")]
    pub names: Vec<String>,
    /// When it was given, in the provider's microseconds.
    #[prost(uint64, tag = "6")]
    pub since: u64,
    /// When it ends, likewise.
    #[prost(uint64, tag = "7")]
    pub until: u64,
    /// Whether uses are limited or have a price.
    #[prost(bool, tag = "8")]
    pub is_metered: bool,
}

/// What becomes of a right. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Change {
    /// It ends.
    Take = 0,
    /// It begins.
    Give = 1,
    /// It is given after a restore, to things that have not changed hands since it was first.
    Restore = 2,
}

/// One grant, at some things of one shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ThingsChange {
    /// Its [`Change`].
    #[prost(enumeration = "Change", tag = "1")]
    pub change: i32,
    /// Bare JIDs.
    #[prost(string, repeated, tag = "2")]
    pub things: Vec<String>,
    /// The account that has the right.
    #[prost(string, tag = "3")]
    pub grantee: String,
    /// What it may do.
    #[prost(message, required, tag = "4")]
    pub right: ThingRight,
}

/// One grant of topics.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicsChange {
    /// Its [`Change`].
    #[prost(enumeration = "Change", tag = "1")]
    pub change: i32,
    /// The contract's id.
    #[prost(string, tag = "2")]
    pub contract: String,
    /// The account that gives it.
    #[prost(string, tag = "3")]
    pub grantor: String,
    /// The account that gets it.
    #[prost(string, tag = "4")]
    pub grantee: String,
    /// Of the grantor's domain, as clients write them. None: the grant is of whole things, whose topics the policy has.
    #[prost(string, repeated, tag = "5")]
    pub filters: Vec<String>,
}

/// Asks whether some things are their grantor's.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CheckThings {
    /// The number of the request that waits.
    #[prost(uint64, tag = "1")]
    pub waiting: u64,
    /// What would be given.
    #[prost(message, required, tag = "2")]
    pub grant: ThingsChange,
}

/// Asks whether an account has one of some roles, or exists.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CheckRoles {
    /// The number of the request that waits.
    #[prost(uint64, tag = "1")]
    pub waiting: u64,
    /// A bare JID.
    #[prost(string, tag = "2")]
    pub account: String,
    /// None: the question is whether the account exists. That needs feature level 18.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
}

/// The answer to a [`CheckThings`] or a [`CheckRoles`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Checked {
    /// The number of the request that waits.
    #[prost(uint64, tag = "1")]
    pub waiting: u64,
    /// A sentence, if it is not so.
    #[prost(string, optional, tag = "2")]
    pub objection: Option<String>,
    /// The account whose existence was asked about, if there is none.
    #[prost(string, optional, tag = "3")]
    pub missing: Option<String>,
}

/// A request on its way to the count and back. Nothing else keeps it meanwhile.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Use {
    /// The id of the contract that counts it.
    #[prost(string, tag = "1")]
    pub contract: String,
    /// The bare JID of the thing that it is for.
    #[prost(string, tag = "2")]
    pub thing: String,
    /// An encoded stanza.
    #[prost(bytes = "bytes", tag = "3")]
    pub request: Bytes,
    /// What the things service knows about it so far.
    #[prost(bytes = "bytes", tag = "4")]
    pub proofs: Bytes,
    /// In the answer: a sentence, if it was not counted.
    #[prost(string, optional, tag = "5")]
    pub refusal: Option<String>,
    /// Whether the same request may be counted later.
    #[prost(bool, tag = "6")]
    pub is_too_often: bool,
}

impl ThingRight {
    /// Whether it covers this field or parameter.
    pub fn has_name(&self, name: &String) -> bool {
        self.names.is_empty() || self.names.contains(name)
    }
}
