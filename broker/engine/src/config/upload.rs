//! Upload tickets: what a shard has granted, signed so that every edge can check it.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;

use heronry_xmpp::random::Random;
use heronry_xmpp::signer::{SIGNATURE_BYTES, Signer};

/// Everything but the unreserved characters of RFC 3986 §2.3.
pub(crate) const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The right to upload one file. It is stored with the file.
#[derive(Clone, PartialEq, Message)]
pub struct Ticket {
    /// The [`FileId`], as text.
    #[prost(string, tag = "1")]
    pub file: String,
    /// The name that the uploader gave it.
    #[prost(string, tag = "2")]
    pub filename: String,
    /// In bytes.
    #[prost(uint64, tag = "3")]
    pub size: u64,
    /// Its media type, if the request had one.
    #[prost(string, optional, tag = "4")]
    pub content_type: Option<String>,
    /// The uploader's bare JID.
    #[prost(string, tag = "5")]
    pub owner: String,
    /// The shard's time of the grant, in microseconds since the Unix epoch.
    #[prost(uint64, tag = "6")]
    pub issued: u64,
    /// The upload must begin before this, in seconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub put_before: u64,
}

impl Ticket {
    /// The file name for a URL or a header (RFC 8187 §3.2).
    pub fn encoded_filename(&self) -> impl fmt::Display {
        utf8_percent_encode(&self.filename, ENCODED)
    }
}

/// Identifies a file, and is the secret that permits its download. It reveals nothing about the uploader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    /// When the file is gone, in seconds since the Unix epoch.
    pub expires: u64,
    pub(crate) secret: u128,
}

impl FileId {
    /// A random id for a file that expires at this second of Unix time.
    pub fn new(expires: u64, random: &mut dyn Random) -> Self {
        let mut secret = [0; 16];
        random.fill(&mut secret);
        let secret = u128::from_be_bytes(secret);
        Self { expires, secret }
    }

    /// Reads exactly what [`Display`](fmt::Display) writes.
    pub fn parse(text: &str) -> Option<Self> {
        let (expires, secret) = text.split_once('-')?;
        let id = Self {
            expires: expires.parse().ok()?,
            secret: u128::from_str_radix(secret, 16).ok()?,
        };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:032x}", self.expires, self.secret)
    }
}

/// The key for tickets, shared by its clones. It signs and accepts nothing before [`Self::derive_from`].
#[derive(Clone, Debug, Default)]
pub struct SigningKey(Arc<OnceLock<Signer>>);

impl SigningKey {
    /// Derives the key from the cluster's secret; later calls do nothing.
    pub fn derive_from(&self, secret: &[u8]) {
        self.0
            .get_or_init(|| Signer::for_purpose("heronry upload ticket", secret));
    }

    /// Another key that follows from the same secret; `None` before that is known.
    pub fn key_for(&self, purpose: &str) -> Option<[u8; SIGNATURE_BYTES]> {
        // No ticket begins with a zero byte.
        Some(self.0.get()?.sign(&[&[0], purpose.as_bytes()].concat()))
    }

    /// The ticket and its signature, as text for a URL.
    pub fn sign(&self, ticket: &Ticket) -> Option<String> {
        let mut bytes = ticket.encode_to_vec();
        bytes.extend(self.0.get()?.sign(&bytes));
        Some(URL_SAFE_NO_PAD.encode(bytes))
    }

    /// The ticket in `signed`, if this key has signed it.
    pub fn verify(&self, signed: &str) -> Option<Ticket> {
        let bytes = URL_SAFE_NO_PAD.decode(signed).ok()?;
        let (ticket, signature) = bytes.split_last_chunk::<SIGNATURE_BYTES>()?;
        self.0
            .get()?
            .verifies(ticket, signature)
            .then(|| Ticket::decode(ticket).ok())?
    }
}

/// Settings of the service.
#[derive(Clone, Debug)]
pub struct UploadConfig {
    /// The prefix of the URLs of files; no slash at its end.
    pub url: Box<str>,
    /// Signs tickets.
    pub key: SigningKey,
    /// How long a file is kept.
    pub retention: Duration,
    /// How long after its grant an upload may begin.
    pub slot_lifetime: Duration,
    /// The largest file. More: `not-acceptable`.
    pub file_bytes_max: u64,
    /// Bytes of an account's slots in one `quota_period`. More: `resource-constraint`.
    pub quota_bytes: u64,
    /// Slots of an account in one `quota_period`. More: `resource-constraint`.
    pub quota_files: u32,
    /// Begins with the first slot after the previous period.
    pub quota_period: Duration,
}
