//! Draining of a session's rows: the order of its queue and its account's offline storage, and the delivery of the
//! pages that [its actor](crate::actors::session_actor) reads from them.

use std::sync::Arc;

use crate::actors::session_actor::{Content, Entry, Page, PageRequest, Source};
use crate::actors::{Entity, Request, successor};
use crate::engine::account::stored::{stamp_of, stored_prefix};
use crate::engine::rights::{Asking, Revealed};
use crate::engine::session::{Drain, Session, Stage, WAITING, queue_key, queue_prefix};
use crate::engine::{Effect, Engine, Io, SessionIndex, Transaction};
use crate::link::SessionId;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::payload::message_has_expired;

impl Engine {
    /// Delivers the account's stored messages to this resource.
    pub(crate) fn drain_stored(&mut self, account: &BareJid, index: SessionIndex, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(account);
        if self.stored_count(&mut transaction, account, io).messages == 0 {
            return;
        }
        self.expect_stored(&mut transaction, index);
        self.finish(transaction, io);
    }

    /// Orders the session's further stanzas after the stored messages.
    pub(crate) fn expect_stored(&mut self, transaction: &mut Transaction, index: SessionIndex) {
        if let Some(session) = self.sessions.get(index).filter(|session| session.has_inbox()) {
            return transaction.cause(Effect::BringStored(session.id));
        }
        if self.retrieves_stored(index) {
            return;
        }
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let id = session.id;
        let drain = session.drain.get_or_insert_with(|| {
            Box::new(Drain {
                stage: Stage::Stored,
                ..Drain::default()
            })
        });
        drain.stored_soon += 1;
        transaction.cause(Effect::BringStored(id));
    }

    /// Begins to deliver the stored messages, which are now committed.
    pub(crate) fn bring_stored(&mut self, id: SessionId, io: &mut Io<'_>) {
        let Some(index) = self.sessions.find(id) else { return };
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let has_inbox = session.has_inbox();
        let drain = session.drain.as_mut();
        let Some(drain) = drain.filter(|drain| !has_inbox || drain.stored_soon > 0) else {
            if has_inbox {
                self.notify_inbox(index, io);
            }
            return;
        };
        drain.stored_soon = drain.stored_soon.saturating_sub(1);
        drain.stored = true;
        self.read(id, io);
    }

    /// A row of the session's queue is committed: it can be read.
    pub(crate) fn row_waits(&mut self, id: SessionId, io: &mut Io<'_>) {
        let Some(drain) = self.sessions.find(id).and_then(|index| self.sessions.drain_mut(index)) else {
            return;
        };
        drain.uncommitted = drain.uncommitted.saturating_sub(1);
        // A page that is being read now may have missed it.
        drain.written = true;
        self.read(id, io);
    }

    /// Requests the next page if the session has credit.
    pub(crate) fn read(&mut self, id: SessionId, io: &mut Io<'_>) {
        if self.is_queue_paused(id) {
            return;
        }
        let limits = &self.config.limits;
        let Some(session) = self.sessions.find(id).and_then(|index| self.sessions.get_mut(index)) else {
            return;
        };
        let window = session.credit(limits).saturating_sub(session.outbound.bytes());
        if !session.is_attached() || window == 0 {
            return;
        }
        let Some(drain) = &mut session.drain else { return };
        let not_yet = drain.stage == Stage::Stored && drain.read.is_none() && !drain.stored;
        if drain.reading || not_yet {
            return;
        }
        (drain.reading, drain.written) = (true, false);
        let queue = |seq| {
            (
                Source::Queue,
                queue_prefix(&session.full, id),
                queue_key(&session.full, id, seq),
            )
        };
        let (source, prefix, first) = match drain.stage {
            Stage::UnderWay => queue(0),
            Stage::Stored => {
                drain.stored = false;
                let account = session.full.bare();
                let prefix = stored_prefix(&account);
                (Source::Stored(account), prefix.clone(), prefix)
            }
            Stage::Waiting => queue(WAITING),
        };
        let request = PageRequest {
            source,
            prefix,
            from: drain.read.as_deref().map_or(first, successor),
            limit: limits.drain_rows,
            room: limits.drain_rows,
            window,
        };
        self.actors().ask(Entity::Session(id), Request::Page(request), io);
    }

    /// Delivers a page of rows.
    pub(crate) fn drained(&mut self, id: SessionId, page: Page, io: &mut Io<'_>) {
        let config = Arc::clone(&self.config);
        let Some(index) = self.sessions.find(id) else { return };
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let account = session.full.bare();
        let attached = session.is_attached();
        let Some(drain) = &mut session.drain else { return };
        // The session may have moved to another socket since the page was requested.
        if !std::mem::take(&mut drain.reading) || !attached {
            return;
        }
        let stage = drain.stage;
        let mut transaction = Transaction::of(&account);
        let mut held_up = false;
        let mut stage_over = page.is_last;
        for entry in page.entries {
            if stage == Stage::UnderWay && stamp_of(&entry.key) >= WAITING {
                stage_over = true;
                break;
            }
            let Some(session) = self.sessions.get_mut(index) else {
                return;
            };
            if !session.has_credit(&config.limits) {
                held_up = true;
                break;
            }
            if let Some(drain) = &mut session.drain {
                drain.read = Some(entry.key.clone());
            }
            self.deliver_row(&mut transaction, index, stage, entry, io);
        }
        if !held_up {
            let Some(session) = self.sessions.get_mut(index) else {
                return;
            };
            match if stage_over { next_stage(session) } else { Next::Read } {
                Next::Read => transaction.cause(Effect::Read(id)),
                Next::Wait => {}
                Next::Over => session.drain = None,
            }
        }
        self.finish(transaction, io);
    }

    fn deliver_row(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stage: Stage,
        Entry { key, value, content }: Entry,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let Some(Content::Stanza(item)) = content else {
            tracing::error!(key = %key.escape_ascii(), "a queued stanza cannot be read; it is dropped");
            return transaction.delete(key);
        };
        if session.outbound.is_under_way(&key, item.origin) {
            return;
        }
        let account = session.full.bare();
        let given = session.was_given(item.origin) || session.is_repeat(item.origin);
        let released = stage == Stage::UnderWay && stamp_of(&key) <= session.outbound.released();
        if given || released {
            // A former leader gave it to the device and had no time to remove the row.
            return self.remove_keys(transaction, &account, &[key], io);
        }
        let stanza = Arc::clone(&item.stanza);
        let revealed = Revealed::after_waiting(&stanza, item.at.0, &self.facts(io));
        let Ok(permit) = self.may_deliver(index, &revealed, Asking::Again, io) else {
            return self.remove_keys(transaction, &account, &[key], io);
        };
        let has_expired = stage != Stage::UnderWay
            && (message_has_expired(&stanza, io.now.0.saturating_sub(item.at.0))
                || self.is_expired_by_rule(transaction, &stanza, io)
                || (self.services.is_withdrawn)(self, &stanza, io));
        if has_expired {
            return self.remove_keys(transaction, &account, &[key], io);
        }
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        if session.is_domain()
            && let Some(drain) = &mut session.drain
        {
            // The queue of a busy component may never be empty.
            drain.queued_bytes = drain.queued_bytes.saturating_sub(item.stanza.size());
        }
        let seq = session.outbound.last() + 1;
        if stage == Stage::UnderWay && stamp_of(&key) != seq {
            // The row of a delivery in flight is keyed by the delivery's number.
            let moved = queue_key(&session.full, session.id, seq);
            transaction.delete(key);
            transaction.put_bytes(moved.clone(), value);
            return self.deliver(transaction, &permit, item, Some(moved), None);
        }
        self.deliver(transaction, &permit, item, Some(key), None);
    }
}

/// The next step of a drain after a page.
enum Next {
    /// There may be more rows.
    Read,
    /// More rows are about to be committed.
    Wait,
    /// The drain is complete.
    Over,
}

fn next_stage(session: &mut Session) -> Next {
    let Some(drain) = &mut session.drain else {
        return Next::Over;
    };
    drain.stage = match drain.stage {
        Stage::UnderWay if drain.stored => Stage::Stored,
        Stage::UnderWay if drain.stored_soon > 0 => return Next::Wait,
        Stage::UnderWay | Stage::Stored => Stage::Waiting,
        // Read on from where the page ended.
        Stage::Waiting if drain.written => return Next::Read,
        Stage::Waiting if drain.stored => Stage::Stored,
        Stage::Waiting if drain.uncommitted > 0 || drain.stored_soon > 0 => return Next::Wait,
        Stage::Waiting => return Next::Over,
    };
    drain.read = None;
    Next::Read
}

impl Engine {
    /// Pauses the draining queues while inherited notifications are replayed.
    pub fn pause_queues(&mut self) {
        self.paused = Some(Default::default());
    }

    /// Pauses the queue of a session that has just been taken up, if that replay is under way.
    pub(crate) fn pause_inherited_queue(&mut self, index: SessionIndex) {
        if let Some((paused, session)) = self.paused.as_mut().zip(self.sessions.get(index)) {
            paused.extend(session.drain.as_ref().map(|_| session.id));
        }
    }

    /// Whether a session's queue may still get rows at its front.
    pub fn is_queue_paused(&self, session: SessionId) -> bool {
        self.paused.as_ref().is_some_and(|paused| paused.contains(&session))
    }

    /// Ends the replay of inherited notifications. The queues resume when it is committed.
    pub fn end_replay(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::ResumeQueues);
        self.finish(transaction, io);
    }

    /// Resumes the paused queues after the replay is committed.
    pub(crate) fn resume_queues(&mut self) {
        self.backlogs.extend(self.paused.take().into_iter().flatten());
    }
}
