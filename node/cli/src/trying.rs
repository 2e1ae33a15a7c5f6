//! `heronry run --try`: MQTT and HTTP on loopback, a demo account, and three things to paste (`docs/start/first-steps.md`).

use std::{
    env, fs, io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
};

use heronry_node_admin::demo;
use heronry_node_clock::SystemRandom;
use heronry_node_config::{Config, Loaded, Role, Source, data, reachable, text_file};
use heronry_node_server::Node;
use heronry_xmpp::{hex, jid::BareJid, random::Random as _};
use serde_json::json;

use super::{console, quoted};

/// The file in the data directory that keeps the demo account's password over restarts.
const PASSWORD_FILE: &str = "demo.password";

/// The file in the data directory that tells `heronry-loadtest demo` where the broker is.
const ADDRESSES_FILE: &str = "try.json";

/// The topic of the commands to paste.
const TOPIC: &str = "demo/temperature";

/// A listener that is opened unless the configuration names its key.
struct Extra {
    protocol: &'static str,
    key: &'static str,
    port: u16,
    addresses: fn(&mut Config) -> &mut Vec<SocketAddr>,
}

const MQTT: Extra = Extra {
    protocol: "MQTT",
    key: "gateway.mqtt.listen",
    port: 1883,
    addresses: |config| &mut config.gateway.mqtt.listen,
};

const HTTP: Extra = Extra {
    protocol: "HTTP",
    key: "gateway.http.listen",
    port: 8080,
    addresses: |config| &mut config.gateway.http.listen,
};

/// A start with `--try`. Nothing of it keeps a broker from starting: what cannot be done is a note.
#[derive(Debug, Default)]
pub(super) struct Trying {
    notes: Vec<String>,
    demo: Option<Demo>,
}

/// The demo account, and where it can be used.
#[derive(Debug)]
struct Demo {
    account: BareJid,
    password: String,
    mqtt: Option<SocketAddr>,
    http: Option<SocketAddr>,
}

impl Trying {
    /// Adds the listeners that can be had to a configuration, at the admin port's address if that is one of loopback.
    /// It also switches the trust provider on, unless the configuration decides that.
    pub(super) fn new(loaded: &mut Loaded) -> Self {
        let ip = Some(loaded.config.admin.listen.ip()).filter(|ip| ip.is_loopback());
        let ip = ip.unwrap_or_else(|| Ipv4Addr::LOCALHOST.into());
        let mut trying = Self::default();
        for extra in [MQTT, HTTP] {
            if loaded.source(extra.key) == Source::Default && loaded.config.roles.contains(&Role::Edge) {
                trying.notes.extend(extra.add_to(loaded, (ip, extra.port).into()).err());
            }
        }
        loaded.config.trust.enabled |= loaded.source("trust.enabled") == Source::Default;
        trying
    }

    /// Makes the demo account of a node that is open, or finds that of an earlier start.
    pub(super) async fn prepare(&mut self, config: &Config, node: &Node, admin: SocketAddr) {
        match Demo::prepare(config, node, admin).await {
            Ok(demo) => self.demo = Some(demo),
            Err(problem) => self.notes.push(format!("there is no demo account: {problem}")),
        }
    }

    /// What people are told; `program` and `flags` make commands. It waits for the admin port, for the console's link.
    pub(super) fn text(&self, config: &Config, program: &str, flags: &str) -> String {
        let mut text = String::from_iter(self.notes.iter().map(|note| format!("Note: {note}\n\n")));
        let mut step = |what: &str, command: &str| text.push_str(&format!("{what}:\n  {command}\n\n"));
        let another = format!("{} console{flags}", quoted(program));
        match console::link(config) {
            Ok(link) => step(
                &format!("Open the console (the link works once; `{another}` prints another)"),
                &link,
            ),
            Err(failure) => step(
                &format!("Ask for a link to the console ({})", failure.sentence),
                &another,
            ),
        }
        let Some(demo) = &self.demo else { return text };
        let (name, password) = (demo.user_name(config), &demo.password);
        if let Some(mqtt) = demo.mqtt {
            let (host, port, name, password) = (mqtt.ip(), mqtt.port(), quoted(name), quoted(password));
            let command =
                format!("mosquitto_pub -h {host} -p {port} -u {name} -P {password} -t {TOPIC} -m 21.5 -q 1 -r");
            step("Publish a value over MQTT", &command);
        }
        if let Some(http) = demo.http {
            let name = demo.account.local().unwrap_or_default();
            let [login, url] = [format!("{name}:{password}"), format!("http://{http}/v1/topics/{TOPIC}")];
            let command = format!("curl -w '\\n' -u {} {}", quoted(&login), quoted(&url));
            match demo.mqtt {
                Some(_) => step("Read it over HTTP", &command),
                None => step("Publish a value over HTTP", &format!("{command} -d 21.5")),
            }
        }
        let data = match config.data() == Config::default().data() {
            true => String::new(),
            false => format!(" --data {}", quoted(&config.data().to_string_lossy())),
        };
        if let Some(loadtest) = loadtest(program) {
            let command = format!("{} demo{data}", quoted(&loadtest.to_string_lossy()));
            step("Fill the broker with a small fleet", &command);
        }
        text + &format!("XMPP clients log in as {}, with the same password.", demo.account)
    }
}

/// Keeps `heronry-loadtest demo` away from a broker that has been started with `--try` before.
pub(super) fn forget(config: &Config) {
    let _ = fs::remove_file(config.data().join(ADDRESSES_FILE));
}

/// The shortest name under which a shell finds `heronry-loadtest`, if that is installed. `program` is our own name.
fn loadtest(program: &str) -> Option<PathBuf> {
    const NAME: &str = "heronry-loadtest";
    let beside = |program: &Path| Some(program.with_file_name(NAME)).filter(|it| it.is_file());
    let in_path = || {
        env::split_paths(&env::var_os("PATH")?)
            .any(|it| it.join(NAME).is_file())
            .then(|| PathBuf::from(NAME))
    };
    beside(Path::new(program))
        .filter(|_| program.contains('/'))
        .or_else(in_path)
        .or_else(|| beside(&env::current_exe().ok()?))
}

impl Extra {
    /// An error is the note that says why the configuration stays as it is.
    fn add_to(&self, loaded: &mut Loaded, address: SocketAddr) -> Result<(), String> {
        let Self { protocol, key, .. } = self;
        let mut with = loaded.clone();
        (self.addresses)(&mut with.config).push(address);
        with.check_again()
            .map_err(|error| format!("{protocol} is not opened: {error}"))?;
        TcpListener::bind(address).map_err(|error| {
            let why = match error.kind() {
                io::ErrorKind::AddrInUse => "is in use".to_owned(),
                _ => format!("cannot be used ({error})"),
            };
            let other = SocketAddr::new(address.ip(), address.port() + 1);
            format!("{protocol} is not opened, because {address} {why}. Choose another port with --set {key}={other}")
        })?;
        *loaded = with;
        Ok(())
    }
}

impl Demo {
    async fn prepare(config: &Config, node: &Node, admin: SocketAddr) -> Result<Self, String> {
        let unusable = |file: &str, error| format!("{} cannot be used: {error}", config.data().join(file).display());
        let password = password(config.data()).map_err(|error| unusable(PASSWORD_FILE, error))?;
        let account = demo::account(config, node.dyn_broker(), &password).await;
        let http = node.gateways().into_iter().find(|(key, _)| *key == HTTP.key);
        let demo = Self {
            account: account.map_err(|status| status.message().to_owned())?,
            password,
            mqtt: node.mqtt().first().copied().map(reachable),
            http: http.map(|(_, address)| reachable(address)),
        };
        let addresses = json!({
            "domain": demo.account.domain(),
            "password": demo.password,
            "admin": reachable(admin),
            "admin_scheme": config.admin.scheme(),
            "c2s": node.c2s().first().copied().map(reachable),
            "mqtt": demo.mqtt,
        });
        data::write_secret(&config.data().join(ADDRESSES_FILE), addresses.to_string().as_bytes())
            .map_err(|error| unusable(ADDRESSES_FILE, error))?;
        Ok(demo)
    }

    /// The name with which an MQTT client logs in to the account.
    fn user_name(&self, config: &Config) -> &str {
        let means_another = config
            .gateway
            .mqtt
            .domain
            .as_deref()
            .is_some_and(|it| it != self.account.domain());
        let local = self.account.local().filter(|_| !means_another);
        local.unwrap_or_else(|| self.account.as_str())
    }
}

/// The password that the data directory keeps, or a new one that it keeps from now on.
fn password(data: &Path) -> io::Result<String> {
    let path = data.join(PASSWORD_FILE);
    match text_file::read(&path, 1024) {
        Ok(text) if !text.trim().is_empty() => Ok(text.trim().to_owned()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => {
            let mut bytes = [0; 10];
            SystemRandom.fill(&mut bytes);
            let password = hex::encode(&bytes);
            data::write_secret(&path, format!("{password}\n").as_bytes())?;
            Ok(password)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_node_config::Sources;

    fn load(set: &[&str]) -> Loaded {
        let sources = Sources {
            set: set.iter().copied().map(str::to_owned).collect(),
            ..Sources::default()
        };
        Loaded::load(&sources).unwrap()
    }

    #[test]
    fn what_the_configuration_names_comes_first() {
        let mut loaded = load(&["gateway.mqtt.listen=", "edge.http=0.0.0.0:8080"]);
        let before = loaded.config.gateway.clone();
        let notes = Trying::new(&mut loaded).notes;
        assert_eq!(loaded.config.gateway, before);
        assert!(
            matches!(&notes[..], [note] if note.contains("`edge.http`")),
            "{notes:?}"
        );
    }
}
