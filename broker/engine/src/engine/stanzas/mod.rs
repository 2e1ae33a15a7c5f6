//! The path of a stanza: [`frames`] on the sender's side, then [`inbox`], [`deliver`] and [`drain`] on the recipient's.
//!
//! [`executed`] recognizes repeated frames, [`routine`] the steps that read no row, [`keeping`] writes rows for
//! deliveries in flight, and [`consequences`] turns the results of a feature into effects.

pub(crate) mod consequences;
pub(crate) mod deliver;
pub(crate) mod drain;
pub(crate) mod executed;
pub(crate) mod frames;
pub(crate) mod inbox;
pub(crate) mod keeping;
pub(crate) mod operator;
pub(crate) mod payloads;
pub(crate) mod results;
pub(crate) mod routine;
