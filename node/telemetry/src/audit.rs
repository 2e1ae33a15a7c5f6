//! The audit log: who did what to whom. Its lines are log lines of the target `audit`, so a filter such as
//! `warn,audit=info` keeps them, and whatever collects logs can tell them apart. They also wait in the node's
//! [`AuditTrail`], from which the admin port stores them.

use std::{collections::VecDeque, time::Duration};

use heronry_broker::{
    admin_access::{APPENDED_MAX, AuditEntry},
    shard::Audit,
};
use heronry_node_clock::unix_micros;
use heronry_storage::Metric;
use tokio::sync::watch;

/// Entries that wait to be stored. Full: the next is only in the log.
const WAITING_MAX: usize = 4096;

/// The bytes of an actor, and of a subject, that are stored.
const TEXT_BYTES_MAX: usize = 512;

/// Acts that are not stored: those that any account may repeat at will, and looks that change nothing.
const ONLY_LOGGED: &[&str] = &["report-", "refuse-label", "invite", "redeem-key", "read-", "list-"];

/// What there are lines of.
const ACTS: &[&str] = &[
    "report-spam",
    "report-abuse",
    "refuse-label",
    "add-account",
    "invite",
    "add-key",
    "change-key",
    "revoke-key",
    "redeem-key",
    "edit-list",
    "apply-policy",
    "dry-run-policy",
    "add-schema",
    "remove-schema",
    "add-domain",
    "change-domain",
    "remove-domain",
    "delete-account",
    "erase-account",
    "disable-account",
    "enable-account",
    "set-password",
    "set-identity",
    "revoke-tokens",
    "end-sessions",
    "drop-messages",
    "log-filter",
    "stop",
    "read-roster",
    "read-account",
    "list-accounts",
    "announce",
    "import-accounts",
    "try-import",
    "export-accounts",
    "import-retained",
    "publish",
    "clear-topic",
    "delete-topic",
    "watch-topics",
    "add-thing",
    "import-things",
    "tag-thing",
    "try-claim",
    "claim-thing",
    "read-thing",
    "set-thing",
    "desire-state",
    "set-thing-rule",
    "delete-thing-rule",
    "clear-thing-rules",
    "hide-thing",
    "disown-thing",
    "remove-thing",
    "add-rollout",
    "pause-rollout",
    "resume-rollout",
    "cancel-rollout",
    "remove-rollout",
    "retry-rollout",
    "close-rollout",
    "send-command",
    "cancel-command",
    "rotate-trust-key",
    "apply-for-identity",
    "approve-identity",
    "reject-identity",
    "obsolete-identity",
    "declare-compromised",
    "put-template",
    "delete-template",
    "propose-contract",
    "sign-contract",
    "end-contract",
    "destroy-room",
    "ban-address",
    "unban-address",
    "backup",
    "restore",
    "cluster",
    "add-api-key",
    "remove-api-key",
    "log-in",
    "log-out",
];

/// The metrics of the audit log.
pub const METRICS: &[Metric] = &[Metric::counter(
    "heronry_audit_lines_total",
    "Lines of the audit log: what administrators did, and whom users reported",
)
.with(&[(
    "act",
    "`report-spam`, `report-abuse` (XEP-0377); `refuse-label` (XEP-0258); `add-account`, `delete-account`, `erase-account`, `disable-account`, `enable-account`, `set-password`, \
     `set-identity`, `revoke-tokens`, `end-sessions`, `drop-messages`, `log-filter`, `stop`, `read-roster`, `read-account`, `list-accounts`, `announce`, `import-accounts`, `try-import`, `export-accounts`, `ban-address`, `unban-address`, \
     `apply-policy`, `dry-run-policy`, `add-schema`, `remove-schema`, `add-domain`, `change-domain`, `remove-domain`, `import-retained`, `publish`, `clear-topic`, `delete-topic`, `watch-topics`, `destroy-room`, `backup`, `restore`, `cluster`, \
     `add-thing`, `import-things`, `tag-thing`, `try-claim`, `claim-thing`, `read-thing`, `set-thing`, `desire-state`, `set-thing-rule`, `delete-thing-rule`, `clear-thing-rules`, `hide-thing`, `disown-thing`, `remove-thing`, \
     `add-rollout`, `pause-rollout`, `resume-rollout`, `cancel-rollout`, `remove-rollout`, `retry-rollout`, `close-rollout`, `send-command`, `cancel-command`, \
     `rotate-trust-key`, `apply-for-identity`, `approve-identity`, `reject-identity`, `obsolete-identity`, `declare-compromised`, \
     `put-template`, `delete-template`, `propose-contract`, `sign-contract`, `end-contract`, \
     `add-api-key`, `remove-api-key`, `log-in`, `log-out`",
)])
    .each(&[ACTS]),
    Metric::counter(
        "heronry_audit_entries_dropped_total",
        "Audit entries that are only in the log: too many waited for the first shard, or the feature level is below 13",
    )];

/// Who is meant when the Admin service is asked: whoever has its token.
pub const OPERATOR: &str = "operator";

/// The audit log of one node, with the entries that are not stored yet.
#[derive(Debug, Default)]
pub struct AuditTrail(watch::Sender<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    entries: VecDeque<AuditEntry>,
    /// How many have left the queue since the start.
    done: usize,
}

impl AuditTrail {
    /// Writes a line. `domain` is the one that it concerns, or empty for the whole cluster.
    pub fn write(&self, actor: &str, act: &'static str, subject: &str, domain: &str) {
        metrics::counter!("heronry_audit_lines_total", "act" => act).increment(1);
        tracing::info!(target: "audit", actor, act, subject);
        if ONLY_LOGGED.iter().any(|beginning| act.starts_with(beginning)) {
            return;
        }
        let entry = AuditEntry {
            at: unix_micros(),
            id: getrandom::u64().unwrap_or_default(),
            actor: shortened(actor),
            act: act.to_owned(),
            subject: shortened(subject),
            domain: domain.to_owned(),
        };
        self.0.send_modify(|waiting| match waiting.entries.len() < WAITING_MAX {
            true => waiting.entries.push_back(entry),
            false => dropped(1),
        });
    }

    /// Writes a line of a shard, whose subject is one address. It concerns that address's domain.
    pub fn write_of_shard(&self, line: &Audit) {
        let domain = line.subject.split('/').next().and_then(|bare| bare.split_once('@'));
        let domain = domain.map_or("", |(_, domain)| domain);
        self.write(line.actor.as_str(), line.act.name(), &line.subject, domain);
    }

    /// The oldest entries, as soon as there are any. They stay until they are [done](Self::done).
    pub async fn waiting(&self) -> Vec<AuditEntry> {
        let _ = self.0.subscribe().wait_for(|it| !it.entries.is_empty()).await;
        self.0.borrow().entries.iter().take(APPENDED_MAX).cloned().collect()
    }

    /// Takes the oldest entries out.
    pub fn done(&self, count: usize, are_stored: bool) {
        if !are_stored {
            dropped(count);
        }
        self.0.send_modify(|waiting| {
            waiting.entries.drain(..count);
            waiting.done += count;
        });
    }

    /// How many entries have entered the queue since the start.
    pub fn written(&self) -> usize {
        let waiting = self.0.borrow();
        waiting.done + waiting.entries.len()
    }

    /// Waits until the entries up to now are done, but no longer than `patience`.
    pub async fn flush(&self, patience: Duration) {
        let (written, mut changes) = (self.written(), self.0.subscribe());
        let _ = tokio::time::timeout(patience, changes.wait_for(|it| it.done >= written)).await;
    }
}

fn dropped(count: usize) {
    metrics::counter!("heronry_audit_entries_dropped_total").increment(count as u64);
}

fn shortened(text: &str) -> String {
    let fitting = text.char_indices().take_while(|(at, _)| *at < TEXT_BYTES_MAX);
    let mut short: String = fitting.map(|(_, c)| c).collect();
    short.extend((short.len() < text.len()).then_some('…'));
    short
}
