//! Two routers whose link breaks and comes back.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use heronry_broker::levels::RESUMED_LINKS;
use heronry_broker::link::{Conn, EdgeId, Lazy, NodeId, ShardId, Term, ToEdge};
use heronry_broker::shard::ShardMap;
use heronry_node_telemetry::Traces;

use super::{Links, Outboxes, Router, flush_now};
use crate::{
    edge::ConnectionRegistry,
    shard::{Inboxes, ShardLimits},
    wire::{self, Item},
};

const LEAD: ToEdge = ToEdge::Lead {
    shards: 0,
    lazy: Lazy::NONE,
};
const SHARD: ShardId = ShardId(1);
const TERM: Term = Term { term: 5, round: 0 };

/// What one end has sent and is under way, and the marks that it has received.
#[derive(Default)]
struct Wire {
    under_way: Mutex<VecDeque<Bytes>>,
    marks: Mutex<Vec<u64>>,
}

impl Links for Wire {
    fn send(&self, _: NodeId, frame: Bytes) -> bool {
        self.under_way.lock().unwrap().push_back(frame);
        true
    }

    fn break_link(&self, _: NodeId) {
        panic!("nothing is wrong with the link");
    }

    fn has_edge(&self, _: NodeId) -> bool {
        true
    }

    fn is_member(&self, _: NodeId) -> bool {
        true
    }

    fn pass_mark(&self, number: u64) {
        self.marks.lock().unwrap().push(number);
    }
}

struct End {
    router: Arc<Router>,
    outboxes: Arc<Outboxes>,
    wire: Arc<Wire>,
}

/// A core that leads [`SHARD`], and an edge.
struct Pair([End; 2]);

impl Pair {
    fn at(levels: [u32; 2]) -> Self {
        let pair = Self([0, 1].map(|end| {
            let id = EdgeId {
                node: NodeId(end as u64 + 1),
                start: 7,
            };
            let (inboxes, outboxes) = (Arc::new(Inboxes::new(&ShardLimits::default())), Arc::default());
            let map = ShardMap::even(2);
            let registry = ConnectionRegistry::new(id, map, Arc::clone(&inboxes), Arc::clone(&outboxes), Traces::off());
            let router = Router::new(Arc::new(registry), inboxes, Arc::clone(&outboxes));
            let wire = Arc::new(Wire::default());
            router.go_over(Arc::clone(&wire) as _);
            router.set_feature_level(levels[end]);
            End { router, outboxes, wire }
        }));
        pair.0[0].router.announce(SHARD, TERM, 0, &LEAD);
        pair.0[0].router.announce(SHARD, TERM, 0, &ToEdge::Leading);
        pair.connect(false);
        pair.settle();
        assert!(pair.is_served());
        pair
    }

    fn id(&self, end: usize) -> EdgeId {
        self.0[end].router.own()
    }

    fn connect(&self, again: bool) {
        (0..2).for_each(|end| self.0[end].router.up(self.id(1 - end), again));
    }

    fn cut(&self) {
        flush_now();
        for end in 0..2 {
            self.0[end].router.down(self.id(1 - end));
            self.0[end].wire.under_way.lock().unwrap().clear();
        }
    }

    /// Lets the next frame of an end arrive, and returns whether there was one.
    fn carry(&self, from: usize) -> bool {
        flush_now();
        let frame = self.0[from].wire.under_way.lock().unwrap().pop_front();
        let arrives = |frame| self.0[1 - from].router.message(self.id(from), frame);
        frame.map(arrives).is_some()
    }

    fn settle(&self) {
        while self.carry(0) | self.carry(1) {}
    }

    /// Each end sends a frame for each number.
    fn say(&self, numbers: std::ops::RangeInclusive<u64>) {
        for number in numbers {
            for end in 0..2 {
                self.0[end].outboxes.send(self.id(1 - end).node, &Item::Mark(number));
            }
            flush_now();
        }
    }

    fn heard(&self) -> [Vec<u64>; 2] {
        self.0.each_ref().map(|end| end.wire.marks.lock().unwrap().clone())
    }

    /// Whether the edge knows a leader.
    fn is_served(&self) -> bool {
        self.0[1].router.registry().leader(SHARD).is_some()
    }

    /// Whether the core passes on what the shard says to the edge in its term.
    fn passes(&self, message: ToEdge) -> bool {
        self.settle();
        let core = &self.0[0];
        core.router.to_edge(self.id(1), SHARD, TERM, message, &mut Vec::new());
        flush_now();
        let frame = core.wire.under_way.lock().unwrap().front().cloned();
        self.settle();
        frame.is_some_and(|frame| wire::read(frame).unwrap().1.len() == 1)
    }
}

#[test]
fn a_link_that_breaks_twice_at_every_step_loses_and_repeats_nothing_and_keeps_the_round() {
    for (first, second) in (0..=8).flat_map(|first| (0..=12).map(move |second| (first, second))) {
        let pair = Pair::at([RESUMED_LINKS; 2]);
        // More than are confirmed at once.
        pair.say(1..=150);
        pair.settle();
        for (steps, from) in [(first, 151), (second, 157)] {
            pair.say(from..=from + 3);
            for step in 0..steps {
                pair.carry(step % 2);
            }
            pair.cut();
            assert!(!pair.is_served());
            pair.say(from + 4..=from + 5);
            pair.connect(true);
        }
        pair.settle();
        let all = Vec::from_iter(1..=162);
        assert_eq!(pair.heard(), [all.clone(), all], "{first}, {second}");
        assert!(pair.is_served() && pair.passes(ToEdge::Detached { conn: Conn(1) }));
    }
}

#[test]
fn both_ends_start_over_if_one_is_below_the_level_and_resume_once_it_is_not() {
    for levels in [[RESUMED_LINKS, 0], [0, RESUMED_LINKS], [0, 0]] {
        let pair = Pair::at(levels);
        pair.say(1..=1);
        pair.cut();
        pair.connect(true);
        assert!(!pair.passes(LEAD) && !pair.is_served());
        for end in &pair.0 {
            end.router.set_feature_level(RESUMED_LINKS);
        }
        pair.say(2..=3);
        pair.cut();
        pair.connect(true);
        pair.settle();
        assert_eq!(pair.heard(), [[2, 3]; 2], "{levels:?}");
    }
}

#[test]
fn an_edge_that_was_taken_for_dead_hears_nothing_of_a_term_until_it_is_asked_to_attach() {
    for edge_leads in [false, true] {
        let pair = Pair::at([RESUMED_LINKS; 2]);
        if edge_leads {
            pair.0[1].router.announce(ShardId(0), TERM, 0, &ToEdge::Leading);
        }
        pair.cut();
        pair.0[0].router.lost(pair.id(1));
        pair.connect(true);
        let detached = || ToEdge::Detached { conn: Conn(1) };
        assert!(!pair.passes(detached()) && !pair.is_served());
        // Messages between two shards may be lost, so all of them start over.
        assert_eq!(pair.passes(LEAD), !edge_leads);
        assert_eq!(pair.passes(ToEdge::Leading), !edge_leads);
        assert_eq!(pair.is_served(), !edge_leads);
    }
}
