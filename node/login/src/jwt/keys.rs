//! Public keys that sign tokens, from PEM and from a JSON Web Key Set (RFC 7517). A key fixes its algorithms.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde_json::Value;
use x509_parser::{
    pem::Pem,
    prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate},
    public_key::RSAPublicKey,
};

use super::signatures::rsa_key;

/// The keys that are kept. A token without `kid` is tried with each.
const KEYS_MAX: usize = 64;

/// One public key.
#[derive(Debug)]
pub(super) struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    pub(super) public: DecodingKey,
}

impl Key {
    /// Whether a token with this header may be signed by it.
    pub(super) fn fits(&self, header: &Header) -> bool {
        self.algorithms.contains(&header.alg) && (self.id.is_none() || header.kid.is_none() || self.id == header.kid)
    }

    fn new(algorithms: &[Algorithm], public: DecodingKey) -> Self {
        Self {
            id: None,
            algorithms: algorithms.to_vec(),
            public,
        }
    }

    fn rsa(modulus: &[u8], exponent: &[u8]) -> Option<Self> {
        Some(Self::new(
            AlgorithmFamily::Rsa.algorithms(),
            rsa_key(modulus, exponent)?,
        ))
    }

    fn of_pkcs1(der: &[u8]) -> Option<Self> {
        let (_, key) = RSAPublicKey::from_der(der).ok()?;
        Self::rsa(key.modulus, key.exponent)
    }

    /// RFC 3279 §2.3.1, RFC 5480 §2, RFC 8410 §4.
    fn of_info(info: &SubjectPublicKeyInfo<'_>) -> Option<Self> {
        let bytes: &[u8] = &info.subject_public_key.data;
        let curve = info.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
        // The parameters of RSA are NULL, which the parser takes for an empty identifier.
        let curve = curve.filter(|curve| !curve.as_bytes().is_empty());
        let kind = curve.as_ref().unwrap_or(&info.algorithm.algorithm);
        match kind.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => Self::of_pkcs1(bytes),
            "1.2.840.10045.3.1.7" => Some(Self::new(&[Algorithm::ES256], DecodingKey::from_ec_der(bytes))),
            "1.3.132.0.34" => Some(Self::new(&[Algorithm::ES384], DecodingKey::from_ec_der(bytes))),
            "1.3.101.112" => Some(Self::new(&[Algorithm::EdDSA], DecodingKey::from_ed_der(bytes))),
            _ => None,
        }
    }

    /// RFC 7518 §6, RFC 8037 §2.
    fn of_jwk(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str();
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok();
        let point = || Some(DecodingKey::from_ec_der(&[vec![4], bytes("x")?, bytes("y")?].concat()));
        let mut key = match (text("kty")?, text("crv")) {
            _ if text("use").is_some_and(|used| used != "sig") => return None,
            ("RSA", _) => Self::rsa(&bytes("n")?, &bytes("e")?)?,
            ("EC", Some("P-256")) => Self::new(&[Algorithm::ES256], point()?),
            ("EC", Some("P-384")) => Self::new(&[Algorithm::ES384], point()?),
            ("OKP", Some("Ed25519")) => Self::new(&[Algorithm::EdDSA], DecodingKey::from_ed_der(&bytes("x")?)),
            _ => return None,
        };
        if let Some(name) = text("alg") {
            let only: Algorithm = name.parse().ok()?;
            key.algorithms.retain(|algorithm| *algorithm == only);
        }
        key.id = text("kid").map(str::to_owned);
        Some(key)
    }
}

/// The keys in the text of a PEM file.
///
/// # Errors
/// A sentence, if it has none or one that cannot be used.
pub(super) fn from_pem(text: &str) -> Result<Vec<Key>, String> {
    let lines: Vec<_> = text.split(['\r', '\n']).map(str::trim).collect();
    let text = lines.join("\n") + "\n";
    let mut keys = Vec::new();
    for block in Pem::iter_from_buffer(text.as_bytes()).take(KEYS_MAX) {
        let Pem { label, contents } = block.map_err(|_| "its PEM is damaged")?;
        let key = if label.contains("PRIVATE") {
            return Err("it has a private key: take the public one, from `openssl pkey -pubout`".to_owned());
        } else if label.starts_with("CERTIFICATE") {
            let certificate = X509Certificate::from_der(&contents).ok();
            certificate.and_then(|(_, certificate)| Key::of_info(certificate.public_key()))
        } else if label.starts_with("RSA") {
            Key::of_pkcs1(&contents)
        } else {
            let info = SubjectPublicKeyInfo::from_der(&contents).ok();
            info.and_then(|(_, info)| Key::of_info(&info))
        };
        keys.push(key.ok_or("it has a key that is neither RSA of 2048 to 8192 bits, P-256, P-384 nor Ed25519")?);
    }
    if keys.is_empty() {
        return Err("it has no public key or certificate in PEM".to_owned());
    }
    Ok(keys)
}

/// The keys of a set. Those of other kinds or for other uses are left out (RFC 7517 §5).
///
/// # Errors
/// A sentence, if it is no set.
pub(super) fn from_set(set: &Value) -> Result<Vec<Key>, String> {
    let keys = set["keys"].as_array().ok_or("the answer is no JSON Web Key Set")?;
    Ok(keys.iter().filter_map(Key::of_jwk).take(KEYS_MAX).collect())
}
