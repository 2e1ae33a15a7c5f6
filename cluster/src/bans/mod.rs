//! Bans: networks from which a cluster takes no connections.
//!
//! They are rows of the metadata group, beside the map and not in it: the map goes to everybody with each change, and
//! there may be a million bans. What has changed lately is there as rows, too, numbered; the map says the number of the
//! last change. So a node that hears of a newer one asks for the changes it has missed, and for the whole list only
//! when it has missed more than is kept.
//!
//! | file | |
//! |---|---|
//! | `network.rs` | what can be banned |
//! | `rows.rs` | how bans are kept, changed and read |
//! | `form.rs` | how they are sent |

mod form;
mod network;
mod rows;

#[cfg(test)]
mod tests;

pub(crate) use form::{decode_changes, encode_changes};
pub use network::{Network, NoNetwork};
pub use rows::read;
pub(crate) use rows::{TABLE, due, evaluate, last_change};

/// From this feature level on bans are rows of their own. Below, they are settings (`map::BANNED`).
pub const FEATURE_LEVEL: u32 = 7;

/// Most networks that can be banned. One more is refused.
pub const BANS_MAX: u64 = 1 << 20;

/// Most changes that are made together: they must fit into an entry of the log.
pub const CHANGES_MAX: usize = 1024;

/// Most bans, or changes, in a [`Part`].
pub const PART_MAX: usize = 8192;

/// When a ban ends, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Until(pub u64);

impl Until {
    /// It does not end by itself.
    pub const EVER: Self = Self(u64::MAX);
}

/// What becomes of a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The network.
    pub network: Network,
    /// Until when it is banned; `None`: it is not, or no longer.
    pub banned: Option<Until>,
}

/// What somebody wants to know of the bans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// What has changed after the change of that number.
    Since(u64),
    /// The list, in the order of networks, behind this one; `None`: from its beginning.
    List(Option<Network>),
}

/// A part of what somebody wants to know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Of [`Wanted::Since`]: the number of the last change in it, or of the newest when there is none. Of
    /// [`Wanted::List`]: the bans are at least as new as this change made them, so whoever has the whole list and then
    /// hears of all changes since its first part has them all.
    pub number: u64,
    /// The changes, or the bans.
    pub changes: Vec<Change>,
    /// There is more: ask again with `number`, or for the list behind the last network.
    pub more: bool,
    /// Changes since then are not kept any more: the list has to be read.
    pub forgotten: bool,
}

/// Bans cannot be changed like that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{BANS_MAX} networks are banned, and no more can be: ban larger networks instead of many small ones")]
pub struct Full;
