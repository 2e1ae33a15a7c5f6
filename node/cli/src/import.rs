//! `heronry user import FILE`: accounts from CSV ([`heronry_node_admin::account_file`]) to the broker, some hundred at a time.
//!
//! The file is read once, while it is sent; what waits between the two is bounded. Whatever is not imported is named: a
//! line that cannot be used by its number, an account that the broker refuses by the number of its first line.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, Read, Write as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use heronry_node_admin::{
    account_file::{Accounts, BadLine, Blanks, Reading, encoding},
    credentials,
};
use heronry_node_config::Config;
use heronry_proto::admin::{
    ExistingUsers, ImportedUser, StatusRequest, UserImportReply, UserImportRequest, UserListRequest,
};
use heronry_xmpp::jid::BareJid;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    Failure,
    client::{self, Client},
    output::{Form, counted, counted_as},
    progress,
};

/// Requests that wait to be sent.
const WAITING_MAX: usize = 8;

/// Accounts of a check between two steps of its bar.
const SHOWN_EVERY: u64 = 512;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// CSV with a header: jid,password or jid,mechanism,iterations,salt,stored_key,server_key (base64) or jid,hash (of mosquitto), and roles, disabled and attribute.NAME if wanted; - is standard input
    file: PathBuf,
    /// The domain of accounts that are named without one; lines with another are refused
    #[arg(long, value_parser = |text: &str| BareJid::new(None, text))]
    domain: Option<BareJid>,
    /// What happens to accounts that exist: they get the new roles and attributes, and with new credentials their sessions end, or they stay as they are, or that
    /// is a refusal. One that is as the file says is kept in any case
    #[arg(long, value_enum, default_value_t)]
    existing: ExistingArg,
    /// Only read the file and name the lines that cannot be used; no broker is needed
    #[arg(long)]
    check: bool,
    /// As --check, and ask the broker how many of the accounts are new and how many exist. The import may still
    /// refuse one that exists, for example in another letter case
    #[arg(long, conflicts_with = "check")]
    dry_run: bool,
    /// The code page of a file that is neither UTF-8 nor UTF-16, for example windows-1250
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// Whether blanks around a password that is not in quotes belong to it [default: such lines are refused]
    #[arg(long, value_enum)]
    blanks: Option<Blanks>,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum ExistingArg {
    #[default]
    Replace,
    Keep,
    Refuse,
}

/// What became of the accounts.
#[derive(Default)]
struct Sums {
    created: u64,
    replaced: u64,
    kept: u64,
    refused: u64,
}

pub(super) fn run(args: &ImportArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let name = if args.file == Path::new("-") {
        "standard input".to_owned()
    } else {
        args.file.display().to_string()
    };
    let unusable = |problem: String| Failure::usage(format!("{name} cannot be imported: {problem}"));
    let (file, bytes) = open(&args.file).map_err(|error| unusable(error.to_string()))?;
    let reading = Reading {
        encoding: args.encoding,
        blanks: args.blanks,
    };
    let accounts = Accounts::new(file, reading).map_err(unusable)?;
    super::identity::warn(accounts.warning().as_slice());
    let bar = progress::bar(bytes);
    let accounts = NamedAccounts::new(accounts.within(args.domain.clone()), bar.clone(), form);
    if args.check || args.dry_run {
        let present = args.dry_run.then(|| present_accounts(config)).transpose()?;
        return check(accounts, present, args.existing, config, &name).map_err(unusable)?;
    }

    let began = Instant::now();
    let (send, requests) = mpsc::channel(WAITING_MAX);
    let existing = args.existing;
    let reader = std::thread::spawn(move || read(accounts, existing, &send));
    let asked = client::ask_for_long(config, async |admin| {
        let mut replies = admin.user_import(ReceiverStream::new(requests)).await?.into_inner();
        let mut sums = Sums::default();
        while let Some(reply) = replies.message().await? {
            sums.add(reply, &bar, form);
        }
        Ok(sums)
    });
    bar.finish_and_clear();
    let read = reader
        .join()
        .unwrap_or_else(|_| (0, Err("it could not be read".to_owned())));
    let mut sums = asked?;
    sums.refused += read.0;
    sums.report(began.elapsed(), form);
    read.1.map_err(unusable)?;
    if sums.refused == 0 {
        return Ok(());
    }
    let sentence = format!(
        "{} refused; the others are there",
        counted_as(sums.refused, "account or line was", "accounts or lines were")
    );
    Err(Failure::refused(sentence))
}

/// The file and, where that is known, how long it is.
pub(super) fn open(file: &Path) -> io::Result<(Box<dyn Read + Send>, Option<u64>)> {
    if file == Path::new("-") {
        return Ok((Box::new(io::stdin()), None));
    }
    let file = File::open(file)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let bytes = metadata.is_file().then_some(metadata.len());
    Ok((Box::new(file), bytes))
}

/// Accounts of a file; whatever line cannot be used is named.
struct NamedAccounts {
    accounts: Accounts,
    bar: ProgressBar,
    form: Form,
    /// Lines that could not be used.
    bad: u64,
    guess_said: bool,
}

impl NamedAccounts {
    fn new(accounts: Accounts, bar: ProgressBar, form: Form) -> Self {
        Self {
            accounts,
            bar,
            form,
            bad: 0,
            guess_said: false,
        }
    }

    /// The next account that can be used.
    ///
    /// # Errors
    /// When the file cannot be read any further.
    fn next(&mut self) -> Result<Option<ImportedUser>, String> {
        loop {
            let next = self.accounts.read_next()?;
            if let Some(line) = self.accounts.guessed().filter(|_| !self.guess_said) {
                self.guess_said = true;
                self.bar.suspend(|| {
                    let mut err = io::stderr().lock();
                    let _ = writeln!(err, "heronry: line {line} is not UTF-8 and is read as Windows-1252; --encoding names another code page");
                });
            }
            match next {
                Some(Ok(account)) => return Ok(Some(account)),
                Some(Err(line)) => self.refuse(&line),
                None => return Ok(None),
            }
        }
    }

    fn refuse(&mut self, line: &BadLine) {
        self.bad += 1;
        name(line, &self.bar, self.form);
    }

    fn show_progress(&self) {
        self.bar.set_position(self.accounts.bytes());
    }
}

/// Sends what is in the file; says how many lines were no use, and why it could not be read to its end.
fn read(
    mut accounts: NamedAccounts,
    existing: ExistingArg,
    send: &mpsc::Sender<UserImportRequest>,
) -> (u64, Result<(), String>) {
    let at_once = accounts.accounts.at_once();
    let request = |users| UserImportRequest {
        users,
        existing: existing.wire().into(),
    };
    let mut users = Vec::with_capacity(at_once);
    let end = loop {
        match accounts.next() {
            Ok(Some(account)) => users.push(account),
            Ok(None) => break Ok(()),
            Err(problem) => break Err(problem),
        }
        if users.len() >= at_once {
            accounts.show_progress();
            let full = std::mem::replace(&mut users, Vec::with_capacity(at_once));
            // The broker has given up; it says why itself.
            if send.blocking_send(request(full)).is_err() {
                return (accounts.bad, Ok(()));
            }
        }
    };
    let _ = send.blocking_send(request(users));
    (accounts.bad, end)
}

/// The addresses of the broker's accounts.
fn present_accounts(config: &Config) -> Result<HashSet<String>, Failure> {
    client::ask_for_long(config, async |admin| {
        let mut pages = admin.user_list(UserListRequest::default()).await?.into_inner();
        let mut all = HashSet::new();
        while let Some(page) = pages.message().await? {
            all.extend(page.users.into_iter().map(|user| user.jid));
        }
        Ok(all)
    })
}

/// Reads the file and says how it is; with the `present` accounts, also how many of its own are new.
fn check(
    mut accounts: NamedAccounts,
    mut present: Option<HashSet<String>>,
    existing: ExistingArg,
    config: &Config,
    file: &str,
) -> Result<Result<(), Failure>, String> {
    // A dry run goes by the broker's domains alone.
    let configured: &[String] = if present.is_some() { &[] } else { &config.domains };
    let (mut good, mut new, mut domains) = (0_u64, 0_u64, Domains::Configured(configured));
    while let Some(account) = accounts.next()? {
        match domains.serve(&account, config) {
            Ok(()) => {
                good += 1;
                if let Some(present) = &mut present {
                    new += u64::from(present.insert(credentials::address(&account.jid)?.to_string()));
                }
            }
            Err(problem) => accounts.refuse(&BadLine {
                line: account.number,
                problem: format!("{}: {problem}", account.jid),
            }),
        }
        if good % SHOWN_EVERY == 0 {
            accounts.show_progress();
        }
    }
    accounts.bar.finish_and_clear();
    let bad = accounts.bad;
    let mut object = json!({ "accounts": good, "refused": bad });
    let lines = counted(bad, "line");
    let mut text = format!("{file}: {}, {lines} that cannot be used", counted(good, "account"));
    if present.is_some() {
        (object["dry_run"], object["new"], object["existing"]) = (json!(true), json!(new), json!(good - new));
        text += &format!(
            "; {new} would be created, {} already",
            counted_as(good - new, "exists", "exist")
        );
        text += match existing {
            _ if good == new => "",
            ExistingArg::Replace => " and would be replaced where the file differs; new credentials end sessions",
            ExistingArg::Keep => " and would be kept",
            ExistingArg::Refuse => " and would be refused where the file differs",
        };
    }
    accounts.form.print(object, text);
    Ok(match bad {
        0 => Ok(()),
        _ if present.is_some() => Err(Failure::refused(format!(
            "{lines} cannot be used; an import would take the others"
        ))),
        _ => Err(Failure::refused(format!("{lines} cannot be used; nothing was sent"))),
    })
}

/// The domains that accounts can be of.
enum Domains<'c> {
    /// Those of our configuration.
    Configured(&'c [String]),
    /// Those of the broker, or of our configuration when there is none.
    Known(Vec<String>),
}

impl Domains<'_> {
    /// Whether an account can be made. The broker is asked when our configuration does not have its domain: it may have
    /// been started with another.
    fn serve(&mut self, account: &ImportedUser, config: &Config) -> Result<(), String> {
        let jid = credentials::address(&account.jid)?;
        if let Self::Configured(domains) = self {
            if credentials::served(&jid, domains).is_ok() {
                return Ok(());
            }
            let status = client::call(config, Client::status, StatusRequest {});
            *self = Self::Known(status.map_or_else(|_| config.domains.clone(), |status| status.domains));
        }
        match self {
            Self::Configured(domains) => credentials::served(&jid, domains),
            Self::Known(domains) => credentials::served(&jid, domains),
        }
    }
}

fn name(BadLine { line, problem }: &BadLine, bar: &ProgressBar, form: Form) {
    bar.suspend(|| {
        form.print(
            json!({ "line": line, "reason": problem }),
            format_args!("line {line}: {problem}"),
        );
    });
}

impl ExistingArg {
    fn wire(self) -> ExistingUsers {
        match self {
            Self::Replace => ExistingUsers::Replace,
            Self::Keep => ExistingUsers::Keep,
            Self::Refuse => ExistingUsers::Refuse,
        }
    }
}

impl Sums {
    fn add(&mut self, reply: UserImportReply, bar: &ProgressBar, form: Form) {
        self.created += reply.created;
        self.replaced += reply.replaced;
        self.kept += reply.kept;
        if !reply.warnings.is_empty() {
            bar.suspend(|| super::identity::warn(&reply.warnings));
        }
        self.refused += reply.refusals.len() as u64;
        bar.set_message(counted(self.created + self.replaced + self.kept, "account"));
        for refusal in reply.refusals {
            let problem = format!("{}: {}", refusal.jid, refusal.reason);
            let line = refusal.number;
            name(&BadLine { line, problem }, bar, form);
        }
    }

    fn report(&self, took: Duration, form: Form) {
        let Self {
            created,
            replaced,
            kept,
            refused,
        } = self;
        let seconds = took.as_secs_f64();
        let rate = (created + replaced + kept + refused) as f64 / seconds.max(1e-9);
        form.print(json!({ "created": created, "replaced": replaced, "kept": kept, "refused": refused }), format_args!("{created} created, {replaced} replaced, {kept} kept, {refused} refused in {seconds:.1} s ({rate:.0} a second)"
        ));
    }
}
