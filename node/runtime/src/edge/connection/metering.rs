//! Metering of a connection: what it adds to the figures of its domain, and its waiting for the domain's message rate.

use std::time::Duration;

use heronry_broker::{
    devices::Cause,
    edge::mqtt::Event,
    quotas::{Figure, domain_of_client},
};
use heronry_xmpp::{
    stanza::{IqType, Kind, Stanza},
    xep::pubsub,
};

use super::{Scratch, Task};
use crate::edge::metrics;

/// What a connection has counted in its turn.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) packets_received: i64,
    pub(super) bytes_received: i64,
    messages_received: i64,
    messages_sent: i64,
    /// Packets that are no messages.
    others_sent: i64,
    messages_dropped: i64,
}

impl Counts {
    /// A stanza is on its way to the device.
    pub(super) fn stanza_sent(&mut self, kind: Kind) {
        match kind.is_message() {
            true => self.messages_sent += 1,
            false => self.others_sent += 1,
        }
    }
}

impl Task {
    /// Begins to count for the domain of the connection's account.
    pub(super) fn join_domain(&mut self, now: Duration) {
        let domain = self.connection.account().and_then(domain_of_client);
        self.tenant = domain.map(|domain| self.edge.registry.ledger().tenant(domain));
        self.count_connection(1);
        if let Some(tenant) = self.tenant.as_ref().filter(|_| self.connection.is_mqtt()) {
            // Its CONNECT.
            tenant.totals.add(Figure::PacketsReceived, 1);
        }
        // A new connection for each message would never wait otherwise.
        self.take_turns(0, now);
    }

    /// Counts the connection for its domain and protocol, or with -1 its end.
    pub(super) fn count_connection(&self, change: i64) {
        if let Some(tenant) = &self.tenant {
            tenant.count_connection(self.begins.protocol(), change);
        }
    }

    /// Counts a stanza of the device.
    pub(super) fn meter_stanza(&mut self, stanza: &Stanza, scratch: &mut Scratch) {
        scratch.counts.packets_received += 1;
        let is_for_pubsub = || stanza.kind == Kind::Iq(IqType::Set) && stanza.is_payload("pubsub", pubsub::NS);
        if stanza.kind.is_message() || is_for_pubsub() {
            scratch.counts.messages_received += 1;
            self.take_turns(1, scratch.elapsed);
        }
    }

    /// Counts what has happened on an MQTT connection.
    pub(super) fn meter_mqtt(&mut self, event: Event, scratch: &mut Scratch) {
        match event {
            Event::Received(_) => {
                scratch.counts.messages_received += 1;
                self.take_turns(1, scratch.elapsed);
            }
            Event::Sent(_) => scratch.counts.messages_sent += 1,
            Event::TooSlow | Event::TooLarge => scratch.counts.messages_dropped += 1,
            Event::Connected | Event::Refused(_) | Event::Disconnected(_) => {}
        }
    }

    /// Adds the counts of a turn, in which the socket has taken `bytes_sent`, to the figures of the domain.
    pub(super) fn settle_counts(&mut self, bytes_sent: u64, scratch: &mut Scratch) {
        let counts = std::mem::take(&mut scratch.counts);
        self.received = self.received.wrapping_add(counts.messages_received as u32);
        self.sent = self.sent.wrapping_add(counts.messages_sent as u32);
        let Some(tenant) = &self.tenant else { return };
        let (totals, answers) = (&tenant.totals, i64::from(self.connection.take_mqtt_answers()));
        totals.add(Figure::PacketsReceived, counts.packets_received);
        totals.add(Figure::PacketsSent, counts.messages_sent + counts.others_sent + answers);
        totals.add(Figure::MessagesReceived, counts.messages_received);
        totals.add(Figure::MessagesSent, counts.messages_sent);
        totals.add(Figure::MessagesDropped, counts.messages_dropped);
        totals.add(Figure::BytesReceived, counts.bytes_received);
        totals.add(Figure::BytesSent, bytes_sent.cast_signed());
    }

    /// Stops reading if the domain's next turn has not come after those of so many messages.
    fn take_turns(&mut self, messages: u64, now: Duration) {
        if let Some(until) = self.tenant.as_ref().and_then(|tenant| tenant.pace.take(messages, now))
            && !std::mem::replace(&mut self.is_paced, true)
        {
            metrics::delayed("domain");
            self.record_delay(Cause::Quota, "the domain's messages per second");
            self.edge.registry.ledger().waiting.add(self.mailbox.conn(), until);
        }
    }
}
