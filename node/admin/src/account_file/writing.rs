//! Accounts as lines of a file that [`Accounts`](super::Accounts) reads.

use std::io::{self, Write};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use heronry_proto::admin::{ExportedUser, ScramKeys, UserCountReply};

use super::{COLUMNS, mechanism};

/// The header for the accounts of a count: the columns of keys, and those others that some account needs.
pub fn header(count: &UserCountReply) -> Vec<String> {
    let mut names = Vec::from(COLUMNS.map(str::to_owned));
    names.extend((count.with_old_hash > 0).then(|| "hash".to_owned()));
    names.extend((count.with_roles > 0).then(|| "roles".to_owned()));
    names.extend((count.disabled > 0).then(|| "disabled".to_owned()));
    names.extend(count.attributes.iter().map(|name| format!("attribute.{name}")));
    names
}

/// Writes a line for each of an account's keys, or one without keys.
///
/// # Errors
/// When the writer fails, or the header of `count` lacks a column that the account needs.
pub fn write(user: &ExportedUser, count: &UserCountReply, file: &mut csv::Writer<impl Write>) -> csv::Result<()> {
    let mut rest = Vec::new();
    rest.extend((count.with_old_hash > 0).then(|| user.old_hash.clone()));
    rest.extend((count.with_roles > 0).then(|| user.roles.join(" ")));
    // Not `true`, which a spreadsheet translates.
    rest.extend((count.disabled > 0).then(|| if user.disabled { "yes" } else { "" }.to_owned()));
    rest.extend(
        count
            .attributes
            .iter()
            .map(|name| user.attributes.get(name).cloned().unwrap_or_default()),
    );
    let filled = [!user.old_hash.is_empty(), !user.roles.is_empty(), user.disabled];
    let values = filled.into_iter().map(usize::from).sum::<usize>() + user.attributes.len();
    if rest.iter().filter(|cell| !cell.is_empty()).count() < values {
        let problem = format!(
            "{} needs a column that the header lacks: export again, or in parts with --prefix if accounts have hundreds of different attributes",
            user.jid
        );
        return Err(io::Error::other(problem).into());
    }
    let mut lines: Vec<_> = user.keys.iter().flat_map(|set| &set.keys).map(cells).collect();
    if lines.is_empty() {
        lines.push(Default::default());
    }
    let mut lines = lines.iter();
    lines.try_for_each(|keys| file.write_record([&user.jid].into_iter().chain(keys).chain(&rest)))
}

fn cells(keys: &ScramKeys) -> [String; 5] {
    [
        mechanism(keys.hash()).to_owned(),
        keys.iterations.to_string(),
        STANDARD.encode(&keys.salt),
        STANDARD.encode(&keys.stored_key),
        STANDARD.encode(&keys.server_key),
    ]
}
