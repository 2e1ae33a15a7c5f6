//! The newest map: kept, read from the metadata group's rows where there is a replica, told to others and asked of
//! them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use heronry_proto::group::MapNews;
use heronry_storage::NodeId;
use tokio::time::sleep_until;

use super::{Inner, joining};
use crate::{
    Group, Leadership, blocking,
    joining::JoinState,
    liveness::pings::Pinged,
    map::{ClusterMap, METADATA},
    message::{self, Request},
};

/// The metadata group's rows are looked at at each beat. After so many another member is asked whether it knows a newer
/// map.
const ASK_EVERY: u32 = 10;

/// How long an answer may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A map has come. Whoever waits for a newer one hears of it, and it is kept for the next start.
pub(super) fn heard(inner: &Inner, map: ClusterMap) -> bool {
    let ours = inner.cluster.borrow().is_none_or(|cluster| cluster == map.cluster);
    if !ours {
        return false;
    }
    let map = Arc::new(map);
    inner.map.send_if_modified(|known| {
        let newer = known.as_ref().is_none_or(|known| known.version < map.version);
        if newer {
            *known = Some(Arc::clone(&map));
        }
        newer
    })
}

/// Takes what has changed in the map.
///
/// # Errors
/// A sentence, when this node lacks the map that precedes the news.
pub(super) fn news_heard(inner: &Inner, news: &MapNews) -> Result<(), String> {
    let changed = ClusterMap::decode(&news.changed).map_err(|error| error.to_string())?;
    let known = inner.map.borrow().clone();
    match known {
        Some(known) if known.version >= changed.version => {}
        Some(known) if known.version == news.since => _ = heard(inner, changed.added_to(&known)),
        _ => return Err("this node needs the whole map".to_owned()),
    }
    Ok(())
}

/// Does what newer maps say, in their order, for ever: links and groups hear who is a member, and the next start finds
/// the map.
pub(super) async fn follow(inner: Arc<Inner>) {
    let mut maps = inner.map.subscribe();
    // One may have been there before this began.
    maps.mark_changed();
    while maps.changed().await.is_ok() {
        let Some(map) = maps.borrow_and_update().clone() else {
            continue;
        };
        let members = map.members().map(|(node, _)| node);
        let (pinged, unpinged): (BTreeSet<_>, _) = members.partition(|node| map.exchange_pings(inner.id.node, *node));
        if let Some(transport) = inner.transport.get() {
            transport.set_rarely_used(unpinged);
            transport.wanted(
                map.members()
                    .map(|(node, member)| (node, member.address.clone()))
                    .collect(),
            );
            transport.set_feature_level_in_use(map.feature_level);
        }
        let cores = map
            .members()
            .filter_map(|(node, member)| member.roles.core.then_some(node));
        inner.clocks.set_cores(cores.collect());
        let sharing = map.sharing_groups_with(inner.id.node);
        let (near, far) = pinged.into_iter().partition(|node| sharing.contains(node));
        inner.groups.ping(Pinged { near, far });
        if map.version == 0 {
            // It is kept already: this node has founded the cluster.
            continue;
        }
        let store = Arc::clone(&inner.store);
        // On a disk that hangs nothing but this waits for it.
        let kept = blocking(move || joining::keep(&*store, &JoinState::Member(Box::new((*map).clone()))));
        if let Ok(Err(error)) = kept.await {
            tracing::warn!(%error, "the cluster's map cannot be kept");
        }
    }
}

/// The map in the rows of the metadata group's replica here; `None`: there is none yet.
///
/// # Errors
/// A sentence, when the rows cannot be read or are not a map.
pub(super) fn read(group: &Group) -> Result<Option<ClusterMap>, String> {
    loop {
        let applied = group.applied();
        let map = ClusterMap::read(&group.rows(), applied).map_err(|error| error.to_string());
        // What was applied meanwhile may be in a part of it.
        if group.applied() == applied {
            return map;
        }
    }
}

/// Looks for newer maps, for ever.
pub(super) async fn run(inner: Arc<Inner>) {
    let (mut seen, mut looks) = (0, 0u32);
    let mut told: Option<ClusterMap> = None;
    loop {
        // Without a replica there are no rows to look at.
        let step = match inner.groups.group(METADATA) {
            Some(_) => 1,
            None => ASK_EVERY - looks % ASK_EVERY,
        };
        sleep_until(inner.groups.beats().next(step.into())).await;
        looks = looks.wrapping_add(step);
        let Some(known) = inner.map.borrow().clone() else {
            continue;
        };
        if let Some(group) = inner.groups.group(METADATA)
            && group.applied() > seen
        {
            match read(&group) {
                Ok(Some(map)) => {
                    seen = map.version;
                    let leads = matches!(*group.leadership().borrow(), Leadership::Leader { .. });
                    if leads {
                        tell(&inner, &map, told.as_ref());
                    }
                    told = leads.then(|| map.clone());
                    heard(&inner, map);
                }
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "the cluster's map cannot be read"),
            }
        }
        if looks.is_multiple_of(ASK_EVERY) {
            ask(&inner, &known, looks / ASK_EVERY);
        }
    }
}

/// Tells all others what has changed since the map that they were `told` last. One that has another gets the whole map.
fn tell(inner: &Arc<Inner>, map: &ClusterMap, told: Option<&ClusterMap>) {
    let whole = message::encode(Request::NewMap(map.encode()));
    let news = told.and_then(|told| {
        let (since, changed) = (told.version, map.news_since(told)?.encode());
        Some(message::encode(Request::MapNews(MapNews { since, changed })))
    });
    for (node, _) in map.members().filter(|(node, _)| *node != inner.id.node) {
        let (inner, requests) = (Arc::clone(inner), [news.clone(), Some(whole.clone())]);
        // A member that hears neither asks.
        tokio::spawn(async move {
            for request in requests.into_iter().flatten() {
                if inner.call(node, request, CALL_TIMEOUT).await.is_ok() {
                    break;
                }
            }
        });
    }
}

/// Asks one other member after the other.
fn ask(inner: &Arc<Inner>, known: &ClusterMap, turn: u32) {
    let others: Vec<NodeId> = known
        .members()
        .map(|(node, _)| node)
        .filter(|node| *node != inner.id.node)
        .collect();
    let Some(node) = others.get(turn as usize % others.len().max(1)).copied() else {
        return;
    };
    let (inner, version) = (Arc::clone(inner), known.version);
    tokio::spawn(async move {
        let request = message::encode(Request::MapSince(version));
        let answer = inner.call(node, request, CALL_TIMEOUT).await.unwrap_or_default();
        if !answer.is_empty()
            && let Ok(map) = ClusterMap::decode(&answer)
        {
            heard(&inner, map);
        }
    });
}
