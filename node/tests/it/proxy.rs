//! A wire that can be cut, or held.

use std::net::SocketAddr;

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::{mpsc, oneshot, watch},
};

/// Everything goes through to another address, until it is cut.
pub(crate) struct Proxy {
    address: SocketAddr,
    cuts: watch::Sender<u32>,
    held: mpsc::Receiver<oneshot::Sender<()>>,
}

impl Proxy {
    pub(crate) async fn start(to: SocketAddr) -> Self {
        Self::holding(to, "").await
    }

    /// A client's first write with this text, unless it is empty, waits for [`Self::held`].
    pub(crate) async fn holding(to: SocketAddr, text: &'static str) -> Self {
        let (hold, held) = mpsc::channel(1);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let cuts = watch::Sender::new(0);
        let cut = cuts.subscribe();
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let (mut cut, hold) = (cut.clone(), hold.clone());
                cut.mark_unchanged();
                tokio::spawn(async move {
                    let Ok(mut far) = TcpStream::connect(to).await else {
                        return;
                    };
                    let relay = async {
                        if !text.is_empty() {
                            let written = relay_until(text, &mut near, &mut far).await?;
                            let (guard, dropped) = oneshot::channel();
                            hold.send(guard).await.ok()?;
                            let _ = dropped.await;
                            far.write_all(&written).await.ok()?;
                        }
                        tokio::io::copy_bidirectional(&mut near, &mut far).await.ok()
                    };
                    tokio::select! {
                        _ = relay => {}
                        _ = cut.changed() => {}
                    }
                });
            }
        });
        Self { address, cuts, held }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until a write is held. It goes on when the result is dropped.
    pub(crate) async fn held(&mut self) -> oneshot::Sender<()> {
        self.held.recv().await.unwrap()
    }

    /// Cuts all connections there are.
    pub(crate) fn cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }
}

/// Gives the write of `near` that has this text; `None` when either side ends before.
async fn relay_until(text: &str, near: &mut TcpStream, far: &mut TcpStream) -> Option<Vec<u8>> {
    let (mut up, mut down) = (vec![0; 4096], vec![0; 4096]);
    loop {
        let (bytes, is_up) = tokio::select! {
            read = near.read(&mut up) => (&up[..read.ok()?], true),
            read = far.read(&mut down) => (&down[..read.ok()?], false),
        };
        match is_up {
            _ if bytes.is_empty() => return None,
            true if String::from_utf8_lossy(bytes).contains(text) => return Some(bytes.to_vec()),
            true => far.write_all(bytes).await.ok()?,
            false => near.write_all(bytes).await.ok()?,
        }
    }
}
