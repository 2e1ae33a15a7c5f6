//! The cache of clients. A session is whole in its rows, so only those that are in use are *awake* in memory.
//!
//! A look-up either finds every session that exists, or says in its name that it finds only one that is awake. Clients go to sleep
//! only between steps, when all transactions are finished and the rows have all that memory has.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};

use super::waking::Woken;
use super::{Client, FrameRef, Sessions, State};
use crate::{Mqtt, MqttService};
use heronry_broker_engine::engine::{Engine, Event, Io, Output};
use heronry_rows::Rows;

/// Clients that are looked at after a step while the cache is over its bound, besides two for each that the step has added.
const LOOKED_AT_MIN: usize = 16;

/// Clients that a tick looks at while some that are offline may be awake.
const LOOKED_AT_IN_TICK: usize = 2048;

/// The packet identifiers that are remembered of sleeping clients.
const LAST_IDS: usize = 16_384;

/// The clients that are awake.
#[derive(Debug, Default)]
pub(super) struct Clients {
    awake: BTreeMap<Box<str>, Box<Client>>,
    /// Those that this step has [read](Sessions::read) from their rows. They are awake after it.
    read: RefCell<BTreeMap<Box<str>, Box<Woken>>>,
    /// The sessions that this step has ended. Their rows are there until the transaction is finished.
    ended: BTreeSet<Box<str>>,
    /// Those that this step has woken only to hear that they are still connected.
    dozing: Vec<Box<str>>,
    /// How many this step has added, and how many of them from their rows.
    added: usize,
    woken: u64,
    /// The name at which the search for idle clients goes on.
    hand: Box<str>,
    /// How many more clients the ticks look at. That is all of them after one has gone offline.
    to_look_at: usize,
    /// By a hash of the name. Any identifier may follow an empty queue, so a collision does no harm.
    last_ids: Vec<u16>,
}

/// A session that has been looked up without `&mut`.
pub(super) enum Seen<'c> {
    Awake(&'c Client),
    Read(Lent<'c>),
}

/// A client out of [`Clients::read`], to which it returns.
pub(super) struct Lent<'c> {
    from: &'c Clients,
    entry: Option<(Box<str>, Box<Woken>)>,
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.from.read.borrow_mut().extend(self.entry.take());
    }
}

impl Deref for Seen<'_> {
    type Target = Client;

    #[inline]
    fn deref(&self) -> &Client {
        match self {
            Self::Awake(client) => client,
            Self::Read(lent) => &lent.entry.as_ref().expect("it is taken only by the drop").1.client,
        }
    }
}

fn bucket_of(name: &str) -> usize {
    let hash = name
        .bytes()
        .fold(0_usize, |hash, byte| hash.wrapping_mul(131).wrapping_add(byte.into()));
    hash % LAST_IDS
}

impl Clients {
    /// The last packet identifier of a client that has gone to sleep with an empty queue.
    pub(super) fn last_id(&self, name: &str) -> u16 {
        self.last_ids.get(bucket_of(name)).copied().unwrap_or_default()
    }

    /// Has the ticks look for clients that are offline and no longer used.
    pub(super) fn note_offline(&mut self) {
        self.to_look_at = self.awake.len() + 1;
    }

    /// Has the clients that this step has read be read again, because something about them has changed.
    pub(super) fn forget_read(&self) {
        self.read.borrow_mut().clear();
    }

    /// The client if it is awake. That is enough for what no sleeping client has: open frames, deliveries in flight, a
    /// retrieval under way, and members of consumers.
    #[inline]
    pub(super) fn if_awake(&self, name: &str) -> Option<&Client> {
        self.awake.get(name).map(|client| &**client)
    }

    /// As [`Self::if_awake`].
    #[inline]
    pub(super) fn if_awake_mut(&mut self, name: &str) -> Option<&mut Client> {
        self.awake.get_mut(name).map(|client| &mut **client)
    }

    /// Whether the client is awake and passes the test.
    pub(super) fn is_awake_and(&self, name: &str, test: impl FnOnce(&Client) -> bool) -> bool {
        self.if_awake(name).is_some_and(test)
    }

    /// The clients that are awake, from a name on.
    pub(super) fn awake_from<'s>(&'s self, from: &str) -> impl Iterator<Item = (&'s str, &'s Client)> + use<'s> {
        let clients = self.awake.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        clients.map(|(name, client)| (&**name, &**client))
    }

    /// Has a client that this step has woken sleep again after it, unless the step uses it once more.
    pub(super) fn doze(&mut self, name: &str) {
        if let Some(client) = self.if_awake(name) {
            client.is_used.set(false);
            self.dozing.push(name.into());
        }
    }

    /// The clients of an account that are awake.
    pub(super) fn awake_of<'s>(&'s self, account: &str) -> impl Iterator<Item = (&'s str, &'s Client)> + use<'s> {
        let prefix = (!self.awake.is_empty()).then(|| [account, "/"].concat());
        let of = |prefix| heronry_broker_engine::topic_index::with_prefix(&self.awake, prefix);
        prefix.into_iter().flat_map(of).map(|(name, client)| (name, &**client))
    }

    /// As [`Self::awake_of`].
    pub(super) fn awake_of_mut(&mut self, account: &str) -> impl Iterator<Item = &mut Client> {
        let prefix: Box<str> = [account, "/"].concat().into();
        let clients = self.awake.range_mut(prefix.clone()..);
        let own = clients.take_while(move |(name, _)| name.starts_with(&*prefix));
        own.map(|(_, client)| &mut **client)
    }

    /// The client, which is added if it is new. The caller has [woken](Sessions::wake) it.
    pub(super) fn add(&mut self, name: &str) -> &mut Client {
        self.added += 1;
        self.awake.entry(name.into()).or_default()
    }

    /// Removes a session that is awake.
    pub(super) fn remove(&mut self, name: &str) -> Option<Box<Client>> {
        self.ended.insert(name.into());
        self.awake.remove(name)
    }
}

impl Sessions {
    /// How many sessions are in memory.
    pub fn count_awake(&self) -> usize {
        self.clients.awake.len()
    }

    /// The session, which is awake until the step ends; `None` if there is none.
    #[inline]
    pub(super) fn wake(&mut self, engine: &Engine, name: &str, io: &Io<'_>) -> Option<&mut Client> {
        if !self.clients.awake.contains_key(name) {
            let (name, woken) = self.take_sleeping(engine, io.rows, name)?;
            self.keep_awake(name, *woken);
        }
        let client = self.clients.if_awake_mut(name)?;
        client.is_used.set(true);
        Some(client)
    }

    /// The session, whether it is awake or not; `None` if there is none.
    #[inline]
    pub(super) fn read(&self, engine: &Engine, name: &str, io: &Io<'_>) -> Option<Seen<'_>> {
        self.read_in(engine, io.rows, name)
    }

    /// As [`Self::read`], over the rows of this step.
    #[inline]
    pub(super) fn read_in(&self, engine: &Engine, rows: &dyn Rows, name: &str) -> Option<Seen<'_>> {
        if let Some(client) = self.clients.if_awake(name) {
            client.is_used.set(true);
            return Some(Seen::Awake(client));
        }
        let (from, entry) = (&self.clients, Some(self.take_sleeping(engine, rows, name)?));
        Some(Seen::Read(Lent { from, entry }))
    }

    #[cold]
    fn take_sleeping(&self, engine: &Engine, rows: &dyn Rows, name: &str) -> Option<(Box<str>, Box<Woken>)> {
        if self.clients.ended.contains(name) {
            return None;
        }
        let known = self.clients.read.borrow_mut().remove_entry(name);
        known.or_else(|| Some((name.into(), Box::new(self.read_rows(engine, rows, name)?))))
    }

    #[cold]
    fn keep_awake(&mut self, name: Box<str>, Woken { client, consumers }: Woken) {
        let (is_offline, hands_on) = (!client.has_connection(), client.shares && client.queue.is_some());
        for (filter, options) in consumers {
            self.consuming.note(&name, &filter, Some(options));
        }
        self.clients.awake.insert(name.clone(), Box::new(client));
        (self.clients.added, self.clients.woken) = (self.clients.added + 1, self.clients.woken + 1);
        if is_offline {
            self.clients.note_offline();
        }
        if hands_on {
            self.watch(&name);
        }
    }

    /// Whether the session exists and passes the test.
    #[inline]
    pub(super) fn is(&self, engine: &Engine, name: &str, io: &Io<'_>, test: impl FnOnce(&Client) -> bool) -> bool {
        self.read(engine, name, io).is_some_and(|client| test(&client))
    }

    /// The client, if it is awake and [`State::Connected`].
    pub(super) fn connected_if_awake(&mut self, name: &str) -> Option<&mut Client> {
        let client = self.clients.if_awake_mut(name)?;
        (client.state == State::Connected).then_some(client)
    }

    /// The client that has sent a frame, while that connection lasts. It is awake as long as a frame is open.
    pub(super) fn holder_if_awake(&mut self, frame_ref: &FrameRef) -> Option<&mut Client> {
        let client = self.clients.if_awake_mut(&frame_ref.client)?;
        (client.has_connection() && client.connection == frame_ref.connection).then_some(client)
    }
}

impl Mqtt {
    /// To be called after each step: keeps the clients that it has read, and the cache within its bound.
    #[inline]
    pub fn end_step(&mut self, engine: &Engine, io: &mut Io<'_>) {
        let (clients, max) = (
            &mut self.sessions.clients,
            engine.config().limits.mqtt.awake_sessions_max,
        );
        let is_unchanged = clients.added == 0 && clients.read.get_mut().is_empty() && clients.ended.is_empty();
        if !is_unchanged || clients.awake.len() > max || !self.sessions.new_identities.is_empty() {
            self.settle_cache(max, io);
        }
    }

    fn settle_cache(&mut self, max: usize, io: &mut Io<'_>) {
        for (name, woken) in std::mem::take(self.sessions.clients.read.get_mut()) {
            self.sessions.keep_awake(name, *woken);
        }
        self.sessions.new_identities.clear();
        let mut dozing = std::mem::take(&mut self.sessions.clients.dozing);
        dozing.retain(|name| {
            (self.sessions.clients).is_awake_and(name, |it| !it.is_used.get() && self.may_sleep(name, it))
        });
        self.let_sleep(&dozing, io);
        let clients = &mut self.sessions.clients;
        clients.ended.clear();
        if let woken @ 1.. = std::mem::take(&mut clients.woken) {
            io.out.push(Output::Count(Event::Sleep("woken", woken)));
        }
        let count = LOOKED_AT_MIN + 2 * std::mem::take(&mut clients.added);
        // The hand gives a client that was used since its last round another one.
        self.put_to_sleep(count, max, |client| !client.is_used.take() || max == 0, io);
    }

    /// Lets the offline clients sleep that have not been used for a round of the hand, however much room the cache has.
    pub(crate) fn tick_cache(&mut self, io: &mut Io<'_>) {
        let (count, mut is_any_spared) = (self.sessions.clients.to_look_at.min(LOOKED_AT_IN_TICK), false);
        self.sessions.clients.to_look_at -= count;
        let is_due = |client: &Client| {
            let is_spared = !client.has_connection() && client.is_used.take();
            is_any_spared |= is_spared;
            !client.has_connection() && !is_spared
        };
        self.put_to_sleep(count, 0, is_due, io);
        if is_any_spared {
            self.sessions.clients.note_offline();
        }
    }

    /// Moves the hand over so many clients. Those that are due and idle go to sleep, until `left` are left.
    fn put_to_sleep(&mut self, count: usize, left: usize, mut is_due: impl FnMut(&Client) -> bool, io: &mut Io<'_>) {
        let Clients { awake, hand, .. } = &self.sessions.clients;
        if count == 0 || awake.len() <= left {
            return;
        }
        let [after, before] = [
            (Bound::Included(&**hand), Bound::Unbounded),
            (Bound::Unbounded, Bound::Excluded(&**hand)),
        ];
        let mut round = awake.range::<str, _>(after).chain(awake.range::<str, _>(before));
        let idle = round
            .by_ref()
            .take(count)
            .filter(|(name, client)| is_due(client) && self.may_sleep(name, client));
        let idle = Vec::from_iter(idle.take(awake.len() - left).map(|(name, _)| name.clone()));
        self.sessions.clients.hand = round.next().map(|(name, _)| name.clone()).unwrap_or_default();
        self.let_sleep(&idle, io);
    }

    fn let_sleep(&mut self, idle: &[Box<str>], io: &mut Io<'_>) {
        for name in idle {
            let clients = &mut self.sessions.clients;
            if let Some(client) = clients.awake.remove(name).filter(|client| client.last_id != 0) {
                clients.last_ids.resize(LAST_IDS, 0);
                clients.last_ids[bucket_of(name)] = client.last_id;
            }
            self.sessions.consuming.forget(name);
        }
        if !idle.is_empty() {
            io.out.push(Output::Count(Event::Sleep("slept", idle.len() as u64)));
        }
    }
}

impl MqttService<'_> {
    /// Whether the session exists and passes the test.
    #[inline]
    pub(super) fn client_is(&self, name: &str, io: &Io<'_>, test: impl FnOnce(&Client) -> bool) -> bool {
        self.mqtt.sessions.is(self.engine, name, io, test)
    }

    /// Whether the client has a session in this shard.
    pub(crate) fn has_session(&self, name: &str, io: &Io<'_>) -> bool {
        self.client_is(name, io, |_| true)
    }
}
