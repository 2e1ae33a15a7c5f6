//! The route for stored audit entries.

use heronry_proto::admin::AuditListRequest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Operation, Page, Paging, Problem, Query, Time, non_empty};
use crate::{Role::Reader, service::AdminService};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /audit", "list_audit_entries", Reader, list, "List audit entries")
            .grpc(&["AuditList"])
            .details("The latest is first. Entries expire after `admin.audit_retention`.")
            .checks_domain(),
    ]
}

/// A change that a caller or an administrator's account has asked for.
#[derive(Serialize, JsonSchema)]
struct AuditEntry {
    /// When it happened.
    at: Time,
    /// `operator` for the token, `key:NAME` or `key:NAME@DOMAIN` for a key, `oidc:NAME` for a user of the identity
    /// provider, or the address of an account.
    actor: String,
    /// What was done, such as `add-account` or `apply-policy`.
    act: String,
    /// What it was done to; `*` for no single thing.
    subject: String,
    /// The domain that it concerns; null for the whole cluster.
    domain: Option<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Filter {
    /// Only entries of this domain.
    domain: String,
    /// Only entries whose actor contains this.
    actor: String,
    /// Only entries of this act.
    act: String,
    /// Only entries whose subject contains this.
    subject: String,
    /// Only entries from this time on: RFC 3339, or how long ago, such as `24h`.
    since: Option<String>,
    /// Only entries before this time, in the same forms.
    until: Option<String>,
}

/// The microseconds since the Unix epoch that `since` or `until` means.
fn moment(text: &str) -> Result<u64, Problem> {
    let unusable = || Problem::invalid(format!("{text:?} is not a time such as 24h or 2030-01-31T12:00:00Z"));
    Time::parse_past(text).map(|time| time.0).ok_or_else(unusable)
}

async fn list(admin: AdminService, Query(filter): Query<Filter>, paging: Paging) -> Result<Page<AuditEntry>, Problem> {
    let since = filter.since.as_deref().map(moment).transpose()?;
    let until = filter.until.as_deref().map(moment).transpose()?;
    let (admin, filter) = (&admin, &filter);
    let fetch = |cursor: Option<Vec<u8>>, count: usize| async move {
        let request = AuditListRequest {
            domain: filter.domain.clone(),
            actor: filter.actor.clone(),
            act: filter.act.clone(),
            subject: filter.subject.clone(),
            since: since.unwrap_or_default(),
            until,
            cursor: cursor.map(Into::into),
            limit: count.try_into().unwrap_or(u32::MAX),
        };
        let page = admin.list_audit_entries(request).await?;
        Ok((page.entries, page.next.map(Vec::from)))
    };
    Ok(paging.gather(fetch).await?.map(|entry| AuditEntry {
        at: Time(entry.at),
        actor: entry.actor,
        act: entry.act,
        subject: entry.subject,
        domain: non_empty(entry.domain),
    }))
}
