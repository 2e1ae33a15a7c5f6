//! MQTT in the shards.

pub mod link;
