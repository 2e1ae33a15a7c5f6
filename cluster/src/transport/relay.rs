//! Relays: a connection between two nodes that do not reach each other, carried by a third that reaches both
//! (docs/decisions/0031-cut-links.md).
//!
//! The relay passes bytes. TLS, Hello and every lane run end to end inside them, so the relay reads nothing, and the
//! node that is dialed takes the connection like any other.

use std::sync::Arc;

use bytes::BytesMut;
use heronry_proto::peer::{self, Hello, Piece, frame::Body, piece::What};
use heronry_storage::NodeId;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

use super::{
    dial::{self, NoLane},
    inner::Inner,
    lane::{Kind, Lane},
    limits::BATCH_BYTES,
    metrics,
    net::AnyStream,
    queue::Item,
};

/// Bytes that wait for the other end of a relay's lane. Full: the stream is not read.
const WAITING_BYTES: usize = 256 << 10;

/// A stream to the node `to`, carried by the node `relay`. It ends at once when the relay does not reach `to`.
pub(super) async fn open(inner: &Arc<Inner>, relay: NodeId, to: NodeId) -> Result<AnyStream, NoLane> {
    let gone = || NoLane::Unreachable(format!("node {relay} does not relay"));
    let address = inner.peer(relay).ok_or_else(gone)?.address.borrow().clone();
    let greeting = Hello {
        relay_to: to.0,
        ..inner.hello(Kind::Relay, None, 0)
    };
    let (_, lane) = dial::dial(inner, &address, None, Kind::Relay, Some(relay), greeting).await?;
    let ready = lane.queue.push(Item::Alone(Body::Ready(peer::Ready {})));
    ready.map_err(|_| gone())?;
    let (near, far) = tokio::io::duplex(BATCH_BYTES);
    let transport = Arc::clone(inner);
    inner.spawn(async move { pass(&transport, lane, Box::new(far)).await });
    Ok(Box::new(near))
}

/// Carries a member's connection to the member `to`, at the address that this node knows for it, until either ends it.
pub(super) async fn serve(inner: &Inner, lane: Lane, to: NodeId) {
    let Some(peer) = inner.peer(to) else { return };
    let address = peer.address.borrow().clone();
    let dialing = timeout(inner.limits.handshake_timeout, Arc::clone(&inner.net).dial(address));
    let Some(Ok(Ok(stream))) = inner.stop.run_until_cancelled(dialing).await else {
        return;
    };
    metrics::relaying(1.0);
    pass(inner, lane, stream).await;
    metrics::relaying(-1.0);
}

/// Passes bytes both ways until the lane or the stream ends, or the stream takes nothing for a keep-alive's time.
async fn pass(inner: &Inner, mut lane: Lane, stream: AnyStream) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let (queue, connection) = (Arc::clone(&lane.queue), Arc::clone(&lane.connection));
    let to_lane = async {
        let mut buffer = BytesMut::new();
        loop {
            queue.room(WAITING_BYTES).await;
            buffer.reserve(BATCH_BYTES / 4);
            if !matches!(reader.read_buf(&mut buffer).await, Ok(1..)) {
                return;
            }
            let what = Some(What::Chunk(buffer.split().freeze()));
            if queue.push(Item::Alone(Body::Piece(Piece { what }))).is_err() {
                return;
            }
        }
    };
    let to_stream = async {
        let within = inner.limits.keep_alive_interval + inner.limits.keep_alive_timeout;
        while let Ok(Body::Piece(Piece {
            what: Some(What::Chunk(bytes)),
        })) = lane.next().await
        {
            if !matches!(timeout(within, writer.write_all(&bytes)).await, Ok(Ok(()))) {
                return;
            }
        }
    };
    // The end of one ends all: nothing is resumed after a cancellation.
    tokio::select! {
        () = to_lane => {}
        () = to_stream => {}
        _ = connection.closed() => {}
    }
}
