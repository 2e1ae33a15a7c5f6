//! The plan: a scenario that is checked, has its defaults filled in, and is cut to one part.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
    str::FromStr,
};

use heronry_client::{Mechanism, Password, jid::FullJid};
use heronry_mqtt::{QoS, topic};

use super::{
    file::nearest,
    pattern::{Pattern, Values},
    payload::{Payload, Size},
    scenario::{Encryption, Group, Protocol, Publish, Scenario, Server, Session, Time, Timing},
    threshold::{Figure, Limit},
};

/// Messages a second of one group.
const RATE_MAX: f64 = 1e7;
const IN_FLIGHT_MAX: u16 = 10_000;
/// The devices of each group whose names are compared, to find a pattern that lacks `{n}`.
const NAMES_COMPARED: u32 = 1024;
/// The longest client identifier, user name, password or topic of MQTT.
const TEXT_BYTES_MAX: usize = 65_535;

/// One of several equal slices of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// Which one, from 0.
    pub index: u32,
    /// Of how many.
    pub count: u32,
}

/// What is wrong with a scenario.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct Mistake {
    /// The dotted key.
    pub key: String,
    /// What is wrong with it.
    pub problem: String,
}

/// What one process is to do.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) part: Part,
    /// In the order of their names.
    pub(super) groups: Vec<GroupPlan>,
}

/// A group of the plan. Times are in microseconds.
#[derive(Clone, Debug)]
pub(super) struct GroupPlan {
    pub(super) name: String,
    /// The position of its server among those of the scenario.
    pub(super) server: usize,
    pub(super) protocol: Protocol,
    /// Devices in all parts, and the `{n}` of the first.
    pub(super) count: u32,
    pub(super) first: u32,
    /// The devices of this part, counted from 0.
    pub(super) slice: Range<u32>,
    /// The number of its first thing among all of the scenario.
    pub(super) first_thing: u32,
    pub(super) ramp_us: u64,
    client_id: Option<Pattern>,
    pub(super) user: Option<Pattern>,
    pub(super) password: Option<Pattern>,
    pub(super) domain: String,
    pub(super) is_persistent: bool,
    pub(super) will: Option<Pattern>,
    pub(super) keep_alive_seconds: u16,
    pub(super) churn_us: u64,
    pub(super) offline_us: u64,
    /// Since the start of the warm-up.
    pub(super) storm_us: Option<u64>,
    pub(super) publish: Option<Publishing>,
    pub(super) subscribe: Option<(Pattern, QoS)>,
    /// Another group sends chat messages to this one.
    pub(super) is_addressed: bool,
}

/// What the devices of a group send. Times are in microseconds.
#[derive(Clone, Debug)]
pub(super) struct Publishing {
    pub(super) target: Target,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    /// The mean time between two messages of a device, for whichever thing.
    pub(super) gap_us: f64,
    pub(super) timing: Timing,
    /// The mean lengths of active and idle times, if there are idle ones.
    pub(super) spells_us: Option<(f64, f64)>,
    pub(super) things: u32,
    pub(super) payload: Payload,
    pub(super) in_flight: u16,
    pub(super) give_up_us: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Target {
    Topic(Pattern),
    /// By its position in the plan.
    Group(usize),
}

impl Part {
    /// The whole scenario.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    fn of(self, devices: u32) -> Range<u32> {
        let bound = |index: u32| (u64::from(devices) * u64::from(index) / u64::from(self.count)) as u32;
        bound(self.index)..bound(self.index + 1)
    }
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.split_once('/');
        match numbers.map(|(index, count)| (index.parse(), count.parse())) {
            Some((Ok(index), Ok(count))) if index < count => Ok(Self { index, count }),
            _ => Err("write INDEX/COUNT; parts count from 0, so three are 0/3, 1/3 and 2/3"),
        }
    }
}

impl Mistake {
    fn new(key: &str, problem: impl Into<String>) -> Self {
        Self {
            key: key.to_owned(),
            problem: problem.into(),
        }
    }

    /// The same mistake, seen from outside its table.
    fn within(self, table: &str) -> Self {
        let key = format!("{table}.{}", self.key);
        Self::new(key.trim_end_matches('.'), self.problem)
    }
}

fn require(holds: bool, key: &str, problem: impl Into<String>) -> Result<(), Mistake> {
    holds.then_some(()).ok_or_else(|| Mistake::new(key, problem))
}

impl Plan {
    /// Checks a scenario without touching the network or a file.
    ///
    /// # Errors
    /// The first mistake.
    pub fn new(scenario: &Scenario, part: Part) -> Result<Self, Mistake> {
        require(
            !scenario.servers.is_empty(),
            "servers",
            "a scenario needs a table [servers.NAME]",
        )?;
        require(
            !scenario.groups.is_empty(),
            "groups",
            "a scenario needs a table [groups.NAME]",
        )?;
        require(scenario.duration.us() > 0, "duration", "this has to be more than 0")?;
        require(scenario.patience.us() > 0, "patience", "this has to be more than 0")?;
        require(
            scenario.logins_at_once > 0,
            "logins_at_once",
            "this has to be at least 1",
        )?;
        check_limits(&scenario.thresholds)?;
        for (name, server) in &scenario.servers {
            check_server(name, server).map_err(|mistake| mistake.within(&format!("servers.{name}")))?;
        }
        let (mut groups, mut things, mut names) = (Vec::new(), 0_u32, HashSet::new());
        for (name, group) in &scenario.groups {
            let table = format!("groups.{name}");
            let mut group = GroupPlan::new(scenario, name, group.clone(), part).map_err(|it| it.within(&table))?;
            if group.protocol == Protocol::Xmpp && (group.user.is_none() || group.password.is_none()) {
                let server = scenario.servers.keys().nth(group.server).map_or("", String::as_str);
                return Err(Mistake::new(server, "XMPP needs `user` and `password`").within("servers"));
            }
            group.check_names(&mut names).map_err(|it| it.within(&table))?;
            group.first_thing = things;
            let more = group.count.checked_mul(group.things());
            let all = more.and_then(|more| things.checked_add(more));
            things = all.ok_or_else(|| Mistake::new(&table, "a scenario has at most 4294967295 things"))?;
            groups.push(group);
        }
        for group in &groups {
            if let Some(Target::Group(to)) = group.publish.as_ref().map(|publish| &publish.target) {
                let key = format!("groups.{}.publish.to", group.name);
                let both = [group, &groups[*to]].iter().all(|it| it.protocol == Protocol::Xmpp);
                require(both, &key, "only XMPP devices send each other messages: use `topic`")?;
            }
        }
        Ok(Self { part, groups })
    }

    /// The devices of this part.
    pub fn devices(&self) -> u64 {
        self.groups.iter().map(|group| group.slice.len() as u64).sum()
    }
}

impl GroupPlan {
    fn new(scenario: &Scenario, name: &str, mut group: Group, part: Part) -> Result<Self, Mistake> {
        check_name(name)?;
        if let Some(behaviour) = group.behaviour {
            behaviour.fill(&mut group, scenario.duration);
        }
        let (position, server) = match &group.server {
            Some(wanted) => find(&scenario.servers, wanted).map_err(|it| it.within("server"))?,
            None => match scenario.servers.values().next() {
                Some(only) if scenario.servers.len() == 1 => (0, only),
                _ => return Err(Mistake::new("", "this needs `server`, since there are several")),
            },
        };
        let (count, protocol) = (group.count.unwrap_or(1), server.protocol);
        require(count > 0, "count", "this has to be at least 1")?;
        require(group.first.checked_add(count).is_some(), "first", "this is too large")?;
        let keep_alive = group.keep_alive.unwrap_or(Time::seconds(300)).us().div_ceil(1_000_000);
        let keep_alive = u16::try_from(keep_alive).map_err(|_| Mistake::new("keep_alive", "the most is 18 hours"))?;
        let is_in_time = group.storm.is_none_or(|storm| storm.0 < scenario.duration.0);
        require(is_in_time, "storm", "this has to be less than `duration`")?;
        check_limits(&group.thresholds)?;
        let publish = group.publish.map(|it| Publishing::new(scenario, it, count, protocol));
        let subscribe = group
            .subscribe
            .map(|it| qos(it.qos, protocol == Protocol::Xmpp).map(|qos| (it.topic, qos)));
        let is_sender = |other: &Group| other.publish.as_ref().and_then(|it| it.to.as_deref()) == Some(name);
        Ok(Self {
            name: name.to_owned(),
            server: position,
            protocol,
            count,
            first: group.first,
            slice: part.of(count),
            first_thing: 0,
            ramp_us: group.ramp.us(),
            client_id: group.client_id,
            user: group.user.or_else(|| server.user.clone()),
            password: group.password.or_else(|| server.password.clone()),
            domain: server.domain.clone().unwrap_or_else(|| "localhost".to_owned()),
            is_persistent: group.session == Some(Session::Persistent),
            will: group.will,
            keep_alive_seconds: keep_alive,
            churn_us: group.churn.unwrap_or_default().us(),
            offline_us: group.offline.unwrap_or_default().us(),
            storm_us: group.storm.map(|storm| scenario.warmup.us() + storm.us()),
            publish: publish.transpose().map_err(|it| it.within("publish"))?,
            subscribe: subscribe.transpose().map_err(|it| it.within("subscribe"))?,
            is_addressed: scenario.groups.values().any(is_sender),
        })
    }

    /// The things of each device; 0 for devices that do not publish.
    pub(super) fn things(&self) -> u32 {
        self.publish.as_ref().map_or(0, |publish| publish.things)
    }

    /// What patterns say of a device, by its index, and one of its things.
    pub(super) fn values(&self, index: u32, thing: u32) -> Values<'_> {
        Values {
            group: &self.name,
            n: self.first + index,
            thing,
            ..Values::default()
        }
    }

    /// A pattern as it reads for a device.
    pub(super) fn fill(&self, pattern: Option<&Pattern>, index: u32) -> Option<String> {
        pattern.map(|pattern| pattern.text(&self.values(index, 0)))
    }

    /// The filter or node that a device subscribes to.
    pub(super) fn filter(&self, index: u32) -> Option<String> {
        self.fill(self.subscribe.as_ref().map(|(filter, _)| filter), index)
    }

    pub(super) fn client_id(&self, index: u32) -> String {
        let named = self.fill(self.client_id.as_ref(), index);
        named.unwrap_or_else(|| format!("{}-{}", self.name, self.first + index))
    }

    /// Whether an XMPP device binds its client id as its resource. The server's choice saves a round trip.
    pub(super) fn needs_resource(&self) -> bool {
        self.client_id.is_some() || self.subscribe.is_some() || self.is_addressed
    }

    /// The full address of an XMPP device. A user name may have its own domain.
    pub(super) fn address(&self, index: u32) -> String {
        let user = self.fill(self.user.as_ref(), index).unwrap_or_default();
        match user.contains('@') {
            true => format!("{user}/{}", self.client_id(index)),
            false => format!("{user}@{}/{}", self.domain, self.client_id(index)),
        }
    }

    /// Checks what the patterns give, and that no two devices have one name: they would end each other's sessions.
    fn check_names(&self, taken: &mut HashSet<String>) -> Result<(), Mistake> {
        let is_xmpp = self.protocol == Protocol::Xmpp;
        let topic = self.publish.as_ref().and_then(|publish| match &publish.target {
            Target::Topic(topic) => Some(topic),
            Target::Group(_) => None,
        });
        let filter = self.subscribe.as_ref().map(|(filter, _)| filter);
        let patterns = [
            ("client_id", self.client_id.as_ref()),
            ("user", self.user.as_ref()),
            ("password", self.password.as_ref()),
            ("will", self.will.as_ref()),
            ("publish.topic", topic),
            ("subscribe.topic", filter),
        ];
        for (key, pattern) in patterns {
            let varies = pattern.is_some_and(Pattern::varies_by_message);
            require(!varies, key, "only `json` has {seq}, {time} and {random}")?;
            let text = self.fill(pattern, self.count - 1).unwrap_or_default();
            require(!text.contains(char::is_control), key, "this has a control character")?;
            require(text.len() <= TEXT_BYTES_MAX, key, "this is longer than 65535 bytes")?;
        }
        if let Some(name) = self.fill(topic, 0) {
            let is_name = topic::is_name(&name) || (is_xmpp && !name.is_empty());
            require(is_name, "publish.topic", format!("`{name}` is not the name of a topic"))?;
        }
        if let Some(name) = self.fill(self.will.as_ref(), 0) {
            require(!is_xmpp, "will", "only MQTT has this")?;
            require(
                topic::is_name(&name),
                "will",
                format!("`{name}` is not the name of a topic"),
            )?;
        }
        match self.fill(filter, 0) {
            Some(node) if is_xmpp => {
                let is_node = topic::is_name(&node) && topic::shared(&node).is_none();
                require(
                    is_node,
                    "subscribe.topic",
                    "XMPP subscribes to one node, without wildcards or $share",
                )?;
            }
            Some(filter) => require(
                topic::is_filter(&filter),
                "subscribe.topic",
                format!("`{filter}` is not a filter"),
            )?,
            None => {}
        }
        if is_xmpp {
            let address = self.address(0);
            require(
                FullJid::parse(&address).is_ok(),
                "user",
                format!("`{address}` is not an XMPP address"),
            )?;
            let password = self.fill(self.password.as_ref(), 0).unwrap_or_default();
            require(
                Password::new(&password).is_ok(),
                "password",
                "XMPP does not allow this password",
            )?;
        }
        let has_user = self.user.is_some() || self.password.is_none() || self.protocol != Protocol::Mqtt;
        require(has_user, "password", "MQTT 3.1.1 has no password without `user`")?;
        for index in 0..self.count.min(NAMES_COMPARED) {
            let name = if is_xmpp {
                self.address(index)
            } else {
                self.client_id(index)
            };
            if let Some(name) = taken.replace(name) {
                return Err(Mistake::new(
                    "client_id",
                    format!("two devices are called `{name}`: use {{n}}"),
                ));
            }
        }
        Ok(())
    }
}

impl Publishing {
    fn new(scenario: &Scenario, publish: Publish, devices: u32, protocol: Protocol) -> Result<Self, Mistake> {
        let is_xmpp = protocol == Protocol::Xmpp;
        let target = match (publish.topic, &publish.to) {
            (Some(topic), None) => Target::Topic(topic),
            (None, Some(to)) => Target::Group(find(&scenario.groups, to).map_err(|it| it.within("to"))?.0),
            (Some(_), Some(_)) => return Err(Mistake::new("to", "give either this or `topic`")),
            (None, None) => return Err(Mistake::new("", "this needs `topic`")),
        };
        // A chat message needs no acknowledgement.
        let qos = qos(publish.qos, is_xmpp && (publish.to.is_none() || publish.qos != Some(0)))?;
        require(!(is_xmpp && publish.retain), "retain", "only MQTT has this")?;
        let things = publish.things.unwrap_or(1);
        require(things > 0, "things", "this has to be at least 1")?;
        let gap_us = match (publish.rate, publish.interval) {
            (Some(_), Some(_)) => return Err(Mistake::new("rate", "give either this or `interval`")),
            (Some(rate), None) => {
                require(
                    rate > 0.0 && rate <= RATE_MAX,
                    "rate",
                    format!("this has to be above 0, and at most {RATE_MAX}"),
                )?;
                1e6 * f64::from(devices) / rate
            }
            (None, interval) => {
                let gap_us = interval.unwrap_or(Time::seconds(1)).us() as f64 / f64::from(things);
                require(gap_us >= 1.0, "interval", "this is too short")?;
                gap_us
            }
        };
        let spells_us = match (
            publish.active.unwrap_or_default().us(),
            publish.idle.unwrap_or_default().us(),
        ) {
            (_, 0) => None,
            (0, _) => return Err(Mistake::new("idle", "this needs `active`")),
            (active, idle) => Some((active as f64, idle as f64)),
        };
        let payload = match (publish.json, publish.size) {
            (Some(_), Some(_)) => return Err(Mistake::new("json", "give either this or `size`")),
            (Some(json), None) => {
                let object = serde_json::from_str::<serde_json::Map<_, _>>(&json.text(&Values::default()));
                require(object.is_ok(), "json", "this has to be a JSON object")?;
                Payload::Json(json)
            }
            (None, size) => Payload::Filled(size.unwrap_or(Size { min: 100, max: 100 })),
        };
        let in_flight = publish.in_flight.unwrap_or(16);
        let is_window = (1..=IN_FLIGHT_MAX).contains(&in_flight);
        require(
            is_window,
            "in_flight",
            format!("this has to be from 1 to {IN_FLIGHT_MAX}"),
        )?;
        require(
            publish.give_up != Some(Time::default()),
            "give_up",
            "this has to be more than 0",
        )?;
        Ok(Self {
            target,
            qos,
            retain: publish.retain,
            gap_us,
            timing: publish.timing,
            spells_us,
            things,
            payload,
            in_flight,
            give_up_us: publish.give_up.map_or(u64::MAX, Time::us),
        })
    }
}

fn qos(level: Option<u8>, has_only_1: bool) -> Result<QoS, Mistake> {
    let qos = QoS::new(level.unwrap_or(1)).ok_or_else(|| Mistake::new("qos", "this has to be 0, 1 or 2"))?;
    require(
        !has_only_1 || qos == QoS::AtLeastOnce,
        "qos",
        "XMPP has only 1, and for `to` also 0",
    )?;
    Ok(qos)
}

/// A named table with its position.
fn find<'a, T>(tables: &'a BTreeMap<String, T>, name: &str) -> Result<(usize, &'a T), Mistake> {
    let found = tables.iter().enumerate().find(|(_, (known, _))| *known == name);
    let unknown = || {
        format!(
            "`{name}` is unknown; {}",
            nearest(name, tables.keys().map(String::as_str))
        )
    };
    found
        .map(|(position, (_, table))| (position, table))
        .ok_or_else(|| Mistake::new("", unknown()))
}

/// Names appear in stamps, topics and dotted keys.
fn check_name(name: &str) -> Result<(), Mistake> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    require(
        is_plain && (1..=64).contains(&name.len()),
        "",
        "a name has up to 64 letters, digits, `_` and `-`",
    )
}

fn check_limits(limits: &BTreeMap<Figure, Limit>) -> Result<(), Mistake> {
    for (figure, limit) in limits {
        let mistake = |problem| Mistake::new(&figure.name(), problem).within("thresholds");
        limit.suits(*figure).map_err(mistake)?;
    }
    Ok(())
}

fn check_server(name: &str, server: &Server) -> Result<(), Mistake> {
    check_name(name)?;
    let is_xmpp = server.protocol == Protocol::Xmpp;
    require(
        is_xmpp || server.tls != Encryption::Starttls,
        "tls",
        "only XMPP has STARTTLS: use \"direct\"",
    )?;
    let is_encrypted = server.tls != Encryption::None;
    require(is_encrypted || server.ca.is_none(), "ca", "this needs `tls`")?;
    for address in &server.addresses {
        require(
            host(address).is_some(),
            "addresses",
            format!("`{address}` is not HOST:PORT"),
        )?;
    }
    if let Some(name) = &server.mechanism {
        let problem = format!("`{name}` is not a SASL mechanism such as SCRAM-SHA-256");
        require(Mechanism::from_name(name).is_some(), "mechanism", problem)?;
    }
    Ok(())
}

/// The host of `HOST:PORT`; `None` for any other form.
pub(super) fn host(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    (!host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()).then_some(host)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The plan of these groups with one MQTT server.
    pub(in crate::run) fn plan(groups: &str, part: Part) -> Plan {
        let scenario = crate::run::load(&format!("[servers.s]\n[groups]\n{groups}"), "test", &[]);
        Plan::new(&scenario.unwrap(), part).unwrap()
    }

    #[test]
    fn parts_have_each_device_once() {
        let slices = (0..53).flat_map(|index| Part { index, count: 53 }.of(1000));
        assert!(slices.eq(0..1000));
        assert_eq!("52/53".parse(), Ok(Part { index: 52, count: 53 }));
        for wrong in ["53/53", "0/0", "3", "-1/2"] {
            assert!(wrong.parse::<Part>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_behaviour_fills_in_only_what_is_left_out() {
        let groups = "a = { behaviour = 'bike', churn = 0, count = 10, publish = { rate = 5, size = 50 } }
            b = { behaviour = 'gateway' }
            c = { behaviour = 'meter', session = 'clean' }
            d = { behaviour = 'storm' }";
        let [bike, gateway, meter, storm] = plan(groups, Part::WHOLE).groups.try_into().unwrap();
        let publish = |group: &GroupPlan| group.publish.clone().unwrap();
        assert_eq!(
            (bike.churn_us, bike.offline_us, publish(&bike).gap_us),
            (0, 10_000_000, 2e6)
        );
        assert!(matches!(publish(&bike).payload, Payload::Filled(_)));
        assert_eq!(
            (gateway.things(), gateway.first_thing, publish(&gateway).gap_us),
            (1000, 10, 60_000.0)
        );
        assert!(matches!(publish(&meter).payload, Payload::Json(_)));
        assert_eq!((meter.is_persistent, storm.is_persistent), (false, true));
        assert_eq!((storm.storm_us, storm.things()), (Some(15_000_000), 0));
    }
}
