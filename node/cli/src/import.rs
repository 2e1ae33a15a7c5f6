//! `heronry user import FILE`: accounts from CSV ([`heronry_node_admin::account_file`]) to the broker, some hundred at a time.
//!
//! The file is read once, while it is sent; what waits between the two is bounded. Whatever is not imported is named: a
//! line that cannot be used by its number, an account that the broker refuses by the number of its first line.

use std::{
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
use heronry_proto::admin::{ExistingUsers, ImportedUser, StatusRequest, UserImportReply, UserImportRequest};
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
    /// Print what the import would do, and change nothing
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
    if args.check {
        return check(accounts, config, &name).map_err(unusable)?;
    }

    let began = Instant::now();
    let (send, requests) = mpsc::channel(WAITING_MAX);
    let (existing, is_dry_run) = (args.existing, args.dry_run);
    let reader = std::thread::spawn(move || {
        let mut accounts = accounts;
        let end = read(&mut accounts, existing, is_dry_run, &send);
        (accounts.good, accounts.bad, end)
    });
    let asked = client::ask_for_long(config, async |admin| {
        let mut replies = admin.user_import(ReceiverStream::new(requests)).await?.into_inner();
        let mut sums = Sums::default();
        while let Some(reply) = replies.message().await? {
            sums.add(reply, &bar, form);
        }
        Ok(sums)
    });
    bar.finish_and_clear();
    let (good, bad, end) = reader
        .join()
        .unwrap_or_else(|_| (0, 0, Err("it could not be read".to_owned())));
    let mut sums = asked?;
    let is_answered = good == 0 || sums.created + sums.replaced + sums.kept + sums.refused > 0;
    sums.refused += bad;
    if !is_dry_run {
        sums.report(began.elapsed(), form);
    } else if is_answered {
        sums.forecast(good, form);
    } else {
        report_check(good, bad, &name, form);
        super::note("only the file was checked: below feature level 30, a dry run cannot tell what it would change");
    }
    end.map_err(unusable)?;
    if sums.refused == 0 {
        return Ok(());
    }
    let sentence = match is_dry_run {
        true => format!(
            "{} would be refused; an import would take the others",
            counted_as(sums.refused, "account or line", "accounts or lines")
        ),
        false => format!(
            "{} refused; the others are there",
            counted_as(sums.refused, "account or line was", "accounts or lines were")
        ),
    };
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
    /// Accounts that were read.
    good: u64,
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
            good: 0,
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
                Some(Ok(account)) => {
                    self.good += 1;
                    return Ok(Some(account));
                }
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

/// Sends what is in the file; says why it could not be read to its end.
fn read(
    accounts: &mut NamedAccounts,
    existing: ExistingArg,
    is_dry_run: bool,
    send: &mpsc::Sender<UserImportRequest>,
) -> Result<(), String> {
    let at_once = accounts.accounts.at_once();
    let request = |users| {
        let (users, dry_run_users) = if is_dry_run {
            (Vec::new(), users)
        } else {
            (users, Vec::new())
        };
        UserImportRequest {
            users,
            existing: existing.wire().into(),
            dry_run_users,
        }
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
                return Ok(());
            }
        }
    };
    let _ = send.blocking_send(request(users));
    end
}

/// Reads the file and says how it is.
fn check(mut accounts: NamedAccounts, config: &Config, file: &str) -> Result<Result<(), Failure>, String> {
    let (mut good, mut domains) = (0_u64, Domains::Configured(&config.domains));
    while let Some(account) = accounts.next()? {
        match domains.serve(&account, config) {
            Ok(()) => good += 1,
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
    report_check(good, accounts.bad, file, accounts.form);
    Ok(match accounts.bad {
        0 => Ok(()),
        bad => Err(Failure::refused(format!(
            "{} cannot be used; nothing was sent",
            counted(bad, "line")
        ))),
    })
}

fn report_check(good: u64, bad: u64, file: &str, form: Form) {
    let text = format!(
        "{file}: {}, {} that cannot be used",
        counted(good, "account"),
        counted(bad, "line")
    );
    form.print(json!({ "accounts": good, "refused": bad }), text);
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

    /// Reports a dry run of so many accounts.
    fn forecast(&self, accounts: u64, form: Form) {
        let Self {
            created,
            replaced,
            kept,
            refused,
        } = self;
        let object = json!({
            "created": created, "replaced": replaced, "kept": kept, "refused": refused,
            "dry_run": true, "accounts": accounts, "new": created, "existing": accounts.saturating_sub(*created),
        });
        let warning = if *replaced > 0 {
            "; new credentials end sessions"
        } else {
            ""
        };
        form.print(
            object,
            format_args!("{created} would be created, {replaced} replaced, {kept} kept, {refused} refused{warning}"),
        );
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
