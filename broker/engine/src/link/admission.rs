//! Admission of a login that is verified outside the cluster: an edge's request, and the answer of the account's shard.
//! Not below feature level 12.

/// A login that a token, the hook or a certificate has vouched for. It may be repeated.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Admission {
    /// The prepared bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// The [name](crate::identity::Identity::name) of the account, if it is made.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Whether an account that does not exist is made, without a password.
    #[prost(bool, tag = "3")]
    pub creates: bool,
    /// Whether the account may be an administrator's.
    #[prost(bool, tag = "4")]
    pub enters_admins: bool,
    /// Whether the account may have a password.
    #[prost(bool, tag = "5")]
    pub enters_passwords: bool,
    /// The roles that the login gives, which the edge adds; `None` if it only asks whether the account exists.
    #[prost(message, optional, boxed, tag = "20")]
    pub given: Option<Box<crate::identity::Identity>>,
}

/// The answer to an [`Admission`]. An account that was made is committed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Admitted {
    /// As in the request.
    #[prost(string, tag = "1")]
    pub account: String,
    /// The version of the account's credentials, for the request for a session; absent for a refusal.
    #[prost(uint64, optional, tag = "2")]
    pub version: Option<u64>,
    /// Why there is no version.
    #[prost(enumeration = "Refusal", tag = "3")]
    pub refusal: i32,
}

/// Why a login is not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Refusal {
    /// The shard cannot say now.
    Unavailable = 0,
    /// There is no such account, and none is to be made.
    UnknownAccount = 1,
    /// The account is disabled.
    Disabled = 2,
    /// The account is an administrator's.
    Administrator = 3,
    /// The account has a password.
    HasPassword = 4,
    /// The address is the broker's own, held by an invitation, or of a domain that is not served.
    Reserved = 5,
    /// The user name means another account than the token does. Only an edge says so.
    OtherAccount = 6,
}

impl Admitted {
    /// The answer for this account.
    pub fn new(account: String, result: Result<u64, Refusal>) -> Self {
        Self {
            account,
            version: result.ok(),
            refusal: result.err().unwrap_or_default().into(),
        }
    }

    /// The version, or the refusal.
    pub fn result(&self) -> Result<u64, Refusal> {
        self.version.ok_or_else(|| self.refusal())
    }
}

impl Refusal {
    /// The name for metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::UnknownAccount => "unknown-account",
            Self::Disabled => "account-disabled",
            Self::Administrator => "administrator",
            Self::HasPassword => "account-has-password",
            Self::Reserved => "reserved-name",
            Self::OtherAccount => "other-account",
        }
    }
}
