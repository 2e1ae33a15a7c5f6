//! The flags by which MQTT sessions and their packet identifiers count as restored: their clients may know more than the rows.
//!
//! They are appended to a row, since later fields override earlier ones. A standby that has missed nothing cuts them off again.

use heronry_broker::tables::{Table, mqtt::SessionRow};
use heronry_cluster::Value;
use prost::{Message as _, encoding};

/// A field that no row has. It names the cluster, so that flags which the original had itself stay.
const CLUSTER_FIELD: u32 = 2047;

/// The ends of flagged rows in one cluster.
pub(super) struct Flags {
    session: Vec<u8>,
    packet_id: Vec<u8>,
}

impl Flags {
    /// The tables whose rows get them.
    pub(super) const TABLES: [Table; 2] = [Table::MqttSession, Table::MqttReceived];

    /// Those of the cluster with this id.
    pub(super) fn of(cluster: &str) -> Self {
        let session = SessionRow {
            is_restored: true,
            was_present: true,
            ..SessionRow::default()
        };
        let [session, packet_id] = [session.encode_to_vec(), true.encode_to_vec()].map(|mut end| {
            encoding::string::encode(CLUSTER_FIELD, &cluster.to_owned(), &mut end);
            end
        });
        Self { session, packet_id }
    }

    /// A row with its flags, if it gets any.
    pub(super) fn add(&self, key: &[u8], row: Value) -> Value {
        self.end(key).map(|end| [&row[..], end].concat().into()).unwrap_or(row)
    }

    /// The original's row, unless this is it.
    pub(super) fn remove(&self, key: &[u8], row: &Value) -> Option<Value> {
        Some(row.slice_ref(row.strip_suffix(self.end(key)?)?))
    }

    fn end(&self, key: &[u8]) -> Option<&[u8]> {
        match Table::of_key(key)? {
            Table::MqttSession => Some(&self.session),
            Table::MqttReceived if is_packet_id(key) => Some(&self.packet_id),
            _ => None,
        }
    }
}

/// Whether a key of [`Table::MqttReceived`] has a packet identifier behind its client.
fn is_packet_id(key: &[u8]) -> bool {
    key[3..]
        .splitn(2, |byte| *byte == 0)
        .nth(1)
        .is_some_and(|rest| rest.len() == size_of::<u32>())
}
