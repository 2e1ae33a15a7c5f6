//! Size bounds that depend on the feature level, and the words in which a refusal names them.
//!
//! A cluster node below level 10 ends a link over a large frame. Until the cluster has that level, stanzas and items
//! keep the *former* bounds: those that such a node has with the same configuration.

pub use crate::levels::SIZES as FEATURE_LEVEL;

use std::fmt;

use heronry_xmpp::stanza::{Parsed, StanzaError};

/// The default bound on a stanza below that level, in bytes.
pub const FORMER_STANZA_BYTES: usize = 256 << 10;

/// The default bound on the XML of an item below that level, in bytes.
pub const FORMER_ITEM_BYTES: usize = 128 << 10;

/// A bound in bytes. It is displayed as the text of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The largest size that passes.
    pub bytes: usize,
    what: &'static str,
    key: &'static str,
    awaits_upgrade: bool,
}

impl Bound {
    /// The bound that `key` sets on `what`, such as "a payload".
    pub const fn new(what: &'static str, key: &'static str, bytes: usize) -> Self {
        Self {
            bytes,
            what,
            key,
            awaits_upgrade: false,
        }
    }

    /// The bound on the bytes of a payload.
    pub const fn payload(bytes: usize) -> Self {
        Self::new("a payload", "limits.payload_bytes_max", bytes)
    }

    /// The bound on a stanza or an MQTT packet at a feature level.
    #[inline]
    pub const fn stanza(bytes: usize, former: usize, level: u32) -> Self {
        let key = "limits.stanza_bytes_max, which by default follows limits.payload_bytes_max";
        Self::new("a stanza or packet", key, bytes).at(level, former)
    }

    /// The bound on the XML of an item at a feature level.
    #[inline]
    pub const fn item(bytes: usize, former: usize, level: u32) -> Self {
        let key = "limits.pubsub.payload_bytes_max, which by default follows limits.payload_bytes_max";
        Self::new("a payload as XML", key, bytes).at(level, former)
    }

    const fn at(mut self, level: u32, former: usize) -> Self {
        if level < FEATURE_LEVEL && former < self.bytes {
            (self.bytes, self.awaits_upgrade) = (former, true);
        }
        self
    }

    /// Refuses a stanza of `bytes` that is beyond the bound. Only its head goes on, and its stream stays.
    pub fn applied_to(self, parsed: Parsed, bytes: usize) -> Parsed {
        match parsed {
            Parsed::Stanza(stanza) if bytes > self.bytes => Parsed::Refused {
                head: stanza.head(),
                error: StanzaError::policy_violation().with_text(self.to_string()),
            },
            parsed => parsed,
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has at most {} bytes", self.what, self.bytes)?;
        if self.awaits_upgrade {
            write!(f, " until `heronry cluster upgrade` sets feature level {FEATURE_LEVEL}")?;
        }
        write!(f, " ({})", self.key)
    }
}
