//! Counts of devices, in all and by the values of a field.

use std::{cmp::Reverse, collections::BTreeMap};

use heronry_broker::devices::conditions::{Field, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{DeviceSearch, LIMIT_MAX, scan::Scan, search::as_json};
use crate::service::AdminService;

/// Values that are told apart. Full: the count is refused, since it could miss the most frequent one.
const VALUES_MAX: usize = 100_000;

/// Which devices are counted, and how.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceCounting {
    /// A part of an account's name, an MQTT client identifier or an XMPP resource, in any letter case.
    pub search: Option<String>,
    /// Only devices of this domain.
    pub domain: Option<String>,
    /// Only devices with a connection, or only those without.
    pub online: Option<bool>,
    /// Conditions that all hold, such as `offline_for>1d`, `reported.battery<20` or `tag.FIRMWARE<1.10.0`.
    #[serde(default, rename = "where")]
    pub conditions: Vec<String>,
    /// The field by whose values they are grouped, such as `tag.FIRMWARE`. A device counts for each of its roles.
    pub by: Option<String>,
}

/// A count of devices. It is no snapshot.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct DeviceCount {
    /// All that were found.
    pub total: u64,
    /// Those with a connection.
    pub online: u64,
    /// The 1000 largest at most, the largest first.
    pub groups: Vec<DeviceGroup>,
    /// The devices of further groups.
    pub other: u64,
    /// The devices that are left out because their version cannot be compared.
    #[serde(default)]
    pub incomparable: u64,
}

/// The devices with one value.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceGroup {
    /// Null for those that have none.
    pub value: serde_json::Value,
    /// How many they are.
    pub total: u64,
    /// Those with a connection.
    pub online: u64,
}

impl AdminService {
    /// Counts by one whole scan.
    pub(crate) async fn count_devices(&self, how: DeviceCounting) -> Result<DeviceCount, Status> {
        let DeviceCounting {
            search,
            domain,
            online,
            conditions,
            by,
        } = how;
        let is_by_role = by.as_ref().is_some_and(|by| by.parse() == Ok(Field::Role));
        let field = Vec::from_iter(by.filter(|by| !by.is_empty()));
        let mut scan = Scan::new(
            self,
            &DeviceSearch {
                search,
                domain,
                online,
                conditions,
                field,
                ..DeviceSearch::default()
            },
        )?;
        let (mut count, mut groups) = (DeviceCount::default(), BTreeMap::new());
        while !scan.is_over {
            for mut device in scan.read(LIMIT_MAX as usize).await? {
                let online = u64::from(device.is_online);
                (count.total, count.online) = (count.total + 1, count.online + online);
                let mut add = |value: Option<Value>| {
                    let mut key = Vec::new();
                    value.iter().for_each(|value| value.encode(&mut key));
                    let group = groups.entry(key).or_insert((value, 0, 0));
                    (group.1, group.2) = (group.1 + 1, group.2 + online);
                };
                match device.values.pop().map(|cell| cell.value) {
                    Some(Some(Value::Text(roles))) if is_by_role => {
                        roles.split(' ').for_each(|role| add(Some(role.into())));
                    }
                    Some(value) => add(value),
                    None => {}
                }
            }
            if groups.len() > VALUES_MAX {
                return Err(Status::invalid_argument(format!(
                    "the field has more than {VALUES_MAX} values: sort by it instead"
                )));
            }
        }
        let mut groups: Vec<(Option<Value>, u64, u64)> = groups.into_values().collect();
        groups.sort_by_cached_key(|(value, total, _)| {
            (Reverse(*total), value.is_none(), value.as_ref().map(Value::sort_key))
        });
        let mut groups = groups.into_iter().map(|(value, total, online)| DeviceGroup {
            value: as_json(value),
            total,
            online,
        });
        count.groups = groups.by_ref().take(LIMIT_MAX as usize).collect();
        count.other = groups.map(|group| group.total).sum();
        count.incomparable = scan.incomparable;
        Ok(count)
    }
}
