//! Heirs: a node that is unwell or stops gives its leaderships to other voters, which then need not wait for its lease.

use std::time::Duration;

use futures::future::join_all;
use heronry_storage::NodeId;
use tokio::time::timeout;

use super::{GroupsHandle, Shared};
use crate::{Group, Leadership};

/// How long a node that stops waits for its heirs. They may be stopping too.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_millis(500);

impl GroupsHandle {
    /// Gives all leaderships away before a shutdown, and waits briefly until other nodes have them.
    pub async fn step_down(&self) {
        let own = self.0.store.node_id();
        let is_over = |now: &Leadership| match now {
            Leadership::Follower { leader } => leader.is_some_and(|leader| leader != own),
            Leadership::Leader { .. } => false,
            Leadership::Closed => true,
        };
        let given = give_leaderships_away(&self.0, 0).into_iter();
        let taken = given.map(|group| async move { group.leadership().wait_for(is_over).await.is_ok() });
        // Without an heir, the others elect a leader when the lease has run out.
        let _ = timeout(STEP_DOWN_TIMEOUT, join_all(taken)).await;
    }
}

/// Hands every leadership to a voter that is alive: another one each time, beginning with the one that lacks least. Returns the
/// groups that have such a voter.
pub(super) fn give_leaderships_away(shared: &Shared, times: usize) -> Vec<Group> {
    let mut given = Vec::new();
    for (place, group) in (shared.list().into_iter().filter(|it| it.handed_over_from().is_some())).enumerate() {
        let membership = group.membership();
        let voters = membership.voters.iter().flatten().copied();
        let alive = |node: &NodeId| *node != shared.store.node_id() && shared.peers.liveness.is_alive(*node);
        let mut heirs: Vec<_> = voters.filter(alive).collect();
        heirs.sort_unstable();
        heirs.dedup();
        let count = heirs.len().max(1);
        // Voters that lack equally little share the groups.
        heirs.rotate_left(place % count);
        heirs.sort_by_key(|node| group.lag_of(*node).unwrap_or(u64::MAX));
        if let Some(heir) = heirs.get(times % count) {
            group.hand_over(*heir);
            given.push(group);
        }
    }
    given
}
