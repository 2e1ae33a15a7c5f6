//! The requests of edges. Those that have to keep their order go to the [sequencer](super::sequencer).

use super::{Client, notice_to, transaction_of};
use crate::MqttService;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::mqtt::{Action, Notice, Request};
use heronry_broker_engine::link::{Conn, EdgeId};
use heronry_mqtt::Reason;

impl MqttService<'_> {
    pub(crate) fn client_requests(&mut self, edge: EdgeId, conn: Conn, request: Request, io: &mut Io<'_>) {
        let Request {
            client: name,
            frame,
            repeat,
            action,
        } = request;
        let Some(action) = action else { return };
        // The roll call leaves no client awake. A busy one resumes before its edge has answered.
        let sessions = &self.mqtt.sessions;
        let dozes = matches!(action, Action::Resume(_))
            && sessions.inherited.has_answered(edge)
            && sessions.clients.if_awake(&name).is_none();
        let client = self.mqtt.sessions.wake(self.engine, &name, io);
        match (action, client.filter(|client| client.is_at(edge, conn))) {
            (Action::Connect(connect), _) => self.connect_client(edge, conn, &name, *connect, io),
            (Action::Disconnect(wish), None) => {
                if wish.discard_will {
                    self.discard_will_of((edge, conn), &name, io);
                }
                self.say_closed((edge, conn), &name, Reason::SUCCESS, io);
            }
            (Action::Echo(probe), _) => self.mqtt.sessions.credits.entry(edge).or_default().echo(probe),
            (action, None) if frame != 0 || matches!(action, Action::Resume(_)) => {
                // The connection has been ended, and its edge may have missed the notice.
                let reason = if self.client_is(&name, io, Client::has_connection) {
                    Reason::SESSION_TAKEN_OVER
                } else {
                    Reason::SERVER_BUSY
                };
                self.say_closed((edge, conn), &name, reason, io);
            }
            (_, None) => {}
            (Action::Resume(received), _) => {
                self.resume_client(&name, received, io);
                if dozes {
                    self.mqtt.sessions.clients.doze(&name);
                }
            }
            (Action::Received(seq), Some(client)) => {
                client.may_miss_restore = false;
                self.delivery_received(&name, seq, io);
            }
            (Action::Acknowledged(complete), _) => self.deliveries_complete(&name, &complete, io),
            (Action::Settled(receipts), _) => self.records_answered(&name, &receipts, false, io),
            (Action::Holding(receipts), _) => self.records_answered(&name, &receipts, true, io),
            (Action::Checked(()), _) => {
                self.end_check(&name, false);
                self.connection_lasts(&name, io);
            }
            (Action::Flushed(()), _) => self.retained_flushed(&name, io),
            (action, Some(client)) => {
                // A client may send these before it has read its CONNACK.
                client.may_miss_restore &=
                    matches!((&action, frame), (Action::Disconnect(_), _) | (Action::Publish(_), 0));
                let frame_ref = client.frame_ref(name, frame);
                self.sequence(frame_ref, repeat, action, io);
            }
        }
    }

    /// Tells a connection that it has no session, once the batches of its account are committed.
    fn say_closed(&mut self, (edge, conn): (EdgeId, Conn), name: &str, reason: Reason, io: &mut Io<'_>) {
        let mut transaction = transaction_of(name);
        transaction.cause(notice_to(edge, conn, Notice::Closed(reason.0.into())));
        self.engine.finish(transaction, io);
    }
}
