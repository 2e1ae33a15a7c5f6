//! Certificates that OpenSSL takes and rustls alone does not: of X.509 version 1, their own authority, or named only by
//! a common name. The manuals of mosquitto and PostgreSQL make such.

mod own;
mod servers;
mod version1;

pub use self::{
    own::{completed, own_certificate},
    servers::{Check, ServerVerifier},
    version1::{Version1, is_version1},
};
