//! Subjects and actions: the client that rules are asked about, and what it wants to do.

use heronry_xmpp::sasl::is_reserved;

use super::{Owners, PartyKind};
use crate::identity::Identity;

/// What a rule allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Action {
    /// Writing to a topic.
    Publish = 0,
    /// Reading a topic, in any way.
    Subscribe = 1,
    /// Setting or deleting a retained value. A question about it includes [`Self::Publish`].
    Retain = 2,
    /// Sending a 1:1 message.
    Message = 3,
    /// Sending a request (`<iq/>`) to a device that does not share its presence with the sender.
    Request = 4,
}

impl Action {
    /// All actions, in the order of their numbers.
    pub const ALL: [Self; 5] = [
        Self::Publish,
        Self::Subscribe,
        Self::Retain,
        Self::Message,
        Self::Request,
    ];

    /// The word for it in a policy file.
    pub const fn name(self) -> &'static str {
        ["publish", "subscribe", "retain", "message", "request"][self as usize]
    }

    /// Whether it is directed at an address, not at a topic.
    pub const fn has_recipient(self) -> bool {
        matches!(self, Self::Message | Self::Request)
    }
}

/// A client, or the recipient of a message.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The bare JID, of any domain.
    pub account: &'a str,
    /// The MQTT client identifier or the XMPP resource.
    pub client: Option<&'a str>,
    /// `None` for an account without a registered name, roles and attributes.
    pub identity: Option<&'a Identity>,
    /// Without them no rule with `thing:` holds.
    pub(crate) owners: Option<&'a Owners<'a>>,
}

impl<'a> Subject<'a> {
    /// The subject at a full or bare JID.
    #[inline]
    pub fn at(jid: &'a str, identity: Option<&'a Identity>) -> Self {
        let slash = jid.bytes().position(|byte| byte == b'/');
        Self {
            account: slash.map_or(jid, |at| &jid[..at]),
            client: slash.map(|at| &jid[at + 1..]),
            identity,
            owners: None,
        }
    }

    /// The subject in a shard that knows these owners of things.
    #[inline]
    pub fn among(self, owners: &'a Owners<'a>) -> Self {
        let owners = Some(owners);
        Self { owners, ..self }
    }

    /// Its full JID, or the bare one if it has no client.
    pub fn address(&self) -> String {
        let full = self.client.map(|client| [self.account, "/", client].concat());
        full.unwrap_or_else(|| self.account.to_owned())
    }

    /// The name of its account, as it was registered.
    pub(crate) fn name(&self) -> &'a str {
        let registered = self.identity.map(|identity| &*identity.name);
        let local = || self.account.split_once('@').unwrap_or_default().0;
        registered.filter(|name| !name.is_empty()).unwrap_or_else(local)
    }

    /// The domain of its address.
    pub fn domain(&self) -> &'a str {
        self.account.split_once('@').map_or(self.account, |(_, domain)| domain)
    }

    /// The subject as the policy of `domain` sees it.
    #[inline]
    pub(super) fn seen_from(&self, domain: &str) -> Party<'a> {
        let at = self.account.bytes().position(|byte| byte == b'@');
        let (local, own) = at.map_or(("", self.account), |at| (&self.account[..at], &self.account[at + 1..]));
        let (kind, group) = match (own == domain, is_reserved(local)) {
            (true, true) => (Some(PartyKind::Anonymous), ""),
            (true, false) => (at.map(|_| PartyKind::Everybody), ""),
            (false, true) => (None, ""),
            (false, false) => (Some(PartyKind::Domain), own),
        };
        // Another domain's administrators must not be able to hand out the rights of this one.
        let identity = self.identity.filter(|_| own == domain);
        let registered = identity.map(|identity| &*identity.name).filter(|name| !name.is_empty());
        Party {
            account: self.account,
            group: kind.map(|kind| (kind, group)),
            name: (kind == Some(PartyKind::Everybody)).then_some(registered.unwrap_or(local)),
            client: self.client,
            identity,
            thing: None,
            owners: self.owners,
        }
    }
}

/// A subject in the eyes of one domain's policy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Party<'a> {
    pub(super) account: &'a str,
    /// The one of `*`, `anonymous` and `*@DOMAIN` that includes it.
    pub(super) group: Option<(PartyKind, &'a str)>,
    /// The value of `${account}`.
    pub(super) name: Option<&'a str>,
    pub(super) client: Option<&'a str>,
    pub(super) identity: Option<&'a Identity>,
    /// The value of `${thing}`, while a rule with `thing:` is tried.
    pub(super) thing: Option<&'a str>,
    pub(super) owners: Option<&'a Owners<'a>>,
}

impl<'a> Party<'a> {
    /// The first result for an entry of `who` that includes it, from the most specific one on.
    pub(super) fn find<T>(&self, mut look: impl FnMut(PartyKind, &'a str) -> Option<T>) -> Option<T> {
        if let found @ Some(_) = look(PartyKind::Account, self.account) {
            return found;
        }
        for role in self.identity.map_or(&[][..], |identity| &identity.roles[..]) {
            if let found @ Some(_) = look(PartyKind::Role, role) {
                return found;
            }
        }
        let (kind, name) = self.group?;
        look(kind, name)
    }
}

/// Whether a placeholder may have this value: one that could reach other levels of a topic counts as missing.
#[inline]
pub(super) fn is_usable(value: &str) -> bool {
    !value.is_empty() && !value.bytes().any(|byte| matches!(byte, b'/' | b'+' | b'#'))
}
