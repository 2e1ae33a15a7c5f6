//! The flags for the target of a sink. They are made from the schema of its [`Settings`], so each setting has one.

use std::sync::LazyLock;

use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, builder::PossibleValuesParser, error::ErrorKind,
};
use heronry_sinks::{Column, Settings};
use serde_json::{Map, Value, json};

/// The flag that takes settings away.
const UNSET: &str = "unset";

/// The forms of a secret: its key in JSON, the end of its flag, the name of the flag's value, and what the help adds.
const SECRETS: [(&str, &str, &str, &str); 3] = [
    ("value", "", "TEXT", ""),
    ("file", "-file", "FILE", "from a file where the sink runs"),
    ("env", "-env", "VARIABLE", "from a variable where the sink runs"),
];

static FLAGS: LazyLock<Vec<Flag>> = LazyLock::new(|| {
    let schema = schemars::schema_for!(Settings).to_value();
    let settings = schema["properties"].as_object().into_iter().flatten();
    settings.flat_map(|(key, schema)| Flag::all_of(key, schema)).collect()
});

/// The settings that flags have named, as JSON.
pub(super) struct TargetFlags(pub(super) Map<String, Value>);

struct Flag {
    /// The name of its setting.
    key: String,
    long: String,
    value_name: &'static str,
    help: String,
    shape: Shape,
}

#[derive(Clone, Copy)]
enum Shape {
    Text,
    Number,
    Texts,
    /// Texts that commas separate too.
    Names,
    Columns,
    /// With the key of its form.
    Secret(&'static str),
    /// Secrets by name.
    Headers(&'static str),
}

impl Flag {
    /// The flags of one setting. That of a list is named like one item, and is repeated.
    fn all_of(key: &str, schema: &Value) -> Vec<Self> {
        let (name, about) = (
            key.replace('_', "-"),
            schema["description"].as_str().unwrap_or_default(),
        );
        let about = about.trim_end_matches('.').replace('\n', " ");
        let item = name.strip_suffix('s').unwrap_or(&name);
        let flag = |long: &str, value_name, help, shape| Self {
            key: key.to_owned(),
            long: long.to_owned(),
            value_name,
            help,
            shape,
        };
        let secret = |(form, ending, value_name, whence): (&'static str, &str, &'static str, &str)| {
            let help = if whence.is_empty() {
                about.clone()
            } else {
                format!("The same {whence}")
            };
            match key {
                "headers" => flag(
                    &format!("{item}{ending}"),
                    value_name,
                    format!("{help}, as NAME=…"),
                    Shape::Headers(form),
                ),
                _ => flag(&format!("{name}{ending}"), value_name, help, Shape::Secret(form)),
            }
        };
        let (kind, repeated) = (schema["type"].to_string(), format!("{about}; may be repeated"));
        vec![match key {
            _ if schema.to_string().contains("/SinkSecret\"") => return SECRETS.map(secret).into(),
            "columns" => flag(item, "NAME[:TYPE][:optional]=FROM", repeated, Shape::Columns),
            "each" => flag(&name, "POINTER", about.clone(), Shape::Text),
            "time_zone" => flag(&name, "ZONE", about.clone(), Shape::Text),
            "upsert" => flag(
                &name,
                "COLUMNS",
                format!("{about}, such as device,metric"),
                Shape::Names,
            ),
            "timeout" | "object_wait" => flag(&name, "TIME", about.clone(), Shape::Text),
            "newest_by" => flag(&name, "COLUMN", about.clone(), Shape::Text),
            "to" => flag(&name, "URL", about.clone(), Shape::Text),
            _ if kind.contains("array") => flag(item, "TEXT", repeated, Shape::Texts),
            _ if kind.contains("integer") => flag(&name, "NUMBER", about.clone(), Shape::Number),
            _ => flag(&name, "TEXT", about.clone(), Shape::Text),
        }]
    }

    fn argument(&'static self) -> Arg {
        let is_repeated = matches!(
            self.shape,
            Shape::Texts | Shape::Names | Shape::Columns | Shape::Headers(_)
        );
        Arg::new(self.long.as_str())
            .long(self.long.as_str())
            .value_name(self.value_name)
            .help(self.help.as_str())
            .action(if is_repeated { ArgAction::Append } else { ArgAction::Set })
            .allow_hyphen_values(matches!(self.shape, Shape::Secret("value")) || self.key == "time_zone")
    }

    /// Adds one value of the flag to its setting.
    fn add(&self, text: &str, setting: &mut Value) -> Result<(), String> {
        let mut push = |item| {
            let former = setting.as_array().into_iter().flatten();
            *setting = former.cloned().chain([item]).collect();
        };
        match self.shape {
            Shape::Texts => push(json!(text)),
            Shape::Names => text.split(',').for_each(|name| push(json!(name.trim()))),
            Shape::Columns => push(json!(text.parse::<Column>()?)),
            Shape::Headers(form) => {
                let (name, text) = text
                    .split_once('=')
                    .ok_or("write the header's name, `=` and the rest")?;
                setting[name] = secret(form, text);
            }
            _ if !setting.is_null() => return Err(format!("`{}` is given twice", self.key)),
            Shape::Text => *setting = json!(text),
            Shape::Number => *setting = json!(text.parse::<u64>().map_err(|_| "it is a whole number")?),
            Shape::Secret(form) => *setting = secret(form, text),
        }
        Ok(())
    }
}

/// A file is named by its whole path, because the sink runs in another directory.
fn secret(form: &str, text: &str) -> Value {
    let path = std::path::absolute(text).ok().filter(|_| form == "file");
    json!({ form: path.as_deref().and_then(|path| path.to_str()).unwrap_or(text) })
}

impl Args for TargetFlags {
    fn augment_args(command: Command) -> Command {
        let mut keys = Vec::from_iter(FLAGS.iter().map(|flag| flag.key.as_str()));
        keys.dedup();
        let unset = Arg::new(UNSET)
            .long(UNSET)
            .value_name("SETTING")
            .help("Take this setting away, such as password or columns; may be repeated")
            .action(ArgAction::Append)
            .value_parser(PossibleValuesParser::new(keys))
            .hide_possible_values(true);
        let all = FLAGS.iter().map(Flag::argument).chain([unset]);
        command.args(all.map(|argument| argument.help_heading("Target")))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for TargetFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let values = |id: &str| matches.get_many::<String>(id).into_iter().flatten();
        let mut settings = Map::from_iter(values(UNSET).map(|key| (key.clone(), Value::Null)));
        for flag in FLAGS.iter() {
            for text in values(&flag.long) {
                let wrong = |why| clap::Error::raw(ErrorKind::ValueValidation, format!("--{}: {why}", flag.long));
                flag.add(text, settings.entry(&flag.key).or_insert(Value::Null))
                    .map_err(wrong)?;
            }
        }
        Ok(Self(settings))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl std::fmt::Debug for TargetFlags {
    /// The values are left out, for the secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Value, clap::Error> {
        let command = TargetFlags::augment_args(Command::new("add").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split(' '))?;
        Ok(Value::Object(TargetFlags::from_arg_matches(&matches)?.0))
    }

    #[test]
    fn flags_of_each_shape_become_settings() {
        let line = "--to http://h --where /a --where /b --column t:float=/t --batch-records 5 --password-file /p \
                    --ca -----X --header A=b=c --header-env Key=KEY --object-size 1MiB --unset table \
                    --upsert a,b --upsert c --time-zone -05:00";
        let expected = json!({
            "to": "http://h", "where": ["/a", "/b"], "columns": [{"name": "t", "from": "/t", "type": "float"}],
            "batch_records": 5, "password": {"file": "/p"}, "ca": {"value": "-----X"},
            "headers": {"A": {"value": "b=c"}, "Key": {"env": "KEY"}}, "object_size": "1MiB", "table": null,
            "upsert": ["a", "b", "c"], "time_zone": "-05:00",
        });
        assert_eq!(read(line).unwrap(), expected);
        serde_json::from_value::<Settings>(expected).unwrap();
        for line in [
            "--password a --password-env B",
            "--header a",
            "--column /t",
            "--batch-records x",
            "--unset x",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
