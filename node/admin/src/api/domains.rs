//! Routes for domains, with their administrators, isolation and quotas.

use std::num::NonZeroU64;

use heronry_broker::domains::Quotas as Stored;
use heronry_proto::admin::{self as wire, DomainChangeRequest, DomainQuotas};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::{Json, Object, Operation, Page, Paging, Path, Problem};
use crate::{
    Role::{Administrator, Reader},
    domains::{account_of, prepared},
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /domains", "list_domains", Reader, list, "List domains")
            .grpc(&["DomainList"])
            .details("The configured ones come first.")
            .checks_domain(),
        Operation::new("GET /domains/{domain}", "show_domain", Reader, show, "Show a domain").checks_domain(),
        Operation::new("PUT /domains/{domain}", "add_domain", Administrator, put, "Add a domain")
            .details("A domain that is served already is changed as by PATCH."),
        Operation::new("PATCH /domains/{domain}", "change_domain", Administrator, change, "Change a domain")
            .grpc(&["DomainChange"])
            .details("What the body does not name stays. Quotas and isolation need rights for the whole cluster.")
            .checks_domain(),
        Operation::new("DELETE /domains/{domain}", "remove_domain", Administrator, remove, "Remove an added domain")
            .grpc(&["DomainRemove"])
            .details("Its connections end, and its accounts, topics, rooms and policy are deleted."),
    ]
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Named {
    /// The name of the domain, such as `example.org`.
    pub(super) domain: String,
}

/// A domain that the cluster serves.
#[derive(Serialize, JsonSchema)]
struct Domain {
    name: String,
    /// Whether this node's configuration names it. Then it cannot be removed.
    configured: bool,
    /// Whether its removal is under way, or has failed and is to be repeated.
    removing: bool,
    /// The accounts that administer it by ad-hoc commands.
    admins: Vec<String>,
    /// Whether it is cut off from the other domains of the cluster.
    isolated: bool,
    /// Whether this node has a certificate for it.
    has_certificate: bool,
    quotas: Quotas,
    usage: DomainUsage,
}

/// What a domain may use in the whole cluster; null is no limit.
#[derive(Serialize, JsonSchema)]
struct Quotas {
    connections: Option<u64>,
    messages_per_second: Option<u64>,
    topics: Option<u64>,
    stored_bytes: Option<u64>,
}

/// What a domain uses in the whole cluster.
#[derive(Serialize, JsonSchema)]
struct DomainUsage {
    connections: u64,
    messages_per_second: u64,
    topics: u64,
    stored_bytes: u64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DomainChange {
    /// All its administrators from now on: addresses, or names in this domain.
    admins: Option<Vec<String>>,
    #[serde(default)]
    add_admins: Vec<String>,
    #[serde(default)]
    remove_admins: Vec<String>,
    /// Whether it is cut off from the other domains of the cluster.
    isolated: Option<bool>,
    quotas: Option<Object<QuotaChange>>,
}

/// New quotas. Null takes one away, and one that is left out stays.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::option_option, reason = "absent and null differ")]
struct QuotaChange {
    /// Connected clients of all protocols.
    #[serde(deserialize_with = "given")]
    connections: Option<Option<u64>>,
    /// Messages that its clients send in a second; further ones wait.
    #[serde(deserialize_with = "given")]
    messages_per_second: Option<Option<NonZeroU64>>,
    /// Topics and other pubsub nodes.
    #[serde(deserialize_with = "given")]
    topics: Option<Option<u64>>,
    /// Items, retained values, queues, stored messages, archives and uploads.
    #[serde(deserialize_with = "given")]
    stored_bytes: Option<Option<u64>>,
}

/// A domain that has been removed.
#[derive(Serialize, JsonSchema)]
struct RemovedDomain {
    name: String,
    /// The accounts that this request has deleted.
    accounts: u64,
}

fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

impl From<wire::Domain> for Domain {
    fn from(domain: wire::Domain) -> Self {
        let (quotas, usage) = (domain.quotas.unwrap_or_default(), domain.usage.unwrap_or_default());
        Self {
            name: domain.name,
            configured: domain.configured,
            removing: domain.removing,
            admins: domain.admins,
            isolated: domain.isolated,
            has_certificate: domain.has_certificate,
            quotas: Quotas {
                connections: quotas.connections,
                messages_per_second: quotas.messages_per_second,
                topics: quotas.topics,
                stored_bytes: quotas.stored_bytes,
            },
            usage: DomainUsage {
                connections: usage.connections,
                messages_per_second: usage.messages_per_second,
                topics: usage.topics,
                stored_bytes: usage.stored_bytes,
            },
        }
    }
}

impl DomainChange {
    /// The request that changes a domain as it is `now`, or adds it.
    fn request(self, name: String, now: Option<wire::Domain>) -> Result<DomainChangeRequest, Problem> {
        let (mut appointed, mut dismissed) = (self.add_admins, self.remove_admins);
        if let Some(admins) = self.admins {
            let admins = admins.iter().map(|admin| account_of(admin, &name));
            appointed.extend(admins.collect::<Result<Vec<_>, _>>().map_err(Problem::invalid)?);
            let before = now.iter().flat_map(|domain| &domain.admins);
            dismissed.extend(before.filter(|admin| !appointed.contains(admin)).cloned());
        }
        let quota = |max: Option<u64>| max.unwrap_or(Stored::UNLIMITED);
        Ok(DomainChangeRequest {
            name,
            add: now.is_none(),
            appointed,
            dismissed,
            isolated: self.isolated,
            quotas: self.quotas.map(|Object(new)| DomainQuotas {
                connections: new.connections.map(quota),
                messages_per_second: new.messages_per_second.map(|max| quota(max.map(NonZeroU64::get))),
                topics: new.topics.map(quota),
                stored_bytes: new.stored_bytes.map(quota),
            }),
        })
    }
}

/// The prepared name, and the domain if there is one.
async fn look_up(admin: &AdminService, named: &Named) -> Result<(String, Option<wire::Domain>), Problem> {
    let name = prepared(&named.domain).map_err(Problem::invalid)?;
    admin.caller().require_domain(&name)?;
    let found = admin
        .list_domains()
        .await?
        .into_iter()
        .find(|domain| domain.name == name);
    Ok((name, found))
}

async fn existing(admin: &AdminService, named: &Named) -> Result<wire::Domain, Problem> {
    let (name, found) = look_up(admin, named).await?;
    found.ok_or_else(|| Problem::not_found(format!("there is no domain {name}")))
}

async fn list(admin: AdminService, paging: Paging) -> Result<Page<Domain>, Problem> {
    let configured = &admin.config().domains;
    let place = |domain: &wire::Domain| {
        let at = configured.iter().position(|name| *name == domain.name);
        (at.unwrap_or(configured.len()), domain.name.clone())
    };
    Ok(paging.cut(admin.list_domains().await?, place)?.map(Domain::from))
}

async fn show(admin: AdminService, Path(named): Path<Named>) -> Result<Json<Domain>, Problem> {
    Ok(Json(existing(&admin, &named).await?.into()))
}

async fn put(
    admin: AdminService,
    Path(named): Path<Named>,
    Json(change): Json<DomainChange>,
) -> Result<Json<Domain>, Problem> {
    let (name, now) = look_up(&admin, &named).await?;
    Ok(Json(admin.change_domain(change.request(name, now)?).await?.into()))
}

async fn change(
    admin: AdminService,
    Path(named): Path<Named>,
    Json(change): Json<DomainChange>,
) -> Result<Json<Domain>, Problem> {
    let now = existing(&admin, &named).await?;
    let request = change.request(now.name.clone(), Some(now))?;
    Ok(Json(admin.change_domain(request).await?.into()))
}

async fn remove(admin: AdminService, Path(named): Path<Named>) -> Result<Json<RemovedDomain>, Problem> {
    existing(&admin, &named).await?;
    let wire::DomainRemoveReply { name, accounts } = admin.remove_domain(&named.domain).await?;
    Ok(Json(RemovedDomain { name, accounts }))
}
