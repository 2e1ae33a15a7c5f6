//! `heronry session list|show|end`, `heronry send`, `heronry messages`, `heronry log`, `heronry stop`: what operators do with a running broker besides its accounts.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use heronry_proto::admin::{
    LogFilterRequest, SendMessageRequest, Session, SessionEndRequest, SessionListRequest, StopRequest,
    UserMessagesRequest,
};
use heronry_xmpp::jid::Jid;
use serde_json::{Value, json};

use super::{Failure, client, failure, say};
use crate::config::Config;

#[derive(Debug, Subcommand)]
pub(super) enum SessionCommand {
    /// Print sessions, one a line: address, connected or for how long not, cluster node, stanzas that its device has not confirmed
    List(ListArgs),
    /// Print all that is known of a session, or of each session of an account
    Show {
        /// For example juliet@localhost/balcony or juliet@localhost
        jid: String,
        /// Print JSON, as `list` does
        #[arg(long)]
        json: bool,
    },
    /// End sessions; their devices may log in again
    End {
        /// Sessions or accounts, for example juliet@localhost/balcony or juliet@localhost
        #[arg(required = true, value_name = "JID")]
        jids: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only those of this account; without it, all of the cluster
    jid: Option<String>,
    /// Print a JSON array of objects: jid, node, since (UTC), detached_since (UTC, null: connected), resumable, priority (null: not available), unconfirmed, queued_bytes
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct MessagesArgs {
    /// The account, for example juliet@localhost
    jid: String,
    /// Drop them: nobody gets them any more
    #[arg(long)]
    drop: bool,
    /// Print a JSON object: messages, bytes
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
}

#[derive(Debug, Args)]
pub(super) struct LogArgs {
    /// A level, or levels by module as in `log.filter`: debug, or warn,heronry_node=debug. Without it the filter is printed
    filter: Option<String>,
}

pub(super) fn session(command: SessionCommand, config: &Config) -> Result<(), Failure> {
    match command {
        SessionCommand::List(args) => list(args, config),
        SessionCommand::Show { jid, json } => show(&jid, json, config),
        SessionCommand::End { jids } => jids.into_iter().try_for_each(|jid| {
            let request = SessionEndRequest { jid: jid.clone() };
            let ended = client::ask(config, async |admin| admin.session_end(request).await)?;
            say(format_args!("{jid}: {} ended", ended.into_inner().sessions));
            Ok(())
        }),
    }
}

fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let mut all = Vec::new();
    each_session(args.jid.unwrap_or_default(), config, |session| match args.json {
        true => all.push(Value::from_iter(fields(&session))),
        false => say(line(&session)),
    })?;
    if args.json {
        say(Value::Array(all));
    }
    Ok(())
}

fn show(jid: &str, json: bool, config: &Config) -> Result<(), Failure> {
    let jid = Jid::parse(jid).map_err(|_| Failure::new(failure::REFUSED, format!("{jid:?} is not an address")))?;
    let mut found = Vec::new();
    each_session(jid.bare_str().to_owned(), config, |session| {
        found.extend((jid.is_bare() || session.jid == jid.as_str()).then(|| fields(&session)));
    })?;
    if found.is_empty() {
        return Err(Failure::new(failure::REFUSED, format!("there is no session {jid}")));
    }
    if json {
        say(found.into_iter().map(Value::from_iter).collect::<Value>());
        return Ok(());
    }
    let row = |(name, value): (&str, Value)| match value {
        Value::String(text) => format!("{name:<16}{text}"),
        Value::Null => format!("{name:<16}-"),
        other => format!("{name:<16}{other}"),
    };
    let blocks: Vec<_> = found.into_iter().map(|fields| fields.map(row).join("\n")).collect();
    say(blocks.join("\n\n"));
    Ok(())
}

/// The sessions of an account; of all when that is empty.
fn each_session(jid: String, config: &Config, mut each: impl FnMut(Session)) -> Result<(), Failure> {
    client::ask_for_long(config, async |admin| {
        let mut pages = admin.session_list(SessionListRequest { jid }).await?.into_inner();
        while let Some(page) = pages.message().await? {
            page.sessions.into_iter().for_each(&mut each);
        }
        Ok(())
    })
}

fn fields(session: &Session) -> [(&'static str, Value); 8] {
    let utc = |micros| humantime::format_rfc3339_seconds(time(micros)).to_string();
    let since = (session.bound_at > 0).then(|| utc(u64::from(session.bound_at) * 1_000_000));
    [
        ("jid", json!(session.jid)),
        ("node", json!(format!("{:016x}", session.node_id))),
        ("since", json!(since)),
        ("detached_since", json!(session.detached_since.map(utc))),
        ("resumable", json!(session.resumable)),
        ("priority", json!(session.priority)),
        ("unconfirmed", json!(session.unconfirmed)),
        ("queued_bytes", json!(session.queued_bytes)),
    ]
}

/// The time of microseconds since the Unix epoch.
pub(super) fn time(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros)
}

fn line(session: &Session) -> String {
    let state = match session.detached_since {
        None => "connected".to_owned(),
        Some(at) => {
            let gone = SystemTime::now().duration_since(time(at)).unwrap_or_default();
            let gone = humantime::format_duration(Duration::from_secs(gone.as_secs()));
            format!("without a connection for {gone}")
        }
    };
    let node = format!("{:016x}", session.node_id);
    format!(
        "{}  {state}  node {node}  {} unconfirmed",
        session.jid, session.unconfirmed
    )
}

pub(super) fn messages(args: MessagesArgs, config: &Config) -> Result<(), Failure> {
    let MessagesArgs { jid, drop, json } = args;
    let (mut messages, mut bytes) = (0, 0);
    loop {
        let request = UserMessagesRequest { jid: jid.clone(), drop };
        let reply = client::ask(config, async |admin| admin.user_messages(request).await)?.into_inner();
        messages += reply.messages;
        bytes += reply.bytes;
        // Many are dropped in several steps.
        if !drop || reply.messages == 0 {
            break;
        }
    }
    if json {
        say(json!({ "messages": messages, "bytes": bytes }));
    } else {
        let what = if drop { "dropped" } else { "stored" };
        say(format_args!("{jid}: {messages} messages {what}, {bytes} bytes"));
    }
    Ok(())
}

pub(super) fn send(SendArgs { jid, text }: SendArgs, config: &Config) -> Result<(), Failure> {
    let request = SendMessageRequest { to: jid.clone(), text };
    let reply = client::ask(config, async |admin| admin.send_message(request).await)?;
    say(format_args!("message {} sent to {jid}", reply.into_inner().id));
    Ok(())
}

pub(super) fn log(args: LogArgs, config: &Config) -> Result<(), Failure> {
    let request = LogFilterRequest { filter: args.filter };
    let reply = client::ask(config, async |admin| admin.log_filter(request).await)?;
    say(reply.into_inner().filter);
    Ok(())
}

pub(super) fn stop(config: &Config) -> Result<(), Failure> {
    client::ask(config, async |admin| admin.stop(StopRequest {}).await)?;
    say("the broker stops");
    Ok(())
}
