//! The oneM2M and ETSI M2M gateway.
