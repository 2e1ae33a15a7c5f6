//! Registration keys on the wire: `proto/heronry/v1/keys.proto`, and the requests of edges in `link.proto`.

use heronry_broker::{
    account::registration::keys::{KeyAddress, KeyCommand, KeyRequest, RegistrationKey},
    shard::Account,
};
use heronry_proto::{
    keys::{self as proto, key_command::What},
    link::to_shard,
};
use heronry_xmpp::jid::BareJid;

use super::{WireError, decode, encode};

/// A command about registration keys as protobuf.
pub fn encode_command(command: &KeyCommand) -> proto::KeyCommand {
    let what = match command {
        KeyCommand::Add(keys) => What::Add(encode_list(keys)),
        KeyCommand::Revoke(id) => What::Revoke(id.clone()),
        KeyCommand::SetQuota(id, quota) => What::SetQuota(proto::Key {
            id: id.clone(),
            quota: *quota,
            ..proto::Key::default()
        }),
        KeyCommand::List(after) => What::ListAfter(after.clone()),
    };
    proto::KeyCommand { what: Some(what) }
}

/// Reads such a command; fails when a part is missing or invalid.
pub fn decode_command(command: proto::KeyCommand) -> Result<KeyCommand, WireError> {
    Ok(match command.what.ok_or(WireError::Content("an empty key command"))? {
        What::Add(keys) => KeyCommand::Add(decode_list(keys)),
        What::Revoke(id) => KeyCommand::Revoke(id),
        What::SetQuota(key) => KeyCommand::SetQuota(key.id, key.quota),
        What::ListAfter(after) => KeyCommand::List(after),
    })
}

/// Registration keys as protobuf.
pub fn encode_list(keys: &[RegistrationKey]) -> proto::KeyList {
    let keys = keys.iter().cloned().map(|key| proto::Key {
        id: key.id,
        secret: key.secret,
        accounts: key.accounts,
        quota: key.quota,
        used: key.used,
        expires: key.expires,
        revoked: key.revoked,
    });
    proto::KeyList { keys: keys.collect() }
}

/// Reads such a list.
pub fn decode_list(list: proto::KeyList) -> Vec<RegistrationKey> {
    let keys = list.keys.into_iter().map(|key| RegistrationKey {
        id: key.id,
        secret: key.secret,
        accounts: key.accounts,
        quota: key.quota,
        used: key.used,
        expires: key.expires,
        revoked: key.revoked,
        subscribes: false,
    });
    keys.collect()
}

pub(super) fn encode_request(request: &KeyRequest) -> to_shard::Redeem {
    let (key, account) = match request {
        KeyRequest::Look(key) => (Some(key), None),
        KeyRequest::Redeem(key, account) => (Some(key), Some(account)),
        KeyRequest::Confirm(account) => (None, Some(account)),
    };
    to_shard::Redeem {
        issuer: key.map(|key| key.issuer.to_string()),
        id: key.map(|key| key.id.clone()).unwrap_or_default(),
        account: account.map(|account| to_shard::Register {
            account: account.jid.to_string(),
            keys: account.keys.iter().map(encode::keys_of).collect(),
        }),
    }
}

pub(super) fn decode_request(request: to_shard::Redeem) -> Result<KeyRequest, WireError> {
    let to_shard::Redeem { issuer, id, account } = request;
    let key = issuer
        .as_deref()
        .map(address)
        .transpose()?
        .map(|issuer| KeyAddress { issuer, id });
    match (key, account.as_ref().map(decode_account).transpose()?) {
        (Some(key), None) => Ok(KeyRequest::Look(key)),
        (Some(key), Some(account)) => Ok(KeyRequest::Redeem(key, account)),
        (None, Some(account)) => Ok(KeyRequest::Confirm(account)),
        (None, None) => Err(WireError::Content("an empty key request")),
    }
}

fn decode_account(account: &to_shard::Register) -> Result<Account, WireError> {
    Ok(Account {
        jid: address(&account.account)?,
        keys: decode::all_keys(&account.keys)?.into_vec(),
    })
}

fn address(text: &str) -> Result<BareJid, WireError> {
    BareJid::parse(text).map_err(|_| WireError::Content("a malformed address"))
}
