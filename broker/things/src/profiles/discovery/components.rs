//! Components of Home Assistant, such as `light`: the parts that the options of each kind of entity describe.

use serde_json::Value as Json;

use super::options::Options;
use super::parts::Part;

/// The options of a state that is set, of one that is only reported, and of a command alone.
const STATE: [&str; 4] = ["state_topic", "value_template", "command_topic", "command_template"];
const REPORTED: [&str; 4] = [STATE[0], STATE[1], "", ""];
const COMMANDED: [&str; 4] = ["", "", STATE[2], STATE[3]];

/// The commands of a cover or valve, with the options of their payloads.
const MOVES: [(&str, &str); 3] = [
    ("OPEN", "payload_open"),
    ("CLOSE", "payload_close"),
    ("STOP", "payload_stop"),
];

/// All parts that an entity of a component may have.
pub(super) fn parts<'a>(component: &str, options: Options<'a>) -> Vec<Part<'a>> {
    let state = |type_, names| Part::new(options, "", type_, names);
    let member = |end, member| Part::new(options, end, "string", REPORTED).member(member);
    let press = |word: String| {
        state("boolean", COMMANDED).with(|part| match part.control.template {
            Some(_) => (part.control.on, part.control.off) = (word.clone(), word),
            None => part.control.payload = Some(word),
        })
    };
    let (unit, range) = (options.word("unit_of_measurement", ""), options.numbers(["min", "max"]));
    match component {
        "sensor" if is_measured(options) => vec![state("number", REPORTED).unit(&unit)],
        "binary_sensor" => vec![state("boolean", REPORTED).words(on_off(options))],
        "switch" => vec![switch(options)],
        "number" => vec![state("number", STATE).unit(&unit).range(range).reset("payload_reset")],
        "select" => vec![state("string", STATE).needs_choices("options")],
        "text" => vec![
            state("string", STATE)
                .range(range)
                .with(|part| (part.control.pattern, part.reading.none) = (options.text("pattern"), Vec::new())),
        ],
        "notify" => vec![state("string", COMMANDED)],
        "button" => vec![press(options.word("payload_press", "PRESS"))],
        "scene" => vec![press(options.word("payload_on", "ON"))],
        "lock" => vec![lock(options)],
        "siren" => vec![siren(options)],
        "light" => light(options),
        "cover" => cover(options),
        "valve" if options.get("reports_position").is_some_and(|reports| reports == true) => {
            let position = Part::new(options, "position", "number", STATE).member("position");
            let moving = [
                options.word("state_opening", "opening"),
                options.word("state_closing", "closing"),
            ];
            vec![
                ranged(position, options, "position", ["position_closed", "position_open"])
                    .with(|part| part.reading.neither = moving.into()),
            ]
        }
        "valve" => vec![member("", "state"), moves(options)],
        "fan" => fan(options),
        "climate" | "water_heater" => climate(options),
        "humidifier" => climate(options).into_iter().chain([switch(options)]).collect(),
        "event" => vec![member("event", "event_type")],
        "vacuum" => vec![member("", "state")],
        "lawn_mower" => vec![state(
            "string",
            ["activity_state_topic", "activity_value_template", "", ""],
        )],
        "update" => {
            let latest = Part::new(
                options,
                "latest",
                "string",
                ["latest_version_topic", "latest_version_template", "", ""],
            );
            let is_inside = !latest.is_used() && options.word("value_template", "").contains("latest_version");
            vec![
                member("", "installed_version"),
                if is_inside {
                    member("latest", "latest_version")
                } else {
                    latest
                },
            ]
        }
        // They have no state, also where their device has a topic for states.
        "camera" | "device_automation" | "image" | "tag" => Vec::new(),
        _ => vec![state("json", REPORTED)],
    }
}

/// Whether Home Assistant expects a number of a sensor.
fn is_measured(options: Options<'_>) -> bool {
    match options.word("device_class", "").as_str() {
        "" => ["unit_of_measurement", "state_class", "suggested_display_precision"]
            .iter()
            .any(|name| !options.word(name, "").is_empty()),
        class => !["date", "enum", "timestamp", "uptime"].contains(&class),
    }
}

fn on_off(options: Options<'_>) -> [String; 2] {
    [options.word("payload_on", "ON"), options.word("payload_off", "OFF")]
}

fn switch(options: Options<'_>) -> Part<'_> {
    Part::new(options, "", "boolean", STATE)
        .words(on_off(options))
        .with(|Part { reading, .. }| {
            reading.template = options.word("state_value_template", &reading.template);
            (reading.on, reading.off) = (
                options.word("state_on", &reading.on),
                options.word("state_off", &reading.off),
            );
        })
}

fn lock(options: Options<'_>) -> Part<'_> {
    let state = |state: &str| options.word(&format!("state_{state}"), &state.to_uppercase());
    let part = Part::new(options, "", "boolean", STATE)
        .reset("payload_reset")
        .variable("code", "none");
    part.words([
        options.word("payload_lock", "LOCK"),
        options.word("payload_unlock", "UNLOCK"),
    ])
    .with(|Part { reading, .. }| {
        (reading.on, reading.off, reading.also_off) = (state("locked"), state("unlocked"), Some(state("open")));
        reading.neither = ["jammed", "locking", "opening", "unlocking"].map(state).into();
    })
}

fn siren(options: Options<'_>) -> Part<'_> {
    let on = options.word("command_template", "{{ {'state': value} | to_json }}");
    let part = either(
        switch(options).member("state"),
        &on,
        &options.word("command_off_template", &on),
    );
    part.variable("state", "value")
}

/// A boolean whose commands have a template each.
fn either<'a>(part: Part<'a>, on: &str, off: &str) -> Part<'a> {
    let word = Json::from(&*part.control.on);
    part.with(|part| {
        part.control.template = Some(format!("{{% if value == {word} %}}{on}{{% else %}}{off}{{% endif %}}"));
    })
}

fn light(options: Options<'_>) -> Vec<Part<'_>> {
    let schema = options.word("schema", "");
    let modes = options.texts("supported_color_modes");
    let has = |name| options.get(name).is_some_and(|has| has == true);
    let part = |end: &'static str, type_, is_offered: bool| {
        let name = if end.is_empty() { "state" } else { end };
        match schema.as_str() {
            "json" => {
                let command = if is_offered { STATE[2] } else { "" };
                Part::new(options, end, type_, [STATE[0], "", command, ""]).with(|part| {
                    part.reading.pointer = format!("/{name}");
                    part.control.json = Some(format!(r#"{{"{name}":"${{value}}"}}"#));
                })
            }
            "template" => {
                let template = format!("{name}_template");
                let state = if end.is_empty() || options.get(&template).is_some() {
                    STATE[0]
                } else {
                    ""
                };
                let command = if end.is_empty() || options.word("command_on_template", "").contains(name) {
                    STATE[2]
                } else {
                    ""
                };
                let part = Part::new(options, end, type_, [state, &template, command, "command_on_template"]);
                // The templates scale numbers there and back, mostly between 255 and 100.
                part.variable(name, "value")
                    .variable("state", "true")
                    .with(|part| part.control.tolerance = if type_ == "number" { 2.0 } else { 0.0 })
            }
            _ => Part::regular(options, end, type_),
        }
    };
    let color = |end| {
        Part::new(
            options,
            end,
            "string",
            [&format!("{end}_state_topic"), &format!("{end}_value_template"), "", ""],
        )
    };
    let mut parts = match schema.as_str() {
        "json" => vec![
            part("", "boolean", true).words(on_off(options)),
            part("color", "string", false),
            part("color_mode", "string", false),
        ],
        "template" => {
            let [on, off] = ["command_on_template", "command_off_template"].map(|name| options.word(name, ""));
            let state = either(
                part("", "boolean", true).words(["on", "off"].map(String::from)),
                &on,
                &off,
            );
            let channel = |end| {
                let template = format!("{end}_template");
                Part::new(
                    options,
                    end,
                    "number",
                    [options.get(&template).map_or("", |_| STATE[0]), &template, "", ""],
                )
            };
            vec![
                state.variable("state", "value == 'on'"),
                channel("red"),
                channel("green"),
                channel("blue"),
            ]
        }
        _ => [switch(options)]
            .into_iter()
            .chain(["color_mode", "hs", "rgb", "rgbw", "rgbww", "xy"].map(color))
            .collect(),
    };
    let (unit, warmth) = match has("color_temp_kelvin") {
        true => ("K", ["min_kelvin", "max_kelvin"]),
        false => ("mired", ["min_mireds", "max_mireds"]),
    };
    let dims = has("brightness") || modes.iter().any(|mode| mode != "onoff");
    parts.extend([
        part("brightness", "number", dims).range([Some(0.0), options.number("brightness_scale").or(Some(255.0))]),
        part("color_temp", "number", modes.iter().any(|mode| mode == "color_temp"))
            .range(options.numbers(warmth))
            .unit(unit),
        part("effect", "string", has("effect")).choices("effect_list"),
    ]);
    parts
}

fn cover(options: Options<'_>) -> Vec<Part<'_>> {
    let position = [
        "position_topic",
        "position_template",
        "set_position_topic",
        "set_position_template",
    ];
    let tilt = [
        "tilt_status_topic",
        "tilt_status_template",
        "tilt_command_topic",
        "tilt_command_template",
    ];
    vec![
        Part::new(options, "", "string", REPORTED),
        moves(options),
        ranged(
            Part::new(options, "position", "number", position).member("position"),
            options,
            "position",
            ["position_closed", "position_open"],
        ),
        ranged(
            Part::new(options, "tilt", "number", tilt),
            options,
            "tilt_position",
            ["tilt_min", "tilt_max"],
        ),
    ]
}

/// A position in the device's own scale, whose ends are two options. Its command's template also has it in percent.
fn ranged<'a>(part: Part<'a>, options: Options<'_>, percent: &str, ends: [&str; 2]) -> Part<'a> {
    let (low, high) = (
        options.number(ends[0]).unwrap_or(0.0),
        options.number(ends[1]).unwrap_or(100.0),
    );
    part.range([Some(low.min(high)), Some(low.max(high))])
        .variable(percent, &format!("((value - {low}) * 100 / {}) | round", high - low))
        .variable(ends[0], &low.to_string())
        .variable(ends[1], &high.to_string())
}

/// It takes the usual words and the device's own. It has a name of its own, because `OPEN` leads to the state `opening`.
fn moves(options: Options<'_>) -> Part<'_> {
    let offered = MOVES.into_iter().filter(|(_, name)| !options.is_null(name));
    let (words, payloads): (Vec<_>, Vec<_>) = offered
        .map(|(word, name)| (word.to_owned(), options.word(name, word)))
        .unzip();
    let table = Json::from_iter(words.iter().zip(payloads.clone()));
    let part = Part::new(options, "command", "string", COMMANDED).with(|Part { control, .. }| {
        control.template.get_or_insert_with(|| "{{ value }}".to_owned());
        control.choices = words
            .iter()
            .chain(payloads.iter().filter(|own| !words.contains(own)))
            .cloned()
            .collect();
    });
    part.variable("value", &format!("{table}.get(value, value)"))
}

fn fan(options: Options<'_>) -> Vec<Part<'_>> {
    let part = |end, type_| Part::regular(options, end, type_);
    // One below the lowest speed is off.
    let speeds = [
        Some(options.number("speed_range_min").unwrap_or(1.0) - 1.0),
        options.number("speed_range_max").or(Some(100.0)),
    ];
    vec![
        switch(options),
        part("percentage", "number")
            .range(speeds)
            .reset("payload_reset_percentage")
            .with(|part| part.end = "speed"),
        part("preset_mode", "string")
            .needs_choices("preset_modes")
            .reset("payload_reset_preset_mode"),
        part("direction", "string").with(|part| part.control.choices = ["forward", "reverse"].map(String::from).into()),
        part("oscillation", "boolean").words([
            options.word("payload_oscillation_on", "oscillate_on"),
            options.word("payload_oscillation_off", "oscillate_off"),
        ]),
    ]
}

fn climate(options: Options<'_>) -> Vec<Part<'_>> {
    let unit = options
        .text("temperature_unit")
        .map(|unit| format!("°{unit}"))
        .unwrap_or_default();
    let measured = |end, type_| {
        Part::new(
            options,
            end,
            type_,
            [&format!("{end}_topic"), &format!("{end}_template"), "", ""],
        )
    };
    let temperature = |end| {
        Part::regular(options, end, "number")
            .range(options.numbers(["min_temp", "max_temp"]))
            .unit(&unit)
    };
    let mode = |end| Part::regular(options, end, "string").choices(&format!("{end}s"));
    let mut parts = vec![
        measured("action", "string"),
        measured("current_temperature", "number").unit(&unit),
        measured("current_humidity", "number").unit("%"),
        Part::regular(options, "target_humidity", "number")
            .range(options.numbers(["min_humidity", "max_humidity"]))
            .unit("%"),
        Part::regular(options, "power", "boolean").words(on_off(options)),
        mode("preset_mode").with(|part| part.control.choices.push("none".to_owned())),
    ];
    parts.extend(["temperature", "temperature_low", "temperature_high"].map(temperature));
    parts.extend(["mode", "fan_mode", "swing_mode", "swing_horizontal_mode"].map(mode));
    parts
}
