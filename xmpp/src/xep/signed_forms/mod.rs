//! XEP-0348: Signing Forms, with HMAC-SHA1.
//!
//! The receiver puts a fresh token into each form and verifies with its own copy (§6.2), so a signed form is valid on
//! one stream only. The timestamp is signed but not compared with a clock: a device may not know the time at its first
//! start.

use std::fmt::{self, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha1::Sha1;
use subtle::ConstantTimeEq as _;
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::random::{self, Random};
use crate::spec::Spec;
use crate::stanza::StanzaError;
use crate::xep::data_forms::{Field, FieldType, Form, Kind};

/// The `FORM_TYPE` of a form that is to be signed, and the disco feature (§4).
pub const NS: &str = "urn:xmpp:xdata:signature:oauth1";

/// XEP-0348.
pub static SPEC: Spec = Spec {
    document: "XEP-0348",
    title: "Signing Forms",
    version: "0.3",
    host_features: &[NS],
    account_features: &[],
};

const VERSION: &str = "oauth_version";
const METHOD: &str = "oauth_signature_method";
const TOKEN: &str = "oauth_token";
const TOKEN_SECRET: &str = "oauth_token_secret";
const NONCE: &str = "oauth_nonce";
const TIMESTAMP: &str = "oauth_timestamp";
const CONSUMER_KEY: &str = "oauth_consumer_key";
const SIGNATURE: &str = "oauth_signature";
const HMAC_SHA1: &str = "HMAC-SHA1";

/// The parameters that the receiver of a form chooses.
pub(crate) struct Challenge {
    token: String,
    token_secret: String,
}

/// The signature of a submitted form, not yet verified.
pub struct Signature {
    /// The id of the key that is claimed to have signed.
    pub consumer_key: String,
    /// Contains all values of the form, passwords included.
    base: Zeroizing<String>,
    token_secret: String,
    value: String,
}

impl Challenge {
    pub(crate) fn new(random: &mut dyn Random) -> Self {
        Self {
            token: random::token(random),
            token_secret: random::token(random),
        }
    }

    /// A form with the hidden fields of §2.
    pub(crate) fn form(&self) -> Form {
        let fields = [
            (VERSION, "1.0"),
            (METHOD, HMAC_SHA1),
            (TOKEN, &self.token),
            (TOKEN_SECRET, &self.token_secret),
            (NONCE, ""),
            (TIMESTAMP, ""),
            (CONSUMER_KEY, ""),
            (SIGNATURE, ""),
        ];
        let fields = fields.map(|(var, value)| Field::of(FieldType::Hidden, var, vec![value.to_owned()]));
        fields.into_iter().fold(Form::new(Kind::Form, NS), Form::with)
    }

    /// Reads the signature of a form that was submitted to `to`.
    ///
    /// # Errors
    /// `bad-request` for another method, and for a form that answers another challenge.
    pub(crate) fn signature(&self, form: &Form, to: &str) -> Result<Signature, StanzaError> {
        if form.value(METHOD) != Some(HMAC_SHA1) {
            return Err(StanzaError::bad_request().with_text("the signature method must be HMAC-SHA1"));
        }
        if form.kind != Kind::Submit || form.value(TOKEN) != Some(&self.token) {
            return Err(invalid());
        }
        Ok(Signature {
            consumer_key: form.value(CONSUMER_KEY).ok_or_else(invalid)?.to_owned(),
            base: base_string(form, to),
            token_secret: self.token_secret.clone(),
            value: form.value(SIGNATURE).ok_or_else(invalid)?.to_owned(),
        })
    }
}

impl Signature {
    /// Whether it was made with this secret (§2.7). An empty secret verifies nothing.
    pub fn verify(&self, consumer_secret: &str) -> bool {
        let expected = signature(&self.base, consumer_secret, &self.token_secret);
        !consumer_secret.is_empty() && bool::from(expected.as_bytes().ct_eq(self.value.as_bytes()))
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signature")
            .field("consumer_key", &self.consumer_key)
            .finish_non_exhaustive()
    }
}

/// The error for a signature that does not verify, and for an unknown key (§3.1).
pub fn invalid() -> StanzaError {
    StanzaError::bad_request().with_text("the signature is invalid, or its key is unknown, expired or revoked")
}

/// Whether a submitted form has a signature.
pub(crate) fn is_signed(form: &Form) -> bool {
    form.value(SIGNATURE).is_some_and(|value| !value.is_empty())
}

/// Signs a filled-in form for submission to `to`. `unix_seconds` is the present time.
pub fn sign(
    mut form: Form,
    to: &str,
    (consumer_key, consumer_secret): (&str, &str),
    unix_seconds: u64,
    random: &mut dyn Random,
) -> Form {
    form.kind = Kind::Submit;
    form.set(METHOD, HMAC_SHA1);
    form.set(NONCE, random::token(random));
    form.set(TIMESTAMP, unix_seconds.to_string());
    form.set(CONSUMER_KEY, consumer_key);
    let token_secret = form.value(TOKEN_SECRET).unwrap_or_default();
    let value = signature(&base_string(&form, to), consumer_secret, token_secret);
    form.set(SIGNATURE, value);
    form
}

/// §2.2 to §2.4.
fn base_string(form: &Form, to: &str) -> Zeroizing<String> {
    let mut fields: Vec<&Field> = form
        .fields
        .iter()
        .filter(|field| !matches!(&*field.var, TOKEN_SECRET | SIGNATURE))
        .collect();
    fields.sort_unstable_by(|left, right| left.var.cmp(&right.var));
    let pairs = fields
        .iter()
        .map(|field| format!("{}={}", escape(&field.var), escape(&field.values.join("\r\n"))));
    let parameters = pairs.collect::<Vec<_>>().join("&");
    Zeroizing::new(format!("submit&{}&{}", escape(to), escape(&parameters)))
}

/// §2.5.
fn signature(base: &str, consumer_secret: &str, token_secret: &str) -> String {
    let key = format!("{}&{}", escape(consumer_secret), escape(token_secret));
    let mac = Hmac::<Sha1>::new_from_slice(key.as_bytes()).expect("HMAC takes keys of every length");
    escape(&STANDARD.encode(mac.chain_update(base).finalize().into_bytes()))
}

/// `Escape(s)` of §2: NFC, then percent-encoding of all but the unreserved characters of RFC 3986.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.nfc().collect::<String>().bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(byte.into());
        } else {
            let _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}
