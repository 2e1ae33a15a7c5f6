//! Inbound stanzas: the rules of RFC 6121 §8.5, applied in the recipient's account.

use std::sync::Arc;

use crate::component::{delegation, privilege};
use crate::devices::Cause;
use crate::engine::account::delivery::{self, Disposition, Resource};
use crate::engine::account::stored::{
    Lateness, StoredCountRow, StoredRow, is_result, lateness, stored_count_key, stored_key,
};
use crate::engine::account::subscription::states::Verb;
use crate::engine::account::{blocking, chat_state, disco, gateway_store, last_activity, roster};
use crate::engine::hooks::{Clients, Nodes};
use crate::engine::rights::{Denial, DeviceRequest, WritePermit};
use crate::engine::session::Receipt;
use crate::engine::{
    Address, Awake, Effect, Engine, Event, Hooks, Io, Output, RefusalReason, Router, Service, SessionIndex, Transaction,
};
use crate::feature::{self, Target};
use crate::link::{Forward, ShardId};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, Timestamp, Value, Write};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Condition, IqType, Kind, MessageType, PresenceType, Stanza, StanzaError};

/// Why a message is neither delivered nor stored.
const NOT_STORED: (Cause, &str) = (
    Cause::NoRecipient,
    "the address has no available session, and a message of this type is not stored",
);

impl<H: Hooks> Router<'_, H> {
    /// Evaluates a stanza for an entity of this shard, sent by a session of shard `from`. `to` is the address in the stanza.
    pub(crate) fn forwarded(&mut self, from: ShardId, to: Option<Awake<Jid>>, mut forward: Forward, io: &mut Io<'_>) {
        let receipt = Engine::receipt(from, &forward);
        if self.shed(receipt, &forward, io) {
            return;
        }
        if from != self.engine.id && self.engine.is_of_own_client(&forward) {
            self.clients().relay(receipt, forward, io);
            return self.perform_ready(io);
        }
        let Some(to) = to else { return };
        if DeviceRequest::is_asked_by(&forward.stanza, &self.engine.config) {
            self.answer_about_request(receipt, forward, io);
            return self.perform_ready(io);
        }
        let is_for_service = self.engine.config.is_service(&to);
        if !is_for_service && let Some(bare) = self.engine.bare_error(&forward, &to, io) {
            forward.stanza = Arc::new(bare);
        }
        let permit = match self.engine.may_arrive(&forward, (&to, is_for_service), io) {
            Ok(permit) => Some(permit),
            // An account answers a sender that it has no contact with as if there were no such account.
            Err(denial @ (Denial::Barred | Denial::Isolated | Denial::Blocked))
                if self.engine.config.is_account(&to) =>
            {
                if self.is_for_device(&forward.stanza, &to) {
                    let why = (Cause::Blocked, &*denial.clause());
                    self.engine.report_undelivered(&forward.stanza, &to, why, io);
                }
                None
            }
            Err(denial) => {
                self.engine
                    .defer(Effect::Answer(receipt, error(&forward.stanza, &denial.error())));
                return self.perform_ready(io);
            }
        };
        if is_for_service {
            return self.services().forwarded(receipt, forward, io);
        }
        if !self.engine.config.serves(to.domain()) {
            return self.foreign_forwarded(receipt, &to, forward, io);
        }
        if to.local().is_none() {
            // Other stanzas for the domain are answered in their sender's account.
            return self.administration().ordered(receipt, &forward, io);
        }
        let account = to.to_bare();
        let mut transaction = Transaction::of(&account);
        if forward.repeat
            && let Some(replies) = self.engine.executed(&account, forward.session, forward.frame, io)
        {
            transaction.answer(receipt, replies);
            return self.finish(transaction, io);
        }
        if let Some(verb) = Verb::of(forward.stanza.kind) {
            self.foreign_subscription(&mut transaction, &account, verb, &forward, receipt, io);
            return self.finish(transaction, io);
        }
        let Some(permit) = permit else {
            let from = forward.stanza.from.as_ref().unwrap_or(&to);
            let replies = self.answer_blocked(&mut transaction, from, &to, &forward.stanza, io);
            transaction.answer(receipt, replies);
            return self.finish(transaction, io);
        };
        if let Some(delegated) = delegation::wrap(&self.engine.config, &forward.stanza) {
            self.engine.durably(&mut transaction, delegated, io);
            self.engine
                .note_executed(&mut transaction, &account, forward.id(), &[], io);
            transaction.answer(receipt, Vec::new());
            return self.finish(transaction, io);
        }
        if to.is_bare() && self.engine.is_for_nodes::<H>(&forward.stanza) {
            return self.account_forwarded(receipt, forward, io);
        }
        match forward.stanza.kind {
            Kind::Message(kind) => {
                self.message(&mut transaction, kind, &to, &permit, receipt, io);
                if forward.repeat {
                    self.engine.prolong_note(&mut transaction, &account, &forward, io);
                }
            }
            Kind::Presence(kind) => self.presence(&mut transaction, kind, &to, &permit, receipt, io),
            Kind::Iq(kind) => self.iq(&mut transaction, kind, &to, &permit, receipt, io),
        }
        self.finish(transaction, io);
    }

    /// Whether a stanza is a message with content, or a request that the broker does not answer for the account.
    fn is_for_device(&self, stanza: &Stanza, to: &Jid) -> bool {
        let is_answered_here =
            || self.engine.is_for_nodes::<H>(stanza) || feature::answering(&self.engine.config, stanza).is_some();
        match stanza.kind {
            Kind::Message(_) => !is_result(stanza) && !chat_state::is_all(stanza),
            kind => kind.is_request() && !(to.is_bare() && is_answered_here()),
        }
    }

    /// Whether a recipient has had a later stanza of the sender. A chat state that found nobody at first must not follow that.
    fn is_outdated(
        &self,
        account: &BareJid,
        forward: &Forward,
        disposition: &Disposition<SessionIndex>,
        io: &Io<'_>,
    ) -> bool {
        let has_later = |index: &SessionIndex| {
            (self.engine.sessions).is(*index, |session| session.has_had_later(forward.session, forward.frame))
        };
        let Disposition::Deliver(indexes) = disposition else {
            return false;
        };
        indexes.iter().any(has_later) || self.engine.has_executed_after(account, forward, io)
    }

    fn message(
        &mut self,
        transaction: &mut Transaction,
        kind: MessageType,
        to: &Awake<Jid>,
        permit: &WritePermit<'_, &Forward>,
        receipt: Receipt,
        io: &mut Io<'_>,
    ) {
        let forward = *permit.object();
        let stanza = &forward.stanza;
        let account = to.to_bare();
        let disposition = self.engine.destination(kind, to, stanza, io);
        if forward.repeat && chat_state::is_all(stanza) && self.is_outdated(&account, forward, &disposition, io) {
            return transaction.answer(receipt, Vec::new());
        }
        // A session may have a repeated message already. One that was stored has been recognized by its note.
        if (!forward.repeat || matches!(disposition, Disposition::Store))
            && let Some(full) = self.refusal_to_receive(&account, &disposition, stanza, io)
        {
            let why = (Cause::Quota, full.text.as_deref().unwrap_or_default());
            self.engine.report_undelivered(stanza, to, why, io);
            return transaction.answer(receipt, error(stanza, &full));
        }
        if self.clients().take_message(transaction, stanza, io) && !self.engine.is_also_for_sessions(to, &disposition) {
            self.engine.note_executed(transaction, &account, forward.id(), &[], io);
            return transaction.answer(receipt, Vec::new());
        }
        if let Some(replies) = self.engine.ruled(transaction, to, stanza, &disposition, io) {
            return transaction.answer(receipt, replies);
        }
        let unarchived = transaction.writes.len();
        let archived =
            self.engine
                .archive_and_wake::<H::Archives>(transaction, &account, &disposition, stanza, Some(forward), io);
        let archived = archived.map(|stanza| Forward {
            stanza,
            ..forward.clone()
        });
        let forward = archived.as_ref().unwrap_or(forward);
        let stanza = &forward.stanza;
        match disposition {
            Disposition::Deliver(indexes) => {
                self.engine
                    .carbons_of_received(transaction, &account, &indexes, forward, io);
                // The message is safe once one session has it (docs/reference/design.md §4.2); delivery to the others is best
                // effort.
                let mut pending_receipt = Some((receipt, forward.settled));
                for index in indexes {
                    self.give(transaction, index, forward, pending_receipt.take(), io);
                }
            }
            Disposition::Store => {
                let at = self.engine.stamp(io);
                if !self.engine.store(transaction, &account, stanza, at, io) {
                    // XEP-0313 §6.1: what is refused is not archived.
                    transaction.take_back_from(unarchived);
                    let full =
                        StanzaError::service_unavailable().with_text("no more messages are kept for this account");
                    return transaction.answer(receipt, error(stanza, &full));
                }
                // A resource without presence gets the messages for its full address meanwhile.
                for index in self.engine.sessions.of_account(to).to_vec() {
                    self.engine.keep_earlier(transaction, index, forward.origin(), io);
                }
                self.engine.pushes().wake_for_stored(transaction, &account, stanza, io);
                self.engine.note_executed(transaction, &account, forward.id(), &[], io);
                transaction.answer(receipt, Vec::new());
            }
            Disposition::Bounce(condition) => {
                self.engine.report_undelivered(stanza, to, NOT_STORED, io);
                transaction.answer(receipt, error(stanza, &condition));
            }
            Disposition::Ignore => {
                if self.is_for_device(stanza, to) {
                    self.engine.report_undelivered(stanza, to, NOT_STORED, io);
                }
                transaction.answer(receipt, Vec::new());
            }
        }
    }

    /// The replies to a sender that the account blocks: those of an unknown account or, if the sender has a
    /// subscription, of an account without available resources. XEP-0191 §3.3 prescribes no reply to a probe, but only
    /// a blocked sender would get none.
    fn answer_blocked(
        &mut self,
        transaction: &mut Transaction,
        from: &Jid,
        to: &Awake<Jid>,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> Vec<Arc<Stanza>> {
        match stanza.kind {
            Kind::Presence(PresenceType::Probe) => self.probe(to, stanza, io),
            Kind::Iq(_) if stanza.kind.is_request() && to.is_bare() => {
                let of_nodes = self
                    .engine
                    .is_for_nodes::<H>(stanza)
                    .then(|| disco::answer_for_unknown_account(stanza));
                let answer =
                    of_nodes.unwrap_or_else(|| Some(self.answer_for_unknown_account(from, &to.to_bare(), stanza, io)));
                answer.map(Arc::new).into_iter().collect()
            }
            Kind::Iq(_) if stanza.kind.is_request() => error(stanza, &self.absence(to, stanza, io)),
            Kind::Message(_) => {
                let unavailable = Disposition::Bounce(StanzaError::service_unavailable());
                let ruled = self.engine.ruled(transaction, to, stanza, &unavailable, io);
                ruled.unwrap_or_else(|| blocking::answer(stanza))
            }
            _ => blocking::answer(stanza),
        }
    }

    /// Enqueues a stanza for a session, unless it is a repeat that the session has had. `pending_receipt` is answered
    /// when the stanza is safe; its number is the last settled frame of the sender.
    fn give(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        forward: &Forward,
        pending_receipt: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let (engine, origin) = (&mut *self.engine, forward.origin());
        if !(forward.repeat && engine.absorb_repeat(transaction, index, origin, pending_receipt, io)) {
            let stanza = Arc::clone(&forward.stanza);
            engine.enqueue(transaction, index, origin, stanza, pending_receipt, io);
        }
    }

    fn presence(
        &mut self,
        transaction: &mut Transaction,
        kind: PresenceType,
        to: &Awake<Jid>,
        permit: &WritePermit<'_, &Forward>,
        receipt: Receipt,
        io: &mut Io<'_>,
    ) {
        let forward = *permit.object();
        let sender = forward.stanza.from.as_ref();
        let foreign = sender.filter(|from| self.engine.config.is_foreign(from));
        if foreign.is_some() {
            self.engine.copy_contact_presence(&to.to_bare(), &forward.stanza, io);
        }
        let indexes = match kind {
            PresenceType::Available | PresenceType::Unavailable => self.engine.shown_to(to),
            // RFC 6121 §3.1.2: another server returns a subscription request to the bare JID.
            PresenceType::Error if to.resource().is_some() || foreign.is_some() => self.engine.shown_to(to),
            PresenceType::Probe => {
                let answers = self.probe(to, &forward.stanza, io);
                return transaction.answer(receipt, answers);
            }
            // Subscriptions come as durable effects.
            _ => Vec::new(),
        };
        for index in indexes {
            self.give(transaction, index, forward, None, io);
        }
        if let Some(from) = &forward.stanza.from {
            self.nodes()
                .presence_arrives(transaction, &to.to_bare(), from, kind, io);
            if kind == PresenceType::Unavailable {
                self.engine.forget_directed_to(to, from, io);
            }
        }
        if let Some(from) = foreign {
            self.foreign_presence(transaction, &to.to_bare(), from, &forward.stanza, io);
        }
        transaction.answer(receipt, Vec::new());
    }

    fn iq(
        &mut self,
        transaction: &mut Transaction,
        kind: IqType,
        to: &Awake<Jid>,
        permit: &WritePermit<'_, &Forward>,
        receipt: Receipt,
        io: &mut Io<'_>,
    ) {
        let forward = *permit.object();
        let stanza = &forward.stanza;
        let account = to.to_bare();
        let request = matches!(kind, IqType::Get | IqType::Set);
        let Some(resource) = to.resource() else {
            return self.request_to_account(transaction, &account, request, forward, receipt, io);
        };
        let addressed = self.engine.sessions.of_resource(to, resource);
        // RFC 6121 §8.5.3.1: a resource that takes no request from the sender appears not to exist.
        if request && let Err(why) = self.engine.may_request(addressed, forward, io) {
            self.engine.report_undelivered(stanza, to, why, io);
            return transaction.answer(receipt, error(stanza, &self.absence(to, stanza, io)));
        }
        match addressed {
            // The reply acknowledges an IQ between devices, so it is accepted once the recipient's shard has it.
            Some(index) => {
                if self.engine.sessions.is(index, |session| session.drain.is_some()) {
                    self.give(transaction, index, forward, Some((receipt, forward.settled)), io);
                } else {
                    self.give(transaction, index, forward, None, io);
                    transaction.answer(receipt, Vec::new());
                }
            }
            None => transaction.answer(receipt, Vec::new()),
        }
    }

    /// The error for a request to a resource that does not exist or is hidden from the sender (RFC 6121 §8.5.3).
    /// XEP-0012 §4 has its own error for a sender that may not see the presence, whether the resource exists or not.
    fn absence(&self, to: &Jid, request: &Stanza, io: &Io<'_>) -> StanzaError {
        let may_see = |from: &Jid| {
            let state = self.engine.state_between(&to.to_bare(), from, io);
            from.bare_str() == to.bare_str() || state.is_ok_and(|state| state.discloses())
        };
        if last_activity::is_asked(request) && !request.from.as_ref().is_some_and(may_see) {
            return StanzaError::forbidden();
        }
        StanzaError::service_unavailable()
    }

    /// RFC 6121 §8.5.2.1.3: the server answers on behalf of the account.
    fn request_to_account(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        request: bool,
        forward: &Forward,
        receipt: Receipt,
        io: &mut Io<'_>,
    ) {
        let Some(sender) = forward.stanza.from.clone().filter(|_| request) else {
            self.foreign_capabilities_answered(transaction, account, &forward.stanza, io);
            return transaction.answer(receipt, Vec::new());
        };
        if self.engine.resources(account).is_empty() && !self.engine.account_exists(account, io) {
            self.report_misaddressed(account, &forward.stanza, io);
            let refused = self.answer_for_unknown_account(&sender, account, &forward.stanza, io);
            return transaction.answer(receipt, vec![Arc::new(refused)]);
        }
        // XEP-0356 §4.3, §6.3: a privileged component acts on behalf of the account.
        let is_privileged = sender.as_str() == account.as_str()
            || gateway_store::is_request(&self.engine.config, &forward.stanza)
            || (roster::is_request(&forward.stanza)
                && privilege::manages_roster(&self.engine.config, &sender, account, forward.stanza.kind));
        let target = if is_privileged { Target::Own } else { Target::Other };
        let (reply, writes, consequences) = self.engine.evaluate(&sender, account, target, &forward.stanza, io);
        if reply.kind.is_error() && !is_privileged {
            self.report_misaddressed(account, &forward.stanza, io);
            if !self.engine.is_seen_by(account, Some(&sender), io) {
                let refused = refusal(&forward.stanza, reply);
                return transaction.answer(receipt, vec![Arc::new(refused)]);
            }
        }
        let replies = vec![Arc::new(reply)];
        self.carry_out(transaction, account, None, consequences, io);
        if !writes.is_empty() {
            transaction.writes.extend(writes);
            self.engine
                .note_executed(transaction, account, forward.id(), &replies, io);
        }
        transaction.answer(receipt, replies);
    }

    /// Reports a refused request to a bare JID, if only a device could have answered it.
    fn report_misaddressed(&self, account: &BareJid, request: &Stanza, io: &mut Io<'_>) {
        let (to, why) = (
            Jid::from(account),
            "a request for a device needs the resource in its address",
        );
        if self.is_for_device(request, &to) {
            self.engine
                .report_undelivered(request, &to, (Cause::NoRecipient, why), io);
        }
    }

    /// The reply of an account that does not exist or blocks the sender (RFC 6121 §8.5.1). It equals that of an account
    /// that discloses nothing to strangers.
    fn answer_for_unknown_account(
        &mut self,
        sender: &Jid,
        account: &Awake<BareJid>,
        request: &Stanza,
        io: &mut Io<'_>,
    ) -> Stanza {
        let (reply, ..) = self.engine.evaluate(sender, account, Target::Other, request, io);
        // A gateway would delete the claims and the PSK identities of an account that is still to come.
        if self.engine.restores(account.domain()) && gateway_store::is_request(&self.engine.config, request) {
            return request.error(&StanzaError::recipient_unavailable()).unwrap_or(reply);
        }
        refusal(request, reply)
    }
}

impl Engine {
    /// Whether a message that MQTT clients have taken goes to XMPP sessions as well. It is not stored for later ones.
    pub(crate) fn is_also_for_sessions(&self, to: &Awake<Jid>, disposition: &Disposition<SessionIndex>) -> bool {
        matches!(disposition, Disposition::Deliver(_))
            && (to.is_bare() || self.sessions.addressed(to.by_ref()).is_some())
    }

    /// Whether an MQTT client of an account of this shard has sent the stanza to a JID. XMPP sessions count from 1, and
    /// a publish for a twin is a normal message.
    fn is_of_own_client(&self, forward: &Forward) -> bool {
        let is_here = |from: &Jid| self.config.is_account(from) && self.config.shard_of(from.bare_str()) == self.id;
        forward.session.counter == 0
            && forward.stanza.kind != Kind::Message(MessageType::Normal)
            && forward.stanza.from.as_ref().is_some_and(is_here)
    }

    /// The disposition of a message: that of [`Self::dispose`], corrected by whether the message is worth storing.
    pub(crate) fn destination(
        &self,
        kind: MessageType,
        to: &Awake<Jid>,
        stanza: &Stanza,
        io: &Io<'_>,
    ) -> Disposition<SessionIndex> {
        let disposition = self.dispose(kind, to.by_ref(), io);
        let to_store = match disposition {
            Disposition::Store => true,
            Disposition::Ignore => false,
            Disposition::Deliver(_) | Disposition::Bounce(_) => return disposition,
        };
        let account = to.to_bare();
        match lateness(stanza) {
            Lateness::Kept if to_store || self.account_exists(&account, io) => Disposition::Store,
            // Errors must not reveal presence to a sender that may not see it.
            Lateness::Unwanted if to_store && self.is_seen_by(&account, stanza.from.as_ref(), io) => {
                Disposition::Bounce(StanzaError::service_unavailable())
            }
            Lateness::Kept | Lateness::Unwanted | Lateness::Pointless => Disposition::Ignore,
        }
    }

    /// Whether `other` may know which resources of the account are available.
    pub(crate) fn is_seen_by(&self, account: &BareJid, other: Option<&Jid>, io: &Io<'_>) -> bool {
        other.is_some_and(|other| {
            let own = other.bare_str() == account.as_str();
            let state = || self.state_between(account, other, io);
            own || (state().is_ok_and(|state| state.discloses()) && !self.blocks(account, other, io))
        })
    }

    /// The disposition of a message under RFC 6121 §8.5, given the account's current sessions.
    pub fn dispose(&self, kind: MessageType, to: Awake<&Jid>, io: &Io<'_>) -> Disposition<SessionIndex> {
        let addressed = self.sessions.addressed(to);
        if addressed.is_some() {
            return delivery::message(kind, true, addressed, &[], true);
        }
        let resources = self.resources(&to);
        let exists = !resources.is_empty() || self.account_exists(&to.to_bare(), io);
        delivery::message(kind, to.resource().is_some(), addressed, &resources, exists)
    }

    /// The resources of an account, as the delivery rules see them.
    pub(crate) fn resources(&self, account: &Awake<impl Address>) -> Vec<Resource<SessionIndex>> {
        let indexes = self.sessions.of_account(account).iter();
        let resource = |index: &SessionIndex| {
            self.sessions.get(*index).map(|session| Resource {
                place: *index,
                priority: session.priority,
            })
        };
        indexes.filter_map(resource).collect()
    }

    /// Whether this shard has the row of an account. One that cannot be read counts as there.
    pub fn account_exists(&self, account: &BareJid, io: &Io<'_>) -> bool {
        let key = account_key(Table::Account, account.as_str(), &[]);
        match self.overlay.over(io.rows).row(&key) {
            Ok(row) => row.is_some(),
            Err(error) => {
                tracing::error!(%error, "an account's row cannot be read");
                true
            }
        }
    }

    /// Stores a message for the account; `at` is the time of its acceptance, which orders the store. Returns whether
    /// there was room.
    pub fn store(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) -> bool {
        let config = Arc::clone(&self.config);
        let limits = &config.limits;
        let has_room = |count: &StoredCountRow| {
            count.messages <= limits.stored_messages_max && count.bytes <= limits.stored_bytes_max as u64
        };
        self.put_into_store(transaction, account, stanza, at, has_room, io)
    }

    /// Stores a message from a session's queue regardless of the store's limits; the queue is bounded itself.
    pub fn store_again(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) {
        self.put_into_store(transaction, account, stanza, at, |_| true, io);
    }

    fn put_into_store(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        stanza: &Stanza,
        at: Timestamp,
        has_room: impl Fn(&StoredCountRow) -> bool,
        io: &mut Io<'_>,
    ) -> bool {
        if is_anonymous(account) {
            return false;
        }
        let message_key = stored_key(account, at);
        if self.row_after(transaction, &message_key, io).is_some() {
            // Two failures have made its session store the same message twice.
            return true;
        }
        let key = stored_count_key(account);
        let mut count = self.stored_count(transaction, account, io);
        let row = StoredRow {
            stanza: stanza.encode(),
            at: at.0,
            id: random::token(io.random),
        };
        count.messages += 1;
        count.bytes += row.size();
        if !has_room(&count) {
            io.count_refusal(RefusalReason::StoreFull);
            let loss = crate::engine::Loss::StoreFull;
            self.report_loss((loss, loss.bound()), account.as_str(), 1, io);
            return false;
        }
        transaction.replace(key, &count);
        transaction.put(message_key, &row);
        io.out.push(Output::Count(Event::Stored));
        true
    }

    /// A row, with the transaction's own writes applied.
    pub fn row_after(&self, transaction: &mut Transaction, key: &Key, io: &Io<'_>) -> Option<Value> {
        match transaction.written(key) {
            Some(Write::Put(_, row)) => Some(row.clone()),
            Some(Write::Delete(_) | Write::DeleteRange(..)) => None,
            None => self.overlay.over(io.rows).row(key).ok().flatten(),
        }
    }

    /// The count of stored messages, including those that the transaction stores.
    pub(crate) fn stored_count(&self, transaction: &mut Transaction, account: &BareJid, io: &Io<'_>) -> StoredCountRow {
        let key = stored_count_key(account);
        let row = self.row_after(transaction, &key, io);
        row.and_then(|row| prost::Message::decode(row).ok()).unwrap_or_default()
    }
}

/// The error that strangers get in place of any other error or of a private reply: `service-unavailable`, or
/// `forbidden` for a request that every account forbids to strangers (RFC 6121 §2.3.3, XEP-0012 §3).
fn refusal(request: &Stanza, reply: Stanza) -> Stanza {
    let is_forbidden = |error: StanzaError| error.condition == Condition::Forbidden;
    let error = match reply.stanza_error().is_some_and(is_forbidden) {
        true => StanzaError::forbidden(),
        false => StanzaError::service_unavailable(),
    };
    request.error(&error).unwrap_or(reply)
}

/// The error for a stanza, if it may have one.
fn error(stanza: &Stanza, condition: &StanzaError) -> Vec<Arc<Stanza>> {
    stanza.error(condition).map(Arc::new).into_iter().collect()
}
