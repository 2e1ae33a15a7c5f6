//! Traces of the stanzas that a shard evaluates.

use std::time::SystemTime;

use heronry_broker::{
    link::{ToPeer, ToShard},
    shard::Output,
};
use heronry_node_telemetry::Trace;

use super::Evaluator;
use crate::shard::Traffic;

impl Evaluator {
    /// The trace of the stanza in a message, when there is one and it is traced. A repeat has been traced before.
    pub(super) fn trace_of(&self, message: &Traffic) -> Option<Trace> {
        let (session, frame, sender) = match message {
            Traffic::Edge {
                message:
                    ToShard::Submit {
                        session,
                        frame,
                        repeat: false,
                        ..
                    },
                ..
            } => (*session, *frame, self.id),
            Traffic::Peer {
                from,
                message: ToPeer::Forward(forward),
                ..
            } if !forward.repeat => (forward.session, forward.frame, *from),
            _ => return None,
        };
        let trace = self.around.router.registry().traces().of(session, frame)?;
        Some(trace.sent_in(sender))
    }

    /// Shows operators' live traces a message that is about to be evaluated.
    pub(super) fn trace_live(&mut self, message: &Traffic) {
        match message {
            Traffic::Edge { edge, message, .. } => self.shard.trace_from_edge(*edge, message, self.now),
            Traffic::Peer { from, message, .. } => self.shard.trace_from_peer(*from, message, self.now),
            Traffic::Replica { .. } | Traffic::PeerLeads { .. } | Traffic::Probe { .. } => {}
        }
    }

    /// A traced stanza has been evaluated since `began`; what came of it begins at `outputs`.
    pub(super) fn traced(&mut self, trace: Trace, began: SystemTime, outputs: usize) {
        let written = self
            .out
            .get(outputs..)
            .unwrap_or_default()
            .iter()
            .rev()
            .find_map(|output| match output {
                Output::Propose { no, .. } => Some(*no),
                _ => None,
            });
        trace.evaluated(self.id, began, written.is_some());
        if let Some(no) = written {
            self.committing.push((no, trace, SystemTime::now()));
        }
    }
}
