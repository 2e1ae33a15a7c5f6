//! `heronry audit`.

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use heronry_node_config::Config;
use heronry_proto::admin::{AuditEntry, AuditListRequest};
use serde_json::{Value, json};

use super::{Failure, client, moment::moment_back, printable, say};

/// The last second that RFC 3339 can write, of the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Only entries of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Only entries whose actor contains this, such as key:ci
    #[arg(long, value_name = "TEXT")]
    actor: Option<String>,
    /// Only entries of this act, such as delete-account
    #[arg(long)]
    act: Option<String>,
    /// Only entries whose subject contains this
    #[arg(long, value_name = "TEXT")]
    subject: Option<String>,
    /// Only entries from then on: a time before now such as 24h, a date, or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = moment_back)]
    since: Option<u64>,
    /// Only entries before then
    #[arg(long, value_name = "TIME", value_parser = moment_back)]
    until: Option<u64>,
    /// The most entries that are printed
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: AuditArgs, config: &Config) -> Result<(), Failure> {
    let mut request = AuditListRequest {
        domain: args.domain.unwrap_or_default(),
        actor: args.actor.unwrap_or_default(),
        act: args.act.unwrap_or_default(),
        subject: args.subject.unwrap_or_default(),
        since: args.since.unwrap_or_default(),
        until: args.until,
        cursor: None,
        limit: args.limit,
    };
    let entries = client::ask(config, async move |admin| {
        let mut entries = Vec::new();
        loop {
            let page = admin.audit_list(request.clone()).await?.into_inner();
            let count = u32::try_from(page.entries.len()).unwrap_or(u32::MAX);
            (request.limit, request.cursor) = (request.limit.saturating_sub(count), page.next);
            entries.extend(page.entries);
            if request.limit == 0 || request.cursor.is_none() {
                return Ok(entries);
            }
        }
    })?;
    if args.json {
        say(entries.iter().map(as_json).collect::<Value>());
        return Ok(());
    }
    for AuditEntry {
        at,
        actor,
        act,
        subject,
        ..
    } in entries
    {
        say(printable(&format!("{}  {actor}  {act}  {subject}", written(at))));
    }
    Ok(())
}

fn as_json(entry: &AuditEntry) -> Value {
    json!({
        "at": written(entry.at),
        "actor": entry.actor,
        "act": entry.act,
        "subject": entry.subject,
        "domain": (!entry.domain.is_empty()).then_some(&entry.domain),
    })
}

/// Microseconds since the Unix epoch, as RFC 3339 has them.
pub(super) fn written(at: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_micros(at).min(Duration::from_secs(SECONDS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}
