//! What the maker of the demo's pumps does through the admin API: streams, commands, rollouts, a contract and a key.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::{
    broker::Broker,
    devices::{PUMPS, SITES, pump_tags},
};

/// Adds the streams, which have to be there before the first reading, and a schema.
pub(super) async fn prepare(broker: &Broker) -> anyhow::Result<()> {
    for (name, filter) in [("plant", "plant/#"), ("reports", "$SYS/reports/#")] {
        let stream = json!({ "name": name, "topics": [filter], "max_age": "31d", "max_bytes": "200MiB" });
        broker.make("streams", &stream).await?;
    }
    broker
        .make("streams/plant/consumers", &json!({ "name": "billing" }))
        .await?;
    let schema = json!({ "type": "object", "required": ["rpm"], "properties": { "rpm": { "type": "integer" } } });
    let domain = &broker.domain;
    let file = format!("[[domain]]\nname = '{domain}'\n[[domain.schema]]\nname = 'pump-state'\ntext = '{schema}'");
    broker.add(&file).await.map(drop)
}

/// Gives the pumps an owner, asks one for its log, leaves a command for a meter that is away, and updates the north.
pub(super) async fn run_fleet(broker: &Broker) -> anyhow::Result<()> {
    let account = |name: &str| format!("{name}@{}", broker.domain);
    for number in PUMPS {
        let claim = json!({ "tags": pump_tags(&format!("pump-{number}"), number), "owner": account("ines") });
        broker.make("thing-claims", &claim).await?;
    }
    for (site, name) in [("north", "pump-1"), ("south", "meter-12")] {
        let mut command = command(site, name, "log");
        (command["device"], command["key"]) = (account(name).into(), "demo".into());
        broker.make("commands", &command).await?;
    }
    for site in SITES {
        let rollout = json!({
            "name": format!("pumps-{site}"),
            "target": ["role=demo-device", "name=pump-*", format!("attribute.site={site}")],
            "command": command(site, "${name}", "update"),
            "success": ["reported.version>=v2.1"],
            "pace": { "rate": 4 },
            "paused": site == "south",
        });
        broker.make("rollouts", &rollout).await?;
    }
    println!("The pumps of the north are being updated; the rollout pumps-south waits for you.");
    Ok(())
}

/// Proposes a contract about the gauges, stores a template for more, and makes a key whose secret is dropped.
pub(super) async fn share(broker: &Broker) -> anyhow::Result<()> {
    let account = |name: &str| format!("{name}@{}", broker.domain);
    let expires = humantime::format_rfc3339_seconds(SystemTime::now() + Duration::from_secs(86_400)).to_string();
    let key = json!({ "name": "demo-dashboard", "role": "reader", "domain": broker.domain, "expires": expires });
    broker.make("api-keys", &key).await?;
    let contract = json!({
        "title": "River levels for the flood service",
        "text": "The user reads the levels, and passes them to nobody.",
        "parties": { "owner": account("ines"), "user": account("marek") },
        "grants": [{ "by": "owner", "to": "user", "action": "read", "things": [account("gauge-1")] }],
        "days": 30,
    });
    if broker.lists_nothing("trust/contracts").await? {
        broker.make("trust/contracts", &contract).await?;
    }
    let grant = json!({ "by": "owner", "to": "user", "action": "read", "things": "${gauges}" });
    let terms = json!({ "title": "River levels", "text": contract["text"], "grants": [grant], "days": 30 });
    let template = json!({ "name": "river-levels", "parameters": { "gauges": null }, "terms": terms });
    if broker.lists_nothing("trust/templates").await? {
        broker.make("trust/templates", &template).await?;
    }
    Ok(())
}

fn command(site: &str, name: &str, payload: &str) -> Value {
    let topic = |leaf: &str| format!("plant/{site}/{name}/{leaf}");
    json!({ "topic": topic("command"), "payload": payload, "answer_topic": topic("answer") })
}
