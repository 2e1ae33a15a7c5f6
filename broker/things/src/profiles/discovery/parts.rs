//! Parts of an entity, such as the position of a cover. Each is a field, a control, or both.

use super::options::Options;
use crate::profiles::descriptions::Entity;
use heronry_broker_engine::profiles::Heard;
use heronry_broker_engine::profiles::control::Control;
use heronry_broker_engine::profiles::mapping::{Mapping, Report};
use heronry_broker_engine::profiles::reading::Reading;

/// See the module's description. Without its topic, it has no field or no control.
pub(super) struct Part<'a> {
    options: Options<'a>,
    /// The end of its name; empty for the state of the entity.
    pub(super) end: &'static str,
    pub(super) state_topic: Option<String>,
    pub(super) reading: Reading,
    command_topic: Option<String>,
    pub(super) control: Control,
    /// An option without which it has no control, if that is missing.
    lacks: Option<&'static str>,
}

impl<'a> Part<'a> {
    /// `names` are those of the options with the topic and the template of a report, and of a command.
    pub(super) fn new(options: Options<'a>, end: &'static str, type_: &str, names: [&str; 4]) -> Self {
        let [state_topic, state_template, command_topic, template] =
            names.map(|name| options.text(name).filter(|text| !text.is_empty()));
        let [state_topic, command_topic] = [state_topic, command_topic].map(|topic| Some(options.expanded(topic?)));
        Self {
            options,
            end,
            state_topic,
            command_topic,
            lacks: None,
            reading: Reading {
                type_: type_.to_owned(),
                template: state_template.unwrap_or_default(),
                none: vec!["None".to_owned()],
                ..Reading::default()
            },
            control: Control {
                type_: type_.to_owned(),
                template,
                ..Control::default()
            },
        }
    }

    /// One whose options begin with the end of its name, as most do.
    pub(super) fn regular(options: Options<'a>, end: &'static str, type_: &str) -> Self {
        let template = options
            .get(&format!("{end}_state_template"))
            .map_or("value_template", |_| "state_template");
        let names = ["state_topic", template, "command_topic", "command_template"].map(|name| format!("{end}_{name}"));
        Self::new(options, end, type_, names.each_ref().map(String::as_str))
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// The words of a boolean, in reports and in commands.
    pub(super) fn words(self, [on, off]: [String; 2]) -> Self {
        self.with(|part| {
            (part.reading.on, part.reading.off) = (on.clone(), off.clone());
            (part.control.on, part.control.off) = (on, off);
        })
    }

    pub(super) fn range(self, bounds: [Option<f64>; 2]) -> Self {
        self.with(|part| [part.control.min, part.control.max] = bounds)
    }

    /// The option with the strings that it takes.
    pub(super) fn choices(self, name: &str) -> Self {
        self.with(|part| {
            part.control.choices = part.options.texts(name);
            part.reading.none.retain(|word| !part.control.choices.contains(word));
        })
    }

    /// As [`Self::choices`], for a control that takes nothing without them.
    pub(super) fn needs_choices(self, name: &'static str) -> Self {
        self.choices(name)
            .with(|part| part.lacks = part.control.choices.is_empty().then_some(name))
    }

    /// The option with a word for no value.
    pub(super) fn reset(self, name: &str) -> Self {
        self.with(|part| part.reading.none.extend(part.options.text(name)))
    }

    pub(super) fn unit(self, unit: &str) -> Self {
        self.with(|part| unit.clone_into(&mut part.reading.unit))
    }

    /// See [`Reading::member`].
    pub(super) fn member(self, member: &str) -> Self {
        self.with(|part| member.clone_into(&mut part.reading.member))
    }

    /// Gives its templates a variable as far as they mention it. The expression is Jinja.
    pub(super) fn variable(mut self, name: &str, expression: &str) -> Self {
        let templates = self
            .control
            .template
            .iter_mut()
            .chain(Some(&mut self.reading.template).filter(|_| !expression.contains("value")));
        for template in templates.filter(|template| template.contains(name)) {
            template.insert_str(0, &format!("{{% set {name} = {expression} %}}"));
        }
        self
    }

    pub(super) fn is_used(&self) -> bool {
        self.state_topic.is_some() || self.command_topic.is_some()
    }

    pub(super) fn name(&self, entity: &str) -> String {
        match self.end {
            "" => entity.to_owned(),
            end => format!("{entity}.{end}"),
        }
    }

    /// Adds its field and its control, each if it can work.
    pub(super) fn add_to(self, entity: &mut Entity, name: &str, heard: &mut Heard) {
        let name = self.name(name);
        if let Some(topic) = self.state_topic {
            let filter = Vec::from_iter(
                topic
                    .split_inclusive('/')
                    .map(|level| if level == "+/" { "${any}/" } else { level }),
            )
            .concat();
            let reports = vec![Report {
                topics: vec![filter],
                fields: vec![Reading {
                    name: name.clone(),
                    ..self.reading
                }],
                ..Report::default()
            }];
            match checked(
                &topic,
                Mapping {
                    reports,
                    ..Mapping::default()
                },
            ) {
                Ok(mapping) => entity.mapping.reports.extend(mapping.reports),
                Err(problem) => {
                    let unknown = heard.add(
                        (&entity.mapping.node, &name),
                        Err(format!("is left out: {problem}")),
                        "",
                        false,
                    );
                    entity.left_out.extend(unknown.map(|_| name.clone()));
                }
            }
        }
        if let Some(topic) = self.command_topic {
            if let Some(option) = self.lacks {
                return heard.unreadable(format!("the control `{name}` has no `{option}`"));
            }
            let controls = vec![Control {
                name,
                topic: topic.clone(),
                ..self.control
            }];
            match checked(
                &topic,
                Mapping {
                    controls,
                    ..Mapping::default()
                },
            ) {
                Ok(mapping) => entity.mapping.controls.extend(mapping.controls),
                Err(problem) => heard.unreadable(problem),
            }
        }
    }
}

fn checked(topic: &str, mapping: Mapping) -> Result<Mapping, String> {
    match topic.contains("${") {
        true => Err(format!("the topic `{topic}` has a `${{`")),
        false => mapping.check().map(|()| mapping),
    }
}
