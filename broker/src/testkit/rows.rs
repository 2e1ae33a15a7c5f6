//! Rows whose types are private: tests write them into backups, and read them from disks.
//!
//! A function that reads a value panics if that is no row of its table.

use std::sync::Arc;

use prost::Message as _;

use crate::pubsub;
use crate::pubsub::StateRow;
use crate::pubsub::topic::{rows::RetainedRow, usage::UsageRow};
use heronry_broker_engine::engine::account::commands::administration::NoticeRow;
use heronry_broker_engine::engine::account::commands::administration::access_lists::ListRow;
use heronry_broker_engine::engine::account::management;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::account::roster;
use heronry_broker_engine::engine::account::stored;
use heronry_broker_engine::engine::account::stored::{StoredCountRow, StoredRow};
use heronry_broker_engine::engine::session;
use heronry_broker_engine::engine::session::{Item, QueueRow, SessionRow};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::{Origin, SessionId};
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::pubsub::NodeCountRow;
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::sasl::ScramKeys;
use heronry_xmpp::stanza::Stanza;

/// The key of an account.
pub fn account_row_key(account: &BareJid) -> Key {
    management::key(account)
}

/// The key of a contact in an account's roster.
pub fn contact_key(account: &BareJid, contact: &str) -> Key {
    roster::row::contact_key(account, contact)
}

/// The key of the number of an account's stored messages.
pub fn stored_count_key(account: &BareJid) -> Key {
    stored::stored_count_key(account)
}

/// The key of a session of XMPP.
pub fn session_key(account: &BareJid, session: SessionId) -> Key {
    session::session_key(account, session)
}

/// The key of a stanza in a session's queue.
pub fn queue_key(full: &FullJid, session: SessionId, order: u64) -> Key {
    session::queue_key(full, session, order)
}

/// The key of a pubsub node.
pub fn node_key(address: &NodeAddress) -> Key {
    pubsub::node_key(address)
}

/// The key of a row that belongs to a pubsub node.
pub fn of_node(table: Table, address: &NodeAddress, rest: &[u8]) -> Key {
    pubsub::of_node(table, address, rest)
}

/// Whether a key is that of a row of the things service.
pub fn is_of_things(key: &[u8]) -> bool {
    crate::things::is_row(key)
}

/// An account with this version of its credentials.
pub fn account(account: &BareJid, version: u64, created: u64, keys: &[ScramKeys]) -> (Key, Value) {
    (
        management::key(account),
        AccountRow::new(version, created, keys).encode_to_vec().into(),
    )
}

/// A message that is stored for an account.
pub fn stored(account: &BareJid, at: u64, stanza: &Stanza) -> (Key, Value) {
    let row = StoredRow {
        stanza: stanza.encode(),
        at,
        id: String::new(),
    };
    (stored::stored_key(account, Timestamp(at)), row.encode_to_vec().into())
}

/// A stanza in the queue of a session or of another server.
pub fn queued(stanza: Stanza, at: u64, counted: bool) -> Value {
    let item = Item {
        origin: Origin::None,
        at: Timestamp(at),
        stanza: Arc::new(stanza),
    };
    QueueRow::new(&item, counted).encode_to_vec().into()
}

/// The number of an account's stored messages.
pub fn stored_count(value: Value) -> u32 {
    StoredCountRow::decode(value).expect("a count").messages
}

/// The resource of a session of XMPP.
pub fn session_resource(value: Value) -> String {
    SessionRow::decode(value).expect("a session").resource
}

/// The text of an administrator's notice.
pub fn notice_text(value: Value) -> String {
    NoticeRow::decode(value).expect("a notice").text
}

/// The entries of an access list.
pub fn list_entries(value: Value) -> Vec<String> {
    ListRow::decode(value).expect("a list").entries
}

/// The nodes that a shard has counted, and the spare ones among them.
pub fn node_count(value: Value) -> (u64, u64) {
    let count = NodeCountRow::decode(value).expect("a count");
    (count.nodes, count.spare)
}

/// The message of a retained value.
pub fn retained_message(value: Value) -> Option<Message> {
    RetainedRow::decode(value).expect("a retained value").message
}

/// The state of a node as a restore leaves it, as text to compare.
pub fn restored_state(value: Value) -> String {
    let mut state = StateRow::decode(value).expect("a state");
    state.usage = state.usage.map(UsageRow::restored);
    format!("{state:?}")
}

/// The state of a node as versions wrote it that did not note its usage.
pub fn state_without_usage(value: Value) -> Value {
    let mut state = StateRow::decode(value).expect("a state");
    state.usage = None;
    state.encode_to_vec().into()
}

/// The names of the security labels of a recorded message.
pub fn labels_of(message: &Message) -> Vec<String> {
    message.labels().collect()
}

/// Whether a table's rows are in the slot that a split neither copies nor deletes.
pub fn is_lasting(table: Table) -> bool {
    table.is_lasting()
}
