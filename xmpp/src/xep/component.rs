//! XEP-0114: Jabber Component Protocol, the "accept" method.

use sha1::{Digest, Sha1};

use crate::hex;
use crate::spec::Spec;

/// The content namespace of a component's stream.
pub const NS: &str = "jabber:component:accept";

/// Its line among the extensions.
pub static SPEC: Spec = Spec {
    document: "XEP-0114",
    title: "Jabber Component Protocol",
    version: "1.6",
    host_features: &[],
    account_features: &[],
};

/// Registration at the component of a gateway.
pub static SPEC_GATEWAYS: Spec = Spec {
    document: "XEP-0100",
    title: "Gateway Interaction",
    version: "1.0",
    host_features: &[],
    account_features: &[],
};

/// The text of the `<handshake/>` that proves knowledge of `secret` on the stream with this id (§3).
pub fn handshake(stream_id: &str, secret: &str) -> String {
    let hash = Sha1::new().chain_update(stream_id).chain_update(secret).finalize();
    hex::encode(&hash)
}
