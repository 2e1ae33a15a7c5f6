//! `heronry context`: names for brokers, in place of the same flags in every command.
//!
//! A context is a directory below `~/.config/heronry/contexts` with a configuration file, which has the broker's
//! address and where its token is.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::Subcommand;
use heronry_node_admin::token;
use heronry_node_config::{Config, Loaded, Sources, data, text_file};
use heronry_node_tls as tls;
use serde_json::{Value, json};

use super::{ConfigurationArgs, Failure, output::Form, say};

/// The configuration file in a context's directory.
const FILE: &str = "heronry.toml";

/// The file beside the contexts that names the current one. No context can have that name.
const CURRENT: &str = ".current";

/// The longest file with a token or a name, bytes.
const BYTES_MAX: u64 = 4096;

#[derive(Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// Remember the broker that --config, --data and --set describe, for example: heronry context add test --data /srv/test
    Add {
        /// Letters, digits, hyphens and underscores
        name: String,
        /// Keep a copy of the token or key in this file, for a broker whose data directory is elsewhere
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
    },
    /// Make a context the one that commands use when they have no --context, --config or --data
    Use {
        /// Without it, commands use none
        name: Option<String>,
    },
    /// Print the contexts; the current one has a star
    List {
        /// Print a JSON array of objects: name, address, current
        #[arg(long)]
        json: bool,
    },
    /// Forget a context, and its copy of a token
    Remove {
        /// Its name
        name: String,
    },
}

pub(super) fn run(command: ContextCommand, form: Form, args: &ConfigurationArgs) -> Result<(), Failure> {
    match command {
        ContextCommand::Add { name, token_file } => add(&name, token_file.as_deref(), form, args),
        ContextCommand::Use { name } => make_current(name.as_deref(), form),
        ContextCommand::List { json } => list(json),
        ContextCommand::Remove { name } => {
            file_of(&name)?;
            if current().as_ref() == Some(&name) {
                make_current(None, form)?;
            }
            let directory = directory_of(&name)?;
            fs::remove_dir_all(&directory).map_err(failed(&directory))?;
            form.print(json!({ "removed": name }), format_args!("context {name} removed"));
            Ok(())
        }
    }
}

/// The name of the current context, if there is one.
pub(super) fn current() -> Option<String> {
    let name = text_file::read(&root().ok()?.join(CURRENT), BYTES_MAX).ok()?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

/// The configuration file of a context that exists.
pub(super) fn file_of(name: &str) -> Result<PathBuf, Failure> {
    let unknown = || Failure::usage(format!("there is no context {name}: see `heronry context list`"));
    Some(directory_of(name)?.join(FILE))
        .filter(|file| file.is_file())
        .ok_or_else(unknown)
}

fn add(name: &str, token_file: Option<&Path>, form: Form, args: &ConfigurationArgs) -> Result<(), Failure> {
    let (directory, config) = (directory_of(name)?, args.load()?.config);
    let token = token_file
        .map(|file| text_file::read(file, BYTES_MAX).map_err(failed(file)))
        .transpose()?;
    let address = config.admin_address().to_string();
    let write = || {
        data::make(&directory)?;
        if let Some(token) = &token {
            data::write_secret(&directory.join(token::FILE), token.as_bytes())?;
        }
        let data = std::path::absolute(if token.is_some() { &directory } else { config.data() })?;
        let data = toml::Value::from(data.to_string_lossy().as_ref());
        fs::write(
            directory.join(FILE),
            format!(
                "admin.listen = \"{address}\"\nstorage.data = {data}\n{}",
                tls_keys(&config)?
            ),
        )
    };
    write().map_err(failed(&directory))?;
    form.print(
        json!({ "name": name, "address": address }),
        format_args!("context {name} is the broker at {address}"),
    );
    Ok(())
}

/// The lines with which a context trusts the port as this configuration does.
fn tls_keys(config: &Config) -> io::Result<String> {
    if !config.admin.tls {
        return Ok(String::new());
    }
    let own = || Some(tls::first_certificate(config)).filter(|file| file.is_file());
    let mut names = config.admin.names();
    names.extend(config.domains.first().map(|domain| tls::ascii(domain)));
    let mut lines = format!("admin.tls = true\nadmin.hosts = {}\n", toml::Value::from(names));
    if let Some(file) = config.admin.ca.clone().or_else(own) {
        let file = toml::Value::from(std::path::absolute(file)?.to_string_lossy().as_ref());
        lines.push_str(&format!("admin.ca = {file}\n"));
    }
    Ok(lines)
}

fn make_current(name: Option<&str>, form: Form) -> Result<(), Failure> {
    name.map(file_of).transpose()?;
    let root = root()?;
    let written = data::make(&root).and_then(|()| fs::write(root.join(CURRENT), name.unwrap_or_default()));
    written.map_err(failed(&root))?;
    match name {
        _ if form.json => say(json!({ "current": name })),
        Some(name) => say(format_args!("commands use context {name}")),
        None => say("commands use no context"),
    }
    Ok(())
}

fn list(json: bool) -> Result<(), Failure> {
    let entries = fs::read_dir(root()?).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort_unstable();
    let (current, mut objects) = (current(), Vec::new());
    for name in names {
        let Ok(file) = file_of(&name) else { continue };
        let sources = Sources {
            file: Some(file),
            ..Sources::default()
        };
        let address = Loaded::load(&sources)?.config.admin_address();
        let is_current = current.as_ref() == Some(&name);
        match json {
            true => objects.push(json!({ "name": name, "address": address, "current": is_current })),
            false => say(format_args!("{} {name}  {address}", if is_current { '*' } else { ' ' })),
        }
    }
    if json {
        say(Value::Array(objects));
    }
    Ok(())
}

fn directory_of(name: &str) -> Result<PathBuf, Failure> {
    if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c)) {
        let sentence = format!("{name:?} cannot name a context: use letters, digits, hyphens and underscores");
        return Err(Failure::usage(sentence));
    }
    Ok(root()?.join(name))
}

/// Where contexts are, by the XDG Base Directory Specification.
fn root() -> Result<PathBuf, Failure> {
    let named = std::env::var_os("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    let base = named.or_else(|| Some(std::env::home_dir()?.join(".config")));
    base.map(|base| base.join("heronry/contexts"))
        .ok_or_else(|| Failure::usage("contexts need a home directory: set HOME"))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::new(1, format!("{} cannot be used: {error}", path.display()))
}
