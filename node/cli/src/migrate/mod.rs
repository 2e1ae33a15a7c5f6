//! `heronry migrate mosquitto`: accounts, rights, listeners and retained values of a mosquitto, into a running broker.
//!
//! Everything is read before anything is changed. `conf` with `options` and `plugins`, `acl`, `dynamic` and `users` read mosquitto's files, by way
//! of `lines`. `source`, `retained` and `tls` read from its process. `rules`, `policy`, `bridge` and
//! `configuration` translate, `transfer` calls the broker, and `report` says what happened.

mod acl;
mod bridge;
mod conf;
mod configuration;
mod dynamic;
mod lines;
mod options;
mod plugins;
mod policy;
mod report;
mod retained;
mod rules;
mod source;
#[cfg(test)]
mod tests;
mod tls;
mod transfer;
mod users;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use heronry_node_config::{Loaded, Sources};

pub(super) use self::acl::overlap;
use self::{
    configuration::Configuration,
    report::{Counts, Omissions, Report},
    source::SourceArgs,
    users::Users,
};
use super::{ConfigurationArgs, Failure, client, output::counted_as, quoted};

#[derive(Debug, Subcommand)]
pub(super) enum MigrateCommand {
    /// Take over the users, ACL and retained values of a mosquitto, and write a configuration for its listeners
    Mosquitto(MosquittoArgs),
}

#[derive(Debug, Args)]
pub(super) struct MosquittoArgs {
    /// mosquitto.conf
    file: PathBuf,
    /// Into which domain [default: the broker's first]
    #[arg(long)]
    domain: Option<String>,
    /// Where the configuration is written; no file is overwritten [default: heronry-mosquitto.toml]
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Replace the domain's access rules if it has others
    #[arg(long)]
    replace_rules: bool,
    /// Read everything, print the policy and the configuration, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the report as a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: SourceArgs,
}

pub(super) fn run(MigrateCommand::Mosquitto(args): MigrateCommand, flags: &ConfigurationArgs) -> Result<(), Failure> {
    let (config, mut omissions) = (flags.load_with_context()?.config, Omissions::default());
    let conf = conf::read(&args.file, &mut omissions)?;
    let chosen = args.domain.unwrap_or_default();
    let (domain, present) = client::ask(&config, async |admin| transfer::survey(admin, chosen, &config).await)?;
    let users = Users::read(&conf, &domain, &mut omissions)?;
    let rules = rules::translate(&users, &mut omissions);
    let policy = policy::compose(&rules, &present, args.replace_rules)?;
    let mut configuration = Configuration::based_on(flags.sources().path().as_deref())?;
    configuration.add(&conf, &users, &domain, &mut omissions);
    let (file, written) = configuration.place(args.output.as_deref())?;
    let (retained, unread) = args.source.read(&conf, &users, &mut omissions)?;
    unread.iter().for_each(|why| omissions.note(why));

    let read = |count: usize| Counts {
        read: count as u64,
        ..Counts::default()
    };
    let mut report = Report {
        domain,
        is_dry_run: args.dry_run,
        password_files: conf.files("password_file"),
        acl_files: conf.files("acl_file"),
        accounts: read(users.importable().count()),
        rules: rules.len(),
        policy,
        retained: read(retained.len()),
        file: file.display().to_string(),
        configuration: written,
        start: start_command(&file, flags),
        omissions,
    };
    if !args.dry_run {
        if report.configuration.is_new {
            configuration.write(&file, &report.configuration.text)?;
        }
        if let Err(Failure { sentence, .. }) = check(&file, flags) {
            report
                .omissions
                .note(format!("the configuration needs a correction: {sentence}"));
        }
        client::ask_for_long(&config, async |admin| {
            let (domain, omissions) = (&report.domain, &mut report.omissions);
            // First, so that no account is ever there without its rules.
            if report.policy.is_new {
                transfer::policy(admin, domain, &report.policy.text).await?;
            }
            transfer::accounts(admin, &users, &mut report.accounts, omissions).await?;
            transfer::values(admin, domain, retained, &mut report.retained, omissions).await
        })?;
    }
    let refused = report.accounts.refused + report.retained.refused;
    report.print(args.json);
    match unread {
        Some(why) => Err(Failure::new(1, why)),
        None if refused > 0 => Err(Failure::refused(format!(
            "{} refused; the others are there",
            counted_as(refused, "account or value was", "accounts or values were")
        ))),
        None => Ok(()),
    }
}

/// The command that starts the broker with the file and with the other flags of this one.
fn start_command(file: &Path, flags: &ConfigurationArgs) -> String {
    let others = ConfigurationArgs {
        config: None,
        data: flags.data.clone(),
        set: flags.set.clone(),
        context: None,
    };
    format!(
        "heronry run --config {}{}",
        quoted(&file.to_string_lossy()),
        others.flags()
    )
}

/// Checks the file as `heronry config check` does.
fn check(file: &Path, flags: &ConfigurationArgs) -> Result<(), Failure> {
    let file = Some(file.to_owned());
    let loaded = Loaded::load(&Sources {
        file,
        ..flags.sources()
    })?;
    loaded.check_runnable()?;
    heronry_node_tls::check(&loaded.config)?;
    Ok(())
}
