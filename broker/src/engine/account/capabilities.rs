//! Entity capabilities: what devices want to be notified of, as their capabilities say (XEP-0115, XEP-0390; XEP-0060
//! §9.2).
//!
//! The shard that has a device's session finds it out: it looks up the hash in the device's presence, and asks the device when nobody has
//! told it yet what that stands for. Nothing waits for the answer. What it says is kept in the session's [`SessionFlags`](crate::link::SessionFlags), so the next
//! leader knows it; one that was not answered yet is read by whoever leads when it comes, and asked for again when it does not.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::engine::account::disco;
use crate::engine::{Engine, Hooks, Io, Router, SessionIndex, Transaction};
use crate::link::{Interests, Origin, SessionId};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza};
use heronry_xmpp::xep::caps::{Caps, Proof};

/// How long a device may take to answer; then others with the same capabilities are asked.
const PATIENCE: Duration = Duration::from_secs(10);

/// How many devices are asked for the same at once when the first has not told.
const ASKED_MAX: usize = 16;

/// Sessions that are looked at in one tick.
const SESSIONS: usize = 1024;

/// The ids of nodes, in their order.
type Nodes = Arc<[Box<str>]>;

/// What a shard knows of its devices' capabilities, and whom it has asked.
#[derive(Debug, Default)]
pub(crate) struct Capabilities {
    /// At most `capabilities_max`: beyond it the one that was not needed longest is forgotten, and asked for again.
    known: HashMap<Proof, Known>,
    /// What is being asked for.
    unknown: HashMap<Proof, Unknown>,
    /// Devices that have not answered, the first asked first; at most one entry for each session and presence.
    asked: VecDeque<Asked>,
    /// Sessions to look at: what their capabilities stand for is known now, or their device has to be asked itself.
    looked_at_soon: VecDeque<SessionId>,
    /// When the term began: then former leaders' questions are unanswered no longer than [`PATIENCE`].
    began: Option<Duration>,
    uses: u64,
}

#[derive(Debug)]
struct Known {
    nodes: Nodes,
    used: u64,
}

#[derive(Debug, Default)]
struct Unknown {
    /// Devices that are being asked.
    asked: usize,
    /// Whether one of them has not told.
    failed: bool,
    /// Sessions with the same capabilities, whose devices are not asked.
    waiting: Vec<SessionId>,
}

#[derive(Debug)]
struct Asked {
    since: Duration,
    session: SessionId,
    proof: Option<Proof>,
}

impl Capabilities {
    /// A term begins. What was proven stays true.
    pub(crate) fn begin(&mut self, elapsed: Duration) {
        *self = Self {
            known: std::mem::take(&mut self.known),
            began: Some(elapsed),
            ..Self::default()
        };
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

    /// A device has answered, or will not. Gives what it was asked for.
    fn take_asked(&mut self, session: SessionId) -> Option<Asked> {
        let place = self.asked.iter().position(|asked| asked.session == session)?;
        self.asked.remove(place)
    }

    /// A device has not told what these capabilities stand for: others are asked.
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
    /// A resource has said that it is available; `before` is what it said last, while it was. One that says nothing of its capabilities
    /// now has those that it had (XEP-0115 §8.4).
    pub(super) fn capabilities_announced(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        before: Option<&Stanza>,
        repeat: bool,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(place) else {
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
            // A former leader has heard this very presence, and may have had no time for the rest.
            Some(interests) => self.engine.request_last_items(transaction, place, &interests.nodes, io),
            None => self.look_up(transaction, place, caps, io),
        }
    }

    /// Finds out what the capabilities of a session's device stand for.
    fn look_up(&mut self, transaction: &mut Transaction, place: SessionIndex, caps: Caps, io: &mut Io<'_>) {
        let Some(id) = self.engine.sessions.get(place).map(|session| session.id) else {
            return;
        };
        if let Some(proof) = &caps.proof {
            if let Some(nodes) = self.engine.capabilities.nodes(proof) {
                return self.is_interested(transaction, place, nodes, io);
            }
            let unknown = self.engine.capabilities.unknown.entry(proof.clone()).or_default();
            if unknown.asked >= if unknown.failed { ASKED_MAX } else { 1 } {
                return unknown.waiting.push(id);
            }
            unknown.asked += 1;
        }
        let Timestamp(number) = self.engine.stamp(io);
        let Some(session) = self.engine.sessions.get(place) else {
            return;
        };
        let question = Stanza::iq(IqType::Get, format!("capabilities-{number:x}"), Some(&caps.question()))
            .with_from(session.full.bare())
            .with_to(&session.full);
        self.engine.capabilities.asked.push_back(Asked {
            since: io.elapsed,
            session: id,
            proof: caps.proof,
        });
        self.engine
            .enqueue(transaction, place, Origin::None, Arc::new(question), None, io);
    }

    /// A device answers its own account: perhaps the question for its capabilities.
    pub(crate) fn capabilities_answered(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        answer: &Stanza,
        io: &mut Io<'_>,
    ) {
        let is_answer = match answer.kind {
            Kind::Iq(IqType::Result) => answer.is_payload("query", disco::NS_INFO),
            Kind::Iq(IqType::Error) => answer.id.as_deref().is_some_and(|id| id.starts_with("capabilities-")),
            _ => false,
        };
        let Some(session) = self.engine.sessions.get(place).filter(|_| is_answer) else {
            return;
        };
        let asked = self.engine.capabilities.take_asked(session.id);
        let query = answer.payload_element().ok().filter(|_| !answer.kind.is_error());
        // Asked before or by a former leader: what counts is what the device says of itself now.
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
        self.is_interested(transaction, place, nodes, io);
        self.look_at_capabilities(io);
    }

    /// It is known what a session's device wants to be notified of. Of what is new to it, it gets the last items.
    fn is_interested(&mut self, transaction: &mut Transaction, place: SessionIndex, nodes: Nodes, io: &mut Io<'_>) {
        let now = self.engine.stamp(io);
        let Some(session) = self.engine.sessions.get(place) else {
            return;
        };
        let before = session.flags.as_ref().and_then(|flags| flags.interests.clone());
        let (known, since) = before.map_or_else(|| (Nodes::default(), now), |before| (before.nodes, before.since));
        let new = nodes.iter().filter(|node| !known.contains(node));
        let new: Nodes = new.cloned().collect();
        self.engine.remember(transaction, place, |flags| {
            flags.interests = Some(Interests { nodes, since });
        });
        self.engine.request_last_items(transaction, place, &new, io);
    }

    /// Time has passed: devices that have not answered will not, and a slice of those that wait is looked at.
    pub(crate) fn tick_capabilities(&mut self, io: &mut Io<'_>) {
        let late = |asked: &mut Asked| io.elapsed.saturating_sub(asked.since) > PATIENCE;
        while let Some(asked) = self.engine.capabilities.asked.pop_front_if(late) {
            if let Some(proof) = asked.proof {
                self.engine.capabilities.ask_others(&proof);
            }
        }
        let began = self.engine.capabilities.began;
        if began.is_some_and(|began| io.elapsed.saturating_sub(began) > PATIENCE) {
            self.engine.capabilities.began = None;
            let unanswered = self.engine.sessions.iter().filter(|(_, session)| {
                let interests = session.flags.as_ref().and_then(|flags| flags.interests.as_ref());
                interests.is_none() && session.presence.as_ref().is_some_and(|said| said.payload().is_some())
            });
            let unanswered = unanswered.map(|(_, session)| session.id);
            self.engine.capabilities.looked_at_soon.extend(unanswered);
        }
        self.look_at_capabilities(io);
    }

    fn look_at_capabilities(&mut self, io: &mut Io<'_>) {
        for _ in 0..SESSIONS {
            let Some(id) = self.engine.capabilities.looked_at_soon.pop_front() else {
                return;
            };
            let Some(place) = self.engine.sessions.find(id) else {
                continue;
            };
            let Some(session) = self.engine.sessions.get(place) else {
                continue;
            };
            let is_known = session.flags.as_ref().is_some_and(|flags| flags.interests.is_some());
            let caps = session.presence.as_deref().and_then(Caps::of);
            let Some(caps) = caps.filter(|_| !is_known) else {
                continue;
            };
            let mut transaction = Transaction::of(&session.full.bare());
            self.look_up(&mut transaction, place, caps, io);
            self.finish(transaction, io);
        }
    }
}

impl Engine {
    /// As many interests as a session keeps.
    pub(super) fn bounded(&self, mut interests: Vec<Box<str>>) -> Nodes {
        let mut left = self.config.limits.interests_bytes_max;
        interests.retain(|node| {
            let fits = node.len() <= left;
            left = left.saturating_sub(node.len());
            fits
        });
        interests.into()
    }

    /// The available resources of an account that want to be notified of a node and did when this notification came.
    pub(crate) fn interested(&self, account: &str, node: &str, stamp: u64) -> Vec<(SessionIndex, Jid)> {
        let places = self.sessions.of_account(account).iter();
        let interested = places.filter_map(|place| {
            let session = self.sessions.get(*place)?;
            session.presence.as_ref()?;
            let interests = session.flags.as_ref()?.interests.as_ref()?;
            let wants = interests.nodes.binary_search_by(|known| (**known).cmp(node)).is_ok();
            (wants && interests.since.0 < stamp).then(|| (*place, Jid::from(&session.full)))
        });
        interested.collect()
    }
}
