//! Questions on the terminal, for what the flags leave open.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use super::{
    InitArgs, certificates,
    plan::{self, Backup, Host},
};
use crate::{Failure, note};

/// Adds the answers to the flags. Fails when the input ends.
pub(super) fn complete(args: &mut InitArgs) -> Result<(), Failure> {
    if args.domain.is_none() {
        args.domain = Some(ask("Domain, the DNS name that devices connect to", "", plan::domain)?);
    }
    if args.nodes.is_none() && args.hosts.is_empty() {
        args.nodes = Some(ask("Nodes: 1, or 3 to survive the loss of one", "1", plan::node_count)?);
    }
    if args.nodes == Some(3) && args.hosts.is_empty() {
        args.hosts = ask(
            "Their three hosts, or `none` to try them on this machine",
            "none",
            three_hosts,
        )?;
    }
    let is_single = args.nodes != Some(3) && args.hosts.len() < 2;
    if !args.package && (is_single || plan::is_distributed(&args.hosts)) {
        let default = if Path::new(plan::PACKAGE_CONFIGURATION).is_dir() {
            "yes"
        } else {
            "no"
        };
        args.package = ask("Run as the service of the Debian package", default, yes_or_no)?;
    }
    if args.certificate.is_none() {
        (args.certificate, args.key) = certificate(args.domain.as_deref().unwrap_or_default())?.unzip();
    }
    if args.backup.is_none() {
        let default = plan::default_backup(args)?;
        let question = "Backup to s3://BUCKET/PATH, a directory or `none`";
        args.backup = Some(ask(question, default.target().unwrap_or("none"), str::parse)?);
    }
    if matches!(args.backup, Some(Backup::S3(_))) && args.s3_endpoint.is_none() {
        let endpoint = |text: &str| (text != "Amazon").then(|| plan::s3_endpoint(text)).transpose();
        args.s3_endpoint = ask("URL of the S3 service", "Amazon", endpoint)?;
    }
    Ok(())
}

/// Repeats a question until `parse` accepts the answer. An empty answer is the default.
fn ask<T>(question: &str, default: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Failure> {
    loop {
        let _ = match default {
            "" => write!(io::stderr(), "{question}: "),
            _ => write!(io::stderr(), "{question} [{default}]: "),
        };
        let Some(Ok(line)) = io::stdin().lines().next() else {
            return Err(Failure::usage("no answer can be read; nothing was written"));
        };
        match parse(Some(line.trim()).filter(|line| !line.is_empty()).unwrap_or(default)) {
            Ok(answer) => return Ok(answer),
            Err(problem) => note(problem),
        }
    }
}

/// Asks for the files of a certificate and its private key until they fit the domain.
fn certificate(domain: &str) -> Result<Option<(PathBuf, PathBuf)>, Failure> {
    loop {
        let question = "File with the domain's certificate, or `new` for one of a private authority";
        let Some(chain) = ask(question, "new", |text| (text != "new").then(|| file(text)).transpose())? else {
            return Ok(None);
        };
        let key = ask("File with its private key", &chain.to_string_lossy(), file)?;
        match certificates::check(&chain, &key, domain) {
            Ok(_) => return Ok(Some((chain, key))),
            Err(failure) => note(failure.sentence),
        }
    }
}

/// An existing file. No shell has expanded the `~` of an answer.
fn file(text: &str) -> Result<PathBuf, String> {
    let in_home = text.strip_prefix("~/").zip(std::env::home_dir());
    let path = in_home.map_or_else(|| PathBuf::from(text), |(rest, home)| home.join(rest));
    path.metadata()
        .map_err(|error| format!("{text} cannot be read: {error}"))?;
    Ok(path)
}

fn three_hosts(text: &str) -> Result<Vec<Host>, String> {
    if text == "none" {
        return Ok(Vec::new());
    }
    let words = text.split([',', ' ']).filter(|word| !word.is_empty());
    let hosts = words.map(str::parse).collect::<Result<Vec<Host>, _>>()?;
    plan::check_hosts(&hosts, 3).map(|()| hosts)
}

fn yes_or_no(text: &str) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => Err("answer yes or no".to_owned()),
    }
}
