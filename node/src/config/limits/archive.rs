//! `[limits.archive]`: message archives.

use heronry_broker::archive;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{count, number};

/// `[limits.archive]`: the message archives of accounts and rooms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Archive {
    /// Size of the messages of one kind (`chat`, `groupchat`, `headline`, `data`) in one archive; beyond it the oldest eighth is deleted.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub bytes_max: usize,
    /// Messages in a page of results; the client asks for the next page.
    pub page_messages_max: u32,
    /// Size of a page of results, which has one message at least. No more than `limits.stanza_bytes_max` counts.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub page_bytes_max: usize,
    /// Addresses in the archiving preferences of an account (XEP-0441); beyond it the request gets `resource-constraint`.
    pub preferences_max: u32,
}

impl Archive {
    /// A page is one message between cluster nodes, like a stanza.
    pub(super) fn limits(&self, stanza_bytes_max: usize) -> archive::Limits {
        archive::Limits {
            bytes_max: self.bytes_max,
            page_messages_max: count(self.page_messages_max),
            page_bytes_max: self.page_bytes_max.min(stanza_bytes_max),
            preferences_max: count(self.preferences_max),
        }
    }
}

impl Default for Archive {
    fn default() -> Self {
        let limits = archive::Limits::default();
        Self {
            bytes_max: limits.bytes_max,
            page_messages_max: number(limits.page_messages_max),
            page_bytes_max: limits.page_bytes_max,
            preferences_max: number(limits.preferences_max),
        }
    }
}
