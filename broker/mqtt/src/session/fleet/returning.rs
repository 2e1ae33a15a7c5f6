//! Clients that return under another identifier, and so in another shard. They are recognized by their wills.
//!
//! Hosts report the digests of wills. The account's shard compares them, and tells the hosts in which such a will waits
//! for the end of its grace period.

use super::super::transaction_of;
use crate::MqttService;
use crate::rows::session_key;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::mqtt::fleet::{Arrival, News, Report};

impl MqttService<'_> {
    /// The account's shard takes the will of a connection that begins, or of a member that is in its grace period.
    pub(super) fn compare_will(&mut self, transaction: &mut Transaction, name: &str, report: &Report, io: &mut Io<'_>) {
        let Some(will) = report.will else { return };
        let hosts = if report.is_connected == Some(true) {
            self.will_arrives(will, io);
            self.engine.mqtt_index(io.rows).hosts_in_grace(will.digest)
        } else {
            Vec::from_iter(self.host_of(name))
        };
        // A member's own connection is no return.
        let is_return = |at: &u64| report.is_connected == Some(true) || *at > will.at;
        if let Some(at) = self.last_arrival(will.digest, io).filter(is_return) {
            for host in hosts {
                self.send_news(transaction, host, name, News::Returned(Arrival { at, ..will }), io);
            }
        }
    }

    /// A connection with this will has begun, perhaps in another shard.
    pub(super) fn will_arrives(&mut self, will: Arrival, io: &Io<'_>) {
        self.mqtt.sessions.wills.arrive(will.digest, will.at);
        self.recall_wills(will.digest, io);
    }

    pub(crate) fn report_again(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(row) = self.engine.row_or_log(&session_key(self.engine, name), io) {
            let mut transaction = transaction_of(name);
            self.report_member(&mut transaction, name, &row, io);
            self.engine.finish(transaction, io);
        }
    }
}
