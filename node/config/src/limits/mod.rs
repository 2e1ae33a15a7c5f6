//! `[limits]`: the sections that the node declares, and how sections become the bounds of its parts. The broker
//! declares the other sections, and `sections` lists all.

mod before_auth;
mod component;
mod edge;
mod federation;
mod group;
mod http;
mod link;
mod rate;
mod sizes;
mod store;
mod upload;

use heronry_xmpp::xml;

pub use self::{before_auth::BeforeAuth, federation::Federation, group::Group, rate::Rate, store::Store};
pub(super) use self::{
    http::Http,
    link::Link,
    sizes::{Former, PAYLOAD_BYTES},
    upload::Upload,
};
use super::Limits;

impl Limits {
    /// The bounds on XML of authenticated peers.
    pub const fn xml(&self) -> xml::Limits {
        xml::Limits {
            stanza_bytes_max: self.stanza_bytes_max,
            depth_max: self.depth_max,
            attributes_max: self.attributes_max,
            name_bytes_max: self.name_bytes_max,
            namespace_bytes_max: self.namespace_bytes_max,
            namespaces_max: self.namespaces_max,
            children_max: self.children_max,
            white_space: true,
        }
    }

    /// Spans that may wait to be sent.
    pub fn spans_waiting(&self) -> usize {
        count(self.spans_waiting_max)
    }
}

/// A number from the configuration as the number of things in memory.
pub fn count(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// A default of a part as a number in the configuration.
fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Default for Limits {
    fn default() -> Self {
        let mut limits = Self::of_parts();
        limits.follow_payload(&|_| false);
        limits
    }
}

#[cfg(test)]
mod tests {
    use heronry_broker::{edge::EdgeLimits, shard};
    use heronry_cluster::transport::TransportLimits;

    use super::*;

    #[test]
    fn defaults_are_those_of_the_parts() {
        let limits = Limits::of_parts();
        assert_eq!(limits.xml(), xml::Limits::after_auth());
        assert_eq!(limits.before_auth.xml(), xml::Limits::before_auth());
        assert_eq!(limits.edge_limits(), EdgeLimits::default());
        assert_eq!(limits.shard_limits(), shard::Limits::default());
        assert_eq!(limits.group_options(), heronry_cluster::Options::default());
        assert_eq!(limits.transport_limits(), TransportLimits::default());
        assert_eq!(limits.store_options(), heronry_storage::Options::default());
    }
}
