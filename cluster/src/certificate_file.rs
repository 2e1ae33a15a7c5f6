//! Certificate files: certificates, private keys and revocation lists as people have them. PEM (RFC 7468) with whatever
//! is around it, several blocks glued together, in any order, or DER. What cannot be read is named, with the command
//! that makes something readable of it.

use std::{fs::File, io::Read as _, path::Path};

use rustls::crypto::ring::sign::any_supported_type;
use rustls_pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
    pem::{PemObject as _, SectionKind},
};
use x509_parser::{
    certificate::X509Certificate, certification_request::X509CertificationRequest, prelude::FromDer as _,
    revocation_list::CertificateRevocationList, x509::SubjectPublicKeyInfo,
};

/// The longest file that is read: there are revocation lists of more than a hundred megabytes.
const FILE_BYTES_MAX: u64 = 256 << 20;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// Object identifier `signedData` (RFC 5652 §5.1), as DER.
const SIGNED_DATA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x02];

/// What a file holds.
#[derive(Debug, Default)]
pub struct CertificateFile {
    name: String,
    certificates: Vec<CertificateDer<'static>>,
    keys: Vec<PrivateKeyDer<'static>>,
    revocation_lists: Vec<CertificateRevocationListDer<'static>>,
    /// Something else, as the end of a sentence.
    unusable: Option<String>,
}

/// A certificate as it is shown to others, and its key.
#[derive(Debug)]
pub struct Identity {
    /// The certificate itself, then each one's issuer as far as the file has them.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the first one.
    pub key: PrivateKeyDer<'static>,
    /// What an operator should know, a sentence each.
    pub warnings: Vec<String>,
}

impl CertificateFile {
    /// Reads a file.
    ///
    /// # Errors
    /// When it cannot be read, or something in it is damaged: what is wrong, without the file's name.
    pub fn read(path: &Path) -> Result<Self, String> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| error.to_string())?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("it is longer than {} MiB", FILE_BYTES_MAX >> 20));
        }
        Self::parse(path.display().to_string(), &bytes)
    }

    /// Reads what a file holds; `name` is how sentences call it.
    ///
    /// # Errors
    /// When something in it is damaged: what is wrong, without the name.
    pub fn parse(name: String, bytes: &[u8]) -> Result<Self, String> {
        let mut file = Self {
            name,
            ..Self::default()
        };
        let text = text(bytes);
        if !text.contains(BEGIN) {
            file.add_der(bytes);
            return Ok(file);
        }
        for section in Sections::of(&text) {
            let section = section?;
            let line = section.line;
            file.add_section(&section)
                .map_err(|problem| format!("{} in line {line} {problem}", section.label))?;
        }
        Ok(file)
    }

    /// All certificates, in the file's order.
    ///
    /// # Errors
    /// When there is none: a sentence.
    pub fn certificates(&self) -> Result<&[CertificateDer<'static>], String> {
        self.some(&self.certificates, "certificate")
    }

    /// All revocation lists, in the file's order.
    ///
    /// # Errors
    /// When there is none: a sentence.
    pub fn revocation_lists(&self) -> Result<&[CertificateRevocationListDer<'static>], String> {
        self.some(&self.revocation_lists, "list of revoked certificates")
    }

    /// Whether a private key is in it that can be used.
    pub fn has_key(&self) -> bool {
        !self.keys.is_empty()
    }

    fn some<'f, T>(&self, found: &'f [T], wanted: &str) -> Result<&'f [T], String> {
        match found {
            [] => Err(format!("{} has no usable {wanted}: {}", self.name, self.instead())),
            found => Ok(found),
        }
    }

    /// What is there when what is wanted is not.
    fn instead(&self) -> String {
        let there = [
            (!self.keys.is_empty(), "a private key"),
            (!self.certificates.is_empty(), "a certificate"),
            (!self.revocation_lists.is_empty(), "a list of revoked certificates"),
        ];
        if let Some(unusable) = &self.unusable {
            return unusable.clone();
        }
        match there.into_iter().find(|(is_there, _)| *is_there) {
            Some((_, what)) => format!("it has {what} only"),
            None => "there is neither PEM nor DER in it".to_owned(),
        }
    }

    fn add_section(&mut self, section: &Section<'_>) -> Result<(), String> {
        let der = |label: &str| section.der(label);
        match section.label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                let der = der("CERTIFICATE")?;
                let (rest, _) = X509Certificate::from_der(&der).map_err(|error| format!("cannot be read: {error}"))?;
                // OpenSSL writes what a certificate is trusted for behind it.
                let certificate = &der[..der.len() - rest.len()];
                self.add_certificate(certificate);
            }
            "ENCRYPTED PRIVATE KEY" => self.cannot_use(self.encrypted()),
            label if label.ends_with("PRIVATE KEY") && section.body.contains("ENCRYPTED") => {
                self.cannot_use(self.encrypted());
            }
            "PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs8(der("PRIVATE KEY")?.into())),
            "RSA PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs1(der("RSA PRIVATE KEY")?.into())),
            "EC PRIVATE KEY" => self.keys.push(PrivateKeyDer::Sec1(der("EC PRIVATE KEY")?.into())),
            "X509 CRL" => self.revocation_lists.push(der("X509 CRL")?.into()),
            "PKCS7" | "CMS" => self.cannot_use(self.pkcs7("PEM")),
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => self.cannot_use(REQUEST.to_owned()),
            label if label.ends_with("PRIVATE KEY") => {
                self.cannot_use(format!("it has a key of a kind that TLS does not use ({label})"));
            }
            // Parameters of keys, public keys: others have use for them.
            _ => {}
        }
        Ok(())
    }

    fn add_der(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        while let Ok((after, _)) = X509Certificate::from_der(rest) {
            self.add_certificate(&rest[..rest.len() - after.len()]);
            rest = after;
        }
        if !self.certificates.is_empty() {
            return;
        }
        if CertificateRevocationList::from_der(bytes).is_ok() {
            self.revocation_lists.push(bytes.to_vec().into());
        } else if let Ok(key) = PrivateKeyDer::try_from(bytes.to_vec())
            && any_supported_type(&key).is_ok()
        {
            self.keys.push(key);
        } else if X509CertificationRequest::from_der(bytes).is_ok() {
            self.cannot_use(REQUEST.to_owned());
        } else if bytes.is_empty() {
            self.cannot_use("it is empty".to_owned());
        } else if let Some(inner) = sequence(bytes) {
            if inner.starts_with(&[0x02, 0x01, 0x03]) {
                // The version of a PFX (RFC 7292 §4).
                self.cannot_use(format!(
                    "it is PKCS#12; `openssl pkcs12 -in {} -nodes -out both.pem` makes a file with certificate and key of it",
                    self.name
                ));
            } else if inner.starts_with(SIGNED_DATA) {
                self.cannot_use(self.pkcs7("DER"));
            } else if sequence(inner).is_some_and(|algorithm| algorithm.starts_with(&[0x06])) {
                // EncryptedPrivateKeyInfo (RFC 5958 §3) begins with an algorithm.
                self.cannot_use(self.encrypted());
            }
        }
    }

    /// Each once: a chain is often put together of files that overlap.
    fn add_certificate(&mut self, der: &[u8]) {
        if !self.certificates.iter().any(|known| known.as_ref() == der) {
            self.certificates.push(der.to_vec().into());
        }
    }

    fn cannot_use(&mut self, what: String) {
        self.unusable.get_or_insert(what);
    }

    fn encrypted(&self) -> String {
        format!(
            "it is encrypted, and nobody is there to type its password; `openssl pkey -in {} -out plain.key` writes it in the clear",
            self.name
        )
    }

    fn pkcs7(&self, form: &str) -> String {
        format!(
            "it is PKCS#7; `openssl pkcs7 -inform {form} -in {} -print_certs -out chain.pem` makes a chain of it",
            self.name
        )
    }
}

const REQUEST: &str = "it has a request for a certificate; the certificate is what the authority sends back";

/// Finds a key and its certificate in two files, or in one that is given twice, and puts the chain into the order of
/// RFC 8446 §4.4.2.
///
/// # Errors
/// When one of the two is missing, or they do not belong together: a sentence.
pub fn identity(certificate: &CertificateFile, key: &CertificateFile) -> Result<Identity, String> {
    let mut warnings = Vec::new();
    let (mut certificate, mut key) = (certificate, key);
    if certificate.certificates.is_empty() && key.keys.is_empty() && !key.certificates.is_empty() {
        if !certificate.keys.is_empty() {
            warnings.push(format!(
                "{} is set as a certificate and has the key, {} is set as its key and has the certificate: they are used the other way round",
                certificate.name, key.name
            ));
        }
        (certificate, key) = (key, certificate);
    }
    let certificates = certificate.certificates()?;
    let keys = key.some(&key.keys, "private key")?;
    let mut refused = None;
    for private in keys {
        let public = match any_supported_type(private) {
            Ok(signer) => signer.public_key().map(|public| public.to_vec()).unwrap_or_default(),
            Err(error) => {
                refused.get_or_insert(error);
                continue;
            }
        };
        let Ok((_, public)) = SubjectPublicKeyInfo::from_der(&public) else {
            continue;
        };
        let is_its = |der: &&CertificateDer<'static>| {
            X509Certificate::from_der(der)
                .is_ok_and(|(_, parsed)| parsed.public_key().subject_public_key.data == public.subject_public_key.data)
        };
        if let Some(own) = certificates.iter().find(is_its) {
            return Ok(Identity {
                chain: chain(own, certificates),
                key: private.clone_key(),
                warnings,
            });
        }
    }
    Err(match refused {
        Some(error) => format!(
            "{} has no usable private key: TLS takes RSA with 2048 to 8192 bits, ECDSA with P-256 or P-384, and Ed25519 ({error})",
            key.name
        ),
        None => format!(
            "{} and {} cannot be used together: the key is that of another certificate",
            certificate.name, key.name
        ),
    })
}

/// `own`, its issuer, that one's issuer and so on; then what is left, for who finds another way with it (RFC 8446
/// §4.4.2).
fn chain(own: &CertificateDer<'static>, all: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let mut left: Vec<_> = all.iter().filter(|certificate| *certificate != own).collect();
    let mut chain = vec![own.clone()];
    while let Some(place) = chain.last().and_then(|last| {
        let (_, last) = X509Certificate::from_der(last).ok()?;
        let issued = |issuer: &&CertificateDer<'static>| {
            X509Certificate::from_der(issuer)
                .is_ok_and(|(_, issuer)| issuer.subject().as_raw() == last.issuer().as_raw())
        };
        left.iter().position(issued)
    }) {
        chain.push(left.remove(place).clone());
    }
    chain.extend(left.into_iter().cloned());
    chain
}

/// What a `SEQUENCE` holds (X.690 §8.1); `None` for anything else.
fn sequence(der: &[u8]) -> Option<&[u8]> {
    let (tag, rest) = der.split_first()?;
    let (length, rest) = rest.split_first()?;
    let further = if *length < 0x80 { 0 } else { usize::from(length & 0x7f) };
    (*tag == 0x30).then(|| rest.get(further..)).flatten()
}

/// PEM as text: editors on Windows save UTF-16, too.
fn text(bytes: &[u8]) -> String {
    let units = |of: fn([u8; 2]) -> u16| {
        let pairs = bytes.chunks_exact(2).map(|pair| of([pair[0], pair[1]]));
        String::from_utf16_lossy(&pairs.collect::<Vec<_>>())
    };
    match bytes {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}

/// One PEM block.
struct Section<'t> {
    label: &'t str,
    /// Where it begins, from 1.
    line: usize,
    body: &'t str,
}

impl Section<'_> {
    /// Its bytes, read as those of a block with that label.
    fn der(&self, label: &str) -> Result<Vec<u8>, String> {
        // What was a line break may have become `\n` on its way through JSON or an environment variable.
        let body = self.body.replace("\\r", "").replace("\\n", "\n");
        // Lines with a colon are headers (RFC 1421 §4.6).
        let lines = body.lines().map(str::trim).filter(|line| !line.contains(':'));
        let body = lines.collect::<Vec<_>>().join("\n");
        let block = format!("{BEGIN}{label}{DASHES}\n{body}\n-----END {label}{DASHES}\n");
        match <(SectionKind, Vec<u8>)>::from_pem_slice(block.as_bytes()) {
            Ok((_, der)) => Ok(der),
            Err(_) => Err("is damaged: it is not base64".to_owned()),
        }
    }
}

/// The PEM blocks of a text, wherever in a line they begin.
struct Sections<'t> {
    rest: &'t str,
    /// Line breaks before `rest`.
    lines: usize,
}

impl<'t> Sections<'t> {
    fn of(text: &'t str) -> Self {
        Self { rest: text, lines: 0 }
    }

    /// Goes on behind the next `bytes`; says what they are.
    fn take(&mut self, bytes: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.lines += taken.matches('\n').count();
        self.rest = rest;
        taken
    }
}

impl<'t> Iterator for Sections<'t> {
    type Item = Result<Section<'t>, String>;

    fn next(&mut self) -> Option<Self::Item> {
        self.take(self.rest.find(BEGIN)?);
        let line = self.lines + 1;
        self.take(BEGIN.len());
        let cut = |what: &str| Some(Err(format!("the PEM block in line {line} has no end: {what}")));
        let Some(label_bytes) = self.rest.find(DASHES) else {
            self.rest = "";
            return cut("the file was cut off");
        };
        let label = self.take(label_bytes);
        if label.contains('\n') {
            self.rest = "";
            return Some(Err(format!(
                "the first line of the PEM block in line {line} is damaged"
            )));
        }
        self.take(DASHES.len());
        let end = format!("-----END {label}{DASHES}");
        let Some(body_bytes) = self.rest.find(&end) else {
            self.rest = "";
            return cut("the file was cut off");
        };
        let body = self.take(body_bytes);
        self.take(end.len());
        if body.contains(BEGIN) {
            return cut("another one begins before");
        }
        Some(Ok(Section { label, line, body }))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    /// A certificate for a host, those of its authorities, and its key.
    struct Made {
        host: rcgen::Certificate,
        between: rcgen::Certificate,
        root: rcgen::Certificate,
        key: KeyPair,
    }

    fn made() -> Made {
        let params = |name: &str| {
            let mut params = CertificateParams::new(vec![format!("{name}.example")]).unwrap();
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        let authority = |name: &str| {
            let mut params = params(name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            (params, KeyPair::generate().unwrap())
        };
        let ((root_params, root_key), (between_params, between_key)) = (authority("root"), authority("between"));
        let root = root_params.self_signed(&root_key).unwrap();
        let between = between_params
            .signed_by(&between_key, &Issuer::from_params(&root_params, &root_key))
            .unwrap();
        let key = KeyPair::generate().unwrap();
        let host = params("host")
            .signed_by(&key, &Issuer::from_params(&between_params, &between_key))
            .unwrap();
        Made {
            host,
            between,
            root,
            key,
        }
    }

    fn file(bytes: impl AsRef<[u8]>) -> CertificateFile {
        CertificateFile::parse("f.pem".to_owned(), bytes.as_ref()).unwrap()
    }

    fn broken(text: &str) -> String {
        CertificateFile::parse("f.pem".to_owned(), text.as_bytes()).unwrap_err()
    }

    #[test]
    fn a_chain_is_read_in_whatever_shape_it_has() {
        let Made {
            host,
            between,
            root,
            key,
        } = made();
        let wanted = [host.der(), between.der(), root.der()].map(Clone::clone);
        let [host, between, root] = [&host, &between, &root].map(rcgen::Certificate::pem);
        let clean = format!("{host}{between}{root}");
        let utf16 = |text: &str| -> Vec<u8> {
            let units = format!("\u{feff}{text}");
            units.encode_utf16().flat_map(u16::to_le_bytes).collect()
        };
        let ders: Vec<u8> = wanted.iter().flat_map(|der| der.to_vec()).collect();
        let shapes: [(&str, Vec<u8>); 12] = [
            ("clean", clean.clone().into()),
            (
                "glued together",
                format!("{}{}{}", host.trim_end(), between.trim_end(), root.trim_end()).into(),
            ),
            ("the wrong way round", format!("{root}{between}{host}").into()),
            (
                "with the key in front",
                format!("{}{clean}", key.serialize_pem()).into(),
            ),
            ("one of them twice", format!("{clean}{between}").into()),
            (
                "with text around",
                format!(
                    "subject=/CN=host\n{}\nBag: x\n",
                    clean.replace("-----B", "i: y\n-----B")
                )
                .into(),
            ),
            ("with a byte order mark", format!("\u{feff}{clean}").into()),
            ("with line ends of Windows", clean.replace('\n', "\r\n").into()),
            ("with line ends that were escaped", clean.replace('\n', "\\n").into()),
            ("indented", clean.replace('\n', "\n    ").into()),
            ("in UTF-16", utf16(&clean)),
            ("in DER", ders),
        ];
        for (shape, bytes) in shapes {
            let identity =
                identity(&file(bytes), &file(key.serialize_pem())).unwrap_or_else(|error| panic!("{shape}: {error}"));
            assert_eq!(identity.chain, wanted, "{shape}");
            assert_eq!(identity.warnings, Vec::<String>::new(), "{shape}");
        }
        let in_der = identity(&file(&clean), &file(key.serialize_der())).unwrap();
        assert_eq!(in_der.chain, wanted);
    }

    #[test]
    fn two_files_that_are_named_the_wrong_way_round_are_used_and_said() {
        let Made { host, key, .. } = made();
        let found = identity(&file(key.serialize_pem()), &file(host.pem())).unwrap();
        assert_eq!(found.chain, [host.der().clone()]);
        assert_eq!(found.warnings.len(), 1, "{:?}", found.warnings);
    }

    #[test]
    fn what_cannot_be_used_is_named_with_the_remedy() {
        let Made { host, key, .. } = made();
        let (host, key) = (host.pem(), key.serialize_pem());
        let refused = |certificate: &[u8], key: &[u8]| identity(&file(certificate), &file(key)).unwrap_err();
        let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        let traditional = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";
        for text in [encrypted, traditional] {
            let said = refused(host.as_bytes(), text.as_bytes());
            assert!(
                said.starts_with("f.pem has no usable private key: it is encrypted") && said.contains("openssl pkey"),
                "{said}"
            );
        }
        let other = KeyPair::generate().unwrap().serialize_pem();
        assert_eq!(
            refused(host.as_bytes(), other.as_bytes()),
            "f.pem and f.pem cannot be used together: the key is that of another certificate"
        );
        let cases: [(&[u8], &str); 6] = [
            (b"", "it is empty"),
            (b"hello", "there is neither PEM nor DER in it"),
            (key.as_bytes(), "it has a private key only"),
            (
                b"\x30\x82\x01\x00\x02\x01\x03\x30",
                "it is PKCS#12; `openssl pkcs12 -in f.pem ",
            ),
            (
                b"-----BEGIN PKCS7-----\nAAAA\n-----END PKCS7-----",
                "it is PKCS#7; `openssl pkcs7 -inform PEM ",
            ),
            (
                b"-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----",
                "it has a request for a ",
            ),
        ];
        for (bytes, problem) in cases {
            let said = refused(bytes, key.as_bytes());
            assert!(
                said.starts_with(&format!("f.pem has no usable certificate: {problem}")),
                "{said}"
            );
        }
        assert_eq!(
            refused(host.as_bytes(), host.as_bytes()),
            "f.pem has no usable private key: it has a certificate only"
        );
    }

    #[test]
    fn damage_is_named_with_its_line() {
        let Made { host, between, .. } = made();
        let (host, between) = (host.pem(), between.pem());
        let cut = &between[..between.len() / 2];
        let line = host.lines().count() + 1;
        assert_eq!(
            broken(&format!("{host}{cut}")),
            format!("the PEM block in line {line} has no end: the file was cut off")
        );
        assert_eq!(
            broken(&format!("{cut}\n{host}")),
            "the PEM block in line 1 has no end: another one begins before"
        );
        let letters = between.replacen("MII", "M?I", 1);
        assert_eq!(
            broken(&format!("{host}{letters}")),
            format!("CERTIFICATE in line {line} is damaged: it is not base64")
        );
        let short = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert!(
            broken(short).starts_with("CERTIFICATE in line 1 cannot be read: "),
            "{}",
            broken(short)
        );
    }
}
