//! Secrets of keys, sessions and links: a prefix, then the owner's id and 256 random bits in base64.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_broker::admin_access::{OWNER_ID_BYTES, Proof};
use sha2::{Digest as _, Sha256};
use tonic::Status;

const RANDOM_BYTES: usize = 32;

/// What a secret is good for. Its hash covers the prefix, so one kind is never taken for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Key,
    Session,
    Link,
}

/// A new secret, which is told once and not kept.
pub(super) struct Secret {
    pub(super) text: String,
    pub(super) proof: Proof,
}

impl Kind {
    /// Scanners for leaked secrets can look for it.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Key => "heronry_key_",
            Self::Session => "heronry_session_",
            Self::Link => "heronry_link_",
        }
    }
}

impl Secret {
    pub(super) fn new(kind: Kind, owner: Vec<u8>) -> Result<Self, Status> {
        let bytes = [&owner[..], &random()?[..]].concat();
        let text = format!("{}{}", kind.prefix(), URL_SAFE_NO_PAD.encode(bytes));
        let hash = Sha256::digest(&text).to_vec();
        let proof = Proof { owner, hash };
        Ok(Self { text, proof })
    }

    /// `None` if the text cannot be a secret of this kind.
    pub(super) fn proof_of(kind: Kind, text: &str) -> Option<Proof> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(kind.prefix())?).ok()?;
        (bytes.len() == OWNER_ID_BYTES + RANDOM_BYTES).then(|| Proof {
            owner: bytes[..OWNER_ID_BYTES].to_vec(),
            hash: Sha256::digest(text).to_vec(),
        })
    }
}

/// 256 random bits as a text.
pub(super) fn random_text() -> Result<String, Status> {
    Ok(URL_SAFE_NO_PAD.encode(random()?))
}

/// A value that follows from a secret, and from which neither that nor the value for another purpose follows.
pub(super) fn derived(purpose: &str, secret: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{purpose}:{secret}")))
}

fn random() -> Result<[u8; RANDOM_BYTES], Status> {
    let mut bytes = [0; RANDOM_BYTES];
    let failed = |error| Status::internal(format!("the system gives no random bytes: {error}"));
    getrandom::fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use heronry_broker::admin_access::owner_id;

    use super::*;

    #[test]
    fn a_secret_proves_only_what_it_was_made_for() {
        let Secret { text, proof } = Secret::new(Kind::Link, owner_id("", "ci")).unwrap();
        assert_eq!(Secret::proof_of(Kind::Link, &text), Some(proof.clone()));
        assert_eq!(Secret::proof_of(Kind::Session, &text), None);
        assert_eq!(Secret::proof_of(Kind::Link, &text[..text.len() - 4]), None);
        let renamed = text.replace("_link_", "_session_");
        assert_ne!(Secret::proof_of(Kind::Session, &renamed).unwrap().hash, proof.hash);
    }
}
