//! Key exchange groups: P-384 costs many times what X25519 or P-256 do, so only a client that supports neither gets it.
//!
//! rustls takes the first of the client's groups that is usable, and has no setting for a server's preference. So our
//! P-384 says that it is not usable while rustls handles the hello of a client with a faster group. If that client has
//! sent no key share for the faster group, rustls asks for one (RFC 8446 §4.1.4).

use std::cell::Cell;

use rustls::{
    Error, NamedGroup, ProtocolVersion,
    crypto::{
        ActiveKeyExchange, SupportedKxGroup,
        ring::kx_group::{SECP256R1, SECP384R1, X25519},
    },
};

thread_local! {
    /// Set for the duration of [`among`].
    static HAS_FASTER_GROUP: Cell<bool> = const { Cell::new(false) };
}

/// The groups of our provider.
pub(super) fn groups() -> Vec<&'static dyn SupportedKxGroup> {
    vec![X25519, SECP256R1, &LastResortP384]
}

/// Runs a step of the handshake with a client that supports `offered`.
pub(super) fn among<T>(offered: &[NamedGroup], step: impl FnOnce() -> T) -> T {
    HAS_FASTER_GROUP.set(offered.contains(&X25519.name()) || offered.contains(&SECP256R1.name()));
    let result = step();
    HAS_FASTER_GROUP.set(false);
    result
}

#[derive(Debug)]
struct LastResortP384;

impl SupportedKxGroup for LastResortP384 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        SECP384R1.start()
    }

    fn name(&self) -> NamedGroup {
        SECP384R1.name()
    }

    fn usable_for_version(&self, _: ProtocolVersion) -> bool {
        !HAS_FASTER_GROUP.get()
    }
}
