//! Elements of extensions, read and written. What a server does with them is not here.

pub mod bidi;
pub mod bind2;
pub mod blocking;
pub mod caps;
pub mod carbons;
pub mod commands;
pub mod component;
pub mod contact_addresses;
pub mod csi;
pub mod data_forms;
pub mod date_time;
pub mod delay;
pub mod dialback;
pub mod disco;
pub mod fast;
pub mod hints;
pub mod iot;
pub mod mam;
pub mod muc;
pub mod pubsub;
pub mod registration;
pub mod rsm;
pub mod sasl2;
pub mod sasl_upgrade;
pub mod sm;
pub mod stanza_ids;
