//! The services of a shard: the kinds of entities beside accounts.
//!
//! A service is a folder here that implements [`Service`], a `mod` line and a line in the list below. It may use the
//! services that it names in that list; `broker/tests/it/walls.rs` refuses a cycle.

mod dispatch;

pub mod archive;
pub mod mqtt;
pub mod muc;
pub mod pubsub;
pub mod streams;
pub mod things;
pub mod trust;
pub mod upload;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::actors::{Answer, Entity};
use crate::engine::hooks::{ClientIndex, Clients, Nodes, Streams};
use crate::engine::rights::{Denial, Explained};
use crate::engine::session::Receipt;
use crate::engine::{Config, Departure, Engine, Hooks, Io, Log, Next, NotRestored, Service, SessionIndex, Transaction};
use crate::link::{Conn, Durable, EdgeId, Forward, ShardId};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};

// Services are called in this order. MQTT is first, because its restore commits batches of its own, which must not
// overtake durable effects of the common one.
dispatch::services! {
    Mqtt: mqtt::MqttService(mqtt::Mqtt, pubsub, streams),
    Pubsub: pubsub::PubsubService(pubsub::Pubsub),
    Rooms: muc::RoomService(muc::Rooms),
    Things: things::ThingsService(things::Things, mqtt),
    Trust: trust::TrustService(trust::Providers),
    Upload: upload::UploadService(()),
    Archive: archive::ArchiveService(archive::Expiry),
    Streams: streams::StreamsService(streams::Streams),
}

impl Hooks for Services {
    type Archives = archive::AccountArchives;

    fn is_for_nodes(stanza: &Stanza) -> bool {
        pubsub::pep::is_for_nodes(stanza)
    }

    fn all<'a>(&'a mut self, engine: &'a mut Engine) -> impl Service<Task = ServiceTask, Collector = ServiceCollector> {
        All { engine, services: self }
    }

    fn logs(&mut self, engine: &mut Engine) -> impl Iterator<Item = Log> + use<> {
        self.each_log(engine)
    }

    fn nodes<'a>(&'a mut self, engine: &'a mut Engine) -> impl Nodes {
        self.pubsub(engine)
    }

    fn clients<'a>(&'a mut self, engine: &'a mut Engine) -> impl Clients {
        self.mqtt(engine)
    }

    fn recorded<'a>(&'a mut self, engine: &'a mut Engine) -> impl Streams {
        self.streams(engine)
    }

    fn client_index(&self) -> &impl ClientIndex {
        &self.mqtt.sessions
    }

    fn tally(&mut self) -> &mut crate::quotas::Tally {
        &mut self.mqtt.sessions.tally
    }
}

/// The documents that services follow.
pub(crate) fn specs() -> impl Iterator<Item = &'static Spec> {
    All::specs()
}

/// See [`Service::route_durable`].
pub(crate) fn route_durable(config: &Config, feature_level: u32, stanza: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
    All::route_durable(config, feature_level, stanza)
}

/// The domains that the services of `domain` have (XEP-0030 §4): `pubsub.example.org` for `example.org`. A configured
/// domain may have taken such a name.
pub(crate) fn services_of(config: &Config, domain: &str) -> impl Iterator<Item = Box<str>> + use<> {
    All::domains(config, domain).into_iter()
}

/// Whether an address is a service's.
pub(crate) fn is_service(config: &Config, to: &Jid) -> bool {
    All::has(config, to)
}
