//! Screening of incoming frames (AMQP 1.0 §2.3): valid encodings, and bounds on what a connection makes the library
//! buffer.

use std::{
    collections::{HashMap, VecDeque},
    io, mem,
};

use bytes::BytesMut;
use fe2o3_amqp::{
    frames::amqp::{FrameBody, FrameDecoder},
    types::{
        definitions::{AmqpError, Error, ErrorCondition, LinkError, Role, SessionError},
        performatives::{Attach, Flow, Transfer},
    },
};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio_util::codec::Decoder as _;

use crate::{
    credit::Credit,
    encoding::{first_value, values},
    queue,
};

/// Links of one connection. More: `amqp:resource-limit-exceeded`.
const LINKS_MAX: usize = 256;

/// Bytes of one connection's messages that wait to be published. More: `amqp:resource-limit-exceeded`.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// Deliveries of one disposition, whose range the library walks through.
const DISPOSED_MAX: u32 = 1 << 16;

/// The shortest period of heartbeats that a client may ask for.
const IDLE_TIMEOUT_MILLIS_MIN: u32 = 100;

/// What a buffered frame counts besides its bytes.
const FRAME_OVERHEAD_BYTES: usize = 512;

/// Data offset, type and channel. Frames are held without their size field.
pub(crate) const HEADER_BYTES: usize = 4;

/// The channel and handle by which the client names a link.
pub(crate) type LinkId = (u16, u32);

/// The state of one connection's incoming frames.
pub(crate) struct Screen {
    message_bytes_max: usize,
    links: HashMap<LinkId, Link>,
    /// The last frame drains the link to a queue that has this credit.
    pub(crate) drained: Option<Credit>,
}

#[derive(Default)]
struct Link {
    /// A message whose last transfer is yet to come.
    partial: Vec<u8>,
    partial_cost: usize,
    /// The cost in bytes of each complete message that waits.
    waiting: VecDeque<usize>,
    waiting_cost: usize,
    queue: Option<QueueLink>,
}

/// A link on which the client receives from a queue.
struct QueueLink {
    name: String,
    /// The channel and handle by which the library names it.
    ours: Option<LinkId>,
    credit: Credit,
}

/// Reads a frame; `InvalidData` if its size is out of bounds.
pub(crate) async fn read_frame(socket: &mut (impl AsyncRead + Unpin), bytes_max: usize) -> io::Result<BytesMut> {
    let size = socket.read_u32().await? as usize;
    if !(4 + HEADER_BYTES..=bytes_max).contains(&size) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("a frame must have 8 to {bytes_max} bytes"),
        ));
    }
    let mut frame = BytesMut::zeroed(size - 4);
    socket.read_exact(&mut frame).await?;
    Ok(frame)
}

/// The frame as it is sent.
pub(crate) fn with_size(frame: &[u8]) -> Vec<u8> {
    [&(frame.len() as u32 + 4).to_be_bytes(), frame].concat()
}

pub(crate) fn error(condition: impl Into<ErrorCondition>, description: impl Into<String>) -> Box<Error> {
    Box::new(Error::new(condition, Some(description.into()), None))
}

impl Screen {
    pub(crate) fn new(message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            links: HashMap::new(),
            drained: None,
        }
    }

    /// The frame to pass on, or the error to close the connection with.
    pub(crate) fn check(&mut self, frame: BytesMut) -> Result<BytesMut, Box<Error>> {
        if frame.len() == HEADER_BYTES {
            return Ok(frame); // A heartbeat.
        }
        let (header, mut payload) = frame.split_at(HEADER_BYTES);
        let performative = first_value(&mut payload).ok_or_else(undecodable)?;
        let mut frame = BytesMut::from(header);
        frame.extend_from_slice(&performative);
        let decoded = FrameDecoder {}
            .decode(&mut frame.clone())
            .ok()
            .flatten()
            .ok_or_else(undecodable)?;
        let channel = decoded.channel;
        match decoded.body {
            FrameBody::Open(open) if matches!(open.idle_time_out, Some(1..IDLE_TIMEOUT_MILLIS_MIN)) => {
                return Err(error(AmqpError::InvalidField, "idle-time-out is too short"));
            }
            FrameBody::Disposition(range) if range.last > Some(range.first.saturating_add(DISPOSED_MAX)) => {
                return Err(error(
                    AmqpError::InvalidField,
                    "a disposition covers too many deliveries",
                ));
            }
            FrameBody::Attach(attach) => self.attach((channel, attach.handle.0), QueueLink::of(attach))?,
            FrameBody::Detach(detach) => drop(self.links.remove(&(channel, detach.handle.0))),
            FrameBody::End(_) => self.links.retain(|id, _| id.0 != channel),
            FrameBody::Flow(flow) => self.flow(channel, &flow)?,
            FrameBody::Transfer { performative, .. } => {
                let cost = FRAME_OVERHEAD_BYTES + frame.len() + payload.len();
                frame.extend_from_slice(&self.transfer(channel, &performative, payload, cost)?);
            }
            _ => {}
        }
        Ok(frame)
    }

    /// The oldest message of a link has left the library's buffer.
    pub(crate) fn release(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.waiting_cost -= link.waiting.pop_front().unwrap_or(0);
        }
    }

    /// The credit of a link, which is followed only if its source is a queue.
    pub(crate) fn credit(&self, id: LinkId) -> Credit {
        let queue = self.links.get(&id).and_then(|link| link.queue.as_ref());
        queue.map(|queue| queue.credit.clone()).unwrap_or_default()
    }

    /// Follows a frame that the library has written, for the links to queues.
    pub(crate) fn written(&mut self, mut frame: BytesMut) {
        let mut queues = self
            .links
            .values_mut()
            .filter_map(|link| link.queue.as_mut())
            .peekable();
        let Some(Ok(Some(frame))) = queues.peek().map(|_| FrameDecoder {}.decode(&mut frame)) else {
            return;
        };
        match frame.body {
            FrameBody::Attach(attach) => {
                let ours = Some((frame.channel, attach.handle.0));
                for queue in queues {
                    if attach.role == Role::Sender && queue.name == attach.name {
                        queue.ours = ours;
                    } else if queue.ours == ours {
                        queue.ours = None;
                    }
                }
            }
            FrameBody::Transfer { performative, .. } if !performative.more => {
                let ours = Some((frame.channel, performative.handle.0));
                if let Some(queue) = queues.find(|queue| queue.ours == ours) {
                    queue.credit.written();
                }
            }
            _ => {}
        }
    }

    fn flow(&mut self, channel: u16, flow: &Flow) -> Result<(), Box<Error>> {
        let Some(handle) = &flow.handle else { return Ok(()) };
        let queue = self.link((channel, handle.0))?.queue.as_ref();
        if let Some(credit) = queue.map(|queue| queue.credit.clone()) {
            credit.flow(flow);
            self.drained = flow.drain.then_some(credit);
        }
        Ok(())
    }

    fn attach(&mut self, id: LinkId, queue: Option<QueueLink>) -> Result<(), Box<Error>> {
        if self.links.len() == LINKS_MAX {
            return Err(error(
                AmqpError::ResourceLimitExceeded,
                format!("more than {LINKS_MAX} links"),
            ));
        }
        match self.links.insert(
            id,
            Link {
                queue,
                ..Link::default()
            },
        ) {
            Some(_) => Err(error(SessionError::HandleInUse, "the handle is in use")),
            None => Ok(()),
        }
    }

    /// The payload to pass on. Only a whole message can be validated, so all of it moves into its last transfer.
    fn transfer(
        &mut self,
        channel: u16,
        transfer: &Transfer,
        payload: &[u8],
        cost: usize,
    ) -> Result<Vec<u8>, Box<Error>> {
        let backlog: usize = self
            .links
            .values()
            .map(|link| link.partial_cost + link.waiting_cost)
            .sum();
        if backlog > BACKLOG_BYTES_MAX {
            return Err(error(AmqpError::ResourceLimitExceeded, "too many unsettled messages"));
        }
        let bytes_max = self.message_bytes_max;
        let link = self.link((channel, transfer.handle.0))?;
        link.partial_cost += cost;
        link.partial.extend_from_slice(payload);
        if link.partial.len() > bytes_max {
            return Err(error(
                LinkError::MessageSizeExceeded,
                format!("a message has more than {bytes_max} bytes (limits.payload_bytes_max)"),
            ));
        }
        if transfer.aborted {
            link.partial = Vec::new();
        }
        // §3.2: a message begins with a section, whose descriptor is a symbol or a number. What follows a described
        // descriptor cannot mend it, so it is not waited for.
        if link.partial.starts_with(&[0, 0]) {
            return Err(undecodable());
        }
        if transfer.more || transfer.aborted {
            return Ok(Vec::new());
        }
        link.waiting_cost += link.partial_cost;
        link.waiting.push_back(mem::take(&mut link.partial_cost));
        values(&mem::take(&mut link.partial)).ok_or_else(undecodable)
    }

    fn link(&mut self, id: LinkId) -> Result<&mut Link, Box<Error>> {
        self.links
            .get_mut(&id)
            .ok_or_else(|| error(SessionError::UnattachedHandle, "no link has this handle"))
    }
}

impl QueueLink {
    fn of(attach: Attach) -> Option<Self> {
        let address = attach.source?.address?;
        (attach.role == Role::Receiver && address.starts_with(queue::PREFIX)).then(|| Self {
            name: attach.name,
            ours: None,
            credit: Credit::default(),
        })
    }
}

fn undecodable() -> Box<Error> {
    error(AmqpError::DecodeError, "a value is malformed or nested too deeply")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A transfer on handle 0 of channel 0.
    fn transfer(more: bool, payload: &[u8]) -> BytesMut {
        let performative = b"\x02\0\0\0\x00\x53\x14\xC0\x08\x06\x43\x40\x40\x40\x40\x56";
        [performative, &[more.into()][..], payload].concat()[..].into()
    }

    fn attached() -> Screen {
        let mut screen = Screen::new(1 << 21);
        screen.attach((0, 0), None).unwrap();
        screen
    }

    #[test]
    fn a_message_is_validated_across_its_transfers() {
        let mut screen = attached();
        assert_eq!(screen.check(transfer(true, b"\xA1\x02h")), Ok(transfer(true, b"")));
        assert_eq!(screen.check(transfer(false, b"i")), Ok(transfer(false, b"\xA1\x02hi")));
        screen.check(transfer(true, b"\xB1\xFF")).unwrap();
        assert_eq!(screen.check(transfer(false, b"\xFF\xFF\xFF")), Err(undecodable()));
    }

    #[test]
    fn a_message_that_begins_with_no_section_is_refused_before_its_end() {
        assert!(attached().check(transfer(true, b"\x00\x53\x75\xB0")).is_ok());
        assert_eq!(attached().check(transfer(true, &[0; 8])), Err(undecodable()));
    }

    #[test]
    fn only_waiting_messages_count_towards_the_backlog() {
        let mut screen = attached();
        let mebibyte = transfer(false, &[b"\xB0\0\x10\0\0".to_vec(), vec![0; 1 << 20]].concat());
        assert_eq!((0..100).filter(|_| screen.check(mebibyte.clone()).is_ok()).count(), 64);
        screen.release((0, 0));
        assert!(screen.check(mebibyte).is_ok());
    }
}
