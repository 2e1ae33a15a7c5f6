//! Direct streams, as the rest of the SDK sees them. They come with the feature `serverless`; without it, and for a
//! client that does not use it, the server is never *away* and no peer is ever reached.

#![cfg_attr(not(feature = "serverless"), allow(dead_code, unused_variables))]

use std::time::Duration;

use heronry_xmpp::{
    jid::{FullJid, Jid},
    stanza::Stanza,
    xep::iot::{Selection, provisioning::Query},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    Client, ConnectError, Event, Options, RequestError, SendError,
    connection::{Begun, Session},
};

/// An open stream to a peer.
#[derive(Clone, Debug)]
pub(crate) struct Direct {
    /// Its session, which has a driver like any other.
    pub(crate) client: Client,
    /// The device that the peer's key belongs to.
    pub(crate) address: Jid,
    /// Ends it, and tells of its end.
    pub(crate) ended: CancellationToken,
}

/// The two ends of a direct stream.
#[derive(Debug)]
pub(crate) struct Ends {
    /// The device that the peer's key belongs to.
    pub(crate) peer: Jid,
    /// What we are called on the link.
    pub(crate) own_name: Jid,
    /// What the peer is called there.
    pub(crate) peer_name: Jid,
}

/// What takes over when the server is away, if anything does.
#[derive(Debug, Default)]
pub(crate) struct Standby {
    #[cfg(feature = "serverless")]
    pub(crate) state: Option<std::sync::Arc<crate::serverless::State>>,
}

impl Direct {
    /// Ends the stream when the peer takes nothing for as long as a ping may take: a thing serves others, too.
    pub(crate) async fn send(&self, stanza: Stanza) -> Result<(), SendError> {
        let sent = timeout(self.client.options().ping_timeout, self.client.send_here(stanza));
        sent.await.unwrap_or_else(|_| {
            self.ended.cancel();
            Err(SendError::Disconnected)
        })
    }
}

impl Ends {
    /// The key says who sends, whatever the stanza does.
    pub(crate) fn stamp_incoming(&self, stanza: &mut Stanza, own: &FullJid) {
        (stanza.from, stanza.to) = (Some(self.peer.clone()), Some(own.into()));
    }

    /// XEP-0174 §7.
    pub(crate) fn stamp_outgoing(&self, stanza: &mut Stanza) {
        (stanza.from, stanza.to) = (Some(self.own_name.clone()), Some(self.peer_name.clone()));
    }
}

impl Standby {
    pub(crate) fn of(options: &Options) -> Self {
        Self {
            #[cfg(feature = "serverless")]
            state: crate::serverless::State::of(options),
        }
    }

    /// An outage begins or ends.
    pub(crate) fn set_away(&self, is_away: bool) {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.state {
            state.set_away(is_away);
        }
    }

    /// Takes the outcome of an attempt to connect.
    pub(crate) fn attempted(&self, outcome: Result<&Begun, &ConnectError>) {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.state {
            state.attempted(outcome);
        }
    }

    /// What a client begins with in an outage, if it has peers to talk to.
    pub(crate) fn session_without_server(&self) -> Option<Session> {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.state {
            return state.session_without_server();
        }
        None
    }

    /// Returns when a peer has closed its stream, as it does when it has its server back. Cancel safe.
    pub(crate) async fn peer_has_left(&self) {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.state {
            return state.peer_has_left.notified().await;
        }
        std::future::pending::<()>().await;
    }
}

impl Client {
    /// Starts the tasks that prepare for an outage and serve in one. Messages of peers go to `events`.
    pub(crate) fn begin_standby(&self, events: &mpsc::Sender<Event>) {
        #[cfg(feature = "serverless")]
        if let Some(link) = self.link() {
            link.begin(events);
        }
    }

    /// Whether this is an outage, in which peers are talked to directly.
    pub(crate) fn is_away(&self) -> bool {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.shared().standby.state {
            return state.outage().is_some();
        }
        false
    }

    /// Does what needs the server; `None` as soon as there is an outage.
    pub(crate) async fn unless_away<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let away = async {
            #[cfg(feature = "serverless")]
            if let Some(state) = &self.shared().standby.state {
                return drop(state.until_away().await);
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = away => None,
            done = work => Some(done),
        }
    }

    /// The stream that is open to this device, or to one of this account.
    pub(crate) fn stream_to(&self, to: &Jid) -> Option<Direct> {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.shared().standby.state {
            return state.stream_to(to);
        }
        None
    }

    /// In an outage, a stream to a peer, which is looked for when none is open. `None` when the server is the way: `to`
    /// is no peer, or the outage is over.
    ///
    /// # Errors
    /// `recipient-unavailable` when there is neither after `patience`.
    pub(crate) async fn reach(&self, to: &Jid, patience: Duration) -> Result<Option<Direct>, RequestError> {
        #[cfg(feature = "serverless")]
        if self.is_away()
            && let Some(link) = self.link()
        {
            // Every request would have room for a handshake otherwise.
            return Box::pin(link.reach(to, patience)).await;
        }
        Ok(None)
    }

    /// The part of a peer's request that the service has allowed before the outage.
    ///
    /// # Errors
    /// [`RequestError::Disconnected`] for a caller that has no direct stream.
    pub(crate) fn allowed_in_outage(&self, caller: &Jid, query: &Query) -> Result<Option<Selection>, RequestError> {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.shared().standby.state
            && state.stream_to(caller).is_some()
        {
            return Ok(state.keyring().allowed(query));
        }
        Err(RequestError::Disconnected)
    }

    /// Peers may do nothing in an outage until the service has been asked again.
    pub(crate) fn forget_rights_of_peers(&self) {
        #[cfg(feature = "serverless")]
        if let Some(state) = &self.shared().standby.state {
            state.forget_rights();
        }
    }
}
