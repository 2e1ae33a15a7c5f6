//! An inline run: the routine messages at the front of a shard's inbox, evaluated on a thread of the edge.

use heronry_broker::{
    link::ToPeer,
    shard::{Output, Shard},
};

use super::Evaluator;
use crate::shard::{Inbox, Traffic, inline::Pass};

impl Evaluator {
    /// Evaluates traffic up to the first message that is not routine. Says whether nothing is left for the actor.
    pub(in crate::shard) fn run_inline(&mut self, inbox: &Inbox, pass: &mut Pass) -> bool {
        self.used_at = pass.elapsed;
        // The threads of links take all that waits, unless the actor has been told of it.
        let wants_fast = self.is_steady() && !self.shard.flush_may_read() && (pass.budget.is_none() || inbox.is_told());
        if wants_fast && inbox.take_fast(&mut self.run.traffic) {
            if !self.run_routine(inbox, pass) {
                return false;
            }
            if inbox.is_told() {
                return true;
            }
        }
        if self.is_steady() && pass.budget.is_some() {
            return self.run_on_links(inbox, pass);
        }
        self.is_steady()
            && !self.shard.flush_may_read()
            && inbox.take_inline(&mut self.run.traffic)
            && self.run_routine(inbox, pass)
    }

    /// Whether the shard serves, and has nothing left over from an earlier run.
    pub(super) fn is_steady(&self) -> bool {
        self.shard.is_leading() && self.unleased.is_none() && self.out.is_empty() && self.proposer.has_room()
    }

    /// Evaluates the traffic that was taken, up to the first message that is not routine. Says whether nothing is left of it.
    fn run_routine(&mut self, inbox: &Inbox, pass: &mut Pass) -> bool {
        self.now = self.now.max(pass.now);
        self.elapsed = self.elapsed.max(pass.elapsed);
        let urgent = self.shard.urgent_batch();
        let is_all = self.evaluate_routine(inbox);
        if self.shard.flush_may_read() {
            return false;
        }
        self.step(Shard::flush);
        self.may_act() && self.perform_inline(pass) && is_all && urgent == self.shard.urgent_batch()
    }

    /// Evaluates all that waits, if that is little, and proposes. Says whether nothing is left for the actor.
    fn run_on_links(&mut self, inbox: &Inbox, pass: &mut Pass) -> bool {
        let mut run = std::mem::take(&mut self.run);
        let budget = pass.budget.get_or_insert_default();
        let is_taken = self.may_act() && inbox.take_light(&mut run, budget);
        if is_taken {
            self.now = self.now.max(pass.now);
            self.elapsed = self.elapsed.max(pass.elapsed);
            self.runs.evaluated_inline(run.control.len() + run.traffic.len());
            self.take_messages(&mut run);
            self.tell_taken(&mut run);
        }
        self.run = run;
        let is_performed = is_taken && self.may_act() && self.perform_inline(pass);
        if is_performed {
            self.proposer.propose(self.shard.urgent_batch());
        }
        is_performed && !self.proposer.has_failed()
    }

    /// Says whether all traffic was routine.
    fn evaluate_routine(&mut self, inbox: &Inbox) -> bool {
        let mut traffic = std::mem::take(&mut self.run.traffic);
        let taken = traffic.len();
        let mut rest = traffic.drain(..);
        while rest.as_slice().first().is_some_and(|next| self.is_routine(next))
            && let Some(message) = rest.next()
        {
            self.traffic(message);
        }
        let left = rest.len();
        if left > 0 {
            inbox.put_back(&mut rest);
        }
        drop(rest);
        self.run.traffic = traffic;
        self.runs.evaluated_inline(taken - left);
        left == 0
    }

    fn is_routine(&self, message: &Traffic) -> bool {
        match message {
            Traffic::Edge { message, .. } => self.shard.is_routine_from_edge(message),
            Traffic::Peer { message, .. } => self.shard.is_routine_from_peer(message),
            Traffic::Probe { .. } => true,
            Traffic::Replica { .. } | Traffic::PeerLeads { .. } => false,
        }
    }

    /// Performs the outputs if all of them are messages or, on the threads of links, batches. Says whether it did.
    fn perform_inline(&mut self, pass: &mut Pass) -> bool {
        let is_inline = |output: &Output| match output {
            Output::Edge { .. } | Output::Peer { .. } | Output::Replica { .. } => true,
            Output::Propose { .. } | Output::Count(_) => pass.budget.is_some(),
            _ => false,
        };
        if !self.out.iter().all(is_inline) {
            return false;
        }
        let mut out = std::mem::take(&mut self.out);
        for output in out.drain(..) {
            let Output::Peer {
                to,
                term,
                known,
                message,
            } = output
            else {
                self.perform_one(output);
                continue;
            };
            if let ToPeer::Forward(forward) = &message {
                self.outcomes.forwarded(&forward.stanza);
            }
            let put = |inbox: &Inbox, traffic| pass.next.extend(inbox.traffic_inline(traffic).then_some(to));
            self.around.router.to_peer_with(self.id, term, to, known, message, put);
        }
        self.out = out;
        pass.woken.append(&mut self.woken);
        true
    }
}
