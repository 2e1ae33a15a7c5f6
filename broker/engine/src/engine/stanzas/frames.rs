//! Frames on the sender's side: each stanza is numbered, given to its own account or forwarded, answered and accepted.

use std::sync::Arc;

use crate::component::relay;
use crate::engine::account::registration::by_owner;
use crate::engine::account::subscription::states::Verb;
use crate::engine::account::{amp, anonymous, commands, multicast, roster};
use crate::engine::hooks::{Archives, Nodes};
use crate::engine::rights::Party;
use crate::engine::session::{Numbered, Receipt};
use crate::engine::{Awake, Effect, Engine, Hooks, Io, RefusalReason, Router, Service, SessionIndex, Transaction};
use crate::feature::{self, Consequence, Target};
use crate::link::{Forward, Origin, SessionId, ShardId};
use heronry_rows::Write;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{IqType, Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

/// The handler of a stanza (RFC 6120 §10).
enum Route {
    /// The sender's own account.
    Own,
    /// The broker, in the sender's account.
    Host,
    /// An account of this cluster, or a foreign address.
    Account(BareJid),
    /// Another kind of entity of this cluster.
    Service,
    /// A domain that cannot be reached.
    Remote,
}

impl<H: Hooks> Router<'_, H> {
    /// Checks a frame's number, and returns whether the frame is to be evaluated.
    pub(crate) fn number(&mut self, index: SessionIndex, frame: u64, settled: u64, io: &mut Io<'_>) -> bool {
        let Some(session) = self.engine.sessions.get_mut(index) else {
            return false;
        };
        session.inbound.settled = session.inbound.settled.max(settled);
        match session.inbound.number(frame) {
            Numbered::Next => true,
            Numbered::Known => {
                self.engine.accepted.push(index);
                false
            }
            Numbered::Wrong => {
                let mut transaction = Transaction::of(&session.full.bare());
                let (error, reason) = (StreamError::internal_server_error(), "frames-out-of-order");
                self.engine.expel(&mut transaction, index, error, reason, io);
                self.finish(transaction, io);
                false
            }
        }
    }

    /// Evaluates the session's next frame.
    pub(crate) fn submit(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        // Presence that the former leader processed completely is not broadcast again.
        let sent_before = repeat || session.inbound.is_resent(frame);
        let repeat = repeat || session.inbound.is_repeat(frame);
        if repeat && self.engine.gatherings.awaits(session.id, frame) {
            // Answers of shards name only the frame, so a second run would take those of the first.
            return;
        }
        if session.is_domain() {
            return self.domain_sent(index, frame, repeat, stanza, io);
        }
        let mut stanza = stamped(stanza, &session.full);
        if let Some(error) = anonymous::refusal(&self.engine.config, &session.full, &stanza) {
            return self.engine.bounce(index, frame, &stanza, error, io);
        }
        match self.engine.may_send(&Party::of_session(session), &stanza, io) {
            Ok(Some(label)) => stanza = label.mark(&stanza),
            Ok(None) => {}
            Err(error) => return self.engine.bounce(index, frame, &stanza, error, io),
        }
        if !repeat && let Some(error) = self.refusal_to_send(session, &stanza, io) {
            return self.engine.bounce(index, frame, &stanza, error, io);
        }
        if let Some(relayed) = self.engine.relayed(&stanza) {
            return self.engine.forward_to_address(index, frame, repeat, relayed, io);
        }
        let stanza = match amp::accepted(stanza) {
            Ok(stanza) => self.engine.with_avatar(stanza, io),
            Err(refusal) => return self.engine.settle(index, frame, Some(*refusal), io),
        };
        match self.route(&stanza) {
            Route::Own => match stanza.kind {
                Kind::Presence(kind) => self.own_presence(index, frame, sent_before, kind, &stanza, io),
                _ => self.own(index, frame, repeat, Target::Own, &stanza, io),
            },
            Route::Host if multicast::is_request(&stanza) => self.multicast(index, frame, repeat, &stanza, io),
            Route::Host => self.own(index, frame, repeat, Target::Host, &stanza, io),
            Route::Account(account) => match Verb::of(stanza.kind) {
                // RFC 6121 §3.1.2: a request to a resource is one to its account. So are the other three, which
                // §8.5.3.2.2 would have ignored where there is no such resource: then the two rosters would not agree.
                Some(verb) => self.subscription_sent(index, frame, repeat, verb, &account, &stanza, io),
                None => self
                    .engine
                    .send::<H::Archives>(index, frame, repeat, &account, stanza, io),
            },
            Route::Service => self.services().sent(index, frame, repeat, stanza, io),
            Route::Remote => self.refuse_unroutable(index, frame, &stanza, &StanzaError::remote_server_not_found(), io),
        }
    }

    fn route(&self, stanza: &Stanza) -> Route {
        let Some(to) = stanza.to.as_ref() else {
            return match (stanza.kind, stanza.from.as_ref()) {
                // RFC 6120 §10.3.1: as if it were for the sender's bare JID.
                (Kind::Message(_), Some(from)) => Route::Account(from.to_bare()),
                // So is a probe, which is never an error (RFC 6121 §4.3).
                (Kind::Presence(PresenceType::Probe), Some(from)) => Route::Account(from.to_bare()),
                // XEP-0163 §3: so is a request for the account's nodes.
                (Kind::Iq(_), Some(from)) if self.engine.is_for_nodes::<H>(stanza) => Route::Account(from.to_bare()),
                _ => Route::Own,
            };
        };
        if !self.engine.config.serves(to.domain()) {
            return if self.engine.config.is_service(to) {
                Route::Service
            } else if self.engine.reaches(to) {
                Route::Account(to.to_bare())
            } else {
                Route::Remote
            };
        }
        if to.local().is_none() {
            return Route::Host;
        }
        let own = stanza.from.as_ref().is_some_and(|from| from.bare_str() == to.as_str());
        if own && stanza.kind.is_iq() && !self.engine.is_for_nodes::<H>(stanza) {
            Route::Own
        } else {
            Route::Account(to.to_bare())
        }
    }

    /// A request the sender's account answers itself.
    fn own(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        target: Target,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        match stanza.kind {
            Kind::Iq(_) => self.own_iq(index, frame, repeat, target, stanza, io),
            // RFC 6120 §10.5.1: the domain itself refuses messages and silently ignores presence.
            Kind::Message(_) => self.refuse_unroutable(index, frame, stanza, &StanzaError::service_unavailable(), io),
            Kind::Presence(_) => self.engine.settle(index, frame, None, io),
        }
    }

    fn own_iq(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        target: Target,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, account) = (session.id, session.account());
        if !stanza.kind.is_request() {
            // RFC 6120 §10.3.3: an unexpected result is ignored.
            let mut transaction = Transaction::of(&account);
            if target == Target::Own {
                self.capabilities_answered(&mut transaction, index, stanza, io);
            }
            self.engine.pushes().route_push_answer(&mut transaction, stanza, io);
            transaction.cause(Effect::Done(id, frame));
            return self.finish(transaction, io);
        }
        let (frame_id, full) = (session.frame_id(frame), session.full.clone());
        let receipt = Receipt {
            shard: self.engine.id,
            session: id,
            frame,
        };
        if repeat
            && roster::is_request(stanza)
            && let Some(replies) = self.engine.executed(&account, id, frame, io)
        {
            // The former leader may not have received the confirmation of all pubsub nodes.
            let mut transaction = Transaction::of(&account);
            let (answer, late) = (Effect::Answer(receipt, replies), revocation_timed_out(receipt, stanza));
            self.engine.answer_after_all_effects(&mut transaction, answer, late, io);
            return self.finish(transaction, io);
        }
        if repeat && self.engine.answer_again(index, frame, &account, io) {
            return;
        }
        let mut transaction = Transaction::of(&account);
        if self.engine.config.registration && by_owner::is_removal(&full, stanza) {
            return self.registrar().remove_own(index, frame, stanza, io);
        }
        let (reply, writes, mut consequences) = self.engine.evaluate(&full.into(), &account, target, stanza, io);
        let mut replies = Vec::new();
        match consequences.pop() {
            Some(Consequence::Gather(gather)) => {
                return self.administration().order(index, frame, repeat, *gather, stanza, io);
            }
            Some(Consequence::ReadRoster(reading)) => {
                return self.engine.read_roster(index, frame, *reading, stanza, io);
            }
            Some(Consequence::Results(results)) => replies = results,
            Some(Consequence::PublishAvatar(image)) => {
                let published = self.nodes().publish_photo(&account, image.as_ref(), io);
                if let Err(error) = published {
                    return self.engine.bounce(index, frame, stanza, error, io);
                }
            }
            last => consequences.extend(last),
        }
        let reply = Arc::new(reply);
        if !writes.is_empty() {
            transaction.writes = writes;
            let noted = std::slice::from_ref(&reply);
            self.engine
                .note_executed(&mut transaction, &account, frame_id, noted, io);
        }
        let may_revoke = stanza.kind == Kind::Iq(IqType::Set) && roster::is_request(stanza);
        let is_open = may_revoke && self.engine.has_open_revocations(&transaction, io);
        if is_open || self.nodes().lose_access(&account, &consequences, io) {
            self.carry_out(&mut transaction, &account, Some(index), consequences, io);
            let answer = Effect::Answer(receipt, vec![reply]);
            let late = revocation_timed_out(receipt, stanza);
            self.engine
                .answer_after_open_revocations(&mut transaction, answer, late);
            return self.finish(transaction, io);
        }
        replies.push(reply);
        self.engine.answers_to(&mut transaction, index, frame, replies, io);
        self.carry_out(&mut transaction, &account, Some(index), consequences, io);
        transaction.cause(Effect::Done(id, frame));
        self.finish(transaction, io);
    }

    /// The recipient's side has taken responsibility for a frame of one of our sessions.
    pub(crate) fn answered(&mut self, session: SessionId, frame: u64, replies: Vec<Arc<Stanza>>, io: &mut Io<'_>) {
        let Some((session, replies)) = self.collect(session, frame, replies, io) else {
            return;
        };
        let Some(index) = self.engine.sessions.find(session) else {
            return;
        };
        if replies.is_empty() {
            return self.engine.settle(index, frame, None, io);
        }
        let Some(account) = self.engine.sessions.get(index).map(|session| session.full.bare()) else {
            return;
        };
        let mut transaction = Transaction::of(&account);
        self.engine.answers_to(&mut transaction, index, frame, replies, io);
        transaction.cause(Effect::Done(session, frame));
        self.finish(transaction, io);
    }
}

impl Engine {
    /// Answers a frame as it was answered before, if it was carried out then.
    pub fn answer_again(&mut self, index: SessionIndex, frame: u64, account: &BareJid, io: &mut Io<'_>) -> bool {
        let Some(id) = self.sessions.get(index).map(|session| session.id) else {
            return false;
        };
        let Some(replies) = self.executed(account, id, frame, io) else {
            return false;
        };
        let mut transaction = Transaction::of(account);
        self.answers_to(&mut transaction, index, frame, replies, io);
        transaction.cause(Effect::Done(id, frame));
        self.finish(transaction, io);
        true
    }

    /// Lets the features answer a request. Returns the reply, the writes and the other consequences.
    pub fn evaluate(
        &mut self,
        origin: &Jid,
        account: &Awake<BareJid>,
        target: Target,
        request: &Stanza,
        io: &mut Io<'_>,
    ) -> (Stanza, Vec<Write>, Vec<Consequence>) {
        let mut content = None;
        let config = Arc::clone(&self.config);
        let result = self.in_account(account, origin, io, |context| {
            content = match feature::answering(&config, request) {
                Some(feature) => feature.iq(context, target, request)?,
                // RFC 6120 §10.3.3, RFC 6121 §8.5.2.1.3.
                None => return Err(StanzaError::service_unavailable()),
            };
            Ok(())
        });
        match result {
            Ok((writes, consequences)) => (request.result(content.as_ref()), writes, consequences),
            // A request always has an answer.
            Err(error) => {
                let answer = commands::refusal(request, &error).unwrap_or_else(|| request.result(None));
                (answer, Vec::new(), Vec::new())
            }
        }
    }

    /// Gives the stanza to the account it is for.
    pub fn send<A: Archives>(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        account: &BareJid,
        mut stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        if stanza.to.is_none() {
            Arc::make_mut(&mut stanza).to = Some(account.clone().into());
        }
        let (id, from) = (session.frame_id(frame), session.full.bare());
        let identity = session.identity.clone();
        // All refusals come before the transaction gets effects, which would be lost with it.
        let to = self.config.shard_of_jid(&account.into());
        if to != self.id && self.peers.forwards() >= self.config.limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            return self.bounce(index, frame, &stanza, StanzaError::resource_constraint(), io);
        }
        let mut transaction = Transaction::of(&from);
        let shows_itself = match self.directed(&mut transaction, index, &stanza, io) {
            Ok(is_first) => is_first,
            Err(error) => return self.bounce(index, frame, &stanza, error, io),
        };
        let archived = A::sent(self, &mut transaction, index, (frame, repeat), &stanza, io);
        self.carbons_of_sent(&mut transaction, index, frame, archived.as_ref().unwrap_or(&stanza), io);
        transaction.cause(Effect::Forward(to, id.forward(repeat, stanza).by(identity)));
        if shows_itself {
            self.request_last_items_of_recipient(&mut transaction, index, account.clone(), io);
        }
        self.finish(transaction, io);
    }

    /// Gives a stanza to the entity at its address, wherever that is.
    pub fn forward_to_address(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some((session, to)) = self.sessions.get(index).zip(stanza.to.as_ref()) else {
            return;
        };
        let (id, from) = (session.frame_id(frame), session.full.bare());
        let identity = session.identity.clone();
        let to = self.config.shard_of_jid(to);
        if to != self.id && self.peers.forwards() >= self.config.limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            return self.bounce(index, frame, &stanza, StanzaError::resource_constraint(), io);
        }
        let mut transaction = Transaction::of(&from);
        transaction.cause(Effect::Forward(to, id.forward(repeat, stanza).by(identity)));
        self.finish(transaction, io);
    }

    /// Answers a frame with an error, if its stanza may have one.
    pub fn bounce(&mut self, index: SessionIndex, frame: u64, stanza: &Stanza, error: StanzaError, io: &mut Io<'_>) {
        self.settle(index, frame, stanza.error(&error), io);
    }

    /// A frame is done, perhaps with a reply.
    pub fn settle(&mut self, index: SessionIndex, frame: u64, reply: Option<Stanza>, io: &mut Io<'_>) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        let id = session.id;
        let after = self.pipeline.waits_for(Some(session.full.bare_str()));
        if reply.is_none() && self.ready.is_empty() && self.pipeline.is_committed(after) {
            return self.frame_done(id, frame);
        }
        let mut transaction = Transaction::of(&session.full.bare());
        if let Some(reply) = reply {
            self.answer_to(&mut transaction, index, frame, Arc::new(reply), io);
        }
        transaction.cause(Effect::Done(id, frame));
        self.finish(transaction, io);
    }

    /// Gives a session the answers to its own frame. Edges drop duplicates, so each answer has its own origin; the last
    /// has the frame's.
    fn answers_to(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) {
        let replies = self.give_results(transaction, index, frame, replies, io);
        for (left, reply) in (0..replies.len() as u64).rev().zip(replies) {
            self.answer_to(transaction, index, left << 48 | frame, reply, io);
        }
    }

    /// Gives a session the answer to its own frame.
    pub fn answer_to(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        frame: u64,
        reply: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let mut reply = relay::resolve(&self.config, &reply).unwrap_or(reply);
        if reply.from.is_none() && reply.kind.is_error() {
            // RFC 6120 §10.3, §8.1.2.1: a stanza without `to` is answered on behalf of the sender's account.
            let account = self.sessions.get(index).map(|session| session.full.bare());
            Arc::make_mut(&mut reply).from = account.map(Jid::from);
        }
        if self.sessions.get(index).is_some_and(|session| session.is_domain()) {
            return self.answer_domain(transaction, index, frame, reply, io);
        }
        self.enqueue(transaction, index, Origin::Answer { frame }, reply, None, io);
    }

    pub(crate) fn frame_done(&mut self, session: SessionId, frame: u64) {
        if let Some(index) = self.sessions.find(session)
            && let Some(session) = self.sessions.get_mut(index)
            && session.inbound.done(frame)
        {
            self.accepted.push(index);
        }
    }

    /// The receipt that acknowledges a forwarded frame once it is safe.
    pub(crate) fn receipt(shard: ShardId, forward: &Forward) -> Receipt {
        Receipt {
            shard,
            session: forward.session,
            frame: forward.frame,
        }
    }
}

/// The answer to a revocation, such as a roster change, that some pubsub nodes have not confirmed in time.
pub(crate) fn revocation_timed_out(receipt: Receipt, request: &Stanza) -> Effect {
    let text = "it is done, but not all pubsub nodes know yet whom they let in no more";
    let error = request.error(&StanzaError::recipient_unavailable().with_text(text));
    Effect::Answer(receipt, error.map(Arc::new).into_iter().collect())
}

/// RFC 6120 §8.1.2.1: sets `from` to the sender's address. The edge has already stamped it, but the shard has the
/// authority.
fn stamped(mut stanza: Arc<Stanza>, full: &FullJid) -> Arc<Stanza> {
    if stanza.from.as_ref().is_none_or(|from| from.as_str() != full.as_str()) {
        Arc::make_mut(&mut stanza).from = Some(full.clone().into());
    }
    stanza
}
