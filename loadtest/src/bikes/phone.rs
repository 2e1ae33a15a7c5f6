//! Phone of a rider: the gateway of a bike. It passes on a TLS connection that it cannot read.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// Relays until it is dropped.
pub(super) struct Phone {
    /// Where the bike connects.
    pub(super) address: SocketAddr,
    coverage: watch::Sender<bool>,
}

impl Phone {
    pub(super) async fn start(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (coverage, mut covered) = watch::channel(true);
        tokio::spawn(async move {
            while covered.wait_for(|covered| *covered).await.is_ok() {
                // Cancelling the relay is what breaks the connection.
                tokio::select! {
                    biased;
                    _ = covered.wait_for(|covered| !covered) => {}
                    _ = relay(&listener, server) => {}
                }
            }
        });
        Ok(Self { address, coverage })
    }

    /// Without coverage the connection breaks, and a new one gets no answer.
    pub(super) fn set_coverage(&self, covered: bool) {
        self.coverage.send_replace(covered);
    }
}

async fn relay(listener: &TcpListener, server: SocketAddr) -> io::Result<()> {
    let (mut bike, _) = listener.accept().await?;
    let mut broker = TcpStream::connect(server).await?;
    bike.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    copy_bidirectional(&mut bike, &mut broker).await.map(drop)
}
