//! Entity capabilities: the nodes that a device wants notifications from (XEP-0115, XEP-0390; XEP-0060 §9.2).
//!
//! The shard of the device's session looks up the hash in the device's presence, and queries the device if the hash is
//! unknown. Nothing waits for the answer. The result is kept in the session's
//! [`SessionFlags`](crate::link::SessionFlags), so the next leader has it. An answer that arrives after a failover is
//! read by the new leader, which repeats the query if none arrives.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::engine::account::disco;
use crate::engine::session::Session;
use crate::engine::{Address, Awake, Engine, Hooks, Io, Router, SessionIndex, Transaction};
use crate::link::{Interests, Origin, SessionId};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza};
use heronry_xmpp::xep::caps::{Caps, Proof};

/// How long a device may take to answer; then other devices with the same capabilities are queried.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How many devices are queried for one hash at once after the first has failed to answer.
const ASKED_MAX: usize = 16;

/// Sessions that are looked at in one tick.
const SESSIONS: usize = 1024;

/// Node ids, sorted.
type Nodes = Arc<[Box<str>]>;

/// A shard's cache of capabilities, and its open queries.
#[derive(Debug, Default)]
pub(crate) struct Capabilities {
    /// At most `capabilities_max`. Full: the least recently used entry is evicted, and queried again when needed.
    known: HashMap<Proof, Known>,
    /// The hashes that are being queried.
    unknown: HashMap<Proof, Unknown>,
    /// Unanswered queries, oldest first; at most one for each session and presence.
    asked: VecDeque<Asked>,
    /// Sessions to look at again: their hash is known now, or their own device has to be queried.
    looked_at_soon: VecDeque<SessionId>,
    /// When the term began. The queries of former leaders are awaited for [`ANSWER_TIMEOUT`] from then.
    began: Duration,
    /// The sessions of former terms whose capabilities are unknown.
    inherited: VecDeque<SessionId>,
    uses: u64,
}

#[derive(Debug)]
struct Known {
    nodes: Nodes,
    used: u64,
}

#[derive(Debug, Default)]
struct Unknown {
    /// The number of open queries.
    asked: usize,
    /// Whether one of them has failed.
    failed: bool,
    /// Sessions with the same capabilities, whose devices are not queried.
    waiting: Vec<SessionId>,
}

#[derive(Debug)]
struct Asked {
    since: Duration,
    session: SessionId,
    proof: Option<Proof>,
}

impl Capabilities {
    /// Begins a term. Only the verified capabilities are kept.
    pub(crate) fn begin(&mut self, elapsed: Duration) {
        *self = Self {
            known: std::mem::take(&mut self.known),
            began: elapsed,
            ..Self::default()
        };
    }

    /// Takes a session of a former term, whose device may never answer that leader's query.
    pub(crate) fn inherit(&mut self, session: &Session) {
        let interests = session.flags.as_ref().and_then(|flags| flags.interests.as_ref());
        if interests.is_none() && (session.presence.as_ref()).is_some_and(|presence| presence.payload().is_some()) {
            self.inherited.push_back(session.id);
        }
    }

    pub(super) fn nodes(&mut self, proof: &Proof) -> Option<Nodes> {
        self.uses += 1;
        let known = self.known.get_mut(proof)?;
        known.used = self.uses;
        Some(Arc::clone(&known.nodes))
    }

    pub(super) fn learn(&mut self, proof: Proof, nodes: Nodes, max: usize) {
        if self.known.len() >= max.max(1) {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.used);
            if let Some(oldest) = oldest.map(|(proof, _)| proof.clone()) {
                self.known.remove(&oldest);
            }
        }
        self.uses += 1;
        let used = self.uses;
        self.known.insert(proof, Known { nodes, used });
    }

    /// Removes and returns the open query to a session's device.
    fn take_asked(&mut self, session: SessionId) -> Option<Asked> {
        let position = self.asked.iter().position(|asked| asked.session == session)?;
        self.asked.remove(position)
    }

    /// A device has given no valid answer for this hash, so waiting devices are queried.
    fn ask_others(&mut self, proof: &Proof) {
        let Some(unknown) = self.unknown.get_mut(proof) else {
            return;
        };
        unknown.asked = unknown.asked.saturating_sub(1);
        unknown.failed = true;
        let next = unknown.waiting.len().min(ASKED_MAX - unknown.asked.min(ASKED_MAX));
        self.looked_at_soon.extend(unknown.waiting.drain(..next));
        if unknown.asked == 0 && next == 0 {
            self.unknown.remove(proof);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A resource has sent available presence; `before` is its previous one, if it was available. A presence without
    /// capabilities leaves them unchanged (XEP-0115 §8.4).
    pub(super) fn capabilities_announced(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        before: Option<&Stanza>,
        repeat: bool,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let Some(caps) = session.presence.as_deref().and_then(Caps::of) else {
            return;
        };
        if before.and_then(Caps::of).as_ref() == Some(&caps) {
            return;
        }
        let known = session.flags.as_ref().and_then(|flags| flags.interests.clone());
        match known.filter(|_| repeat) {
            // A former leader has received this presence, but may not have requested the last items.
            Some(interests) => self.engine.request_last_items(transaction, index, &interests.nodes, io),
            None => self.look_up(transaction, index, caps, io),
        }
    }

    /// Resolves the capabilities of a session's device, from the cache or by a query.
    fn look_up(&mut self, transaction: &mut Transaction, index: SessionIndex, caps: Caps, io: &mut Io<'_>) {
        let Some(id) = self.engine.sessions.get(index).map(|session| session.id) else {
            return;
        };
        if let Some(proof) = &caps.proof {
            if let Some(nodes) = self.engine.capabilities.nodes(proof) {
                return self.set_interests(transaction, index, nodes, io);
            }
            let unknown = self.engine.capabilities.unknown.entry(proof.clone()).or_default();
            if unknown.asked >= if unknown.failed { ASKED_MAX } else { 1 } {
                return unknown.waiting.push(id);
            }
            unknown.asked += 1;
        }
        let Timestamp(number) = self.engine.stamp(io);
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let query = Stanza::iq(IqType::Get, format!("capabilities-{number:x}"), Some(&caps.question()))
            .with_from(session.full.bare())
            .with_to(&session.full);
        self.engine.capabilities.asked.push_back(Asked {
            since: io.elapsed,
            session: id,
            proof: caps.proof,
        });
        self.engine
            .enqueue(transaction, index, Origin::None, Arc::new(query), None, io);
    }

    /// Takes a device's response to its own account, if it answers a query for capabilities.
    pub(crate) fn capabilities_answered(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        answer: &Stanza,
        io: &mut Io<'_>,
    ) {
        let is_answer = match answer.kind {
            Kind::Iq(IqType::Result) => answer.is_payload("query", disco::NS_INFO),
            Kind::Iq(IqType::Error) => answer.id.as_deref().is_some_and(|id| id.starts_with("capabilities-")),
            _ => false,
        };
        let Some(session) = self.engine.sessions.get(index).filter(|_| is_answer) else {
            return;
        };
        let asked = self.engine.capabilities.take_asked(session.id);
        let query = answer.payload_element().ok().filter(|_| !answer.kind.is_error());
        // The query may be an earlier one or a former leader's, so the answer must match the current presence.
        let caps = session.presence.as_deref().and_then(Caps::of);
        let about = caps.zip(query).filter(|(caps, query)| {
            let node = query.attr("node");
            node.is_none_or(|node| node == &*caps.node)
        });
        let Some((caps, query)) = about else {
            if let Some(proof) = asked.and_then(|asked| asked.proof) {
                self.engine.capabilities.ask_others(&proof);
            }
            return;
        };
        let (interests, proven) = caps.answered(&query);
        let nodes = self.engine.bounded(interests);
        match caps.proof {
            Some(proof) if proven => {
                let max = self.engine.config.limits.capabilities_max;
                self.engine.capabilities.learn(proof.clone(), Arc::clone(&nodes), max);
                if let Some(unknown) = self.engine.capabilities.unknown.remove(&proof) {
                    self.engine.capabilities.looked_at_soon.extend(unknown.waiting);
                }
            }
            Some(proof) => self.engine.capabilities.ask_others(&proof),
            None => {}
        }
        self.set_interests(transaction, index, nodes, io);
        self.look_at_capabilities(io);
    }

    /// Sets the nodes that a session wants notifications from, and requests the last items of the new ones.
    fn set_interests(&mut self, transaction: &mut Transaction, index: SessionIndex, nodes: Nodes, io: &mut Io<'_>) {
        let now = self.engine.stamp(io);
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let before = session.flags.as_ref().and_then(|flags| flags.interests.clone());
        let (known, since) = before.map_or_else(|| (Nodes::default(), now), |before| (before.nodes, before.since));
        let new = nodes.iter().filter(|node| !known.contains(node));
        let new: Nodes = new.cloned().collect();
        self.engine.remember(transaction, index, |flags| {
            flags.interests = Some(Interests { nodes, since });
        });
        self.engine.request_last_items(transaction, index, &new, io);
    }

    /// Expires unanswered queries, and looks at a slice of the waiting sessions.
    pub(crate) fn tick_capabilities(&mut self, io: &mut Io<'_>) {
        let late = |asked: &mut Asked| io.elapsed.saturating_sub(asked.since) > ANSWER_TIMEOUT;
        while let Some(asked) = self.engine.capabilities.asked.pop_front_if(late) {
            if let Some(proof) = asked.proof {
                self.engine.capabilities.ask_others(&proof);
            }
        }
        let capabilities = &mut self.engine.capabilities;
        if io.elapsed.saturating_sub(capabilities.began) > ANSWER_TIMEOUT {
            capabilities
                .looked_at_soon
                .extend(std::mem::take(&mut capabilities.inherited));
        }
        self.look_at_capabilities(io);
    }

    fn look_at_capabilities(&mut self, io: &mut Io<'_>) {
        for _ in 0..SESSIONS {
            let Some(id) = self.engine.capabilities.looked_at_soon.pop_front() else {
                return;
            };
            let Some(index) = self.engine.sessions.find(id) else {
                continue;
            };
            let Some(session) = self.engine.sessions.get(index) else {
                continue;
            };
            let is_known = session.flags.as_ref().is_some_and(|flags| flags.interests.is_some());
            let caps = session.presence.as_deref().and_then(Caps::of);
            let Some(caps) = caps.filter(|_| !is_known) else {
                continue;
            };
            let mut transaction = Transaction::of(&session.full.bare());
            self.look_up(&mut transaction, index, caps, io);
            self.finish(transaction, io);
        }
    }
}

impl Engine {
    /// Cuts a list of interests to the bytes that a session may keep.
    pub(super) fn bounded(&self, mut interests: Vec<Box<str>>) -> Nodes {
        let mut left = self.config.limits.interests_bytes_max;
        interests.retain(|node| {
            let fits = node.len() <= left;
            left = left.saturating_sub(node.len());
            fits
        });
        interests.into()
    }

    /// The available resources of an account that want notifications from a node, and had interests before `stamp`.
    pub fn interested(&self, account: &Awake<impl Address>, node: &str, stamp: u64) -> Vec<(SessionIndex, Jid)> {
        let indexes = self.sessions.of_account(account).iter();
        let interested = indexes.filter_map(|index| {
            let session = self.sessions.get(*index)?;
            session.presence.as_ref()?;
            let interests = session.flags.as_ref()?.interests.as_ref()?;
            let wants = interests.nodes.binary_search_by(|known| (**known).cmp(node)).is_ok();
            (wants && interests.since.0 < stamp).then(|| (*index, Jid::from(&session.full)))
        });
        interested.collect()
    }
}
