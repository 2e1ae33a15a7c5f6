//! Templates over the fields of a client's certificate, such as `${ou}-${cn}`.

use std::fmt::Write as _;

use x509_parser::{
    asn1_rs::Tag, certificate::X509Certificate, extensions::GeneralName, x509::AttributeTypeAndValue, x509::X509Name,
};

/// Attributes of a subject: the placeholder, the name that OpenSSL gives it in a subject, and its identifier.
const ATTRIBUTES: &[(&str, &str, &str)] = &[
    ("cn", "CN", "2.5.4.3"),
    ("o", "O", "2.5.4.10"),
    ("ou", "OU", "2.5.4.11"),
    ("c", "C", "2.5.4.6"),
    ("st", "ST", "2.5.4.8"),
    ("l", "L", "2.5.4.7"),
    ("street", "street", "2.5.4.9"),
    ("title", "title", "2.5.4.12"),
    ("gn", "GN", "2.5.4.42"),
    ("sn", "SN", "2.5.4.4"),
    ("serial_number", "serialNumber", "2.5.4.5"),
    ("dc", "DC", "0.9.2342.19200300.100.1.25"),
    ("uid", "UID", "0.9.2342.19200300.100.1.1"),
    ("email", "emailAddress", "1.2.840.113549.1.9.1"),
];

/// The other placeholders.
const OTHERS: &[(&str, Field)] = &[
    ("subject", Field::Subject),
    ("san.dns", Field::Dns),
    ("san.email", Field::Email),
    ("san.uri", Field::Uri),
];

/// The most texts that one template gives. More: [`Unnamed::Several`].
const TEXTS_MAX: usize = heronry_broker::identity::ROLES_MAX;

/// Text with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<Part>);

/// Why a certificate gives a template no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unnamed {
    /// It lacks a field.
    Missing,
    /// It has a field several times.
    Several,
    /// A field is empty, has a control character or an outdated encoding, or is no name of an account.
    Unusable,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Field(Field),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    /// Of the subject, by its identifier.
    Attribute(&'static str),
    Subject,
    Dns,
    Email,
    Uri,
}

impl Unnamed {
    /// The reason in the log of refused logins.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Missing => "certificate-without-name",
            Self::Several => "certificate-with-several-names",
            Self::Unusable => "certificate-with-unusable-name",
        }
    }
}

impl Template {
    /// # Errors
    /// The rest of a sentence about the template.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = text.split("${");
        let mut parts = vec![Part::Text(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            let (name, rest) = piece.split_once('}').ok_or("has `${` without `}`")?;
            let attributes = ATTRIBUTES.iter().map(|(name, _, id)| (*name, Field::Attribute(id)));
            let fields = attributes.chain(OTHERS.iter().copied());
            let Some((_, field)) = fields.clone().find(|(known, _)| known.eq_ignore_ascii_case(name)) else {
                let known: Vec<_> = fields.map(|(name, _)| name).collect();
                return Err(format!("has `${{{name}}}`, which is none of {}", known.join(", ")));
            };
            parts.extend([Part::Field(field), Part::Text(rest.to_owned())]);
        }
        Ok(Self(parts))
    }

    /// Whether it gives all certificates the same text.
    pub(super) fn is_constant(&self) -> bool {
        self.0.len() == 1
    }

    /// The one text for a certificate.
    pub(super) fn text(&self, certificate: &X509Certificate<'_>) -> Result<String, Unnamed> {
        let mut texts = self.texts(certificate)?;
        match texts.pop() {
            Some(_) if !texts.is_empty() => Err(Unnamed::Several),
            text => text.ok_or(Unnamed::Missing),
        }
    }

    /// A text for each value of the fields; none if one is missing.
    pub(super) fn texts(&self, certificate: &X509Certificate<'_>) -> Result<Vec<String>, Unnamed> {
        self.0.iter().try_fold(vec![String::new()], |texts, part| {
            let values = match part {
                Part::Text(text) => vec![text.clone()],
                Part::Field(field) => field.values(certificate)?,
            };
            if texts.len() * values.len() > TEXTS_MAX {
                return Err(Unnamed::Several);
            }
            let mut longer = Vec::new();
            for text in &texts {
                longer.extend(values.iter().map(|value| format!("{text}{value}")));
            }
            Ok(longer)
        })
    }
}

impl Field {
    fn values(self, certificate: &X509Certificate<'_>) -> Result<Vec<String>, Unnamed> {
        let attributes = certificate.subject().iter_attributes();
        match self {
            Self::Attribute(id) => attributes
                .filter(|attribute| attribute.attr_type().to_id_string() == id)
                .map(text_of)
                .collect(),
            Self::Subject => {
                let subject = distinguished_name(certificate.subject())?;
                Ok(Vec::from_iter((!subject.is_empty()).then_some(subject)))
            }
            Self::Dns | Self::Email | Self::Uri => {
                let names = certificate.subject_alternative_name().map_err(|_| Unnamed::Unusable)?;
                let names = names.iter().flat_map(|names| &names.value.general_names);
                let texts = names.filter_map(|name| match (self, name) {
                    (Self::Dns, GeneralName::DNSName(text))
                    | (Self::Email, GeneralName::RFC822Name(text))
                    | (Self::Uri, GeneralName::URI(text)) => Some(*text),
                    _ => None,
                });
                texts.map(usable).collect()
            }
        }
    }
}

/// RFC 5280 §4.1.2.4. Old authorities write a name with an underscore as `TeletexString`, which agrees with ASCII.
fn text_of(attribute: &AttributeTypeAndValue<'_>) -> Result<String, Unnamed> {
    let value = attribute.attr_value();
    let text = match value.tag() {
        Tag::TeletexString => str::from_utf8(value.data).ok().filter(|text| text.is_ascii()),
        _ => attribute.as_str().ok(),
    };
    usable(text.ok_or(Unnamed::Unusable)?)
}

fn usable(text: &str) -> Result<String, Unnamed> {
    match text.trim().is_empty() || text.contains(char::is_control) {
        true => Err(Unnamed::Unusable),
        false => Ok(text.to_owned()),
    }
}

/// RFC 4514 §2, with the choices of `openssl x509 -nameopt RFC2253`: mosquitto's user names are those.
fn distinguished_name(name: &X509Name<'_>) -> Result<String, Unnamed> {
    let mut sets = Vec::new();
    for set in name.iter() {
        let mut pairs = Vec::new();
        for attribute in set.iter() {
            let id = attribute.attr_type().to_id_string();
            let known = ATTRIBUTES.iter().find(|(.., known)| *known == id);
            let name = known.map_or(id.as_str(), |(_, name, _)| *name);
            pairs.insert(0, format!("{name}={}", escaped(&text_of(attribute)?)));
        }
        sets.insert(0, pairs.join("+"));
    }
    Ok(sets.join(","))
}

/// RFC 4514 §2.4.
fn escaped(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for (at, byte) in value.bytes().enumerate() {
        let is_special = match byte {
            b'#' => at == 0,
            b' ' => at == 0 || at + 1 == value.len(),
            _ => b"\"+,;<>\\".contains(&byte),
        };
        if byte.is_ascii() {
            text.extend(is_special.then_some('\\').into_iter().chain([char::from(byte)]));
        } else {
            let _ = write!(text, "\\{byte:02X}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair, SanType};
    use x509_parser::prelude::FromDer as _;

    use super::*;

    fn text(template: &str, subject: Vec<(DnType, DnValue)>) -> Result<String, Unnamed> {
        let mut params = CertificateParams::new(["a.example".to_owned(), "b.example".to_owned()]).unwrap();
        let uri = SanType::URI("spiffe://example/pump".try_into().unwrap());
        params.subject_alt_names.push(uri);
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in subject {
            params.distinguished_name.push(kind, value);
        }
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let (_, certificate) = X509Certificate::from_der(signed.der()).unwrap();
        Template::parse(template).unwrap().text(&certificate)
    }

    #[test]
    fn a_template_takes_fields_of_the_subject_and_of_its_other_names() {
        for (template, expected) in [
            ("${ou}/${CN}@x", Ok("#1/pump_7@x")),
            ("${san.uri}", Ok("spiffe://example/pump")),
            ("${subject}", Ok(r"CN=pump_7,OU=\#1,O=M\C3\BCller\, Inc.")),
            ("${cn}-${l}", Err(Unnamed::Missing)),
            ("${san.dns}", Err(Unnamed::Several)),
        ] {
            let subject = vec![
                (DnType::OrganizationName, "Müller, Inc.".into()),
                (DnType::OrganizationalUnitName, "#1".into()),
                (DnType::CommonName, DnValue::TeletexString("pump_7".try_into().unwrap())),
            ];
            assert_eq!(text(template, subject), expected.map(str::to_owned), "{template}");
        }
    }

    #[test]
    fn odd_and_several_common_names_are_no_name() {
        let wide = DnValue::BmpString("admin".try_into().unwrap());
        for odd in ["".into(), " ".into(), "admin\0.evil".into(), "a\nb".into(), wide] {
            assert_eq!(text("${cn}", vec![(DnType::CommonName, odd)]), Err(Unnamed::Unusable));
        }
        let again = DnType::CustomDnType(vec![2, 5, 4, 3]);
        let two = vec![(DnType::CommonName, "pump".into()), (again, "admin".into())];
        assert_eq!(text("${cn}", two), Err(Unnamed::Several));
    }

    #[test]
    fn an_unknown_placeholder_is_refused_with_the_known_ones() {
        let problem = Template::parse("${name}").unwrap_err();
        assert!(problem.starts_with("has `${name}`, which is none of cn, o, ou,"));
        assert_eq!(Template::parse("${cn").unwrap_err(), "has `${` without `}`");
    }
}
