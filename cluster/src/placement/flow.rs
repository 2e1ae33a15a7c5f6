//! Minimum-cost flow: successive shortest paths (Ahuja, Magnanti, Orlin: *Network Flows*, §9.7), with distances
//! found by Bellman and Ford's algorithm with a queue. All paths of one distance are filled at once, as in Dinic's
//! algorithm. A large cluster has 300 000 edges and thousands of units, but few different distances.
//!
//! Costs may not be negative. Of several cheapest flows the same one is found each time, by the order in which edges
//! were added.

use std::collections::{BTreeMap, VecDeque};

/// What a unit of flow costs. Sums of a few thousand of the largest costs used here fit.
pub(super) type Cost = i128;

/// The cost of a path, and then its number of edges, so that the shortest paths form no cycle.
type Distance = (Cost, u32);

/// A place in the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Vertex(usize);

/// A way for flow, in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge(usize);

struct Half {
    to: usize,
    left: u32,
    cost: Cost,
}

/// A network. Edge `2 n + 1` is edge `2 n` backwards: what flows can be taken back.
#[derive(Default)]
pub(super) struct Flow {
    halves: Vec<Half>,
    out: Vec<Vec<usize>>,
    /// By how much each unit makes edge `2 n` dearer, if at all.
    rises: BTreeMap<usize, Cost>,
}

impl Flow {
    pub(super) fn vertex(&mut self) -> Vertex {
        self.out.push(Vec::new());
        Vertex(self.out.len() - 1)
    }

    pub(super) fn edge(&mut self, from: Vertex, to: Vertex, capacity: u32, cost: Cost) -> Edge {
        let edge = self.halves.len();
        self.halves.push(Half {
            to: to.0,
            left: capacity,
            cost,
        });
        self.halves.push(Half {
            to: from.0,
            left: 0,
            cost: -cost,
        });
        self.out[from.0].push(edge);
        self.out[to.0].push(edge + 1);
        Edge(edge)
    }

    /// An edge without a bound, over which each unit costs `rise` more than the one before.
    pub(super) fn rising_edge(&mut self, from: Vertex, to: Vertex, first: Cost, rise: Cost) {
        let Edge(edge) = self.edge(from, to, u32::MAX, first);
        self.halves[edge + 1].cost += rise;
        self.rises.insert(edge / 2, rise);
    }

    /// Lets as much flow as possible, as cheaply as that can be had.
    pub(super) fn run(&mut self, source: Vertex, sink: Vertex) {
        loop {
            let distances = self.distances(source.0);
            if distances[sink.0].is_none() {
                return;
            }
            self.fill_shortest_paths(source.0, sink.0, &distances);
        }
    }

    /// Whether anything flows over an edge.
    pub(super) fn is_used(&self, edge: Edge) -> bool {
        self.halves[edge.0 ^ 1].left > 0
    }

    /// The distance of each vertex over edges on which more can flow.
    fn distances(&self, source: usize) -> Vec<Option<Distance>> {
        let mut distances: Vec<Option<Distance>> = vec![None; self.out.len()];
        let mut queued = vec![false; self.out.len()];
        let mut queue = VecDeque::from([source]);
        distances[source] = Some((0, 0));
        while let Some(vertex) = queue.pop_front() {
            queued[vertex] = false;
            let Some((cost, edges)) = distances[vertex] else {
                continue;
            };
            for half in &self.out[vertex] {
                let Half { to, left, cost: step } = self.halves[*half];
                if left == 0 || distances[to].is_some_and(|there| there <= (cost + step, edges + 1)) {
                    continue;
                }
                distances[to] = Some((cost + step, edges + 1));
                if !queued[to] {
                    queued[to] = true;
                    queue.push_back(to);
                }
            }
        }
        distances
    }

    /// Sends one unit after the other until no path of the sink's distance is left. An edge that has led nowhere is not
    /// tried again.
    fn fill_shortest_paths(&mut self, source: usize, sink: usize, distances: &[Option<Distance>]) {
        let (mut tried, mut path) = (vec![0; self.out.len()], Vec::<usize>::new());
        loop {
            let vertex = path.last().map_or(source, |half| self.halves[*half].to);
            if vertex == sink {
                path.drain(..).for_each(|half| self.send(half));
            } else if let Some(&half) = self.out[vertex].get(tried[vertex]) {
                let Half { to, left, cost: step } = self.halves[half];
                match left > 0 && distances[to] == distances[vertex].map(|(cost, edges)| (cost + step, edges + 1)) {
                    true => path.push(half),
                    false => tried[vertex] += 1,
                }
            } else {
                let Some(half) = path.pop() else { return };
                tried[self.halves[half ^ 1].to] += 1;
            }
        }
    }

    fn send(&mut self, half: usize) {
        let rise = self.rises.get(&(half / 2)).copied().unwrap_or(0);
        self.halves[half].left -= 1;
        self.halves[half].cost += rise;
        self.halves[half ^ 1].left += 1;
        self.halves[half ^ 1].cost -= rise;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheapest_of_the_greatest_flows_is_found_though_a_greedy_path_is_in_its_way() {
        let mut flow = Flow::default();
        let [source, a, b, sink] = std::array::from_fn(|_| flow.vertex());
        let edges = [
            flow.edge(source, a, 1, 1),
            flow.edge(source, b, 1, 5),
            // The cheapest path takes this one; with two units it is worth nothing.
            flow.edge(a, b, 1, 0),
            flow.edge(a, sink, 1, 6),
            flow.edge(b, sink, 1, 1),
        ];
        flow.run(source, sink);
        assert_eq!(edges.map(|edge| flow.is_used(edge)), [true, true, false, true, true]);
    }

    #[test]
    fn what_cannot_flow_does_not() {
        let mut flow = Flow::default();
        let [source, a, sink] = std::array::from_fn(|_| flow.vertex());
        let (wide, narrow) = (flow.edge(source, a, 3, 0), flow.edge(a, sink, 0, 0));
        flow.run(source, sink);
        assert!(!flow.is_used(wide) && !flow.is_used(narrow));
    }
}
