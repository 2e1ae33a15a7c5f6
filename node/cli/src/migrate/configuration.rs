//! The configuration of a migration: a file with which Heronry serves the listeners of a mosquitto.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use heronry_node_config::text_file;
use toml::{Table, Value};

use super::{
    conf::{Conf, Listener, origins},
    lines::first_word,
    report::{Omissions, Written},
    tls,
    users::Users,
};
use crate::Failure;

const HEADER: &str =
    "# The listeners of a mosquitto, by `heronry migrate mosquitto`. `heronry config show` explains every key.\n\n";

/// The name of the file, unless another is chosen or this one is taken.
const STEM: &str = "heronry-mosquitto";

const FILE_BYTES_MAX: u64 = 16 << 20;

/// The range of `limits.payload_bytes_max`.
const PAYLOAD_BYTES: (u64, u64) = (1 << 10, 8 << 20);

/// The keys of MQTT listeners, each with whether it has WebSocket, and TLS.
const LISTENERS: [(&str, (bool, bool)); 4] = [
    ("gateway.mqtt.listen", (false, false)),
    ("gateway.mqtt.listen_tls", (false, true)),
    ("gateway.mqtt.listen_websocket", (true, false)),
    ("gateway.mqtt.listen_websocket_tls", (true, true)),
];

/// A configuration, by its sections.
#[derive(Debug)]
pub(super) struct Configuration {
    keys: Table,
    /// The permissions of the file that it began with, which may have secrets.
    mode: u32,
}

impl Configuration {
    /// Begins with the keys of the broker's own file, if it has one.
    pub(super) fn based_on(file: Option<&Path>) -> Result<Self, Failure> {
        let read = |file: &Path| -> io::Result<_> { Ok((keys_of(file)?, fs::metadata(file)?.permissions().mode())) };
        let (keys, mode) = match file {
            Some(file) => {
                read(file).map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))?
            }
            None => (Table::new(), 0o644),
        };
        Ok(Self { keys, mode })
    }

    /// Adds what mosquitto's configuration says.
    pub(super) fn add(&mut self, conf: &Conf, users: &Users, domain: &str, omissions: &mut Omissions) {
        let listeners = Vec::from_iter(conf.listeners.iter().filter(|listener| listener.is_open()));
        let former = self.listening();
        self.set("gateway.mqtt.domain", domain);
        self.set("gateway.mqtt.will_on_takeover", false);
        for (key, kind) in LISTENERS {
            let of_kind = listeners
                .iter()
                .filter(|listener| (listener.is_websocket(), listener.has_tls()) == kind);
            self.set_list(key, addresses(of_kind));
        }
        self.add_logins(&listeners, users, omissions);
        let secure = Vec::from_iter(listeners.iter().copied().filter(|listener| listener.has_tls()));
        self.add_tls(&secure, omissions);
        self.add_client_certificates(&secure, &former, omissions);
        self.add_origins(&listeners, omissions);
        self.close_ways_around_certificates(&listeners, omissions);
        self.add_limits(conf, omissions);
    }

    /// The file for it and its text: `chosen`, or the first free name. A file with the same keys is used again.
    ///
    /// # Errors
    /// The chosen file exists and is another.
    pub(super) fn place(&self, chosen: Option<&Path>) -> Result<(PathBuf, Written), Failure> {
        let numbered = (2..100).map(|number| format!("{STEM}-{number}.toml"));
        let mut files = Vec::from_iter(
            std::iter::once(format!("{STEM}.toml"))
                .chain(numbered)
                .map(PathBuf::from),
        );
        if let Some(chosen) = chosen {
            files = vec![chosen.to_owned()];
        }
        let is_free = |file: &Path| file.symlink_metadata().is_err();
        let is_usable =
            |file: &&PathBuf| is_free(file) || (file.is_file() && keys_of(file).is_ok_and(|keys| keys == self.keys));
        let Some(file) = files.iter().find(is_usable) else {
            let taken = files[0].display();
            return Err(Failure::usage(format!(
                "{taken} exists and is not overwritten: name another file with --output"
            )));
        };
        let (text, is_new) = (format!("{HEADER}{}", self.keys), is_free(file));
        Ok((file.clone(), Written { text, is_new }))
    }

    /// Makes the file, which does not exist.
    pub(super) fn write(&self, file: &Path, text: &str) -> Result<(), Failure> {
        let opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(self.mode & 0o666)
            .open(file);
        opened
            .and_then(|mut opened| opened.write_all(text.as_bytes()))
            .map_err(|error| {
                let file = file.display();
                Failure::usage(format!(
                    "{file} cannot be written ({error}), so nothing was changed: name another file with --output"
                ))
            })
    }

    fn add_logins(&mut self, listeners: &[&Listener], users: &Users, omissions: &mut Omissions) {
        let has_unknown_names = listeners
            .iter()
            .any(|listener| listener.identity().is_some() || listener.admits_any_name());
        if has_unknown_names || users.accounts.values().any(|user| user.name.contains('@')) {
            self.set("gateway.mqtt.local_names", true);
        }
        let open = Vec::from_iter(
            listeners
                .iter()
                .copied()
                .filter(|listener| users.serves_anonymous(listener)),
        );
        // Those of the broker's own file would hold at mosquitto's listeners.
        let was_open = self.take("gateway.mqtt.anonymous") == Some(true.into());
        self.take("gateway.mqtt.anonymous_listeners");
        self.take("gateway.mqtt.anonymous_unknown_users");
        if !open.is_empty() {
            self.set("gateway.mqtt.anonymous", true);
        } else if was_open {
            omissions.note("`gateway.mqtt.anonymous` of the broker's own file: mosquitto admits no anonymous clients");
        }
        if addresses(&open).len() < self.listening().len() {
            self.set_list("gateway.mqtt.anonymous_listeners", addresses(&open));
        }
        let Some(trusting) = open.iter().find(|listener| listener.admits_any_name()) else {
            return;
        };
        self.set("gateway.mqtt.anonymous_unknown_users", true);
        if !users.accounts.is_empty() || trusting.settings.get("acl_file").is_some() {
            let sentence = "mosquitto believes any user name here; now an account needs its password \
                (`heronry user passwd`), and any other name has the rights of anonymous clients";
            omissions.at(&trusting.place, sentence);
        }
    }

    fn add_tls(&mut self, secure: &[&Listener], omissions: &mut Omissions) {
        self.set_from_first(secure, "certfile", "tls.certificate", omissions);
        self.set_from_first(secure, "keyfile", "tls.key", omissions);
        let files = secure
            .first()
            .and_then(|it| it.settings.text("certfile").zip(it.settings.text("cafile")));
        if let Some((_, authorities)) = files.filter(|(own, authorities)| tls::completes(authorities, own)) {
            self.set("tls.intermediates", authorities);
        }
        let only_newest = secure
            .iter()
            .all(|listener| listener.settings.word("tls_version") == Some("tlsv1.3"));
        if only_newest && !secure.is_empty() {
            return self.set("tls.min_version", "1.3");
        }
        let versions = secure
            .iter()
            .filter_map(|listener| listener.settings.get("tls_version"));
        for version in versions.filter(|version| version.value != "tlsv1.2") {
            omissions.at(&version.place, "`tls_version`: all listeners speak TLS 1.2 and 1.3");
        }
    }

    /// `former` are the MQTT listeners of the broker's own file. Its modes stay for all listeners that stay as they are.
    fn add_client_certificates(&mut self, secure: &[&Listener], former: &[String], omissions: &mut Omissions) {
        let (ours, listening) = (addresses(secure), self.listening());
        let mut kept = texts(self.take("tls.client_listeners").as_ref());
        kept.retain(|mode| {
            let address = mode.split('=').next().unwrap_or_default().trim().to_owned();
            !ours.contains(&address) && (listening.contains(&address) || !former.contains(&address))
        });
        self.set_list("tls.client_listeners", kept.clone());
        let asking = secure
            .iter()
            .copied()
            .filter(|listener| listener.asks_for_certificate());
        let asking = Vec::from_iter(asking);
        let own = self.get("tls.client_ca").cloned();
        if asking.is_empty() && own.is_none() {
            return;
        }
        self.set_from_first(&asking, "cafile", "tls.client_ca", omissions);
        if own.is_some() && own.as_ref() != self.get("tls.client_ca") {
            omissions
                .note("`tls.client_ca` of the broker's own file: mosquitto's `cafile` replaces it at all listeners");
        }
        self.set_from_first(&asking, "crlfile", "tls.client_crl", omissions);
        if asking.iter().any(|it| it.settings.get("crlfile").is_some()) {
            // As OpenSSL does.
            self.set("tls.client_crl_expired", "refuse");
        }
        if !asking.is_empty() {
            // mosquitto's manual makes such certificates.
            self.set("tls.client_v1", true);
        }
        let common = asking.iter().find_map(|listener| listener.identity());
        if let Some(identity) = common {
            self.set("tls.client_identity", identity);
            self.set("tls.client_create_accounts", true);
        }
        let modes = secure.iter().flat_map(|listener| {
            let mode = match listener.identity() {
                Some(identity) if Some(identity) != common => identity,
                Some(_) => "identity",
                None if listener.needs_certificate() => "required",
                None => "never",
            };
            listener
                .addresses
                .iter()
                .map(move |address| format!("{address}={mode}"))
        });
        self.set_list("tls.client_listeners", kept.into_iter().chain(modes).collect());
    }

    fn add_origins(&mut self, listeners: &[&Listener], omissions: &mut Omissions) {
        let Some(named) = listeners.iter().copied().find_map(origins) else {
            return;
        };
        self.set("edge.origins", Vec::from_iter(named.split_ascii_whitespace()));
        for other in listeners.iter().filter(|it| it.is_websocket() && origins(it).is_none()) {
            omissions.at(
                &other.place,
                format!("all listeners share `edge.origins`, which is {named}"),
            );
        }
    }

    /// XMPP listens at all addresses by default. There a password would do that mosquitto takes only with a certificate,
    /// or only from its own machine.
    fn close_ways_around_certificates(&mut self, listeners: &[&Listener], omissions: &mut Omissions) {
        let with_passwords = || {
            listeners
                .iter()
                .filter(|it| it.checks_names() && it.identity().is_none())
        };
        let is_local = |listener: &Listener| listener.addresses.iter().all(|it| it.ip().is_loopback());
        if with_passwords().any(|it| !it.needs_certificate() && !is_local(it)) {
            return;
        }
        let unset = Vec::from_iter(
            ["edge.c2s", "edge.c2s_tls"]
                .into_iter()
                .filter(|key| self.get(key).is_none()),
        );
        let Some(guarded) = with_passwords().find(|it| it.needs_certificate()) else {
            if let Some(local) = with_passwords().next().filter(|_| !unset.is_empty()) {
                let sentence = "passwords count only on this machine: XMPP takes them from others, unless `edge.c2s` and \
                    `edge.c2s_tls` are set";
                omissions.at(&local.place, sentence);
            }
            return;
        };
        for key in unset {
            self.set(key, Vec::<String>::new());
        }
        let sentence = "a password needs a certificate only at this listener, so XMPP listens only where the broker's own \
            settings say";
        omissions.at(&guarded.place, sentence);
    }

    fn add_limits(&mut self, conf: &Conf, omissions: &mut Omissions) {
        if let Some((setting, bytes)) = conf
            .global
            .get("message_size_limit")
            .zip(conf.global.limit("message_size_limit"))
        {
            let possible = bytes.clamp(PAYLOAD_BYTES.0, PAYLOAD_BYTES.1);
            self.set("limits.payload_bytes_max", possible as i64);
            if possible != bytes {
                omissions.at(
                    &setting.place,
                    format!("`message_size_limit`: the limit is {possible} bytes"),
                );
            }
        }
        if let Some(seconds) = conf
            .global
            .limit("max_keepalive")
            .filter(|seconds| *seconds < u64::from(u16::MAX))
        {
            self.set("gateway.mqtt.keep_alive_max", format!("{seconds}s"));
        }
        if let Some(seconds) = conf.global.number("sys_interval") {
            self.set("gateway.mqtt.sys_interval", format!("{seconds}s"));
        }
        let aliases = conf
            .listeners
            .iter()
            .filter_map(|listener| listener.settings.number("max_topic_alias"));
        if let Some(aliases) = aliases.max() {
            self.set("gateway.mqtt.topic_aliases_max", aliases.min(u16::MAX.into()) as i64);
        }
        if let Some(setting) = conf.global.get("persistent_client_expiration") {
            let units = [
                ('s', 1),
                ('h', 3600),
                ('d', 86_400),
                ('w', 604_800),
                ('m', 30 * 86_400),
                ('y', 365 * 86_400),
            ];
            let in_unit = |(unit, seconds): (char, u64)| {
                Some(u64::from(first_word(&setting.value).0.strip_suffix(unit)?.parse::<u32>().ok()?) * seconds)
            };
            match units.into_iter().find_map(in_unit) {
                Some(seconds) => self.set("limits.mqtt.session_expiry_max", format!("{seconds}s")),
                None => omissions.at(
                    &setting.place,
                    "`persistent_client_expiration`: this is not a number with a unit",
                ),
            }
        }
    }

    /// Sets a key that all listeners share to the option of the first one that has it.
    fn set_from_first(&mut self, listeners: &[&Listener], option: &str, key: &str, omissions: &mut Omissions) {
        let mut settings = listeners.iter().filter_map(|listener| listener.settings.get(option));
        let Some(first) = settings.next() else { return };
        self.set(key, first.value.as_str());
        for other in settings.filter(|other| other.value != first.value) {
            omissions.at(
                &other.place,
                format!("`{option}`: all listeners share `{key}`, which is {}", first.value),
            );
        }
    }

    /// The addresses of all MQTT listeners.
    fn listening(&self) -> Vec<String> {
        LISTENERS.iter().flat_map(|(key, _)| texts(self.get(key))).collect()
    }

    fn get(&self, key: &str) -> Option<&Value> {
        let mut names = key.split('.');
        let section = self.keys.get(names.next()?)?;
        names.try_fold(section, |value, name| value.get(name))
    }

    fn take(&mut self, key: &str) -> Option<Value> {
        let (sections, last) = key.rsplit_once('.')?;
        let mut names = sections.split('.');
        let table = names.try_fold(&mut self.keys, |table, name| table.get_mut(name)?.as_table_mut());
        table?.remove(last)
    }

    fn set_list(&mut self, key: &str, texts: Vec<String>) {
        if !texts.is_empty() {
            self.set(key, texts);
        }
    }

    fn set(&mut self, key: &str, value: impl Into<Value>) {
        let (mut names, mut table) = (key.split('.'), Some(&mut self.keys));
        let last = names.next_back().unwrap_or(key);
        for name in names {
            table = table.and_then(|table| table.entry(name).or_insert_with(|| Table::new().into()).as_table_mut());
        }
        if let Some(table) = table {
            table.insert(last.to_owned(), value.into());
        }
    }
}

fn addresses<'a>(listeners: impl IntoIterator<Item = &'a &'a Listener>) -> Vec<String> {
    let addresses = listeners.into_iter().flat_map(|listener| &listener.addresses);
    addresses.map(ToString::to_string).collect()
}

/// The texts of a key that takes one or a list.
fn texts(value: Option<&Value>) -> Vec<String> {
    let all = value.map(|value| {
        value
            .as_array()
            .map_or_else(|| std::slice::from_ref(value), Vec::as_slice)
    });
    let all = all.unwrap_or_default().iter().filter_map(Value::as_str);
    all.map(str::to_owned).collect()
}

fn keys_of(file: &Path) -> io::Result<Table> {
    text_file::read(file, FILE_BYTES_MAX)?.parse().map_err(io::Error::other)
}
