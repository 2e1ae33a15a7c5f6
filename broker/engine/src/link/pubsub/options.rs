//! The options of a subscription (XEP-0060 §6.3, §16.4.2), as rows and effects have them.

use super::notice::Way;

/// The types of subscription to a collection (XEP-0248 §6.1), and their numbers in rows.
pub const TYPES: [(&str, u32); 3] = [("nodes", 0), ("items", 1), ("all", 2)];

/// The `show` values of an available resource (RFC 6121 §4.7.2.1), and the bit of each; `online` stands for no
/// `<show/>`.
pub const SHOWS: [(&str, u32); 5] = [("chat", 1), ("online", 2), ("away", 4), ("xa", 8), ("dnd", 16)];

/// The default time between two digests, in milliseconds.
pub const DIGEST_FREQUENCY_DEFAULT: u32 = 60_000;

/// All `show` values: subscribers are notified whether they are available or not.
pub(crate) const ANY_SHOW: u32 = 31;

/// The options of one subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Options {
    /// Whether notifications are delivered.
    #[prost(bool, tag = "1")]
    pub deliver: bool,
    /// The `show` values with which a resource is notified, a bit each.
    #[prost(uint32, tag = "2")]
    pub shows: u32,
    /// When the subscription ends, in microseconds; 0: it does not.
    #[prost(uint64, tag = "3")]
    pub expire: u64,
    /// The subscription ends when the subscriber becomes unavailable (§12.5).
    #[prost(bool, tag = "4")]
    pub temporary: bool,
    /// At a collection: the subscription type, see [`TYPES`].
    #[prost(uint32, tag = "5")]
    pub type_: u32,
    /// At a collection: the subscription depth; by default 1.
    #[prost(uint32, optional, tag = "6")]
    pub depth: Option<u32>,
    /// Notifications are gathered, and come several in one message.
    #[prost(bool, tag = "7")]
    pub digest: bool,
    /// The minimum time between two digests in milliseconds; by default [`DIGEST_FREQUENCY_DEFAULT`].
    #[prost(uint32, optional, tag = "8")]
    pub digest_frequency: Option<u32>,
    /// Notifications have a `<body/>` besides the payload (§12.8).
    #[prost(bool, tag = "9")]
    pub include_body: bool,
}

impl Options {
    /// The default options of a subscription.
    pub fn by_default() -> Self {
        Self {
            deliver: true,
            shows: ANY_SHOW,
            expire: 0,
            temporary: false,
            type_: 0,
            depth: None,
            digest: false,
            digest_frequency: None,
            include_body: false,
        }
    }

    /// Whether the subscriber gets the common notification, regardless of its presence.
    pub fn is_plain(&self) -> bool {
        !self.digest && !self.include_body && !self.asks_for_presence()
    }

    /// The time for which a notification waits for others to share a digest, in microseconds.
    pub fn digest_interval(&self) -> u64 {
        u64::from(self.digest_frequency.unwrap_or(DIGEST_FREQUENCY_DEFAULT)) * 1000
    }

    /// Whether the subscriber wants a notification that comes this way. Type and depth never exclude those of the
    /// subscribed node itself.
    pub fn wants(&self, way: &Way) -> bool {
        let of_that_type = match self.type_ {
            0 => way.of_nodes,
            1 => !way.of_nodes,
            _ => true,
        };
        self.deliver && (way.depth == 0 || (of_that_type && way.depth <= self.depth.unwrap_or(1)))
    }

    /// Whether two subscriptions to one collection have the same type and different depths (XEP-0248 §6.1.3).
    pub fn overlaps(&self, other: &Self) -> bool {
        self.type_ == other.type_ && self.depth.unwrap_or(1) != other.depth.unwrap_or(1)
    }

    /// Whether delivery depends on presence. The set of all values is no restriction, because it is the form's default.
    pub fn asks_for_presence(&self) -> bool {
        self.shows != ANY_SHOW
    }

    /// Whether a resource that shows this is to be notified; `None` is mere availability.
    pub fn takes(&self, show: Option<&str>) -> bool {
        let show = show.unwrap_or("online");
        SHOWS.iter().any(|(word, bit)| *word == show && self.shows & bit != 0)
    }
}
