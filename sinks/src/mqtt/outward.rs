//! The outward half of a bridge: the publishes of one batch, sent within the other broker's window.

use std::collections::{HashMap, VecDeque};

use heronry_mqtt::{Ack, Packet, Publish, QoS, Reason};

use super::link::{Link, refusal};
use crate::{Problem, RecordId, Rejected};

/// Bytes that wait for the socket. Full: no further publish is encoded.
const BACKLOG_BYTES_MAX: usize = 256 << 10;

/// Records since the first in doubt. Full: the sink waits.
const DOUBTED_MAX: usize = 1 << 16;

/// The records of a batch that go out, and those of earlier batches that are [in doubt](Self::is_in_doubt).
#[derive(Default)]
pub(super) struct Outward {
    ids: Vec<RecordId>,
    unsent: VecDeque<Publish>,
    /// Indexes into `ids`, by packet identifier.
    in_flight: HashMap<u16, usize>,
    last_id: u16,
    /// The first record with QoS 0. It counts only when a later ping has been answered.
    unanswered: Option<usize>,
    pub(super) rejected: Vec<Rejected>,
    /// Refusals that may hold for every record, such as a missing right. They are the records' only if the other broker
    /// takes one.
    suspects: Vec<(usize, Problem)>,
    has_taken: bool,
    /// The last publish with QoS 0.
    witness: Option<(RecordId, Publish)>,
}

impl Outward {
    pub(super) fn push(&mut self, id: RecordId, publish: Publish) {
        self.ids.push(id);
        self.unsent.push_back(publish);
    }

    /// Sends as much as there is room for, and returns whether that was any.
    pub(super) fn send(&mut self, link: &mut Link) -> bool {
        let before = self.unsent.len();
        while self.in_flight.len() < link.limits.window
            && link.backlog() < BACKLOG_BYTES_MAX
            && let Some(mut publish) = self.unsent.pop_front()
        {
            let index = self.ids.len() - self.unsent.len() - 1;
            if publish.qos == QoS::AtMostOnce {
                self.unanswered.get_or_insert(index);
                self.witness = Some((self.ids[index], publish.clone()));
            } else {
                publish.id = self.free_id();
                self.in_flight.insert(publish.id, index);
            }
            link.send(&Packet::Publish(publish));
        }
        self.unsent.len() < before
    }

    /// Takes a PUBACK (§3.4.2.1).
    pub(super) fn acknowledged(&mut self, ack: &Ack) -> Result<(), Problem> {
        let Some(&index) = self.in_flight.get(&ack.id) else {
            return Ok(());
        };
        let id = self.ids[index];
        let refused = || refusal(&format!("refuses the record {id}"), ack.reason, &ack.properties);
        match ack.reason {
            reason if !reason.is_error() => self.has_taken = true,
            Reason::TOPIC_NAME_INVALID | Reason::PAYLOAD_FORMAT_INVALID | Reason::PACKET_TOO_LARGE => {
                self.rejected.push(Rejected {
                    id,
                    reason: refused().0,
                });
            }
            Reason::NOT_AUTHORIZED | Reason::IMPLEMENTATION_SPECIFIC_ERROR => self.suspects.push((index, refused())),
            _ => return Err(refused()),
        }
        self.in_flight.remove(&ack.id);
        Ok(())
    }

    /// Whether all are sent, and those with QoS 1 answered.
    pub(super) fn is_answered(&self) -> bool {
        self.unsent.is_empty() && self.in_flight.is_empty()
    }

    /// Whether there are suspects, and the other broker has taken no record.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.suspects.is_empty() && !self.has_taken
    }

    /// Whether later records may still settle a doubt, and there is room for them.
    pub(super) fn may_look_ahead(&self) -> bool {
        self.is_in_doubt() && self.ids.len() < DOUBTED_MAX
    }

    /// In doubt, repeats the last publish of QoS 0 with QoS 1, which is answered. Returns whether it does.
    pub(super) fn call_witness(&mut self) -> bool {
        let Some((id, mut publish)) = self.witness.take().filter(|_| self.is_in_doubt()) else {
            return false;
        };
        publish.qos = QoS::AtLeastOnce;
        self.push(id, publish);
        true
    }

    pub(super) const fn needs_ping(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Ends a batch whose answers, that to the ping included, have all come.
    pub(super) fn finish(&mut self) -> Result<(), Problem> {
        self.unanswered = None;
        if let Some((_, problem)) = self.suspects.first().filter(|_| !self.has_taken) {
            return Err(problem.clone());
        }
        for (index, Problem(reason)) in std::mem::take(&mut self.suspects) {
            let id = self.ids[index];
            self.rejected.push(Rejected { id, reason });
        }
        Ok(())
    }

    /// The records before the first that is neither taken nor rejected.
    pub(super) fn settled(&self) -> &[RecordId] {
        let suspects = self.suspects.iter().map(|(index, _)| *index);
        let open = self.in_flight.values().copied().chain(self.unanswered).chain(suspects);
        &self.ids[..open.min().unwrap_or(self.ids.len() - self.unsent.len())]
    }

    fn free_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id % u16::MAX + 1;
            if !self.in_flight.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}
