//! Certificate chains of other servers: paths (RFC 5280), names (RFC 6125, RFC 6120 §13.7) and TLSA records (RFC 6698).

use std::time::Duration;

use heronry_node_config::client_identity::XMPP_ADDR;
use heronry_node_tls::{ascii, covers, crypto_provider};
use heronry_xmpp::jid::BareJid;
use rustls_pki_types::{CertificateDer, TrustAnchor};
use sha2::{Digest as _, Sha256, Sha512};
use webpki::{EndEntityCert, Error, KeyUsage};
use x509_parser::asn1_rs::{Any, Oid, oid};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer as _};

/// `id-on-dnsSRV` (RFC 4985 §2).
const SRV_NAME: Oid<'static> = oid!(1.3.6.1.5.5.7.8.7);

/// Certificate usages of TLSA records (RFC 7218 §2.1).
const PKIX_EE: u8 = 1;
const DANE_TA: u8 = 2;
const DANE_EE: u8 = 3;

/// Certificates of a chain that are looked at besides the server's own.
const ISSUERS_MAX: usize = 6;

/// A usable TLSA record.
#[derive(Clone, Debug)]
pub(super) struct Tlsa {
    usage: u8,
    selector: u8,
    matching_type: u8,
    data: Vec<u8>,
}

/// The chain that a server has shown for a domain.
pub(super) struct Chain<'a> {
    pub(super) der: &'a CertificateDer<'a>,
    leaf: X509Certificate<'a>,
    issuers: &'a [CertificateDer<'a>],
    domain: &'a BareJid,
}

impl Tlsa {
    /// The record with these fields; `None` when it is unusable (RFC 6698 §4.1), as are those of the usage PKIX-TA.
    pub(super) fn new(usage: u8, selector: u8, matching_type: u8, data: Vec<u8>) -> Option<Self> {
        let is_usable = matches!((usage, selector, matching_type), (PKIX_EE..=DANE_EE, 0..=1, 0..=2));
        is_usable.then_some(Self {
            usage,
            selector,
            matching_type,
            data,
        })
    }

    fn matches(&self, der: &[u8]) -> bool {
        let Ok((_, certificate)) = X509Certificate::from_der(der) else {
            return false;
        };
        let selected = if self.selector == 0 {
            der
        } else {
            certificate.public_key().raw
        };
        match self.matching_type {
            0 => self.data == selected,
            1 => self.data == Sha256::digest(selected).as_slice(),
            _ => self.data == Sha512::digest(selected).as_slice(),
        }
    }
}

impl<'a> Chain<'a> {
    /// `None` when there is no readable certificate.
    pub(super) fn new(certificates: &'a [CertificateDer<'a>], domain: &'a BareJid) -> Option<Self> {
        let (der, issuers) = certificates.split_first()?;
        let (_, leaf) = X509Certificate::from_der(der).ok()?;
        let issuers = issuers.get(..ISSUERS_MAX).unwrap_or(issuers);
        Some(Self {
            der,
            leaf,
            issuers,
            domain,
        })
    }

    /// How much longer the certificate is valid, its last second included; `None` when it is not.
    pub(super) fn valid_for(&self) -> Option<Duration> {
        let left = self.leaf.validity().time_to_expiration()?;
        Some(left.unsigned_abs() + Duration::from_secs(1))
    }

    /// Verifies the path to one of the authorities, and that the certificate names the domain or the `host` of a signed
    /// service record.
    ///
    /// Either side of a connection needs the key usage of a server: public authorities issue no other, and a device's
    /// certificate is not to pass.
    pub(super) fn verify(&self, authorities: &[TrustAnchor<'_>], host: Option<&str>) -> Result<(), String> {
        let algorithms = crypto_provider().signature_verification_algorithms.all;
        let verified = EndEntityCert::try_from(self.der).and_then(|leaf| {
            let (now, usage) = (heronry_node_tls::now(), KeyUsage::server_auth());
            leaf.verify_for_usage(algorithms, authorities, self.issuers, now, usage, None, None)
                .map(drop)
        });
        let problem = match verified {
            Ok(()) if self.names_domain() || host.is_some_and(|host| covers(&self.leaf, host)) => return Ok(()),
            Ok(()) => format!("is not for {}", self.domain),
            Err(Error::CertExpired { .. }) => "has expired".to_owned(),
            Err(Error::CertNotValidYet { .. }) => "is not valid yet".to_owned(),
            Err(Error::UnknownIssuer | Error::CaUsedAsEndEntity) => {
                "is not of a trusted authority (federation.ca)".to_owned()
            }
            Err(error) => format!("is not valid: {error}"),
        };
        Err(format!("the certificate {problem}"))
    }

    /// Whether a TLSA record of `host` vouches for the chain (RFC 7673 §4.2).
    pub(super) fn satisfies(&self, record: &Tlsa, host: &str, authorities: &[TrustAnchor<'_>]) -> bool {
        let is_anchor = |issuer: &CertificateDer<'_>| {
            webpki::anchor_from_trusted_cert(issuer).is_ok_and(|anchor| self.verify(&[anchor], Some(host)).is_ok())
        };
        match record.usage {
            DANE_EE => record.matches(self.der),
            DANE_TA => self
                .issuers
                .iter()
                .any(|issuer| record.matches(issuer) && is_anchor(issuer)),
            _ => record.matches(self.der) && self.verify(authorities, Some(host)).is_ok(),
        }
    }

    /// Whether a DNS-ID, SRV-ID or `xmppAddr` is the domain. The subject is not looked at.
    pub(super) fn names_domain(&self) -> bool {
        let services = ["xmpp", "xmpps"].map(|scheme| format!("_{scheme}-server.{}", ascii(self.domain.as_str())));
        let is_domain = |name: &GeneralName<'_>| match other_name(name) {
            Some((kind, text)) if *kind == XMPP_ADDR => BareJid::parse(text).is_ok_and(|jid| jid == *self.domain),
            Some((kind, text)) if *kind == SRV_NAME => {
                services.iter().any(|service| service.eq_ignore_ascii_case(text))
            }
            _ => false,
        };
        let names = self.leaf.subject_alternative_name().ok().flatten();
        covers(&self.leaf, self.domain.as_str())
            || names.is_some_and(|names| names.value.general_names.iter().any(is_domain))
    }
}

/// The kind and the explicitly tagged string of an `otherName`.
fn other_name<'a>(name: &'a GeneralName<'a>) -> Option<(&'a Oid<'a>, &'a str)> {
    let GeneralName::OtherName(kind, value) = name else {
        return None;
    };
    let (_, tagged) = Any::from_der(value).ok()?;
    let (_, string) = Any::from_der(tagged.data).ok()?;
    Some((kind, std::str::from_utf8(string.data).ok()?))
}
