//! The frame of all gateways: logins, sessions, topics, durable state, listeners and callbacks.
//!
//! A gateway translates one protocol. It logs each device in with the device's own [`Credentials`] and acts through
//! that [`Session`], so the broker's rights and limits apply. What must outlive the process is in the broker: a
//! [`Store`] for records, [`Jobs`] for work. `gateways/README.md` shows how to write one.

mod callback;
mod certificate;
mod claims;
pub mod clock;
pub mod component;
mod config;
mod credentials;
mod error;
mod feed;
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
pub mod handshake_failure;
mod history;
mod inbox;
mod jobs;
mod link;
mod listener;
mod losses;
mod matches;
mod messages;
pub mod metrics;
mod mqtt;
mod payload;
mod peers;
mod pool;
mod psk;
mod queue;
mod refusals;
pub mod registration;
mod relay;
mod retry;
mod rights;
mod secret;
pub mod server;
mod session;
mod store;
mod subscription;
mod targets;
pub mod things;
pub mod tls;
mod tokens;
mod topic;
pub mod units;
mod wildcards;
pub mod xml;

pub use heronry_client::{
    pubsub::Position,
    streams::{Outcome, Read, Start},
};
pub use heronry_xmpp::secret::SecretText;

pub use self::{
    callback::{HttpClient, Outgoing, Reply},
    certificate::{Doubt, DoubtSource, Watched, relayed_chain},
    config::{Callbacks, Config, Lapse, LapseSource, Limits, ListenerTls, TlsSource},
    credentials::{Credentials, Grant},
    error::{Error, ErrorKind, StartError},
    feed::Feed,
    gateway::Gateway,
    history::History,
    inbox::{Delivery, Inbox},
    jobs::{Job, Jobs},
    link::Tap,
    losses::Loss,
    matches::{Match, Matches},
    messages::{Connection, Connections, Message},
    metrics::Protocol,
    payload::{Payload, Value},
    psk::Psk,
    queue::{Member, Queue, StreamPage, StreamRecord},
    refusals::RefusedLogin,
    relay::RelayedLogin,
    retry::Backoff,
    rights::{DeviceAction, DeviceField},
    secret::{Origin, Secret, random_id},
    server::Peer,
    session::Session,
    store::{Record, Store},
    subscription::Subscription,
    targets::{NOT_PUBLIC, Network, behind_nat64},
    tokens::{NewToken, TokenInfo},
    topic::Topic,
    wildcards::{Wildcards, is_wildcard},
};

/// Locks state that stays consistent when a holder panics.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
