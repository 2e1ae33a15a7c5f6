//! `heronry user export FILE`: accounts with their keys, roles and attributes, as CSV that `heronry user import` reads.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use clap::Args;
use heronry_node_admin::account_file;
use heronry_node_config::Config;
use heronry_proto::admin::UserListRequest;
use serde_json::json;

use super::{
    Failure,
    client::{self, Interruption},
    domain::check_filter,
    output::{Form, counted},
    progress,
    user::FilterArgs,
};

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// The file to write, for its owner alone (mode 0600); - is standard output. It is for `heronry user import`: a
    /// spreadsheet would evaluate a name such as =1+1
    file: PathBuf,
    #[command(flatten)]
    filter: FilterArgs,
    /// Replace the file when there is one
    #[arg(long)]
    force: bool,
}

pub(super) fn run(args: ExportArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let ExportArgs { file, filter, force } = args;
    if file == Path::new("-") {
        if form.json {
            return Err(Failure::usage("the accounts are CSV: name a file, or leave out --json"));
        }
        return export(io::stdout().lock(), "standard output", filter.request(), config).map(drop);
    }
    let name = file.display().to_string();
    let unwritable = |error: io::Error| unwritable(&name, &error);
    if file.exists() && !force {
        return Err(Failure::usage(format!(
            "{name} exists: name another file, or add --force to replace it"
        )));
    }
    // Whole or not at all: what is there is replaced when everything is written.
    let unfinished = Unfinished::create(&file).map_err(unwritable)?;
    let users = export(&unfinished.file, &name, filter.request(), config)?;
    unfinished.finish(&file).map_err(unwritable)?;
    form.print(
        json!({ "accounts": users, "file": name }),
        format_args!("{} in {name}", counted(users, "account")),
    );
    Ok(())
}

/// Writes what the broker has; gives the number of accounts.
fn export(out: impl Write, name: &str, filter: UserListRequest, config: &Config) -> Result<u64, Failure> {
    let mut out = csv::WriterBuilder::new()
        .has_headers(false)
        .from_writer(BufWriter::new(out));
    let failed = |error: csv::Error| unwritable(name, &io::Error::other(error));
    let (bar, domain) = (progress::bar(Some(0)), filter.domain.clone());
    let users = client::ask_within(config, None, async |admin| {
        let count = admin.user_count(filter.clone()).await?.into_inner();
        bar.set_length(count.users);
        out.write_record(account_file::writing::header(&count))
            .map_err(failed)?;
        let mut pages = admin.user_export(filter).await?.into_inner();
        let mut users = 0;
        while let Some(page) = pages.message().await? {
            for user in &page.users {
                // A reader that has gone away is not the broker's failure.
                account_file::writing::write(user, &count, &mut out).map_err(failed)?;
            }
            users += page.users.len() as u64;
            bar.set_position(users);
            bar.set_message(counted(users, "account"));
        }
        Ok::<_, Interruption>(users)
    });
    bar.finish_and_clear();
    let users = users?;
    if users == 0 {
        check_filter(&domain, config)?;
    }
    out.flush().map_err(|error| unwritable(name, &error))?;
    Ok(users)
}

fn unwritable(name: &str, error: &io::Error) -> Failure {
    Failure::usage(format!("{name} cannot be written: {error}"))
}

/// A file beside the one that is wanted; removed when it is not finished.
struct Unfinished {
    path: PathBuf,
    file: File,
    finished: bool,
}

impl Unfinished {
    fn create(wanted: &Path) -> io::Result<Self> {
        let mut name = wanted
            .file_name()
            .ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?
            .to_owned();
        name.push(format!(".unfinished-{}", std::process::id()));
        let path = wanted.with_file_name(name);
        // Keys let others guess passwords: the file is its owner's from the beginning.
        let file = OpenOptions::new()
            .create_new(true)
            .write(true)
            .mode(0o600)
            .open(&path)?;
        Ok(Self {
            path,
            file,
            finished: false,
        })
    }

    fn finish(mut self, wanted: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, wanted)?;
        self.finished = true;
        Ok(())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.finished {
            let _ = fs::remove_file(&self.path);
        }
    }
}
