//! An XMPP address for a gateway: a connection as an external component (XEP-0114), which reconnects by itself.

use std::{
    collections::{HashMap, VecDeque},
    io,
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{Parsed, Stanza, StanzaError},
    xep::component::{NS, handshake},
    xml::{Element, Frame, Framer, Limits, STREAM, StreamPrefixes, open},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    time::{Instant, timeout},
};

use crate::{Error, ErrorKind, Gateway, payload::check_size, retry::Backoff};

/// Stanzas between the connection and the gateway, in each direction. Full: their producer waits.
const QUEUE_MAX: usize = 64;

/// Senders that are being served, and stanzas that wait behind the current one of each. More: `resource-constraint`.
const SENDERS_MAX: usize = 1024;
const WAITING_PER_SENDER_MAX: usize = 64;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
const KEEP_ALIVE: Duration = Duration::from_secs(60);

/// Where and as what a component connects.
pub struct Options {
    /// Its address, an entry of the broker's `component.secrets`.
    pub domain: BareJid,
    /// The secret of that entry.
    pub secret: String,
    /// Host and port of the broker's `component.listen`.
    pub server: String,
}

/// Sends stanzas from any address at the component's domain.
#[derive(Clone, Debug)]
pub struct Component {
    domain: BareJid,
    outgoing: mpsc::Sender<Vec<u8>>,
    stanza_bytes_max: usize,
}

/// The requests, messages and presence for any address at the component's domain. Results and errors are dropped.
#[derive(Debug)]
pub struct Stanzas {
    component: Component,
    incoming: mpsc::Receiver<Stanza>,
}

struct Reader {
    socket: BufReader<OwnedReadHalf>,
    framer: Framer,
    scope: StreamPrefixes,
}

impl Gateway {
    /// Connects a component in the background. Every gateway process may connect the same one.
    pub fn component(&self, options: Options) -> (Component, Stanzas) {
        let ((outgoing, mut to_send), (received, incoming)) = (mpsc::channel(QUEUE_MAX), mpsc::channel(QUEUE_MAX));
        let component = Component {
            domain: options.domain.clone(),
            outgoing,
            stanza_bytes_max: self.limits().stanza_bytes_max,
        };
        self.spawn(async move {
            let mut backoff = Backoff::up_to(RETRY_DELAY_MAX);
            loop {
                let began = Instant::now();
                let Err(error) = run(&options, &mut to_send, &received).await else {
                    return;
                };
                tracing::warn!(component = %options.domain, %error, "a gateway's component is not connected; retrying");
                backoff.wait(began.elapsed()).await;
            }
        });
        (component.clone(), Stanzas { component, incoming })
    }
}

impl Component {
    /// The component's address.
    pub fn domain(&self) -> &str {
        self.domain.as_str()
    }

    /// Queues a stanza; without `from` it is from the domain. XEP-0114 has no acknowledgements, so it is lost if the
    /// connection breaks.
    ///
    /// # Errors
    /// `TooLarge` for a stanza over which the broker would end the connection.
    pub async fn send(&self, stanza: Stanza) -> Result<(), Error> {
        let mut bytes = Vec::new();
        stanza.write(&mut bytes);
        check_size(bytes.len(), self.stanza_bytes_max)?;
        Element::parse(&bytes, &Limits::after_auth().of_any_size())
            .map_err(|error| Error::new(ErrorKind::TooLarge, format!("it does not fit a stanza: {error}")))?;
        self.outgoing.send(bytes).await.map_err(|_| Error::disconnected())
    }

    /// Refuses a stanza under overload. It cannot wait, so the error is dropped if the queue is full.
    fn shed(&self, stanza: &Stanza) {
        crate::metrics::limited("queue");
        self.bounce(stanza, &StanzaError::resource_constraint()).now_or_never();
    }

    async fn bounce(&self, stanza: &Stanza, error: &StanzaError) {
        if let Some(bounce) = stanza.error(error) {
            // It fails only when the gateway stops.
            let _ = self.send(bounce).await;
        }
    }
}

impl Stanzas {
    /// Calls `answer` for each stanza: in order for one sending account, concurrently for different ones. An error is
    /// sent back.
    pub async fn serve<F: Future<Output = Result<(), StanzaError>>>(self, answer: impl Fn(Stanza) -> F) {
        let Self {
            component,
            mut incoming,
        } = self;
        let start = |sender: Option<BareJid>, stanza: Stanza| {
            let (answered, component) = (Box::pin(answer(stanza.clone())), &component);
            async move {
                if let Err(error) = answered.await {
                    component.bounce(&stanza, &error).await;
                }
                sender
            }
        };
        let (mut running, mut waiting) = (FuturesUnordered::new(), HashMap::<_, VecDeque<_>>::new());
        loop {
            tokio::select! {
                Some(stanza) = incoming.recv() => {
                    let sender = stanza.from.as_ref().map(Jid::to_bare);
                    match waiting.get_mut(&sender) {
                        Some(queue) if queue.len() < WAITING_PER_SENDER_MAX => queue.push_back(stanza),
                        None if running.len() < SENDERS_MAX => {
                            waiting.insert(sender.clone(), VecDeque::new());
                            running.push(start(sender, stanza));
                        }
                        _ => component.shed(&stanza),
                    }
                }
                Some(sender) = running.next() => match waiting.get_mut(&sender).and_then(VecDeque::pop_front) {
                    Some(stanza) => running.push(start(sender, stanza)),
                    None => drop(waiting.remove(&sender)),
                },
                else => return,
            }
        }
    }
}

/// Serves one connection; `Ok` when the gateway has dropped its end.
async fn run(
    options: &Options,
    to_send: &mut mpsc::Receiver<Vec<u8>>,
    received: &mpsc::Sender<Stanza>,
) -> io::Result<()> {
    let (mut reader, mut writer) = timeout(CONNECT_TIMEOUT, connect(options)).await??;
    let writing = async {
        while let Some(bytes) = timeout(KEEP_ALIVE, to_send.recv())
            .await
            .unwrap_or_else(|_| Some(b" ".to_vec()))
        {
            writer.write_all(&bytes).await?;
        }
        Ok(())
    };
    let reading = async {
        loop {
            let parsed = Stanza::parse(reader.frame().await?, &Limits::trusted(), &reader.scope);
            if let Parsed::Stanza(stanza) = parsed.map_err(io::Error::other)?
                && (stanza.kind.is_request() || !stanza.kind.is_iq() && !stanza.kind.is_error())
                && received.send(stanza).await.is_err()
            {
                return Ok(());
            }
        }
    };
    tokio::select! {
        ended = writing => ended,
        ended = reading => ended,
    }
}

/// XEP-0114 §3.
async fn connect(options: &Options) -> io::Result<(Reader, OwnedWriteHalf)> {
    let socket = TcpStream::connect(&options.server).await?;
    socket.set_nodelay(true)?;
    let (socket, mut writer) = socket.into_split();
    let mut reader = Reader {
        socket: BufReader::new(socket),
        framer: Framer::new(),
        scope: StreamPrefixes::default(),
    };
    let ours = format!(
        "<stream:stream xmlns='{NS}' xmlns:stream='{STREAM}' to='{}'>",
        options.domain
    );
    writer.write_all(ours.as_bytes()).await?;
    let theirs = open::parse(&reader.frame().await?, &Limits::trusted()).map_err(io::Error::other)?;
    reader.scope = StreamPrefixes::declared(&theirs, NS);
    let proof = handshake(theirs.id.as_deref().unwrap_or_default(), &options.secret);
    writer
        .write_all(format!("<handshake>{proof}</handshake>").as_bytes())
        .await?;
    let answer =
        Element::parse_in(reader.frame().await?, &Limits::trusted(), &reader.scope).map_err(io::Error::other)?;
    if answer.name() != "handshake" {
        let condition = answer.children().next().map_or("", Element::name);
        return Err(io::Error::other(format!("the broker refuses it: {condition}")));
    }
    Ok((reader, writer))
}

impl Reader {
    async fn frame(&mut self) -> io::Result<Bytes> {
        let limits = Limits {
            stanza_bytes_max: 32 << 20,
            ..Limits::trusted()
        };
        loop {
            let buffered = self.socket.fill_buf().await?;
            let (mut rest, length) = (buffered, buffered.len());
            let frame = self.framer.next(&mut rest, &limits).map_err(io::Error::other)?;
            let used = length - rest.len();
            self.socket.consume(used);
            match frame {
                Some(Frame::Open(bytes) | Frame::Element(bytes)) => return Ok(bytes),
                None if length > 0 => {}
                _ => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
    }
}

impl From<Error> for StanzaError {
    fn from(error: Error) -> Self {
        let condition = match error.kind {
            ErrorKind::BadRequest => Self::bad_request(),
            ErrorKind::Unauthorized => Self::not_authorized(),
            ErrorKind::Forbidden => Self::forbidden(),
            ErrorKind::NotFound => Self::item_not_found(),
            ErrorKind::Conflict => Self::conflict(),
            ErrorKind::TooLarge => Self::policy_violation(),
            ErrorKind::Unsupported => Self::feature_not_implemented(),
            ErrorKind::Busy => Self::resource_constraint(),
            ErrorKind::Unavailable | ErrorKind::Timeout => Self::remote_server_timeout(),
        };
        condition.with_text(error.text)
    }
}
