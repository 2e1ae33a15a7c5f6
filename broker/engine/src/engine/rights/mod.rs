//! Rights: the one decision whether an account may read, and the one whether it may write or command
//! (`docs/decisions/0054-one-decision.md`).
//!
//! [`may_read`] and [`may_write`] combine all mechanisms, and return a [`Permit`] or a [`Denial`]. A caller only names
//! the [`Party`] and states facts: the [`Content`] that is read, or the [`Target`] that is written. Functions that
//! deliver, page, copy or command take the permit, and only this module can make one. A caller that has only
//! some of the facts uses [`check_read`], which gives no permit.
//!
//! | mechanism | its facts | decided in |
//! |---|---|---|
//! | access rules, with owners and contracts for topics | the shard's policies and copies of owners | [`facts`], by [`policy`](crate::policy) |
//! | barred addresses, isolation, blocking | the shard's lists, and the account's | [`facts`] |
//! | security labels | the label of the content, and the party's clearance | [`reading`], [`writing`] |
//! | affiliations and models of a node | a [`Standing`], or its [`Accounts`] | [`nodes`] |
//! | requests to a device | the recipient's roster, and its domain's rules about `request` | [`requests`] |
//! | an owner's rules and contracts for a thing | what the things service finds in them | [`reading`], [`writing`] |
//!
//! No shard has all facts, so a message is asked about where its writer is, where its node or recipient is, and where
//! each reader is. What leaves a queue is asked about again, with the [`exclusions`] that its node has sent since.
//!
//! The two functions change nothing. [`recording`] has their forms for a step of the shard, which count, report and
//! trace a denial; [`stanzas`] states the facts of XMPP; [`explaining`] asks them for an operator,
//! [`device_requests`] for a gateway, and [`trying`] with the labels of a dry run.

mod accounts;
mod content;
mod delegation;
mod denial;
mod device_requests;
mod exclusions;
mod explaining;
mod facts;
mod nodes;
pub mod notifications;
mod party;
mod permit;
mod reading;
mod recording;
mod requests;
mod stanzas;
mod trying;
mod verdict_cache;
mod writing;

pub use accounts::Accounts;
pub use content::{Age, Audience, Content};
pub use delegation::Delegation;
pub use denial::{Denial, NodeDenial};
pub use device_requests::DeviceRequest;
pub use exclusions::Exclusion;
pub(super) use exclusions::Exclusions;
pub use explaining::Explained;
pub use facts::Facts;
pub use nodes::{AccessModel, Affiliation, PublishModel, Standing};
pub use party::Party;
pub(crate) use permit::Read;
pub use permit::{Permit, ReadPermit, WritePermit};
pub use reading::{ReadCheck, check_read, may_read};
pub use recording::Asking;
pub(super) use recording::Audited;
pub use stanzas::{Revealed, SessionPermit};
pub use trying::Passage;
pub(super) use verdict_cache::VerdictCache;
pub use writing::{Target, may_write, reserved_for_broker};
