//! News of the map: what a member needs to get from one version to a later one. A step of placement changes a few
//! shards, so it costs each member some hundred bytes however large the cluster is.

use std::collections::BTreeMap;

use super::{ClusterMap, SPLIT_LEVEL};

impl ClusterMap {
    /// This map with only those members and shards that differ from an earlier one. `None` if a member is forgotten
    /// since, or if members may run programs that do not understand news.
    pub(crate) fn news_since(&self, earlier: &Self) -> Option<Self> {
        let has_all = earlier.nodes.keys().all(|node| self.nodes.contains_key(node));
        (has_all && self.feature_level >= SPLIT_LEVEL).then(|| Self {
            name: self.name.clone(),
            nodes: changed(&self.nodes, &earlier.nodes),
            shards: changed(&self.shards, &earlier.shards),
            settings: self.settings.clone(),
            last_split: self.last_split.clone(),
            ..*self
        })
    }

    /// The map that these [news](Self::news_since) make of the earlier one.
    pub(crate) fn added_to(mut self, earlier: &Self) -> Self {
        let (mut nodes, mut shards) = (earlier.nodes.clone(), earlier.shards.clone());
        nodes.append(&mut self.nodes);
        shards.append(&mut self.shards);
        Self { nodes, shards, ..self }
    }
}

fn changed<K: Ord + Copy, V: Clone + PartialEq>(now: &BTreeMap<K, V>, earlier: &BTreeMap<K, V>) -> BTreeMap<K, V> {
    let changed = now.iter().filter(|(key, value)| earlier.get(key) != Some(value));
    changed.map(|(key, value)| (*key, value.clone())).collect()
}
