//! Gatherings: frames whose answer is made of the answers of several shards.
//!
//! A gathering lives in the shard of the sender and is not durable: after a failover the edge repeats the frame. Each
//! kind has a bound of its own, which its user checks with [`Engine::gatherings_of`].

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::engine::ServiceCollector;
use crate::engine::account::commands::orders;
use crate::engine::account::multicast;
use crate::engine::{Effect, Engine, Hooks, Io, Router, Service, Transaction};
use crate::link::{Forward, SessionId, ShardId};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// A frame that waits for answers.
#[derive(Debug)]
pub struct Gathering {
    /// The kind of request, by which gatherings are counted.
    pub kind: &'static str,
    /// The sender's account, whose earlier transactions are committed before a shard is asked.
    pub account: BareJid,
    /// The answers so far.
    pub collector: Collector,
}

/// The answers so far, and the state that is needed to continue.
#[derive(Debug)]
pub enum Collector {
    /// The copies of a multicast stanza.
    Multicast(multicast::Answers),
    /// An administrator's command.
    Order(Box<orders::Answers>),
    /// A request to a service.
    Service(ServiceCollector),
}

/// The next step of a collector after an answer.
pub enum Next {
    /// Another answer.
    Wait(Collector),
    /// The answers to these requests, of which there is at least one.
    Ask(Collector, Vec<(ShardId, Forward)>),
    /// The frame is done, with these replies for its sender.
    Reply(Vec<Arc<Stanza>>),
    /// Nothing: the collector has settled the frame itself.
    Done,
}

impl Next {
    /// The frame is done, with at most one reply.
    pub fn reply(reply: Option<Stanza>) -> Self {
        Self::Reply(reply.map(Arc::new).into_iter().collect())
    }
}

/// All gatherings of a shard.
#[derive(Debug, Default)]
pub(crate) struct Gatherings {
    /// By session and frame, each with the number of answers that are missing.
    open: HashMap<(SessionId, u64), (Gathering, usize)>,
    counts: BTreeMap<&'static str, usize>,
}

impl Gatherings {
    /// Whether the frame waits for answers.
    pub(crate) fn awaits(&self, session: SessionId, frame: u64) -> bool {
        self.open.contains_key(&(session, frame))
    }

    fn remove(&mut self, frame: (SessionId, u64)) -> Option<(Gathering, usize)> {
        if self.open.is_empty() {
            return None;
        }
        let (gathering, missing) = self.open.remove(&frame)?;
        *self.counts.get_mut(gathering.kind)? -= 1;
        Some((gathering, missing))
    }
}

impl Engine {
    /// How many gatherings of a kind are open.
    pub fn gatherings_of(&self, kind: &str) -> usize {
        self.gatherings.counts.get(kind).copied().unwrap_or_default()
    }

    /// Sends requests, which all name the same session and frame, and gives their answers to the collector.
    pub fn gather(&mut self, gathering: Gathering, requests: Vec<(ShardId, Forward)>, io: &mut Io<'_>) {
        let Some((_, first)) = requests.first() else { return };
        let mut transaction = Transaction::of(&gathering.account);
        self.await_answers((first.session, first.frame), gathering, requests.len());
        transaction.effects = requests
            .into_iter()
            .map(|(to, request)| Effect::Forward(to, request))
            .collect();
        self.finish(transaction, io);
    }

    /// As [`Self::gather`], for a caller that sends the requests itself.
    pub fn await_answers(&mut self, frame: (SessionId, u64), gathering: Gathering, missing: usize) {
        self.gatherings.remove(frame);
        *self.gatherings.counts.entry(gathering.kind).or_default() += 1;
        self.gatherings.open.insert(frame, (gathering, missing));
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes an answer to a frame. Returns the session and its replies when the frame is done: at once, unless the
    /// answer is part of a gathering.
    pub(crate) fn collect(
        &mut self,
        alias: SessionId,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) -> Option<(SessionId, Vec<Arc<Stanza>>)> {
        let session = multicast::session_of(alias);
        let Some((mut gathering, missing)) = self.engine.gatherings.remove((session, frame)) else {
            return (session == alias).then_some((session, replies));
        };
        let missing = missing.saturating_sub(1);
        let next = match gathering.collector {
            Collector::Multicast(answers) => answers.collect(alias, replies),
            Collector::Order(answers) => {
                self.administration()
                    .take_answer(answers, (session, frame), &replies, missing == 0, io)
            }
            Collector::Service(collector) => self.services().collect(collector, replies, missing == 0, io),
        };
        match next {
            Next::Wait(collector) => {
                gathering.collector = collector;
                self.engine.await_answers((session, frame), gathering, missing);
            }
            Next::Ask(collector, requests) => {
                gathering.collector = collector;
                self.engine.gather(gathering, requests, io);
            }
            Next::Reply(replies) => return Some((session, replies)),
            Next::Done => {}
        }
        None
    }
}
