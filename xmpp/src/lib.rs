//! The XMPP protocol, for devices, gateways and servers, without I/O: addresses, XML, stanzas, authentication, streams,
//! and the elements of extensions.
//!
//! This crate never learns the time, a random number, a socket or a file except as an argument.
//!
//! - [`jid`], [`xml`], [`stanza`]: addresses, framing and parsing with hard limits, the three kinds of stanza;
//! - [`sasl`], [`stream`]: authentication and the negotiation of streams, both sides;
//! - [`xep`]: the elements of extensions, read and written, a folder for each;
//! - [`typed`]: names as phones type them;
//! - [`backoff`], [`hex`], [`signer`]: small mechanisms that devices, gateways and servers share;
//! - [`spec`]: which documents are followed.

pub mod backoff;
pub mod hex;
pub mod jid;
pub mod random;
pub mod sasl;
pub mod secret;
pub mod signer;
pub mod spec;
pub mod stanza;
pub mod stream;
pub mod typed;
pub mod xep;
pub mod xml;
