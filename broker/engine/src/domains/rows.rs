//! The stored form of a domain, and the requests with which operators read and change it.

/// Whether a command has added a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum DomainState {
    /// It is served only if the configuration names it. A removed domain has this state, too.
    NotAdded = 0,
    /// It is served.
    Added = 1,
    /// Its rows are being deleted. Shards still route its addresses, but admit no client and no new account.
    Removing = 2,
}

/// A domain as shards store it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainRow {
    /// Prepared (RFC 7622 §3.2).
    #[prost(string, tag = "1")]
    pub name: String,
    /// The number of its changes. The row of a removed domain stays, so this never falls.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether a command has added it.
    #[prost(enumeration = "DomainState", tag = "3")]
    pub state: i32,
    /// The bare JIDs of its administrators, which are accounts of this domain.
    #[prost(string, repeated, tag = "4")]
    pub admins: Vec<String>,
    /// Whether nothing passes between it and any other domain.
    #[prost(bool, tag = "5")]
    pub isolated: bool,
    /// What it may use.
    #[prost(message, required, tag = "6")]
    pub quotas: Quotas,
}

/// What a domain may use in the whole cluster. `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Quotas {
    /// Connected clients of all protocols.
    #[prost(uint64, optional, tag = "1")]
    pub connections: Option<u64>,
    /// Messages that its clients send in a second.
    #[prost(uint64, optional, tag = "2")]
    pub messages_per_second: Option<u64>,
    /// Nodes of its pubsub service.
    #[prost(uint64, optional, tag = "3")]
    pub topics: Option<u64>,
    /// Bytes that the cluster keeps for it.
    #[prost(uint64, optional, tag = "4")]
    pub stored_bytes: Option<u64>,
}

impl Quotas {
    /// The value in a [`DomainChange`] that takes a quota away.
    pub const UNLIMITED: u64 = u64::MAX;

    fn with(self, change: Self) -> Self {
        let one = |former: Option<u64>, new: Option<u64>| new.or(former).filter(|max| *max != Self::UNLIMITED);
        Self {
            connections: one(self.connections, change.connections),
            messages_per_second: one(self.messages_per_second, change.messages_per_second),
            topics: one(self.topics, change.topics),
            stored_bytes: one(self.stored_bytes, change.stored_bytes),
        }
    }
}

/// A change of a domain. What it does not name stays, and a repeat changes nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainChange {
    /// Prepared.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The next state. [`DomainState::NotAdded`] ends a removal, and drops all settings.
    #[prost(enumeration = "DomainState", optional, tag = "2")]
    pub state: Option<i32>,
    /// Accounts that become administrators.
    #[prost(string, repeated, tag = "3")]
    pub appointed: Vec<String>,
    /// Accounts that are administrators no longer.
    #[prost(string, repeated, tag = "4")]
    pub dismissed: Vec<String>,
    /// See [`DomainRow::isolated`].
    #[prost(bool, optional, tag = "5")]
    pub isolated: Option<bool>,
    /// The quotas that change; see [`Quotas::UNLIMITED`].
    #[prost(message, required, tag = "6")]
    pub quotas: Quotas,
}

impl DomainChange {
    /// A change of the state alone.
    pub fn to(name: &str, state: DomainState) -> Self {
        Self {
            name: name.to_owned(),
            state: Some(state.into()),
            ..Self::default()
        }
    }
}

impl DomainRow {
    /// Whether it says nothing, as that of a removed domain.
    pub fn is_blank(&self) -> bool {
        *self == self.with(&DomainChange::to(&self.name, DomainState::NotAdded))
    }

    /// The row after a change, with the same version.
    pub(super) fn with(&self, change: &DomainChange) -> Self {
        let mut row = Self {
            name: change.name.clone(),
            version: self.version,
            ..Self::default()
        };
        if change.state == Some(DomainState::NotAdded.into()) {
            return row;
        }
        row.state = change.state.unwrap_or(self.state);
        row.isolated = change.isolated.unwrap_or(self.isolated);
        row.quotas = self.quotas.with(change.quotas);
        row.admins = [&self.admins[..], &change.appointed[..]].concat();
        row.admins.retain(|admin| !change.dismissed.contains(admin));
        row.admins.sort_unstable();
        row.admins.dedup();
        row
    }
}

/// An operator's request about domains in one shard. Each may be repeated.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainRequest {
    /// What the shard is to do.
    #[prost(oneof = "DomainStep", tags = "1, 2, 3, 4")]
    pub step: Option<DomainStep>,
}

/// The kinds of [`DomainRequest`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum DomainStep {
    /// Lists a page of the rows whose names follow this one.
    #[prost(string, tag = "1")]
    List(String),
    /// Has [`FIRST_SHARD`](crate::policy::FIRST_SHARD) make a change. The answer has the row for the other shards.
    #[prost(message, tag = "2")]
    Change(DomainChange),
    /// Stores this row, unless the shard has a later one.
    #[prost(message, tag = "3")]
    Put(DomainRow),
    /// Deletes a slice of what the services keep for a domain that is being removed.
    #[prost(message, tag = "4")]
    Purge(Purge),
}

/// A step of the removal of a domain's nodes, rooms and other entities.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Purge {
    /// The domain.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Where the step begins: 0, or [`DomainAnswer::next_slot`].
    #[prost(uint32, tag = "2")]
    pub slot: u32,
}

impl From<DomainStep> for DomainRequest {
    fn from(step: DomainStep) -> Self {
        Self { step: Some(step) }
    }
}

/// The answer to a [`DomainRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainAnswer {
    /// The listed rows in the order of their names, or the changed one.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<DomainRow>,
    /// Whether a list or a purge has to go on.
    #[prost(bool, tag = "2")]
    pub has_more: bool,
    /// Why a change is not made, as a sentence.
    #[prost(string, optional, tag = "3")]
    pub refusal: Option<String>,
    /// Where a purge goes on.
    #[prost(uint32, tag = "4")]
    pub next_slot: u32,
}
