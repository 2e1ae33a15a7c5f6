//! `heronry init DIR`: flags and answers become a [`Plan`], and the plan becomes files and the next steps.

mod certificates;
mod files;
mod plan;
mod questions;
mod steps;
mod texts;

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use clap::Args;

use self::plan::{Backup, Host, Plan};
use crate::{ConfigurationArgs, Failure, say};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  heronry init prod
  heronry init prod --yes --domain iot.example.org --package --hosts 10.0.0.1,10.0.0.2,10.0.0.3 \\
      --certificate fullchain.pem --key privkey.pem --backup s3://backups/heronry")]
pub(crate) struct InitArgs {
    /// The directory for the files; none is overwritten
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The DNS name that devices connect to, which is the domain of their accounts
    #[arg(long, value_parser = plan::domain)]
    domain: Option<String>,
    /// The number of nodes, 1 or 3; by default one for each host, or 1
    #[arg(long, value_name = "N", value_parser = plan::node_count)]
    nodes: Option<usize>,
    /// The name or IP address at which each node is reached by the others, with commas; by default all nodes run on this
    /// machine. A node with a loopback address listens only there
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<Host>,
    /// The domain's certificate with its chain; by default a new private authority signs one
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// The private key of --certificate, unless it is in that file
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// The target of the continuous backup: s3://BUCKET/PATH, the absolute path of a directory that all nodes share, or
    /// `none`; by default a local directory, if there is only one machine
    #[arg(long, value_name = "URL")]
    backup: Option<Backup>,
    /// The URL of an S3 service other than Amazon's
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Write for the service of the Debian package, which uses /etc/heronry and /var/lib/heronry
    #[arg(long)]
    package: bool,
    /// Ask nothing, and take the default where there is no flag
    #[arg(long, short = 'y')]
    yes: bool,
}

/// Writes all files or none, and prints the commands that start the cluster.
pub(crate) fn run(mut args: InitArgs, flags: &ConfigurationArgs) -> Result<(), Failure> {
    if !flags.set.is_empty() {
        return Err(Failure::usage(
            "init takes no --set: add those keys to the heronry.toml that it writes",
        ));
    }
    files::refuse_earlier_setup(&args.directory)?;
    if !args.yes {
        if !io::stdin().is_terminal() {
            return Err(Failure::usage(
                "the questions need a terminal: give --domain NAME and --yes instead",
            ));
        }
        questions::complete(&mut args)?;
    }
    let plan = Plan::new(args, flags.data.as_deref())?;
    let files = files::of(&plan)?;
    files::write(&files)?;
    say(steps::text(&plan, &files));
    Ok(())
}
