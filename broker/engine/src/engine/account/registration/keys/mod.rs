//! Registration keys: the right to make a number of accounts. A key with a secret signs registration forms (XEP-0348);
//! a key without one is an invitation (XEP-0401), stored under the hash of its token.
//!
//! A key is a row of its *issuer*: the account that invites, or [`operator`].
//! `docs/decisions/0023-registration-keys.md` explains how the quota stays exact while key and account are in different
//! shards.

mod effect;
mod management;
mod redemption;

use std::fmt;
use std::time::Duration;

use prost::Message as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use self::effect::RegistrationEffect;
pub use self::management::{KEYS_AT_ONCE_MAX, KeyCommand};
pub use self::redemption::KeyRequest;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError, Timestamp};
use heronry_xmpp::hex;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::Random;

/// Random bytes in the token of an invitation.
const TOKEN_BYTES: usize = 16;

/// The prefix of invitation ids.
const INVITATION: &str = "invitation-";

/// How accounts are made where registration is not open.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Whether signed forms are accepted.
    pub signed: bool,
    /// Which accounts may invite.
    pub inviters: Inviters,
    /// How long an invitation is valid.
    pub invitation_lifetime: Duration,
    /// A web page that explains an invitation; its URI is appended as the fragment (XEP-0379 §3.3).
    pub landing_url: Option<String>,
}

/// Which accounts may invite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum Inviters {
    /// There are no invitations.
    #[default]
    Nobody,
    /// Administrators.
    Admins,
    /// All accounts.
    Everybody,
}

/// A registration key, as it is stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct RegistrationKey {
    /// Its name: the `oauth_consumer_key` of a signed form.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The consumer secret. Empty in an invitation, and in listings.
    #[prost(string, tag = "2")]
    pub secret: String,
    /// The addresses that it may register; one `*` stands for any text.
    #[prost(string, tag = "3")]
    pub accounts: String,
    /// How many accounts it may register.
    #[prost(uint64, tag = "4")]
    pub quota: u64,
    /// How many it has registered.
    #[prost(uint64, tag = "5")]
    pub used: u64,
    /// The end of its validity, in microseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "6")]
    pub expires: Option<u64>,
    /// Whether it has been revoked, which is final.
    #[prost(bool, tag = "7")]
    pub revoked: bool,
    /// Whether the new account and the issuer become contacts.
    #[prost(bool, tag = "8")]
    pub subscribes: bool,
}

/// Where a key is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyAddress {
    /// The account that has invited, or [`operator`].
    pub issuer: BareJid,
    /// The key's id.
    pub id: String,
}

/// The issuer of the keys that are made through the admin port. No account can have this address (RFC 2606 §2).
pub fn operator() -> BareJid {
    BareJid::new(Some("operator"), "registration.invalid").expect("a valid address")
}

/// A token for an invitation of this account, or of the operator: random bytes and the issuer's localpart, in
/// hexadecimal.
pub fn new_token(issuer: Option<&BareJid>, random: &mut dyn Random) -> String {
    let mut bytes = [0; TOKEN_BYTES];
    random.fill(&mut bytes);
    hex::encode(&bytes) + &hex::encode(issuer.and_then(BareJid::local).unwrap_or_default().as_bytes())
}

/// The id of the invitation with this token.
pub fn invitation_id(token: &str) -> String {
    format!("{INVITATION}{}", hex::encode(&Sha256::digest(token)[..TOKEN_BYTES]))
}

impl KeyAddress {
    /// The address of an operator's key.
    pub fn of_operator(id: &str) -> Self {
        Self {
            issuer: operator(),
            id: id.to_owned(),
        }
    }

    /// The address of the invitation whose token is presented at `domain`. A malformed token leads to an address
    /// without a key.
    pub fn of_token(token: &str, domain: &str) -> Self {
        let local = token
            .get(2 * TOKEN_BYTES..)
            .and_then(hex::decode)
            .and_then(|local| String::from_utf8(local).ok())
            .filter(|local| !local.is_empty());
        let issuer = local.and_then(|local| BareJid::new(Some(&local), domain).ok());
        Self {
            issuer: issuer.unwrap_or_else(operator),
            id: invitation_id(token),
        }
    }

    pub(crate) fn row_key(&self) -> Key {
        account_key(Table::RegistrationKey, self.issuer.as_str(), self.id.as_bytes())
    }

    pub(crate) fn read(&self, rows: &dyn Rows) -> Result<Option<RegistrationKey>, RowsError> {
        rows.row(&self.row_key())?.map(|row| decode(&row)).transpose()
    }
}

impl RegistrationKey {
    /// Checks what an operator has written.
    ///
    /// # Errors
    /// A sentence that describes the mistake.
    pub fn validate(&self) -> Result<(), &'static str> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
        if self.id.len() > 64
            || !self.id.starts_with(|first: char| first.is_ascii_alphanumeric())
            || !self.id.bytes().all(is_plain)
        {
            return Err("an id is a letter or digit, followed by at most 63 letters, digits and `-._:`");
        }
        let secret_bytes = if self.is_invitation() { 0..=0 } else { 16..=128 };
        if !secret_bytes.contains(&self.secret.len()) {
            return Err("a secret has 16 to 128 bytes, and its id does not begin with `invitation-`");
        }
        let example = self.accounts.replacen('*', "x", 1);
        let is_account = BareJid::parse(&example).is_ok_and(|jid| jid.local().is_some() && jid.as_str() == example);
        if self.accounts != "*" && (!is_account || example.contains('*') || example.len() > 256) {
            return Err(
                "accounts are `*`, or an address in lower case with at most one `*`, such as `lamp-*@example.org`",
            );
        }
        Ok(())
    }

    /// Whether its id is that of an invitation.
    pub fn is_invitation(&self) -> bool {
        self.id.starts_with(INVITATION)
    }

    /// Whether it is neither revoked nor expired.
    pub fn is_valid(&self, now: Timestamp) -> bool {
        !self.revoked && self.expires.is_none_or(|expires| now.0 < expires)
    }

    /// Whether it has registered as many accounts as it may.
    pub const fn is_used_up(&self) -> bool {
        self.used >= self.quota
    }

    fn covers(&self, account: &BareJid) -> bool {
        match self.accounts.split_once('*') {
            Some((prefix, suffix)) => account
                .as_str()
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.ends_with(suffix)),
            None => self.accounts == account.as_str(),
        }
    }
}

impl fmt::Debug for RegistrationKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegistrationKey({}, {} of {})", self.id, self.used, self.quota)
    }
}

pub(super) fn decode(row: &[u8]) -> Result<RegistrationKey, RowsError> {
    RegistrationKey::decode(row).map_err(|_| RowsError("the row of a registration key is damaged".to_owned()))
}
