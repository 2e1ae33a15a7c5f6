//! The channel binding `tls-unique` (RFC 5929 §3): the first `Finished` message of a TLS 1.2 handshake. RFC 5802 §6 has
//! every server know it, and there are clients that know nothing else. It binds only where there is an extended master
//! secret (RFC 7627 §1): a handshake without one gives no binding.
//!
//! rustls does not show that message, but has it computed by the provider of its cryptography. Ours takes note of it
//! for the thread, and [`noted_during`] returns what one step of a handshake has computed there.

use std::cell::Cell;
use std::sync::LazyLock;

use rustls::{
    Error, SupportedCipherSuite, Tls12CipherSuite,
    crypto::{ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, tls12::Prf},
};

/// What a `Finished` message says (RFC 5246 §7.4.9).
pub(super) type Finished = [u8; 12];

thread_local! {
    /// The first one that has been computed since somebody looked.
    static FINISHED: Cell<Option<Finished>> = const { Cell::new(None) };
}

/// The suites of the provider, with a note of what they compute. A process makes them once: rustls wants them to live
/// for ever.
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let suites = rustls::crypto::ring::default_provider().cipher_suites;
    suites.into_iter().map(noted).collect()
});

/// The provider, whose TLS 1.2 handshakes [`noted_during`] sees.
pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: SUITES.clone(),
        ..rustls::crypto::ring::default_provider()
    }
}

fn noted(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let SupportedCipherSuite::Tls12(suite) = suite else {
        return suite;
    };
    SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite {
        common: CipherSuiteCommon { ..suite.common },
        prf_provider: Box::leak(Box::new(Noted(suite.prf_provider))),
        ..*suite
    })))
}

struct Noted(&'static dyn Prf);

impl Prf for Noted {
    fn for_key_exchange(
        &self,
        output: &mut [u8; 48],
        kx: Box<dyn ActiveKeyExchange>,
        peer_pub_key: &[u8],
        label: &[u8],
        seed: &[u8],
    ) -> Result<(), Error> {
        self.0.for_key_exchange(output, kx, peer_pub_key, label, seed)
    }

    fn for_secret(&self, output: &mut [u8], secret: &[u8], label: &[u8], seed: &[u8]) {
        self.0.for_secret(output, secret, label, seed);
        if matches!(label, b"client finished" | b"server finished") {
            let finished = FINISHED.get().or_else(|| Finished::try_from(&*output).ok());
            FINISHED.set(finished);
        }
    }

    fn fips(&self) -> bool {
        self.0.fips()
    }
}

/// Runs a step of a handshake, and returns the first `Finished` that it has computed. TLS 1.3 gives none.
pub(super) fn noted_during<T>(step: impl FnOnce() -> T) -> (T, Option<Finished>) {
    // What others have left.
    FINISHED.set(None);
    (step(), FINISHED.take())
}
