//! `[gateway.http]`.

use std::{net::SocketAddr, time::Duration};

use heronry_gateway::{StartError, units};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[gateway.http]`: the HTTP API, webhooks, and the web pages of devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Where the HTTP API is served without TLS: passwords and tokens travel in clear. An address or a list.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// As `listen`, with the certificate of `[tls]`.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// Origins of the web pages that may use the API (CORS), such as `https://app.example.org`, or `*` for all.
    pub origins: Vec<String>,
    /// A wildcard name that leads to this gateway, such as `https://*.devices.example.net`: each device's web page gets an origin of its own
    /// there. When not set: pages are served in a sandbox below `/pages/`.
    pub pages_url: Option<String>,
    /// How long the link to a device's web page is valid.
    #[serde(with = "units::Time")]
    pub page_lifetime: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            listen_tls: Vec::new(),
            origins: Vec::new(),
            pages_url: None,
            page_lifetime: Duration::from_secs(3600),
        }
    }
}

impl Config {
    /// Refuses a malformed `pages_url`.
    pub fn check(&self) -> Result<(), StartError> {
        self.pages_url.as_deref().map(crate::Hosts::parse).transpose().map(drop)
    }

    /// Whether it has a listener.
    pub fn is_enabled(&self) -> bool {
        !(self.listen.is_empty() && self.listen_tls.is_empty())
    }
}
