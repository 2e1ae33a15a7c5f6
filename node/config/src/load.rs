//! Reads the four sources and merges them key by key, remembering where each value came from.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use serde::{Deserialize, de::IntoDeserializer};
use toml::{
    Spanned, Value,
    de::{DeTable, DeValue},
};

use super::{
    Config, check, former_keys,
    keys::{self, Key, Kind},
    memory,
    problem::Problem,
};
use crate::text_file;

/// The longest configuration file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// What names the sources: flags and environment, taken apart by the command line.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// `--config FILE` or `HERONRY_CONFIG`.
    pub file: Option<PathBuf>,
    /// The process's environment variables.
    pub environment: Vec<(String, String)>,
    /// Each `--set key=value`.
    pub set: Vec<String>,
    /// `--data DIR`.
    pub data: Option<PathBuf>,
}

impl Sources {
    /// The file, with `~` expanded; `None` when there is none, or when it is a pipe and cannot be read twice.
    pub fn path(&self) -> Option<PathBuf> {
        let file = self.file.as_ref()?;
        let expanded = from_home(&file.to_string_lossy(), &self.environment).ok()?;
        Some(expanded.map_or_else(|| file.clone(), PathBuf::from)).filter(|path| path.is_file())
    }
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Nobody said anything.
    Default,
    /// This line of this file.
    File(PathBuf, usize),
    /// This environment variable.
    Environment(String),
    /// `--data` or `--set`.
    Flag(&'static str),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the default"),
            Self::File(file, line) => write!(f, "{} line {line}", file.display()),
            Self::Environment(name) => write!(f, "the environment variable {name}"),
            Self::Flag(name) => write!(f, "{name}"),
        }
    }
}

/// Why a configuration is not accepted. Each is one sentence that says what to change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("{} cannot be read: {error}", file.display())]
    Unreadable {
        /// The file.
        file: PathBuf,
        /// Why.
        error: std::io::Error,
    },
    /// The file is not TOML.
    #[error("{} line {line} is not TOML: {message}", file.display())]
    Syntax {
        /// The file.
        file: PathBuf,
        /// Counted from 1.
        line: usize,
        /// The parser's words.
        message: String,
    },
    /// `--set` without an `=`.
    #[error("--set {0} has no value: write --set key=value")]
    NoValue(String),
    /// No such key.
    #[error("unknown key `{key}` in {origin}{}", nearest.as_ref().map(|k| format!(": did you mean `{k}`?")).unwrap_or_default())]
    Unknown {
        /// As it was written.
        key: String,
        /// The known key nearest to it.
        nearest: Option<String>,
        /// Where it was written.
        origin: Source,
    },
    /// The value is not of the key's type.
    #[error("`{key}` in {origin} must be {expected}, not {found}")]
    Type {
        /// The key.
        key: String,
        /// What it takes.
        expected: String,
        /// What was given.
        found: String,
        /// Where it was given.
        origin: Source,
    },
    /// The value has the right type and cannot be used.
    #[error("`{key}` in {origin} {problem}")]
    Value {
        /// The key.
        key: String,
        /// What is wrong with it, as the rest of a sentence.
        problem: String,
        /// Where it was given.
        origin: Source,
    },
    /// Two listeners have one port. A start ends as it does when another process has the port.
    #[error("`{key}` in {origin} has {}, and `{other}` has {}: give one of them another port", addresses[0], addresses[1])]
    SharedPort {
        /// The key of one listener.
        key: &'static str,
        /// Where it was given.
        origin: Source,
        /// The key of the other listener.
        other: &'static str,
        /// The addresses of both, in this order.
        addresses: Box<[SocketAddr; 2]>,
    },
}

/// A configuration and where each of its values came from.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The values.
    pub config: Config,
    /// By key, for those that somebody set.
    sources: BTreeMap<String, Source>,
    /// See [`Self::notices`].
    notices: BTreeSet<String>,
    /// What was read, to read it again.
    pub read_from: Sources,
}

impl Loaded {
    /// Merges the sources and checks the result.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let mut given = Given::default();
        if let Some(file) = &sources.file {
            let text = file.to_string_lossy();
            let expanded = from_home(&text, &sources.environment).map_err(|problem| ConfigError::Unreadable {
                file: file.clone(),
                error: std::io::Error::other(format!("it {problem}")),
            })?;
            given.read_file(expanded.as_deref().map_or(file, Path::new))?;
        }
        given.read_environment(&sources.environment)?;
        for assignment in &sources.set {
            let (key, text) = assignment
                .split_once('=')
                .ok_or_else(|| ConfigError::NoValue(assignment.clone()))?;
            given.text(key.trim(), text.trim(), Source::Flag("--set"))?;
        }
        if let Some(data) = &sources.data {
            given.text("storage.data", &data.to_string_lossy(), Source::Flag("--data"))?;
        }
        given.expand_paths(&sources.environment)?;
        let mut loaded = given.merge(sources.clone())?;
        loaded.follow_sizes();
        check::prepare(&mut loaded.config).map_err(|problem| loaded.refusal(problem))?;
        check::values(&loaded.config).map_err(|problem| loaded.refusal(problem))?;
        Ok(loaded)
    }

    /// Sets the sizes that follow from `limits.payload_bytes_max` and from `memory.budget`.
    fn follow_sizes(&mut self) {
        let is_named = |key: &str| self.sources.contains_key(key);
        let (limits, mqtt) = (&mut self.config.limits, &mut self.config.gateway.mqtt);
        limits.follow_payload(&is_named);
        if !is_named("gateway.mqtt.backlog_bytes_max") {
            mqtt.backlog_bytes_max = mqtt.backlog_bytes_max.max(limits.payload_bytes_max.saturating_mul(4));
        }
        self.notices.extend(limits.payload_notice(&is_named));
        let container = memory::container_limit(Path::new("/"));
        self.notices.extend(self.config.follow_budget(container, &is_named));
    }

    /// Where the value of `key` came from.
    pub fn source(&self, key: &str) -> Source {
        self.sources.get(key).cloned().unwrap_or(Source::Default)
    }

    /// Sentences for the operator about keys that were written with a former name, that hold payloads back, or that
    /// follow a container.
    pub fn notices(&self) -> impl Iterator<Item = &str> {
        self.notices.iter().map(String::as_str)
    }

    /// Refuses what is written correctly and asks for something this version cannot do.
    ///
    /// # Errors
    /// Names the key and what to do instead.
    pub fn check_runnable(&self) -> Result<(), ConfigError> {
        check::runnable(&self.config).map_err(|problem| self.refusal(problem))?;
        super::listeners::check(self)
    }

    /// Makes all checks of a start once more, after the program has changed a value.
    pub fn check_again(&self) -> Result<(), ConfigError> {
        check::values(&self.config).map_err(|problem| self.refusal(problem))?;
        self.check_runnable()
    }

    /// The error for a problem, which says where the value came from.
    fn refusal(&self, (key, problem): Problem) -> ConfigError {
        ConfigError::Value {
            key: key.to_owned(),
            problem,
            origin: self.source(key),
        }
    }
}

/// Values by key as they were given, the strongest source last.
#[derive(Default)]
struct Given {
    values: BTreeMap<String, (Value, Source)>,
    notices: BTreeSet<String>,
}

impl Given {
    fn read_file(&mut self, file: &Path) -> Result<(), ConfigError> {
        let text = text_file::read(file, FILE_BYTES_MAX).map_err(|error| ConfigError::Unreadable {
            file: file.to_owned(),
            error,
        })?;
        let line = |offset: usize| text.get(..offset).map_or(1, |before| before.matches('\n').count() + 1);
        let table = DeTable::parse(&text).map_err(|error| {
            let line = line(error.span().map_or(0, |span| span.start));
            let lookalike = text.lines().nth(line - 1).and_then(text_file::lookalike);
            ConfigError::Syntax {
                file: file.to_owned(),
                line,
                message: error.message().to_owned() + &lookalike.unwrap_or_default(),
            }
        })?;
        self.read_table("", table.get_ref(), &|offset| {
            Source::File(file.to_owned(), line(offset))
        })
    }

    fn read_table(
        &mut self,
        path: &str,
        table: &DeTable<'_>,
        origin: &dyn Fn(usize) -> Source,
    ) -> Result<(), ConfigError> {
        for (name, value) in table {
            let origin_here = origin(name.span().start);
            let name = if path.is_empty() {
                name.get_ref().to_string()
            } else {
                format!("{path}.{}", name.get_ref())
            };
            let name = self.current_name(&name).to_owned();
            if let Some(key) = keys::all().key(&name) {
                let value = one_or_many(key, plain(value));
                self.values.insert(name, (value, origin_here));
            } else if keys::all().is_section(&name) {
                let DeValue::Table(inner) = value.get_ref() else {
                    let expected = format!("a section, written [{name}]");
                    return Err(ConfigError::Type {
                        key: name,
                        expected,
                        found: plain(value).to_string(),
                        origin: origin_here,
                    });
                };
                self.read_table(&name, inner, origin)?;
            } else {
                return Err(unknown(&name, origin_here));
            }
        }
        Ok(())
    }

    /// The name of a key that may have been written with a former one.
    fn current_name<'a>(&mut self, written: &'a str) -> &'a str {
        let Some(key) = former_keys::key_of(written) else {
            return written;
        };
        self.notices
            .insert(format!("`{written}` is a former name of `{key}`; both work"));
        key
    }

    fn read_environment(&mut self, variables: &[(String, String)]) -> Result<(), ConfigError> {
        for (variable, text) in variables {
            let Some(rest) = variable.strip_prefix("HERONRY_") else {
                continue;
            };
            if not_a_key(rest) {
                continue;
            }
            let key = rest.to_lowercase().replace("__", ".");
            self.text(&key, text, Source::Environment(variable.clone()))?;
        }
        Ok(())
    }

    /// A value written as text, in a flag or in the environment: what it is depends on the key.
    fn text(&mut self, name: &str, text: &str, origin: Source) -> Result<(), ConfigError> {
        let name = self.current_name(name);
        let key = keys::all().key(name).ok_or_else(|| unknown(name, origin.clone()))?;
        let value = match key.kind {
            Kind::Boolean => text.parse().map(Value::Boolean).ok(),
            Kind::Integer => text.parse().map(Value::Integer).ok(),
            Kind::Number => text.parse().map(Value::Float).ok(),
            Kind::Text => Some(Value::String(text.to_owned())),
            Kind::List => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                Some(Value::Array(items.map(|item| Value::String(item.to_owned())).collect()))
            }
        };
        let value = value.ok_or_else(|| wrong_type(key, format!("`{text}`"), origin.clone()))?;
        self.values.insert(name.to_owned(), (value, origin));
        Ok(())
    }

    /// Has paths that begin with `~` begin in the home directory, as a shell does: it does not in files, nor behind an
    /// equals sign.
    fn expand_paths(&mut self, environment: &[(String, String)]) -> Result<(), ConfigError> {
        for (name, (value, origin)) in &mut self.values {
            if !keys::all().key(name).is_some_and(Key::is_path) {
                continue;
            }
            let values = match value {
                Value::Array(values) => &mut values[..],
                value => std::slice::from_mut(value),
            };
            for value in values {
                let Value::String(path) = value else { continue };
                let expanded = from_home(path, environment).map_err(|problem| ConfigError::Value {
                    key: name.clone(),
                    problem,
                    origin: origin.clone(),
                })?;
                if let Some(expanded) = expanded {
                    *path = expanded;
                }
            }
        }
        Ok(())
    }

    fn merge(self, read_from: Sources) -> Result<Loaded, ConfigError> {
        let mut table = toml::Table::new();
        let mut sources = BTreeMap::new();
        for (name, (value, origin)) in &self.values {
            insert(&mut table, name, value.clone());
            sources.insert(name.clone(), origin.clone());
        }
        let config = serde_path_to_error::deserialize(table).map_err(|error| {
            let path = error.path().to_string();
            let name = path.split('[').next().unwrap_or_default();
            match (keys::all().key(name), self.values.get(name)) {
                (Some(key), Some((value, origin))) => wrong_type(key, value.to_string(), origin.clone()),
                // Not reached: only what was given is deserialized.
                _ => ConfigError::Value {
                    key: path,
                    problem: error.inner().to_string(),
                    origin: Source::Default,
                },
            }
        })?;
        Ok(Loaded {
            read_from,
            config,
            sources,
            notices: self.notices,
        })
    }
}

/// A path that begins with `~`, in full; `None` for others.
fn from_home(path: &str, environment: &[(String, String)]) -> Result<Option<String>, String> {
    let Some(rest) = path.strip_prefix('~') else {
        return Ok(None);
    };
    if !rest.is_empty() && !rest.starts_with('/') {
        return Err(format!(
            "begins with `{}`, which may be somebody's home directory: write the path in full, or `./{path}`",
            path.split('/').next().unwrap_or(path)
        ));
    }
    let home = environment
        .iter()
        .find(|(name, home)| name == "HOME" && !home.is_empty());
    match home {
        Some((_, home)) => Ok(Some(format!("{}{rest}", home.trim_end_matches('/')))),
        None => Err("begins with `~`, and the environment variable HOME is not set: write the path in full".to_owned()),
    }
}

fn insert(table: &mut toml::Table, name: &str, value: Value) {
    match name.split_once('.') {
        None => {
            table.insert(name.to_owned(), value);
        }
        Some((section, rest)) => {
            let inner = table.entry(section).or_insert_with(|| Value::Table(toml::Table::new()));
            if let Value::Table(inner) = inner {
                insert(inner, rest, value);
            }
        }
    }
}

/// A list of one may be written without brackets.
fn one_or_many(key: &Key, value: Value) -> Value {
    match value {
        Value::String(_) if key.kind == Kind::List => Value::Array(vec![value]),
        value => value,
    }
}

fn unknown(key: &str, origin: Source) -> ConfigError {
    ConfigError::Unknown {
        key: key.to_owned(),
        nearest: keys::all().nearest(key).map(str::to_owned),
        origin,
    }
}

fn wrong_type(key: &Key, found: String, origin: Source) -> ConfigError {
    ConfigError::Type {
        key: key.name.clone(),
        expected: key.expected.clone(),
        found,
        origin,
    }
}

/// Variables that start with `HERONRY_` and are not keys: those that commands and build scripts read, and those that
/// Kubernetes sets in every pod when a service's name starts with `heronry`.
fn not_a_key(rest: &str) -> bool {
    if ["ADMIN_TOKEN", "CACHE", "CONFIG", "CONTEXT", "LOG", "LOG_FORMAT"].contains(&rest) {
        return true;
    }
    let (head, kubernetes) = match rest.rsplit_once("PORT_") {
        Some((head, tail)) => (head, tail.starts_with(|c: char| c.is_ascii_digit())),
        None => (rest, false),
    };
    let service =
        rest.ends_with("SERVICE_HOST") || rest.contains("SERVICE_PORT") || rest == "PORT" || rest.ends_with("_PORT");
    !head.contains("__") && (kubernetes || service)
}

/// The value without its positions.
fn plain(value: &Spanned<DeValue<'_>>) -> Value {
    // A value that was parsed deserializes into itself; numbers beyond 64 bits are the exception, and shown as text.
    Value::deserialize(value.clone().into_deserializer())
        .unwrap_or_else(|_| Value::String("a number out of range".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> (tempfile::TempDir, Sources) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("h.toml");
        std::fs::write(&path, text).unwrap();
        (
            directory,
            Sources {
                file: Some(path),
                ..Sources::default()
            },
        )
    }

    fn environment(variables: &[(&str, &str)]) -> Vec<(String, String)> {
        variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn sentence(sources: &Sources) -> String {
        let sentence = Loaded::load(sources).unwrap_err().to_string();
        match &sources.file {
            Some(path) => sentence.replace(&path.display().to_string(), "h.toml"),
            None => sentence,
        }
    }

    fn set(assignments: &[&str]) -> Sources {
        Sources {
            set: assignments.iter().map(|a| (*a).to_owned()).collect(),
            ..Sources::default()
        }
    }

    #[test]
    fn nothing_set_is_the_default() {
        assert_eq!(Loaded::load(&Sources::default()).unwrap().config, Config::default());
    }

    #[test]
    fn a_flag_wins_over_the_environment_over_the_file_over_the_default() {
        let (_directory, mut sources) =
            file("domains = ['file.example']\n[admin]\nlisten = '127.0.0.1:1'\n[edge]\nc2s = '127.0.0.1:2'\n");
        let domains = |sources: &Sources| Loaded::load(sources).unwrap().config.domains;
        assert_eq!(domains(&sources), ["file.example"]);
        sources.environment = environment(&[
            ("HERONRY_DOMAINS", "env.example, two.example"),
            ("HERONRY_EDGE__C2S", ""),
        ]);
        assert_eq!(domains(&sources), ["env.example", "two.example"]);
        sources.set = vec!["domains=flag.example".to_owned()];
        sources.data = Some("/flag".into());
        let loaded = Loaded::load(&sources).unwrap();
        assert_eq!(loaded.config.domains, ["flag.example"]);
        assert_eq!(loaded.config.admin.listen.port(), 1);
        assert!(loaded.config.edge.c2s.is_empty());
        assert_eq!(loaded.config.edge.c2s_tls, Config::default().edge.c2s_tls);
        assert_eq!(loaded.config.data(), Path::new("/flag"));
        assert_eq!(
            loaded.source("edge.c2s"),
            Source::Environment("HERONRY_EDGE__C2S".to_owned())
        );
        assert_eq!(
            loaded.source("admin.listen"),
            Source::File(sources.file.clone().unwrap(), 3)
        );
        assert_eq!(loaded.source("tls.required"), Source::Default);
    }

    #[test]
    fn an_unknown_key_names_the_nearest_and_its_place() {
        let (_directory, sources) = file("[edge]\nc2s_tsl = '0.0.0.0:1'\n");
        assert_eq!(
            sentence(&sources),
            "unknown key `edge.c2s_tsl` in h.toml line 2: did you mean `edge.c2s_tls`?"
        );
        let sources = Sources {
            environment: environment(&[("HERONRY_TLS__REQUIERD", "no")]),
            ..Sources::default()
        };
        assert_eq!(
            sentence(&sources),
            "unknown key `tls.requierd` in the environment variable HERONRY_TLS__REQUIERD: did you mean `tls.required`?"
        );
        assert_eq!(sentence(&set(&["xyzzy=1"])), "unknown key `xyzzy` in --set");
        assert_eq!(
            sentence(&set(&["domains"])),
            "--set domains has no value: write --set key=value"
        );
    }

    #[test]
    fn a_wrong_type_says_key_expected_type_and_place() {
        let cases = [
            (
                "[tls]\nrequired = 'yes'",
                "`tls.required` in h.toml line 2 must be true or false, not \"yes\"",
            ),
            (
                "[edge]\nc2s = ['0.0.0.0:1',\n 'here']",
                "`edge.c2s` in h.toml line 2 must be a list, each an address such as `127.0.0.1:5222` or `[::1]:5222`, \
                 not [\"0.0.0.0:1\", \"here\"]",
            ),
            (
                "tls = 1",
                "`tls` in h.toml line 1 must be a section, written [tls], not 1",
            ),
            (
                "[limits]\ndepth_max = -1",
                "`limits.depth_max` in h.toml line 2 must be a whole number up to 65535, not -1",
            ),
            (
                "[limits]\nstanza_bytes_max = 'much'",
                "`limits.stanza_bytes_max` in h.toml line 2 must be a size such as `256 KiB`, not \"much\"",
            ),
            (
                "[limits]\nshutdown_timeout = 5",
                "`limits.shutdown_timeout` in h.toml line 2 must be a duration such as `30s`, not 5",
            ),
            (
                "roles = ['edge', 'cor']",
                "`roles` in h.toml line 1 must be a list, each one of `edge`, `core`, not [\"edge\", \"cor\"]",
            ),
        ];
        for (text, expected) in cases {
            let (_directory, sources) = file(text);
            assert_eq!(sentence(&sources), expected);
        }
        assert_eq!(
            sentence(&set(&["tls.required=maybe"])),
            "`tls.required` in --set must be true or false, not `maybe`"
        );
    }

    #[test]
    fn what_is_not_toml_names_the_line() {
        let (_directory, sources) = file("[edge]\n\nc2s = \n");
        assert!(
            sentence(&sources).starts_with("h.toml line 3 is not TOML: "),
            "{}",
            sentence(&sources)
        );
    }

    #[test]
    fn characters_that_look_like_others_are_named() {
        for (text, said) in [
            (
                "domains\u{a0}= ['a.example']",
                "; the blank there is U+00A0: type it again",
            ),
            (
                "domains = [\u{201c}a.example\u{201d}]",
                "; the quote there is U+201C: type it again",
            ),
        ] {
            let (_directory, sources) = file(text);
            let sentence = sentence(&sources);
            assert!(
                sentence.starts_with("h.toml line 1 is not TOML: ") && sentence.ends_with(said),
                "{sentence}"
            );
        }
    }

    #[test]
    fn limits_must_fit_into_each_other() {
        assert_eq!(
            sentence(&set(&[
                "limits.stanza_bytes_max=512 KiB",
                "limits.frame_bytes_max=512 KiB"
            ])),
            "`limits.stanza_bytes_max` in --set must be smaller than `limits.frame_bytes_max` (524288 bytes against 524288)"
        );
        assert_eq!(
            sentence(&set(&["limits.entry_bytes_max=1"])),
            "`limits.frame_bytes_max` in the default must be smaller than `limits.entry_bytes_max` (524288 bytes against 1)"
        );
        assert_eq!(
            sentence(&set(&["limits.link.call_bytes_max=1 MiB"])),
            "`limits.entry_bytes_max` in the default must be smaller than `limits.link.call_bytes_max` (1048576 bytes against 1048576)"
        );
        assert_eq!(
            sentence(&set(&["limits.link.queue_bytes_max=1"])),
            "`limits.frame_bytes_max` in the default must be smaller than `limits.link.queue_bytes_max` (524288 bytes against 1)"
        );
    }

    #[test]
    fn domains_and_admins_are_addresses_and_prepared_as_such() {
        let loaded = Loaded::load(&set(&[
            "domains=EXAMPLE.org,b\u{fc}cher.example",
            "auth.admins=Romeo@example.org",
        ]))
        .unwrap();
        assert_eq!(loaded.config.domains, ["example.org", "b\u{fc}cher.example"]);
        assert_eq!(loaded.config.auth.admins, ["romeo@example.org"]);
        for assignment in [
            "domains=a b",
            "domains=a@b",
            "domains=a/b",
            "domains=a.example,A.example",
            "auth.admins=example.org",
            "auth.admins=a@b/c",
        ] {
            let sentence = sentence(&set(&[assignment]));
            assert!(sentence.contains("in --set names"), "{assignment}: {sentence}");
        }
    }

    #[test]
    fn a_number_may_be_a_part_of_one_wherever_it_is_said() {
        let loaded = Loaded::load(&set(&["telemetry.sampling_ratio=0.25"])).unwrap();
        assert_eq!(loaded.config.telemetry.sampling_ratio.to_bits(), 0.25_f64.to_bits());
        let sentence = sentence(&set(&["telemetry.sampling_ratio=all"]));
        assert_eq!(
            sentence,
            "`telemetry.sampling_ratio` in --set must be a number, not `all`"
        );
    }

    #[test]
    fn a_machine_has_a_name_that_fits_the_map() {
        let named = |bytes| format!("peer.machine={}", "m".repeat(bytes));
        Loaded::load(&set(&[named(255).as_str()])).unwrap();
        let sentence = sentence(&set(&[named(256).as_str()]));
        assert!(sentence.contains("must have at most 255 bytes"), "{sentence}");
    }

    #[test]
    fn a_machine_has_no_name_that_only_looks_like_another() {
        Loaded::load(&set(&["peer.machine=rack 1"])).unwrap();
        for name in [" ", "host-1 ", "a\nb"] {
            let (_directory, sources) = file(&format!("peer.machine = {name:?}"));
            let sentence = sentence(&sources);
            assert!(sentence.contains("no space at either end"), "{name:?}: {sentence}");
        }
    }

    #[test]
    fn places_that_others_are_told_are_hosts_with_a_port() {
        for key in ["peer.advertise", "edge.advertise", "edge.advertise_tls"] {
            for place in ["a.example:5222", "192.0.2.1:1", "[2001:db8::1]:5222"] {
                Loaded::load(&set(&[format!("{key}={place}").as_str()])).unwrap();
            }
            for place in [
                "a.example",
                ":1",
                "a:0",
                "a:65536",
                "2001:db8::1",
                "[a]:1",
                "a b:1",
                "xmpp://a:1",
            ] {
                let sentence = sentence(&set(&[format!("{key}={place}").as_str()]));
                assert!(
                    sentence.contains("must be a name or an IP address"),
                    "{place}: {sentence}"
                );
            }
        }
    }

    #[test]
    fn what_does_not_make_sense_together_is_refused_by_run_and_accepted_by_check() {
        let cases = [
            "peer.seeds=a:1",
            "peer.bootstrap=3",
            "edge.location=true",
            "roles=edge",
            "peer.listen=0.0.0.0:5269",
            "peer.listen=192.0.2.1:5269",
            "peer.certificate=node.pem",
        ];
        for assignment in cases {
            let loaded = Loaded::load(&set(&[assignment])).unwrap();
            let sentence = loaded.check_runnable().unwrap_err().to_string();
            let key = assignment.split('=').next().unwrap();
            assert!(sentence.starts_with(&format!("`{key}` in --set ")), "{sentence}");
        }
        Loaded::load(&Sources::default()).unwrap().check_runnable().unwrap();
        let reachable = ["peer.listen=192.0.2.1:5269", "peer.insecure=true", "roles=core"];
        Loaded::load(&set(&reachable)).unwrap().check_runnable().unwrap();
    }

    #[test]
    fn two_listeners_cannot_have_one_port() {
        let check = |assignments: &[&str]| Loaded::load(&set(assignments)).unwrap().check_runnable();
        assert_eq!(
            check(&["admin.listen=127.0.0.1:5222"]).unwrap_err().to_string(),
            "`admin.listen` in --set has 127.0.0.1:5222, and `edge.c2s` has 0.0.0.0:5222: give one of them another port"
        );
        let cases: [(&[&str], bool); 6] = [
            (&["edge.c2s=127.0.0.1:1,127.0.0.1:1"], false),
            (&["gateway.mqtt.listen=[::]:1", "gateway.amqp.listen=[::1]:1"], false),
            (&["peer.listen=127.0.0.1:5269"], true),
            (&["roles=core", "peer.listen=127.0.0.1:5222"], true),
            (&["edge.c2s=127.0.0.1:1,127.0.0.2:1,[::1]:1"], true),
            (&["edge.c2s=127.0.0.1:0", "edge.c2s_tls=127.0.0.1:0"], true),
        ];
        for (assignments, is_runnable) in cases {
            assert_eq!(check(assignments).is_ok(), is_runnable, "{assignments:?}");
        }
        let federating = Loaded::load(&set(&["federation.enabled=true", "peer.listen=127.0.0.1:5269"]));
        assert!(matches!(federating, Err(ConfigError::Value { key, .. }) if key == "peer.listen"));
    }

    #[test]
    fn paths_begin_in_the_home_directory_wherever_they_are_said() {
        let (_directory, mut sources) =
            file("[tls]\ncertificate = '~/c.pem'\nkey = '~'\nfurther_certificates = ['~/d.pem', 'a~', './~']\n");
        sources.environment = environment(&[("HOME", "/home/juliet"), ("HERONRY_TLS__CLIENT_CA", "~/ca.pem")]);
        sources.data = Some("~/heronry".into());
        let Config { tls, storage, .. } = Loaded::load(&sources).unwrap().config;
        let home = Path::new("/home/juliet");
        assert_eq!(storage.data, home.join("heronry"));
        assert_eq!(
            [tls.certificate, tls.key, tls.client_ca].map(Option::unwrap),
            [home.join("c.pem"), home.to_owned(), home.join("ca.pem")]
        );
        assert_eq!(
            tls.further_certificates,
            [home.join("d.pem"), "a~".into(), "./~".into()]
        );
        assert_eq!(
            sentence(&set(&["storage.data=~/heronry"])),
            "`storage.data` in --set begins with `~`, and the environment variable HOME is not set: write the path in full"
        );
        sources.set = vec!["peer.ca=~romeo/ca.pem".to_owned()];
        assert_eq!(
            sentence(&sources),
            "`peer.ca` in --set begins with `~romeo`, which may be somebody's home directory: write the path in full, or `./~romeo/ca.pem`"
        );
    }

    #[test]
    fn variables_that_are_not_keys_are_left_alone() {
        let variables = [
            "HERONRY_ADMIN_TOKEN",
            "HERONRY_SERVICE_HOST",
            "HERONRY_SERVICE_PORT",
            "HERONRY_SERVICE_PORT_C2S",
            "HERONRY_PORT",
            "HERONRY_PORT_5222_TCP",
            "HERONRY_PORT_5222_TCP_ADDR",
            "HERONRY_ADMIN_SERVICE_HOST",
            "HERONRY_ADMIN_PORT",
            "HERONRY_ADMIN_PORT_5280_TCP_PROTO",
            "PATH",
        ];
        let sources = Sources {
            environment: environment(&variables.map(|name| (name, "x"))),
            ..Sources::default()
        };
        assert_eq!(Loaded::load(&sources).unwrap().config, Config::default());
        for key in ["HERONRY_EDGE__PORT", "HERONRY_C2S"] {
            let sources = Sources {
                environment: environment(&[(key, "x")]),
                ..Sources::default()
            };
            assert!(sentence(&sources).starts_with("unknown key"), "{key}");
        }
    }
}
