//! Take-over (§3.1.4): both connections are asked before one replaces the other.
//!
//! Edges report with different delays. The new CONNECT may be one that its client has given up, and the former
//! connection may have ended with a DISCONNECT that is still under way. So the former edge reads its socket first, and
//! the new edge confirms that its client still waits.

use std::time::Duration;

use super::notice_to;
use crate::rows::session_key;
use crate::{Mqtt, MqttService};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::mqtt::{Connect, Notice};
use heronry_broker_engine::link::{Conn, EdgeId};
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_mqtt::Reason;

/// A connection with a will, or with requests before its DISCONNECT, whose edge has been asked whether it lasts.
#[derive(Debug)]
pub(super) struct Check {
    /// The connections that want its session. The limits of their edges bound them.
    waiting: Vec<(EdgeId, Conn)>,
    edge: EdgeId,
    deadline: Duration,
}

impl Mqtt {
    /// Has the next tick end the checks of connections whose edges are probably dead.
    pub fn pass_over_edges(&mut self, is_absent: impl Fn(EdgeId) -> bool) {
        for check in self.sessions.checks.values_mut().filter(|check| is_absent(check.edge)) {
            check.deadline = Duration::ZERO;
        }
    }
}

impl MqttService<'_> {
    /// Returns whether a CONNECT would end a connection, a session or the wait of a will. Its edge is then asked to
    /// confirm it, or it is refused for being older than the connection.
    pub(super) fn yield_connect(&mut self, new: (EdgeId, Conn), name: &str, connect: &Connect, io: &Io<'_>) -> bool {
        self.mqtt.sessions.wake(self.engine, name, io);
        let Some(client) = self.mqtt.sessions.clients.if_awake(name).filter(|_| connect.yields) else {
            return false;
        };
        let row = self
            .engine
            .row_or_log::<SessionRow>(&session_key(self.engine, name), io);
        let (has_will, asked_at) = row.map_or((false, 0), |row| (row.will.is_some(), row.asked_at));
        if client.has_connection() && io.now.0.saturating_sub(connect.age) < asked_at {
            let refusal = Notice::Closed(Reason::SESSION_TAKEN_OVER.0.into());
            self.engine.defer(notice_to(new.0, new.1, refusal));
            return true;
        }
        if !(client.has_connection() || has_will || connect.clean_start) {
            return false;
        }
        // Messages with QoS 0 before a DISCONNECT would end with their connection.
        let is_leaving = self.mqtt.sequencer.is_leaving(name);
        if !(client.has_connection()
            && (has_will || is_leaving)
            && self.engine.feature_level() >= heronry_broker_engine::levels::MQTT_CHECK)
        {
            self.engine.defer(notice_to(new.0, new.1, Notice::InUse(())));
            return true;
        }
        let check = self.mqtt.sessions.checks.entry(name.into()).or_insert_with(|| {
            self.engine.defer(client.notice(Notice::Check(())));
            Check {
                waiting: Vec::new(),
                edge: client.edge,
                deadline: io.elapsed + self.engine.config().limits.attach_timeout,
            }
        });
        check.waiting.push(new);
        true
    }

    /// A connection has answered its check, has ended, or `is_silent`: the connections that want its session go on.
    pub(super) fn end_check(&mut self, name: &str, is_silent: bool) {
        let sessions = &mut self.mqtt.sessions;
        if let Some(client) = sessions.clients.if_awake_mut(name) {
            client.is_silent = is_silent;
        }
        let waiting = sessions.checks.remove(name).into_iter().flat_map(|check| check.waiting);
        self.engine
            .defer_all(waiting.map(|(edge, conn)| notice_to(edge, conn, Notice::InUse(()))));
    }

    pub(super) fn expire_checks(&mut self, io: &Io<'_>) {
        let checks = self.mqtt.sessions.checks.iter();
        let late = checks.filter(|(_, check)| check.deadline <= io.elapsed);
        let late: Vec<_> = late.map(|(name, _)| name.clone()).take(super::TICK_MAX).collect();
        for name in late {
            self.end_check(&name, true);
        }
    }
}
