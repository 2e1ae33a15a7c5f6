//! Callers of the admin port: their names, their roles, and the domain that they may be confined to.
//!
//! Each request is answered by a service that knows its caller. A route admits callers of one domain only if its
//! function keeps them there; those that resolve an account, an address, a domain or a pubsub service do.

use heronry_node_telemetry::OPERATOR;
use tonic::Status;

use super::{Role, metrics};

/// The sender of a request, as its token, key or session has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The name in the audit log: `operator` for the token, `key:NAME`, `key:NAME@DOMAIN` or `oidc:NAME`.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// The only domain that it sees and changes; `None` for the whole cluster.
    pub domain: Option<String>,
}

impl Caller {
    /// The holder of the data directory's token, who administers the whole cluster.
    pub fn with_token() -> Self {
        Self {
            name: OPERATOR.to_owned(),
            role: Role::Administrator,
            domain: None,
        }
    }

    /// Whether it has at least this role for a prepared domain or, with `None`, for the whole cluster.
    pub fn may(&self, role: Role, domain: Option<&str>) -> bool {
        self.role >= role && self.domain.as_deref().is_none_or(|own| Some(own) == domain)
    }

    /// Whether a prepared domain is its own, or it has the whole cluster.
    pub fn sees(&self, domain: &str) -> bool {
        self.may(Role::Reader, Some(domain))
    }

    /// Checks what [`may`](Self::may) tells.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, with a sentence that says what is missing.
    pub fn require(&self, role: Role, domain: Option<&str>) -> Result<(), Status> {
        let name = &self.name;
        let sentence = match &self.domain {
            _ if self.may(role, domain) => return Ok(()),
            Some(own) if self.role >= role => format!("{name} has rights for the domain {own} only"),
            _ => format!(
                "this needs the role {}, and {name} is {}",
                role.name(),
                self.role.name()
            ),
        };
        metrics::refused("role");
        Err(Status::permission_denied(sentence))
    }

    /// Checks the role alone, for an operation that checks the domain itself.
    ///
    /// # Errors
    /// As [`require`](Self::require).
    pub fn require_role(&self, role: Role) -> Result<(), Status> {
        self.require(role, self.domain.as_deref())
    }

    /// Checks what [`sees`](Self::sees) tells.
    ///
    /// # Errors
    /// As [`require`](Self::require).
    pub fn require_domain(&self, domain: &str) -> Result<(), Status> {
        self.require(Role::Reader, Some(domain))
    }
}
