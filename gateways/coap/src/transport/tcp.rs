//! TCP and TLS listeners, and the signals of RFC 8323 §5.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::BytesMut;
use coap_lite::{CoapOption, MessageClass, Packet};
use heronry_gateway::{Credentials, StartError};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::oneshot,
    time::timeout,
};

use super::{MAX_TRANSMIT_WAIT, framing};
use crate::{
    Server,
    link::Outbound,
    message::{PacketExt, packet},
    peer::{Connection, LOGIN_TIMEOUT, PeerHandle, REQUESTS_MAX},
};

const CSM: MessageClass = MessageClass::Reserved(0xe1);
const PING: MessageClass = MessageClass::Reserved(0xe2);
const PONG: MessageClass = MessageClass::Reserved(0xe3);
const RELEASE: MessageClass = MessageClass::Reserved(0xe4);
const ABORT: MessageClass = MessageClass::Reserved(0xe5);
const MAX_MESSAGE_SIZE: CoapOption = CoapOption::Unknown(2);
/// What a message may have besides its payload.
const OPTIONS_BYTES_MAX: usize = 2048;
/// Pings that the client has not answered. One more ends the connection.
const PINGS_MAX: usize = 1024;
/// The payload of one message, which is read before its sender is known. A larger one comes in blocks (RFC 8323 §6).
const MESSAGE_PAYLOAD_BYTES_MAX: usize = 92 << 10;

pub(super) fn listen(
    server: &Arc<Server>,
    key: &'static str,
    addresses: &[SocketAddr],
    tls: bool,
) -> Result<(), StartError> {
    let shared = server.clone();
    server
        .gateway
        .accept(key, addresses, move |socket, address: SocketAddr| {
            let server = shared.clone();
            async move {
                if let Err(error) = serve(&server, socket, address.ip(), tls).await {
                    tracing::debug!(%error, %address, "a CoAP connection failed");
                }
            }
        })
}

async fn serve(server: &Arc<Server>, socket: TcpStream, ip: IpAddr, tls: bool) -> io::Result<()> {
    if !tls {
        return Stream::new(server, socket, ip, None).run().await;
    }
    let handshake = server.gateway.accept_tls(&[b"coap"], socket);
    let (certificate, socket) = {
        let socket = timeout(LOGIN_TIMEOUT, Box::pin(handshake)).await??;
        (
            server.gateway.certificate(&socket),
            Box::new(server.gateway.watched(socket)),
        )
    };
    Stream::new(server, socket, ip, certificate).run().await
}

struct Stream<S> {
    socket: S,
    buffer: BytesMut,
    bytes_max: usize,
    peer: PeerHandle,
    /// Requests without a response. At the limit the socket is not read.
    unanswered: usize,
    /// Whether the client's capabilities have arrived.
    greeted: bool,
    /// Whether the client has finished. What it has requested is still done (§5.5).
    released: bool,
    /// Pings without a Pong, oldest first.
    pings: VecDeque<oneshot::Sender<()>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream<S> {
    fn new(server: &Arc<Server>, socket: S, ip: IpAddr, certificate: Option<Credentials>) -> Self {
        Self {
            socket,
            buffer: BytesMut::new(),
            bytes_max: server
                .gateway
                .limits()
                .payload_bytes_max
                .min(MESSAGE_PAYLOAD_BYTES_MAX)
                .saturating_add(OPTIONS_BYTES_MAX),
            peer: PeerHandle::spawn(server, ip, Connection::Stream(certificate)),
            unanswered: 0,
            greeted: false,
            released: false,
            pings: VecDeque::new(),
        }
    }

    async fn run(mut self) -> io::Result<()> {
        let size = self.bytes_max.try_into().unwrap_or(u32::MAX);
        self.write(packet(CSM).with_uint(MAX_MESSAGE_SIZE, size)).await?;
        loop {
            while self.is_reading() {
                match framing::decode(&mut self.buffer, self.bytes_max) {
                    Ok(Some(message)) => self.receive(message).await?,
                    Ok(None) => break,
                    Err(reason) => return self.abort(reason).await,
                }
            }
            if self.released && self.unanswered == 0 {
                return Ok(());
            }
            let reading = self.is_reading();
            tokio::select! {
                read = self.socket.read_buf(&mut self.buffer), if reading => self.released = !matches!(read, Ok(1..)),
                outbound = self.peer.outbound() => match outbound {
                    Some(outbound) => self.send(outbound).await?,
                    None => return self.write(packet(RELEASE)).await,
                },
            }
        }
    }

    fn is_reading(&self) -> bool {
        !self.released && self.unanswered < REQUESTS_MAX
    }

    async fn receive(&mut self, message: Packet) -> io::Result<()> {
        if message.class() == 7 && message.options().any(|(number, _)| number % 2 == 1) {
            return self.abort("a signal has an unknown critical option").await;
        }
        match message.header.code {
            MessageClass::Empty => {}
            CSM => self.greeted = true,
            _ if !self.greeted => return self.abort("the first message must be a CSM").await,
            PING => self.write(packet(PONG).with_token(message.get_token())).await?,
            PONG => {
                if let Some(ping) = self.pings.pop_front() {
                    let _ = ping.send(());
                }
            }
            RELEASE | ABORT => self.released = true,
            _ => {
                self.unanswered += usize::from(message.class() == 0);
                self.peer.deliver(message);
            }
        }
        Ok(())
    }

    async fn send(&mut self, outbound: Outbound) -> io::Result<()> {
        match outbound {
            Outbound::Response(_, response) => {
                self.unanswered -= 1;
                if let Some(response) = response {
                    self.write(response).await?;
                }
            }
            Outbound::Confirmable(message, confirmed) if message.header.code == MessageClass::Empty => {
                if self.pings.len() == PINGS_MAX {
                    return self.abort("pings are not answered").await;
                }
                self.pings.push_back(confirmed);
                self.write(packet(PING)).await?;
            }
            Outbound::Confirmable(message, confirmed) => {
                self.write(message).await?;
                let _ = confirmed.send(());
            }
        }
        Ok(())
    }

    async fn abort(&mut self, reason: &'static str) -> io::Result<()> {
        self.write(packet(ABORT).with_body(reason)).await?;
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }

    async fn write(&mut self, message: Packet) -> io::Result<()> {
        let written = async {
            self.socket.write_all(&framing::encode(&message)).await?;
            self.socket.flush().await
        };
        timeout(MAX_TRANSMIT_WAIT, written).await?
    }
}
