//! CoAP client of a bike: requests below `/things`, in a stream (RFC 8323). A request's token is its last segment.

use anyhow::{anyhow, bail, ensure};
use bytes::{Buf as _, BytesMut};
use coap_lite::{CoapOption, MessageClass, Packet, RequestType};
use heronry_client::connection::Transport;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const CSM: MessageClass = MessageClass::Reserved(0xe1);
const PING: MessageClass = MessageClass::Reserved(0xe2);
const PONG: MessageClass = MessageClass::Reserved(0xe3);

/// §3.2: the nibble that announces a length field, its bytes, and the length that its zero stands for.
const LENGTHS: [(u8, usize, u64); 3] = [(15, 4, 65805), (14, 2, 269), (13, 1, 13)];

pub(super) struct Client {
    transport: Transport,
    /// The query of the first request, which holds for the connection.
    credentials: Vec<String>,
    input: BytesMut,
    output: Vec<u8>,
}

impl Client {
    pub(super) fn new(transport: Transport, user: &str, password: &str) -> Self {
        let mut client = Self {
            transport,
            credentials: vec![format!("user={user}"), format!("password={password}")],
            input: BytesMut::new(),
            output: Vec::new(),
        };
        client.queue(CSM, Packet::new());
        client
    }

    pub(super) fn post(&mut self, name: &str, payload: Vec<u8>) {
        let mut request = self.request(name);
        request.payload = payload;
        self.queue(MessageClass::Request(RequestType::Post), request);
    }

    pub(super) fn observe(&mut self, name: &str) {
        let mut request = self.request(name);
        request.add_option(CoapOption::Observe, Vec::new());
        self.queue(MessageClass::Request(RequestType::Get), request);
    }

    /// Writes what is queued.
    pub(super) async fn flush(&mut self) -> std::io::Result<()> {
        self.transport.write_all(&std::mem::take(&mut self.output)).await?;
        self.transport.flush().await
    }

    /// The name of a request with the payload of its response or notification; `None` for a signal. Cancel safe.
    pub(super) async fn read(&mut self) -> anyhow::Result<Option<(String, Vec<u8>)>> {
        let message = loop {
            match self.take() {
                Some(datagram) => break Packet::from_bytes(&datagram).map_err(|error| anyhow!("{error}"))?,
                None => ensure!(
                    self.transport.read_buf(&mut self.input).await? > 0,
                    "the connection has ended"
                ),
            }
        };
        let name = String::from_utf8_lossy(message.get_token()).into_owned();
        match u8::from(message.header.code) >> 5 {
            2 => return Ok(Some((name, message.payload))),
            7 if message.header.code == PING => self.queue(PONG, message),
            7 => {}
            _ => bail!("{name}: {}", String::from_utf8_lossy(&message.payload)),
        }
        Ok(None)
    }

    fn request(&mut self, name: &str) -> Packet {
        let mut request = Packet::new();
        request.set_token(name.into());
        for segment in ["things", name] {
            request.add_option(CoapOption::UriPath, segment.into());
        }
        for pair in self.credentials.drain(..) {
            request.add_option(CoapOption::UriQuery, pair.into());
        }
        request
    }

    fn queue(&mut self, code: MessageClass, mut message: Packet) {
        message.header.code = code;
        let datagram = message.to_bytes_unlimited().expect("only a size limit makes it fail");
        let (token_length, rest) = (datagram[0] & 15, &datagram[4..]);
        let length = rest.len() as u64 - u64::from(token_length);
        let extended = LENGTHS.into_iter().find(|(.., base)| length >= *base);
        let (nibble, width, base) = extended.unwrap_or((length as u8, 0, length));
        let field = &(length - base).to_be_bytes()[8 - width..];
        let frame = [&[nibble << 4 | token_length], field, &[datagram[1]], rest];
        self.output.extend(frame.concat());
    }

    /// The next message if it is complete, as a datagram has it.
    fn take(&mut self) -> Option<Vec<u8>> {
        let (nibble, token_length) = self.input.first().map(|first| (first >> 4, first & 15))?;
        let extended = LENGTHS.into_iter().find(|(announced, ..)| *announced == nibble);
        let (_, width, base) = extended.unwrap_or_else(|| (nibble, 0, nibble.into()));
        let rest = base + self.input.get(1..1 + width)?.get_uint(width);
        let length = 2 + width + usize::from(token_length) + rest as usize;
        let frame = (length <= self.input.len()).then(|| self.input.split_to(length))?;
        Some([&[0x40 | token_length, frame[1 + width], 0, 0], &frame[2 + width..]].concat())
    }
}
