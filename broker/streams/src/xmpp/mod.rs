//! Streams over XMPP, at `streams.DOMAIN`: XEP-0254 and the requests of [`heronry_xmpp::xep::streams`].
//!
//! A request is evaluated in its sender's shard. `members` has the subscriptions and fetches, `settling` the outcomes of
//! their records, `readers` the reads without a consumer, `records` the XML of records, and `disco` the rest.
//!
//! A request that waits must not keep its frame, or it would hold up the session's later ones. So no edge repeats it, and
//! it is in a row (`rows`) from which the shard's next leader goes on, until the edge has its answer.

mod disco;
mod members;
mod readers;
mod records;
mod rows;
mod settling;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::members::{MemberId, News, Parting};
use super::{Streams, StreamsService};
use heronry_broker_engine::engine::{Departure, Effect, Engine, Io, SessionIndex, Transaction};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::streams::{ConsumerName, Refusal, RefusalKind};
use heronry_broker_engine::link::{Origin, SessionId};
use heronry_broker_engine::policy::Subject;
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::streams::{NS, PREFIX, Request};
use heronry_xmpp::xep::{pubsub, queueing};

pub(super) use disco::stateless_reply;

/// Members and readers of one session, which a gateway shares among all clients of an account. Beyond:
/// `resource-constraint`.
const PER_SESSION_MAX: usize = 1024;

/// What the sessions of a shard have asked of streams. Members and readers have stamps of the shard as their ids.
#[derive(Debug, Default)]
pub(super) struct Requests {
    members: BTreeMap<MemberId, members::Member>,
    /// The members that the next tick looks at.
    pending: BTreeSet<MemberId>,
    readers: BTreeMap<u64, readers::Reader>,
    /// When a tick looks at each reader, in the shard's microseconds.
    timers: BTreeSet<(u64, u64)>,
    /// The frames of the answered reads that still have their rows.
    answered: VecDeque<(SessionId, u64)>,
    /// All members and readers.
    by_session: BTreeSet<(SessionId, u64)>,
    /// The rows of a former term, until their sessions are taken up.
    inherited: BTreeMap<SessionId, Vec<(heronry_rows::Key, rows::Inherited)>>,
    /// By ticket.
    settlements: BTreeMap<u64, settling::Settlement>,
}

/// The service of sessions, during one step of its shard.
pub(super) struct XmppService<'a> {
    engine: &'a mut Engine,
    streams: &'a mut Streams,
}

/// A session as it is during one step.
struct Sender {
    id: SessionId,
    index: SessionIndex,
    full: FullJid,
    identity: SessionIdentity,
}

/// A session's request that is being evaluated.
struct Asking<'a> {
    sender: &'a Sender,
    frame: u64,
    is_repeat: bool,
    stanza: &'a Stanza,
}

impl StreamsService<'_> {
    pub(super) fn xmpp(&mut self) -> XmppService<'_> {
        XmppService {
            engine: self.engine,
            streams: self.streams,
        }
    }

    /// Takes the news about a member of a session, or about a settlement with this ticket.
    pub(super) fn session_hears(&mut self, session: SessionId, id: MemberId, news: News<'_>, io: &mut Io<'_>) {
        let mut xmpp = self.xmpp();
        let sender = xmpp.sender(session);
        match (news, sender) {
            (News::Settled(is_done), sender) => xmpp.settled(sender.as_ref(), id, is_done, io),
            (News::Fetched(records), Some(sender)) => xmpp.fetched(&sender, id, records, io),
            (News::Withdrawn(records), Some(sender)) => xmpp.withdrawn(&sender, id, records, io),
            (News::Ended(refusal), Some(sender)) => xmpp.member_ended(&sender, id, refusal, io),
            (_, None) => {}
        }
    }
}

impl XmppService<'_> {
    /// Evaluates a stanza that a session of this shard has sent to the service.
    pub(super) fn sent(&mut self, index: SessionIndex, frame: u64, is_repeat: bool, stanza: &Stanza, io: &mut Io<'_>) {
        let Some(sender) = self.engine.session(index).and_then(|session| self.sender(session.id)) else {
            return;
        };
        let service = stanza.to.as_ref().map_or("", Jid::as_str);
        let is_own = sender.full.local().is_some() && service.strip_prefix(PREFIX) == Some(sender.full.domain());
        if is_own && stanza.kind == Kind::Presence(PresenceType::Unavailable) {
            let mut transaction = sender.transaction();
            self.end_subscriptions(&mut transaction, sender.id, frame);
            transaction.cause(Effect::Done(sender.id, frame));
            return self.engine.finish(transaction, io);
        }
        let payload = stanza.payload().filter(|_| stanza.kind.is_request());
        if !payload.is_some_and(|payload| [NS, pubsub::NS].contains(&payload.ns)) {
            let reply = stateless_reply(self.engine, is_own.then(|| sender.full.bare_str()), stanza);
            return self.engine.settle(index, frame, reply, io);
        }
        if is_repeat && self.has_answer(&sender, frame) {
            return self.engine.settle(index, frame, None, io);
        }
        let asking = Asking {
            sender: &sender,
            frame,
            is_repeat,
            stanza,
        };
        let evaluated = match is_own {
            true => self.evaluate(&asking, io),
            false => Err(StanzaError::forbidden().with_text("streams are for the accounts of their domain")),
        };
        if let Err(error) = evaluated {
            self.engine.bounce(index, frame, stanza, error, io);
        }
    }

    fn evaluate(&mut self, asking: &Asking<'_>, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let payload = asking
            .stanza
            .payload_element()
            .map_err(|_| StanzaError::bad_request())?;
        if payload.ns() == pubsub::NS {
            return match queueing::Request::parse(&payload)? {
                queueing::Request::Subscribe(subscribe) => self.subscribe(asking, &subscribe, io),
                queueing::Request::Unsubscribe(node) => self.unsubscribe(asking, &node, io),
                queueing::Request::Settle(settle) => self.settle_items(asking, &settle, io),
            };
        }
        match Request::parse(&payload)? {
            Request::Fetch(fetch) => self.fetch(asking, fetch, io),
            Request::Settle(settle) => self.settle_records(asking, &settle, io),
            Request::Read(read) => self.read(asking, read, io),
            Request::Leave { node, member } => {
                self.leave(asking, &node, &member, io);
                Ok(())
            }
        }
    }

    pub(super) fn tick(&mut self, io: &mut Io<'_>) {
        self.tick_members(io);
        self.tick_readers(io);
        self.forget_readers(io);
        self.forget_inherited(io);
    }

    /// XEP-0254 §4: unavailable presence ends a session's subscriptions. Its end takes all that it has.
    pub(super) fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure) {
        if let Some(frame) = departure.frame {
            return self.end_subscriptions(transaction, departure.session, frame);
        }
        for id in Vec::from_iter(self.ids_of(departure.session)) {
            self.remove_member(transaction, id, Parting::Crashed);
            self.remove_reader(id);
        }
    }

    fn service(&mut self) -> StreamsService<'_> {
        StreamsService::new(self.engine, self.streams)
    }

    fn sender(&self, id: SessionId) -> Option<Sender> {
        let index = self.engine.sessions().find(id)?;
        let session = self.engine.session(index)?;
        Some(Sender {
            id,
            index,
            full: session.full.clone(),
            identity: session.identity.clone(),
        })
    }

    /// The members and readers of a session.
    fn ids_of(&self, session: SessionId) -> impl Iterator<Item = u64> {
        let ids = self.streams.xmpp.by_session.range((session, 0)..=(session, u64::MAX));
        ids.map(|(_, id)| *id)
    }

    /// Refuses a further member or reader beyond the limits.
    fn check_room(&self, session: SessionId) -> Result<(), StanzaError> {
        let count = self.streams.xmpp.by_session.len() + self.streams.xmpp.answered.len();
        let text = if count >= self.engine.config().limits.streams.xmpp_members_max {
            "the shard has as many members and readers as `limits.streams.xmpp_members_max` allows".to_owned()
        } else if self.ids_of(session).nth(PER_SESSION_MAX - 1).is_some() {
            format!("a session has at most {PER_SESSION_MAX} members and readers")
        } else {
            return Ok(());
        };
        Err(StanzaError::resource_constraint().with_text(text))
    }

    /// Whether a session has been given the answer to a frame, also by a former leader.
    fn has_answer(&self, sender: &Sender, frame: u64) -> bool {
        let session = self.engine.session(sender.index);
        session.is_some_and(|session| session.has_had(Origin::Answer { frame }))
    }

    /// Whether the answer to a frame has not reached its session's edge, and would be lost with this leader.
    fn is_answer_under_way(&mut self, session: SessionId, frame: u64) -> bool {
        let session = self
            .engine
            .sessions()
            .find(session)
            .and_then(|index| self.engine.session_mut(index));
        let found = session.and_then(|session| session.outbound.find(Origin::Answer { frame }));
        found.is_some_and(|(_, is_at_edge)| !is_at_edge)
    }

    /// Whether a session can be given a [batch](records::Batch) without overflowing its queue, which would end it.
    fn takes_records(&self, sender: &Sender) -> bool {
        let queued_max = self.engine.config().limits.session_queue_bytes_max / 4;
        self.engine.session(sender.index).is_some_and(|session| {
            session.is_attached()
                && session
                    .drain
                    .as_ref()
                    .is_none_or(|drain| drain.queued_bytes < queued_max)
        })
    }

    fn answer(&mut self, transaction: &mut Transaction, sender: &Sender, frame: u64, reply: Stanza, io: &mut Io<'_>) {
        self.engine
            .answer_to(transaction, sender.index, frame, Arc::new(reply), io);
    }
}

impl Sender {
    fn subject(&self) -> Subject<'_> {
        Subject::at(self.full.as_str(), self.identity.as_deref())
    }

    fn transaction(&self) -> Transaction {
        Transaction::of(&self.full.bare())
    }
}

impl Asking<'_> {
    /// A transaction after whose commit the frame is done.
    fn transaction(&self) -> Transaction {
        let mut transaction = self.sender.transaction();
        transaction.cause(Effect::Done(self.sender.id, self.frame));
        transaction
    }
}

fn consumer_in(node: &str) -> Result<ConsumerName, StanzaError> {
    let names = node
        .split_once('/')
        .map(|(stream, name)| (stream.to_owned(), name.to_owned()));
    let (stream, name) = names.ok_or_else(|| StanzaError::item_not_found().with_text("a queue is STREAM/CONSUMER"))?;
    Ok(ConsumerName { stream, name })
}

fn error_of(refusal: Refusal) -> StanzaError {
    let error = match refusal.kind() {
        RefusalKind::Invalid => StanzaError::bad_request(),
        RefusalKind::NotFound => StanzaError::item_not_found(),
        RefusalKind::Conflict => StanzaError::conflict(),
        RefusalKind::Limit => StanzaError::resource_constraint(),
        RefusalKind::Forbidden => StanzaError::forbidden(),
    };
    error.with_text(refusal.sentence)
}

/// The error of a request that may have been carried out in part, and can be repeated.
fn part_is_silent() -> StanzaError {
    StanzaError::resource_constraint().with_text("a part of the stream has not answered")
}
