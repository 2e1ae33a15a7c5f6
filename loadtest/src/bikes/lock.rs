//! Lock of a bike: it opens for a time-based one-time code (RFC 6238).

use totp_rs::Totp;

/// Wrong codes in one time step, after which the lock takes none until the next (RFC 4226 §7.3).
const FAILURES_MAX: u32 = 5;

pub(super) struct Lock {
    totp: Totp,
    /// The time step of the last code that opened it.
    opened: Option<u64>,
    /// A time step, and the wrong codes in it.
    failures: (u64, u32),
}

impl Lock {
    pub(super) const fn new(totp: Totp) -> Self {
        Self {
            totp,
            opened: None,
            failures: (0, 0),
        }
    }

    /// Checks a code at this Unix time. None is accepted twice (RFC 6238 §5.2).
    pub(super) fn open(&mut self, code: &str, now: u64) -> Result<(), &'static str> {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The codes are those of RFC 6238 appendix B.
    #[test]
    fn a_code_opens_once_in_its_time_and_guessing_is_throttled() {
        let mut lock = Lock::new(
            totp_rs::Builder::new()
                .with_secret(*b"12345678901234567890")
                .build()
                .unwrap(),
        );
        assert!(lock.open("287082", 1000).is_err());
        assert_eq!(lock.open("287082", 59), Ok(()));
        assert!(lock.open("287082", 59).is_err());
        assert!((0..FAILURES_MAX).all(|_| lock.open("000000", 1_111_111_109).is_err()));
        assert_eq!(lock.open("081804", 1_111_111_109), Err("too many wrong codes"));
        assert_eq!(lock.open("050471", 1_111_111_111), Ok(()));
    }
}
