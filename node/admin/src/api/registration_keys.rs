//! Routes for registration keys and invitations.

use std::time::Duration;

use heronry_broker::account::registration::keys::{KEYS_AT_ONCE_MAX, KeyCommand, RegistrationKey};
use heronry_node_config::text_file;
use heronry_node_runtime::wire;
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{Created, Csv, Json, Operation, Page, Paging, Path, Problem, Time};
use crate::{
    Role::{Administrator, Reader},
    key_file,
    keys::{from_now, invitation, new_secret, state, taken},
    service::AdminService,
};

/// How long an invitation is valid, unless its request says otherwise.
const INVITATION_LASTS: Duration = Duration::from_secs(7 * 24 * 60 * 60);

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /registration-keys", "list_registration_keys", Reader, list, "List keys and invitations")
            .grpc(&["RegistrationKeys"]),
        Operation::new("POST /registration-keys", "add_registration_key", Administrator, add, "Make a key")
            .details("Devices sign their registration with it (XEP-0348). Only this answer has its secret."),
        Operation::new("POST /registration-key-imports", "import_registration_keys", Administrator, import, "Import keys")
            .details("The CSV has the columns `id` and `secret`, and may have `quota`, `accounts` and `expires`.")
            .body_bytes_max(key_file::FILE_BYTES_MAX as usize),
        Operation::new("PATCH /registration-keys/{id}", "set_key_quota", Administrator, change, "Change a key's quota"),
        Operation::new("DELETE /registration-keys/{id}", "revoke_registration_key", Administrator, revoke, "Revoke a key")
            .details("This is final. It stays in the list as revoked. The accounts that it has registered stay."),
        Operation::new("POST /invitations", "invite", Administrator, invite, "Make an invitation")
            .grpc(&["RegistrationKeys"])
            .details("Only this answer has its URI (XEP-0401).")
            .checks_domain(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct Named {
    /// The id of a key or an invitation.
    id: String,
}

/// The right to register a number of accounts.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RegistrationKey")]
struct Key {
    id: String,
    /// `valid`, `used-up`, `expired` or `revoked`.
    state: &'static str,
    /// The addresses that it may register; one `*` stands for any text.
    accounts: String,
    /// How many it may register.
    quota: u64,
    /// How many it has registered.
    used: u64,
    expires: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewRegistrationKey {
    /// Its name, such as that of a manufacturer or a batch.
    #[schemars(example = &"batch-17")]
    id: String,
    /// How many accounts it may register.
    quota: u64,
    /// The addresses that it may register, such as `lamp-*@example.org`. The default is all.
    accounts: Option<String>,
    /// Without this, it is valid until it is revoked.
    expires: Option<Time>,
}

/// A new key with its secret.
#[derive(Serialize, JsonSchema)]
struct AddedRegistrationKey {
    #[serde(flatten)]
    key: Key,
    secret: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewInvitation {
    /// The domain of the new accounts. The default is the caller's, or the first.
    #[serde(default)]
    domain: String,
    /// How many accounts it may register; 1 unless it is given.
    quota: Option<u64>,
    /// The default is in seven days.
    expires: Option<Time>,
}

/// A new invitation.
#[derive(Serialize, JsonSchema)]
struct Invitation {
    #[serde(flatten)]
    key: Key,
    /// What the invited person opens with an XMPP client.
    uri: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewQuota {
    /// How many accounts it may register in all.
    quota: u64,
}

/// The keys of a file.
#[derive(Serialize, JsonSchema)]
struct ImportedKeys {
    imported: usize,
}

impl From<RegistrationKey> for Key {
    fn from(key: RegistrationKey) -> Self {
        Self {
            state: state(&key),
            id: key.id,
            accounts: key.accounts,
            quota: key.quota,
            used: key.used,
            expires: key.expires.map(Time),
        }
    }
}

async fn ask(admin: &AdminService, command: KeyCommand) -> Result<Vec<RegistrationKey>, Status> {
    let listed = admin.execute_key_command(wire::keys::encode_command(&command)).await?;
    Ok(wire::keys::decode_list(listed))
}

async fn add_all(admin: &AdminService, keys: &[RegistrationKey]) -> Result<(), Status> {
    for (done, chunk) in keys.chunks(KEYS_AT_ONCE_MAX).enumerate() {
        if let Some(key) = ask(admin, KeyCommand::Add(chunk.to_vec())).await?.first() {
            return Err(Status::already_exists(taken(key, done * KEYS_AT_ONCE_MAX)));
        }
    }
    Ok(())
}

async fn list(admin: AdminService, paging: Paging) -> Result<Page<Key>, Problem> {
    let admin = &admin;
    let fetch = |after: Option<String>, count: usize| async move {
        let mut keys = ask(admin, KeyCommand::List(after.unwrap_or_default())).await?;
        keys.truncate(count);
        let next = keys.last().map(|key| key.id.clone());
        Ok((keys, next))
    };
    Ok(paging.gather(fetch).await?.map(Key::from))
}

async fn add(
    admin: AdminService,
    Json(new): Json<NewRegistrationKey>,
) -> Result<Created<AddedRegistrationKey>, Problem> {
    let key = RegistrationKey {
        id: new.id,
        secret: new_secret(),
        accounts: new.accounts.unwrap_or_else(|| "*".to_owned()),
        quota: new.quota,
        expires: new.expires.map(|time| time.0),
        ..RegistrationKey::default()
    };
    add_all(&admin, std::slice::from_ref(&key)).await?;
    Ok(Created(AddedRegistrationKey {
        secret: key.secret.clone(),
        key: key.into(),
    }))
}

async fn invite(admin: AdminService, Json(new): Json<NewInvitation>) -> Result<Created<Invitation>, Problem> {
    let domain = BareJid::new(None, &admin.served_domain(&new.domain)?);
    let domain = domain.map_err(|error| Problem::invalid(error.to_string()))?;
    let expires = new.expires.map_or_else(|| from_now(INVITATION_LASTS), |time| time.0);
    let (key, uri) = invitation(&domain, new.quota.unwrap_or(1), expires);
    add_all(&admin, std::slice::from_ref(&key)).await?;
    Ok(Created(Invitation { key: key.into(), uri }))
}

async fn import(admin: AdminService, Csv(file): Csv) -> Result<Json<ImportedKeys>, Problem> {
    let read = tokio::task::spawn_blocking(move || {
        let text = text_file::decode(&file[..], key_file::FILE_BYTES_MAX);
        key_file::parse(&text.map_err(|error| error.to_string())?)
    });
    let keys = read.await.map_err(|error| Problem::failed(error.to_string()))?;
    let keys = keys.map_err(|problem| Problem::invalid(format!("{problem}; nothing was imported")))?;
    add_all(&admin, &keys).await?;
    Ok(Json(ImportedKeys { imported: keys.len() }))
}

async fn change(
    admin: AdminService,
    Path(Named { id }): Path<Named>,
    Json(new): Json<NewQuota>,
) -> Result<Json<Key>, Problem> {
    only(&id, ask(&admin, KeyCommand::SetQuota(id.clone(), new.quota)).await?)
}

async fn revoke(admin: AdminService, Path(Named { id }): Path<Named>) -> Result<Json<Key>, Problem> {
    only(&id, ask(&admin, KeyCommand::Revoke(id.clone())).await?)
}

fn only(id: &str, mut keys: Vec<RegistrationKey>) -> Result<Json<Key>, Problem> {
    let key = keys
        .pop()
        .ok_or_else(|| Problem::not_found(format!("there is no key {id}")))?;
    Ok(Json(key.into()))
}
