//! A group: the members of one shared subscription (§4.8.2), and whose turn it is.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::RouteRow;

/// The members of a shared subscription. Choosing one costs the same however many there are.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// By client: those that are ready, those that are busy, and those that are away.
    ranks: [BTreeMap<Arc<str>, RouteRow>; 3],
    /// How many members each shard has.
    shards: BTreeMap<ShardId, usize>,
    /// The member that was chosen last.
    last: RefCell<Option<Arc<str>>>,
}

impl Group {
    /// Adds or changes a member, or removes it for `None`.
    pub(super) fn set(&mut self, client: &str, row: Option<RouteRow>) {
        if let Some(former) = self.ranks.iter_mut().find_map(|rank| rank.remove(client))
            && let Some(count @ 2..) = self.shards.remove(&former.target())
        {
            self.shards.insert(former.target(), count - 1);
        }
        if let Some(row) = row {
            self.ranks[row.rank()].insert(client.into(), row);
            *self.shards.entry(row.target()).or_default() += 1;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.keys().copied()
    }

    /// All members, the ready ones first.
    pub(super) fn members(&self) -> impl Iterator<Item = (&str, &RouteRow)> {
        self.ranks.iter().flatten().map(|(client, row)| (&**client, row))
    }

    /// The next member in turn that passes a test, of the best rank that has one. Each shard begins with another.
    pub(super) fn choose(&self, shard: ShardId, test: impl Fn(&str, &RouteRow) -> bool) -> Option<(&str, &RouteRow)> {
        let mut last = self.last.borrow_mut();
        let (client, row) = self.ranks.iter().find_map(|rank| {
            let start = || rank.keys().nth(usize::from(shard.0).checked_rem(rank.len())?);
            let after = Bound::Excluded(&**last.as_ref().or_else(start)?);
            let mut turns = rank.range::<str, _>((after, Bound::Unbounded)).chain(rank);
            turns.find(|(client, row)| test(client, row))
        })?;
        *last = Some(Arc::clone(client));
        Some((client, row))
    }
}
