//! One HTTP/1.1 connection, from accept until it is closed or becomes a WebSocket.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use heronry_gateway::Watched;
use heronry_node_config::{Begins, Site};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;

use super::{WebSocket, peer::Peer, routes};
use crate::edge::{Edge, listener, metrics, socket::Socket};

/// Serves a connection of `address`, if it is admitted.
pub(in crate::edge) fn accept(edge: &Arc<Edge>, stream: TcpStream, address: IpAddr, site: Site, tls: bool) {
    let (Some(http), Ok(source)) = (edge.http.get(), stream.peer_addr()) else {
        return;
    };
    let mut peer = match Peer::admit(edge, http, address, source.ip(), tls) {
        Ok(peer) => peer,
        Err(refusal) => return edge.not_admitted(address, "", refusal),
    };
    tokio::spawn(async move {
        let socket = if tls {
            let config = {
                let tls = peer.edge.tls.current();
                tls.with_mode(&tls.https, tls.identities.mode_at(|| stream.local_addr().ok()))
            };
            let begins = Begins::Http { site, tls };
            let Some(accepted) = Box::pin(listener::handshake(&peer.edge, config, stream, address, begins)).await
            else {
                return;
            };
            peer.has_certificate = !accepted.stream.client_chain().is_empty();
            Socket::Tls(accepted.stream)
        } else {
            Socket::Plain(stream.into())
        };
        if let Err(error) = serve(&peer, site, socket).await {
            tracing::debug!(%error, "an HTTP connection failed");
        }
    });
}

async fn serve(peer: &Peer, site: Site, socket: Socket) -> hyper::Result<()> {
    let (edge, config) = (&peer.edge, &peer.http.config);
    // A BOSH session has no socket whose certificate its stream could watch.
    let lapse = edge.tls.lapse(socket.local(), socket.client_chain());
    let watched = Watched::new(Transport(socket), lapse, Some(edge.tls.revoked.doubts()));
    let has_request = AtomicBool::new(false);
    let service = service_fn(|request| {
        has_request.store(true, Ordering::Relaxed);
        Box::pin(async move { Ok::<_, Infallible>(routes::serve(peer, site, request).await) })
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(config.idle_timeout)
        .max_header_size(config.head_bytes_max)
        .max_buf_size(config.head_bytes_max)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(watched), service);
    let is_silent = async {
        tokio::time::sleep(edge.config.limits.patience.header).await;
        !has_request.load(Ordering::Relaxed)
    };
    let parts = tokio::select! {
        parts = connection.without_shutdown() => parts?,
        true = is_silent => {
            metrics::timed_out("header");
            return Ok(());
        }
    };
    let transport = parts.io.into_inner().into_inner();
    let upgraded = peer.permits().upgraded.take();
    match upgraded {
        // RFC 6455 §4.1: a client waits for the response before it sends frames.
        Some(_) if site == Site::Mqtt && !parts.read_buf.is_empty() => {}
        Some(stream) => {
            let websocket = WebSocket::new(transport.0, stream.client.address, site);
            stream.start(edge, Socket::WebSocket(Box::new(websocket)), &parts.read_buf);
        }
        None => drop(tokio::time::timeout(edge.limits.close_timeout, linger(transport)).await),
    }
    Ok(())
}

/// Closes in stages (RFC 9112 §9.6): a client that is still sending a refused body would get a reset in place of the
/// response.
async fn linger(mut transport: Transport) -> io::Result<u64> {
    transport.shutdown().await?;
    tokio::io::copy(&mut transport, &mut tokio::io::sink()).await
}

/// A plain or TLS socket, as hyper uses it.
struct Transport(Socket);

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.0.poll_read(context, buffer.initialize_unfilled());
        read.map_ok(|length| buffer.advance(length))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_shutdown(context)
    }
}
