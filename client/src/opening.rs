//! A stream before its session: one side says something, and reads what the other answers.

use bytes::{Buf as _, BytesMut};
use heronry_xmpp::{
    stream::{InitiatorError, StreamError},
    xml::{CLIENT, Element, Frame, Framer, Limits, StreamPrefixes, open},
};
use tokio::io::AsyncReadExt as _;

use crate::{
    ConnectError,
    connection::{Io, say},
};

/// A stream that has not authenticated. Its user bounds the time.
pub(crate) struct Opening<T> {
    pub(crate) transport: T,
    pub(crate) framer: Framer,
    /// What was read and not yet given to the framer.
    pub(crate) input: BytesMut,
    pub(crate) prefixes: StreamPrefixes,
    limits: Limits,
}

impl<T: Io> Opening<T> {
    pub(crate) fn new(transport: T, limits: Limits) -> Self {
        Self {
            transport,
            framer: Framer::new(),
            input: BytesMut::new(),
            prefixes: StreamPrefixes::client(),
            limits,
        }
    }

    pub(crate) async fn say(&mut self, bytes: &[u8]) -> Result<(), ConnectError> {
        say(&mut self.transport, bytes).await.map_err(ConnectError::Lost)
    }

    /// Sends bytes and reads the next element.
    pub(crate) async fn exchange(&mut self, bytes: &[u8]) -> Result<Element, ConnectError> {
        self.say(bytes).await?;
        loop {
            if let Some(element) = self.next().await? {
                return Ok(element);
            }
        }
    }

    /// Reads an element, or the header of the stream, which is `None`.
    pub(crate) async fn next(&mut self) -> Result<Option<Element>, ConnectError> {
        loop {
            let mut rest = &self.input[..];
            let frame = self.framer.next(&mut rest, &self.limits).map_err(InitiatorError::Xml)?;
            let framed = self.input.len() - rest.len();
            self.input.advance(framed);
            match frame {
                Some(Frame::Open(header)) => {
                    let header = open::parse(&header, &self.limits).map_err(InitiatorError::Xml)?;
                    self.prefixes = StreamPrefixes::declared(&header, CLIENT);
                    return Ok(None);
                }
                Some(Frame::Element(xml)) => {
                    let element = Element::parse_in(xml, &self.limits, &self.prefixes).map_err(InitiatorError::Xml)?;
                    return match StreamError::parse(&element) {
                        Some(error) => Err(InitiatorError::Stream(error).into()),
                        None => Ok(Some(element)),
                    };
                }
                None if self
                    .transport
                    .read_buf(&mut self.input)
                    .await
                    .map_err(ConnectError::Lost)?
                    > 0 => {}
                None | Some(Frame::Close) => return Err(InitiatorError::Closed.into()),
            }
        }
    }
}
