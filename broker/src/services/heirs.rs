//! Heirs of a shard's own rows: the successors that get each row in a [split](heronry_broker_engine::split).
//!
//! Rows in the slots of addresses stay where they are. The `match` has no `_`: a new table does not compile without
//! its answer.

use heronry_rows::Value;
use heronry_xmpp::jid;

use heronry_broker_engine::engine::Config;
use heronry_broker_engine::engine::account::push::account_of_pending;
use heronry_broker_engine::engine::federation::queued_stanza;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::split::Heirs;
use heronry_broker_engine::tables::{OwnSlot, Table};

/// The heirs of a row in a shard's own slot. `rest` is its key after the table.
///
/// Without the `value` the answer has to cover the heirs of every value, so it is [`Heirs::All`] where the value
/// decides. It may depend on nothing but these arguments.
pub(crate) fn heirs(config: &Config, table: Table, rest: &[u8], value: Option<&Value>) -> Heirs {
    let known = |slot: Option<u16>| slot.map_or(Heirs::All, Heirs::OfSlot);
    match table {
        // Notes of the parts of requests, which each successor may be asked to repeat.
        Table::Executed => Heirs::All,
        Table::Deadline => known(rest.get(8..).and_then(slot_of_address_row)),
        Table::PushPending => known(value.and_then(account_of_pending).map(|account| jid::slot(&account))),
        // A deadline without its notification is deleted when it is due.
        Table::PushDeadline => Heirs::All,
        Table::FederationQueue => {
            let to = value.and_then(queued_stanza).and_then(|stanza| stanza.to);
            known(to.map(|to| jid::slot(to.domain())))
        }
        Table::ArchiveExpiry => known(crate::archive::owner_of_expiry(rest).map(|owner| jid::slot(owner.as_str()))),
        Table::ThingIndex => known(value.and_then(|row| slot_of_address_row(row))),
        Table::AccessList
        | Table::DelegatedInfo
        | Table::Domain
        | Table::Migration
        | Table::Notice
        | Table::Policy
        | Table::PubsubDeparting
        | Table::SharedRoles
        | Table::Restored => Heirs::All,
        // No durable effect is under way at the cut, and their numbers begin anew.
        Table::Outbox | Table::OutboxLast | Table::InboxLast => Heirs::None,
        // Nor does a result wait for one.
        Table::HeldResult => Heirs::None,
        Table::MqttSessionIndex => heronry_broker_engine::engine::mqtt_index::heirs(rest),
        Table::Delegation | Table::Exclusion | Table::ThingAccessCopy | Table::TopicGrant => Heirs::All,

        Table::MqttFilter => {
            let client = std::str::from_utf8(rest).ok().and_then(|key| key.split_once('\0'));
            client.map_or(Heirs::All, |(_, client)| {
                Heirs::OfClient(jid::slot(account_of(client)), jid::slot(client))
            })
        }
        Table::MqttClosing | Table::MqttFilterLabel => Heirs::All,
        Table::MqttFleet
        | Table::MqttPayload
        | Table::MqttProgress
        | Table::MqttRetained
        | Table::MqttRoute
        | Table::MqttCopiedRoute
        | Table::MqttKeptRoute
        | Table::MqttShaped
        | Table::MqttSplit
        | Table::MqttWill
        | Table::PubsubDeadline
        | Table::PubsubDigest
        | Table::PubsubDirectedPresence
        | Table::PubsubEvent
        | Table::PubsubFollowed
        | Table::PubsubLeftover
        | Table::PubsubNodeCount
        | Table::PubsubNodeOfEntity
        | Table::PubsubNodeOfShard
        | Table::PubsubNotifying
        | Table::PubsubReview
        | Table::PubsubRooted
        | Table::PubsubSpare
        | Table::PubsubSubscriber
        | Table::PubsubTerm => crate::pubsub::split::heirs(config, table, rest, value),

        Table::RoomDirectory
        | Table::RoomIncoming
        | Table::RoomListener
        | Table::RoomOfUser
        | Table::RoomOutgoing
        | Table::RoomProgress => crate::muc::split::heirs(config, table, rest),

        Table::Connection | Table::StreamCatalog | Table::StreamDigest | Table::StreamRequest => {
            heronry_broker_engine::engine::streams::split::heirs(table, rest)
        }

        // In the lasting slot.
        Table::AdminSession
        | Table::ApiKey
        | Table::Audit
        | Table::Erasure
        | Table::Holder
        | Table::RevokedCertificate
        | Table::SinkLease
        | Table::SinkNote
        | Table::Split
        | Table::Standby
        | Table::StreamBirth
        | Table::StreamDeadLetter
        | Table::StreamFloor
        | Table::StreamIndex
        | Table::StreamPosition
        | Table::StreamRecord
        | Table::StreamRepeats => Heirs::None,

        // In the slots of addresses.
        Table::Account
        | Table::Archive
        | Table::ArchiveMessage
        | Table::ArchivePreferences
        | Table::ArchiveWith
        | Table::Blocked
        | Table::Command
        | Table::Contact
        | Table::Disabled
        | Table::ForeignMulticast
        | Table::ForeignResource
        | Table::GatewayRecord
        | Table::GeoChange
        | Table::GeoItem
        | Table::GeoSubscription
        | Table::Heard
        | Table::LastActivity
        | Table::LastLogin
        | Table::Losses
        | Table::MqttMember
        | Table::MqttQueue
        | Table::MqttReceived
        | Table::MqttSequenced
        | Table::MqttSession
        | Table::MqttSubscription
        | Table::PrivateXml
        | Table::PubsubAffiliation
        | Table::PubsubAggregate
        | Table::PubsubChild
        | Table::PubsubCreated
        | Table::PubsubGrant
        | Table::PubsubHeard
        | Table::PubsubItem
        | Table::PubsubItemOrder
        | Table::PubsubLease
        | Table::PubsubNode
        | Table::PubsubPending
        | Table::PubsubState
        | Table::PubsubSubscription
        | Table::PushRegistrations
        | Table::Queue
        | Table::RegistrationKey
        | Table::Reservation
        | Table::Rollout
        | Table::RolloutDocument
        | Table::RolloutMember
        | Table::Room
        | Table::RoomAffiliation
        | Table::RoomClient
        | Table::RoomHats
        | Table::RoomNick
        | Table::RoomOccupant
        | Table::RoomState
        | Table::RoomVcard
        | Table::Roster
        | Table::Session
        | Table::SoftwarePackage
        | Table::SoftwareSubscriber
        | Table::Stored
        | Table::StoredCount
        | Table::ThingAccess
        | Table::ThingCall
        | Table::DeviceCommand
        | Table::CommandLine
        | Table::ThingCount
        | Table::ThingGrant
        | Table::Trust
        | Table::ThingDescription
        | Table::ThingDevice
        | Table::ThingJob
        | Table::ThingNotice
        | Table::ThingQuestion
        | Table::ThingRecord
        | Table::ThingRules
        | Table::ThingSearch
        | Table::ThingTeds
        | Table::ThingToken
        | Table::ThingTwin
        | Table::Tokens
        | Table::Unavailable
        | Table::UploadQuota
        | Table::Vcard => Heirs::None,
    }
}

/// The slot of a key, if it is an address's.
fn slot_of_address_row(key: &[u8]) -> Option<u16> {
    let slot = key.first_chunk().filter(|_| OwnSlot::of_key(key).is_none())?;
    Some(u16::from_be_bytes(*slot))
}
