//! The O-MI and O-DF gateway.
