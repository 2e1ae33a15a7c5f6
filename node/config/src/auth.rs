//! `[auth]`: mechanisms, and what happens when a resource is bound twice.

use std::time::Duration;

pub use heronry_broker::shard::Conflict as ResourceConflict;
use heronry_gateway::units;
use heronry_xmpp::sasl::ScramHash;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{HttpHook, Jwt};

/// `[auth]`: who may log in, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// SASL mechanisms offered. `PLAIN` is offered inside TLS only; SCRAM is also offered without TLS when `tls.required` is
    /// `false`. New accounts get keys for every SCRAM mechanism listed here. `ANONYMOUS` is not offered unless it
    /// is listed: it gives anybody a temporary account, which talks to others, stores nothing and is gone with its
    /// connection (XEP-0175).
    pub mechanisms: Vec<Mechanism>,
    /// The only domain whose clients are offered `ANONYMOUS`; one of `domains`. When not set: all of them.
    #[schemars(with = "Option<units::Domain>")]
    pub anonymous_domain: Option<String>,
    /// Whether anybody may make an account, change its password and remove it (XEP-0077). Offered without TLS only when
    /// `tls.required` is `false`; `limits.rate` says how often.
    pub registration: bool,
    /// What happens when a client asks for a resource that another connection of its account has: `replace` ends the other connection,
    /// `refuse` gives the client an error, `rename` gives it another resource. A connection that is lost stands in nobody's way.
    pub resource_conflict: ResourceConflict,
    /// How long a token is good that a client asks for to log in with the next time, in place of its password (XEP-0484). A client that uses
    /// one gets another when half of the time is over; a new password makes all of them void. `0s`: there are no tokens.
    #[serde(with = "units::Time")]
    pub token_lifetime: Duration,
    /// Accounts that may administer the broker over XMPP. At pubsub services they may do what a node's owners may, at every node.
    #[schemars(with = "Vec<units::BareJid>")]
    pub admins: Vec<String>,
    /// Logins with a token.
    pub jwt: Jwt,
    /// Logins that a hook judges.
    pub http: HttpHook,
}

impl Default for Auth {
    fn default() -> Self {
        use Mechanism::{Plain, ScramSha1, ScramSha256, ScramSha512};
        Self {
            mechanisms: vec![ScramSha512, ScramSha256, ScramSha1, Plain],
            anonymous_domain: None,
            registration: false,
            resource_conflict: ResourceConflict::Replace,
            token_lifetime: Duration::from_secs(21 * 24 * 3600),
            admins: Vec::new(),
            jwt: Jwt::default(),
            http: HttpHook::default(),
        }
    }
}

impl Auth {
    /// The hashes that new accounts get keys for.
    pub fn scram_hashes(&self) -> Vec<ScramHash> {
        let hashes: Vec<_> = self
            .mechanisms
            .iter()
            .filter_map(|mechanism| mechanism.scram_hash())
            .collect();
        // PLAIN alone is checked against keys, too.
        if hashes.is_empty() {
            vec![ScramHash::Sha512]
        } else {
            hashes
        }
    }
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub enum Mechanism {
    /// RFC 7677's pattern with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// RFC 7677.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// RFC 5802.
    #[serde(rename = "SCRAM-SHA-1")]
    ScramSha1,
    /// RFC 4616.
    #[serde(rename = "PLAIN")]
    Plain,
    /// RFC 4505.
    #[serde(rename = "ANONYMOUS")]
    Anonymous,
}

impl Mechanism {
    /// The hash whose keys the mechanism needs; `None` for PLAIN, which is checked against any of them, and for
    /// ANONYMOUS.
    pub const fn scram_hash(self) -> Option<ScramHash> {
        match self {
            Self::ScramSha512 => Some(ScramHash::Sha512),
            Self::ScramSha256 => Some(ScramHash::Sha256),
            Self::ScramSha1 => Some(ScramHash::Sha1),
            Self::Plain | Self::Anonymous => None,
        }
    }
}
