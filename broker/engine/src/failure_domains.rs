//! Failure domains: which cluster nodes may fail together (`docs/decisions/0016-second-copy.md`).

use std::collections::BTreeMap;

use crate::link::NodeId;

/// The widest boundary between two cluster nodes. A failure is taken to stay within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Boundary {
    /// They are one node.
    None,
    /// They share a machine.
    Process,
    /// They share a zone.
    Machine,
    /// Their zones differ.
    Zone,
}

/// Where a cluster node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// Its `peer.zone`.
    pub zone: String,
    /// Its machine. Empty for a node of an older version, which counts as a machine of its own.
    pub machine: String,
    /// Whether it has the role `core`, and so can hold a copy.
    pub is_core: bool,
}

/// The locations of all cluster nodes, as one of them sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureDomains {
    locations: BTreeMap<NodeId, Location>,
    /// The other nodes that fail together with that one, in order.
    close: Vec<NodeId>,
    has_distant_core: bool,
}

impl FailureDomains {
    /// The view of the node `own`.
    pub fn new(own: NodeId, locations: impl IntoIterator<Item = (NodeId, Location)>) -> Self {
        let mut domains = Self {
            locations: locations.into_iter().collect(),
            close: Vec::new(),
            has_distant_core: false,
        };
        let cores = domains.locations.iter().filter(|(_, location)| location.is_core);
        let widest = cores.map(|(core, _)| domains.between(own, *core)).max();
        let others = domains.locations.keys().copied().filter(|node| *node != own);
        domains.close = others
            .filter(|node| Some(domains.between(own, *node)) < widest)
            .collect();
        domains.has_distant_core = widest > Some(Boundary::None);
        domains
    }

    /// The view of another node.
    pub(crate) fn seen_from(&self, node: NodeId) -> Self {
        Self::new(node, self.locations.clone())
    }

    /// Whether some core does not fail together with this node.
    #[inline]
    pub(crate) fn has_distant_core(&self) -> bool {
        self.has_distant_core
    }

    /// The other nodes that fail together with this one.
    pub(crate) fn close(&self) -> &[NodeId] {
        &self.close
    }

    /// The boundary between two nodes. A node of unknown location is taken to be on another machine.
    pub fn between(&self, one: NodeId, other: NodeId) -> Boundary {
        match (self.locations.get(&one), self.locations.get(&other)) {
            _ if one == other => Boundary::None,
            (Some(one), Some(other)) if one.zone != other.zone => Boundary::Zone,
            (Some(one), Some(other)) if one.machine == other.machine && !one.machine.is_empty() => Boundary::Process,
            _ => Boundary::Machine,
        }
    }

    /// Whether some core is behind a wider boundary than this other node, which is therefore no place for a second copy.
    #[inline]
    pub fn is_close(&self, other: NodeId) -> bool {
        self.close.binary_search(&other).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes that are close to node 0, of nodes with a zone, a machine and a role each.
    fn close(nodes: &[(&str, &str, bool)]) -> Vec<u64> {
        let locations = (0..).zip(nodes).map(|(node, &(zone, machine, is_core))| {
            let (zone, machine) = (zone.to_owned(), machine.to_owned());
            (NodeId(node), Location { zone, machine, is_core })
        });
        let domains = FailureDomains::new(NodeId(0), locations);
        (0..9).filter(|node| domains.is_close(NodeId(*node))).collect()
    }

    #[test]
    fn a_zone_fails_together_if_a_core_is_in_another() {
        let nodes = [("a", "1", true), ("a", "2", false), ("b", "3", true), ("b", "4", false)];
        assert_eq!(close(&nodes), [1]);
    }

    #[test]
    fn a_machine_fails_together_if_all_cores_are_in_one_zone() {
        let nodes = [
            ("a", "1", true),
            ("a", "1", false),
            ("a", "2", true),
            ("a", "2", false),
            ("b", "3", false),
        ];
        assert_eq!(close(&nodes), [1]);
    }

    #[test]
    fn on_one_machine_another_process_is_enough() {
        assert!(close(&[("", "1", true), ("", "1", false), ("", "1", true)]).is_empty());
    }

    #[test]
    fn a_node_that_names_no_machine_has_its_own() {
        assert_eq!(
            close(&[("", "1", true), ("", "1", false), ("", "", true), ("", "", false)]),
            [1]
        );
    }
}
