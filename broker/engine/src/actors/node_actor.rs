//! The actor of a pubsub node, a room or a topic in one shard. It keeps the audience there, renders each notification
//! once, and hands the shard one slice of the fan-out at a time.

use std::sync::Arc;

use bytes::Bytes;

use super::audience::{Audience, Gap, Slice, Update};
use super::rendering::Rendering;
use super::{Answer, Changes, Machine, Read, Reply, Want};
use crate::actors::subscriber::Subscriber;
use heronry_rows::{Key, Value};
use heronry_xmpp::stanza::Stanza;

/// The state of a node's actor.
#[derive(Debug, Default)]
pub struct NodeActor {
    audience: Audience,
    /// The prefix of the rows that the audience is from. It changes with the node's incarnation.
    rows: Option<Key>,
    bytes_max: usize,
    /// The stamp and the rendering of the notification that is being delivered.
    rendered: Option<(u64, Option<Arc<Rendering>>)>,
    /// The request that is not answered, and its slice once that has been read.
    asked: Option<(SliceRequest, Option<Arc<Slice>>)>,
}

/// A message of a shard to a node's actor.
#[derive(Debug)]
pub struct NodeMessage {
    /// What the shard has found in the last slice. It precedes the changes.
    pub(crate) update: Option<Update>,
    pub(crate) changes: Changes,
    /// The most memory for the audience. Slices beyond it are built for each fan-out.
    pub(crate) bytes_max: usize,
    pub(crate) request: SliceRequest,
}

/// A request for one slice of a fan-out.
#[derive(Clone, Debug)]
pub struct SliceRequest {
    /// The prefix of the subscribers' rows; `None` if the shard has the members in memory and fills the gaps.
    pub rows: Option<Key>,
    /// The key at which the slice begins.
    pub from: Key,
    /// The most rows in a slice.
    pub limit: usize,
    /// The stamp of the notification.
    pub stamp: u64,
    /// What the members get.
    pub notification: Notification,
}

/// What a fan-out delivers.
#[derive(Clone, Debug)]
pub enum Notification {
    /// A message without a `to`.
    Stanza(Arc<Stanza>),
    /// A stanza as a row has it.
    Encoded(Bytes),
    /// A message of MQTT, which edges render.
    Message,
}

impl SliceRequest {
    /// A request for the MQTT clients from this name on.
    pub fn of_clients(from: Key, limit: usize) -> Self {
        Self {
            rows: None,
            from,
            limit,
            stamp: 0,
            notification: Notification::Message,
        }
    }
}

/// One slice of a fan-out.
#[derive(Debug)]
pub struct SliceAnswer {
    /// The members, or the gap whose rows the shard has to read first.
    pub slice: Result<Arc<Slice>, Gap>,
    /// `None` if the notification is no stanza, or cannot be read.
    pub rendering: Option<Arc<Rendering>>,
}

impl Machine for NodeActor {
    const KIND: &'static str = "node";

    type Message = NodeMessage;

    fn receive(&mut self, message: NodeMessage) {
        if let Some(update) = message.update {
            self.audience.note(update, message.bytes_max);
        }
        self.audience.change(message.changes);
        if self.rows != message.request.rows {
            self.audience = Audience::default();
            self.rows.clone_from(&message.request.rows);
        }
        self.bytes_max = message.bytes_max;
        let slice = self.audience.slice(&message.request.from).cloned();
        self.asked = Some((message.request, slice));
    }

    fn next(&mut self) -> Option<Want> {
        if let (request, None) = self.asked.as_ref()?
            && let Some(prefix) = request.rows.clone()
        {
            let (from, limit) = (request.from.clone(), request.limit);
            return Some(Want::Read(Read { prefix, from, limit }));
        }
        let (request, slice) = self.asked.take()?;
        let rendering = self.render(request.stamp, request.notification);
        if let Some((rendering, slice)) = rendering.as_ref().zip(slice.as_ref()) {
            rendering.prepare(&slice.members);
        }
        let bytes = self.audience.bytes() + rendering.as_ref().map_or(0, |rendering| rendering.stanza.size());
        let slice = slice.ok_or_else(|| self.audience.gap(request.from));
        let answer = Answer::Slice(SliceAnswer { slice, rendering });
        Some(Want::Reply(Reply { bytes, answer }))
    }

    fn page(&mut self, rows: Vec<(Key, Value)>) {
        let Some((request, slice)) = &mut self.asked else {
            return;
        };
        let prefix = request.rows.as_ref().map_or(0, Key::len);
        let (members, next) = Subscriber::members(rows, prefix, request.limit);
        let read = self.audience.gap(request.from.clone()).fill(members, next);
        *slice = Some(self.audience.keep(read, self.bytes_max));
    }
}

impl NodeActor {
    fn render(&mut self, stamp: u64, notification: Notification) -> Option<Arc<Rendering>> {
        self.rendered.take_if(|(rendered, _)| *rendered != stamp);
        let render = || {
            let stanza = match notification {
                Notification::Stanza(stanza) => Some(stanza),
                Notification::Encoded(bytes) => unaddressed(bytes),
                Notification::Message => None,
            };
            (stamp, stanza.map(|stanza| Arc::new(Rendering::new(stanza))))
        };
        self.rendered.get_or_insert_with(render).1.clone()
    }
}

/// The stanza in a row, without its `to`. One that cannot be read is logged.
pub fn unaddressed(encoded: Bytes) -> Option<Arc<Stanza>> {
    let stanza = Stanza::decode(encoded).inspect_err(|error| tracing::error!(%error, "a stanza cannot be read"));
    let mut stanza = stanza.ok()?;
    stanza.to = None;
    Some(Arc::new(stanza))
}
