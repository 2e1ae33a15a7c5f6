//! Rollouts in the Admin service (`docs/guides/rollouts.md`). The shard of a domain's things service has them.

use std::collections::BTreeMap;

use heronry_broker::{
    browse::{Browse, Browsed},
    rollouts::{self as shard, DevicePage, DeviceState, Plan, Request, State, What},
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
use crate::{
    Role,
    api::{Page, Paging, Time},
    errands::{refused, service_of, unreadable},
    service::AdminService,
};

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

/// A new rollout. It has either `package` or `document`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRollout {
    /// Up to 64 letters, digits, `.`, `_` and `-`. Things get it as the id of their job.
    #[schemars(example = &"lamps-2")]
    pub name: String,
    /// Conditions that the tags of a thing all meet, such as `MODEL=lamp` and `V<2`. An empty list means every thing.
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
    /// `running`, `paused`, `stopped` (by its failures), `finished`, `cancelled` or `deleting`.
    pub state: String,
    /// When it was added.
    pub created: Time,
    /// The conditions of its things.
    pub target: Vec<String>,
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
    /// The queued things that were asleep at their turn and have not returned.
    pub asleep: u64,
    /// What things get; null in a list.
    pub document: Option<Map<String, Value>>,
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
}

/// A thing in a rollout.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RolloutJob")]
pub struct Job {
    /// The thing's account.
    pub address: String,
    /// `queued`, `sent`, `running`, `succeeded`, `failed`, `timed_out` or `cancelled`.
    pub state: String,
    /// When that, or the detail, has last changed.
    pub since: Time,
    /// What the thing or the broker says about it; may be empty.
    pub detail: String,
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
        if let Some(condition) = new.target.iter().find(|it| orders_versions(it)) {
            return Err(Status::invalid_argument(format!(
                "{condition:?} compares texts, by which 1.10 is before 1.9: name versions with =, <> or a mask such as 1.2.*"
            )));
        }
        let query = search(&new.target)?.to_element(self.generation()).to_bytes();
        Element::parse(query.clone(), &Limits::default())
            .map_err(|error| Status::invalid_argument(format!("no tag meets such a condition: {error}")))?;
        let plan = Plan {
            document: new.document.map(|it| json!(it).to_string()).unwrap_or_default(),
            package: new.package.map(Package::into_shard),
            target: new.target,
            search: query,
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
        let jobs = found.rollout_devices.into_iter().map(|device| Job {
            state: device.state().name().to_owned(),
            address: device.address,
            since: Time(device.since),
            detail: device.detail,
        });
        Ok(Page::new(jobs.collect(), found.next.map(Vec::from)))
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
    fn from(rollout: shard::Rollout) -> Self {
        let names = DeviceState::NAMES.into_iter().map(str::to_owned);
        Self {
            state: rollout.state().name().to_owned(),
            name: rollout.name,
            created: Time(rollout.created),
            target: rollout.target,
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
        }
    }
}

fn only(mut found: Browsed) -> Option<Rollout> {
    found.rollouts.pop().map(Rollout::from)
}
