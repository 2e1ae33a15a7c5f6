//! Revoked certificates for gateways in a process of their own, which get the list from an edge.
//!
//! The gateway connects to `gateway.accept` with a preamble of its own: a sealed text, which is new each time. The edge then
//! writes the whole list at each change, and again after [`REPEAT`]. Each list is sealed for that preamble and its place in the
//! connection, so none can be replayed.

use std::{collections::BTreeSet, io, time::Duration};

use heronry_gateway::{Backoff, Origin, Secret};
use heronry_node_tls::{CertificateId, RevokedIds};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, timeout},
};

const PURPOSE: &str = "revoked certificates";

/// What the preamble holds. Sealed, it has [`Origin::BYTES`].
const GREETING: &[u8] = b"revoked?";

/// The longest silence of an edge. A gateway turns to the next one after twice that.
const REPEAT: Duration = Duration::from_secs(5);

/// The longest sealed list, which is several times what a cluster keeps.
const LIST_BYTES_MAX: u32 = 1 << 20;

/// Keeps `revoked` as the first of these edges that answers has it, for ever. While none does, the last list holds.
pub async fn follow(edges: Vec<String>, secret: Secret, revoked: RevokedIds) {
    let (mut backoff, mut is_known, mut hang_ups) = (Backoff::up_to(REPEAT), false, BTreeSet::new());
    for edge in edges.iter().cycle() {
        let began = Instant::now();
        if let Ok(Ok(stream)) = timeout(REPEAT, TcpStream::connect(edge)).await {
            let ended = read(stream, &secret, |ids| {
                is_known = true;
                revoked.replace(ids.iter().copied().collect());
            });
            let Err(error) = ended.await;
            tracing::debug!(edge, %error, "an edge has stopped telling of revoked certificates");
            hang_ups.extend((error.kind() == io::ErrorKind::UnexpectedEof).then_some(edge));
            if !is_known && edges.iter().all(|edge| hang_ups.contains(edge)) {
                // Edges of an older version hang up, and their cluster has no such list. A single one may just be full.
                revoked.replace(Default::default());
            }
        }
        backoff.wait(began.elapsed()).await;
    }
}

/// Writes the list until the gateway is gone, if that is what its preamble asks for. Returns whether it is.
pub(crate) async fn serve(
    stream: &mut (impl AsyncWrite + Unpin),
    preamble: &[u8; Origin::BYTES],
    secret: &Secret,
    revoked: &RevokedIds,
) -> bool {
    let preamble = String::from_utf8_lossy(preamble);
    if secret.unseal(PURPOSE, &preamble).is_none() {
        return false;
    }
    let mut changes = revoked.follow().await;
    for number in 0.. {
        let ids = changes.borrow_and_update().iter().flatten().copied().collect();
        let sealed = secret.seal(&purpose_of(&preamble, number), ids);
        let list = [&(sealed.len() as u32).to_be_bytes(), sealed.as_bytes()].concat();
        if !matches!(timeout(REPEAT, stream.write_all(&list)).await, Ok(Ok(()))) {
            break;
        }
        let _ = timeout(REPEAT, changes.changed()).await;
    }
    true
}

/// Passes on each list that an edge writes.
async fn read(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    secret: &Secret,
    mut take: impl FnMut(&[CertificateId]),
) -> io::Result<std::convert::Infallible> {
    let (preamble, mut number) = (secret.seal(PURPOSE, GREETING.to_vec()), 0);
    stream.write_all(preamble.as_bytes()).await?;
    loop {
        let length = timeout(2 * REPEAT, stream.read_u32()).await??;
        let (mut sealed, mut rest) = (String::new(), (&mut stream).take(length.min(LIST_BYTES_MAX).into()));
        timeout(REPEAT, rest.read_to_string(&mut sealed)).await??;
        let ids = secret.unseal(&purpose_of(&preamble, number), &sealed);
        take(ids.ok_or(io::ErrorKind::InvalidData)?.as_chunks().0);
        number += 1;
    }
}

fn purpose_of(preamble: &str, number: u64) -> String {
    format!("{PURPOSE} {preamble} {number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_list_is_told_once_it_is_known_and_only_to_a_gateway_with_the_secret() {
        for (secret, expected) in [("ours", &[1, 0, 0][..]), ("theirs", &[])] {
            let ((gateway, mut edge), revoked) = (tokio::io::duplex(1024), RevokedIds::default());
            revoked.await_list();
            let own = revoked.clone();
            let serving = async move {
                let mut preamble = [0; Origin::BYTES];
                edge.read_exact(&mut preamble).await.unwrap();
                let _ = timeout(REPEAT * 3 / 2, serve(&mut edge, &preamble, &Secret::new(b"ours"), &own)).await;
            };
            let changing = async {
                for ids in [vec![[7; 16]], vec![]] {
                    tokio::time::sleep(REPEAT / 10).await;
                    revoked.replace(ids.into_iter().collect());
                }
            };
            let (mut lengths, secret) = (Vec::new(), Secret::new(secret.as_bytes()));
            let _ = tokio::join!(serving, changing, read(gateway, &secret, |ids| lengths.push(ids.len())));
            assert_eq!(lengths, expected);
        }
    }
}
