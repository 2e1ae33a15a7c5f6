//! Connection mailbox: where others leave messages for one connection. An idle connection's port holds nothing.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use heronry_broker::edge::Activity;
use heronry_broker::link::{Conn, Lazy, ShardId, Term, ToEdge};
use heronry_proto::administer::Connection;
use heronry_xmpp::{sasl::PasswordDone, stream::StreamError};
use tokio::sync::oneshot;

use super::{
    attaching::Attaching,
    bans::Beginning,
    leaving::Directions,
    registry::{ShardLeadership, SlotLeadership},
};

/// For how many [looks](ConnectionMailbox::stays_listed) an idle connection stays listed. So one that has just been busy
/// still speaks to the next leader, and one that is often busy is seldom listed anew.
const LOOKS: u8 = 2;

/// One connection, as the rest of the process knows it.
#[derive(Debug)]
pub struct ConnectionMailbox {
    conn: Conn,
    /// How the address begins from which it comes: there are many ports.
    begins: Beginning,
    mail: Mutex<Mail>,
}

#[derive(Debug, Default)]
struct Mail {
    waker: Option<Waker>,
    /// Somebody is about to wake the connection, or has.
    woken: bool,
    messages: Vec<ToConnection>,
    /// Frames up to here are accepted; 0: nothing new.
    accepted: u64,
    /// The connection waits to hear what is accepted; otherwise it hears of it when it wakes for something else.
    wants_accepted: bool,
    /// The time has come that the connection waits for.
    tick: bool,
    /// The client has closed its socket.
    has_left: bool,
    /// The slot that the connection has to do with, plus one; 0 for none.
    slot: u16,
    /// Unless it is 0, the connection is [listed](super::connections::Connections::list), for so many more looks.
    listed: u8,
    /// As of its last turn; busy during a turn in which it is listed.
    activity: Activity,
}

/// A message for a connection.
#[derive(Debug)]
pub enum ToConnection {
    /// Its shard says something, in the newest term.
    Shard(ToEdge),
    /// Its shard begins a new term: attach.
    Lead(Arc<Attaching>),
    /// Its shard's new term has caught up.
    Leading(Arc<Attaching>),
    /// Its shard pulls it, or calls the roll.
    Called(Arc<Attaching>),
    /// What is known of its shard, when it is listed again. It has not been told of changes meanwhile.
    Standing(ShardId, ShardLeadership),
    /// That term of its shard takes nothing more.
    Resigned(ShardId, Term),
    /// Nobody has led its shard for so long, which is too long.
    Orphaned(Duration),
    /// There is room in its shard's inbox again.
    HasRoom,
    /// The message rate of its domain lets it read again.
    HasTurn,
    /// It has waited for credit, and may send now.
    HasCredit,
    /// The work on a password is done.
    Password(PasswordDone),
    /// A password is not looked at, because its client has left.
    PasswordDropped,
    /// An outside login is verified, or is not.
    Verified(heronry_broker::edge::Verdict),
    /// Why the next verdict is a refusal, for the record of incidents.
    NotVerified(Box<str>),
    /// The node goes away.
    End(StreamError),
    /// Its address may have been banned.
    Banned,
    /// Its certificate may have been revoked.
    Revoked,
    /// An operator asks where it comes from.
    Describe(oneshot::Sender<Connection>),
    /// The edge is being drained.
    GoTo(Directions),
}

/// What was in a port.
#[derive(Debug, Default)]
pub(super) struct Taken {
    pub(super) messages: Vec<ToConnection>,
    /// Frames up to here are accepted; 0: nothing new.
    pub(super) accepted: u64,
    pub(super) tick: bool,
    /// Whether the connection is listed, which it then stays until it [rests](ConnectionMailbox::rest).
    pub(super) is_listed: bool,
}

impl ConnectionMailbox {
    pub(super) fn new(conn: Conn, peer: IpAddr) -> Self {
        Self {
            conn,
            begins: Beginning::of(peer),
            mail: Mutex::default(),
        }
    }

    pub(super) fn conn(&self) -> Conn {
        self.conn
    }

    /// How the address begins from which the connection comes.
    pub(super) fn begins(&self) -> Beginning {
        self.begins
    }

    /// Leaves a message.
    pub fn send(&self, message: ToConnection) {
        if self.put(message) {
            self.wake();
        }
    }

    /// Leaves a message; says whether [`Self::wake`] is to be called.
    pub(super) fn put(&self, message: ToConnection) -> bool {
        let mut mail = self.mail();
        mail.messages.push(message);
        mail.is_to_wake()
    }

    /// As [`Self::put`], for a message of its shard. `list` lists a connection that is not listed, and returns what has to
    /// come first.
    pub(super) fn put_listed(&self, message: ToConnection, list: impl FnOnce() -> ToConnection) -> bool {
        let mut mail = self.mail();
        if std::mem::replace(&mut mail.listed, LOOKS) == 0 {
            mail.messages.push(list());
        }
        mail.messages.push(message);
        mail.is_to_wake()
    }

    /// Leaves the `Lead` of the shard with these slots, unless the connection stays silent. `list` lists it.
    pub(super) fn lead(&self, attaching: &Arc<Attaching>, lazy: Lazy, list: impl FnOnce()) {
        let mut mail = self.mail();
        if !mail.is_in(attaching.slots()) || (mail.listed == 0 && mail.activity.is_silent(lazy)) {
            return;
        }
        if std::mem::replace(&mut mail.listed, LOOKS) == 0 {
            list();
        }
        mail.messages.push(ToConnection::Lead(Arc::clone(attaching)));
        if mail.is_to_wake() {
            drop(mail);
            self.wake();
        }
    }

    /// Ends the turn of a listed connection.
    pub(super) fn rest(&self, activity: Activity) {
        self.mail().activity = activity;
    }

    /// Looks at a listed connection. If it says no, the connection is to be taken off the list.
    pub(super) fn stays_listed(&self) -> bool {
        let mut mail = self.mail();
        if mail.activity != Activity::Busy && mail.messages.is_empty() {
            mail.listed = mail.listed.saturating_sub(1);
        }
        mail.listed > 0
    }

    /// Leaves a message if the connection has to do with one of these slots.
    pub(super) fn send_if_in(&self, slots: &Range<u16>, message: impl FnOnce() -> ToConnection) {
        let mut mail = self.mail();
        if !mail.is_in(slots) {
            return;
        }
        mail.messages.push(message());
        if mail.is_to_wake() {
            drop(mail);
            self.wake();
        }
    }

    /// As [`Self::send_if_in`], for a message that can wait until the connection wakes for something else.
    pub(super) fn leave_if_in(&self, slots: &Range<u16>, message: ToConnection) {
        let mut mail = self.mail();
        if mail.is_in(slots) {
            mail.messages.push(message);
        }
    }

    /// Frames up to here are accepted; says whether [`Self::wake`] is to be called.
    pub(super) fn accepted(&self, up_to: u64) -> bool {
        let mut mail = self.mail();
        mail.accepted = mail.accepted.max(up_to);
        mail.wants_accepted && mail.is_to_wake()
    }

    /// The time has come that the connection waits for. A message wakes it once more, since ticks come in bulk.
    pub(super) fn tick(&self) {
        let mut mail = self.mail();
        mail.tick = true;
        if !mail.woken {
            drop(mail);
            self.wake();
        }
    }

    /// The client has closed its socket.
    pub(super) fn leave(&self) {
        self.mail().has_left = true;
    }

    pub(super) fn has_left(&self) -> bool {
        self.mail().has_left
    }

    /// Wakes the connection.
    pub fn wake(&self) {
        let waker = self.mail().waker.clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Takes everything. The next message wakes `waker`.
    pub(super) fn take(&self, waker: &Waker) -> Taken {
        let mut mail = self.mail();
        match &mut mail.waker {
            Some(known) if known.will_wake(waker) => {}
            known => *known = Some(waker.clone()),
        }
        mail.woken = false;
        mail.wants_accepted = false;
        let is_listed = mail.listed > 0;
        if is_listed {
            mail.activity = Activity::Busy;
        }
        Taken {
            is_listed,
            messages: std::mem::take(&mut mail.messages),
            accepted: std::mem::take(&mut mail.accepted),
            tick: std::mem::take(&mut mail.tick),
        }
    }

    /// What is accepted is to be told at once; says whether there is something already.
    pub(super) fn wants_accepted(&self) -> bool {
        let mut mail = self.mail();
        mail.wants_accepted = true;
        mail.accepted > 0
    }

    /// From now on the connection has to do with `slot`, and is busy. `list` lists it if need be. `read` sees its shard's
    /// standing, and no change of it is missed. If that is not what the connection was `told`, it is left as a message.
    pub(super) fn has_to_do_with(
        &self,
        slot: u16,
        told: Option<SlotLeadership>,
        list: impl FnOnce(),
        read: impl FnOnce() -> SlotLeadership,
    ) -> SlotLeadership {
        let mut mail = self.mail();
        (mail.slot, mail.activity) = (slot + 1, Activity::Busy);
        if std::mem::replace(&mut mail.listed, LOOKS) == 0 {
            list();
        }
        let now = read();
        if told.is_some_and(|told| told != now) {
            mail.messages.push(ToConnection::Standing(now.shard, now.known));
            drop(mail);
            self.wake();
        }
        now
    }

    fn mail(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Mail {
    fn is_in(&self, slots: &Range<u16>) -> bool {
        self.slot.checked_sub(1).is_some_and(|slot| slots.contains(&slot))
    }

    fn is_to_wake(&mut self) -> bool {
        !std::mem::replace(&mut self.woken, true)
    }
}
