//! The outward half of a bridge: the publishes of one batch, sent within the other broker's window.

use std::collections::{BTreeMap, HashMap, HashSet};

use heronry_mqtt::{Ack, Packet, Publish, QoS, Reason};

use super::link::{Link, refusal};
use crate::{Problem, RecordId, Rejected, verdict::Answers};

/// Bytes that wait for the socket. Full: no further publish is encoded.
const BACKLOG_BYTES_MAX: usize = 256 << 10;

/// Topics of which a record may show that the other broker takes any.
const WITNESSES_MAX: usize = 4;

/// The records of a batch that go out.
#[derive(Default)]
pub(super) struct Outward {
    pub(super) ids: Vec<RecordId>,
    publishes: Vec<Publish>,
    /// How many of `ids` are sent.
    sent: usize,
    /// After a hang-up, the window: it begins at 1 and grows with each answer.
    cautious_window: Option<usize>,
    /// Indexes into `ids`, by packet identifier.
    in_flight: HashMap<u16, usize>,
    last_id: u16,
    /// The first record with QoS 0. It counts only when a later ping has been answered.
    pub(super) unanswered: Option<usize>,
    rejected: Vec<Rejected>,
    /// Refusals that may hold for every record, such as a missing right.
    suspects: BTreeMap<usize, Rejected>,
    pub(super) last_taken: Option<usize>,
    /// The last record with QoS 0.
    last_unanswered: Option<usize>,
    /// Records that were taken ahead of their turn.
    pub(super) witnessed: HashSet<RecordId>,
    /// For each topic, the bytes of the smallest payload that is rejected for a hang-up.
    hung_up_at: HashMap<String, usize>,
}

impl Outward {
    pub(super) fn push(&mut self, id: RecordId, publish: Publish) {
        self.ids.push(id);
        self.publishes.push(publish);
    }

    /// Sends as much as there is room for, and returns whether that was any.
    pub(super) fn send(&mut self, link: &mut Link) -> bool {
        let (before, window) = (
            self.sent,
            link.limits
                .window
                .min(link.window)
                .min(self.cautious_window.unwrap_or(usize::MAX)),
        );
        while self.in_flight.len() < window
            && link.backlog() < BACKLOG_BYTES_MAX
            && let Some(mut publish) = self.unsent().first().cloned()
            && link.takes_turn()
        {
            let index = self.sent;
            self.sent += 1;
            if self.cautious_window.is_some() {
                publish.qos = link.limits.qos_max;
            }
            if publish.qos == QoS::AtMostOnce {
                self.unanswered.get_or_insert(index);
                self.last_unanswered = Some(index);
            } else {
                publish.id = self.free_id();
                self.in_flight.insert(publish.id, index);
            }
            link.send(&Packet::Publish(publish));
        }
        self.sent > before
    }

    /// Takes a PUBACK (§3.4.2.1).
    pub(super) fn acknowledged(&mut self, ack: &Ack) -> Result<(), Problem> {
        let Some(&index) = self.in_flight.get(&ack.id) else {
            return Ok(());
        };
        let id = self.ids[index];
        let refused = || refusal(&format!("refuses the record {id}"), ack.reason, &ack.properties);
        let rejected = || Rejected {
            id,
            reason: refused().0,
        };
        match ack.reason {
            reason if !reason.is_error() => self.last_taken = self.last_taken.max(Some(index)),
            Reason::TOPIC_NAME_INVALID | Reason::PAYLOAD_FORMAT_INVALID | Reason::PACKET_TOO_LARGE => {
                self.rejected.push(rejected());
            }
            Reason::NOT_AUTHORIZED | Reason::IMPLEMENTATION_SPECIFIC_ERROR => {
                self.suspects.insert(index, rejected());
            }
            _ => return Err(refused()),
        }
        self.in_flight.remove(&ack.id);
        self.cautious_window = self.cautious_window.map(|window| window + 1);
        Ok(())
    }

    /// Whether all are sent, and those with QoS 1 answered.
    pub(super) fn is_answered(&self) -> bool {
        self.unsent().is_empty() && self.in_flight.is_empty()
    }

    /// Notes the answers. Returns a later record with QoS 0 than all that were taken: its repeat would get an answer.
    pub(super) fn report(mut self, answers: &mut Answers) -> Option<(RecordId, Publish)> {
        let open = self.in_flight.into_values().chain(self.unanswered).min();
        answers.reached = self.ids[..open.unwrap_or(self.sent)]
            .iter()
            .map(|id| (id.part, id.at))
            .collect();
        answers.rejected.append(&mut self.rejected);
        for index in 0..self.sent {
            if let Some(refusal) = self.suspects.remove(&index) {
                answers.suspect(refusal);
            } else if self.last_taken == Some(index) {
                answers.taken();
            }
        }
        let index = self.last_unanswered.filter(|index| Some(*index) > self.last_taken)?;
        Some((self.ids[index], self.publishes.swap_remove(index)))
    }

    /// After a hang-up, makes the unanswered records unsent. Returns the first if it was all that a connection has had.
    pub(super) fn rewind(&mut self) -> Option<(RecordId, Publish)> {
        let was_alone = self.cautious_window.replace(1) == Some(1);
        let open = self
            .in_flight
            .drain()
            .map(|(_, index)| index)
            .chain(self.unanswered.take());
        let (from, until) = (open.min()?, self.sent);
        let again = HashSet::<_>::from_iter(&self.ids[from..until]);
        self.rejected.retain(|rejected| !again.contains(&rejected.id));
        self.suspects.retain(|index, _| *index < from);
        self.sent = from;
        was_alone.then(|| (self.ids[from], self.unsent()[0].clone()))
    }

    /// Records behind the next one that are unlike it: the first of the plainest other topics, the smallest, and the last.
    pub(super) fn witnesses(&self) -> Vec<(RecordId, Publish)> {
        let mut later = self.ids[self.sent..].iter().zip(self.unsent());
        let mut topics = HashSet::<_>::from_iter(later.next().map(|(_, it)| it.topic.as_str()));
        let unused = later.clone().filter(|(id, _)| !self.witnessed.contains(*id));
        let smallest = unused
            .clone()
            .min_by_key(|(_, it)| it.topic.as_str().len() + it.payload.len());
        let mut firsts = Vec::from_iter(unused.filter(|(_, it)| topics.insert(it.topic.as_str())));
        // Brokers refuse topics for unusual characters and for their depth.
        firsts.sort_by_key(|(_, it)| {
            let is_unusual = |c: char| !c.is_ascii_alphanumeric() && !"/-_".contains(c);
            (
                it.topic.as_str().contains(is_unusual),
                it.topic.as_str().matches('/').count(),
            )
        });
        let used = later.clone().rfind(|(id, _)| self.witnessed.contains(*id));
        let chosen = firsts
            .into_iter()
            .take(WITNESSES_MAX)
            .chain(smallest)
            .chain(used)
            .chain(later.next_back());
        chosen.map(|(id, publish)| (*id, publish.clone())).collect()
    }

    /// Whether a publish with this topic, and no larger, has been rejected for a hang-up.
    pub(super) fn has_rejected_like(&self, publish: &Publish) -> bool {
        let smallest = self.hung_up_at.get(publish.topic.as_str());
        smallest.is_some_and(|bytes| *bytes <= publish.payload.len())
    }

    /// Gives up the first unsent record, at which the other broker hangs up.
    pub(super) fn reject_next(&mut self, reason: String) {
        let (id, Publish { topic, payload, .. }) = (self.ids[self.sent], &self.publishes[self.sent]);
        let smallest = self.hung_up_at.entry(topic.as_str().to_owned()).or_insert(usize::MAX);
        *smallest = payload.len().min(*smallest);
        self.rejected.push(Rejected { id, reason });
        self.sent += 1;
    }

    fn unsent(&self) -> &[Publish] {
        &self.publishes[self.sent..]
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
