//! The configuration for people: `heronry config show`, and the page `docs/reference/configuration.md`.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use super::{
    Config, Loaded, Source,
    common_keys::COMMON_KEYS,
    former_keys,
    keys::{self, Key, Section},
    units,
};

/// Every key with its doc, default, value and where that came from, as TOML that can be used as a configuration file.
pub fn toml(loaded: &Loaded) -> String {
    let values = toml::Value::try_from(&loaded.config).expect("a configuration is TOML");
    let mut out = String::new();
    for (section, keys) in by_section() {
        if !section.name.is_empty() {
            let _ = writeln!(out, "[{}]", section.name);
        }
        for key in keys {
            for line in key.doc.lines() {
                let _ = writeln!(out, "# {}", line.trim_end());
            }
            let source = loaded.source(&key.name);
            let origin = if source == Source::Default {
                String::new()
            } else {
                format!("; set by {source}")
            };
            let default = default_text(key, "");
            let _ = writeln!(out, "# Default: {default}{origin}");
            let _ = match value(&values, &key.name) {
                Some(value) => writeln!(out, "{} = {}\n", last(&key.name), text(key, value)),
                None => writeln!(out, "# {} =\n", last(&key.name)),
            };
        }
    }
    out.truncate(out.trim_end().len());
    out.push('\n');
    out
}

/// The keys that differ from their defaults, for a report to others. Texts that may hold a secret, an account, or a
/// URL's credentials are hidden.
pub fn without_secrets(config: &Config) -> BTreeMap<String, String> {
    const SECRET_WORDS: [&str; 6] = ["secret", "password", "token", "key", "credential", "options"];
    let values = toml::Value::try_from(config).expect("a configuration is TOML");
    let changed = keys::all().keys.iter().filter_map(|key| {
        let value = value(&values, &key.name).filter(|value| Some(*value) != key.default.as_ref())?;
        let text = value.to_string();
        let is_text = !(value.is_bool() || value.is_integer() || value.is_float());
        let is_secret = SECRET_WORDS.iter().any(|word| key.name.contains(word)) || text.contains(['@', '?']);
        let is_hidden = is_text && is_secret;
        let shown = if is_hidden { "(hidden)".to_owned() } else { text };
        Some((key.name.clone(), shown))
    });
    changed.collect()
}

/// The page that documents every key.
pub fn markdown() -> String {
    let mut out = String::from(HEAD);
    for (name, purpose) in COMMON_KEYS {
        let default = default_text(keys::all().key(name).expect("a common key exists"), "`");
        let _ = writeln!(
            out,
            "| [`{name}`](#{}) | {purpose} | {default} |",
            name.replace('.', "")
        );
    }
    out.push_str(SOURCES);
    for (section, keys) in by_section() {
        match section.name.as_str() {
            "" => out.push_str("\n## Top level\n"),
            name => {
                let _ = writeln!(out, "\n## `[{name}]`");
            }
        }
        if let Some((_, about)) = section.doc.split_once("`: ") {
            let _ = writeln!(out, "\n{}", capital(&about.replace('\n', " ")));
        }
        for key in keys {
            let _ = writeln!(out, "\n### `{}`\n\n{}\n", key.name, key.doc.trim());
            let _ = writeln!(out, "- takes {}", key.expected);
            let _ = writeln!(out, "- default: {}", default_text(key, "`"));
            let _ = writeln!(out, "- environment: `{}`", variable(key));
            if let Some(former) = former_keys::former_name(&key.name) {
                let _ = writeln!(out, "- former name, which works too: `{former}`");
            }
        }
    }
    out
}

const HEAD: &str = "\
<!-- Written by the program: `make docs` updates it, a test compares. -->

# Configuration

Heronry needs no configuration to try it out, and `heronry init DIR` writes one [for production](../operate/production.md).
These are the keys that people set; all others can keep their defaults.

| key | for | default |
|---|---|---|
";

const SOURCES: &str = "
## Setting a key

What is set comes from four places; the first that has a key wins:

1. flags: `--set section.key=value`, as often as needed; `--data DIR` is `--set storage.data=DIR`
2. environment: `HERONRY_SECTION__KEY`, two underscores between section and key; a top-level key is `HERONRY_KEY`
3. the file named by `--config FILE` or `HERONRY_CONFIG`, in TOML
4. the default

In flags and in the environment lists are comma separated. Every subcommand takes the same flags and finds the same
configuration. Paths are relative to the working directory, or to the home directory when they begin with `~/`. A key that does not exist is an error, wherever it is written.

`heronry config check FILE` checks a file; `heronry config show` prints every key with its value and where that came from,
as a file that can be used.

These variables are not keys: `HERONRY_CONFIG` (as `--config`), `HERONRY_ADMIN_TOKEN` (a key or the token of the admin port, else
it is in the file `admin.token` of the data directory), `HERONRY_LOG` and `HERONRY_LOG_FORMAT` (as `--log` and
`--log-format` of `heronry run`), and `HERONRY_CACHE` (where the Makefile keeps what it compiled).
The variables that Kubernetes sets for a service named `heronry` are left alone.
";

fn by_section() -> impl Iterator<Item = (&'static Section, Vec<&'static Key>)> {
    let all = keys::all();
    let of = |section: &Section| {
        let parent = |key: &&Key| key.name.rsplit_once('.').map_or("", |(parent, _)| parent) == section.name;
        all.keys.iter().filter(parent).collect::<Vec<_>>()
    };
    all.sections.iter().map(move |section| (section, of(section)))
}

/// The environment variable of a key.
fn variable(key: &Key) -> String {
    format!("HERONRY_{}", key.name.replace('.', "__").to_uppercase())
}

fn value<'v>(values: &'v toml::Value, name: &str) -> Option<&'v toml::Value> {
    name.split('.').try_fold(values, |value, part| value.get(part))
}

/// A duration as people write it, in days at most: `90d`, `1h30m`, `250ms`. Keys and flags read it back exactly.
pub fn duration_text(duration: Duration) -> String {
    const DAY: u64 = 24 * 3600;
    let days = duration.as_secs() / DAY;
    let rest = Duration::new(duration.as_secs() % DAY, duration.subsec_nanos());
    let rest_text = humantime::format_duration(rest).to_string().replace(' ', "");
    match days {
        0 => rest_text,
        _ if rest.is_zero() => format!("{days}d"),
        _ => format!("{days}d{rest_text}"),
    }
}

/// A key's value as TOML. A duration has no months or years, which are no whole days.
fn text(key: &Key, value: &toml::Value) -> String {
    let is_long =
        |text: &&str| key.expected.starts_with("a duration") && (text.contains("month") || text.contains("year"));
    let long = value.as_str().filter(is_long).and_then(units::duration::parse);
    long.map_or_else(|| value.to_string(), |long| format!("\"{}\"", duration_text(long)))
}

/// A key's default between these marks.
fn default_text(key: &Key, mark: &str) -> String {
    let marked = |value| format!("{mark}{}{mark}", text(key, value));
    key.default.as_ref().map_or_else(|| "not set".to_owned(), marked)
}

fn last(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

fn capital(text: &str) -> String {
    let mut chars = text.chars();
    chars
        .next()
        .map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Sources};

    #[test]
    fn what_is_shown_can_be_used_as_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("heronry.toml");
        let set = [
            "domains=a.example,b.example",
            "edge.c2s=",
            "tls.required=false",
            "limits.stanza_bytes_max=100 KiB",
        ];
        let sources = Sources {
            set: set.map(str::to_owned).to_vec(),
            ..Sources::default()
        };
        let shown = Loaded::load(&sources).unwrap();
        std::fs::write(&file, toml(&shown)).unwrap();
        let read = Loaded::load(&Sources {
            file: Some(file),
            ..Sources::default()
        })
        .unwrap();
        assert_eq!(read.config, shown.config);
        assert_ne!(read.config, Config::default());
    }

    #[test]
    fn durations_are_shown_as_they_are_written() {
        for text in ["0s", "250ms", "1h30m", "90d", "730d", "1d1s500ms"] {
            assert_eq!(duration_text(units::duration::parse(text).unwrap()), text);
        }
        let shown = toml(&Loaded::load(&Sources::default()).unwrap());
        assert!(shown.contains("# Default: \"90d\"\naudit_retention = \"90d\""));
    }

    #[test]
    fn the_page_is_up_to_date() {
        // `make docs` writes it.
        expect_test::expect_file!["../../../docs/reference/configuration.md"].assert_eq(&markdown());
    }
}
