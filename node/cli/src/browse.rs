//! `heronry topic watch` and `heronry room`.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use clap::{Args, Subcommand};
use futures::TryStreamExt as _;
use heronry_node_config::Config;
use heronry_proto::browse::{Occupant, Publish, Room, RoomRequest, SearchRequest, WatchRequest};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Failure,
    client::{self, Client},
    cluster::table,
    note,
    operate::time,
    output::{Form, Preview, counted},
    printable,
    pubsub::Service,
    say, write_line,
};

#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    /// A topic, or an MQTT filter such as 'plant/#'
    filter: String,
    #[command(flatten)]
    service: Service,
    /// End after this time, for example 30s
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
    duration: Option<Duration>,
    /// End after so many messages
    #[arg(long, short = 'n')]
    count: Option<usize>,
    /// Print a JSON object a line: at (UTC), topic, payload, encoding, bytes, qos, retain, publisher
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct SearchArgs {
    /// Only those with this in their address, name or tags, in any case
    #[arg(default_value = "", hide_default_value = true)]
    pub(super) text: String,
    /// Only those of this domain
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(super) domain: String,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum RoomCommand {
    /// Print all rooms, whether they are public or not
    List(SearchArgs),
    /// Print a room and its occupants
    Show {
        #[command(flatten)]
        room: RoomName,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Remove a room with its archive; its occupants are told
    #[command(alias = "destroy")]
    Remove {
        #[command(flatten)]
        room: RoomName,
        /// What the occupants are told
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        #[command(flatten)]
        preview: Preview,
    },
}

#[derive(Debug, Args)]
pub(super) struct RoomName {
    /// For example hall@conference.example.org, or hall
    room: String,
    /// The domain of a room that is named without its service [default: the first]
    #[arg(long)]
    domain: Option<String>,
}

pub(super) fn watch(args: &WatchArgs, config: &Config) -> Result<(), Failure> {
    let request = WatchRequest {
        service: args.service.address(config),
        filter: args.filter.clone(),
    };
    client::ask_for_long(config, async |admin| {
        let mut replies = admin.pubsub_watch(request).await?.into_inner();
        note(format!("watching {}; Ctrl-C ends it", printable(&args.filter)));
        let (began, mut wanted, mut interrupted) = (Instant::now(), args.count.unwrap_or(usize::MAX), Vec::new());
        while let Some(reply) = replies.message().await? {
            let mut shown = reply.publishes.iter().take(wanted);
            let written = shown.try_for_each(|publish| write_line(publish_line(publish, args.json)));
            wanted = wanted.saturating_sub(reply.publishes.len());
            if reply.skipped > 0 {
                note(format!(
                    "{} came too fast to be shown",
                    counted(reply.skipped, "message")
                ));
            }
            let shards = reply.interrupted_shards;
            if shards != interrupted && !shards.is_empty() {
                note(format!("messages of the shards {shards:?} may be missing"));
            }
            interrupted = shards;
            if written.is_err() || wanted == 0 || args.duration.is_some_and(|duration| began.elapsed() >= duration) {
                break;
            }
        }
        Ok(())
    })
}

pub(super) fn room(command: RoomCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        RoomCommand::List(args) => {
            let mut rooms: Vec<Room> = client::ask_for_long(config, async |admin| {
                let pages = admin.room_list(args.request()).await?.into_inner();
                pages.map_ok(|page| page.rooms).try_concat().await
            })?;
            rooms.sort_by(|one, other| one.address.cmp(&other.address));
            match args.json {
                true => say(rooms.iter().map(room_json).collect::<Value>()),
                false => say(room_table(&rooms)),
            }
        }
        RoomCommand::Show { room, json } => show_room(room.address(config)?, json, config)?,
        RoomCommand::Remove { room, reason, preview } => {
            let room = room.address(config)?;
            let request = RoomRequest {
                address: room.clone(),
                reason,
            };
            if preview.dry_run {
                let Room { address, occupants, .. } = client::call(config, Client::room_show, request)?;
                let occupants = counted(occupants, "occupant");
                form.would(format_args!(
                    "remove the room {address} with its archive and {occupants}"
                ));
            } else {
                client::call(config, Client::room_destroy, request)?;
                form.print(json!({ "removed": room }), format_args!("{room} destroyed"));
            }
        }
    }
    Ok(())
}

fn show_room(address: String, json: bool, config: &Config) -> Result<(), Failure> {
    let request = RoomRequest {
        address,
        ..RoomRequest::default()
    };
    let (room, occupants): (Room, Vec<Occupant>) = client::ask(config, async |admin| {
        let room = admin.room_show(request.clone()).await?.into_inner();
        let pages = admin.room_occupants(request).await?.into_inner();
        Ok((room, pages.map_ok(|page| page.occupants).try_concat().await?))
    })?;
    if json {
        let occupant = |it: &Occupant| json!({ "nickname": it.nickname, "address": it.address, "role": it.role, "affiliation": it.affiliation });
        say(json!({ "room": room_json(&room), "occupants": occupants.iter().map(occupant).collect::<Value>() }));
    } else {
        let row = |it: &Occupant| cells([&it.nickname, &it.address, &it.role, &it.affiliation]);
        say(room_table(&[room]) + "\n");
        say(table("nickname address role affiliation", occupants.iter().map(row)));
    }
    Ok(())
}

impl RoomName {
    fn address(self, config: &Config) -> Result<String, Failure> {
        match self.domain {
            None => Ok(self.room),
            Some(_) if self.room.contains('@') => Err(Failure::usage("the address has a domain: leave out --domain")),
            Some(domain) => Ok(format!("{}@{}.{domain}", self.room, config.muc.service)),
        }
    }
}

impl SearchArgs {
    fn request(&self) -> SearchRequest {
        SearchRequest {
            domain: self.domain.clone(),
            text: self.text.clone(),
        }
    }
}

fn publish_line(publish: &Publish, json: bool) -> String {
    let at = humantime::format_rfc3339_micros(time(publish.at)).to_string();
    let Publish { topic, publisher, .. } = publish;
    let (payload, encoding) = match std::str::from_utf8(&publish.payload) {
        Ok(text) => (text.to_owned(), "text"),
        Err(_) => (BASE64.encode(&publish.payload), "base64"),
    };
    if json {
        let (bytes, qos, retain) = (publish.bytes, publish.qos, publish.retain);
        let object = json!({
            "at": at, "topic": topic, "payload": payload, "encoding": encoding, "bytes": bytes, "qos": qos,
            "retain": retain, "publisher": publisher,
        });
        return object.to_string();
    }
    let mark = if encoding == "text" { "" } else { "base64:" };
    let is_cut = publish.bytes > publish.payload.len() as u64;
    let rest = if is_cut { "…" } else { "" };
    printable(&format!("{at}  {publisher}  {topic}  {mark}{payload}{rest}"))
}

fn room_json(room: &Room) -> Value {
    json!({
        "address": room.address, "name": room.name, "subject": room.subject, "occupants": room.occupants,
        "features": room.features,
    })
}

fn room_table(rooms: &[Room]) -> String {
    let row = |room: &Room| {
        let (occupants, features) = (room.occupants.to_string(), room.features.join(","));
        cells([&room.address, &occupants, &room.name, &features, &room.subject])
    };
    table("room occupants name features subject", rooms.iter().map(row))
}

fn cells<const N: usize>(texts: [&str; N]) -> Vec<String> {
    texts.map(printable).into()
}
