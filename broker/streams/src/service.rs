//! Streams as a [`Service`] of the shard.

use std::convert::Infallible;
use std::sync::Arc;

use super::consumers::Consumers;
use super::{Streams, Task, xmpp};
use heronry_broker_engine::browse::Browse;
use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::streams::PartId;
use heronry_broker_engine::engine::{
    Administered, Departure, Effect, Engine, Io, NotRestored, Service, SessionIndex, ShardMap, Transaction, hooks,
};
use heronry_broker_engine::link::streams::{Answer, EffectBody, PeerBody, PeerMessage, Request, What};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_rows::{Key, RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::queueing;

/// The streams of a shard, during one of its steps.
pub struct StreamsService<'a> {
    pub(super) engine: &'a mut Engine,
    pub(super) streams: &'a mut Streams,
}

impl<'a> StreamsService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, streams: &'a mut Streams) -> Self {
        Self { engine, streams }
    }
}

/// The effect that answers a request; with `None`, that it is to be tried again.
pub(super) fn answer(ticket: u64, answer: Option<Answer>) -> Effect {
    let answer = answer.map(Box::new);
    Effect::Administered(ticket, answer.map_or(Administered::Unavailable, Administered::Streams))
}

impl hooks::Streams for StreamsService<'_> {
    fn administer(&mut self, ticket: u64, request: Request, io: &mut Io<'_>) {
        let Request { domain, what } = request;
        let mut transaction = Transaction::of_shard();
        let found = match what.filter(|_| self.engine.feature_level() >= super::FEATURE_LEVEL) {
            Some(What::Change(changing)) => return self.operator_changes(ticket, &domain, *changing, io),
            Some(What::Read(read)) => return self.read(ticket, &domain, read, io),
            Some(What::Lookup(lookup)) => return self.look_up(ticket, &domain, *lookup, io),
            Some(What::Catalog(())) => Some(self.catalogs(&domain)),
            Some(What::Figures(stream)) => Some(self.figures(&domain, &stream, io)),
            Some(What::Commit(commit)) => self.commit(&mut transaction, &domain, &commit, io),
            Some(What::Renew(renewal)) => self.renew(&mut transaction, &renewal, io),
            Some(What::Note(note)) => self.note(&mut transaction, &domain, &note, io),
            Some(What::Sinks(())) => Some(self.sink_states(&domain, io)),
            Some(What::Retained(_)) | None => None,
        };
        transaction.cause(answer(ticket, found));
        self.engine.finish(transaction, io);
    }

    fn peer_message(&mut self, peer: ShardId, message: PeerMessage, io: &mut Io<'_>) {
        match message.body {
            Some(PeerBody::Sizes(sizes)) => self.sizes_arrive(peer, sizes),
            Some(PeerBody::Member(message)) => self.member_message(peer, message, io),
            Some(PeerBody::Read(request)) => self.peer_reads(peer, *request, io),
            Some(PeerBody::StopRead(stop)) => self.peer_stops_reading(peer, &stop),
            Some(PeerBody::Page(page)) => self.xmpp().page_arrives(*page, io),
            Some(PeerBody::AskAncestor(question)) => self.successor_asks(peer, question, io),
            Some(PeerBody::AncestorSays(answer)) => self.ancestor_answers(answer, io),
            None => {}
        }
    }

    fn peer_leads(&mut self, peer: ShardId, io: &mut Io<'_>) {
        self.repeat_sizes(peer, io);
        self.orphan_members(peer, io);
        self.members_repeat(peer);
        self.xmpp().peer_leads(peer, io);
    }

    fn parts_have_grown(&mut self, parts: &[PartId], io: &mut Io<'_>) {
        for id in parts {
            self.wake_readers(*id, io);
            self.feed_consumers(*id, io);
        }
        self.share_growth(parts, io);
    }
}

impl Service for StreamsService<'_> {
    type Task = Task;
    type Collector = Infallible;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Streams);

    fn begin_term(&mut self, io: &mut Io<'_>) {
        self.share_all_sizes(io);
        self.begin_consumers(io);
        self.xmpp().begin_term(io);
    }

    fn session_taken_up(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        if let Some(session) = self.engine.session(index).map(|session| session.id) {
            self.xmpp().continue_inherited(session, io);
        }
    }

    fn tick(&mut self, io: &mut Io<'_>) {
        self.end_waits(io);
        self.tick_members(io);
        self.tick_consumers(io);
        self.xmpp().tick(io);
        if !self.engine.is_restoring() {
            self.retain(io);
        }
    }

    fn drain(&mut self, io: &mut Io<'_>) -> u64 {
        self.save_cursors(io)
    }

    fn cut(&mut self, transaction: &mut Transaction, map: &ShardMap, _: &mut Io<'_>) -> Result<(), RowsError> {
        self.engine.note_parts_at_cut(transaction, map);
        Ok(())
    }

    fn perform(&mut self, task: Task, io: &mut Io<'_>) {
        match task {
            Task::Read(reading) => self.page_is_read(reading, io),
            Task::Index(round) => self.round_is_read(*round, io),
            Task::Indexed(part, progress) => self.round_has_ended(part, progress, io),
            Task::Backlog(cursor, page) => self.backlog_is_read(cursor, page, io),
            Task::Saved(cursor, position) => self.position_is_saved(cursor, position, io),
            Task::Changed(stream) => self.members_follow(&stream.0, &stream.1, io),
            Task::Pump(member) => self.pump(member, io),
            Task::Settled(ticket) => self.answer_settlement(ticket, io),
        }
    }

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        let Durable::Streams(effect) = effect else {
            return Some(effect);
        };
        match effect.body {
            Some(EffectBody::Update(update)) => self.update(transaction, update, io),
            Some(EffectBody::Referral(referral)) => self.engine.append_referral(transaction, &referral, io),
            None => {}
        }
        None
    }

    fn browse(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        matches!(request, Browse::Erase(request) if self.erase(ticket, request, io))
    }

    fn specs() -> impl Iterator<Item = &'static Spec> {
        std::iter::once(&queueing::SPEC)
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        self.xmpp().sent(sender, frame, repeat, &stanza, io);
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let reply = xmpp::stateless_reply(self.engine, None, &forward.stanza);
        self.engine.reply(receipt, reply, io);
    }

    fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure, _: &mut Io<'_>) {
        self.xmpp().session_ended(transaction, departure);
    }

    fn account_removed(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool {
        self.remove_consumers_of(account, budget, io)
    }

    fn domain_removed(&mut self, domain: &str, _: u16, budget: &mut usize, io: &mut Io<'_>) -> Result<bool, RowsError> {
        self.forget_erasures(domain, io)?;
        Ok(self.remove_streams_of(domain, budget, io))
    }

    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        super::erasing::restore(transaction, rows);
        if self.engine.is_restoring() {
            // Positions are read again from the restored rows.
            self.streams.consumers = Consumers::default();
            self.streams.index.clear();
        }
        self.restore_streams(transaction, rows, io).ok_or(NotRestored::Damaged)
    }
}
