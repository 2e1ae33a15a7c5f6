//! The service account's session. Each gateway process is one resource of it, and knows the others by their presence.

use std::{collections::HashSet, sync::Mutex, time::Duration};

use heronry_client::{
    Client, Event, Events, IncomingRequest, Presence, Request,
    jid::{BareJid, Jid},
    stanza::{Kind, PresenceType, Stanza},
    xml::Element,
};
use heronry_xmpp::xep::gateway_store::NS;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{Error, Gateway, Origin, clock, link::NOT_READING, lock, retry::Backoff};

/// How long another process may take to answer.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval and timeout of pings. A process that is cut off stops its jobs after twice this, before the broker ends its
/// session.
const PING: Duration = Duration::from_secs(15);

const RECONNECT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Peers {
    client: watch::Sender<Option<Client>>,
    others: Mutex<HashSet<Jid>>,
}

impl Gateway {
    /// Whether the service account has a session.
    pub fn is_connected(&self) -> bool {
        self.0.peers.client.borrow().is_some()
    }

    /// The service account's client. Its incoming requests belong to the frame.
    ///
    /// # Errors
    /// `Unavailable` when there is no session within the request timeout.
    pub async fn own_client(&self) -> Result<Client, Error> {
        let mut client = self.0.peers.client.subscribe();
        let connected = timeout(self.limits().request_timeout, client.wait_for(Option::is_some)).await;
        connected
            .ok()
            .and_then(|client| client.ok()?.clone())
            .ok_or_else(Error::disconnected)
    }

    pub(crate) async fn stay_connected(self) {
        let mut backoff = Backoff::up_to(RECONNECT_MAX);
        let mut reported = String::new();
        loop {
            let began = Instant::now();
            let secret = heronry_client::Secret::new(self.secret().password());
            let options = self.options(self.0.service_account.clone(), secret, Origin::Gateway);
            match Client::connect(options.ping(PING, PING)).await {
                Ok((client, events)) => {
                    reported.clear();
                    self.serve_peers(client, events).await;
                }
                Err(error) if error.to_string() == reported => {}
                Err(error) => {
                    tracing::warn!(%error, "the gateways cannot log in to the broker: retrying");
                    reported = error.to_string();
                }
            }
            backoff.wait(began.elapsed()).await;
        }
    }

    /// Closes a token's sessions everywhere. A process that does not answer closes them when it notices that it is cut
    /// off.
    pub(crate) async fn announce_revocation(&self, account: &BareJid, id: &str) -> Result<(), Error> {
        self.close_token(account, id);
        let client = self.own_client().await?;
        let notice = Element::new("revoked", NS)
            .with_attr("account", account.as_str())
            .with_attr("id", id);
        let others = lock(&self.0.peers.others).clone();
        let tell = |peer: Jid| client.request(Request::set(notice.clone()).to(peer).within(PEER_TIMEOUT));
        futures::future::join_all(others.into_iter().map(tell)).await;
        Ok(())
    }

    async fn serve_peers(&self, client: Client, mut events: Events) {
        let mut requests = client.requests();
        if client
            .set_presence(&Presence::available().priority(NOT_READING))
            .await
            .is_err()
        {
            return;
        }
        // Before any record is read, and judged by its deadline.
        clock::ask(&client, &self.0.service_account).await;
        let mut times = std::pin::pin!(clock::keep_asking(&client, &self.0.service_account));
        let _connected = Connected::new(self, &client);
        let mut scans = std::pin::pin!(self.scan_claims());
        loop {
            tokio::select! {
                event = events.next() => match event {
                    Some(Event::Presence(presence)) => self.note_presence(presence),
                    Some(Event::Disconnected(_)) | None => return,
                    Some(_) => {}
                },
                Some(request) = requests.next() => self.spawn(self.clone().answer_peer(request)),
                () = &mut scans => return,
                () = &mut times => return,
            }
        }
    }

    fn note_presence(&self, presence: Stanza) {
        let Some(peer) = presence.from.filter(|from| self.is_peer(from)) else {
            return;
        };
        let mut others = lock(&self.0.peers.others);
        if presence.kind == Kind::Presence(PresenceType::Available) {
            others.insert(peer);
        } else {
            others.remove(&peer);
            self.0.claims.rescan.notify_one();
        }
    }

    /// A request that is dropped is refused.
    async fn answer_peer(self, request: IncomingRequest) {
        if !request.from().is_some_and(|from| self.is_peer(from)) {
            return;
        }
        let notice = request.payload();
        let id = notice.attr("id").unwrap_or_default();
        match (notice.name(), notice.attr("account").map(BareJid::parse)) {
            ("revoked", Some(Ok(account))) => self.close_token(&account, id),
            ("changed", _) => self.claim_changed(id).await,
            _ => return,
        }
        request.reply(None);
    }

    fn is_peer(&self, jid: &Jid) -> bool {
        jid.bare_str() == self.0.service_account.as_str()
    }
}

/// Publishes the session while it lasts.
struct Connected<'a>(&'a Gateway);

impl<'a> Connected<'a> {
    fn new(gateway: &'a Gateway, client: &Client) -> Self {
        gateway.0.peers.client.send_replace(Some(client.clone()));
        Self(gateway)
    }
}

impl Drop for Connected<'_> {
    /// Others take the jobs over now, and revocations no longer arrive.
    fn drop(&mut self) {
        let shared = &self.0.0;
        shared.peers.client.send_replace(None);
        lock(&shared.peers.others).clear();
        shared.claims.stop_all();
        for link in shared.pool.links() {
            lock(&link.tokens).drain().for_each(|(_, revoked)| revoked.cancel());
        }
    }
}
