//! Export of all devices that a search finds: as events, or as CSV for a spreadsheet.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tonic::Status;

use super::{
    DeviceSearch, FoundDevice, LIMIT_MAX,
    scan::Scan,
    search::{Sorted, described},
};
use crate::{
    api::Download,
    service::{AdminService, Replies},
};

/// The columns before those of the wanted fields.
const COLUMNS: [&str; 8] = [
    "device", "account", "client", "protocol", "online", "since", "disabled", "address",
];

/// Lines that are written together.
const LINES_AT_ONCE: usize = 256;

/// Which devices are wanted.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeviceExport {
    /// A part of an account's name, an MQTT client identifier or an XMPP resource, in any letter case.
    pub search: Option<String>,
    /// Only devices of this domain.
    pub domain: Option<String>,
    /// Only devices with a connection, or only those without.
    pub online: Option<bool>,
    /// Conditions that all hold, such as `offline_for>1d`, `reported.battery<20` or `tag.FIRMWARE<1.10.0`.
    #[serde(default, rename = "where")]
    pub conditions: Vec<String>,
    /// Find the devices that are left out because their version cannot be compared, in place of those that match.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomparable: bool,
    /// The field by which they are sorted, such as `name`; descending with `-` before it. Missing values are last.
    pub sort: Option<String>,
    /// Fields whose values are wanted, such as `tag.FIRMWARE`; 32 at most.
    #[serde(default)]
    pub field: Vec<String>,
}

impl From<DeviceExport> for DeviceSearch {
    fn from(all: DeviceExport) -> Self {
        Self {
            search: all.search,
            domain: all.domain,
            online: all.online,
            conditions: all.conditions,
            incomparable: all.incomparable,
            sort: all.sort,
            field: all.field,
            cursor: None,
            limit: None,
        }
    }
}

impl AdminService {
    /// All devices of a search. Sorted ones take a scan for each part that fits into memory.
    pub(crate) async fn stream_devices(&self, wanted: DeviceExport) -> Result<Replies<FoundDevice>, Status> {
        let request = DeviceSearch::from(wanted);
        let (scan, order) = (
            Scan::new(self, &request)?,
            request.order().map(|(_, is_descending)| is_descending),
        );
        // A refusal by a shard is to come before the answer begins.
        scan.clone().read(1).await?;
        let parts = stream::try_unfold(
            (scan, Vec::new()),
            move |(mut scan, mut after): (Scan, Vec<u8>)| async move {
                let devices = match order {
                    _ if scan.is_over => return Ok(None),
                    None => scan.read(LIMIT_MAX as usize).await?,
                    Some(is_descending) => {
                        let sorted = Sorted::of(scan.clone(), is_descending, &after, usize::MAX).await?;
                        (scan.is_over, after) = (sorted.next.is_none(), sorted.next.unwrap_or_default());
                        sorted.devices.into_values().collect()
                    }
                };
                Ok::<_, Status>(Some((stream::iter(devices).map(Ok::<_, Status>), (scan, after))))
            },
        );
        Ok(parts
            .try_flatten()
            .map_ok(move |device| described(device, &request.field))
            .boxed())
    }

    /// The same as a file.
    pub(crate) async fn export_devices(&self, wanted: DeviceExport) -> Result<Download, Status> {
        let (header, fields) = (csv_header(&wanted.field), wanted.field.clone());
        let lines = self
            .stream_devices(wanted)
            .await?
            .map_ok(move |device| device.csv_line(&fields));
        let lines = stream::iter([Ok(header)]).chain(lines).map_ok(|line| line + "\n");
        let chunks = lines
            .ready_chunks(LINES_AT_ONCE)
            .map(|lines| lines.into_iter().collect::<Result<String, Status>>());
        Ok(Download {
            media_type: "text/csv; charset=utf-8",
            file_name: "devices.csv".to_owned(),
            chunks: chunks.map_ok(Bytes::from).boxed(),
        })
    }
}

impl FoundDevice {
    /// Its line below the [`csv_header`] of the same fields.
    pub fn csv_line(&self, fields: &[String]) -> String {
        let device = json!(self);
        let values = fields.iter().map(|field| &device["values"][field]);
        csv_line(&Vec::from_iter(
            COLUMNS.iter().map(|column| &device[column]).chain(values).cloned(),
        ))
    }
}

/// The first line of a list of devices with these fields.
pub fn csv_header(fields: &[String]) -> String {
    csv_line(&Vec::from_iter(
        COLUMNS
            .into_iter()
            .chain(fields.iter().map(String::as_str))
            .map(Json::from),
    ))
}

/// A line of RFC 4180, without its end. A text that a spreadsheet would take for a formula gets a `'` before it. So does
/// such a part behind a semicolon, a tab or a line break, at which a spreadsheet with another separator begins a cell.
pub fn csv_line(values: &[Json]) -> String {
    const SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];
    let is_formula = |part: &str| {
        part.trim_start_matches(|c: char| c.is_whitespace() || c.is_control() || c == '"')
            .starts_with(['=', '+', '-', '@'])
    };
    let cell = |value: &Json| match value {
        Json::Null => String::new(),
        Json::String(text) => {
            let parts = text
                .split_inclusive(SEPARATORS)
                .flat_map(|part| [if is_formula(part) { "'" } else { "" }, part]);
            match String::from_iter(parts) {
                text if text.contains(SEPARATORS) || text.contains([',', '"']) => {
                    format!("\"{}\"", text.replace('"', "\"\""))
                }
                text => text,
            }
        }
        other => other.to_string(),
    };
    Vec::from_iter(values.iter().map(cell)).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_is_a_formula_and_numbers_stay_numbers() {
        let values = json!(["=1+2", " @x", "a;-b", "\t+1", "x,\"y\"\n", -5, null, "hp-7"]);
        let line = csv_line(values.as_array().unwrap());
        let mut file = csv::Reader::from_reader(line.as_bytes());
        let cells = Vec::from_iter(file.headers().unwrap());
        assert_eq!(
            cells,
            ["'=1+2", "' @x", "a;'-b", "\t'+1", "x,\"y\"\n", "-5", "", "hp-7"]
        );
    }
}
