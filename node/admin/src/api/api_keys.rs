//! Routes for the named keys of the admin port.

use heronry_proto::admin::{self as proto, ApiKeyAddRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Created, Json, Operation, Page, Paging, Path, Problem, Query, Time, non_empty};
use crate::{
    Role::{self, Administrator},
    service::AdminService,
};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /api-keys", "list_api_keys", Administrator, list, "List the keys")
            .grpc(&["ApiKeyList"])
            .checks_domain(),
        Operation::new("POST /api-keys", "add_api_key", Administrator, add, "Make a key")
            .grpc(&["ApiKeyAdd"])
            .details("The answer has its secret, which is not stored and cannot be shown again.")
            .checks_domain(),
        Operation::new(
            "DELETE /api-keys/{name}",
            "remove_api_key",
            Administrator,
            remove,
            "Remove a key",
        )
        .grpc(&["ApiKeyRemove"])
        .details("With the answer it has ended at all nodes, and so have its sessions, links and streams.")
        .checks_domain(),
    ]
}

/// A key for `Authorization: Bearer`, for commands and for the console.
#[derive(Serialize, JsonSchema)]
struct ApiKey {
    /// No other key of its domain has it.
    name: String,
    /// What its holder may do.
    role: Role,
    /// The domain that it is confined to; null for the whole cluster.
    domain: Option<String>,
    /// When it was made.
    created: Time,
    /// The caller that has made it.
    created_by: String,
    /// When it ends or has ended; null when it lasts until it is removed.
    expires: Option<Time>,
}

/// A key that has just been made.
#[derive(Serialize, JsonSchema)]
struct AddedApiKey {
    #[serde(flatten)]
    key: ApiKey,
    /// What its holder shows.
    secret: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewApiKey {
    /// Letters, digits, hyphens, underscores and dots.
    #[schemars(example = &"ci", regex(pattern = "^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$"))]
    name: String,
    /// What its holder may do.
    role: Role,
    /// The domain that it is confined to. Without it, the key is for all that the caller is for.
    domain: Option<String>,
    /// When it ends. Without it, the key lasts until it is removed.
    expires: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
struct Named {
    /// The name of the key.
    name: String,
}

#[derive(Deserialize, JsonSchema)]
struct OfDomain {
    /// The domain that the key is confined to.
    #[serde(default)]
    domain: String,
}

async fn list(admin: AdminService, Query(of): Query<OfDomain>, paging: Paging) -> Result<Page<ApiKey>, Problem> {
    let keys = admin.list_api_keys(&of.domain).await?;
    let page = paging.cut(keys, |key| (key.domain.clone(), key.name.clone()))?;
    Ok(page.map(ApiKey::from))
}

async fn add(admin: AdminService, Json(new): Json<NewApiKey>) -> Result<Created<AddedApiKey>, Problem> {
    if new.domain.as_deref() == Some("") {
        return Err(Problem::invalid(
            "`domain` is empty: leave it out for a key of the whole cluster",
        ));
    }
    let request = ApiKeyAddRequest {
        name: new.name,
        role: new.role.name().to_owned(),
        domain: new.domain.unwrap_or_default(),
        expires: new.expires.map(|time| time.0),
    };
    let added = admin.add_api_key(request).await?;
    Ok(Created(AddedApiKey {
        key: added.key.unwrap_or_default().into(),
        secret: added.secret,
    }))
}

async fn remove(admin: AdminService, Path(key): Path<Named>, Query(of): Query<OfDomain>) -> Result<(), Problem> {
    Ok(admin.remove_api_key(&key.name, &of.domain).await?)
}

impl From<proto::ApiKey> for ApiKey {
    fn from(key: proto::ApiKey) -> Self {
        Self {
            name: key.name,
            role: key.role.parse().unwrap_or(Role::Reader),
            domain: non_empty(key.domain),
            created: Time(key.created),
            created_by: key.created_by,
            expires: key.expires.map(Time),
        }
    }
}
