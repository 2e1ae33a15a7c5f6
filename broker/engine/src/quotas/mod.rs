//! Usage figures and quotas of domains (`docs/access/tenants.md`, `docs/decisions/0037-tenants.md`).
//!
//! A process has the [`Totals`] of each domain: what its own shards and its edge count, and what the other cluster
//! nodes have reported. Each shard adds its part through a `Meter`, which also takes places within a quota.

mod meter;
mod stored;
mod survey;
mod totals;

pub use self::meter::{Meter, Tally};
pub(crate) use self::survey::Survey;
pub use self::totals::{Figure, Figures, LOAD_MINUTES, Ledger, Totals};
use crate::engine::RefusalReason;
use heronry_mqtt::Reason;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;

/// A quota that refuses. That of the message rate only delays, and is the edge's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// The connections of a domain.
    Connections,
    /// Its topics and pubsub nodes.
    Topics,
    /// The bytes that it has stored.
    StoredBytes,
    /// The `max_bytes` of a stream that refuses.
    StreamFull,
    /// `limits.streams.copies_bytes_max`.
    StreamCopies,
}

impl Quota {
    const ALL: [Self; 5] = [
        Self::Connections,
        Self::Topics,
        Self::StoredBytes,
        Self::StreamFull,
        Self::StreamCopies,
    ];

    /// The sentence that a client gets.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Connections => "the domain has reached its quota of connections",
            Self::Topics => "the domain has reached its quota of topics",
            Self::StoredBytes => "the domain has reached its quota of stored bytes",
            Self::StreamFull => "a stream that records this topic is full",
            Self::StreamCopies => "the message is too large for as many streams as record this topic",
        }
    }

    /// The reason in metrics and traces.
    pub const fn refusal(self) -> RefusalReason {
        match self {
            Self::Connections => RefusalReason::QuotaConnections,
            Self::Topics => RefusalReason::QuotaTopics,
            Self::StoredBytes => RefusalReason::QuotaStoredBytes,
            Self::StreamFull => RefusalReason::StreamFull,
            Self::StreamCopies => RefusalReason::StreamCopies,
        }
    }

    /// The refusal in XMPP.
    pub fn error(self) -> StanzaError {
        StanzaError::resource_constraint().with_text(self.text())
    }

    /// The quota whose [`Self::error`] this is.
    pub fn of_error(error: &StanzaError) -> Option<Self> {
        let text = error.text.as_deref()?;
        Self::ALL.into_iter().find(|quota| quota.text() == text)
    }

    /// The refusal on its way to an MQTT client: a code that MQTT does not assign. The edge writes *Quota exceeded*
    /// with [`Self::text`] for it.
    pub const fn reason(self) -> Reason {
        Reason(0xf0 + self as u8)
    }

    /// The quota whose [`Self::reason`] this is.
    pub fn of_reason(reason: Reason) -> Option<Self> {
        Self::ALL.into_iter().find(|quota| quota.reason() == reason)
    }

    /// The code that a client gets for a shard's.
    pub fn for_client(reason: Reason) -> Reason {
        Self::of_reason(reason).map_or(reason, |_| Reason::QUOTA_EXCEEDED)
    }
}

/// The domain for which the client at a bare or full address counts. Components, other servers and the gateways' own
/// account count for none.
pub fn domain_of_client(address: &str) -> Option<&str> {
    let bare = address.split_once('/').map_or(address, |(bare, _)| bare);
    let (local, domain) = bare.split_once('@')?;
    (local != SERVICE_ACCOUNT).then_some(domain)
}
