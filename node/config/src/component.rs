//! `[component]`: external components (XEP-0114), their secrets, privileges and delegations.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use heronry_broker::component::{self, Balance, Delegation, Privileges};
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Config, problem::Problem, units};
use crate::Begins;

/// `[component]`: programs that serve a domain of their own, such as gateways (XEP-0114). Keys other than the listeners are the same on all
/// cluster nodes. They take a table by domain, or a list of `DOMAIN=VALUE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Component {
    /// Where components connect without encryption, by convention at port 5347. An address or a list; an empty list opens none.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Where components connect with TLS from the first byte.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// The components that may connect, each with its secret: `irc.example.org=SECRET`. `heronry config show` leaves them out.
    #[serde(skip_serializing)]
    #[schemars(with = "Vec<String>")]
    pub secrets: ByDomain,
    /// Which of several connections gets a stanza: `sender` (one for each bare JID that sends; the default), `recipient`, `round-robin`, or
    /// `standby` (the oldest).
    #[schemars(with = "Vec<String>")]
    pub balance: ByDomain,
    /// The one of `domains` that lists a component, and whose accounts its privileges and delegations are about. By default the nearest one above
    /// its name, or else the first.
    #[schemars(with = "Vec<String>")]
    pub hosts: ByDomain,
    /// What a component may do for accounts (XEP-0356): `roster:get|set|both|no-push`, `message:outgoing`, `iq:get|set|both:NAMESPACE`,
    /// `presence:managed_entity|roster`.
    #[schemars(with = "Vec<String>")]
    pub privileges: ByDomain,
    /// Namespaces whose requests a component answers in place of the broker (XEP-0355), each followed by its filtering attributes, if any.
    #[schemars(with = "Vec<String>")]
    pub delegations: ByDomain,
}

impl Component {
    /// The listeners, each with its key.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
        let keys = [
            ("component.listen", false, &self.listen),
            ("component.listen_tls", true, &self.listen_tls),
        ];
        keys.into_iter().flat_map(|(key, tls, addresses)| {
            addresses
                .iter()
                .map(move |address| (key, Begins::Component { tls }, *address))
        })
    }
}

/// Entries of the form `DOMAIN=VALUE`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Written")]
pub struct ByDomain(pub Vec<String>);

#[derive(Deserialize)]
#[serde(untagged)]
enum Written {
    List(Vec<String>),
    Table(BTreeMap<String, Values>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    One(String),
    Many(Vec<String>),
    /// To TOML a domain without quotes is a path of tables.
    Labels(BTreeMap<String, Self>),
}

impl Values {
    fn entries(self, domain: &str) -> Vec<String> {
        match self {
            Self::One(value) => vec![format!("{domain}={value}")],
            Self::Many(values) => values.iter().map(|value| format!("{domain}={value}")).collect(),
            Self::Labels(labels) => labels
                .into_iter()
                .flat_map(|(label, values)| values.entries(&format!("{domain}.{label}")))
                .collect(),
        }
    }
}

impl From<Written> for ByDomain {
    fn from(written: Written) -> Self {
        Self(match written {
            Written::List(entries) => entries,
            Written::Table(table) => table
                .into_iter()
                .flat_map(|(domain, values)| values.entries(&domain))
                .collect(),
        })
    }
}

/// Values may be secrets.
impl fmt::Debug for ByDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries", self.0.len())
    }
}

impl ByDomain {
    fn parse(&self, key: &'static str) -> Result<BTreeMap<BareJid, Vec<&str>>, Problem> {
        let mut by_domain: BTreeMap<BareJid, Vec<&str>> = BTreeMap::new();
        for (entry, number) in self.0.iter().zip(1..) {
            let parsed = entry
                .split_once('=')
                .and_then(|(domain, value)| Some((BareJid::new(None, domain).ok()?, value)));
            let Some((domain, value)) = parsed.filter(|(_, value)| !value.is_empty()) else {
                return Err((
                    key,
                    format!("needs a domain and a value in entry {number}: write `DOMAIN=VALUE`"),
                ));
            };
            by_domain.entry(domain).or_default().push(value);
        }
        Ok(by_domain)
    }

    /// Has `set` give each component its values.
    fn apply(
        &self,
        key: &'static str,
        components: &mut [component::Component],
        set: impl Fn(&mut component::Component, &[&str]) -> Result<(), String>,
    ) -> Result<(), Problem> {
        for (domain, values) in self.parse(key)? {
            let component = components.iter_mut().find(|component| component.domain == domain);
            let component =
                component.ok_or_else(|| (key, format!("names `{domain}`, which is not in `component.secrets`")))?;
            set(component, &values).map_err(|problem| (key, format!("is wrong for `{domain}`: {problem}")))?;
        }
        Ok(())
    }
}

impl Config {
    /// The components; none when the configuration has not passed its check.
    pub fn components(&self) -> Vec<component::Component> {
        self.checked_components().unwrap_or_default()
    }

    pub(super) fn checked_components(&self) -> Result<Vec<component::Component>, Problem> {
        let (section, key) = (&self.component, "component.secrets");
        let hosts: Vec<BareJid> = self
            .domains
            .iter()
            .filter_map(|domain| BareJid::new(None, domain).ok())
            .collect();
        let mut components = Vec::new();
        for (domain, secrets) in section.secrets.parse(key)? {
            let [secret] = secrets[..] else {
                return Err((key, format!("names `{domain}` twice")));
            };
            if hosts.contains(&domain) || self.pubsub_services().contains(&domain.as_str().into()) {
                return Err((key, format!("names `{domain}`, which the broker serves itself")));
            }
            let above = hosts
                .iter()
                .filter(|host| domain.as_str().ends_with(&format!(".{host}")));
            let host = above.max_by_key(|host| host.as_str().len()).or_else(|| hosts.first());
            components.extend(host.map(|host| component::Component::new(domain, host.clone(), secret)));
        }
        section
            .balance
            .apply("component.balance", &mut components, |component, values| {
                component.balance = match values {
                    ["sender"] => Balance::Sender,
                    ["recipient"] => Balance::Recipient,
                    ["round-robin"] => Balance::RoundRobin,
                    ["standby"] => Balance::Standby,
                    _ => return Err("take one of `sender`, `recipient`, `round-robin`, `standby`".to_owned()),
                };
                Ok(())
            })?;
        section
            .hosts
            .apply("component.hosts", &mut components, |component, values| {
                component.host = hosts
                    .iter()
                    .find(|host| values == [host.as_str()])
                    .ok_or("take one of `domains`")?
                    .clone();
                Ok(())
            })?;
        section
            .privileges
            .apply("component.privileges", &mut components, |component, values| {
                component.privileges = Privileges::parse(values.iter().copied())?;
                Ok(())
            })?;
        section
            .delegations
            .apply("component.delegations", &mut components, |component, values| {
                component.delegations = values
                    .iter()
                    .copied()
                    .map(Delegation::parse)
                    .collect::<Result<_, _>>()?;
                Ok(())
            })?;
        if !components.is_empty() {
            self.limits.check_component_credit()?;
        }
        Ok(components)
    }
}
