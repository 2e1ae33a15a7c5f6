//! Identities in client certificates: which listeners ask for one, the account that it names, and the roles and
//! attributes that it gives (`docs/access/logins.md`).

mod addresses;
mod template;

use std::net::SocketAddr;

use heronry_broker::identity::{Identity, account_of, local_account, spelling};
use heronry_xmpp::{jid::BareJid, sasl::CertifiedName};
use rustls_pki_types::CertificateDer;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

pub use self::addresses::XMPP_ADDR;
use self::template::Template;
pub(crate) use self::template::Unnamed;
use crate::is_at;

/// A key of `[tls]` that cannot be used, and the rest of a sentence about it.
type Problem = (&'static str, String);

/// The keys of `[tls]` about the identities of clients.
#[derive(Clone, Debug)]
pub struct Identities {
    naming: Naming,
    listeners: Vec<(SocketAddr, Mode)>,
    roles: Vec<Template>,
    attributes: Vec<(String, Template)>,
    creates_accounts: bool,
    enters_admins: bool,
}

/// What a listener does about certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// None is asked for.
    Never,
    /// One that the client shows can be its login.
    Optional,
    /// TLS needs one, which is no login.
    Required,
    /// TLS needs one, which is the login.
    Identity(Naming),
}

/// What in a certificate names its account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Naming(Source);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    /// Its addresses, or else its hosts (XEP-0178).
    Address,
    /// A user name, which may end in a domain.
    UserName(Template),
    /// A name in the first domain, with any `@` that it has.
    LocalName(Template),
}

/// What a certificate says about its client.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Certified {
    /// The accounts that it may log in to.
    pub names: Vec<CertifiedName>,
    /// The spelling of the name, the roles and the attributes.
    pub identity: Identity,
    /// Whether an account that does not exist is made.
    pub creates_account: bool,
    /// Whether the account may be an administrator's.
    pub enters_admins: bool,
}

impl Identities {
    /// Reads the keys.
    ///
    /// # Errors
    /// The first that cannot be used.
    pub fn new(config: &crate::Tls) -> Result<Self, Problem> {
        let naming = read("tls.client_identity", &config.client_identity, Naming::parse)?;
        let listener = |text: &str| {
            let (address, mode) = text.split_once('=').ok_or("is not `ADDRESS=MODE`")?;
            let address = address.trim().parse::<SocketAddr>();
            let address = address.map_err(|_| "does not begin with an address such as `0.0.0.0:8883`")?;
            Ok((address, Mode::parse(mode.trim(), &naming)?))
        };
        Ok(Self {
            listeners: read_each("tls.client_listeners", &config.client_listeners, listener)?,
            roles: read_each("tls.client_roles", &config.client_roles, role)?,
            attributes: read_each("tls.client_attributes", &config.client_attributes, attribute)?,
            creates_accounts: config.client_create_accounts,
            enters_admins: config.client_admins,
            naming,
        })
    }

    /// The listeners that have a mode of their own.
    pub fn listeners(&self) -> &[(SocketAddr, Mode)] {
        &self.listeners
    }

    /// The mode of the listener that a connection to `local` has come through, if that has its own.
    pub fn mode_at(&self, local: impl FnOnce() -> Option<SocketAddr>) -> Option<&Mode> {
        let local = (!self.listeners.is_empty()).then(local)??;
        let listener = self.listeners.iter().find(|(listener, _)| is_at(*listener, local));
        listener.map(|(_, mode)| mode)
    }

    /// Whether a certificate only ever stands in for the password of the account that has its address.
    pub(crate) fn are_addresses(&self) -> bool {
        let by_address = |naming: &Naming| naming.0 == Source::Address;
        let mut modes = self.listeners.iter().map(|(_, mode)| mode);
        by_address(&self.naming)
            && modes.all(|mode| !matches!(mode, Mode::Identity(naming) if !by_address(naming)))
            && self.roles.is_empty()
            && self.attributes.is_empty()
            && !self.creates_accounts
    }

    /// Reads a verified certificate at a listener with this mode. A name without a domain is of `domain`, as is every
    /// name if `names_are_local`.
    ///
    /// # Errors
    /// When the certificate is to name an account by a template, and does not; when a field for a role is unusable.
    pub fn certified(
        &self,
        der: &CertificateDer<'_>,
        mode: Option<&Mode>,
        (domain, names_are_local): (&str, bool),
    ) -> Result<Certified, Unnamed> {
        let naming = match mode {
            Some(Mode::Never | Mode::Required) => return Ok(Certified::default()),
            Some(Mode::Identity(naming)) => naming,
            Some(Mode::Optional) | None => &self.naming,
        };
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| Unnamed::Unusable)?;
        let mut identity = self.given_by(&certificate)?;
        let names = match &naming.0 {
            Source::Address => addresses::names(der),
            Source::UserName(template) | Source::LocalName(template) => {
                let is_local = names_are_local || matches!(naming.0, Source::LocalName(_));
                let (account, name) = account(&template.text(&certificate)?, domain, is_local)?;
                identity.name = name;
                vec![CertifiedName::Address(account)]
            }
        };
        Ok(Certified {
            names,
            identity,
            creates_account: self.creates_accounts,
            enters_admins: self.enters_admins || naming.0 == Source::Address,
        })
    }

    /// A text that can be no role is left out, because no rule can name it. So is an attribute without exactly one
    /// value, which rules take for the worst.
    fn given_by(&self, certificate: &X509Certificate<'_>) -> Result<Identity, Unnamed> {
        let mut identity = Identity::default();
        for template in &self.roles {
            identity.roles.extend(template.texts(certificate)?);
        }
        identity.roles.retain(|role| Identity::check_role(role).is_ok());
        identity.roles.sort_unstable();
        identity.roles.dedup();
        for (name, template) in &self.attributes {
            let value = template.text(certificate).ok();
            let value = value.filter(|value| Identity::check_attribute(name, value).is_ok());
            identity.attributes.extend(value.map(|value| (name.clone(), value)));
        }
        identity.check().map_err(|_| Unnamed::Several)?;
        Ok(identity)
    }
}

impl Mode {
    fn parse(text: &str, default: &Naming) -> Result<Self, String> {
        match text {
            "never" => Ok(Self::Never),
            "optional" => Ok(Self::Optional),
            "required" => Ok(Self::Required),
            "identity" => Ok(Self::Identity(default.clone())),
            _ => Naming::parse(text)
                .map(Self::Identity)
                .map_err(|problem| match text.contains("${") {
                    true => problem,
                    false => {
                        "has no mode: write never, optional, required, identity, or a value of `tls.client_identity`"
                            .into()
                    }
                }),
        }
    }

    /// 0 if no certificate is asked for, 1 if one is, and 2 if it is needed.
    pub const fn strictness(&self) -> usize {
        match self {
            Self::Never => 0,
            Self::Optional => 1,
            Self::Required | Self::Identity(_) => 2,
        }
    }

    /// Whether the handshake fails without a certificate.
    pub const fn is_required(&self) -> bool {
        matches!(self, Self::Required | Self::Identity(_))
    }
}

impl Naming {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self(match text {
            "address" => Source::Address,
            "common-name" => Source::UserName(Template::parse("${cn}")?),
            "subject" => Source::LocalName(Template::parse("${subject}")?),
            _ => match Template::parse(text)? {
                template if template.is_constant() => {
                    return Err("is none of address, common-name, subject, and no template such as `${cn}`".into());
                }
                template => Source::UserName(template),
            },
        }))
    }
}

/// The account of a user name, and the spelling that it keeps.
fn account(user_name: &str, domain: &str, is_local: bool) -> Result<(BareJid, String), Unnamed> {
    let (account, name) = match user_name.rsplit_once('@').filter(|_| !is_local) {
        Some((name, _)) => (account_of(user_name, domain), name),
        None => (local_account(user_name, domain), user_name),
    };
    // Blanks at its ends and invisible characters would be taken off, and it would become another device's name.
    let is_whole = name.trim() == name && !name.contains(heronry_xmpp::typed::is_invisible);
    let account = account.ok().filter(|_| is_whole).ok_or(Unnamed::Unusable)?;
    let name = spelling(name, &account);
    Ok((account, name))
}

fn role(text: &str) -> Result<Template, String> {
    let template = Template::parse(text)?;
    match Identity::check_role(text) {
        Err(error) if template.is_constant() => Err(format!("cannot be used: {error}")),
        _ => Ok(template),
    }
}

fn attribute(text: &str) -> Result<(String, Template), String> {
    let (name, template) = text.split_once('=').ok_or("is not `NAME=TEMPLATE`")?;
    Identity::check_attribute(name.trim(), "").map_err(|error| format!("cannot be used: {error}"))?;
    Ok((name.trim().to_owned(), Template::parse(template.trim())?))
}

fn read<T>(key: &'static str, text: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Problem> {
    parse(text.trim()).map_err(|problem| (key, format!("has `{text}`, which {problem}")))
}

fn read_each<T>(
    key: &'static str,
    texts: &[String],
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, Problem> {
    texts.iter().map(|text| read(key, text, &parse)).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    fn identities(keys: &str) -> Result<Identities, Problem> {
        Identities::new(&toml::from_str(keys).unwrap())
    }

    fn certified(keys: &str, common_name: &str) -> Result<Certified, Unnamed> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in [
            (DnType::OrganizationalUnitName, "pumps"),
            (DnType::CustomDnType(vec![2, 5, 4, 11]), "North Sea"),
            (DnType::CommonName, common_name),
        ] {
            params.distinguished_name.push(kind, value);
        }
        let (signed, identities) = (
            params.self_signed(&KeyPair::generate().unwrap()),
            identities(keys).unwrap(),
        );
        let mode = identities.mode_at(|| "10.0.0.1:8883".parse().ok());
        identities.certified(signed.unwrap().der(), mode, ("x", false))
    }

    #[test]
    fn a_certificate_names_the_account_that_its_listener_looks_for() {
        let by_name = "client_identity = 'common-name'";
        let at = |listener| format!("{by_name}\nclient_listeners = ['{listener}']");
        for (keys, common_name, expected) in [
            ("", "pump", Ok(None)),
            (by_name, "AA:BB", Ok(Some((r"aa\3abb@x", "AA:BB")))),
            (by_name, "Pump@y", Ok(Some(("pump@y", "Pump")))),
            (by_name, "#", Err(Unnamed::Unusable)),
            (by_name, "pump ", Err(Unnamed::Unusable)),
            ("client_identity = '${cn}@y'", "a@b", Ok(Some((r"a\40b@y", "a@b")))),
            (&at("0.0.0.0:8883=required"), "pump", Ok(None)),
            (&at("0.0.0.0:8884=required"), "pump", Ok(Some(("pump@x", "")))),
            (&at("10.0.0.1:8883 = d-${cn}"), "pump", Ok(Some(("d-pump@x", "")))),
        ] {
            let named = certified(keys, common_name).map(|it| (it.names, it.identity.name));
            let address = |account| vec![CertifiedName::Address(BareJid::parse(account).unwrap())];
            let expected =
                expected.map(|it| it.map_or_else(Default::default, |(jid, name)| (address(jid), name.into())));
            assert_eq!(named, expected, "{keys} {common_name}");
        }
    }

    #[test]
    fn templates_give_roles_and_attributes() {
        let keys = "client_roles = ['${ou}', 'device', '${o}']\nclient_attributes = ['id=${cn}', 'unit=${ou}']";
        let identity = certified(keys, "7").unwrap().identity;
        assert_eq!(identity.roles, ["device", "pumps"]);
        assert_eq!(Vec::from_iter(identity.attributes), [("id".into(), "7".into())]);
    }

    #[test]
    fn a_mistake_is_named_with_its_key() {
        for (keys, expected) in [
            (
                "client_identity = 'cn'",
                "tls.client_identity has `cn`, which is none of",
            ),
            ("client_listeners = ['8883=never']", "does not begin with an address"),
            ("client_listeners = ['[::]:1=always']", "which has no mode"),
            ("client_roles = ['a b']", "is no role"),
            ("client_attributes = ['${ou}']", "is not `NAME=TEMPLATE`"),
        ] {
            let (key, problem) = identities(keys).unwrap_err();
            assert!(format!("{key} {problem}").contains(expected), "{key} {problem}");
        }
    }
}
