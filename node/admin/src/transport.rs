//! Connections of the admin port: TLS where a client begins it, then HTTP/1.1 or HTTP/2.
//!
//! With `admin.tls` the first byte tells whether a client speaks TLS. One that does not is given only health and
//! metrics, which need no secret, so probes and scrapers work as they do without TLS.

use std::{error::Error, net::IpAddr, sync::Arc, time::Duration};

use axum::Router;
use heronry_node_tls::Tls;
use hyper::{
    Request,
    body::Incoming,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{conn::auto, graceful::Watcher},
    service::TowerToHyperService,
};
use rustls::ServerConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

/// How long a client may take for its handshake, to send the head of a request, or to answer a ping of HTTP/2.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a handshake (RFC 8446 §5.1).
const HANDSHAKE: u8 = 22;

type Ended = Result<(), Box<dyn Error + Send + Sync>>;

/// The other end of a request's connection; an extension of every request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) address: IpAddr,
    pub(super) has_tls: bool,
}

/// Answers the requests of a connection until it ends.
pub(super) async fn serve(socket: TcpStream, router: Router, tls: Option<Arc<Tls>>, open: Watcher) -> Ended {
    let address = socket.peer_addr()?.ip();
    let peer = |has_tls| Peer { address, has_tls };
    // The records of an answer are written one by one, and must not wait for acknowledgements.
    socket.set_nodelay(true)?;
    let mut first = [0];
    if tls.is_some() {
        timeout(CLIENT_TIMEOUT, socket.peek(&mut first)).await??;
    }
    let Some(tls) = tls.filter(|_| first == [HANDSHAKE]) else {
        return answer(socket, router, peer(false), open).await;
    };
    let mut settings = ServerConfig::clone(&tls.current().https);
    settings.alpn_protocols.insert(0, b"h2".to_vec());
    let stream = timeout(CLIENT_TIMEOUT, TlsAcceptor::from(Arc::new(settings)).accept(socket)).await??;
    answer(stream, router, peer(true), open).await
}

async fn answer<S>(stream: S, router: Router, peer: Peer, open: Watcher) -> Ended
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(CLIENT_TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(CLIENT_TIMEOUT)
        .keep_alive_timeout(CLIENT_TIMEOUT)
        .max_concurrent_streams(32);
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer);
        routes.call(request)
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service).into_owned();
    open.watch(connection).await
}
