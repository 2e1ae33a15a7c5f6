//! Addresses and hosts that a certificate names (RFC 6120 §13.7, XEP-0178).

use heronry_xmpp::{jid::BareJid, sasl::CertifiedName};
use rustls_pki_types::CertificateDer;
use x509_parser::{
    asn1_rs::{Any, Oid, Utf8String, oid},
    certificate::X509Certificate,
    extensions::GeneralName,
    prelude::FromDer as _,
};

/// `id-on-xmppAddr` (RFC 6120 §13.7.1.4).
pub const XMPP_ADDR: Oid<'static> = oid!(1.3.6.1.5.5.7.8.5);

/// Whom a certificate names, of those that are certified for it: never its subject's text.
pub(super) fn names(certificate: &CertificateDer<'_>) -> Vec<CertifiedName> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return Vec::new();
    };
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return Vec::new();
    };
    let certified = |name: &GeneralName<'_>| match name {
        GeneralName::OtherName(kind, value) if *kind == XMPP_ADDR => address(value).map(CertifiedName::Address),
        GeneralName::DNSName(host) => Some(CertifiedName::Host((*host).into())),
        _ => None,
    };
    names.value.general_names.iter().filter_map(certified).collect()
}

/// `[0] EXPLICIT UTF8String`, and nothing after it.
fn address(value: &[u8]) -> Option<BareJid> {
    let (after, explicit) = Any::from_der(value).ok()?;
    let (rest, text) = Utf8String::from_der(explicit.data).ok()?;
    let whole = after.is_empty() && rest.is_empty();
    BareJid::parse(text.as_ref()).ok().filter(|_| whole)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, OtherNameValue, SanType};

    use super::*;

    fn certificate(names: Vec<SanType>) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names;
        params
            .distinguished_name
            .push(DnType::CommonName, "admin@example.org, CN=admin@example.org");
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        signed.der().clone()
    }

    fn xmpp_addr(jid: &str) -> SanType {
        let id = vec![1, 3, 6, 1, 5, 5, 7, 8, 5];
        SanType::OtherName((id, OtherNameValue::Utf8String(jid.to_owned())))
    }

    /// Lesson 10
    #[test]
    fn a_certificate_names_whom_it_is_certified_for_and_nobody_in_its_subject() {
        assert_eq!(names(&certificate(Vec::new())), []);
        let mail = SanType::Rfc822Name("admin@example.org".try_into().unwrap());
        assert_eq!(names(&certificate(vec![mail])), []);
        let host = SanType::DnsName("lamp.example.org".try_into().unwrap());
        assert_eq!(
            names(&certificate(vec![
                xmpp_addr("Juliet@example.org"),
                host,
                xmpp_addr("not @n address")
            ])),
            [
                CertifiedName::Address(BareJid::parse("juliet@example.org").unwrap()),
                CertifiedName::Host("lamp.example.org".into()),
            ]
        );
        let other = SanType::OtherName((
            vec![1, 2, 3],
            OtherNameValue::Utf8String("admin@example.org".to_owned()),
        ));
        assert_eq!(names(&certificate(vec![other])), []);
        assert_eq!(names(&CertificateDer::from(vec![0x30, 0x80])), []);
    }
}
