//! Federation: stanzas to and from other servers (RFC 6120, `docs/decisions/0025-federation.md`).
//!
//! - `queue`: in the shard of a remote domain, the stanzas that wait for it, and which stream carries them;
//! - `server_stream`, in the crate of the edge: one server-to-server stream, initiated by either side;
//! - [`Policy`]: which domains are allowed, and how they must prove their identity;
//! - [`Report`]: what streams tell queues.

mod policy;
mod report;

use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::{bidi, dialback};

pub use crate::engine::federation::{PairStatus, QueueLimits};
pub use crate::levels::FEDERATION as FEATURE_LEVEL;
pub use policy::{DomainPattern, Policy, Proof, Trust};
pub use report::{Failure, Report, Step, StreamEvent, StreamInfo};

static HAPPY_EYEBALLS: Spec = Spec {
    document: "XEP-0495",
    title: "Happy Eyeballs",
    version: "0.1.0",
    host_features: &[],
    account_features: &[],
};

/// A domain pair: the unit of authentication and of order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    /// The domain of the other server.
    pub remote: BareJid,
    /// The domain of this cluster.
    pub local: BareJid,
}

impl Pair {
    /// The pair of an outgoing stanza; `None` when it lacks an address.
    pub(crate) fn of_outgoing(stanza: &Stanza) -> Option<Self> {
        Some(Self {
            remote: stanza.to.as_ref()?.to_bare().to_domain(),
            local: stanza.from.as_ref()?.to_bare().to_domain(),
        })
    }
}

/// The documents that server-to-server streams follow.
pub fn specs() -> impl Iterator<Item = &'static Spec> {
    dialback::SPECS.iter().chain([&bidi::SPEC, &HAPPY_EYEBALLS])
}
