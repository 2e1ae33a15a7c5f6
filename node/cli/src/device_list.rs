//! `heronry device list`: the devices that meet conditions, or their number.

use std::io::IsTerminal as _;

use clap::Args;
use heronry_node_admin::{
    calls,
    devices::{DeviceCounting, DeviceExport, DeviceSearch, FoundDevice, LIMIT_MAX, csv_header, csv_line},
};
use heronry_node_config::Config;
use serde_json::{Value, json};

use super::{
    Failure,
    client::{self, ANSWER_TIMEOUT, Connection},
    note,
    operate::utc,
    output::counted_as,
    printable, say, write_line,
};

const FIELDS: &str = "\
Fields: name, account, client, state, disabled, offline_for, online_for, last_contact, protocol, address, role, owner,
  attribute.NAME, tag.NAME, reported.NAME, certificate.expires, certificate.expires_in, certificate.serial, certificate.id
Operators: = != < <= > >=. After = and !=, * is any text. A value with two dots or a leading v is a version.

Example:
  heronry device list --where 'offline_for>1d' --where 'reported.battery<20' --count-by tag.FIRMWARE";

/// The columns, with their widths on a terminal. Rows are printed as they arrive, so the longest is not known.
const COLUMNS: [(&str, usize); 4] = [("device", 36), ("state", 8), ("protocol", 8), ("since", 20)];

#[derive(Debug, Args)]
#[command(after_help = FIELDS)]
pub(super) struct ListArgs {
    /// Only those with this text in the account's name, the client identifier or the resource, in any letter case
    text: Option<String>,
    /// Only those of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Only those with a connection
    #[arg(long, conflicts_with = "offline")]
    online: bool,
    /// Only those without a connection
    #[arg(long)]
    offline: bool,
    /// Only those that meet this condition, such as 'offline_for>1d'; several all have to hold
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Print those that are left out because their version cannot be compared with that in a condition
    #[arg(long, requires = "conditions", conflicts_with_all = ["count", "count_by"])]
    incomparable: bool,
    /// Sort by this field; descending with - before it
    #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
    sort: Option<String>,
    /// Also print the value of this field; may be repeated
    #[arg(long)]
    field: Vec<String>,
    /// Print one page of so many, and on standard error the cursor of the next
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Go on behind the page that has named this cursor
    #[arg(long)]
    cursor: Option<String>,
    /// Print only their number
    #[arg(long, conflicts_with_all = ["sort", "field", "limit", "cursor", "count_by"])]
    count: bool,
    /// Print their number for each value of this field
    #[arg(long, value_name = "FIELD", conflicts_with_all = ["sort", "field", "limit", "cursor"])]
    count_by: Option<String>,
    /// Print CSV with a header
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Print a JSON object a line: device, account, client, protocol, online, since (UTC), disabled, address, values
    #[arg(long)]
    json: bool,
}

pub(super) fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let wanted = DeviceExport {
        search: args.text.clone(),
        domain: args.domain.clone(),
        online: (args.online || args.offline).then_some(args.online),
        conditions: args.conditions.clone(),
        incomparable: args.incomparable,
        sort: args.sort.clone(),
        field: args.field.clone(),
    };
    if args.count || args.count_by.is_some() {
        return count(wanted, &args, config);
    }
    // A script takes every line for a device, so only a terminal gets a table.
    let is_table = !args.json && std::io::stdout().is_terminal();
    let names = COLUMNS
        .iter()
        .map(|(name, _)| (*name).to_owned())
        .chain(args.field.clone());
    // The header waits for the broker's answer, which may be a refusal.
    let mut header = match args.csv {
        true => Some(csv_header(&args.field)),
        false => is_table.then(|| aligned(names)),
    };
    let mut is_empty = true;
    let mut print = |device: FoundDevice| {
        is_empty = false;
        header
            .take()
            .into_iter()
            .chain([line(&device, &args, is_table)])
            .try_for_each(write_line)
    };
    let connection = Connection::open(config, args.sort.is_none().then_some(ANSWER_TIMEOUT))?;
    let mut incomparable = 0;
    if args.sort.is_some() && args.limit.is_none() && args.cursor.is_none() {
        connection.follow(calls::stream_devices(&wanted), |device| drop(print(device)))?;
        if !args.conditions.is_empty() && !args.incomparable {
            incomparable = connection
                .operate(calls::count_devices(&counting(wanted, None)))?
                .incomparable;
        }
    } else {
        let (mut request, mut left) = (DeviceSearch::from(wanted), args.limit.unwrap_or(u32::MAX));
        request.cursor.clone_from(&args.cursor);
        loop {
            request.limit = Some(left.min(LIMIT_MAX));
            let page = connection.operate(calls::search_devices(&request))?;
            left = left.saturating_sub(page.items.len() as u32);
            incomparable = page.incomparable + if args.sort.is_some() { 0 } else { incomparable };
            match (page.items.into_iter().try_for_each(&mut print), page.next) {
                (Ok(()), Some(next)) if left == 0 => break note(format_args!("the next page: --cursor {next}")),
                (Ok(()), Some(next)) => request.cursor = Some(next),
                _ => break,
            }
        }
    }
    header.into_iter().for_each(say);
    note_incomparable(incomparable);
    if is_empty && args.text.is_some_and(|text| text.contains(['<', '>', '='])) {
        note("no name has that text; a condition needs --where before it");
    }
    Ok(())
}

fn note_incomparable(devices: u64) {
    if devices > 0 {
        note(format_args!(
            "{} left out because the version cannot be compared; --incomparable lists them",
            counted_as(devices, "device is", "devices are")
        ));
    }
}

fn counting(wanted: DeviceExport, by: Option<String>) -> DeviceCounting {
    DeviceCounting {
        search: wanted.search,
        domain: wanted.domain,
        online: wanted.online,
        conditions: wanted.conditions,
        by,
    }
}

fn count(wanted: DeviceExport, args: &ListArgs, config: &Config) -> Result<(), Failure> {
    let how = counting(wanted, args.count_by.clone());
    let count = client::operate_for_long(config, calls::count_devices(&how))?;
    note_incomparable(count.incomparable);
    match how.by {
        _ if args.json => say(json!(count)),
        None if args.csv => say(format_args!("devices,online\n{},{}", count.total, count.online)),
        None => say(count.total),
        Some(field) => {
            let groups = count
                .groups
                .into_iter()
                .map(|it| [it.value, it.total.into(), it.online.into()]);
            let rows = Vec::from_iter(std::iter::once([&*field, "devices", "online"].map(Value::from)).chain(groups));
            let width = rows
                .iter()
                .map(|row| shown(&row[0]).chars().count())
                .max()
                .unwrap_or_default();
            for row in &rows {
                let [value, total, online] = row.each_ref().map(shown);
                say(if args.csv {
                    csv_line(row)
                } else {
                    format!("{value:width$}  {total:>7}  {online:>7}")
                });
            }
            if count.other > 0 {
                note(format_args!(
                    "{} rarer values",
                    counted_as(count.other, "device has", "devices have")
                ));
            }
        }
    }
    Ok(())
}

fn line(device: &FoundDevice, args: &ListArgs, is_table: bool) -> String {
    if args.json {
        return json!(device).to_string();
    }
    if args.csv {
        return device.csv_line(&args.field);
    }
    let state = match (device.online, device.disabled) {
        (true, _) => "online",
        (false, true) => "disabled",
        (false, false) => "offline",
    };
    let since = device.since.map_or_else(|| "never".to_owned(), |time| utc(time.0));
    let protocol = device.protocol.as_deref().unwrap_or("-");
    let values = args
        .field
        .iter()
        .filter_map(|field| device.values.get(field))
        .map(shown);
    let cells = [printable(&device.device), state.to_owned(), protocol.to_owned(), since]
        .into_iter()
        .chain(values);
    match is_table {
        true => aligned(cells),
        false => Vec::from_iter(cells).join("  "),
    }
}

fn aligned(cells: impl Iterator<Item = String>) -> String {
    let widths = COLUMNS.iter().map(|(_, width)| *width).chain(std::iter::repeat(16));
    let line = String::from_iter(cells.zip(widths).map(|(cell, width)| format!("{cell:width$}  ")));
    line.trim_end().to_owned()
}

fn shown(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => printable(text),
        other => other.to_string(),
    }
}
