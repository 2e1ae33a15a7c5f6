//! XEP-0198: Stream Management. Its elements; whoever holds a stream counts and acknowledges, and keeps a session for
//! resumption.

mod payload;

pub use payload::{Ack, Counter, Enable, Enabled, Failed, HandledCountTooHigh, Malformed, NS, Nonza, Resume, Resumed};

use crate::spec::Spec;

/// Stream-level: offered as a stream feature, not in disco.
pub static SPEC: Spec = Spec {
    document: "XEP-0198",
    title: "Stream Management",
    version: "1.6.3",
    host_features: &[],
    account_features: &[],
};
