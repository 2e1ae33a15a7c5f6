//! Batches of registration keys: CSV files, also as spreadsheets save them.

use std::collections::HashMap;

use heronry_broker::account::registration::keys::RegistrationKey;
use heronry_xmpp::xep::date_time::parse_date_time;

use crate::account_file::rows::{self, Cell, Lines};

/// Enough for a million keys.
pub const FILE_BYTES_MAX: u64 = 128 << 20;

const COLUMNS: [&str; 5] = ["id", "secret", "quota", "accounts", "expires"];

/// Reads and checks a whole file. The error names the first wrong line.
pub fn parse(text: &str) -> Result<Vec<RegistrationKey>, String> {
    let separator = text.bytes().find(|byte| b",;\t|".contains(byte)).unwrap_or(b',');
    let mut lines = Lines::new(text.as_bytes());
    let mut next_row = || match rows::next_row(&mut lines, separator, |_| true).map_err(|error| error.to_string())? {
        Some((line, Ok(cells))) => Ok(Some((line, cells.iter().map(trimmed).collect::<Vec<_>>()))),
        Some((line, Err(problem))) => Err(format!("line {line}: {problem}")),
        None => Ok(None),
    };
    let (_, header) = next_row()?.unwrap_or_default();
    let places = places(&header)?;
    let (mut keys, mut seen) = (Vec::new(), HashMap::new());
    while let Some((line, cells)) = next_row()? {
        if cells.len() != header.len() {
            return Err(format!(
                "line {line} has {} cells, the header has {}",
                cells.len(),
                header.len()
            ));
        }
        let key = key(places.map(|place| place.map_or("", |place| &*cells[place])))
            .map_err(|problem| format!("line {line}: {problem}"))?;
        if let Some(first) = seen.insert(key.id.clone(), line) {
            return Err(format!("line {line}: {} is in line {first}, too", key.id));
        }
        keys.push(key);
    }
    Ok(keys)
}

fn trimmed(cell: &Cell) -> String {
    let text = String::from_utf8_lossy(&cell.text);
    if cell.quoted { &text } else { text.trim() }.to_owned()
}

/// Where each of [`COLUMNS`] is. An unknown column is an error: a misspelt restriction must not be dropped.
fn places(header: &[String]) -> Result<[Option<usize>; 5], &'static str> {
    let places = COLUMNS.map(|column| header.iter().position(|name| name.eq_ignore_ascii_case(column)));
    let named = header.iter().filter(|name| !name.is_empty()).count();
    match places {
        [Some(_), Some(_), ..] if places.iter().flatten().count() == named => Ok(places),
        _ => Err("the header must have id and secret, may have quota, accounts and expires, and nothing else"),
    }
}

fn key([id, secret, quota, accounts, expires]: [&str; 5]) -> Result<RegistrationKey, &'static str> {
    let time = || parse_date_time(expires).or_else(|| parse_date_time(&format!("{expires}T23:59:59Z")));
    let key = RegistrationKey {
        id: id.to_owned(),
        secret: secret.to_owned(),
        accounts: if accounts.is_empty() { "*" } else { accounts }.to_lowercase(),
        quota: match quota {
            "" => 1,
            quota => quota.parse().map_err(|_| "a quota is a whole number")?,
        },
        expires: match expires {
            "" => None,
            _ => Some(time().ok_or("expires is a date such as 2040-12-31, or 2040-12-31T12:00:00Z")?),
        },
        ..RegistrationKey::default()
    };
    key.validate().map(|()| key)
}
