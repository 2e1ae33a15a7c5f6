//! The clients that are in memory. A look-up either finds every session that exists, or says in its name that it finds only one
//! that is awake.

use std::collections::BTreeMap;
use std::ops::{Bound, Deref};

use super::{Client, FrameRef, Sessions, State};
use crate::MqttService;
use heronry_broker_engine::engine::{Engine, Io};

/// The clients that are awake.
#[derive(Debug, Default)]
pub(super) struct Clients {
    awake: BTreeMap<Box<str>, Box<Client>>,
}

/// A session that has been looked up without being woken.
pub(super) struct Seen<'c>(&'c Client);

impl Deref for Seen<'_> {
    type Target = Client;

    fn deref(&self) -> &Client {
        self.0
    }
}

impl Clients {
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
    pub(super) fn awake_from<'s>(&'s self, from: Bound<&str>) -> impl Iterator<Item = (&'s str, &'s Client)> + use<'s> {
        let clients = self.awake.range::<str, _>((from, Bound::Unbounded));
        clients.map(|(name, client)| (&**name, &**client))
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

    /// How many are awake.
    pub(super) fn count_awake(&self) -> usize {
        self.awake.len()
    }

    /// The client, which is added if it is new. The caller has [woken](Sessions::wake) it.
    pub(super) fn add(&mut self, name: &str) -> &mut Client {
        self.awake.entry(name.into()).or_default()
    }

    /// Removes a session that is awake.
    pub(super) fn remove(&mut self, name: &str) -> Option<Box<Client>> {
        self.awake.remove(name)
    }
}

impl Sessions {
    /// The session, which is awake until the step ends; `None` if there is none.
    #[inline]
    pub(super) fn wake(&mut self, _: &Engine, name: &str, _: &Io<'_>) -> Option<&mut Client> {
        self.clients.if_awake_mut(name)
    }

    /// The session, whether it is awake or not; `None` if there is none.
    #[inline]
    pub(super) fn read(&self, _: &Engine, name: &str, _: &Io<'_>) -> Option<Seen<'_>> {
        self.clients.if_awake(name).map(Seen)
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
