//! Bans: changed by whoever leads the metadata group, read by whoever has a replica of it.

use std::{sync::Arc, time::SystemTime};

use bytes::Bytes;
use heronry_proto::map::BansChanged;
use heronry_storage::{NodeId, RowsError, Write};
use prost::Message;

use super::{
    CommandError, Inner, Member,
    command::{self, CALL_TIMEOUT, ELECTION_TIMEOUT, Routed},
};
use crate::{
    Group,
    bans::{self, CHANGES_MAX, Change, FEATURE_LEVEL, Part, Until, Wanted},
    blocking,
    joining::Leads,
    map::{BANNED, ClusterMap, Command, METADATA, Refused, delete_setting},
    message::{self, Request},
};

impl Member {
    /// Changes bans, as many at a time as may be; those that are made stay when a later one fails. Making a change
    /// twice is as good as making it once.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn change_bans(&self, changes: &[Change]) -> Result<(), CommandError> {
        let level = self.0.map.borrow().as_ref().map_or(0, |map| map.feature_level);
        if level < FEATURE_LEVEL {
            return change_settings(&self.0, changes, level).await;
        }
        for changes in changes.chunks(CHANGES_MAX) {
            change(&self.0, changes).await?;
        }
        Ok(())
    }

    /// A part of the cluster's bans. Those that are [settings](BANNED) still are not among them.
    ///
    /// # Errors
    /// A sentence, when nobody can be asked at present who has them.
    pub async fn bans(&self, wanted: Wanted) -> Result<Part, String> {
        let inner = &*self.0;
        if let Some(group) = inner.groups.group(METADATA) {
            return read(&group, wanted).await;
        }
        let (Leads::There(node), _) = command::leads(inner) else {
            return Err("no node that has the cluster's bans is reached".to_owned());
        };
        let request = message::encode(Request::Bans(wanted.encode()));
        let answer = inner.call(node, request, CALL_TIMEOUT).await?;
        Part::decode(&answer).map_err(|error| error.to_string())
    }
}

async fn read(group: &Group, wanted: Wanted) -> Result<Part, String> {
    let rows = group.rows();
    let read = blocking(move || bans::read(&rows, wanted)).await;
    let read = read.map_err(|error| error.to_string())?;
    read.map_err(|error| error.to_string())
}

/// Another member wants to know of the bans.
pub(super) async fn asked(inner: &Inner, wanted: &[u8]) -> Result<Bytes, String> {
    let wanted = Wanted::decode(wanted).map_err(|error| error.to_string())?;
    let group = inner.groups.group(METADATA);
    let group = group.ok_or("this node has no replica of the metadata group")?;
    Ok(read(&group, wanted).await?.encode())
}

/// As settings, one after the other: members may have programs that know nothing else.
async fn change_settings(inner: &Inner, changes: &[Change], level: u32) -> Result<(), CommandError> {
    for Change { network, banned } in changes {
        if banned.is_some_and(|until| until != Until::EVER) {
            return Err(CommandError::Refused(Refused::Bans(format!(
                "bans that end by themselves need feature level {FEATURE_LEVEL}, and the cluster is at {level}: `heronry cluster upgrade` raises it"
            ))));
        }
        let command = Command::SetSetting {
            name: format!("{BANNED}{network}"),
            value: banned.map(|_| "yes".to_owned()),
        };
        // What the map forbids is refused with its sentence.
        if let Some(map) = inner.map.borrow().as_ref() {
            command.evaluate(map)?;
        }
        command::change(inner, &command, ELECTION_TIMEOUT).await?;
    }
    Ok(())
}

async fn change(inner: &Inner, changes: &[Change]) -> Result<(), CommandError> {
    let request = Request::ChangeBans(bans::encode_changes(changes));
    match command::route(inner, request, ELECTION_TIMEOUT).await? {
        Routed::Here(group) => here(inner, &group, changes).await,
        Routed::Answered(answer) => match BansChanged::decode(answer) {
            Ok(BansChanged { refused }) if refused.is_empty() => Ok(()),
            Ok(BansChanged { refused }) => Err(CommandError::Refused(Refused::Bans(refused))),
            Err(error) => Err(CommandError::Elsewhere(error.to_string())),
        },
    }
}

async fn here(inner: &Inner, group: &Group, changes: &[Change]) -> Result<(), CommandError> {
    let changed = command::propose(inner, group, |map, rows| {
        // Those that are settings still come along: otherwise one that is lifted would be there all the same.
        let (mut all, mut writes) = moved(map);
        all.extend(changes);
        writes.extend(evaluated(bans::evaluate(&all, rows))?);
        Ok(writes)
    });
    changed.await.map(drop)
}

/// Another member wants bans changed.
pub(super) async fn asked_to_change(inner: &Inner, from: NodeId, changes: Bytes) -> Result<Bytes, String> {
    let decoded = bans::decode_changes(&changes).map_err(|error| error.to_string())?;
    match command::route_for(inner, from, Request::ChangeBans(changes)).await? {
        Routed::Here(group) => {
            let refused = match here(inner, &group, &decoded).await {
                Ok(()) => String::new(),
                Err(CommandError::Refused(refused)) => refused.to_string(),
                Err(error) => return Err(error.to_string()),
            };
            Ok(BansChanged { refused }.encode_to_vec().into())
        }
        Routed::Answered(answer) => Ok(answer),
    }
}

/// Where the metadata group is led: lifts bans that have ended, and makes rows of those that are settings. To be called
/// again and again.
pub(super) async fn tend(inner: &Arc<Inner>) -> Result<(), CommandError> {
    let unreadable = |error: RowsError| CommandError::Unavailable(error.to_string());
    let map = inner.map.borrow().clone();
    let (Leads::Here, Some(group)) = command::leads(inner) else {
        return Ok(());
    };
    let Some(map) = map.filter(|map| map.feature_level >= FEATURE_LEVEL) else {
        return Ok(());
    };
    let now = inner.clocks.now();
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let due = bans::due(&group.rows(), now, CHANGES_MAX).map_err(unreadable)?;
    if due.is_empty() && map.banned_by_settings().next().is_none() {
        return Ok(());
    }
    let tended = command::propose(inner, &group, |map, rows| {
        let (mut all, mut writes) = moved(map);
        // Again: one of them may have been made longer meanwhile.
        all.extend(bans::due(rows, now, CHANGES_MAX).map_err(unreadable)?);
        writes.extend(evaluated(bans::evaluate(&all, rows))?);
        Ok(writes)
    });
    tended.await.map(drop)
}

/// The bans that are settings, and what removes those.
fn moved(map: &ClusterMap) -> (Vec<Change>, Vec<Write>) {
    let bans = map.banned_by_settings().map(|network| Change {
        network,
        banned: Some(Until::EVER),
    });
    let names = map.settings.keys().filter(|name| name.starts_with(BANNED));
    (bans.collect(), names.map(|name| delete_setting(name)).collect())
}

fn evaluated(writes: Result<Result<Vec<Write>, bans::Full>, RowsError>) -> Result<Vec<Write>, CommandError> {
    match writes {
        Ok(Ok(writes)) => Ok(writes),
        Ok(Err(full)) => Err(CommandError::Refused(Refused::Bans(full.to_string()))),
        Err(error) => Err(CommandError::Unavailable(error.to_string())),
    }
}
