//! `[gateway]`: protocols other than XMPP.

mod mqtt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::mqtt::Mqtt;

/// `[gateway]`: protocols other than XMPP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gateway {
    /// MQTT 3.1.1 and 5, served by edges. The largest packet is `limits.stanza_bytes_max`.
    pub mqtt: Mqtt,
}
