//! Identities of clients: that of the account, which a host has in the row of the fleet, with the grant of the session.

use prost::Message;

use super::{FrameRef, Sessions, transaction_of};
use crate::MqttService;
use crate::rows::session_key;
use heronry_broker_engine::devices::Contact;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::{Io, OtherSessions, Transaction, restored_account};
use heronry_broker_engine::identity::{Identity, LoginGrant, SessionIdentity};

use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_mqtt::Reason;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;

impl Sessions {
    /// The identities of an account's clients in this shard.
    #[cfg(feature = "testkit")]
    pub fn identities_of(
        &self,
        engine: &heronry_broker_engine::engine::Engine,
        account: &str,
        rows: &dyn heronry_rows::Rows,
    ) -> Vec<SessionIdentity> {
        let names =
            engine
                .mqtt_index(rows)
                .names(heronry_broker_engine::engine::mqtt_index::Kind::Session, account, "");
        let identity = |name: String| match self.clients.if_awake(&name) {
            Some(client) => Some(client.identity.clone()),
            None => Some(self.read_rows(engine, rows, &name)?.client.identity),
        };
        names.filter_map(identity).collect()
    }

    /// Gives an account's clients in this shard its new identity. Those that sleep get it when they wake.
    pub(super) fn identify_all(&mut self, account: &str, identity: &SessionIdentity) {
        self.consuming.tried_at = None;
        self.clients.forget_read();
        self.new_identities.push((account.into(), identity.clone()));
        for client in self.clients.awake_of_mut(account) {
            client.identity = identity.with(client.identity.grant());
        }
    }
}

impl MqttService<'_> {
    /// Notes the login of the client with this name at its account, which is of this shard.
    pub(super) fn note_login(
        &mut self,
        transaction: &mut Transaction,
        (account, name): (&BareJid, &str),
        contact: Contact,
        io: &mut Io<'_>,
    ) {
        let (clients, besides) = (&self.mqtt.sessions, name);
        let others = OtherSessions { clients, besides };
        self.engine
            .note_login(transaction, (account, None), contact, &others, io);
    }

    /// Gives restored sessions the identity in the row of their account, which is restored after them.
    pub(crate) fn restore_identity(&mut self, key: &Key, value: &Value) {
        let identity = AccountRow::decode(value.clone()).ok().and_then(|row| row.identity);
        if let (Some(account), Some(_)) = (restored_account(key), &identity) {
            self.mqtt
                .sessions
                .identify_all(account.as_str(), &SessionIdentity::of(identity));
        }
    }

    /// MQTT 5 §4.12.1: a client has logged in again, and has this grant from now on.
    pub(super) fn client_renews(&mut self, frame_ref: FrameRef, grant: Box<LoginGrant>, io: &mut Io<'_>) {
        let (mut transaction, key) = (
            transaction_of(&frame_ref.client),
            session_key(self.engine, &frame_ref.client),
        );
        let row = self.engine.row_or_log::<SessionRow>(&key, io);
        let grant = Some(grant);
        let reason = match row.map(|row| SessionRow { grant, ..row }) {
            Some(row) => {
                let identity =
                    self.mqtt
                        .sessions
                        .identity_in(self.engine, &self.engine.rows(io), &frame_ref.client, &row);
                if let Some(client) = self.mqtt.sessions.holder_if_awake(&frame_ref) {
                    client.identity = identity;
                }
                self.mqtt.sessions.consuming.tried_at = None;
                transaction.put(key, &row);
                Reason::SUCCESS
            }
            None => Reason::SERVER_UNAVAILABLE,
        };
        self.finish_step(transaction, frame_ref, reason, io);
    }

    /// Gives all clients of an account of this shard the identity that the transaction writes.
    pub(super) fn identity_changed(
        &mut self,
        transaction: &mut Transaction,
        account: &str,
        identity: Option<&Identity>,
        io: &mut Io<'_>,
    ) {
        let own = SessionIdentity::of(identity.cloned());
        self.mqtt.sessions.identify_all(account, &own);
        self.identify_fleet(transaction, account, identity, io);
    }
}
