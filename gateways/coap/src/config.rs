//! Configuration: the section `[gateway.coap]`.

use std::{net::SocketAddr, time::Duration};

use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The CoAP gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Coap")]
pub struct Config {
    /// Addresses for CoAP over UDP and TCP, usually with port 5683. Credentials travel in clear.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Addresses for CoAP over DTLS with pre-shared keys (UDP) and over TLS (TCP), usually with port 5684.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// A client that sends no request for this long is disconnected, unless it has an LwM2M registration, or observes
    /// something and answers a ping.
    #[serde(with = "units::Time")]
    pub idle_timeout: Duration,
    /// Observations of one client. Further requests are answered without the Observe option.
    pub observations_max: usize,
    /// Devices that register by LwM2M.
    pub lwm2m: Lwm2m,
}

/// Devices that register by LwM2M.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Lwm2m {
    /// Paths such as `/3303/0/5700` that are observed on every device that registers their object.
    pub observe: Vec<String>,
    /// Accounts that may send commands to all registered devices. A device's own account always may.
    pub managers: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            listen_tls: Vec::new(),
            idle_timeout: Duration::from_secs(3600),
            observations_max: 256,
            lwm2m: Lwm2m::default(),
        }
    }
}

impl Config {
    /// Whether any listener is configured.
    pub fn is_enabled(&self) -> bool {
        !self.listen.is_empty() || !self.listen_tls.is_empty()
    }
}
