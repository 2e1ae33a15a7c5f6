//! Records of consumers that a client has not acknowledged. The shard bounds their number.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use heronry_broker_engine::link::mqtt::queue;
use heronry_broker_engine::link::mqtt::queue::{Receipt, Receipts};
use heronry_broker_engine::link::streams::{Handed, PROPERTY_ID, PROPERTY_PUBLISHER, PROPERTY_TIME, PROPERTY_TRIES};
use heronry_mqtt::{Properties, Property, Publish, QoS, Reason, Version};
use heronry_xmpp::xep::date_time::date_time_micros;

/// Acknowledgements that are kept for the shard's next leader. Full: the oldest is forgotten.
const RECENT_MAX: usize = 4096;

/// An acknowledgement is forgotten when the shard sends records so much later. Its part has written it by then.
const RECENT_TIME: Duration = Duration::from_secs(2);

/// The records of one connection.
#[derive(Default)]
pub(super) struct Records {
    /// By packet identifier, each with its place in the order of writing.
    in_flight: BTreeMap<u16, (u64, Receipt)>,
    written: u64,
    /// Those with QoS 0, each with the count of bytes at which the socket has taken it.
    unsent: VecDeque<(u64, Receipt)>,
    /// What the shard is still to be told.
    untold: Vec<Receipt>,
    recent: VecDeque<(Duration, Receipt)>,
    /// They wait for the same reason as other [deliveries](super::deliveries) after a failover.
    pub(super) held: Vec<queue::Records>,
}

impl Records {
    pub(super) fn has(&self, id: u16) -> bool {
        self.in_flight.contains_key(&id)
    }

    /// The shard has sent records, so it has had what it was told before.
    pub(super) fn shard_lives(&mut self, now: Duration) {
        while self.recent.pop_front_if(|(at, _)| *at + RECENT_TIME < now).is_some() {}
    }

    /// A record is written with this packet identifier.
    pub(super) fn awaits_client(&mut self, id: u16, receipt: Receipt) {
        self.written += 1;
        self.in_flight.insert(id, (self.written, receipt));
    }

    /// A record with QoS 0 is written, and ends at this count of bytes.
    pub(super) fn awaits_socket(&mut self, bytes: u64, receipt: Receipt) {
        self.unsent.push_back((bytes, receipt));
    }

    /// PUBACK. Returns whether it is for a record.
    pub(super) fn answered(&mut self, id: u16, reason: Reason, now: Duration) -> bool {
        let known = self.in_flight.remove(&id);
        known.map(|(_, receipt)| self.end(receipt, reason, now)).is_some()
    }

    /// The socket has taken so many bytes.
    pub(super) fn sent(&mut self, bytes: u64, now: Duration) {
        while let Some((_, receipt)) = self.unsent.pop_front_if(|(end, _)| *end <= bytes) {
            self.end(receipt, Reason::SUCCESS, now);
        }
    }

    pub(super) fn end(&mut self, mut receipt: Receipt, reason: Reason, now: Duration) {
        receipt.reason = Some(reason.0.into());
        self.untold.push(receipt);
        if !reason.is_error() {
            if self.recent.len() >= RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back((now, receipt));
        }
    }

    /// What has become of records since the last call, if anything has.
    pub(super) fn take_untold(&mut self) -> Option<Receipts> {
        let receipts = std::mem::take(&mut self.untold);
        (!receipts.is_empty()).then_some(Receipts { receipts })
    }

    /// What a new leader needs: the recent acknowledgements, and the records that the client has.
    pub(super) fn for_new_leader(&mut self) -> Receipts {
        (self.untold, self.held) = Default::default();
        let mut open = Vec::from_iter(self.in_flight.values());
        open.sort_unstable_by_key(|(place, _)| *place);
        let open = open.into_iter().chain(&self.unsent).map(|(_, receipt)| *receipt);
        let receipts = self.recent.iter().map(|(_, receipt)| *receipt).chain(open).collect();
        Receipts { receipts }
    }
}

/// The PUBLISH for a record, with QoS 1 unless its packet identifier is 0. A record is no retained value, and the
/// stream's retention stands for its expiry.
pub(super) fn publish(handed: Handed, id: u16, identifier: u32, version: Version) -> Publish {
    let (record_id, record) = (handed.record.id(), handed.record);
    let mut properties = Properties::default();
    if version == Version::V5 {
        let own = [
            (PROPERTY_ID, Some(record_id.to_string())),
            (PROPERTY_TIME, Some(date_time_micros(record.at))),
            (PROPERTY_PUBLISHER, Some(record.publisher)),
            (PROPERTY_TRIES, (handed.tries > 0).then(|| handed.tries.to_string())),
        ];
        // No publisher speaks for the broker.
        let names = own.each_ref().map(|(name, _)| *name);
        let is_own = |it: &Property| matches!(it, Property::User(name, _) if names.contains(&name.as_str()));
        let published = Properties::new(record.message.properties).unwrap_or_default();
        let own = own.into_iter();
        properties = (published.iter().filter(|property| !is_own(property)))
            .chain(own.filter_map(|(name, value)| Some(Property::User(name.into(), value?.into()))))
            .chain((identifier != 0).then_some(Property::SubscriptionId(identifier)))
            .collect();
    }
    Publish {
        dup: handed.is_repeat && id != 0,
        qos: if id == 0 { QoS::AtMostOnce } else { QoS::AtLeastOnce },
        retain: false,
        topic: record.message.topic.into(),
        id,
        properties,
        payload: record.message.payload,
    }
}
