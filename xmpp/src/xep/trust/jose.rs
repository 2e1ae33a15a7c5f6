//! JOSE: keys (RFC 7517, RFC 8037) and signed documents (RFC 7515) with Ed25519 or ES256, in canonical JSON (RFC 8785).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Time;
use crate::random::Random;
use crate::stanza::StanzaError;

/// The largest integer that every reader of JSON reads exactly (RFC 7493 §2.2).
const INTEGER_MAX: u64 = (1 << 53) - 1;

/// What a PKCS #8 document has before the seed of an Ed25519 key (RFC 8410 §7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A sentence about what is wrong with a key, a document or its signature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

impl Invalid {
    pub(super) fn new(sentence: impl Into<String>) -> Self {
        Self(sentence.into())
    }
}

impl From<Invalid> for StanzaError {
    /// `not-acceptable`. The text may quote a peer's JSON, which has characters that XML lacks.
    fn from(invalid: Invalid) -> Self {
        let text = invalid.0.chars().filter(|it| *it < '\u{fffe}' && !it.is_control());
        Self::not_acceptable().with_text(text.take(400).collect::<String>())
    }
}

/// Something that is signed. Its member `type` keeps a signature from standing for another kind of document.
pub trait Document: Serialize + DeserializeOwned {
    /// The value of `type`.
    const TYPE: &'static str;
}

/// A public key. Other members, such as `kid` and `use`, are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Jwk {
    /// `OKP` for Ed25519, `EC` for P-256.
    pub kty: String,
    /// `Ed25519` or `P-256`.
    pub crv: String,
    /// The key, or its first coordinate, in base64url.
    pub x: String,
    /// The second coordinate on P-256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub y: Option<String>,
}

impl Jwk {
    /// The JWS algorithm of its signatures.
    pub fn algorithm(&self) -> &'static str {
        if self.kty == "EC" { "ES256" } else { "EdDSA" }
    }

    /// Its thumbprint (RFC 7638).
    pub fn thumbprint(&self) -> String {
        digest(canonical(self).unwrap_or_default())
    }

    fn verifier(&self) -> Result<UnparsedPublicKey<Vec<u8>>, Invalid> {
        let number = |text: &str| BASE64_URL.decode(text).ok().filter(|bytes| bytes.len() == 32);
        let verifier = match (&*self.kty, &*self.crv, number(&self.x), self.y.as_deref().map(number)) {
            ("OKP", "Ed25519", Some(x), None) => UnparsedPublicKey::new(&signature::ED25519, x),
            ("EC", "P-256", Some(x), Some(Some(y))) => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, [vec![4], x, y].concat())
            }
            _ => return Err(Invalid::new("the key is no JWK of Ed25519 or P-256")),
        };
        Ok(verifier)
    }
}

/// A key of a provider, and the time in which it has signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ProviderKey {
    /// The key.
    #[serde(flatten)]
    pub key: Jwk,
    /// Its thumbprint, which the header of each of its signatures has.
    pub kid: String,
    /// `EdDSA`.
    pub alg: String,
    /// `sig`.
    #[serde(rename = "use")]
    pub use_: String,
    /// When it was made.
    pub from: Time,
    /// When the next one took its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// The keys of a provider, the newest first: a JWK Set (RFC 7517 §5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct KeySet {
    /// The keys.
    pub keys: Vec<ProviderKey>,
}

impl KeySet {
    /// The document in a JWS of this provider.
    ///
    /// # Errors
    /// None of the keys has signed exactly this text, or it is another kind of document.
    pub fn verify<D: Document>(&self, jws: &Jws) -> Result<D, Invalid> {
        let kid = jws.header()?.kid;
        let key = self.keys.iter().find(|key| Some(&key.kid) == kid.as_ref());
        jws.verify(
            &key.ok_or_else(|| Invalid::new("no key of the provider has made the signature"))?
                .key,
        )
    }
}

/// A signed document in the compact serialization.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(transparent)]
pub struct Jws(pub String);

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

impl Jws {
    /// The document, if this key has signed it.
    ///
    /// # Errors
    /// The key is of another kind or has not signed exactly this text, or it is another kind of document.
    pub fn verify<D: Document>(&self, key: &Jwk) -> Result<D, Invalid> {
        self.verified_payload(key)?;
        self.unverified()
    }

    /// The bytes that this key has signed, whatever they are.
    ///
    /// # Errors
    /// The key is of another kind or has not signed exactly this text.
    pub fn verified_payload(&self, key: &Jwk) -> Result<Vec<u8>, Invalid> {
        let (verifier, header, [_, payload, signature]) = (key.verifier()?, self.header()?, self.parts()?);
        let signed = self.0.trim().rsplit_once('.').unwrap_or_default().0;
        // RFC 9864 §2.2 gives EdDSA on this curve a second name.
        let is_its_algorithm = header.alg == key.algorithm() || (header.alg == "Ed25519" && key.crv == header.alg);
        match is_its_algorithm && header.crit.is_none() && verifier.verify(signed.as_bytes(), &signature).is_ok() {
            true => Ok(payload),
            false => Err(Invalid::new("the signature is by another key, or over another text")),
        }
    }

    /// The document, which anybody may have made up.
    ///
    /// # Errors
    /// It is no JWS, or of another kind of document.
    pub fn unverified<D: Document>(&self) -> Result<D, Invalid> {
        let wrong = |error| Invalid::new(format!("the signed text is no {}: {error}", D::TYPE));
        let [_, payload, _] = self.parts()?;
        let mut members: serde_json::Map<String, Value> = serde_json::from_slice(&payload).map_err(wrong)?;
        if members.remove("type").is_none_or(|name| name != D::TYPE) {
            return Err(Invalid::new(format!("the signed text lacks \"type\": \"{}\"", D::TYPE)));
        }
        serde_json::from_value(members.into()).map_err(wrong)
    }

    /// The payload as JSON, which anybody may have made up. Its member `type` says what it is.
    ///
    /// # Errors
    /// It is no JWS of JSON.
    pub fn unverified_json(&self) -> Result<Value, Invalid> {
        serde_json::from_slice(&self.parts()?[1]).map_err(|_| malformed())
    }

    fn header(&self) -> Result<Header, Invalid> {
        serde_json::from_slice(&self.parts()?[0]).map_err(|_| malformed())
    }

    /// The decoder refuses unused bits that are set, so no two texts are the same JWS.
    fn parts(&self) -> Result<[Vec<u8>; 3], Invalid> {
        let parts = self.0.trim().splitn(3, '.').map(|part| BASE64_URL.decode(part).ok());
        let parts = parts
            .collect::<Option<Vec<_>>>()
            .and_then(|parts| parts.try_into().ok());
        parts.ok_or_else(malformed)
    }
}

impl fmt::Display for Jws {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A private key. `Debug` leaves it out.
pub struct KeyPair(Pair);

enum Pair {
    Ed25519(Ed25519KeyPair),
    P256(EcdsaKeyPair),
}

impl KeyPair {
    /// A new Ed25519 key, as a PKCS #8 document.
    pub fn generate(random: &mut dyn Random) -> Vec<u8> {
        let mut seed = [0; 32];
        random.fill(&mut seed);
        [PKCS8_PREFIX, &seed].concat()
    }

    /// Reads a PKCS #8 document in DER. Signatures on P-256 take their nonce from the operating system.
    ///
    /// # Errors
    /// It has no key of Ed25519 or P-256.
    pub fn from_pkcs8(der: &[u8]) -> Result<Self, Invalid> {
        let (p256, random) = (
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            ring::rand::SystemRandom::new(),
        );
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).map(Pair::Ed25519);
        let pair = pair.or_else(|_| EcdsaKeyPair::from_pkcs8(p256, der, &random).map(Pair::P256));
        pair.map(Self)
            .map_err(|_| Invalid::new("the private key is not Ed25519 or P-256 in PKCS #8"))
    }

    /// The public key.
    pub fn public(&self) -> Jwk {
        let (kty, crv, x, y) = match &self.0 {
            Pair::Ed25519(pair) => ("OKP", "Ed25519", pair.public_key().as_ref(), None),
            Pair::P256(pair) => {
                let point = pair.public_key().as_ref();
                ("EC", "P-256", &point[1..33], Some(&point[33..]))
            }
        };
        Jwk {
            kty: kty.to_owned(),
            crv: crv.to_owned(),
            x: BASE64_URL.encode(x),
            y: y.map(|y| BASE64_URL.encode(y)),
        }
    }

    /// Signs a document. The header has the key's thumbprint as `kid`. With Ed25519 the same document gives the same text.
    ///
    /// # Errors
    /// The document is not [`canonical`], or the operating system has no randomness.
    pub fn sign<D: Document>(&self, document: &D) -> Result<Jws, Invalid> {
        let mut payload = to_value(document)?;
        payload["type"] = D::TYPE.into();
        let public = self.public();
        let header = json!({"alg": public.algorithm(), "kid": public.thumbprint()});
        let signed = [canonical(&header)?, canonical(&payload)?]
            .map(|part| BASE64_URL.encode(part))
            .join(".");
        let signature = match &self.0 {
            Pair::Ed25519(pair) => Ok(pair.sign(signed.as_bytes())),
            Pair::P256(pair) => pair.sign(&ring::rand::SystemRandom::new(), signed.as_bytes()),
        };
        let signature = signature.map_err(|_| Invalid::new("the system has no randomness for a signature"))?;
        Ok(Jws(format!("{signed}.{}", BASE64_URL.encode(signature))))
    }
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyPair({})", self.public().thumbprint())
    }
}

/// Encrypts a private key with ChaCha20-Poly1305. The nonce comes first.
pub fn seal(key: &[u8; 32], mut secret: Vec<u8>, random: &mut dyn Random) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    random.fill(&mut nonce);
    let sealed = cipher(key).seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut secret);
    sealed.expect("a private key is short");
    [&nonce[..], &secret].concat()
}

/// Reads what [`seal`] wrote; `None` if that was with another key.
pub fn unseal(key: &[u8; 32], sealed: &[u8]) -> Option<KeyPair> {
    let (nonce, sealed) = sealed.split_first_chunk()?;
    let mut secret = zeroize::Zeroizing::new(sealed.to_vec());
    let der = cipher(key).open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut secret);
    KeyPair::from_pkcs8(der.ok()?).ok()
}

/// SHA-256 in base64url.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL.encode(Sha256::digest(bytes))
}

/// The canonical text of a value (RFC 8785).
///
/// # Errors
/// It has a number that is no integer below 2⁵³. Documents have such numbers as strings, which every reader gets alike.
pub fn canonical(value: &impl Serialize) -> Result<String, Invalid> {
    let mut text = String::new();
    write_canonical(&to_value(value)?, &mut text)?;
    Ok(text)
}

fn write_canonical(value: &Value, text: &mut String) -> Result<(), Invalid> {
    match value {
        Value::Number(number) if number.as_i64().is_none_or(|it| it.unsigned_abs() > INTEGER_MAX) => {
            return Err(Invalid::new(format!(
                "the number {number} has to be written as a string"
            )));
        }
        Value::Array(items) => {
            text.push('[');
            for (at, item) in items.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                write_canonical(item, text)?;
            }
            text.push(']');
        }
        Value::Object(members) => {
            let mut members = Vec::from_iter(members);
            // §3.2.3.
            members.sort_by(|(left, _), (right, _)| left.encode_utf16().cmp(right.encode_utf16()));
            text.push('{');
            for (at, (name, member)) in members.into_iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                text.push_str(&Value::from(name.as_str()).to_string());
                text.push(':');
                write_canonical(member, text)?;
            }
            text.push('}');
        }
        // serde_json escapes as §3.2.2.2 says.
        plain => text.push_str(&plain.to_string()),
    }
    Ok(())
}

fn to_value(value: &impl Serialize) -> Result<Value, Invalid> {
    serde_json::to_value(value).map_err(|error| Invalid::new(error.to_string()))
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

fn malformed() -> Invalid {
    Invalid::new("this is no JWS in the compact serialization")
}
