//! The scenario as it is written in TOML (`docs/operate/load-tests.md`). A key that a behaviour may fill in is an `Option`.

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf, time::Duration};

use serde::Deserialize;

use super::{
    pattern::Pattern,
    payload::Size,
    threshold::{Figure, Limit},
};

/// A load test: servers, groups of devices, phases and thresholds.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    /// The title of reports. Empty: the name of the file.
    pub name: String,
    /// What the scenario is for.
    pub description: String,
    /// Decides all times and payloads.
    pub seed: u64,
    /// How long devices publish before anything is measured.
    pub warmup: Time,
    /// The measured phase.
    pub duration: Time,
    /// The longest wait for outstanding acknowledgements and deliveries afterwards.
    pub drain: Time,
    /// How long the server may take for a login, and how long the ramp may stall.
    pub patience: Time,
    /// The most logins under way in one process. A storm has no such bound.
    pub logins_at_once: u32,
    /// The ways into the broker, by name.
    pub servers: BTreeMap<String, Server>,
    /// The devices, by the name of their group.
    pub groups: BTreeMap<String, Group>,
    /// Limits on the totals.
    pub thresholds: BTreeMap<Figure, Limit>,
}

/// One way into the broker: a protocol, and addresses that speak it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Server {
    /// What devices speak.
    pub protocol: Protocol,
    /// `HOST:PORT`, used in turn. Empty: the protocol's port on 127.0.0.1.
    pub addresses: Vec<String>,
    /// Local addresses, used in turn. Empty: the system chooses.
    pub sources: Vec<IpAddr>,
    /// Whether and how connections are encrypted.
    pub tls: Encryption,
    /// A PEM file of trusted certificates. Without it the authorities of browsers are trusted.
    pub ca: Option<PathBuf>,
    /// `false` accepts any certificate.
    pub verify: Option<bool>,
    /// The name in the certificate, and the domain of XMPP accounts.
    pub domain: Option<String>,
    /// The user name. Without it MQTT devices are anonymous.
    pub user: Option<Pattern>,
    /// The password.
    pub password: Option<Pattern>,
    /// XMPP: the SASL mechanism.
    pub mechanism: Option<String>,
    /// XMPP: the address of the pubsub service.
    pub pubsub: Option<String>,
}

/// What devices speak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// MQTT 3.1.1.
    #[default]
    Mqtt,
    /// MQTT 5.
    Mqtt5,
    /// XMPP.
    Xmpp,
}

/// Whether and how connections are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Encryption {
    /// TCP alone.
    #[default]
    None,
    /// TLS from the first byte.
    Direct,
    /// XMPP's STARTTLS.
    Starttls,
}

/// Devices that do the same.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Group {
    /// The name of their server. It may be left out when there is one.
    pub server: Option<String>,
    /// Defaults for the other keys.
    pub behaviour: Option<Behaviour>,
    /// How many there are in all parts together. Default: 1.
    pub count: Option<u32>,
    /// The `{n}` of the first.
    pub first: u32,
    /// The time over which they connect.
    pub ramp: Time,
    /// MQTT's client identifier, XMPP's resource.
    pub client_id: Option<Pattern>,
    /// Replaces the server's.
    pub user: Option<Pattern>,
    /// Replaces the server's.
    pub password: Option<Pattern>,
    /// Whether a session outlives its connection.
    pub session: Option<Session>,
    /// MQTT: the topic of a will, which subscribers count.
    pub will: Option<Pattern>,
    /// The longest silence of a device; 0 sends no pings.
    pub keep_alive: Option<Time>,
    /// The mean life of a connection; 0 is for ever.
    pub churn: Option<Time>,
    /// How long a device stays away after churn or a storm.
    pub offline: Option<Time>,
    /// When, in the measured phase, all connections are cut at once.
    pub storm: Option<Time>,
    /// What they send.
    pub publish: Option<Publish>,
    /// What they receive.
    pub subscribe: Option<Subscribe>,
    /// Limits on the figures of this group.
    pub thresholds: BTreeMap<Figure, Limit>,
}

/// A kind of device: defaults for the keys of a [`Group`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Behaviour {
    /// Reports a reading at fixed intervals.
    Meter,
    /// Reports positions during rides, and loses its connection now and then.
    Bike,
    /// Reports for a thousand things over one connection.
    Gateway,
    /// Loses its connection together with all others, and comes back at once.
    Storm,
}

/// Whether a session outlives its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Session {
    /// It ends with the connection.
    Clean,
    /// The server keeps it: MQTT's persistent session, XMPP's resumption (XEP-0198).
    Persistent,
}

/// What the devices of a group send.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Publish {
    /// The MQTT topic or pubsub node.
    pub topic: Option<Pattern>,
    /// XMPP, instead of `topic`: the group whose devices get chat messages, each from its counterpart.
    pub to: Option<String>,
    /// 0, 1 or 2. Default: 1.
    pub qos: Option<u8>,
    /// MQTT's RETAIN.
    pub retain: bool,
    /// The mean time between two messages of one thing.
    pub interval: Option<Time>,
    /// Instead of `interval`: messages a second of the whole group.
    pub rate: Option<f64>,
    /// How messages are spread over time.
    pub timing: Timing,
    /// The mean length of a time in which a device publishes.
    pub active: Option<Time>,
    /// The mean length of the silence between two such times; 0 is none.
    pub idle: Option<Time>,
    /// For how many things a device reports, one after the other. Default: 1.
    pub things: Option<u32>,
    /// The size of a payload, or a range of sizes.
    pub size: Option<Size>,
    /// Instead of `size`: a JSON object with placeholders.
    pub json: Option<Pattern>,
    /// The most unacknowledged messages of one device. Default: 16.
    pub in_flight: Option<u16>,
    /// A message that has waited longer for its turn is not sent.
    pub give_up: Option<Time>,
}

/// How messages are spread over time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Timing {
    /// At equal distances, over the whole group.
    #[default]
    Even,
    /// Independently of each other.
    Poisson,
    /// All devices at the same moments.
    Together,
}

/// What the devices of a group receive.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Subscribe {
    /// An MQTT filter, also `$share/NAME/FILTER`, or a pubsub node.
    pub topic: Pattern,
    /// 0, 1 or 2. Default: 1.
    pub qos: Option<u8>,
}

/// A duration such as `"30s"`, of at most a year.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Time(pub Duration);

impl Default for Scenario {
    fn default() -> Self {
        Self {
            name: String::new(),
            description: String::new(),
            seed: 1,
            warmup: Time::seconds(5),
            duration: Time::seconds(30),
            drain: Time::seconds(10),
            patience: Time::seconds(60),
            logins_at_once: 128,
            servers: BTreeMap::new(),
            groups: BTreeMap::new(),
            thresholds: BTreeMap::new(),
        }
    }
}

impl Time {
    const MAX: Duration = Duration::from_secs(366 * 86_400);

    /// So many seconds.
    pub const fn seconds(count: u64) -> Self {
        Self(Duration::from_secs(count))
    }

    /// In microseconds.
    pub const fn us(self) -> u64 {
        self.0.as_micros() as u64
    }
}

impl TryFrom<toml::Value> for Time {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Self, String> {
        let time = match &value {
            toml::Value::String(text) => humantime::parse_duration(text).ok(),
            toml::Value::Integer(0) => Some(Duration::ZERO),
            _ => None,
        };
        match time {
            Some(time) if time <= Self::MAX => Ok(Self(time)),
            Some(_) => Err(format!("{value} is more than a year")),
            None => Err(format!("{value} is not a duration such as \"30s\"")),
        }
    }
}
