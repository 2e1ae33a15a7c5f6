//! `heronry-loadtest run FILE`: a load test from a scenario in TOML, for any MQTT or XMPP server.

pub mod outcome;
pub mod pattern;
pub mod payload;
pub mod scenario;
pub mod threshold;
