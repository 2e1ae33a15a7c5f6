//! `--domain` for commands that name an account: `pump --domain example.org` reaches them as `pump@example.org`.

use clap::{Arg, ArgMatches, Command, builder::NonEmptyStringValueParser, parser::ValueSource};
use heronry_xmpp::jid::BareJid;

/// The id and the name of the flag.
const DOMAIN: &str = "domain";

/// The names that the help gives to values that are accounts or their sessions. Their fields are of type `String`.
const ADDRESSES: [&str; 3] = ["JID", "DEVICE", "ADDRESS"];

/// Gives the flag to each command whose positional argument is an account. With `domain`, names are read as its accounts.
pub(super) fn with_domain(command: Command, domain: Option<&str>) -> Command {
    let mut command = command.mut_subcommands(|below| with_domain(below, domain));
    if !command.get_positionals().any(is_address) {
        return command;
    }
    if command.get_arguments().all(|argument| argument.get_id() != DOMAIN) {
        let flag = Arg::new(DOMAIN)
            .long(DOMAIN)
            .value_name("DOMAIN")
            .help_heading(None::<&str>);
        // An unset variable in a script must not mean the first domain.
        let flag = flag.value_parser(NonEmptyStringValueParser::new());
        command = command.arg(flag.help("The domain of accounts that are named without one"));
    }
    let Some(domain) = domain else { return command };
    command.mut_args(|argument| {
        let domain = domain.to_owned();
        match (is_address(&argument), argument.is_positional()) {
            (true, true) => argument.value_parser(move |text: &str| within(text, &domain)),
            // An owner may be of another domain than its thing.
            (true, false) => argument.value_parser(move |text: &str| Ok::<_, String>(completed(text, &domain))),
            _ if argument.get_id() == "who" => argument.value_parser(unambiguous),
            _ => argument,
        }
    })
}

/// The value of `--domain` in a command line.
pub(super) fn domain_in(matches: &ArgMatches) -> Option<String> {
    match matches.subcommand() {
        Some((_, below)) => domain_in(below),
        None => matches
            .try_get_one::<String>(DOMAIN)
            .ok()?
            .filter(|it| !it.is_empty())
            .cloned(),
    }
}

/// Whether a command that deletes or replaces something has an empty `--domain`, which mostly is a script's unset variable.
/// The other released commands take that for the first domain.
pub(super) fn destroys_in_empty_domain(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some(("remove" | "apply", below)) => {
            let is_empty = matches!(below.try_get_one::<String>(DOMAIN), Ok(Some(domain)) if domain.is_empty());
            is_empty && below.value_source(DOMAIN) == Some(ValueSource::CommandLine)
        }
        Some((_, below)) => destroys_in_empty_domain(below),
        None => false,
    }
}

fn is_address(argument: &Arg) -> bool {
    let names = argument.get_value_names().unwrap_or_default();
    names.iter().any(|name| ADDRESSES.contains(&name.as_str()))
}

/// The account, and the rest from the first `/` on.
fn parts(text: &str) -> (&str, &str) {
    text.split_at(text.find('/').unwrap_or(text.len()))
}

fn completed(text: &str, domain: &str) -> String {
    match parts(text) {
        (account, _) if account.contains('@') => text.to_owned(),
        (name, resource) => format!("{name}@{domain}{resource}"),
    }
}

/// As [`completed`], but an address of another domain is an error.
fn within(text: &str, domain: &str) -> Result<String, String> {
    let wanted = BareJid::new(None, domain).map_err(|_| format!("{domain:?} is no domain"))?;
    match parts(text).0.rsplit_once('@') {
        Some((_, own)) if !BareJid::new(None, own).is_ok_and(|own| own == wanted) => {
            Err(format!("it is an account of {own}, but --domain names {domain}"))
        }
        _ => Ok(completed(text, domain)),
    }
}

/// The callers in a thing's rule. The broker would take a single word for a domain, or for an account of the first one.
fn unambiguous(who: &str) -> Result<String, String> {
    match who.contains(['@', '.', ':', '*']) {
        true => Ok(who.to_owned()),
        false => Err(format!(
            "with --domain, write {who}@DOMAIN for an account or '*@{who}' for a domain"
        )),
    }
}
