//! The audit log in the Admin service: what callers do is noted, brought to the first shard, and listed from there.

use std::time::Duration;

use heronry_broker::admin_access::{AccessStep, AuditBatch, AuditQuery};
use heronry_node_clock::{micros, unix_micros};
use heronry_node_control::{BrokerError, patience::PATIENCE};
use heronry_proto::admin::{AuditEntry, AuditListReply, AuditListRequest};
use tonic::Status;

use super::service::AdminService;

impl AdminService {
    /// Notes in the audit log what the caller does. The entry belongs to the caller's domain, or else to that of the
    /// address or domain with which `subject` begins.
    pub(super) fn audit(&self, act: &'static str, subject: &str) {
        match &self.caller().domain {
            Some(domain) => self.audit_in(domain, act, subject),
            None => self.audit_in(self.domain_of(act, subject), act, subject),
        }
    }

    /// As [`Self::audit`], for this domain; an empty one is the whole cluster.
    pub(super) fn audit_in(&self, domain: &str, act: &'static str, subject: &str) {
        self.trail().write(&self.caller().name, act, subject, domain);
    }

    /// Stores this node's entries, for ever. They wait while the first shard is unavailable; below feature level 13
    /// they are only in the log.
    pub(super) async fn store_audit_entries(self) {
        loop {
            let entries = self.trail().waiting().await;
            let (count, kept_since) = (entries.len(), self.audit_kept_since());
            let step = AccessStep::Append(AuditBatch { entries, kept_since });
            match self.ask_about_access(step, PATIENCE).await {
                Err(BrokerError::Unavailable(_)) => tokio::time::sleep(Duration::from_secs(1)).await,
                stored => self.trail().done(count, stored.is_ok()),
            }
        }
    }

    /// A page of the entries that the caller may see, the latest first.
    pub(super) async fn list_audit_entries(&self, request: AuditListRequest) -> Result<AuditListReply, Status> {
        let until = request.until.unwrap_or(u64::MAX).to_be_bytes().to_vec();
        let query = AuditQuery {
            before: request.cursor.map_or(until, |cursor| cursor.to_vec()),
            since: request.since.max(self.audit_kept_since()),
            domain: self.named_scope(&request.domain)?,
            is_confined: self.caller().domain.is_some(),
            actor: request.actor,
            act: request.act,
            subject: request.subject,
            limit: request.limit,
        };
        let page = self.ask_about_access(AccessStep::ListAudit(query), PATIENCE).await?;
        let entries = page.entries.into_iter().map(|entry| AuditEntry {
            at: entry.at,
            actor: entry.actor,
            act: entry.act,
            subject: entry.subject,
            domain: entry.domain,
        });
        Ok(AuditListReply {
            entries: entries.collect(),
            next: page.next.map(Into::into),
        })
    }

    fn audit_kept_since(&self) -> u64 {
        unix_micros().saturating_sub(micros(self.config().admin.audit_retention))
    }

    /// The served domain that a subject begins with, or that it has an account or a topic of; else empty.
    fn domain_of<'s>(&self, act: &str, subject: &'s str) -> &'s str {
        let bare = subject.split([' ', '/']).next().unwrap_or_default();
        let host = bare.rsplit('@').next().unwrap_or_default();
        let serves = |domain| self.serves(domain).unwrap_or(false);
        if serves(host) || act == "remove-domain" {
            return host;
        }
        let parent = host.strip_prefix(self.config().pubsub.service.as_str());
        let parent = parent.and_then(|rest| rest.strip_prefix('.'));
        parent.filter(|domain| serves(domain)).unwrap_or_default()
    }
}
