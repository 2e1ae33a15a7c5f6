//! Outage: the device listens and is announced, looks for the peers that it is asked to reach, and runs their streams.

use std::{
    collections::VecDeque,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use heronry_xmpp::{backoff::Backoff, jid::Jid, stanza::StanzaError, stream::InitiatorError};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::{debug, warn};

use super::{
    Link, discovery,
    keyring::{Device, is_at},
};
use crate::{
    Client, ConnectError, Disconnect, Event, Events, IncomingRequests, Options, Receipts, Reconnect, RequestError,
    connection::{Connection, Session},
    direct::{Direct, Ends, Standby},
    login::Identity,
};

/// Connections that have not proven a key. Full: the oldest is closed, so silent ones keep no peer out.
const HANDSHAKES_MAX: usize = 32;

/// Waits between looks for a peer.
const SEARCH_AGAIN: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Waits between attempts to listen and to be announced.
const OPEN_AGAIN: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

impl Link {
    pub(super) async fn serve_outages(self) {
        loop {
            let outage = self.state.until_away().await;
            let mut retry = OPEN_AGAIN;
            while let Some(served) = outage.run_until_cancelled(self.serve(&outage)).await {
                if let Err(error) = served {
                    warn!(%error, "peers cannot find this device");
                }
                self.state.neighbours().clear();
                outage.run_until_cancelled(sleep(retry.next_delay())).await;
            }
            self.state.neighbours().clear();
        }
    }

    /// As [`Client::reach`].
    pub(crate) async fn reach(&self, to: &Jid, patience: Duration) -> Result<Option<Direct>, RequestError> {
        if let Some(stream) = self.state.stream_to(to) {
            return Ok(Some(stream));
        }
        let handles = self.state.keyring().handles(to.bare_str());
        let (Some(outage), Some(handles), false) = (self.state.outage(), handles, self.devices_at(to).is_empty())
        else {
            return Ok(None);
        };
        let mut why = "it is not found on the link".to_owned();
        let search = async {
            let (_turn, mut waits) = (handles.search.lock().await, SEARCH_AGAIN);
            loop {
                match self.search(to, &outage, &mut why).await {
                    Some(stream) => return stream,
                    None => sleep(waits.next_delay()).await,
                }
            }
        };
        let found = timeout(patience, outage.run_until_cancelled(search)).await;
        found.map_err(|_| {
            let error = StanzaError::recipient_unavailable().with_text(format!("the server is away, and {why}"));
            RequestError::Refused(Box::new(error))
        })
    }

    fn devices_at(&self, to: &Jid) -> Vec<Device> {
        let keyring = self.state.keyring();
        let devices = keyring.devices().filter(|device| is_at(to, device.address.as_str()));
        devices.cloned().collect()
    }

    /// Tries each address at which the key of such a device is announced: anybody may announce it.
    async fn search(&self, to: &Jid, outage: &CancellationToken, why: &mut String) -> Option<Direct> {
        if let Some(stream) = self.state.stream_to(to) {
            return Some(stream);
        }
        for device in self.devices_at(to) {
            for address in self.addresses_of(&device) {
                match self.dial(address, &device).await {
                    Ok(connection) => return self.run_stream(connection, &device, outage),
                    Err(ConnectError::Negotiation(InitiatorError::TlsRefused)) => {
                        *why = format!("{address} does not know our key");
                    }
                    Err(ConnectError::Untrusted(_)) => *why = format!("{address} has another key"),
                    Err(error) => debug!(%address, %error, "no stream to a peer"),
                }
            }
        }
        None
    }

    fn addresses_of(&self, device: &Device) -> Vec<SocketAddr> {
        let neighbours = self.neighbours().into_iter();
        let with_its_key = neighbours.filter(|it| it.fingerprint.as_ref() == Some(&device.certificate.fingerprint));
        with_its_key.flat_map(|neighbour| neighbour.addresses).collect()
    }

    /// Listens and is announced until one of the two fails.
    async fn serve(&self, outage: &CancellationToken) -> io::Result<()> {
        let port = self.state.settings.port;
        let both_families_or_one = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
        let listener = TcpListener::bind(&both_families_or_one.map(|ip| SocketAddr::new(ip, port))[..]).await?;
        let port = listener.local_addr()?.port();
        tokio::select! {
            ended = discovery::run(&self.state, port) => ended.map_err(io::Error::other),
            ended = self.listen(listener, outage) => ended,
        }
    }

    async fn listen(&self, listener: TcpListener, outage: &CancellationToken) -> io::Result<()> {
        let mut handshakes = VecDeque::<AbortOnDropHandle<()>>::new();
        loop {
            let (socket, from) = match listener.accept().await {
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                accepted => accepted?,
            };
            handshakes.retain(|handshake| !handshake.is_finished());
            if handshakes.len() >= HANDSHAKES_MAX {
                handshakes.pop_front();
            }
            let handshake = self.clone().admit(socket, from, outage.clone());
            handshakes.push_back(AbortOnDropHandle::new(tokio::spawn(handshake)));
        }
    }

    async fn admit(self, socket: TcpStream, from: SocketAddr, outage: CancellationToken) {
        match self.accept(socket).await {
            Ok((connection, device)) => drop(self.run_stream(connection, &device, &outage)),
            Err(error) => debug!(%from, %error, "a neighbour is refused"),
        }
    }

    /// Gives a stream a driver, until the outage ends or the key does not hold any more. `None` when the device has
    /// been removed during the handshake.
    fn run_stream(&self, connection: Connection, device: &Device, outage: &CancellationToken) -> Option<Direct> {
        let keyring = self.state.keyring();
        keyring.device(&device.certificate.fingerprint)?;
        let ends = Ends {
            peer: device.address.clone().into(),
            own_name: self.state.key.certificate.name(),
            peer_name: device.certificate.name(),
        };
        let session = Session {
            ends: Some(Box::new(ends)),
            ..self.state.session()
        };
        let options = stream_options(self.client.options());
        let identity = Identity::of(&options);
        let (client, events, driver) = Client::with_driver(options, identity, session, Standby::default());
        // Before the driver runs, which would refuse the first request.
        let requests = client.requests();
        tokio::spawn(driver.run(Some(connection)));
        let stream = Direct {
            client: client.servant(),
            address: device.address.clone().into(),
            ended: outage.child_token(),
        };
        self.state.add_stream(stream.clone());
        let (link, ended) = (self.clone(), stream.ended.clone());
        let time_left = keyring.time_left(device.address.bare_str());
        self.spawn(async move {
            // The stream is closed in order when its client is dropped.
            let _open = (client, ended.clone().drop_guard());
            ended
                .run_until_cancelled(timeout(time_left, link.pass_on(events, requests)))
                .await;
        });
        Some(stream)
    }

    /// Gives the application the messages and requests of a stream, as if they had come through the server.
    async fn pass_on(&self, mut events: Events, mut requests: IncomingRequests) {
        loop {
            // Both are cancel safe.
            let event = tokio::select! {
                Some(request) = requests.next() => {
                    self.client.shared().application.pass(request);
                    continue;
                }
                event = events.next() => event,
            };
            match event {
                Some(message @ Event::Message(_)) => {
                    if let Some(application) = self.state.events.get().and_then(|events| events.upgrade()) {
                        // An error means that nobody listens.
                        let _ = application.send(message).await;
                    }
                }
                Some(Event::Disconnected(Disconnect::Closed)) => return self.state.peer_has_left.notify_one(),
                Some(Event::Disconnected(_)) | None => return,
                // Presence is told by the announcement alone (XEP-0174 §5).
                Some(_) => {}
            }
        }
    }
}

/// The options of the session, without all that needs a server.
fn stream_options(options: &Options) -> Options {
    Options {
        reconnect: Reconnect::OnDemand,
        receipts: match options.receipts {
            Receipts::Never => Receipts::Never,
            // A peer knows that we are there.
            Receipts::KnownSenders | Receipts::Everybody => Receipts::Everybody,
        },
        carbons: false,
        token_cache: None,
        roster_cache: None,
        serverless: None,
        ..options.clone()
    }
}
