//! Rights at a pubsub node: affiliations, access models and publish models. The numbers are on disk.

/// An entity's affiliation with a node (XEP-0060 §4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Affiliation {
    /// Nothing: there is no row.
    None = 0,
    /// May do everything.
    Owner = 1,
    /// May publish, subscribe and retrieve.
    Publisher = 2,
    /// May publish, and nothing else.
    PublishOnly = 3,
    /// May subscribe and retrieve.
    Member = 4,
    /// May do nothing.
    Outcast = 5,
}

/// The entities that may subscribe and retrieve items (XEP-0060 §4.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum AccessModel {
    /// All entities.
    Open = 0,
    /// Subscribers to an owner's presence.
    Presence = 1,
    /// Contacts in certain groups of an owner's roster.
    Roster = 2,
    /// Entities that an owner approves.
    Authorize = 3,
    /// Entities that an owner has listed.
    Whitelist = 4,
}

/// The entities that may publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum PublishModel {
    /// Publishers and owners.
    Publishers = 0,
    /// Subscribers, too.
    Subscribers = 1,
    /// All entities.
    Open = 2,
}
