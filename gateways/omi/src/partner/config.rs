//! `[gateway.omi.partners.NAME]`.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use heronry_gateway::{StartError, registration::Login};
use serde::Deserialize;

use crate::{dialect::Dialect, odf::Path};

/// The settings of all partners, each as `NAME.KEY=VALUE`. `Debug` hides them.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Written")]
pub struct Partners(pub Vec<String>);

#[derive(Deserialize)]
#[serde(untagged)]
enum Written {
    One(String),
    List(Vec<String>),
    Table(BTreeMap<String, Self>),
}

/// Another O-MI node.
pub(crate) struct Partner {
    pub(crate) name: String,
    pub(super) url: String,
    pub(super) dialect: Dialect,
    /// The mirror's login there; none without a password.
    pub(super) login: Login,
    /// The mirror's login here.
    pub(super) account: Login,
    pub(super) import: Vec<Path>,
    pub(super) export: Vec<Path>,
    /// The Object that imports go into.
    pub(super) prefix: Path,
    pub(super) poll_interval: Duration,
}

impl Partners {
    pub(crate) fn parse(&self) -> Result<Vec<Arc<Partner>>, StartError> {
        let invalid = |place: &str, problem| StartError::Config(format!("gateway.omi.partners{place} {problem}"));
        let mut partners = BTreeMap::new();
        for entry in &self.0 {
            let parts = entry
                .split_once('=')
                .and_then(|(key, value)| Some((key.split_once('.')?, value)));
            let ((name, key), value) = parts.ok_or_else(|| invalid("", "takes entries of the form NAME.KEY=VALUE"))?;
            let partner = partners.entry(name).or_insert_with(|| Partner::new(name));
            partner
                .set(key, value)
                .map_err(|problem| invalid(&format!(".{name}.{key}"), problem))?;
        }
        for (name, partner) in &partners {
            partner
                .check()
                .map_err(|problem| invalid(&format!(".{name}"), problem))?;
        }
        Ok(partners.into_values().map(Arc::new).collect())
    }
}

impl Partner {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            url: String::new(),
            dialect: Dialect::V2,
            login: Login::default(),
            account: Login::default(),
            import: Vec::new(),
            export: Vec::new(),
            prefix: Path::default(),
            poll_interval: Duration::from_secs(5),
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        let path = || {
            Path::parse(value).ok_or("must be an Object, such as `plant/7/`, or an InfoItem, such as `plant/7/temp`")
        };
        match key {
            "url" => {
                let url = url::Url::parse(value)
                    .ok()
                    .filter(|url| matches!(url.scheme(), "http" | "https"));
                self.url = url.ok_or("must be an http or https URL")?.into();
            }
            "version" => {
                self.dialect = match value {
                    "2.0" => Dialect::V2,
                    "1.0" => Dialect::V1,
                    "omi.xsd" => Dialect::EARLY,
                    "qlm" => Dialect::QLM,
                    _ => return Err("must be `2.0`, `1.0`, `omi.xsd` or `qlm`"),
                }
            }
            "user" => self.login.user = value.to_owned(),
            "password" => self.login.password = value.to_owned(),
            "account" => self.account.user = value.to_owned(),
            "account_password" => self.account.password = value.to_owned(),
            "import" => self.import.push(path()?),
            "export" => self.export.push(path()?),
            "prefix" => {
                self.prefix = path()
                    .ok()
                    .filter(|path| !path.is_item())
                    .ok_or("must be an Object, such as `acme/`")?;
            }
            "poll_interval" => {
                let interval = humantime::parse_duration(value)
                    .ok()
                    .filter(|interval| interval.as_millis() >= 100);
                self.poll_interval = interval.ok_or("must be a duration of at least 100ms")?;
            }
            _ => return Err("is not a key of a partner"),
        }
        Ok(())
    }

    fn check(&self) -> Result<(), &'static str> {
        let is_exported = |path: Path| {
            self.export
                .iter()
                .any(|export| export.contains(&path) || path.contains(export))
        };
        if self.name.is_empty()
            || !self
                .name
                .chars()
                .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_'))
        {
            Err("must be named with lower-case letters, digits, `-` and `_`")
        } else if self.url.is_empty() {
            Err("needs `url`")
        } else if self.account.password.is_empty() && self.import.len() + self.export.len() > 0 {
            Err("needs `account` and `account_password` to import or export")
        } else if self.import.iter().map(|path| self.prefix.join(path)).any(is_exported) {
            Err("would export what it imports: set `prefix`")
        } else {
            Ok(())
        }
    }
}

impl From<Written> for Partners {
    fn from(written: Written) -> Self {
        Self(match written {
            Written::One(value) => vec![value],
            Written::List(values) => values,
            Written::Table(table) => {
                let entries = table.into_iter().flat_map(|(key, inner)| {
                    let separator = if matches!(inner, Written::Table(_)) { '.' } else { '=' };
                    Self::from(inner)
                        .0
                        .into_iter()
                        .map(move |rest| format!("{key}{separator}{rest}"))
                });
                entries.collect()
            }
        })
    }
}

impl fmt::Debug for Partners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partners").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_setting_is_named_without_its_value() {
        for (entries, expected) in [
            ("hunter2", "NAME.KEY=VALUE"),
            ("a.pasword=hunter2", "partners.a.pasword is not a key"),
            ("a.url=ftp://hunter2", "partners.a.url must be"),
            ("b.password=hunter2", "partners.b needs `url`"),
            ("a.import=plant", "`plant/7/`"),
            ("a.import=plant/", "needs `account`"),
            (
                "a.account_password=hunter2 a.import=plant/ a.export=plant/7/t",
                "export what it imports",
            ),
        ] {
            let entries = entries.split(' ').chain(["a.url=http://localhost/"]);
            let error = Partners(entries.map(str::to_owned).collect())
                .parse()
                .err()
                .unwrap()
                .to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
