//! Configuration: the section `[gateway.onem2m]`.

use std::net::SocketAddr;

use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{etsi, remote, tree::is_name};

/// The oneM2M and ETSI M2M gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "OneM2m")]
pub struct Config {
    /// Addresses for oneM2M and ETSI M2M over HTTP. Credentials travel in clear.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Addresses for the same over HTTPS.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// The resource name of the CSE base, and the ID of the SCL.
    pub name: String,
    /// The CSE-ID, without its leading slash.
    pub cse_id: String,
    /// The URL at which the remote reaches a listener, such as `https://m2m.example.org`. Needed for `import`.
    pub public_url: String,
    /// A foreign CSE or SCL to exchange data with.
    pub remote: Remote,
}

/// A foreign CSE or SCL at which the gateway registers as an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "M2mRemote")]
pub struct Remote {
    /// The URL of its base resource, such as `https://cse.example.net/cse-in`. Empty: there is no remote.
    pub url: String,
    /// The first level of imported topics. Gateway processes with different remote need different names.
    pub name: String,
    /// What it speaks.
    pub standard: Standard,
    /// The name of the gateway's application there. The oneM2M originator is this name with a `C` in front.
    pub application: String,
    /// The value of the `Authorization` header, if it needs one.
    pub credentials: String,
    /// The local account that reads exported topics and publishes imported values.
    pub account: String,
    /// That account's password, or one of its tokens.
    pub password: String,
    /// Topics whose new values become content instances there.
    pub export: Vec<String>,
    /// Containers there, as paths below `url`, whose new content instances are published to the topic `NAME/PATH`.
    pub import: Vec<String>,
}

/// A generation of the M2M service layer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Standard {
    /// oneM2M, reference point Mca.
    #[default]
    OneM2m,
    /// ETSI M2M, reference points mIa and dIa.
    Etsi,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            listen_tls: Vec::new(),
            name: "heronry".to_owned(),
            cse_id: "id-heronry".to_owned(),
            public_url: String::new(),
            remote: Remote::default(),
        }
    }
}

impl Default for Remote {
    fn default() -> Self {
        Self {
            url: String::new(),
            name: "remote".to_owned(),
            standard: Standard::default(),
            application: "heronry".to_owned(),
            credentials: String::new(),
            account: String::new(),
            password: String::new(),
            export: Vec::new(),
            import: Vec::new(),
        }
    }
}

impl Config {
    /// Whether a listener or a remote is configured.
    pub fn is_enabled(&self) -> bool {
        !self.listen.is_empty() || !self.listen_tls.is_empty() || !self.remote.url.is_empty()
    }

    /// The first mistake, beginning with its key.
    pub fn check(&self) -> Result<(), String> {
        for (key, name) in [("name", &self.name), ("cse_id", &self.cse_id)] {
            if !is_name(name) || etsi::ROOTS.contains(&name.as_str()) || name == remote::NOTIFY {
                return Err(format!("{key}: `{name}` is reserved or not a resource name"));
            }
        }
        let remote = &self.remote;
        let rules = [
            (is_url(&remote.url), "url must begin with http:// or https://"),
            (is_name(&remote.name), "name is not a resource name"),
            (is_name(&remote.application), "application is not a resource name"),
            (!remote.password.is_empty(), "password is missing"),
            (
                remote.import.is_empty() || is_url(&self.public_url),
                "import needs gateway.onem2m.public_url",
            ),
            (
                remote
                    .import
                    .iter()
                    .all(|path| path.split('/').all(|level| !level.is_empty())),
                "import takes paths such as meter/power",
            ),
            (
                !remote.export.iter().any(|topic| topic.contains(['+', '#'])),
                "export takes no wildcards",
            ),
        ];
        match rules.iter().find(|(holds, _)| !holds) {
            Some((_, mistake)) if *remote != Remote::default() => Err(format!("remote.{mistake}")),
            _ => Ok(()),
        }
    }
}

pub(crate) fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_mistake_names_its_key() {
        let check = |config| serde_json::from_value::<Config>(config).unwrap().check();
        assert_eq!(check(json!({})), Ok(()));
        assert!(check(json!({ "name": "m2m" })).unwrap_err().starts_with("name:"));
        let remote = json!({ "remote": { "url": "http://localhost/cse", "password": "x", "import": ["a"] } });
        assert_eq!(
            check(remote).unwrap_err(),
            "remote.import needs gateway.onem2m.public_url"
        );
    }
}
