//! `heronry rollout`.

use std::{path::PathBuf, time::Duration};

use clap::{ArgGroup, Args, Subcommand};
use heronry_broker::{
    devices::conditions::{Conditions, Field},
    rollouts::DeviceState,
};
use heronry_node_admin::{
    calls,
    things::rollouts::{
        self, JobQuery, JobState, NewRollout, OfDomain, Pace, Package, Rollout, RolloutName, TasmotaUpdate,
    },
};
use heronry_node_config::{Config, duration_text, text_file};
use heronry_xmpp::xep::iot::json as forms;
use serde_json::{Map, Value, json};

use super::table;
use crate::{
    Failure,
    client::{self, Connection},
    device_commands::seconds,
    domain::announce,
    note,
    output::{Form, Preview, counted, counted_as},
    printable, progress, quoted, say,
};

/// How often `wait` asks.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Bytes of a file with a document, which may be laid out generously.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Send a job to things, for example: heronry rollout add lamps-2 MODEL=lamp 'V<2' --package lamp-2.bin --url URL
    Add(Box<AddArgs>),
    /// Print the rollouts of a domain
    List(Output),
    /// Print a rollout and its progress
    Show(Named),
    /// Wait until a rollout is no longer running, or an open one has nothing to do
    ///
    /// The exit code is 12 if it is paused, stopped or cancelled, if no device has succeeded, if one was skipped, or if
    /// its failures and time-outs reach its --stop-at.
    Wait(Named),
    /// Print the things of a rollout, each with its state
    Things(ThingsArgs),
    /// Send no further jobs until it is resumed
    Pause(Named),
    /// Go on with a rollout that is paused, or has stopped itself
    Resume(Named),
    /// Give the job again to the things that have failed, timed out or were skipped
    Retry(Named),
    /// Have an open rollout take no further devices
    Close(Named),
    /// Give the job to no further device; those that have it keep it until their result, their time-out or `remove`
    Cancel(Named),
    /// Remove a rollout with the states of its things
    Remove {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        preview: Preview,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Output {
    /// The domain of the things [default: the first]
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The rollout
    name: String,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct ThingsArgs {
    #[command(flatten)]
    rollout: Named,
    /// Only those in this state
    #[arg(long)]
    state: Option<JobState>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("job").required(true))]
pub(crate) struct AddArgs {
    #[command(flatten)]
    rollout: Named,
    /// Conditions that a device all meets, as in `heronry device list`: MODEL=lamp, 'reported.version<v2.1'
    #[arg(value_name = "CONDITION", required_unless_present_any = ["all", "conditions"])]
    target: Vec<String>,
    /// One more such condition
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Every thing of the domain; with a command, every account
    #[arg(long, conflicts_with_all = ["target", "conditions"])]
    all: bool,
    /// The software that things install; without --url, one that an administrator has announced
    #[arg(long, value_name = "NAME", group = "job")]
    package: Option<String>,
    /// Where things get the package
    #[arg(long, conflicts_with_all = ["document", "file", "payload", "desired", "tasmota"])]
    url: Option<String>,
    /// What things check the package with
    #[arg(long, value_name = "TEXT", requires = "url")]
    signature: Option<String>,
    /// The size of the package
    #[arg(long, value_name = "N", requires = "url")]
    bytes: Option<u64>,
    /// Any other job, as a JSON object
    #[arg(long, value_name = "JSON", group = "job")]
    document: Option<String>,
    /// A file with such a document
    #[arg(long, group = "job")]
    file: Option<PathBuf>,
    /// The job is a command with this payload. Here and in topics, ${name} is the device's name and ${id} the command's id
    #[arg(long, group = "job")]
    payload: Option<String>,
    /// The topic of that command
    #[arg(long, conflicts_with_all = ["package", "document", "file", "desired", "tasmota"])]
    topic: Option<String>,
    /// Where a device answers it that knows no Response Topic
    #[arg(long, value_name = "FILTER", requires = "topic")]
    answer_topic: Option<String>,
    /// Where such an answer has the command's id, such as /id
    #[arg(long, value_name = "POINTER", requires = "answer_topic")]
    answer_pointer: Option<String>,
    /// Do not resend that command to a session that has not acknowledged it
    #[arg(long, requires = "payload")]
    at_most_once: bool,
    /// The job is this desired state of a twin or shadow
    #[arg(long, value_name = "JSON", group = "job")]
    desired: Option<String>,
    /// The job is to install the firmware at this URL, for things with the profile tasmota
    #[arg(long, value_name = "URL", group = "job", requires = "to")]
    tasmota: Option<String>,
    /// The version of that firmware
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["package", "document", "file", "desired", "payload"])]
    to: Option<String>,
    /// A device has succeeded when it meets this, such as 'reported.version>=v2.1'; may be repeated
    #[arg(long, value_name = "CONDITION")]
    success: Vec<String>,
    /// Also take devices that match later, until `heronry rollout close`
    #[arg(long)]
    open: bool,
    /// How often a device gets the job again after a failure or a time-out
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// How long after it [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = seconds, requires = "retries")]
    retry_after: Option<u32>,
    /// Things a minute at first
    #[arg(long, value_name = "N", default_value_t = Pace::DEFAULT.rate)]
    rate: u32,
    /// Double the rate with every so many successes
    #[arg(long, value_name = "N")]
    double_after: Option<u32>,
    /// Where the doubling ends [default: 30000]
    #[arg(long, value_name = "N", requires = "double_after")]
    rate_max: Option<u32>,
    /// The most things that have the job and have not finished it
    #[arg(long, value_name = "N")]
    at_once: Option<u32>,
    /// How long a thing has from when it is sent the job [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    timeout: Option<u32>,
    /// Stop when this percentage of the results are failures and time-outs
    #[arg(long, value_name = "PERCENT", default_value_t = Pace::DEFAULT.stop_at_percent, value_parser = percentage)]
    stop_at: u32,
    /// The results that it needs for that judgement
    #[arg(long, value_name = "N", default_value_t = Pace::DEFAULT.stop_after)]
    stop_after: u32,
    /// Only find the things, until `heronry rollout resume`
    #[arg(long)]
    paused: bool,
    /// Do not ask on a terminal before a command goes to every account
    #[arg(long, short = 'y')]
    yes: bool,
}

pub(crate) fn run(command: RolloutCommand, config: &Config) -> Result<(), Failure> {
    let (call, named) = match command {
        RolloutCommand::List(output) => return list(&output, config),
        RolloutCommand::Wait(named) => return wait(&named, config),
        RolloutCommand::Things(args) => return things(&args, config),
        RolloutCommand::Remove { named, preview } => return remove(&named, preview, config),
        RolloutCommand::Add(args) => {
            let new = args.new_rollout()?;
            if new.command.is_some() && !new.paused && new.target.iter().all(|it| admits_anyone(it)) {
                let which = match new.target.is_empty() {
                    true => String::new(),
                    false => format!(" with {}", printable(&new.target.join(" "))),
                };
                let warning = format!(
                    "{} sends its command to every account{which}, people and services included; --paused lists them",
                    new.name
                );
                announce(&new.name, &warning, args.yes)?;
            }
            if new.command.is_some() && new.success.is_empty() && new.target.iter().any(|it| it.contains('<')) {
                note(
                    "without --success, any answer counts as a success, even \"accepted\", and the device may get \
                     the job of another rollout while it still installs this one",
                );
            }
            (calls::add_rollout(&args.rollout.output.of(), &new), args.rollout)
        }
        RolloutCommand::Show(named) => (calls::show_rollout(&named.which()), named),
        RolloutCommand::Pause(named) => (calls::pause_rollout(&named.which()), named),
        RolloutCommand::Resume(named) => (calls::resume_rollout(&named.which()), named),
        RolloutCommand::Retry(named) => (calls::retry_rollout(&named.which()), named),
        RolloutCommand::Close(named) => (calls::close_rollout(&named.which()), named),
        RolloutCommand::Cancel(named) => return cancel(&named, config),
    };
    named.print(Some(&client::operate_for_long(config, call)?));
    Ok(())
}

impl Output {
    fn of(&self) -> OfDomain {
        OfDomain {
            domain: self.domain.clone(),
        }
    }
}

impl Named {
    fn which(&self) -> RolloutName {
        let (domain, name) = (self.output.domain.clone(), self.name.clone());
        RolloutName { domain, name }
    }

    fn print(&self, rollout: Option<&Rollout>) {
        match rollout {
            rollout if self.output.json => say(json!(rollout)),
            Some(rollout) => say(described(rollout, &self.output.domain)),
            None => say(printable(&format!("{} is removed", self.name))),
        }
    }
}

impl AddArgs {
    fn new_rollout(&self) -> Result<NewRollout, Failure> {
        let package = self.package.clone().map(|file_name| Package {
            file_name,
            url: self.url.clone().unwrap_or_default(),
            signature: self.signature.clone().unwrap_or_default(),
            bytes: self.bytes.unwrap_or_default(),
        });
        let command = self.payload.clone().map(|payload| rollouts::RolloutCommand {
            topic: self.topic.clone().unwrap_or_default(),
            payload,
            answer_topic: self.answer_topic.clone().unwrap_or_default(),
            answer_pointer: self.answer_pointer.clone().unwrap_or_default(),
            at_most_once: self.at_most_once,
        });
        Ok(NewRollout {
            name: self.rollout.name.clone(),
            target: [&self.target[..], &self.conditions[..]].concat(),
            package,
            document: self.document()?,
            pace: Pace {
                rate: self.rate,
                double_after: self.double_after,
                rate_max: self.rate_max,
                at_once: self.at_once,
                timeout: self.timeout.unwrap_or(Pace::DEFAULT.timeout),
                stop_at_percent: self.stop_at,
                stop_after: self.stop_after,
            },
            paused: self.paused,
            command,
            desired: self.desired.as_deref().map(object).transpose()?,
            tasmota: self
                .tasmota
                .clone()
                .zip(self.to.clone())
                .map(|(url, version)| TasmotaUpdate { url, version }),
            success: self.success.clone(),
            open: self.open,
            retries: self.retries,
            retry_after: self.retry_after,
        })
    }

    fn document(&self) -> Result<Option<Map<String, Value>>, Failure> {
        let read = |file: &PathBuf| {
            let text = text_file::read(file, FILE_BYTES_MAX);
            text.map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))
        };
        let text = self
            .file
            .as_ref()
            .map(read)
            .transpose()?
            .or_else(|| self.document.clone());
        text.as_deref().map(object).transpose()
    }
}

/// Whether a condition picks no particular accounts, as `name=*` and `state=online` do.
fn admits_anyone(condition: &str) -> bool {
    // The broker refuses what is no condition.
    let Ok(parsed) = Conditions::parse_target(&[condition]) else {
        return false;
    };
    let domain = condition
        .rsplit('@')
        .next()
        .unwrap_or_default()
        .trim_matches(['"', '\'', ' ']);
    // Two names that have nothing in common are matched only by a pattern that matches any.
    let admits_strangers = || {
        ["q0q", "z-9"].into_iter().all(|name| {
            parsed.hold(0, |field| match field {
                Field::Name | Field::Client => vec![name.into()],
                Field::Account => vec![format!("{name}@{domain}").as_str().into()],
                _ => Vec::new(),
            })
        })
    };
    parsed.fields().all(|field| match field {
        Field::State
        | Field::Disabled
        | Field::OfflineFor
        | Field::OnlineFor
        | Field::LastContact
        | Field::Protocol => true,
        _ => admits_strangers(),
    })
}

fn object(text: &str) -> Result<Map<String, Value>, Failure> {
    forms::object(text.as_bytes()).map_err(|error| Failure::usage(error.text.as_deref().unwrap_or_default()))
}

fn cancel(named: &Named, config: &Config) -> Result<(), Failure> {
    let rollout = client::operate_for_long(config, calls::cancel_rollout(&named.which()))?;
    named.print(Some(&rollout));
    let busy = jobs_in(&rollout, &["sent", "running"]);
    if busy > 0 {
        note(format_args!(
            "the job stays with {}, and may be sent again after a reconnect: `heronry rollout remove {}` \
             withdraws it, and deletes the results",
            counted(busy, "device"),
            arguments(&named.name, &named.output.domain)
        ));
    }
    Ok(())
}

fn remove(named: &Named, preview: Preview, config: &Config) -> Result<(), Failure> {
    let connection = Connection::open(config, None)?;
    if preview.dry_run {
        let rollout = connection.operate(calls::show_rollout(&named.which()))?;
        let busy = counted(jobs_in(&rollout, &["sent", "running"]), "device");
        let Rollout {
            name, state, things, ..
        } = rollout;
        let (things, json) = (counted(things, "thing"), named.output.json);
        Form { json }.would(format_args!(
            "remove the rollout {name} ({state}) with the states of {things}, and withdraw its job from {busy}"
        ));
        return Ok(());
    }
    connection.operate(calls::remove_rollout(&named.which()))?;
    // A large one is there for a while.
    named.print(connection.operate(calls::show_rollout(&named.which())).ok().as_ref());
    Ok(())
}

fn list(output: &Output, config: &Config) -> Result<(), Failure> {
    let rollouts = client::list(config, |page| calls::list_rollouts(&output.of(), page))?;
    let row = |it: &Rollout| [it.name.clone(), state(it), target(it), counts(it)];
    match output.json {
        true => say(json!(rollouts)),
        false => say(table("rollout state target things", rollouts.iter().map(row))),
    }
    Ok(())
}

fn wait(named: &Named, config: &Config) -> Result<(), Failure> {
    let bar = progress::bar(Some(0)).with_message(named.name.clone());
    let rollout = Connection::open(config, None).and_then(|connection| {
        loop {
            let rollout = connection.operate(calls::show_rollout(&named.which()))?;
            let left = rollout.retrying + jobs_in(&rollout, &DeviceState::NAMES[..DeviceState::Succeeded as usize]);
            if rollout.state != "running" || (rollout.open && !rollout.searching && left == 0) {
                return Ok(rollout);
            }
            bar.set_length(rollout.things);
            bar.set_position(rollout.things.saturating_sub(left));
            std::thread::sleep(ASK_AGAIN);
        }
    });
    bar.finish_and_clear();
    let rollout = rollout?;
    named.print(Some(&rollout));
    match rollout.state.as_str() {
        "finished" | "running" | "failed" => {
            let (succeeded, failed) = (
                jobs_in(&rollout, &["succeeded"]),
                jobs_in(&rollout, &["failed", "timed_out"]),
            );
            let skipped = match jobs_in(&rollout, &["skipped"]) {
                0 => Ok(()),
                devices => Err(format!("{} skipped", counted_as(devices, "device was", "devices were"))),
            };
            judge(succeeded, failed, rollout.pace.stop_at_percent)
                .and(skipped)
                .map_err(|why| Failure::refused(format!("{why} in {}", rollout.name)))
        }
        state => Err(Failure::refused(format!("{} is {state}", rollout.name))),
    }
}

/// Holds the results against the share at which a rollout stops. The broker does not if they are few, or forgiven.
fn judge(succeeded: u64, failed: u64, stop_at_percent: u32) -> Result<(), String> {
    if succeeded == 0 {
        return Err("no device has succeeded".to_owned());
    }
    let results = succeeded + failed;
    match failed * 100 >= results * u64::from(stop_at_percent) {
        true => Err(format!("{failed} of {results} devices failed or timed out")),
        false => Ok(()),
    }
}

fn jobs_in(rollout: &Rollout, states: &[&str]) -> u64 {
    states.iter().filter_map(|state| rollout.jobs.get(*state)).sum()
}

fn things(ThingsArgs { rollout, state }: &ThingsArgs, config: &Config) -> Result<(), Failure> {
    let (which, only) = (rollout.which(), JobQuery { state: *state });
    let jobs = client::list(config, |page| calls::list_rollout_things(&which, &only, page))?;
    if rollout.output.json {
        say(json!(jobs));
        return Ok(());
    }
    let rows = jobs.into_iter().map(|job| {
        let since = json!(job.since).as_str().unwrap_or_default().to_owned();
        [job.address, job.state, since, job.detail]
    });
    say(table("thing state since detail", rows));
    Ok(())
}

fn described(rollout: &Rollout, domain: &str) -> String {
    let (Rollout { name, rate, .. }, pace) = (rollout, rollout.pace);
    let which = arguments(name, domain);
    let headline = match rollout.state.as_str() {
        "stopped" => {
            format!("{name} is stopped: too many things have failed; `heronry rollout resume {which}` goes on")
        }
        "failed" if rollout.things == 0 => format!("{name} has failed: it has found no device"),
        "failed" => format!("{name} has failed: `heronry rollout things {which}` says why no device has succeeded"),
        _ => format!("{name} is {}", state(rollout)),
    };
    let [timeout, pause] = [pace.timeout, rollout.retry_after].map(|it| duration_text(Duration::from_secs(it.into())));
    let mut lines = vec![
        headline,
        format!("target: {}", target(rollout)),
        format!("things: {}", counts(rollout)),
        format!("rate: {rate} a minute; each thing has {timeout}"),
        format!(
            "stops: at {} % failures among {} or more",
            pace.stop_at_percent,
            counted(pace.stop_after, "result")
        ),
        match (&rollout.command, &rollout.desired) {
            (Some(command), _) => format!("command: {} {}", command.topic, command.payload),
            (_, Some(desired)) => format!("desired: {}", json!(desired)),
            _ => format!("document: {}", json!(rollout.document)),
        },
    ];
    lines.extend((!rollout.success.is_empty()).then(|| format!("success: {}", rollout.success.join(" "))));
    lines.extend((rollout.retries > 0).then(|| format!("retries: {}, each after {pause}", rollout.retries)));
    if jobs_in(rollout, &["skipped"]) > 0 {
        lines.push(format!(
            "skipped: their versions cannot be compared; `heronry rollout things {which} --state skipped` lists them"
        ));
    }
    if jobs_in(rollout, &["cancelled"]) > 0 && rollout.state != "cancelled" {
        lines.push(format!(
            "cancelled: `heronry rollout things {which} --state cancelled` says why, such as an unknown version"
        ));
    }
    Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n")
}

/// The words that name a rollout in a command.
fn arguments(name: &str, domain: &str) -> String {
    match domain {
        "" => quoted(name),
        domain => format!("{} --domain {}", quoted(name), quoted(domain)),
    }
}

fn state(rollout: &Rollout) -> String {
    format!("{}{}", rollout.state, if rollout.open { " (open)" } else { "" })
}

fn target(rollout: &Rollout) -> String {
    match rollout.target.is_empty() {
        true if rollout.takes_accounts => "every account".to_owned(),
        true => "every thing".to_owned(),
        false => rollout.target.join(" "),
    }
}

/// Such as `3 queued (2 asleep or busy), 5 succeeded`.
fn counts(rollout: &Rollout) -> String {
    let count = |state: &str| match *rollout.jobs.get(state).filter(|count| **count > 0)? {
        count if state == "queued" && rollout.asleep > 0 => {
            Some(format!("{count} queued ({} asleep or busy)", rollout.asleep))
        }
        count => Some(format!("{count} {state}")),
    };
    let mut counts = Vec::from_iter(DeviceState::NAMES.into_iter().filter_map(count));
    counts.extend((rollout.retrying > 0).then(|| format!("{} of them to be retried", rollout.retrying)));
    counts.extend(rollout.searching.then(|| "still searching".to_owned()));
    match counts.is_empty() {
        true => "none".to_owned(),
        false => counts.join(", "),
    }
}

fn percentage(text: &str) -> Result<u32, String> {
    let number = text.trim_end_matches(['%', ' ']).parse();
    number.map_err(|_| "write a whole percentage, such as 10".to_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_condition_that_picks_no_particular_accounts_is_recognized() {
        for broad in [
            "name=*",
            "name!=anna",
            "account=*",
            "account=*@example.org",
            "client=*",
            "state=online",
            "offline_for<1d",
        ] {
            assert!(super::admits_anyone(broad), "{broad}");
        }
        for narrow in [
            "name=hp-*",
            "name=q*",
            "account=anna@example.org",
            "MODEL=*",
            "role=pump",
            "reported.version<2",
            "name",
        ] {
            assert!(!super::admits_anyone(narrow), "{narrow}");
        }
    }

    #[test]
    fn a_rollout_succeeds_only_below_the_share_of_failures_that_stops_it() {
        for (succeeded, failed, percent, is_success) in [
            (0, 0, 10, false),
            (1, 0, 1, true),
            (1, 8, 10, false),
            (9, 1, 10, false),
            (10, 1, 10, true),
            (1, 8, 100, true),
        ] {
            let verdict = super::judge(succeeded, failed, percent);
            assert_eq!(verdict.is_ok(), is_success, "{succeeded}, {failed}, {percent} %");
        }
    }
}
