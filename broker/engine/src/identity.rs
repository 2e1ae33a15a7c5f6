//! Identities: what access rules know of an account besides its address, and what a login adds for one session.

use std::collections::BTreeMap;
use std::sync::Arc;

use heronry_xmpp::jid::BareJid;

pub use heronry_xmpp::jid::{NameError, account_of, local_account, spelling};

/// The most roles of an account or a login.
pub const ROLES_MAX: usize = 64;

/// The most attributes of an account or a login, and the most claims.
pub const ATTRIBUTES_MAX: usize = 32;

/// The longest role, or name of an attribute, in bytes.
pub const NAME_BYTES_MAX: usize = 128;

/// The longest value of an attribute, in bytes.
pub const VALUE_BYTES_MAX: usize = 256;

/// The name, roles and attributes of an account, or those that a login gives.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Identity {
    /// The name as it was registered, in its letter case and without escapes. Empty if that is the localpart.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sorted, without repeats.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// The values of `${attribute.NAME}`.
    #[prost(btree_map = "string, string", tag = "3")]
    pub attributes: BTreeMap<String, String>,
    /// The values of `${claim.NAME}`. Only a token gives them.
    #[prost(btree_map = "string, string", tag = "4")]
    pub claims: BTreeMap<String, String>,
}

/// What a token, the hook or a certificate gives the one session that logs in with it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LoginGrant {
    /// Added to the account's own.
    #[prost(message, required, tag = "1")]
    pub identity: Identity,
    /// When the connection ends, in microseconds since 1970.
    #[prost(uint64, optional, tag = "2")]
    pub expires_at: Option<u64>,
}

/// A change of an account's roles and attributes. What it does not name stays.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IdentityChange {
    /// Roles that the account has afterwards.
    #[prost(string, repeated, tag = "1")]
    pub add_roles: Vec<String>,
    /// Roles that it loses.
    #[prost(string, repeated, tag = "2")]
    pub remove_roles: Vec<String>,
    /// Whether it loses all roles that are not added.
    #[prost(bool, tag = "3")]
    pub clear_roles: bool,
    /// New values. An empty one removes the attribute.
    #[prost(btree_map = "string, string", tag = "4")]
    pub attributes: BTreeMap<String, String>,
    /// Whether it loses all attributes that get no new value.
    #[prost(bool, tag = "5")]
    pub clear_attributes: bool,
}

/// The identity of a session, and the grant that is a part of it. One pointer, which is null for a plain account.
#[derive(Clone, Debug, Default)]
pub struct SessionIdentity(Option<Arc<(Identity, Option<LoginGrant>)>>);

/// Why roles or attributes are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// A role is empty, too long, or has a character that separates roles.
    #[error("{0:?} is no role: a role has 1 to {NAME_BYTES_MAX} bytes, no blank and none of , ; | \"")]
    Role(String),
    /// The name of an attribute is empty, too long, or has a character that ends it in a rule or a command.
    #[error("{0:?} is no name of an attribute: a name has 1 to {NAME_BYTES_MAX} bytes, no blank and none of = $ {{ }}")]
    Attribute(String),
    /// The value of the attribute with this name is too long or has a control character.
    #[error("the value of {0} has a control character, or more than {VALUE_BYTES_MAX} bytes")]
    Value(String),
    /// There are too many roles or attributes.
    #[error("an account has at most {ROLES_MAX} roles and {ATTRIBUTES_MAX} attributes")]
    TooMany,
}

impl Identity {
    /// Checks the name of a role.
    ///
    /// # Errors
    /// [`IdentityError::Role`].
    pub fn check_role(role: &str) -> Result<(), IdentityError> {
        match is_name(role, ",;|\"") {
            true => Ok(()),
            false => Err(IdentityError::Role(role.to_owned())),
        }
    }

    /// Checks an attribute or a claim.
    ///
    /// # Errors
    /// [`IdentityError::Attribute`] or [`IdentityError::Value`].
    pub fn check_attribute(name: &str, value: &str) -> Result<(), IdentityError> {
        if !is_name(name, "=${}") {
            return Err(IdentityError::Attribute(name.to_owned()));
        }
        if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) {
            return Err(IdentityError::Value(name.to_owned()));
        }
        Ok(())
    }

    /// Checks all roles, attributes and claims, and their numbers.
    ///
    /// # Errors
    /// The first fault.
    pub fn check(&self) -> Result<(), IdentityError> {
        if self.roles.len() > ROLES_MAX || self.attributes.len().max(self.claims.len()) > ATTRIBUTES_MAX {
            return Err(IdentityError::TooMany);
        }
        self.roles.iter().try_for_each(|role| Self::check_role(role))?;
        let mut values = self.attributes.iter().chain(&self.claims);
        values.try_for_each(|(name, value)| Self::check_attribute(name, value))
    }

    /// Whether it says nothing that the address of its account does not.
    pub fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// The name of its account, as it was registered.
    pub fn name_of<'a>(&'a self, account: &'a BareJid) -> &'a str {
        match self.name.as_str() {
            "" => account.local().unwrap_or_default(),
            name => name,
        }
    }

    /// The identity after a change.
    ///
    /// # Errors
    /// As [`Self::check`], for the result.
    pub fn changed(mut self, change: &IdentityChange) -> Result<Self, IdentityError> {
        self.roles
            .retain(|role| !change.clear_roles && !change.remove_roles.contains(role));
        self.roles.extend_from_slice(&change.add_roles);
        self.roles.sort_unstable();
        self.roles.dedup();
        if change.clear_attributes {
            self.attributes.clear();
        }
        self.attributes.extend(change.attributes.clone());
        self.attributes.retain(|_, value| !value.is_empty());
        self.check().map(|()| self)
    }

    /// The identity of a session: this one, of its account, with what the login has given. The account's own name and
    /// attributes win, so a login changes nothing that an administrator has set.
    pub fn with(&self, given: &Self) -> Self {
        let mut both = given.clone();
        both.name.clone_from(&self.name);
        both.roles.extend_from_slice(&self.roles);
        both.roles.sort_unstable();
        both.roles.dedup();
        both.attributes.extend(self.attributes.clone());
        both
    }
}

impl SessionIdentity {
    /// The identity of an account's sessions that have no grant.
    pub fn of(account: Option<Identity>) -> Self {
        let account = account.filter(|identity| !identity.is_plain());
        Self(account.map(|identity| Arc::new((identity, None))))
    }

    /// Whether both are copies of one identity. Equal ones that were made apart are not.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }

    /// The identity of a session with this grant; `self` is one that [`Self::of`] has made.
    #[must_use]
    pub fn with(&self, grant: Option<&LoginGrant>) -> Self {
        let Some(grant) = grant else { return self.clone() };
        let plain = Identity::default();
        let identity = self.as_deref().unwrap_or(&plain).with(&grant.identity);
        Self(Some(Arc::new((identity, Some(grant.clone())))))
    }

    /// What access rules see; `None` for a plain account without a grant.
    #[inline]
    pub fn as_deref(&self) -> Option<&Identity> {
        self.0.as_ref().map(|both| &both.0)
    }

    /// What the session's last login has given.
    pub fn grant(&self) -> Option<&LoginGrant> {
        self.0.as_ref()?.1.as_ref()
    }
}

fn is_name(text: &str, excluded: &str) -> bool {
    let is_hidden = |c: char| c.is_control() || c.is_whitespace() || heronry_xmpp::typed::is_invisible(c);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(|c: char| is_hidden(c) || excluded.contains(c))
}
