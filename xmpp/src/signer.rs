//! Signer: HMAC-SHA-256 for tickets, pseudonyms and derived keys.
//!
//! Signatures are stored and cross links, so the bytes that each function signs must never change.

use std::fmt;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// Bytes of a whole signature.
pub const SIGNATURE_BYTES: usize = 32;

/// A key that signs and verifies. `Debug` leaves the key out.
#[derive(Clone)]
pub struct Signer(Hmac<Sha256>);

impl Signer {
    /// A signer with this key, of any length.
    pub fn new(key: &[u8]) -> Self {
        Self(Hmac::new_from_slice(key).expect("HMAC takes keys of any length"))
    }

    /// A signer whose key is derived from a secret that has other purposes too (HKDF-Extract, RFC 5869 §2.2).
    pub fn for_purpose(purpose: &str, secret: &[u8]) -> Self {
        Self::new(&Self::new(purpose.as_bytes()).sign(secret))
    }

    /// The signature of `bytes`.
    pub fn sign(&self, bytes: &[u8]) -> [u8; SIGNATURE_BYTES] {
        self.0.clone().chain_update(bytes).finalize().into_bytes().into()
    }

    /// The signature of a list. Each part is signed with its length, so different lists have different signatures.
    pub fn sign_parts<'a>(&self, parts: impl IntoIterator<Item = &'a [u8]>) -> [u8; SIGNATURE_BYTES] {
        let mut mac = self.0.clone();
        for part in parts {
            mac.update(&(part.len() as u64).to_be_bytes());
            mac.update(part);
        }
        mac.finalize().into_bytes().into()
    }

    /// Whether `signature` is the first `N` bytes of the signature of `bytes`. The comparison takes constant time.
    pub fn verifies<const N: usize>(&self, bytes: &[u8], signature: &[u8; N]) -> bool {
        let mac = self.0.clone().chain_update(bytes);
        mac.verify_truncated_left(signature).is_ok()
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signer")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hex;

    #[test]
    fn signatures_do_not_change() {
        let (plain, derived) = (Signer::new(b"key"), Signer::for_purpose("purpose", b"key"));
        assert_eq!(hex::encode(&plain.sign(b"text")[..8]), "6afa9046a9579cad");
        assert_eq!(hex::encode(&derived.sign(b"text")[..8]), "53eedf803a6c8965");
        assert_eq!(
            hex::encode(&plain.sign_parts([&b"te"[..], b"xt"])[..8]),
            "9ef404f828675898"
        );
    }

    #[test]
    fn a_signature_is_valid_for_its_key_and_bytes_only() {
        let signer = Signer::new(b"key");
        let signature = signer.sign(b"text");
        assert!(signer.verifies(b"text", &signature));
        assert!(signer.verifies(b"text", signature.first_chunk::<16>().unwrap()));
        assert!(!signer.verifies(b"other", &signature));
        assert!(!Signer::new(b"other").verifies(b"text", &signature));
    }
}
