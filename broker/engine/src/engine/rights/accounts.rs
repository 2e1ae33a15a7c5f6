//! Sets of accounts: the readers or publishers of a topic, in a form that any shard can apply without the node's rows.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::config::Config;
use crate::link::mqtt::peer::account_of;
use crate::policy::Subject;
use heronry_xmpp::jid::Jid;

pub(super) const DIGEST_BYTES: usize = 16;

/// A set of accounts: all but the listed ones, or only those. Administrators are in it, unless it is of a shadow.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Accounts {
    #[prost(bool, tag = "1")]
    only: bool,
    /// Sorted digests of bare JIDs: their size does not depend on the names that an owner chooses.
    #[prost(bytes = "bytes", tag = "2")]
    listed: Bytes,
    /// They are the readers of a shadow at one moment, so only their connected clients count. Not below feature level 16.
    #[prost(bool, tag = "96")]
    pub are_of_shadow: bool,
    /// Those who would remain without access rules, if these open the topic. Older programs neither set nor read it.
    #[prost(message, optional, boxed, tag = "97")]
    without_rules: Option<Box<Self>>,
    /// The [marks](crate::policy::Policies::reading_marks) of the standing by which they read a shadow. Not below feature
    /// level 23.
    #[prost(fixed32, repeated, tag = "98")]
    pub standing: Vec<u32>,
}

impl Accounts {
    /// With `only`, the listed bare JIDs; without it, all others.
    pub fn new<'a>(only: bool, listed: impl IntoIterator<Item = &'a str>) -> Self {
        let mut digests: Vec<_> = listed.into_iter().map(digest).collect();
        digests.sort_unstable();
        let listed = digests.concat().into();
        Self {
            only,
            listed,
            ..Self::default()
        }
    }

    /// Nobody but administrators.
    pub fn administrators() -> Self {
        Self::new(true, [])
    }

    /// All while there are access rules, and otherwise nobody but administrators.
    pub fn by_rules() -> Self {
        Self::default().or_without_rules(Self::administrators())
    }

    /// These while there are access rules, and otherwise the others.
    pub fn or_without_rules(mut self, others: Self) -> Self {
        self.without_rules = Some(Box::new(others));
        self
    }

    /// Those who count under the present policy of a qualified topic.
    pub fn at_present(self, topic: &str, config: &Config) -> Self {
        let rules = || config.policies.rules_of(config.domain_of(account_of(topic))?);
        match self.without_rules {
            Some(others) if rules().is_none() => *others,
            _ => self,
        }
    }

    /// Whether it would have the account of a full or bare JID at most as an administrator, if no rules opened the topic.
    #[inline]
    pub fn needs_rules(&self, address: &str) -> bool {
        self.without_rules.as_ref().is_some_and(|it| it.needs_office(address))
    }

    /// The readers of a message of a shadow.
    pub fn of_shadow<'a>(only: bool, listed: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            are_of_shadow: true,
            ..Self::new(only, listed)
        }
    }

    /// Whether it is limited to listed accounts other than this one.
    pub fn is_of_others(&self, account: &str) -> bool {
        self.only && !self.listed.is_empty() && !self.lists(account)
    }

    /// Whether no account is left out.
    #[inline]
    pub fn is_everybody(&self) -> bool {
        !self.only && self.listed.is_empty()
    }

    /// Whether it has the account of a full or bare JID.
    #[inline]
    pub fn contains(&self, address: &str, config: &Config) -> bool {
        self.is_everybody() || {
            let account = Subject::at(address, None).account;
            self.lists(account) == self.only
                || (!self.are_of_shadow && Jid::parse(account).is_ok_and(|account| config.administers_own(&account)))
        }
    }

    /// Whether it has the account of a full or bare JID at most as an administrator.
    #[inline]
    pub fn needs_office(&self, address: &str) -> bool {
        !self.is_everybody() && self.lists(Subject::at(address, None).account) != self.only
    }

    /// Bytes of its lists.
    pub fn size(&self) -> usize {
        self.listed.len() + self.without_rules.as_deref().map_or(0, Self::size)
    }

    /// Whether the list has this bare JID, be it as admitted or as left out.
    pub fn lists(&self, account: &str) -> bool {
        let (digests, _) = self.listed.as_chunks::<DIGEST_BYTES>();
        !digests.is_empty() && digests.binary_search(&digest(account)).is_ok()
    }
}

pub(super) fn digest(name: &str) -> [u8; DIGEST_BYTES] {
    Sha256::digest(name).first_chunk().copied().unwrap_or_default()
}
