//! The form of an object: a prefix, and deflated content under a checksum or a cipher. Both cover its name.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    path::Path,
};

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use heronry_node_clock::SystemRandom;
use heronry_xmpp::random::Random as _;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    digest::{Context, SHA256, SHA256_OUTPUT_LEN},
    hkdf::{HKDF_SHA256, Prk, Salt},
    hmac,
};

use crate::{Error, Result};

const MAGIC: &[u8; 4] = b"HRNB";

/// The forms: SHA-256 and content; or the key's id, a salt, and content with its tag.
const PLAIN: u8 = 1;
const ENCRYPTED: u8 = 2;

const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;

/// Bytes of a key file.
const KEY_BYTES: std::ops::RangeInclusive<usize> = 32..=4096;

/// No object has more bytes, with or without its seal.
pub(super) const BYTES_MAX: u64 = 1 << 30;

/// The content of `backup.key_file`.
#[derive(Clone)]
pub(super) struct SealKey {
    /// Tells a wrong key from damage.
    id: [u8; ID_BYTES],
    secret: Prk,
}

/// Why an object is not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unsealed {
    Damaged,
    Newer,
    NeedsKey,
    OtherKey,
    /// Whoever can write to the store could have made it.
    NotEncrypted,
}

impl SealKey {
    /// A byte order mark and white space around the key do not count.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let unusable = |problem| Error::Unusable(format!("backup.key_file {} {problem}", path.display()));
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(*KEY_BYTES.end() as u64 + 1).read_to_end(&mut bytes));
        read.map_err(|error| unusable(format!("cannot be read: {error}")))?;
        let key = std::str::from_utf8(&bytes)
            .map_or(&bytes[..], |text| text.trim_start_matches('\u{feff}').trim().as_bytes());
        match KEY_BYTES.contains(&key.len()) {
            true => Ok(Self::of(key)),
            false => Err(unusable(
                "must have 32 to 4096 bytes: `openssl rand -hex 32` makes a key".to_owned(),
            )),
        }
    }

    fn of(key: &[u8]) -> Self {
        let digest = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), b"id of a backup's key");
        Self {
            id: std::array::from_fn(|at| digest.as_ref()[at]),
            secret: Salt::new(HKDF_SHA256, MAGIC).extract(key),
        }
    }

    /// The cipher of one object, so its nonce need not differ.
    fn cipher(&self, salt: &[u8]) -> (LessSafeKey, Nonce) {
        let info = [salt];
        let key = self
            .secret
            .expand(&info, &AES_256_GCM)
            .expect("a key is short enough for HKDF");
        (
            LessSafeKey::new(UnboundKey::from(key)),
            Nonce::assume_unique_for_key([0; 12]),
        )
    }
}

/// The object of that name with this content.
pub(super) fn seal(key: Option<&SealKey>, name: &str, content: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    let deflated = encoder.write_all(content).and_then(|()| encoder.finish());
    let mut body = deflated.expect("a vector takes every write");
    let Some(key) = key else {
        return [&MAGIC[..], &[PLAIN], checksum(name, &body).as_ref(), &body].concat();
    };
    let mut salt = [0; SALT_BYTES];
    SystemRandom.fill(&mut salt);
    let (cipher, nonce) = key.cipher(&salt);
    let sealed = cipher.seal_in_place_append_tag(nonce, Aad::from(name), &mut body);
    sealed.expect("an object is short enough for GCM");
    [&MAGIC[..], &[ENCRYPTED], &key.id, &salt, &body].concat()
}

/// The content of an object.
pub(super) fn unseal(key: Option<&SealKey>, name: &str, object: &[u8]) -> std::result::Result<Vec<u8>, Unsealed> {
    let (form, rest) = object
        .strip_prefix(MAGIC)
        .and_then(<[u8]>::split_first)
        .ok_or(Unsealed::Damaged)?;
    let mut decrypted;
    let body = match (*form, key) {
        (PLAIN, None) => {
            let parts = rest.split_at_checked(SHA256_OUTPUT_LEN);
            parts
                .filter(|(sum, body)| checksum(name, body).as_ref() == *sum)
                .ok_or(Unsealed::Damaged)?
                .1
        }
        (ENCRYPTED, Some(key)) => {
            let (prefix, body) = rest.split_at_checked(ID_BYTES + SALT_BYTES).ok_or(Unsealed::Damaged)?;
            let (cipher, nonce) = key.cipher(prefix.strip_prefix(&key.id).ok_or(Unsealed::OtherKey)?);
            decrypted = body.to_vec();
            &*cipher
                .open_in_place(nonce, Aad::from(name), &mut decrypted)
                .map_err(|_| Unsealed::Damaged)?
        }
        (PLAIN, Some(_)) => return Err(Unsealed::NotEncrypted),
        (ENCRYPTED, None) => return Err(Unsealed::NeedsKey),
        _ => return Err(Unsealed::Newer),
    };
    let mut content = Vec::new();
    match DeflateDecoder::new(body).take(BYTES_MAX).read_to_end(&mut content) {
        Ok(bytes) if (bytes as u64) < BYTES_MAX => Ok(content),
        _ => Err(Unsealed::Damaged),
    }
}

fn checksum(name: &str, body: &[u8]) -> ring::digest::Digest {
    let mut sum = Context::new(&SHA256);
    [name.as_bytes(), &[0], body]
        .into_iter()
        .for_each(|part| sum.update(part));
    sum.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_object_is_read_that_is_cut_altered_or_renamed() {
        for key in [None, Some(&SealKey::of(b"one"))] {
            let object = seal(key, "log/1", b"readings");
            assert_eq!(unseal(key, "log/1", &object).unwrap(), b"readings");
            assert_eq!(unseal(key, "log/2", &object), Err(Unsealed::Damaged));
            for at in 0..object.len() {
                assert_eq!(unseal(key, "log/1", &object[..at]), Err(Unsealed::Damaged));
                let mut altered = object.clone();
                altered[at] ^= 3;
                assert!(unseal(key, "log/1", &altered).is_err());
            }
        }
    }

    #[test]
    fn a_wrong_key_is_told_from_damage() {
        let [one, other] = [b"one", b"two"].map(|key| SealKey::of(key));
        let read = |written, given| unseal(given, "a", &seal(written, "a", b"")).unwrap_err();
        assert_eq!(read(Some(&one), Some(&other)), Unsealed::OtherKey);
        assert_eq!(read(Some(&one), None), Unsealed::NeedsKey);
        assert_eq!(read(None, Some(&one)), Unsealed::NotEncrypted);
    }

    #[test]
    fn a_key_is_the_same_however_an_editor_saves_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let id = |text: String| {
            std::fs::write(&file, text).unwrap();
            SealKey::read(file.path()).map(|key| key.id).ok()
        };
        let key = "0f".repeat(16);
        assert_eq!(id(format!("\u{feff}{key}\r\n")), Some(SealKey::of(key.as_bytes()).id));
        assert_eq!([id(key[1..].to_owned()), id(key.repeat(200))], [None; 2]);
    }
}
