//! Settings of serverless messaging.

use std::{io, path::PathBuf, time::Duration};

use heronry_xmpp::{jid::BareJid, xep::iot::NodeRef};

use super::{PEERS_MAX, TooManyPeers, file};

/// Nodes of a concentrator, with its own, for which rights are learned. Further ones are not served in an outage.
const NODES_MAX: usize = 256;

/// Whom a client talks to in an outage, and what it keeps for one; for
/// [`Options::serverless`](crate::Options::serverless).
#[derive(Clone, Debug)]
#[must_use]
pub struct Serverless {
    pub(super) peers: Vec<BareJid>,
    pub(super) file: Option<PathBuf>,
    pub(super) valid_for: Duration,
    pub(super) port: u16,
    pub(super) interface: Option<String>,
    /// Those of the thing, if the client is one.
    pub(super) nodes: Vec<NodeRef>,
}

impl Default for Serverless {
    /// No peers and no file; what was learned holds for a day; any free port, and all interfaces.
    fn default() -> Self {
        Self {
            peers: Vec::new(),
            file: None,
            valid_for: Duration::from_secs(24 * 60 * 60),
            port: 0,
            interface: None,
            nodes: Vec::new(),
        }
    }
}

impl Serverless {
    /// Talks to the devices of this account, if they have ours as a peer too.
    /// [`Link::add_peer`](super::Link::add_peer) adds one later.
    ///
    /// # Errors
    /// When there is no room for it.
    pub fn peer(mut self, account: BareJid) -> Result<Self, TooManyPeers> {
        self.peers.retain(|peer| *peer != account);
        self.peers.push(account);
        (self.peers.len() <= PEERS_MAX).then_some(self).ok_or(TooManyPeers)
    }

    /// Keeps the device's key, and what it has learned, in this file, so that it can start in an outage. Without a file
    /// each start has a new key. **Whoever reads the file can pass for the device on the link**; it is made readable by
    /// its owner alone. One client uses it at a time.
    ///
    /// # Errors
    /// When the file has other content or cannot be read, or its folder cannot be written.
    pub fn keep_in(mut self, path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        file::check(&path).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
        self.file = Some(path);
        Ok(self)
    }

    /// How long keys and rights hold after the server has confirmed them: the longest time for which a right that was
    /// taken away during an outage can still be used. They are confirmed again before a quarter of it has passed.
    pub const fn valid_for(mut self, time: Duration) -> Self {
        self.valid_for = time;
        self
    }

    /// Listens at this TCP port in an outage, for the sake of a firewall.
    pub const fn port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    /// Uses multicast DNS on this interface only, such as `eth0`.
    pub fn interface(mut self, name: impl Into<String>) -> Self {
        self.interface = Some(name.into());
        self
    }

    /// The client is a thing with these nodes.
    pub(crate) fn serve(&mut self, nodes: impl Iterator<Item = NodeRef>) {
        self.nodes = nodes.take(NODES_MAX).collect();
    }
}
