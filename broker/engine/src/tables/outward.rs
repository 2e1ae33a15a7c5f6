//! Outward rows: those of a backup that make the restored cluster act on other systems.

use prost::Message as _;

use super::Table;
use crate::engine::streams::rows::domain_in;
use crate::link::streams::{Change, Changing};
use heronry_rows::Value;

/// What the keys of the gateways' claims begin with. A job without a claim is kept, and runs nowhere.
const CLAIMS: &[u8] = b"claims\0";

/// What a row sets going.
#[derive(Debug)]
pub struct Outward {
    /// Its name, or its kind in the plural.
    pub what: String,
    /// The row that a rehearsal restores in its place, if any.
    pub at_rest: Option<Value>,
}

impl Outward {
    /// `None` for a row that concerns only the cluster and its clients.
    pub fn of(key: &[u8], row: &Value) -> Option<Self> {
        let (what, at_rest) = match Table::of_key(key)? {
            Table::StreamCatalog => match Changing::decode(row.clone()).ok()?.change? {
                Change::PutConsumer(mut sink) if sink.is_sink && !sink.is_paused => {
                    sink.is_paused = true;
                    let what = format!("the sink {} of {}", sink.name, domain_in(key)?);
                    (
                        what,
                        Some(Changing::from(Change::PutConsumer(sink)).encode_to_vec().into()),
                    )
                }
                _ => return None,
            },
            Table::GatewayRecord if key.get(3..)?.splitn(2, |byte| *byte == 0).nth(1)?.starts_with(CLAIMS) => {
                ("webhooks and other jobs of gateways".to_owned(), None)
            }
            Table::PushRegistrations => ("push notifications".to_owned(), None),
            Table::FederationQueue => ("messages for other servers".to_owned(), None),
            _ => return None,
        };
        Some(Self { what, at_rest })
    }
}

/// The row of a stream with the time of this restore, which gives its sinks positions of their own. `None` for any other.
pub fn restored_stream(key: &[u8], row: &Value, at: u64) -> Option<Value> {
    Table::of_key(key).filter(|table| *table == Table::StreamCatalog)?;
    let Change::PutStream(mut stream) = Changing::decode(row.clone()).ok()?.change? else {
        return None;
    };
    stream.restores.push(at.max(stream.copy() + 1));
    Some(Changing::from(Change::PutStream(stream)).encode_to_vec().into())
}
