//! Device: how the service speaks to the account of a thing, whatever nodes it has.

use super::Result;
use super::evaluation::Evaluation;
use super::profiles::{self, Choice};
use super::route::Request;
use super::row::{Row, stored_generation};
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::tables::Table;
use heronry_xmpp::xep::iot::Generation;

/// Written when an account first speaks to the service as a thing or gets a command, and kept until the account is removed.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DeviceRow {
    /// The resource that has registered or accepted the bridge.
    #[prost(string, tag = "1")]
    pub(super) resource: String,
    /// The [`Generation`] in which it has registered.
    #[prost(uint32, tag = "2")]
    pub(super) registers_in: u32,
    /// When it has last lost an owner, or got one after that; 0 with its first owner. Not below feature level 16.
    #[prost(uint64, tag = "102")]
    pub(super) changed_hands: u64,
    /// Whether a node with a record of its own has ever lost an owner. Older programs neither set nor read it.
    #[prost(bool, tag = "103")]
    pub(super) has_released_node: bool,
    /// The [`Generation`] in which it asks for decisions, and may have cached some.
    #[prost(uint32, optional, tag = "3")]
    pub(super) asks_in: Option<u32>,
    /// The name of the generation in which it has accepted the bridge, or `sox`, `json` or `profile`; empty when it has not.
    #[prost(string, tag = "4")]
    pub(super) bridge: String,
    /// What counts while `bridge` is `profile`. Not below feature level 16.
    #[prost(message, optional, tag = "99")]
    pub(super) profile: Option<Choice>,
    /// The pubsub node at which it takes Sensor-Over-XMPP values to set.
    #[prost(string, tag = "5")]
    pub(super) sox_node: String,
    /// Its name as it writes it in the topics of shadows; empty for its localpart.
    #[prost(string, tag = "96")]
    pub(super) spelling: String,
    /// The owner that it has last learnt of through a [gateway](super::bridge::gateway).
    #[prost(string, tag = "110")]
    pub(super) fetched_owner: String,
    /// When it has last fetched a delta there.
    #[prost(uint64, tag = "111")]
    pub(super) fetched_delta: u64,
    /// The number of its last [call](super::calls) or [command](super::commands).
    #[prost(uint32, tag = "6")]
    pub(super) last_call: u32,
    /// The MQTT connection that has last answered a command at an ordinary topic. Not below feature level 23.
    #[prost(uint64, tag = "120")]
    pub(super) answer_connection: u64,
    /// The frame of that answer.
    #[prost(uint64, tag = "121")]
    pub(super) answer_frame: u64,
}

impl Row for DeviceRow {
    const TABLE: Table = Table::ThingDevice;
}

impl DeviceRow {
    /// The number of its next call or command: 1 to 2³¹ − 1.
    pub(super) const fn next_number(&self) -> u32 {
        self.last_call % i32::MAX.unsigned_abs() + 1
    }

    pub(super) fn generation(&self) -> Generation {
        stored_generation(self.registers_in)
    }

    /// The profile by which it is bridged, if any.
    pub(super) fn choice(self) -> Option<Choice> {
        self.profile.filter(|_| self.bridge == profiles::BRIDGE)
    }

    pub(super) fn speaks_from(&mut self, request: &Request) {
        self.resource = request.from.resource().unwrap_or_default().to_owned();
    }
}

impl<'a> Evaluation<'a> {
    pub(super) fn device(&self) -> Result<DeviceRow> {
        Ok(self.get(&self.key::<DeviceRow>(""))?.unwrap_or_default())
    }

    /// Whether the home is bridged by a profile.
    pub(super) fn has_profile(&self) -> Result<bool> {
        Ok(self.device()?.choice().is_some())
    }

    /// Changes the device's row; returns it as it is then.
    pub(super) fn change_device(&mut self, change: impl FnOnce(&mut DeviceRow)) -> Result<DeviceRow> {
        let mut device = self.device()?;
        change(&mut device);
        self.store("", &device)?;
        Ok(device)
    }

    /// The session with a socket that speaks for the thing: an available one first, then the resource that has
    /// registered.
    pub(super) fn connected(&self) -> Result<Option<&'a Session>> {
        let resource = self.device()?.resource;
        let attached = self.sessions().filter(|session| session.is_attached());
        Ok(attached.max_by_key(|session| {
            let is_preferred = session.full.resource() == resource;
            (session.priority.is_some(), is_preferred, session.priority)
        }))
    }

    /// That session if it is available; otherwise the thing sleeps.
    pub(super) fn awake(&self) -> Result<Option<&'a Session>> {
        Ok(self.connected()?.filter(|session| session.priority.is_some()))
    }
}
