//! Members of sessions: a subscription of XEP-0254, or the fetches with one name.
//!
//! Both fetch one batch at a time, and only while their session can take it. A subscription's row is written with each
//! change, so a failover changes nothing for it. That of fetches is written with each request and otherwise by the next
//! tick, so the batch before a failover may come twice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::records::{self, Batch, Fit};
use super::rows::{self, MEMBER, MemberRow, Waiting};
use super::{Asking, Sender, XmppService, consumer_in, error_of};
use crate::members::rights::Screened;
use crate::members::{MemberId, Owner, Parting};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::SessionId;
use heronry_broker_engine::link::streams::{Credit, Outcome, RecordId, Refusal};
use heronry_rows::Key;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::pubsub::NS_ERRORS;
use heronry_xmpp::xep::queueing::{self, Subscribe};
use heronry_xmpp::xep::streams::{Fetch, Page, WAIT_MAX};
use heronry_xmpp::xml::Element;

/// The window of a subscription at most. A greater one counts as this, as the result says.
const WINDOW_MAX: u32 = 256;

/// Records that a member holds. Full: its fetches get none.
const HELD_MAX: usize = 8192;

/// Members that one tick looks at.
const TICKED_MAX: usize = 1024;

/// A member of a session.
#[derive(Debug)]
pub(super) struct Member {
    session: SessionId,
    key: Key,
    pub(super) row: MemberRow,
    /// Its row is older than this.
    pub(super) is_unsaved: bool,
    /// Settlements of its records that are not answered. A subscription gets nothing meanwhile, so no item comes again
    /// before the notification that it was unlocked.
    pub(super) settlements: u32,
}

impl Member {
    /// Takes records out of those that it holds, and returns those that were among them.
    pub(super) fn give_up(&mut self, records: &[RecordId]) -> Vec<RecordId> {
        let records = BTreeSet::from_iter(records);
        let held = self.row.held.extract_if(.., |held| records.contains(&held.id()));
        self.is_unsaved = true;
        held.map(rows::Held::id).collect()
    }

    /// How many records it wants now, and how long it waits for the first; `None` if it asks for nothing.
    fn demand(&self, io: &Io<'_>) -> Option<(usize, Duration)> {
        let held = self.row.held.len();
        match &self.row.waiting {
            Some(waiting) => Some((
                (waiting.max as usize).min(HELD_MAX.saturating_sub(held)),
                waiting.left(io),
            )),
            None if self.settlements > 0 || held >= self.row.window as usize => None,
            None => Some((self.row.window as usize - held, WAIT_MAX)),
        }
    }

    fn is_idle(&self) -> bool {
        self.row.window == 0 && self.row.waiting.is_none() && self.row.held.is_empty() && self.settlements == 0
    }
}

impl XmppService<'_> {
    /// XEP-0254 §2.1. The subscriber is the session, also if the request names its bare JID.
    pub(super) fn subscribe(
        &mut self,
        asking: &Asking<'_>,
        request: &Subscribe,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let full = &asking.sender.full;
        if !Jid::parse(&request.jid).is_ok_and(|jid| [full.as_str(), full.bare_str()].contains(&jid.as_str())) {
            return Err(StanzaError::bad_request().with_application(Element::new("invalid-jid", NS_ERRORS)));
        }
        let Some(window) = request.window.map(|window| window.min(WINDOW_MAX)) else {
            let (form, error) = request.configuration_required();
            let reply = asking.stanza.error_about(&form, &error);
            self.engine.settle(asking.sender.index, asking.frame, reply, io);
            return Ok(());
        };
        let row = MemberRow {
            node: request.node.clone(),
            window,
            waiting: Some(Waiting::new(asking, &request.result(window), 0, Duration::ZERO, io)),
            ..MemberRow::default()
        };
        self.ask(asking, row, io)
    }

    pub(super) fn fetch(&mut self, asking: &Asking<'_>, fetch: Fetch, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let row = MemberRow {
            node: fetch.node,
            name: Some(fetch.member),
            waiting: Some(Waiting::new(asking, &Page::envelope(None), fetch.max, fetch.wait, io)),
            ..MemberRow::default()
        };
        self.ask(asking, row, io)
    }

    /// Gives a request to its member, which joins if it is new.
    fn ask(&mut self, asking: &Asking<'_>, request: MemberRow, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let (sender, mut transaction) = (asking.sender, asking.transaction());
        let id = match self.member_named(sender.id, &request.node, request.name.as_deref()) {
            Some(id) => id,
            None => {
                self.check_room(sender.id)?;
                let (node, name) = (request.node, request.name);
                let key = rows::key(self.engine, MEMBER, sender.id, asking.frame);
                self.join(
                    sender,
                    key,
                    MemberRow {
                        node,
                        name,
                        ..MemberRow::default()
                    },
                    io,
                )?
            }
        };
        // A repeat is in the row already.
        if self
            .streams
            .xmpp
            .members
            .get(&id)
            .is_some_and(|member| member.row.frame < asking.frame)
        {
            self.answer_waiting(&mut transaction, sender, id, |waiting| waiting.result(None), io);
            self.change(&mut transaction, id, |row| {
                (row.frame, row.window, row.waiting) = (asking.frame, request.window, request.waiting);
            });
            self.go_on(sender, id, io);
        }
        self.engine.finish(transaction, io);
        Ok(())
    }

    /// The records that the subscription holds can still be settled (XEP-0254 §4).
    pub(super) fn unsubscribe(&mut self, asking: &Asking<'_>, node: &str, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let (sender, mut transaction) = (asking.sender, asking.transaction());
        let id = self.member_named(sender.id, node, None);
        if let Some(id) = id.filter(|id| self.streams.xmpp.members[id].row.window > 0) {
            self.change(&mut transaction, id, |row| row.window = 0);
            self.go_on(sender, id, io);
        } else if !asking.is_repeat {
            return Err(StanzaError::unexpected_request().with_application(Element::new("not-subscribed", NS_ERRORS)));
        }
        self.answer(&mut transaction, sender, asking.frame, asking.stanza.result(None), io);
        self.engine.finish(transaction, io);
        Ok(())
    }

    pub(super) fn leave(&mut self, asking: &Asking<'_>, node: &str, name: &str, io: &mut Io<'_>) {
        let (sender, mut transaction) = (asking.sender, asking.transaction());
        if let Some(id) = self.member_named(sender.id, node, Some(name)) {
            self.answer_waiting(&mut transaction, sender, id, |waiting| waiting.result(None), io);
            self.remove_member(&mut transaction, id, Parting::Returns);
        }
        self.answer(&mut transaction, sender, asking.frame, asking.stanza.result(None), io);
        self.engine.finish(transaction, io);
    }

    /// Ends the subscriptions that a session has made before a frame.
    pub(super) fn end_subscriptions(&mut self, transaction: &mut Transaction, session: SessionId, frame: u64) {
        let ended = self
            .members_of(session)
            .filter(|(_, row)| row.name.is_none() && row.frame < frame);
        for id in Vec::from_iter(ended.map(|(id, _)| id)) {
            // One that has not had its result yet stays for that.
            match self.streams.xmpp.members[&id].row.waiting {
                Some(_) => self.change(transaction, id, |row| row.window = 0),
                None => self.remove_member(transaction, id, Parting::Returns),
            }
        }
    }

    /// Gives a session what its member has fetched. What it cannot take now goes back to the parts.
    pub(super) fn fetched(&mut self, sender: &Sender, id: MemberId, records: Vec<Screened<'_>>, io: &mut Io<'_>) {
        let Some(member) = self.streams.xmpp.members.get(&id) else {
            return;
        };
        let (demand, node, is_fetch) = (member.demand(io), member.row.node.clone(), member.row.name.is_some());
        let room = demand
            .filter(|_| self.takes_records(sender))
            .map_or(0, |(room, _)| room);
        let (mut batch, mut given) = (Batch::new(self.engine, room), Vec::new());
        for (permit, handed) in records {
            let (record, mut element) = (handed.record.id(), records::of(&permit, handed.record));
            element.tries = handed.tries + 1;
            match batch.add(&element) {
                Fit::Yes => given.push((record, element)),
                Fit::Later => self.service().settle(id, &[record], Outcome::Decline, "", io),
                Fit::Never => self
                    .service()
                    .settle(id, &[record], Outcome::Reject, records::TOO_LARGE, io),
            }
        }
        let mut transaction = sender.transaction();
        if let Some(member) = self.streams.xmpp.members.get_mut(&id).filter(|_| !given.is_empty()) {
            let records = Vec::from_iter(given.iter().map(|(record, _)| *record));
            // A part's new leader may give one again.
            member.give_up(&records);
            member.row.held.extend(records.into_iter().map(rows::Held::from));
        }
        if is_fetch && !given.is_empty() {
            let page = batch.into_page(None);
            self.answer_waiting(&mut transaction, sender, id, |waiting| waiting.result(Some(&page)), io);
        } else if demand.is_some_and(|(_, left)| left.is_zero()) {
            self.answer_waiting(&mut transaction, sender, id, |waiting| waiting.result(None), io);
        }
        if !is_fetch && !given.is_empty() {
            for (_, record) in &given {
                self.notify(&mut transaction, sender, &records::item(&node, record), io);
            }
            self.save(&mut transaction, id);
        }
        self.engine.finish(transaction, io);
        self.go_on(sender, id, io);
    }

    /// XEP-0254 §4: a subscriber hears that its time for these records is over.
    pub(super) fn withdrawn(&mut self, sender: &Sender, id: MemberId, records: Vec<RecordId>, io: &mut Io<'_>) {
        let Some(member) = self.streams.xmpp.members.get_mut(&id) else {
            return;
        };
        let records = member.give_up(&records);
        if member.row.name.is_none() && !records.is_empty() {
            let unlocked = records.iter().map(|record| queueing::unlocked(&record.to_string()));
            let (event, mut transaction) = (queueing::event(&member.row.node, unlocked), sender.transaction());
            self.notify(&mut transaction, sender, &[event], io);
            self.save(&mut transaction, id);
            self.engine.finish(transaction, io);
        }
        self.go_on(sender, id, io);
    }

    /// The consumer or the right to use it is gone.
    pub(super) fn member_ended(&mut self, sender: &Sender, id: MemberId, refusal: Refusal, io: &mut Io<'_>) {
        let mut transaction = sender.transaction();
        if let Some(row) = self.streams.xmpp.members.get(&id).map(|member| member.row.clone()) {
            self.tell_end(&mut transaction, sender, &row, &error_of(refusal), io);
            self.remove_member(&mut transaction, id, Parting::Returns);
        }
        self.engine.finish(transaction, io);
    }

    fn tell_end(
        &mut self,
        transaction: &mut Transaction,
        sender: &Sender,
        row: &MemberRow,
        error: &StanzaError,
        io: &mut Io<'_>,
    ) {
        if let Some(waiting) = &row.waiting {
            self.answer(transaction, sender, row.frame, waiting.error(error), io);
        } else if row.window > 0 {
            self.notify(
                transaction,
                sender,
                &[queueing::unsubscribed(&row.node, sender.full.as_str())],
                io,
            );
        }
    }

    /// Makes a member of a former leader's row; `None` if it has ended meanwhile.
    pub(super) fn rejoin(
        &mut self,
        transaction: &mut Transaction,
        sender: &Sender,
        key: Key,
        mut row: MemberRow,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let is_answered = self.has_answer(sender, row.frame);
        row.waiting.take_if(|_| is_answered);
        let joined = self.join(sender, key, row.clone(), io);
        let id = joined
            .inspect_err(|error| self.tell_end(transaction, sender, &row, error, io))
            .ok()?;
        let held = Vec::from_iter(row.held.into_iter().map(rows::Held::id));
        self.service().adopt(id, &held, io);
        self.go_on(sender, id, io);
        Some(())
    }

    /// Writes rows, ends the members that have nothing left, and has those fetch whose session was full.
    pub(super) fn tick_members(&mut self, io: &mut Io<'_>) {
        let pending = &mut self.streams.xmpp.pending;
        for id in Vec::from_iter(std::iter::from_fn(|| pending.pop_first()).take(TICKED_MAX)) {
            let member = self.streams.xmpp.members.get(&id);
            let found = member.and_then(|it| Some((self.sender(it.session)?, it.row.frame, it.is_idle())));
            let Some((sender, frame, is_idle)) = found else {
                continue;
            };
            let mut transaction = sender.transaction();
            if !self.is_answer_under_way(sender.id, frame) {
                match is_idle {
                    true => self.remove_member(&mut transaction, id, Parting::Returns),
                    false => self.save(&mut transaction, id),
                }
            }
            self.engine.finish(transaction, io);
            self.go_on(&sender, id, io);
        }
    }

    /// Has a member fetch what it wants now, and leaves the rest to the next tick.
    pub(super) fn go_on(&mut self, sender: &Sender, id: MemberId, io: &Io<'_>) {
        let Some(member) = self.streams.xmpp.members.get(&id) else {
            return;
        };
        let demand = member.demand(io);
        let is_full = !self.takes_records(sender) || member.row.held.len() >= HELD_MAX;
        if member.is_unsaved || member.is_idle() || (is_full && demand.is_some()) {
            self.streams.xmpp.pending.insert(id);
        }
        if let Some((records, wait)) = demand.filter(|(_, wait)| !is_full || wait.is_zero()) {
            let room = Credit {
                records: if is_full { 0 } else { records as u32 },
                bytes: records::batch_bytes(self.engine),
            };
            self.service().fetch(id, room, wait, io);
        }
    }

    fn join(
        &mut self,
        sender: &Sender,
        key: Key,
        mut row: MemberRow,
        io: &mut Io<'_>,
    ) -> Result<MemberId, StanzaError> {
        sender.full.bare_str().clone_into(&mut row.account);
        let (owner, consumer) = (Owner::Session(sender.id), consumer_in(&row.node)?);
        let id = self
            .service()
            .join(owner, &sender.subject(), consumer, io)
            .map_err(error_of)?;
        let member = Member {
            session: sender.id,
            key,
            row,
            is_unsaved: true,
            settlements: 0,
        };
        self.streams.xmpp.members.insert(id, member);
        self.streams.xmpp.by_session.insert((sender.id, id));
        Ok(id)
    }

    pub(super) fn remove_member(&mut self, transaction: &mut Transaction, id: MemberId, parting: Parting) {
        if let Some(member) = self.streams.xmpp.members.remove(&id) {
            self.streams.xmpp.by_session.remove(&(member.session, id));
            transaction.delete(member.key);
            self.service().leave(id, parting);
        }
    }

    pub(super) fn members_of(&self, session: SessionId) -> impl Iterator<Item = (MemberId, &MemberRow)> {
        let members = &self.streams.xmpp.members;
        self.ids_of(session).filter_map(|id| Some((id, &members.get(&id)?.row)))
    }

    /// The member with the name of a fetch, or the subscription.
    pub(super) fn member_named(&self, session: SessionId, node: &str, name: Option<&str>) -> Option<MemberId> {
        let found = self
            .members_of(session)
            .find(|(_, row)| row.name.as_deref() == name && row.node == node);
        found.map(|(id, _)| id)
    }

    fn change(&mut self, transaction: &mut Transaction, id: MemberId, change: impl FnOnce(&mut MemberRow)) {
        if let Some(member) = self.streams.xmpp.members.get_mut(&id) {
            change(&mut member.row);
            member.is_unsaved = true;
        }
        self.save(transaction, id);
    }

    pub(super) fn save(&mut self, transaction: &mut Transaction, id: MemberId) {
        if let Some(member) = self.streams.xmpp.members.get_mut(&id)
            && std::mem::take(&mut member.is_unsaved)
        {
            transaction.put(member.key.clone(), &member.row);
        }
    }

    /// Answers the request that a member has, if any. Its row keeps the request until a tick finds the answer at the edge.
    fn answer_waiting(
        &mut self,
        transaction: &mut Transaction,
        sender: &Sender,
        id: MemberId,
        reply: impl FnOnce(&Waiting) -> Stanza,
        io: &mut Io<'_>,
    ) {
        if let Some(member) = self.streams.xmpp.members.get_mut(&id)
            && let Some(waiting) = member.row.waiting.take()
        {
            member.is_unsaved = true;
            let frame = member.row.frame;
            self.answer(transaction, sender, frame, reply(&waiting), io);
        }
    }

    /// Gives a subscriber a notification that is committed with the transaction.
    fn notify(&mut self, transaction: &mut Transaction, sender: &Sender, content: &[Element], io: &mut Io<'_>) {
        let message = Arc::new(records::notification(&sender.full, content));
        self.engine.enqueue_durably(transaction, sender.index, message, io);
    }
}
