//! `heronry stream read|tail`.

use std::{
    io::{self, Write as _},
    thread::sleep,
    time::Duration,
};

use clap::Args;
use heronry_broker::link::streams::Record;
use heronry_node_admin::{
    Encoding, StreamRecord,
    streams::{Reading, Selection},
};
use heronry_node_config::Config;
use heronry_proto::admin::{StreamJson, StreamReadReply};
use prost::Message as _;
use serde_json::json;

use crate::{
    Failure,
    client::{self, Client, Interruption},
    failure, note,
    operate::time,
    printable,
};

/// The pause before a broker that has gone is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct ReadArgs {
    /// The stream's name
    stream: String,
    #[command(flatten)]
    selection: Selection,
    /// End after so many records
    #[arg(long, short = 'n', visible_alias = "count", value_name = "NUMBER")]
    limit: Option<u64>,
    /// Print a JSON object a line, as the API has a record
    #[arg(long)]
    json: bool,
    /// Print payloads as they were published, whatever the format of their topic
    #[arg(long)]
    raw: bool,
}

/// A reading that is under way: what remains of it, in case that it has to be asked for again.
struct Printer {
    rest: Reading,
    is_json: bool,
    is_raw: bool,
    has_begun: bool,
    is_connected: bool,
}

pub(super) fn run(args: ReadArgs, follows: bool, config: &Config) -> Result<(), Failure> {
    let mut printer = Printer {
        rest: Reading {
            stream: args.stream,
            selection: args.selection,
            limit: args.limit,
            follows,
        },
        is_json: args.json,
        is_raw: args.raw,
        has_begun: false,
        is_connected: false,
    };
    let ended = loop {
        match client::ask_within(config, None, async |admin| printer.print_all(admin).await) {
            // A connection that breaks has no code of its own.
            Err(Failure {
                code: failure::UNREACHABLE | 1,
                ..
            }) if follows && printer.has_begun => {
                if std::mem::take(&mut printer.is_connected) {
                    note("the broker does not answer: this goes on when it is back, and skips nothing");
                }
                sleep(AGAIN_AFTER);
            }
            ended => break ended,
        }
    };
    if let Some(position) = printer.rest.selection.from.filter(|_| printer.has_begun) {
        note(format_args!("go on with --from {position}"));
    }
    ended
}

impl Printer {
    async fn print_all(&mut self, admin: &mut Client) -> Result<(), Interruption> {
        let json = json!(self.rest).to_string();
        let mut replies = admin.stream_read(StreamJson { json }).await?.into_inner();
        while let Some(reply) = replies.message().await? {
            if self.rest.follows && !self.has_begun {
                note(format_args!("following {}; Ctrl-C ends it", self.rest.stream));
            }
            (self.has_begun, self.is_connected) = (true, true);
            match self.print(&reply) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(error) => return Err(Failure::usage(format!("the records cannot be written: {error}")).into()),
            }
            self.rest.limit = self
                .rest
                .limit
                .map(|limit| limit.saturating_sub(reply.records.len() as u64));
            (self.rest.selection.from, self.rest.selection.last) = (Some(reply.position), None);
        }
        Ok(())
    }

    /// Writes all records of a reply at once.
    fn print(&self, reply: &StreamReadReply) -> io::Result<()> {
        let mut lines = Vec::new();
        let mut decoded = reply.decoded.iter().filter(|_| !self.is_raw).cloned();
        for record in &reply.records {
            let record = StreamRecord::new(Record::decode(record.clone())?, decoded.next().unwrap_or_default());
            match self.is_json {
                true => serde_json::to_writer(&mut lines, &record)?,
                false => lines.extend(line(&record).into_bytes()),
            }
            lines.push(b'\n');
        }
        let mut out = io::stdout().lock();
        out.write_all(&lines).and_then(|()| out.flush())
    }
}

fn line(record: &StreamRecord) -> String {
    let StreamRecord {
        topic,
        publisher,
        payload,
        ..
    } = record;
    let at = humantime::format_rfc3339_micros(time(record.time.0));
    let (mark, payload) = match (&record.decoded, &record.encoding) {
        (Some(json), _) => ("", json),
        (None, Encoding::Text) => ("", payload),
        (None, Encoding::Base64) => ("base64:", payload),
    };
    let invalid = record
        .invalid
        .as_ref()
        .map_or_else(String::new, |reason| format!("[invalid: {reason}]  "));
    let cause = record.dead_letter.as_ref();
    let cause = cause.map_or_else(String::new, |dead| format!("[{}: {}]  ", dead.consumer, dead.reason));
    printable(&format!("{at}  {publisher}  {topic}  {cause}{invalid}{mark}{payload}"))
}
