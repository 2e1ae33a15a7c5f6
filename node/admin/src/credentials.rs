//! Validation of addresses and credentials of accounts: the same for one account, for many from a file, and for a file
//! that is only looked at. Errors are sentences for whoever typed it.

use heronry_broker::identity::{Identity, IdentityChange};
use heronry_proto::admin::{IdentityChange as WireChange, ListedUser, ScramHash as WireHash, ScramKeySet};
use heronry_xmpp::{
    jid::{self, BareJid},
    sasl::{OldHash, Password, ScramHash, ScramKeys, is_anonymous},
};

/// The bare JID of an account, of whatever domain: `NAME@DOMAIN`, with the name escaped or as clients send it.
pub fn address(text: &str) -> Result<BareJid, String> {
    let account = match (BareJid::parse(text), text.rsplit_once('@')) {
        (Err(_), Some((name, domain))) if BareJid::new(None, domain).is_ok() => {
            jid::local_account(name, domain).map_err(|error| error.to_string())
        }
        (account, _) => account.map_err(|error| error.to_string()),
    };
    let account = account.map_err(|error| format!("{text:?} is not the address of an account: {error}"))?;
    match account.local() {
        Some(_) => Ok(account),
        None if text.contains('.') => Err(format!(
            "{text:?} is read as a domain: write NAME@{text}, or {text}@DOMAIN for a name with a dot"
        )),
        None => Err(format!("{text:?} is a domain: write NAME@{text}")),
    }
}

/// The spelling that a new account keeps of the text that names it; empty if that is its localpart.
pub(crate) fn spelling(text: &str, account: &BareJid) -> Result<String, String> {
    let name = text.rsplit_once('@').map_or(text, |(name, _)| name);
    match jid::local_account(name, account.domain()) {
        Ok(_) if is_anonymous(account) => Err(format!("{name:?} is reserved for anonymous clients")),
        Ok(_) => Ok(jid::spelling(name, account)),
        Err(error) => Err(format!("no account can be named {name:?}: {error}")),
    }
}

/// An account's address with the spelling of its name, which [`address`] and [`spelling`] read back.
pub(crate) fn spelled(account: &BareJid, spelling: &str) -> String {
    match spelling {
        "" => account.to_string(),
        name => format!("{name}@{}", account.domain()),
    }
}

/// A change of roles and attributes that an account can have.
pub(crate) fn change(change: WireChange) -> Result<IdentityChange, String> {
    if let Some(role) = change.add_roles.iter().find(|role| change.remove_roles.contains(role)) {
        return Err(format!("the role {role} is both given and removed"));
    }
    let change = IdentityChange {
        add_roles: change.add_roles,
        remove_roles: change.remove_roles,
        clear_roles: change.clear_roles,
        attributes: change.attributes,
        clear_attributes: change.clear_attributes,
    };
    let checked = Identity::default().changed(&change).and_then(|_| {
        change
            .remove_roles
            .iter()
            .try_for_each(|role| Identity::check_role(role))?;
        change
            .attributes
            .keys()
            .try_for_each(|name| Identity::check_attribute(name, ""))
    });
    checked.map(|()| change).map_err(|error| error.to_string())
}

/// The roles and attributes that an account would have after a change.
pub fn changed(account: &ListedUser, wanted: WireChange) -> Result<Identity, String> {
    let present = Identity {
        roles: account.roles.clone(),
        attributes: account.attributes.clone(),
        ..Identity::default()
    };
    present.changed(&change(wanted)?).map_err(|error| error.to_string())
}

/// Refuses a name, with or without its domain, or a password that no new account can have.
pub fn check_new(text: &str, secret: Option<&str>) -> Result<(), String> {
    // The rules for names are the same in all domains.
    let domain = if text.contains('@') { "" } else { "@localhost" };
    spelling(text, &address(&format!("{text}{domain}"))?)?;
    secret.map(password).transpose().map(drop)
}

/// A hash of mosquitto that a password can be verified with.
pub(crate) fn old_hash(text: &str) -> Result<OldHash, String> {
    OldHash::parse(text).map_err(|error| error.to_string())
}

/// Refuses accounts of other domains than these.
pub fn served(account: &BareJid, domains: &[String]) -> Result<(), String> {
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
