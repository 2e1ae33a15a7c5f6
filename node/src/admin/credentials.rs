//! Validation of addresses and credentials of accounts: the same for one account, for many from a file, and for a file
//! that is only looked at. Errors are sentences for whoever typed it.

use heronry_proto::admin::{ScramHash as WireHash, ScramKeySet};
use heronry_xmpp::{
    jid::BareJid,
    sasl::{Password, ScramHash, ScramKeys},
};

/// The bare JID of an account, of whatever domain.
pub(crate) fn address(text: &str) -> Result<BareJid, String> {
    let account =
        BareJid::parse(text).map_err(|error| format!("{text:?} is not the address of an account: {error}"))?;
    match account.local() {
        Some(_) => Ok(account),
        None => Err(format!("{text:?} is a domain: write NAME@{text}")),
    }
}

/// Refuses accounts of other domains than these.
pub(crate) fn served(account: &BareJid, domains: &[String]) -> Result<(), String> {
    if domains.iter().any(|domain| domain == account.domain()) {
        return Ok(());
    }
    let domains = domains.join(", ");
    Err(format!("{} is not served here, only {domains}", account.domain()))
}

/// A password that an account can have.
pub(crate) fn password(text: &str) -> Result<Password, String> {
    Password::new(text).map_err(|error| error.to_string())
}

/// Keys that an account can have: at least one, and one for each hash function at most.
pub(crate) fn keys(set: ScramKeySet) -> Result<Vec<ScramKeys>, String> {
    let mut all: Vec<ScramKeys> = Vec::new();
    for keys in set.keys {
        let hash = match keys.hash() {
            WireHash::Sha1 => ScramHash::Sha1,
            WireHash::Sha256 => ScramHash::Sha256,
            WireHash::Sha512 => ScramHash::Sha512,
            WireHash::Unspecified => return Err("keys need the name of their hash".to_owned()),
        };
        if all.iter().any(|keys| keys.hash() == hash) {
            return Err(format!("there are two keys for {}", hash.name()));
        }
        let keys = ScramKeys::new(hash, &keys.salt, keys.iterations, &keys.stored_key, &keys.server_key)
            .map_err(|error| format!("the keys for {} cannot be used: {error}", hash.name()))?;
        all.push(keys);
    }
    if all.is_empty() {
        return Err("a password or keys are needed".to_owned());
    }
    Ok(all)
}
