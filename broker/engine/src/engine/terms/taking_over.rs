//! Taking over: when the edges have [attached](super::attach), the shard takes up the other sessions in slices, and then leads.

use std::sync::Arc;
use std::time::Duration;

use super::attach::CatchingUp;
use super::former_leader::KnownHere;
use super::loading::Found;
use crate::devices::events::Arrival;
use crate::engine::account::presence;
use crate::engine::lifecycle::endings::{Ending, Subject};
use crate::engine::lifecycle::sweeps::Lost;
use crate::engine::session::{Drain, Inbound, OriginRow, Outbound, Repeats, Session, session_key};
use crate::engine::{Hooks, Io, Role, Router, Service, Transaction};
use crate::identity::SessionIdentity;
use crate::link::{Attachment, SessionId};
use heronry_xmpp::stanza::{PresenceType, Stanza};

impl<H: Hooks> Router<'_, H> {
    /// Takes up the next sessions that no edge has attached, if the shard is taking over.
    pub(crate) fn take_up_slice(&mut self, io: &mut Io<'_>) {
        let timeout = self.engine.config.limits.asking_timeout;
        let grace = io.now.0 + u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX / 2);
        for _ in 0..self.engine.config.recovery_slice {
            let catching_up = match &mut self.engine.role {
                Role::CatchingUp(catching_up) if catching_up.late.is_some() => catching_up,
                _ => return,
            };
            let Some((id, mut found)) = catching_up.rows.pop_first() else {
                // Only now are all sessions known that may retrieve stored messages themselves.
                if let Some((id, index)) = catching_up.with_stored.pop() {
                    let mut start = Transaction::of_shard();
                    self.engine.expect_stored(&mut start, index);
                    self.engine
                        .backlogs
                        .extend(start.effects.into_iter().map(|it| (id, it)));
                    continue;
                }
                if let Role::CatchingUp(caught_up) = std::mem::replace(&mut self.engine.role, Role::Leading) {
                    self.take_over(*caught_up, io);
                }
                return;
            };
            let (edge, conn) = (found.edge(), found.conn());
            if found.row.detached_until == 0 && catching_up.asking.contains(&(edge, conn)) {
                // The connection does not know the session yet, so nothing can be delivered until it repeats its
                // request.
                found.row.detached_until = grace;
            }
            let (row, leaders) = (&self.engine.copies.row, &mut catching_up.former_leaders);
            let here = KnownHere {
                carried_over: &self.engine.carried_over,
                copies: &self.engine.held_copies,
                row,
                is_holder: row.holder().is_some_and(|it| it.node == self.engine.config.node),
            };
            let known = leaders.attachment(id, &found, here);
            // The device has not been told of its resumption.
            let is_as_in_row = row.admits_row_of(found.row.tenure, leaders.has_all_copies(here));
            let has_presence = found.row.presence.is_some();
            let session = unattached(id, *found, io.elapsed);
            let known = known.or_else(|| {
                is_as_in_row.then(|| Attachment {
                    presence: session.presence.clone().filter(|_| has_presence),
                    ..session.attachment([])
                })
            });
            self.take_up(session, known, io);
        }
        self.engine.recover_later(io);
    }

    /// Adds a session without a socket, and queues its ending if it has had one. Some replica may have `known` its counters.
    fn take_up(&mut self, session: Session, known: Option<Attachment>, io: &Io<'_>) {
        let (id, until, known) = (
            session.id,
            session.detached_until(),
            known.filter(|_| session.is_resumable()),
        );
        let index = self.engine.sessions.insert(session, io.elapsed);
        let ending = match (until, known) {
            (Some(until), _) => return self.engine.sessions.ends_at(index, until),
            (None, Some(attachment)) => {
                for delivery in &attachment.unreleased {
                    // Stanzas that are accepted from now on get later stamps.
                    self.engine.advance_clock(delivery.at.0);
                }
                self.adopt(index, attachment, io);
                Ending::Adopted(id)
            }
            (None, None) => {
                if let Some(drain) = self.engine.sessions.drain_mut(index) {
                    drain.detached_until = Some(u64::MAX);
                }
                Ending::Unattached(id)
            }
        };
        self.engine.queue_endings([(Subject::Session(id), ending)]);
    }

    /// Begins to lead, with the unfinished work of former terms.
    fn take_over(&mut self, caught_up: CatchingUp, io: &mut Io<'_>) {
        self.engine.take_over_copying(io);
        self.engine.begin_migrations(io);
        self.engine.begin_copies(io);
        let limits = &self.engine.config.limits;
        if self.engine.sessions.len() > 0 {
            self.engine.revocations.begin(io.elapsed + limits.forward_timeout_max());
        }
        if !self.engine.alone {
            self.engine.federation.await_reports(io.elapsed);
        }
        self.administration().read_notices(io);
        self.engine.read_access_lists(io);
        self.begin_metering(io);
        self.engine.announce_leading(io);
        self.continue_endings(io);
        for index in caught_up.regained {
            let Some(session) = self.engine.sessions.get(index) else {
                continue;
            };
            let account = session.full.bare();
            let mut transaction = Transaction::of(&account);
            transaction.put(session_key(&account, session.id), &session.row());
            self.engine
                .session_connected(&mut transaction, index, Arrival::Resumed, io);
            self.finish(transaction, io);
        }
        for (full, unreleased) in caught_up.left {
            self.left_at_edge(&full, unreleased, io);
        }
        self.end_in_slices([(Subject::Term, Ending::TakenOver)], io);
        for replica in caught_up.former {
            self.report_safe(replica, io);
        }
        for (account, session) in caught_up.unavailables {
            self.repeat_unavailable(&account, session, io);
        }
        self.engine.capabilities.begin(io.elapsed);
        self.engine.load_departing(io);
        self.services().begin_term(io);
        let unheard = self.engine.unheard.edges.clone();
        self.engine
            .begin_sweep(Lost::InheritedExcept(unheard), caught_up.asking);
        self.sweep_slice(io);
        self.send_outboxes(io);
        self.engine.hold_results_again(io);
        self.start_backlogs(io);
        for (edge, attach) in caught_up.late.into_iter().flatten() {
            self.edge_message(edge, attach, io);
        }
        for edge in caught_up.dead {
            self.edge_died(edge, io);
        }
    }

    /// Starts the next slice of the backlogs that a former term has left.
    pub(crate) fn start_backlogs(&mut self, io: &mut Io<'_>) {
        let slice = self.engine.backlogs.len().min(self.engine.config.recovery_slice);
        for (id, effect) in Vec::from_iter(self.engine.backlogs.drain(..slice)) {
            let sessions = &self.engine.sessions;
            if let Some(session) = sessions.find(id).and_then(|index| sessions.get(index)) {
                let mut transaction = Transaction::of(&session.full.bare());
                transaction.cause(effect);
                self.finish(transaction, io);
            }
        }
        match self.engine.backlogs.is_empty() {
            true => self.engine.backlogs.shrink_to_fit(),
            false => self.engine.recover_later(io),
        }
    }
}

/// A session that no edge holds: detached, lost, or bound by a connection that will repeat its request.
fn unattached(id: SessionId, found: Found, elapsed: Duration) -> Session {
    let (edge, conn) = (found.edge(), found.conn());
    let Found { full, row, account, .. } = found;
    let base = row.managed.as_ref().map_or(0, |managed| managed.delivery_base);
    let detached = (row.detached_until != 0).then_some(row.detached_until);
    let presence = row.presence.and_then(|presence| Stanza::decode(presence).ok());
    // Only the dead edge knew whether the session was available. It counts as available, so that its end sends
    // unavailable presence.
    let lost = || Stanza::presence(PresenceType::Available, []).with_from(&full);
    let presence = presence.or_else(|| detached.is_none().then(lost)).map(Arc::new);
    let mut outbound = Outbound::after(row.released, base, row.acknowledged);
    outbound.resume_after(row.last);
    let given = Repeats::of(row.given.iter().map(OriginRow::origin), elapsed);
    let mut session = Session {
        id,
        full,
        edge,
        conn,
        inbound: Inbound::inherited(row.accepted),
        outbound,
        managed: row.managed.map(Box::new),
        priority: presence.as_deref().map(presence::priority),
        presence,
        flags: row.flags.map(|flags| Arc::new(flags.into())),
        blocks: false,
        uses: Default::default(),
        identity: SessionIdentity::default(),
        handed_over: row.handed_over,
        bound_at: row.bound_at,
        given,
        drain: Some(Box::new(Drain {
            detached_until: detached,
            ..Drain::inherited()
        })),
    };
    account.apply_to(&mut session);
    session
}
