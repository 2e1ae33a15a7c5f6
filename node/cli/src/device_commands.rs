//! `heronry command`.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    path::PathBuf,
};

use clap::{Args, Subcommand};
use heronry_node_admin::{
    calls,
    commands::{Command, CommandName, CommandQuery, Encoding, NewCommand, PausedCommands, WAIT_SECONDS_MAX, Waiting},
};
use heronry_node_config::Config;
use heronry_xmpp::xep::date_time::date_time_micros;
use serde_json::json;

use crate::{
    Failure,
    client::{self, Connection},
    moment::moment_ahead,
    note,
    output::{Form, counted},
    printable, quoted, say,
    thing::table,
};

/// Bytes of a file that are read. The broker's limit for a payload is lower.
const FILE_BYTES_MAX: u64 = 512 << 10;

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Send a command, now or when the device returns, for example: heronry command send pump --topic pumps/pump/do --payload log --wait 30s
    Send(Box<SendArgs>),
    /// Print the commands of a device, the newest first, or those of all devices
    List(ListArgs),
    /// Print a command with its answer
    Show {
        #[command(flatten)]
        command: Named,
        /// Wait so long for the answer, and print only that; the exit code is 12 without one
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        wait: Option<u32>,
    },
    /// Take a command back
    Cancel(Named),
    /// Let the commands go on that a restore has paused: those of a device, or all
    Resume {
        /// The device's account
        device: Option<String>,
        /// Only those of this domain
        #[arg(long)]
        domain: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct Named {
    /// The device's account
    device: String,
    /// The command's id
    id: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// The device's account
    device: Option<String>,
    /// Only those of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Only those in this state: waiting, sent, answered, failed, unanswered, expired, cancelled or refused
    #[arg(long)]
    state: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct SendArgs {
    /// The device's account
    device: String,
    /// A topic to which the device subscribes; without it, the payload is an iq or its child, for an XMPP device
    #[arg(long)]
    topic: Option<String>,
    /// What the device gets. Here and in topics, ${id} is the command's id and ${name} the device's name
    #[arg(long, allow_negative_numbers = true, required_unless_present = "payload_file")]
    payload: Option<String>,
    /// A file with the payload
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    payload_file: Option<PathBuf>,
    /// Wait so long for the answer, and print only that; the exit code is 12 without one
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    wait: Option<u32>,
    /// Not before then: a time from now such as 2h, or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = moment_ahead)]
    at: Option<u64>,
    /// How long it waits for the device from then on [default: 1d]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    expires: Option<u32>,
    /// How long its answer may take once it is delivered [default: `limits.things.answer_timeout`]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    timeout: Option<u32>,
    /// An idempotency key: sending the same again makes no second command
    #[arg(long)]
    key: Option<String>,
    /// Where a device answers that knows no Response Topic
    #[arg(long, value_name = "FILTER")]
    answer_topic: Option<String>,
    /// Where such an answer has the command's id, such as /id
    #[arg(long, value_name = "POINTER", requires = "answer_topic")]
    answer_pointer: Option<String>,
    /// The device does not answer: the command ends when it is delivered
    #[arg(long, conflicts_with_all = ["answer_topic", "repeatable"])]
    no_answer: bool,
    /// Send it again until it is answered or expires
    #[arg(long)]
    repeatable: bool,
    /// Do not resend it to a session that has not acknowledged it
    #[arg(long, conflicts_with = "repeatable")]
    at_most_once: bool,
    /// Send it with the rights of this account
    #[arg(long = "as", value_name = "JID")]
    account: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(verb: Verb, form: Form, config: &Config) -> Result<(), Failure> {
    let (wait, is_json, call) = match verb {
        Verb::List(args) => return list(args, config),
        Verb::Resume { device, domain } => {
            let which = PausedCommands {
                domain: domain.filter(|_| device.is_none()).unwrap_or_default(),
                device: device.unwrap_or_default(),
            };
            let resumed = client::operate_for_long(config, calls::resume_commands(&which))?;
            let devices = counted(resumed.devices, "device");
            form.print(json!(resumed), format_args!("the commands of {devices} are resumed"));
            return Ok(());
        }
        Verb::Send(args) => (args.wait, args.json, calls::send_command(&args.into_command()?)),
        Verb::Show {
            command: Named { device, id, json },
            wait,
        } => (
            wait,
            json,
            calls::show_command(&CommandName { device, id }, &Waiting::default()),
        ),
        Verb::Cancel(Named { device, id, json }) => (None, json, calls::cancel_command(&CommandName { device, id })),
    };
    let connection = Connection::open(config, None)?;
    let (mut command, mut left) = (connection.operate(call)?, wait.unwrap_or_default());
    let which = CommandName {
        device: command.device.clone(),
        id: command.id.clone(),
    };
    let advice = format!(
        "`heronry command show {} {}` tells what comes of it",
        quoted(&which.device),
        which.id
    );
    while command.ended.is_none() && left > 0 {
        let wait = left.min(WAIT_SECONDS_MAX);
        command = connection
            .operate(calls::show_command(&which, &Waiting { wait }))
            .inspect_err(|_| note(&advice))?;
        left -= wait;
    }
    match (is_json, wait) {
        (true, _) => say(json!(command)),
        (false, None) => say(described(&command)),
        (false, Some(_)) => print_answer(&command),
    }
    match (wait, &command.ended, command.state.as_str()) {
        (None, ..) | (_, Some(_), "answered" | "sent") => Ok(()),
        (_, Some(_), _) => Err(Failure::refused(headline(&command))),
        (_, None, _) => Err(Failure::refused(format!("{}; {advice}", headline(&command)))),
    }
}

/// A time such as `30s`, rounded up to whole seconds.
pub(super) fn seconds(text: &str) -> Result<u32, humantime::DurationError> {
    let time = humantime::parse_duration(text)?;
    Ok(u32::try_from(time.as_millis().div_ceil(1000)).unwrap_or(u32::MAX))
}

impl SendArgs {
    fn into_command(self) -> Result<NewCommand, Failure> {
        let mut bytes = self.payload.unwrap_or_default().into_bytes();
        if let Some(path) = &self.payload_file {
            let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
            let count = read.map_err(|error| Failure::usage(format!("{} cannot be read: {error}", path.display())))?;
            if count as u64 > FILE_BYTES_MAX {
                return Err(Failure::usage(format!("{} is too large for a command", path.display())));
            }
        }
        let (payload, encoding) = Encoding::write(&bytes);
        Ok(NewCommand {
            device: self.device,
            topic: self.topic,
            payload,
            encoding,
            wait: 0,
            at: self.at.map(date_time_micros),
            expires: self.expires,
            timeout: self.timeout,
            key: self.key,
            answer_topic: self.answer_topic,
            answer_pointer: self.answer_pointer,
            no_answer: self.no_answer,
            repeatable: self.repeatable,
            at_most_once: self.at_most_once,
            account: self.account,
        })
    }
}

fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let domain = args.domain.filter(|_| args.device.is_none());
    let [device, domain, state] = [args.device, domain, args.state].map(Option::unwrap_or_default);
    let query = CommandQuery { device, domain, state };
    let commands = client::list(config, |page| calls::list_commands(&query, page))?;
    let row = |it: Command| {
        [
            it.device,
            it.id,
            it.state,
            it.created.unwrap_or_default(),
            it.topic.unwrap_or(it.kind),
            it.detail,
        ]
    };
    match args.json {
        true => say(json!(commands)),
        false => say(table(
            "device id state created topic detail",
            commands.into_iter().map(row),
        )),
    }
    Ok(())
}

/// A file or a pipe gets the bytes as they are, and a terminal none that it would obey.
fn print_answer(command: &Command) {
    let bytes = command
        .answer_encoding
        .read(command.answer.as_deref().unwrap_or_default())
        .unwrap_or_default();
    let mut out = std::io::stdout();
    if std::io::IsTerminal::is_terminal(&out) {
        String::from_utf8_lossy(&bytes).lines().map(printable).for_each(say);
    } else {
        // A reader that has gone away is not our failure.
        let _ = out.write_all(&bytes).and_then(|()| out.flush());
    }
    if command.answer_cut {
        note("only the first 128 KiB of the answer were kept");
    }
}

fn headline(
    Command {
        device,
        id,
        state,
        detail,
        ..
    }: &Command,
) -> String {
    let verb = if matches!(state.as_str(), "failed" | "expired") {
        "has"
    } else {
        "is"
    };
    let colon = if detail.is_empty() { "" } else { ": " };
    printable(&format!("command {id} for {device} {verb} {state}{colon}{detail}"))
}

fn described(command: &Command) -> String {
    let written = |text: &String, encoding| match encoding {
        Encoding::Text => text.clone(),
        Encoding::Base64 => format!("{text} (base64)"),
    };
    let answer = command.answer.as_ref().map(|it| written(it, command.answer_encoding));
    let facts = [
        ("topic", &command.topic),
        ("payload", &Some(written(&command.payload, command.encoding))),
        ("by", &command.by),
        ("as", &command.account),
        ("rollout", &command.rollout),
        ("not before", &command.at),
        ("expires", &command.expires),
        ("sent", &command.sent),
        ("acknowledged", &command.acknowledged),
        ("attempts", &Some(command.attempts.to_string())),
        ("ended", &command.ended),
        (if command.answer_cut { "answer begins" } else { "answer" }, &answer),
    ];
    let lines = facts
        .iter()
        .filter_map(|(name, value)| Some(format!("\n{name}: {}", printable(value.as_ref()?))));
    std::iter::once(headline(command)).chain(lines).collect()
}
