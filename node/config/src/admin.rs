//! `[admin]` and `[admin.oidc]`: the port for operators, and who may log in to its console.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use heronry_xmpp::jid::BareJid;
use reqwest::Url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::admin_role::Role;
use super::{
    logins::{NO_URL, is_url},
    problem::{Problem, require, require_each},
    units,
};

const HOUR: Duration = Duration::from_secs(3600);

/// `[admin]`: the port for operators: health, metrics, the console, the admin API, and the Admin service that the command
/// line uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Admin {
    /// Where all of these are. `/healthz`, `/readyz` and `/metrics` need no token.
    #[schemars(with = "units::Address")]
    pub listen: SocketAddr,
    /// DNS names by which this port may be addressed, besides `localhost` and every IP address. A request whose `Host` is
    /// another name is refused, so that a web page cannot reach the port through a name of its own.
    pub hosts: Vec<String>,
    /// Whether `/metrics` has each metric a second time, under the name that it had before all began with `heronry_`: for dashboards and alerts that
    /// were made for those.
    pub former_metric_names: bool,
    /// The port as browsers reach it, such as `https://ops.example.org`: for links to the console, and for the way back
    /// from the identity provider. Its name counts as one of `hosts`.
    pub url: Option<String>,
    /// Whether the port speaks TLS, with the certificates of `[tls]`, and whether commands do. `/healthz`, `/readyz` and
    /// `/metrics` are answered without TLS too.
    pub tls: bool,
    /// For commands: PEM file with the port's certificate, or with its authorities. When not set: this node's own
    /// certificates, and the public authorities.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// How long a login to the console lasts.
    #[serde(with = "units::Time")]
    pub session_lifetime: Duration,
    /// How long stored audit entries are kept. The same on all nodes.
    #[serde(with = "units::Time")]
    pub audit_retention: Duration,
    /// Logins to the console at an identity provider.
    pub oidc: Oidc,
}

/// `[admin.oidc]`: logins to the console by OpenID Connect. The same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Oidc {
    /// The URL of the provider, letter for letter as its tokens' `iss`. When not set: there is no such login.
    pub issuer: Option<String>,
    /// The console's name at the provider, whose redirect URI is `/api/v1/session/oidc/callback` of this port.
    pub client_id: Option<String>,
    /// File with the client's secret, which is read at the start. When not set: it is a public client.
    #[schemars(with = "Option<units::Path>")]
    pub client_secret_file: Option<PathBuf>,
    /// PEM file with the authorities of the provider's certificate. When not set: the public ones.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// The scopes that are asked for besides `openid`.
    pub scopes: Vec<String>,
    /// The claim of the ID token that names the user in audit entries; `sub` where it is missing.
    pub name_claim: String,
    /// The claims of the ID token that `roles` looks at, each a text or a list. A dot leads into an object.
    pub role_claims: Vec<String>,
    /// The roles that values of those claims give: `VALUE=ROLE` for the cluster, or `VALUE=ROLE@DOMAIN`. The first entry
    /// that fits counts, and a user that none fits cannot log in.
    pub roles: Vec<String>,
}

impl Default for Admin {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 5280).into(),
            hosts: Vec::new(),
            former_metric_names: true,
            url: None,
            tls: false,
            ca: None,
            session_lifetime: 12 * HOUR,
            audit_retention: 90 * 24 * HOUR,
            oidc: Oidc::default(),
        }
    }
}

impl Default for Oidc {
    fn default() -> Self {
        Self {
            issuer: None,
            client_id: None,
            client_secret_file: None,
            ca: None,
            scopes: vec!["profile".to_owned(), "email".to_owned()],
            name_claim: "email".to_owned(),
            role_claims: vec!["groups".to_owned(), "roles".to_owned()],
            roles: Vec::new(),
        }
    }
}

impl Admin {
    /// The scheme of this port's URLs.
    pub const fn scheme(&self) -> &'static str {
        if self.tls { "https" } else { "http" }
    }

    /// `url` as browsers write it in `Origin`.
    pub fn origin(&self) -> Option<String> {
        Some(self.parsed_url()?.origin().ascii_serialization())
    }

    /// The name in `url`, and `hosts`.
    pub fn names(&self) -> Vec<String> {
        let of_url = self.parsed_url().and_then(|url| url.domain().map(str::to_owned));
        of_url.into_iter().chain(self.hosts.iter().cloned()).collect()
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        if let Some(url) = &self.url {
            require(is_url(url), "admin.url", NO_URL)?;
            let is_origin = self.parsed_url().is_some_and(|url| url.path() == "/");
            require(
                is_origin,
                "admin.url",
                "has a path, but the console is at `/` of its host",
            )?;
        }
        let times = [
            ("admin.session_lifetime", self.session_lifetime),
            ("admin.audit_retention", self.audit_retention),
        ];
        for (key, time) in times {
            require(time.as_secs() > 0, key, "must be at least 1s")?;
        }
        self.oidc.check()
    }

    fn parsed_url(&self) -> Option<Url> {
        Url::parse(self.url.as_ref()?).ok()
    }
}

impl Oidc {
    /// The role and the domain that these values of claims give; the domain is empty for the whole cluster.
    pub fn rights_of(&self, values: &[String], is_served: impl Fn(&str) -> bool) -> Option<(Role, String)> {
        let mut entries = self.roles.iter().filter_map(|entry| mapping(entry));
        let fitting = entries.find(|(value, _, domain)| {
            values.iter().any(|held| held == value) && (domain.is_empty() || is_served(domain))
        });
        fitting.map(|(_, role, domain)| (role, domain))
    }

    fn check(&self) -> Result<(), Problem> {
        let Some(issuer) = &self.issuer else {
            let problem = "is not set, and the rest of `[admin.oidc]` needs it";
            return require(*self == Self::default(), "admin.oidc.issuer", problem);
        };
        require(is_url(issuer), "admin.oidc.issuer", NO_URL)?;
        let has_client = self.client_id.as_ref().is_some_and(|id| !id.is_empty());
        require(has_client, "admin.oidc.issuer", "needs `admin.oidc.client_id`")?;
        let problem = "needs `admin.oidc.roles`, such as [\"ops=administrator\"]: nobody could log in";
        require(!self.roles.is_empty(), "admin.oidc.issuer", problem)?;
        let verdict = "neither VALUE=ROLE nor VALUE=ROLE@DOMAIN with the role reader, operator or administrator";
        require_each("admin.oidc.roles", &self.roles, |it| mapping(it).is_some(), verdict)
    }
}

/// An entry of `roles`. The value may have `=` itself, as a distinguished name has.
fn mapping(entry: &str) -> Option<(&str, Role, String)> {
    let (value, rights) = entry.rsplit_once('=')?;
    let (role, domain) = match rights.split_once('@') {
        Some((role, domain)) => (role, BareJid::new(None, domain.trim()).ok()?.as_str().to_owned()),
        None => (rights, String::new()),
    };
    Some((value.trim(), role.trim().parse().ok()?, domain)).filter(|(value, ..)| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_entry_that_fits_gives_the_role() {
        let entries = [
            "cn=ops,o=a=administrator",
            "all=operator@gone.example",
            "all = reader@Acme.Example",
        ];
        let oidc = Oidc {
            roles: entries.map(str::to_owned).into(),
            ..Oidc::default()
        };
        let rights = |values: &[&str]| {
            let values: Vec<_> = values.iter().map(|value| (*value).to_owned()).collect();
            oidc.rights_of(&values, |domain| domain == "acme.example")
        };
        assert_eq!(
            rights(&["all", "cn=ops,o=a"]),
            Some((Role::Administrator, String::new()))
        );
        assert_eq!(rights(&["all"]), Some((Role::Reader, "acme.example".to_owned())));
        assert_eq!(rights(&["ops", "administrator"]), None);
        for entry in ["ops", "=reader", "ops=king", "ops=reader@", "ops=reader@a b"] {
            assert_eq!(mapping(entry), None, "{entry}");
        }
    }
}
