//! The CoAP gateway.
