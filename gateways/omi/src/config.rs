//! `[gateway.omi]`.

use std::{net::SocketAddr, time::Duration};

use heronry_gateway::{SecretText, StartError, component, units};
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Partners;

/// `[gateway.omi]`: the gateway for O-MI, O-DF and QLM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Addresses for HTTP and WebSocket without TLS. Passwords travel in clear.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Addresses for HTTP and WebSocket over TLS.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// The gateway's XMPP address, such as `omi.example.org`. Unset, there is no O-MI over XMPP.
    pub component: Option<String>,
    /// Its secret in `component.secrets`. `heronry config show` leaves it out.
    #[serde(skip_serializing, deserialize_with = "units::secret")]
    #[schemars(with = "Option<String>")]
    pub component_secret: Option<SecretText>,
    /// The host and port of `component.listen`.
    pub component_server: String,
    /// Whose requests are piggy-backed to a device: `domain` (accounts of its domain and its contacts) or `contacts` (accounts that may see its
    /// presence). Its block list always applies.
    #[schemars(with = "String")]
    pub device_access: DeviceAccess,
    /// How long a device has to answer a piggy-backed request before it gets it again.
    #[serde(with = "units::Time")]
    pub resend_after: Duration,
    /// How often a subscription with a callback looks for new InfoItems in its Objects; at least 100 ms.
    #[serde(with = "units::Time")]
    pub rescan_interval: Duration,
    /// Other O-MI nodes: a table for each, or a list of `NAME.KEY=VALUE`. The keys are `url`, `version`, `user`, `password`, `account`,
    /// `account_password`, `import`, `export`, `prefix` and `poll_interval`. `heronry config show` leaves them out.
    #[serde(skip_serializing)]
    #[schemars(with = "Vec<String>")]
    pub partners: Partners,
}

/// Whose requests reach a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeviceAccess {
    /// Accounts of its domain, and its contacts.
    Domain,
    /// Accounts that may see its presence.
    Contacts,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            listen_tls: Vec::new(),
            component: None,
            component_secret: None,
            component_server: "127.0.0.1:5347".to_owned(),
            device_access: DeviceAccess::Domain,
            resend_after: Duration::from_secs(10),
            rescan_interval: Duration::from_secs(5),
            partners: Partners::default(),
        }
    }
}

impl Config {
    /// Whether there is anything to start.
    pub fn is_enabled(&self) -> bool {
        let listens = !self.listen.is_empty() || !self.listen_tls.is_empty();
        listens || self.component.is_some() || self.partners != Partners::default()
    }

    /// Validates the component and the partners.
    ///
    /// # Errors
    /// A sentence that names the key.
    pub fn check(&self) -> Result<(), StartError> {
        self.component()?;
        self.partners.parse().map(drop)
    }

    pub(crate) fn component(&self) -> Result<Option<component::Options>, StartError> {
        let Some(name) = &self.component else {
            return Ok(None);
        };
        let invalid = |problem| StartError::Config(format!("gateway.omi.component {problem}"));
        Ok(Some(component::Options {
            domain: BareJid::new(None, name).map_err(|_| invalid("must be a domain name"))?,
            secret: self
                .component_secret
                .as_ref()
                .ok_or_else(|| invalid("needs gateway.omi.component_secret"))?
                .expose()
                .to_owned(),
            server: self.component_server.clone(),
        }))
    }
}
