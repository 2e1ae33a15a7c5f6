//! Resources of a device as the fields of a thing.

use coap_lite::{CoapOption, Packet};
use serde_json::{Number, Value};

use super::Path;
use crate::{formats, message::PacketExt};

/// Resources of the OMA registry that are booleans, which text writes as 0 and 1.
const BOOLEANS: [&str; 3] = ["5500", "5550", "5850"];

/// The resources that have the state of an object instance of the OMA registry.
pub(super) fn main_resources(instance: &Path) -> Vec<Path> {
    let object = instance.0.split_once('/').filter(|_| !instance.is_resource());
    let resources: &[u16] = match object.and_then(|(object, _)| object.parse::<u16>().ok()) {
        Some(3) => &[9],
        Some(3200 | 3302 | 3342) => &[5500],
        Some(3201) => &[5550],
        Some(3306 | 3311) => &[5850, 5851],
        Some(3308) => &[5900],
        Some(3312) => &[5850],
        Some(3300..=3350) => &[5700],
        _ => &[],
    };
    resources
        .iter()
        .map(|id| Path(format!("{}/{id}", instance.0)))
        .collect()
}

/// The value of a single resource that has come as text.
pub(super) fn value(path: &Path, content: &Packet) -> Option<Value> {
    let is_text = content
        .uint(CoapOption::ContentFormat)
        .is_none_or(|format| format == formats::TEXT);
    let text = str::from_utf8(&content.payload)
        .ok()
        .filter(|_| is_text && path.is_resource())?;
    let text = text.trim_end_matches('\0');
    let is_boolean = path.0.split('/').nth(2).is_some_and(|id| BOOLEANS.contains(&id));
    Some(match text {
        "0" | "1" if is_boolean => (text == "1").into(),
        _ => text.parse::<Number>().map_or_else(|_| text.into(), Value::from),
    })
}
