//! Keys: a device's own, the certificates of others, and TLS that accepts exactly one of those (XEP-0250 §2.1).

use std::{fmt, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use heronry_xmpp::{
    hex,
    jid::{BareJid, Jid},
    xml::Element,
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerifier},
    crypto::ring,
    server::danger::{ClientCertVerified, ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer, UnixTime};
use sha2::{Digest, Sha256};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::trust::Pinned;

/// The namespace of `<keyinfo/>` (XEP-0250 §3.1).
pub(super) const PUBKEY: &str = "urn:xmpp:tmp:pubkey";

/// Bytes of a certificate. A longer one is ignored.
const CERTIFICATE_BYTES_MAX: usize = 4096;

/// The self-signed certificate of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    der: CertificateDer<'static>,
    /// SHA-256, in hexadecimal.
    pub(super) fingerprint: String,
}

/// This device's certificate and its secret.
pub(super) struct Key {
    pub(super) certificate: Certificate,
    /// PKCS #8.
    secret: Vec<u8>,
    signer: Arc<SingleCertAndKey>,
}

impl Certificate {
    fn new(der: CertificateDer<'static>) -> Self {
        let fingerprint = hex::encode(&Sha256::digest(&der));
        Self { der, fingerprint }
    }

    /// Reads a `<keyinfo/>` that an account has published. The certificate has to name that account: else a peer could
    /// publish the certificate of another, and be taken for the sender of what that one says.
    pub(super) fn parse(keyinfo: &Element, account: &BareJid) -> Option<Self> {
        let der = BASE64.decode(keyinfo.child("x509cert", PUBKEY)?.text()).ok();
        let der = der.filter(|der| der.len() <= CERTIFICATE_BYTES_MAX)?;
        let is_its_own = {
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
            parsed.subject().iter_common_name().next()?.as_str().ok()? == common_name(account)
        };
        is_its_own.then(|| Self::new(der.into()))
    }

    /// The `<keyinfo/>` that only names it.
    pub(super) fn mention(&self) -> Element {
        Element::new("keyinfo", PUBKEY).with_child(Element::new("name", PUBKEY).with_text(&*self.fingerprint))
    }

    pub(super) fn to_element(&self) -> Element {
        self.mention()
            .with_child(Element::new("x509cert", PUBKEY).with_text(BASE64.encode(&self.der)))
    }

    /// The name of its holder's machine on the link (XEP-0174 §3), which tells nothing about the account (§13.4).
    pub(super) fn machine(&self) -> &str {
        &self.fingerprint[..32]
    }

    /// The name of its holder on the link.
    pub(super) fn name(&self) -> Jid {
        Jid::parse(&format!("device@{}", self.machine())).expect("hexadecimal digits are a domain")
    }
}

impl Key {
    pub(super) fn generate(account: &BareJid) -> Self {
        let pair = rcgen::KeyPair::generate().expect("the operating system has randomness");
        let mut subject = rcgen::CertificateParams::default();
        subject
            .distinguished_name
            .push(rcgen::DnType::CommonName, common_name(account));
        let certificate = subject.self_signed(&pair).expect("a new key signs");
        Self::new(Certificate::new(certificate.der().clone()), pair.serialize_der()).expect("both are of one key")
    }

    /// `None` when the secret is not that of the certificate.
    pub(super) fn parse(certificate: Certificate, secret: &str) -> Option<Self> {
        Self::new(certificate, BASE64.decode(secret).ok()?)
    }

    fn new(certificate: Certificate, secret: Vec<u8>) -> Option<Self> {
        let key = PrivatePkcs8KeyDer::from(secret.clone()).into();
        let certified = CertifiedKey::from_der(vec![certificate.der.clone()], key, &ring::default_provider()).ok()?;
        Some(Self {
            certificate,
            secret,
            signer: Arc::new(certified.into()),
        })
    }

    /// The secret as text.
    pub(super) fn expose(&self) -> String {
        BASE64.encode(&self.secret)
    }

    /// TLS to the holder of a certificate. Each handshake has its own configuration, so none is resumed.
    pub(super) fn connector(&self, peer: &Certificate) -> TlsConnector {
        let provider = Arc::new(ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider knows TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Pinned::only(peer.der.clone(), provider)))
            .with_client_cert_resolver(self.signer.clone());
        Arc::new(config).into()
    }

    /// TLS from the holder of a certificate.
    pub(super) fn acceptor(&self, peer: &Certificate) -> TlsAcceptor {
        let provider = Arc::new(ring::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider knows TLS 1.3")
            .with_client_cert_verifier(Arc::new(Pinned::only(peer.der.clone(), provider)))
            .with_cert_resolver(self.signer.clone());
        config.send_tls13_tickets = 0;
        Arc::new(config).into()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Key").field(&self.certificate.fingerprint).finish()
    }
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.is_pinned(end_entity) {
            true => Ok(ClientCertVerified::assertion()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(self)
    }
}

/// A hash fits the 64 characters of RFC 5280's common name, and does not spell the address out for the link.
fn common_name(account: &BareJid) -> String {
    hex::encode(&Sha256::digest(account.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(account: &str) -> (Key, BareJid) {
        let account = BareJid::parse(account).unwrap();
        (Key::generate(&account), account)
    }

    #[test]
    fn a_certificate_counts_for_the_account_that_it_names() {
        let ((key, lamp), (_, other)) = (key("lamp@example.org"), key("other@example.org"));
        let published = key.certificate.to_element();
        assert_eq!(Certificate::parse(&published, &lamp), Some(key.certificate.clone()));
        assert_eq!(Certificate::parse(&published, &other), None);
        for text in ["", "!", "AAAA"] {
            let keyinfo = key.certificate.mention();
            let keyinfo = keyinfo.with_child(Element::new("x509cert", PUBKEY).with_text(text));
            assert_eq!(Certificate::parse(&keyinfo, &lamp), None);
        }
    }

    /// Whether each end is content when `dials` expects `lamp` and `listens` expects `switch`.
    async fn handshake((dials, lamp): (&Key, &Key), (listens, switch): (&Key, &Key)) -> (bool, bool) {
        let (near, far) = tokio::io::duplex(16 << 10);
        let dialed = dials
            .connector(&lamp.certificate)
            .connect("x".try_into().unwrap(), near);
        let (dialed, accepted) = tokio::join!(dialed, listens.acceptor(&switch.certificate).accept(far));
        (dialed.is_ok(), accepted.is_ok())
    }

    /// Shows the certificate of `of`, and signs with another key.
    fn without_its_secret(of: &Key) -> Key {
        let (other, _) = key("other@example.org");
        let secret = PrivatePkcs8KeyDer::from(other.secret.clone()).into();
        let signs = ring::sign::any_supported_type(&secret).unwrap();
        let signer = Arc::new(CertifiedKey::new(vec![of.certificate.der.clone()], signs).into());
        Key { signer, ..other }
    }

    #[tokio::test]
    async fn each_end_needs_the_pinned_certificate_and_its_secret() {
        let [lamp, switch, other] = ["lamp@a", "switch@a", "switch@a"].map(|account| key(account).0);
        assert_eq!(handshake((&switch, &lamp), (&lamp, &switch)).await, (true, true));
        for wrong in [&other, &without_its_secret(&switch)] {
            assert!(!handshake((wrong, &lamp), (&lamp, &switch)).await.1);
        }
        for wrong in [&other, &without_its_secret(&lamp)] {
            assert_eq!(handshake((&switch, &lamp), (wrong, &switch)).await, (false, false));
        }
    }
}
