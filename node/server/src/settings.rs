//! Cluster settings from the configuration (`peer.settings`), for installations where nobody types
//! `heronry cluster change`.

use std::time::Duration;

use heronry_cluster::{map::Command, member::WeakMember};

/// How long it waits when the node is no member yet, or the metadata group has no leader.
const TRY_AGAIN: Duration = Duration::from_secs(2);

/// Proposes each `NAME=VALUE` until it is set, once in the life of the process. They were checked with the
/// configuration.
pub(super) fn apply(member: &WeakMember, assignments: &[String]) {
    for command in assignments
        .iter()
        .flat_map(|assignment| Command::assignment(assignment))
    {
        let weak = member.clone();
        tokio::spawn(async move {
            while let Some(member) = weak.upgrade() {
                match member.command(&command).await {
                    Ok(_) => return,
                    Err(error) => tracing::debug!(%error, ?command, "a setting of the configuration is not set yet"),
                }
                drop(member);
                tokio::time::sleep(TRY_AGAIN).await;
            }
        });
    }
}
