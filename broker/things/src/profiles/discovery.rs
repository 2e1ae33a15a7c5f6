//! Home Assistant's MQTT discovery: a device describes each of its entities in `PREFIX/COMPONENT/[NODE/]OBJECT/config`,
//! and each description becomes a [`Mapping`].

use serde_json::Value as Json;

use heronry_broker_engine::profiles::mapping::{Control, Mapping, Reading, Report};
use heronry_broker_engine::profiles::values;

/// The options that are read, each with its abbreviation.
const ABBREVIATIONS: [(&str, &str); 37] = [
    ("brightness_command_template", "bri_cmd_tpl"),
    ("brightness_command_topic", "bri_cmd_t"),
    ("brightness_state_topic", "bri_stat_t"),
    ("brightness_value_template", "bri_val_tpl"),
    ("command_template", "cmd_tpl"),
    ("command_topic", "cmd_t"),
    ("components", "cmps"),
    ("current_temperature_template", "curr_temp_tpl"),
    ("current_temperature_topic", "curr_temp_t"),
    ("mode_command_template", "mode_cmd_tpl"),
    ("mode_command_topic", "mode_cmd_t"),
    ("mode_state_template", "mode_stat_tpl"),
    ("mode_state_topic", "mode_stat_t"),
    ("payload_lock", "pl_lock"),
    ("payload_off", "pl_off"),
    ("payload_on", "pl_on"),
    ("payload_press", "pl_prs"),
    ("payload_unlock", "pl_unlk"),
    ("platform", "p"),
    ("position_template", "pos_tpl"),
    ("position_topic", "pos_t"),
    ("set_position_template", "set_pos_tpl"),
    ("set_position_topic", "set_pos_t"),
    ("state_class", "stat_cla"),
    ("state_locked", "stat_locked"),
    ("state_off", "stat_off"),
    ("state_on", "stat_on"),
    ("state_topic", "stat_t"),
    ("state_unlocked", "stat_unlocked"),
    ("state_value_template", "stat_val_tpl"),
    ("supported_color_modes", "sup_clrm"),
    ("temperature_command_template", "temp_cmd_tpl"),
    ("temperature_command_topic", "temp_cmd_t"),
    ("temperature_state_template", "temp_stat_tpl"),
    ("temperature_state_topic", "temp_stat_t"),
    ("unit_of_measurement", "unit_of_meas"),
    ("value_template", "val_tpl"),
];

/// The values of an entity beside its state: the end of their names, their types, and the options that have the topic
/// and the template of a report and of a command.
#[rustfmt::skip]
const ATTRIBUTES: [(&str, &str, [&str; 4]); 5] = [
    ("brightness", "number", ["brightness_state_topic", "brightness_value_template", "brightness_command_topic", "brightness_command_template"]),
    ("position", "number", ["position_topic", "position_template", "set_position_topic", "set_position_template"]),
    ("current_temperature", "number", ["current_temperature_topic", "current_temperature_template", "", ""]),
    ("temperature", "number", ["temperature_state_topic", "temperature_state_template", "temperature_command_topic", "temperature_command_template"]),
    ("mode", "string", ["mode_state_topic", "mode_state_template", "mode_command_topic", "mode_command_template"]),
];

/// Filters of templates that leave a value what it is, apart from its precision.
const PLAIN_FILTERS: [&str; 7] = ["default", "float", "int", "is_defined", "round", "string", "trim"];

/// The topic of a description.
pub(super) struct Subject<'a> {
    component: &'a str,
    /// Empty if the topic has none.
    node: &'a str,
    object: &'a str,
}

impl<'a> Subject<'a> {
    pub(super) fn of(prefix: &str, topic: &'a str) -> Option<Self> {
        let levels = topic.strip_prefix(prefix)?.strip_prefix('/')?.strip_suffix("/config")?;
        let (component, node, object) = match levels.split('/').collect::<Vec<_>>()[..] {
            ["device", device] => ("device", device, ""),
            [component, object] => (component, "", object),
            [component, node, object] => (component, node, object),
            _ => return None,
        };
        Some(Self {
            component,
            node,
            object,
        })
    }

    /// Reads the description by the thing with this name. An entity that cannot be mapped is left out, and its problem
    /// added.
    pub(super) fn mapping(&self, thing: &str, payload: &[u8], problems: &mut Vec<String>) -> Result<Mapping, String> {
        let mut mapping = Mapping::default();
        let text = values::text_of(payload)?;
        if text.is_empty() {
            return Ok(mapping);
        }
        let shared: Json = serde_json::from_str(text).map_err(|error| format!("the payload is no JSON: {error}"))?;
        let entity = |name, own| Entity {
            name,
            options: [own, &shared],
        };
        let whole = entity(self.object, &shared);
        let entities = match (self.component, whole.option("components").and_then(Json::as_object)) {
            ("device", Some(components)) => {
                Vec::from_iter(components.iter().map(|(name, own)| entity(name.as_str(), own)))
            }
            _ => vec![whole],
        };
        for entity in entities {
            let platform = entity.text("platform").filter(|_| self.component == "device");
            match entity.mapping(platform.as_deref().unwrap_or(self.component)) {
                Ok(of_entity) => {
                    mapping.reports.extend(of_entity.reports);
                    mapping.controls.extend(of_entity.controls);
                }
                Err(problem) => problems.push(problem),
            }
        }
        if self.node != thing {
            self.node.clone_into(&mut mapping.node);
        }
        Ok(mapping)
    }
}

/// A sensor, a switch or another part of a device.
struct Entity<'a> {
    name: &'a str,
    /// Its own, and those that it shares with the rest of its device.
    options: [&'a Json; 2],
}

impl<'a> Entity<'a> {
    fn option(&self, name: &str) -> Option<&'a Json> {
        let short = ABBREVIATIONS.iter().find(|(long, _)| *long == name);
        let within = |options: &'a Json| options.get(name).or_else(|| options.get(short?.1));
        self.options.into_iter().find_map(within).filter(|json| !json.is_null())
    }

    /// Zigbee2MQTT has booleans and numbers as payloads, too.
    fn text(&self, name: &str) -> Option<String> {
        let json = self.option(name)?;
        Some(json.as_str().map_or_else(|| json.to_string(), str::to_owned))
    }

    /// A `~` at either end of a topic stands for the option of that name.
    fn topic(&self, name: &str) -> Option<String> {
        let topic = self.text(name)?;
        Some(
            match (self.text("~"), topic.strip_prefix('~'), topic.strip_suffix('~')) {
                (Some(base), Some(rest), _) => base + rest,
                (Some(base), _, Some(rest)) => rest.to_owned() + &base,
                _ => topic,
            },
        )
    }

    fn mapping(&self, component: &str) -> Result<Mapping, String> {
        let mut mapping = Mapping::default();
        self.add_state(component, &mut mapping)?;
        for (end, type_, options) in ATTRIBUTES {
            self.add(&mut mapping, pair(&format!("{}.{end}", self.name), type_), options)?;
        }
        mapping.check().map(|()| mapping)
    }

    fn add_state(&self, component: &str, mapping: &mut Mapping) -> Result<(), String> {
        let is_measured = self.option("unit_of_measurement").is_some() || self.option("state_class").is_some();
        let type_ = match component {
            "binary_sensor" | "button" | "fan" | "light" | "lock" | "switch" => "boolean",
            "number" => "number",
            "sensor" if is_measured => "number",
            "sensor" => "",
            "cover" | "select" | "text" => "string",
            _ => return Ok(()),
        };
        let (mut reading, mut control) = pair(self.name, type_);
        reading.unit = self.text("unit_of_measurement").unwrap_or_default();
        let word = |option, usual: &str| self.text(option).unwrap_or_else(|| usual.to_owned());
        match component {
            "lock" => {
                (control.on, control.off) = (word("payload_lock", "LOCK"), word("payload_unlock", "UNLOCK"));
                (reading.on, reading.off) = (word("state_locked", "LOCKED"), word("state_unlocked", "UNLOCKED"));
            }
            "button" => control.payload = Some(word("payload_press", "PRESS")),
            // `OPEN` leads to the state `opening`.
            "cover" => control.name += ".command",
            "number" => [control.min, control.max] = ["min", "max"].map(|end| self.option(end)?.as_f64()),
            _ if type_ == "boolean" => {
                (control.on, control.off) = (word("payload_on", "ON"), word("payload_off", "OFF"));
                (reading.on, reading.off) = (word("state_on", &control.on), word("state_off", &control.off));
            }
            _ => {}
        }
        let template = match self.option("state_value_template") {
            Some(_) => "state_value_template",
            None => "value_template",
        };
        let options = ["state_topic", template, "command_topic", "command_template"];
        match self.text("schema").filter(|_| component == "light").as_deref() {
            Some("json") => {
                self.add(mapping, as_member("state", (reading, control)), options)?;
                let modes = self.option("supported_color_modes").and_then(Json::as_array);
                let dims = modes.into_iter().flatten().any(|mode| mode != "onoff");
                if dims || self.option("brightness").is_some_and(|dims| dims == true) {
                    let brightness = pair(&format!("{}.brightness", self.name), "number");
                    self.add(mapping, as_member("brightness", brightness), options)?;
                }
                Ok(())
            }
            Some("template") => Err(format!("the light `{}` has the schema `template`", self.name)),
            _ => self.add(mapping, (reading, control), options),
        }
    }

    /// Adds the report and the control of a value, as far as the entity has their topics.
    fn add(
        &self,
        mapping: &mut Mapping,
        (mut reading, mut control): (Reading, Control),
        [state_topic, state_template, command_topic, command_template]: [&str; 4],
    ) -> Result<(), String> {
        let unknown = |template: &str| format!("the template of `{}` is not a simple one: {template}", self.name);
        if let Some(topic) = self.topic(state_topic) {
            if let Some(template) = self.text(state_template) {
                reading.pointer = pointer_of(&template).ok_or_else(|| unknown(&template))?;
            }
            mapping.reports.push(Report {
                topics: vec![topic],
                fields: vec![reading],
            });
        }
        // A sensor may share the options of a device that has a command topic.
        let is_sensor = self
            .text("platform")
            .is_some_and(|platform| platform.ends_with("sensor"));
        if let Some(topic) = self.topic(command_topic).filter(|_| !is_sensor) {
            if let Some(template) = self.text(command_template) {
                set_command(&mut control, &template).ok_or_else(|| unknown(&template))?;
            }
            mapping.controls.push(Control { topic, ..control });
        }
        Ok(())
    }
}

fn pair(name: &str, type_: &str) -> (Reading, Control) {
    let reading = Reading {
        name: name.to_owned(),
        type_: type_.to_owned(),
        ..Reading::default()
    };
    let control = Control {
        name: name.to_owned(),
        type_: type_.to_owned(),
        ..Control::default()
    };
    (reading, control)
}

/// A light with the schema `json` reports and takes an object.
fn as_member(member: &str, (mut reading, mut control): (Reading, Control)) -> (Reading, Control) {
    reading.pointer = format!("/{member}");
    control.json = Some(format!(r#"{{"{member}":"${{value}}"}}"#));
    (reading, control)
}

/// The expression between `{{` and `}}`, if all its filters are plain.
fn unfiltered(expression: &str) -> Option<&str> {
    let is_plain = |filter: &str| {
        let (name, arguments) = filter.trim().split_once('(').unwrap_or_else(|| (filter.trim(), ")"));
        PLAIN_FILTERS.contains(&name) && arguments.find(')').is_some_and(|end| end + 1 == arguments.len())
    };
    let mut parts = expression.split('|');
    parts.next().filter(|_| parts.all(is_plain)).map(str::trim)
}

/// The pointer for `{{ value }}`, or for a template such as `{{ value_json.a['b'][0] | float }}`.
fn pointer_of(template: &str) -> Option<String> {
    let mut rest = match unfiltered(template.trim().strip_prefix("{{")?.strip_suffix("}}")?)? {
        "value" => "",
        expression => expression.strip_prefix("value_json")?,
    };
    let mut pointer = String::new();
    while !rest.is_empty() {
        let member;
        if let Some(after) = rest.strip_prefix('.') {
            let end = after.find(|c: char| !c.is_alphanumeric() && c != '_');
            (member, rest) = after.split_at(end.unwrap_or(after.len()));
        } else {
            let index;
            (index, rest) = rest.strip_prefix('[')?.split_once(']')?;
            let quoted = |quote: char| index.strip_prefix(quote)?.strip_suffix(quote);
            let number = index.parse::<usize>().is_ok().then_some(index);
            member = number.or_else(|| quoted('\'')).or_else(|| quoted('"'))?;
        }
        pointer.extend(["/", &member.replace('~', "~0").replace('/', "~1")]);
    }
    Some(pointer)
}

/// Takes a template that is a text or JSON, with `{{ value }}` once at most.
fn set_command(control: &mut Control, template: &str) -> Option<()> {
    let Some((before, rest)) = template.split_once("{{") else {
        control.payload = Some(template.to_owned());
        return (!template.contains("{%")).then_some(());
    };
    let (expression, after) = rest.split_once("}}")?;
    if unfiltered(expression)? != "value" || after.contains("{{") || template.contains("{%") {
        return None;
    }
    let is_object = |json: &String| serde_json::from_str::<Json>(json).is_ok_and(|json| json.is_object());
    let as_json = ["\"${value}\"", "${text}"].map(|value| [before, value, after].concat());
    control.json = as_json.into_iter().find(is_object);
    control.payload = control.json.is_none().then(|| [before, "${value}", after].concat());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_that_only_picks_a_value_is_a_pointer() {
        for (template, pointer) in [
            ("{{ value }}", Some("")),
            ("{{value|float}}", Some("")),
            ("{{ value_json.temperature }}", Some("/temperature")),
            (
                r#"{{ value_json['a/b']["c d"][0].e | round(1) | is_defined }}"#,
                Some("/a~1b/c d/0/e"),
            ),
            ("{{ value_json.power / 10 }}", None),
            ("{{ value_json.power | float(0) * (10) }}", None),
            ("{{ value_json.power | multiply(10) }}", None),
            ("{{ value_json[name] }}", None),
            ("{{ value_json.a }}{{ value_json.b }}", None),
            ("{% if value %}ON{% endif %}", None),
        ] {
            assert_eq!(pointer_of(template).as_deref(), pointer, "{template}");
        }
    }
}
