//! The targets of sinks.
