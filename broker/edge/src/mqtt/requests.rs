//! Requests that the shard has not answered: numbered, bounded, and kept for the next leader.
//!
//! Publishes with QoS 0 are not kept. One in every so many gets a number and stands for those before it, so they are
//! under backpressure, too.

use std::collections::VecDeque;
use std::time::Duration;

use heronry_broker_engine::link::mqtt::{Action, Done, FRAMES_MAX};
use heronry_mqtt::{Ack, Error, Packet, Reason, SubAck, Version};

/// What may be unanswered. Full: the socket is not read.
const WINDOW: Load = Load {
    requests: FRAMES_MAX as u32,
    bytes: 256 << 10,
};

/// What is sent without a number before a request gets one.
const UNNUMBERED_MAX: Load = Load {
    requests: WINDOW.requests / 4,
    bytes: WINDOW.bytes / 4,
};

/// The unanswered requests of one connection. It holds no memory while there are none.
#[derive(Default)]
pub(super) struct Requests {
    last_frame: u64,
    unnumbered: Load,
    open: Option<Box<Open>>,
}

#[derive(Default)]
struct Open {
    frames: VecDeque<Unanswered>,
    load: Load,
    /// When the shard last answered, or the first request was made.
    since: Duration,
    /// The reason codes of the answered parts of a packet with many filters, and the limit that one of them has met.
    parts: (Vec<u8>, Option<String>),
}

struct Unanswered {
    frame: u64,
    reply: Reply,
    load: Load,
    /// `None` when it must not be sent again.
    action: Option<Action>,
    was_sent: bool,
}

#[derive(Clone, Copy, Default)]
struct Load {
    requests: u32,
    bytes: u32,
}

impl Load {
    fn is_below(self, limit: Self) -> bool {
        self.requests < limit.requests && self.bytes < limit.bytes
    }
}

impl Requests {
    pub(super) fn has_room(&self) -> bool {
        self.open.as_ref().is_none_or(|open| open.load.is_below(WINDOW))
    }

    /// Since when an answer is awaited.
    pub(super) fn waiting_since(&self) -> Option<Duration> {
        self.open.as_ref().map(|open| open.since)
    }

    /// An answer is awaited from then, unless the wait has begun later.
    pub(super) fn shard_progressed(&mut self, at: Duration) {
        if let Some(open) = &mut self.open {
            open.since = open.since.max(at);
        }
    }

    /// Notes a request, which is sent now if the shard has a leader. Returns its number, or 0.
    pub(super) fn add(&mut self, action: &Action, reply: Reply, has_leader: bool, now: Duration) -> u64 {
        self.unnumbered.requests += 1;
        self.unnumbered.bytes += action.encoded_len() as u32;
        let is_kept = !has_leader || is_repeatable(action);
        if !is_kept && self.unnumbered.is_below(UNNUMBERED_MAX) {
            return 0;
        }
        let load = std::mem::take(&mut self.unnumbered);
        let open = self.open.get_or_insert_with(|| {
            Box::new(Open {
                since: now,
                ..Open::default()
            })
        });
        open.load.requests += load.requests;
        open.load.bytes += load.bytes;
        self.last_frame += 1;
        open.frames.push_back(Unanswered {
            frame: self.last_frame,
            reply,
            load,
            action: is_kept.then(|| action.clone()),
            was_sent: has_leader,
        });
        self.last_frame
    }

    /// The request with this number, if it is unanswered and kept.
    pub(super) fn action(&self, frame: u64) -> Option<&Action> {
        let mut frames = self.open.as_ref()?.frames.iter();
        frames.find(|unanswered| unanswered.frame == frame)?.action.as_ref()
    }

    /// Takes the shard's answer. Returns what is due to the client: nothing for a repeat, or before the last part of a
    /// packet. `limit` names the limit that a request has met.
    pub(super) fn answered(
        &mut self,
        Done {
            frame,
            mut reasons,
            explanation,
        }: Done,
        now: Duration,
        limit: impl FnOnce(&Action, &[u8]) -> Option<String>,
    ) -> Option<(Reply, Vec<u8>, Option<String>)> {
        let open = self.open.as_mut()?;
        let unanswered = open.frames.iter().find(|unanswered| unanswered.frame == frame)?;
        let mut limit = explanation.or_else(|| limit(unanswered.action.as_ref()?, &reasons));
        let reply = unanswered.reply;
        if matches!(reply, Reply::Part | Reply::SubAck(_) | Reply::UnsubAck(_)) {
            let (earlier, earlier_limit) = std::mem::take(&mut open.parts);
            (reasons, limit) = ([earlier, reasons].concat(), earlier_limit.or(limit));
        }
        let due = if matches!(reply, Reply::Part) {
            open.parts = (reasons, limit);
            None
        } else {
            Some((reply, reasons, limit))
        };
        self.forget(frame, now);
        due
    }

    /// Forgets all, because a refusal ends the connection. A next leader would not get the refused request, and would let
    /// those behind it overtake its repeat.
    pub(super) fn give_up(&mut self) {
        self.open = None;
    }

    fn forget(&mut self, frame: u64, now: Duration) -> Option<()> {
        let open = self.open.as_mut()?;
        let at = open.frames.iter().position(|unanswered| unanswered.frame == frame)?;
        let Unanswered { load, .. } = open.frames.remove(at)?;
        open.load.requests -= load.requests;
        open.load.bytes -= load.bytes;
        open.since = now;
        self.open.take_if(|open| open.frames.is_empty());
        Some(())
    }

    /// Sends what a new leader has to get: each request with its number, and whether it is a repeat.
    pub(super) fn repeat(&mut self, now: Duration, mut send: impl FnMut(u64, bool, Action)) {
        let Some(open) = &mut self.open else { return };
        open.since = now;
        let mut lost = Vec::new();
        for unanswered in &mut open.frames {
            let Some(action) = unanswered.action.take() else {
                lost.push(unanswered.frame);
                continue;
            };
            unanswered.action = is_repeatable(&action).then(|| action.clone());
            let is_repeat = std::mem::replace(&mut unanswered.was_sent, true);
            send(unanswered.frame, is_repeat, action);
        }
        for frame in lost {
            self.forget(frame, now);
        }
    }
}

/// Whether the shard recognizes a repeat of it.
fn is_repeatable(action: &Action) -> bool {
    !matches!(action, Action::Publish(publish) if publish.message.qos == 0 && !publish.message.retain)
}

/// The packet that answers a request, with its identifier.
#[derive(Clone, Copy)]
pub(super) enum Reply {
    Nothing,
    /// Some filters of a SUBSCRIBE or UNSUBSCRIBE; the last ones bring its answer.
    Part,
    PubAck(u16),
    PubRec(u16),
    PubComp(u16),
    SubAck(u16),
    UnsubAck(u16),
    /// The session writes it, for that has the method.
    Auth,
}

impl Reply {
    /// The packet with the shard's reason codes.
    ///
    /// # Errors
    /// The request is refused in a way that only the end of the connection can express.
    pub(super) fn packet(self, reasons: &[u8], version: Version) -> Result<Option<Packet>, Error> {
        let reason = reasons.first().copied().map_or(Reason::UNSPECIFIED_ERROR, Reason);
        let reason = match reason {
            heronry_broker_engine::link::mqtt::LABEL_DENIED => Reason::NOT_AUTHORIZED,
            reason => heronry_broker_engine::quotas::Quota::for_client(reason),
        };
        let ack = |id| Ack { reason, ..Ack::new(id) };
        let suback = |id| SubAck {
            id,
            reasons: reasons.iter().copied().map(Reason).collect(),
            ..SubAck::default()
        };
        Ok(Some(match self {
            Self::Auth if reason.is_error() => return Err(Error::new(reason, "the login cannot be renewed")),
            Self::Nothing | Self::Part | Self::Auth => return Ok(None),
            Self::PubAck(_) | Self::PubRec(_) if reason.is_error() && !fits_puback(reason, version) => {
                return Err(Error::new(reason, "a publish was refused"));
            }
            Self::PubComp(_) if reason.is_error() && reason != Reason::PACKET_IDENTIFIER_NOT_FOUND => {
                return Err(Error::new(reason, "a release has failed"));
            }
            Self::PubAck(id) => Packet::PubAck(ack(id)),
            Self::PubRec(id) => Packet::PubRec(ack(id)),
            Self::PubComp(id) => Packet::PubComp(ack(id)),
            Self::SubAck(id) => Packet::SubAck(suback(id)),
            Self::UnsubAck(id) => Packet::UnsubAck(suback(id)),
        }))
    }
}

/// Whether PUBACK and PUBREC can carry this error (§3.4.2.1). In MQTT 3.1.1 they always mean that the message is safe.
fn fits_puback(error: Reason, version: Version) -> bool {
    version == Version::V5
        && matches!(
            error,
            Reason::UNSPECIFIED_ERROR
                | Reason::IMPLEMENTATION_SPECIFIC_ERROR
                | Reason::NOT_AUTHORIZED
                | Reason::TOPIC_NAME_INVALID
                | Reason::PACKET_IDENTIFIER_IN_USE
                | Reason::QUOTA_EXCEEDED
                | Reason::PAYLOAD_FORMAT_INVALID
        )
}
