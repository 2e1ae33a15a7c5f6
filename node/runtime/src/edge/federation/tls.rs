//! TLS handshakes between servers. Both sides show a certificate; a handshake proves only that the peer has its key,
//! and `identity` judges it.

use std::io;
use std::sync::Arc;

use heronry_node_tls::{ascii, crypto_provider, versions};
use heronry_xmpp::jid::BareJid;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream};

use super::{Federation, certificate::Chain};

/// XEP-0368 §3.
const ALPN: &[u8] = b"xmpp-server";

impl Federation {
    /// The handshake of the initiating server.
    pub(super) async fn connect_tls(
        &self,
        tcp: TcpStream,
        local: Option<&BareJid>,
        remote: &BareJid,
        direct: bool,
    ) -> io::Result<TlsStream<TcpStream>> {
        let mut config = ClientConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&versions(self.tls_version_min))
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(KeyPossession::verifier())
            .with_client_cert_resolver(self.certificate_for(local)?);
        config.require_ems = true;
        config.resumption = rustls::client::Resumption::disabled();
        config.alpn_protocols.extend(direct.then(|| ALPN.to_vec()));
        let name = ServerName::try_from(ascii(remote.as_str())).map_err(io::Error::other)?;
        Ok(TlsConnector::from(Arc::new(config)).connect(name, tcp).await?.into())
    }

    /// The handshake of the receiving server. Without a stream header, SNI says the `local` domain.
    pub(super) async fn accept_tls(&self, tcp: TcpStream, local: Option<&BareJid>) -> io::Result<TlsStream<TcpStream>> {
        let accepted = heronry_gateway::tls::accept(tcp, |hello| {
            let named = hello.server_name().and_then(|name| BareJid::new(None, name).ok());
            self.server_config(local.or(named.as_ref()))
        });
        Ok(accepted.await?.into())
    }

    fn server_config(&self, local: Option<&BareJid>) -> io::Result<ServerConfig> {
        let mut config = ServerConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&versions(self.tls_version_min))
            .map_err(io::Error::other)?
            .with_client_cert_verifier(KeyPossession::verifier())
            .with_cert_resolver(self.certificate_for(local)?);
        config.require_ems = true;
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.max_fragment_size = self.edge.tls.current().direct.max_fragment_size;
        Ok(config)
    }

    /// The first of our certificates that names the domain, else the first.
    fn certificate_for(&self, domain: Option<&BareJid>) -> io::Result<Arc<SingleCertAndKey>> {
        let tls = self.edge.tls.current();
        let names_domain = |key: &&Arc<CertifiedKey>| {
            domain
                .and_then(|domain| Chain::new(&key.cert, domain))
                .is_some_and(|chain| chain.names_domain())
        };
        let key = tls.keys().find(names_domain).or_else(|| tls.keys().next());
        Ok(Arc::new(Arc::clone(key.ok_or(io::ErrorKind::NotFound)?).into()))
    }
}

/// A verifier that checks the handshake's signature and takes every chain.
#[derive(Debug)]
struct KeyPossession(WebPkiSupportedAlgorithms);

type Signed = Result<HandshakeSignatureValid, Error>;

impl KeyPossession {
    fn verifier() -> Arc<Self> {
        Arc::new(Self(crypto_provider().signature_verification_algorithms))
    }
}

impl ServerCertVerifier for KeyPossession {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer<'_>, with: &DigitallySignedStruct) -> Signed {
        verify_tls12_signature(message, by, with, &self.0)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer<'_>, with: &DigitallySignedStruct) -> Signed {
        verify_tls13_signature(message, by, with, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

impl ClientCertVerifier for KeyPossession {
    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer<'_>, with: &DigitallySignedStruct) -> Signed {
        ServerCertVerifier::verify_tls12_signature(self, message, by, with)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer<'_>, with: &DigitallySignedStruct) -> Signed {
        ServerCertVerifier::verify_tls13_signature(self, message, by, with)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
