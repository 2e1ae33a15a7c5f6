//! A relapse: shards get a new leader, which is killed while its background work is under way
//! (`docs/decisions/0059-waking.md`). Chance alone would hardly hit those milliseconds.

use heronry_broker::shard::Shard;

use super::{net::HostId, world::World};

/// Milliseconds in which a new leader must come to that work.
pub(super) const WATCH: u64 = 4_000;

/// The work in which a leader is killed, as `make simulate` counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    Pass,
    RollCall,
    Migration,
}

impl Aim {
    fn is_under_way(self, shard: &Shard) -> bool {
        match self {
            Self::Pass => shard.pass_and_roll_call().0,
            Self::RollCall => shard.pass_and_roll_call().1,
            Self::Migration => shard.stats().unmigrated.iter().any(|count| *count > 0),
        }
    }

    /// A leader other than the `former` one that is to be killed now. A pass that chance lets end is followed by a roll call.
    pub(super) fn victim(self, former: HostId, world: &mut World) -> Option<HostId> {
        // Of the steps of that work, one in so many is the last.
        let chances: &[_] = match self {
            Self::Pass => &[(Self::Pass, 8), (Self::RollCall, 1)],
            Self::RollCall => &[(Self::RollCall, 2)],
            Self::Migration => &[(Self::Migration, 200)],
        };
        let (aim, victim) = chances.iter().find_map(|&(aim, one_in)| {
            let mut others = world.hosts.values().filter(|host| host.number != former);
            let victim = others.find(|host| host.leads(|shard| aim.is_under_way(shard)))?;
            (world.random.u8(..one_in) == 0).then_some((aim, victim.number))
        })?;
        world.meets(format_args!("KilledIn{aim:?}"));
        Some(victim)
    }
}
