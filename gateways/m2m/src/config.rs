//! Configuration: the section `[gateway.onem2m]`.

use std::net::SocketAddr;

use heronry_gateway::{SecretText, units};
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
    /// The standard that the remote speaks.
    pub standard: Standard,
    /// The name of the gateway's application there. The oneM2M originator is this name with a `C` in front.
    pub application: String,
    /// The value of the `Authorization` header, if it needs one. `heronry config show` leaves it out.
    #[serde(skip_serializing, deserialize_with = "units::secret")]
    #[schemars(with = "Option<String>")]
    pub credentials: Option<SecretText>,
    /// The local account that reads exported topics and publishes imported values.
    pub account: String,
    /// That account's password, or one of its tokens. `heronry config show` leaves it out.
    #[serde(skip_serializing, deserialize_with = "units::secret")]
    #[schemars(with = "Option<String>")]
    pub password: Option<SecretText>,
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
            credentials: None,
            account: String::new(),
            password: None,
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

    /// Checks the values without opening anything.
    ///
    /// # Errors
    /// The first key that is wrong, and why.
    pub fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let require = |holds: bool, key, reason| holds.then_some(()).ok_or((key, reason));
        let names = [
            ("gateway.onem2m.name", &self.name),
            ("gateway.onem2m.cse_id", &self.cse_id),
            ("gateway.onem2m.remote.name", &self.remote.name),
            ("gateway.onem2m.remote.application", &self.remote.application),
        ];
        for (key, name) in names {
            let is_reserved = etsi::ROOTS.contains(&name.as_str()) || name == remote::NOTIFY;
            require(is_name(name) && !is_reserved, key, "is reserved or not a resource name")?;
        }
        if self.remote == Remote::default() {
            return Ok(());
        }
        let Remote {
            url,
            password,
            export,
            import,
            ..
        } = &self.remote;
        require(is_url(url), "gateway.onem2m.remote.url", "must be an HTTP or HTTPS URL")?;
        require(password.is_some(), "gateway.onem2m.remote.password", "is missing")?;
        let is_reachable = import.is_empty() || is_url(&self.public_url);
        require(is_reachable, "gateway.onem2m.public_url", "is needed for imports")?;
        let are_paths = !import.iter().any(|path| path.split('/').any(str::is_empty));
        require(are_paths, "gateway.onem2m.remote.import", "takes paths such as a/b")?;
        let are_topics = !export.iter().any(|topic| topic.contains(['+', '#']));
        require(are_topics, "gateway.onem2m.remote.export", "takes no wildcards")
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
    fn debug_shows_no_secret() {
        let remote = json!({ "remote": { "password": "wherefore", "credentials": "Bearer wherefore" } });
        let config: Config = serde_json::from_value(remote).unwrap();
        assert_eq!(config.remote.password, Some("wherefore".into()));
        assert!(!format!("{config:?}").contains("wherefore"));
    }

    #[test]
    fn a_mistake_names_its_key() {
        let check = |config| serde_json::from_value::<Config>(config).unwrap().check();
        assert_eq!(check(json!({})), Ok(()));
        assert_eq!(check(json!({ "name": "m2m" })).unwrap_err().0, "gateway.onem2m.name");
        let remote = json!({ "remote": { "url": "http://localhost/cse", "password": "x", "import": ["a"] } });
        assert_eq!(check(remote).unwrap_err().0, "gateway.onem2m.public_url");
    }
}
