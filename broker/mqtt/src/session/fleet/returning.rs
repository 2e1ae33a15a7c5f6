//! Clients that return under another identifier, and so in another shard. They are recognized by their wills.
//!
//! Hosts report the digests of wills. The account's shard compares them, and tells the hosts in which such a will waits
//! for the end of its grace period.

use std::sync::Arc;

use super::super::transaction_of;
use crate::rows::session_key;
use crate::{MqttService, Task};
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::endings::{Ending, Subject};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::mqtt::fleet::{Arrival, News, Report};
use heronry_broker_engine::tables::mqtt::SessionRow;

impl MqttService<'_> {
    /// The account's shard takes the will of a connection that begins, or of a member that is in its grace period.
    pub(super) fn compare_will(&mut self, transaction: &mut Transaction, name: &str, report: &Report, io: &mut Io<'_>) {
        let Some(will) = report.will else { return };
        let hosts = if report.is_connected == Some(true) {
            self.will_arrives(will);
            self.mqtt.sessions.fleets.directory.hosts_in_grace(will.digest)
        } else {
            Vec::from_iter(self.host_of(name))
        };
        if let Some(at) = self.mqtt.sessions.wills.last_arrival(will.digest) {
            for host in hosts {
                self.send_news(transaction, host, name, News::Returned(Arrival { at, ..will }), io);
            }
        }
    }

    /// A connection with this will has begun, perhaps in another shard.
    pub(super) fn will_arrives(&mut self, will: Arrival) {
        self.mqtt.sessions.wills.arrive(will.digest, will.at);
        self.recall_wills(will.digest);
    }

    /// Notes a session that a new leader finds: its predecessor may have been told that the client is back.
    pub(crate) fn note_grace(&mut self, name: &str, row: &SessionRow) {
        self.note_waiting(name, row);
        if row.will.is_some() && row.will_grace > 0 && self.home_of(name).is_some() {
            self.mqtt.sessions.fleets.in_grace.push(name.into());
        }
    }

    /// A term begins: those sessions are reported again, in slices.
    pub(in super::super) fn resume_graces(&mut self) {
        let report = |name: Arc<str>| {
            let subject = Subject::Client(Arc::clone(&name));
            (
                subject,
                Ending::Service(ServiceTask::of::<MqttService>(Task::Report(name))),
            )
        };
        let names = std::mem::take(&mut self.mqtt.sessions.fleets.in_grace);
        self.engine.queue_endings(names.into_iter().map(report));
    }

    pub(crate) fn report_again(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(row) = self.engine.row_or_log(&session_key(self.engine, name), io) {
            let mut transaction = transaction_of(name);
            self.report_member(&mut transaction, name, &row, io);
            self.engine.finish(transaction, io);
        }
    }
}
