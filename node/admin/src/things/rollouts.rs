//! Rollouts in the Admin service (`docs/things/rollouts.md`). The shard of a domain's things service has them.

use std::collections::BTreeMap;

use bytes::Bytes;
use heronry_broker::{
    browse::{Browse, Browsed},
    devices::conditions::{Conditions, Field},
    rollouts::{self as shard, DevicePage, DeviceState, Persistence, Plan, Request, State, What},
    things::check_rollout,
};
use heronry_node_control::Target;
use heronry_xmpp::{
    jid,
    xml::{Element, Limits},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tonic::Status;

use super::owning::{orders_versions, search};
pub use super::rollout_jobs::{RolloutCommand, TasmotaUpdate};
use crate::{
    Role,
    api::{Page, Paging, Time},
    errands::{refused, service_of, unreadable},
    service::AdminService,
};

/// Seconds between a failure and its retry, unless a rollout has its own.
const RETRY_AFTER: u32 = 600;

/// The domain whose rollouts are meant.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OfDomain {
    /// Without it: the caller's own domain, or the first.
    pub domain: String,
}

/// A rollout of a domain.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutName {
    /// The rollout.
    #[schemars(example = &"lamps-2")]
    pub name: String,
    /// Without it: the caller's own domain, or the first.
    #[serde(default)]
    pub domain: String,
}

/// Which things of a rollout are listed.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobQuery {
    /// Only the things in this state.
    pub state: Option<JobState>,
}

/// The device whose jobs are listed.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct JobsOf {
    /// Its account.
    #[schemars(example = &"lamp@example.org")]
    pub device: String,
}

/// A new rollout. It has one of `package`, `document`, `command`, `desired` and `tasmota`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRollout {
    /// Up to 64 letters, digits, `.`, `_` and `-`. Things get it as the id of their job.
    #[schemars(example = &"lamps-2")]
    pub name: String,
    /// Conditions that a device all meets, such as `MODEL=lamp` and `reported.version<v2.1`. An empty list means all.
    pub target: Vec<String>,
    /// The software that things install.
    pub package: Option<Package>,
    /// Any other job, as things get it.
    pub document: Option<Map<String, Value>>,
    /// Its pace.
    #[serde(default)]
    pub pace: Pace,
    /// It only finds its things until it is resumed.
    #[serde(default)]
    pub paused: bool,
    /// A command for each device, also for accounts that are no things.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<RolloutCommand>,
    /// Values that the twin or shadow of each thing desires while it has the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub desired: Option<Map<String, Value>>,
    /// The command and the conditions that update Tasmota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tasmota: Option<TasmotaUpdate>,
    /// Conditions that a device all meets when it has succeeded. Without any, its answer decides, or that it has reported
    /// all that is desired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub success: Vec<String>,
    /// It also takes devices that match later, until it is closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// How often a device gets the job again after a failure or a time-out, up to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retries: Option<u32>,
    /// Seconds before it does. Without it: 600.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u32>,
}

/// A software package.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RolloutPackage")]
pub struct Package {
    /// Such as `lamp-2.0.bin`.
    pub file_name: String,
    /// Where things get it. Without it: the package of this name that an administrator has announced.
    #[serde(default)]
    pub url: String,
    /// What things check it with.
    #[serde(default)]
    pub signature: String,
    /// Its size.
    #[serde(default)]
    pub bytes: u64,
}

/// How fast a rollout proceeds, and when it stops itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "RolloutPace")]
pub struct Pace {
    /// Things a minute at first, up to 30 000.
    pub rate: u32,
    /// The rate doubles with every so many successes.
    pub double_after: Option<u32>,
    /// Where the doubling ends.
    pub rate_max: Option<u32>,
    /// The most things that have the job and have not finished it.
    pub at_once: Option<u32>,
    /// Seconds that a thing has from when it is sent the job.
    pub timeout: u32,
    /// The percentage of failures and time-outs among the results that stops the rollout.
    pub stop_at_percent: u32,
    /// The results that it needs for that judgement.
    pub stop_after: u32,
}

/// A rollout with its progress.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// Its name.
    pub name: String,
    /// `running`, `paused`, `stopped` (by its failures), `finished`, `failed` (no thing has succeeded), `cancelled` or `deleting`.
    pub state: String,
    /// When it was added.
    pub created: Time,
    /// The conditions of its things.
    pub target: Vec<String>,
    /// Whether it searches all accounts, those of people and services included, and not only things.
    #[serde(default)]
    pub takes_accounts: bool,
    /// Whether things are still being found.
    pub searching: bool,
    /// Its pace.
    pub pace: Pace,
    /// Things a minute, as far as the rate has grown.
    pub rate: u32,
    /// The things that it has found.
    pub things: u64,
    /// How many of them are in each state.
    pub jobs: BTreeMap<String, u64>,
    /// The queued things that were asleep or had another job at their turn, and have not asked for another.
    pub asleep: u64,
    /// What things get; null in a list.
    pub document: Option<Map<String, Value>>,
    /// The command that they get; likewise.
    pub command: Option<RolloutCommand>,
    /// The values that their twins desire; likewise.
    pub desired: Option<Map<String, Value>>,
    /// The conditions of a success; empty in a list.
    #[serde(default)]
    pub success: Vec<String>,
    /// Whether it takes devices that match later.
    #[serde(default)]
    pub open: bool,
    /// How often a thing gets the job again after a failure or a time-out.
    #[serde(default)]
    pub retries: u32,
    /// Seconds before it does.
    #[serde(default)]
    pub retry_after: u32,
    /// The things that have failed or timed out, and will be queued again.
    #[serde(default)]
    pub retrying: u64,
}

/// How far a thing is in a rollout.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
#[expect(missing_docs, reason = "comments on variants would change the schema")]
pub enum JobState {
    Queued,
    Sent,
    Running,
    Succeeded,
    Failed,
    TimedOut,
    Cancelled,
    Skipped,
}

/// A thing in a rollout.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RolloutJob")]
pub struct Job {
    /// The thing's account.
    pub address: String,
    /// `queued`, `sent`, `running`, `succeeded`, `failed`, `timed_out`, `cancelled`, or `skipped` if its version cannot be compared.
    pub state: String,
    /// When that, or the detail, has last changed.
    pub since: Time,
    /// What the thing or the broker says about it; may be empty.
    pub detail: String,
    /// The rollout.
    #[serde(default)]
    pub rollout: String,
    /// How often the thing was queued again after a failure or a time-out.
    #[serde(default)]
    pub retries: u32,
}

impl Pace {
    /// Slow enough that a bad job is stopped within its first minutes.
    pub const DEFAULT: Self = Self {
        rate: 60,
        double_after: None,
        rate_max: None,
        at_once: None,
        timeout: 3600,
        stop_at_percent: 10,
        stop_after: 10,
    };
}

impl Default for Pace {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl AdminService {
    /// The rollouts of a domain, in the order of their names.
    pub(crate) async fn list_rollouts(&self, of: OfDomain, paging: Paging) -> Result<Page<Rollout>, Status> {
        let all = RolloutName {
            name: String::new(),
            domain: of.domain,
        };
        let found = self.ask_about_rollout(&all, None, What::List(())).await?;
        Ok(paging.cut(found.rollouts, |it| it.name.clone())?.map(Rollout::from))
    }

    /// Makes a rollout, which begins at once unless it is paused.
    pub(crate) async fn add_rollout(&self, of: OfDomain, new: NewRollout) -> Result<Rollout, Status> {
        let domain = self.domain_for(&of.domain, Role::Reader)?;
        let persistence = Persistence {
            is_open: new.open,
            retries: new.retries.unwrap_or_default(),
            retry_after_seconds: new.retry_after.unwrap_or(RETRY_AFTER),
        };
        let plan = Plan {
            task: new.task(&self.caller().name)?,
            persistence: (persistence.is_open || persistence.retries > 0).then_some(persistence),
            search: self.search_of_tags(&new.target).unwrap_or_default(),
            document: new.document.map(|it| json!(it).to_string()).unwrap_or_default(),
            package: new.package.map(Package::into_shard),
            target: new.target,
            pace: new.pace.into(),
            is_paused: new.paused,
        };
        check_rollout(&new.name, &plan, &self.config().limits.things).map_err(refused)?;
        let (which, what) = (RolloutName { domain, name: new.name }, What::Create(Box::new(plan)));
        only(self.ask_about_rollout(&which, Some("add-rollout"), what).await?).ok_or_else(unreadable)
    }

    /// One rollout with its document.
    pub(crate) async fn show_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        only(self.ask_about_rollout(&which, None, What::Show(())).await?).ok_or_else(unreadable)
    }

    /// Sends no further jobs until it is resumed.
    pub(crate) async fn pause_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        let rollout = self.steer_rollout(&which, "pause-rollout", State::Paused).await?;
        rollout.ok_or_else(unreadable)
    }

    /// Goes on with a rollout that is paused or stopped.
    pub(crate) async fn resume_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        let rollout = self.steer_rollout(&which, "resume-rollout", State::Running).await?;
        rollout.ok_or_else(unreadable)
    }

    /// Sends no further jobs at all.
    pub(crate) async fn cancel_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        let rollout = self.steer_rollout(&which, "cancel-rollout", State::Cancelled).await?;
        rollout.ok_or_else(unreadable)
    }

    /// Queues the things again that have failed, timed out or were skipped.
    pub(crate) async fn retry_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        only(
            self.ask_about_rollout(&which, Some("retry-rollout"), What::Retry(()))
                .await?,
        )
        .ok_or_else(unreadable)
    }

    /// Has an open rollout take no further devices.
    pub(crate) async fn close_rollout(&self, which: RolloutName) -> Result<Rollout, Status> {
        only(
            self.ask_about_rollout(&which, Some("close-rollout"), What::Close(()))
                .await?,
        )
        .ok_or_else(unreadable)
    }

    /// Removes a rollout, and gives it if that takes a while.
    pub(crate) async fn remove_rollout(&self, which: RolloutName) -> Result<Option<Rollout>, Status> {
        self.steer_rollout(&which, "remove-rollout", State::Deleting).await
    }

    /// A page of a rollout's things, in the order of their states and of the times at which they got them.
    pub(crate) async fn list_rollout_things(
        &self,
        which: RolloutName,
        JobQuery { state }: JobQuery,
        paging: Paging,
    ) -> Result<Page<Job>, Status> {
        let from: Vec<u8> = paging.position()?.unwrap_or_default();
        let page = DevicePage {
            state: state.map(|state| DeviceState::ALL[state as usize].into()),
            from: from.into(),
            limit: u32::try_from(paging.limit).unwrap_or(u32::MAX),
        };
        let found = self.ask_about_rollout(&which, None, What::Devices(page)).await?;
        Ok(Page::new(found.rollout_devices, found.next.map(Vec::from)).map(Job::from))
    }

    /// The states of a device, in the order of the names of their rollouts.
    pub(crate) async fn list_device_jobs(&self, of: JobsOf, paging: Paging) -> Result<Page<Job>, Status> {
        let device = self.known_account(&of.device).await?;
        let all = RolloutName {
            name: String::new(),
            domain: device.domain().to_owned(),
        };
        let found = self
            .ask_about_rollout(&all, None, What::Jobs(device.to_string()))
            .await?;
        Ok(paging
            .cut(found.rollout_devices, |it| it.rollout.clone())?
            .map(Job::from))
    }

    /// The `<search/>` that means the same as these conditions, if there is one. Below feature level 23 a rollout needs it.
    fn search_of_tags(&self, target: &[String]) -> Option<Bytes> {
        let are_tags = Conditions::parse_target(target)
            .ok()?
            .fields()
            .all(|field| matches!(field, Field::Tag(_)));
        let differs = |it: &String| it.trim_start().starts_with("tag.") || orders_versions(it);
        if !are_tags || target.iter().any(differs) {
            return None;
        }
        let query = search(target).ok()?.to_element(self.generation()).to_bytes();
        Element::parse(query.clone(), &Limits::default())
            .is_ok()
            .then_some(query)
    }

    async fn steer_rollout(
        &self,
        which: &RolloutName,
        act: &'static str,
        to: State,
    ) -> Result<Option<Rollout>, Status> {
        let found = self.ask_about_rollout(which, Some(act), What::Become(to.into()));
        found.await.map(only)
    }

    /// A request with an `act` is audited.
    async fn ask_about_rollout(
        &self,
        RolloutName { domain, name }: &RolloutName,
        act: Option<&'static str>,
        what: What,
    ) -> Result<Browsed, Status> {
        let domain = self.domain_for(domain, Role::Reader)?;
        let shard = Target::Slot(jid::slot(service_of(&domain)?.as_str()));
        if let Some(act) = act {
            self.audit_in(&domain, act, name);
        }
        let unknown = Status::not_found(format!("{domain} has no rollout {name:?}"));
        // The repeat of a creation would be told that the name is taken.
        let is_repeatable = !matches!(what, What::Create(_));
        let (name, what) = (name.clone(), Some(what));
        let request = Browse::Rollouts(Request { domain, name, what });
        let found = match is_repeatable {
            true => self.browse_patiently(shard, request).await?,
            false => self.browse(shard, request).await?,
        };
        found.ok_or(unknown)
    }
}

impl Package {
    fn into_shard(self) -> shard::Package {
        shard::Package {
            file_name: self.file_name,
            url: self.url,
            signature: self.signature,
            bytes: self.bytes,
        }
    }
}

impl From<Pace> for shard::Pace {
    fn from(pace: Pace) -> Self {
        Self {
            rate: pace.rate,
            double_after: pace.double_after,
            rate_max: pace.rate_max,
            at_once: pace.at_once,
            timeout_seconds: pace.timeout,
            stop_percent: pace.stop_at_percent,
            stop_after: pace.stop_after,
        }
    }
}

impl From<shard::Rollout> for Rollout {
    fn from(mut rollout: shard::Rollout) -> Self {
        let (task, persistence) = (
            rollout.task.take().unwrap_or_default(),
            rollout.persistence.unwrap_or_default(),
        );
        let names = DeviceState::NAMES.into_iter().map(str::to_owned);
        Self {
            state: rollout.state().name().to_owned(),
            name: rollout.name,
            created: Time(rollout.created),
            target: rollout.target,
            takes_accounts: rollout.takes_accounts,
            searching: rollout.is_searching,
            pace: Pace {
                rate: rollout.pace.rate,
                double_after: rollout.pace.double_after,
                rate_max: rollout.pace.rate_max,
                at_once: rollout.pace.at_once,
                timeout: rollout.pace.timeout_seconds,
                stop_at_percent: rollout.pace.stop_percent,
                stop_after: rollout.pace.stop_after,
            },
            rate: rollout.rate,
            things: rollout.counts.iter().sum(),
            jobs: names.zip(rollout.counts).collect(),
            asleep: rollout.asleep,
            document: serde_json::from_str(&rollout.document).ok(),
            command: task.command.map(RolloutCommand::from),
            desired: serde_json::from_str(&task.desired).ok(),
            success: task.success,
            open: persistence.is_open,
            retries: persistence.retries,
            retry_after: persistence.retry_after_seconds,
            retrying: rollout.retrying,
        }
    }
}

impl From<shard::Device> for Job {
    fn from(device: shard::Device) -> Self {
        Self {
            state: device.state().name().to_owned(),
            address: device.address,
            since: Time(device.since),
            detail: device.detail,
            rollout: device.rollout,
            retries: device.retries,
        }
    }
}

fn only(mut found: Browsed) -> Option<Rollout> {
    found.rollouts.pop().map(Rollout::from)
}
