//! Permits: the proof that the decision has allowed one account one action on one object.

use std::marker::PhantomData;

/// The action of a permit that [`may_read`](super::may_read) gives.
pub enum Read {}

/// The action of a permit that [`may_write`](super::may_write) gives.
pub enum Write {}

/// Lets the account at `W` take the action `A` on the object `O`.
///
/// It borrows from the step that has asked, and cannot be copied, encoded or given to another thread. So it is neither
/// stored nor sent.
#[must_use]
pub struct Permit<'a, A, W, O> {
    account: W,
    object: O,
    bounds: PhantomData<(A, &'a *const ())>,
}

/// Lets the account at an address read an object.
pub type ReadPermit<'a, O> = Permit<'a, Read, &'a str, O>;

/// Lets the account at an address write to an object, or command it.
pub type WritePermit<'a, O> = Permit<'a, Write, &'a str, O>;

impl<A, W: Copy, O> Permit<'_, A, W, O> {
    #[inline]
    pub(super) const fn new(account: W, object: O) -> Self {
        let bounds = PhantomData;
        Self {
            account,
            object,
            bounds,
        }
    }

    /// Where its account is: an address, a session or a connection.
    #[inline]
    pub const fn account(&self) -> W {
        self.account
    }

    /// What it is for.
    #[inline]
    pub const fn object(&self) -> &O {
        &self.object
    }

    /// Gives it up for its object.
    #[inline]
    pub fn into_object(self) -> O {
        self.object
    }
}

impl<'o, A, T: ?Sized> Permit<'_, A, &str, &'o T> {
    /// The same permit, which names the session or the connection that has its address. It lasts as long as its object.
    #[inline]
    pub const fn at<P: Copy>(self, place: P) -> Permit<'o, A, P, &'o T> {
        Permit::new(place, self.object)
    }
}
