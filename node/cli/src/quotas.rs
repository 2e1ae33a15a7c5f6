//! The quotas and the usage of a domain in `heronry domain`: options, lines and JSON.

use bytesize::ByteSize;
use clap::Args;
use heronry_node_runtime::quotas::written::{number, rate, size};
use heronry_proto::admin::{Domain, DomainQuotas};
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(next_help_heading = "Quotas, for the whole cluster; `unlimited` takes one away")]
pub(super) struct QuotaOptions {
    /// Connected clients of all protocols
    #[arg(long, value_name = "NUMBER", value_parser = number)]
    max_connections: Option<u64>,
    /// Messages that its clients send in a second; further ones wait
    #[arg(long, value_name = "NUMBER", value_parser = rate)]
    max_message_rate: Option<u64>,
    /// Topics and other nodes of its pubsub service
    #[arg(long, value_name = "NUMBER", value_parser = number)]
    max_topics: Option<u64>,
    /// Items, retained values, queues, stored messages, archives and uploads, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_stored_bytes: Option<u64>,
}

impl QuotaOptions {
    pub(super) const fn change(&self) -> DomainQuotas {
        DomainQuotas {
            connections: self.max_connections,
            messages_per_second: self.max_message_rate,
            topics: self.max_topics,
            stored_bytes: self.max_stored_bytes,
        }
    }
}

/// The name of each figure, and its value with the quota: `3 of 10`.
pub(super) fn lines(domain: &Domain) -> [(&'static str, String); 4] {
    let (usage, quotas) = (domain.usage.unwrap_or_default(), domain.quotas.unwrap_or_default());
    let line = |used: u64, max: Option<u64>, text: fn(u64) -> String| match max {
        Some(max) => format!("{} of {}", text(used), text(max)),
        None => text(used),
    };
    let (plain, bytes) = (
        |it: u64| it.to_string(),
        |it: u64| ByteSize(it).display().iec().to_string(),
    );
    [
        ("connections", line(usage.connections, quotas.connections, plain)),
        (
            "messages/s",
            line(usage.messages_per_second, quotas.messages_per_second, plain),
        ),
        ("topics", line(usage.topics, quotas.topics, plain)),
        ("stored", line(usage.stored_bytes, quotas.stored_bytes, bytes)),
    ]
}

pub(super) fn usage_json(domain: &Domain) -> Value {
    let usage = domain.usage.unwrap_or_default();
    json!({
        "connections": usage.connections,
        "messages_per_second": usage.messages_per_second,
        "topics": usage.topics,
        "stored_bytes": usage.stored_bytes,
    })
}

/// `null` is no limit.
pub(super) fn quotas_json(domain: &Domain) -> Value {
    let quotas = domain.quotas.unwrap_or_default();
    json!({
        "connections": quotas.connections,
        "messages_per_second": quotas.messages_per_second,
        "topics": quotas.topics,
        "stored_bytes": quotas.stored_bytes,
    })
}
