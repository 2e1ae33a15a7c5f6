//! The file of a profile, in TOML, and the profiles that are shipped.

use serde::Deserialize;

use super::control::Control;
use super::mapping::{Mapping, Report};
use heronry_mqtt::topic;

/// The names and files of the shipped profiles.
pub(crate) const SHIPPED: [(&str, &str); 3] = [
    ("home-assistant", include_str!("shipped/home-assistant.toml")),
    ("sparkplug", include_str!("shipped/sparkplug.toml")),
    ("tasmota", include_str!("shipped/tasmota.toml")),
];

/// How the topics and payloads of a kind of device map to fields and controls (`docs/things/profiles.md`).
#[derive(Clone, Debug)]
pub struct Profile {
    /// See [`Self::name`].
    pub name: String,
    /// Filters of the topics in which a claimed thing still hears everybody.
    pub open: Vec<String>,
    /// The prefix below which its devices describe themselves to Home Assistant.
    pub discovery: Option<String>,
    /// Whether they are edge nodes of Sparkplug B.
    pub is_sparkplug: bool,
    /// Its fields and controls.
    pub mapping: Mapping,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) open: Vec<String>,
    pub(crate) discovery: Option<String>,
    pub(crate) sparkplug: bool,
    pub(crate) report: Vec<Report>,
    pub(crate) control: Vec<Control>,
}

impl Profile {
    /// Reads the text of a file.
    ///
    /// # Errors
    /// One sentence about the first fault.
    pub fn parse(text: &str) -> Result<Self, String> {
        let file: File = toml::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
            let before = error.span().and_then(|span| text.as_bytes().get(..span.start));
            let line = before.unwrap_or_default().split(|byte| *byte == b'\n').count();
            format!("line {line}: {}", error.message().trim_end())
        })?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if file.name.is_empty() || !file.name.chars().all(is_plain) {
            return Err("it needs a `name` of letters, digits, `-`, `_` and `.`".to_owned());
        }
        if let Some(filter) = file.open.iter().find(|filter| !topic::is_filter(filter)) {
            return Err(format!("`{filter}` in `open` is no topic filter"));
        }
        if let Some(prefix) = file.discovery.as_ref().filter(|prefix| !topic::is_name(prefix)) {
            return Err(format!("`{prefix}` in `discovery` is no topic"));
        }
        let mapping = Mapping {
            node: String::new(),
            reports: file.report,
            controls: file.control,
        };
        mapping.check()?;
        Ok(Self {
            name: file.name,
            open: file.open,
            discovery: file.discovery,
            is_sparkplug: file.sparkplug,
            mapping,
        })
    }

    /// The shipped profile with this name.
    ///
    /// # Errors
    /// A clause that names those that there are.
    pub fn shipped(name: &str) -> Result<Self, String> {
        match SHIPPED.iter().find(|(known, _)| *known == name) {
            Some((_, text)) => Self::parse(text),
            None => Err(format!(
                "it is not one of {}, and does not end in `.toml`",
                SHIPPED.map(|(known, _)| format!("`{known}`")).join(", ")
            )),
        }
    }

    /// The name by which a thing chooses it.
    pub fn name(&self) -> &str {
        &self.name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shipped_profiles_have_their_names() {
        for (name, _) in SHIPPED {
            assert_eq!(Profile::shipped(name).unwrap().name(), name);
        }
        assert!(Profile::shipped("tasmotta").unwrap_err().contains("`tasmota`"));
    }

    #[test]
    fn a_wrong_file_is_refused_in_one_sentence() {
        let field = |rest: &str| format!("[[report]]\ntopics = ['a/${{name}}']\nfields = [{{ name = 'T', {rest} }}]");
        let control = |rest: &str| format!("[[control]]\nname = 'C'\n{rest}");
        let text = |rest: &str| control(&format!("topic = 'c'\ntype = 'string'\n{rest}"));
        for (rest, expected) in [
            (
                field("pointer = 'a/b'"),
                "the field `T`: the pointer `a/b` does not begin with a slash",
            ),
            (field("pointer = '/a~b'"), "not `~0` or `~1`"),
            (
                field("pointer = '/${nod}'"),
                "cannot have `${nod}`, only `${node}`, `${key}`",
            ),
            (field("pointer = '/${node'"), "without its `}`"),
            (field("pointer = '/${node}${key}'"), "two variables"),
            (field("unit = '${Unit}'"), "the pointer `Unit`"),
            (field("template = '{{ value'"), "its template is wrong"),
            (field("type = 'float'"), "the type `float`"),
            (field("type = 'boolean', on = 'open'"), "`on` and `off`"),
            (field("pionter = '/a'"), "line 4: unknown field `pionter`"),
            (
                "[[report]]\ntopics = ['a/+']\nfields = [{ name = 'T' }]".to_owned(),
                "`a/+` is no topic",
            ),
            (control("topic = 'c'"), "the control `C`: it needs a `type`"),
            (
                control("topic = 'c/${value}'\ntype = 'number'"),
                "cannot have `${value}`",
            ),
            (text("payload = 'Backlog Text ${value}'"), "could add commands"),
            (text(r#"json = '{"a": ${value}}'"#), "variables go into quotes"),
            ("open = ['a/#/b']".to_owned(), "no topic filter"),
        ] {
            let problem = Profile::parse(&format!("name = 'p'\n{rest}")).unwrap_err();
            assert!(
                problem.contains(expected) && !problem.contains('\n'),
                "{rest}: {problem}"
            );
        }
        assert!(Profile::parse("").unwrap_err().contains("needs a `name`"));
    }
}
