//! Reader of `mosquitto.conf`, after mosquitto.conf(5): which options hold for which listener.

use std::{
    collections::BTreeMap,
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket},
    path::{Path, PathBuf},
};

use super::{
    bridge,
    lines::{self, Line, Place, first_word},
    options::{Kind, kind_of},
    plugins::{DYNAMIC_SECURITY, Plugins, file_option},
    report::Omissions,
};
use crate::Failure;

const DEFAULT_PORT: u16 = 1883;

/// The setting of both listeners that a line may belong to. No option has this name, so both stay closed.
const AMBIGUOUS: &str = "an ambiguous line";

/// The value of an option.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) place: Place,
    pub(super) value: String,
}

/// Options by their names. The last line of each counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings(BTreeMap<String, Setting>);

/// A listener on TCP.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) place: Place,
    pub(super) addresses: Vec<SocketAddr>,
    /// Its own, and those on logins and rights that hold for it.
    pub(super) settings: Settings,
}

/// What a configuration says.
#[derive(Debug)]
pub(super) struct Conf {
    /// Those that Heronry can serve. If there are none, the first stands, without addresses, for the users and their rights.
    pub(super) listeners: Vec<Listener>,
    pub(super) global: Settings,
}

/// A configuration while it is read.
#[derive(Default)]
struct Reader {
    /// The directory of the main file.
    directory: PathBuf,
    global: Settings,
    /// The options of the listener that has no line `listener`.
    default: Settings,
    /// The options of each other one, with that line.
    named: Vec<Settings>,
    plugins: Plugins,
}

impl Conf {
    /// The files that this option of the listeners names. Those below the working directory are relative to it.
    pub(super) fn files(&self, option: &str) -> Vec<String> {
        let here = std::env::current_dir().unwrap_or_default();
        let mut files = Vec::new();
        for listener in &self.listeners {
            if let Some(file) = listener.settings.text(option).map(Path::new) {
                files.push(file.strip_prefix(&here).unwrap_or(file).display().to_string());
            }
        }
        files.sort_unstable();
        files.dedup();
        files
    }
}

impl Settings {
    pub(super) fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name)
    }

    pub(super) fn set(&mut self, name: &str, setting: Setting) {
        self.0.insert(name.to_owned(), setting);
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).map(|setting| &*setting.value)
    }

    /// The first word of a value. mosquitto ignores the rest for all but names and paths.
    pub(super) fn word(&self, name: &str) -> Option<&str> {
        self.text(name).map(|text| first_word(text).0)
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        matches!(self.word(name), Some("true" | "1"))
    }

    /// A number that is not negative. mosquitto reads it as C does: `0x10` and `020` are 16.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        let word = self.word(name)?;
        match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
            Some(digits) => u64::from_str_radix(digits, 16).ok(),
            None => u64::from_str_radix(word, if word.starts_with('0') { 8 } else { 10 }).ok(),
        }
    }

    /// A number, unless it is one that stands for no limit.
    pub(super) fn limit(&self, name: &str) -> Option<u64> {
        self.number(name).filter(|limit| *limit > 0)
    }

    /// Whether two listeners differ only in their addresses.
    fn is_like(&self, other: &Self) -> bool {
        let mut names = self.0.keys().chain(other.0.keys());
        names.all(|name| matches!(&**name, "listener" | "socket_domain") || self.text(name) == other.text(name))
    }
}

impl Listener {
    /// Whether the configuration opens it. An unknown plugin may keep any client out.
    pub(super) fn is_open(&self) -> bool {
        !self.addresses.is_empty() && self.settings.get("plugin").is_none()
    }

    pub(super) fn has_tls(&self) -> bool {
        self.settings.get("certfile").is_some() && self.settings.get("keyfile").is_some()
    }

    pub(super) fn is_websocket(&self) -> bool {
        self.settings.word("protocol") == Some("websockets")
    }

    pub(super) fn needs_certificate(&self) -> bool {
        self.has_tls() && self.settings.is_on("require_certificate")
    }

    pub(super) fn asks_for_certificate(&self) -> bool {
        self.needs_certificate() || self.identity().is_some()
    }

    /// What in a client's certificate is its user name, as a value of `tls.client_identity`.
    pub(super) fn identity(&self) -> Option<&'static str> {
        let options = [
            ("use_identity_as_username", "common-name"),
            ("use_subject_as_username", "subject"),
        ];
        let chosen = options.into_iter().find(|(option, _)| self.settings.is_on(option));
        chosen.filter(|_| self.has_tls()).map(|(_, identity)| identity)
    }

    pub(super) fn admits_anonymous(&self) -> bool {
        let has_own = self.settings.get("listener_allow_anonymous").is_some();
        let option = if has_own {
            "listener_allow_anonymous"
        } else {
            "allow_anonymous"
        };
        let needs_name = self.settings.is_on("use_username_as_clientid") && self.checks_names();
        self.settings.is_on(option) && self.identity().is_none() && !needs_name
    }

    /// Whether it admits any user name without a look at the password.
    pub(super) fn admits_any_name(&self) -> bool {
        self.admits_anonymous() && !self.checks_names()
    }

    /// Whether a user name needs its password.
    pub(super) fn checks_names(&self) -> bool {
        self.settings.get("password_file").is_some() || self.has_plugin()
    }

    /// Whether a plugin has a say in logins and rights.
    pub(super) fn has_plugin(&self) -> bool {
        self.settings.get("plugin").is_some() || self.has_dynamic_security()
    }

    /// Whether its `acl_file` is the JSON of that plugin.
    pub(super) fn has_dynamic_security(&self) -> bool {
        self.settings.get(DYNAMIC_SECURITY).is_some()
    }
}

/// Reads a configuration with the files that it includes.
///
/// # Errors
/// A file cannot be read, is no configuration, or has a line that mosquitto would not start with.
pub(super) fn read(file: &Path, omissions: &mut Omissions) -> Result<Conf, Failure> {
    let mut reader = Reader {
        directory: file.parent().unwrap_or(file).to_owned(),
        ..Reader::default()
    };
    let lines = lines::read(file)?;
    if lines
        .iter()
        .all(|line| kind_of(first_word(&line.text).0) == Kind::Unknown)
    {
        let sentence = format!(
            "{} has no option of mosquitto: name its configuration file",
            file.display()
        );
        return Err(Failure::usage(sentence));
    }
    if let Some(line) = line_of_acl(&lines) {
        let problem = "this looks like an ACL file: name mosquitto.conf, which names it in `acl_file`";
        return Err(line.place.invalid(problem));
    }
    reader.take(&lines, true, omissions)?;
    reader.finish(&lines[0].place, omissions)
}

/// A line that shows a file to be an ACL file. `user`, and `topic` in a bridge, are options too.
fn line_of_acl(lines: &[Line]) -> Option<&Line> {
    let is = |line: &Line, name: &str| first_word(&line.text).0 == name;
    let pattern = lines.iter().find(|line| is(line, "pattern"));
    let mut before_bridges = lines.iter().take_while(|line| !is(line, "connection"));
    let topic = before_bridges.find(|line| is(line, "topic"));
    let has_only_users = lines
        .iter()
        .all(|line| is(line, "user") || kind_of(first_word(&line.text).0) == Kind::Unknown);
    let second_user = lines.iter().filter(|line| is(line, "user")).nth(1);
    topic.or(pattern).or_else(|| second_user.filter(|_| has_only_users))
}

impl Reader {
    fn take(&mut self, lines: &[Line], is_main: bool, omissions: &mut Omissions) -> Result<(), Failure> {
        // Each file begins at the default listener.
        let (mut current, mut interruption) = (None, None);
        for (index, Line { place, text }) in lines.iter().enumerate() {
            let (name, value) = first_word(text);
            let kind = kind_of(name);
            if value.is_empty() && kind != Kind::Unknown {
                return Err(place.invalid(format_args!("`{name}` has no value")));
            }
            let value = self.checked(name, value).map_err(|problem| place.invalid(problem))?;
            if let Some(reason) = kind.omission(name, &value) {
                omissions.at(place, reason);
            }
            match name {
                "include_dir" if is_main => {
                    for file in included(Path::new(&value))
                        .map_err(|error| place.invalid(format_args!("{value} cannot be read: {error}")))?
                    {
                        self.take(&lines::read(&file)?, false, omissions)?;
                    }
                }
                "connection" => omissions.at(
                    place,
                    bridge::replacement(&value, &lines[index + 1..], |file| self.located(file)),
                ),
                "listener" => {
                    (current, interruption) = (Some(self.named.len()), None);
                    self.named.push(Settings::default());
                }
                "port" | "bind_address" => interruption = current,
                // mosquitto never turns it off again.
                "per_listener_settings" if self.global.is_on(name) => continue,
                _ => {}
            }
            let (per_listener, setting) = (
                self.global.is_on("per_listener_settings"),
                Setting {
                    place: place.clone(),
                    value,
                },
            );
            let taken = self.plugins.take(name, &setting, current, per_listener);
            taken.map_err(|problem| place.invalid(problem))?;
            let is_of_listener = kind.is_of_listener(per_listener);
            // After `port`, mosquitto 2.1 gives options to the default listener, and 2.0 to the `listener` before it.
            if let Some(index) = interruption.filter(|_| is_of_listener && !matches!(name, "port" | "bind_address")) {
                self.named[index].set(AMBIGUOUS, setting.clone());
                self.default.set(AMBIGUOUS, setting.clone());
            }
            let settings = match current {
                _ if matches!(name, "port" | "bind_address") => &mut self.default,
                _ if !is_of_listener => &mut self.global,
                Some(index) => &mut self.named[index],
                None => &mut self.default,
            };
            match (name, settings.0.get_mut(name)) {
                ("websockets_origin", Some(origins)) => origins.value.extend([" ", setting.value.as_str()]),
                _ => settings.set(name, setting),
            }
            // For one listener both are one setting, and the later line counts.
            if name == "allow_anonymous" {
                settings.0.remove("listener_allow_anonymous");
            }
        }
        Ok(())
    }

    /// The value of an option, with a path made absolute.
    fn checked(&self, name: &str, value: &str) -> Result<String, String> {
        let is_switch = ["allow_", "listener_allow_", "use_", "per_listener_", "require_"]
            .iter()
            .any(|start| name.starts_with(start));
        if is_switch && kind_of(name) != Kind::Unknown && !matches!(first_word(value).0, "true" | "false" | "1" | "0") {
            return Err(format!("`{name}` must be true or false"));
        }
        let paths = [
            "include_dir",
            "password_file",
            "acl_file",
            "cafile",
            "certfile",
            "keyfile",
            "crlfile",
        ];
        let is_path = paths.contains(&name) || file_option(name).is_some();
        Ok(if is_path { self.located(value) } else { value.to_owned() })
    }

    /// The absolute path of a file. mosquitto reads a relative one from its working directory, which is not known: the
    /// file is looked for beside the configuration, and then from here.
    fn located(&self, value: &str) -> String {
        // A container has its files in another directory than its host.
        let below = Path::new(value)
            .ancestors()
            .skip(1)
            .filter_map(|above| Path::new(value).strip_prefix(above).ok());
        let mut places = [self.directory.join(value), value.into()]
            .into_iter()
            .chain(below.map(|tail| self.directory.join(tail)));
        let path = places
            .find(|path| !matches!(path.try_exists(), Ok(false)))
            .unwrap_or_else(|| self.directory.join(value));
        std::path::absolute(&path)
            .unwrap_or(path)
            .to_string_lossy()
            .into_owned()
    }

    fn finish(mut self, start: &Place, omissions: &mut Omissions) -> Result<Conf, Failure> {
        let is_local = self.named.is_empty()
            && ["port", "bind_address"]
                .iter()
                .all(|name| self.default.get(name).is_none());
        if is_local {
            // Without a listener mosquitto serves anonymous clients of its own machine.
            for (name, value) in [("bind_address", "localhost"), ("allow_anonymous", "true")] {
                let (place, value) = (start.clone(), value.to_owned());
                let setting = self.global.get(name).cloned().unwrap_or(Setting { place, value });
                self.default.0.entry(name.to_owned()).or_insert(setting);
            }
        }
        let opening = ["port", "bind_address", "certfile", "password_file"];
        let is_open = opening.iter().any(|name| self.default.get(name).is_some());
        let default = (is_open || self.default.limit("max_connections").is_some()).then_some(self.default);
        let (mut listeners, mut first_closed) = (Vec::new(), None);
        self.plugins.report(omissions);
        let named = (0..).map(Some).zip(self.named);
        for (index, mut settings) in default.map(|it| (None, it)).into_iter().chain(named) {
            let shared = self
                .global
                .0
                .iter()
                .filter(|(name, _)| matches!(kind_of(name), Kind::Security | Kind::SecurityOmitted(_)));
            settings
                .0
                .extend(shared.map(|(name, setting)| (name.clone(), setting.clone())));
            let second_file = self.plugins.add_to(&mut settings, index).err();
            let (mut listener, unbound) = listener(settings, start)?;
            let second_file = second_file.map(|place| format!("{place} gives it a second file"));
            match unbound
                .or(second_file)
                .or_else(|| obstacle(&listener, &listeners, &self.global))
            {
                Some(why) => {
                    omissions.at(&listener.place, format!("this listener is left out: {why}"));
                    listener.addresses.clear();
                    first_closed.get_or_insert(listener);
                }
                None => listeners.push(listener),
            }
        }
        if serves_both_families() {
            keep_families_apart(&mut listeners, omissions);
        }
        for listener in listeners.iter().filter(|it| it.settings.get("plugin").is_some()) {
            let sentence = "this listener is left out: a plugin may keep clients out here";
            omissions.at(&listener.place, sentence);
        }
        if listeners.is_empty() {
            listeners.extend(first_closed);
        }
        let global = self.global;
        Ok(Conf { listeners, global })
    }
}

/// mosquitto's `[::]` is for IPv6 alone, and here it includes IPv4. So it replaces a listener at `0.0.0.0` with the same
/// options, and is closed without one.
fn keep_families_apart(listeners: &mut [Listener], omissions: &mut Omissions) {
    for index in 0..listeners.len() {
        let Listener {
            place,
            addresses,
            settings,
        } = &listeners[index];
        let names_family = settings.word("socket_domain") == Some("ipv6") || endpoint(settings).1.is_some();
        let Some(any) = addresses
            .iter()
            .find(|it| names_family && it.ip() == Ipv6Addr::UNSPECIFIED)
        else {
            continue;
        };
        let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, any.port()));
        let is_twin = |other: &Listener| other.addresses == [ipv4] && other.settings.is_like(settings);
        let twin = listeners.iter().position(is_twin);
        if twin.is_none() {
            let sentence = "this listener is left out: here `[::]` takes IPv4 too; name an address of IPv6";
            omissions.at(place, sentence);
        }
        listeners[twin.unwrap_or(index)].addresses.clear();
    }
}

/// Why serving a listener beside the `open` ones might let other clients in than before, or let them see other topics.
fn obstacle(listener: &Listener, open: &[Listener], global: &Settings) -> Option<String> {
    let settings = &listener.settings;
    let guards = [
        "mount_point",
        "psk_hint",
        "bind_interface",
        "enable_proxy_protocol",
        "clientid_prefixes",
    ];
    if let Some(option) = guards
        .iter()
        .find(|name| settings.get(name).or_else(|| global.get(name)).is_some())
    {
        return Some(format!("it has `{option}`"));
    }
    if let Some((_, unknown)) = settings
        .0
        .iter()
        .find(|(name, _)| kind_of(name) == Kind::Unknown && *name != DYNAMIC_SECURITY)
    {
        return Some(format!("{} is not understood", unknown.place));
    }
    let is_asking = listener.asks_for_certificate();
    let has_other_files = |first: &Listener| {
        ["cafile", "crlfile"]
            .iter()
            .any(|it| first.settings.text(it) != settings.text(it))
    };
    let why = if !matches!(settings.word("protocol"), None | Some("mqtt" | "websockets")) {
        "its `protocol` is neither mqtt nor websockets"
    } else if !listener.has_tls() && ["certfile", "keyfile"].iter().any(|name| settings.get(name).is_some()) {
        "TLS needs both `certfile` and `keyfile`"
    } else if listener.identity().is_some() && !listener.needs_certificate() {
        "without `require_certificate` no client has a name there, so mosquitto refuses all"
    } else if !listener.has_tls() && settings.is_on("require_certificate") && settings.is_on("use_identity_as_username")
    {
        "without TLS no client has a name there, so mosquitto refuses all"
    } else if origins(listener).is_some_and(|own| open.iter().filter_map(origins).any(|other| other != own)) {
        "all listeners share `edge.origins`, and an earlier one has others"
    } else if is_asking && settings.get("cafile").is_none() {
        "the authorities of its clients are in no `cafile`"
    } else if is_asking
        && open
            .iter()
            .find(|it| it.asks_for_certificate())
            .is_some_and(has_other_files)
    {
        "all listeners share `tls.client_ca` and `tls.client_crl`, and an earlier one has other files"
    } else {
        return None;
    };
    Some(why.to_owned())
}

/// The only origins of pages that a listener serves, with blanks between them.
pub(super) fn origins(listener: &Listener) -> Option<&str> {
    let named = listener.settings.text("websockets_origin");
    named.filter(|_| listener.is_websocket())
}

/// The port and the host that the options of a listener name.
fn endpoint(settings: &Settings) -> (Option<&str>, Option<&str>) {
    match settings.text("listener").map(first_word) {
        Some((port, rest)) => (
            Some(port),
            Some(first_word(rest).0).filter(|host| !host.is_empty() && !host.starts_with('#')),
        ),
        None => (settings.word("port"), settings.word("bind_address")),
    }
}

/// The listener with these options, and the reason if it has no addresses here.
fn listener(settings: Settings, start: &Place) -> Result<(Listener, Option<String>), Failure> {
    let line = ["listener", "port", "bind_address"]
        .into_iter()
        .find_map(|name| settings.get(name));
    let place = line.map_or(start, |line| &line.place).clone();
    let (port, host) = endpoint(&settings);
    let port = port
        .map_or(Ok(DEFAULT_PORT), str::parse)
        .map_err(|_| place.invalid("a port is a number up to 65535"))?;
    let addresses = match port {
        0 => Err("Heronry has no Unix sockets".to_owned()),
        _ => addresses(host, port, settings.word("socket_domain")),
    };
    let (why, addresses) = (addresses.clone().err(), addresses.unwrap_or_default());
    Ok((
        Listener {
            place,
            addresses,
            settings,
        },
        why,
    ))
}

fn addresses(host: Option<&str>, port: u16, family: Option<&str>) -> Result<Vec<SocketAddr>, String> {
    let Some(host) = host else {
        let ip: IpAddr = match family {
            Some("ipv6") => Ipv6Addr::UNSPECIFIED.into(),
            None if serves_both_families() => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        return Ok(vec![(ip, port).into()]);
    };
    let found = (host, port)
        .to_socket_addrs()
        .map_err(|error| format!("{host} has no address here ({error})"))?;
    // A machine without IPv6 may still have `::1` for localhost.
    let mut found =
        Vec::from_iter(found.filter(|address| address.is_ipv4() || host.contains(':') || serves_both_families()));
    found.retain(|address| family.is_none_or(|family| address.is_ipv6() == (family == "ipv6")));
    found.sort_unstable();
    found.dedup();
    match found.is_empty() {
        true => Err(format!("{host} has no address of its `socket_domain` here")),
        false => Ok(found),
    }
}

/// Whether this machine has IPv6, and `[::]` includes IPv4 there.
fn serves_both_families() -> bool {
    let socket = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0))
        .and_then(|_| socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::STREAM, None));
    socket.and_then(|socket| socket.only_v6()).is_ok_and(|only| !only)
}

/// The files `*.conf` of a directory, in mosquitto's order: by letter, and the capital one first.
fn included(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "conf"));
    files.sort_by_cached_key(|file| {
        Vec::from_iter(
            file.to_string_lossy()
                .bytes()
                .map(|byte| (byte.to_ascii_uppercase(), byte)),
        )
    });
    Ok(files)
}
