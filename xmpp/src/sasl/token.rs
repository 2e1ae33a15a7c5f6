//! HT-SHA-256-… (draft-ietf-kitten-sasl-ht): a client that has been given a token proves in its only message that it
//! has it, and the server in its answer that it has it, too. Neither sends it.

use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::scram::ScramHash;
use super::{BindingType, ChannelBindings, Condition, Failure};

/// What the server answers to who has a token.
pub type TokenAnswer = [u8; 32];

/// What a client says to prove that it has a token.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenProof {
    /// The channel binding of the mechanism it uses: a token is good for one of them alone.
    pub binding: Option<BindingType>,
    /// What that is for this channel; empty without one.
    pub channel: Box<[u8]>,
    /// The token's hash over it.
    pub hash: Box<[u8]>,
}

impl TokenProof {
    /// Reads the client's message: gives its user name, and the proof.
    pub(super) fn parse(
        binding: Option<BindingType>,
        bindings: &ChannelBindings,
        message: &[u8],
    ) -> Result<(String, Self), Failure> {
        let end = message.iter().position(|byte| *byte == 0);
        let (username, hash) = end
            .map(|end| (&message[..end], &message[end + 1..]))
            .ok_or_else(|| Failure::malformed("not two parts"))?;
        let username = std::str::from_utf8(username).map_err(|_| Failure::malformed("not UTF-8"))?;
        let channel = match binding {
            None => &[][..],
            // It was not offered then.
            Some(kind) => bindings.value(kind).ok_or(Condition::InvalidMechanism)?,
        };
        let proof = Self {
            binding,
            channel: channel.into(),
            hash: hash.into(),
        };
        Ok((username.to_owned(), proof))
    }

    /// Whether it is the proof of who has `token`; then, what that is answered. Takes as long either way.
    pub fn verify(&self, token: &str) -> Option<TokenAnswer> {
        let expected = hash(token, b"Initiator", &self.channel);
        let answer = hash(token, b"Responder", &self.channel);
        bool::from(expected.ct_eq(&self.hash)).then_some(answer)
    }
}

/// The message of a client.
pub(super) fn write(username: &str, token: &str, channel: &[u8]) -> Zeroizing<Vec<u8>> {
    let hash = hash(token, b"Initiator", channel);
    Zeroizing::new([username.as_bytes(), &[0], &hash].concat())
}

/// Whether the server has the token, too.
pub(super) fn is_answered(answer: &[u8], token: &str, channel: &[u8]) -> bool {
    hash(token, b"Responder", channel).ct_eq(answer).into()
}

fn hash(token: &str, role: &[u8], channel: &[u8]) -> TokenAnswer {
    let digest = ScramHash::Sha256.hmac(token.as_bytes(), &[role, channel]);
    let mut hash = TokenAnswer::default();
    hash.copy_from_slice(digest.as_slice());
    hash
}

impl std::fmt::Debug for TokenProof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenProof")
            .field("binding", &self.binding)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proof(message: &[u8], binding: Option<BindingType>) -> Result<(String, TokenProof), Condition> {
        let bindings = ChannelBindings::none().with_exporter([7; 32]);
        TokenProof::parse(binding, &bindings, message).map_err(|failure| failure.condition)
    }

    #[test]
    fn who_has_the_token_is_answered_by_who_has_it() {
        for (binding, channel) in [(None, &[][..]), (Some(BindingType::TlsExporter), &[7; 32][..])] {
            let message = write("juliet", "secret", channel);
            let (username, proof) = proof(&message, binding).unwrap();
            assert_eq!(username, "juliet");
            let answer = proof.verify("secret").unwrap();
            assert!(is_answered(&answer, "secret", channel));
            assert!(!is_answered(&answer, "other", channel));
            assert_eq!(proof.verify("other"), None);
            // Nobody can send back what it was sent.
            assert!(!is_answered(&proof.hash, "secret", channel));
        }
    }

    #[test]
    fn the_proof_is_good_on_one_channel_alone() {
        let elsewhere = write("juliet", "secret", &[8; 32]);
        let (_, proof) = proof(&elsewhere, Some(BindingType::TlsExporter)).unwrap();
        assert_eq!(proof.verify("secret"), None);
    }

    #[test]
    fn what_is_not_two_parts_is_malformed() {
        assert_eq!(proof(b"juliet", None).unwrap_err(), Condition::MalformedRequest);
        assert_eq!(proof(b"\xff\0hash", None).unwrap_err(), Condition::MalformedRequest);
        assert_eq!(
            proof(b"juliet\0hash", Some(BindingType::TlsServerEndPoint)).unwrap_err(),
            Condition::InvalidMechanism
        );
        let (_, short) = proof(b"juliet\0", None).unwrap();
        assert_eq!(short.verify("secret"), None);
    }
}
