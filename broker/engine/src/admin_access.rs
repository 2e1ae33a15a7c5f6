//! Access to the admin port, as [`FIRST_SHARD`](crate::policy::FIRST_SHARD) stores it: named keys, sessions of the
//! console, audit entries, and the certificates that it has revoked (`docs/decisions/0039-admin-api.md`).
//!
//! No node keeps a copy of a key. Each request asks that shard's leader, so a removal holds everywhere with its answer.
//! Times are microseconds since the Unix epoch. Nothing here is written or sent below feature level 13.

use sha2::{Digest as _, Sha256};

use crate::devices::Certificate;

/// Certificates that commands have revoked, and that have not expired. Full: the next is refused.
pub const REVOKED_MAX: usize = 4096;

/// Keys of one domain, and of the cluster itself. Full: the next is refused.
pub const KEYS_MAX: usize = 256;

/// Sessions and one-time links of one owner. Full: the one that would end first is ended.
pub const SESSIONS_MAX: usize = 64;

/// Audit entries in one [`AccessStep::Append`].
pub const APPENDED_MAX: usize = 32;

/// The bytes of an [`owner_id`].
pub const OWNER_ID_BYTES: usize = 2 * HALF_ID_BYTES;

const HALF_ID_BYTES: usize = 8;

/// The place of the rows of a key or another caller. A secret begins with it, so its row is found without an index.
pub fn owner_id(domain: &str, name: &str) -> Vec<u8> {
    [domain_id(domain), Sha256::digest(name)[..HALF_ID_BYTES].to_vec()].concat()
}

/// The beginning of all [`owner_id`]s of a domain, or of the cluster itself if that is empty.
pub fn domain_id(domain: &str) -> Vec<u8> {
    Sha256::digest(domain)[..HALF_ID_BYTES].to_vec()
}

/// What stands for a secret in rows and between nodes.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Proof {
    /// An [`owner_id`].
    #[prost(bytes = "vec", tag = "1")]
    pub owner: Vec<u8>,
    /// SHA-256 of the secret, which is random and so needs neither salt nor rounds.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
}

/// A key, a session or a one-time link.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Credential {
    /// Its secret.
    #[prost(message, required, tag = "1")]
    pub proof: Proof,
    /// The name of the key; of a session or link, the name of its caller.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The name of its role.
    #[prost(string, tag = "3")]
    pub role: String,
    /// The domain that it is confined to; empty for the whole cluster.
    #[prost(string, tag = "4")]
    pub domain: String,
    /// When it was made.
    #[prost(uint64, tag = "5")]
    pub created: u64,
    /// When it ends.
    #[prost(uint64, optional, tag = "6")]
    pub expires: Option<u64>,
    /// The caller that has made a key.
    #[prost(string, tag = "7")]
    pub created_by: String,
    /// The hash of its owner's key, if a session or link ends with that key.
    #[prost(bytes = "vec", optional, tag = "8")]
    pub key_hash: Option<Vec<u8>>,
}

impl Credential {
    /// Whether it has ended by itself at that time.
    pub fn has_expired(&self, now: u64) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

/// A stored line of the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditEntry {
    /// When it happened, by the clock of the node where it did.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// A random number, which tells the entries of one moment apart.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The caller or account that acted.
    #[prost(string, tag = "3")]
    pub actor: String,
    /// The action, such as `add-account`.
    #[prost(string, tag = "4")]
    pub act: String,
    /// What it was done to.
    #[prost(string, tag = "5")]
    pub subject: String,
    /// The domain that it concerns; empty for the whole cluster.
    #[prost(string, tag = "6")]
    pub domain: String,
}

impl AuditEntry {
    /// Its place among the others, as [`AuditQuery::before`] names one.
    pub fn position(&self) -> Vec<u8> {
        [self.at.to_be_bytes(), self.id.to_be_bytes()].concat()
    }
}

/// A page of audit entries, the latest first. An empty text admits all.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditQuery {
    /// The entries are before this [position](AuditEntry::position), or before this time in eight big-endian bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub before: Vec<u8>,
    /// No entry is earlier.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// Their domain.
    #[prost(string, tag = "3")]
    pub domain: String,
    /// Whether the entries of a removed domain of that name are left out.
    #[prost(bool, tag = "4")]
    pub is_confined: bool,
    /// A part of their actor.
    #[prost(string, tag = "5")]
    pub actor: String,
    /// Their action.
    #[prost(string, tag = "6")]
    pub act: String,
    /// A part of their subject.
    #[prost(string, tag = "7")]
    pub subject: String,
    /// The most that are wanted. A page may have fewer, or none, and still have a next one.
    #[prost(uint32, tag = "8")]
    pub limit: u32,
}

/// New audit entries.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditBatch {
    /// At most [`APPENDED_MAX`].
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<AuditEntry>,
    /// Entries before this time have expired.
    #[prost(uint64, tag = "2")]
    pub kept_since: u64,
}

/// A page of keys, in the order of their [`owner_id`]s.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyQuery {
    /// A [`domain_id`]; empty for the keys of all domains and of the cluster.
    #[prost(bytes = "vec", tag = "1")]
    pub domain: Vec<u8>,
    /// Empty, or [`AccessAnswer::next`].
    #[prost(bytes = "vec", tag = "2")]
    pub from: Vec<u8>,
}

/// A new session or link.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Opening {
    /// What is stored.
    #[prost(message, required, tag = "1")]
    pub session: Credential,
    /// The one-time link that is used up for it.
    #[prost(message, optional, tag = "2")]
    pub link: Option<Proof>,
}

/// A request of a node's admin port. Each may be repeated.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AccessRequest {
    /// What the shard is to do.
    #[prost(oneof = "AccessStep", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 20, 21, 22")]
    pub step: Option<AccessStep>,
}

/// The kinds of [`AccessRequest`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum AccessStep {
    /// Stores a key. The answer has the key of that name, which is another one if the name was taken.
    #[prost(message, tag = "1")]
    AddKey(Credential),
    /// Deletes the key of this [`owner_id`]. The answer has it, if it existed.
    #[prost(bytes = "vec", tag = "2")]
    RemoveKey(Vec<u8>),
    /// Lists keys, expired ones too.
    #[prost(message, tag = "3")]
    ListKeys(KeyQuery),
    /// Answers with the key of this secret, if it is valid.
    #[prost(message, tag = "4")]
    FindKey(Proof),
    /// Stores a session or link. The answer has it, unless its link was used before.
    #[prost(message, tag = "5")]
    Open(Opening),
    /// Answers with the session or link of this secret, if it is valid.
    #[prost(message, tag = "6")]
    FindSession(Proof),
    /// Deletes the session of this secret.
    #[prost(message, tag = "7")]
    Close(Proof),
    /// Stores audit entries, and deletes those that have expired.
    #[prost(message, tag = "8")]
    Append(AuditBatch),
    /// Lists audit entries.
    #[prost(message, tag = "9")]
    ListAudit(AuditQuery),
    /// Revokes the certificate of a client. This and the next two are not sent below feature level 23.
    #[prost(message, tag = "20")]
    Revoke(Certificate),
    /// Takes back the revocation of the certificate with this id. The answer has it, if it was revoked.
    #[prost(bytes = "vec", tag = "21")]
    Reinstate(Vec<u8>),
    /// Lists all revoked certificates.
    #[prost(message, tag = "22")]
    ListRevoked(()),
}

impl AccessRequest {
    /// Whether it is about revoked certificates.
    pub const fn is_about_certificates(&self) -> bool {
        matches!(
            self.step,
            Some(AccessStep::Revoke(_) | AccessStep::Reinstate(_) | AccessStep::ListRevoked(()))
        )
    }
}

/// The answer to an [`AccessRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AccessAnswer {
    /// Keys or a session, as the step says.
    #[prost(message, repeated, tag = "1")]
    pub credentials: Vec<Credential>,
    /// The listed audit entries.
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<AuditEntry>,
    /// Where a list goes on.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub next: Option<Vec<u8>>,
    /// Why a key is not stored, as a sentence.
    #[prost(string, optional, tag = "4")]
    pub refusal: Option<String>,
    /// Revoked certificates, in the order of their ids.
    #[prost(message, repeated, tag = "20")]
    pub certificates: Vec<Certificate>,
}
