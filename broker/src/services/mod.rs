//! The services of a shard: the kinds of entities beside accounts.
//!
//! A service is a crate that implements [`Service`], and a line in the list below. Its manifest names the services that
//! it may use.

mod dispatch;
pub(crate) mod domain_rows;
pub(crate) mod heirs;
pub(crate) mod place;

use std::sync::Arc;

use crate::{archive, mqtt, muc, pubsub, streams, things, trust, upload};
use heronry_broker_engine::actors::{Answer, Entity};
use heronry_broker_engine::engine::hooks::{ClientIndex, Clients, Nodes, Streams};
use heronry_broker_engine::engine::rights::{Denial, Explained};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{
    Awake, Config, Departure, Engine, Hooks, Io, Log, Next, NotRestored, Service, SessionIndex, Transaction,
};
use heronry_broker_engine::engine::{ServiceCollector, ServiceFunctions, ServiceTask};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};

// Services are called in this order. MQTT is first, because its restore commits batches of its own, which must not
// overtake durable effects of the common one.
dispatch::services! {
    mqtt::MqttService(mqtt::Mqtt, pubsub, streams),
    pubsub::PubsubService(pubsub::Pubsub),
    muc::RoomService(muc::Rooms),
    things::ThingsService(things::Things, mqtt),
    trust::TrustService(trust::Providers),
    upload::UploadService(()),
    archive::ArchiveService(archive::Expiry),
    streams::StreamsService(streams::Streams),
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

    fn tally(&mut self) -> &mut heronry_broker_engine::quotas::Tally {
        &mut self.mqtt.sessions.tally
    }
}

/// The documents that services follow.
pub(crate) fn specs() -> impl Iterator<Item = &'static Spec> {
    All::specs()
}

/// The functions of services that need no state.
pub(crate) static FUNCTIONS: ServiceFunctions = ServiceFunctions {
    route_durable: All::route_durable,
    heirs: heirs::heirs,
    place_of: place::place_of,
    node_features: pubsub::pep::NODE_FEATURES,
    has_node: pubsub::pep::has_node,
    node_payload: pubsub::pep::payload,
    ask_archive: archive::answer_account,
    search_devices: things::search_devices,
    command_denial: things::command_denial,
    is_withdrawn: things::is_withdrawn,
    node_reliance: pubsub::node_reliance,
    things_naming: things::things_naming,
};
