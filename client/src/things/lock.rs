//! Lock: lets an action happen only for a time-based one-time code (RFC 6238).

use std::{fmt, time::UNIX_EPOCH};

use totp_rs::{Builder, Totp};

/// Wrong codes in one time step, after which the lock takes none until the next (RFC 4226 §7.3).
const FAILURES_MAX: u32 = 5;

/// Takes each one-time code once. A thing and whoever gives out its codes have a lock with the same secret; they need
/// no connection, only clocks that agree within 30 seconds.
///
/// A code has six digits and changes every 30 seconds, as in authenticator apps. The one before and the one after it
/// count, too. Used codes are remembered in memory, so a restart forgets them.
///
/// ```
/// use heronry_client::things::Lock;
///
/// let station = Lock::new(*b"twenty secret bytes!");
/// let mut unlock = station.clone().guard(|| println!("open"));
/// let code = station.code();
/// assert!(unlock(code.clone()).is_ok());
/// assert!(unlock(code).is_err());
/// ```
#[derive(Clone)]
pub struct Lock {
    totp: Totp,
    /// The time step of the last code that opened it.
    opened: Option<u64>,
    /// A time step, and the wrong codes in it.
    failures: (u64, u32),
}

impl Lock {
    /// A lock with a random secret of the length that RFC 4226 §4 recommends.
    pub fn new(secret: [u8; 20]) -> Self {
        Self {
            totp: Builder::new().with_secret(secret).build_noncompliant(),
            opened: None,
            failures: (0, 0),
        }
    }

    /// The code that opens it now.
    pub fn code(&self) -> String {
        self.totp.generate(unix_time()).to_string()
    }

    /// Takes a code.
    ///
    /// # Errors
    /// The reason for the caller: the code is wrong, expired or used, or five such have come in these 30 seconds.
    pub fn open(&mut self, code: &str) -> Result<(), String> {
        Ok(self.open_at(code, unix_time())?)
    }

    /// A closure for [`Thing::try_control`](super::Thing::try_control): its value is a code, and `action` runs when that
    /// opens the lock.
    pub fn guard(mut self, mut action: impl FnMut()) -> impl FnMut(String) -> Result<(), String> {
        move |code| self.open(&code).map(|()| action())
    }

    /// No code is accepted twice (RFC 6238 §5.2).
    fn open_at(&mut self, code: &str, now: u64) -> Result<(), &'static str> {
        let step = now / self.totp.step();
        let failures = if self.failures.0 == step { self.failures.1 } else { 0 };
        if failures >= FAILURES_MAX {
            return Err("too many wrong codes");
        }
        let matched = self.totp.check(code, now);
        if matched <= self.opened {
            self.failures = (step, failures + 1);
            return Err("the code is wrong, expired or used");
        }
        self.opened = matched;
        Ok(())
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").finish_non_exhaustive()
    }
}

fn unix_time() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The codes are those of RFC 6238 appendix B.
    #[test]
    fn a_code_opens_once_in_its_time_and_guessing_is_throttled() {
        let mut lock = Lock::new(*b"12345678901234567890");
        assert!(lock.open_at("287082", 1000).is_err());
        assert_eq!(lock.open_at("287082", 59), Ok(()));
        assert!(lock.open_at("287082", 59).is_err());
        assert!((0..FAILURES_MAX).all(|_| lock.open_at("000000", 1_111_111_109).is_err()));
        assert_eq!(lock.open_at("081804", 1_111_111_109), Err("too many wrong codes"));
        assert_eq!(lock.open_at("050471", 1_111_111_111), Ok(()));
    }
}
