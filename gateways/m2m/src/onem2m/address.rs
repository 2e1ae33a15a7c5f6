//! Addresses: structured and unstructured, relative to the CSE or the service provider, or absolute.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};

use crate::{
    Config, Result,
    http::{escape_path, segments},
    not_found,
    tree::{Tree, join},
};

/// Begins a resource ID. The encoded path follows, so that IDs need no table.
const ID_PREFIX: &str = "r-";

pub(super) fn structured(config: &Config, path: &str) -> String {
    join(&config.name, &escape_path(path))
}

pub(super) fn resource_id(config: &Config, path: &str) -> String {
    match path {
        "" => config.cse_id.clone(),
        _ => format!("{ID_PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(path)),
    }
}

/// The path of an address in an attribute.
pub(super) async fn reference(tree: &Tree, address: &str) -> Result<String> {
    let scope = match address.as_bytes() {
        [b'/', b'/', ..] => "_",
        [b'/', ..] => "~",
        _ => "",
    };
    resolve(tree, &segments(&format!("{scope}{address}"))).await
}

/// The path of a URL, in which `~` stands for one leading slash and `_` for two (TS-0009).
pub(super) async fn resolve(tree: &Tree, segments: &[String]) -> Result<String> {
    let config = tree.config();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let relative = match &*segments {
        ["~", cse, rest @ ..] | ["_", _, cse, rest @ ..] if *cse == config.cse_id => rest,
        all => all,
    };
    let [first, rest @ ..] = relative else {
        return Ok(String::new());
    };
    let start = if ["-", &config.name, &config.cse_id].contains(first) {
        String::new()
    } else if let Some(encoded) = first.strip_prefix(ID_PREFIX) {
        let decoded = BASE64_URL_SAFE_NO_PAD.decode(encoded).map_err(|_| not_found())?;
        String::from_utf8(decoded).map_err(|_| not_found())?
    } else {
        tree.registered(first).await?.ok_or_else(not_found)?.path
    };
    Ok(join(&start, &rest.join("/")))
}
