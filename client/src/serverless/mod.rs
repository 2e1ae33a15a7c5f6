//! Serverless messaging (XEP-0174): devices on one link talk to each other while their server is away.
//!
//! A client names its *peers*, which are accounts, in [`Options::serverless`](crate::Options::serverless). While it has
//! a server it publishes its certificate and learns theirs; a [`Thing`](crate::things::Thing) also learns what they may
//! read and control. In an *outage* it announces itself by multicast DNS, and [`Client::send`], [`Client::request`] and
//! the calls of an [`Owner`](crate::things::Owner) reach a peer on a direct stream, with TLS in which both ends prove
//! those keys (XEP-0250). The streams end when the server is back.
//!
//! `docs/connect/serverless.md` is the guide.

mod discovery;
mod file;
mod handshake;
mod keyring;
mod keys;
mod learning;
mod outage;
mod settings;
mod state;

use std::{net::SocketAddr, sync::Arc};

use heronry_xmpp::{
    jid::{BareJid, FullJid},
    xep::iot::{Selection, provisioning::Action},
};
use tokio::sync::mpsc;

pub use self::settings::Serverless;
pub(crate) use self::state::State;
use crate::{Client, Event};

/// The node in which an account's devices publish their certificates, and the namespace of the file.
const NS: &str = "urn:heronry:serverless:0";

/// Peers of one client. Full: [`TooManyPeers`].
const PEERS_MAX: usize = 64;

/// The serverless side of a [`Client`]: its peers, and who is on the link. It does not keep the session open.
#[derive(Clone, Debug)]
pub struct Link {
    client: Client,
    state: Arc<State>,
}

/// What the server has said about a peer, as far as that still holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// Its account.
    pub account: BareJid,
    /// Its devices whose keys are known.
    pub devices: Vec<FullJid>,
    /// What it may do with this thing in an outage. A selection without names has all, and one without a node is about
    /// the thing itself.
    pub rights: Vec<(Action, Selection)>,
}

/// Somebody who announces `_presence._tcp` on the link. Anybody there can announce anything.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Neighbour {
    /// The name of the instance, such as `juliet@pronto`.
    pub name: String,
    /// Where it says that it listens; IPv4 first.
    pub addresses: Vec<SocketAddr>,
    /// The fingerprint of the certificate that it says it has.
    pub fingerprint: Option<String>,
}

/// A client has 64 peers at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a client has {PEERS_MAX} peers at most")]
pub struct TooManyPeers;

impl Client {
    /// Its serverless side; `None` without [`Options::serverless`](crate::Options::serverless).
    pub fn link(&self) -> Option<Link> {
        Some(Link {
            state: self.shared().standby.state.clone()?,
            client: self.servant(),
        })
    }
}

impl Link {
    /// Whether the server is away, so that peers are talked to directly.
    pub fn is_outage(&self) -> bool {
        self.client.is_away()
    }

    /// The SHA-256 hash of this device's certificate, in hexadecimal.
    pub fn fingerprint(&self) -> &str {
        &self.state.key.certificate.fingerprint
    }

    /// The peers, in the order of their addresses.
    pub fn peers(&self) -> Vec<Peer> {
        self.state.keyring().peers()
    }

    /// Who else is on the link, peer or not. Nobody is looked for outside of an outage.
    pub fn neighbours(&self) -> Vec<Neighbour> {
        self.state.neighbours().values().cloned().collect()
    }

    /// Adds a peer, such as a thing that was just claimed. It is kept in the [file](Serverless::keep_in). Must be
    /// called inside a tokio runtime.
    ///
    /// # Errors
    /// When there is no room for it.
    pub fn add_peer(&self, account: BareJid) -> Result<(), TooManyPeers> {
        if self.state.change_keyring(|keyring| keyring.add(account.clone()))? {
            self.learn(account);
        }
        Ok(())
    }

    /// Forgets a peer and ends its streams. One that the [settings](Serverless::peer) name is a peer again after a
    /// restart.
    pub fn remove_peer(&self, account: &BareJid) {
        self.state.change_keyring(|keyring| keyring.remove(account));
        self.state.end_streams_of(account);
    }

    pub(crate) fn begin(&self, events: &mpsc::Sender<Event>) {
        self.state.events.get_or_init(|| events.downgrade());
        self.spawn(self.clone().publish());
        self.spawn(self.clone().serve_outages());
        self.peers().into_iter().for_each(|peer| self.learn(peer.account));
    }

    /// Runs a task until the client is closed.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.client.shared().closing.clone().run_until_cancelled_owned(task));
    }
}
