//! Proofs that sessions may be looked up. For an account that still [sleeps](super::waking), "not in memory" does not mean
//! "does not exist", so the table of sessions takes no plain name, except in the methods that end in `_if_awake`.
//!
//! No account goes back to sleep, so a proof holds for the rest of its term.

use crate::engine::session::Session;
use crate::engine::{Engine, Io};

/// The bare JID of an account whose XMPP sessions are all in memory.
#[derive(Clone, Copy, Debug)]
pub struct Awake<'a>(&'a str);

/// The XMPP sessions of all accounts are in memory.
#[derive(Clone, Copy, Debug)]
pub struct AllAwake(());

impl<'a> Awake<'a> {
    /// The account of the work that is being evaluated, which the work's entrance has woken: the router's
    /// [queues](super::waiting), or a service before it evaluates a task or a slice.
    ///
    /// This is the caller's word, which the compiler cannot check. The test kit does, in every step. Code that begins work
    /// of its own, as a timer or a fan-out does, needs [`Engine::woken`] instead.
    #[inline]
    pub fn admitted(account: &'a str) -> Self {
        Self(account)
    }

    /// The bare JID.
    #[inline]
    pub fn as_str(self) -> &'a str {
        self.0
    }
}

impl Session {
    /// Its account. The sessions of an account are put into memory together.
    #[inline]
    pub fn awake(&self) -> Awake<'_> {
        Awake(self.full.bare_str())
    }
}

impl Engine {
    /// [Begins to wake](Self::wake_account) an account, and returns it if it is awake now.
    #[inline]
    pub fn woken<'a>(&mut self, account: &'a str, io: &Io<'_>) -> Option<Awake<'a>> {
        self.wake_account(account, io).then_some(Awake(account))
    }

    /// `None` until the pass of this term is over.
    #[inline]
    pub fn all_awake(&self) -> Option<AllAwake> {
        self.are_all_awake().then_some(AllAwake(()))
    }
}
