//! Things: the service at `things.DOMAIN`, and the twins at `NAME@things.DOMAIN` (docs/decisions/0026-things.md).
//!
//! Every row has a *home*: the account of its thing, or the service for what belongs to no thing. `route` decides at
//! which home a request is evaluated and by which function; `evaluation` is all that such a function may see and cause.
//! Rows declare their `index` terms, from which come searches, deadlines, and the clean-up after a removed account.
//! `shard` has the handler, `ThingsService`, and `browsing` answers operators.

mod bridge;
mod browsing;
mod calls;
mod commands;
mod device;
mod evaluation;
mod find;
mod geo;
mod index;
mod info;
mod listing;
mod notices;
mod profiles;
mod provisioning;
mod registry;
mod rollouts;
mod route;
mod row;
mod shard;
mod updates;

pub use commands::check_order;
pub use commands::json as command_json;
pub use find::search_devices;
pub use heronry_broker_engine::config::things::{Limits, Settings};
pub use heronry_broker_engine::engine::Activity;
pub(crate) use info::SPECS;
pub(crate) use listing::Listing;
pub use profiles::Profile;
pub use registry::{labels::label_term, thing_in};
pub use rollouts::requests::check_rollout;
pub use row::is_row;

pub use shard::commands::{answer_filters, attempts_awaited, is_withdrawn, why_withheld};
pub use shard::profiles::{ProfilePublish, command_denial, has_profile, may_still_command, thing_hears};
pub use shard::sharing::things_naming;
pub use shard::{Task, Things, ThingsService};

type Result<T> = std::result::Result<T, heronry_xmpp::stanza::StanzaError>;
