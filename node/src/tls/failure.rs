//! Reasons of failed handshakes, as few words for a metric.

use std::io;

use rustls::{Error, PeerIncompatible};

/// All that [`reason`] returns.
pub(crate) const REASONS: &[&str] = &[
    "version",
    "extended-master-secret",
    "algorithms",
    "client-certificate",
    "alert",
    "closed",
    "protocol",
];

/// Why a handshake has failed.
pub(crate) fn reason(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::PeerIncompatible(lack)) => match lack {
            PeerIncompatible::ExtendedMasterSecretExtensionRequired => "extended-master-secret",
            PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled => "version",
            _ => "algorithms",
        },
        Some(Error::InvalidCertificate(_) | Error::NoCertificatesPresented) => "client-certificate",
        Some(Error::AlertReceived(_)) => "alert",
        None if error.kind() != io::ErrorKind::InvalidData => "closed",
        _ => "protocol",
    }
}
