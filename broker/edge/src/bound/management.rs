//! Stream management (XEP-0198) of a bound connection: enabling it, and acknowledging the device's stanzas.

use std::time::Duration;

use super::Bound;
use crate::{Config, End, Io};
use heronry_broker_engine::link::{Conn, Managed, ToShard};
use heronry_xmpp::stanza::Condition;
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::sm::{self, Counter, Nonza};

/// How long after binding a silent device may still send `<enable/>`, which XEP-0198 §3 allows no earlier.
pub(super) const ENABLE_WAIT: Duration = Duration::from_secs(3);

impl Bound {
    pub(super) fn nonza(&mut self, conn: Conn, nonza: Nonza, io: &mut Io<'_>) -> Result<(), End> {
        match nonza {
            Nonza::Enable(_) if self.managed.is_some() => {
                // XEP-0198 §3 would also have the stream end, which helps nobody: its session is managed, as the client
                // wants it.
                self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io);
            }
            // It could not be told.
            Nonza::Enable(_) if self.is_mute() => {}
            Nonza::Enable(enable) => {
                self.pending.make_mut().enabling = Some(enable);
                self.outgoing.keep_written();
                self.enable(conn, io);
            }
            Nonza::Resume(_) => self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io),
            Nonza::Request if self.managed.is_none() => {
                self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io);
            }
            Nonza::Request => self.acknowledge(io),
            Nonza::Ack(ack) if self.managed.is_some() => {
                self.outgoing.acknowledge(ack.h).map_err(StreamError::from)?;
            }
            // Counting has not begun.
            Nonza::Ack(_) => {}
            Nonza::Enabled(_) | Nonza::Resumed(_) | Nonza::Failed(_) => {
                return Err(StreamError::unsupported_stanza_type().into());
            }
        }
        Ok(())
    }

    pub(super) fn enable(&mut self, conn: Conn, io: &mut Io<'_>) {
        let Some(enable) = self.pending.enabling else { return };
        let request = ToShard::Enable {
            conn,
            session: self.session,
            base: self.last_frame(),
            resume: enable.resume,
            max: enable.max_seconds,
        };
        self.send(request, io);
        self.pending.make_mut().waits_since.get_or_insert(io.elapsed);
    }

    /// XEP-0198 §4: `<r/>` is answered at once, or as soon as what came before it is accepted.
    fn acknowledge(&mut self, io: &mut Io<'_>) {
        let last = self.last_frame();
        if last == self.accepted && self.pending.asked.is_none() {
            return self.write_ack(io);
        }
        let pending = self.pending.make_mut();
        let first = pending.owes_ack.replace(last).unwrap_or(last);
        pending.asked.get_or_insert((first, io.elapsed));
        self.answer_request(false, io);
    }

    /// An answer that cannot wait (`now`) is followed by an unrequested one (XEP-0198 §4): a quiet device may not ask
    /// again for hours.
    pub(super) fn answer_request(&mut self, now: bool, io: &mut Io<'_>) {
        let Some(pending) = self.pending.get_mut() else { return };
        let owed = pending.owes_ack.take_if(|frame| *frame <= self.accepted);
        let asked = pending.asked.take_if(|(frame, _)| now || *frame <= self.accepted);
        if pending.owes_ack.is_some() && asked.is_some_and(|(frame, _)| frame <= self.accepted) {
            // Further requests have come meanwhile. A device that keeps asking must not wait for the last of them.
            pending.asked = Some((self.accepted + 1, io.elapsed));
        }
        if owed.is_some() || asked.is_some() {
            self.write_ack(io);
        }
    }

    fn write_ack(&self, io: &mut Io<'_>) {
        if let Some(base) = self.managed {
            let h = Counter(self.accepted.saturating_sub(base) as u32);
            self.write_nonza(&Nonza::Ack(sm::Ack { h }), io);
        }
    }

    pub(super) fn managed(&mut self, managed: &Managed, config: &Config, io: &mut Io<'_>) {
        if self.pending.enabling.is_none() {
            return;
        }
        if self.pending.frames.is_empty() {
            self.pending.make_mut().waits_since = None;
        }
        // The shard gave these before: they do not count.
        self.write_held(io);
        self.pending.make_mut().enabling = None;
        self.outgoing.count_from_here();
        self.managed = Some(managed.base);
        self.resumable_for = resumable_for(managed);
        self.write_nonza(&Nonza::Enabled(enabled(managed, config)), io);
    }

    pub(super) fn write_nonza(&self, nonza: &Nonza, io: &mut Io<'_>) {
        if !self.is_mute() {
            nonza.write(io.bytes);
        }
    }
}

/// How long a session may be resumed, in seconds.
pub(super) fn resumable_for(managed: &Managed) -> u32 {
    managed.id.as_ref().map_or(0, |_| managed.max)
}

/// What the device is told of stream management as it was agreed (XEP-0198 §3).
pub(crate) fn enabled(managed: &Managed, config: &Config) -> sm::Enabled {
    let resume = managed.id.is_some();
    sm::Enabled {
        id: managed.id.clone(),
        resume,
        max_seconds: resume.then_some(managed.max),
        location: config.location.clone().filter(|_| resume),
    }
}
