//! The list of gateways that are clients of the broker. MQTT is the edge's own.

use std::net::SocketAddr;

use heronry_gateway::Gateway as Frame;

use super::Gateway;
use crate::{Config, StartError};

macro_rules! gateways {
    ($($section:ident => $start:path,)*) => {
        /// The sections of `[gateway]` that `heronry gateway` can run.
        pub const NAMES: &[&str] = &[$(stringify!($section)),*];

        /// Those that are configured.
        pub fn enabled(config: &Gateway) -> impl Iterator<Item = &'static str> + use<> {
            [$(config.$section.is_enabled().then_some(stringify!($section))),*].into_iter().flatten()
        }

        /// The addresses of their listeners, each with its key.
        pub(crate) fn listeners(config: &Gateway) -> impl Iterator<Item = (&'static str, SocketAddr)> {
            let keys = [$(
                (concat!("gateway.", stringify!($section), ".listen"), &config.$section.listen),
                (concat!("gateway.", stringify!($section), ".listen_tls"), &config.$section.listen_tls),
            )*];
            keys.into_iter().flat_map(|(key, addresses)| addresses.iter().map(move |address| (key, *address)))
        }

        /// Opens the listeners of the named gateways.
        pub async fn start(names: &[&str], config: &Config, frame: &Frame) -> Result<(), StartError> {
            $(if names.contains(&stringify!($section)) {
                $start(&config.gateway.$section, frame).await?;
            })*
            Ok(())
        }
    };
}

// A line for each gateway: its section of `[gateway]`, and its start function.
gateways! {
    http => heronry_http::start,
    coap => heronry_coap::start,
    omi => heronry_omi::start,
    onem2m => heronry_m2m::start,
    amqp => heronry_amqp::start,
}

/// Finds the mistakes that a gateway's start would, as a sentence.
pub fn check(config: &Gateway) -> Result<(), String> {
    config.http.check().map_err(|error| error.to_string())?;
    config.omi.check().map_err(|error| error.to_string())?;
    config.onem2m.check().map_err(|(key, reason)| format!("{key} {reason}"))
}
