//! The hook's answer, as docs/access/logins.md describes it.

use std::{collections::BTreeMap, time::Duration};

use heronry_broker::identity::Identity;
use reqwest::StatusCode;
use serde::Deserialize;

/// What the hook has said about a login.
pub(super) enum Answer {
    Allow(Allowed),
    Deny,
    Pass,
}

/// The terms of a login that is allowed.
pub(super) struct Allowed {
    /// The name of the account, if that is not the user name.
    pub(super) account: Option<String>,
    pub(super) identity: Identity,
    /// Since 1970.
    pub(super) expiry: Option<Duration>,
}

#[derive(Deserialize)]
struct Body {
    result: String,
    account: Option<String>,
    roles: Option<Vec<String>>,
    attributes: Option<BTreeMap<String, String>>,
    expires_at: Option<f64>,
    expires_in: Option<f64>,
}

impl Answer {
    /// Reads a response that has come at `now`, since 1970.
    ///
    /// # Errors
    /// A sentence, if it is no answer. It repeats nothing of a body that is not understood, which may echo a password.
    pub(super) fn read(status: StatusCode, body: &[u8], now: Duration) -> Result<Self, String> {
        match status {
            StatusCode::OK => {}
            StatusCode::FORBIDDEN => return Ok(Self::Deny),
            _ => return Err(format!("the answer is {status}")),
        }
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let mut json = serde_json::Deserializer::from_slice(body);
        let body: Body = serde_path_to_error::deserialize(&mut json)
            .map_err(|error| problem(&error.path().to_string(), error.inner()))?;
        json.end().map_err(|error| problem(".", &error))?;
        match body.result.as_str() {
            "allow" => body.allowed(now).map(Self::Allow),
            "deny" => Ok(Self::Deny),
            "pass" => Ok(Self::Pass),
            _ => Err("the result is none of allow, deny and pass".to_owned()),
        }
    }
}

impl Body {
    fn allowed(self, now: Duration) -> Result<Allowed, String> {
        let mut identity = Identity {
            roles: self.roles.unwrap_or_default(),
            attributes: self.attributes.unwrap_or_default(),
            ..Identity::default()
        };
        identity.roles.sort_unstable();
        identity.roles.dedup();
        identity.check().map_err(|error| error.to_string())?;
        let ends = [
            self.expires_at,
            self.expires_in.map(|seconds| now.as_secs_f64() + seconds),
        ];
        let end = ends.into_iter().flatten().reduce(f64::min);
        let expiry = end.map(Duration::try_from_secs_f64).transpose();
        Ok(Allowed {
            account: self.account,
            identity,
            expiry: expiry.map_err(|_| "expires_at or expires_in is no time in seconds")?,
        })
    }
}

/// The sentence for an error in the field at `path`, which is `.` for the whole body. It has no value.
fn problem(path: &str, error: &serde_json::Error) -> String {
    let (line, column) = (error.line(), error.column());
    if error.is_data() && path != "." {
        let field = path.escape_debug().to_string();
        return format!("the answer's field `{field:.160}` has the wrong type, at {line}:{column}");
    }
    format!("the answer is no JSON object with a result, at {line}:{column}")
}
