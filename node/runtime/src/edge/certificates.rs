//! Certificates of clients as operators know them, and their revocation by a command.

use bytes::Bytes;
use heronry_broker::devices::Certificate;
use heronry_node_tls::certificate_id;
use x509_parser::{parse_x509_certificate, pem::Pem};

use super::{Edge, mailbox::ToConnection};

/// Bytes of a serial number (RFC 5280 §4.1.2.2). Of a longer one the first are kept.
const SERIAL_BYTES_MAX: usize = 20;

/// The first certificate of a client in a text of PEM.
pub fn of_pem(text: &str) -> Option<Certificate> {
    Pem::iter_from_buffer(text.as_bytes())
        .map_while(Result::ok)
        .find_map(|block| of_der(&block.contents))
}

/// `None` if it cannot be read, or is an authority's.
pub(super) fn of_der(der: &[u8]) -> Option<Certificate> {
    let (_, parsed) = parse_x509_certificate(der).ok().filter(|(_, parsed)| !parsed.is_ca())?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(1);
    Some(Certificate {
        id: Bytes::copy_from_slice(&certificate_id(der)?),
        serial: parsed.serial.to_bytes_be().into_iter().take(SERIAL_BYTES_MAX).collect(),
        expires: seconds.saturating_mul(1_000_000),
    })
}

impl Edge {
    /// The cluster has revoked certificates. None is taken until it is known [which](Self::replace_revoked).
    pub fn await_revoked(&self) {
        self.tls.revoked.await_list();
    }

    /// The cluster has revoked these certificates, and no others. The connections that have shown one end.
    pub fn replace_revoked(&self, certificates: &[Certificate]) {
        let ids = certificates.iter().filter_map(|it| it.id.first_chunk().copied());
        if self.tls.revoked.replace(ids.collect()) {
            self.registry.connections.for_each(|mailbox| {
                mailbox.send(ToConnection::Revoked);
            });
        }
    }
}
