//! Files of a party: keys, proposals and signed documents.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use heronry_client::contracts::{self, KeyPair};
use heronry_node_config::text_file;
use serde::de::DeserializeOwned;

use crate::{Failure, failure, note, printable, say};

/// The longest file, bytes. No stanza takes a longer document.
const BYTES_MAX: u64 = 16 << 20;

/// Writes a new Ed25519 key as PKCS #8 in PEM (RFC 7468 §10), whose 48 bytes are one line.
pub(super) fn write_key(file: &Path) -> Result<(), Failure> {
    let (name, key) = (file.display(), BASE64.encode(contracts::new_key()));
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n");
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => Failure::usage(format!("{name} exists, and is not overwritten")),
        _ => Failure::new(1, format!("{name} cannot be written: {error}")),
    };
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    let mut created = created.map_err(failed)?;
    if let Err(error) = created.write_all(pem.as_bytes()).and_then(|()| created.sync_all()) {
        let _ = fs::remove_file(file);
        return Err(failed(error));
    }
    say(format_args!("{name} has a new private key"));
    Ok(())
}

pub(super) fn key(file: &Path) -> Result<KeyPair, Failure> {
    let key = contracts::read_key(text(file)?.as_bytes());
    let key = key.map_err(|error| Failure::new(failure::CERTIFICATE, unusable(file, error).sentence))?;
    if fs::metadata(file).is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o044 != 0) {
        note(format_args!("others can read {}: chmod 600 stops that", file.display()));
    }
    Ok(key)
}

/// The text of a file in any usual encoding; `-` is standard input.
pub(crate) fn text(file: &Path) -> Result<String, Failure> {
    let text = match file == Path::new("-") {
        true => text_file::decode(io::stdin().lock(), BYTES_MAX),
        false => text_file::read(file, BYTES_MAX),
    };
    text.map_err(|error| unusable(file, error))
}

/// The JSON in the text of a file. An error names the line.
pub(crate) fn json<T: DeserializeOwned>(file: &Path, text: &str) -> Result<T, Failure> {
    serde_json::from_str(text).map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1));
        let hint = line.filter(|_| error.is_syntax()).and_then(text_file::lookalike);
        unusable(file, format_args!("{error}{}", hint.unwrap_or_default()))
    })
}

fn unusable(file: &Path, problem: impl std::fmt::Display) -> Failure {
    Failure::usage(printable(&format!("{} cannot be used: {problem}", file.display())))
}
