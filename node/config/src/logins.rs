//! `[auth.jwt]` and `[auth.http]`: logins that are verified outside the cluster.

use std::{path::PathBuf, time::Duration};

use heronry_broker::identity::{ATTRIBUTES_MAX, Identity};
use heronry_xmpp::{jid::BareJid, sasl::OutsideMethods};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Auth,
    problem::{Problem, require, require_each},
    units,
};

/// The longest token, in bytes.
pub const TOKEN_BYTES_MAX: usize = 16 << 10;

/// `[auth.jwt]`: logins with a JSON Web Token as the password, such as an access token of OpenID Connect. The same on all
/// edges and gateways.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Jwt {
    /// What a token's `iss` must be, letter for letter. Without `public_key` and `jwks_url` it is also the URL at which
    /// the provider's keys are discovered. When not set: no token logs in.
    pub issuer: Option<String>,
    /// What a token's `aud` must be or include. Required with `issuer`.
    pub audience: Option<String>,
    /// The claim that has the audience. Access tokens of Amazon Cognito have it in `client_id`.
    pub audience_claim: String,
    /// PEM file with the public keys or certificates that sign tokens: RSA, P-256, P-384 or Ed25519. A new file needs no
    /// restart.
    #[schemars(with = "Option<units::Path>")]
    pub public_key: Option<PathBuf>,
    /// URL of the provider's keys (RFC 7517), in place of their discovery.
    pub jwks_url: Option<String>,
    /// PEM file with the authorities of the provider's certificate. When not set: the public ones.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// The claim that names the account. A dot leads into an object.
    pub account_claim: String,
    /// The domain of those accounts. When not set: the first of `domains`.
    #[schemars(with = "Option<units::Domain>")]
    pub domain: Option<String>,
    /// Whether an account that does not exist is made at its first login, without a password.
    pub create_accounts: bool,
    /// Claims that give the session roles, such as `realm_access.roles`: each a list or a text.
    pub role_claims: Vec<String>,
    /// Whether such a text is split into roles at blanks and commas, so that `former admin` gives `admin`. `scope` and
    /// `scp` are always split at blanks. When not set: it is, and the log warns at the first such token.
    pub split_roles: Option<bool>,
    /// Claims that give the session attributes: `CLAIM`, or `ATTRIBUTE=CLAIM`.
    pub attribute_claims: Vec<String>,
    /// How far `nbf` and `iat` may be ahead of this machine's clock. `exp` has no leeway.
    #[serde(with = "units::Time")]
    pub leeway: Duration,
    /// Whether a token may log in to the account of an administrator.
    pub allow_admins: bool,
    /// Whether a token may log in to an account that has a password.
    pub allow_password_accounts: bool,
}

/// `[auth.http]`: a service of yours that judges the passwords of accounts which have none here. The same on all edges and
/// gateways.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpHook {
    /// The URL that gets a POST for a login, with its password. When not set: there is no hook.
    pub url: Option<String>,
    /// PEM file with the authorities of the hook's certificate. When not set: the public ones.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// File with a secret that the hook gets as `Authorization: Bearer SECRET`. It is read at the start.
    #[schemars(with = "Option<units::Path>")]
    pub token_file: Option<PathBuf>,
    /// The domains whose logins the hook judges. When empty: the first of `domains`.
    pub domains: Vec<String>,
    /// Whether an account that does not exist is made at its first login, without a password.
    pub create_accounts: bool,
    /// Whether the hook may let a client in to the account of an administrator.
    pub allow_admins: bool,
    /// Whether it may do so for an account that has a password. Then it also gets the wrong passwords of such accounts.
    pub allow_password_accounts: bool,
    /// How long a login waits for its turn, and again for the answer; at most 10s. Then the client is told to try again.
    #[serde(with = "units::Time")]
    pub timeout: Duration,
    /// Most requests that one edge has open at the hook.
    pub requests_max: u16,
    /// Most logins of one edge that wait for the hook; the next is told to try again.
    pub waiting_max: u32,
    /// How long an edge remembers an answer that allows. So long a password that you have revoked may still log in.
    #[serde(with = "units::Time")]
    pub cache_time: Duration,
    /// How long it remembers any other answer.
    #[serde(with = "units::Time")]
    pub denial_cache_time: Duration,
    /// Most answers that an edge remembers.
    pub cache_entries_max: u32,
    /// Whether an answer holds only for the same client identifier, protocol and address. `false` spares a hook that
    /// looks at none of them.
    pub cache_per_client: bool,
}

impl Default for Jwt {
    fn default() -> Self {
        Self {
            issuer: None,
            audience: None,
            audience_claim: "aud".to_owned(),
            public_key: None,
            jwks_url: None,
            ca: None,
            account_claim: "sub".to_owned(),
            domain: None,
            create_accounts: true,
            role_claims: vec!["roles".to_owned()],
            split_roles: None,
            attribute_claims: Vec::new(),
            leeway: Duration::from_secs(30),
            allow_admins: false,
            allow_password_accounts: false,
        }
    }
}

impl Default for HttpHook {
    fn default() -> Self {
        Self {
            url: None,
            ca: None,
            token_file: None,
            domains: Vec::new(),
            create_accounts: true,
            allow_admins: false,
            allow_password_accounts: false,
            timeout: Duration::from_secs(3),
            requests_max: 16,
            waiting_max: 4096,
            cache_time: Duration::from_secs(300),
            denial_cache_time: Duration::from_secs(5),
            cache_entries_max: 100_000,
            cache_per_client: true,
        }
    }
}

impl Auth {
    /// Whether tokens and the hook are configured.
    pub fn outside(&self) -> OutsideMethods {
        OutsideMethods {
            tokens: self.jwt.issuer.is_some(),
            passwords: self.http.url.is_some(),
            certificates: false,
        }
    }

    /// Puts the domains of tokens and of the hook into the form in which they are compared.
    pub(super) fn prepare_outside(&mut self) -> Result<(), Problem> {
        let of_tokens = self.jwt.domain.iter_mut().map(|domain| ("auth.jwt.domain", domain));
        let of_hook = self.http.domains.iter_mut().map(|domain| ("auth.http.domains", domain));
        for (key, domain) in of_tokens.chain(of_hook) {
            let prepared = BareJid::new(None, domain)
                .map_err(|error| (key, format!("names `{domain}`, which is not a domain: {error}")))?;
            prepared.domain().clone_into(domain);
        }
        Ok(())
    }
}

impl Jwt {
    /// The attributes, each with its claim.
    pub fn attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.attribute_claims.iter().map(|entry| attribute(entry))
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        let Some(issuer) = &self.issuer else {
            let problem = "is not set, and the rest of `[auth.jwt]` needs it: set it to the `iss` of your tokens";
            return require(*self == Self::default(), "auth.jwt.issuer", problem);
        };
        require(!issuer.is_empty(), "auth.jwt.issuer", "is empty")?;
        let has_audience = self.audience.as_ref().is_some_and(|audience| !audience.is_empty());
        let problem = "needs `auth.jwt.audience`: set that to the `aud` of the tokens for this broker";
        require(has_audience, "auth.jwt.issuer", problem)?;
        match (&self.public_key, &self.jwks_url) {
            (Some(_), Some(_)) => require(false, "auth.jwt.jwks_url", "excludes `auth.jwt.public_key`"),
            (Some(_), None) => Ok(()),
            (None, Some(url)) => require(is_url(url), "auth.jwt.jwks_url", NO_URL),
            (None, None) => {
                let problem =
                    "is no URL at which keys can be discovered: set `auth.jwt.public_key` or `auth.jwt.jwks_url`";
                require(is_url(issuer), "auth.jwt.issuer", problem)
            }
        }?;
        require(!self.audience_claim.is_empty(), "auth.jwt.audience_claim", "is empty")?;
        require(!self.account_claim.is_empty(), "auth.jwt.account_claim", "is empty")?;
        let (key, entries) = ("auth.jwt.attribute_claims", &self.attribute_claims);
        let is_attribute = |entry: &str| {
            let (name, claim) = attribute(entry);
            Identity::check_attribute(name, "").is_ok() && !claim.is_empty()
        };
        require_each(key, entries, is_attribute, "neither CLAIM nor ATTRIBUTE=CLAIM")?;
        let problem = format!("has more than {ATTRIBUTES_MAX} entries");
        require(entries.len() <= ATTRIBUTES_MAX, key, &problem)
    }
}

impl HttpHook {
    pub(super) fn check(&self) -> Result<(), Problem> {
        let Some(url) = &self.url else {
            let problem = "is not set, and the rest of `[auth.http]` needs it";
            return require(*self == Self::default(), "auth.http.url", problem);
        };
        require(is_url(url), "auth.http.url", NO_URL)?;
        let is_prompt = !self.timeout.is_zero() && self.timeout <= Duration::from_secs(10);
        require(is_prompt, "auth.http.timeout", "must be more than 0s and at most 10s")?;
        require(self.requests_max > 0, "auth.http.requests_max", "must be at least 1")?;
        require(self.waiting_max > 0, "auth.http.waiting_max", "must be at least 1")?;
        let problem = "must be at least 1; `auth.http.cache_time = \"0s\"` turns the cache off";
        require(self.cache_entries_max > 0, "auth.http.cache_entries_max", problem)
    }
}

pub(super) const NO_URL: &str = "must be a URL that begins with https:// or http://";

pub(super) fn is_url(text: &str) -> bool {
    reqwest::Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
}

fn attribute(entry: &str) -> (&str, &str) {
    entry.split_once('=').unwrap_or((entry, entry))
}
