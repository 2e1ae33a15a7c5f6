//! State of a serverless client: its keys, whether there is an outage, and the streams that are open in one.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
};

use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    Neighbour, Serverless, file,
    keyring::{Keyring, is_at},
    keys::Key,
};
use crate::{
    ConnectError, Event, Options,
    connection::{Begun, Session},
    direct::Direct,
};

/// Streams with one device; both ends may open one at the same time. Full: the oldest ends.
const STREAMS_PER_DEVICE_MAX: usize = 2;

#[derive(Debug)]
pub(crate) struct State {
    pub(super) settings: Serverless,
    pub(super) key: Key,
    /// What peers know this device as: with the resource of its options, or else with the name of its machine.
    pub(super) address: FullJid,
    /// Where the keyring is kept.
    file: Option<PathBuf>,
    keyring: Mutex<Keyring>,
    /// Present during an outage, and cancelled at its end.
    outage: watch::Sender<Option<CancellationToken>>,
    /// Has the server asked again about all peers.
    pub(super) learn_again: watch::Sender<()>,
    /// The oldest first.
    streams: Mutex<Vec<Direct>>,
    /// By their full names.
    neighbours: Mutex<BTreeMap<String, Neighbour>>,
    pub(crate) peer_has_left: Notify,
    /// Where messages of peers go.
    pub(super) events: OnceLock<mpsc::WeakSender<Event>>,
}

impl State {
    pub(crate) fn of(options: &Options) -> Option<Arc<Self>> {
        let (settings, account) = (Serverless::clone(options.serverless.as_ref()?), &options.account);
        let (file, kept) = match settings.file.as_deref().map(file::read) {
            Some(Ok(kept)) => (settings.file.clone(), kept.filter(|kept| kept.account == *account)),
            Some(Err(error)) => {
                warn!(%error, "the file of serverless keys cannot be read, and is not used");
                (None, None)
            }
            None => (None, None),
        };
        let (key, entries) = kept.map_or_else(
            || (Key::generate(account), BTreeMap::new()),
            |kept| (kept.key, kept.entries),
        );
        let resource = options.resource.as_deref().unwrap_or_else(|| key.certificate.machine());
        Some(Arc::new(Self {
            // No server binds a resource that is none.
            address: account.with_resource(resource).ok()?,
            keyring: Mutex::new(Keyring::new(&settings, entries)),
            settings,
            key,
            file,
            outage: watch::Sender::new(None),
            learn_again: watch::Sender::new(()),
            streams: Mutex::default(),
            neighbours: Mutex::default(),
            peer_has_left: Notify::new(),
            events: OnceLock::new(),
        }))
    }

    pub(crate) fn keyring(&self) -> MutexGuard<'_, Keyring> {
        self.keyring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the keyring, and has it in the file before it returns: a right that the service hears is forgotten must
    /// not come back with a restart.
    pub(super) fn change_keyring<T>(&self, change: impl FnOnce(&mut Keyring) -> T) -> T {
        let mut keyring = self.keyring();
        let before = keyring.entries.clone();
        let result = change(&mut keyring);
        if let Some(path) = &self.file
            && (keyring.entries != before || !path.exists())
            && let Err(error) = file::write(path, &self.address.bare(), &self.key, &keyring.entries)
        {
            let is_removed = std::fs::remove_file(path).is_ok();
            warn!(%error, is_removed, "the file of serverless keys cannot be written");
        }
        result
    }

    pub(crate) fn forget_rights(&self) {
        self.change_keyring(Keyring::forget_rights);
        self.learn_again.send_replace(());
    }

    pub(crate) fn attempted(&self, outcome: Result<&Begun, &ConnectError>) {
        match outcome {
            // What the service had to say in the last session is lost with it.
            Ok(Begun::Bound { .. }) => self.forget_rights(),
            // The account is gone or locked, and a restart in an outage does not bring it back.
            Err(error @ ConnectError::NotAuthenticated(_)) if !error.is_transient() => {
                self.change_keyring(|keyring| {
                    keyring.forget_rights();
                    keyring.entries.values_mut().for_each(|entry| entry.devices.clear());
                });
            }
            Ok(Begun::Resumed { .. }) | Err(_) => {}
        }
        self.set_away(outcome.is_err_and(ConnectError::is_transient));
    }

    pub(crate) fn set_away(&self, is_away: bool) {
        let has_changed = self.outage.send_if_modified(|outage| {
            if outage.is_some() == is_away {
                return false;
            }
            if let Some(ended) = std::mem::replace(outage, is_away.then(CancellationToken::new)) {
                ended.cancel();
            }
            true
        });
        if has_changed {
            info!(is_away, "serverless messaging follows the server");
            self.streams().clear();
            self.learn_again.send_replace(());
        }
    }

    /// The present outage, as what is cancelled at its end.
    pub(crate) fn outage(&self) -> Option<CancellationToken> {
        self.outage.borrow().clone()
    }

    /// Cancel safe.
    pub(crate) async fn until_away(&self) -> CancellationToken {
        let mut outages = self.outage.subscribe();
        let outage = outages.wait_for(Option::is_some).await;
        outage.ok().and_then(|outage| outage.clone()).unwrap_or_default()
    }

    pub(super) async fn until_connected(&self) {
        while let Some(outage) = self.outage() {
            outage.cancelled().await;
        }
    }

    pub(crate) fn session_without_server(&self) -> Option<Session> {
        (self.outage().is_some() && self.keyring().devices().next().is_some()).then(|| self.session())
    }

    /// A session that no server has agreed to.
    pub(super) fn session(&self) -> Session {
        Session {
            jid: self.address.clone(),
            management: None,
            roster_versions: false,
            client_state: false,
            stanza_bytes_max: usize::MAX,
            ends: None,
        }
    }

    /// The newest: an older one may be of a device that has restarted since.
    pub(crate) fn stream_to(&self, to: &Jid) -> Option<Direct> {
        let is_it = |stream: &&Direct| is_at(to, stream.address.as_str());
        self.streams().iter().rfind(is_it).cloned()
    }

    pub(super) fn add_stream(&self, stream: Direct) {
        let mut streams = self.streams();
        let of_device = streams.iter().rev().filter(|other| other.address == stream.address);
        of_device
            .skip(STREAMS_PER_DEVICE_MAX - 1)
            .for_each(|old| old.ended.cancel());
        streams.push(stream);
    }

    pub(super) fn end_streams_of(&self, account: &BareJid) {
        let streams = self.streams();
        let of_account = streams
            .iter()
            .filter(|stream| stream.address.bare_str() == account.as_str());
        of_account.for_each(|stream| stream.ended.cancel());
    }

    /// Those that have not ended.
    fn streams(&self) -> MutexGuard<'_, Vec<Direct>> {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        streams.retain(|stream| !stream.ended.is_cancelled());
        streams
    }

    pub(super) fn neighbours(&self) -> MutexGuard<'_, BTreeMap<String, Neighbour>> {
        self.neighbours.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
