//! `[external_services]`: STUN and TURN servers.

use std::{path::PathBuf, time::Duration};

use heronry_broker::account::external_services::{Server, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units;
use crate::text_file;

const SECRET_BYTES_MAX: u64 = 1024;

/// `[external_services]`: STUN and TURN servers that clients use for calls (XEP-0215). The same on all nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExternalServices {
    /// The servers, such as `stun:relay.example.org` or `turn:relay.example.org:3478?transport=tcp`; `stuns` and `turns` for TLS.
    pub uris: Vec<String>,
    /// File with the secret that the TURN servers verify credentials with: `static-auth-secret` of coturn. It is read at the start.
    #[schemars(with = "Option<units::Path>")]
    pub turn_secret_file: Option<PathBuf>,
    /// How long credentials for TURN are valid.
    #[serde(with = "units::Time")]
    pub credential_lifetime: Duration,
}

impl Default for ExternalServices {
    fn default() -> Self {
        Self {
            uris: Vec::new(),
            turn_secret_file: None,
            credential_lifetime: Duration::from_secs(12 * 3600),
        }
    }
}

impl ExternalServices {
    /// The settings of shards without the secret, which edges do not need.
    pub(super) fn without_secret(&self) -> Settings {
        Settings {
            servers: self.uris.iter().filter_map(|uri| Server::parse(uri)).collect(),
            turn_secret: String::new(),
            credential_lifetime: self.credential_lifetime,
        }
    }

    /// The settings of shards.
    ///
    /// # Errors
    /// A sentence, when the secret cannot be read or is empty.
    pub fn settings(&self) -> Result<Settings, String> {
        let Some(path) = &self.turn_secret_file else {
            return Ok(self.without_secret());
        };
        let file = format!("external_services.turn_secret_file {}", path.display());
        let secret =
            text_file::read(path, SECRET_BYTES_MAX).map_err(|error| format!("{file} cannot be read: {error}"))?;
        match secret.trim() {
            "" => Err(format!("{file} is empty")),
            secret => Ok(Settings {
                turn_secret: secret.to_owned(),
                ..self.without_secret()
            }),
        }
    }

    /// A key whose value cannot be used, and why.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        if self.credential_lifetime.as_secs() == 0 {
            return Some((
                "external_services.credential_lifetime",
                "must be at least 1s".to_owned(),
            ));
        }
        let problem = self.uris.iter().find_map(|uri| match Server::parse(uri) {
            None => Some(format!(
                "names `{uri}`, which is no URI such as `turn:relay.example.org:3478?transport=udp`"
            )),
            Some(server) if server.is_turn() && self.turn_secret_file.is_none() => Some(format!(
                "names `{uri}`, which needs `external_services.turn_secret_file`"
            )),
            Some(_) => None,
        });
        Some(("external_services.uris", problem?))
    }
}
