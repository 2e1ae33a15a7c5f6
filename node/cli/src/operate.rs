//! `heronry session list|show|end`, `heronry send`, `heronry messages`, `heronry log`, `heronry stop`: what operators
//! do with a running broker besides its accounts.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use heronry_node_admin::{
    calls,
    sessions::{Ending, Listing, NewMessage, Session, SessionDetails},
    stored_messages::{AccountName, StoredMessages},
};
use heronry_node_config::{Config, duration_text};
use heronry_proto::admin::{LogFilterRequest, StopRequest};
use heronry_xmpp::jid::BareJid;
use serde_json::{Value, json};

use super::{
    Failure,
    client::{self, Client},
    domain::check_filter,
    note,
    output::{Form, Preview, counted},
    printable, say,
};

#[derive(Debug, Subcommand)]
pub(super) enum SessionCommand {
    /// Print sessions, one a line: address, connected or for how long not, cluster node, stanzas that its device has not confirmed
    List(ListArgs),
    /// Print all that is known of a session, or of each session of an account: protocol, address, queue and losses; for
    /// MQTT filters and will
    Show {
        /// For example juliet@localhost/balcony or juliet@localhost
        jid: String,
        /// Print JSON, as `list` does, with address, transport, queued_messages, expiry, filters, will, lost and
        /// lost_by_account
        #[arg(long)]
        json: bool,
    },
    /// End sessions, those of MQTT with their subscriptions and queues; their devices may log in again
    End {
        /// Sessions or accounts, for example juliet@localhost/balcony or juliet@localhost
        #[arg(required = true, value_name = "JID")]
        jids: Vec<String>,
        #[command(flatten)]
        preview: Preview,
    },
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only those of this account; without it, all of the cluster
    jid: Option<String>,
    /// Only those of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Print a JSON array of objects: jid, node, since (UTC), detached_since (UTC, null: connected), resumable,
    /// priority (null: not available), unconfirmed, queued_bytes, protocol
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct MessagesArgs {
    /// The account, for example juliet@localhost
    jid: String,
    /// Drop the stored ones: nobody gets them any more. `heronry session end` drops the queue of an MQTT session
    #[arg(long)]
    drop: bool,
    /// Print a JSON object: messages, bytes, queued (in MQTT sessions), lost (by cause)
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct SendArgs {
    /// An account or one of its sessions; the message comes from its domain
    jid: String,
    /// The body
    #[arg(allow_negative_numbers = true)]
    text: String,
    #[command(flatten)]
    form: Form,
}

#[derive(Debug, Args)]
pub(super) struct LogArgs {
    /// A level, or levels by module as in `log.filter`: debug, or warn,heronry_node=debug. Without it the filter is printed
    filter: Option<String>,
    #[command(flatten)]
    form: Form,
}

pub(super) fn session(command: SessionCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        SessionCommand::List(args) => list(args, config),
        SessionCommand::Show { jid, json } => show(&jid, json, config),
        SessionCommand::End { jids, preview } if preview.dry_run => jids.iter().try_for_each(|jid| {
            for session in sessions_at(jid, config)? {
                form.would(format_args!("end the session {}", session.jid));
            }
            Ok(())
        }),
        SessionCommand::End { jids, .. } => jids.into_iter().try_for_each(|jid| {
            let request = Ending { jid: jid.clone() };
            let ended = client::operate_for_long(config, calls::end_sessions(&request))?.ended;
            form.print(
                json!({ "jid": jid, "ended": ended }),
                format_args!("{jid}: {ended} ended"),
            );
            Ok(())
        }),
    }
}

fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let prepared = |name: &str| BareJid::new(None, name).map_err(|_| Failure::usage(format!("{name:?} is no domain")));
    let domain = args.domain.as_deref().map(prepared).transpose()?;
    check_filter(args.domain.as_deref().unwrap_or_default(), config)?;
    let is_wanted = |session: &Session| {
        let account = session.jid.split('/').next().unwrap_or_default();
        domain
            .as_ref()
            .is_none_or(|it| account.rsplit('@').next() == Some(it.as_str()))
    };
    let mut all = Vec::new();
    each_session(args.jid.unwrap_or_default(), false, config, |session| match args.json {
        _ if !is_wanted(&session) => {}
        true => all.push(Value::from_iter(fields(&session))),
        false => say(line(&session)),
    })?;
    if args.json {
        say(Value::Array(all));
    }
    Ok(())
}

/// The sessions at an address with their details; a refusal if there is none.
fn sessions_at(jid: &str, config: &Config) -> Result<Vec<Session>, Failure> {
    if jid.is_empty() {
        return Err(Failure::refused("\"\" is not an address"));
    }
    let mut found = Vec::new();
    each_session(jid.to_owned(), true, config, |session| found.push(session))?;
    if found.is_empty() {
        return Err(Failure::refused(format!("there is no session {jid}")));
    }
    Ok(found)
}

fn show(jid: &str, json: bool, config: &Config) -> Result<(), Failure> {
    let found = Vec::from_iter(sessions_at(jid, config)?.iter().map(|session| {
        let details = session.details.iter().flat_map(details);
        Vec::from_iter(fields(session).into_iter().chain(details))
    }));
    if json {
        say(found.into_iter().map(Value::from_iter).collect::<Value>());
        return Ok(());
    }
    let row = |(name, value): (&str, Value)| format!("{name:<16}{}", in_lines(&value).join(&format!("\n{:16}", "")));
    let block = |fields: Vec<_>| fields.into_iter().map(row).collect::<Vec<_>>().join("\n");
    say(found.into_iter().map(block).collect::<Vec<_>>().join("\n\n"));
    Ok(())
}

/// A value for people: a line for each entry of a list, `name=value` for each member of an object.
pub(super) fn in_lines(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![printable(text)],
        Value::Array(entries) if !entries.is_empty() => entries.iter().flat_map(in_lines).collect(),
        Value::Object(members) if !members.is_empty() => {
            let member = |(name, value)| format!("{name}={}", in_lines(value).concat());
            vec![members.iter().map(member).collect::<Vec<_>>().join(" ")]
        }
        Value::Null | Value::Array(_) | Value::Object(_) => vec!["-".to_owned()],
        other => vec![other.to_string()],
    }
}

/// The sessions at an address; all when that is empty.
fn each_session(jid: String, details: bool, config: &Config, each: impl FnMut(Session)) -> Result<(), Failure> {
    let jid = Some(jid).filter(|jid| !jid.is_empty());
    let listing = Listing { jid, details };
    client::each(config, |paging| calls::list_sessions(&listing, paging), each)
}

fn fields(session: &Session) -> [(&'static str, Value); 9] {
    [
        ("jid", json!(session.jid)),
        ("node", json!(session.node)),
        ("since", json!(session.since)),
        ("detached_since", json!(session.detached_since.map(|at| utc(at.0)))),
        ("resumable", json!(session.resumable)),
        ("priority", json!(session.priority)),
        ("unconfirmed", json!(session.unconfirmed)),
        ("queued_bytes", json!(session.queued_bytes)),
        ("protocol", json!(session.protocol)),
    ]
}

fn details(details: &SessionDetails) -> [(&'static str, Value); 8] {
    let will = details.will.as_ref().map(|will| {
        json!({ "topic": will.topic, "qos": will.qos, "retain": will.retain, "bytes": will.bytes, "delay": will.delay_seconds })
    });
    [
        ("address", json!(details.address)),
        ("transport", json!(details.transport)),
        ("queued_messages", json!(details.queued_messages)),
        ("expiry", json!(details.expiry_seconds)),
        ("filters", json!(details.filters)),
        ("will", json!(will)),
        ("lost", json!(details.lost)),
        ("lost_by_account", json!(details.lost_by_account)),
    ]
}

/// The time of microseconds since the Unix epoch.
pub(super) fn time(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros)
}

/// The date and time in UTC of microseconds since the Unix epoch, to the second.
pub(super) fn utc(micros: u64) -> String {
    humantime::format_rfc3339_seconds(time(micros)).to_string()
}

fn line(session: &Session) -> String {
    let state = match session.detached_since {
        None => "connected".to_owned(),
        Some(at) => {
            let gone = SystemTime::now().duration_since(time(at.0)).unwrap_or_default();
            let gone = duration_text(Duration::from_secs(gone.as_secs()));
            format!("without a connection for {gone}")
        }
    };
    let node = &session.node.0;
    format!(
        "{}  {state}  node {node}  {} unconfirmed",
        session.jid, session.unconfirmed
    )
}

pub(super) fn messages(args: MessagesArgs, config: &Config) -> Result<(), Failure> {
    let MessagesArgs { jid, drop, json } = args;
    let named = AccountName { account: jid.clone() };
    let StoredMessages { messages, bytes, lost } = match drop {
        true => client::operate_for_long(config, calls::drop_messages(&named))?,
        false => client::operate(config, calls::count_messages(&named))?,
    };
    let mut queued = 0;
    each_session(jid.clone(), true, config, |session| {
        let in_session = session.details.and_then(|details| details.queued_messages);
        queued += in_session.unwrap_or_default();
    })?;
    if json {
        say(json!({ "messages": messages, "bytes": bytes, "queued": queued, "lost": lost }));
        return Ok(());
    }
    let what = if drop { "dropped" } else { "stored" };
    say(format_args!(
        "{jid}: {} {what}, {}",
        counted(messages, "message"),
        counted(bytes, "byte")
    ));
    if queued > 0 {
        say(format_args!(
            "{jid}: {} queued in MQTT sessions, which `heronry session end` drops",
            counted(queued, "message")
        ));
    }
    if !lost.is_empty() {
        note(format_args!(
            "{jid} has lost messages: {}",
            in_lines(&json!(lost)).concat()
        ));
    }
    Ok(())
}

pub(super) fn send(SendArgs { jid, text, form }: SendArgs, config: &Config) -> Result<(), Failure> {
    let request = NewMessage { to: jid.clone(), text };
    let reply = client::operate(config, calls::send_message(&request))?;
    form.print(
        json!({ "id": reply.id, "to": jid }),
        format_args!("message {} sent to {jid}", reply.id),
    );
    Ok(())
}

pub(super) fn log(args: LogArgs, config: &Config) -> Result<(), Failure> {
    let request = LogFilterRequest { filter: args.filter };
    let reply = client::call(config, Client::log_filter, request)?;
    args.form.print(json!({ "filter": reply.filter }), &reply.filter);
    Ok(())
}

pub(super) fn stop(config: &Config) -> Result<(), Failure> {
    client::call(config, Client::stop, StopRequest {})?;
    say("the broker stops");
    Ok(())
}
