//! A WebSocket as the socket of a connection task.

use std::io;
use std::net::IpAddr;
use std::task::{Context, Poll, Waker, ready};

use heronry_node_config::Site;
use heronry_xmpp::{
    stream::{framed::Piece, websocket},
    xml::{Frame, Framer, Limits, XmlError},
};
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

use super::decoder::{Decoder, Message, Violation};
use crate::edge::{http::metrics, socket::Socket};

/// What a frame header and a namespace declaration add to a stanza, in bytes, about.
const OVERHEAD_BYTES: usize = 32;

/// Reads raw bytes, which [`Self::next_frame`] decodes, and writes an RFC 6120 stream as messages. It has no buffers
/// while it is idle.
///
/// For MQTT it is a plain byte stream in both directions, because packets need not align with messages (MQTT 5 §6).
pub(in crate::edge) struct WebSocket {
    pub(in crate::edge) transport: Socket,
    pub(in crate::edge) client: IpAddr,
    site: Site,
    decoder: Decoder,
    /// Frames that the transport has not taken. Nothing more is encoded until it has.
    unsent: Vec<u8>,
    /// The payload of the latest ping that is not answered (RFC 6455 §5.5.3).
    ping: Option<Box<[u8]>>,
    close_code: CloseCode,
    close_sent: bool,
    close_received: bool,
}

impl WebSocket {
    /// A connection of `client` whose handshake is done.
    pub(in crate::edge::http) fn new(transport: Socket, client: IpAddr, site: Site) -> Self {
        metrics::streams("websocket").increment(1);
        Self {
            transport,
            client,
            site,
            decoder: Decoder::default(),
            unsent: Vec::new(),
            ping: None,
            close_code: CloseCode::Normal,
            close_sent: false,
            close_received: false,
        }
    }

    /// As [`Framer::next`], of bytes from [`Self::poll_read`]; some of `input` may be left without a frame.
    pub(in crate::edge) fn next_frame(
        &mut self,
        framer: &mut Framer,
        input: &mut &[u8],
        limits: &Limits,
    ) -> Result<Option<Frame>, XmlError> {
        match self.decoder.next(input, limits.stanza_bytes_max) {
            Ok(Some(Message::Data(text))) if std::str::from_utf8(&text).is_err() => {
                // RFC 6455 §8.1
                self.close_code = CloseCode::Invalid;
                return Err(XmlError::UnsupportedEncoding("not UTF-8"));
            }
            Ok(Some(Message::Data(text))) => return websocket::read(&text, framer, limits),
            Ok(Some(Message::Control(control, payload))) => self.control(control, payload, input),
            Ok(None) => {}
            Err(Violation(code, error)) => {
                self.close_code = code;
                return Err(error);
            }
        }
        Ok(None)
    }

    /// Reads raw bytes. A close frame is the end of the socket and not of the stream, so the session can be resumed
    /// (RFC 7395 §3.6).
    pub(in crate::edge) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.close_received {
            return Poll::Ready(Ok(0));
        }
        if self.ping.is_some() || !self.unsent.is_empty() {
            // What has arrived is read also when nothing can be written.
            let _ = self.poll_flush(context);
        }
        let length = ready!(self.transport.poll_read(context, buffer))?;
        if self.site != Site::Mqtt || length == 0 {
            return Poll::Ready(Ok(length));
        }
        let data = self.binary_data(&buffer[..length])?;
        if data.is_empty() {
            // The transport may have more, and 0 would mean its end.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        buffer[..data.len()].copy_from_slice(&data);
        Poll::Ready(Ok(data.len()))
    }

    /// What the binary frames in `input` carry.
    fn binary_data(&mut self, mut input: &[u8]) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        while !input.is_empty() {
            match self.decoder.next_binary(&mut input) {
                Ok(Some(Message::Data(part))) => data.extend(part),
                Ok(Some(Message::Control(control, payload))) => self.control(control, payload, &mut input),
                Ok(None) => {}
                Err(Violation(code, _)) => {
                    self.close_code = code;
                    return Err(io::ErrorKind::InvalidData.into());
                }
            }
        }
        Ok(data)
    }

    /// Notes a control frame. What follows a close frame is discarded.
    fn control(&mut self, control: Control, payload: Vec<u8>, rest: &mut &[u8]) {
        match control {
            Control::Ping => self.ping = Some(payload.into()),
            Control::Close => {
                self.close_received = true;
                *rest = &[];
            }
            _ => {}
        }
    }

    /// Takes all of `stream`, which consists of complete pieces, or nothing.
    pub(in crate::edge) fn poll_write(&mut self, context: &mut Context<'_>, stream: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        self.unsent.reserve(stream.len() + OVERHEAD_BYTES);
        match self.site {
            Site::Mqtt => self.encode(OpCode::Data(Data::Binary), stream)?,
            _ => self.encode_pieces(stream)?,
        }
        let _ = self.poll_send(context)?;
        Poll::Ready(Ok(stream.len()))
    }

    fn encode_pieces(&mut self, stream: &[u8]) -> io::Result<()> {
        let (mut rest, mut text) = (stream, Vec::with_capacity(stream.len() + OVERHEAD_BYTES));
        while let Some(piece) = Piece::take(&mut rest).map_err(io::Error::other)? {
            text.clear();
            websocket::write(&piece, &mut text);
            let opcode = match piece {
                // RFC 7395 §3.8
                Piece::KeepAlive => OpCode::Control(Control::Ping),
                _ => OpCode::Data(Data::Text),
            };
            self.encode(opcode, &text)?;
        }
        Ok(())
    }

    /// Ready when all frames are with the operating system.
    pub(in crate::edge) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        if let Some(payload) = self.ping.take().filter(|_| !self.close_sent) {
            self.encode(OpCode::Control(Control::Pong), &payload)?;
            ready!(self.poll_send(context))?;
        }
        self.transport.poll_flush(context)
    }

    /// Sends the close frame and shuts the transport down.
    pub(in crate::edge) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.close_sent, true) {
            self.encode(
                OpCode::Control(Control::Close),
                &u16::from(self.close_code).to_be_bytes(),
            )?;
        }
        ready!(self.poll_send(context))?;
        self.transport.poll_shutdown(context)
    }

    fn encode(&mut self, opcode: OpCode, payload: &[u8]) -> io::Result<()> {
        let header = FrameHeader {
            opcode,
            ..FrameHeader::default()
        };
        header
            .format(payload.len() as u64, &mut self.unsent)
            .map_err(io::Error::other)?;
        self.unsent.extend_from_slice(payload);
        Ok(())
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(self.transport.poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.unsent.drain(..written)),
            }
        }
        self.unsent = Vec::new();
        Poll::Ready(Ok(()))
    }
}

impl Drop for WebSocket {
    fn drop(&mut self) {
        // The close frame, if it is still due and the transport has room for it.
        let _ = self.poll_shutdown(&mut Context::from_waker(Waker::noop()));
        metrics::streams("websocket").decrement(1);
    }
}
