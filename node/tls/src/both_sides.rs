//! For tests: a server, and a client that trusts it.

#![allow(clippy::unwrap_used, reason = "only tests have this module")]

use std::sync::Arc;

use rustls::{
    ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion, crypto::CryptoProvider,
    pki_types::PrivateKeyDer,
};
use tokio_rustls::TlsConnector;

use super::crypto_provider;

/// Both speak every version there is.
pub fn both_sides() -> (Arc<ServerConfig>, TlsConnector) {
    both_sides_over(rustls::ALL_VERSIONS)
}

/// The client speaks these versions only.
pub(crate) fn both_sides_over(versions: &[&'static SupportedProtocolVersion]) -> (Arc<ServerConfig>, TlsConnector) {
    let mut provider = Arc::unwrap_or_clone(crypto_provider());
    provider
        .cipher_suites
        .retain(|suite| versions.contains(&suite.version()));
    let (server, client) = both_sides_with(provider);
    (server, client.into())
}

/// The client has the suites and groups of this provider only.
pub(super) fn both_sides_with(provider: CryptoProvider) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let pair = rcgen::KeyPair::generate().unwrap();
    let names = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    let certificate = names.self_signed(&pair).unwrap().der().clone();
    let mut trusted = RootCertStore::empty();
    trusted.add(certificate.clone()).unwrap();
    let key = PrivateKeyDer::try_from(pair.serialize_der()).unwrap();
    let server = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let client = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(trusted)
        .with_no_client_auth();
    (Arc::new(server), Arc::new(client))
}
