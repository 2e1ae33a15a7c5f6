//! Commands for devices in the Admin service (`docs/things/commands.md`). The shard of a device's account has them.

use std::time::Duration;

pub use heronry_broker::things::command_json::{Command, Encoding, NewCommand};
use heronry_broker::{
    browse::{Browse, Browsed, Search},
    commands::{Request, What},
    things::{check_order, command_json::check_state},
};
use heronry_node_control::Target;
use heronry_xmpp::jid::{self, BareJid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::{
    api::{Page, Paging},
    browsing::{Wanted, number},
    errands::{refused, unreadable},
    service::AdminService,
    stanzas::random,
};

/// Seconds that one request waits for a command to end.
pub const WAIT_SECONDS_MAX: u32 = 60;

/// The command that is meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct CommandName {
    /// The device's account.
    #[schemars(example = &"lamp@example.org")]
    pub device: String,
    /// The command's id.
    #[schemars(example = &"1")]
    pub id: String,
}

/// How long a request waits.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Waiting {
    /// Seconds that it waits for the command to end.
    #[schemars(range(max = WAIT_SECONDS_MAX))]
    pub wait: u32,
}

/// Which commands are listed.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CommandQuery {
    /// Only those of this account.
    pub device: String,
    /// Without a device: only those of this domain.
    pub domain: String,
    /// Only those in this state.
    pub state: String,
}

/// The devices whose paused commands are meant.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PausedCommands {
    /// The account of one. Without it: all.
    pub device: String,
    /// Only those of this domain.
    pub domain: String,
}

/// Commands that are paused no longer.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Resumed {
    /// The number of their devices.
    pub devices: u64,
}

impl AdminService {
    /// Makes a command, or finds the one that has its key.
    pub(crate) async fn send_command(&self, new: NewCommand) -> Result<Command, Status> {
        let (until, device) = (deadline(new.wait)?, self.known_account(&new.device).await?);
        let mut order = new.to_order().map_err(refused)?;
        if let Some(account) = &new.account {
            let account = self.listed_account(account).await?;
            (order.account, order.identity) = (account.jid.to_string(), Some(Box::new(account.identity)));
        }
        if order.key.is_empty() {
            // A new leader may be asked again.
            order.key = format!("{:016x}", random()?);
        }
        order.by.clone_from(&self.caller().name);
        check_order(&order, &self.config().limits.things).map_err(refused)?;
        self.audit_in(
            device.domain(),
            "send-command",
            format!("{device} {}", order.topic).trim_end(),
        );
        let command = self.command(&device, What::Send(Box::new(order))).await?;
        Ok(self.await_command(&device, command, until).await)
    }

    /// One command, as soon as it has ended or the wait is over.
    pub(crate) async fn show_command(&self, which: CommandName, waiting: Waiting) -> Result<Command, Status> {
        let (until, device) = (deadline(waiting.wait)?, self.known_account(&which.device).await?);
        let command = self.command(&device, What::Show(which.id)).await?;
        Ok(self.await_command(&device, command, until).await)
    }

    /// Takes a command back.
    pub(crate) async fn cancel_command(&self, which: CommandName) -> Result<Command, Status> {
        let device = self.known_account(&which.device).await?;
        self.audit_in(device.domain(), "cancel-command", &format!("{device} {}", which.id));
        self.command(&device, What::Cancel(which.id)).await
    }

    /// Ends the pause that a restore has begun.
    pub(crate) async fn resume_commands(&self, which: PausedCommands) -> Result<Resumed, Status> {
        let devices = if which.device.is_empty() {
            let domain = self.domain_or_all(&which.domain)?;
            self.audit_in(domain.as_deref().unwrap_or_default(), "resume-commands", "*");
            self.for_all_lines(domain, What::Resume).await?
        } else {
            let device = self.listed_account(&which.device).await?.jid;
            self.audit_in(device.domain(), "resume-commands", device.as_str());
            self.ask_about_commands(&device, What::Resume(Search::default()))
                .await?
                .outcomes
                .len() as u64
        };
        Ok(Resumed { devices })
    }

    /// Pauses or resumes the commands of a domain, or of all. Returns the number of devices whose commands have changed.
    pub(crate) async fn for_all_lines(&self, domain: Option<String>, what: fn(Search) -> What) -> Result<u64, Status> {
        let mut devices = 0;
        for shard in heronry_node_control::ShardOfMap::all(&self.shard_map()?) {
            let mut next = Some(Default::default());
            while let Some(from) = next {
                let what = Some(what(Search {
                    domain: domain.clone(),
                    from,
                    ..Search::default()
                }));
                let request = Browse::Commands(Request {
                    device: String::new(),
                    what,
                });
                let found = self
                    .browse_patiently(shard.into(), request)
                    .await?
                    .ok_or_else(unreadable)?;
                (devices, next) = (devices + found.outcomes.len() as u64, found.next);
            }
        }
        Ok(devices)
    }

    /// A page of the commands of one device, or of all.
    pub(crate) async fn list_commands(&self, query: CommandQuery, paging: Paging) -> Result<Page<Command>, Status> {
        check_state(&query.state).map_err(refused)?;
        if query.device.is_empty() {
            let wanted = Wanted {
                domain: query.domain,
                text: query.state,
                ..Wanted::default()
            };
            let request = |search| {
                Browse::Commands(Request {
                    device: String::new(),
                    what: Some(What::All(search)),
                })
            };
            let found = self.search_shards(&wanted, paging.position()?, paging.limit, request, |found| {
                found.commands
            });
            let (commands, next) = found.await?;
            return Ok(Page::new(commands, next).map(Command::from));
        }
        let search = Search {
            text: query.state,
            from: paging.position::<Vec<u8>>()?.unwrap_or_default().into(),
            limit: number(paging.limit),
            ..Search::default()
        };
        let device = self.known_account(&query.device).await?;
        let found = self.ask_about_commands(&device, What::List(search)).await?;
        Ok(Page::new(found.commands, found.next.map(Vec::from)).map(Command::from))
    }

    /// The command exists, so its last known state is the answer also when its shard cannot be asked any more.
    async fn await_command(&self, device: &BareJid, mut command: Command, until: Instant) -> Command {
        let id = command.id.clone();
        while command.ended.is_none() && Instant::now() < until {
            let later = match timeout_at(until, self.command(device, What::Await(id.clone()))).await {
                Ok(later) => later,
                Err(_) => self.command(device, What::Show(id.clone())).await,
            };
            let Ok(later) = later else { break };
            command = later;
        }
        command
    }

    async fn command(&self, device: &BareJid, what: What) -> Result<Command, Status> {
        let mut found = self.ask_about_commands(device, what).await?;
        found.commands.pop().map(Command::from).ok_or_else(unreadable)
    }

    pub(crate) async fn ask_about_commands(&self, device: &BareJid, what: What) -> Result<Browsed, Status> {
        let unknown = match &what {
            What::Show(id) | What::Await(id) | What::Cancel(id) => format!("{device} has no command {id:?}"),
            _ => format!("there is no account {device}"),
        };
        let request = Browse::Commands(Request {
            device: device.to_string(),
            what: Some(what),
        });
        let found = self.browse_patiently(Target::Slot(jid::slot(device.as_str())), request);
        found.await?.ok_or_else(|| Status::not_found(unknown))
    }
}

fn deadline(wait_seconds: u32) -> Result<Instant, Status> {
    match wait_seconds <= WAIT_SECONDS_MAX {
        true => Ok(Instant::now() + Duration::from_secs(wait_seconds.into())),
        false => Err(Status::invalid_argument(format!(
            "`wait` is a number of seconds from 0 to {WAIT_SECONDS_MAX}"
        ))),
    }
}
