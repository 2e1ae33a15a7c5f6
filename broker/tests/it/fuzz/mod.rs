//! Fuzz targets for all that bytes of strangers and devices come to, beyond the reading of XML (`tests/xml`):
//! negotiations, authentication, forms, and whole sessions with every extension that answers.
//!
//! As tests, each replays `__fuzz__/…/corpus` and tries some more; `make fuzz` searches.

mod broker;
mod changes;
mod forms;
mod negotiation;
mod sasl;
mod sessions;
