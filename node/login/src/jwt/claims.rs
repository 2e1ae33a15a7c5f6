//! Claims of a token whose signature, issuer and audience are right: its times, its account and its identity.

use std::{collections::BTreeMap, time::Duration};

use heronry_broker::identity::{ATTRIBUTES_MAX, Identity, ROLES_MAX};
use heronry_node_config::Jwt;
use serde_json::{Map, Value};

use crate::Refusal;

/// Claims about the token itself, which `${claim.NAME}` does not get.
const TECHNICAL: [&str; 8] = ["exp", "iat", "nbf", "jti", "auth_time", "nonce", "at_hash", "c_hash"];

/// Claims whose text is a list by definition (RFC 8693 §4.2; `scp` is Microsoft's name).
const SCOPES: [&str; 2] = ["scope", "scp"];

/// What else `auth.jwt.split_roles` splits a text at.
const BETWEEN_ROLES: [char; 2] = [' ', ','];

/// The claims of one token.
pub(crate) struct Claims(Map<String, Value>);

impl Claims {
    /// Leaves out what a user has typed and not confirmed (OpenID Connect Core §5.1, §5.7).
    pub(crate) fn new(all: Map<String, Value>) -> Self {
        let mut claims = Self(all);
        for name in ["email", "phone_number"] {
            if claims.is_unverified(name) {
                claims.0.remove(name);
            }
        }
        claims
    }

    /// Whether the issuer says so of a claim. Some write the boolean as a text.
    pub(crate) fn is_unverified(&self, name: &str) -> bool {
        let said = self.text(&format!("{name}_verified"));
        said.is_some_and(|said| !said.eq_ignore_ascii_case("true") && said != "1")
    }

    /// The first of `auth.jwt.role_claims` whose roles depend on `auth.jwt.split_roles`, and that is no scope.
    pub(super) fn ambiguous<'c>(&self, config: &'c Jwt) -> Option<&'c str> {
        let mut paths = config.role_claims.iter().map(String::as_str);
        paths.find(|path| !SCOPES.contains(path) && self.text(path).is_some_and(|text| text.contains(BETWEEN_ROLES)))
    }

    /// When the token expires, since 1970 as `now` is (RFC 7519 §4.1.4 to §4.1.6).
    pub(crate) fn expiry(&self, now: Duration, leeway: Duration) -> Result<Duration, Refusal> {
        for name in ["nbf", "iat"] {
            let ahead = self.time(name)?.unwrap_or_default().saturating_sub(now);
            if ahead > leeway {
                let why = format!("{name} is {} s ahead of this clock (auth.jwt.leeway)", ahead.as_secs());
                return Err(Refusal::new("not-yet-valid", why));
            }
        }
        match self.time("exp")?.unwrap_or_default() {
            expiry if expiry > now => Ok(expiry),
            expiry => {
                let why = format!("the token has expired {} s ago", (now - expiry).as_secs());
                Err(Refusal::new("expired", why))
            }
        }
    }

    /// The text of a claim that is a text, a number or a boolean.
    pub(crate) fn text(&self, path: &str) -> Option<String> {
        scalar(at(&self.0, path)?)
    }

    /// The texts of a claim that is a list, or its one text.
    pub(crate) fn texts(&self, path: &str) -> Vec<String> {
        match at(&self.0, path) {
            Some(Value::Array(values)) => values.iter().filter_map(scalar).collect(),
            value => value.and_then(scalar).into_iter().collect(),
        }
    }

    /// The roles, attributes and claims of the session.
    ///
    /// A value that is left out fails an allow and triggers a deny, and no rule can name a malformed role. A role that
    /// did not fit would escape a deny, so that refuses the token.
    pub(super) fn identity(&self, config: &Jwt) -> Result<Identity, Refusal> {
        let roles = config.role_claims.iter().flat_map(|path| match at(&self.0, path) {
            Some(Value::Array(roles)) => roles.iter().filter_map(Value::as_str).collect(),
            Some(Value::String(text)) if config.split_roles != Some(false) => text.split(BETWEEN_ROLES).collect(),
            Some(Value::String(text)) if SCOPES.contains(&path.as_str()) => text.split(' ').collect(),
            one => Vec::from_iter(one.and_then(Value::as_str)),
        });
        let roles = roles.filter(|role| Identity::check_role(role).is_ok());
        let mut roles: Vec<_> = roles.map(str::to_owned).collect();
        roles.sort_unstable();
        roles.dedup();
        if roles.len() > ROLES_MAX {
            let why = format!("the token gives more than {ROLES_MAX} roles (auth.jwt.role_claims)");
            return Err(Refusal::new("bad-claim", why));
        }
        let attributes = config.attributes().map(|(name, path)| (name, self.text(path)));
        let claims = self.0.iter().filter(|(name, _)| !TECHNICAL.contains(&name.as_str()));
        Ok(Identity {
            roles,
            attributes: values(attributes),
            claims: values(claims.map(|(name, value)| (name.as_str(), scalar(value)))),
            ..Identity::default()
        })
    }

    fn time(&self, name: &str) -> Result<Option<Duration>, Refusal> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        match value.as_f64().map(Duration::try_from_secs_f64) {
            Some(Ok(time)) => Ok(Some(time)),
            _ => Err(Refusal::new("bad-claim", format!("{name} is no time in seconds"))),
        }
    }
}

/// The claim at a path. A name may have dots itself, as `https://example.org/roles` has.
fn at<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    let within = |(dot, _): (usize, &str)| at(object.get(&path[..dot])?.as_object()?, &path[dot + 1..]);
    object.get(path).or_else(|| path.match_indices('.').find_map(within))
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// The first values that an identity can have.
fn values<'a>(all: impl Iterator<Item = (&'a str, Option<String>)>) -> BTreeMap<String, String> {
    let present = all.filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let usable = present.filter(|(name, value)| !value.is_empty() && Identity::check_attribute(name, value).is_ok());
    usable.take(ATTRIBUTES_MAX).collect()
}
