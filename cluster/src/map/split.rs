//! A split of all shards, as the map has it (`docs/decisions/0043-split.md`).
//!
//! ```text
//! Begin ─► Copying ─Hold─► Trying ─Decide─► Decided ─Finish─► Ended
//!             │             │ ▲ GiveUp                          ▲
//!             └───Cancel────┴─┴───────────► Cancelling ─Finish──┘
//! ```

use heronry_storage::{ShardId, Write};

use super::{ClusterMap, METADATA, MemberState, Placement, Rebalance, Refused, TEXT_BYTES_MAX, rows};

/// Most shards of a cluster.
pub const SHARDS_MAX: u16 = 1024;

/// A split is cancelled when so many attempts have failed. Each stalls devices, and no replica is replaced meanwhile.
pub const SPLIT_ATTEMPTS_MAX: u32 = 10;

/// The feature level from which shards are split.
pub const SPLIT_LEVEL: u32 = 15;

/// The latest split of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The number of shards with which the cluster was founded.
    pub founded: u16,
    /// The number of shards before this split.
    pub from: u16,
    /// The number of shards that was asked for.
    pub to: u16,
    /// How far it is.
    pub stage: Stage,
    /// Names the present attempt at the cut. It grows from 1, also from one split to the next.
    pub attempt: u64,
    /// Attempts of this split that were given up.
    pub given_up: u32,
    /// What it waited for when its coordinator last said so, for an operator; may be empty.
    pub waits_for: String,
}

/// How far a [`Split`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The shards prepare, and replicas may still move.
    Copying,
    /// Attempts at the cut are made. No replica moves.
    Trying,
    /// The map has the successors, and the shards are being cut. No replica moves, and there is no way back.
    Decided,
    /// It was cancelled, and not all shards have heard of that.
    Cancelling,
    /// It is finished or cancelled.
    Ended,
}

/// A change of the [`Split`]. One that names another attempt than the map's, or does not fit the stage, is of a
/// coordinator that is behind, and changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitCommand {
    /// A split into so many shards begins, unless the cluster has them or is getting them.
    Begin(u32),
    /// The split is given up, unless it is decided.
    Cancel,
    /// Replicas stay where they are from now on, unless one is moving.
    Hold(u64),
    /// This attempt can no longer be decided, and the next one is named.
    GiveUp(u64),
    /// All shards are sealed in this attempt: each successor is placed like the shard that it comes from.
    Decide(u64),
    /// All shards are cut, or have heard of the cancellation. After a cut, replicas are balanced once.
    Finish(u64),
    /// What this attempt waits for; at most [`TEXT_BYTES_MAX`] bytes.
    Note(u64, String),
}

impl ClusterMap {
    /// The number of shards with which the cluster was founded.
    pub fn shards_founded(&self) -> u16 {
        let split = self.last_split.as_ref();
        split.map_or_else(|| self.shards_now(), |split| split.founded)
    }

    /// The number of shards, [`METADATA`] not included. It grows when a split is decided, which is before the cuts.
    pub fn shards_now(&self) -> u16 {
        let last = self.shards.range(..METADATA).next_back();
        last.map_or(0, |(shard, _)| shard.0 + 1)
    }

    /// The split that is under way.
    pub fn split(&self) -> Option<&Split> {
        self.last_split.as_ref().filter(|split| split.stage != Stage::Ended)
    }

    /// Whether replicas and leaders have to stay where they are, because successors begin where their shard is.
    pub fn holds_placement(&self) -> bool {
        self.split()
            .is_some_and(|split| matches!(split.stage, Stage::Trying | Stage::Decided))
    }

    /// The shards whose replicas are not those of their target.
    pub fn shards_moving(&self) -> impl Iterator<Item = ShardId> {
        let moves = |placement: &Placement| {
            !placement.learners().is_empty() || placement.voters() != placement.target.iter().copied().collect()
        };
        let shards = self.shards.range(..METADATA);
        shards.filter_map(move |(shard, placement)| moves(placement).then_some(*shard))
    }

    /// Advice to split, in a sentence, when the cores have outgrown the shards.
    pub fn split_advice(&self) -> Option<String> {
        let members = self.members().map(|(_, member)| member);
        let cores = members
            .filter(|member| member.roles.core && member.state == MemberState::Active)
            .count();
        let now = self.shards_now();
        let advised = advised(now, cores).filter(|_| self.split().is_none())?;
        Some(format!(
            "{cores} cores cannot share {now} shards evenly: `heronry cluster split --shards {advised}` makes more"
        ))
    }
}

impl SplitCommand {
    /// See [`Command::evaluate`](super::Command::evaluate).
    pub(super) fn evaluate(&self, map: &ClusterMap) -> Result<Vec<Write>, Refused> {
        let (mut split, mut writes) = match (self, map.split()) {
            (Self::Begin(shards), _) => return begin(map, *shards),
            (_, None) => return Ok(Vec::new()),
            (_, Some(split)) => (split.clone(), Vec::new()),
        };
        let is_present = |attempt: &u64| map.split().is_some_and(|split| split.attempt == *attempt);
        split.waits_for.clear();
        match (self, split.stage) {
            (Self::Cancel, Stage::Decided) => {
                let to = split.to;
                return Err(Refused::Split(format!(
                    "the split into {to} shards is decided, and can no longer be cancelled"
                )));
            }
            (Self::Cancel, Stage::Copying | Stage::Trying) => {
                split.stage = Stage::Cancelling;
                split.attempt += 1;
            }
            (Self::Hold(attempt), Stage::Copying) if is_present(attempt) && map.shards_moving().next().is_none() => {
                split.stage = Stage::Trying;
            }
            (Self::GiveUp(attempt), Stage::Trying) if is_present(attempt) => {
                split.attempt += 1;
                split.given_up = split.given_up.saturating_add(1);
                if split.given_up >= SPLIT_ATTEMPTS_MAX {
                    split.stage = Stage::Cancelling;
                }
            }
            (Self::Decide(attempt), Stage::Trying) if is_present(attempt) => {
                split.stage = Stage::Decided;
                for (shard, placement) in map.shards.range(..ShardId(split.from)) {
                    let successors = (shard.0..split.to).step_by(split.from.into()).skip(1);
                    writes.extend(successors.map(|successor| rows::put_shard(ShardId(successor), placement)));
                }
            }
            (Self::Finish(attempt), Stage::Decided | Stage::Cancelling) if is_present(attempt) => {
                if split.stage == Stage::Decided && map.settings().rebalance == Rebalance::Off {
                    writes.push(rows::put_setting("rebalance", "once"));
                }
                split.stage = Stage::Ended;
            }
            (Self::Note(_, text), _) if text.len() > TEXT_BYTES_MAX => return Err(Refused::Text("a split's note")),
            (Self::Note(attempt, text), _) if is_present(attempt) => split.waits_for.clone_from(text),
            _ => return Ok(Vec::new()),
        }
        if map.split() != Some(&split) {
            writes.push(rows::put_split(&split));
        }
        Ok(writes)
    }
}

fn begin(map: &ClusterMap, shards: u32) -> Result<Vec<Write>, Refused> {
    let from = map.shards_now();
    let refused = |sentence| Err(Refused::Split(sentence));
    match map.split() {
        Some(Split {
            stage: Stage::Cancelling,
            to,
            ..
        }) => {
            return refused(format!(
                "the split into {to} shards is still being cancelled: try again when `heronry cluster status` shows none"
            ));
        }
        Some(split) if u32::from(split.to) == shards => return Ok(Vec::new()),
        Some(Split { to, stage, .. }) => {
            let remedy = match stage {
                Stage::Decided => "",
                _ => ", or end it with `heronry cluster split --cancel`",
            };
            return refused(format!("a split into {to} shards is under way: wait for it{remedy}"));
        }
        None if shards == u32::from(from) => return Ok(Vec::new()),
        None => {}
    }
    let to = doubled_to(from, shards).map_err(Refused::Split)?;
    if map.feature_level < SPLIT_LEVEL {
        return refused(format!(
            "a split needs feature level {SPLIT_LEVEL}, and the cluster has {}: see `heronry cluster upgrade`",
            map.feature_level
        ));
    }
    Ok(vec![rows::put_split(&Split {
        founded: map.shards_founded(),
        from,
        to,
        stage: Stage::Copying,
        attempt: map.last_split.as_ref().map_or(0, |last| last.attempt) + 1,
        given_up: 0,
        waits_for: String::new(),
    })])
}

/// The numbers of shards that a split can make of `shards`, in their order.
fn doublings(shards: u16) -> impl Iterator<Item = u16> {
    let doubled = std::iter::successors(shards.checked_mul(2), |shards| shards.checked_mul(2));
    doubled.take_while(|shards| (1..=SHARDS_MAX).contains(shards))
}

/// The number that is `wanted`, or why a split cannot make it of `now` shards.
fn doubled_to(now: u16, wanted: u32) -> Result<u16, String> {
    if wanted < u32::from(now) {
        return Err(format!(
            "the cluster has {now} shards, and a split cannot make fewer: for that, restore a backup into a new cluster"
        ));
    }
    let below = doublings(now).take_while(|shards| u32::from(*shards) < wanted).last();
    let above = doublings(now).find(|shards| u32::from(*shards) >= wanted);
    let nearest = match (below, above) {
        (_, Some(shards)) if u32::from(shards) == wanted => return Ok(shards),
        (Some(below), Some(above)) => format!("the nearest are {below} and {above}"),
        (None, Some(above)) => format!("the nearest is {above}"),
        (below, None) => {
            let most = below.unwrap_or(now);
            return Err(format!(
                "{wanted} shards are too many: a split doubles the {now} shards up to {SHARDS_MAX}, so {most} are the most"
            ));
        }
    };
    Err(format!(
        "a split doubles the {now} shards once or several times, which does not give {wanted}: {nearest}"
    ))
}

/// The fewest shards of which no core has to lead more than 1.2 times the mean, if `now` are too few for that; the most
/// that there can be, if all are.
fn advised(now: u16, cores: usize) -> Option<u16> {
    let is_even = |shards: &u16| {
        let shards = usize::from(*shards);
        shards.div_ceil(cores.max(1)) * cores * 5 <= shards * 6
    };
    if is_even(&now) {
        return None;
    }
    doublings(now).find(is_even).or_else(|| doublings(now).last())
}

#[cfg(test)]
mod tests {
    use heronry_storage::NodeId;

    use super::{SplitCommand::*, *};
    use crate::map::{
        Command,
        tests::{admit, founded, refusal, set_shard},
    };

    /// Four shards on one node.
    fn upgraded() -> ClusterMap {
        ClusterMap {
            feature_level: SPLIT_LEVEL,
            ..founded()
        }
    }

    fn after(map: &ClusterMap, commands: &[SplitCommand]) -> ClusterMap {
        commands.iter().fold(map.clone(), |map, command| {
            let command = Command::Split(command.clone());
            assert_eq!(Command::decode(&command.encode()).unwrap(), command);
            let after = map.after(&command);
            assert_eq!(command.evaluate(&after), Ok(Vec::new()), "{command:?} twice");
            assert_eq!(ClusterMap::decode(&after.encode()).unwrap(), after);
            assert_eq!(founded().with(&after.rows(), after.version).unwrap(), after);
            after
        })
    }

    fn stage(map: &ClusterMap) -> Option<Stage> {
        map.split().map(|split| split.stage)
    }

    #[test]
    fn successors_are_placed_like_their_shards_and_the_founding_is_remembered() {
        let mut map = upgraded();
        for (shard, placement) in &mut map.shards {
            placement.target = vec![NodeId(shard.0.into())];
            placement.replicas = Placement::replicas_of(placement.target.clone(), []);
        }
        let trying = after(&map, &[Begin(16), Note(1, "a friend".to_owned()), Hold(1)]);
        assert_eq!((trying.shards_founded(), trying.shards_now()), (4, 4));
        let decided = after(&trying, &[Decide(1)]);
        assert_eq!((decided.shards_founded(), decided.shards_now()), (4, 16));
        assert!(trying.holds_placement() && decided.holds_placement());
        for shard in 0..16 {
            assert_eq!(decided.shards[&ShardId(shard)], map.shards[&ShardId(shard % 4)]);
        }
        let twice = after(&decided, &[Finish(1), Begin(32), Hold(2), Decide(2), Finish(2)]);
        assert_eq!(
            (twice.shards_founded(), twice.shards_now(), stage(&twice)),
            (4, 32, None)
        );
        assert_eq!(twice.settings().rebalance, Rebalance::Once);
    }

    #[test]
    fn an_attempt_that_was_given_up_or_cancelled_is_never_decided() {
        let trying = after(&upgraded(), &[Begin(8), Hold(1)]);
        let given_up = after(&trying, &[GiveUp(1), Decide(1), Finish(2)]);
        assert_eq!((stage(&given_up), given_up.shards_now()), (Some(Stage::Trying), 4));
        let cancelled = after(&trying, &[Cancel, Decide(1), Decide(2), Finish(1)]);
        assert_eq!(
            (stage(&cancelled), cancelled.shards_now()),
            (Some(Stage::Cancelling), 4)
        );
        let again = after(&cancelled, &[Finish(2), Begin(8)]);
        assert_eq!(again.split().unwrap().attempt, 3);
        assert_eq!(again.settings().rebalance, Rebalance::Off);
    }

    #[test]
    fn attempts_wait_for_replicas_that_move() {
        let mut moving = founded().after(&admit(2)).after(&set_shard(3, &[2]));
        moving.feature_level = SPLIT_LEVEL;
        assert_eq!(stage(&after(&moving, &[Begin(8), Hold(1)])), Some(Stage::Copying));
    }

    #[test]
    fn a_split_that_cannot_be_is_refused_with_what_can() {
        let (map, begun) = (upgraded(), after(&upgraded(), &[Begin(8)]));
        let (decided, cancelling) = (after(&begun, &[Hold(1), Decide(1)]), after(&begun, &[Cancel]));
        for (map, command, end) in [
            (&map, Begin(0), "restore a backup into a new cluster"),
            (&map, Begin(5), "does not give 5: the nearest is 8"),
            (&map, Begin(48), "does not give 48: the nearest are 32 and 64"),
            (&map, Begin(u32::MAX), "so 1024 are the most"),
            (&founded(), Begin(8), "the cluster has 3: see `heronry cluster upgrade`"),
            (&begun, Begin(16), "or end it with `heronry cluster split --cancel`"),
            (&decided, Begin(16), "a split into 8 shards is under way: wait for it"),
            (&decided, Cancel, "can no longer be cancelled"),
            (&cancelling, Begin(8), "shows none"),
        ] {
            let sentence = refusal(map, &Command::Split(command));
            assert!(sentence.ends_with(end), "{sentence}");
        }
    }

    #[test]
    fn a_split_is_advised_when_a_core_would_lead_a_fifth_more_than_the_mean() {
        let advice = [0, 1, 3, 5, 6, 9, 12, 16, 20, 300, 4000].map(|cores| advised(16, cores).unwrap_or(16));
        assert_eq!(advice, [16, 16, 16, 32, 16, 16, 32, 16, 128, 256, 1024]);
    }
}
