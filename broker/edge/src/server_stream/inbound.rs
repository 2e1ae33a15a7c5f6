//! Inbound half of a stream: its stanzas are frames of a session of the remote domain, kept until the shard accepts
//! them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Io, Output};
use crate::{Attach, EdgeLimits};
use heronry_broker_engine::link::{Attachment, Binding, Conn, Finding, SessionId, ToShard};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::sm::{Ack, Counter, Nonza};

/// The session, which is bound for the first stanza.
enum Session {
    None,
    Requested(BareJid),
    Bound(SessionId, FullJid),
    Ended,
}

/// The frames of a stream.
pub(super) struct Inbound {
    conn: Conn,
    session: Session,
    /// The shard has been told that the socket is gone.
    detaching: bool,
    /// Frames up to here are accepted.
    accepted: u64,
    /// The frames after that, each with the error that it is to be answered with.
    frames: VecDeque<(Arc<Stanza>, Option<Box<Finding>>)>,
    bytes: usize,
    /// XEP-0198: the frame after which stanzas count.
    base: Option<u64>,
    /// The last frame before the first and before the latest unanswered `<r/>`.
    requested: Option<(u64, u64)>,
}

impl Inbound {
    pub(super) fn new(conn: Conn) -> Self {
        Self {
            conn,
            session: Session::None,
            detaching: false,
            accepted: 0,
            frames: VecDeque::new(),
            bytes: 0,
            base: None,
            requested: None,
        }
    }

    pub(super) fn has_room(&self, limits: &EdgeLimits) -> bool {
        self.frames.len() < limits.frames_max && self.bytes < limits.frames_bytes_max
    }

    /// Whether every frame is accepted.
    pub(super) fn is_drained(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn has_session(&self) -> bool {
        matches!(self.session, Session::Requested(_) | Session::Bound(..))
    }

    pub(super) fn is_managed(&self) -> bool {
        self.base.is_some()
    }

    /// Takes a stanza for the session of `domain`.
    pub(super) fn push(&mut self, domain: &BareJid, stanza: Stanza, refusal: Option<StanzaError>, io: &mut Io<'_>) {
        self.bytes += stanza.size();
        self.frames
            .push_back((stanza.into(), refusal.map(|error| Box::new(Finding::Refused(error)))));
        match self.session {
            Session::None => {
                self.session = Session::Requested(domain.clone());
                self.resubmit(io);
            }
            _ => self.submit(self.frames.len() - 1, false, io),
        }
    }

    pub(super) fn bound(&mut self, binding: Binding, io: &mut Io<'_>) {
        if matches!(self.session, Session::Requested(_)) {
            self.session = Session::Bound(binding.session, binding.full);
            self.submit(0, false, io);
        }
    }

    /// Sends the shard everything that it has not answered.
    pub(super) fn resubmit(&mut self, io: &mut Io<'_>) {
        self.detaching = false;
        let Session::Requested(domain) = &self.session else {
            return self.submit(0, true, io);
        };
        io.out.push(Output::Shard(ToShard::Bind {
            conn: self.conn,
            account: Box::new(domain.clone()),
            resource: None,
            version: 0,
            own: false,
            enable: None,
            carbons: false,
            grant: None,
            remote: None,
        }));
    }

    fn submit(&self, first: usize, repeat: bool, io: &mut Io<'_>) {
        let Session::Bound(session, _) = self.session else {
            return;
        };
        for ((stanza, finding), frame) in self.frames.range(first..).zip(self.accepted + first as u64 + 1..) {
            io.out.push(Output::Shard(ToShard::Submit {
                conn: self.conn,
                session,
                frame,
                settled: self.accepted,
                repeat,
                stanza: Arc::clone(stanza),
                finding: finding.clone(),
            }));
        }
    }

    pub(super) fn accepted(&mut self, up_to: u64) {
        while self.accepted < up_to
            && let Some((stanza, _)) = self.frames.pop_front()
        {
            self.bytes -= stanza.size();
            self.accepted += 1;
        }
    }

    /// What a new leader has to know.
    pub(super) fn attach(&self) -> Attach {
        match &self.session {
            Session::None | Session::Ended => Attach::Nothing,
            Session::Requested(_) => Attach::Asking(self.conn),
            Session::Bound(session, full) => Attach::Session(Box::new(Attachment {
                session: *session,
                conn: self.conn,
                full: full.clone(),
                accepted: self.accepted,
                received: 0,
                released: 0,
                acknowledged: 0,
                seen: Vec::new(),
                unreleased: Vec::new(),
                presence: None,
                flags: None,
            })),
        }
    }

    /// Asks the shard to end the session, once in a term.
    pub(super) fn detach(&mut self, io: &mut Io<'_>) {
        if let Session::Bound(session, _) = self.session
            && !std::mem::replace(&mut self.detaching, true)
        {
            io.out.push(Output::Shard(ToShard::Detach {
                conn: self.conn,
                session,
                released: 0,
                voided: Vec::new(),
                clean: true,
                cause: None,
            }));
        }
    }

    /// The session is over; frames that were not accepted never will be.
    pub(super) fn ended(&mut self) {
        (self.session, self.frames, self.bytes) = (Session::Ended, VecDeque::new(), 0);
    }

    /// XEP-0198 §4: the next stanza is the first that counts.
    pub(super) fn start_counting(&mut self) {
        self.base = Some(self.last_frame());
    }

    /// The peer has sent `<r/>`.
    pub(super) fn acknowledgement_requested(&mut self) {
        let last = self.last_frame();
        self.requested.get_or_insert((last, last)).1 = last;
    }

    /// Answers `<r/>` once the stanzas before it are accepted.
    pub(super) fn answer_request(&mut self, io: &mut Io<'_>) {
        if let Some((_, latest)) = self.requested.filter(|(first, _)| *first <= self.accepted) {
            self.requested = (latest > self.accepted).then_some((latest, latest));
            self.acknowledge(io);
        }
    }

    /// Writes `<a/>` on a managed stream.
    pub(super) fn acknowledge(&self, io: &mut Io<'_>) {
        if let Some(base) = self.base {
            let h = Counter(self.accepted.saturating_sub(base) as u32);
            Nonza::Ack(Ack { h }).write(io.bytes);
        }
    }

    fn last_frame(&self) -> u64 {
        self.accepted + self.frames.len() as u64
    }
}
