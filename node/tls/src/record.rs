//! TLS record protection with the AEAD suites: RFC 8446 §5 for TLS 1.3; RFC 5246 §6.2.3.3, RFC 5288 §3 and RFC 7905 §2
//! for TLS 1.2.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, ContentType, ProtocolVersion,
    crypto::{
        cipher::{AeadKey, InboundOpaqueMessage, Iv, NONCE_LEN, Nonce, make_tls12_aad, make_tls13_aad},
        tls13::{Hkdf, OkmBlock},
    },
};
use zeroize::Zeroizing;

pub(super) use heronry_gateway::tls::{HEADER_BYTES, PLAINTEXT_BYTES_MAX};

/// The most that protection may add to the plaintext of a record (RFC 8446 §5.2).
const EXPANSION_BYTES_MAX: usize = 256;

/// The part of the nonce that AES-GCM records of TLS 1.2 carry (RFC 5288 §3).
const EXPLICIT_NONCE_BYTES: usize = 8;

/// The length of the record at the start of `bytes`, header included; `None` while it is incomplete.
///
/// # Errors
/// When the header is not that of a TLS record, or announces more than one may hold.
pub(super) fn length(bytes: &[u8]) -> Result<Option<usize>, AlertDescription> {
    let Some(&[kind, major, _, high, low]) = bytes.first_chunk() else {
        return Ok(None);
    };
    if major != 3 || matches!(ContentType::from(kind), ContentType::Unknown(_)) {
        return Err(AlertDescription::DecodeError);
    }
    let payload = usize::from(u16::from_be_bytes([high, low]));
    if payload > PLAINTEXT_BYTES_MAX + EXPANSION_BYTES_MAX {
        return Err(AlertDescription::RecordOverflow);
    }
    Ok(Some(HEADER_BYTES + payload).filter(|length| *length <= bytes.len()))
}

/// The header of a record with `payload` bytes, which are fewer than 2¹⁶.
pub(super) fn header(kind: ContentType, payload: usize) -> [u8; HEADER_BYTES] {
    let [.., high, low] = payload.to_be_bytes();
    [kind.into(), 3, 3, high, low]
}

/// The keys of one direction. The key is expanded for each record: expanded, it would take over 500 bytes of an idle
/// connection.
pub(super) struct Keys {
    algorithm: &'static aead::Algorithm,
    key: Zeroizing<[u8; 32]>,
    iv: Iv,
    /// The number of the next record.
    sequence: u64,
    /// The traffic secret of TLS 1.3; `None` in TLS 1.2.
    secret: Option<OkmBlock>,
}

impl Keys {
    /// Takes over from rustls. `None`: the cipher is not known here.
    pub(super) fn new((sequence, keys): (u64, ConnectionTrafficSecrets), secret: Option<OkmBlock>) -> Option<Self> {
        let (algorithm, extracted, iv): (_, AeadKey, _) = match keys {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return None,
        };
        let mut key = Zeroizing::new([0; 32]);
        key[..algorithm.key_len()].copy_from_slice(extracted.as_ref());
        Some(Self {
            algorithm,
            key,
            iv,
            sequence,
            secret,
        })
    }

    /// How many records these keys have protected.
    pub(super) fn records(&self) -> u64 {
        self.sequence
    }

    /// Appends a record of at most [`PLAINTEXT_BYTES_MAX`] to `out`.
    pub(super) fn seal(&mut self, kind: ContentType, plaintext: &[u8], out: &mut Vec<u8>) {
        let is_tls13 = self.secret.is_some();
        let nonce = Nonce::new(&self.iv, self.sequence).0;
        let explicit = &nonce[NONCE_LEN - self.explicit_nonce_bytes()..];
        let payload = explicit.len() + plaintext.len() + usize::from(is_tls13) + self.algorithm.tag_len();
        let outer = if is_tls13 { ContentType::ApplicationData } else { kind };
        out.reserve(HEADER_BYTES + payload);
        out.extend_from_slice(&header(outer, payload));
        out.extend_from_slice(explicit);
        let start = out.len();
        out.extend_from_slice(plaintext);
        let aad: &[u8] = if is_tls13 {
            out.push(kind.into());
            &make_tls13_aad(payload)
        } else {
            &make_tls12_aad(self.sequence, kind, ProtocolVersion::TLSv1_2, plaintext.len())
        };
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let tag = self
            .cipher()
            .seal_in_place_separate_tag(nonce, Aad::from(aad), &mut out[start..]);
        out.extend_from_slice(tag.expect("a record is far below the cipher's limit").as_ref());
        self.sequence += 1;
    }

    /// Decrypts the record `buffer[start..]` to the beginning of `buffer`. Returns its content type and its content.
    ///
    /// # Errors
    /// The alert for a record that is not authentic, too long, or without a content type.
    pub(super) fn open<'b>(
        &mut self,
        buffer: &'b mut [u8],
        start: usize,
    ) -> Result<(ContentType, &'b [u8]), AlertDescription> {
        const FORGED: AlertDescription = AlertDescription::BadRecordMac;
        let (&header, payload) = buffer[start..].split_first_chunk::<HEADER_BYTES>().ok_or(FORGED)?;
        let kind = ContentType::from(header[0]);
        if self.secret.is_some() && kind != ContentType::ApplicationData {
            // RFC 8446 §5, such as a `change_cipher_spec` after the handshake.
            return Err(AlertDescription::UnexpectedMessage);
        }
        let version = ProtocolVersion::from(u16::from_be_bytes([header[1], header[2]]));
        let explicit = self.explicit_nonce_bytes();
        let length = payload
            .len()
            .checked_sub(explicit + self.algorithm.tag_len())
            .ok_or(FORGED)?;
        let mut nonce = Nonce::new(&self.iv, self.sequence).0;
        nonce[NONCE_LEN - explicit..].copy_from_slice(&payload[..explicit]);
        let aad: &[u8] = match self.secret {
            Some(_) => &header,
            None => &make_tls12_aad(self.sequence, kind, version, length),
        };
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let opened = self
            .cipher()
            .open_within(nonce, Aad::from(aad), buffer, start + HEADER_BYTES + explicit..);
        let plaintext = opened.map_err(|_| FORGED)?;
        self.sequence += 1;
        if length > PLAINTEXT_BYTES_MAX + usize::from(self.secret.is_some()) {
            return Err(AlertDescription::RecordOverflow);
        }
        if self.secret.is_none() {
            return Ok((kind, plaintext));
        }
        match InboundOpaqueMessage::new(kind, version, plaintext).into_tls13_unpadded_message() {
            Ok(inner) => Ok((inner.typ, inner.payload)),
            Err(_) => Err(AlertDescription::UnexpectedMessage),
        }
    }

    /// Moves on to the next generation of TLS 1.3 keys (RFC 8446 §7.2, §7.3).
    pub(super) fn update(&mut self, hkdf: &dyn Hkdf) {
        let Some(secret) = &mut self.secret else { return };
        let mut next = Zeroizing::new([0; OkmBlock::MAX_LEN]);
        let next = &mut next[..secret.as_ref().len()];
        expand_label(hkdf, secret, b"tls13 traffic upd", next);
        *secret = OkmBlock::new(next);
        let mut iv = [0; NONCE_LEN];
        expand_label(hkdf, secret, b"tls13 key", &mut self.key[..self.algorithm.key_len()]);
        expand_label(hkdf, secret, b"tls13 iv", &mut iv);
        (self.iv, self.sequence) = (iv.into(), 0);
    }

    fn cipher(&self) -> LessSafeKey {
        let key = UnboundKey::new(self.algorithm, &self.key[..self.algorithm.key_len()]);
        LessSafeKey::new(key.expect("the key has the algorithm's length"))
    }

    fn explicit_nonce_bytes(&self) -> usize {
        if self.secret.is_none() && *self.algorithm != aead::CHACHA20_POLY1305 {
            EXPLICIT_NONCE_BYTES
        } else {
            0
        }
    }
}

/// `HKDF-Expand-Label` with an empty context (RFC 8446 §7.1).
fn expand_label(hkdf: &dyn Hkdf, secret: &OkmBlock, label: &[u8], out: &mut [u8]) {
    let lengths = [0, out.len() as u8, label.len() as u8];
    let expanded = hkdf
        .expander_for_okm(secret)
        .expand_slice(&[&lengths, label, &[0]], out);
    expanded.expect("no more than one hash block is asked for");
}
