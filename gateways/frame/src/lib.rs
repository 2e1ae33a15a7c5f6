//! What all gateways share: sessions of devices, topics and payloads.
