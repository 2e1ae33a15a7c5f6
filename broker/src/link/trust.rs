//! Durable effects of contracts: between the trust provider of a domain, and the shards that decide by its contracts.
//! They need feature level 17.

use bytes::Bytes;

use heronry_xmpp::xep::iot::NodeRef;

/// A step about one contract.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TrustEffect {
    /// The provider's address.
    #[prost(string, tag = "1")]
    pub(crate) provider: String,
    #[prost(oneof = "Step", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub(crate) step: Option<Step>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum Step {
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
pub(crate) struct ThingRight {
    #[prost(string, tag = "1")]
    pub(crate) contract: String,
    /// The owner who has given it.
    #[prost(string, tag = "2")]
    pub(crate) grantor: String,
    #[prost(bool, tag = "3")]
    pub(crate) is_for_control: bool,
    #[prost(message, required, tag = "4")]
    pub(crate) node: NodeRef,
    /// Fields or parameters; none for all.
    #[prost(string, repeated, tag = "5")]
    pub(crate) names: Vec<String>,
    /// When it was given, in the provider's microseconds.
    #[prost(uint64, tag = "6")]
    pub(crate) since: u64,
    /// When it ends, likewise.
    #[prost(uint64, tag = "7")]
    pub(crate) until: u64,
    /// Whether uses are limited or have a price.
    #[prost(bool, tag = "8")]
    pub(crate) is_metered: bool,
}

/// What becomes of a right. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Change {
    Take = 0,
    Give = 1,
    /// It is given after a restore, to things that have not changed hands since it was first.
    Restore = 2,
}

/// One grant, at some things of one shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ThingsChange {
    #[prost(enumeration = "Change", tag = "1")]
    pub(crate) change: i32,
    #[prost(string, repeated, tag = "2")]
    pub(crate) things: Vec<String>,
    #[prost(string, tag = "3")]
    pub(crate) grantee: String,
    #[prost(message, required, tag = "4")]
    pub(crate) right: ThingRight,
}

/// One grant of topics.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct TopicsChange {
    #[prost(enumeration = "Change", tag = "1")]
    pub(crate) change: i32,
    #[prost(string, tag = "2")]
    pub(crate) contract: String,
    #[prost(string, tag = "3")]
    pub(crate) grantor: String,
    #[prost(string, tag = "4")]
    pub(crate) grantee: String,
    /// Of the grantor's domain, as clients write them. None: the grant is of whole things, whose topics the policy has.
    #[prost(string, repeated, tag = "5")]
    pub(crate) filters: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CheckThings {
    /// The number of the request that waits.
    #[prost(uint64, tag = "1")]
    pub(crate) waiting: u64,
    /// What would be given.
    #[prost(message, required, tag = "2")]
    pub(crate) grant: ThingsChange,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CheckRoles {
    /// The number of the request that waits.
    #[prost(uint64, tag = "1")]
    pub(crate) waiting: u64,
    #[prost(string, tag = "2")]
    pub(crate) account: String,
    /// None: the question is whether the account exists. That needs feature level 18.
    #[prost(string, repeated, tag = "3")]
    pub(crate) roles: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Checked {
    #[prost(uint64, tag = "1")]
    pub(crate) waiting: u64,
    /// A sentence, if it is not so.
    #[prost(string, optional, tag = "2")]
    pub(crate) objection: Option<String>,
    /// The account whose existence was asked about, if there is none.
    #[prost(string, optional, tag = "3")]
    pub(crate) missing: Option<String>,
}

/// A request on its way to the count and back. Nothing else keeps it meanwhile.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Use {
    #[prost(string, tag = "1")]
    pub(crate) contract: String,
    #[prost(string, tag = "2")]
    pub(crate) thing: String,
    /// An encoded stanza.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) request: Bytes,
    /// What the things service knows about it so far.
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) proofs: Bytes,
    /// In the answer: a sentence, if it was not counted.
    #[prost(string, optional, tag = "5")]
    pub(crate) refusal: Option<String>,
    /// Whether the same request may be counted later.
    #[prost(bool, tag = "6")]
    pub(crate) is_too_often: bool,
}
