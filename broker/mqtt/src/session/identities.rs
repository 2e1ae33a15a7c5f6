//! Identities of clients: that of the account, which a host has in the row of the fleet, with the grant of the session.

use prost::Message;

use super::{FrameRef, Sessions, transaction_of};
use crate::MqttService;
use crate::rows::session_key;
use heronry_broker_engine::devices::Contact;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::{Io, OtherSessions, Transaction, restored_account};
use heronry_broker_engine::identity::{Identity, LoginGrant, SessionIdentity};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_mqtt::Reason;
use heronry_rows::{Key, RowsError, Value};
use heronry_xmpp::jid::BareJid;

impl Sessions {
    #[cfg(feature = "testkit")]
    pub fn identities_of(&self, account: &str) -> Vec<SessionIdentity> {
        self.clients
            .awake_of(account)
            .map(|(_, client)| client.identity.clone())
            .collect()
    }

    /// Gives an account's clients in this shard its new identity. `sessions_per_account_max` bounds them.
    pub(super) fn identify_all(&mut self, account: &str, identity: &SessionIdentity) {
        self.consuming.tried_at = None;
        for client in self.clients.awake_of_mut(account) {
            client.identity = identity.with(client.identity.grant());
        }
    }
}

impl MqttService<'_> {
    /// Gives a client the identity of its account, with the grant in its row.
    ///
    /// # Errors
    /// When the account cannot be read.
    pub(crate) fn identify(&mut self, name: &str, row: &SessionRow, io: &Io<'_>) -> Result<(), RowsError> {
        let identity = self.identity_of_session(name, row, |account| self.engine.account(account, io))?;
        if let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) {
            client.identity = identity;
        }
        Ok(())
    }

    /// The identity that [`Self::identify`] gives, with `read` for an account of this shard.
    pub(crate) fn identity_of_session(
        &self,
        name: &str,
        row: &SessionRow,
        read: impl FnOnce(&BareJid) -> Result<Option<AccountRow>, RowsError>,
    ) -> Result<SessionIdentity, RowsError> {
        let account = match (self.home_of(name), BareJid::parse(account_of(name))) {
            (None, Ok(account)) => SessionIdentity::of(read(&account)?.and_then(|row| row.identity)),
            _ => self.mqtt.sessions.fleets.identity(account_of(name)),
        };
        Ok(account.with(row.grant.as_deref()))
    }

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
            Some(row) if self.identify(&frame_ref.client, &row, io).is_ok() => {
                self.mqtt.sessions.consuming.tried_at = None;
                transaction.put(key, &row);
                Reason::SUCCESS
            }
            _ => Reason::SERVER_UNAVAILABLE,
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
