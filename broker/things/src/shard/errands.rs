//! Errands: requests in the name of an account that has no XMPP session for them: those of the admin port, and the
//! claims of MQTT clients. Those of the admin port may be for the trust provider, too.
//!
//! The account's shard sends an errand on a [tour](super::tour), from a resource that only the errand has, and keeps what
//! comes for that resource until the answer is whole. Nothing of this is stored: its sender asks again, and homes
//! recognize a repeat as they do a session's frame.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::tour::Tour;
use crate::bridge::json;
use crate::evaluation::Reply;
use crate::route::Request;
use crate::{Result, ThingsService};
use heronry_broker_engine::browse;
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::Service as _;
use heronry_broker_engine::engine::rights::{Party, Target, may_write};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Io, OPERATOR_RESOURCE, Transaction, browsing};
use heronry_broker_engine::link::{FrameId, SessionId};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::iot::sensor_data::Response;
use heronry_xmpp::xep::iot::{Generation, Interface};
use heronry_xmpp::xep::trust;
use heronry_xmpp::xml::Element;

/// How long the admin port waits before it is told to ask again.
pub(super) const WAIT: Duration = Duration::from_secs(2);

/// How long an errand is kept that nobody asks for.
const KEEP: Duration = Duration::from_secs(10);

/// The session of every errand, but for its term, which is the errand's number. No shard has that number.
const SESSION: SessionId = SessionId {
    term: 0,
    counter: 2,
    shard: u16::MAX,
};

/// The errands of a shard's accounts, by their numbers: `limits.things.searches_max` at most. Full: `resource-constraint`.
pub(super) type Errands = BTreeMap<u64, Errand>;

/// A request under way, and what has come for it.
#[derive(Debug)]
pub(super) struct Errand {
    request: Arc<Stanza>,
    /// The admin port's request that waits.
    ticket: Option<u64>,
    /// The publish of an MQTT client that waits instead.
    publish: Option<(Receipt, Request)>,
    /// When the admin port has last asked.
    asked: Duration,
    is_touring: bool,
    /// The iq result or error.
    result: Option<Arc<Stanza>>,
    /// Whether the result has said that sensor data follows.
    awaits_readout: bool,
    /// Whether the last part of that has come.
    has_readout: bool,
    messages: Vec<Arc<Stanza>>,
    bytes: usize,
}

impl Errand {
    fn add(&mut self, stanza: Arc<Stanza>) {
        let payload = stanza.payload_element().ok();
        let of_data = payload.filter(|it| matches!(Generation::of(it.ns()), Some((_, Interface::SensorData))));
        let response = of_data.and_then(|payload| Response::parse(&payload).ok());
        self.bytes += stanza.size();
        if self.bytes > browsing::PAGE_BYTES {
            let error = StanzaError::policy_violation().with_text("the answer is too long; ask for less");
            (self.result, self.awaits_readout) = (self.request.error(&error).map(Arc::new), false);
            self.messages.clear();
        } else if stanza.kind.is_iq() {
            (self.result, self.awaits_readout) = (Some(stanza), response.is_some());
        } else {
            self.has_readout |= matches!(response, Some(Response::Readout(readout)) if readout.done);
            self.messages.push(stanza);
        }
    }

    fn is_whole(&self) -> bool {
        !self.is_touring && self.result.is_some() && (self.has_readout || !self.awaits_readout)
    }
}

impl Request {
    /// Whether it comes from the resource of an errand, which says nothing about how a device speaks.
    pub(crate) fn is_errand(&self) -> bool {
        number_of(&self.from).is_some()
    }
}

impl ThingsService<'_> {
    /// Begins an errand unless it is under way, and answers the ticket when its answer is whole, or after [`WAIT`].
    pub(super) fn run_errand(&mut self, ticket: u64, asked: &browse::Errand, io: &mut Io<'_>) {
        // The highest byte of a term is that of multicast.
        let number = asked.id >> 8;
        let request = Stanza::decode(asked.request.clone()).map_err(|_| StanzaError::bad_request());
        if !self.things.errands.contains_key(&number)
            && let Err(error) = request.and_then(|request| self.begin_errand(number, request, asked.repeat, io))
        {
            return self
                .engine
                .answer_browse(Transaction::of_shard(), ticket, Err(error), io);
        }
        let Some(errand) = self.things.errands.get_mut(&number) else {
            return;
        };
        errand.asked = io.elapsed;
        if let Some(former) = errand.ticket.replace(ticket) {
            self.tell_operator(former, Vec::new(), io);
        }
        self.end_if_whole(number, io);
    }

    /// Begins the claim that an MQTT client has published. Its repeat is another errand: an owner may claim twice.
    pub(super) fn run_claim(&mut self, receipt: Receipt, publish: Request, io: &mut Io<'_>) {
        let number = self.engine.stamp(io).0;
        let claim = self.transact_at_home(&publish.sender, io, |cx| json::claim(cx, &publish));
        if let Err(error) = claim.and_then(|claim| self.begin_errand(number, claim, false, io)) {
            return self.end_claim((receipt, publish), Err(error), io);
        }
        if let Some(errand) = self.things.errands.get_mut(&number) {
            errand.publish = Some((receipt, publish));
        }
        self.end_if_whole(number, io);
    }

    /// The tour of an errand has ended with these replies.
    pub(super) fn errand_toured(&mut self, number: u64, replies: Vec<Arc<Stanza>>, io: &mut Io<'_>) {
        if let Some(errand) = self.things.errands.get_mut(&number) {
            errand.is_touring = false;
            replies.into_iter().for_each(|reply| errand.add(reply));
            self.end_if_whole(number, io);
        }
    }

    /// Takes a durable stanza if it is for an errand, from the address that this has asked.
    pub(super) fn errand_takes(&mut self, stanza: &Arc<Stanza>, io: &mut Io<'_>) -> bool {
        let Some(number) = stanza.to.as_ref().and_then(number_of) else {
            return false;
        };
        let errand = self.things.errands.get_mut(&number);
        let Some(errand) = errand.filter(|it| it.request.from == stanza.to && it.request.to == stanza.from) else {
            return false;
        };
        errand.add(Arc::clone(stanza));
        self.end_if_whole(number, io);
        true
    }

    /// Tells those that have waited long enough to ask again, and forgets the errands of those that do not.
    pub(super) fn tick_errands(&mut self, io: &mut Io<'_>) {
        let (now, mut late) = (io.elapsed, Vec::new());
        self.things.errands.retain(|_, errand| {
            late.extend(errand.ticket.take_if(|_| errand.asked + WAIT <= now));
            errand.is_touring || errand.asked + KEEP > now
        });
        for ticket in late {
            self.tell_operator(ticket, Vec::new(), io);
        }
    }

    fn begin_errand(&mut self, number: u64, stanza: Stanza, repeat: bool, io: &mut Io<'_>) -> Result<()> {
        let sender = stanza.from.as_ref().filter(|_| stanza.kind.is_request());
        let account = sender.ok_or_else(StanzaError::bad_request)?.to_bare();
        let config = Arc::clone(self.engine.config());
        let to = stanza.to.clone().ok_or_else(StanzaError::bad_request)?;
        let is_for_provider = to.domain().starts_with(trust::LABEL);
        match is_for_provider {
            true if !config.is_service(&to) => {
                let text = "the domain has no trust provider: set [trust] enabled";
                return Err(StanzaError::service_unavailable().with_text(text));
            }
            false if !Self::has(&config, &to) => {
                return Err(StanzaError::service_unavailable().with_text("the domain has no things service"));
            }
            _ => {}
        }
        let (sender, leaving) = (Party::named(account.as_str(), None), Target::Leaving(Some(&to), &[]));
        if may_write(&self.engine.facts(io), &sender, &stanza, &leaving).is_err() {
            return Err(StanzaError::not_allowed().with_text(format!("{account} may not reach that domain")));
        }
        if account.local().is_some() && !self.engine.account_exists(&account, io) {
            return Err(StanzaError::item_not_found());
        }
        if self.things.errands.len() >= config.limits.things.searches_max
            || self.engine.peers().forwards() >= config.limits.forwards_max
        {
            return Err(StanzaError::resource_constraint());
        }
        let from = Jid::parse(&format!("{account}/{OPERATOR_RESOURCE}/{number}"));
        let stanza = Arc::new(stanza.with_from(from.map_err(|_| StanzaError::jid_malformed())?));
        let frame = FrameId {
            session: SessionId {
                term: number,
                ..SESSION
            },
            frame: 1,
            settled: 0,
        };
        let refusal = Request::read(Arc::clone(&stanza), None).and_then(|request| {
            let forward = frame.forward(repeat, Arc::clone(&stanza));
            if is_for_provider {
                return self.begin_tour(Tour::to_address(account, forward, request, &config), io);
            }
            request.check_size(&config)?;
            let route = request.route(&config)?;
            self.begin_tour(Tour::new(account, forward, request, route, &config)?, io)
        });
        let errand = Errand {
            ticket: None,
            publish: None,
            asked: io.elapsed,
            is_touring: refusal.is_ok(),
            result: refusal.err().and_then(|error| stanza.error(&error)).map(Arc::new),
            request: stanza,
            awaits_readout: false,
            has_readout: false,
            messages: Vec::new(),
            bytes: 0,
        };
        self.things.errands.insert(number, errand);
        Ok(())
    }

    fn end_if_whole(&mut self, number: u64, io: &mut Io<'_>) {
        let whole = self.things.errands.get(&number).filter(|errand| errand.is_whole());
        let is_awaited = whole.is_some_and(|errand| errand.ticket.is_some() || errand.publish.is_some());
        let Some(errand) = is_awaited.then(|| self.things.errands.remove(&number)).flatten() else {
            return;
        };
        if let Some(ticket) = errand.ticket {
            let replies = errand.result.iter().chain(&errand.messages);
            self.tell_operator(ticket, replies.map(|reply| reply.encode()).collect(), io);
        } else if let Some((publish, result)) = errand.publish.zip(errand.result) {
            let payload = || result.payload_element().map_err(|_| StanzaError::item_not_found());
            self.end_claim(publish, result.stanza_error().map_or_else(payload, Err), io);
        }
    }

    fn end_claim(&mut self, (receipt, publish): (Receipt, Request), answer: Result<Element>, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&publish.sender);
        let reply = self.at_home(&mut transaction, &publish.sender, io, |cx| json::claimed(cx, answer));
        let replies = reply.unwrap_or_else(Reply::Refused).into_stanzas(&publish.stanza);
        transaction.answer(receipt, replies.into_iter().map(Arc::new).collect());
        self.engine.finish(transaction, io);
    }

    fn tell_operator(&mut self, ticket: u64, replies: Vec<bytes::Bytes>, io: &mut Io<'_>) {
        let found = Browsed {
            replies,
            ..Browsed::default()
        };
        self.engine
            .answer_browse(Transaction::of_shard(), ticket, Ok(found), io);
    }
}

/// The number of the errand that has this session.
pub(super) fn of_session(session: SessionId) -> Option<u64> {
    (SessionId { term: 0, ..session } == SESSION).then_some(session.term)
}

/// The number of the errand that would have this resource.
fn number_of(address: &Jid) -> Option<u64> {
    number_in(address.resource()?)
}

/// Whether an errand would have this resource.
pub(crate) fn is_of_errand(resource: &str) -> bool {
    number_in(resource).is_some()
}

fn number_in(resource: &str) -> Option<u64> {
    resource
        .strip_prefix(OPERATOR_RESOURCE)?
        .strip_prefix('/')?
        .parse()
        .ok()
}
