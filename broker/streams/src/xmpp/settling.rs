//! Settlements of sessions. Each keeps its frame until the parts have committed it, so an edge repeats it after a
//! failover.

use super::{Asking, Sender, XmppService, consumer_in, error_of, part_is_silent, records};
use crate::checks::quoted;
use crate::members;
use crate::members::MemberId;
use heronry_broker_engine::engine::{Effect, Io};
use heronry_broker_engine::link::streams::{Outcome, RecordId};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::queueing;
use heronry_xmpp::xep::streams::{self, Settle};
use heronry_xmpp::xml::Element;

/// What makes the number of a frame that of a second answer to it.
const SECOND_ANSWER: u64 = 1 << 48;

/// A settlement that waits for the parts.
#[derive(Debug)]
pub(super) struct Settlement {
    frame: u64,
    /// Without its payload.
    request: Stanza,
    member: Option<MemberId>,
    /// What a subscriber is notified of.
    event: Option<Element>,
}

impl XmppService<'_> {
    /// Settles records that any session of the account has taken.
    pub(super) fn settle_records(
        &mut self,
        asking: &Asking<'_>,
        settle: &Settle,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let records = ids_in(settle, StanzaError::bad_request)?;
        // Further members that hold some of them hear that from the parts.
        let holder = records.first().and_then(|first| {
            let mut members = self.members_of(asking.sender.id);
            members.find(|(_, row)| row.node == settle.node && row.held.contains(&(*first).into()))
        });
        let member = holder.map(|(id, _)| id);
        self.begin_settlement(asking, settle, &records, (member, None), io)
    }

    /// XEP-0254 §2.3, §2.4. A shard knows only what its own subscribers hold, so every other item is one that is "no
    /// longer locked".
    pub(super) fn settle_items(
        &mut self,
        asking: &Asking<'_>,
        settle: &Settle,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let records = ids_in(settle, StanzaError::item_not_found)?;
        let member = self.member_named(asking.sender.id, &settle.node, None);
        // A former leader may have carried out a repeat.
        if !asking.is_repeat {
            let member =
                member.ok_or_else(|| StanzaError::forbidden().with_text("only its subscriber settles an item"))?;
            let held = &self.streams.xmpp.members[&member].row.held;
            if !records.iter().all(|record| held.contains(&(*record).into())) {
                return Err(StanzaError::unexpected_request().with_text("the item is not locked by this subscriber"));
            }
        }
        let entry: fn(&str) -> Element = match settle.outcome {
            streams::Outcome::Acknowledge => queueing::retracted,
            _ => queueing::unlocked,
        };
        let event = queueing::event(&settle.node, settle.ids.iter().map(|id| entry(id)));
        self.begin_settlement(asking, settle, &records, (member, Some(event)), io)
    }

    fn begin_settlement(
        &mut self,
        asking: &Asking<'_>,
        settle: &Settle,
        records: &[RecordId],
        (member, event): (Option<MemberId>, Option<Element>),
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let (outcome, reason) = match &settle.outcome {
            streams::Outcome::Acknowledge => (Outcome::Acknowledge, ""),
            streams::Outcome::Release => (Outcome::Release, "its member has released it"),
            streams::Outcome::Reject(reason) if reason.is_empty() => (Outcome::Reject, "its member has rejected it"),
            streams::Outcome::Reject(reason) => (Outcome::Reject, reason.as_str()),
        };
        let consumer = consumer_in(&settle.node)?;
        let settle = members::Settle {
            session: asking.sender.id,
            member,
            consumer: &consumer,
            records,
            outcome,
            reason,
        };
        let ticket = self.service().settle_durably(&asking.sender.subject(), &settle, io);
        let ticket = ticket.map_err(error_of)?;
        if let Some(member) = member.and_then(|id| self.streams.xmpp.members.get_mut(&id)) {
            member.give_up(records);
            member.settlements += 1;
        }
        let settlement = Settlement {
            frame: asking.frame,
            request: asking.stanza.head(),
            member,
            event,
        };
        self.streams.xmpp.settlements.insert(ticket, settlement);
        Ok(())
    }

    /// Answers a settlement, unless its session has ended.
    pub(super) fn settled(&mut self, sender: Option<&Sender>, ticket: u64, is_done: bool, io: &mut Io<'_>) {
        let Some((settlement, sender)) = self.streams.xmpp.settlements.remove(&ticket).zip(sender) else {
            return;
        };
        let Settlement {
            frame,
            request,
            member,
            event,
        } = settlement;
        let mut transaction = sender.transaction();
        if let Some((id, member)) = member.and_then(|id| Some((id, self.streams.xmpp.members.get_mut(&id)?))) {
            member.settlements -= 1;
            if event.is_some() {
                self.save(&mut transaction, id);
            }
            self.go_on(sender, id, io);
        }
        // The result is the last, because a repeat that has had it gets nothing.
        if let Some(event) = event.filter(|_| is_done) {
            let message = records::notification(&sender.full, &[event]);
            self.answer(&mut transaction, sender, SECOND_ANSWER | frame, message, io);
        }
        let error = if is_done {
            None
        } else {
            request.error(&part_is_silent())
        };
        self.answer(
            &mut transaction,
            sender,
            frame,
            error.unwrap_or_else(|| request.result(None)),
            io,
        );
        transaction.cause(Effect::Done(sender.id, frame));
        self.engine.finish(transaction, io);
    }
}

fn ids_in(settle: &Settle, error: fn() -> StanzaError) -> Result<Vec<RecordId>, StanzaError> {
    let no_id = |text: &str| error().with_text(format!("{} is not the id of a record", quoted(text)));
    settle
        .ids
        .iter()
        .map(|text| text.parse().map_err(|_| no_id(text)))
        .collect()
}
