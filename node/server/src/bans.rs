//! Bans at this node's edge: those of the configuration, and the cluster's, of which the map says when they have
//! changed.

use std::{sync::Arc, time::Duration};

use heronry_cluster::{
    bans::{Network, Wanted},
    member::{Member, WeakMember},
};
use heronry_node_runtime::edge::Edge;

/// How long until the cluster is asked again when nobody could tell.
const AGAIN: Duration = Duration::from_millis(500);

/// Keeps an edge up to date until the node ends; `configured` is banned in any case.
pub(super) fn follow(member: WeakMember, edge: Arc<Edge>, configured: Vec<Network>) {
    edge.ban_by_settings(&configured);
    let Some(mut map) = member.upgrade().map(|member| member.map()) else {
        return;
    };
    tokio::spawn(async move {
        let (mut known, mut banned) = (0, configured.clone());
        loop {
            let (newest, by_settings) = match map.borrow_and_update().as_ref() {
                Some(map) => (map.bans, map.banned_by_settings().collect()),
                None => (0, Vec::new()),
            };
            while known < newest {
                let Some(member) = member.upgrade() else { return };
                let caught_up = catch_up(&member, &edge, known).await;
                drop(member);
                match caught_up {
                    Ok(number) if number > known => known = number,
                    // A replica that is a little behind, or nobody is reached.
                    caught_up => {
                        if let Err(error) = caught_up {
                            tracing::debug!(error, "the cluster's bans cannot be read");
                        }
                        tokio::time::sleep(AGAIN).await;
                    }
                }
            }
            // Not before: what was a setting may be in the list now.
            let settings = [&configured[..], &by_settings].concat();
            if settings != banned {
                edge.ban_by_settings(&settings);
                banned = settings;
            }
            if map.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Tells an edge what has changed since the change of that number; the number of the last change it knows then.
async fn catch_up(member: &Member, edge: &Edge, known: u64) -> Result<u64, String> {
    let part = member.bans(Wanted::Since(known)).await?;
    if !part.forgotten {
        edge.change_bans(&part.changes);
        return Ok(part.number);
    }
    let (mut all, mut number, mut after) = (Vec::new(), None, None);
    loop {
        let part = member.bans(Wanted::List(after)).await?;
        // What changes while the list is read is asked for afterwards.
        let number = *number.get_or_insert(part.number);
        all.extend(part.changes.iter().map(|ban| ban.network));
        after = all.last().copied();
        if !part.more {
            edge.replace_bans(&all);
            return Ok(number);
        }
    }
}
