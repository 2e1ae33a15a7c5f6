//! `[delivery]`: who reaches whom.

pub use heronry_broker::shard::IqFromStrangers;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[delivery]`: who reaches whom. The same on all nodes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Delivery {
    /// What becomes of a request (`<iq/>`) to one device from an account that may not see its presence (RFC 6121 §8.5.3.1). `refuse`: the
    /// sender gets the error that it gets when there is no such device, so nobody finds out who is online by asking. That is right for
    /// things, and wherever accounts are of people who do not know each other. `deliver`: a device that is available gets the request, and
    /// its answer goes back. File transfer and calls between people who are not in each other's rosters need that; but a client that
    /// answers, if only with an error, shows the sender that it is there. Who is blocked or asks for idle times (XEP-0012) is refused in
    /// any case. To admit only some senders, write an access rule that allows `request`.
    pub iq_from_strangers: IqFromStrangers,
}
