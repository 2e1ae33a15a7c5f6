//! An AMQP connection and its sessions (AMQP 1.0 §2.4, §2.5).

use std::{
    future::pending,
    net::IpAddr,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fe2o3_amqp::{
    acceptor::{ConnectionAcceptor, ListenerConnectionHandle, SessionAcceptor},
    types::definitions::{ConnectionError, Error},
};
use heronry_gateway::{Credentials, Gateway, Session};
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, BufWriter, DuplexStream},
    sync::oneshot,
    task::JoinSet,
    time::timeout,
};

use crate::{
    encoding::clear_field,
    link, sasl,
    screen::{HEADER_BYTES, Screen, error, read_frame, with_size},
};

/// For each of the TLS handshake, SASL and `open`.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const IDLE_TIMEOUT_MILLIS: u32 = 120_000;
const SESSIONS_MAX: u16 = 256;

/// Frames in each of the library's queues. Full: the producer waits.
const QUEUE_FRAMES: usize = 256;

/// Room for the other sections of a message besides its body, and again for the performative of a frame.
const OVERHEAD_BYTES: usize = 8 << 10;
const PIPE_BYTES: usize = 16 << 10;

/// What the `close` performative begins with.
const CLOSE: &[u8] = b"\x00\x53\x18";

/// The index of `drain` among the fields of `flow` (§2.7.4).
const DRAIN_FIELD: usize = 8;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// TCP or TLS.
pub(crate) type Socket = Box<dyn Stream>;

/// What the links of a connection share.
pub(crate) struct Connection {
    pub(crate) gateway: Gateway,
    pub(crate) account: Session,
    pub(crate) message_bytes_max: usize,
    screen: Mutex<Screen>,
}

/// Serves a client until either side closes. The library gets a pipe, so the socket never outlives this call.
pub(crate) async fn serve(gateway: Gateway, mut socket: Socket, peer: IpAddr, certificate: Option<Credentials>) {
    let Ok(Some(account)) = timeout(
        OPEN_TIMEOUT,
        sasl::authenticate(&gateway, &mut socket, peer, certificate),
    )
    .await
    else {
        return;
    };
    let message_bytes_max = gateway.limits().payload_bytes_max + OVERHEAD_BYTES;
    let screen = Mutex::new(Screen::new(message_bytes_max));
    let connection = Arc::new(Connection {
        gateway,
        account,
        message_bytes_max,
        screen,
    });
    let (ours, theirs) = io::duplex(PIPE_BYTES);
    let ((from_client, to_client), (from_library, mut to_library)) = (io::split(socket), io::split(ours));
    let mut from_client = BufReader::new(from_client);
    let (report, fault) = oneshot::channel();
    let input = async {
        let _ = report.send(connection.pass_frames(&mut from_client, &mut to_library).await);
        pending::<()>().await;
    };
    let mut protocol = pin!(connection.run(theirs, fault));
    let is_running = {
        let (mut input, mut output) = (pin!(input), pin!(pass_output(&connection, from_library, to_client)));
        tokio::select! {
            () = &mut input => true,
            _ = &mut output => true,
            _ = &mut protocol => {
                let _ = timeout(CLOSE_TIMEOUT, output).await;
                false
            }
        }
    };
    // Between its `close` and the client's, the library polls without waiting. The end of its input stops that.
    drop(to_library);
    let finishing = async {
        if is_running {
            let _ = timeout(OPEN_TIMEOUT, protocol).await;
        }
    };
    // A socket that is closed with unread input is reset, and the client might not get the `close`.
    let mut sink = io::sink();
    let _ = tokio::join!(finishing, timeout(CLOSE_TIMEOUT, io::copy(&mut from_client, &mut sink)));
}

/// Passes the library's frames on, up to its `close`, which is its last (§2.4.3).
async fn pass_output(
    connection: &Connection,
    library: impl AsyncRead + Unpin,
    client: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let (mut library, mut client) = (BufReader::new(library), BufWriter::new(client));
    client.write_u64(library.read_u64().await?).await?;
    loop {
        if library.buffer().is_empty() {
            client.flush().await?;
        }
        let Ok(frame) = read_frame(&mut library, usize::MAX).await else {
            break;
        };
        client.write_all(&with_size(&frame)).await?;
        if frame[HEADER_BYTES..].starts_with(CLOSE) {
            break;
        }
        connection.screen().written(frame);
    }
    client.shutdown().await
}

impl Connection {
    pub(crate) fn screen(&self) -> MutexGuard<'_, Screen> {
        self.screen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self: &Arc<Self>, pipe: DuplexStream, mut fault: oneshot::Receiver<Option<Box<Error>>>) -> Option<()> {
        let acceptor = ConnectionAcceptor::builder()
            .container_id(self.gateway.domain())
            .max_frame_size(u32::try_from(self.frame_bytes_max()).unwrap_or(u32::MAX))
            .session_max(SESSIONS_MAX)
            .idle_time_out(IDLE_TIMEOUT_MILLIS)
            .add_offered_capabilities("ANONYMOUS-RELAY")
            .buffer_size(QUEUE_FRAMES)
            .build();
        let mut handle = tokio::select! {
            opened = timeout(OPEN_TIMEOUT, acceptor.accept(pipe)) => opened.ok()?.ok()?,
            _ = &mut fault => return None,
        };
        let mut sessions = JoinSet::new();
        let reason = tokio::select! {
            reason = fault => reason.ok().flatten(),
            _ = self.accept_sessions(&mut handle, &mut sessions) => None,
            () = self.account.closed() => Some(error(ConnectionError::ConnectionForced, "the login has ended")),
        };
        if let Some(reason) = reason {
            return timeout(CLOSE_TIMEOUT, handle.close_with_error(*reason))
                .await
                .ok()?
                .ok();
        }
        // Presettled messages that came before the close are still published.
        timeout(OPEN_TIMEOUT, async { while sessions.join_next().await.is_some() {} })
            .await
            .ok()
    }

    async fn accept_sessions(
        self: &Arc<Self>,
        handle: &mut ListenerConnectionHandle,
        sessions: &mut JoinSet<()>,
    ) -> Option<()> {
        let acceptor = SessionAcceptor::builder().buffer_size(QUEUE_FRAMES).build();
        loop {
            let begin = handle.next_incoming_session().await?;
            let channel = begin.channel;
            let session = acceptor.accept_incoming_session(begin, handle).await.ok()?;
            while sessions.try_join_next().is_some() {}
            sessions.spawn(link::accept_links(self.clone(), channel, session));
        }
    }

    /// Ends with the client's fault, or with `None` when either side is gone.
    async fn pass_frames(
        &self,
        mut client: impl AsyncRead + Unpin,
        mut library: impl AsyncWrite + Unpin,
    ) -> Option<Box<Error>> {
        let protocol_header = client.read_u64().await.ok()?;
        library.write_u64(protocol_header).await.ok()?;
        loop {
            let checked = match read_frame(&mut client, self.frame_bytes_max()).await {
                Ok(frame) => self.screen().check(frame),
                Err(fault) if fault.kind() == io::ErrorKind::InvalidData => {
                    Err(error(ConnectionError::FramingError, fault.to_string()))
                }
                Err(_) => return library.shutdown().await.ok().and(None),
            };
            let frame = match checked {
                Ok(frame) => frame,
                Err(fault) => return Some(fault),
            };
            let drained = self.screen().drained.take();
            if let Some(credit) = drained {
                // The next frames wait, so that this one's numbers of the session hold when it is passed again.
                let mut plain = frame.clone();
                if clear_field(&mut plain[HEADER_BYTES..], DRAIN_FIELD).is_some() {
                    library.write_all(&with_size(&plain)).await.ok()?;
                }
                credit.drain().await;
            }
            library.write_all(&with_size(&frame)).await.ok()?;
        }
    }

    fn frame_bytes_max(&self) -> usize {
        self.message_bytes_max + OVERHEAD_BYTES
    }
}
