//! Trust provider at `trust.DOMAIN`: attests identities and contracts, gives the rights of contracts to the shards that
//! decide, and counts their uses (`docs/decisions/0049-trust.md`).
//!
//! All rows of a provider are in the slot of its address. `route` lists its requests, `evaluation` is what one may see and
//! cause, and `service` runs evaluations in a shard. `waiting` keeps a request while other shards or a partner are asked.

mod contracts;
mod evaluation;
mod identities;
mod keys;
mod proposals;
mod relying;
mod rights;
mod route;
mod service;
mod signing;
mod templates;
mod uses;
mod waiting;
mod withdrawals;

pub use heronry_broker_engine::config::trust::{Limits, Settings};
pub use service::{Providers, TrustService};
pub use withdrawals::Withdrawal;

type Result<T> = std::result::Result<T, heronry_xmpp::stanza::StanzaError>;
