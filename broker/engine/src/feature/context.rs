//! Feature context: all a feature may see and cause.

use std::sync::Arc;

use super::{Audience, Consequence, Said};
use crate::engine::account::commands::Gather;
use crate::engine::account::roster::reading::RosterReading;
use crate::engine::account::roster::relation::RosterRelation;
use crate::engine::account::roster::row::state_of;
use crate::engine::{Act, Audit, Config, ServiceFunctions};
use crate::identity::SessionIdentity;
use crate::rows::EvaluationRows;
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The inputs and outputs of one evaluation.
pub struct Context<'a> {
    /// The authenticated requester. A bare JID when it is an account, not one of its devices.
    pub origin: &'a Jid,
    /// The account that evaluates: its rows are the ones to read and write.
    pub account: &'a BareJid,
    /// The shard's time.
    pub now: Timestamp,
    /// The broker's settings.
    pub config: &'a Config,
    /// The cluster's feature level. A feature that older programs do not know is off below the level that introduces
    /// it.
    pub feature_level: u32,
    /// That of the requester, if it is a session of the account.
    pub(crate) identity: SessionIdentity,
    pub(crate) services: &'static ServiceFunctions,
    /// The account's rows, with the writes of this evaluation.
    pub rows: EvaluationRows<'a>,
    pub(crate) random: &'a mut dyn Random,
    pub(crate) consequences: Vec<Consequence>,
}

impl Context<'_> {
    /// A row as this account's evaluations have left it, this one included.
    ///
    /// # Errors
    /// `internal-server-error` when the store cannot be read.
    pub fn row(&self, key: &[u8]) -> Result<Option<Value>, StanzaError> {
        self.rows.read_bytes(key)
    }

    /// Up to `limit` rows under `prefix`, from `from` on.
    ///
    /// # Errors
    /// `internal-server-error` when the store cannot be read.
    pub fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, StanzaError> {
        self.rows.scan(prefix, from, limit)
    }

    /// Whether the requester may see the account's presence.
    pub fn is_seen_by_origin(&self) -> bool {
        let state = state_of(&self.rows.view(), self.account, self.origin.bare_str());
        state.is_ok_and(|state| state.discloses())
    }

    /// Creates or replaces a row. The write is durable before any reply or stanza is sent.
    pub fn put(&mut self, key: Key, value: impl Into<Value>) {
        self.rows.put_bytes(key, value.into());
    }

    /// Removes a row.
    pub fn delete(&mut self, key: Key) {
        self.rows.delete(key);
    }

    /// Pushes an iq set with this content to resources of the account.
    pub fn push(&mut self, to: Audience, content: Element) {
        self.consequences.push(Consequence::Push(to, content));
    }

    /// Delivers a stanza to resources of the account.
    pub fn deliver(&mut self, to: Audience, stanza: Stanza) {
        self.consequences.push(Consequence::Deliver(to, stanza));
    }

    /// Sets a flag in the requesting device's session.
    pub fn remember(&mut self, flag: Said) {
        self.consequences.push(Consequence::Remember(flag));
    }

    /// Routes a stanza to its `to` exactly once, despite failures.
    pub fn send(&mut self, stanza: Stanza) {
        self.consequences.push(Consequence::Send(stanza));
    }

    /// Sends the presence of the account's available resources to an address.
    pub fn show(&mut self, to: Jid) {
        self.consequences.push(Consequence::Show(to));
    }

    /// Sends unavailable presence from the account's available resources to an address.
    pub fn hide(&mut self, from: Jid) {
        self.consequences.push(Consequence::Hide(from));
    }

    /// Sends unavailable presence to an address from the resources that have sent it directed presence.
    pub fn withdraw(&mut self, from: Jid) {
        self.consequences.push(Consequence::Withdraw(from));
    }

    /// Asks for the presence of a contact on behalf of the account's available resources.
    pub fn probe(&mut self, contact: BareJid) {
        self.consequences.push(Consequence::Probe(contact));
    }

    /// Notifies pubsub nodes of a contact's new roster relation.
    pub fn relation_changed(&mut self, contact: BareJid, roster_relation: RosterRelation) {
        self.consequences
            .push(Consequence::RelationChanged(contact, roster_relation));
    }

    /// Brings the last items of an account whose presence is seen from now on.
    pub fn sees(&mut self, contact: BareJid) {
        self.consequences.push(Consequence::Sees(contact));
    }

    /// Sends an order to shards and answers the request with their results. The evaluation may cause nothing else.
    pub(crate) fn gather(&mut self, gather: Gather) {
        self.consequences.push(Consequence::Gather(Box::new(gather)));
    }

    /// Answers the request with a long roster once that is read. Nothing may follow, and nothing be written.
    pub(crate) fn read_roster(&mut self, reading: RosterReading) {
        self.consequences.push(Consequence::ReadRoster(Box::new(reading)));
    }

    /// Has copies of archived or stored messages precede the answer to the request. Nothing may follow, and nothing be
    /// written.
    pub fn results(&mut self, messages: Vec<Arc<Stanza>>) {
        self.consequences.push(Consequence::Results(messages));
    }

    /// Counts acknowledged messages that the account has lost.
    pub(crate) fn count_loss(&mut self, loss: crate::engine::Loss, messages: u64) {
        self.consequences.push(Consequence::Lost(loss, messages));
    }

    /// Reports an incident of the account.
    pub(crate) fn report(&mut self, incident: crate::devices::Incident) {
        self.consequences.push(Consequence::Incident(Box::new(incident)));
    }

    /// Counts one use of a service of the domain, by its label in the metric.
    pub(crate) fn count_service(&mut self, what: &'static str) {
        self.consequences.push(Consequence::CountService(what));
    }

    /// Writes to the audit log that the requester has done `act` to `subject`.
    pub fn audit(&mut self, act: Act, subject: &str) {
        self.consequences.push(Consequence::Audit(Audit {
            actor: self.origin.clone(),
            act,
            subject: subject.into(),
        }));
    }

    /// Lets the account's pubsub nodes know that it blocks an address from now on, or no more.
    pub fn blocked(&mut self, address: Jid, blocked: bool) {
        self.consequences.push(Consequence::Blocked(address, blocked));
    }

    /// Records whether the account blocks any address.
    pub fn blocks(&mut self, any: bool) {
        self.consequences.push(Consequence::Blocks(any));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::Disk;
    use heronry_rows::{Batch, Write};

    static NO_SERVICES: ServiceFunctions = ServiceFunctions {
        route_durable: |_, _, _| None,
        heirs: |_, _, _, _| crate::split::Heirs::None,
        place_of: |_, _, _| Ok(None),
        node_features: &[],
        has_node: |_, _| Ok(false),
        node_payload: |_, _, _| None,
        search_devices: |_, _| Ok(crate::devices::Found::default()),
        command_denial: |_, _, _, _, _| None,
        is_withdrawn: |_, _, _| false,
        node_reliance: |_, _| Ok(None),
        things_naming: |_, _, _, _, _| Ok(Vec::new()),
        ask_archive: |_, _| Ok(None),
    };

    #[test]
    fn an_evaluation_of_an_account_sees_its_own_writes() {
        let (account, mut disk) = (BareJid::parse("juliet@example.org").unwrap(), Disk::default());
        disk.apply(&Batch {
            writes: vec![Write::Put("a/1".into(), "old".into())],
            ..Batch::default()
        });
        let mut context = Context {
            identity: SessionIdentity::default(),
            origin: &Jid::from(&account),
            account: &account,
            now: Timestamp(1),
            config: &Config::alone("example.org", 1),
            feature_level: 0,
            services: &NO_SERVICES,
            rows: EvaluationRows::new(&disk),
            random: &mut |_: &mut [u8]| {},
            consequences: Vec::new(),
        };
        context.delete("a/1".into());
        context.put("a/2".into(), "new");
        assert_eq!(context.row(b"a/1").unwrap(), None);
        assert_eq!(context.row(b"a/2").unwrap(), Some(Value::from("new")));
        assert_eq!(
            context.scan(b"a/", b"a/", 1).unwrap(),
            [(Key::from("a/2"), Value::from("new"))]
        );
    }
}
