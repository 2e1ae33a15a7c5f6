//! A backup's rows go to the shards they belong to now, step by step; each step may be repeated.

use std::{collections::BTreeMap, time::Duration};

use futures::future::try_join_all;
use heronry_broker::{
    levels,
    policy::FIRST_SHARD,
    shard::{Administer, Administered, Phase, Restore, place_of},
    standby::State,
    tables::restored_stream,
};
use heronry_cluster::map::{ClusterMap, Stage};
use heronry_node_clock::unix_micros;
use heronry_node_control::{BrokerError, ShardOfMap, UserFilter};
use heronry_proto::admin::{RestoreBeginRequest, RestorePhase};
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;
use tokio::time::Instant;

use super::accounts::{Accounts, unavailable};

/// How long a shard may be unavailable before a step fails.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(60);

/// How long a step waits before it is tried again.
const TRY_AGAIN: Duration = Duration::from_millis(250);

impl Accounts {
    /// Begins a restore in all shards, or in none; gives the phase that the last of them is in.
    pub(super) async fn restore_begin(&self, request: RestoreBeginRequest) -> Result<Phase, BrokerError> {
        let backup = name_of(&request.backup)?;
        self.can_read(&request)?;
        let (at, domain) = (Timestamp(request.at), request.only_domain.clone());
        let first = if domain.is_empty() {
            let look = |shard| self.restore_step(shard, Restore::Look { backup });
            try_join_all(self.shards().map(look)).await?;
            Restore::Begin { backup, at }
        } else {
            self.lacks_domain(backup, &domain).await?;
            Restore::BeginDomain {
                backup,
                at: Some(at),
                domain,
            }
        };
        let begin = |shard| self.restore_step(shard, first.clone());
        let phases = try_join_all(self.shards().map(begin)).await?;
        let phase = phases.into_iter().min().unwrap_or(Phase::Done);
        if phase == Phase::Belongings {
            self.add_restored_domains(&request.added_domains).await?;
        }
        Ok(phase)
    }

    /// Refuses the restore of a domain that the cluster has, unless that restore has brought it.
    async fn lacks_domain(&self, backup: u128, domain: &str) -> Result<(), BrokerError> {
        self.require_level(levels::STANDBYS, "the restore of one domain", FIRST_SHARD)?;
        let (at, domain) = (None, domain.to_owned());
        let filter = UserFilter {
            domain: domain.clone(),
            ..UserFilter::default()
        };
        let look = Restore::BeginDomain { backup, at, domain };
        let phases = try_join_all(self.shards().map(|shard| self.restore_answer(shard, look.clone()))).await?;
        // Of an added domain, the shards would have told.
        let mut next = (phases.iter().all(Option::is_none) && self.domains.contains(&filter.domain)).then_some(None);
        while let Some(after) = next {
            let page = self.list(filter.clone(), after, 2).await?;
            if page
                .accounts
                .iter()
                .any(|it| it.jid.local() != Some(SERVICE_ACCOUNT) && it.placeholder_for().is_none())
            {
                return Err(has_domain());
            }
            next = page.next.map(Some);
        }
        Ok(())
    }

    /// Rows of a phase, each to its shard.
    pub(super) async fn restore_rows(
        &self,
        backup: u128,
        phase: Phase,
        rows: Vec<(Key, Value)>,
    ) -> Result<(), BrokerError> {
        let mut batches = BTreeMap::<ShardOfMap, (usize, Vec<(Key, Value)>)>::new();
        let map = self.map();
        let all = ShardOfMap::all(&map);
        for (key, value) in rows {
            let place = place_of(&key, &value, &map).map_err(|error| BrokerError::Refused(error.to_string()))?;
            let Some(place) = place.filter(|place| place.phase == phase) else {
                return Err(not_rows(phase));
            };
            let value = restored_stream(&key, &value, unix_micros()).unwrap_or(value);
            let bytes = key.len() + value.len();
            let one = place.shard.map(|shard| ShardOfMap::new(shard, &map));
            let shards = one.as_ref().map_or(&all[..], std::slice::from_ref);
            for shard in shards.iter().copied() {
                let batch = batches.entry(shard).or_default();
                if batch.0 > 0 && batch.0 + bytes > self.batch_bytes {
                    let (_, rows) = std::mem::take(batch);
                    self.restore_batch(shard, backup, phase, rows).await?;
                }
                batch.0 += bytes;
                batch.1.push((key.clone(), value.clone()));
            }
        }
        for (shard, (_, rows)) in batches {
            self.restore_batch(shard, backup, phase, rows).await?;
        }
        Ok(())
    }

    async fn restore_batch(
        &self,
        shard: ShardOfMap,
        backup: u128,
        phase: Phase,
        rows: Vec<(Key, Value)>,
    ) -> Result<(), BrokerError> {
        let rows = rows.into();
        let step = Restore::Rows { backup, phase, rows };
        self.restore_step(shard, step).await.map(drop)
    }

    /// The next phase begins in all shards.
    pub(super) async fn restore_advance(&self, backup: u128, to: Phase) -> Result<(), BrokerError> {
        let advance = |shard| self.restore_step(shard, Restore::Advance { backup, to });
        if to == Phase::Done {
            self.announce_restored().await?;
        }
        try_join_all(self.shards().map(advance)).await.map(drop)
    }

    async fn restore_step(&self, shard: ShardOfMap, step: Restore) -> Result<Phase, BrokerError> {
        Ok(self.restore_answer(shard, step).await?.unwrap_or(Phase::Belongings))
    }

    /// `None`: the restore of a domain has not begun, and could.
    async fn restore_answer(&self, shard: ShardOfMap, step: Restore) -> Result<Option<Phase>, BrokerError> {
        let until = Instant::now() + UNAVAILABLE_MAX;
        loop {
            let done = self.administer(shard, Administer::Restore(step.clone())).await;
            return match done {
                Err(BrokerError::Unavailable(_)) if Instant::now() < until => {
                    tokio::time::sleep(TRY_AGAIN).await;
                    continue;
                }
                Err(error) => Err(error),
                Ok(Administered::Restoring(phase)) => Ok(Some(phase)),
                Ok(Administered::Done) => Ok(None),
                Ok(Administered::Exists) => Err(has_domain()),
                Ok(Administered::HasAccounts) => Err(BrokerError::Refused(
                    "this cluster has accounts already: a backup is restored into a new one".to_owned(),
                )),
                Ok(Administered::OtherRestore) => Err(BrokerError::Refused(
                    "another backup is being restored here: finish that, or begin with a new cluster".to_owned(),
                )),
                Ok(Administered::NotRows) => Err(BrokerError::Refused(format!(
                    "rows of the backup are none of shard {}",
                    shard.shard().0
                ))),
                Ok(_) => Err(unavailable(shard.shard(), "has not answered what it was asked")),
            };
        }
    }

    /// Whether what is in a backup is served and understood here.
    fn can_read(&self, request: &RestoreBeginRequest) -> Result<(), BrokerError> {
        let member = self.member()?;
        let level = member.map().borrow().as_ref().map(|map| map.feature_level);
        let Some(level) = level else {
            return Err(BrokerError::Refused(format!(
                "this node belongs to no cluster yet: {}",
                member.waits_for()
            )));
        };
        // A shard takes no step of a split during a restore, so a cancellation may be waiting for this one.
        let splits = |map: &ClusterMap| map.split().is_some_and(|split| split.stage != Stage::Cancelling);
        if member.map().borrow().as_deref().is_some_and(splits) {
            return Err(BrokerError::Refused(
                "the cluster's shards are being split: restore the backup when that has ended".to_owned(),
            ));
        }
        if request.feature_level > level {
            return Err(BrokerError::Refused(format!(
                "the backup needs feature level {}, but this cluster is at {level}, and this program knows {}: upgrade it first",
                request.feature_level,
                levels::HIGHEST
            )));
        }
        let missing: Vec<_> = request
            .domains
            .iter()
            .filter(|domain| !self.domains.contains(domain) && !self.directory.served.contains(domain))
            .collect();
        if let Some(first) = missing.first() {
            return Err(BrokerError::Refused(format!(
                "the backup is of a broker that serves {first}, and this one does not: add it to `domains` at every node, or nobody there could log in"
            )));
        }
        Ok(())
    }

    /// All shards, by number.
    fn shards(&self) -> std::vec::IntoIter<ShardOfMap> {
        ShardOfMap::all(&self.map()).into_iter()
    }
}

/// A backup's name in a request.
pub(super) fn name_of(bytes: &[u8]) -> Result<u128, BrokerError> {
    let name = bytes.try_into().map(u128::from_be_bytes);
    name.map_err(|_| BrokerError::Refused("a backup has a name of 16 bytes".to_owned()))
}

/// A phase as a caller names it.
pub(super) fn phase(phase: RestorePhase) -> Phase {
    match phase {
        RestorePhase::Belongings => Phase::Belongings,
        RestorePhase::Accounts => Phase::Accounts,
        RestorePhase::Effects => Phase::Effects,
        RestorePhase::Restored => Phase::Done,
    }
}

/// And back.
pub(super) fn wire_phase(phase: Phase) -> RestorePhase {
    match phase {
        Phase::Belongings => RestorePhase::Belongings,
        Phase::Accounts => RestorePhase::Accounts,
        Phase::Effects => RestorePhase::Effects,
        Phase::Done => RestorePhase::Restored,
    }
}

/// Why a dormant shard takes no request.
pub(super) fn dormant(state: State) -> BrokerError {
    BrokerError::Refused(String::from(match state {
        State::Fenced => "a standby has taken over from this cluster: ask that one",
        _ => "this cluster is a standby until `heronry cluster promote`: ask its original",
    }))
}

fn has_domain() -> BrokerError {
    BrokerError::Refused("this cluster has that domain: remove it first, or restore into another cluster".to_owned())
}

fn not_rows(phase: Phase) -> BrokerError {
    BrokerError::Refused(format!("rows were sent that do not come in the phase {phase:?}"))
}
