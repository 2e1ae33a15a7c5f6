//! Options and outcomes of backups. A field is both a parameter of the route and a flag of the command.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a backup is made.
#[derive(Debug, Deserialize, JsonSchema, clap::Args)]
pub struct Making {
    /// Whether messages on their way between shards are not waited for, and may be missing. This is for a cluster that
    /// is stuck.
    #[serde(default)]
    #[arg(
        long,
        help = "Do not wait for messages that are on their way between shards: they may be missing. For a cluster that is stuck"
    )]
    pub(super) no_wait: bool,
}

/// How a backup is restored.
#[derive(Debug, Deserialize, JsonSchema, clap::Args)]
pub struct Restoring {
    /// Whether the archive is only checked.
    #[serde(default)]
    #[arg(long, help = "Only read the backup and check that it is whole; no broker is needed")]
    pub check: bool,
    /// Whether nothing of the backup is to act on other systems: sinks are paused, and webhooks and push stay off.
    #[serde(default)]
    #[arg(
        long,
        help = "Try the restore beside the running original: sinks are paused, and webhooks and push stay off"
    )]
    pub rehearsal: bool,
    /// Only this domain, into a cluster that does not have it and may serve others.
    #[arg(long, help = "Only this domain, into a running cluster that does not have it")]
    pub domain: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "comments on variants would change the schema")]
pub enum RestoreOutcome {
    Checked,
    Restored,
    RestoredAlready,
}
