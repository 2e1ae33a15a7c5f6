//! Attaching: what a connection says to the new leader of its shard, and when.
//!
//! After a [lazy](Lazy) `Lead` only [busy](Activity::Busy) connections attach. For an idle one the shard has no leader
//! ([`Shards::leading`](super::Shards::leading)) until it has attached too, so it keeps what it reads. The edge has it
//! [attach late](Connection::attach_late) as soon as it asks for a leader, is sent something, or is called.

use std::ops::Range;

use super::{Connection, Io, State};
use heronry_broker_engine::link::{Attachment, Conn, Lazy};

/// What a connection has to say when a shard gets a new leader.
pub enum Attach {
    /// A session of it.
    Session(Box<Attachment>),
    /// A request to it that is not answered.
    Asking(Conn),
    /// Nothing.
    Nothing,
}

/// Whether a new leader has to hear from a connection at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Activity {
    /// It has an unanswered request, an unacknowledged delivery, a consumer or an unconfirmed end. Logins and
    /// components are always busy.
    #[default]
    Busy,
    /// An XMPP client with none of that.
    IdleXmpp,
    /// An MQTT client with none of that.
    IdleMqtt,
}

impl Activity {
    /// Whether such a connection stays silent after a `Lead`.
    pub fn is_silent(self, lazy: Lazy) -> bool {
        match self {
            Self::Busy => false,
            Self::IdleXmpp => lazy.xmpp,
            Self::IdleMqtt => lazy.mqtt,
        }
    }
}

impl Connection {
    /// Whether it is busy or idle now.
    pub fn activity(&self) -> Activity {
        match &self.state {
            State::Bound(bound) if bound.is_idle() => Activity::IdleXmpp,
            State::Mqtt(client) if client.is_idle() => Activity::IdleMqtt,
            _ => Activity::Busy,
        }
    }

    /// Whether the shard with these slots is the one that it has to do with.
    pub fn is_in(&self, slots: &Range<u16>) -> bool {
        self.slot().is_some_and(|slot| slots.contains(&slot))
    }

    /// The shard with these slots has a new leader: what this connection holds of it.
    pub fn attach(&mut self, slots: &Range<u16>) -> Attach {
        if !self.is_in(slots) {
            return Attach::Nothing;
        }
        match &mut self.state {
            State::Negotiating(negotiating) | State::Leaving(negotiating) if negotiating.asks_for_a_session() => {
                Attach::Asking(self.conn)
            }
            State::Bound(bound) | State::Detaching { bound, .. } => {
                Attach::Session(Box::new(bound.attachment(self.conn)))
            }
            State::Mqtt(client) => client.attach(),
            _ => Attach::Nothing,
        }
    }

    /// As [`Self::attach`], for a connection that has stayed silent. An MQTT client only resumes, at [`Self::leading`].
    pub fn attach_late(&mut self, slots: &Range<u16>) -> Attach {
        match self.is_mqtt() {
            true => Attach::Nothing,
            false => self.attach(slots),
        }
    }

    /// The new leader of the shard with these slots has caught up: what is unanswered is sent again.
    pub fn leading(&mut self, slots: &Range<u16>, io: &mut Io<'_>) {
        if !self.is_in(slots) {
            return;
        }
        match &mut self.state {
            State::Negotiating(negotiating) | State::Leaving(negotiating) => negotiating.ask_again(io),
            State::Bound(bound) => bound.submit_again(self.conn, io),
            State::Mqtt(client) => client.leading(io),
            State::Detaching { bound, clean } => {
                bound.submit_again(self.conn, io);
                bound.say_detached(self.conn, *clean, io);
            }
            State::Over => {}
        }
    }

    /// The shard with these slots pulls a connection that has attached. Returns whether it has a session there or asks
    /// for one; otherwise it is gone for that shard.
    pub fn pulled(&mut self, slots: &Range<u16>, io: &mut Io<'_>) -> bool {
        self.is_in(slots)
            && match &mut self.state {
                State::Negotiating(negotiating) | State::Leaving(negotiating) => negotiating.asks_for_a_session(),
                State::Mqtt(client) => client.pulled(io),
                State::Bound(_) | State::Detaching { .. } => true,
                State::Over => false,
            }
    }
}
