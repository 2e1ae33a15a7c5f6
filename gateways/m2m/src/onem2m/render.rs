//! Representations of resources, and notifications (TS-0004).

use heronry_gateway::{Outgoing, random_id};
use serde_json::{Value, json};

use super::{
    RELEASE,
    address::{resource_id, structured},
    values::{content, format_time},
};
use crate::{
    Config,
    tree::{Event, Kind, MEMBERS_MAX, Resource, Rule},
};

/// `et` is mandatory, so a resource that does not expire has this one.
const NEVER: &str = "99991231T235959";

pub(super) fn tag(kind: Kind) -> &'static str {
    match kind {
        Kind::Policy => "m2m:acp",
        Kind::Application => "m2m:ae",
        Kind::Container => "m2m:cnt",
        Kind::Instance => "m2m:cin",
        Kind::Base => "m2m:cb",
        Kind::Group => "m2m:grp",
        Kind::Subscription => "m2m:sub",
    }
}

pub(super) fn representation(config: &Config, resource: &Resource) -> Value {
    json!({ tag(resource.kind): attributes(config, resource) })
}

pub(super) fn attributes(config: &Config, resource: &Resource) -> Value {
    let own = &resource.attributes;
    let common = json!({
        "rn": resource.name(),
        "ty": resource.kind as u8,
        "ri": resource_id(config, &resource.path),
        "pi": resource_id(config, resource.parent()),
        "ct": format_time(resource.created),
        "lt": format_time(resource.modified),
        "lbl": non_empty(&own.labels),
        "acpi": non_empty(&ids(config, &own.policies)),
        "et": own.expires.map_or_else(|| NEVER.to_owned(), format_time),
    });
    let mut all = serde_json::Map::new();
    for part in [
        common,
        specific(config, resource),
        own.descriptive.clone().into(),
        resource.payload().map(content).into(),
    ] {
        if let Value::Object(part) = part {
            all.extend(part);
        }
    }
    all.retain(|_, value| !value.is_null());
    all.into()
}

fn specific(config: &Config, resource: &Resource) -> Value {
    let own = &resource.attributes;
    let only = own.only.map(|kind| kind as u8);
    match resource.kind {
        Kind::Base => json!({
            "rn": config.name, "pi": "", "et": null, "cst": 1, "csi": format!("/{}", config.cse_id),
            "srt": [1, 2, 3, 4, 5, 9, 23], "srv": ["2a", "3", "4"], "csz": ["application/json", "application/xml"],
            "poa": (!config.public_url.is_empty()).then_some([&config.public_url]),
        }),
        Kind::Application => json!({ "api": "Netsi", "aei": own.originator, "poa": non_empty(&own.urls), "rr": false }),
        Kind::Container => {
            json!({ "st": 0, "mni": own.count_max, "mia": own.age_seconds_max, "cni": resource.instances.unwrap_or(0) })
        }
        Kind::Instance => json!({ "st": 0, "cs": resource.size() }),
        Kind::Policy => json!({ "pv": privileges(&own.rules), "pvs": privileges(&own.self_rules) }),
        Kind::Group => json!({
            "mt": only.unwrap_or(0), "cnm": own.members.len(), "mnm": own.count_max.unwrap_or(MEMBERS_MAX).min(MEMBERS_MAX),
            "mid": ids(config, &own.members), "mtv": true,
        }),
        Kind::Subscription => {
            let mut criteria = json!({ "net": own.events.iter().map(|event| *event as u8).collect::<Value>() });
            if let Some(only) = only {
                criteria["chty"] = json!([only]);
            }
            json!({ "enc": criteria, "nu": own.urls, "nct": if own.brief { 3 } else { 1 } })
        }
    }
}

fn non_empty(list: &[String]) -> Option<&[String]> {
    (!list.is_empty()).then_some(list)
}

fn ids(config: &Config, paths: &[String]) -> Vec<String> {
    paths.iter().map(|path| resource_id(config, path)).collect()
}

fn privileges(rules: &[Rule]) -> Value {
    json!({ "acr": rules.iter().map(|rule| json!({ "acor": rule.holders, "acop": rule.rights })).collect::<Value>() })
}

pub(crate) fn notification(
    config: &Config,
    url: &str,
    subscription: &Resource,
    event: Event,
    resource: &Resource,
) -> Outgoing {
    let content = match subscription.attributes.brief {
        true => json!({ "m2m:uri": structured(config, &resource.path) }),
        false => representation(config, resource),
    };
    signal(
        config,
        url,
        subscription,
        json!({ "nev": { "rep": content, "net": event as u8 } }),
    )
}

/// Asks a target whether it wants the notifications of a new subscription.
pub(crate) fn verification(config: &Config, url: &str, subscription: &Resource) -> Outgoing {
    signal(
        config,
        url,
        subscription,
        json!({ "vrq": true, "cr": subscription.owner }),
    )
}

fn signal(config: &Config, url: &str, subscription: &Resource, mut body: Value) -> Outgoing {
    body["sur"] = format!("/{}/{}", config.cse_id, structured(config, &subscription.path)).into();
    post(url, &format!("/{}", config.cse_id)).body("application/json", json!({ "m2m:sgn": body }).to_string())
}

/// A request that creates a resource at a foreign CSE.
pub(crate) fn creation(url: &str, originator: &str, kind: Kind, attributes: &Value) -> Outgoing {
    post(url, originator).body(
        format!("application/json;ty={}", kind as u8),
        json!({ tag(kind): attributes }).to_string(),
    )
}

fn post(url: &str, originator: &str) -> Outgoing {
    Outgoing::post(url)
        .header("x-m2m-origin", originator)
        .header("x-m2m-ri", random_id())
        .header("x-m2m-rvi", RELEASE)
        .header("accept", "application/json")
}
