//! `heronry config check FILE | show`, and what other commands need of a configuration.

use std::{io::Write as _, path::PathBuf};

use clap::Subcommand;
use heronry_node_config::{Config, Loaded, Sources, StartError, toml};
use heronry_node_server::check_certificates;
use heronry_node_tls as tls;

use super::{ConfigurationArgs, Failure, printable, say};

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Check a file and the certificates that it names, and whether this version can run with them
    Check {
        /// The file, unless --config or `HERONRY_CONFIG` names it
        file: Option<PathBuf>,
    },
    /// Print every key with its doc, default, value and where that came from, as TOML
    Show,
}

pub(super) fn run(command: &ConfigCommand, args: &ConfigurationArgs) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check { file } => {
            let file = file.as_ref().or(args.config.as_ref());
            let file = file.ok_or_else(|| Failure::usage("name the file: as FILE or with --config"))?;
            // The argument wins over the environment, as every flag does.
            let inherited = std::env::var_os("HERONRY_CONFIG").map(PathBuf::from);
            if args.config != inherited && args.config.as_ref().is_some_and(|other| other != file) {
                return Err(Failure::usage("name the file once: as FILE or with --config"));
            }
            let sources = Sources {
                file: Some(file.clone()),
                ..args.sources()
            };
            let loaded = Loaded::load(&sources)?;
            loaded.check_runnable()?;
            heronry_node_runtime::gateways::check(&loaded.config.gateway).map_err(Failure::usage)?;
            for warning in certificates(&loaded.config)?
                .iter()
                .map(String::as_str)
                .chain(loaded.notices())
            {
                let _ = writeln!(std::io::stderr(), "heronry: {warning}");
            }
            say(format_args!("{}: ok", file.display()));
        }
        ConfigCommand::Show => say(toml(&args.load()?).trim_end()),
    }
    Ok(())
}

/// A configuration from the keys that a broker tells, each with its value as TOML. A hidden value gets its default.
///
/// # Errors
/// A sentence if this program does not know a key or a value.
pub(crate) fn from_keys<'k>(keys: impl Iterator<Item = (&'k String, &'k String)>) -> Result<Config, String> {
    let shown = keys.filter(|(_, value)| value.as_str() != "(hidden)");
    let text = String::from_iter(shown.map(|(key, value)| format!("{key} = {value}\n")));
    ::toml::from_str(&text).map_err(|error| {
        printable(&format!(
            "the broker's configuration needs a newer program: {}",
            error.message()
        ))
    })
}

/// Reads every file with certificates as a start does, and makes none. Gives what a start would warn of.
pub(crate) fn certificates(config: &Config) -> Result<Vec<String>, StartError> {
    let warnings = tls::check(config)?;
    heronry_node_login::Verifier::new(config)?;
    heronry_node_login::OidcProvider::new(&config.admin.oidc)?;
    check_certificates(&config.peer)?;
    heronry_node_backup::Backups::check(config)?;
    if let Some(authorities) = &config.federation.ca {
        tls::roots(authorities, "other servers")?;
    }
    if let Some(authorities) = &config.telemetry.ca {
        tls::roots(authorities, "telemetry.otlp_endpoint")?;
    }
    Ok(warnings)
}
