//! The gate: messages for exposed connections leave in their order, each when the holder has what it tells the device.

use std::sync::Arc;

use super::State;
use crate::engine::{Effect, Engine, Io, SessionIndex};
use crate::link::copies::{Change, Changed, CopyMessage};
use crate::link::{Attachment, Conn, EdgeId, Fanout, ToEdge};

/// Approximate bytes of changes in one message.
const PART_BYTES: usize = 128 << 10;

impl Engine {
    /// Sends a message to an edge, as far as it is not for exposed connections.
    #[inline]
    pub(in crate::engine) fn send_through_gate(&mut self, to: EdgeId, message: ToEdge, io: &mut Io<'_>) {
        match self.copies.nodes.contains(&to.node) {
            true => self.divide_at_gate(to, message, io),
            false => io.send_to_edge(to, self.term, message),
        }
    }

    fn divide_at_gate(&mut self, to: EdgeId, message: ToEdge, io: &mut Io<'_>) {
        let exposed = &mut self.copies.exposed;
        let mut arrives = |conn: Conn, seq: u64| {
            let Some(exposed) = exposed.get_mut(&(to, conn)) else {
                return false;
            };
            exposed.sent = exposed.sent.max(seq);
            true
        };
        let (held, free) = match message {
            ToEdge::Fanout(mut fanout) => {
                let recipients = Vec::from_iter(fanout.recipients.extract_if(.., |it| arrives(it.conn, it.seq)));
                let held = (!recipients.is_empty()).then(|| {
                    ToEdge::Fanout(Box::new(Fanout {
                        stamp: fanout.stamp,
                        serial: fanout.serial,
                        stanza: Arc::clone(&fanout.stanza),
                        recipients,
                    }))
                });
                (held, (!fanout.recipients.is_empty()).then_some(ToEdge::Fanout(fanout)))
            }
            ToEdge::Accepted(mut free) => {
                let held = Vec::from_iter(free.extract_if(.., |(conn, _)| arrives(*conn, 0)));
                let message = |list: Vec<_>| (!list.is_empty()).then_some(ToEdge::Accepted(list));
                (message(held), message(free))
            }
            ToEdge::Deliver { conn, ref delivery } if arrives(conn, delivery.seq) => (Some(message), None),
            ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Remember { conn, .. }
            | ToEdge::Voided { conn, .. }
            | ToEdge::Close { conn, .. }
                if arrives(conn, 0) =>
            {
                (Some(message), None)
            }
            // The round of an edge begins behind all that was for its former connections.
            ToEdge::Lead { .. } | ToEdge::Leading => (Some(message), None),
            _ => (None, Some(message)),
        };
        if let Some(message) = free {
            io.send_to_edge(to, self.term, message);
        }
        if let Some(message) = held {
            self.copies.has_held = true;
            self.hold_for_copy(Effect::Edge(to, message), io);
        }
    }

    /// Whether an answer that takes responsibility for a stanza has to wait, since this step may have left that stanza at the gate.
    #[inline]
    pub(in crate::engine) fn answers_wait_for_copy(&self) -> bool {
        self.copies.has_held && self.copies.backlog() > 0
    }

    /// Performs an effect once the holder has all changes so far, and those that the effect implies.
    pub(in crate::engine) fn hold_for_copy(&mut self, effect: Effect, io: &mut Io<'_>) {
        if self.copies.is_steady() && self.copies.waiting.is_empty() {
            self.admit_to_gate(effect, io);
        } else {
            self.copies.waiting.push_back(effect);
        }
    }

    /// Takes a slice of the effects that have waited for a holder.
    pub(super) fn admit_waiting(&mut self, io: &mut Io<'_>) {
        let mut work = 0;
        while work < self.config.recovery_slice
            && let Some(effect) = self.copies.waiting.pop_front()
        {
            work += match &effect {
                Effect::Edge(_, ToEdge::Fanout(fanout)) => fanout.recipients.len(),
                Effect::Edge(_, ToEdge::Accepted(accepted)) => accepted.len(),
                _ => 1,
            };
            self.admit_to_gate(effect, io);
        }
        match self.copies.waiting.is_empty() {
            true => self.copies.waiting.shrink_to_fit(),
            false => self.recover_later(io),
        }
    }

    fn admit_to_gate(&mut self, effect: Effect, io: &mut Io<'_>) {
        match &effect {
            Effect::Edge(edge, message) if self.copies.state == State::Copying => {
                self.record_message(*edge, message, io);
            }
            Effect::Edge(edge, ToEdge::Deliver { conn, .. }) => self.commit_awaited(*edge, *conn, io),
            _ => {}
        }
        match self.copies.feed.due > self.copies.feed.confirmed {
            true => self.copies.held.push_back((self.copies.feed.due, effect)),
            false => self.leave_gate(effect, io),
        }
    }

    fn leave_gate(&mut self, effect: Effect, io: &mut Io<'_>) {
        match effect {
            Effect::Edge(to, message) => io.send_to_edge(to, self.term, message),
            effect => self.defer(effect),
        }
    }

    /// The holder has the changes up to that number.
    pub(super) fn copies_confirmed(&mut self, tenure: u64, number: u64, io: &mut Io<'_>) {
        let copies = &mut self.copies;
        let is_open = number > copies.feed.confirmed && number <= copies.feed.sent;
        if tenure != copies.tenure || !is_open {
            return;
        }
        (copies.feed.confirmed, copies.feed.since) = (number, io.elapsed);
        copies.search.take_if(|_| !copies.row.is_in_rows);
        while let Some((_, effect)) = self.copies.held.pop_front_if(|(needed, _)| *needed <= number) {
            self.leave_gate(effect, io);
        }
    }

    /// The exposed session at a connection, unless it has left that in a batch that is not committed.
    pub(super) fn exposed_at(&self, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let exposed = self.copies.exposed.get(&(edge, conn))?;
        self.sessions.at(exposed.session, edge, conn)
    }

    /// Commits the messages whose senders were to be answered on the strength of a copy, for which there is no holder.
    fn commit_awaited(&mut self, edge: EdgeId, conn: Conn, io: &mut Io<'_>) {
        let Some(index) = self.exposed_at(edge, conn) else {
            return;
        };
        while self.sessions.is(index, |session| session.outbound.has_waiting_sender())
            && self.keep_delivery(index, io).is_some()
        {}
    }

    fn record_message(&mut self, edge: EdgeId, message: &ToEdge, io: &mut Io<'_>) {
        match message {
            ToEdge::Deliver { conn, delivery } => {
                self.copy_whole(edge, *conn, io);
                self.record(edge, *conn, Changed::Delivery(delivery.clone()), io);
            }
            ToEdge::Fanout(fanout) => {
                for recipient in &fanout.recipients {
                    self.copy_whole(edge, recipient.conn, io);
                }
                self.record(edge, Conn::default(), Changed::Fanout(fanout.clone()), io);
            }
            ToEdge::Accepted(accepted) => {
                for (conn, up_to) in accepted {
                    self.copy_whole(edge, *conn, io);
                    self.record_presence(edge, *conn, io);
                    self.record(edge, *conn, Changed::Accepted(*up_to), io);
                }
            }
            ToEdge::Remember { conn, flags } => {
                self.copy_whole(edge, *conn, io);
                self.record(edge, *conn, Changed::Flags(flags.clone()), io);
            }
            ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Voided { conn, .. } => {
                self.copy_whole(edge, *conn, io);
            }
            _ => {}
        }
    }

    /// Copies the session at a connection, unless this tenure has done that. Returns the bytes that it takes.
    pub(super) fn copy_whole(&mut self, edge: EdgeId, conn: Conn, io: &mut Io<'_>) -> usize {
        let copies = &mut self.copies;
        let exposed = copies.exposed.get_mut(&(edge, conn));
        let Some(exposed) = exposed.filter(|exposed| exposed.tenure != copies.tenure) else {
            return 0;
        };
        let index = self.sessions.at(exposed.session, edge, conn);
        let Some(session) = index.and_then(|index| self.sessions.get(index)) else {
            return 0;
        };
        let sent = exposed.sent;
        let unreleased = session
            .outbound
            .unreleased()
            .filter(|queued| queued.delivery.seq <= sent);
        let whole = Attachment {
            received: sent,
            ..session.attachment(unreleased)
        };
        (exposed.tenure, exposed.number) = (copies.tenure, copies.feed.sent + 1);
        exposed.presence.clone_from(&whole.presence);
        copies.copied += 1;
        self.record(edge, conn, Changed::Whole(Box::new(whole)), io)
    }

    /// Records a session's presence if it has changed. Until its frame is accepted, the device would repeat it.
    fn record_presence(&mut self, edge: EdgeId, conn: Conn, io: &mut Io<'_>) {
        let session = self.exposed_at(edge, conn).and_then(|index| self.sessions.get(index));
        let Some((session, exposed)) = session.zip(self.copies.exposed.get_mut(&(edge, conn))) else {
            return;
        };
        if session.presence.as_ref().map(Arc::as_ptr) != exposed.presence.as_ref().map(Arc::as_ptr) {
            exposed.presence.clone_from(&session.presence);
            let presence = Changed::Presence(session.presence.clone());
            self.record(edge, conn, presence, io);
        }
    }

    /// Records that deliveries were released or voided, if the session has a copy. A copy that is behind with releases
    /// only has more than it needs, so those may wait for other changes.
    #[inline]
    pub(in crate::engine) fn record_progress(&mut self, index: SessionIndex, voided: &[u64], io: &mut Io<'_>) {
        let copies = &self.copies;
        if copies.copied == 0 {
            return;
        }
        let session = self.sessions.get(index);
        let Some(session) = session.filter(|it| copies.of(it).is_some_and(|exposed| copies.is_copied(exposed))) else {
            return;
        };
        let progress = Changed::Progress {
            released: session.outbound.released(),
            acknowledged: session.outbound.acknowledged(),
            voided: voided.to_vec(),
        };
        let due = copies.feed.due;
        self.record(session.edge, session.conn, progress, io);
        if voided.is_empty() {
            self.copies.feed.due = due;
        }
    }

    /// Adds a change to those that the next flush sends. Returns its size.
    pub(super) fn record(&mut self, edge: EdgeId, conn: Conn, what: Changed, io: &mut Io<'_>) -> usize {
        let (feed, size) = (&mut self.copies.feed, what.size());
        feed.unsent.push(Change { edge, conn, what });
        feed.unsent_bytes += size;
        feed.due = feed.sent + 1;
        if feed.unsent_bytes >= PART_BYTES && !self.copies.is_in_rows() {
            self.send_changes(io);
        }
        size
    }

    pub(super) fn send_changes(&mut self, io: &mut Io<'_>) {
        let feed = &mut self.copies.feed;
        if feed.sent == feed.confirmed {
            feed.since = io.elapsed;
        }
        feed.sent += 1;
        feed.unsent_bytes = 0;
        let (number, changes) = (feed.sent, std::mem::take(&mut feed.unsent));
        if self.copies.is_in_rows() {
            return self.save_changes(number, changes, io);
        }
        let message = CopyMessage::Changes { number, changes };
        self.tell_followers(self.copies.row.holder(), self.copies.tenure, message, io);
    }
}
