//! The two lanes of a shard's traffic (`docs/decisions/0030-stanza-path.md`).
//!
//! A message between two XMPP devices takes a microsecond, and a write a hundred. So such a message overtakes the writes of
//! other senders, and is evaluated [inline](super::inline) while those wait for the shard's actor. It overtakes nothing
//! of its own session, and nothing whose order may matter to it. Without writes there is only the slow lane.

use std::collections::HashSet;

use heronry_broker::link::{Durable, SessionId, ToPeer, ToShard, pubsub::PubsubEffect};
use heronry_xmpp::stanza::{Kind, MessageType};

use super::Traffic;

/// The ticks for which the fast lane stays open after heavy traffic.
const OPEN_TICKS: u8 = 4;

/// A session, together with its aliases, which differ in the term.
type Sender = (u16, u32);

/// What a message means for the order of the others.
#[derive(Clone, Copy)]
enum Weight {
    /// It may take the fast lane.
    Light(Sender),
    /// An acknowledgement or the like: anything may overtake it.
    Slight,
    /// It may write. The messages of other senders may overtake it.
    Heavy(Option<Sender>),
    /// Nothing may overtake it.
    Blocking,
}

impl Weight {
    #[inline]
    fn of(traffic: &Traffic) -> Self {
        match traffic {
            Traffic::Edge { message, .. } => Self::from_edge(message),
            Traffic::Peer { message, .. } => Self::from_peer(message),
            Traffic::Probe { .. } => Self::Slight,
            Traffic::Replica { .. } | Traffic::PeerLeads { .. } => Self::Blocking,
        }
    }

    fn of_frame(session: SessionId, is_light: bool) -> Self {
        let sender = (session.shard, session.counter);
        if is_light {
            Self::Light(sender)
        } else {
            Self::Heavy(Some(sender))
        }
    }

    #[inline]
    fn from_edge(message: &ToShard) -> Self {
        match message {
            ToShard::Submit { session, .. } => Self::of_frame(*session, message.may_be_routine()),
            _ if message.may_be_routine() => Self::Slight,
            // Their connections send no stanza before the answer.
            ToShard::Mqtt { .. }
            | ToShard::Credentials { .. }
            | ToShard::Token { .. }
            | ToShard::Admit { .. }
            | ToShard::Bind { .. }
            | ToShard::Resume { .. }
            | ToShard::Enable { .. }
            | ToShard::Detach { .. } => Self::Heavy(None),
            _ => Self::Blocking,
        }
    }

    #[inline]
    fn from_peer(message: &ToPeer) -> Self {
        use MessageType::{Chat, Headline, Normal};
        match message {
            ToPeer::Forward(forward) => {
                let is_one_to_one = matches!(forward.stanza.kind, Kind::Message(Chat | Normal | Headline));
                Self::of_frame(forward.session, is_one_to_one && !forward.repeat)
            }
            ToPeer::Answer { .. } | ToPeer::Done { .. } | ToPeer::Acknowledged { .. } | ToPeer::Progressing { .. } => {
                Self::Slight
            }
            ToPeer::Mqtt(_) | ToPeer::Streams(_) => Self::Heavy(None),
            ToPeer::Durable { effect, .. } if is_of_no_account(effect) => Self::Heavy(None),
            // Presence and other effects are accepted before they arrive, and do not name their session.
            _ => Self::Blocking,
        }
    }
}

/// Whether an effect has no place among the stanzas of an XMPP account.
fn is_of_no_account(effect: &Durable) -> bool {
    match effect {
        Durable::Pubsub(effect) => matches!(&**effect, PubsubEffect::Notify(it) if !it.address.is_of_account()),
        _ => matches!(effect, Durable::Mqtt(_) | Durable::Streams(_)),
    }
}

/// The traffic in an inbox. All of the fast lane is evaluated before any of the slow one.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    fast: Vec<Traffic>,
    slow: Vec<Traffic>,
    /// The ticks after which the fast lane closes. While it is closed, the two fields below are not kept.
    open_for: u8,
    /// The sessions with a stanza in the slow lane.
    senders: HashSet<Sender>,
    /// Whether the slow lane may have a message that nothing overtakes.
    is_blocked: bool,
}

impl Lanes {
    pub(super) fn len(&self) -> usize {
        self.fast.len() + self.slow.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Traffic> {
        self.fast.iter().chain(&self.slow)
    }

    /// Adds a message. Returns whether it is in the fast lane.
    #[inline]
    pub(super) fn push(&mut self, message: Traffic) -> bool {
        let weight = Weight::of(&message);
        if matches!(weight, Weight::Heavy(_)) && std::mem::replace(&mut self.open_for, OPEN_TICKS) == 0 {
            self.is_blocked = !self.slow.is_empty();
        }
        if self.open_for > 0 {
            if matches!(weight, Weight::Light(sender) if !self.is_blocked && !self.senders.contains(&sender)) {
                self.fast.push(message);
                return true;
            }
            self.note(weight);
        }
        self.slow.push(message);
        false
    }

    /// Notes a message of the slow lane.
    fn note(&mut self, weight: Weight) {
        match weight {
            Weight::Light(sender) | Weight::Heavy(Some(sender)) => _ = self.senders.insert(sender),
            Weight::Blocking => self.is_blocked = true,
            Weight::Slight | Weight::Heavy(None) => {}
        }
    }

    /// Moves the fast lane into `traffic`, which is empty. Returns whether it had any.
    pub(super) fn take_fast(&mut self, traffic: &mut Vec<Traffic>) -> bool {
        let has_any = !self.fast.is_empty();
        traffic.append(&mut self.fast);
        has_any
    }

    /// Moves both lanes into `traffic`, which is empty.
    #[inline]
    pub(super) fn take_all(&mut self, traffic: &mut Vec<Traffic>) {
        match self.fast.is_empty() {
            true => std::mem::swap(&mut self.slow, traffic),
            false => traffic.extend(self.fast.drain(..).chain(self.slow.drain(..))),
        }
        self.senders.clear();
        self.is_blocked = false;
    }

    /// Puts messages that were taken and not evaluated at the front of the slow lane. Those that have entered the fast lane
    /// since follow them.
    pub(super) fn put_back(&mut self, traffic: impl Iterator<Item = Traffic>) {
        let earlier = Vec::from_iter(traffic.chain(self.fast.drain(..)));
        if self.open_for > 0 {
            earlier.iter().for_each(|message| self.note(Weight::of(message)));
        }
        self.slow.splice(..0, earlier);
    }

    /// Time has passed.
    pub(super) fn tick(&mut self) {
        self.open_for = self.open_for.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use heronry_broker::link::{Conn, EdgeId, NodeId, ShardId, Term};
    use heronry_xmpp::stanza::{IqType, Stanza};
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::shard::inbox::{Run, Take};
    use crate::shard::{Control, Inboxes, ShardLimits};

    const EDGE: EdgeId = EdgeId {
        node: NodeId(1),
        start: 1,
    };
    const CHAT: Kind = Kind::Message(MessageType::Chat);
    const WRITE: Kind = Kind::Iq(IqType::Set);

    fn submit(sender: u64, frame: u64, kind: Kind) -> ToShard {
        ToShard::Submit {
            conn: Conn(sender),
            session: SessionId {
                term: 1,
                counter: sender as u32,
                shard: 0,
            },
            frame,
            settled: 0,
            repeat: false,
            stanza: Arc::new(Stanza::new(kind, [])),
            finding: None,
        }
    }

    /// The sender and the frame of each; 0 is the sender of what blocks.
    fn frames(traffic: &[Traffic]) -> Vec<(u64, u64)> {
        let frame = |traffic: &Traffic| match traffic {
            Traffic::Edge {
                message: ToShard::Submit { conn, frame, .. },
                ..
            } => (conn.0, *frame),
            Traffic::PeerLeads { term, .. } => (0, term.term),
            other => panic!("{other:?}"),
        };
        traffic.iter().map(frame).collect()
    }

    #[test]
    fn a_message_is_offered_and_taken_while_the_writes_of_others_wait_for_the_actor() {
        let inboxes = Inboxes::new(&ShardLimits::default());
        let inbox = inboxes.of(ShardId(0)).unwrap();
        inbox.open();
        let send = |sender, frame, kind| {
            inbox.take_from(
                EDGE,
                Conn(sender),
                &mut vec![(Term::default(), submit(sender, frame, kind))],
            );
        };
        send(1, 1, WRITE);
        send(1, 2, CHAT);
        inbox.control(Control::Lingered);
        assert!(inbox.is_told() && inboxes.offers().shards().is_empty());
        send(2, 1, CHAT);
        assert_eq!(*inboxes.offers().shards(), [ShardId(0)]);
        let (mut fast, mut run) = (Vec::new(), Run::default());
        assert!(inbox.take_fast(&mut fast));
        assert_eq!(frames(&fast), [(2, 1)]);

        // The death of an edge is not overtaken.
        send(2, 2, CHAT);
        inbox.control(Control::EdgeDied(EDGE));
        assert!(!inbox.take_fast(&mut run.traffic));
        inbox.take(Take::All, &mut run);
        assert_eq!(frames(&run.traffic), [(2, 2), (1, 1), (1, 2)]);
    }

    proptest! {
        #[test]
        fn no_message_overtakes_its_own_session_or_what_blocks(steps in vec((0..12_u8, 1..4_u64), 0..80)) {
            let (mut lanes, mut taken, mut done, mut sent) = (Lanes::default(), Vec::new(), Vec::new(), 0);
            for (step, sender) in steps {
                sent += u64::from(step < 7);
                let from_edge = |kind| Traffic::Edge { edge: EDGE, term: Term::default(), message: submit(sender, sent, kind) };
                match step {
                    0..4 => _ = lanes.push(from_edge(CHAT)),
                    4..6 => _ = lanes.push(from_edge(WRITE)),
                    6 => _ = lanes.push(Traffic::PeerLeads { peer: ShardId(1), term: Term { term: sent, round: 0 } }),
                    7 => (0..OPEN_TICKS).for_each(|_| lanes.tick()),
                    8 if taken.is_empty() => lanes.take_all(&mut taken),
                    9 if taken.is_empty() => _ = lanes.take_fast(&mut taken),
                    _ => {
                        done.extend(taken.drain(..taken.len().min(sender as usize - 1)));
                        if !taken.is_empty() {
                            lanes.put_back(taken.drain(..));
                        }
                    }
                }
            }
            done.append(&mut taken);
            lanes.take_all(&mut taken);
            done.append(&mut taken);
            let done = frames(&done);
            prop_assert_eq!(done.len() as u64, sent);
            for (place, (sender, frame)) in done.iter().enumerate() {
                let is_overtaken = |(other, earlier): &(u64, u64)| earlier < frame && (other == sender || *other == 0);
                prop_assert!(!done[place..].iter().any(is_overtaken), "{done:?}");
            }
        }
    }
}
