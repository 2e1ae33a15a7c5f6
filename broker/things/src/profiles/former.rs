//! Descriptions for programs below feature level 22, which run no templates. They get each field and control that they
//! would have made of the same discovery message: those whose templates only pick or place a value.

use serde_json::Value as Json;

use super::descriptions::Entity;
use heronry_broker_engine::profiles::control::Control;
use heronry_broker_engine::profiles::mapping::{Mapping, Report};

/// Filters of templates that leave a value what it is, apart from its precision.
const PLAIN_FILTERS: [&str; 7] = ["default", "float", "int", "is_defined", "round", "string", "trim"];

/// A type that no value has. A caller is told that its value "is no" such thing.
const NO_TYPE: &str = "value that this node can send before its upgrade";

/// It has all their controls, so that both programs make the same index. One that needs its template refuses every value.
pub(super) fn mapping(entities: &[Entity]) -> Mapping {
    let mut former = Mapping::default();
    for Entity { mapping, .. } in entities {
        former.node.clone_from(&mapping.node);
        former
            .reports
            .extend(mapping.reports.iter().cloned().filter_map(report));
        former.controls.extend(mapping.controls.iter().map(|own| {
            control(own.clone()).unwrap_or_else(|| Control {
                name: own.name.clone(),
                type_: NO_TYPE.to_owned(),
                ..Control::default()
            })
        }));
    }
    former
}

fn report(mut report: Report) -> Option<Report> {
    for reading in &mut report.fields {
        // The whole object would pass for the text of its member.
        if !reading.member.is_empty() && reading.type_ != "number" {
            return None;
        }
        if !reading.template.is_empty() {
            reading.pointer = pointer_of(without_variables(&std::mem::take(&mut reading.template)))?;
        }
        if reading.type_ == "json" {
            reading.type_.clear();
        }
    }
    Some(report).filter(|report| !report.topics.concat().contains("${"))
}

fn control(mut control: Control) -> Option<Control> {
    if let Some(template) = control.template.take() {
        set_command(&mut control, without_variables(&template))?;
    }
    let mut alone = Mapping {
        controls: vec![control],
        ..Mapping::default()
    };
    alone.check().ok().and_then(|()| alone.controls.pop())
}

/// Takes off the variables that discovery has put in front. A cover then takes only the device's own words.
fn without_variables(mut template: &str) -> &str {
    while let Some((set, rest)) = template.strip_prefix("{% set ").and_then(|it| it.split_once(" %}"))
        && (!set.trim_start().starts_with("value") || set.ends_with(".get(value, value)"))
    {
        template = rest;
    }
    template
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
