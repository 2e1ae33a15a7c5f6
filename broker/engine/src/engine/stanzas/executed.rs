//! Idempotent frames. A frame whose evaluation wrote rows is noted in the same batch, with its answer. A repeat of the
//! frame after a failover finds the note and gets that answer, so no request is carried out twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::engine::session::FRAMES_MAX;
use crate::engine::{Engine, Io, Transaction};
use crate::link::{Forward, FrameId, Origin, SessionId};
use crate::rows::Deadlines;
use crate::tables::{OwnSlot, Table, account_key, shard_key};
use heronry_rows::{Key, Rows, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// In a note of parts, the frame under which the progress of one is kept. No session gets so far.
const PROGRESS: u64 = u64::MAX;

/// The most deadlines that one tick examines.
const DEADLINES: usize = 256;

/// The frames of one session that this account has executed and that may still be repeated.
#[derive(Clone, PartialEq, prost::Message)]
struct ExecutedRow {
    #[prost(message, repeated, tag = "1")]
    frames: Vec<ExecutedFrame>,
    /// When the last one was added, in the shard's microseconds.
    #[prost(uint64, tag = "2")]
    at: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ExecutedFrame {
    #[prost(uint64, tag = "1")]
    frame: u64,
    /// [`Stanza::encode`]; in a note of archived frames, the id of the message.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    replies: Vec<Bytes>,
    /// An edge may still hold the stanza and report it late, so the note outlasts the sender's repeats.
    #[prost(bool, tag = "3")]
    is_lasting: bool,
}

impl ExecutedRow {
    /// Drops the frames that cannot be repeated any more, except the last [`FRAMES_MAX`] lasting ones.
    fn forget_up_to(&mut self, settled: u64) {
        let lasting = self.frames.iter().rev().filter(|executed| executed.is_lasting);
        let oldest = lasting.take(FRAMES_MAX as usize).map(|executed| executed.frame).min();
        let lasts = |executed: &ExecutedFrame| executed.is_lasting && Some(executed.frame) >= oldest;
        self.frames
            .retain(|executed| executed.frame > settled || lasts(executed));
    }

    /// Notes a frame as lasting.
    fn prolong(&mut self, frame: u64) {
        if !self.frames.iter().any(|executed| executed.frame == frame) {
            self.frames.push(ExecutedFrame::new(frame, Vec::new()));
        }
        for executed in &mut self.frames {
            executed.is_lasting |= executed.frame == frame;
        }
    }
}

impl ExecutedFrame {
    fn new(frame: u64, replies: Vec<Bytes>) -> Self {
        Self {
            frame,
            replies,
            is_lasting: false,
        }
    }
}

/// The key of an entity's note of the frames of one session.
pub(crate) fn executed_key(entity: impl AsRef<str>, session: SessionId) -> Key {
    account_key(Table::Executed, entity.as_ref(), &session.to_bytes())
}

/// The key of the note of archived frames. Archiving does not count as execution: a repeat is still delivered.
fn archived_key(account: &BareJid, session: SessionId) -> Key {
    [&executed_key(account, session)[..], b"a"].concat().into()
}

/// The key of the note that a session was given up. It has no frames.
fn given_up_key(account: &BareJid, session: SessionId) -> Key {
    [&executed_key(account, session)[..], b"g"].concat().into()
}

impl Engine {
    /// The entity's replies to a frame, if its evaluation wrote rows.
    pub fn executed(
        &self,
        entity: impl AsRef<str>,
        session: SessionId,
        frame: u64,
        io: &Io<'_>,
    ) -> Option<Vec<Arc<Stanza>>> {
        self.noted_replies(&executed_key(entity, session), frame, io)
    }

    /// Whether an account has noted a later frame of the same session.
    pub(super) fn has_executed_after(&self, account: &BareJid, forward: &Forward, io: &Io<'_>) -> bool {
        let row = self.executed_row(&executed_key(account, forward.session), io);
        row.is_some_and(|row| row.frames.iter().any(|executed| executed.frame > forward.frame))
    }

    /// This shard's replies to its part of a request that changes several shards, if the request is a repeat and the
    /// part was done.
    pub fn executed_part(&self, request: &Forward, io: &Io<'_>) -> Option<Vec<Arc<Stanza>>> {
        let key = request.repeat.then(|| self.part_key(request.session))?;
        self.noted_replies(&key, request.frame, io)
    }

    /// Notes that this shard has done its part of a request.
    pub fn note_executed_part(
        &mut self,
        transaction: &mut Transaction,
        request: &Forward,
        replies: &[Arc<Stanza>],
        io: &mut Io<'_>,
    ) {
        let replies = replies.iter().map(|reply| reply.encode()).collect();
        self.note(transaction, self.part_key(request.session), request.id(), replies, io);
    }

    /// How far this shard has come with its part of a request, if the request is a repeat.
    pub fn progress_of_part(&self, request: &Forward, io: &Io<'_>) -> Option<Bytes> {
        let key = request.repeat.then(|| self.part_key(request.session))?;
        let mut frames = self.executed_row(&key, io)?.frames.into_iter();
        match &frames.find(|executed| executed.frame == PROGRESS)?.replies[..] {
            [frame, position] if **frame == request.frame.to_be_bytes() => Some(position.clone()),
            _ => None,
        }
    }

    /// Notes how far the transaction brings a part that takes several batches. A session has one such position.
    pub fn note_progress_of_part(
        &mut self,
        transaction: &mut Transaction,
        request: &Forward,
        position: Bytes,
        io: &Io<'_>,
    ) {
        let key = self.part_key(request.session);
        let mut row = self.renewed_note(transaction, &key, io);
        row.frames.retain(|executed| executed.frame != PROGRESS);
        let progress = vec![Bytes::copy_from_slice(&request.frame.to_be_bytes()), position];
        row.frames.push(ExecutedFrame::new(PROGRESS, progress));
        transaction.put(key, &row);
    }

    /// The key of the note of parts. They belong to no entity.
    fn part_key(&self, session: SessionId) -> Key {
        shard_key(Table::Executed, self.own_slot(), &session.to_bytes())
    }

    fn noted_replies(&self, key: &Key, frame: u64, io: &Io<'_>) -> Option<Vec<Arc<Stanza>>> {
        let row = self.executed_row(key, io)?;
        let executed = row.frames.into_iter().find(|executed| executed.frame == frame)?;
        let decode = |reply| Stanza::decode(reply).ok().map(Arc::new);
        Some(executed.replies.into_iter().filter_map(decode).collect())
    }

    /// Notes that the transaction executes a frame, with these replies.
    pub fn note_executed(
        &mut self,
        transaction: &mut Transaction,
        entity: impl AsRef<str>,
        id: FrameId,
        replies: &[Arc<Stanza>],
        io: &mut Io<'_>,
    ) {
        let replies = replies.iter().map(|reply| reply.encode()).collect();
        self.note(transaction, executed_key(entity, id.session), id, replies, io);
    }

    /// The id under which an account has archived the message of that frame. It may not have been delivered.
    pub fn archived_as(&self, account: &BareJid, forward: &Forward, io: &Io<'_>) -> Option<String> {
        let row = self.executed_row(&archived_key(account, forward.session), io)?;
        let archived = row.frames.iter().find(|archived| archived.frame == forward.frame)?;
        String::from_utf8(archived.replies.first()?.to_vec()).ok()
    }

    /// Notes that the transaction archives the message of that frame.
    pub fn note_archived(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        forward: &Forward,
        id: &str,
        io: &mut Io<'_>,
    ) {
        let key = archived_key(account, forward.session);
        let id = Bytes::copy_from_slice(id.as_bytes());
        self.note(transaction, key, forward.id(), vec![id], io);
    }

    /// Notes that the transaction ends a session whose deliveries in flight are unknown. A silent replica may have them.
    pub(crate) fn note_given_up(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        session: SessionId,
        io: &Io<'_>,
    ) {
        let key = given_up_key(account, session);
        let row = self.renewed_note(transaction, &key, io);
        transaction.put(key, &row);
    }

    /// Whether a session has that note.
    pub(crate) fn was_given_up(&self, account: &BareJid, session: SessionId, io: &Io<'_>) -> bool {
        self.executed_row(&given_up_key(account, session), io).is_some()
    }

    fn note(&mut self, transaction: &mut Transaction, key: Key, id: FrameId, replies: Vec<Bytes>, io: &mut Io<'_>) {
        let mut row = self.renewed_note(transaction, &key, io);
        row.forget_up_to(id.settled);
        row.frames.push(ExecutedFrame::new(id.frame, replies));
        transaction.put(key, &row);
    }

    /// Makes the note of a repeated message lasting, if the transaction writes one. A former leader may have given the
    /// first attempt to an edge.
    pub(super) fn prolong_note(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        repeat: &Forward,
        io: &mut Io<'_>,
    ) {
        let key = executed_key(account, repeat.session);
        if let Some(Write::Put(..)) = transaction.written(&key) {
            let mut row = self.renewed_note(transaction, &key, io);
            row.prolong(repeat.frame);
            transaction.replace(key, &row);
        }
    }

    /// Notes that the transaction takes responsibility for frames whose stanzas went to a session of `account`, so that
    /// a repeat is only acknowledged. The session is losing its socket, and with it the edge's duplicate detection.
    pub(crate) fn note_delivered(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        origins: impl Iterator<Item = Origin>,
        io: &mut Io<'_>,
    ) {
        let mut senders: BTreeMap<SessionId, Vec<u64>> = BTreeMap::new();
        for origin in origins {
            if let Origin::Frame { session, frame } = origin {
                senders.entry(session).or_default().push(frame);
            }
        }
        for (session, mut frames) in senders {
            let key = executed_key(account, session);
            let mut row = self.renewed_note(transaction, &key, io);
            // Of one stream, no more than the last frames can be repeated.
            frames.sort_unstable();
            for frame in frames.drain(frames.len().saturating_sub(FRAMES_MAX as usize)..) {
                row.prolong(frame);
            }
            let last = row.frames.iter().map(|executed| executed.frame).max();
            row.forget_up_to(last.unwrap_or_default().saturating_sub(FRAMES_MAX));
            transaction.put(key, &row);
        }
    }

    fn executed_row(&self, key: &Key, io: &Io<'_>) -> Option<ExecutedRow> {
        let row = self.overlay.over(io.rows).row(key).unwrap_or_else(|error| {
            tracing::error!(%error, "a note of executed frames cannot be read");
            None
        })?;
        ExecutedRow::decode(row).ok()
    }

    /// The note under a key, dated now, for frames to be added. A new note gets its deadline.
    fn renewed_note(&mut self, transaction: &mut Transaction, key: &Key, io: &Io<'_>) -> ExecutedRow {
        let at = self.stamp(io).0;
        let row = self.row_after(transaction, key, io);
        let row = row.and_then(|row| ExecutedRow::decode(row).ok());
        if row.is_none() {
            self.expire_note_at(transaction, at + self.executed_keep_micros(), key);
        }
        let frames = row.unwrap_or_default().frames;
        ExecutedRow { frames, at }
    }

    /// The time for which a note is kept.
    fn executed_keep_micros(&self) -> u64 {
        u64::try_from(self.config.limits.executed_keep.as_micros()).unwrap_or(u64::MAX / 2)
    }

    fn expire_note_at(&mut self, transaction: &mut Transaction, due: u64, key: &[u8]) {
        transaction.put_bytes(Deadlines::key(Table::Deadline, self.own_slot(), due, key), Bytes::new());
        self.executed_deadlines.note(due);
    }

    /// Removes expired notes, and postpones the deadline of those that have been extended.
    pub(crate) fn forget_executed(&mut self, io: &mut Io<'_>) {
        let prefix = shard_key(Table::Deadline, self.own_slot(), &[]);
        let (rows, now) = (self.overlay.over(io.rows), io.now.0);
        let deadlines = self.executed_deadlines.due(&prefix, &rows, now, DEADLINES);
        if deadlines.is_empty() {
            return;
        }
        let mut transaction = Transaction::of_shard();
        for due in deadlines {
            // A split has moved the note of a part to another own slot.
            let moved = OwnSlot::of_key(&due.name).map(|_| self.own_slot().rebase(&due.name));
            let (key, keep) = (moved.unwrap_or(due.name), self.executed_keep_micros());
            match self.executed_row(&key, io) {
                Some(row) if row.at.saturating_add(keep) > now => {
                    self.expire_note_at(&mut transaction, row.at + keep, &key);
                }
                Some(_) => transaction.delete(key),
                None => {}
            }
            transaction.delete(due.key);
        }
        self.finish(transaction, io);
    }
}
