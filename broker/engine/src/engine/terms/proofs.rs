//! Proofs that sessions may be looked up. For an account that still [sleeps](super::waking), "not in memory" does not mean
//! "does not exist", so the table of sessions takes no plain name, except in the methods that end in `_if_awake`.
//!
//! Only this module makes a proof: by waking, from a session in memory, or from another proof. No account goes back to sleep,
//! so a proof holds for the rest of its term.

use std::fmt;
use std::ops::Deref;

use crate::engine::session::Session;
use crate::engine::{Engine, Io};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};

/// An address whose account has all its XMPP sessions in memory.
#[derive(Clone, Copy, Debug)]
pub struct Awake<A>(A);

/// The XMPP sessions of all accounts are in memory.
#[derive(Clone, Copy, Debug)]
pub struct AllAwake(());

/// A JID of any kind.
pub trait Address {
    /// The bare JID.
    fn account(&self) -> &str;
}

macro_rules! addresses {
    ($($kind:ty => $account:ident),*) => {$(
        impl Address for $kind {
            #[inline]
            fn account(&self) -> &str {
                self.$account()
            }
        }
    )*};
}

addresses!(Jid => bare_str, FullJid => bare_str, BareJid => as_str);

impl<A: Address> Address for &A {
    #[inline]
    fn account(&self) -> &str {
        A::account(self)
    }
}

impl<A> Deref for Awake<A> {
    type Target = A;

    #[inline]
    fn deref(&self) -> &A {
        &self.0
    }
}

impl<A> Awake<A> {
    /// The same proof for a borrowed address.
    #[inline]
    pub const fn by_ref(&self) -> Awake<&A> {
        Awake(&self.0)
    }
}

impl<A: Clone> Awake<&A> {
    /// The same proof for an owned address.
    #[inline]
    pub fn cloned(self) -> Awake<A> {
        Awake(self.0.clone())
    }
}

impl Awake<Jid> {
    /// The account.
    #[inline]
    pub fn to_bare(&self) -> Awake<BareJid> {
        Awake(self.0.to_bare())
    }
}

impl Awake<BareJid> {
    /// The account as an address of a stanza.
    pub fn to_jid(&self) -> Awake<Jid> {
        Awake(Jid::from(&self.0))
    }

    /// The proof for an address, if that is the account or one of its resources.
    pub fn own<'a>(&self, address: &'a Jid) -> Option<Awake<&'a Jid>> {
        (address.bare_str() == self.as_str()).then_some(Awake(address))
    }
}

impl<A: Clone + Into<Self>> From<&Awake<A>> for Jid {
    #[inline]
    fn from(address: &Awake<A>) -> Self {
        address.0.clone().into()
    }
}

impl<A: AsRef<str>> AsRef<str> for Awake<A> {
    #[inline]
    fn as_ref(&self) -> &str {
        self.0.as_ref()
    }
}

impl<A: fmt::Display> fmt::Display for Awake<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl AllAwake {
    /// The proof for one address.
    #[inline]
    pub const fn of<A>(self, address: A) -> Awake<A> {
        Awake(address)
    }
}

impl Session {
    /// Its address. The sessions of an account are put into memory together.
    #[inline]
    pub const fn awake(&self) -> Awake<&FullJid> {
        Awake(&self.full)
    }

    /// Its account.
    #[inline]
    pub fn account(&self) -> Awake<BareJid> {
        Awake(self.full.bare())
    }
}

impl Engine {
    /// [Begins to wake](Self::wake_account) the account of an address. `None` until the work that waits for that account has
    /// been evaluated; the caller then [waits](Self::when_awake) behind that work.
    #[inline]
    pub fn woken<A: Address>(&mut self, address: A, io: &Io<'_>) -> Option<Awake<A>> {
        self.wake_account(address.account(), io).then_some(Awake(address))
    }

    /// As [`Self::woken`] for the recipients of a fan-out, which wake together.
    ///
    /// # Errors
    /// The last address that is not awake.
    #[inline]
    pub fn woken_all<A: Address, T, I: Iterator<Item = (A, T)> + Clone>(
        &mut self,
        recipients: I,
        io: &Io<'_>,
    ) -> Result<impl Iterator<Item = (Awake<A>, T)> + Clone + use<A, T, I>, A> {
        if self.takeover.is_some() {
            let addresses = recipients.clone().map(|(address, _)| address);
            if let Some(asleep) = addresses.filter(|it| !self.wake_account(it.account(), io)).last() {
                return Err(asleep);
            }
        }
        Ok(recipients.map(|(address, item)| (Awake(address), item)))
    }

    /// The proof for an address, unless its account sleeps. It wakes nothing: the caller has waited before, or does without.
    #[inline]
    pub fn if_awake<A: Address>(&self, address: A, io: &Io<'_>) -> Option<Awake<A>> {
        (self.takeover.is_none() || !self.has_sleeping_sessions(address.account(), io)).then_some(Awake(address))
    }

    /// `None` until the pass of this term is over.
    #[inline]
    pub fn all_awake(&self) -> Option<AllAwake> {
        self.are_all_awake().then_some(AllAwake(()))
    }

    /// `None` until, after the pass, no work waits any more that a new message could overtake.
    #[inline]
    pub(crate) fn taken_over(&self) -> Option<AllAwake> {
        self.takeover.is_none().then_some(AllAwake(()))
    }
}
