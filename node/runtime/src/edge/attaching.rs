//! Session attachment: what an edge holds of a shard, collected from its connections for a new leader, and sent in parts.
//! [`heronry_broker::edge::Activity`] says which connections speak at once.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use heronry_broker::{
    edge::Attach,
    link::{Attachment, Call, Conn, ShardId, ToShard},
};

use super::mailbox::{ConnectionMailbox, ToConnection};
use super::registry::{ConnectionRegistry, ShardLeadership, lock};

/// Sessions in one part.
const PART_SESSIONS: usize = 256;

/// Bytes of one part, roughly; a session that is larger is a part of its own, and with its credit and one stanza more
/// still a frame.
const PART_BYTES: usize = 128 << 10;

/// Bytes of an origin that has been seen, about.
const SEEN_BYTES: usize = 32;

/// Origins that are told of one session. Of more than that its device may see a repeat.
const SEEN_MAX: usize = 4096;

/// One message of a shard that calls on connections. Each of them holds a reference until it has spoken; when all have,
/// the answer leaves.
#[derive(Debug)]
pub struct Attaching {
    shard: ShardId,
    slots: Range<u16>,
    known: ShardLeadership,
    answer: Answer,
    registry: Arc<ConnectionRegistry>,
    /// The next roll call, whose answer must not overtake this one's connections.
    next: OnceLock<Arc<Self>>,
    /// The pulled connections that have not said that they are here. One that ends before its turn stays, and is gone.
    missing: Mutex<BTreeSet<Conn>>,
}

/// What follows the attachments of the connections that were called on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// No connection is left.
    Last,
    To(Call),
    /// They were pulled, or their shard expects no answer.
    Nothing,
}

/// An edge's attachments for one shard.
#[derive(Debug, Default)]
pub(super) struct Attachments {
    part: Mutex<Part>,
    /// Whether that part has anything. It leaves before the next message of any connection.
    is_pending: AtomicBool,
    roll: Mutex<Roll>,
}

#[derive(Debug, Default)]
struct Part {
    epoch: u32,
    sessions: Vec<Attachment>,
    asking: Vec<Conn>,
    bytes: usize,
}

/// How far the roll has been called.
#[derive(Debug, Default)]
struct Roll {
    epoch: u32,
    cursor: (usize, usize),
    last_call: Weak<Attaching>,
}

impl Attachments {
    pub(super) fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Acquire)
    }
}

impl Attaching {
    pub(super) fn new(
        registry: &Arc<ConnectionRegistry>,
        (shard, slots): (ShardId, Range<u16>),
        known: ShardLeadership,
        answer: Answer,
    ) -> Arc<Self> {
        Arc::new(Self {
            shard,
            slots,
            known,
            answer,
            registry: Arc::clone(registry),
            next: OnceLock::new(),
            missing: Mutex::default(),
        })
    }

    /// An answer to the last `Lead` of a shard, from all its connections.
    #[cfg(test)]
    pub(crate) fn of_all(registry: &Arc<ConnectionRegistry>, shard: ShardId) -> Arc<Self> {
        let slots = registry.map().slots_of(shard);
        Self::new(registry, (shard, slots), registry.leadership(shard), Answer::Last)
    }

    pub(super) fn shard(&self) -> ShardId {
        self.shard
    }

    pub(super) fn slots(&self) -> &Range<u16> {
        &self.slots
    }

    /// What was known of the shard when it called.
    pub(super) fn known(&self) -> ShardLeadership {
        self.known
    }

    /// Of [`ToConnection::Called`], whether it is a pull.
    pub(super) fn is_pull(&self) -> bool {
        self.answer == Answer::Nothing
    }

    /// A pulled connection has a session of the shard, or asks for one.
    pub(super) fn is_here(&self, conn: Conn) {
        lock(&self.missing).remove(&conn);
    }

    /// What one connection has to say.
    pub fn add(&self, attach: Attach) {
        self.registry.add_attachment(self.shard, self.known.epoch, attach);
    }
}

impl Drop for Attaching {
    fn drop(&mut self) {
        self.registry.send_part(self.shard);
        let gone = Vec::from_iter(std::mem::take(&mut *lock(&self.missing)));
        self.registry.say_gone(self.shard, self.known, gone);
        let message = match self.answer {
            Answer::Last => Part::default().take(true),
            Answer::To(call) => ToShard::Answered(call),
            Answer::Nothing => return,
        };
        self.registry.attach(self.shard, self.known.epoch, message);
    }
}

impl Part {
    fn take(&mut self, last: bool) -> ToShard {
        let (sessions, asking) = (std::mem::take(&mut self.sessions), std::mem::take(&mut self.asking));
        self.bytes = 0;
        ToShard::Attach { sessions, asking, last }
    }

    fn len(&self) -> usize {
        self.sessions.len() + self.asking.len()
    }
}

impl ConnectionRegistry {
    /// Takes what one connection has to say to the leader of that epoch. Parts leave in order, for the lock is held.
    pub(super) fn add_attachment(&self, shard: ShardId, epoch: u32, attach: Attach) {
        let Some(attachments) = self.attachments(shard).filter(|_| !matches!(attach, Attach::Nothing)) else {
            return;
        };
        let mut part = lock(&attachments.part);
        if epoch < part.epoch {
            return;
        }
        if epoch > part.epoch {
            *part = Part {
                epoch,
                ..Part::default()
            };
        }
        match attach {
            Attach::Session(mut attachment) => {
                let seen = attachment.seen.len();
                attachment.seen.drain(..seen.saturating_sub(SEEN_MAX));
                let bytes = bytes_of(&attachment);
                if part.bytes > 0 && part.bytes + bytes > PART_BYTES {
                    self.attach(shard, epoch, part.take(false));
                }
                part.bytes += bytes;
                part.sessions.push(*attachment);
            }
            Attach::Asking(conn) => part.asking.push(conn),
            Attach::Nothing => {}
        }
        if part.len() >= PART_SESSIONS || part.bytes >= PART_BYTES {
            self.attach(shard, epoch, part.take(false));
        }
        attachments.is_pending.store(part.len() > 0, Ordering::Release);
    }

    /// Sends the attachments that wait for their part to fill.
    pub(super) fn send_part(&self, shard: ShardId) {
        let Some(attachments) = self.attachments(shard) else {
            return;
        };
        let mut part = lock(&attachments.part);
        if part.len() > 0 {
            self.attach(shard, part.epoch, part.take(false));
        }
        attachments.is_pending.store(false, Ordering::Release);
    }

    /// Takes a `Pull`. Returns the connections that are to wake.
    pub(super) fn pull(
        self: &Arc<Self>,
        shard: ShardId,
        known: ShardLeadership,
        conns: &[Conn],
    ) -> Vec<Arc<ConnectionMailbox>> {
        let call = Attaching::new(self, (shard, self.map().slots_of(shard)), known, Answer::Nothing);
        lock(&call.missing).extend(conns);
        let called = Vec::from_iter(conns.iter().filter_map(|conn| self.connections.mailbox(*conn)));
        self.call(&call, called)
    }

    /// Takes a `RollCall`. Returns the connections that are to wake.
    pub(super) fn roll_call(
        self: &Arc<Self>,
        shard: ShardId,
        known: ShardLeadership,
        credit: u32,
    ) -> Vec<Arc<ConnectionMailbox>> {
        let Some(attachments) = self.attachments(shard) else {
            return Vec::new();
        };
        let (slots, mut roll) = (self.map().slots_of(shard), lock(&attachments.roll));
        if roll.epoch != known.epoch {
            *roll = Roll {
                epoch: known.epoch,
                ..Roll::default()
            };
        }
        let (called, is_last) = self.connections.next_in(&slots, &mut roll.cursor, credit as usize);
        let answer = if is_last {
            Answer::Last
        } else {
            Answer::To(Call::RollCall)
        };
        let call = Attaching::new(self, (shard, slots), known, answer);
        if let Some(before) = std::mem::replace(&mut roll.last_call, Arc::downgrade(&call)).upgrade() {
            before.next.get_or_init(|| Arc::clone(&call));
        }
        drop(roll);
        self.call(&call, called)
    }

    fn call(&self, call: &Arc<Attaching>, mut called: Vec<Arc<ConnectionMailbox>>) -> Vec<Arc<ConnectionMailbox>> {
        called.retain(|mailbox| self.put(call.shard, mailbox, ToConnection::Called(Arc::clone(call))));
        called
    }

    /// Tells a leader that this edge does not have these connections, if it understands that.
    pub(super) fn say_gone(&self, shard: ShardId, known: ShardLeadership, gone: Vec<Conn>) {
        if known.is_lazy() && !gone.is_empty() {
            self.attach(shard, known.epoch, ToShard::Gone(gone));
        }
    }
}

/// About how many bytes a session is on the wire.
fn bytes_of(attachment: &Attachment) -> usize {
    let unreleased = attachment.unreleased.iter().map(|delivery| delivery.stanza.size());
    let presence = attachment.presence.as_ref().map_or(0, |presence| presence.size());
    attachment.seen.len() * SEEN_BYTES + unreleased.sum::<usize>() + presence
}
