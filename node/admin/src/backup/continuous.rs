//! The continuous backup and standbys in the Admin service.

use heronry_node_control::patiently;
use heronry_proto::backup::{self, Order, Promote, order::What};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::{Time, api::non_empty, service::AdminService};

/// What a cluster does about its continuous backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the field that has it describes each")]
pub enum BackupRole {
    Unknown,
    Off,
    Shipping,
    Awaiting,
    Standby,
    Promoting,
    Fenced,
}

/// How far the continuous backup, or a standby, is.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ContinuousBackup {
    /// `shipping` to `backup.to`, or `off`; `awaiting` a restore; a `standby`, or `promoting` itself; `fenced` by a standby;
    /// `unknown` for a moment after a change.
    pub role: BackupRole,
    /// What it writes or follows.
    pub url: Option<String>,
    /// The time that a restore would reach, or that the standby has.
    pub reaches: Option<Time>,
    /// Why it does not get further.
    pub problem: Option<String>,
    /// Whether that needs an operator, whatever else recovers.
    pub stuck: bool,
    /// The last time that cannot be restored.
    pub gap: Option<BackupGap>,
    /// What else an operator should know.
    pub warnings: Vec<String>,
    /// How this cluster was promoted, if it was.
    pub promoted: Option<Promoted>,
}

/// A time that cannot be restored.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupGap {
    /// The last mark before it.
    pub from: Time,
    /// The first after it. Null until a new base is whole.
    pub until: Option<Time>,
}

/// A finished promotion.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Promoted {
    /// Nothing that the former cluster had committed by then is lost.
    pub reaches: Time,
    /// Whether that cluster had stopped by then, so that nothing is lost at all.
    pub handed_over: bool,
    /// Whether it stops when it reaches the store.
    pub fenced: bool,
    /// Whether it was a rehearsal.
    pub rehearsal: bool,
}

/// The backup that a cluster is to follow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewStandby {
    /// The `backup.to` of the original.
    #[schemars(example = &"s3://backups/heronry")]
    pub url: String,
}

/// How a standby is promoted.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default)]
pub struct Promoting {
    /// Whether the original goes on: it is not fenced, sinks are paused, and webhooks and push stay off.
    #[arg(
        long,
        help = "Try it beside the running original: that is not fenced, sinks are paused, and webhooks and push stay off"
    )]
    pub rehearsal: bool,
    /// Whether a standby does without the store if it must. Any other cluster takes over its `backup.to`, and fences the one that has it.
    #[arg(
        long,
        help = "Do without the store if it cannot be read. A cluster that is no standby takes over its backup.to, and fences the one that has it"
    )]
    pub force: bool,
}

impl AdminService {
    pub(crate) async fn show_continuous_backup(&self) -> Result<ContinuousBackup, Status> {
        Ok(self.broker().backups(Order::default()).await?.into())
    }

    pub(crate) async fn follow_backup(&self, new: NewStandby) -> Result<ContinuousBackup, Status> {
        if heronry_node_config::Location::parse(&new.url).is_none() {
            return Err(Status::invalid_argument(
                "`url` is `s3://BUCKET/PATH` or an absolute path",
            ));
        }
        self.audit("follow-backup", &new.url);
        self.order(What::Follow(new.url)).await
    }

    pub(crate) async fn promote_cluster(&self, how: Promoting) -> Result<ContinuousBackup, Status> {
        self.audit("promote", if how.rehearsal { "rehearsal" } else { "*" });
        self.order(What::Promote(Promote {
            is_rehearsal: how.rehearsal,
            is_forced: how.force,
        }))
        .await
    }

    async fn order(&self, what: What) -> Result<ContinuousBackup, Status> {
        let order = Order { what: Some(what) };
        Ok(patiently(|| self.broker().backups(order.clone())).await?.into())
    }
}

impl From<backup::Status> for ContinuousBackup {
    fn from(status: backup::Status) -> Self {
        let time = |micros| (micros > 0).then_some(Time(micros));
        Self {
            role: match status.role() {
                backup::Role::Unknown => BackupRole::Unknown,
                backup::Role::Off => BackupRole::Off,
                backup::Role::Shipping => BackupRole::Shipping,
                backup::Role::Awaiting => BackupRole::Awaiting,
                backup::Role::Standby => BackupRole::Standby,
                backup::Role::Promoting => BackupRole::Promoting,
                backup::Role::Fenced => BackupRole::Fenced,
            },
            url: non_empty(status.url),
            reaches: time(status.reaches),
            problem: non_empty(status.problem),
            stuck: status.is_stuck,
            gap: time(status.gap_from).map(|from| BackupGap {
                from,
                until: time(status.gap_until),
            }),
            warnings: status.warnings,
            promoted: status.promoted.map(|it| Promoted {
                reaches: Time(it.reaches),
                handed_over: it.is_handed_over,
                fenced: it.is_fenced,
                rehearsal: it.is_rehearsal,
            }),
        }
    }
}
