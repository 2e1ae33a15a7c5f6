//! Failed TLS handshakes: their reasons as few words, and their lines in the log (`docs/operate/connections.md`).

use std::{io, net::IpAddr, sync::Mutex, time::Instant};

use rustls::{Error, PeerIncompatible};

use crate::{
    lock,
    refusals::{Budget, shortened},
};

/// The reason when the client has gone without an alert.
const CLOSED: &str = "closed";

/// Apart from those of logins, so that a scanner hides none of their lines.
static BUDGET: Mutex<Budget> = Mutex::new(Budget::new());

/// All that [`reason`] returns.
pub const REASONS: &[&str] = &[
    "version",
    "extended-master-secret",
    "algorithms",
    "client-certificate",
    "alert",
    CLOSED,
    "protocol",
];

/// Why a handshake has failed.
pub fn reason(error: &io::Error) -> &'static str {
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
        None if error.kind() != io::ErrorKind::InvalidData => CLOSED,
        _ => "protocol",
    }
}

/// Writes the line of a failed handshake, within the bounds of [`RefusedLogin::log`](crate::RefusedLogin::log).
/// A client that has only closed its connection gets none: port probes and health checks do that.
pub fn log(address: IpAddr, protocol: &'static str, error: &io::Error) {
    let (address, reason) = (address.to_canonical(), reason(error));
    if reason != CLOSED
        && let Some(omitted) = lock(&BUDGET).take(address, Instant::now())
    {
        let (text, omitted) = (error.to_string(), Some(omitted).filter(|count| *count > 0));
        let error = shortened(&text);
        tracing::info!(target: "login", %address, %protocol, %reason, omitted, error, "TLS handshake failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_has_only_closed_and_a_client_without_tls_has_failed() {
        let cases: [(&[u8], _); 3] = [
            (b"", CLOSED),
            (b"\x16\x03\x01", CLOSED),
            (b"GET / HTTP/1.1\r\n\r\n", "protocol"),
        ];
        for (sent, expected) in cases {
            let socket = tokio::io::join(sent, tokio::io::sink());
            let accepted = crate::tls::accept(socket, |_| unreachable!("there is no hello")).await;
            assert_eq!(accepted.err().as_ref().map(reason), Some(expected));
        }
    }
}
