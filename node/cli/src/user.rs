//! `heronry user add|change|show|list|remove|erase|erasures|disable|enable|passwd|tokens|revoke|import|export`.

use std::{
    io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _},
    path::PathBuf,
};

use clap::{Args, Subcommand};
use heronry_node_admin::{account_file::mechanism, credentials::check_new};
use heronry_node_config::{Config, Loaded, text_file};
use heronry_proto::admin::{
    IdentityChange, ListedUser, UserAddRequest, UserDeleteRequest, UserDisableRequest, UserListRequest,
    UserPasswdRequest, UserRevokeRequest, UserShowRequest, UserTokensRequest, user_add_request, user_passwd_request,
};
use heronry_xmpp::secret::SecretText;
use serde_json::json;
use tonic::Code;

use super::{
    Failure,
    client::{self, Client},
    domain::{check_filter, confirm},
    erasure::{self, DISOWNED, EraseArgs, ErasuresArgs, OF_ITS_THINGS},
    export::{self, ExportArgs},
    failure,
    identity::{self, IdentityArgs, SetArgs, ShowArgs},
    import::{self, ImportArgs},
    operate::utc,
    output::{Form, Preview},
    say,
};

/// The longest file with a password. What is after its first line is not looked at.
const PASSWORD_FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create an account
    Add(AddArgs),
    /// Change the roles and attributes of accounts; their sessions go on with the new ones
    #[command(alias = "set", alias = "update", alias = "modify")]
    Change(SetArgs),
    /// Print an account with its name, roles and attributes
    Show(ShowArgs),
    /// Print accounts, one a line
    List(ListArgs),
    /// Remove accounts and end their sessions; what they have published to open topics and to streams stays
    Remove(RemoveArgs),
    /// Remove accounts without a question, also on a terminal
    #[command(hide = true)]
    Delete(RemoveArgs),
    /// Remove an account with its retained values, history, records, dead letters and twin
    Erase(EraseArgs),
    /// Print the erasures of a domain
    Erasures(ErasuresArgs),
    /// End the sessions of accounts and let nobody log in to them; what they have stays
    Disable {
        /// The accounts, for example juliet@localhost
        #[arg(required = true, value_name = "JID")]
        jids: Vec<String>,
    },
    /// Let people log in again to accounts that were disabled
    Enable {
        /// The accounts, for example juliet@localhost
        #[arg(required = true, value_name = "JID")]
        jids: Vec<String>,
    },
    /// Change the password of an account, and end its sessions
    Passwd(NewPassword),
    /// Print the tokens with which clients of an account log in without its password, one a line: client, channel binding, until when
    Tokens(TokensArgs),
    /// Make tokens of accounts void: their clients need the password again. Sessions go on
    Revoke {
        /// The accounts, for example juliet@localhost
        #[arg(required = true, value_name = "JID")]
        jids: Vec<String>,
        /// Only those of this client, as `heronry user tokens` names it
        #[arg(long)]
        client: Option<String>,
    },
    /// Create many accounts from a file
    Import(ImportArgs),
    /// Write accounts with their keys (never passwords) to a file that import reads
    Export(ExportArgs),
}

#[derive(Debug, Args)]
pub(super) struct AddArgs {
    #[command(flatten)]
    account: NewPassword,
    /// The account gets no password: it logs in with a certificate or a token
    #[arg(long, conflicts_with_all = ["password", "password_file"])]
    no_password: bool,
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    preview: Preview,
}

#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    /// The accounts, for example juliet@localhost
    #[arg(required = true, value_name = "JID")]
    jids: Vec<String>,
    /// Do not ask for confirmation on a terminal
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    preview: Preview,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Print a JSON array of objects: jid, name, created (UTC), mechanisms, old_hash, disabled, roles, attributes
    #[arg(long)]
    json: bool,
    /// Print the name, roles and attributes of each too, separated by tabs
    #[arg(long, conflicts_with_all = ["json", "count"])]
    long: bool,
    /// Print only how many there are
    #[arg(long)]
    count: bool,
}

#[derive(Debug, Args)]
pub(super) struct TokensArgs {
    /// The account, for example juliet@localhost
    jid: String,
    /// Print a JSON array of objects: client, binding (null: none), expires (UTC), used
    #[arg(long)]
    json: bool,
}

/// Which accounts are meant; without any of it, all.
#[derive(Debug, Args)]
pub(super) struct FilterArgs {
    /// Only accounts of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Only accounts whose address begins so
    #[arg(long)]
    prefix: Option<String>,
    /// Only accounts with this role
    #[arg(long, value_name = "R")]
    role: Option<String>,
    /// Only accounts that still have a hash of mosquitto, because they have not logged in yet
    #[arg(long)]
    old_hash: bool,
}

impl FilterArgs {
    pub(super) fn request(self) -> UserListRequest {
        UserListRequest {
            domain: self.domain.unwrap_or_default(),
            prefix: self.prefix.unwrap_or_default(),
            role: self.role.unwrap_or_default(),
            old_hash: self.old_hash,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct NewPassword {
    /// The account, for example juliet@localhost; juliet is enough when the broker serves one domain
    jid: String,
    /// The password; others on this machine can see it in the list of processes
    #[arg(long, value_name = "P", conflicts_with = "password_file")]
    password: Option<SecretText>,
    /// A file whose first line is the password; without it and without --password, it is asked for or read from standard input
    #[arg(long, value_name = "F")]
    password_file: Option<PathBuf>,
}

pub(super) fn run(command: UserCommand, form: Form, loaded: &Loaded) -> Result<(), Failure> {
    let config = &loaded.config;
    match command {
        UserCommand::Add(AddArgs {
            account,
            no_password,
            identity,
            preview,
        }) => {
            let password = (!no_password).then(|| account.password()).transpose()?;
            if preview.dry_run {
                return preview_addition(&account.jid, password.as_deref(), identity.change(), form, config);
            }
            let credentials = password.map(user_add_request::Credentials::Password);
            let jid = account.jid;
            let request = UserAddRequest {
                jid: jid.clone(),
                identity: Some(identity.change()).filter(|change| no_password || *change != IdentityChange::default()),
                credentials,
            };
            let added = client::call(config, Client::user_add, request)?;
            identity::warn(&added.warnings);
            let jid = if jid.contains('@') { jid } else { added.jid };
            form.print(json!({ "added": jid }), format_args!("{jid} added"));
        }
        UserCommand::Passwd(account) => {
            let credentials = Some(user_passwd_request::Credentials::Password(account.password()?));
            let jid = account.jid;
            let request = UserPasswdRequest {
                jid: jid.clone(),
                credentials,
            };
            client::call(config, Client::user_passwd, request)?;
            form.print(json!({ "changed": jid }), format_args!("{jid} has a new password"));
        }
        UserCommand::Change(args) => identity::set(args, form, config)?,
        UserCommand::Show(args) => identity::show(args, config)?,
        UserCommand::Import(args) => import::run(&args, form, config)?,
        UserCommand::Export(args) => export::run(args, form, config)?,
        UserCommand::Remove(args) => remove(args, form, config)?,
        UserCommand::Delete(args) => remove(RemoveArgs { yes: true, ..args }, form, config)?,
        UserCommand::Erase(args) => erasure::erase(args, config)?,
        UserCommand::Erasures(args) => erasure::list(args, config)?,
        UserCommand::Disable { jids } => each(jids, "disabled", form, |jid| disable(jid, true, config))?,
        UserCommand::Enable { jids } => each(jids, "enabled", form, |jid| disable(jid, false, config))?,
        UserCommand::Tokens(args) => tokens(args, config)?,
        UserCommand::Revoke { jids, client } => revoke(jids, client.as_deref().unwrap_or_default(), form, config)?,
        UserCommand::List(args) => list(args, config)?,
    }
    Ok(())
}

fn preview_addition(
    jid: &str,
    password: Option<&str>,
    change: IdentityChange,
    form: Form,
    config: &Config,
) -> Result<(), Failure> {
    if let Some(user) = find(jid, config)? {
        // The broker takes the same account without a password for a repeat.
        let has_password = password.is_some() || !user.hashes.is_empty() || user.has_old_hash;
        let before = identity::after_change(&user, IdentityChange::default())?;
        if !has_password && identity::after_change(&user, change)? == before {
            form.would(format_args!("leave the account {} as it is", user.jid));
            return Ok(());
        }
        return Err(Failure::refused(format!("there is an account {} already", user.jid)));
    }
    check_new(jid, password).map_err(Failure::refused)?;
    let outcome = identity::after_change(&ListedUser::default(), change)?;
    form.would(format_args!("add the account {jid} with {outcome}"));
    Ok(())
}

/// An account, if it exists. An address that the broker cannot have is refused.
pub(super) fn find(jid: &str, config: &Config) -> Result<Option<ListedUser>, Failure> {
    let request = UserShowRequest { jid: jid.to_owned() };
    client::ask(config, async |admin| match admin.user_show(request).await {
        Err(status) if status.code() == Code::NotFound => Ok(None),
        found => found.map(|user| Some(user.into_inner())),
    })
}

fn remove(RemoveArgs { jids, yes, preview }: RemoveArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let removed = |jid: &str| format!("the account {jid} with its sessions, its stored messages, and {OF_ITS_THINGS}");
    if preview.dry_run {
        return try_each(jids, |jid| {
            let found = client::call(config, Client::user_show, UserShowRequest { jid });
            found.map(|user| form.would(format_args!("remove {}", removed(&user.jid))))
        });
    }
    if !yes && io::stdin().is_terminal() {
        for jid in &jids {
            confirm(jid, &format!("this removes {}", removed(jid)))?;
        }
    }
    each(jids, "deleted", form, |jid| {
        client::call(config, Client::user_delete, UserDeleteRequest { jid }).map(drop)
    })?;
    super::note(DISOWNED);
    super::note(
        "retained values and history in open topics, records and dead letters stay: `heronry user erase` removes them",
    );
    Ok(())
}

/// As [`try_each`], and prints `done` for each account for which `act` succeeds.
pub(super) fn each(
    jids: Vec<String>,
    done: &str,
    form: Form,
    act: impl Fn(String) -> Result<(), Failure>,
) -> Result<(), Failure> {
    try_each(jids, |jid| {
        act(jid.clone()).map(|()| form.print(json!({ done: jid }), format_args!("{jid} {done}")))
    })
}

/// All of them are tried; the first failure is the command's.
pub(super) fn try_each(jids: Vec<String>, act: impl Fn(String) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut failed = None;
    for jid in jids {
        match act(jid) {
            Ok(()) => {}
            Err(failure) if failure.code == failure::REFUSED && failed.is_none() => failed = Some(failure),
            Err(failure) if failure.code == failure::REFUSED => {
                failure.report();
            }
            Err(failure) => return Err(failure),
        }
    }
    failed.map_or(Ok(()), Err)
}

fn disable(jid: String, disabled: bool, config: &Config) -> Result<(), Failure> {
    let request = UserDisableRequest { jid, disabled };
    client::call(config, Client::user_disable, request).map(drop)
}

fn tokens(args: TokensArgs, config: &Config) -> Result<(), Failure> {
    let request = UserTokensRequest { jid: args.jid };
    let tokens = client::call(config, Client::user_tokens, request)?.tokens;
    if args.json {
        let shown = tokens.iter().map(|token| {
            json!({
                "client": token.client,
                "binding": Some(&token.binding).filter(|binding| !binding.is_empty()),
                "expires": utc(token.expires),
                "used": token.used,
            })
        });
        say(serde_json::Value::from_iter(shown));
        return Ok(());
    }
    for token in &tokens {
        let binding = match &token.binding[..] {
            "" => "unbound",
            binding => binding,
        };
        say(format_args!("{} {binding} {}", token.client, utc(token.expires)));
    }
    Ok(())
}

fn revoke(jids: Vec<String>, client: &str, form: Form, config: &Config) -> Result<(), Failure> {
    for jid in jids {
        let request = UserRevokeRequest {
            jid: jid.clone(),
            client: client.to_owned(),
        };
        let reply = client::call(config, Client::user_revoke, request)?;
        let revoked = reply.tokens.len();
        form.print(
            json!({ "jid": jid, "revoked": revoked }),
            format_args!("{jid}: {revoked} revoked"),
        );
    }
    Ok(())
}

fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let ListArgs {
        filter,
        json,
        long,
        count,
    } = args;
    let request = filter.request();
    let domain = request.domain.clone();
    if count {
        let users = client::ask_for_long(config, async |admin| admin.user_count(request).await)?;
        let users = users.into_inner().users;
        if users == 0 {
            check_filter(&domain, config)?;
        }
        say(if json {
            json!({ "accounts": users }).to_string()
        } else {
            users.to_string()
        });
        return Ok(());
    }
    // Lines are written as they come, and together: a million of them are not kept, and not flushed one by one.
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut lines = 0_u64;
    client::ask_for_long(config, async |admin| {
        let mut pages = admin.user_list(request).await?.into_inner();
        while let Some(page) = pages.message().await? {
            for user in page.users {
                let written = match json {
                    true => write!(out, "{}{}", if lines == 0 { "[\n  " } else { ",\n  " }, as_json(&user)),
                    false if long => writeln!(out, "{}", identity::line(&user)),
                    false => writeln!(out, "{}", user.jid),
                };
                // A reader that has gone away wants no more.
                if written.is_err() {
                    return Ok(());
                }
                lines += 1;
            }
        }
        Ok(())
    })?;
    if lines == 0 {
        check_filter(&domain, config)?;
    }
    if json {
        let _ = writeln!(out, "{}", if lines == 0 { "[]" } else { "\n]" });
    }
    let _ = out.flush();
    Ok(())
}

pub(super) fn as_json(user: &ListedUser) -> serde_json::Value {
    json!({
        "jid": user.jid,
        "created": utc(user.created),
        "mechanisms": user.hashes().map(mechanism).collect::<Vec<_>>(),
        "name": user.name,
        "old_hash": user.has_old_hash,
        "disabled": user.disabled,
        "roles": user.roles,
        "attributes": user.attributes,
    })
}

impl NewPassword {
    fn password(&self) -> Result<String, Failure> {
        if let Some(password) = &self.password {
            return Ok(password.expose().to_owned());
        }
        let refused = |what: &dyn std::fmt::Display, error: io::Error| {
            Failure::usage(format!("the password cannot be read from {what}: {error}"))
        };
        if let Some(file) = &self.password_file {
            return password_in(file);
        }
        if io::stdin().is_terminal() {
            let ask =
                |prompt: &str| rpassword::prompt_password(prompt).map_err(|error| refused(&"the terminal", error));
            let password = ask(&format!("New password of {}: ", self.jid))?;
            if password != ask("The same again: ")? {
                return Err(Failure::usage("the two passwords differ; nothing was changed"));
            }
            return Ok(password);
        }
        password_of_input()
    }
}

/// The password in the first line of standard input.
pub(super) fn password_of_input() -> Result<String, Failure> {
    let mut line = Vec::new();
    let read = io::stdin()
        .lock()
        .take(PASSWORD_FILE_BYTES_MAX)
        .read_until(b'\n', &mut line);
    let text = read.and_then(|_| text_file::decode(&line[..], PASSWORD_FILE_BYTES_MAX));
    let password = text.map(|text| first_line(&text).to_owned());
    password.map_err(|error| Failure::usage(format!("the password cannot be read from standard input: {error}")))
}

/// The password that a file has.
pub(super) fn password_in(file: &std::path::Path) -> Result<String, Failure> {
    let name = file.display();
    let refused = |problem: &str| Failure::usage(format!("the password cannot be read from {name}: {problem}"));
    let text = text_file::read(file, PASSWORD_FILE_BYTES_MAX).map_err(|error| refused(&error.to_string()))?;
    let password = first_line(&text);
    if password.is_empty() {
        return Err(refused("its first line is empty"));
    }
    if password.trim() != password {
        super::note(format!(
            "the first line of {name} begins or ends with a blank, which is part of the password"
        ));
    }
    Ok(password.to_owned())
}

/// A password is the first line as it is, blanks included.
fn first_line(text: &str) -> &str {
    text.split(['\r', '\n']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_password_is_the_first_line_with_its_spaces() {
        for (text, password) in [("a b \n", "a b "), ("a\r\nsecond\n", "a"), ("a", "a"), ("", "")] {
            assert_eq!(super::first_line(text), password);
        }
    }
}
