//! Secrets of a sink: where they are read, and how they are kept out of answers.

use std::{fmt, path::PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What answers have in place of a secret.
pub(crate) const HIDDEN: &str = "***";

/// A secret, or the place from which the runner reads it at each connection. Only an administrator of the cluster may
/// name a file or a variable.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SinkSecret")]
pub enum Secret {
    /// A file where the sink runs.
    File(PathBuf),
    /// An environment variable of the process that runs the sink.
    Env(String),
    /// The text itself, which is stored in the cluster and shown as `***`.
    Value(String),
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "the file {}", path.display()),
            Self::Env(name) => write!(f, "the variable {name}"),
            Self::Value(_) => f.write_str(HIDDEN),
        }
    }
}

/// A URL without its password and the values of parameters that are named like secrets. It need not be a valid one.
pub(crate) fn hide_in_url(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    // A password may have `/` or `?` that its writer has not escaped, so the last `@` before a parameter's value ends it.
    let parameters = rest.find('?').and_then(|at| Some(at + rest[at..].find('=')?));
    let end = rest[..parameters.unwrap_or(rest.len())].rfind('@');
    let (login, rest) = match (rest.find(':'), end) {
        (Some(colon), Some(end)) if colon < end => (format!("{}:{HIDDEN}", &rest[..colon]), &rest[end..]),
        _ => (String::new(), rest),
    };
    let Some((place, query)) = rest.split_once('?') else {
        return format!("{scheme}{login}{rest}");
    };
    let parameters = query.split('&').map(|parameter| match parameter.split_once('=') {
        Some((name, _)) if is_secret(name) => format!("{name}={HIDDEN}"),
        _ => parameter.to_owned(),
    });
    format!("{scheme}{login}{place}?{}", parameters.collect::<Vec<_>>().join("&"))
}

fn is_secret(parameter: &str) -> bool {
    let name = parameter.to_ascii_lowercase();
    let words = ["pass", "pwd", "token", "secret", "key", "sig", "auth", "credential"];
    name != "sslkey" && (matches!(&*name, "p" | "code") || words.iter().any(|word| name.contains(word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_secrets() {
        for (url, shown) in [
            ("postgres://iot@db:5432/iot", "postgres://iot@db:5432/iot"),
            ("postgres://iot:s3@db/iot", "postgres://iot:***@db/iot"),
            ("postgres://iot:a/b?c@d@db/iot", "postgres://iot:***@db/iot"),
            ("postgres://db:1/x?password=a@b", "postgres://db:1/x?password=***"),
            ("http://db/write?db=iot&p=s3", "http://db/write?db=iot&p=***"),
            ("iot:s3@db", "iot:***@db"),
        ] {
            assert_eq!(hide_in_url(url), shown);
        }
    }
}
