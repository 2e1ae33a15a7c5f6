//! The cut: an entry that gives slots of a shard to new groups, its successors (docs/decisions/0043-split.md).
//!
//! A successor begins where its parent is at that entry: it has the same members, and a log that is purged up to there.

use std::{
    collections::BTreeSet,
    sync::{Mutex, OnceLock, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use heronry_proto::{log as proto, raft};
use heronry_storage::{Batch, Cut, ShardId, Store, StoreError, Successor};
use openraft::{EntryPayload, ServerState, async_runtime::watch::WatchReceiver, raft::AppendEntriesRequest};
use prost::Message;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    Group, Proposal, Refused, Round,
    convert::{self, Applied},
    lease::lock,
    type_config::{Entry, LeaderId, LogId, Types, Vote},
};

/// How a cut begins: the key of `heronry.log.v1.Cut.successors`.
const PREFIX: [u8; 2] = [0x82, 0x14];

/// How long only the parent's leader stands for a successor.
const HEAD_START: Duration = Duration::from_millis(500);

/// From one of its attempts to the next.
const STAND_PAUSE: Duration = Duration::from_millis(20);

/// How long a replica that lacks a cut may apply nothing before its successors cease to wait for it. A lost append is
/// sent again before that.
const STANDSTILL_MAX: Duration = Duration::from_secs(5);

/// How long a snapshot waits for a cut in the log to be applied. Later: its sender tries again.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How often it looks whether that has happened.
const APPLY_LOOK_EVERY: Duration = Duration::from_millis(5);

/// The cut that has begun a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) parent: ShardId,
    /// The entry in the parent's log.
    cut: LogId,
}

/// What a replica knows of the cuts that concern it.
#[derive(Default)]
pub(super) struct Lineage {
    origin: OnceLock<Origin>,
    /// The last cut of this group that is applied.
    last_cut: Mutex<Option<LogId>>,
    /// The applied index at which a successor's call has found this replica, and when the first one did.
    standstill: Mutex<Option<(u64, Instant)>>,
}

/// What the cuts of all groups of a node share with its registry.
#[derive(Default)]
pub(crate) struct Cuts {
    /// The shards that have had a replica here since the start. A cut begins none of them.
    claimed: Mutex<BTreeSet<ShardId>>,
    /// Parents, and successors of theirs that are in the store and wait to be started. A shard is here once at most.
    begun: Mutex<Vec<(ShardId, ShardId)>>,
    changed: Notify,
}

/// Whether an entry is a cut. Reads two bytes of it.
pub(super) fn is_cut(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(normal) if normal.0.starts_with(&PREFIX))
}

/// Makes an encoded entry a cut, if there are successors.
pub(super) fn encode(successors: Vec<Successor>, entry: Bytes) -> Bytes {
    if successors.is_empty() {
        return entry;
    }
    let successors = successors.into_iter().map(|successor| {
        let slots = successor.slots.into_iter().map(|slots| proto::Slots {
            start: slots.start.into(),
            end: slots.end.into(),
        });
        proto::Successor {
            shard: successor.shard.into(),
            slots: slots.collect(),
        }
    });
    let successors = successors.collect();
    let mut bytes = proto::Cut { successors }.encode_to_vec();
    bytes.extend_from_slice(&entry);
    bytes.into()
}

/// The successors of an entry; none unless it is a cut.
pub(super) fn successors(entry: &Entry) -> Result<Vec<Successor>, StoreError> {
    let read = |successor: proto::Successor| {
        let range = |slots: &proto::Slots| Some(u16::try_from(slots.start).ok()?..u16::try_from(slots.end).ok()?);
        Some(Successor {
            shard: successor.shard.try_into().ok()?,
            slots: successor.slots.iter().map(range).collect::<Option<_>>()?,
        })
    };
    match &entry.payload {
        EntryPayload::Normal(normal) if is_cut(entry) => {
            let cut = proto::Cut::decode(normal.0.clone()).ok();
            cut.and_then(|cut| cut.successors.into_iter().map(read).collect::<Option<Vec<_>>>())
                .ok_or_else(|| StoreError::Corrupt("the successors of a cut cannot be read".to_owned()))
        }
        _ => Ok(Vec::new()),
    }
}

impl Origin {
    /// `None`: it is malformed.
    pub(crate) fn from_proto(origin: &raft::Origin) -> Option<Self> {
        Some(Self {
            parent: ShardId(origin.parent.try_into().ok()?),
            cut: convert::log_id_from_proto(origin.cut.as_ref()?),
        })
    }

    pub(super) fn to_proto(self) -> raft::Origin {
        raft::Origin {
            parent: self.parent.0.into(),
            cut: Some(convert::log_id_to_proto(&self.cut)),
        }
    }
}

impl Lineage {
    /// Takes what an applied position says.
    pub(super) fn note(&self, applied: &Applied) {
        if let Some(origin) = applied.origin {
            self.origin.get_or_init(|| origin);
        }
        *lock(&self.last_cut) = applied.last_cut;
    }

    /// The cut that has begun this group, as calls name it; `None`: it was founded.
    pub(super) fn origin(&self) -> Option<raft::Origin> {
        self.origin.get().copied().map(Origin::to_proto)
    }

    /// The last cut of this group that is applied here.
    pub(super) fn last_cut(&self) -> Option<LogId> {
        *lock(&self.last_cut)
    }

    /// Until when a replica that starts now, with a log that ends at `last`, leaves the election to the parent's
    /// leader.
    pub(super) fn head_start(&self, last: Option<LogId>) -> Option<Instant> {
        let origin = self.origin.get().filter(|origin| Some(origin.cut) == last);
        origin.map(|_| Instant::now() + HEAD_START)
    }
}

impl Cuts {
    /// Keeps cuts from writing to a shard, before its group reads the store.
    pub(crate) fn claim(&self, shard: ShardId) {
        lock(&self.claimed).insert(shard);
    }

    /// Waits for successors that are to be started; each comes after its parent's number. Cancel safe.
    pub(crate) async fn begun(&self) -> Vec<(ShardId, ShardId)> {
        self.changed.notified().await;
        std::mem::take(&mut *lock(&self.begun))
    }

    /// Applies batches and the entry `cut` after them, which brings `parent` to `applied`.
    ///
    /// A successor begins here only if this node is a member at the cut, and has never had a replica of it: one that
    /// exists may be further, and one that was removed would come back without its votes. The rows of the others are
    /// discarded.
    pub(super) fn apply(
        &self,
        store: &dyn Store,
        (parent, cut): (ShardId, LogId),
        batches: &[Batch],
        applied: &Applied,
        successors: Vec<Successor>,
    ) -> Result<(), StoreError> {
        let start = Applied {
            log_id: Some(cut),
            membership: applied.membership.clone(),
            at: applied.at,
            origin: Some(Origin { parent, cut }),
            ..Applied::default()
        };
        // No node has the number 0, so the term of the cut is spent, and the first leader has a later one.
        let vote = Vote {
            leader_id: LeaderId {
                term: *cut.leader_id,
                voted_for: 0,
            },
            committed: false,
        };
        let mut stored = Cut {
            successors: Vec::new(),
            discarded: Vec::new(),
            applied: start.to_bytes(),
            purged: convert::log_id_to_bytes(&cut),
            vote: convert::vote_to_bytes(&vote),
        };
        let is_member = applied.membership.membership().get_node(&store.node_id().0).is_some();
        // Held until the store has them, so that no group starts from half of it.
        let mut claimed = lock(&self.claimed);
        for successor in successors {
            let shard = ShardId(successor.shard);
            match is_member && !store.was_removed(shard)? && claimed.insert(shard) {
                true => stored.successors.push(successor),
                false => stored.discarded.extend(successor.slots),
            }
        }
        store.cut(parent, batches, applied.to_bytes(), &stored)?;
        drop(claimed);
        tracing::info!(shard = %parent, successors = stored.successors.len(), "a cut is applied");
        let begun = stored.successors.iter();
        lock(&self.begun).extend(begun.map(|successor| (parent, ShardId(successor.shard))));
        self.changed.notify_one();
        Ok(())
    }
}

impl Group {
    /// As [`try_propose`](Self::try_propose) with one batch. When the entry is applied, each successor becomes a shard
    /// that has the rows in its slots, those of the batch among them, and this shard keeps the rest. Needs feature
    /// level 15.
    ///
    /// The successors' groups start a moment after the proposal has ended
    /// ([`Groups::changes`](crate::Groups::changes)), with this group's members and time. This node stands for them at
    /// once.
    ///
    /// # Errors
    /// Nothing was appended; the batch is given back.
    ///
    /// # Panics
    /// If a shard is named twice, or is this one.
    pub fn try_cut(
        &self,
        round: impl Into<Round>,
        batch: Batch,
        successors: Vec<Successor>,
    ) -> Result<Proposal, Refused> {
        let mut shards = BTreeSet::from([self.0.shard.0]);
        let are_new = successors.iter().all(|successor| shards.insert(successor.shard));
        assert!(are_new, "a cut of shard {} names a shard twice", self.0.shard);
        let (round, batches) = (round.into(), vec![batch]);
        match self.admit(round.term, &batches) {
            Ok(permit) => self.submit(round, batches, successors, permit),
            Err(error) => Err(Refused { error, batches }),
        }
    }

    /// Has this successor elected here if this node leads its parent.
    ///
    /// It is an ordinary election. No lease has to run out first, because a promise is made for the groups that a node
    /// leads, and this one has had no leader.
    pub(crate) async fn succeed(self, parent: Self) {
        let inner = &*self.0;
        let leads = parent.0.raft.server_metrics().borrow_watched().state == ServerState::Leader;
        let until = lock(&inner.state.election).not_before;
        let Some(until) = until.filter(|_| leads) else { return };
        // The only voter has elected itself at its start.
        while Instant::now() < until
            && inner.vote().leader_id.voted_for == 0
            && !inner.state.alone.load(Ordering::Acquire)
            && !inner.peers.liveness.is_silent()
        {
            lock(&inner.state.election).backoff.asks();
            if self.stand(None).await.is_ok() {
                return;
            }
            sleep(STAND_PAUSE).await;
        }
    }

    /// Whether this replica has yet to apply that cut of its group, and is worth waiting for: the cut is in its log, or
    /// it is catching up.
    pub(crate) fn will_apply(&self, origin: Origin) -> bool {
        let (applied, now) = (self.applied(), Instant::now());
        let mut standstill = lock(&self.0.state.lineage.standstill);
        standstill.take_if(|(index, _)| *index != applied);
        let (_, since) = *standstill.get_or_insert((applied, now));
        // The cut is committed, so a log that ends at it or later has it.
        applied < origin.cut.index && (self.0.last_log_id() >= Some(origin.cut) || now < since + STANDSTILL_MAX)
    }

    /// Applies a committed cut that is in the log, before a snapshot from the leader of `vote` replaces the log. So the
    /// majority that has committed a cut keeps the successors' rows, which the snapshot lacks.
    ///
    /// # Errors
    /// A sentence for the sender of the snapshot.
    pub(super) async fn apply_cut(&self, vote: Vote, cut: LogId) -> Result<(), String> {
        if self.applied() >= cut.index || self.0.last_log_id() < Some(cut) {
            return Ok(());
        }
        let commit = AppendEntriesRequest::<Types> {
            vote,
            prev_log_id: Some(cut),
            entries: Vec::new(),
            leader_commit: Some(cut),
        };
        let answer = self.0.raft.append_entries(commit).await;
        let is_taken = answer.map_err(|error| error.to_string())?.is_success();
        let until = Instant::now() + APPLY_TIMEOUT;
        while self.applied() < cut.index {
            if !is_taken || Instant::now() >= until {
                return Err("a cut in the log is not applied yet".to_owned());
            }
            sleep(APPLY_LOOK_EVERY).await;
        }
        Ok(())
    }
}
